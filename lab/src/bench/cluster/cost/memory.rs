//! The kernel memory that a speaker's tables hold.

use std::io;
use std::time::Duration;

use nix::sys::signal::Signal;
use procfs::{Current as _, Meminfo};

use super::kernel::delete_tables;
use super::speakers::Speaker;
use crate::clock;
use crate::error::{Error, system};
use crate::lab::Lab;

/// Readings of the machine's memory, of which the lowest counts, and the time between two. Programs that start make peaks.
const READINGS: usize = 20;
const READING_INTERVAL: Duration = Duration::from_millis(100);

/// The bytes that the kernel frees for each node when its speaker's tables are deleted. The speakers pause meanwhile.
pub(in crate::bench::cluster) fn memory_of_tables(lab: &Lab) -> Result<u64, Error> {
    let speakers = Speaker::all(lab)?;
    for speaker in &speakers {
        speaker.signal(Signal::SIGSTOP)?;
    }

    let with = kernel_memory()?;
    for speaker in &speakers {
        delete_tables(lab, &speaker.node)?;
    }
    let without = kernel_memory()?;

    for speaker in &speakers {
        speaker.signal(Signal::SIGCONT)?;
    }
    Ok(with.saturating_sub(without) / speakers.len().max(1) as u64)
}

/// The bytes of the machine's slabs that cannot be reclaimed, and of `vmalloc`.
fn kernel_memory() -> Result<u64, Error> {
    let mut lowest = u64::MAX;
    for _ in 0..READINGS {
        clock::pause(READING_INTERVAL);
        let memory = Meminfo::current().map_err(io::Error::other).map_err(system("read the machine's memory"))?;
        lowest = lowest.min(memory.s_unreclaim.unwrap_or(0) + memory.vmalloc_used);
    }
    Ok(lowest)
}
