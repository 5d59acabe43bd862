//! Which status is written when, and which event is published when.

use std::time::{Duration, Instant};

use ferrolb_controller::assignments::StatusWrite;

use crate::world::{Changes, V4, World, asks, now};

/// Names and addresses.
fn plain(writes: &[StatusWrite]) -> Vec<(&str, String)> {
    let ips = |write: &StatusWrite| write.status.ips.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
    writes.iter().map(|write| (&*write.key.name, ips(write))).collect()
}

impl World {
    fn request(&mut self, name: &str, ip: &str) {
        self.change(name, |service| service.annotations.insert("metallb.io/loadBalancerIPs", ip));
    }

    fn change_version(&mut self, name: &str) {
        self.change(name, |service| service.version.resource_version = "2".into());
    }

    /// Refuses a status, with and without its previous addresses.
    fn refuse_all(&mut self, now: Instant) {
        for is_last in [false, true] {
            let write = self.assignments.statuses.next_write().unwrap();
            assert_eq!(self.assignments.statuses.refused(&write, "no", now), is_last);
        }
    }

    /// Begins all writes that may begin now.
    fn begin_writes(&mut self) -> Vec<StatusWrite> {
        std::iter::from_fn(|| self.assignments.statuses.next_write()).collect()
    }
}

#[test]
fn an_address_is_written_for_its_next_holder_once_the_last_one_does_not_show_it() {
    let mut world = World::new(&[("default", "addresses: [10.0.0.1-10.0.0.2]")]);
    world.put("z", V4);
    world.update();
    world.request("z", "10.0.0.2");
    world.put("a", V4);
    world.request("a", "10.0.0.1");
    world.reconcile();
    let writes = world.begin_writes();
    assert_eq!(plain(&writes), [("z", "10.0.0.2".to_owned())]);
    world.assignments.statuses.failed(&writes[0]);
    assert_eq!(world.begin_writes(), [], "it has just failed");
    world.assignments.statuses.retry_failed();
    let writes = world.begin_writes();
    assert_eq!(plain(&writes), [("z", "10.0.0.2".to_owned())]);
    world.write(&writes[0]);
    assert_eq!(plain(&world.begin_writes()), [("a", "10.0.0.1".to_owned())]);
}

#[test]
fn an_address_is_not_written_for_its_next_holder_while_an_earlier_write_of_it_may_take_effect() {
    for is_answered in [true, false] {
        let mut world = World::new(&[("default", "addresses: [10.0.0.1/32]")]);
        world.put("first", V4);
        world.put("next", &format!("metadata: {{labels: {{a: b}}}}, {V4}"));
        world.reconcile();
        let writes = world.begin_writes();

        world.pools(&[(
            "default",
            "{addresses: [10.0.0.1/32], serviceAllocation: {serviceSelectors: [{matchLabels: {a: b}}]}}",
        )]);
        world.reconcile();
        assert_eq!(world.begin_writes(), []);

        if is_answered {
            world.write(&writes[0]);
        } else {
            world.assignments.statuses.failed(&writes[0]);
        }
        let writes = world.begin_writes();
        assert_eq!(plain(&writes), [("first", String::new())]);
        world.write(&writes[0]);
        assert_eq!(plain(&world.begin_writes()), [("next", "10.0.0.1".to_owned())]);
    }
}

#[test]
fn a_deleted_service_does_not_hold_back_the_next_holder_of_its_address() {
    let mut world = World::new(&[("default", "addresses: [10.0.0.1/32]")]);
    world.put("old", V4);
    world.update();
    world.put(
        "old",
        "spec: {type: ClusterIP, clusterIP: 10.96.0.1}, status: {loadBalancer: {ingress: [{ip: 10.0.0.1}]}}",
    );
    world.put("new", V4);
    world.reconcile();
    let writes = world.begin_writes();
    assert_eq!(plain(&writes), [("old", String::new())]);
    world.assignments.statuses.failed(&writes[0]);
    world.remove("old");
    world.reconcile();
    assert_eq!(plain(&world.begin_writes()), [("new", "10.0.0.1".to_owned())]);
}

