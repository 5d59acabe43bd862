use ferrolb_api::v1alpha1::{BGPSessionFamily, BGPSessionStatusStatus};
use ferrolb_config::Class;

use super::*;
use crate::plan::{AdvertisedService, Announcement, AttributeValue, BgpPlan};

/// The reports of a node in virtual time, and the objects that they make.
struct Fixture {
    reports: Reports,
    now: Time,
    /// The reasons of all events.
    events: Vec<&'static str>,
    messages: Vec<String>,
    /// The interfaces or peers in the status of each Service.
    services: BTreeMap<Key, Vec<String>>,
    sessions: SessionStatuses,
    state: Option<ConfigurationState>,
    /// Whether all writes fail.
    broken: bool,
}

impl Fixture {
    fn new() -> Self {
        let mut reports = Reports::new("node-a");
        reports.set_namespace("lb");
        let (events, messages) = (Vec::new(), Vec::new());
        let (services, sessions) = (BTreeMap::new(), SessionStatuses::new());
        let now = Time::default();
        Self { reports, now, events, messages, services, sessions, state: None, broken: false }
    }

    /// Writes all pending reports.
    fn write(&mut self) {
        let mut unwritten = Vec::new();
        while let Some(report) = self.reports.poll() {
            match report {
                report if self.broken => unwritten.push(report),
                Report::Event(event) => {
                    self.events.push(event.reason.as_str());
                    self.messages.push(event.message);
                }
                Report::Announced { key, via, .. } => drop(self.services.insert(key, via.to_vec())),
                Report::Withdrawn { key, .. } => drop(self.services.remove(&key).expect("it has a status")),
                Report::Session { session, .. } => drop(self.sessions.insert(session.peer.clone(), session)),
                Report::SessionGone { peer, .. } => drop(self.sessions.remove(&peer).expect("it has a status")),
                Report::State(state) => self.state = Some(state),
                Report::Network { .. } | Report::Health(_) => {}
            }
        }
        if !unwritten.is_empty() {
            self.reports.unwritten(self.now, unwritten);
        }
    }

    fn plan(&mut self, plan: &NodePlan) {
        self.reports.plan(plan);
        self.reports.flush(self.now);
        self.write();
    }

    fn problems(&mut self, problems: &[Problem], concerned: bool) -> ConfigurationState {
        self.reports.problems(problems, |_| concerned);
        self.state()
    }

    /// The ConfigurationState.
    fn state(&mut self) -> ConfigurationState {
        self.reports.flush(self.now);
        self.write();
        self.state.clone().unwrap()
    }

    fn kernel(&mut self, settings: Vec<KernelSetting>) -> Vec<KernelSetting> {
        self.reports.kernel(self.now, settings);
        self.state().kernel.unwrap()
    }

    fn sessions(&mut self, sessions: impl IntoIterator<Item = Arc<BGPSessionStatusStatus>>) {
        let sessions = sessions.into_iter().map(|session| (session.peer.clone(), session));
        self.reports.sessions(self.now, sessions.collect());
        self.write();
    }

    fn announce(&mut self, addresses: &[&str]) {
        let announcement = |address: &&str| Announcement {
            vip: address.parse().unwrap(),
            claim: address.parse().unwrap(),
            interfaces: Interfaces::All,
            reasserted: 0,
            fresh: false,
            handing_over: false,
            services: [ObjectKey::new("default", "web")].into(),
        };
        self.plan(&NodePlan { l2: addresses.iter().map(announcement).collect(), ..NodePlan::default() });
    }

    /// Lets time pass until nothing is due, at most a minute.
    fn settle(&mut self) {
        let end = self.now + Duration::from_secs(60);
        while let Some(due) = self.reports.next_deadline().filter(|due| *due <= end) {
            self.now = due;
            self.reports.expire(due);
            self.write();
        }
    }

