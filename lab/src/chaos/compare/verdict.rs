//! The rule by which ferrolb is worse than MetalLB: it loses more of one kind of client than chance and the prices explain.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use crate::flows::ARRIVAL_INTERVAL;

/// The time of new clients that may be lost by chance even where MetalLB loses none, as while a frame is under way during a move.
const LEAST_CHANCE: Duration = Duration::from_millis(250);

/// The way in which an address is announced.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Protocol {
    Layer2,
    Bgp,
}

/// A kind of client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Client {
    NewTcp,
    BusyTcp,
    IdleTcp,
    NewUdp,
    UdpSession,
}

/// The lost clients of one kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Loss {
    pub(super) count: u64,
    /// Those of them whose pod's node was silent for 10 s or more.
    pub(super) at_silent_pods: u64,
}

/// The losses of one product in one event.
pub(super) type Losses = BTreeMap<(Protocol, Client), Loss>;

/// A case in which ferrolb may be worse. `docs/metallb.md` has the closed list. Its third price, more packets at rest, costs no client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Price {
    /// A client that sends to a pod whose node has been silent for 10 s is reset.
    SilentPod,
    /// A proof moves an address although that ends sessions.
    Proof,
    /// New UDP flows in layer 2 are lost for up to 5 s when a former owner fails.
    FormerOwnerCrash,
    /// The same for up to 2 s when it reboots.
    FormerOwnerReboot,
}

/// The result for one kind of client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    NoWorse,
    Paid(Price),
    Worse,
}

/// What decides whether a price applies.
#[derive(Debug, Clone, Copy)]
pub(super) struct Case<'a> {
    pub(super) protocol: Protocol,
    pub(super) client: Client,
    pub(super) keeps_connections: bool,
    /// Whether a race decides if the router hashes flows anew.
    pub(super) has_bgp_race: bool,
    /// The prices that the event may cost.
    pub(super) prices: &'a [Price],
}

impl Protocol {
    pub(super) const ALL: [Self; 2] = [Self::Layer2, Self::Bgp];
}

impl Client {
    pub(super) const ALL: [Self; 5] = [Self::NewTcp, Self::BusyTcp, Self::IdleTcp, Self::NewUdp, Self::UdpSession];

    pub(super) fn is_new(self) -> bool {
        matches!(self, Self::NewTcp | Self::NewUdp)
    }
}

impl Price {
    /// The number in the manual's list.
    pub(super) fn number(self) -> u8 {
        match self {
            Self::SilentPod => 1,
            Self::Proof => 2,
            Self::FormerOwnerCrash | Self::FormerOwnerReboot => 4,
        }
    }
}

impl Case<'_> {
    pub(super) fn judge(&self, ferrolb: Loss, metallb: Loss) -> Verdict {
        // Either product then loses none of these clients, or most of them.
        let is_race = self.has_bgp_race && self.protocol == Protocol::Bgp && self.may_end_with_a_move();
        if is_race || self.is_chance(ferrolb.count, metallb.count) {
            return Verdict::NoWorse;
        }
        match self.prices.iter().find(|price| self.explains(**price, ferrolb, metallb)) {
            Some(price) => Verdict::Paid(*price),
            None => Verdict::Worse,
        }
    }

    /// Whether ferrolb's count exceeds MetalLB's by no more than two standard deviations of such a count. So a long-lived client may be
    /// lost by chance only where MetalLB loses some too. New clients also depend on the phases of timers, such as BGP's keepalive, which
    /// add a quarter.
    fn is_chance(&self, ferrolb: u64, metallb: u64) -> bool {
        let mut most = metallb + (4 * metallb).isqrt();
        if self.client.is_new() {
            most += metallb / 4 + arrivals_in(LEAST_CHANCE);
        }
        ferrolb <= most
    }

    /// Whether these are UDP sessions, which BGP never keeps and a proof gives up, or TCP connections that are not kept.
    fn may_end_with_a_move(&self) -> bool {
        self.client == Client::UdpSession || (!self.client.is_new() && !self.keeps_connections)
    }

    fn explains(&self, price: Price, ferrolb: Loss, metallb: Loss) -> bool {
        let new_flows_for = |seconds| {
            let beyond = ferrolb.count.saturating_sub(arrivals_in(Duration::from_secs(seconds)));
            (self.protocol, self.client) == (Protocol::Layer2, Client::NewUdp) && self.is_chance(beyond, metallb.count)
        };
        match price {
            Price::SilentPod => {
                let [ferrolb, metallb] = [ferrolb, metallb].map(|loss| loss.count - loss.at_silent_pods);
                matches!(self.client, Client::BusyTcp | Client::UdpSession) && self.is_chance(ferrolb, metallb)
            }
            Price::Proof => self.may_end_with_a_move(),
            Price::FormerOwnerCrash => self.keeps_connections && new_flows_for(5),
            Price::FormerOwnerReboot => self.keeps_connections && new_flows_for(2),
        }
    }
}

