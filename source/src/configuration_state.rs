//! `ConfigurationState`: whether the configuration of a component is in force.

use std::collections::BTreeSet;
use std::fmt;

use ferrolb_api::{ConditionReason, ConditionType, labels};
use ferrolb_config::{Class, Kind, Problem};
use ferrolb_text::{LONGEST_MESSAGE, excerpt};
use jiff::Timestamp;
use serde_json::{Value, json};

use crate::status_objects::fitting;

/// Longest message of a condition, in bytes: the schema's limit in characters.
const LONGEST_CONDITION: usize = 32_768;

/// A `ConfigurationState`: whether the configuration is in force in one component.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigurationState {
    /// Node of the speaker; `None`: the controller.
    pub node: Option<String>,
    /// Problems that make the configuration invalid: it is refused, or in force without the parts that refer to missing objects.
    /// Empty: it is valid.
    pub errors: Vec<Problem>,
    /// Other problems.
    pub remarks: Vec<Problem>,
    /// Misconfigured kernel settings of the node, sorted; `None`: they are not checked.
    pub kernel: Option<Vec<KernelSetting>>,
}

/// A misconfigured kernel setting of a node. It affects some clients, and does not invalidate the configuration.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct KernelSetting {
    /// Interface.
    pub interface: String,
    /// Machine-readable kind, such as `StrictArp`: letters and digits.
    pub kind: String,
    /// Consequence and remedy.
    pub message: String,
}

impl fmt::Display for KernelSetting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.interface, self.message)
    }
}

// === impl ConfigurationState ===

impl ConfigurationState {
    /// `controller` or `speaker-<node>`.
    pub fn name(&self) -> String {
        match &self.node {
            None => labels::COMPONENT_CONTROLLER.to_owned(),
            Some(node) => format!("{}-{node}", labels::COMPONENT_SPEAKER),
        }
    }

    /// Type of the condition, and the field manager that owns it.
    pub(crate) fn condition(&self) -> (ConditionType, &'static str) {
        match self.node {
            None => (ConditionType::PoolReconcilerValid, "poolReconciler"),
            Some(_) => (ConditionType::ConfigReconcilerValid, "configReconciler"),
        }
    }

    pub(crate) fn labels(&self) -> Value {
        match &self.node {
            None => fitting([(labels::COMPONENT_TYPE, labels::COMPONENT_CONTROLLER)]),
            Some(node) => {
                fitting([(labels::COMPONENT_TYPE, labels::COMPONENT_SPEAKER), (labels::NODE_NAME, node.as_str())])
            }
        }
    }

    /// The status. Conditions that are unchanged from `before` keep their `lastTransitionTime`.
    pub(crate) fn status(&self, condition: ConditionType, before: &Value, now: Timestamp) -> Value {
        let (status, reason, message) = if self.errors.is_empty() {
            ("True", ConditionReason::Reconciled, lines("", &self.remarks))
        } else {
            ("False", ConditionReason::ConfigurationError, lines("configuration error: ", &self.errors))
        };
        let mut conditions = vec![(condition, status, reason.to_string(), message.clone())];
        conditions.extend(self.kernel.as_deref().map(kernel));
        let seconds = now.strftime("%Y-%m-%dT%H:%M:%SZ").to_string();
        let known = before.get("conditions").and_then(Value::as_array).map_or_default(Vec::as_slice);
        let conditions = conditions.into_iter().map(|(condition, status, reason, message)| {
            let is = |before: &Value, field: &str, text: &str| before.get(field).and_then(Value::as_str) == Some(text);
            let same =
                known.iter().find(|before| is(before, "type", condition.as_str()) && is(before, "status", status));
            let since = same.and_then(|before| before.get("lastTransitionTime")).and_then(Value::as_str);
            json!({
                "type": condition, "status": status, "reason": reason, "message": message,
                "lastTransitionTime": since.unwrap_or(&seconds),
            })
        });
        let mut state = json!({
            "result": if self.errors.is_empty() { "Valid" } else { "Invalid" },
            "conditions": conditions.collect::<Vec<Value>>(),
        });
        if let Some(map) = state.as_object_mut().filter(|_| !self.errors.is_empty()) {
            map.insert("errorSummary".to_owned(), json!(self.error_summary().unwrap_or(message)));
        }
        state
    }

