//! A node is unreachable when it is gone and silent, and has answered before.

use ferrolb_gossip::Identity;

use super::*;

fn identity(name: &str, host: u8) -> Identity {
    Identity { name: name.into(), addr: ([192, 0, 2, host], 7946).into(), boot: 1, rejoins: 0 }
}

fn view(others: &[&str]) -> View {
    let mut view = View::new(identity("me", 1));
    view.members.extend(others.iter().map(|name| (NodeName::from(*name), identity(name, name.as_bytes()[0]))));
    view
}

#[expect(clippy::disallowed_methods, reason = "any moment will do")]
fn start() -> Instant {
    Instant::now()
}

/// Probes every due node with the same result; returns their names.
fn probe_all(prober: &mut Prober, now: Instant, result: ProbeResult) -> Vec<String> {
    let probes: Vec<Probe> = std::iter::from_fn(|| prober.poll(now)).collect();
    for probe in &probes {
        prober.result(now, probe, result);
    }
    probes.iter().map(|probe| probe.node.to_string()).collect()
}

fn unreachable(prober: &Prober) -> Vec<String> {
    prober.unreachable().keys().map(ToString::to_string).collect()
}

/// A prober whose node `a` has answered and is gone.
fn gone(now: Instant) -> Prober {
    let mut prober = Prober::default();
    prober.members(now, &view(&["a", "b"]));
    assert_eq!(probe_all(&mut prober, now, ProbeResult::Answered), ["a", "b"]);
    prober.members(now, &view(&["b"]));
    prober
}

#[test]
fn a_node_that_is_gone_and_silent_is_unreachable_until_kubernetes_has_noticed() {
    let begin = start();
    let mut prober = gone(begin);
    assert_eq!(unreachable(&prober), [] as [&str; 0]);
    assert_eq!(prober.next_deadline(), Some(begin), "probed at once");
    let mut now = begin;
    while now < begin + FORGET_AFTER {
        assert_eq!(probe_all(&mut prober, now, ProbeResult::Silent), ["a"]);
        let checked = begin + GONE_INTERVAL * u32::try_from((now - begin).as_secs() / GONE_INTERVAL.as_secs()).unwrap();
        assert_eq!(
            prober.unreachable()["a"],
            Unreachable { address: identity("a", b'a').addr.ip(), since: begin, checked }
        );
        assert_eq!(prober.next_deadline(), Some(now + SILENT_INTERVAL));
        now += SILENT_INTERVAL;
    }
    assert_eq!(
        probe_all(&mut prober, now, ProbeResult::Answered),
        ["b"],
        "members are probed again, forgotten nodes are not"
    );
    assert_eq!(unreachable(&prober), [] as [&str; 0]);
}

#[test]
fn a_node_whose_speaker_alone_is_gone_is_reachable_until_its_machine_is_down_too() {
    let now = start();
    let mut prober = gone(now);
    probe_all(&mut prober, now, ProbeResult::Answered);
    assert_eq!(unreachable(&prober), [] as [&str; 0]);
    let later = now + GONE_INTERVAL;
    probe_all(&mut prober, later, ProbeResult::Silent);
    assert_eq!(
        prober.unreachable()["a"],
        Unreachable { address: identity("a", b'a').addr.ip(), since: later, checked: later }
    );
    probe_all(&mut prober, later + GONE_INTERVAL, ProbeResult::Answered);
    assert_eq!(unreachable(&prober), [] as [&str; 0], "it has come back");
}

#[test]
fn silence_of_a_node_that_has_never_answered_does_not_count() {
    for before in [ProbeResult::Silent, ProbeResult::Failed] {
        let now = start();
        let mut prober = Prober::default();
        prober.members(now, &view(&["a"]));
        probe_all(&mut prober, now, before);
        prober.members(now, &view(&[]));
        assert_eq!(probe_all(&mut prober, now, ProbeResult::Silent), ["a"]);
        assert_eq!(unreachable(&prober), [] as [&str; 0], "{before:?}");
    }
}

#[test]
fn a_node_that_is_gone_is_also_probed_on_the_ports_of_its_speaker() {
    let now = start();
    let mut prober = Prober::default();
    prober.members(now, &view(&["a"]));
    let member = prober.poll(now).unwrap();
    assert_eq!((member.tcp_ports(), member.udp_port()), (&[10250][..], None));

    prober.members(now, &view(&[]));
    let gone = prober.poll(now).unwrap();
    assert_eq!((gone.tcp_ports(), gone.udp_port()), (&[10250, 179][..], Some(7946)));
}

#[test]
fn a_probe_that_cannot_be_sent_changes_nothing() {
    let now = start();
    let mut prober = gone(now);
    probe_all(&mut prober, now, ProbeResult::Failed);
    assert_eq!(unreachable(&prober), [] as [&str; 0]);
    probe_all(&mut prober, now + GONE_INTERVAL, ProbeResult::Silent);
    assert_eq!(unreachable(&prober), ["a"]);
    probe_all(&mut prober, now + GONE_INTERVAL * 2, ProbeResult::Failed);
    assert_eq!(prober.unreachable()["a"].checked, now + GONE_INTERVAL, "no new result");
}

#[test]
fn a_node_that_returns_is_reachable_at_once_and_earlier_results_do_not_count() {
    let now = start();
    let mut prober = gone(now);
    let before = prober.poll(now).unwrap();
    prober.members(now, &view(&["a", "b"]));
    assert_eq!(unreachable(&prober), [] as [&str; 0]);
    prober.result(now, &before, ProbeResult::Answered);
    // It goes again before its first probe as a member.
    prober.members(now, &view(&["b"]));
    assert_eq!(probe_all(&mut prober, now, ProbeResult::Silent), ["a"]);
    assert_eq!(unreachable(&prober), [] as [&str; 0]);
}

#[test]
fn nodes_that_are_gone_are_probed_first_and_few_at_a_time() {
    let now = start();
    let mut prober = gone(now);
    let many: Vec<String> = (0..40).map(|number| format!("b{number}")).collect();
    prober.members(now, &view(&many.iter().map(String::as_str).collect::<Vec<_>>()));
    let probes: Vec<Probe> = std::iter::from_fn(|| prober.poll(now)).collect();
    assert_eq!(probes.len(), MAX_CONCURRENT);
    assert!(probes[..2].iter().all(|probe| ["a", "b"].contains(&probe.node.as_ref())), "{probes:?}");
    assert!(prober.next_deadline().is_some_and(|deadline| deadline > now), "the others wait for these");
    prober.result(now, &probes[0], ProbeResult::Silent);
    assert_eq!(prober.next_deadline(), Some(now));
    assert!(prober.poll(now).is_some());
}
