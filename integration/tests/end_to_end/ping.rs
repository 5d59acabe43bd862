//! Ping to the address of a Service.

use std::net::IpAddr;

use ferrolb_lab::{Family, HostVariant, Lab, Options, missing_for_host, missing_rewriting};

use crate::common::{WEB, can_run, lab_with, run, shell, start_firewall};

fn is_answered(lab: &Lab, host: &str, address: IpAddr, size: &str) -> bool {
    let (_, output) = run(lab, host, &["ping", "-n", "-c", "1", "-W", "2", "-s", size, &address.to_string()]);
    output.contains(&format!("bytes from {address}:"))
}

#[test]
fn firewalld_decides_who_gets_an_answer_and_the_table_ends_with_the_speaker() {
    if !can_run(missing_rewriting().or_else(|| missing_for_host(HostVariant::Firewalld))) {
        return;
    }
    let Some((lab, _)) = lab_with(Options { nodes: 1, family: Family::Dual, ..Options::default() }) else { return };
    let addresses = lab.service_addresses(WEB).unwrap();
    assert_eq!(addresses.len(), 2);
    let answers = |host, address, size| {
        lab.wait_for("ping is answered", |lab| is_answered(lab, host, address, size).then_some(()))
    };
    for &address in &addresses {
        answers("gateway", address, "56").unwrap();
    }

    shell(&lab, "node-1", "nft flush ruleset");
    let sources =
        lab.layout().host("gateway").unwrap().addresses.iter().map(|address| format!("--add-source={address}"));
    let rules = format!("firewall-cmd --zone=drop {}", sources.collect::<Vec<_>>().join(" "));
    start_firewall(&lab, "node-1", HostVariant::Firewalld, &rules);
    for address in addresses {
        answers("client", address, "56").unwrap();
        answers("client", address, "4001").unwrap();
        assert!(!is_answered(&lab, "gateway", address, "56"), "{address} answers the zone drop");
    }

    lab.stop("node-1").unwrap();
    lab.wait_for("the table is gone", |lab| {
        (!shell(lab, "node-1", "nft list tables").contains("ferrolb-ping")).then_some(())
    })
    .unwrap();
}
