//! The reasons why Services have no address. Only the controller knows them; it publishes them as events, and repeats those before they
//! expire.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

use ferrolb_api::{CONTROLLER, EventReason};
use ferrolb_config::ObjectRef;
use ferrolb_speaker::admin::{Request, Status};
use k8s_openapi::api::core::v1::Event;
use kube::Api;
use kube::api::ListParams;
use serde::{Deserialize, Serialize};

use crate::admin_socket;
use crate::api_server::{block_on, failed_to, list_all};
use crate::output::Failure;
use crate::speakers::{SpeakerArgs, Speakers};

/// Reasons of warnings that accompany the cause.
const NOT_THE_CAUSE: [&str; 2] = [EventReason::UnknownAnnotation.as_str(), EventReason::DeprecatedAnnotation.as_str()];

/// The controller's newest warning for each Service, by `namespace/name`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct PendingReasons(Result<BTreeMap<String, String>, String>);

/// A line of a directory's `events.jsonl`.
#[derive(Deserialize)]
struct EventLine {
    object: ObjectRef,
    source: String,
    r#type: String,
    reason: String,
    message: String,
}

impl PendingReasons {
    /// Reads the events from the source of the speakers.
    pub(crate) fn read(speakers: Speakers<'_>) -> Self {
        let reasons = match speakers {
            Speakers::Cluster(args, _) => from_api_server(args),
            Speakers::Local(socket) => from_directory(socket),
        };
        Self(reasons.map_err(|failure| failure.to_string()))
    }

    /// The reason of a Service, as a sentence.
    pub(crate) fn of(&self, service: &str) -> String {
        match self.0.as_ref().map(|reasons| reasons.get(service)) {
            Ok(Some(reason)) => reason.clone(),
            Ok(None) => "the controller has reported no reason; check that it is running and is the leader".to_owned(),
            Err(error) => format!("the reason is in the Service's events; {error}"),
        }
    }
}

fn from_api_server(args: &SpeakerArgs) -> Result<BTreeMap<String, String>, Failure> {
    let mut events = block_on(async {
        let api: Api<Event> = Api::all(args.api_server.client().await?);
        let params =
            ListParams::default().fields(&format!("source={CONTROLLER},type=Warning,involvedObject.kind=Service"));
        list_all(&api, params).await.map_err(|error| Failure::Failed(failed_to("list events", &error)))
    })?;
    // Timestamps have whole seconds. The list is in order of name, which ends with the time in nanoseconds.
    events.sort_by_key(|event| event.last_timestamp.clone());

    let mut reasons = BTreeMap::new();
    for event in events {
        if !NOT_THE_CAUSE.contains(&event.reason.as_deref().unwrap_or_default()) {
            let object = event.involved_object;
            let service = format!("{}/{}", object.namespace.unwrap_or_default(), object.name.unwrap_or_default());
            reasons.insert(service, event.message.unwrap_or_default());
        }
    }
    Ok(reasons)
}

fn from_directory(socket: &Path) -> Result<BTreeMap<String, String>, Failure> {
    let status = Status::deserialize(admin_socket::request(socket, &Request::Status)?).unwrap_or_default();
    let Some(directory) = status.directory.as_deref().map(Path::new) else {
        // In a speaker's pod, whose account may not read events.
        return Err(Failure::Failed("`kubectl ferrolb status` shows it".to_owned()));
    };

    let mut reasons = BTreeMap::new();
    for name in ["status/events.jsonl.1", "status/events.jsonl"] {
        let path = directory.join(name);
        let text = match std::fs::read(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            Err(error) => return Err(Failure::Failed(format!("cannot read {}: {error}", path.display()))),
        };
        for line in text.split(|byte| *byte == b'\n') {
            let Ok(EventLine { object, source, r#type, reason, message }) = serde_json::from_slice(line) else {
                continue;
            };
            let is_warning = &*object.kind == "Service" && source == CONTROLLER && r#type == "Warning";
            if is_warning && !NOT_THE_CAUSE.contains(&reason.as_str()) {
                reasons.insert(format!("{}/{}", object.namespace, object.name), message);
            }
        }
    }
    Ok(reasons)
}
