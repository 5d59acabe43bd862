//! The control groups of a cluster's pods, which are outside every namespace: made before, removed after.
//!
//! Their name contains the process ID of `lab cluster up`. A [`Cleanup`](crate::cleanup::Cleanup) removes them when that
//! process has ended, in whatever way. If the cleanup is killed too, the next start of a cluster of that name removes them, and
//! so does `lab cluster down`.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::cleanup::after_stdin;
use crate::error::{Error, system};

/// Prefix of the names of these groups; no other group is ever removed.
const PREFIX: &str = "ferrolb-cluster.";
/// Processors of a machine, for the weight of its pods.
const PROCESSORS: usize = 2;
/// Files of a group of cpuset (version 1) without which no process can enter it.
const CPUSET: [&str; 2] = ["cpuset.cpus", "cpuset.mems"];
/// The controllers of the root group, on a machine with cgroup v2 alone.
const UNIFIED_CONTROLLERS: &str = "/sys/fs/cgroup/cgroup.controllers";

/// A name for the groups of the cluster `name` that this process holds.
pub(crate) fn unique_name(name: &str) -> String {
    format!("{PREFIX}{name}.{}", std::process::id())
}

/// The control group of a node's pods.
pub(super) fn node_cgroup(cgroup: &str, node: &str) -> String {
    format!("/{cgroup}/{node}")
}

/// Makes the group in every hierarchy, and below it one for each node.
pub(crate) fn make(name: &str, nodes: &[&str]) -> Result<(), Error> {
    for root in hierarchies() {
        make_in(&root, name, nodes).map_err(system(format!("make the control group {name} in {}", root.display())))?;
    }
    Ok(())
}

fn make_in(root: &Path, name: &str, nodes: &[&str]) -> io::Result<()> {
    let group = root.join(name);
    fs::create_dir_all(&group)?;
    prepare(root, &group)?;
    weigh(&group, nodes.len())?;
    for node in nodes {
        make_below(&group, node)?;
    }
    Ok(())
}

/// Makes the group of a node that joins later, in every hierarchy.
pub(crate) fn add_node(name: &str, node: &str) -> Result<(), Error> {
    for root in hierarchies() {
        let failed = system(format!("make the control group of {node} in {}", root.display()));
        make_below(&root.join(name), node).map_err(failed)?;
    }
    Ok(())
}

fn make_below(group: &Path, node: &str) -> io::Result<()> {
    let below = group.join(node);
    fs::create_dir_all(&below)?;
    prepare(group, &below)
}

/// Gives the pods of all nodes the CPU weight that they would have on `nodes` separate machines. There, the pods weigh as much
/// per processor as all other processes together; here, those other processes exist only once.
fn weigh(group: &Path, nodes: usize) -> io::Result<()> {
    for (file, usual) in [("cpu.shares", 1024), ("cpu.weight", 100)] {
        let file = group.join(file);
        if file.exists() {
            fs::write(file, (usual * PROCESSORS * nodes).to_string())?;
        }
    }
    Ok(())
}

/// Prepares a group, so that others can be created in it.
fn prepare(parent: &Path, group: &Path) -> io::Result<()> {
    for file in CPUSET {
        if let Ok(value) = fs::read(parent.join(file))
            && group.join(file).exists()
        {
            fs::write(group.join(file), value)?;
        }
    }

    // Beside cgroup v1, kubelet does not use the hierarchy of cgroup v2.
    let Ok(controllers) = fs::read_to_string(UNIFIED_CONTROLLERS) else { return Ok(()) };
    // kubelet needs cpuset and hugetlb if the root has them (`Validate` in `pkg/kubelet/cm/cgroup_v2_manager_linux.go`), but
    // systemd passes on only the controllers that its units use.
    for folder in [parent, group] {
        for controller in controllers.split_whitespace() {
            // A controller that is in use elsewhere is refused; kubelet reports those that it lacks.
            fs::write(folder.join("cgroup.subtree_control"), format!("+{controller}")).ok();
        }
    }
    Ok(())
}

