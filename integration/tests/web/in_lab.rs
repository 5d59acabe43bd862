//! The page of real speakers and routers.

use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use ferrolb_lab::{Lab, Options, RouteMode, Router, missing_requirements, missing_routers, skip};
use ferrolb_speaker::admin::Move;

use crate::browser::{Browser, ENTER, wait};
use crate::is_soak;
use crate::site::Site;

/// A Service `NAME` of the pool `POOL`, with an endpoint.
const SERVICE: &str = "
apiVersion: v1
kind: Service
metadata: {name: 'NAME', namespace: default, annotations: {metallb.io/address-pool: 'POOL'}}
spec: {type: LoadBalancer, clusterIP: 10.96.1.1, ports: [{port: 80}]}
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {name: 'NAME', namespace: default, labels: {kubernetes.io/service-name: 'NAME'}}
addressType: IPv4
ports: [{port: 8080}]
endpoints: [{addresses: [10.244.1.2], nodeName: node-1}]
";
/// BFD is slow enough for a busy machine.
const ROUTED: &str = "
routeDistribution: {enabled: true}
ipAddressPools: [{name: default, addresses: [10.10.52.0/24]}, {name: routed, autoAssign: false, addresses: [10.20.0.0/24]}]
l2Advertisements: [{name: default, ipAddressPools: [default]}]
bgpAdvertisements: [{name: routed, ipAddressPools: [routed]}]
bfdProfiles: [{name: slow, receiveInterval: 1000, transmitInterval: 1000}]
bgpPeers:
- {name: tor-1, myASN: 64512, peerASN: 64601, peerAddress: 10.10.0.4, bfdProfile: slow}
- {name: tor-2, myASN: 64512, peerASN: 64602, peerAddress: 10.10.0.5, bfdProfile: slow}
";

/// A lab whose page shows no fault, and the address of its Service.
fn watch(options: Options) -> Option<(Lab, Site, Browser, IpAddr)> {
    if let Some(missing) = missing_requirements().iter().chain(&missing_routers(&options.routers)).next() {
        skip(missing);
        return None;
    }
    let browser = Browser::start()?;
    let lab = Lab::up(options).unwrap();
    lab.wait_for_members().unwrap();
    let address = lab.wait_for_address("default/web").unwrap();

    let site = Site::of_lab(&lab);
    browser.open(&site.url);
    browser.shows("h1", "No faults.");
    browser.shows("#addresses tr.up", &address.to_string());
    Some((lab, site, browser, address))
}

/// The sum of the histograms of some nodes, in seconds.
fn sum_of_gaps(lab: &Lab, nodes: &[&String]) -> f64 {
    let mut total = 0.0;
    for node in nodes {
        let metrics = lab.ferrolb(node, &["metrics"]).unwrap();
        let sum = metrics.lines().find_map(|line| line.strip_prefix("ferrolb_l2_move_gap_seconds_sum ")).unwrap();
        total += sum.parse::<f64>().unwrap();
    }
    total
}

