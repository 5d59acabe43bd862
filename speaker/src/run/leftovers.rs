//! Finds what an earlier speaker has left on the node, and no values mention. It stays, but would be missing after a reboot.

use std::collections::BTreeSet;
use std::io;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

use ferrolb_fib::driver::{has_return_routes, read_fib};
use ferrolb_fib::plan::{KernelPlan, Owner};
use ferrolb_fib::routes::PROTOCOL;
use ferrolb_netfilter::driver::Nftables;
use ferrolb_netfilter::masquerade;
use ferrolb_netfilter::table::Family;
use tokio::sync::watch;
use tokio_util::task::TaskTracker;

use super::SpeakerArgs;
use super::host::has_net_admin;
use crate::admin::{Fault, FaultCode};

/// Interval in which the kernel is read again while it has leftovers.
const INTERVAL: Duration = Duration::from_secs(5);

/// A feature whose state in the kernel outlives a speaker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Feature {
    Routes,
    PodNetwork,
    ReturnPath,
}

/// A handle of the task that looks for leftovers.
pub(super) struct Leftovers {
    maintained: watch::Sender<BTreeSet<Feature>>,
    found: watch::Receiver<Vec<Feature>>,
}

impl Feature {
    const ALL: [Self; 3] = [Self::Routes, Self::PodNetwork, Self::ReturnPath];

    /// The path of the feature in the Helm values.
    const fn key(self) -> &'static str {
        match self {
            Self::Routes => "routeDistribution",
            Self::PodNetwork => "routeDistribution.podNetwork",
            Self::ReturnPath => "returnPath",
        }
    }

    /// The socket that a speaker binds while it maintains the feature. Several installations may share a node.
    fn socket(self) -> io::Result<SocketAddr> {
        SocketAddr::from_abstract_name(format!("ferrolb/maintained/{}", self.key()))
    }

    /// Whether any speaker on this node maintains the feature.
    pub(super) fn is_maintained(self) -> bool {
        self.socket().and_then(|address| UnixDatagram::unbound()?.connect_addr(&address)).is_ok()
    }

    fn is_in_plan(self, plan: &KernelPlan) -> bool {
        match self {
            Self::Routes => matches!(plan.owner, Owner::Ferrolb | Owner::Bird),
            Self::PodNetwork => plan.pod_network.is_some(),
            Self::ReturnPath => plan.return_path.as_ref().is_some_and(|path| !path.gateways.is_empty()),
        }
    }

    fn is_in_kernel(self) -> io::Result<bool> {
        match self {
            Self::Routes => Ok(read_fib(PROTOCOL)?.iter().next().is_some()),
            // The chart mounts the folder of the CNI file only with the value.
            Self::PodNetwork => {
                let tables = Nftables::open(masquerade::TABLE)?;
                Ok(Family::ALL.into_iter().any(|family| tables.exists(family).unwrap_or_default()))
            }
            Self::ReturnPath => has_return_routes(),
        }
    }
}

impl Leftovers {
    /// Starts the task, which ends with its handle.
    pub(super) fn follow(tasks: &TaskTracker) -> Self {
        let (maintained, maintained_rx) = watch::channel(BTreeSet::new());
        let (found_tx, found) = watch::channel(Vec::new());
        tasks.spawn(run(maintained_rx, found_tx));
        Self { maintained, found }
    }

    pub(super) fn set(&self, plan: &KernelPlan) {
        let features = Feature::ALL.into_iter().filter(|feature| feature.is_in_plan(plan)).collect();
        self.maintained.send_if_modified(|before| std::mem::replace(before, features) != *before);
    }

    /// A fault for each leftover that this plan neither maintains nor removes.
    pub(super) fn faults(&self, args: &SpeakerArgs, plan: &KernelPlan) -> Vec<Fault> {
        let mut faults = Vec::new();
        for feature in self.found.borrow().iter() {
            let (what, is_handled) = match feature {
                Feature::Routes => ("routes to pods", plan.owner != Owner::Unknown || args.compat.is_some()),
                Feature::PodNetwork => {
                    ("CNI file and masquerading rules", plan.pod_network_disabled && args.cni_conf_dir.is_some())
                }
                Feature::ReturnPath => ("rules for replies", plan.return_path.is_some()),
            };
            if feature.is_in_plan(plan) || is_handled && has_net_admin() {
                continue;
            }

            let message = format!(
                "its {what} are left in place, but no speaker updates them or restores them after a reboot; restore the values of \
                 {} with enabled: true, and to remove them set enabled: false afterwards",
                feature.key()
            );
            faults.push(Fault::new(FaultCode::NotMaintained, "Node", &args.node_name, message));
        }
        faults
    }
}

async fn run(mut maintained: watch::Receiver<BTreeSet<Feature>>, found: watch::Sender<Vec<Feature>>) {
    loop {
        let own = maintained.borrow_and_update().clone();
        let _sockets: Vec<_> = own.iter().map(|feature| UnixDatagram::bind_addr(&feature.socket()?)).collect();

        let is_left = |feature: &Feature| !feature.is_maintained() && feature.is_in_kernel().unwrap_or_default();
        let find = move || Feature::ALL.into_iter().filter(is_left).collect();
        let left: Vec<Feature> = tokio::task::spawn_blocking(find).await.unwrap_or_default();
        let has_any = !left.is_empty();
        found.send_replace(left);

        tokio::select! {
            changed = maintained.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(INTERVAL), if has_any => {}
        }
    }
}
