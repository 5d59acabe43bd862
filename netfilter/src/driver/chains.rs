//! Looks for a chain of another program, in the IPv4 tables of nftables and of iptables-legacy.

use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;

use netlink_packet_netfilter::nftables::{ChainAttribute, ChainMessage, NfTablesMessage};
use nix::libc;
use socket2::{Domain, Socket, Type};

use super::netlink::Netlink;
use crate::table::Family;

/// The options of Linux `ip_tables.h`.
const IPT_SO_GET_INFO: libc::c_int = 64;
const IPT_SO_GET_ENTRIES: libc::c_int = 65;
/// `XT_TABLE_MAXNAMELEN`: the length of the table's name, with which the value of either option begins.
const TABLE_NAME_LEN: usize = 32;
/// Size of `ipt_getinfo`, which ends with the size of the entries.
const INFO_LEN: usize = 84;
/// Size of `ipt_get_entries`: the name, the size of the entries, and padding.
const ENTRIES_OFFSET: usize = (TABLE_NAME_LEN + size_of::<u32>()).next_multiple_of(align_of::<u64>());
/// Distance from the target's name to the chain's name in `xt_error_target`, the head of a user-defined chain.
const CHAIN_NAME_OFFSET: usize = 30;
/// Attempts to read a table that another program replaces meanwhile.
const ATTEMPTS: usize = 10;

/// Whether an IPv4 table of nftables has a chain. The tables of iptables-nft are among them.
///
/// # Errors
/// The kernel lacks nftables, or the process `CAP_NET_ADMIN`.
pub fn has_chain(table: &str, chain: &str) -> io::Result<bool> {
    let attributes = vec![ChainAttribute::Table(table.to_owned()), ChainAttribute::Name(chain.to_owned())];
    Ok(Netlink::open()?.get(Family::Ipv4, NfTablesMessage::GetChain(ChainMessage { attributes }))?.is_some())
}

/// Whether an IPv4 table of iptables-legacy has a user-defined chain.
///
/// # Errors
/// The table exists, and cannot be read.
pub fn has_legacy_chain(table: &str, chain: &str) -> io::Result<bool> {
    // A request would create the table, and iptables-nft would warn of it from then on.
    match std::fs::read_to_string("/proc/thread-self/net/ip_tables_names") {
        Ok(names) if names.lines().any(|name| name == table) => {}
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        Ok(_) | Err(_) => return Ok(false),
    }

    let name = [chain.as_bytes(), &[0]].concat();
    let is_head = |target: &[u8]| target.starts_with(b"ERROR\0") && target.ends_with(&name);
    Ok(legacy_entries(table)?.windows(CHAIN_NAME_OFFSET + name.len()).any(is_head))
}

fn legacy_entries(table: &str) -> io::Result<Vec<u8>> {
    let socket = Socket::new(Domain::IPV4, Type::DGRAM, None)?;
    let mut name = table.as_bytes().to_vec();
    name.resize(TABLE_NAME_LEN, 0);

    for _ in 0..ATTEMPTS {
        let info = get_option(&socket, IPT_SO_GET_INFO, name.clone(), INFO_LEN)?;
        let size = info.last_chunk().copied().unwrap_or_default();
        let length = ENTRIES_OFFSET + u32::from_ne_bytes(size) as usize;
        match get_option(&socket, IPT_SO_GET_ENTRIES, [name.as_slice(), &size].concat(), length) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            result => return result,
        }
    }
    Err(ErrorKind::WouldBlock.into())
}

/// The value of an option that has this length, and whose beginning says what is requested.
#[expect(unsafe_code, reason = "these options have no safe interface")]
fn get_option(socket: &Socket, option: libc::c_int, mut value: Vec<u8>, length: usize) -> io::Result<Vec<u8>> {
    value.resize(length, 0);
    let mut length = libc::socklen_t::try_from(length).map_err(io::Error::other)?;
    let pointer = value.as_mut_ptr().cast();

    // SAFETY: the descriptor is open while `socket` lives, and the kernel touches no more than the `length` octets of `value`.
    let result = unsafe { libc::getsockopt(socket.as_raw_fd(), libc::IPPROTO_IP, option, pointer, &raw mut length) };
    if result == 0 { Ok(value) } else { Err(io::Error::last_os_error()) }
}
