//! Filter of an NDP socket.
//!
//! ```text
//! packet type is "other host"        -> drop   (foreign VLAN, or promiscuous mode)
//! frame of another interface         -> drop   (VLAN device or macvlan on this one)
//! not IPv6, ICMPv6, hop limit 255    -> drop
//! advertisement, with `answers`      -> accept (a witness answers)
//! advertisement, target in `senders` -> accept (another host uses an address that is announced or watched here)
//! solicitation, target in `targets`  -> accept (solicitation for an address that is announced here)
//!                                    -> drop
//! ```
//!
//! A program compares 32 bits at a time. So it folds the target into 32 bits ([`fold`]) and looks those up as with
//! IPv4: one foreign address in a few million passes, and is dropped in user space. The fold adds the last word
//! unchanged, so that a gapless pool is a gapless range.

use std::net::Ipv6Addr;

use super::assembler::{Assembler, Label};
use super::ranges::Range;
use super::tree::decide;
use super::{BpfInstruction, ETHER_TYPE, NDP_SNAP_LEN, code, require_own_frame};

const NEXT_HEADER: u32 = 20;
const HOP_LIMIT: u32 = 21;
const TYPE: u32 = 54;
const TARGET: [u32; 4] = [62, 66, 70, 74];

const ETHER_TYPE_IPV6: u32 = 0x86dd;
const ICMPV6: u32 = 58;
const MAX_HOPS: u32 = 255;
const SOLICITATION: u32 = 135;
const ADVERTISEMENT: u32 = 136;

/// Multiplier of the fold: odd and with well-mixed bits (the golden ratio in 32 bits).
const FACTOR: u32 = 0x9e37_79b1;

/// Hashes `address` into 32 bits: evaluates the polynomial whose coefficients are its four words at [`FACTOR`].
pub(super) fn fold(address: Ipv6Addr) -> u32 {
    let bits = u128::from(address);
    let words = [96, 64, 32, 0].map(|shift| u32::try_from((bits >> shift) & u128::from(u32::MAX)).unwrap_or_default());
    words.into_iter().fold(0_u32, |sum, word| sum.wrapping_mul(FACTOR).wrapping_add(word))
}

pub(super) fn assemble(index: u32, targets: &[Range], senders: &[Range], answers: bool) -> Vec<BpfInstruction> {
    let mut program = Assembler::default();
    let mut drop = program.ret(0);
    if targets.is_empty() && senders.is_empty() && !answers {
        return program.finish();
    }
    let mut accept = program.ret(NDP_SNAP_LEN);
    let mut lookup = |program: &mut Assembler, ranges: &[Range], drop: &mut Label| {
        let tree = decide(program, ranges, &mut accept, drop);
        load_folded(program, tree)
    };
    let mut solicitation = if targets.is_empty() { drop } else { lookup(&mut program, targets, &mut drop) };
    let mut advertisement = if answers {
        accept
    } else if senders.is_empty() {
        drop
    } else {
        lookup(&mut program, senders, &mut drop)
    };
    let mut is_advertisement = program.branch(code::JUMP_EQUAL, ADVERTISEMENT, &mut advertisement, &mut drop);
    let is_solicitation = program.branch(code::JUMP_EQUAL, SOLICITATION, &mut solicitation, &mut is_advertisement);
    let mut next = program.load(code::LOAD_BYTE, TYPE, is_solicitation);
    for (load, offset, value) in [
        (code::LOAD_BYTE, HOP_LIMIT, MAX_HOPS),
        (code::LOAD_BYTE, NEXT_HEADER, ICMPV6),
        (code::LOAD_HALF, ETHER_TYPE, ETHER_TYPE_IPV6),
    ] {
        let is = program.branch(code::JUMP_EQUAL, value, &mut next, &mut drop);
        next = program.load(load, offset, is);
    }
    require_own_frame(&mut program, index, &mut next, &mut drop);
    program.finish()
}

/// Loads the folded target and goes on at `next`; written from the end, like all of a program.
fn load_folded(program: &mut Assembler, next: Label) -> Label {
    let [first, rest @ ..] = TARGET;
    let mut next = next;
    for offset in rest.into_iter().rev() {
        next = program.load(code::ADD_INDEX, 0, next);
        next = program.load(code::LOAD_WORD, offset, next);
        next = program.load(code::TO_INDEX, 0, next);
        next = program.load(code::MULTIPLY, FACTOR, next);
    }
    program.load(code::LOAD_WORD, first, next)
}