#[test]
fn after_a_crash_page_journal_event_histogram_and_bundle_have_the_same_gap() {
    let options = Options { speaker_flags: vec!["--port=9120".to_owned()], ..Options::default() };
    let Some((lab, site, browser, address)) = watch(options) else { return };
    let first = lab.wait_for_owner(address).unwrap();
    browser.shows(".owner", &first);
    let others: Vec<_> = lab.layout().nodes().map(|node| &node.name).filter(|node| **node != first).collect();
    lab.endpoints_on(&others).unwrap();

    let earlier_gaps = sum_of_gaps(&lab, &others);
    let mut second = String::new();
    let mut delay = Duration::ZERO;
    let crash = |lab: &Lab| {
        let begin = Instant::now();
        lab.kill(&first)?;
        second = wait(|| browser.text("tr.up .owner"), |owner| others.iter().any(|other| *other == owner));
        delay = begin.elapsed();
        Ok(())
    };
    let probed = lab.gap(SocketAddr::new(address, 80), crash).unwrap().longest_gap().as_secs_f64();
    assert_eq!(lab.wait_for_owner(address).unwrap(), second);
    lab.endpoints_on(&[&first, &second]).unwrap();
    browser.shows("h1", "remark");
    browser.shows("#summary li", &format!("{first} is down since"));
    browser.fits_a_phone();
    browser.follow("a[href$=faults]");
    browser.shows("#remarks", "new connections avoid its");
    browser.shows("#noanswer", "Remedy for noAnswer");
    browser.fits_a_phone();
    browser.open(&site.url);

    let moves = wait(|| lab.ferrolb(&second, &["moves", "--output", "json"]).unwrap(), |moves| moves.contains("crash"));
    let gap = serde_json::from_str::<Vec<Move>>(&moves).unwrap().last().unwrap().gap_seconds.unwrap();
    println!("shown after {delay:?}; gap {gap:.3} s, by the probe {probed:.3} s");
    assert!(!is_soak() || delay <= Duration::from_secs(2) && (probed - 0.05..=probed + 0.3).contains(&gap));

    let gap = format!("{gap:.2} s");
    browser.shows("#moves .gap", &gap);
    browser.shows("#moves .name", "default/web");
    browser.shows("h1", &format!("(crash), {gap}"));
    let ending = format!("(moved from {first}, which failed; {gap})");
    wait(|| format!("{:?}", lab.events().unwrap()), |events| events.contains(&ending));
    wait(|| format!("{:.2} s", sum_of_gaps(&lab, &others) - earlier_gaps), |sum| sum == gap);

    let file = tempfile::NamedTempFile::new().unwrap();
    let collect = ["support-bundle", "--source", "dir=/run/lab/source", "--file", file.path().to_str().unwrap()];
    lab.ferrolb(&second, &collect).unwrap();
    let saved = Site::of("--bundle", file.path());
    browser.open(&saved.url);
    browser.shows("#summary li", &format!("Node {first}"));
    browser.shows("#moves .gap", &gap);
    browser.follow("#moves td a");
    browser.shows("#steps", &format!("Last contact with {first}"));
    browser.audit("move");
    browser.follow("#move a");
    browser.shows("#explanation", &format!("announced from {second}"));
}

#[test]
fn a_session_has_its_routes_and_the_lines_of_a_dead_router_are_dashed() {
    let routers = vec![Router::Frr, Router::Bird];
    let options = Options {
        routers,
        routes: Some(RouteMode::Mesh),
        values: Some(ROUTED.to_owned()),
        services: 5,
        ..Options::default()
    };
    let Some((lab, site, browser, _)) = watch(options) else { return };
    lab.apply("api.yaml", &SERVICE.replace("NAME", "api").replace("POOL", "routed")).unwrap();
    browser.shows(".owner", "3 nodes (BGP)");
    browser.shows("h1", "No faults. All 6 addresses are announced; 6 of 6 sessions up");
    browser.audit("3-healthy");

    browser.follow("#addresses a[href$=api]");
    browser.shows("#explanation", "from 3 of 3 nodes");
    browser.audit("service");
    browser.follow("#bgp a");
    browser.shows("#advertised", "10.20.0.0/32");
    let withheld = browser.shows("#not-advertised", "no BGPAdvertisement selects the pool");
    assert!(withheld.contains("10.10.52.0/32") && !withheld.contains("10.20.0.0"), "{withheld}");
    browser.audit("session");
    browser.evaluate("document.querySelector('#filter [name=q]').focus()");
    browser.press(&format!("api{ENTER}"));
    browser.shows("#not-advertised", "None.");
    browser.shows("#advertised", "default/api");
    browser.follow("#session a");
    browser.shows("#routes-to-pods", "10.244.2.0/24");
    browser.audit("node");

    browser.open(&site.url);
    lab.cut("tor-1").unwrap();
    browser.shows("h1", "3 of 6 sessions up");
    browser.shows("#summary li", "BGPPeer tor-1: the session with 10.10.0.4:179 is down: ");
    let dashed =
        "[...document.querySelectorAll('.session path')].map(it => +(getComputedStyle(it).strokeDasharray != 'none'))";
    wait(|| browser.evaluate(dashed).to_string(), |lines| lines == "[1,1,1,0,0,0]");
    browser.audit("3-broken");
    let rows = || browser.text("#summary li").lines().count();
    wait(|| browser.text("h1 .badge"), |badge| badge.contains(&format!(" {} fault", rows())));
    browser.follow("a[href$=faults]");
    browser.shows("#sessiondown", "Remedy for sessionDown: Check that the peer runs");

    let withheld = lab.ferrolb("node-1", &["bgp", "routes", "--not-advertised", "tor-1"]).unwrap();
    assert!(withheld.contains("because the session is down") && withheld.contains("10.10.52.0/32"), "{withheld}");
}

