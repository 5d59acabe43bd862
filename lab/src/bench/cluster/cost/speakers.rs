//! What the speakers of a lab use during some time.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use procfs::ProcResult;
use procfs::process::{Process, all_processes};

use super::kernel::generation;
use crate::clock;
use crate::error::{Error, system};
use crate::lab::Lab;
use crate::layout::INTERFACE;
use crate::usage::{self, Usage};

/// `PF_KTHREAD`.
const KERNEL_THREAD: u32 = 0x0020_0000;

/// A running speaker of either product.
pub(super) struct Speaker {
    pub(super) node: String,
    process: Process,
}

/// The averages of one speaker.
#[derive(Debug, Default)]
pub(super) struct Window {
    pub(super) speakers: u32,
    /// The share of a processor.
    pub(super) processor: f64,
    /// The same for the kernel's workers of the whole machine.
    pub(super) kernel_threads: f64,
    /// Bytes, at the end.
    pub(super) resident: u64,
    /// What the node sends in a second.
    pub(super) packets: f64,
    /// Transactions of nftables in a minute, of any program on the node.
    pub(super) transactions: f64,
}

/// The counters of all speakers at one moment.
#[derive(Default)]
struct Counters {
    threads: RunTimes,
    kernel_threads: RunTimes,
    packets: u64,
    transactions: u64,
}

/// The nanoseconds that each thread has run. The times in `/proc/PID/stat` are too coarse.
type RunTimes = BTreeMap<i32, u64>;

// === impl Speaker ===

impl Speaker {
    /// All speakers of a lab, in the order of their nodes.
    pub(super) fn all(lab: &Lab) -> Result<Vec<Self>, Error> {
        let mut speakers = Vec::new();
        for daemon in usage::daemons(lab.state()?.init_pid).into_iter().filter(|daemon| daemon.name == "speaker") {
            speakers.push(Self { node: daemon.node.unwrap_or_default(), process: daemon.process });
        }
        speakers.sort_by(|one, other| one.node.cmp(&other.node));
        Ok(speakers)
    }

    /// The network namespace of the node.
    pub(super) fn namespace(&self) -> Result<File, Error> {
        File::open(format!("/proc/{}/ns/net", self.process.pid)).map_err(system("open a node's network namespace"))
    }

    pub(super) fn signal(&self, signal: Signal) -> Result<(), Error> {
        kill(Pid::from_raw(self.process.pid), signal).map_err(system("signal a speaker"))
    }
}

// === impl Window ===

impl Window {
    pub(super) fn measure(lab: &Lab, time: Duration) -> Result<Self, Error> {
        let speakers = Speaker::all(lab)?;
        let before = Counters::read(&speakers)?;
        clock::pause(time);
        let after = Counters::read(&speakers)?;

        let mut resident = 0;
        for speaker in &speakers {
            resident += Usage::of_process(&speaker.process).map_err(unreadable)?.resident;
        }

        let count = u32::try_from(speakers.len()).unwrap_or(u32::MAX).max(1);
        let rate = |total: u64| f64::from(u32::try_from(total).unwrap_or(u32::MAX)) / (time * count).as_secs_f64();
        Ok(Self {
            speakers: count,
            processor: run_time(&before.threads, &after.threads).div_duration_f64(time * count),
            kernel_threads: run_time(&before.kernel_threads, &after.kernel_threads).div_duration_f64(time),
            resident: resident / u64::from(count),
            packets: rate(after.packets - before.packets),
            transactions: rate(after.transactions - before.transactions) * 60.0,
        })
    }
}

impl fmt::Display for Window {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { speakers, packets, transactions, .. } = self;
        let [processor, kernel] = [self.processor, self.kernel_threads].map(|share| share * 100.0);
        write!(f, "each of {speakers} speakers {processor:.3} %, {packets:.1} packets/s, ")?;
        write!(f, "{transactions:.1} transactions/min; all kernel threads {kernel:.3} %")
    }
}

// === impl Counters ===

impl Counters {
    fn read(speakers: &[Speaker]) -> Result<Self, Error> {
        let mut counters = Self::default();
        for speaker in speakers {
            add_threads(&speaker.process, &mut counters.threads).map_err(unreadable)?;
            let links = speaker.process.dev_status().map_err(unreadable)?;
            counters.packets += links.get(INTERFACE).map_or(0, |link| link.sent_packets);
            counters.transactions += u64::from(generation(&speaker.namespace()?)?);
        }

        let is_worker = |name: &str| ["kworker", "ksoftirqd", "rcu"].iter().any(|kind| name.starts_with(kind));
        for process in all_processes().map_err(unreadable)?.flatten() {
            if process.stat().is_ok_and(|stat| stat.flags & KERNEL_THREAD != 0 && is_worker(&stat.comm)) {
                // A worker may end at any time.
                add_threads(&process, &mut counters.kernel_threads).ok();
            }
        }
        Ok(counters)
    }
}

fn add_threads(process: &Process, times: &mut RunTimes) -> ProcResult<()> {
    for task in process.tasks()?.flatten() {
        times.extend(task.schedstat().map(|stat| (task.tid, stat.sum_exec_runtime)));
    }
    Ok(())
}

fn run_time(before: &RunTimes, after: &RunTimes) -> Duration {
    let each = after.iter().map(|(thread, time)| time.saturating_sub(before.get(thread).copied().unwrap_or(0)));
    Duration::from_nanos(each.sum())
}

fn unreadable(error: procfs::ProcError) -> Error {
    system("read the counters of a process")(std::io::Error::other(error))
}