#[test]
fn services_that_swap_addresses_release_the_old_ones_first() {
    let mut world = World::new(&[("default", "addresses: [10.0.0.1-10.0.0.2]")]);
    world.put("one", V4);
    world.put("two", V4);
    world.update();
    assert_eq!((world.ips("one"), world.ips("two")), ("10.0.0.1".to_owned(), "10.0.0.2".to_owned()));
    world.request("one", "10.0.0.2");
    world.request("two", "10.0.0.1");
    let changes = world.update();
    let expected = [("one", String::new()), ("two", "10.0.0.1".to_owned()), ("one", "10.0.0.2".to_owned())];
    assert_eq!(plain(&changes.writes), expected);
    assert_eq!((world.ips("one"), world.ips("two")), ("10.0.0.2".to_owned(), "10.0.0.1".to_owned()));
    assert_eq!(world.update(), Changes::default());
}

#[test]
fn a_write_that_failed_is_tried_again_after_the_pause_or_when_the_service_changes() {
    let mut world = World::new(&[("default", "addresses: [10.0.0.1/32]")]);
    world.put("web", V4);
    world.reconcile();
    let writes = world.begin_writes();
    assert_eq!(plain(&writes), [("web", "10.0.0.1".to_owned())]);
    world.assignments.statuses.failed(&writes[0]);
    world.reconcile();
    assert_eq!(world.begin_writes(), []);
    assert!(world.assignments.statuses.has_failed());
    world.assignments.statuses.retry_failed();
    assert_eq!(world.begin_writes(), writes);
    world.assignments.statuses.failed(&writes[0]);
    world.change_version("web");
    world.reconcile();
    assert_eq!(plain(&world.begin_writes()), plain(&writes));
}

#[test]
fn a_service_that_changes_during_a_write_that_fails_is_written_again_at_once() {
    let mut world = World::new(&[("default", "addresses: [10.0.0.1/32]")]);
    world.put("web", V4);
    world.reconcile();
    let writes = world.begin_writes();
    assert_eq!(plain(&writes), [("web", "10.0.0.1".to_owned())]);
    world.change_version("web");
    world.reconcile();
    assert_eq!(world.begin_writes(), [], "a write is in flight");
    assert!(!world.assignments.statuses.refused(&writes[0], "no", now()), "it was not of what the Service is now");
    let writes = world.begin_writes();
    assert_eq!(plain(&writes), [("web", "10.0.0.1".to_owned())]);
    assert!(world.assignments.statuses.refused(&writes[0], "no", now()));
    assert_eq!(world.begin_writes(), []);
}

#[test]
fn pauses_after_refusals_double_up_to_the_longest() {
    let mut world = World::new(&[("default", "addresses: [10.0.0.0/24]")]);
    world.put("web", V4);
    world.reconcile();
    let mut now = now();
    let mut pauses = Vec::new();
    for _ in 0..40 {
        let write = world.assignments.statuses.next_write().unwrap();
        assert!(world.assignments.statuses.refused(&write, "no", now));
        let due = world.assignments.statuses.next_refused().unwrap();
        let pause = due - now;
        pauses.push(pause.as_secs());
        world.assignments.statuses.retry_refused(now + pause / 2);
        world.assignments.statuses.retry_failed();
        assert_eq!(world.begin_writes(), [], "a refused Service backs off on its own");
        world.assignments.statuses.retry_refused(due);
        assert_eq!(world.assignments.statuses.next_refused(), None, "it may be tried again");
        now = due;
    }
    assert_eq!(pauses[..10], [1, 2, 4, 8, 16, 32, 64, 128, 256, 300]);
    assert!(pauses[10..].iter().all(|pause| *pause == 300));
    assert_eq!(world.assignments.statuses.refused_count(), 1);
    let write = world.assignments.statuses.next_write().unwrap();
    world.write(&write);
    assert_eq!(world.assignments.statuses.refused_count(), 0);
    world.request("web", "10.0.0.7");
    world.reconcile();
    world.refuse_all(now);
    let due = world.assignments.statuses.next_refused();
    assert_eq!(due, Some(now + Duration::from_secs(1)), "a success resets the pause");
}

