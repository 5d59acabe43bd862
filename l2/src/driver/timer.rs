//! Timer with microsecond resolution: tokio's timer rounds up to whole milliseconds, and the first announcement of an
//! address waits for just one.

use std::future;
use std::io;
use std::os::fd::{AsFd as _, OwnedFd};
use std::time::Duration;

use nix::sys::timerfd::{ClockId, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

use super::sys;

/// A timer of the kernel (`timerfd_create(2)`).
#[derive(Debug)]
pub(super) struct Timer {
    timer: TimerFd,
    /// A second descriptor of the timer, by which the event loop wakes the task.
    ready: AsyncFd<OwnedFd>,
}

impl Timer {
    /// An unset timer of the event loop in whose context this is called.
    pub(super) fn new() -> io::Result<Self> {
        let timer = TimerFd::new(ClockId::CLOCK_MONOTONIC, TimerFlags::TFD_NONBLOCK | TimerFlags::TFD_CLOEXEC)?;
        let ready = sys::register(timer.as_fd().try_clone_to_owned()?, Interest::READABLE)?;
        Ok(Self { timer, ready })
    }

    /// Waits for `delay`, or for ever. Cancel-safe.
    pub(super) async fn sleep(&self, delay: Option<Duration>) {
        let set = match delay {
            // Zero would unset the timer.
            Some(delay) => {
                let delay = Expiration::OneShot(delay.max(Duration::from_nanos(1)).into());
                self.timer.set(delay, TimerSetTimeFlags::empty())
            }
            None => self.timer.unset(),
        };
        if let Err(error) = set {
            // Every delay is valid.
            tracing::error!(error = &error as &dyn std::error::Error, "cannot set the timer of the layer 2 announcer");
        }
        loop {
            let Ok(mut guard) = self.ready.readable().await else { return future::pending().await };
            // An earlier setting may have left the timer readable. Then reading would block, and the wait goes on.
            if guard.try_io(|_| Ok(self.timer.wait()?)).is_ok() {
                // The next wait has to pass through the event loop, which alone notices received frames.
                guard.clear_ready();
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixDatagram;
    use std::time::Instant;

    use super::*;

    #[test]
    fn deadlines_that_are_always_due_hide_no_received_frame() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().expect("an event loop");
        runtime.block_on(async {
            let timer = Timer::new().expect("a timer");
            let (sender, receiver) = UnixDatagram::pair().expect("sockets");
            let receiver = sys::register(receiver, Interest::READABLE).expect("registered");

            for _ in 0..100 {
                sender.send(b"frame").expect("sent");
                timer.sleep(Some(Duration::ZERO)).await;
                receiver.try_io(Interest::READABLE, |socket| socket.recv(&mut [])).expect("known to be readable");
                receiver.readable().await.expect("still marked").clear_ready();
            }
        });
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the clock is what is tested")]
    fn timer_waits_no_shorter_than_set_and_forgets_its_earlier_setting() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().expect("an event loop");
        runtime.block_on(async {
            let timer = Timer::new().expect("a timer");
            for delay in [Duration::ZERO, Duration::from_micros(300), Duration::from_millis(20)] {
                let start = Instant::now();
                tokio::select! {
                    biased;
                    () = timer.sleep(Some(Duration::from_secs(3600))) => panic!("an hour has not passed"),
                    () = future::ready(()) => {}
                }
                timer.sleep(Some(delay)).await;
                assert!(start.elapsed() >= delay);
            }
            tokio::select! {
                biased;
                () = timer.sleep(None) => panic!("it was not set"),
                () = future::ready(()) => {}
            }
        });
    }
}
