//! Failed reads of the source, which are tried again.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Time for which a failure is current. A watch that resumes reports no success, so only the absence of further failures shows the
/// recovery: this is longer than the longest backoff.
const CURRENT_FOR: Duration = Duration::from_secs(45);

/// The number of failed reads, and the last error.
#[derive(Debug, Default)]
pub(crate) struct Failures(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    count: u64,
    has_refusal: bool,
    last: Option<(Instant, String)>,
}

impl Failures {
    /// Counts a failure. `error` is `None` if the component works without what it has failed to read.
    pub(crate) fn add(&self, error: Option<String>) {
        let mut state = self.0.lock();
        state.count += 1;
        if let Some(error) = error {
            state.last = Some((now(), error));
        }
    }

    /// Notes that the API server has answered the watch of EndpointSlices with an error.
    pub(crate) fn add_refusal(&self) {
        self.0.lock().has_refusal = true;
    }

    /// Whether it has done so since the last call.
    pub(crate) fn take_refusal(&self) -> bool {
        std::mem::take(&mut self.0.lock().has_refusal)
    }

    pub(crate) fn count(&self) -> u64 {
        self.0.lock().count
    }

    /// The last error, if it is recent.
    pub(crate) fn current(&self) -> Option<String> {
        let state = self.0.lock();
        let (at, error) = state.last.as_ref()?;
        (now() < *at + CURRENT_FOR).then(|| error.clone())
    }
}

#[expect(clippy::disallowed_methods, reason = "I/O code reads the clock")]
fn now() -> Instant {
    Instant::now()
}