#[test]
fn another_address_does_not_wait_for_the_pause_after_a_refusal_of_the_last_one() {
    let mut world = World::new(&[("default", "addresses: [10.0.0.1/32]")]);
    world.put("web", V4);
    world.reconcile();
    let writes = world.begin_writes();
    assert!(world.assignments.statuses.refused(&writes[0], "no", now()));
    world.pools(&[("default", "addresses: [10.0.0.2/32]")]);
    world.reconcile();
    assert_eq!(plain(&world.begin_writes()), [("web", "10.0.0.2".to_owned())]);
}

#[test]
fn each_reason_of_a_refusal_is_published_once_and_of_endless_reasons_only_some() {
    let refuse = |world: &mut World, name: &str, reason: &str| {
        let write = world.begin_writes().into_iter().find(|write| &*write.key.name == name).unwrap();
        let statuses = &mut world.assignments.statuses;
        assert!(statuses.refused(&write, reason, now()));
        statuses.retry_refused(statuses.next_refused().unwrap());
        let events = statuses.take_events();
        assert!(events.iter().all(|(key, event)| &*key.name == name && event.reason.as_str() == "UpdateStatusFailed"));
        events.len()
    };
    let mut world = World::new(&[("default", "addresses: [10.0.0.0/24]")]);
    world.put("web", V4);
    world.reconcile();
    assert_eq!(["a", "a", "b", "a"].map(|reason| refuse(&mut world, "web", reason)), [1, 0, 1, 0]);
    let more: usize = (0..100).map(|port| refuse(&mut world, "web", &format!("port {port}"))).sum();
    assert_eq!(more, 2, "four in all");
    world.put("other", V4);
    world.reconcile();
    assert_eq!(refuse(&mut world, "other", "a"), 1, "reasons count for each Service");
}

#[test]
fn a_refused_service_that_is_deleted_or_needs_no_write_any_more_is_not_tried_again() {
    let mut world = World::new(&[("default", "addresses: [10.0.0.0/24]")]);
    for name in ["deleted", "unchanged", "refused"] {
        world.put(name, V4);
    }
    world.reconcile();
    for write in world.begin_writes() {
        assert!(world.assignments.statuses.refused(&write, "no", now()));
    }
    assert_eq!(world.assignments.statuses.refused_count(), 3);
    world.remove("deleted");
    world.change("unchanged", |service| service.load_balancer = false);
    world.reconcile();
    assert_eq!(world.assignments.statuses.refused_count(), 1);
    world.assignments.statuses.retry_refused(now() + Duration::from_secs(300));
    assert_eq!(plain(&world.begin_writes()), [("refused", "10.0.0.2".to_owned())]);
}

#[test]
fn a_service_that_keeps_failing_is_written_after_all_others() {
    let mut world = World::new(&[("default", "addresses: [10.0.0.0/24]")]);
    world.put("a", V4);
    world.reconcile();
    let writes = world.begin_writes();
    world.assignments.statuses.failed(&writes[0]);
    world.put("b", V4);
    world.reconcile();
    world.assignments.statuses.retry_failed();
    let order: Vec<_> = world.begin_writes().into_iter().map(|write| write.key.name.to_string()).collect();
    assert_eq!(order, ["b", "a"]);
}

#[test]
fn an_event_is_published_once_its_status_is_written() {
    let mut world = World::new(&[("default", "addresses: [10.0.0.0/24]")]);
    world.put("web", V4);
    world.reconcile();
    let write = world.assignments.statuses.next_write().unwrap();
    assert_eq!(world.assignments.statuses.take_events(), []);
    // The answer to the write is lost, and the source shows the status.
    world.assignments.statuses.failed(&write);
    assert_eq!(world.assignments.statuses.take_events(), []);
    world.change("web", |service| {
        service.ingress.clone_from(&write.status.ips);
        service.annotations.insert(ferrolb_api::annotations::ALLOCATED_FROM_POOL, "default");
    });
    let changes = world.update();
    assert_eq!((changes.reasons(), changes.writes.len()), (vec!["IPAllocated"], 0));
}

