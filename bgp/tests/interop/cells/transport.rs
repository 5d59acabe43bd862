//! Protection of the TCP connection: MD5 signatures and GTSM.

use ferrolb_bgp::driver::{Password, PeerConfig, Problem, Ttl};
use ferrolb_bgp::rib::Route;
use ferrolb_bgp::session::{Mode, State};

use crate::daemon::{Kind, Router, Side};
use crate::net::{Cable, eventually};
use crate::speaker::{OUR_ROUTE, Speaker, mode, peer, set};

fn keyed(mut config: PeerConfig, key: &str) -> PeerConfig {
    config.transport.password = Some(Password::new(key.as_bytes()).expect("a password"));
    config
}

pub(super) fn md5(kind: Kind) -> Result<(), String> {
    let cable = Cable::new();
    let router = Router { password: Some("right"), ..Router::default() }.start(kind, &cable);
    let mut speaker = Speaker::start(&cable, keyed(peer(), "wrong"), set(&[OUR_ROUTE], &Route::default()));
    eventually("the router does not take the wrong key", || dropped(&cable, "TCPMD5Failure") > 0)?;
    if speaker.times_up() > 0 {
        return Err("the session was up with the wrong key".to_owned());
    }
    speaker.configure(keyed(peer(), "right"));
    speaker.up()?;
    eventually("the route appears", || !router.route(OUR_ROUTE).is_empty())
}

/// Segments that the kernel of the far end dropped for this reason.
fn dropped(cable: &Cable, reason: &str) -> u64 {
    let output = cable.b().command("cat").arg("/proc/net/netstat").output().expect("statistics");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let mut lines = text.lines().filter(|line| line.starts_with("TcpExt:"));
    let (Some(names), Some(values)) = (lines.next(), lines.next()) else { return 0 };
    let both = names.split_whitespace().zip(values.split_whitespace());
    both.filter(|(name, _)| *name == reason).filter_map(|(_, value)| value.parse::<u64>().ok()).sum()
}

pub(super) fn md5_passive(kind: Kind) -> Result<(), String> {
    let cable = Cable::new();
    let speaker = Speaker::start(&cable, keyed(mode(Mode::Passive), "right"), set(&[OUR_ROUTE], &Route::default()));
    speaker.listens()?;
    let router = Router { password: Some("right"), side: Side::Active, ..Router::default() }.start(kind, &cable);
    speaker.up()?;
    eventually("the route appears", || !router.route(OUR_ROUTE).is_empty())
}

pub(super) fn cannot_rotate(kind: Kind) -> Option<&'static str> {
    match kind {
        Kind::Frr | Kind::Bird => None,
        Kind::Openbgpd => Some("OpenBGPD keeps the old key on the existing connection until the hold timer expires"),
        Kind::Gobgp | Kind::Exabgp => Some("The daemon needs a restart to change the key"),
    }
}

pub(super) fn md5_rotated(kind: Kind) -> Result<(), String> {
    let cable = Cable::new();
    let mut router = Router { password: Some("old"), ..Router::default() }.start(kind, &cable);
    // A speaker sends TCP keepalives to each of its routers.
    let peer = || PeerConfig { tcp_keepalive: true, ..peer() };
    let mut speaker = Speaker::start(&cable, keyed(peer(), "old"), set(&[OUR_ROUTE], &Route::default()));
    speaker.up()?;
    eventually("the route appears", || !router.route(OUR_ROUTE).is_empty())?;
    speaker.configure(keyed(peer(), "new"));
    speaker.wait("the session goes on with the former key", |peer| peer.problem == Some(Problem::FormerPassword))?;
    // The router ends the session with the former key, and expects the new one.
    router.change_password(&cable, "new");
    speaker.wait("it is up again", |peer| peer.session.state == State::Established && peer.session.established > 1)?;
    eventually("the route is back", || !router.route(OUR_ROUTE).is_empty())
}

pub(super) fn gtsm(kind: Kind) -> Result<(), String> {
    let cable = Cable::new();
    let router = Router { gtsm: true, ..Router::default() }.start(kind, &cable);
    let mut config = peer();
    config.transport.ttl = Ttl::Security(1);
    let speaker = Speaker::start(&cable, config, set(&[OUR_ROUTE], &Route::default()));
    speaker.up()?;
    eventually("the route appears", || !router.route(OUR_ROUTE).is_empty())?;
    Ok(())
}

pub(super) fn cannot_refuse(kind: Kind) -> Option<&'static str> {
    match kind {
        Kind::Frr | Kind::Bird => None,
        Kind::Gobgp => Some("GoBGP sets the minimum TTL only after the first messages have arrived"),
        Kind::Exabgp | Kind::Openbgpd => Some("The daemon sends with TTL 255 and accepts any TTL"),
    }
}

/// Packets with TTL 1 do not reach a router that requires 255.
pub(super) fn gtsm_refused(kind: Kind) -> Result<(), String> {
    let cable = Cable::new();
    let router = Router { gtsm: true, ..Router::default() }.start(kind, &cable);
    let _speaker = Speaker::start(&cable, peer(), set(&[OUR_ROUTE], &Route::default()));
    eventually("the router drops it", || dropped(&cable, "TCPMinTTLDrop") > 0)?;
    // A router that accepts the connection late has the OPEN already when it sets the lowest TTL, and answers it. Then the session is up
    // at this end for a while, and never at the other.
    if router.route(OUR_ROUTE).is_empty() { Ok(()) } else { Err("the router has a route without GTSM".to_owned()) }
}
