//! Gossip between speakers: which nodes are alive, which node owns which address, and what each node reports about
//! itself.
//!
//! Membership is SWIM (Das, Gupta, Motivala 2002, with suspicion and infection-style dissemination) as implemented by
//! foca, with additions that detect a crash in less than a second on small and lossy networks without false positives:
//! see [`Gossip`]. Claims and facts spread on top of it. Which node *should* claim an address is decided elsewhere.
//!
//! | noun | what it is | source |
//! | --- | --- | --- |
//! | [`Gossip`] | the state machine of one node: inputs and time in, datagrams and views out | quinn-proto, foca |
//! | [`Identity`] | a member: node name, gossip address, boot stamp, rejoins | foca |
//! | incarnation | number that a member raises to refute a suspicion | SWIM, section 4.2 |
//! | suspect, down | states of a member that does not answer, and that did not refute in time | SWIM |
//! | [`Profile`] | protocol period, timeouts, fan-out | memberlist's `Config` |
//! | seed | address of a node that should be a member | memberlist's `Join` |
//! | heartbeat ring | all members in order of address; each one monitors its successor | heartbeating |
//! | [`Claim`] | a node's claim to an address, with an epoch | leader epochs |
//! | [`Facts`] | what a node reports about itself | memberlist's node metadata |
//! | lost node | a member that was declared down and is not back; it may still be running | |
//! | push-pull | repair: members compare digests and transfer their whole state | memberlist; anti-entropy |
//! | fresh start | new boot stamp after a stall or a partition; voids the node's claims | |
//! | [`View`] | snapshot of members, claims and facts | |
//! | [`KeyRing`] | gossip encryption keys | memberlist's `Keyring` |
//! | session | one start of a process, with keys and replay window of its own | RFC 6479 |
//!
//! [`Gossip`] does no I/O: time comes in as `now`, randomness as a seed, datagrams as bytes. The feature `driver` adds
//! a socket and a thread. Datagrams are encrypted and authenticated.
//!
//! ```
//! use std::time::Instant;
//! use ferrolb_gossip::{Config, Gossip, Input, Key, NodeName, Output, Profile};
//!
//! # #[expect(clippy::disallowed_methods, reason = "an example")]
//! let now = Instant::now();
//! let mut gossip = Gossip::new(
//!     Config {
//!         name: NodeName::from("node-a"),
//!         advertise: "192.0.2.1:7946".parse()?,
//!         profile: Profile::default(),
//!         cluster_id: "default".to_owned(),
//!         keys: Key::from_bytes([7; 32]).into(),
//!         boot: 1_700_000_000_000,
//!         session: [1; 16],
//!         seed: 42,
//!     },
//!     now,
//! );
//! gossip.handle(now, Input::Seeds(vec!["192.0.2.2:7946".parse()?]));
//! while let Some(output) = gossip.poll() {
//!     match output {
//!         Output::Send { to, bytes } => assert!(to.port() == 7946 && bytes.len() <= 1232),
//!         Output::View(view) => assert!(!view.ready),
//!     }
//! }
//! # Ok::<(), std::net::AddrParseError>(())
//! ```

mod channel;
mod claim;
mod claim_table;
mod config;
mod counters;
mod crypto;
pub mod discovery;
#[cfg(feature = "driver")]
pub mod driver;
mod facts;
mod facts_table;
mod identity;
mod impairment;
mod key;
mod machine;
mod profile;
mod ring_facts;
mod swim;
#[cfg(test)]
mod testing;
mod tlv;
mod view;
mod wire;

pub use self::claim::{Claim, WinningClaim, merge, rank, ranks};
pub use self::config::Config;
pub use self::counters::Counters;
#[cfg(feature = "driver")]
pub use self::driver::{Error, Handle, spawn};
pub use self::facts::{BgpFamilies, Facts, MeshState};
pub use self::identity::{Identity, NodeName};
pub use self::impairment::{Check, Impairment, ImpairmentCause, Scope};
pub use self::key::{Key, KeyError, KeyRing, KeyRingError};
pub use self::machine::{Gossip, Input, Output};
pub use self::profile::{Profile, UnknownProfile};
pub use self::ring_facts::{RingFacts, UdpFlows};
pub use self::view::{Departure, LostMember, View};