    /// MetalLB's `errorSummary` for a configuration whose only errors are missing objects. As in MetalLB, it names the first one,
    /// peers before advertisements; the condition names all.
    fn error_summary(&self) -> Option<String> {
        if self.errors.iter().any(|problem| problem.class == Class::Invalid) {
            return None;
        }
        let is_of_peer = |problem: &&Problem| problem.object.known_kind() == Some(Kind::BgpPeer);
        let first = self.errors.iter().find(is_of_peer).or(self.errors.first())?;
        Some(format!("configuration error: {}", excerpt(first.error_summary.as_deref()?, LONGEST_MESSAGE)))
    }
}

/// The condition for kernel settings. Its reason lists their kinds, and is never `ConfigurationError`, which readers of MetalLB's
/// states take to mean that a configuration is not in force.
fn kernel(settings: &[KernelSetting]) -> (ConditionType, &'static str, String, String) {
    if settings.is_empty() {
        return (ConditionType::KernelSettingsValid, "True", ConditionReason::AsNeeded.to_string(), String::new());
    }
    let kinds: BTreeSet<&str> = settings.iter().map(|setting| setting.kind.as_str()).collect();
    (ConditionType::KernelSettingsValid, "False", kinds.into_iter().collect::<Vec<_>>().join(","), lines("", settings))
}

/// A message with a line for each item; the last line counts the items that do not fit.
fn lines(beginning: &str, items: &[impl fmt::Display]) -> String {
    let rest = |count: usize| format!("\nand {count} more");
    let room = LONGEST_CONDITION - rest(usize::MAX).len();
    let mut message = beginning.to_owned();
    for (index, item) in items.iter().enumerate() {
        let separator = if index == 0 { "" } else { "\n" };
        let line = format!("{separator}{}", excerpt(&item.to_string(), LONGEST_MESSAGE));
        if message.len() + line.len() > room {
            message.push_str(&rest(items.len() - index));
            break;
        }
        message.push_str(&line);
    }
    message
}

#[cfg(test)]
mod tests {
    use ferrolb_config::ObjectRef;

    use super::*;

    fn state(kernel: Option<Vec<KernelSetting>>) -> ConfigurationState {
        ConfigurationState { node: Some("n1".to_owned()), errors: Vec::new(), remarks: Vec::new(), kernel }
    }

    fn setting(interface: &str, kind: &str) -> KernelSetting {
        let message = format!("remedy of {kind}");
        KernelSetting { interface: interface.to_owned(), kind: kind.to_owned(), message }
    }

    fn condition(status: &Value, name: ConditionType) -> &Value {
        let conditions = status["conditions"].as_array().unwrap();
        conditions.iter().find(|condition| condition["type"] == name.as_str()).unwrap()
    }

    #[test]
    fn a_setting_of_the_kernel_is_a_condition_of_its_own_and_the_configuration_stays_valid() {
        let now: Timestamp = "2026-11-21T18:00:00.5Z".parse().unwrap();
        let settings = vec![setting("eth0", "StrictArp"), setting("eth1", "ReversePath"), setting("eth1", "StrictArp")];
        let status = state(Some(settings)).status(ConditionType::ConfigReconcilerValid, &Value::Null, now);
        assert_eq!((status["result"].as_str(), status.get("errorSummary")), (Some("Valid"), None));
        assert_eq!(condition(&status, ConditionType::ConfigReconcilerValid)["status"], "True");
        let kernel = condition(&status, ConditionType::KernelSettingsValid);
        assert_eq!((&kernel["status"], &kernel["reason"]), (&json!("False"), &json!("ReversePath,StrictArp")));
        let message = "eth0: remedy of StrictArp\neth1: remedy of ReversePath\neth1: remedy of StrictArp";
        assert_eq!(kernel["message"], message);
    }

