//! Messages of BGP (RFC 4271 and its extensions): strict decoding, packed encoding. No clock, no socket, and no state but the
//! negotiated [`Parameters`].
//!
//! [`decode`] returns the first message of the received bytes:
//!
//! ```
//! use bytes::BytesMut;
//! use ferrolb_bgp::wire::{Message, Parameters, decode, encode_keepalive};
//!
//! let mut out = BytesMut::new();
//! encode_keepalive(&mut out);
//! let (message, length) = decode(&out, &Parameters::default())?.expect("a complete message");
//! assert!(matches!(message, Message::KeepAlive));
//! assert_eq!(length, 19);
//! # Ok::<(), ferrolb_bgp::wire::Notification>(())
//! ```
//!
//! [`Open`], [`Notification`] and [`RouteRefresh`] encode themselves. An UPDATE consists of a [`Template`] and the prefixes that a
//! [`Packer`] appends to it:
//!
//! ```
//! use bytes::BytesMut;
//! use ferrolb_bgp::wire::{Attributes, Family, Message, NextHop, Packer, Parameters, Template, decode};
//!
//! let parameters = Parameters::default();
//! let attributes = Attributes::new(NextHop::Address("192.0.2.1".parse()?));
//! let template = Template::new(&attributes, Family::Ipv4, &parameters)?;
//! let mut out = BytesMut::new();
//! let mut packer = Packer::announce(&template, &parameters, &mut out);
//! packer.push(&"198.51.100.1/32".parse()?, 0);
//! assert_eq!(packer.finish(), 1);
//!
//! let Ok(Some((Message::Update(update), _))) = decode(&out, &parameters) else { panic!("an UPDATE") };
//! let mut nlri = update.announced().next().expect("one next hop");
//! assert_eq!(nlri.prefixes.next(), Some(("198.51.100.1/32".parse()?, 0)));
//! assert_eq!(update.attributes(nlri.next_hop), attributes);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

pub mod attribute_code;
mod attributes;
mod capability;
mod community;
pub(crate) mod cursor;
mod encode;
mod family;
mod header;
mod message;
pub mod notification;
mod open;
mod parameters;
mod prefixes;
mod route_refresh;
mod update;

pub(crate) use attributes::two_octets;
pub use attributes::{
    AS_TRANS, Aggregator, AsPath, AsSegment, Attributes, NextHop, Origin, SegmentKind, UnknownAttribute,
};
pub use capability::{AddPathMode, Capability, GracefulRestart, LongLived, Role};
pub(crate) use capability::{MAX_RESTART_TIME, MAX_STALE_TIME, code as capability_code};
pub use community::{Community, ExtendedCommunity, LargeCommunity, LinkBandwidth};
#[cfg(feature = "dissect")]
pub(crate) use encode::encode_table_attributes;
pub use encode::{EncodeError, Packer, Template, encode_end_of_rib, encode_keepalive};
pub use family::{AfiSafi, Family, PerFamily};
pub(crate) use header::message_type;
pub use header::{HEADER_LEN, MAX_EXTENDED_MESSAGE, MAX_MESSAGE};
pub use message::{Message, decode};
pub use notification::Notification;
pub use open::Open;
pub use parameters::{AddPath, Parameters};
pub use prefixes::Prefixes;
pub use route_refresh::{RefreshKind, RouteRefresh};
pub use update::{AttributeError, AttributeErrorKind, Disposition, Nlri, RawAttribute, Update};