#[test]
fn the_headline_leads_to_an_address_that_no_node_announces_and_long_names_wrap() {
    const NAME: &str = "envoy-gateway-system-envoy-default-eg-e41e7b31";
    let Some((lab, _site, browser, _)) = watch(Options::default()) else { return };
    let service = SERVICE.replace("NAME", NAME).replace("POOL", "default");
    lab.apply("long.yaml", &service).unwrap();
    browser.shows("#summary.up h1", "Both addresses are announced");
    browser.fits(1280);

    lab.apply("long.yaml", service.split("---").next().unwrap()).unwrap();
    browser.shows("#summary.degraded h1", "No faults. 1 of 2 addresses is not announced");
    browser.audit("unannounced");
    browser.follow("h1 a");
    assert_eq!(browser.shows("#addresses td.name", NAME), format!("default/{NAME}"));
    let status = || lab.ferrolb("node-1", &["status"]).unwrap().lines().next().unwrap().to_owned();
    wait(status, |headline| headline.ends_with(" 1 of 2 addresses is not announced."));

    lab.apply("broken.yaml", "ipAddressPools: [{name: broken, addresses: [none]}]").unwrap();
    browser.follow("a[href$=faults]");
    browser.shows("#configuration code", "ferrolb validate");
}

#[test]
fn a_speaker_that_hangs_is_grey_and_the_page_goes_on() {
    let Some((lab, _site, browser, _)) = watch(Options::default()) else { return };
    lab.pause("node-1").unwrap();
    browser.shows(".drawing .stale[data-key=node-1]", "s old");
    browser.shows("#summary li", "Node node-1");

    lab.apply("api.yaml", &SERVICE.replace("NAME", "api").replace("POOL", "default")).unwrap();
    browser.shows("#addresses tr.up", "default/api");
    lab.resume("node-1").unwrap();
    browser.shows("h1", "No faults.");
}

#[test]
fn markup_in_the_name_and_the_annotation_of_a_service_stays_text() {
    const MARKUP: &str = "<img src=x onerror=alert(1)>";
    let Some((lab, _site, browser, _)) = watch(Options::default()) else { return };
    lab.apply("annotation.yaml", &SERVICE.replace("NAME", "api").replace("POOL", MARKUP)).unwrap();
    browser.shows("#summary li", MARKUP);
    lab.apply("name.yaml", &SERVICE.replace("NAME", MARKUP).replace("POOL", "default")).unwrap();
    browser.shows("#summary a", &format!("Service default/{MARKUP}"));
    assert_eq!(browser.evaluate("document.images.length"), 0);

    browser.follow("#summary a[href*=img]");
    browser.shows("h1", MARKUP);
    browser.shows("#faults", "must be a DNS name");
    assert_eq!(browser.evaluate("document.images.length"), 0);
    browser.audit("markup");
}
