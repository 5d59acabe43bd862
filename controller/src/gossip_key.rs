//! The Secret with the gossip encryption keys. The controller creates the Secret if it is missing, so that all speakers have the
//! same key however ferrolb was installed, and never changes a key.
//!
//! When the Secret is deleted, running speakers keep their key and new ones wait. So the controller recreates the Secret with the
//! content that it saw last: another key would separate new speakers from running ones until each kubelet has updated its volume.
//! A controller that starts and finds no Secret cannot know the old key, which speakers never reveal. It creates a new key at
//! once: no speaker starts without the Secret, and running speakers adopt the new key as they do after a manual replacement.

use std::pin::pin;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::Args;
use futures::StreamExt;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use kube::runtime::watcher::{self, DefaultBackoff};
use kube::{Api, Client};
use tokio_util::sync::CancellationToken;

use crate::call::{CallError, TIMEOUT, timed, write_secret};
use crate::watch::events;

/// Length of a key in bytes.
const KEY_LENGTH: usize = 32;

/// Flags for the gossip encryption keys.
#[derive(Debug, Clone, Default, Args)]
pub struct GossipKeyArgs {
    /// Secret with the gossip encryption keys under `keys`; created with a random key if it is missing [default: none is created].
    #[arg(long, env = "FERROLB_GOSSIP_SECRET", value_name = "NAME", conflicts_with = "ml_secret_name")]
    pub gossip_secret: Option<String>,
    /// Secret with the gossip encryption key in MetalLB's format: any random text under `secretkey`.
    #[arg(long, env = "METALLB_ML_SECRET_NAME", value_name = "NAME")]
    pub ml_secret_name: Option<String>,
}

impl GossipKeyArgs {
    /// Name of the Secret, and the key in its data.
    fn secret(&self) -> Option<(&str, &'static str)> {
        let all = [(&self.gossip_secret, "keys"), (&self.ml_secret_name, "secretkey")];
        let mut named = all.into_iter().filter_map(|(name, key)| Some((name.as_deref()?, key)));
        named.find(|(name, _)| !name.is_empty())
    }
}

/// Creates the Secret and removes its owners, at once and after each change, until `shutdown`.
pub async fn ensure(args: GossipKeyArgs, client: Client, namespace: String, shutdown: CancellationToken) {
    let Some((name, key)) = args.secret() else { return };
    let secrets = Api::namespaced(client, &namespace);
    shutdown.run_until_cancelled(Box::pin(follow(&secrets, name, key))).await;
}

async fn follow(secrets: &Api<Secret>, name: &str, key: &str) {
    let by_name = watcher::Config::default().fields(&format!("metadata.name={name}"));
    let mut changes = pin!(events(secrets.clone(), by_name));
    let mut known = None;
    loop {
        let mut backoff = DefaultBackoff::default();
        while let Err(error) = reconcile(secrets, name, key, &mut known).await {
            if !matches!(error, CallError::Conflict { .. }) {
                let error = ferrolb_daemon::error_chain(&error);
                tracing::warn!(
                    error,
                    secret = name,
                    "Secret with the gossip encryption keys not written; trying again"
                );
            }
            let Some(wait) = backoff.next() else { return };
            tokio::time::sleep(wait).await;
        }
        if changes.next().await.is_none() {
            return;
        }
    }
}

/// Reads the Secret, and writes it if need be. `known`: the keys as last read or written.
async fn reconcile(
    secrets: &Api<Secret>,
    name: &str,
    key: &str,
    known: &mut Option<ByteString>,
) -> Result<(), CallError> {
    let keys = |secret: &Secret| secret.data.as_ref()?.get(key).cloned();
    let read = timed(format!("get Secret {name}"), TIMEOUT, secrets.get_opt(name)).await?;
    *known = read.as_ref().and_then(keys).or_else(|| known.take());
    let Some(secret) = desired(read, name, key, known.as_ref()) else { return Ok(()) };
    write_secret(secrets, name, &secret).await?;
    *known = keys(&secret);
    tracing::info!(secret = name, "Secret with the gossip encryption keys written");
    Ok(())
}

/// The desired Secret, with the `known` keys or a random one, and without owners; `None`: no write is needed. MetalLB's
/// controller owns its Secret, so deleting that controller would delete the Secret, and new speakers would find no key.
fn desired(read: Option<Secret>, name: &str, key: &str, known: Option<&ByteString>) -> Option<Secret> {
    let has_key = |secret: &Secret| secret.data.as_ref().is_some_and(|data| data.contains_key(key));
    let is_owned = |secret: &Secret| secret.metadata.owner_references.as_ref().is_some_and(|owners| !owners.is_empty());
    if read.as_ref().is_some_and(|secret| has_key(secret) && !is_owned(secret)) {
        return None;
    }
    let mut secret = read.unwrap_or_default();
    secret.metadata.name = Some(name.to_owned());
    secret.metadata.managed_fields = None;
    secret.metadata.owner_references = None;
    let random = || ByteString(STANDARD.encode(rand::random::<[u8; KEY_LENGTH]>()).into_bytes());
    let keys = || known.cloned().unwrap_or_else(random);
    secret.data.get_or_insert_default().entry(key.to_owned()).or_insert_with(keys);
    Some(secret)
}

#[cfg(test)]
mod tests {
    use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;

    use super::*;

    fn ring(secret: &Secret, key: &str) -> Vec<u8> {
        secret.data.as_ref().unwrap()[key].0.clone()
    }

    #[test]
    fn a_key_is_made_once_and_has_no_owner() {
        let made = desired(None, "ring", "keys", None).unwrap();
        assert_eq!(STANDARD.decode(ring(&made, "keys")).unwrap().len(), KEY_LENGTH);
        assert_ne!(ring(&desired(None, "ring", "keys", None).unwrap(), "keys"), ring(&made, "keys"));
        assert_eq!(desired(Some(made.clone()), "ring", "keys", None), None);

        let mut owned = made.clone();
        owned.metadata.owner_references =
            Some(vec![OwnerReference { name: "controller".into(), ..Default::default() }]);
        assert_eq!(desired(Some(owned), "ring", "keys", None), Some(made));
    }
}
