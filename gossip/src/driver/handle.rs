//! Handle of a running driver.

use std::io::Write;
use std::net::{Shutdown, SocketAddr};
use std::os::unix::net::UnixStream;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;

use tokio::sync::{mpsc, watch};

use super::{Error, NotRunning};
use crate::counters::Counters;
use crate::machine::Input;
use crate::view::View;

/// Handle of a running driver. Dropping it stops the thread without leaving the cluster, as a crash would.
#[derive(Debug)]
pub struct Handle {
    /// The latest view. Closed when the thread has ended.
    pub view: watch::Receiver<Arc<View>>,
    /// Iteration count of the thread's loop. Rises every second unless the thread hangs; dropped when the thread ends.
    pub turns: Weak<AtomicU64>,
    pub(super) counters: watch::Receiver<Counters>,
    pub(super) commands: Arc<CommandSender>,
    pub(super) thread: JoinHandle<()>,
    pub(super) advertise: SocketAddr,
}

/// Sender of commands to the thread, which ends after the last command when the sender is dropped.
#[derive(Debug)]
pub(super) struct CommandSender {
    pub(super) queue: mpsc::Sender<Input<'static>>,
    /// Non-blocking stream that wakes the thread with a byte, and stops it with its end.
    pub(super) stream: UnixStream,
}

// === impl Handle ===

impl Handle {
    /// Sends an input to the state machine. Waits while the queue of 64 inputs is full. After [`Input::Leave`] the view
    /// follows the claims of successors for another second, then the thread ends by itself;
    /// [`shutdown`](Self::shutdown) ends it earlier.
    ///
    /// # Errors
    /// When the thread has ended.
    pub async fn send(&self, input: Input<'static>) -> Result<(), NotRunning> {
        self.commands.send(input).await
    }

    /// Returns a function that releases all addresses of this node without blocking. Any thread can call it when the
    /// task that holds this handle hangs.
    pub fn releaser(&self) -> impl Fn() + Send + 'static {
        let (view, commands) = (self.view.clone(), Arc::downgrade(&self.commands));
        move || {
            let view = Arc::clone(&view.borrow());
            let vips = view.claims.keys().copied().filter(|vip| view.owner(*vip) == Some(&view.me.name)).collect();
            if let Some(commands) = commands.upgrade() {
                commands.try_send(Input::Release(vips));
            }
        }
    }

    /// Counters since the start.
    pub fn counters(&self) -> Counters {
        *self.counters.borrow()
    }

    /// Watches the counters, which change with every datagram.
    pub fn watch_counters(&self) -> watch::Receiver<Counters> {
        self.counters.clone()
    }

    /// Address that this node advertises to the others.
    pub const fn advertised(&self) -> SocketAddr {
        self.advertise
    }

    /// Waits until the thread has ended, for whatever reason.
    pub async fn stopped(&self) {
        self.commands.queue.closed().await;
    }

    /// Stops the thread and waits until it has ended. Does not [leave](Input::Leave) the cluster.
    ///
    /// # Errors
    /// When the thread panicked.
    pub async fn shutdown(self) -> Result<(), Error> {
        // Fails only if the thread has ended.
        self.commands.stream.shutdown(Shutdown::Write).ok();
        self.commands.queue.closed().await;
        // This blocks for the last instructions of the thread only: it has dropped its queue already.
        self.thread.join().map_err(|_panic| Error::Panicked)
    }
}

// === impl CommandSender ===

impl CommandSender {
    /// Sends a command, and waits while the queue is full.
    pub(super) async fn send(&self, input: Input<'static>) -> Result<(), NotRunning> {
        self.queue.send(input).await.map_err(|_closed| NotRunning)?;
        self.wake();
        Ok(())
    }

    /// Sends a command unless the queue is full or closed: then the thread hangs, or has ended.
    pub(super) fn try_send(&self, input: Input<'static>) {
        drop(self.queue.try_send(input));
        self.wake();
    }

    fn wake(&self) {
        // Fails only if the thread has ended, or has unread bytes that wake it anyway.
        (&self.stream).write_all(&[0]).ok();
    }
}
