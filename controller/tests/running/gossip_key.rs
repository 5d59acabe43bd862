//! The Secret with the gossip encryption keys outlives its deletion, over a real client.
#![expect(clippy::unwrap_used, clippy::indexing_slicing, reason = "helpers of tests")]

use crate::api_server::{ApiServer, State};
use ferrolb_controller::gossip_key::{GossipKeyArgs, ensure};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

const NAMESPACE: &str = "metallb-system";
const SECRET: &str = "/api/v1/namespaces/metallb-system/secrets/ring";

/// A running controller. Dropped, it ends.
fn controller(server: &ApiServer) -> tokio_util::sync::DropGuard {
    let shutdown = CancellationToken::new();
    let args = GossipKeyArgs { gossip_secret: Some("ring".to_owned()), ml_secret_name: None };
    server.tasks.spawn(ensure(args, server.client(), NAMESPACE.to_owned(), shutdown.clone()));
    shutdown.drop_guard()
}

fn keys(state: &State) -> Option<Value> {
    Some(state.objects.get(SECRET)?["data"]["keys"].clone())
}

/// Deletes the Secret and waits until it is there again. Returns its keys.
async fn recreated(server: &ApiServer) -> Value {
    server.change(|state| state.delete(SECRET));
    keys(&server.until(|state| keys(state).is_some()).await).unwrap()
}

#[tokio::test]
async fn a_deleted_secret_comes_back_with_the_keys_that_speakers_have() {
    let server = ApiServer::start().await;
    let controller = controller(&server);
    let made = keys(&server.until(|state| keys(state).is_some()).await).unwrap();
    assert_eq!(recreated(&server).await, made);
    assert_eq!(recreated(&server).await, made);

    // Without keys it is as good as none.
    server.change(|state| {
        let mut secret = state.objects[SECRET].clone();
        secret["data"] = json!({});
        secret["metadata"]["annotations"] = json!({ "note": "kept" });
        state.put(SECRET, secret)
    });
    let repaired = server.until(|state| keys(state).is_some_and(|keys| keys.is_string())).await;
    assert_eq!(
        (keys(&repaired), &repaired.objects[SECRET]["metadata"]["annotations"]["note"]),
        (Some(made), &json!("kept"))
    );
    drop(controller);
    server.end().await;
}
