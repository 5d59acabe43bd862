//! Requests for a new list of all objects.

use std::sync::Arc;

use tokio::sync::watch;

/// Handle that makes a source list all objects again, for callers that need an up-to-date state.
#[derive(Debug, Clone, Default)]
pub struct Refresh(Option<Arc<watch::Sender<u64>>>);

impl Refresh {
    pub(crate) fn new(sender: watch::Sender<u64>) -> Self {
        Self(Some(Arc::new(sender)))
    }

    /// Requests a new list. States read after this call have at least the returned number as
    /// [`Cluster::refreshed`](crate::Cluster::refreshed).
    pub fn request(&self) -> u64 {
        // The state of a directory is always current.
        let Some(sender) = &self.0 else { return 0 };
        let mut number = 0;
        sender.send_modify(|current| {
            *current += 1;
            number = *current;
        });
        number
    }
}
