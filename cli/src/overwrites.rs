//! Services whose status another program keeps overwriting. The controller repairs it at once, so only its events show that.

use std::collections::BTreeMap;

use ferrolb_api::{CONTROLLER, EventReason, OVERWRITES_LAST};
use ferrolb_source::Service;
use ferrolb_speaker::admin::{Fault, FaultCode};
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Event;
use kube::Api;
use kube::api::ListParams;

use crate::api_server::{block_on, failed_to, list_all};
use crate::output::Failure;
use crate::speakers::SpeakerArgs;

/// A fault for each of the `services` that has a recent event `StatusOverwritten`.
///
/// # Errors
/// The events cannot be listed.
pub(crate) fn faults(args: &SpeakerArgs, services: &BTreeMap<String, Service>) -> Result<Vec<Fault>, Failure> {
    let events = block_on(async {
        let api: Api<Event> = Api::all(args.api_server.client().await?);
        let fields = format!("source={CONTROLLER},reason={}", EventReason::StatusOverwritten.as_str());
        let listed = list_all(&api, ListParams::default().fields(&fields)).await;
        listed.map_err(|error| Failure::Failed(failed_to("list events", &error)))
    })?;
    Ok(recent(events, services, Timestamp::now()))
}

fn recent(mut events: Vec<Event>, services: &BTreeMap<String, Service>, now: Timestamp) -> Vec<Fault> {
    events.retain(|event| event.last_timestamp.as_ref().is_some_and(|time| now - OVERWRITES_LAST < time.0));
    events.sort_by_key(|event| event.last_timestamp.clone());

    let mut faults = BTreeMap::new();
    for Event { involved_object: object, message, .. } in events {
        let name = format!("{}/{}", object.namespace.unwrap_or_default(), object.name.unwrap_or_default());
        if services.get(&name).is_some_and(|service| object.uid.as_deref() == Some(&service.version.uid)) {
            let fault = Fault::new(FaultCode::StatusOverwritten, "Service", &name, message.unwrap_or_default());
            faults.insert(name, fault);
        }
    }
    faults.into_values().collect()
}

#[cfg(test)]
mod tests {
    use ferrolb_source::Version;
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_recent_event_of_an_existing_service_is_a_fault() {
        let service = Service { version: Version { uid: "u".into(), ..Version::default() }, ..Service::default() };
        let services = [("a/web".to_owned(), service)].into();
        for (uid, minute, expected) in [("u", "55", 1), ("u", "45", 0), ("deleted", "55", 0)] {
            let event = json!({
                "metadata": {}, "involvedObject": { "namespace": "a", "name": "web", "uid": uid },
                "lastTimestamp": format!("2027-01-01T09:{minute}:00Z"),
            });
            let events = vec![serde_json::from_value(event).unwrap(); 2];
            assert_eq!(recent(events, &services, "2027-01-01T10:00:00Z".parse().unwrap()).len(), expected);
        }
    }
}