#[test]
fn a_service_that_waits_is_reminded_of_the_reason_every_half_an_hour() {
    const HALF_AN_HOUR: Duration = Duration::from_mins(30);
    let mut world = World::new(&[("default", "addresses: [10.0.0.1/32]")]);
    let begin = now();
    world.put("first", V4);
    world.put("second", V4);
    world.assignments.update(&world.cluster, &world.config, begin);
    let expected = world.assignments.statuses.take_events();
    assert_eq!((&*expected[0].0.name, expected[0].1.reason.as_str()), ("second", "AllocationFailed"));
    let remind = |world: &mut World, after: Duration| {
        world.assignments.statuses.remind(begin + after);
        world.assignments.statuses.take_events()
    };
    assert_eq!(remind(&mut world, HALF_AN_HOUR / 2), []);
    assert_eq!(remind(&mut world, HALF_AN_HOUR), expected);
    assert_eq!(remind(&mut world, HALF_AN_HOUR), []);
    assert_eq!(remind(&mut world, HALF_AN_HOUR * 2), expected);
    world.remove("first");
    world.update();
    assert_eq!(remind(&mut world, HALF_AN_HOUR * 4), [], "it has an address");
}

#[test]
fn a_service_that_is_recreated_while_the_first_one_is_written_gets_its_status_too() {
    let mut world = World::new(&[("a", "addresses: [10.0.0.0/30]")]);
    let create = |world: &mut World, uid: &str| {
        world.put("web", V4);
        world.change("web", |service| service.version.uid = uid.into());
        world.reconcile();
    };
    for is_late in [false, true] {
        create(&mut world, "first");
        let first = world.assignments.statuses.next_write().unwrap();
        if !is_late {
            world.assignments.statuses.written(&first);
        }
        // The source has shown neither the status nor that the first one was deleted.
        create(&mut world, "second");
        if is_late {
            world.assignments.statuses.written(&first);
        }
        let second = world.assignments.statuses.next_write().unwrap();
        assert_eq!((&*second.version.uid, &second.status), ("second", &first.status));
        world.remove("web");
        world.reconcile();
        world.assignments.statuses.failed(&second);
    }
}

#[test]
fn an_overwritten_status_is_repaired_once_a_second_and_its_writer_is_named() {
    let mut world = World::new(&[("default", "addresses: [10.0.0.0/24]")]);
    world.put("web", V4);
    world.settle().events.clear();
    let overwrite = |world: &mut World, ip: &str| {
        world.change("web", |service| {
            service.ingress = [ip.parse().unwrap()].into_iter().collect();
            service.status_manager = Some("k3s".into());
        });
    };
    for count in 1..=12 {
        world.pass(3);
        overwrite(&mut world, "203.0.113.9");
        assert_eq!((world.settle().ips("web").as_str(), world.events.len()), ("10.0.0.0", usize::from(count > 3)));
    }
    let events = world.events("web");
    assert!(events[0].0 == "StatusOverwritten" && events[0].1.contains("manager \"k3s\""), "{events:?}");

    // A program that answers each write, even twice, does not make the controller write faster.
    for _ in 0..20 {
        for ip in ["203.0.113.9", "203.0.113.10"] {
            overwrite(&mut world, ip);
            assert_eq!(world.update().writes, []);
        }
        world.pass(1);
        world.assignments.statuses.retry_refused(world.now());
        assert_eq!(world.settle().ips("web"), "10.0.0.0");
    }
}

#[test]
fn an_overwrite_is_repaired_although_the_source_has_skipped_the_version_in_between() {
    for answer_comes_first in [true, false] {
        let mut world = World::new(&[("default", "addresses: [10.0.0.0/24]")]);
        world.put("web", V4);
        world.reconcile();
        let write = world.begin_writes().remove(0);
        if answer_comes_first {
            world.assignments.statuses.written(&write);
        }
        world.change("web", |service| service.version.resource_version = "later".into());
        world.reconcile();
        world.assignments.statuses.written(&write);
        assert_eq!(world.settle().ips("web"), "10.0.0.0");
    }
}

