//! `AdmissionReview`: admits a change of the configuration or denies it
//! (<https://kubernetes.io/docs/reference/access-authn-authz/extensible-admission-controllers/>).
//!
//! A change is denied if it introduces an error, and gets a warning if it refers to a missing object. Existing errors block no
//! change, so that a configuration can be fixed step by step.

use ferrolb_config::{Kind, ObjectRef, Problem, Resources, UnknownFields, check_deletion, new_problems};
use ferrolb_source::Cluster;
use kube::core::DynamicObject;
use kube::core::admission::{AdmissionRequest, AdmissionResponse, AdmissionReview, Operation};
use serde_json::Value;

use super::review::{Answer, ReviewError, read};
use super::verdict::{ENTRIES_MAX, Verdict, entries};
use super::{config_map, lost_addresses};

const KIND: &str = "AdmissionReview";
const VERSION: &str = "admission.k8s.io/v1";
const DISABLE_MP: &str = "disable mp is deprecated and has no effect since it's the default behavior now";

/// Answers an `AdmissionReview` about an object of `kind`. Objects may be created in `namespace` only. `class` is the
/// `loadBalancerClass` of the Services that use the pools.
///
/// # Errors
/// The body is not a valid review, or the cluster has not been read yet.
pub fn admit(
    body: &[u8],
    kind: Kind,
    namespace: &str,
    class: Option<&str>,
    cluster: &Cluster,
) -> Result<Answer, ReviewError> {
    let review: AdmissionReview<DynamicObject> = read(body, KIND, &[VERSION])?;
    let request: AdmissionRequest<DynamicObject> = review.try_into().map_err(|_none| ReviewError::NoRequest(KIND))?;
    let expected = kind.info();
    if request.kind.kind != expected.kind || request.kind.group != expected.group {
        return Err(ReviewError::Kind { kind: request.kind.kind, expected: expected.kind });
    }
    let Verdict { denial, warnings } = if request.sub_resource.as_deref().is_none_or(str::is_empty) {
        decide(&request, kind, namespace, class, cluster)?
    } else {
        Verdict::default()
    };
    let mut response = AdmissionResponse::from(&request);
    if let Some(message) = denial {
        tracing::info!(
            kind = expected.kind,
            namespace = request.namespace,
            name = request.name,
            message,
            "change denied"
        );
        response = response.deny(message);
        response.result.code = 403;
        "Forbidden".clone_into(&mut response.result.reason);
    }
    response.warnings = Some(warnings).filter(|warnings| !warnings.is_empty());
    let verdict = if response.allowed { "allowed" } else { "denied" };
    let body = serde_json::to_vec(&response.into_review()).map_err(ReviewError::Answer)?;
    Ok(Answer { body, verdict })
}

