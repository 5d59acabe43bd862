//! Kernel-side filters: classic BPF programs (`SO_ATTACH_FILTER`, Linux `Documentation/networking/filter.rst`) that drop
//! ARP and NDP frames about other hosts' addresses before they wake the process.
//!
//! Programs test addresses by a binary decision tree. [`MAX_INSTRUCTIONS`] are enough for about 1,000 scattered addresses,
//! or any number of addresses that lie in a few hundred gapless ranges. Beyond that, neighbouring ranges are joined over
//! the smallest gaps until the program fits. The filter then accepts some foreign frames, never drops one of ours, and the
//! exact test is made in user space, as always.

mod arp;
mod assembler;
mod ndp;
mod ranges;
#[cfg(test)]
mod tests;
mod tree;

use std::net::IpAddr;

use self::assembler::{Assembler, Label};
pub(crate) use self::ranges::Range;
use crate::wire::Family;

/// Length of the longest program that the kernel accepts (`BPF_MAXINSNS`).
pub(crate) const MAX_INSTRUCTIONS: usize = 4096;

/// Bytes of an accepted ARP frame that are handed to the process: a packet for IPv4 is 42.
const ARP_SNAP_LEN: u32 = 64;

/// Bytes of an accepted NDP frame that are handed to the process. Its checksum covers all its options, which fit the
/// frame of a standard Ethernet.
pub(crate) const NDP_SNAP_LEN: u32 = 2048;

/// `SKF_AD_OFF + SKF_AD_PKTTYPE` (`linux/filter.h`): the kernel's classification of the frame.
const PACKET_TYPE: u32 = 0xffff_f004;
/// `PACKET_OTHERHOST` (`linux/if_packet.h`).
const OTHER_HOST: u32 = 3;

/// `SKF_AD_OFF + SKF_AD_IFINDEX`: the index of the device that the kernel has assigned the frame to.
const INTERFACE_INDEX: u32 = 0xffff_f008;

/// Offset of the ethertype.
const ETHER_TYPE: u32 = 12;

/// One instruction of classic BPF, as in `struct sock_filter`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct BpfInstruction {
    /// Operation code.
    pub code: u16,
    /// Instructions to skip when the condition holds.
    pub jt: u8,
    /// Instructions to skip when the condition does not hold.
    pub jf: u8,
    /// Operand: address to load from, value to compare with, value to return.
    pub k: u32,
}

/// Addresses by which a socket accepts frames.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Filter {
    /// Index of the socket's interface.
    pub(crate) index: u32,
    pub(crate) family: Family,
    /// Addresses for which requests and solicitations are accepted, as [`ranges`] makes them.
    pub(crate) targets: Vec<Range>,
    /// Addresses from which every ARP packet and every advertisement is accepted.
    pub(crate) senders: Vec<Range>,
    /// Whether all replies and advertisements are accepted, for the check of the link.
    pub(crate) answers: bool,
}

impl Filter {
    /// Smallest budget that [`program`](Self::program) can keep: two single ranges and the fixed instructions.
    pub(crate) fn min_budget(family: Family) -> usize {
        match family {
            Family::Ipv4 => 18,
            Family::Ipv6 => 48,
        }
    }

    /// Program of at most `budget` instructions, or [`min_budget`](Self::min_budget) if that is more. The program is
    /// exact if the budget allows, except for collisions of the 32-bit fold of IPv6 addresses. Otherwise it uses
    /// coarser ranges and accepts more.
    pub(crate) fn program(&self, budget: usize) -> Vec<BpfInstruction> {
        let assemble = match self.family {
            Family::Ipv4 => arp::assemble,
            Family::Ipv6 => ndp::assemble,
        };
        let budget = budget.max(Self::min_budget(self.family));
        let mut limit = self.targets.len().max(self.senders.len());
        loop {
            let program = assemble(
                self.index,
                &Range::cover(&self.targets, limit),
                &Range::cover(&self.senders, limit),
                self.answers,
            );
            if program.len() <= budget || limit <= 1 {
                return program;
            }
            // A program grows a little less than linearly with the ranges: aim at the budget, and come nearer every time.
            limit = (limit * budget / program.len()).clamp(1, limit - 1);
        }
    }
}

/// Writes the start of every program: frames of the interface `index` go on at `next`, all others at `drop`.
///
/// A packet socket also receives the frames that its interface has passed on to a VLAN device, a macvlan or another upper device, and
/// without their tag (`__netif_receive_skb_core` in Linux 6.1, `net/core/dev.c`). They have the index of that device. A frame of a VLAN
/// without a device has the type "other host", like those that promiscuous mode lets in. A priority tag (VLAN 0) changes neither.
fn require_own_frame(program: &mut Assembler, index: u32, next: &mut Label, drop: &mut Label) {
    let own = program.branch(code::JUMP_EQUAL, index, next, drop);
    let mut interface = program.load(code::LOAD_WORD, INTERFACE_INDEX, own);
    let foreign = program.branch(code::JUMP_EQUAL, OTHER_HOST, drop, &mut interface);
    program.load(code::LOAD_WORD, PACKET_TYPE, foreign);
}

/// The `addresses` of `family`, as ranges of the numbers that programs compare.
pub(crate) fn ranges(family: Family, addresses: impl IntoIterator<Item = IpAddr>) -> Vec<Range> {
    let of_family = addresses.into_iter().filter(|address| Family::of(*address) == family);
    let mut numbers: Vec<u32> = of_family
        .map(|address| match address {
            IpAddr::V4(address) => address.into(),
            IpAddr::V6(address) => ndp::fold(address),
        })
        .collect();
    numbers.sort_unstable();
    Range::exact(numbers)
}

/// Operation codes (`linux/bpf_common.h`).
mod code {
    /// Load 32 bits from the frame.
    pub(super) const LOAD_WORD: u16 = 0x20;
    /// Load 16 bits from the frame.
    pub(super) const LOAD_HALF: u16 = 0x28;
    /// Load 8 bits from the frame.
    pub(super) const LOAD_BYTE: u16 = 0x30;
    /// Multiply by `k`.
    pub(super) const MULTIPLY: u16 = 0x24;
    /// Copy to the index register.
    pub(super) const TO_INDEX: u16 = 0x07;
    /// Add the index register.
    pub(super) const ADD_INDEX: u16 = 0x0c;
    /// Skip `k` instructions.
    pub(super) const JUMP: u16 = 0x05;
    /// Is the accumulator equal to `k`?
    pub(super) const JUMP_EQUAL: u16 = 0x15;
    /// Is the accumulator greater than `k`?
    pub(super) const JUMP_GREATER: u16 = 0x25;
    /// Is the accumulator greater than or equal to `k`?
    pub(super) const JUMP_AT_LEAST: u16 = 0x35;
    /// Accept `k` bytes of the frame, none for 0.
    pub(super) const RETURN: u16 = 0x06;
}
