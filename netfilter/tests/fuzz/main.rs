//! The reconciler with random tables, flushes, refusals and restarts.
#![expect(clippy::disallowed_methods, reason = "the origin of virtual time, and a run for a time")]

mod memory;

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use ferrolb_netfilter::ping;
use ferrolb_netfilter::reconciler::{Desired, Lifetime, RETRY_AFTER, Reconciler};
use ferrolb_netfilter::table::{Chain, Tables, Translation};
use memory::MemoryTables;
use proptest::prelude::*;
use proptest::test_runner::TestRunner;

const NAME: &str = "t";

#[derive(Debug, Clone)]
enum Event {
    /// Tables for these hosts; `true`: the kernel refuses them.
    Desire(BTreeSet<u8>, bool),
    Forget,
    Flush,
    Refuse(bool),
    Wait(u64),
    Kill,
}

struct Host {
    reconciler: Reconciler,
    kernel: MemoryTables,
    now: Instant,
}

impl Host {
    fn new() -> Self {
        Self { reconciler: Reconciler::default(), kernel: MemoryTables::default(), now: Instant::now() }
    }

    fn set(&mut self, lifetime: Lifetime, tables: Option<Tables>) {
        self.reconciler.set(self.now, Desired { name: NAME.to_owned(), lifetime, tables: tables.map(Into::into) });
        self.run(Duration::ZERO);
    }

    fn run(&mut self, time: Duration) {
        if std::mem::take(&mut self.kernel.is_changed) {
            self.reconciler.verify(self.now, &mut self.kernel);
        }
        self.now += time;
        while let Some(at) = self.reconciler.next_deadline().filter(|at| *at <= self.now) {
            self.kernel.advance(at);
            self.reconciler.step(at, &mut self.kernel);
            assert!(self.reconciler.next_deadline().is_none_or(|next| next > at), "a busy loop");
        }
        self.kernel.advance(self.now);
    }
}

fn tables(hosts: impl IntoIterator<Item = u8>, is_refused: bool) -> Tables {
    let address = |host: u8| if host < 3 { IpAddr::from([host; 4]) } else { IpAddr::from([host; 16]) };
    let mut tables =
        ping::tables(&hosts.into_iter().map(address).collect(), &[1, 9].map(address), Translation::Stateless);
    for table in tables.values_mut().filter(|_| is_refused) {
        table.chains.insert(String::new(), Chain::default());
    }
    tables
}

fn scenario(events: Vec<Event>) {
    let mut host = Host::new();
    let mut desired = None;
    for event in events {
        let had_tables = !host.kernel.get(NAME).is_empty();
        match &event {
            Event::Desire(hosts, is_refused) => {
                desired = Some((tables(hosts.clone(), *is_refused), *is_refused && !hosts.is_empty()));
            }
            Event::Forget => desired = None,
            Event::Flush => host.kernel.flush(),
            Event::Refuse(refuses) => host.kernel.refuses = *refuses,
            Event::Wait(milliseconds) => host.run(Duration::from_millis(*milliseconds)),
            Event::Kill => host.reconciler = Reconciler::default(),
        }
        host.set(Lifetime::Node, desired.clone().map(|(tables, _)| tables));

        let may_go = matches!(event, Event::Flush) || desired.as_ref().is_some_and(|(tables, _)| tables.is_empty());
        assert!(!had_tables || may_go || !host.kernel.get(NAME).is_empty(), "nothing has asked for the removal");
    }

    host.kernel.refuses = false;
    for time in [RETRY_AFTER, ping::LEASE] {
        host.run(time);
        let Some((tables, is_refused)) = &desired else { return assert_eq!(host.reconciler.next_deadline(), None) };
        assert_eq!(host.reconciler.errors().count(), usize::from(*is_refused));
        assert!(*is_refused || host.kernel.get(NAME) == *tables);
    }
}

#[test]
fn after_events_of_any_kind_the_kernel_has_the_tables_or_an_error_says_why_not() {
    let hosts = prop::collection::btree_set(0..6_u8, 0..4);
    let event = prop_oneof![
        4 => (hosts, prop::bool::weighted(0.2)).prop_map(|(hosts, is_refused)| Event::Desire(hosts, is_refused)),
        1 => Just(Event::Forget),
        2 => Just(Event::Flush),
        2 => any::<bool>().prop_map(Event::Refuse),
        3 => prop::sample::select(&[50, 1500, 31_000, 95_000]).prop_map(Event::Wait),
        1 => Just(Event::Kill),
    ];
    let events = prop::collection::vec(event, 1..20);

    let seconds = std::env::var("FUZZ_SECONDS").map_or(0, |text| text.parse().unwrap());
    let until = Instant::now() + Duration::from_secs(seconds);
    let mut seeds = TestRunner::default();
    loop {
        let mut runner = TestRunner::new_with_rng(ProptestConfig::default(), seeds.new_rng());
        let result = runner.run(&events, |events| {
            scenario(events);
            Ok(())
        });
        result.unwrap();
        if until <= Instant::now() {
            break;
        }
    }
}

#[test]
fn while_an_update_is_refused_the_last_good_table_is_renewed_and_repaired() {
    let mut host = Host::new();
    host.set(Lifetime::Node, Some(tables([1], false)));
    host.set(Lifetime::Node, Some(tables([1, 2], true)));
    host.run(ping::LEASE * 2);
    assert_eq!(host.kernel.get(NAME), tables([1], false));

    host.kernel.flush();
    host.run(Duration::ZERO);
    assert_eq!((host.kernel.get(NAME), host.reconciler.errors().count()), (tables([1], false), 1));
}

#[test]
fn a_table_ends_with_its_lifetime_also_after_its_values_are_gone() {
    for (lifetime, stays) in [
        (Lifetime::Process, false),
        (Lifetime::Installation("uninstalled"), false),
        (Lifetime::Installation("other"), true),
        (Lifetime::Node, true),
    ] {
        let mut host = Host::new();
        host.set(lifetime, Some(tables([1], false)));
        host.set(lifetime, None);
        assert_eq!(host.kernel.get(NAME), tables([1], false));
        host.reconciler.end(host.now, &["uninstalled"], &mut host.kernel);
        assert_eq!(!host.kernel.get(NAME).is_empty(), stays, "{lifetime:?}");
    }
}

#[test]
fn all_leases_are_renewed_in_one_transaction_a_minute_unless_one_table_is_broken() {
    let mut host = Host::new();
    for name in ["a", "b", NAME] {
        let tables = Some(tables([1], false).into());
        host.reconciler.set(host.now, Desired { name: name.to_owned(), lifetime: Lifetime::Process, tables });
        host.run(Duration::from_secs(7));
    }
    let before = host.kernel.transactions;
    host.run(Duration::from_secs(600));
    assert_eq!(host.kernel.transactions - before, 10);

    // The reconciler has not noticed this yet, so the common renewal fails.
    host.kernel.tables.remove("a");
    for _ in 0..200 {
        host.run(Duration::from_secs(1));
        assert_eq!([host.kernel.get("b"), host.kernel.get(NAME)], [tables([1], false), tables([1], false)]);
    }
    assert_eq!(host.kernel.get("a"), tables([1], false));
}
