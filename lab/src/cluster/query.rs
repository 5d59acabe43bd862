//! The request that `kubectl get` would send. Waiting for a cluster polls its objects, and a start of kubectl for each poll would
//! keep a core busy.

use clap::Parser;
use ferrolb_config::Kind;
use k8s_openapi::api::apps::v1::DaemonSet;
use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::{Event, Pod};
use kube::Resource;
use kube::core::params::{GetParams, ListParams};
use kube::core::{ApiResource, DynamicObject, GroupVersionKind, Request};

use crate::error::Error;

/// Arguments of `kubectl get`.
#[derive(Debug, Parser)]
#[command(no_binary_name = true)]
struct Query {
    /// The kind in lower case, or its plural.
    resource: String,
    name: Option<String>,
    #[arg(long, default_value = "default")]
    namespace: String,
    #[arg(long)]
    selector: Option<String>,
    #[arg(long)]
    field_selector: Option<String>,
}

/// Path and query of the request for these arguments of `kubectl get`.
pub(super) fn path(arguments: &[&str]) -> Result<String, Error> {
    let refused = |reason: String| Error::Refused { reason: format!("get {}: {reason}", arguments.join(" ")) };
    let query = Query::try_parse_from(arguments).map_err(|error| refused(error.to_string()))?;
    let is_named = |(resource, _): &(ApiResource, bool)| {
        resource.plural == query.resource || resource.kind.eq_ignore_ascii_case(&query.resource)
    };
    let Some((resource, namespaced)) = resources().find(is_named) else {
        let known: Vec<String> = resources().map(|(resource, _)| resource.plural).collect();
        return Err(refused(format!("unknown resource; known are {}", known.join(", "))));
    };
    let collection = Request::new(DynamicObject::url_path(&resource, namespaced.then_some(&query.namespace)));
    let selectors =
        ListParams { label_selector: query.selector, field_selector: query.field_selector, ..ListParams::default() };
    let request = match &query.name {
        Some(name) => collection.get(name, &GetParams::default()),
        None => collection.list(&selectors),
    };
    Ok(request.map_err(|error| refused(error.to_string()))?.uri().to_string())
}

/// The resources that can be read, and whether each is namespaced.
fn resources() -> impl Iterator<Item = (ApiResource, bool)> {
    let of_ferrolb = Kind::ALL.iter().map(|kind| {
        let info = kind.info();
        let kind = GroupVersionKind::gvk(info.group, info.versions.first().unwrap_or(&""), info.kind);
        (ApiResource::from_gvk_with_plural(&kind, info.plural), info.namespaced)
    });
    let others = [
        ApiResource::erase::<DaemonSet>(&()),
        ApiResource::erase::<Event>(&()),
        ApiResource::erase::<Lease>(&()),
        ApiResource::erase::<Pod>(&()),
    ];
    of_ferrolb.chain(others.map(|resource| (resource, true)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_of_kubectl_become_paths_of_the_api() {
        for (arguments, expected) in [
            (&["node", "node-1"][..], "/api/v1/nodes/node-1"),
            (&["service", "web"], "/api/v1/namespaces/default/services/web"),
            (&["lease", "a", "--namespace", "b"], "/apis/coordination.k8s.io/v1/namespaces/b/leases/a"),
            (&["pods", "--selector", "app=web"], "/api/v1/namespaces/default/pods?&labelSelector=app%3Dweb"),
        ] {
            assert_eq!(path(arguments).unwrap(), expected);
        }
        let error = path(&["pots"]).unwrap_err().to_string();
        assert!(error.starts_with("get pots: unknown resource; known are services, "), "{error}");
        assert!(error.ends_with(", daemonsets, events, leases, pods"), "{error}");
    }
}
