//! Filters against the predicates they stand for.

mod arp;
mod interpreter;
mod ndp;

use std::collections::BTreeSet;
use std::net::IpAddr;

use self::interpreter::{INDEX, run, verify};
use super::*;

/// Program for `targets` and `senders`, as the kernel would accept it.
fn program<A: Copy + Ord + Into<IpAddr>>(
    targets: &BTreeSet<A>,
    senders: &BTreeSet<A>,
    budget: usize,
) -> Vec<BpfInstruction> {
    let family = |set: &BTreeSet<A>| set.first().map(|address| Family::of((*address).into()));
    let family = family(targets).or(family(senders)).unwrap_or(Family::Ipv4);
    let [targets, senders] = [targets, senders].map(|set| ranges(family, set.iter().map(|address| (*address).into())));
    let program = Filter { index: INDEX, family, targets, senders, answers: false }.program(budget);
    verify(&program);
    program
}