    #[test]
    fn the_summary_of_missing_objects_is_that_of_metallb_and_the_condition_names_all() {
        let problem = |kind: &str, name: &str, summary: Option<&str>| Problem {
            error_summary: summary.map(str::to_owned),
            ..Problem::new(ObjectRef::new(kind, "lb", name), "spec", "", format!("about {name}"))
        };
        let missing = |kind, name, summary| problem(kind, name, Some(summary)).missing_reference();
        let errors =
            vec![missing("BGPAdvertisement", "ad", "invalid community"), missing("BGPPeer", "tor", "parsing peer")];
        let status = |errors: &[Problem]| {
            let state = ConfigurationState { errors: errors.to_vec(), ..state(None) };
            state.status(ConditionType::ConfigReconcilerValid, &Value::Null, Timestamp::UNIX_EPOCH)
        };
        let incomplete = status(&errors);
        assert_eq!(
            (&incomplete["result"], &incomplete["errorSummary"]),
            (&json!("Invalid"), &json!("configuration error: parsing peer"))
        );
        let message = "configuration error: BGPAdvertisement lb/ad: spec: about ad\nBGPPeer lb/tor: spec: about tor";
        assert_eq!(condition(&incomplete, ConditionType::ConfigReconcilerValid)["message"], message);
        let refused = status(&[errors, vec![problem("IPAddressPool", "lan", None)]].concat());
        assert!(refused["errorSummary"].as_str().unwrap().ends_with("IPAddressPool lb/lan: spec: about lan"));
    }

    #[test]
    fn a_problem_with_a_huge_value_is_named_and_hides_no_other() {
        let problem =
            |name: &str, value: &str| Problem::new(ObjectRef::new("BGPPeer", "lb", name), "spec", value, "is wrong");
        let errors = vec![problem("huge", &"x".repeat(200_000)), problem("next", "y")];
        let state = ConfigurationState { errors, ..state(None) };
        let status = state.status(ConditionType::ConfigReconcilerValid, &Value::Null, Timestamp::UNIX_EPOCH);
        let summary = status["errorSummary"].as_str().unwrap();
        assert!(summary.starts_with("configuration error: BGPPeer lb/huge: spec = x"), "{summary}");
        assert!(summary.ends_with("x: is wrong\nBGPPeer lb/next: spec = y: is wrong"), "{summary}");
    }

    #[test]
    fn each_condition_keeps_the_time_of_its_own_transition() {
        let [first, later]: [Timestamp; 2] =
            ["2026-11-21T18:00:00Z", "2026-11-21T19:00:00Z"].map(|t| t.parse().unwrap());
        let before = state(Some(Vec::new())).status(ConditionType::ConfigReconcilerValid, &Value::Null, first);
        let after = state(Some(vec![setting("eth0", "Forwarding")])).status(
            ConditionType::ConfigReconcilerValid,
            &before,
            later,
        );
        let since = |status: &Value, name| condition(status, name)["lastTransitionTime"].clone();
        assert_eq!(since(&after, ConditionType::ConfigReconcilerValid), "2026-11-21T18:00:00Z");
        assert_eq!(since(&after, ConditionType::KernelSettingsValid), "2026-11-21T19:00:00Z");
        assert_eq!(state(Some(Vec::new())).status(ConditionType::ConfigReconcilerValid, &before, later), before);
    }

    #[test]
    fn unchecked_kernel_settings_have_no_condition_and_a_message_fits_the_schema() {
        let status = state(None).status(ConditionType::PoolReconcilerValid, &Value::Null, Timestamp::UNIX_EPOCH);
        assert_eq!(status["conditions"].as_array().unwrap().len(), 1);
        let many = (0..2000).map(|number| setting(&format!("eth{number}"), "ProxyArp")).collect();
        let status =
            state(Some(many)).status(ConditionType::ConfigReconcilerValid, &Value::Null, Timestamp::UNIX_EPOCH);
        let kernel = condition(&status, ConditionType::KernelSettingsValid);
        let message = kernel["message"].as_str().unwrap();
        assert!(message.len() <= LONGEST_CONDITION && message.ends_with(" more"), "{}", message.len());
        assert_eq!(kernel["reason"], "ProxyArp");
        let problem =
            |number: usize| Problem::new(ObjectRef::new("BGPPeer", "lb", format!("tor-{number}")), "", "", "is wrong");
        let errors: Vec<Problem> = (0..5000).map(problem).collect();
        let status = ConfigurationState { errors, ..state(None) }.status(
            ConditionType::ConfigReconcilerValid,
            &Value::Null,
            Timestamp::UNIX_EPOCH,
        );
        let summary = status["errorSummary"].as_str().unwrap();
        let (shown, rest) = summary.rsplit_once("\nand ").unwrap();
        let rest: usize = rest.trim_end_matches(" more").parse().unwrap();
        assert!(summary.len() <= LONGEST_CONDITION && shown.lines().count() + rest == 5000, "{rest}");
    }
}
