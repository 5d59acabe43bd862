//! The probe: how long is an address out of reach, as seen by new connections?
//!
//! It opens a TCP connection every few milliseconds, each with its own socket, source port and deadline, so that a lost
//! one delays no other. A success is the completed handshake. The figure is the **gap**: the longest time between two
//! successive successes. A run that ends in an outage counts the time up to its end.
//!
//! Beside them it keeps **long-lived connections**, one to each address of a Service, with a byte every 10 ms. The
//! owner of an address translates its packets to a backend (conntrack), and no other node knows that translation: a
//! connection whose address moves is reset, as it is in any cluster. The node that owned the address, and that of the
//! backend, are pinged meanwhile: where one of them did not answer, no design could have saved the connection.

mod connections;
pub(crate) mod leftovers;
mod nodes;
pub(crate) mod ports;
mod run;
mod sockets;
pub(crate) mod tally;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use ferrolb_config::duration;
use serde::{Deserialize, Serialize};

pub use self::nodes::NodeAddress;
use self::ports::MOST_PER_RUN;
pub(crate) use self::run::run;
use crate::report::Connections;

/// Options of a probe.
#[derive(Debug, Clone, PartialEq, Eq, clap::Args)]
pub struct ProbeOptions {
    /// Address and port to connect to.
    pub target: SocketAddr,
    /// Duration of the run. `duration / every` is at most 60,000: no source port is used twice.
    #[arg(long = "for", value_name = "DURATION", default_value = "5s", value_parser = duration::parse)]
    pub duration: Duration,
    /// Time between two connections.
    #[arg(long, value_name = "DURATION", default_value = "2ms", value_parser = duration::parse)]
    pub every: Duration,
    /// Deadline of each connection.
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = duration::parse)]
    pub timeout: Duration,
    /// Ask each backend for its name.
    #[arg(long)]
    pub answers: bool,
    /// Send a request of this size. A connection then succeeds only with the answer.
    #[arg(long, value_name = "BYTES", value_parser = clap::value_parser!(u16).range(32..=16_000))]
    pub request_bytes: Option<u16>,
    /// Keep a long-lived connection to this address and port; may be repeated. Default: to each address of a Service.
    #[arg(long, value_name = "TARGET")]
    pub keep: Vec<SocketAddr>,
    /// The nodes that may own addresses and have backends; default: those of the lab.
    #[arg(long = "node", hide = true)]
    pub nodes: Vec<NodeAddress>,
}

/// Result of a probe.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ProbeReport {
    /// Address and port of the connections.
    pub target: SocketAddr,
    /// Time for which connections were opened.
    #[serde(rename = "ran_for_ms", with = "millis")]
    pub ran_for: Duration,
    /// Connections tried.
    pub attempts: u64,
    /// Handshakes completed.
    pub successes: u64,
    /// Connections that failed.
    pub failures: u64,
    /// The failures by their kind: `timeout`, `connection refused`, ...
    pub failures_by_kind: BTreeMap<String, u64>,
    /// The period from the start of the first failed connection to that of the last; others may have succeeded in between.
    pub failing: Option<Gap>,
    /// The longest period in which failed connections began at most 250 ms apart. With ECMP, that is how long one next hop was
    /// dead, while the others went on answering.
    #[serde(default)]
    pub outage: Option<Gap>,
    /// The total length of all such periods.
    #[serde(default, rename = "outages_ms", with = "millis")]
    pub outages: Duration,
    /// The longest time without a success; none when there was no success at all.
    pub gap: Option<Gap>,
    /// Time of the first complete handshake, from the start of the run.
    #[serde(rename = "first_success_ms", with = "optional_millis")]
    pub first_success: Option<Duration>,
    /// Time of the last complete handshake, from the start of the run.
    #[serde(rename = "last_success_ms", with = "optional_millis")]
    pub last_success: Option<Duration>,
    /// The longest time between the starts of two attempts, in which the probe itself stalled. A gap that is not much longer
    /// was caused by the machine.
    #[serde(rename = "longest_pause_ms", with = "millis")]
    pub longest_pause: Duration,
    /// Number of answers of each backend, if requested by [`ProbeOptions::answers`].
    pub backends: BTreeMap<String, u64>,
    /// Number of long-lived connections that were kept. One that was reset is opened anew, and counts once.
    #[serde(default)]
    pub kept: u64,
    /// Resets of long-lived connections, in their order.
    #[serde(default)]
    pub resets: Vec<Reset>,
}

