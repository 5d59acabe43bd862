//! Filter of an ARP socket.
//!
//! ```text
//! packet type is "other host"      -> drop   (foreign VLAN, or promiscuous mode)
//! frame of another interface       -> drop   (VLAN device or macvlan on this one)
//! ethertype is not ARP             -> drop
//! reply, with `answers`            -> accept (a witness answers)
//! sender address in `senders`      -> accept (another host uses an address that is announced or watched here)
//! operation is not request         -> drop
//! target address in `targets`      -> accept (request for an address that is announced here)
//!                                  -> drop
//! ```

use super::assembler::Assembler;
use super::ranges::Range;
use super::tree::decide;
use super::{ARP_SNAP_LEN, BpfInstruction, ETHER_TYPE, code, require_own_frame};

const OPERATION: u32 = 20;
const SENDER_IP: u32 = 28;
const TARGET_IP: u32 = 38;

const ETHER_TYPE_ARP: u32 = 0x0806;
const REQUEST: u32 = 1;
const REPLY: u32 = 2;

pub(super) fn assemble(index: u32, targets: &[Range], senders: &[Range], answers: bool) -> Vec<BpfInstruction> {
    let mut program = Assembler::default();
    let mut drop = program.ret(0);
    if targets.is_empty() && senders.is_empty() && !answers {
        return program.finish();
    }
    let mut accept = program.ret(ARP_SNAP_LEN);
    let mut next = drop;
    if !targets.is_empty() {
        let tree = decide(&mut program, targets, &mut accept, &mut drop);
        let mut load = program.load(code::LOAD_WORD, TARGET_IP, tree);
        let request = program.branch(code::JUMP_EQUAL, REQUEST, &mut load, &mut drop);
        next = program.load(code::LOAD_HALF, OPERATION, request);
    }
    if !senders.is_empty() {
        let tree = decide(&mut program, senders, &mut accept, &mut next);
        next = program.load(code::LOAD_WORD, SENDER_IP, tree);
    }
    if answers {
        let reply = program.branch(code::JUMP_EQUAL, REPLY, &mut accept, &mut next);
        next = program.load(code::LOAD_HALF, OPERATION, reply);
    }
    let is_arp = program.branch(code::JUMP_EQUAL, ETHER_TYPE_ARP, &mut next, &mut drop);
    let mut ether_type = program.load(code::LOAD_HALF, ETHER_TYPE, is_arp);
    require_own_frame(&mut program, index, &mut ether_type, &mut drop);
    program.finish()
}
