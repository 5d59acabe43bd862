//! Injects the CA into the `caBundle` of the `ValidatingWebhookConfiguration` and of the CRD's conversion webhook. Webhooks of
//! other Services are left alone: another installation in the cluster may own objects of these names.

use serde_json::Value;

use super::secret::ServiceName;

/// An object that names the CA.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Target {
    /// The `ValidatingWebhookConfiguration`.
    Admission,
    /// The `CustomResourceDefinition` of `BGPPeer`.
    Conversion,
}

/// Result of the injection of the CA into an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Injection {
    /// Every webhook already has the CA.
    Unchanged,
    /// A webhook got the CA, so the object has to be written.
    Changed,
    /// No webhook calls this Service.
    Foreign,
}

/// Puts `bundle` (base64) into every webhook of an object that calls `service`.
pub fn inject(target: Target, object: &mut Value, service: &ServiceName, bundle: &str) -> Injection {
    let clients: Vec<&mut Value> = match target {
        Target::Admission => {
            let webhooks = object.get_mut("webhooks").and_then(Value::as_array_mut);
            webhooks.into_iter().flatten().filter_map(|webhook| webhook.get_mut("clientConfig")).collect()
        }
        Target::Conversion => object.pointer_mut("/spec/conversion/webhook/clientConfig").into_iter().collect(),
    };
    let mut injection = Injection::Foreign;
    for client in clients.into_iter().filter(|client| calls(client, service)) {
        let Some(client) = client.as_object_mut() else { continue };
        if client.get("caBundle").and_then(Value::as_str) != Some(bundle) {
            client.insert("caBundle".to_owned(), Value::String(bundle.to_owned()));
            injection = Injection::Changed;
        } else if injection == Injection::Foreign {
            injection = Injection::Unchanged;
        }
    }
    injection
}

/// Whether a webhook calls `service`. A webhook with a URL instead counts as ours: other installations use none.
fn calls(client: &Value, service: &ServiceName) -> bool {
    if client.get("service").is_none_or(Value::is_null) {
        return true;
    }
    let is = |key: &str, expected: &str| {
        client.pointer(&format!("/service/{key}")).and_then(Value::as_str) == Some(expected)
    };
    is("name", &service.name) && is("namespace", &service.namespace)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn service() -> ServiceName {
        ServiceName::new("metallb-webhook-service", "metallb-system")
    }

    fn configuration(namespace: &str, bundles: [Option<&str>; 2]) -> Value {
        let webhook = |bundle: Option<&str>| {
            let mut client =
                json!({"service": {"name": "metallb-webhook-service", "namespace": namespace, "path": "/x"}});
            if let Some(bundle) = bundle {
                client["caBundle"] = json!(bundle);
            }
            json!({"name": "a", "clientConfig": client, "unknownToUs": 1})
        };
        json!({"webhooks": bundles.map(webhook)})
    }

    #[test]
    fn every_webhook_gets_the_ca_and_nothing_else_changes() {
        let mut object = configuration("metallb-system", [None, Some("b2xk")]);
        assert_eq!(inject(Target::Admission, &mut object, &service(), "bmV3"), Injection::Changed);
        assert_eq!(object, configuration("metallb-system", [Some("bmV3"), Some("bmV3")]));
        assert_eq!(inject(Target::Admission, &mut object, &service(), "bmV3"), Injection::Unchanged);
    }

    #[test]
    fn one_webhook_that_differs_is_enough_to_write() {
        let mut object = configuration("metallb-system", [Some("b2xk"), Some("bmV3")]);
        assert_eq!(inject(Target::Admission, &mut object, &service(), "bmV3"), Injection::Changed);
    }

    #[test]
    fn the_webhooks_of_another_installation_are_left_alone() {
        let mut object = configuration("elsewhere", [None, None]);
        assert_eq!(inject(Target::Admission, &mut object, &service(), "bmV3"), Injection::Foreign);
        assert_eq!(object, configuration("elsewhere", [None, None]));
    }

    #[test]
    fn a_webhook_at_a_url_gets_the_ca() {
        let mut object = json!({"webhooks": [{"clientConfig": {"url": "https://127.0.0.1:9443/x"}}]});
        assert_eq!(inject(Target::Admission, &mut object, &service(), "bmV3"), Injection::Changed);
        assert_eq!(object.pointer("/webhooks/0/clientConfig/caBundle"), Some(&json!("bmV3")));
    }

    #[test]
    fn the_conversion_gets_the_ca_where_there_is_one() {
        let reference = json!({"name": "metallb-webhook-service", "namespace": "metallb-system", "path": "/convert"});
        let conversion = json!({"strategy": "Webhook", "webhook": {"clientConfig": {"service": reference}}});
        let mut crd = json!({"spec": {"conversion": conversion}});
        assert_eq!(inject(Target::Conversion, &mut crd, &service(), "bmV3"), Injection::Changed);
        assert_eq!(crd.pointer("/spec/conversion/webhook/clientConfig/caBundle"), Some(&json!("bmV3")));
        let mut none = json!({"spec": {"conversion": {"strategy": "None"}}});
        assert_eq!(inject(Target::Conversion, &mut none, &service(), "bmV3"), Injection::Foreign);
    }
}
