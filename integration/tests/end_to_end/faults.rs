//! Tests of all faults in both address families, as a host on the LAN sees them: ARP and NDP answers, and connections.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use ferrolb_lab::chaos::{self, Fault, LabTarget, Limit, Plan, Target as _};
use ferrolb_lab::{
    Carrier, Connections, Family, Lab, Options, ProbeOptions, missing_for_host, missing_rewriting, skip,
};
use serde_json::Value;

use crate::common::{WEB, beside, can_run, client_is_served, ferrolb, lab_with, nodes, run, settled_owner, target, up};

/// A dual-stack lab with everything running, and the addresses of its service.
fn dual_lab(options: Options) -> Option<(Lab, Vec<IpAddr>)> {
    let lab = up(Options { family: Family::Dual, ..options })?;
    let addresses = lab.wait_for("the service has both its addresses", |lab| {
        Some(lab.service_addresses(WEB).unwrap()).filter(|addresses| addresses.len() == 2)
    });
    let addresses = addresses.unwrap();
    Some((lab, addresses))
}

/// The one node that answers `from` for both addresses, once exactly one of `candidates` does.
fn answerer(lab: &Lab, from: &str, addresses: &[IpAddr], candidates: &[String]) -> String {
    let what = format!("exactly one of {candidates:?} answers the {from}");
    lab.wait_for(&what, |lab| {
        let who: BTreeMap<IpAddr, BTreeSet<String>> = lab.answerers(from, addresses).unwrap();
        let all: BTreeSet<&String> = who.values().flatten().collect();
        let [one] = all.into_iter().collect::<Vec<_>>()[..] else { return None };
        let everywhere = who.values().all(|names| names.contains(one));
        (everywhere && candidates.contains(one)).then(|| one.clone())
    })
    .unwrap()
}

/// Sends requests, so that the client has a neighbour entry for each address.
fn client_asks(lab: &Lab, addresses: &[IpAddr]) {
    for address in addresses {
        client_is_served(lab, *address);
    }
}

/// Waits until the client's neighbour entries point to one of `owners`.
fn client_knows(lab: &Lab, addresses: &[IpAddr], owners: &[String]) {
    for address in addresses {
        lab.wait_for(&format!("the client knows that {address} is at {owners:?}"), |lab| {
            let known = lab.client_arp(*address).unwrap();
            owners.iter().any(|owner| known.is_some() && known == lab.mac_of(owner)).then_some(())
        })
        .unwrap();
    }
}

#[test]
fn a_cut_off_or_paused_owner_is_replaced_in_both_families_and_only_one_answers_afterwards() {
    let Some((lab, addresses)) = dual_lab(Options::default()) else { return };
    let first = answerer(&lab, "client", &addresses, &nodes(&lab));
    lab.endpoints_on(&beside(&lab, &first)).unwrap();
    client_asks(&lab, &addresses);
    lab.cut(&first).unwrap();
    let second = answerer(&lab, "client", &addresses, &beside(&lab, &first));
    for address in &addresses {
        assert_eq!(lab.client_arp(*address).unwrap(), lab.mac_of(&second), "the client knows: {address}");
    }
    lab.uncut(&first).unwrap();
    let owner = answerer(&lab, "client", &addresses, &nodes(&lab));

    lab.pause(&owner).unwrap();
    answerer(&lab, "client", &addresses, &beside(&lab, &owner));
    lab.resume(&owner).unwrap();
    answerer(&lab, "client", &addresses, &nodes(&lab));
    client_is_served(&lab, addresses[0]);
}

#[test]
fn with_five_and_twenty_percent_of_all_frames_lost_a_dead_owner_is_replaced_and_the_client_knows() {
    let Some((lab, addresses)) = dual_lab(Options::default()) else { return };
    for percent in [5, 20] {
        let owner = answerer(&lab, "client", &addresses, &nodes(&lab));
        client_asks(&lab, &addresses);
        lab.lose(percent, None).unwrap();
        lab.kill(&owner).unwrap();
        answerer(&lab, "client", &addresses, &beside(&lab, &owner));
        client_knows(&lab, &addresses, &beside(&lab, &owner));
        lab.heal_all().unwrap();
    }
}