#[test]
fn an_event_names_the_holder_that_is_being_deleted() {
    for request in ["metallb.io/loadBalancerIPs: 10.0.0.0", "metallb.io/address-pool: default", ""] {
        let mut world = World::new(&[("default", "addresses: [10.0.0.0/32]")]);
        world.put("old", V4);
        world.settle().put("new", &asks(request, ""));
        assert!(!world.settle().events("new")[0].1.contains("deleted"));
        world.change("old", |service| service.awaited_finalizers = Some("example.com/cleanup".into()));
        let (_, message) = world.settle().events("new").remove(0);
        assert!(
            message.contains("default/old is being deleted") && message.contains("example.com/cleanup"),
            "{message}"
        );
        assert!(!message.contains("allow-shared-ip"), "{message}");
    }
}

#[test]
fn a_status_that_cannot_be_written_gets_an_event_again_before_the_last_one_expires() {
    for is_refused in [true, false] {
        let mut world = World::new(&[("default", "addresses: [10.0.0.0/30]")]);
        world.put("web", V4);
        world.reconcile();
        let (statuses, start) = (&mut world.assignments.statuses, now());
        let mut reported = Vec::new();
        for minute in (0..=60).step_by(5) {
            let at = start + Duration::from_secs(60 * minute);
            statuses.retry_failed();
            statuses.retry_refused(at);
            let write = statuses.next_write().unwrap();
            if is_refused {
                statuses.refused(&write, "no", at);
            } else {
                statuses.failed(&write);
                statuses.count_failure(&write, "no", at);
            }
            for (_, event) in statuses.take_events() {
                assert_eq!(event.reason.as_str(), "UpdateStatusFailed");
                reported.push(minute);
            }
        }
        assert_eq!(reported, if is_refused { &[0, 30, 60][..] } else { &[20, 50] });
    }
}

#[test]
fn a_service_that_waits_for_the_refused_status_of_another_has_an_event() {
    let mut world = World::new(&[("default", "addresses: [10.0.0.1-10.0.0.2]")]);
    world.put("former", V4);
    world.update();
    world.request("former", "10.0.0.2");
    world.put("next", V4);
    world.reconcile();
    world.refuse_all(now());
    let statuses = &mut world.assignments.statuses;
    statuses.take_events();
    for expected in [1, 0] {
        statuses.remind(now());
        let events = statuses.take_events();
        assert_eq!(events.len(), expected, "{events:?}");
        for (key, event) in events {
            assert!(&*key.name == "next" && event.detail.contains("still in the status of another"), "{event:?}");
        }
    }
}

#[test]
fn an_operator_that_removes_the_annotations_is_not_called_another_load_balancer() {
    let mut world = World::new(&[("default", "addresses: [10.0.0.0/24]")]);
    world.put("web", V4);
    world.settle().events.clear();
    for _ in 0..12 {
        world.pass(3);
        world.change("web", |service| service.annotations.remove(ferrolb_api::annotations::ALLOCATED_FROM_POOL));
        assert_eq!(world.settle().pool_of("web"), Some("default"));
    }
    assert!(!world.reasons("web").contains(&"StatusOverwritten"));
}

#[test]
fn a_policy_against_the_annotation_of_previous_addresses_blocks_no_change_of_address() {
    let mut world = World::new(&[("default", "addresses: [10.0.0.0/24]")]);
    world.put("web", V4);
    world.settle();
    for ip in ["10.0.0.7", "10.0.0.8"] {
        world.request("web", ip);
        let mut calls = 0;
        for _ in 0..4 {
            world.reconcile();
            for write in world.begin_writes() {
                calls += 1;
                if write.status.previous.is_some() {
                    world.assignments.statuses.refused(&write, "the annotation is not allowed", now());
                } else {
                    world.write(&write);
                }
            }
        }
        assert_eq!((world.ips("web").as_str(), calls), (ip, 2));
        assert_eq!(world.assignments.statuses.refused_count(), 0);
        assert!(!world.settle().reasons("web").contains(&"UpdateStatusFailed"));
    }
}

#[test]
fn a_refusal_for_another_reason_does_not_cost_the_previous_addresses() {
    let mut world = World::new(&[("default", "addresses: [10.0.0.0/24]")]);
    world.put("web", V4);
    world.settle().request("web", "10.0.0.7");
    world.reconcile();
    world.refuse_all(now());
    world.assignments.statuses.retry_refused(now() + Duration::from_secs(10));
    assert!(world.begin_writes()[0].status.previous.is_some());
}