/// The number of new clients of one kind in that time.
fn arrivals_in(time: Duration) -> u64 {
    u64::try_from(time.as_millis() / ARRIVAL_INTERVAL.as_millis()).unwrap_or(u64::MAX)
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Layer2 => "layer 2",
            Self::Bgp => "BGP",
        })
    }
}

impl fmt::Display for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NewTcp => "new TCP",
            Self::BusyTcp => "busy TCP",
            Self::IdleTcp => "idle TCP",
            Self::NewUdp => "new UDP",
            Self::UdpSession => "UDP sessions",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Client::{BusyTcp, IdleTcp, NewTcp, NewUdp, UdpSession};
    use super::Verdict::{NoWorse, Paid, Worse};
    use super::*;

    fn case(client: Client, prices: &[Price]) -> Case<'_> {
        Case { protocol: Protocol::Layer2, client, keeps_connections: true, has_bgp_race: false, prices }
    }

    fn lost(count: u64) -> Loss {
        Loss { count, at_silent_pods: 0 }
    }

    #[test]
    fn one_session_is_too_many_where_metallb_loses_none() {
        for client in [BusyTcp, IdleTcp, UdpSession] {
            let judge = |ferrolb, metallb| case(client, &[]).judge(lost(ferrolb), lost(metallb));
            assert_eq!([judge(0, 0), judge(1, 0), judge(0, 12)], [NoWorse, Worse, NoWorse]);
            assert_eq!([judge(8, 4), judge(9, 4)], [NoWorse, Worse]);
        }
    }

    #[test]
    fn new_clients_may_differ_by_the_phase_of_a_timer() {
        for client in [NewTcp, NewUdp] {
            let judge = |ferrolb, metallb| case(client, &[]).judge(lost(ferrolb), lost(metallb));
            assert_eq!([judge(5, 0), judge(6, 0)], [NoWorse, Worse]);
            assert_eq!([judge(150, 100), judge(151, 100)], [NoWorse, Worse]);
        }
    }

    #[test]
    fn a_race_at_the_router_excuses_only_its_sessions_that_are_not_kept() {
        let verdicts = |protocol| {
            Client::ALL
                .map(|client| Case { protocol, has_bgp_race: true, ..case(client, &[]) }.judge(lost(12), lost(0)))
        };
        assert_eq!(verdicts(Protocol::Bgp), [Worse, Worse, Worse, Worse, NoWorse]);
        assert_eq!(verdicts(Protocol::Layer2), [Worse; 5]);
    }

    #[test]
    fn a_silent_pod_excuses_only_its_own_clients_that_send() {
        let judge =
            |client, count| case(client, &[Price::SilentPod]).judge(Loss { count, at_silent_pods: 4 }, Loss::default());
        assert_eq!([judge(BusyTcp, 4), judge(UdpSession, 4)], [Paid(Price::SilentPod); 2]);
        assert_eq!([judge(BusyTcp, 5), judge(IdleTcp, 4)], [Worse; 2]);
        assert_eq!(case(BusyTcp, &[]).judge(Loss { count: 4, at_silent_pods: 4 }, lost(0)), Worse);
    }

    #[test]
    fn a_proof_excuses_no_new_client_and_no_kept_connection() {
        let verdicts = |keeps_connections| {
            Client::ALL
                .map(|client| Case { keeps_connections, ..case(client, &[Price::Proof]) }.judge(lost(12), lost(0)))
        };
        let paid = Paid(Price::Proof);
        assert_eq!(verdicts(true), [Worse, Worse, Worse, Worse, paid]);
        assert_eq!(verdicts(false), [Worse, paid, paid, Worse, paid]);
    }

    #[test]
    fn a_former_owner_excuses_some_seconds_of_new_flows_in_layer_2() {
        for (price, most) in [(Price::FormerOwnerCrash, 105), (Price::FormerOwnerReboot, 45)] {
            let prices = [price];
            let flows = case(NewUdp, &prices);
            assert_eq!([most, most + 1].map(|count| flows.judge(lost(count), lost(0))), [Paid(price), Worse]);
            for other in [
                Case { client: NewTcp, ..flows },
                Case { protocol: Protocol::Bgp, ..flows },
                Case { keeps_connections: false, ..flows },
            ] {
                assert_eq!(other.judge(lost(most), lost(0)), Worse, "{other:?}");
            }
        }
    }
}
