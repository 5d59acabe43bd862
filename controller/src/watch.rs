//! Watches of the API server that do not go through the source.

use std::fmt::Debug;
use std::future::ready;

use futures::{Stream, StreamExt};
use kube::runtime::WatchStreamExt;
use kube::runtime::watcher::{self, watcher};
use kube::{Api, Resource};
use serde::de::DeserializeOwned;

/// The server ends a watch after this many seconds, so a dead connection is noticed soon after.
const TIMEOUT: u32 = 50;

/// The events of a watch. A failed watch is logged, and restarted after a backoff.
pub(crate) fn events<K>(api: Api<K>, config: watcher::Config) -> impl Stream<Item = watcher::Event<K>> + Send
where
    K: Resource<DynamicType = ()> + Clone + DeserializeOwned + Debug + Send + 'static,
{
    let mut has_failed = false;
    let events = watcher(api, config.timeout(TIMEOUT)).default_backoff();
    events.filter_map(move |event| {
        let (kind, failed_before) = (K::kind(&()), std::mem::replace(&mut has_failed, event.is_err()));
        ready(match event {
            Ok(event) => Some(event),
            Err(error) => {
                let error = ferrolb_daemon::error_chain(&error);
                if failed_before {
                    tracing::debug!(%kind, error, "watch failed again");
                } else {
                    tracing::warn!(%kind, error, "watch failed");
                }
                None
            }
        })
    })
}
