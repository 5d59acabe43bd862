//! How sessions end, and route refresh.

use ferrolb_bgp::rib::{PrefixLimit, Route};
use ferrolb_bgp::session::{DownReason, Mode, State, Stop};
use ferrolb_bgp::wire::{Family, Notification};
use std::time::Duration;

use crate::daemon::{Daemon, Kind, Router, Side};
use crate::net::{Cable, OURS, eventually};
use crate::speaker::{OUR_ROUTE, Speaker, THEIR_ROUTE, mode, peer, set, with};

pub(super) fn hold(kind: Kind) -> Result<(), String> {
    let cable = Cable::new();
    let router = Router { hold: 3, ..Router::default() }.start(kind, &cable);
    let config = with(peer(), |session| session.hold_time = Duration::from_secs(3));
    let speaker = Speaker::start(&cable, config, set(&[OUR_ROUTE], &Route::default()));
    speaker.up()?;
    eventually("the route appears", || !router.route(OUR_ROUTE).is_empty())?;
    router.freeze(true);
    let fell = speaker.fails("the hold timer runs out", |reason| matches!(reason, DownReason::HoldTimer));
    router.freeze(false);
    fell?;
    speaker.wait("it is up again", |peer| peer.session.state == State::Established && peer.session.established > 1)?;
    eventually("the route is back", || !router.route(OUR_ROUTE).is_empty())
}

pub(super) fn cannot_be_asked(kind: Kind) -> Option<&'static str> {
    (kind == Kind::Gobgp).then_some("GoBGP keeps the routes that it received and sends no request")
}

pub(super) fn refresh_asked(kind: Kind) -> Result<(), String> {
    let cable = Cable::new();
    let router = Router::default().start(kind, &cable);
    let speaker = Speaker::start(&cable, peer(), set(&[OUR_ROUTE], &Route::default()));
    speaker.up()?;
    eventually("the route appears", || !router.route(OUR_ROUTE).is_empty())?;
    speaker.wait("it is counted", |peer| peer.routes.sent.ipv4 == 1 && !peer.routes.pending)?;
    let before = speaker.peer_status(|peer| peer.routes.updates_sent).unwrap_or_default();
    router.ask(match kind {
        Kind::Frr => "clear bgp * soft in",
        Kind::Bird => "reload in p",
        Kind::Exabgp => "announce route-refresh ipv4 unicast",
        Kind::Openbgpd => "neighbor 192.0.2.1 refresh",
        Kind::Gobgp => unreachable!("it sends no request"),
    });
    speaker.wait("the route was sent again", |peer| {
        peer.session.counters.route_refresh_received > 0 && peer.routes.updates_sent > before && !peer.routes.pending
    })?;
    eventually("the route is there", || !router.route(OUR_ROUTE).is_empty())?;
    if speaker.times_up() == 1 { Ok(()) } else { Err("the session did not stay".to_owned()) }
}

pub(super) fn refresh(kind: Kind) -> Result<(), String> {
    let cable = Cable::new();
    // With IPv4 alone OpenBGPD sends no capability for families, and then refuses a request for IPv4.
    let _router = Router { announces: vec![THEIR_ROUTE], ipv6: true, ..Router::default() }.start(kind, &cable);
    let speaker = Speaker::start(&cable, peer(), set(&[], &Route::default()));
    speaker.up()?;
    eventually("we have the route", || speaker.has(THEIR_ROUTE))?;
    speaker.wait("it is counted", |peer| peer.routes.received.ipv4.number == 1)?;
    let updates =
        |speaker: &Speaker| speaker.peer_status(|peer| peer.session.counters.updates_received).unwrap_or_default();
    let before = updates(&speaker);
    speaker.refresh(Family::Ipv4);
    speaker.wait("the route comes again", |peer| peer.session.counters.updates_received > before)?;
    eventually("we have it still", || speaker.has(THEIR_ROUTE))?;
    if speaker.times_up() == 1 { Ok(()) } else { Err("the session did not stay".to_owned()) }
}

/// Why OpenBGPD is left out: its log says that a family was not negotiated for which it has just sent a route.
/// OpenBGPD 8.8 answers.
pub(crate) fn openbgpd_refuses_a_negotiated_refresh() -> Result<(), String> {
    let cable = Cable::new();
    let router = Router { announces: vec![THEIR_ROUTE], ipv6: true, ..Router::default() }.start(Kind::Openbgpd, &cable);
    let speaker = Speaker::start(&cable, peer(), set(&[], &Route::default()));
    speaker.up()?;
    eventually("we have the route", || speaker.has(THEIR_ROUTE))?;
    speaker.wait("it is counted", |peer| peer.routes.received.ipv4.number == 1)?;
    let updates = || speaker.peer_status(|peer| peer.session.counters.updates_received);
    let before = updates();
    speaker.refresh(Family::Ipv4);
    eventually("OpenBGPD answers, or says why it does not", || {
        updates() > before || router.log().contains("route refresh: AID IPv4 unicast not negotiated")
    })
}

