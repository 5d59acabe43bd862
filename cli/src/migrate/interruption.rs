//! Ctrl-C and a closed terminal, which must not leave layer 2 paused.

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Mutex;

use crate::output::{Failure, remark};

/// Does some work until a signal ends it. The signal waits while the work holds `pause`.
pub(super) async fn outside_of(
    pause: &Mutex<()>,
    work: impl Future<Output = Result<(), Failure>>,
) -> Result<(), Failure> {
    let listen = |kind| signal(kind).map_err(|error| Failure::Failed(format!("cannot handle signals: {error}")));
    let mut interrupt = listen(SignalKind::interrupt())?;
    // Without a terminal, the work goes on to its end.
    let _hangup = listen(SignalKind::hangup())?;
    let mut terminate = listen(SignalKind::terminate())?;
    let interruption = async {
        tokio::select! {
            biased;
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
        if pause.try_lock().is_err() {
            remark(format_args!("Stopping as soon as layer 2 is announced again ..."));
        }
        drop(pause.lock().await);
    };

    tokio::select! {
        biased;
        result = work => result,
        () = interruption => Err(Failure::Failed("interrupted; repeat the command to go on".to_owned())),
    }
}
