//! Pings between places of a [`Lab`](super::Lab).

use std::process::{Child, Stdio};

use super::Lab;
use crate::error::{Error, system};

/// A ping that goes on until [`finish`](Self::finish).
#[derive(Debug)]
pub struct Ping(Child);

/// Packet counts of a ping.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Packets {
    /// Number of echo requests sent.
    pub sent: u32,
    /// Number of echo requests without a reply.
    pub lost: u32,
}

// === impl Lab ===

impl Lab {
    /// Pings an address every 20 ms, for 20 minutes at most; `more` are other arguments of `ping`.
    ///
    /// # Errors
    /// As [`exec`](Self::exec).
    pub fn ping(&self, place: &str, address: &str, more: &[&str]) -> Result<Ping, Error> {
        self.ping_by(place, &[&["ping"], more].concat(), address)
    }

    /// Like [`ping`](Self::ping), with a command of one's own, such as `nsenter --net=FILE ping`.
    ///
    /// # Errors
    /// As [`exec`](Self::exec).
    pub fn ping_by(&self, place: &str, command: &[&str], address: &str) -> Result<Ping, Error> {
        // `lab exec` passes no signal on, so the end of the standard input ends the ping.
        let script = "\"$@\" & read end; kill -INT $!; wait $!";
        let line = [&["sh", "-c", script, "sh"], command, &["-q", "-i", "0.02", "-w", "1200", address]].concat();
        let child = self.command(place, &line)?.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        child.map(Ping).map_err(system(format!("ping {address} in {place}")))
    }
}

// === impl Ping ===

impl Ping {
    /// Ends the ping.
    ///
    /// # Errors
    /// When `ping` prints no summary.
    pub fn finish(mut self) -> Result<Packets, Error> {
        drop(self.0.stdin.take());
        let output = self.0.wait_with_output().map_err(system("wait for ping"))?;
        let output = String::from_utf8_lossy(&output.stdout).into_owned();
        let line = output.lines().find(|line| line.contains("packets transmitted")).unwrap_or_default();
        let mut words = line.split_whitespace();
        let mut number = |index: usize| words.nth(index)?.parse::<u32>().ok();
        match (number(0), number(2)) {
            (Some(sent), Some(received)) => Ok(Packets { sent, lost: sent.saturating_sub(received) }),
            _ => Err(Error::Command { command: "ping".to_owned(), message: output }),
        }
    }
}
