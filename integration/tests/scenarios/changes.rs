//! Tests of assigned addresses when Services, pools or nodes change.

use futures::FutureExt;

use crate::Scenario;
use crate::backend::{Fixture, NAMESPACE};

pub(crate) fn scenarios() -> Vec<Scenario> {
    vec![
        ("a Service that is no load balancer has no address until it is one again", |fixture| {
            cleared(fixture).boxed_local()
        }),
        ("an address leaves a pool that shrinks, and returns in another", |fixture| moved(fixture).boxed_local()),
        ("a Service that waits is served when an address becomes free", |fixture| freed(fixture).boxed_local()),
        ("a renamed pool keeps its Services", |fixture| renamed(fixture).boxed_local()),
        ("counters that were tampered with are put back", |fixture| tampered(fixture).boxed_local()),
    ]
}

async fn cleared(fixture: &mut Fixture) {
    fixture.pool("default", "10.10.52.0/24", "").await;
    fixture.service("web", "", "").await;
    fixture.has("web", &["10.10.52.0"]).await;
    fixture
        .apply(
            "{apiVersion: v1, kind: Service, metadata: {name: web, namespace: default}, \
             spec: {type: ClusterIP, ports: [{port: 80}]}}",
        )
        .await;
    fixture.has("web", &[]).await;
    fixture.until("the annotation is gone", async || fixture.pool_of("web").await.is_none()).await;
    fixture.counts("default", 0).await;
    fixture.service("next", "", "").await;
    fixture.has("next", &["10.10.52.1"]).await;
    fixture.kill();
    fixture.service("web", "", "").await;
    fixture.start();
    fixture.has("web", &["10.10.52.0"]).await;
}

async fn moved(fixture: &mut Fixture) {
    fixture.pool("first", "10.10.52.0/24", "").await;
    fixture.service("web", "", "").await;
    fixture.has("web", &["10.10.52.0"]).await;
    fixture.pool("another", "10.10.53.0/24", "").await;
    fixture.settle().await;
    fixture.has("web", &["10.10.52.0"]).await;
    fixture.pool("first", "10.10.52.128/25", "").await;
    fixture.has("web", &["10.10.52.128"]).await;
    fixture.has_event("web", "ClearAssignment", "10.10.52.0").await;
    fixture.kill();
    fixture.pool("second", "10.10.52.0/25", "").await;
    fixture.start();
    fixture.has("web", &["10.10.52.0"]).await;
    fixture.until("the annotation follows", async || fixture.pool_of("web").await.as_deref() == Some("second")).await;
}

async fn freed(fixture: &mut Fixture) {
    fixture.pool("default", "10.10.52.0/31", "").await;
    for (name, expected) in [("one", "10.10.52.0"), ("two", "10.10.52.1")] {
        fixture.service(name, "", "").await;
        fixture.has(name, &[expected]).await;
    }
    fixture.service("three", "", "").await;
    fixture.has_event("three", "AllocationFailed", "no available IPs").await;
    fixture.delete("Service", "default", "one").await;
    fixture.has("three", &["10.10.52.0"]).await;
    fixture.service("four", "", "").await;
    fixture.has_event("four", "AllocationFailed", "no available IPs").await;
    fixture.pool("default", "10.10.52.0/30", "").await;
    fixture.has("four", &["10.10.52.2"]).await;
}

async fn renamed(fixture: &mut Fixture) {
    fixture.pool("before", "10.10.52.0/24", "").await;
    fixture.service("web", ", annotations: {metallb.io/loadBalancerIPs: 10.10.52.9}", "").await;
    fixture.has("web", &["10.10.52.9"]).await;
    fixture.kill();
    fixture.delete("IPAddressPool", NAMESPACE, "before").await;
    fixture.start();
    fixture.has_event("web", "AddressNotInPool", "10.10.52.9").await;
    fixture.pool("after", "10.10.52.0/24", "").await;
    fixture.until("the annotation follows", async || fixture.pool_of("web").await.as_deref() == Some("after")).await;
    fixture.has("web", &["10.10.52.9"]).await;
    let events = fixture.events("web").await;
    assert!(events.iter().all(|(reason, _)| reason != "ClearAssignment"), "{events:?}");
}

async fn tampered(fixture: &mut Fixture) {
    fixture.pool("default", "10.10.52.0/24", "").await;
    fixture.service("web", "", "").await;
    fixture.counts("default", 1).await;
    let Some(cluster) = fixture.cluster() else { return };
    let patch = "{\"status\":{\"assignedIPv4\":77,\"assignedIPv6\":0,\"availableIPv4\":0,\"availableIPv6\":0}}";
    let arguments =
        ["patch", "ipaddresspool", "default", "-n", NAMESPACE, "--subresource=status", "--type=merge", "-p", patch];
    assert!(cluster.kubectl(&arguments, "").await.is_ok_and(|output| output.status.success()));
    fixture.counts("default", 1).await;
}
