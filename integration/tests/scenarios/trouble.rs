//! Tests that failures lose no address.

use futures::FutureExt;

use crate::Scenario;
use crate::backend::Fixture;

pub(crate) fn scenarios() -> Vec<Scenario> {
    vec![
        ("what is held survives kill -9, and no other Service gets it", |fixture| restarted(fixture).boxed_local()),
        ("a wrong pool leaves the last good configuration in force", |fixture| refused(fixture).boxed_local()),
        ("an API server that is gone for a while costs nothing but time", |fixture| outage(fixture).boxed_local()),
    ]
}

async fn restarted(fixture: &mut Fixture) {
    fixture.pool("default", "10.10.52.0/30", "").await;
    for (name, expected) in [("b", "10.10.52.0"), ("c", "10.10.52.1"), ("d", "10.10.52.2")] {
        fixture.service(name, "", "").await;
        fixture.has(name, &[expected]).await;
    }
    fixture.kill();
    fixture.delete("Service", "default", "c").await;
    // By its name it comes before all that hold an address.
    fixture.service("a-new", "", "").await;
    fixture.start();
    fixture.has("a-new", &["10.10.52.1"]).await;
    fixture.has("b", &["10.10.52.0"]).await;
    fixture.has("d", &["10.10.52.2"]).await;
}

async fn refused(fixture: &mut Fixture) {
    fixture.pool("default", "10.10.52.0/24", "").await;
    fixture.service("web", "", "").await;
    fixture.has("web", &["10.10.52.0"]).await;
    fixture.pool("wrong", "10.10.52.128-10.10.60.1", "").await;
    fixture.service("more", "", "").await;
    fixture.has("more", &["10.10.52.1"]).await;
    fixture.has("web", &["10.10.52.0"]).await;
    fixture.pool("wrong", "10.10.60.0/24", "").await;
    fixture.service("named", ", annotations: {metallb.io/address-pool: wrong}", "").await;
    fixture.has("named", &["10.10.60.0"]).await;
}

async fn outage(fixture: &mut Fixture) {
    fixture.pool("default", "10.10.52.0/24", "").await;
    fixture.service("web", "", "").await;
    fixture.has("web", &["10.10.52.0"]).await;
    let Some(cluster) = fixture.cluster() else { return };
    assert!(cluster.kill_api_server().is_ok());
    assert!(cluster.start_api_server().await.is_ok());
    fixture.service("more", "", "").await;
    fixture.has("more", &["10.10.52.1"]).await;
    fixture.has("web", &["10.10.52.0"]).await;
}
