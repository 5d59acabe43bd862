//! The Echo function beside FRR's bfdd.

use std::time::Duration;

use ferrolb_bfd::driver::Peer;
use ferrolb_bfd::{Config, DownCause, EchoState, Status};

use crate::lab::{BFDD, Bfdd, Driver, Host, Lab, config, run};

fn peer() -> Peer {
    Peer::new([192, 0, 2, 1].into())
}

fn forward(host: &Host, is_on: bool) {
    host.sysctl(&format!("net.ipv4.ip_forward={}", u8::from(is_on)));
}

/// Starts both ends; `more` is a line for bfdd.
fn start(node: &Host, router: &Host, more: &str) -> (Driver, Bfdd) {
    let bfdd = router.bfdd(&format!(
        "peer 192.0.2.2 local-address 192.0.2.1 interface eth0\ndetect-multiplier 20\n{more}\nno shutdown"
    ));
    let driver = node.ours();
    driver.set(&peer(), Config { echo_mode: true, echo_interval: Duration::from_millis(110), ..config(300) });
    (driver, bfdd)
}

async fn states(driver: &Driver, own: EchoState, remote: EchoState) -> Status {
    let what = format!("echo packets are {own:?}, and the peer's {remote:?}");
    driver
        .session(&peer(), &what, |session| (session.status.echo, session.status.remote_echo) == (own, remote))
        .await
        .status
}

#[test]
fn echo_packets_return_in_both_directions_and_detect_a_router_that_stops_forwarding() {
    run(BFDD, async {
        let (_lab, node, router) = Lab::pair();
        for host in [&node, &router] {
            host.sysctl("net.ipv4.conf.all.rp_filter=1");
            forward(host, true);
        }
        let (driver, bfdd) = start(&node, &router, "echo-mode");
        states(&driver, EchoState::Active, EchoState::Active).await;
        bfdd.shows("Echo receive interval: 110ms").await;
        let counters = bfdd.vtysh(&["show bfd peers counters"]);
        assert!(counters.contains("Echo packet input") && !counters.contains("Echo packet input: 0 "), "{counters}");

        forward(&node, false);
        bfdd.shows("Echo receive interval: disabled").await;
        assert_eq!(states(&driver, EchoState::Active, EchoState::Lost).await.counters.downs, 0);

        forward(&router, false);
        assert_eq!(driver.failed(&peer(), 1).await.status.cause, Some(DownCause::EchoFailed));
    });
}

#[test]
fn a_session_stays_up_where_no_echo_packet_returns() {
    run(BFDD, async {
        let (_lab, node, router) = Lab::pair();
        forward(&node, false);
        forward(&router, false);
        let (driver, bfdd) = start(&node, &router, "echo-mode");
        assert_eq!(states(&driver, EchoState::Lost, EchoState::Lost).await.counters.downs, 0);
        bfdd.shows("Echo receive interval: disabled").await;
    });
}

#[test]
fn a_router_that_sends_no_echo_packets_is_offered_the_interval() {
    run(BFDD, async {
        let (_lab, node, router) = Lab::pair();
        let (driver, bfdd) = start(&node, &router, "echo receive-interval disabled");
        bfdd.shows("Echo receive interval: 110ms").await;
        assert_eq!(driver.up(&peer()).await.status.counters.echo_sent, 0);
    });
}
