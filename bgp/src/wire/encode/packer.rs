//! Packing of prefixes into UPDATEs.

use bytes::{BufMut, BytesMut};
use ipnet::IpNet;

use super::template::{LONGEST_PREFIX, Template, UPDATE_FIXED};
use crate::wire::header::{HEADER_LEN, message_type, patch_length};
use crate::wire::{Family, Parameters};

/// Minimum growth of the buffer in octets: most messages carry a prefix or two.
const MIN_GROWTH: usize = 256;

/// MP_UNREACH_NLRI up to its prefixes.
const UNREACH_HEADER: [u8; 7] = [0x90, 15, 0, 0, 0, 2, 1];

/// Writer of UPDATEs that announce or withdraw prefixes, as many in a message as it holds.
///
/// A message is complete when it is full, and when the packer is finished or dropped. Prefixes of another family than the
/// packer's are left out.
#[derive(Debug)]
pub struct Packer<'a> {
    out: &'a mut BytesMut,
    /// Attributes of announced prefixes; `None` for withdrawals.
    template: Option<&'a Template>,
    family: Family,
    path_ids: bool,
    /// Longest message in octets.
    longest: usize,
    /// Offset of the unfinished message.
    start: usize,
    /// Offset of the first prefix of that message.
    prefixes: usize,
    /// Offset for the next prefix.
    at: usize,
    /// Offset at which the prefixes must end; 0 without an unfinished message, so that nothing fits.
    limit: usize,
    messages: usize,
}

// === impl Packer ===

impl<'a> Packer<'a> {
    /// Packer of announcements. `template` was made with the same parameters.
    pub fn announce(template: &'a Template, parameters: &Parameters, out: &'a mut BytesMut) -> Self {
        Self::new(Some(template), template.family, parameters, out)
    }

    /// Packer of withdrawals. IPv4 prefixes go into the Withdrawn Routes field, whatever their next hop was.
    pub fn withdraw(family: Family, parameters: &Parameters, out: &'a mut BytesMut) -> Self {
        Self::new(None, family, parameters, out)
    }

    fn new(template: Option<&'a Template>, family: Family, parameters: &Parameters, out: &'a mut BytesMut) -> Self {
        let path_ids = parameters.add_path.get(family).send;
        let (longest, start) = (parameters.max_send, out.len());
        Self { out, template, family, path_ids, longest, start, prefixes: 0, at: start, limit: 0, messages: 0 }
    }

    /// Appends a prefix without its host bits. The path identifier is sent where ADD-PATH was negotiated.
    #[inline]
    pub fn push(&mut self, prefix: &IpNet, path_id: u32) {
        let mut octets = [0_u8; LONGEST_PREFIX + 3];
        let path_id = self.path_ids.then_some(path_id);
        let length = match (prefix, self.family) {
            (IpNet::V4(prefix), Family::Ipv4) => {
                let address = u32::from(prefix.addr()) & u32::from(prefix.netmask());
                encode_prefix(&mut octets, path_id, prefix.prefix_len(), &address.to_be_bytes())
            }
            (IpNet::V6(prefix), Family::Ipv6) => {
                let address = u128::from(prefix.addr()) & u128::from(prefix.netmask());
                encode_prefix(&mut octets, path_id, prefix.prefix_len(), &address.to_be_bytes())
            }
            _ => return,
        };
        if self.at + length > self.limit {
            self.begin();
        }
        if self.at + octets.len() > self.out.len() {
            self.grow();
        }
        if let Some(slot) = self.out.get_mut(self.at..self.at + octets.len()) {
            slot.copy_from_slice(&octets);
        }
        self.at += length;
    }

    /// Doubles the room of the unfinished message.
    #[cold]
    fn grow(&mut self) {
        let target = (self.at - self.start).saturating_mul(2).max(MIN_GROWTH);
        self.out.resize(self.start + target, 0);
    }