    /// The interfaces or peers in the status of the Service.
    fn status(&self, protocol: Protocol) -> Option<&Vec<String>> {
        self.services.get(&(ObjectKey::new("default", "web"), protocol))
    }
}

#[test]
fn an_announced_service_has_one_event_and_another_when_its_addresses_change() {
    let mut fixture = Fixture::new();
    fixture.announce(&["192.0.2.1"]);
    fixture.announce(&["192.0.2.1"]);
    fixture.announce(&["192.0.2.1", "2001:db8::1"]);
    assert_eq!((&fixture.events[..], fixture.services.len()), (&["nodeAssigned"; 2][..], 1));
}

#[test]
fn a_service_that_is_no_longer_announced_loses_its_status() {
    let mut fixture = Fixture::new();
    fixture.announce(&["192.0.2.1"]);
    fixture.announce(&[]);
    assert_eq!((&fixture.events[..], fixture.services.len()), (&["nodeAssigned"][..], 0));
}

#[test]
fn an_address_that_comes_and_goes_has_few_events_and_the_status_of_its_last_state() {
    let mut fixture = Fixture::new();
    for _ in 0..50 {
        fixture.announce(&["192.0.2.1"]);
        fixture.announce(&[]);
    }
    fixture.announce(&["192.0.2.1"]);
    fixture.settle();
    assert_eq!((&fixture.events[..], fixture.services.len()), (&["nodeAssigned"; 4][..], 1));
}

#[test]
fn failed_writes_and_removals_are_retried() {
    let mut fixture = Fixture::new();
    let peer = || [session("tor", "Active", 0)];
    for announced in [true, false] {
        fixture.broken = true;
        fixture.reports.problems(&[], |_| true);
        fixture.announce(if announced { &["192.0.2.1"] } else { &[] });
        fixture.sessions(peer().into_iter().filter(|_| announced));
        let before = (fixture.services.len(), fixture.sessions.len());
        assert_eq!(before, if announced { (0, 0) } else { (1, 1) });
        fixture.broken = false;
        fixture.settle();
        assert_eq!(fixture.services.len() + fixture.sessions.len(), if announced { 2 } else { 0 });
        assert!(fixture.state.is_some());
    }
    assert_eq!(fixture.reports.next_deadline(), None);
}

#[test]
fn on_an_api_server_each_status_is_written_again_from_time_to_time() {
    let mut fixture = Fixture::new();
    fixture.reports.share_statuses();
    fixture.announce(&["192.0.2.1"]);
    fixture.services.clear();
    fixture.settle();
    assert_eq!(fixture.services.len(), 1);
}

#[test]
fn a_missing_object_makes_the_state_of_the_concerned_nodes_invalid() {
    let mut fixture = Fixture::new();
    let object = ObjectRef::new("BGPPeer", "lb", "tor");
    let problem = Problem::new(object, "spec.bfdProfile", "fast", "there is none").announcement().missing_reference();
    let missing =
        Problem { error_summary: Some("peer tor referencing non existing bfd profile fast".to_owned()), ..problem };
    for concerned in [true, false] {
        let state = fixture.problems(std::slice::from_ref(&missing), concerned);
        assert_eq!((state.errors.len(), state.remarks.len()), (usize::from(concerned), 0));
    }
}

#[test]
fn a_kernel_setting_is_in_the_state_until_it_is_changed() {
    let mut fixture = Fixture::new();
    fixture.problems(&[], true);
    let setting = |interface: &str| KernelSetting {
        interface: interface.to_owned(),
        kind: "StrictArp".to_owned(),
        message: "set ipvs.strictARP: true".to_owned(),
    };
    assert_eq!(fixture.kernel(vec![setting("eth0")]), [setting("eth0")]);
    let state = fixture.problems(&[], true);
    assert_eq!(state.kernel.unwrap(), [setting("eth0")], "other problems do not remove it");
    fixture.kernel(vec![setting("eth0"), setting("eth1")]);
    assert!(fixture.kernel(Vec::new()).is_empty());
}

