//! Target of a chaos run: the lab, or another cluster in which faults can be injected and observed from outside.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use super::blame::Status;
use super::fault::Fault;
use super::model::Vantage;
use crate::defect::Defect;
use crate::error::Error;
use crate::lab::Flows;
use crate::probe::ProbeReport;

/// Nodes that announce addresses, with a client and a gateway beside them.
pub trait Target {
    /// The type of a running measurement.
    type Measurement: Measurement;

    /// The nodes, in a stable order.
    fn nodes(&self) -> Vec<String>;

    /// Whether the addresses are in a second network.
    fn has_second_network(&self) -> bool {
        false
    }

    /// Whether a node can be replaced by another.
    fn replaces_nodes(&self) -> bool {
        false
    }

    /// The defects that a node can have.
    fn defects(&self) -> Vec<Defect> {
        Vec::new()
    }

    /// The addresses that are announced in layer 2, once they are assigned.
    ///
    /// # Errors
    /// When they are not assigned in time.
    fn addresses(&self) -> Result<Vec<IpAddr>, Error>;

    /// Makes the endpoints of all services those of `nodes`; returns when traffic goes there and nowhere else.
    ///
    /// # Errors
    /// When the endpoints cannot be changed.
    fn serve_from(&self, nodes: &[String]) -> Result<(), Error>;

    /// Injects a fault; returns without waiting for its consequences.
    ///
    /// # Errors
    /// When the fault cannot be injected.
    fn inject(&self, fault: &Fault) -> Result<(), Error>;

    /// The hosts that answer ARP or NDP requests from `from`, for each address.
    ///
    /// # Errors
    /// When the requests cannot be sent.
    fn answerers(&self, from: Vantage, addresses: &[IpAddr]) -> Result<BTreeMap<IpAddr, BTreeSet<String>>, Error>;

    /// The addresses that are announced by BGP, each with the nodes to which the client's router sends it now; empty without a
    /// router.
    ///
    /// # Errors
    /// When the router's routes cannot be read.
    fn next_hops(&self) -> Result<BTreeMap<IpAddr, BTreeSet<String>>, Error> {
        Ok(BTreeMap::new())
    }

    /// Begins to open connections from the client to an address.
    ///
    /// # Errors
    /// When the probe cannot be started.
    fn measure(&self, address: IpAddr) -> Result<Self::Measurement, Error>;

    /// A process on the client that holds connections; `None`: the target does not keep them.
    ///
    /// # Errors
    /// When the process cannot be started.
    fn flows(&self) -> Result<Option<Flows>, Error> {
        Ok(None)
    }

    /// The status of a node's speaker; `None`: it does not answer.
    fn status(&self, node: &str) -> Option<Status>;

    /// Logs and states that help to find the cause of a violation.
    fn evidence(&self) -> String;
}

/// A running probe: a client that opens connections continuously.
pub trait Measurement {
    /// Waits until connections have succeeded without a break for that long, counted from now.
    ///
    /// # Errors
    /// When connections keep failing.
    fn wait_until_steady(&self, steady: Duration) -> Result<(), Error>;

    /// Waits until no connection has failed for a while. With ECMP, connections succeed steadily also beside a dead next hop.
    ///
    /// # Errors
    /// When some connections keep failing.
    fn wait_until_none_fails(&self) -> Result<(), Error>;

    /// Stops the probe. Returns its report, and the longest time that a process of the target waited for a processor meanwhile.
    ///
    /// # Errors
    /// When the probe delivers no report.
    fn finish(self) -> Result<(ProbeReport, Duration), Error>;
}