fn decide(
    request: &AdmissionRequest<DynamicObject>,
    kind: Kind,
    namespace: &str,
    class: Option<&str>,
    cluster: &Cluster,
) -> Result<Verdict, ReviewError> {
    let value = |object: &Option<DynamicObject>| {
        let value = object.as_ref().map(serde_json::to_value).transpose();
        value.map_err(|source| ReviewError::Json { expected: KIND, source })
    };
    let (old, new) = (value(&request.old_object)?, value(&request.object)?);
    if new.is_none() && matches!(request.operation, Operation::Create | Operation::Update) {
        return Err(ReviewError::NoObject { operation: request.operation.clone() });
    }
    if kind == Kind::Service {
        let service = new.and_then(|new| serde_json::from_value(new).ok());
        let warning = service.and_then(|service| lost_addresses::of_edit(cluster, class, &service));
        return Ok(Verdict { denial: None, warnings: warning.into_iter().collect() });
    }
    let is_elsewhere = request.namespace.as_deref().unwrap_or_default() != namespace;
    if kind == Kind::ConfigMap {
        return match new.and_then(|new| serde_json::from_value(new).ok()).filter(|_| !is_elsewhere) {
            Some(_) if cluster.reading => Err(ReviewError::NotYet),
            Some(map) => Ok(config_map::decide(&map, namespace, class, cluster)),
            None => Ok(Verdict::default()),
        };
    }
    let mut decision = match &request.operation {
        Operation::Connect => return Ok(Verdict::default()),
        Operation::Create if is_elsewhere => {
            Verdict { denial: Some(format!("resource must be created in {namespace} namespace")), warnings: Vec::new() }
        }
        // The object predates the webhook and has no effect, so it may be changed and deleted.
        Operation::Update if is_elsewhere => {
            let warning = format!("resources outside of the {namespace} namespace have no effect");
            Verdict { denial: None, warnings: vec![warning] }
        }
        Operation::Delete if is_elsewhere => Verdict::default(),
        Operation::Create | Operation::Update | Operation::Delete if cluster.reading => {
            return Err(ReviewError::NotYet);
        }
        Operation::Create | Operation::Update | Operation::Delete => {
            // A review of `kubectl delete --all` names the collection, and its object only in `oldObject`.
            let deleted = request.old_object.as_ref().and_then(|old| old.metadata.name.as_deref());
            let name = Some(request.name.as_str()).filter(|name| !name.is_empty()).or(deleted).unwrap_or_default();
            let object = ObjectRef::new(kind.info().kind, namespace, name);
            let problems = match &new {
                Some(new) => problems_of(&cluster.resources, &object, old.as_ref(), new),
                None => check_deletion(&cluster.resources, &object).err().into_iter().map(|problem| *problem).collect(),
            };
            let mut verdict = Verdict::from(problems.as_slice());
            let concerns_pools = [Kind::IpAddressPool, Kind::L2Advertisement, Kind::BgpAdvertisement].contains(&kind);
            if concerns_pools && verdict.denial.is_none() {
                let after = changed(&cluster.resources, &object, new.as_ref());
                if kind == Kind::IpAddressPool {
                    let uid = request.old_object.as_ref().and_then(|old| old.metadata.uid.as_deref());
                    verdict.warnings.extend(lost_addresses::of_pools(cluster, class, (&object, uid), &after));
                }
                verdict.warnings.extend(lost_addresses::of_advertisements(cluster, class, &after));
            }
            verdict
        }
    };
    let disable_mp = new.as_ref().and_then(|object| object.pointer("/spec/disableMP"));
    if kind == Kind::BgpPeer && disable_mp == Some(&Value::Bool(true)) {
        decision.warnings.insert(0, DISABLE_MP.to_owned());
    }
    Ok(decision)
}

/// The resources after a change of an object. `new` is its new content; `None`: it is deleted.
fn changed(resources: &Resources, object: &ObjectRef, new: Option<&Value>) -> Resources {
    let mut after = resources.clone();
    after.remove(object);
    if let Some(new) = new.and_then(|new| ferrolb_config::read(&object.kind, new, UnknownFields::Ignore).ok()) {
        after.extend(new);
    }
    after
}

/// The problems that a change introduces. `old` is the previous object according to the API server, which may be newer than the
/// one in `resources`.
fn problems_of(resources: &Resources, object: &ObjectRef, old: Option<&Value>, new: &Value) -> Vec<Problem> {
    if entries(new) > ENTRIES_MAX {
        let message = format!("has lists of more than {ENTRIES_MAX} entries in total; split it into several objects");
        return vec![Problem::new(object.clone(), "", "", message)];
    }
    let read = |value: &Value| ferrolb_config::read(&object.kind, value, UnknownFields::Ignore);
    let old = old.filter(|old| entries(old) <= ENTRIES_MAX).map(read);
    let new = match read(new) {
        Ok(new) => new,
        Err(mut problems) => {
            if let Some(Err(known)) = old {
                problems.retain(|problem| !known.contains(problem));
            }
            return problems;
        }
    };
    let mut before = resources.clone();
    before.remove(object);
    let mut after = before.clone();
    after.extend(new);
    if let Some(Ok(old)) = old {
        before.extend(old);
    }
    new_problems(&before, &after)
}