#[test]
fn a_field_without_effect_is_a_remark_in_the_state_of_every_node() {
    let mut fixture = Fixture::new();
    let object = ObjectRef::new("BFDProfile", "lb", "fast");
    let problem = Problem::new(object, "spec.echoMode", "true", "has no effect").announcement();
    let idle = Problem { class: Class::WithoutEffect, ..problem };
    let state = fixture.problems(std::slice::from_ref(&idle), false);
    assert_eq!((state.errors, state.remarks), (vec![], vec![idle]));
}

/// A plan that advertises the Service to these peers.
fn over_bgp(peers: &[&str]) -> NodePlan {
    let service = AdvertisedService {
        addresses: ["192.0.2.1".parse().unwrap()].into(),
        peers: peers.iter().map(|peer| Arc::from(*peer)).collect(),
    };
    let services = [(ObjectKey::new("default", "web"), service)].into();
    NodePlan { bgp: BgpPlan { services, ..BgpPlan::default() }, ..NodePlan::default() }
}

#[test]
fn over_bgp_the_status_of_a_service_names_the_peers() {
    let mut fixture = Fixture::new();
    let mut report = |peers: &[&str]| {
        fixture.plan(&over_bgp(peers));
        fixture.status(Protocol::Bgp).cloned()
    };
    assert_eq!(report(&[]), None, "no peer receives it");
    assert_eq!(report(&["tor-a"]), Some(vec!["tor-a".to_owned()]));
    assert_eq!(report(&["tor-a", "tor-b"]), Some(vec!["tor-a".to_owned(), "tor-b".to_owned()]));
    assert_eq!(report(&[]), None);
    let expected = r#"announcing from node "node-a" with protocol "bgp""#;
    assert_eq!(fixture.messages, [expected], "other peers are no event of the Service");
}

#[test]
fn a_conflict_between_services_has_one_event_and_is_in_the_state_until_it_ends() {
    let mut fixture = Fixture::new();
    fixture.problems(&[], true);
    let from = |value, name: &str| AttributeValue {
        value,
        advertisement: name.to_owned(),
        service: ObjectKey::new("default", name),
    };
    let conflict = RouteConflict {
        prefix: "192.0.2.1/32".parse().unwrap(),
        attribute: Conflict::LocalPref,
        used: from(200, "high"),
        overruled: from(100, "low"),
    };
    let mut plan = over_bgp(&["tor"]);
    plan.bgp.conflicts = vec![conflict];
    for _ in 0..2 {
        fixture.plan(&plan);
        assert_eq!(fixture.problems(&[], true).remarks.len(), 1);
    }
    let remark = fixture.state().remarks.remove(0);
    assert_eq!(
        (remark.object.to_string().as_str(), remark.field.as_str(), remark.value.as_str()),
        ("BGPAdvertisement lb/low", "spec.localPref", "100")
    );
    fixture.plan(&over_bgp(&["tor"]));
    assert!(fixture.state().remarks.is_empty());
    assert_eq!(fixture.events, ["conflictingAdvertisements", "nodeAssigned"]);
}

#[test]
fn a_draining_node_has_one_event_for_each_phase() {
    use crate::plan::DrainPhase::{GracefulShutdown, Withdrawn};
    let mut fixture = Fixture::new();
    let web = || ObjectKey::new("default", "web");
    let phases =
        [vec![(web(), GracefulShutdown)], vec![(web(), GracefulShutdown)], vec![(web(), Withdrawn)], Vec::new()];
    for draining in phases {
        let plan = BgpPlan { draining: draining.into_iter().collect(), ..over_bgp(&["tor"]).bgp };
        let services =
            if plan.draining.get(&web()) == Some(&Withdrawn) { BTreeMap::new() } else { plan.services.clone() };
        fixture.plan(&NodePlan { bgp: BgpPlan { services, ..plan }, ..NodePlan::default() });
    }
    fixture.events.retain(|reason| reason.starts_with("BGP"));
    assert_eq!(fixture.events, ["BGPDraining", "BGPDrained", "BGPDrainEnded"]);
}