/// The end of a long-lived connection: it was reset, or got no answer for 5 s.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reset {
    /// Address and port of the connection.
    pub target: SocketAddr,
    /// Time of the reset, from the start of the run.
    #[serde(rename = "at_ms", with = "millis")]
    pub at: Duration,
    /// The node that owned the address when the connection was opened; none where routers lead to it.
    pub owner: Option<String>,
    /// The node of the backend.
    pub backend: String,
    /// Whether the owner or the backend's node had died or lost its network, so that no design could have saved the connection.
    pub unavoidable: bool,
}

/// A period within a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gap {
    /// Duration.
    #[serde(rename = "duration_ms", with = "millis")]
    pub duration: Duration,
    /// Start of the period, measured from the start of the run.
    #[serde(rename = "from_ms", with = "millis")]
    pub from: Duration,
    /// End of the period, measured from the start of the run; at the latest the end of the run.
    #[serde(rename = "to_ms", with = "millis")]
    pub to: Duration,
}

/// Progress of a run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// Since the start of the run.
    #[serde(rename = "at_ms", with = "millis")]
    pub at: Duration,
    /// Connections tried so far.
    pub attempts: u64,
    /// Handshakes completed so far.
    pub successes: u64,
    /// Connections that failed so far.
    pub failures: u64,
    /// Time since the last success, or since the start.
    #[serde(rename = "silent_ms", with = "millis")]
    pub silent: Duration,
    /// The longest gap so far.
    #[serde(rename = "longest_gap_ms", with = "millis")]
    pub longest_gap: Duration,
    /// Long-lived connections that are open.
    #[serde(default)]
    pub open: u64,
    /// Resets of long-lived connections so far.
    #[serde(default)]
    pub resets: u64,
}

/// A line of `lab probe --output json`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ProbeLine {
    /// The first handshake is complete.
    Running {
        /// Since the start of the run.
        #[serde(rename = "at_ms", with = "millis")]
        at: Duration,
    },
    /// Progress of the run (`--progress`).
    Progress(Progress),
    /// The result; the last line.
    Report(Box<ProbeReport>),
}

impl ProbeOptions {
    /// A probe of `target` with the defaults.
    pub fn new(target: impl Into<SocketAddr>) -> Self {
        Self {
            target: target.into(),
            duration: Duration::from_secs(5),
            every: Duration::from_millis(2),
            timeout: Duration::from_secs(1),
            answers: false,
            request_bytes: None,
            keep: Vec::new(),
            nodes: Vec::new(),
        }
    }

    /// The command line of the hidden verb `probe-here`, which runs in the switch and probes from the client.
    pub(crate) fn command(&self, lab: &Path) -> Vec<String> {
        let mut words = vec![lab.display().to_string(), "probe-here".to_owned(), self.target.to_string()];
        for (flag, duration) in [("for", self.duration), ("every", self.every), ("timeout", self.timeout)] {
            words.push(format!("--{flag}={}us", duration.as_micros()));
        }
        words.extend(self.answers.then(|| "--answers".to_owned()));
        words.extend(self.request_bytes.map(|bytes| format!("--request-bytes={bytes}")));
        words.extend(self.keep.iter().map(|target| format!("--keep={target}")));
        words.extend(self.nodes.iter().map(|node| format!("--node={node}")));
        words
    }

    /// The source ports that a run needs at most.
    pub(crate) fn ports(&self) -> u32 {
        let every = self.every.max(Duration::from_micros(1));
        let new = u32::try_from(self.duration.as_micros() / every.as_micros()).unwrap_or(u32::MAX).saturating_add(1);
        // Each long-lived connection is reopened at most once a second.
        let kept = u64::try_from(self.keep.len()).unwrap_or(u64::MAX);
        let kept = kept.saturating_mul(self.duration.as_secs().saturating_add(2));
        let all = u32::try_from(kept).unwrap_or(u32::MAX).saturating_add(new);
        new.max(all.min(MOST_PER_RUN))
    }
}

