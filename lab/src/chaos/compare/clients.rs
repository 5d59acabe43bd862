//! The five kinds of client, in layer 2 and with BGP, and what they lose.
//!
//! kube-proxy and the router choose at random. So more long-lived clients are opened than needed, and the same number is kept for each
//! pair of entry node and pod. An event then meets the same clients with both products.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::time::Duration;

use super::site::{IN_LAYER_2, PORT, ROUTED_TCP, ROUTED_UDP, Role, Site};
use super::verdict::{Client, Losses, Protocol};
use crate::clock;
use crate::error::Error;
use crate::flows::{Flow, Traffic};
use crate::lab::{Flows, Lab};

/// The pause of a busy connection or a session between two exchanges. Many labs share the machine.
const PACE: Duration = Duration::from_millis(250);
/// The least number of long-lived clients of each kind, for each protocol.
const SESSIONS: usize = 12;
/// The time without a failure that shows clients to be served. conntrack takes a UDP flow for a session after 2 s.
const CALM: Duration = Duration::from_millis(2_500);
/// Timeout until clients are served; only a defect reaches it.
const SERVED_TIMEOUT: Duration = Duration::from_secs(90);

/// The clients of one event.
pub(super) struct Clients<'a> {
    site: &'a Site<'a>,
    /// The new connections and flows, and their state at the start of the event.
    arrivals: Flows,
    before: Vec<Flow>,
}

impl Client {
    fn traffic(self) -> Traffic {
        match self {
            Self::NewTcp => Traffic::NewConnections,
            Self::BusyTcp => Traffic::Busy,
            Self::IdleTcp => Traffic::Idle,
            Self::NewUdp => Traffic::NewFlows,
            Self::UdpSession => Traffic::Session,
        }
    }

    fn target(self, protocol: Protocol) -> SocketAddr {
        let address = match (protocol, self) {
            (Protocol::Layer2, _) => IN_LAYER_2,
            (Protocol::Bgp, Self::NewTcp | Self::BusyTcp | Self::IdleTcp) => ROUTED_TCP,
            (Protocol::Bgp, Self::NewUdp | Self::UdpSession) => ROUTED_UDP,
        };
        (address, PORT).into()
    }

    fn includes(self, protocol: Protocol, flow: &Flow) -> bool {
        flow.traffic == self.traffic() && flow.target == self.target(protocol)
    }
}

/// Each kind of client with each protocol.
fn groups() -> impl Iterator<Item = (Protocol, Client)> {
    Protocol::ALL.into_iter().flat_map(|protocol| Client::ALL.map(|client| (protocol, client)))
}

impl<'a> Clients<'a> {
    /// Starts the clients, and returns once all are served.
    pub(super) fn start(lab: &Lab, site: &'a Site<'a>) -> Result<Self, Error> {
        let mut clients = Self { site, arrivals: lab.flows()?, before: Vec::new() };
        for (protocol, client) in groups().filter(|(_, client)| client.is_new()) {
            clients.arrivals.open(&[client.target(protocol)], &[client.traffic()])?;
        }
        clients.wait_until_calm()?;
        open_sessions(site)?;
        clients.wait_until_calm()?;

        let sessions = site.sessions.borrow_mut().check()?;
        if let Some(broken) = sessions.iter().find(|flow| !flow.works()) {
            return Err(Error::Refused { reason: format!("a client was lost before the event: {broken:?}") });
        }
        clients.before = clients.arrivals.check_within(Duration::ZERO)?;
        Ok(clients)
    }

    /// Waits until new connections and flows have succeeded for a while, and none has failed.
    fn wait_until_calm(&mut self) -> Result<(), Error> {
        clock::until("no new connection or flow fails", SERVED_TIMEOUT, Duration::ZERO, || {
            let earlier = self.arrivals.check_within(Duration::ZERO);
            clock::pause(CALM);
            let later = self.arrivals.check_within(Duration::ZERO).ok()?;
            let is_served = |(old, new): (&Flow, &Flow)| new.failures == old.failures && new.exchanges > old.exchanges;
            earlier.ok()?.iter().zip(&later).all(is_served).then_some(())
        })
    }

    /// Counts the losses, and describes each in `notes`. A client without an answer within `patience` is lost.
    pub(super) fn finish(mut self, silent: &[Role], patience: Duration, notes: &mut String) -> Result<Losses, Error> {
        let arrivals = self.arrivals.check_within(Duration::ZERO)?;
        if let Some(error) = arrivals.iter().find_map(|flow| flow.error.as_ref()) {
            return Err(Error::Refused { reason: format!("the new clients have stopped: {error}") });
        }
        let mut flows = self.site.sessions.borrow_mut();
        let sessions = flows.check_within(patience)?;
        let silent = self.site.with_roles(silent);

        let mut losses = Losses::default();
        for (protocol, client) in groups() {
            let loss = losses.entry((protocol, client)).or_default();
            for (old, new) in self.before.iter().zip(&arrivals).filter(|(_, new)| client.includes(protocol, new)) {
                loss.count += new.failures - old.failures;
            }
            for flow in sessions.iter().filter(|flow| client.includes(protocol, flow) && !flow.works()) {
                let [entry, pod] = flows.carriers(flow).unwrap_or_default();
                loss.count += 1;
                loss.at_silent_pods += u64::from(silent.contains(&pod));
                let error = flow.error.as_deref().unwrap_or("no answer");
                writeln!(notes, "{protocol}, {client}, through {entry} to the pod on {pod}: {error}").ok();
            }
        }
        Ok(losses)
    }
}

/// Opens long-lived clients until each pair of entry node and pod has its share of each kind.
fn open_sessions(site: &Site<'_>) -> Result<(), Error> {
    let (mut flows, pods) = (site.sessions.borrow_mut(), site.pods());
    flows.pace(PACE)?;
    let mut shares = BTreeMap::new();
    for (protocol, client) in groups().filter(|(_, client)| !client.is_new()) {
        let entries = if protocol == Protocol::Layer2 { vec![site.node(Role::Owner)] } else { site.nodes().to_vec() };
        for entry in &entries {
            for pod in &pods {
                let share = SESSIONS.div_ceil(entries.len() * pods.len());
                shares.insert((protocol, client, [entry.clone(), pod.clone()]), share);
            }
        }
    }

    let began = clock::now();
    loop {
        let mut lacking = shares.clone();
        let mut surplus = Vec::new();
        for flow in flows.check_within(CALM)? {
            let group = groups().find(|(protocol, client)| client.includes(*protocol, &flow));
            let key = group.zip(flows.carriers(&flow)).map(|((protocol, client), nodes)| (protocol, client, nodes));
            match key.and_then(|key| lacking.get_mut(&key)) {
                Some(count) if *count > 0 && flow.works() => *count -= 1,
                Some(_) | None => surplus.push(flow),
            }
        }
        flows.close(&surplus)?;

        lacking.retain(|_, count| *count > 0);
        if lacking.is_empty() {
            return Ok(());
        }
        if began.elapsed() > SERVED_TIMEOUT {
            return Err(Error::TimedOut { what: format!("clients take the paths {lacking:?}"), after: SERVED_TIMEOUT });
        }
        for (protocol, client) in groups() {
            if lacking.keys().any(|key| (key.0, key.1) == (protocol, client)) {
                flows.open(&[client.target(protocol)], &[client.traffic(); 2 * SESSIONS])?;
            }
        }
    }
}
