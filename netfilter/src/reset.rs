//! Ends a client's TCP connection without knowing its sequence numbers.
//!
//! The client gets a bare ACK, and answers with an ACK of its own (RFC 9293 section 3.10.7.4). A host without the connection resets that.

use std::net::SocketAddr;

use crate::numbers::BEFORE_CONNTRACK;
use crate::segment;
use crate::statement::{Field, Statement, TCP, is, is_no_syn};
use crate::table::{Family, Hook, Table, Tables};

/// Name of the table.
pub const TABLE: &str = "ferrolb-resets";

/// An IP packet with a bare ACK whose sequence numbers are 0.
pub fn ack(server: SocketAddr, client: SocketAddr) -> Vec<u8> {
    segment::ack(server, client, 64, &[])
}

/// The tables that hide these packets from conntrack, which would take the client's answer for a reply and not translate it.
pub fn tables(families: impl IntoIterator<Item = Family>) -> Tables {
    let has_no_numbers = is(Field::Transport { offset: 4, len: 8 }, [0; 8]);
    let mut table = Table::default();
    table.hook("output", Hook::Output, BEFORE_CONNTRACK);
    table.rule("output", [is(Field::Protocol, [TCP]), has_no_numbers, is_no_syn(), Statement::Notrack]);
    families.into_iter().map(|family| (family, table.clone())).collect()
}