/// The status of a session.
fn session(peer: &str, state: &str, sent: i64) -> Arc<BGPSessionStatusStatus> {
    let families = vec![BGPSessionFamily { family: "ipv4".to_owned(), sent, received: 0 }];
    let (node, peer, state) = ("node-a".to_owned(), peer.to_owned(), state.to_owned());
    Arc::new(BGPSessionStatusStatus { node, peer, state, families, ..BGPSessionStatusStatus::default() })
}

#[test]
fn a_session_has_a_status_that_follows_it_and_goes_with_the_peer() {
    let mut fixture = Fixture::new();
    let mut report = |sessions: &[(&str, &str)]| {
        fixture.sessions(sessions.iter().map(|(peer, state)| session(peer, state, 1)));
        ["tor", "spine"].map(|peer| fixture.sessions.get(peer).map(|session| session.state.clone()))
    };
    let state = |state: &str| Some(state.to_owned());
    assert_eq!(report(&[("tor", "Active")]), [state("Active"), None]);
    assert_eq!(report(&[("tor", "Established"), ("spine", "Active")]), [state("Established"), state("Active")]);
    assert_eq!(report(&[("spine", "Active")]), [None, state("Active")]);
    assert_eq!(report(&[]), [None, None]);
}

#[test]
fn a_session_that_changes_all_the_time_is_written_rarely_and_its_last_state_is_written() {
    let mut fixture = Fixture::new();
    // The last error and the number of routes in the object, once everything is written.
    let written = |fixture: &mut Fixture, changes: &[(&str, i64)]| {
        for (error, sent) in changes {
            let session = BGPSessionStatusStatus {
                last_error: Some((*error).to_owned()),
                ..(*session("tor", "Established", *sent)).clone()
            };
            fixture.sessions([Arc::new(session)]);
        }
        let status = &fixture.sessions["tor"];
        (status.last_error.clone().unwrap(), status.families[0].sent)
    };
    let status = |error: &str, sent| (error.to_owned(), sent);
    let changes = [("a", 1), ("b", 1), ("c", 1), ("d", 1), ("e", 1)];
    assert_eq!(written(&mut fixture, &changes), status("c", 1), "three at once");
    fixture.settle();
    assert_eq!(written(&mut fixture, &[]), status("e", 1));
    fixture.now = fixture.now + Duration::from_secs(60);
    assert_eq!(written(&mut fixture, &[("e", 2), ("e", 3), ("e", 4)]), status("e", 2), "counts alone: one");
    assert_eq!(written(&mut fixture, &[("f", 5)]), status("f", 5), "other changes include them");
    assert_eq!(written(&mut fixture, &[("f", 6)]), status("f", 5));
    fixture.settle();
    assert_eq!(written(&mut fixture, &[]), status("f", 6));
}

#[test]
fn reports_of_many_services_are_made_one_at_a_time_and_leave_no_memory() {
    let advertised =
        AdvertisedService { addresses: ["192.0.2.1".parse().unwrap()].into(), peers: ["tor".into()].into() };
    let services = (0..1000).map(|number| (ObjectKey::new("default", format!("web-{number}")), advertised.clone()));
    let plan = NodePlan { bgp: BgpPlan { services: services.collect(), ..BgpPlan::default() }, ..NodePlan::default() };
    let mut fixture = Fixture::new();
    fixture.reports.plan(&plan);
    fixture.reports.flush(fixture.now);
    assert_eq!(fixture.reports.outputs.len(), 0);
    fixture.write();
    assert_eq!((fixture.services.len(), fixture.events.len()), (1000, 1000));
    assert_eq!(fixture.reports.outputs.capacity(), 0);
}
