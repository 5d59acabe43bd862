//! Keeps the veth pair by which dry runs and repeated packets enter the node, for as long as either needs it.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ferrolb_fib::driver::{create_veth_pair, has_veth_settings, remove_veth_pair};
use ferrolb_fib::links::Links;
use ferrolb_netfilter::driver::can_rewrite;
use tokio::sync::watch;

use super::args::SpeakerArgs;
use super::clock::{now, sleep_until};
use super::data_plane::{DataPlaneState, permits_rules};
use super::host::has_net_admin;
use super::rings::failed;
use super::ticker::Ticker;
use crate::network::Obstacle;
use crate::plan::{CheckMode, DEFAULT_INSTANCE};

/// Least time between two repairs, and the pause after one that has failed.
const PAUSE: Duration = Duration::from_millis(100);
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// The pair.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct VethPair {
    pub(super) output: String,
    /// Index of `output`.
    pub(super) index: u32,
    pub(super) input: String,
    /// Number of repairs. Each may have removed the routes.
    repairs: u64,
}

/// The pair, and whether kube-proxy's rules see its packets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct VethState {
    pub(super) pair: Result<VethPair, Obstacle>,
    pub(super) data_plane: Result<(), Obstacle>,
}

/// The state of the task.
pub(super) struct VethKeeper {
    gossip: SocketAddr,
    data_plane: DataPlaneState,
    /// Whether Services need the pair, and whether something does on any data plane.
    is_for_services: bool,
    is_for_host: bool,
    pub(super) state: watch::Sender<VethState>,
}

impl VethState {
    /// The pair, if it suits the packets of Services.
    pub(super) fn for_services(&self) -> Result<VethPair, Obstacle> {
        permits_rules(&self.data_plane).and(self.pair.clone())
    }
}

impl VethKeeper {
    pub(super) fn new(args: &SpeakerArgs, gossip: SocketAddr, data_plane: DataPlaneState) -> Self {
        let options = args.options();
        let has_checks = options.checks != CheckMode::Off;
        let is_control_plane = options.control_plane.is_some();
        Self {
            gossip,
            data_plane,
            is_for_services: !is_control_plane && (has_checks || !options.avoid_endpoints.is_none()),
            is_for_host: has_checks && (is_control_plane || args.cni_conf_dir.is_some()),
            state: watch::Sender::new(VethState { pair: Err(Obstacle::Starting), data_plane: Ok(()) }),
        }
    }

    /// Runs until all receivers are gone, and removes the pair. Their rules go before the device that they send to.
    pub(super) async fn run(self, links: watch::Receiver<Arc<Links>>, checks: Ticker) {
        tokio::select! {
        () = self.keep(links, checks), if self.is_for_services || self.is_for_host => {}
        () = self.state.closed() => {}
        }
        remove_veth_pair(&self.names().0).ok();
    }

    async fn keep(&self, mut changes: watch::Receiver<Arc<Links>>, checks: Ticker) {
        changes.wait_for(|links| !links.is_empty()).await.ok();
        self.data_plane.clone().wait_for(|found| *found != Err(Obstacle::Starting)).await.ok();
        loop {
            let links = Arc::clone(&changes.borrow_and_update());
            let data_plane = self.data_plane.borrow().clone();
            let pair = match permits_rules(&data_plane) {
                _ if !has_net_admin() => Err(Obstacle::NoCapability),
                Err(obstacle) if !self.is_for_host => Err(obstacle),
                Ok(()) | Err(_) => self.open(&links),
            };

            let state = VethState { pair, data_plane };
            self.state.send_if_modified(|before| std::mem::replace(before, state.clone()) != state);

            if matches!(state.pair, Err(Obstacle::Failed(..))) {
                tokio::time::sleep(RETRY_AFTER).await;
            }
            let earliest = now() + PAUSE;
            tokio::select! {
                _ = changes.changed() => sleep_until(Some(earliest)).await,
                () = checks.tick() => {}
            }
        }
    }

    fn open(&self, links: &Links) -> Result<VethPair, Obstacle> {
        let repairs = match &self.state.borrow().pair {
            Ok(pair) if is_intact(pair, links) => return Ok(pair.clone()),
            Ok(pair) => pair.repairs + 1,
            Err(obstacle) if *obstacle == Obstacle::NoRewriting || !can_rewrite() => return Err(Obstacle::NoRewriting),
            Err(_) => 0,
        };

        let (output, input) = self.names();
        let index = create_veth_pair(&output, &input, has_ipv4(links)).map_err(failed("create its veth pair"))?;
        Ok(VethPair { output, index, input, repairs })
    }

    /// The names of the ends, of at most 15 characters.
    fn names(&self) -> (String, String) {
        match self.gossip.port() {
            DEFAULT_INSTANCE => ("ferrolb-out".to_owned(), "ferrolb-in".to_owned()),
            port => (format!("ferrolb-o{port}"), format!("ferrolb-in{port}")),
        }
    }
}

/// Whether no other program has deleted a device, taken it down, or changed its addresses or settings.
fn is_intact(pair: &VethPair, links: &Links) -> bool {
    let (Some(input), Some(output)) = (links.by_name(&pair.input), links.get(pair.index)) else { return false };
    let has_address = input.addresses.iter().any(|address| address.addr().is_ipv4());
    (has_address || !has_ipv4(links))
        && input.up
        && output.up
        && !output.arp
        && input.mac == output.mac
        && has_veth_settings(&input.name)
}

fn has_ipv4(links: &Links) -> bool {
    let mut addresses = links.iter().flat_map(|link| &link.addresses);
    addresses.any(|address| address.addr().is_ipv4() && !address.addr().is_loopback())
}
