//! Queue of events for the API server: they follow the statuses they are about, at a limited rate.

use std::sync::Arc;
use std::time::Duration;

use ferrolb_api::annotations::EVENT_DETAILS;
use ferrolb_config::Kind;
use k8s_openapi::api::core::v1::{Event as CoreEvent, EventSource, ObjectReference};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use kube::Api;
use kube::api::{ObjectMeta, PostParams};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::{KubernetesWriter, with_timeout};
use crate::cluster::Cluster;
use crate::event::{Event, EventType, WriteError, WriteErrorClass};
use crate::object::ObjectKey;

/// Capacity: an event for each Service of a large cluster. Further events are dropped, and counted by the sender.
const QUEUE_CAPACITY: usize = 16_384;
/// Number of events that are sent without delay after an idle period.
const BURST: u32 = 100;
/// Interval of events after a burst, so that statuses go first and the API server has time for other clients.
const EVENT_INTERVAL: Duration = Duration::from_millis(10);
/// Attempts to send an event to an API server that is too busy (429).
const MAX_ATTEMPTS: u32 = 4;
/// Longest name of an object (RFC 1123 section 2.1).
const LONGEST_NAME: usize = 253;
/// Time without status writes that an event waits for: an API server that is busy with events delays address assignment.
const IDLE_TIME: Duration = Duration::from_millis(20);
/// Longest wait for that idle time, so that events are sent even while statuses are written continuously.
const LONGEST_WAIT: Duration = Duration::from_secs(1);

/// The sending side of the queue.
#[derive(Debug, Clone)]
pub(crate) struct EventQueue(mpsc::Sender<Event>);

impl EventQueue {
    /// Starts the task that sends events until shutdown.
    pub(crate) fn start(writer: Arc<KubernetesWriter>, tasks: &TaskTracker, shutdown: CancellationToken) -> Self {
        let (sender, receiver) = mpsc::channel(QUEUE_CAPACITY);
        tasks.spawn(publish(writer, receiver, shutdown));
        Self(sender)
    }

    /// Queues an event.
    pub(crate) fn send(&self, event: Event) -> Result<(), WriteError> {
        self.0.try_send(event).map_err(|error| WriteError {
            what: "an event".to_owned(),
            class: WriteErrorClass::Failed,
            retry_after: None,
            source: format!("the queue of {QUEUE_CAPACITY} events is full ({})", reason(&error)).into(),
        })
    }
}

fn reason(error: &mpsc::error::TrySendError<Event>) -> &'static str {
    match error {
        mpsc::error::TrySendError::Full(event) | mpsc::error::TrySendError::Closed(event) => event.reason.as_str(),
    }
}

