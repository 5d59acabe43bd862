//! Log messages of the BFD thread, written by a thread of their own: a log that blocks (a pipe without a reader) must not stop
//! the thread that keeps the sessions up.

use std::io;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::thread;

/// Capacity of the queue. When it is full, new messages are dropped and counted.
const CAPACITY: usize = 1024;

/// Queue of the thread that writes log messages.
#[derive(Debug)]
pub(super) struct Log {
    messages: SyncSender<Box<dyn FnOnce() + Send>>,
    /// Messages that were dropped.
    pub(super) lost: u64,
}

impl Log {
    /// Starts the thread. It ends with the queue, once all messages are written.
    pub(super) fn start() -> io::Result<Self> {
        let (messages, waiting) = sync_channel::<Box<dyn FnOnce() + Send>>(CAPACITY);
        thread::Builder::new()
            .name("bfd-log".to_owned())
            .spawn(move || waiting.into_iter().for_each(|write| write()))?;
        Ok(Self { messages, lost: 0 })
    }

    /// Queues `write`, which logs a message, for the log thread.
    pub(super) fn log(&mut self, write: impl FnOnce() + Send + 'static) {
        self.lost += u64::from(self.messages.try_send(Box::new(write)).is_err());
    }
}