    /// Whether a prefix fits into the unfinished message.
    #[inline]
    pub fn fits(&self, prefix: &IpNet) -> bool {
        let length = if self.path_ids { 5 } else { 1 } + usize::from(prefix.prefix_len().div_ceil(8));
        self.at + length <= self.limit
    }

    /// Completes the last message, and returns the number of messages.
    pub fn finish(mut self) -> usize {
        self.complete();
        self.messages
    }

    /// Length of the buffer in octets, with the unfinished message.
    pub fn written(&self) -> usize {
        self.at
    }

    fn begin(&mut self) {
        self.complete();
        self.start = self.out.len();
        self.out.reserve(MIN_GROWTH);
        self.out.put_bytes(0xff, 16);
        self.out.put_slice(&[0, 0, message_type::UPDATE, 0, 0]);
        // Octets that follow the prefixes.
        let trailer = match self.template {
            None if self.family == Family::Ipv4 => 2,
            None => {
                self.out.put_slice(&[0, 0]);
                self.out.put_slice(&UNREACH_HEADER);
                0
            }
            Some(template) if template.reach.is_empty() => {
                self.out.put_slice(&[0, 0]);
                self.out.put_slice(&template.rest);
                0
            }
            Some(template) => {
                // MP_REACH_NLRI is the first of all attributes (RFC 7606 section 5.1).
                self.out.put_slice(&[0, 0, 0x90, 14, 0, 0]);
                self.out.put_slice(&template.reach);
                template.rest.len()
            }
        };
        self.prefixes = self.out.len();
        (self.at, self.limit) = (self.prefixes, self.start + self.longest - trailer);
    }

    /// Completes the unfinished message, if there is one.
    fn complete(&mut self) {
        if self.limit == 0 {
            return;
        }
        self.limit = 0;
        self.out.truncate(self.at);
        let (withdrawn, attributes) = (self.start + HEADER_LEN, self.start + HEADER_LEN + 2);
        match self.template {
            None if self.family == Family::Ipv4 => {
                patch_length(self.out, withdrawn, self.at - self.prefixes);
                self.out.put_u16(0);
            }
            Some(template) if template.reach.is_empty() => patch_length(self.out, attributes, template.rest.len()),
            template => {
                let mp_attribute = self.start + UPDATE_FIXED;
                patch_length(self.out, mp_attribute + 2, self.at - (mp_attribute + 4));
                if let Some(template) = template {
                    self.out.put_slice(&template.rest);
                }
                patch_length(self.out, attributes, self.out.len() - mp_attribute);
            }
        }
        patch_length(self.out, self.start + 16, self.out.len() - self.start);
        self.at = self.out.len();
        self.messages += 1;
    }
}

impl Drop for Packer<'_> {
    fn drop(&mut self) {
        self.complete();
    }
}

impl Extend<(IpNet, u32)> for Packer<'_> {
    fn extend<T: IntoIterator<Item = (IpNet, u32)>>(&mut self, prefixes: T) {
        for (prefix, path_id) in prefixes {
            self.push(&prefix, path_id);
        }
    }
}

/// Encodes a prefix at the front of `out`; returns its length in octets. The rest of `out` is unspecified.
#[inline]
fn encode_prefix<const N: usize>(
    out: &mut [u8; LONGEST_PREFIX + 3],
    path_id: Option<u32>,
    bits: u8,
    address: &[u8; N],
) -> usize {
    let before = if let Some(path_id) = path_id {
        if let Some(slot) = out.first_chunk_mut() {
            *slot = path_id.to_be_bytes();
        }
        4
    } else {
        0
    };
    if let Some((first, rest)) = out.get_mut(before..).and_then(<[u8]>::split_first_mut) {
        *first = bits;
        if let Some(slot) = rest.first_chunk_mut() {
            *slot = *address;
        }
    }
    before + 1 + usize::from(bits.div_ceil(8))
}