pub(super) fn max_prefix(kind: Kind) -> Result<(), String> {
    let cable = Cable::new();
    let three = vec![THEIR_ROUTE, "198.51.100.0/25", "198.51.100.128/25"];
    let router = Router { announces: three, ..Router::default() }.start(kind, &cable);
    let mut config = peer();
    config.policy.limits.ipv4 = Some(PrefixLimit { max: 2, warning: 50, close: true });
    // The speaker advertises nothing, since FRR would send it back.
    let mut speaker = Speaker::start(&cable, config.clone(), set(&[], &Route::default()));
    speaker.fails("the limit closes the session", |reason| matches!(reason, DownReason::PrefixLimit(Family::Ipv4)))?;
    eventually("the router ends the session", || router.is_down())?;
    config.policy.limits.ipv4 = Some(PrefixLimit { max: 3, warning: 75, close: true });
    speaker.configure(config);
    speaker.reset();
    speaker.up()?;
    eventually("all three are there", || speaker.received().len() == 3).map_err(|error| {
        format!("{error}: {:?} {:?}", speaker.received(), speaker.peer_status(|peer| peer.routes.clone()))
    })
}

pub(super) fn cannot_answer(kind: Kind) -> Option<&'static str> {
    match kind {
        Kind::Exabgp => Some("ExaBGP 4.2.21 has an internal error when it answers (`RouteRefresh` is not iterable)"),
        Kind::Openbgpd => Some(
            "OpenBGPD 7.7 rejects exactly the families that were negotiated and logs that they were not: the condition in its \
             `rde.c` is inverted, which later versions have corrected",
        ),
        Kind::Frr | Kind::Bird | Kind::Gobgp => None,
    }
}

pub(super) fn cannot_receive_text(kind: Kind) -> Option<&'static str> {
    (kind == Kind::Exabgp)
        .then_some("ExaBGP 4.2.21 has an internal error when a NOTIFICATION has a shutdown message (it uses a string in place of bytes)")
}

/// All that the router prints about the session and its end.
fn evidence(router: &Daemon) -> String {
    let asked = match router.kind {
        Kind::Frr => router.ask("show bgp neighbors 192.0.2.1 json"),
        Kind::Bird => router.ask("show protocols all p"),
        Kind::Gobgp => router.ask("neighbor 192.0.2.1"),
        Kind::Openbgpd => router.ask("show neighbor 192.0.2.1"),
        Kind::Exabgp => router.output(),
    };
    asked + &router.log()
}

pub(super) fn shutdown_text(kind: Kind) -> Result<(), String> {
    const TEXT: &str = "node drained for a new kernel";
    let cable = Cable::new();
    let router = Router::default().start(kind, &cable);
    let speaker = Speaker::start(&cable, peer(), set(&[OUR_ROUTE], &Route::default()));
    speaker.up()?;
    eventually("the route appears", || !router.route(OUR_ROUTE).is_empty())?;
    speaker.shutdown(Stop::Disabled { text: TEXT.to_owned() });
    eventually("the router shows the text", || evidence(&router).contains(TEXT))?;
    eventually("the route goes", || router.route(OUR_ROUTE).is_empty())
}

pub(super) fn cannot_send_text(kind: Kind) -> Option<&'static str> {
    (kind == Kind::Exabgp).then_some("ExaBGP 4.2 ends a session without a shutdown message")
}

pub(super) fn their_shutdown_text(kind: Kind) -> Result<(), String> {
    const TEXT: &str = "maintenance";
    let cable = Cable::new();
    // Passive: the error of a further attempt would replace the text.
    let speaker = Speaker::start(&cable, mode(Mode::Passive), set(&[OUR_ROUTE], &Route::default()));
    speaker.listens()?;
    let router = Router { side: Side::Active, ..Router::default() }.start(kind, &cable);
    speaker.up()?;
    match kind {
        Kind::Frr => router.configure(&format!("router bgp 65000\nneighbor {OURS} shutdown message {TEXT}\n")),
        Kind::Bird => drop(router.ask(&format!("disable p \"{TEXT}\""))),
        Kind::Gobgp => drop(router.ask(&format!("neighbor {OURS} shutdown --reason {TEXT}"))),
        Kind::Openbgpd => drop(router.ask(&format!("neighbor {OURS} down {TEXT}"))),
        Kind::Exabgp => unreachable!("it has no text"),
    }
    let with_text = |notification: &Notification| {
        String::from_utf8_lossy(&notification.data).contains(TEXT) && notification.code == 6
    };
    speaker.fails("the text arrives", |reason| matches!(reason, DownReason::Received(received) if with_text(received)))
}
