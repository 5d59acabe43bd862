//! BGP configuration of the speakers: peers, advertisements, BFD profiles, communities.

mod advertisement_options;
mod advertisements;
mod bfd;
mod communities;
mod conflicts;
mod duplicates;
mod echo_mode;
mod extended;
mod families;
mod options;
mod peer_options;
mod peers;
mod timers;

pub use advertisement_options::AdvertisementOptions;
pub use advertisements::{BgpAdvertisement, Conflict, PeerSet};
pub(crate) use advertisements::{Context, parse as parse_advertisements};
pub use bfd::BfdProfile;
pub(crate) use bfd::parse as parse_bfd_profiles;
pub(crate) use communities::parse as parse_communities;
pub use communities::{Community, CommunityError};
pub(crate) use conflicts::check as check_conflicts;
pub(crate) use duplicates::check as check_duplicate_peers;
pub(crate) use echo_mode::check as check_echo_mode;
pub use extended::{Administrator, ExtendedCommunity, ExtendedCommunityError};
pub use families::UncarriedFamily;
pub(crate) use families::uncarried as uncarried_family;
pub(crate) use options::{apply_to_advertisements, apply_to_peers};
pub use peer_options::{OriginAttributes, PeerOptions};
pub use peers::{Bfd, Password, Peer, PeerEndpoint, RemoteAsn};
pub(crate) use peers::{References, parse as parse_peers, secret_password};
pub use timers::Timers;
