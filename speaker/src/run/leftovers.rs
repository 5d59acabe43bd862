//! Finds what an earlier speaker has left on the node, and no values mention. It stays, but would be missing after a reboot.

use std::collections::BTreeMap;
use std::io;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

use ferrolb_fib::driver::{NetlinkKernel, read_fib};
use ferrolb_fib::kernel::Kernel as _;
use ferrolb_fib::numbers::RETURN_PATH_TABLES;
use ferrolb_fib::return_path::ReturnPath;
use ferrolb_fib::routes::PROTOCOL;
use ferrolb_netfilter::driver::Nftables;
use ferrolb_netfilter::masquerade;
use tokio::sync::watch;
use tokio_util::task::TaskTracker;

use crate::faults::Feature;
use crate::plan::NodePlan;

/// Interval in which the kernel is read again while it has leftovers.
const INTERVAL: Duration = Duration::from_secs(5);

/// A handle of the task that looks for leftovers.
pub(super) struct Leftovers {
    /// The features of the plan, each with its socket unless another speaker has that.
    maintained: BTreeMap<Feature, Option<UnixDatagram>>,
    changes: watch::Sender<()>,
    pub(super) found: watch::Receiver<Vec<Feature>>,
}

impl Feature {
    const ALL: [Self; 3] = [Self::Routes, Self::PodNetwork, Self::ReturnPath];

    /// The socket that a speaker binds while it maintains the feature. Several installations may share a node.
    fn socket(self) -> io::Result<SocketAddr> {
        SocketAddr::from_abstract_name(format!("ferrolb/maintained/{}", self.key()))
    }

    /// Whether any speaker on this node maintains the feature.
    fn is_maintained(self) -> bool {
        self.socket().and_then(|address| UnixDatagram::unbound()?.connect_addr(&address)).is_ok()
    }

    fn is_in_kernel(self) -> io::Result<bool> {
        match self {
            Self::Routes => Ok(read_fib(PROTOCOL)?.iter().next().is_some()),
            // The chart mounts the folder of the CNI file only with the value.
            Self::PodNetwork => Ok(Nftables::default().exists(masquerade::TABLE)),
            Self::ReturnPath => {
                let rules = NetlinkKernel::default().dump_rules()?.unwrap_or_default();
                Ok(rules.iter().any(|rule| RETURN_PATH_TABLES.contains(&rule.table)))
            }
        }
    }
}

impl Leftovers {
    /// Starts the task, which ends with its handle.
    pub(super) fn follow(tasks: &TaskTracker) -> Self {
        let changes = watch::Sender::new(());
        let (found_tx, found) = watch::channel(Vec::new());
        tasks.spawn(run(changes.subscribe(), found_tx));
        Self { maintained: BTreeMap::new(), changes, found }
    }

    pub(super) fn set(&mut self, plan: &NodePlan) {
        for feature in Feature::ALL {
            if feature.is_in_plan(plan) == self.maintained.contains_key(&feature) {
                continue;
            }
            if self.maintained.remove(&feature).is_none() {
                self.maintained.insert(feature, feature.socket().and_then(|name| UnixDatagram::bind_addr(&name)).ok());
            }
            self.changes.send_replace(());
        }
    }

    pub(super) fn is_of_other_speaker(&self, feature: Feature) -> bool {
        !self.maintained.contains_key(&feature) && feature.is_maintained()
    }

    /// Whether the kernel's return path is left alone although this one is turned off: it is that of another installation.
    pub(super) fn spares(&self, path: Option<&ReturnPath>) -> bool {
        path.is_some_and(|path| path.gateways.is_empty()) && self.is_of_other_speaker(Feature::ReturnPath)
    }
}

async fn run(mut changes: watch::Receiver<()>, found: watch::Sender<Vec<Feature>>) {
    loop {
        let is_left = |feature: &Feature| !feature.is_maintained() && feature.is_in_kernel().unwrap_or_default();
        let find = move || Feature::ALL.into_iter().filter(is_left).collect();
        let left: Vec<Feature> = tokio::task::spawn_blocking(find).await.unwrap_or_default();
        let has_any = !left.is_empty();
        found.send_replace(left);

        tokio::select! {
            changed = changes.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(INTERVAL), if has_any => {}
        }
    }
}
