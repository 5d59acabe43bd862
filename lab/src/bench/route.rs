//! Time from the assignment of an address until a router receives its route over BGP.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use super::BenchOptions;
use super::announcement::{assigned, endpoints, service};
use crate::error::Error;
use crate::lab::Lab;
use crate::layout::{Mac, Router};
use crate::observer::Announcement;
use crate::options::Options;
use crate::report::{Durations, Report, tenths};
use crate::requirements::missing_routers;

/// From stored status to the first UPDATE on the wire.
const TARGET: Duration = Duration::from_millis(2);

/// Measures and prints, on a directory.
pub(super) fn measure(report: &mut Report, options: &BenchOptions) -> Result<(), Error> {
    report.step(&format!("ferrolb: {} addresses are assigned that are announced by BGP", options.samples))?;
    let routers = [Router::Bird];
    let missing = missing_routers(&routers);
    if !missing.is_empty() {
        let what: Vec<String> = missing.iter().map(ToString::to_string).collect();
        return report.say(&format!("left out: {}", what.join("; ")));
    }
    report.say(
        "from when the controller's log has it that the file with the status has its name, to the UPDATE as the\n\
         router receives it, of the first node and of the last; the same clock",
    )?;
    let profile = options.profile.clone();
    let lab = Lab::up(Options { profile, routers: routers.to_vec(), ..Options::default() })?;
    lab.wait_for_members()?;
    let nodes = lab.layout().node_names();
    let router = lab.layout().routers().next().map_or_default(|router| router.name.clone());
    lab.wait_for("every node has a session", |lab| {
        let up = |node: &String| Some(lab.ferrolb(node, &["bgp", "summary"]).ok()?.contains("Established"));
        nodes.iter().all(|node| up(node) == Some(true)).then_some(())
    })?;
    let capture = lab.capture_updates(&router)?;
    // All endpoints are there before the first Service comes, as with ARP.
    let endpoints: Vec<String> = (1..=options.samples).map(|number| endpoints(&format!("route-{number}"))).collect();
    lab.apply("endpoints.yaml", &endpoints.join("---\n"))?;
    let (mut first, mut last) = (Vec::new(), Vec::new());
    for number in 1..=options.samples {
        let name = format!("route-{number}");
        lab.apply(&format!("{name}.yaml"), &service(&name, "metallb.io/address-pool: routed"))?;
        // Nothing is asked of the lab meanwhile: its answers would take the time of those that are measured.
        let seen = lab.wait_for("every node announces an address", |_| by_all(&capture.seen(), nodes.len(), number))?;
        let written = assigned(&lab, &name, nodes.len())?;
        for (times, place) in [(&mut first, seen.first()), (&mut last, seen.last())] {
            let at = place.copied().unwrap_or_default();
            times.push(Duration::from_nanos(at.saturating_sub(written)));
        }
    }
    lab.down()?;
    for (who, times) in [("first node", first), ("last node", last)] {
        report.say(&format!("{who}: {}", times.into_iter().collect::<Durations>()))?;
    }
    report.say(&format!("target for the first: {}", tenths(TARGET)))
}

/// Times at which the nodes announced the `number`th address, in order; `None` until all have.
fn by_all(announcements: &[Announcement], nodes: usize, number: usize) -> Option<Vec<u64>> {
    let mut addresses = BTreeMap::<IpAddr, BTreeMap<Mac, u64>>::new();
    let mut order = Vec::new();
    for announcement in announcements {
        if !addresses.contains_key(&announcement.address) {
            order.push(announcement.address);
        }
        addresses.entry(announcement.address).or_default().entry(announcement.mac).or_insert(announcement.at_ns);
    }
    let by = addresses.get(order.get(number.checked_sub(1)?)?)?;
    let mut times: Vec<u64> = by.values().copied().collect();
    times.sort_unstable();
    (times.len() == nodes).then_some(times)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_counts_when_every_node_has_announced_it() {
        let announcement = |address: &str, node: u8, at_ns| Announcement {
            address: address.parse().unwrap(),
            mac: Mac([2, 0, 0, 0, 0, node]),
            at_ns,
        };
        let seen = [
            announcement("10.20.0.0", 1, 10),
            announcement("10.20.0.1", 2, 20),
            announcement("10.20.0.0", 2, 30),
            announcement("10.20.0.0", 2, 40),
        ];
        assert_eq!(by_all(&seen, 2, 1), Some(vec![10, 30]));
        assert_eq!(by_all(&seen, 2, 2), None);
        assert_eq!(by_all(&seen, 2, 3), None);
    }
}
