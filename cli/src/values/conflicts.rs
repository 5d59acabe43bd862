//! Values that the schema accepts, and the chart's `templates/validate.yaml` refuses.

use regex::{Regex, RegexSet};
use serde_json::Value;

use super::schema::boolean;

/// Each such field, with the remedy.
pub(super) fn find(values: &Value) -> Vec<(String, String)> {
    let get = |field: &str| field.split('.').fold(values, |value, key| &value[key]);
    let text = |field: &str| get(field).as_str().unwrap_or_default();
    let is_set =
        |field: &str| boolean(get(field)).unwrap_or_else(|| !text(field).is_empty() || get(field).as_f64() > Some(0.0));

    let mut found = Vec::new();
    let mut refuse = |field: &str, is_wrong: bool, message: &str| {
        if is_wrong {
            found.push((field.to_owned(), message.to_owned()));
        }
    };

    for image in ["image", "controller.image", "speaker.image"] {
        let repository = text(&format!("{image}.repository"));
        let has_tag =
            image != "image" && repository.is_empty() && matches(r"^v0\.(9|1[0-9])\.", text(&format!("{image}.tag")));
        let has_name =
            matches("(^|/)(metallb|metallb-io|frrouting)/|(^|/)metallb-(controller|speaker)(:|@|$)", repository);
        refuse(image, has_tag || has_name, "names MetalLB's image; remove it, or name ferrolb's image");
    }

    let monitors = ["prometheus.podMonitor.enabled", "prometheus.serviceMonitor.enabled"].map(is_set);
    let needs_account = monitors.contains(&true) && is_set("prometheus.rbacPrometheus") && is_set("rbac.create");
    let has_account = is_set("prometheus.serviceAccount") && is_set("prometheus.namespace");
    refuse("prometheus.podMonitor.enabled", monitors == [true; 2], "serviceMonitor is enabled too; keep one of them");
    refuse(
        "prometheus.serviceAccount",
        needs_account && !has_account,
        "set it and prometheus.namespace, or set prometheus.rbacPrometheus to false",
    );
    refuse(
        "prometheus.metricsPort",
        monitors.contains(&true) && !is_set("prometheus.metricsPort"),
        "the monitors need a port",
    );

    let has_two_keys = is_set("speaker.secretName") && is_set("speaker.gossip.existingSecret");
    refuse("speaker.secretName", has_two_keys, "speaker.gossip.existingSecret is set too; keep one of them");
    let has_one_port = get("speaker.tunnel.port") == get("speaker.memberlist.mlBindPort");
    refuse(
        "speaker.tunnel.port",
        has_one_port && is_set("speaker.tunnel.enabled"),
        "is the port of gossip; choose another one",
    );
    refuse(
        "controller.replicas",
        !is_set("controller.replicas"),
        "must be at least 1; to run none, set controller.enabled to false",
    );
    for component in ["controller", "speaker"] {
        let port = format!("{component}.livenessProbe.port");
        let is_taken = is_set(&format!("{component}.enabled")) && get(&port) == get("prometheus.metricsPort");
        refuse(&port, is_taken, "is the port of the metrics; choose another one");
    }
    let lacks_routes = is_set("routeDistribution.podNetwork.enabled") && !is_set("routeDistribution.enabled");
    refuse("routeDistribution.podNetwork.enabled", lacks_routes, "needs routeDistribution.enabled");

    // The chart accepts this, but no speaker would start.
    let field = "speaker.excludeInterfaces.patterns";
    let patterns = get(field).as_array().into_iter().flatten().filter_map(Value::as_str);
    let is_invalid = is_set("speaker.excludeInterfaces.enabled") && RegexSet::new(patterns).is_err();
    refuse(field, is_invalid, "must be regular expressions, such as ^docker.*");

    let version = text("tls.minVersion");
    refuse(
        "tls.cipherSuites",
        is_set("tls.cipherSuites") && version != "VersionTLS12",
        "needs tls.minVersion VersionTLS12",
    );
    let has_suites =
        version == "VersionTLS12" || (version.is_empty() && text("controller.tlsMinVersion") != "VersionTLS13");
    if let Some(field) =
        ["tls.cipherSuites", "controller.tlsCipherSuites"].into_iter().find(|field| has_suites && is_set(field))
    {
        let are_all_weak = matches(r"^([\s,]*(TLS_RSA_\w*|\w*_(CBC|RC4)_\w*))+[\s,]*$", text(field));
        refuse(field, are_all_weak, "none of these suites is available; add one with ECDHE and GCM or CHACHA20");
    }
    found
}

fn matches(pattern: &str, text: &str) -> bool {
    !text.is_empty() && Regex::new(pattern).is_ok_and(|regex| regex.is_match(text))
}
