//! Tests of the controller as its users see it: one suite over both sources, a directory of manifests and a
//! real API server, with the real binary.

mod allocation;
mod backend;
mod changes;
mod trouble;

use backend::{Backend, Fixture};

/// Name and function of a scenario.
type Scenario = (&'static str, fn(&mut Fixture) -> futures::future::LocalBoxFuture<'_, ()>);

/// All scenarios; each begins with an empty backend.
fn scenarios() -> Vec<Scenario> {
    [allocation::scenarios(), changes::scenarios(), trouble::scenarios()].concat()
}

async fn play(backend: Backend) {
    let mut fixture = Fixture::new(backend);
    for (name, scenario) in scenarios() {
        fixture.announce(name);
        fixture.begin().await;
        scenario(&mut fixture).await;
        fixture.end().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_scenario_holds_on_a_directory() {
    play(Backend::directory()).await;
}

#[cfg(test)]
mod with_kubernetes {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn every_scenario_holds_on_an_api_server() {
        if let Some(backend) = Backend::kubernetes().await {
            play(backend).await;
        }
    }
}
