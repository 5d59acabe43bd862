//! Admission of the chart's ConfigMap, which has the pools, advertisements and peers of the Helm values.
//!
//! Helm goes on with the other objects of an upgrade when one is denied. So a hook of the chart first creates a copy, which is judged in
//! place of the ConfigMap. Its keys have a prefix, so that nothing reads it as a configuration.

use ferrolb_config::{CONFIG_MAP, Class, ConfigMapData, Kind, ObjectRef, new_problems, parse};
use ferrolb_source::Cluster;
use ferrolb_text::yaml;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::ResourceExt as _;

use super::lost_addresses;
use super::verdict::{ENTRIES_MAX, Verdict, entries};

const COPY: &str = "next-config";
const COPY_PREFIX: &str = "next.";
const VERSION_LABEL: &str = "app.kubernetes.io/version";

/// The verdict on a new state of a ConfigMap in the namespace of the configuration.
pub(super) fn decide(map: &ConfigMap, namespace: &str, class: Option<&str>, cluster: &Cluster) -> Verdict {
    let prefix = match map.metadata.name.as_deref() {
        Some(CONFIG_MAP) => "",
        Some(COPY) => COPY_PREFIX,
        _ => return Verdict::default(),
    };
    let mut texts = map.data.iter().flat_map(|data| data.values());
    let mut verdict = if texts.any(|text| yaml::document(text).is_ok_and(|value| entries(&value) > ENTRIES_MAX)) {
        unchecked(&format!("they have more than {ENTRIES_MAX} entries"))
    } else {
        let data =
            ConfigMapData::of(CONFIG_MAP, |key| Some(map.data.as_ref()?.get(&format!("{prefix}{key}"))?.as_str()));
        let is_of_other_version = map.labels().get(VERSION_LABEL).is_some_and(|it| it != env!("CARGO_PKG_VERSION"));
        check(&data, map.metadata.uid.as_deref(), is_of_other_version, namespace, class, cluster)
    };

    // The ConfigMap itself follows, and gets the same warnings.
    if prefix == COPY_PREFIX {
        verdict.warnings.clear();
    }
    verdict
}

fn check(
    data: &ConfigMapData<'_>,
    uid: Option<&str>,
    is_of_other_version: bool,
    namespace: &str,
    class: Option<&str>,
    cluster: &Cluster,
) -> Verdict {
    let object = ObjectRef::new(Kind::ConfigMap.info().kind, namespace, CONFIG_MAP);
    let mut after = (*cluster.resources).clone();
    after.remove(&object);
    match data.read(&object) {
        Ok(resources) => after.extend(resources),
        // A later version may have keys that this one does not know, and the upgrade to it must pass.
        Err(_) if is_of_other_version => {
            return unchecked("the running controller has another version, and cannot read them");
        }
        Err(problems) => return Verdict::from(problems.as_slice()),
    }

    // An error that the values already have counts too: the upgrade restarts speakers, and a new speaker has no last good state.
    let mut problems = parse(&after).problems;
    problems.retain(|problem| problem.class == Class::Invalid && problem.object == object);
    if problems.is_empty() {
        problems = new_problems(&cluster.resources, &after);
    }
    let mut verdict = Verdict::from(problems.as_slice());
    if verdict.denial.is_none() {
        verdict.warnings.extend(lost_addresses::of_pools(cluster, class, (&object, uid), &after));
        verdict.warnings.extend(lost_addresses::of_advertisements(cluster, class, &after));
    }
    verdict
}

fn unchecked(reason: &str) -> Verdict {
    let warning = format!("the values are not checked, since {reason}; run `kubectl ferrolb validate` on them");
    Verdict { denial: None, warnings: vec![warning] }
}