#[test]
fn each_side_of_a_partition_has_its_own_owner_and_the_whole_has_one_again() {
    let Some((lab, addresses)) = dual_lab(Options::default()) else { return };
    answerer(&lab, "client", &addresses, &nodes(&lab));
    client_asks(&lab, &addresses);
    let own = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect::<Vec<String>>();
    lab.partition(&[vec!["node-1", "client"], vec!["node-2", "node-3", "gateway"]]).unwrap();
    answerer(&lab, "client", &addresses, &own(&["node-1"]));
    answerer(&lab, "gateway", &addresses, &own(&["node-2", "node-3"]));
    lab.partition::<&str>(&[]).unwrap();
    // Until the parts have met, node-1 may be the only one who answers: a new owner that still probes gives way to it.
    lab.wait_for_members().unwrap();
    let one = settled_owner(&lab, addresses[0]);
    answerer(&lab, "client", &addresses, std::slice::from_ref(&one));
    client_knows(&lab, &addresses, std::slice::from_ref(&one));
    assert_eq!(answerer(&lab, "gateway", &addresses, &nodes(&lab)), one);
}

#[test]
fn a_pool_that_asks_for_a_quorum_is_announced_by_the_larger_part_alone() {
    let Some((lab, addresses)) = dual_lab(Options::default()) else { return };
    let pool = "ipAddressPools: [{name: default, labels: {ferrolb.io/partition-policy: quorum}, \
                addresses: [10.10.52.0/24, 'fd00:10:10::52:0/112']}]\nl2Advertisements: [{name: default}]";
    lab.apply("values.yaml", pool).unwrap();
    let owner = answerer(&lab, "client", &addresses, &nodes(&lab));
    let others = beside(&lab, &owner);
    let larger = others.iter().map(String::as_str).chain(["gateway"]).collect();
    lab.partition(&[vec![owner.as_str(), "client"], larger]).unwrap();
    answerer(&lab, "gateway", &addresses, &others);
    lab.wait_for("the owner on the smaller side answers no more", |lab| {
        let who = lab.answerers("client", &addresses).unwrap();
        who.values().all(BTreeSet::is_empty).then_some(())
    })
    .unwrap();
    let why = ferrolb(&lab, &owner, &["explain", WEB]).unwrap();
    assert!(why.contains("only 1 of the 3 nodes that could announce are alive"), "{why}");
    lab.partition::<&str>(&[]).unwrap();
    answerer(&lab, "client", &addresses, &nodes(&lab));
}

#[test]
fn a_rolling_update_and_a_drain_lose_no_connection() {
    let Some((lab, addresses)) = dual_lab(Options::default()) else { return };
    for address in &addresses {
        let owner = answerer(&lab, "client", &addresses, &nodes(&lab));
        let report = lab.gap(target(*address), Lab::rolling).unwrap();
        assert_eq!(report.failures, 0, "{owner} owned it before: {report:?}");
        let owner = answerer(&lab, "client", &addresses, &nodes(&lab));
        let report = lab
            .gap(target(*address), |lab| {
                lab.drain(&owner)?;
                answerer(lab, "client", &addresses, &beside(lab, &owner));
                lab.undrain(&owner)
            })
            .unwrap();
        assert_eq!(report.failures, 0, "{report:?}");
    }
}

#[test]
fn ten_faults_at_random_leave_exactly_one_who_answers() {
    let plan = Plan { seed: 5, limit: Limit::Faults(10), without: BTreeSet::new() };
    let mut options = Options { nodes: 4, services: 2, family: Family::Dual, ..Options::default() };
    options.hosts = chaos::draw_hosts(plan.seed, &options);
    options.hosts.retain(|variant| can_run(missing_for_host(*variant)));
    println!("{:?}", options.hosts);
    let Some((lab, _)) = dual_lab(options) else { return };
    if let Some(missing) = missing_rewriting() {
        skip(missing);
    }

    let report = chaos::run(&LabTarget::with_ordinary_services(&lab, 2).unwrap(), &plan, |line| {
        println!("{line}");
        Ok(())
    });
    let report = report.unwrap();
    println!("{report}");
    assert_eq!(report.violation, None, "{}", report.violation.as_deref().unwrap_or_default());
    assert_eq!(report.outcomes.len(), 10);
}

#[test]
fn nodes_with_new_names_replace_others_at_old_and_at_new_addresses() {
    let Some((lab, addresses)) = dual_lab(Options::default()) else { return };
    let target = LabTarget::with_ordinary_services(&lab, 1).unwrap();
    for (node, at) in [("node-1", chaos::Addresses::Old), ("node-2", chaos::Addresses::New)] {
        // This waits until all speakers have forgotten the former node.
        target.inject(&Fault::Replace(node.to_owned(), at)).unwrap();
    }
    assert_eq!(lab.members("node-3").unwrap(), ["node-1-new1", "node-2-new2", "node-3"].map(str::to_owned).into());

    // One new node announces, and the other has the only pod.
    lab.endpoints_on(&["node-2"]).unwrap();
    lab.drain("node-2").unwrap();
    lab.drain("node-3").unwrap();
    answerer(&lab, "client", &addresses, &["node-1".to_owned()]);
    for address in addresses {
        client_is_served(&lab, address);
    }
}

