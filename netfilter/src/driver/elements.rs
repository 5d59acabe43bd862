//! Reads the elements of a set.
//!
//! The decoder of netlink-packet-netfilter formats the whole list as text for each element, which takes quadratic time.

use std::io;

use netlink_packet_core::{NLA_HEADER_SIZE, NlasIterator};
use netlink_packet_netfilter::nftables::NfTablesMessage;

use super::messages;
use super::netlink::Netlink;
use crate::table::Family;

/// Length of `nlmsghdr` and `nfgenmsg`.
const HEADERS_LEN: usize = 20;
// From `linux/netfilter/nf_tables.h`.
const NFTA_SET_ELEM_LIST_ELEMENTS: u16 = 3;
const NFTA_LIST_ELEM: u16 = 1;
const NFTA_SET_ELEM_KEY: u16 = 1;
const NFTA_SET_ELEM_DATA: u16 = 2;
const NFTA_DATA_VALUE: u16 = 1;
const NFTA_DATA_VERDICT: u16 = 2;

/// An element as the kernel sends it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Element<'a> {
    pub(super) key: &'a [u8],
    /// The attributes of the verdict; empty outside a map.
    pub(super) verdict: &'a [u8],
}

/// Hands each element of a set to `take`.
pub(super) fn read(
    netlink: &Netlink,
    family: Family,
    table: &str,
    set: &str,
    mut take: impl FnMut(Element<'_>),
) -> io::Result<()> {
    netlink.dump(family.into(), NfTablesMessage::GetSetElement(messages::elements(table, set, Vec::new())))?;
    while netlink.receive_encoded(|message| elements(message).for_each(&mut take))? {}
    Ok(())
}

/// The elements in one message of a dump.
fn elements(message: &[u8]) -> impl Iterator<Item = Element<'_>> {
    let lists = attributes(message.get(HEADERS_LEN..).unwrap_or_default(), NFTA_SET_ELEM_LIST_ELEMENTS);
    lists.flat_map(|list| attributes(list, NFTA_LIST_ELEM)).map(|element| Element {
        key: first(first(element, NFTA_SET_ELEM_KEY), NFTA_DATA_VALUE),
        verdict: first(first(element, NFTA_SET_ELEM_DATA), NFTA_DATA_VERDICT),
    })
}

/// The value of the first attribute of one kind; empty if there is none.
fn first(octets: &[u8], kind: u16) -> &[u8] {
    attributes(octets, kind).next().unwrap_or_default()
}

/// The values of the attributes of one kind.
fn attributes(octets: &[u8], kind: u16) -> impl Iterator<Item = &[u8]> {
    let all = NlasIterator::new(octets).map_while(Result::ok);
    all.filter(move |attribute| attribute.kind() == kind).filter_map(|attribute| {
        let end = usize::from(attribute.length());
        attribute.into_inner().get(NLA_HEADER_SIZE..end)
    })
}

#[cfg(test)]
mod tests {
    use netlink_packet_core::{DefaultNla, Emitable as _};
    use proptest::prelude::*;

    use super::*;

    fn attribute(kind: u16, value: Vec<u8>) -> Vec<u8> {
        let attribute = DefaultNla::new(kind, value);
        let mut octets = vec![0; attribute.buffer_len()];
        attribute.emit(&mut octets);
        octets
    }

    proptest! {
        #[test]
        fn fuzz_all_elements_are_read_whatever_follows_them(expected: Vec<(Vec<u8>, Vec<u8>)>, noise: Vec<u8>) {
            let mut list = Vec::new();
            for (key, verdict) in expected.clone() {
                list.extend(attribute(1, [attribute(1, attribute(1, key)), attribute(2, attribute(2, verdict))].concat()));
            }
            let message = [vec![0; HEADERS_LEN], attribute(3, list), noise].concat();
            let found: Vec<_> = elements(&message).map(|it| (it.key.to_vec(), it.verdict.to_vec())).collect();
            prop_assert!(found.starts_with(&expected));
        }
    }
}
