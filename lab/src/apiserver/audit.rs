//! The API server's audit log: user, request and result.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::error::{Error, refused};

/// One request that the API server answered; a watch that still runs is one, too.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuditEntry {
    /// User of the request, e.g. `system:serviceaccount:ferrolb-system:controller`.
    pub user: String,
    /// User agent of the client.
    pub user_agent: String,
    /// The verb as RBAC knows it: `get`, `list`, `watch`, `create`, `update`, `patch`, `delete`, `deletecollection`.
    pub verb: String,
    /// API group; empty for the core group and for paths that are no resource.
    pub group: String,
    /// Plural of the resource; empty for paths that are no resource.
    pub resource: String,
    /// `status`, `token`, ...; empty for the resource itself.
    pub subresource: String,
    /// Namespace; empty for cluster-scoped objects and for requests across all namespaces.
    pub namespace: String,
    /// Name of the object; empty where a request names none (`list`, `watch`, `create`).
    pub name: String,
    /// Path and query.
    pub uri: String,
    /// HTTP status of the answer.
    pub code: u16,
    /// Whether the authorizer allowed it.
    pub allowed: bool,
}

/// Parses a log that may still be written to: an incomplete last line is ignored. A request that is logged twice (a watch, at
/// its start and its end) yields one entry, at the position of the first line and with the content of the last.
pub(super) fn parse(text: &str) -> Result<Vec<AuditEntry>, Error> {
    let mut positions: BTreeMap<String, usize> = BTreeMap::new();
    let mut entries: Vec<AuditEntry> = Vec::new();
    let complete = text.rsplit_once('\n').map_or("", |(complete, _rest)| complete);
    for (index, line) in complete.lines().enumerate() {
        let event: Value = serde_json::from_str(line)
            .map_err(|error| refused(&format!("line {} of the audit log", index + 1), &error))?;
        let position = *positions.entry(field(&event, "/auditID")).or_insert(entries.len());
        let entry = AuditEntry::of(&event);
        match entries.get_mut(position) {
            Some(earlier) => *earlier = entry,
            None => entries.push(entry),
        }
    }
    Ok(entries)
}

fn field(event: &Value, pointer: &str) -> String {
    event.pointer(pointer).and_then(Value::as_str).unwrap_or_default().to_owned()
}

// === impl AuditEntry ===

impl AuditEntry {
    /// Reads an `Event` of audit.k8s.io/v1.
    fn of(event: &Value) -> Self {
        let code = event.pointer("/responseStatus/code").and_then(Value::as_u64);
        Self {
            user: field(event, "/user/username"),
            user_agent: field(event, "/userAgent"),
            verb: field(event, "/verb"),
            group: field(event, "/objectRef/apiGroup"),
            resource: field(event, "/objectRef/resource"),
            subresource: field(event, "/objectRef/subresource"),
            namespace: field(event, "/objectRef/namespace"),
            name: field(event, "/objectRef/name"),
            uri: field(event, "/requestURI"),
            code: code.and_then(|code| u16::try_from(code).ok()).unwrap_or_default(),
            allowed: field(event, "/annotations/authorization.k8s.io~1decision") != "forbid",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WATCH: &str = r#"{"auditID":"a","stage":"ResponseStarted","requestURI":"/api/v1/services?watch=1","verb":"watch","user":{"username":"u"},"objectRef":{"resource":"services","apiVersion":"v1"},"responseStatus":{"metadata":{},"code":200},"annotations":{"authorization.k8s.io/decision":"allow"}}"#;
    const DENIED: &str = r#"{"auditID":"b","stage":"ResponseComplete","requestURI":"/apis/metallb.io/v1beta1/namespaces/n/ipaddresspools/p/status","verb":"patch","user":{"username":"u"},"userAgent":"x","objectRef":{"resource":"ipaddresspools","namespace":"n","name":"p","apiGroup":"metallb.io","apiVersion":"v1beta1","subresource":"status"},"responseStatus":{"metadata":{},"status":"Failure","code":403},"annotations":{"authorization.k8s.io/decision":"forbid"}}"#;

    #[test]
    fn a_denied_request_has_every_field_of_an_rbac_rule() {
        let entries = parse(&format!("{DENIED}\n")).unwrap();
        let [entry] = entries.as_slice() else { panic!("{entries:?}") };
        assert_eq!(
            (entry.group.as_str(), entry.resource.as_str(), entry.subresource.as_str(), entry.verb.as_str()),
            ("metallb.io", "ipaddresspools", "status", "patch")
        );
        assert_eq!((entry.namespace.as_str(), entry.name.as_str()), ("n", "p"));
        assert_eq!((entry.code, entry.allowed), (403, false));
    }

    #[test]
    fn a_watch_that_ended_is_one_entry_in_its_first_place() {
        let ended = WATCH.replace("ResponseStarted", "ResponseComplete").replace("200", "500");
        let entries = parse(&format!("{WATCH}\n{DENIED}\n{ended}\n")).unwrap();
        let seen: Vec<(&str, u16)> = entries.iter().map(|entry| (entry.verb.as_str(), entry.code)).collect();
        assert_eq!(seen, [("watch", 500), ("patch", 403)]);
    }

    #[test]
    fn an_incomplete_last_line_is_ignored() {
        let half: String = WATCH.chars().take(30).collect();
        assert_eq!(parse(&format!("{DENIED}\n{half}")).unwrap().len(), 1);
        assert!(parse(&half).unwrap().is_empty());
        let error = parse(&format!("{DENIED}\n{half}\n")).unwrap_err();
        assert!(error.to_string().starts_with("line 2 of the audit log"), "{error}");
    }
}
