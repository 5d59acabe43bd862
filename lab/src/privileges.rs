//! The rights of an unprivileged host: those over its own network, and no others.

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use procfs::process::Process;
use rustix::thread::{CapabilitySet, CapabilitySets, remove_capability_from_bounding_set, set_capabilities};

use crate::error::{Error, system};

/// Leaves this process and its children read-only files, raw sockets and the settings of their network. The process must have one
/// thread.
pub(crate) fn drop_all_but_network() -> Result<(), Error> {
    unshare(CloneFlags::CLONE_NEWNS).map_err(system("make a mount namespace"))?;
    let mounts = Process::myself().and_then(|process| process.mountinfo());
    let mounts = mounts.map_err(|error| system("list the mounts")(std::io::Error::other(error)))?;

    let read_only = MsFlags::MS_REMOUNT | MsFlags::MS_BIND | MsFlags::MS_RDONLY;
    for entry in mounts {
        match mount(None::<&str>, &entry.mount_point, None::<&str>, read_only, None::<&str>) {
            // Another mount covers this one.
            Ok(()) | Err(nix::Error::ENOENT | nix::Error::EINVAL) => {}
            Err(error) => return Err(system(format!("make {} read-only", entry.mount_point.display()))(error)),
        }
    }

    // Root reads the programs, in whichever user's folder they were built.
    let kept = CapabilitySet::NET_RAW | CapabilitySet::NET_ADMIN | CapabilitySet::DAC_OVERRIDE;
    for (name, capability) in CapabilitySet::all().difference(kept).iter_names() {
        match remove_capability_from_bounding_set(capability) {
            // This kernel is older than the capability.
            Ok(()) | Err(rustix::io::Errno::INVAL) => {}
            Err(error) => return Err(system(format!("drop the capability {name}"))(error)),
        }
    }
    let sets = CapabilitySets { effective: kept, permitted: kept, inheritable: CapabilitySet::empty() };
    set_capabilities(None, sets).map_err(system("drop the capabilities"))
}
