//! The events of a fabric, each done as `docs/racks.md` says.

use std::fmt;
use std::time::Duration;

use rand::seq::IndexedRandom as _;
use rand::{Rng, RngExt as _};
use serde_json::{Value, json};

use super::Site;
use crate::clock;
use crate::error::Error;
use crate::layout::Fabric;
use crate::layout::fabric::LEAVES;

/// Time for which a leaf is away, and for which the passwords of two sides differ.
pub(super) const INTERRUPTION: Duration = Duration::from_secs(3);

/// Something that happens to a fabric, and ends. Leaves and nodes are counted from 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// A leaf is drained, rebooted and put back.
    Maintenance(u8),
    /// A leaf is drained, disabled and put back.
    Disable(u8),
    /// A leaf loses its power.
    Crash(u8),
    /// A leaf drops all frames, while its links stay up.
    Silence(u8),
    /// A leaf gets a new password, first in its BGPPeer.
    Password(u8),
    /// The same, first on the router.
    PasswordOnRouterFirst(u8),
    /// Both BGPPeers get this hold time in seconds, in one change.
    HoldTime(u16),
    /// `ferrolb bgp reset` for the first session of a node.
    Reset(u8),
    /// All speakers are replaced.
    Update,
    /// A node crashes and boots. With two numbered links, its first leaf is down meanwhile.
    Boot(u8),
}

impl Event {
    /// The planned work on two leaves, which must cost nothing.
    pub const DAY_TWO: [Self; 6] = [
        Self::Maintenance(1),
        Self::Maintenance(2),
        Self::Password(1),
        Self::Password(2),
        Self::HoldTime(30),
        Self::Update,
    ];
    /// The failures of one leaf.
    pub const FAILURES: [Self; 4] = [Self::Crash(1), Self::Crash(2), Self::Silence(1), Self::Silence(2)];

    /// Draws an event that a fabric with so many nodes is built for.
    pub(crate) fn draw(rng: &mut impl Rng, fabric: Fabric, nodes: u8) -> Self {
        let (leaf, node) = (rng.random_range(1..=2), rng.random_range(1..=nodes));
        let mut events = vec![
            Self::Password(leaf),
            Self::PasswordOnRouterFirst(leaf),
            Self::HoldTime(rng.random_range(9..90)),
            Self::Reset(node),
            Self::Update,
            Self::Boot(node),
        ];
        if fabric != Fabric::Racks {
            events.extend([Self::Maintenance(leaf), Self::Disable(leaf), Self::Crash(leaf), Self::Silence(leaf)]);
        }
        events.choose(rng).copied().unwrap_or(Self::Update)
    }

    /// Does the event, and waits until the fabric is whole again.
    pub(super) fn run(self, site: &mut Site<'_>) -> Result<(), Error> {
        let lab = site.lab;
        match self {
            Self::Maintenance(leaf) => drained(site, leaf, |site| reboot(site, leaf))?,
            Self::Disable(leaf) => drained(site, leaf, |site| {
                set_option(site, leaf, "disabled", json!(true))?;
                clock::pause(INTERRUPTION);
                set_option(site, leaf, "disabled", Value::Null)
            })?,
            Self::Crash(leaf) => reboot(site, leaf)?,
            Self::Silence(leaf) => {
                lab.cut(&format!("tor-{leaf}"))?;
                clock::pause(INTERRUPTION);
                lab.uncut(&format!("tor-{leaf}"))?;
            }
            Self::Password(leaf) => {
                let password = new_password(site, leaf);
                site.apply()?;
                let has_former = |peer: &Value| peer.get("problem").is_some_and(Value::is_string);
                site.wait_for_sessions("the nodes have the new password", &[leaf], has_former)?;
                clock::pause(INTERRUPTION);
                site.set_password(leaf, &password)?;
            }
            Self::PasswordOnRouterFirst(leaf) => {
                let change = |site: &mut Site<'_>| {
                    let password = new_password(site, leaf);
                    site.set_password(leaf, &password)?;
                    clock::pause(INTERRUPTION);
                    site.apply()
                };
                if site.is_bird(leaf) && site.fabric != Fabric::Racks {
                    drained(site, leaf, change)
                } else {
                    change(site)
                }?;
            }
            Self::HoldTime(seconds) => {
                for leaf in LEAVES {
                    site.values.set_peer(leaf, "holdTime", json!(format!("{seconds}s")));
                }
                site.apply()?;
                let has_it = |peer: &Value| peer.pointer("/session/holdTime") == Some(&json!(seconds));
                site.wait_for_sessions("the sessions have the new hold time", &LEAVES, has_it)?;
            }
            Self::Reset(number) => {
                let links = lab.layout().downlinks();
                if let Some(link) = links.iter().find(|link| link.node.number() == number) {
                    site.ferrolb(&link.node.name, &["bgp", "reset", &format!("tor-{}", link.leaf)])?;
                    clock::pause(INTERRUPTION);
                }
            }
            Self::Update => site.update()?,
            Self::Boot(number) => {
                let node = format!("node-{number}");
                lab.kill(&node)?;
                if site.fabric == Fabric::Numbered {
                    lab.kill("tor-1")?;
                }
                site.boot(&node)?;
                lab.heal("tor-1")?;
            }
        }
        site.wait_until_whole()
    }
}

/// Puts a new password for a leaf into the values, and returns it.
fn new_password(site: &mut Site<'_>, leaf: u8) -> String {
    let password = format!("secret-{}", clock::unix_nanoseconds());
    site.values.set_peer(leaf, "password", json!(password));
    password
}

fn set_option(site: &mut Site<'_>, leaf: u8, field: &str, value: Value) -> Result<(), Error> {
    site.values.set_option(leaf, field, value);
    site.apply()
}

/// Does `work` while a leaf is drained.
fn drained(site: &mut Site<'_>, leaf: u8, work: impl FnOnce(&mut Site<'_>) -> Result<(), Error>) -> Result<(), Error> {
    set_option(site, leaf, "drain", json!(true))?;
    site.wait_until_unused(leaf)?;
    work(site)?;
    site.wait_until_up(&[leaf])?;
    set_option(site, leaf, "drain", Value::Null)
}

fn reboot(site: &Site<'_>, leaf: u8) -> Result<(), Error> {
    site.lab.kill(&format!("tor-{leaf}"))?;
    clock::pause(INTERRUPTION);
    site.lab.heal(&format!("tor-{leaf}"))
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Maintenance(leaf) => write!(f, "Leaf {leaf} is drained and rebooted"),
            Self::Disable(leaf) => write!(f, "Leaf {leaf} is drained and disabled"),
            Self::Crash(leaf) => write!(f, "Leaf {leaf} crashes"),
            Self::Silence(leaf) => write!(f, "Leaf {leaf} falls silent"),
            Self::Password(leaf) => write!(f, "New password for leaf {leaf}, nodes first"),
            Self::PasswordOnRouterFirst(leaf) => write!(f, "New password for leaf {leaf}, router first"),
            Self::HoldTime(_) => f.write_str("New hold time for both leaves"),
            Self::Reset(node) => write!(f, "A session of node-{node} is reset"),
            Self::Update => f.write_str("Upgrade"),
            Self::Boot(node) => write!(f, "node-{node} crashes and boots"),
        }
    }
}