/// Removes the groups that killed pods have left below the group of a node: a machine that boots has no groups, and kubelet
/// spends seconds on each leftover.
pub(super) fn clear(group: &str) -> Result<(), Error> {
    let failed = || format!("clear the control group {group}");
    for root in hierarchies() {
        let folder = root.join(group.trim_start_matches('/'));
        for entry in fs::read_dir(&folder).into_iter().flatten().flatten().filter(|entry| entry.path().is_dir()) {
            remove_tree(&entry.path()).map_err(system(failed()))?;
        }
    }
    Ok(())
}

/// Removes the control groups of clusters called `name` whose `lab up` has ended; returns their number.
pub(crate) fn sweep(name: &str) -> usize {
    let prefix = format!("{PREFIX}{name}.");
    let left = found(|group| group.strip_prefix(&prefix).is_some_and(is_gone));
    // A group that cannot be removed is in use.
    left.iter().filter(|group| remove(group).is_ok()).count()
}

/// Whether a process has ended; false if `pid` is not a number.
fn is_gone(pid: &str) -> bool {
    pid.parse::<u32>().is_ok_and(|pid| !Path::new("/proc").join(pid.to_string()).exists())
}

/// The groups of all hierarchies whose names satisfy `filter`.
fn found(filter: impl Fn(&str) -> bool) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for root in hierarchies() {
        for entry in fs::read_dir(root).into_iter().flatten().flatten() {
            names.extend(entry.file_name().to_str().filter(|name| filter(name)).map(str::to_owned));
        }
    }
    names
}

/// Removes a group and all below it from every hierarchy.
fn remove(name: &str) -> io::Result<()> {
    hierarchies().iter().try_for_each(|root| remove_tree(&root.join(name)))
}

fn remove_tree(group: &Path) -> io::Result<()> {
    let entries = match fs::read_dir(group) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            remove_tree(&entry.path())?;
        }
    }
    match fs::remove_dir(group) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Mount points of control groups.
fn hierarchies() -> Vec<PathBuf> {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    mount_points(&mounts)
}

fn mount_points(mounts: &str) -> Vec<PathBuf> {
    let point = |line: &str| {
        let mut words = line.split_whitespace();
        let point = words.nth(1)?;
        matches!(words.next()?, "cgroup" | "cgroup2").then(|| PathBuf::from(point))
    };
    mounts.lines().filter_map(point).collect()
}

/// The hidden verb `remove-cgroups`: waits for the end of standard input, then removes the groups.
pub(crate) fn remove_after_stdin(name: &str) -> Result<u8, Error> {
    if !name.starts_with(PREFIX) || name.contains('/') {
        return Err(Error::Refused { reason: format!("{name} is no control group of ours") });
    }
    after_stdin(|| remove(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cleanup_removes_no_group_but_ours() {
        for wrong in ["", "kubepods", "ferrolb-cluster./..", "../ferrolb-cluster.x"] {
            assert!(remove_after_stdin(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn both_versions_of_control_groups_are_found_among_the_mounts() {
        let mounts = "proc /proc proc rw 0 0\ncgroup /sys/fs/cgroup/cpu cgroup rw,cpu 0 0\n\
                      cgroup2 /sys/fs/cgroup/unified cgroup2 rw 0 0\n";
        let expected: [PathBuf; 2] = ["/sys/fs/cgroup/cpu".into(), "/sys/fs/cgroup/unified".into()];
        assert_eq!(mount_points(mounts), expected);
    }

    #[test]
    fn the_groups_of_a_holder_that_lives_are_not_swept() {
        let own = unique_name("x");
        let pid = own.strip_prefix("ferrolb-cluster.x.").unwrap();
        assert!(!is_gone(pid));
        assert!(!is_gone("nobody"));
    }
}
