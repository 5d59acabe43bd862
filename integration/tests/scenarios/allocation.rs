//! Tests of the assignment of addresses.

use futures::FutureExt;

use crate::Scenario;
use crate::backend::Fixture;

pub(crate) fn scenarios() -> Vec<Scenario> {
    vec![
        ("the first Service gets the pool's first address", |fixture| first(fixture).boxed_local()),
        ("a requested address is given, and refused while another Service holds it", |fixture| {
            requested(fixture).boxed_local()
        }),
        ("Services with one sharing key share an address", |fixture| shared(fixture).boxed_local()),
        ("a Service of both families gets one address of each", |fixture| dual(fixture).boxed_local()),
        ("pools are chosen by selector and priority", |fixture| chosen(fixture).boxed_local()),
        ("only Services of the own class are served", |fixture| class(fixture).boxed_local()),
    ]
}

async fn first(fixture: &mut Fixture) {
    fixture.pool("default", "10.10.52.0/24", "").await;
    fixture.service("web", "", "").await;
    fixture.has("web", &["10.10.52.0"]).await;
    assert_eq!(fixture.pool_of("web").await.as_deref(), Some("default"));
    fixture.has_event("web", "IPAllocated", "Assigned IP [\"10.10.52.0\"]").await;
    fixture.counts("default", 1).await;
    fixture.service("more", "", "").await;
    fixture.has("more", &["10.10.52.1"]).await;
    fixture.counts("default", 2).await;
}

async fn requested(fixture: &mut Fixture) {
    fixture.pool("default", "10.10.52.0/24", "").await;
    let wish = ", annotations: {metallb.io/loadBalancerIPs: 10.10.52.7}";
    fixture.service("web", wish, "").await;
    fixture.has("web", &["10.10.52.7"]).await;
    fixture.service("late", wish, "").await;
    fixture.has_event("late", "AllocationFailed", "Failed to allocate IP for \"default/late\"").await;
    assert!(fixture.addresses("late").await.is_empty());
    fixture.delete("Service", "default", "web").await;
    fixture.has("late", &["10.10.52.7"]).await;
    fixture.service("other", ", annotations: {metallb.io/loadBalancerIPs: 192.0.2.1}", "").await;
    fixture.has_event("other", "AllocationFailed", "[\"192.0.2.1\"] is not allowed in config").await;
    fixture.service("named", ", annotations: {metallb.io/address-pool: nobody}", "").await;
    fixture.has_event("named", "AllocationFailed", "unknown pool \"nobody\"").await;
}

async fn shared(fixture: &mut Fixture) {
    fixture.pool("default", "10.10.52.5/32", "").await;
    let key = ", annotations: {metallb.io/allow-shared-ip: key}";
    fixture.service("http", key, "").await;
    fixture.has("http", &["10.10.52.5"]).await;
    let object = "{apiVersion: v1, kind: Service, metadata: {name: https, namespace: default\
                  , annotations: {metallb.io/allow-shared-ip: key}}, \
                  spec: {type: LoadBalancer, ports: [{port: 443}]}}";
    fixture.apply(object).await;
    fixture.has("https", &["10.10.52.5"]).await;
    fixture.counts("default", 1).await;
    // Two Services cannot share the same port.
    fixture.service("again", key, "").await;
    fixture.has_event("again", "AllocationFailed", "no available IPs").await;
}

async fn dual(fixture: &mut Fixture) {
    fixture.pool("default", "10.10.52.0/24, 'fd00:52::/112'", "").await;
    fixture.service("web", "", ", ipFamilyPolicy: RequireDualStack, ipFamilies: [IPv4, IPv6]").await;
    fixture.has("web", &["10.10.52.0", "fd00:52::"]).await;
    fixture.service("six", "", ", ipFamilies: [IPv6]").await;
    fixture.has("six", &["fd00:52::1"]).await;
}

async fn chosen(fixture: &mut Fixture) {
    fixture.pool("general", "10.10.52.0/24", "").await;
    let labelled = "serviceSelectors: [{matchLabels: {tier: gold}}]";
    fixture.pool("gold-2", "10.10.54.0/24", &format!(", serviceAllocation: {{priority: 20, {labelled}}}")).await;
    fixture.pool("gold-1", "10.10.53.0/32", &format!(", serviceAllocation: {{priority: 10, {labelled}}}")).await;
    fixture.service("plain", "", "").await;
    fixture.has("plain", &["10.10.52.0"]).await;
    for pool in ["gold-1", "gold-2"] {
        fixture.counts(pool, 0).await;
    }
    for (name, expected) in [("one", "10.10.53.0"), ("two", "10.10.54.0")] {
        fixture.service(name, ", labels: {tier: gold}", "").await;
        fixture.has(name, &[expected]).await;
    }
}

async fn class(fixture: &mut Fixture) {
    fixture.pool("default", "10.10.52.0/24", "").await;
    fixture.service("foreign", "", ", loadBalancerClass: example.com/other").await;
    fixture.service("ours", "", "").await;
    fixture.has("ours", &["10.10.52.0"]).await;
    assert!(fixture.addresses("foreign").await.is_empty());
    fixture.restart_with(&["--lb-class=example.com/other"]);
    fixture.has("foreign", &["10.10.52.1"]).await;
    fixture.has("ours", &["10.10.52.0"]).await;
}