#[test]
fn an_idle_node_whose_address_goes_for_half_a_second_resets_no_connection() {
    let Some((lab, vip)) = lab_with(Options { services: 12, ..Options::default() }) else { return };
    let idle = nodes(&lab).into_iter().next().unwrap();
    // It gets no address while another node lives, and takes all of them if it believes that it is alone.
    lab.drain(&idle).unwrap();
    let shares = |lab: &Lab| {
        let services = lab.state().unwrap().services;
        let addresses: Vec<IpAddr> = services.into_iter().flat_map(|service| service.addresses).collect();
        let owners = (addresses.len() == 12).then(|| lab.answerers("client", &addresses).unwrap())?;
        let owns = |node: &String| owners.values().filter(|owners| **owners == BTreeSet::from([node.clone()])).count();
        let shares: Vec<usize> = beside(lab, &idle).iter().map(owns).collect();
        (shares.iter().sum::<usize>() == 12).then_some(shares)
    };
    lab.wait_for_members().unwrap();
    lab.wait_for("the two others own all addresses", shares).unwrap();

    // When a node joins, the others level what they have claimed before. That moves connections, and is to happen now.
    lab.restart(&idle).unwrap();
    lab.wait_for("they own six addresses each", |lab| (shares(lab)? == [6, 6]).then_some(())).unwrap();
    lab.endpoints_off(&idle).unwrap();

    let probe =
        lab.probe(&ProbeOptions { duration: Duration::from_secs(60), ..ProbeOptions::new(target(vip)) }).unwrap();
    while probe.progress().unwrap().open < 12 {}
    let (_, address) = run(&lab, &idle, &["ip", "-4", "-oneline", "address", "show", "dev", "eth0"]);
    let address = address.split_whitespace().nth(3).unwrap().to_owned();
    let (code, output) = run(&lab, &idle, &["ip", "address", "del", &address, "dev", "eth0"]);
    assert_eq!(code, Some(0), "{output}");
    let removed = probe.progress().unwrap().at;
    while probe.progress().unwrap().at < removed + Duration::from_millis(500) {}
    // The routes that went with the address come back with it.
    lab.carrier(&idle, Carrier::Up).unwrap();
    lab.wait_for_members().unwrap();
    probe.wait_until_steady(Duration::from_secs(4)).unwrap();
    let report = probe.finish().unwrap();
    assert_eq!(report.connections(), Connections { kept: 12, reset: 0, unavoidable: 0 }, "{report:?}");
}

#[test]
fn an_owner_whose_gossip_is_blocked_keeps_its_address_while_all_others_start_anew() {
    let Some((lab, vip)) = lab_with(Options::default()) else { return };
    let owner = lab.wait_for_owner(vip).unwrap();
    let others: BTreeSet<String> = nodes(&lab).into_iter().filter(|node| *node != owner).collect();
    LabTarget::new(&lab, 1).inject(&Fault::BlockGossip(owner.clone())).unwrap();
    let agree = |lab: &Lab| others.iter().all(|node| lab.members(node).as_ref() == Some(&others)).then_some(());
    lab.wait_for("the others miss the owner", agree).unwrap();

    let probe =
        lab.probe(&ProbeOptions { duration: Duration::from_secs(60), ..ProbeOptions::new(target(vip)) }).unwrap();
    while probe.progress().unwrap().open < 1 {}
    for node in &others {
        lab.restart(node).unwrap();
        lab.wait_for("it is a member again", agree).unwrap();
        // As in a rolling update. Only a ready speaker has learned of the lost owner.
        let is_ready = |lab: &Lab| {
            let status: Value = serde_json::from_str(&lab.ferrolb(node, &["status", "--output", "json"]).ok()?).ok()?;
            (status["ready"] == true).then_some(())
        };
        lab.wait_for("it is ready", is_ready).unwrap();
    }
    probe.wait_until_steady(Duration::from_secs(2)).unwrap();
    assert_eq!(lab.answerers("client", &[vip]).unwrap()[&vip], BTreeSet::from([owner]));
    let report = probe.finish().unwrap();
    assert_eq!((report.failures, report.connections().reset), (0, 0), "{report:?}");
}