async fn publish(writer: Arc<KubernetesWriter>, mut events: mpsc::Receiver<Event>, shutdown: CancellationToken) {
    let mut ticks = tokio::time::interval_at(Instant::now(), EVENT_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let mut tokens = BURST;
    let mut idle_since = Instant::now();
    loop {
        let event = tokio::select! {
            biased;
            () = shutdown.cancelled() => return,
            event = events.recv() => event,
        };
        let Some(event) = event else { return };
        let refill = u32::try_from(idle_since.elapsed().as_millis() / EVENT_INTERVAL.as_millis()).unwrap_or(BURST);
        tokens = tokens.saturating_add(refill).min(BURST);
        if tokens == 0 {
            tokio::select! {
                biased;
                () = shutdown.cancelled() => return,
                _ = ticks.tick() => {}
            }
        } else {
            tokens -= 1;
        }
        tokio::select! {
            biased;
            () = shutdown.cancelled() => return,
            _ = tokio::time::timeout(LONGEST_WAIT, wait_for_idle(writer.in_flight.subscribe())) => {}
        }
        let event = core_event(&event, &writer.cluster.borrow());
        if let Some(event) = event {
            tokio::select! {
                biased;
                () = shutdown.cancelled() => return,
                () = create(&writer, &event) => {}
            }
        }
        idle_since = Instant::now();
    }
}

/// Creates an event, and retries after the `Retry-After` of a busy API server.
async fn create(writer: &KubernetesWriter, event: &CoreEvent) {
    let namespace = event.metadata.namespace.as_deref().unwrap_or_default();
    let api: Api<CoreEvent> = Api::namespaced(writer.client.clone(), namespace);
    for attempt in 1..=MAX_ATTEMPTS {
        let Err(error) = with_timeout(api.create(&PostParams::default(), event)).await else { return };
        match error.retry_after {
            Some(pause) if attempt < MAX_ATTEMPTS => tokio::time::sleep(pause).await,
            Some(_) | None => {
                // The log of the component has the same message.
                tracing::debug!(error = &*error.source as &dyn std::error::Error, "event not published");
                return;
            }
        }
    }
}

/// Waits until no status has been written for [`IDLE_TIME`].
async fn wait_for_idle(mut in_flight: watch::Receiver<usize>) {
    loop {
        // The channel stays open as long as the writer exists.
        if in_flight.wait_for(|count| *count == 0).await.is_err() {
            return;
        }
        if tokio::time::timeout(IDLE_TIME, in_flight.changed()).await.is_err() {
            return;
        }
    }
}

/// Converts an event to a `v1` Event; `None`: it is not about an API object, but about a file, for example.
fn core_event(event: &Event, cluster: &Cluster) -> Option<CoreEvent> {
    let object = &event.object;
    let kind = object.known_kind()?;
    let uid = if kind == Kind::Service {
        let key = ObjectKey::new(&*object.namespace, &*object.name);
        cluster.services.get(&key).map(|service| service.version.uid.to_string())
    } else if kind == Kind::Node {
        // Kubelets use the name as the UID, and `kubectl describe node` looks for that.
        Some(object.name.to_string())
    } else {
        cluster.uids.get(object).cloned()
    };
    let now = Timestamp::now();
    // The API server requires events of cluster-scoped objects to be in `default`.
    let namespace = if object.namespace.is_empty() { "default" } else { &object.namespace };
    Some(CoreEvent {
        metadata: ObjectMeta {
            // Named as by client-go: unique, and prefixed with the object's name.
            name: Some(event_name(&object.name, now)),
            namespace: Some(namespace.to_owned()),
            annotations: event.details.as_deref().map(|json| [(EVENT_DETAILS.to_owned(), json.to_owned())].into()),
            ..ObjectMeta::default()
        },
        involved_object: ObjectReference {
            api_version: Some(kind.api_version()),
            kind: Some(kind.info().kind.to_owned()),
            name: Some(object.name.to_string()),
            namespace: Some(object.namespace.to_string()).filter(|namespace| !namespace.is_empty()),
            uid,
            ..ObjectReference::default()
        },
        reason: Some(event.reason.to_string()),
        message: Some(event.message.clone()),
        type_: Some(
            match event.event_type {
                EventType::Normal => "Normal",
                EventType::Warning => "Warning",
            }
            .to_owned(),
        ),
        count: Some(1),
        first_timestamp: Some(Time(now)),
        last_timestamp: Some(Time(now)),
        source: Some(EventSource { component: Some(event.source.to_owned()), host: None }),
        reporting_component: Some(event.source.to_owned()),
        ..CoreEvent::default()
    })
}

/// The name of an event: `<object>.<time in hex>`. A long object name is truncated so that it ends with a letter or a digit (RFC
/// 1123 section 2.1).
fn event_name(object: &str, now: Timestamp) -> String {
    let time = format!("{:x}", now.as_nanosecond());
    let kept = shortened(object, LONGEST_NAME.saturating_sub(time.len() + 1));
    format!("{}.{time}", kept.trim_end_matches(['-', '.']))
}

/// The beginning of a text, in at most so many bytes.
fn shortened(text: &str, bytes: usize) -> String {
    let end = (0..=bytes.min(text.len())).rev().find(|end| text.is_char_boundary(*end));
    text.get(..end.unwrap_or_default()).unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_has_a_valid_name_however_long_its_object_s_is() {
        let now: Timestamp = "2026-11-21T15:00:00.123456789Z".parse().unwrap();
        let time = format!("{:x}", now.as_nanosecond());
        assert_eq!(event_name("web", now), format!("web.{time}"));
        let fits = "a".repeat(LONGEST_NAME - time.len() - 1);
        assert_eq!(event_name(&fits, now), format!("{fits}.{time}"));
        for length in fits.len()..=LONGEST_NAME {
            // Dashes and dots where the cut may come.
            let object = "a--b.".chars().cycle().take(length - 1).chain(['z']).collect::<String>();
            let name = event_name(&object, now);
            assert!(name.len() <= LONGEST_NAME && name.ends_with(&time), "{name}");
            let labels = name.split('.').all(|label| {
                let alphanumeric = |c: Option<char>| c.is_some_and(|c| c.is_ascii_alphanumeric());
                alphanumeric(label.chars().next()) && alphanumeric(label.chars().next_back())
            });
            assert!(labels, "{name}");
            assert!(object.starts_with(name.rsplit_once('.').unwrap().0), "{name}");
        }
    }

    #[test]
    fn an_event_of_a_node_is_where_people_look_for_it() {
        let event = Event {
            event_type: EventType::Warning,
            reason: ferrolb_api::EventReason::KernelSettings,
            message: "eth0: set it".to_owned(),
            object: ferrolb_config::ObjectRef::new("Node", "", "n1"),
            source: "ferrolb-speaker",
            details: Some("{}".into()),
        };
        let made = core_event(&event, &Cluster::default()).unwrap();
        assert_eq!(made.metadata.namespace.as_deref(), Some("default"));
        assert_eq!(made.metadata.annotations.unwrap()[EVENT_DETAILS], "{}");
        assert_eq!((made.involved_object.namespace, made.involved_object.uid.as_deref()), (None, Some("n1")));
    }

    #[test]
    fn a_long_name_is_cut_between_letters() {
        assert_eq!(shortened("äöü", 3), "ä");
        assert_eq!(shortened("äöü", 4), "äö");
        assert_eq!(shortened("abc", 1024), "abc");
    }

    #[tokio::test(start_paused = true)]
    async fn the_writer_is_idle_a_while_after_the_last_status() {
        let count = watch::Sender::new(1);
        let began = Instant::now();
        let statuses = async {
            for number in [0, 1, 0] {
                tokio::time::sleep(IDLE_TIME / 2).await;
                count.send_replace(number);
            }
        };
        tokio::join!(statuses, wait_for_idle(count.subscribe()));
        assert_eq!(began.elapsed(), IDLE_TIME / 2 * 3 + IDLE_TIME);
    }

    #[tokio::test(start_paused = true)]
    async fn a_status_is_in_flight_until_its_call_ends() {
        let count = watch::Sender::new(0);
        let (one, other) = (super::super::InFlightGuard::new(&count), super::super::InFlightGuard::new(&count));
        drop(one);
        assert_eq!(*count.borrow(), 1);
        drop(other);
        assert_eq!(*count.borrow(), 0);
    }
}
