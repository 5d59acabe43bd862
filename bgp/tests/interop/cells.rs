//! The features, and how each is tested.

mod announce;
mod establish;
mod graceful_restart;
mod learn;
mod limits;
mod transport;

pub(crate) use limits::openbgpd_refuses_a_negotiated_refresh;

use crate::daemon::Kind;

/// A row of the table.
pub(crate) struct Feature {
    pub(crate) key: &'static str,
    /// Description of the feature in the table.
    pub(crate) what: &'static str,
    /// The reason why the feature cannot be tested with a daemon; `None`: it can.
    pub(crate) cannot: fn(Kind) -> Option<&'static str>,
    pub(crate) run: fn(Kind) -> Result<(), String>,
    /// Approximate duration in seconds, so that the slowest tests start first.
    pub(crate) slow: u32,
}

const fn always(_: Kind) -> Option<&'static str> {
    None
}

const fn row(
    key: &'static str,
    what: &'static str,
    slow: u32,
    cannot: fn(Kind) -> Option<&'static str>,
    run: fn(Kind) -> Result<(), String>,
) -> Feature {
    Feature { key, what, cannot, run, slow }
}

/// ExaBGP has neither a RIB nor kernel routes.
const NO_RIB: &str = "ExaBGP reports the routes that it receives and keeps none";

const ONE_SIDE: &str = "ExaBGP either connects or listens, never both for one peer";

/// All rows, in the order of the table.
pub(crate) const FEATURES: &[Feature] = &[
    row("active", "Active: ferrolb connects; a route is advertised and withdrawn", 2, always, establish::active),
    row("passive", "Passive: the router connects", 3, always, establish::passive),
    row("both", "Both connect: one session remains", 3, establish::cannot_both, establish::both),
    row(
        "collisions",
        "200 restarts with both connecting: never two sessions",
        90,
        establish::cannot_collide,
        establish::collisions,
    ),
    row("ipv6", "IPv6 routes over IPv6", 2, always, establish::ipv6),
    row("ipv6-over-ipv4", "Both address families over one IPv4 session", 2, always, establish::ipv6_over_ipv4),
    row(
        "rfc8950",
        "IPv4 routes with IPv6 next hops (RFC 8950)",
        3,
        establish::cannot_extended_next_hop,
        establish::extended_next_hop,
    ),
    row(
        "unnumbered",
        "Unnumbered: the neighbor is found by router advertisements",
        5,
        establish::cannot_unnumbered,
        establish::unnumbered,
    ),
    row("as4", "Four-octet AS numbers", 2, always, establish::four_octets),
    row(
        "as2",
        "A router without four-octet AS numbers (AS_TRANS)",
        2,
        establish::cannot_two_octets,
        establish::two_octets,
    ),
    row("md5", "TCP MD5: correct key, wrong key, correct key again", 8, always, transport::md5),
    row("md5-passive", "TCP MD5, the router connects", 5, always, transport::md5_passive),
    row(
        "md5-rotated",
        "TCP MD5: key changed while the session is up",
        5,
        transport::cannot_rotate,
        transport::md5_rotated,
    ),
    row("gtsm", "GTSM (RFC 5082)", 2, always, transport::gtsm),
    row("gtsm-refused", "GTSM only on the router: no session", 3, transport::cannot_refuse, transport::gtsm_refused),
    row("hold", "Hold timer expires when the router is stopped", 12, always, limits::hold),
    row("refresh", "Route refresh requested by the router", 3, limits::cannot_be_asked, limits::refresh_asked),
    row("refresh-ours", "Route refresh requested by ferrolb", 3, limits::cannot_answer, limits::refresh),
    row("max-prefix", "Too many prefixes: Cease 6/1", 3, always, limits::max_prefix),
    row(
        "gr",
        "Graceful restart of ferrolb: the router keeps the route",
        8,
        graceful_restart::cannot_help,
        graceful_restart::restart,
    ),
    row(
        "gr-collision",
        "Graceful restart of ferrolb while both connect: the router keeps the route",
        8,
        graceful_restart::cannot_collide,
        graceful_restart::collisions,
    ),
    row(
        "gr-helper",
        "Graceful restart of the router: ferrolb keeps its route",
        8,
        graceful_restart::cannot_restart,
        graceful_restart::help,
    ),
    row(
        "gr-helper-collision",
        "Graceful restart of the router while both connect: the first session stays",
        8,
        graceful_restart::cannot_collide,
        graceful_restart::help_through_collision,
    ),
    row(
        "llgr",
        "Long-lived graceful restart of ferrolb (RFC 9494)",
        8,
        graceful_restart::cannot_long_lived,
        graceful_restart::long_lived,
    ),
    row(
        "shutdown",
        "The router receives ferrolb's shutdown message (RFC 9003)",
        3,
        limits::cannot_receive_text,
        limits::shutdown_text,
    ),
    row(
        "shutdown-theirs",
        "ferrolb receives the router's shutdown message",
        3,
        limits::cannot_send_text,
        limits::their_shutdown_text,
    ),
    row("gshut", "GRACEFUL_SHUTDOWN is added to announced routes (RFC 8326)", 3, always, announce::graceful_shutdown),
    row("communities", "Communities: standard, extended, large", 2, always, announce::communities),
    row("attributes", "MED and AS_PATH prepending", 2, always, announce::attributes),
    row("ibgp", "LOCAL_PREF within an AS", 2, always, announce::internal),
    row("aggregation", "An aggregate replaces its addresses", 2, always, announce::aggregation),
    row("learned", "The router's routes with their next hops", 2, always, learn::from_router),
    row("reflector", "The router as route reflector (RFC 4456)", 3, learn::cannot_reflect, learn::from_reflector),
    row("add-path", "ADD-PATH (RFC 7911) in both directions", 3, always, announce::add_path),
];