impl ProbeReport {
    /// The number of lost connections, with how and when they failed.
    pub(crate) fn losses(&self) -> String {
        let count = format!("{} of {} connections lost", self.failures, self.attempts);
        let Some(Gap { from, to, .. }) = self.failing else { return count };
        let kinds: Vec<String> = self.failures_by_kind.iter().map(|(kind, count)| format!("{kind}: {count}")).collect();
        let [first, last, pause] = [from, to, self.longest_pause].map(|time| time.as_millis());
        format!(
            "{count}; {}; from {first} to {last} ms of the probe, whose longest stall was {pause} ms",
            kinds.join(", ")
        )
    }

    /// The gap's length; the whole run when nothing ever succeeded.
    pub fn longest_gap(&self) -> Duration {
        self.gap.map_or(self.ran_for, |gap| gap.duration)
    }

    /// The time from the first failed connection to the last.
    pub fn failing_for(&self) -> Duration {
        self.failing.map_or_default(|failing| failing.duration)
    }

    /// The figures of the long-lived connections.
    pub fn connections(&self) -> Connections {
        let count = |resets: usize| u64::try_from(resets).unwrap_or(u64::MAX);
        let unavoidable = self.resets.iter().filter(|reset| reset.unavoidable).count();
        Connections { kept: self.kept, reset: count(self.resets.len()), unavoidable: count(unavoidable) }
    }
}

/// Durations as a number of milliseconds.
mod millis {
    use std::time::Duration;

    use serde::{Deserialize as _, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_f64(duration.as_secs_f64() * 1000.0)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
        let millis = f64::deserialize(deserializer)?;
        Duration::try_from_secs_f64(millis / 1000.0).map_err(serde::de::Error::custom)
    }
}

/// Optional durations as a number of milliseconds.
mod optional_millis {
    use std::time::Duration;

    use serde::{Deserialize as _, Deserializer, Serializer};

    #[expect(clippy::ref_option, reason = "the signature is serde's")]
    pub(super) fn serialize<S: Serializer>(duration: &Option<Duration>, serializer: S) -> Result<S::Ok, S::Error> {
        match duration {
            Some(duration) => super::millis::serialize(duration, serializer),
            None => serializer.serialize_none(),
        }
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Duration>, D::Error> {
        let millis = Option::<f64>::deserialize(deserializer)?;
        let duration = millis.map(|millis| Duration::try_from_secs_f64(millis / 1000.0)).transpose();
        duration.map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_needs_a_port_for_every_attempt() {
        let options = ProbeOptions::new(([10, 10, 52, 0], 80));
        assert_eq!(options.ports(), 2501);
        let endless = ProbeOptions { duration: Duration::MAX, every: Duration::ZERO, ..options };
        assert_eq!(endless.ports(), u32::MAX);
        let keep = vec![([10, 10, 52, 0], 80).into(); 10];
        let kept = ProbeOptions { keep, ..ProbeOptions::new(([10, 10, 52, 0], 80)) };
        assert_eq!(kept.ports(), 2571);
        let long = ProbeOptions { duration: Duration::from_secs(119), ..kept };
        assert_eq!(long.ports(), MOST_PER_RUN, "a run that could be without them can be with them");
    }

    #[test]
    fn lines_survive_json_with_times_in_milliseconds() {
        let progress = Progress {
            at: Duration::from_micros(1_500),
            attempts: 3,
            successes: 2,
            failures: 0,
            silent: Duration::from_millis(1),
            longest_gap: Duration::from_millis(2),
            open: 1,
            resets: 0,
        };
        let text = serde_json::to_string(&ProbeLine::Progress(progress.clone())).unwrap();
        assert!(text.contains("\"at_ms\":1.5"), "{text}");
        assert_eq!(serde_json::from_str::<ProbeLine>(&text).unwrap(), ProbeLine::Progress(progress));
    }
}
