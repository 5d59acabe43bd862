//! The series of pings that tell whether some pods are silent.

use std::net::IpAddr;
use std::time::Instant;

use ferrolb_netfilter::echo::{Echo, EchoResult};

use super::inputs::FILTER_INTERVAL;
use super::pods::{ECHO_INTERVAL, Echoes};

/// Number of the pings in a series. A pod that misses all of them is silent.
const PINGS: u8 = 3;
/// Number of the series of one check that send pings in one round.
pub(super) const CONCURRENT: usize = 4;

/// The pods that have missed all pings of a series.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Silence {
    /// No pod has, or no series has ended yet.
    #[default]
    None,
    /// Some pods have, and others have answered.
    Partial,
    /// All pods have.
    Total,
}

/// The pings to one group of pods. A series is repeated once a minute, since policies log pings, and sooner for other pods.
#[derive(Debug, Default)]
pub(super) struct PingSeries {
    /// The result of the last series. Without pods there is no series, and that result stands.
    pub(super) silence: Silence,
    /// Time of the next ping, or of the next look at the pods; `None`: at once.
    due: Option<Instant>,
    /// Time from which the same pods are pinged again; `None`: at once.
    repeat: Option<Instant>,
    /// The pods of the running or last series, and those of them that have not answered.
    pods: Vec<IpAddr>,
    unanswered: Vec<IpAddr>,
    /// Number of the pings that the running series has sent to each.
    pings: u8,
}

impl PingSeries {
    /// The pings that are due. `pods` gives those of a new series.
    pub(super) fn begin(&mut self, now: Instant, pods: impl FnOnce() -> Vec<IpAddr>) -> Vec<Echo> {
        let is_resting = self.pings == 0 && self.repeat.is_some_and(|at| now < at);
        if self.due.is_some_and(|due| now < due) || is_resting && self.silence == Silence::Total {
            return Vec::new();
        }
        self.due = Some(now + ECHO_INTERVAL);

        if self.pings == 0 {
            let pods = pods();
            if pods.is_empty() || is_resting && pods == self.pods {
                return Vec::new();
            }
            self.unanswered.clone_from(&pods);
            self.pods = pods;
        }
        self.pings += 1;
        self.repeat = Some(now + FILTER_INTERVAL);
        self.unanswered.iter().copied().map(ping).collect()
    }

    /// Handles the results of a round.
    pub(super) fn handle(&mut self, echoes: &Echoes) {
        self.unanswered.retain(|pod| echoes.get(&ping(*pod)) != Some(&EchoResult::Reply));
        if self.pings >= PINGS {
            self.pings = 0;
            self.silence = match self.unanswered.len() {
                0 => Silence::None,
                count if count < self.pods.len() => Silence::Partial,
                _ => Silence::Total,
            };
        }
    }

    /// Sends the next ping at once, also if a series has just ended.
    pub(super) const fn hurry(&mut self) {
        self.due = None;
        self.repeat = None;
    }
}

const fn ping(destination: IpAddr) -> Echo {
    Echo { destination, ttl: None, is_large: true }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::checks::ROUND_INTERVAL;

    /// The last result, and the number of pings. Each phase has some pods for some rounds, and the pods with even numbers answer.
    #[expect(clippy::disallowed_methods, reason = "the start of virtual time")]
    fn run(phases: &[(Vec<u8>, usize)]) -> (Silence, usize) {
        let mut series = PingSeries::default();
        let mut now = Instant::now();
        let mut pings = 0;
        for pods in phases.iter().flat_map(|(pods, rounds)| std::iter::repeat_n(pods, *rounds)) {
            let requests = series.begin(now, || pods.iter().map(|pod| [10, 0, 0, *pod].into()).collect());
            let answers = |request: &&Echo| matches!(request.destination, IpAddr::V4(pod) if pod.to_bits() % 2 == 0);
            series.handle(&requests.iter().filter(answers).map(|request| (*request, EchoResult::Reply)).collect());
            pings += requests.len();
            now += ROUND_INTERVAL;
        }
        (series.silence, pings)
    }

    #[test]
    fn a_pod_that_comes_later_is_pinged_at_once_and_then_once_a_minute() {
        assert_eq!(run(&[(vec![], 20), (vec![1], 6)]), (Silence::Total, 3));
        assert_eq!(run(&[(vec![2], 20), (vec![2, 1], 6)]), (Silence::Partial, 5));
        assert_eq!(run(&[(vec![1], 6), (vec![], 200)]), (Silence::Total, 3));
        assert_eq!(run(&[(vec![1], 200)]), (Silence::Total, 6));
    }

    proptest! {
        #[test]
        fn fuzz_the_result_follows_the_last_pods_and_answering_pods_are_never_silent(
            mut phases in prop::collection::vec((prop::collection::vec(0..4_u8, 0..3), 1..20_usize), 0..9),
            last in 0..2_u8,
        ) {
            let has_silent_pod = phases.iter().flat_map(|(pods, _)| pods).any(|pod| pod % 2 == 1);
            prop_assert!(has_silent_pod || run(&phases).0 == Silence::None);

            phases.push((vec![last], 140));
            prop_assert_eq!(run(&phases).0, if last == 0 { Silence::None } else { Silence::Total });
        }
    }
}
