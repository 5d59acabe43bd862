//! The addresses that no node announces, as the headlines of `status` and of the page count them.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ferrolb_speaker::admin::FaultCode;

use crate::faults::ClusterFault;

const CODES: [FaultCode; 3] = [FaultCode::NotAnnounced, FaultCode::NoEndpoints, FaultCode::AddressInUse];

/// The addresses that no node announces.
#[derive(Debug)]
pub(crate) struct Unannounced {
    pub(crate) addresses: BTreeSet<IpAddr>,
    /// Number of all addresses, announced or not.
    total: usize,
}

impl Unannounced {
    /// `assigned` has each Service with each of its addresses, and `faults` includes the remarks. A shared address counts once, and is
    /// announced if it is for one of its Services.
    pub(crate) fn new<'a>(assigned: impl Iterator<Item = (&'a str, IpAddr)>, faults: &[ClusterFault]) -> Self {
        let mut reported = BTreeSet::new();
        for ClusterFault { fault, .. } in faults.iter().filter(|each| CODES.contains(&each.fault.code)) {
            reported.extend(fault.name_of("Service").zip(fault.address));
        }

        let mut all = BTreeSet::new();
        let mut announced = BTreeSet::new();
        for (service, address) in assigned {
            all.insert(address);
            if !reported.contains(&(service, address)) {
                announced.insert(address);
            }
        }
        Self { addresses: &all - &announced, total: all.len() }
    }

    /// The count in words, without a full stop; `None`: all addresses are announced.
    pub(crate) fn sentence(&self) -> Option<String> {
        match (self.addresses.len(), self.total) {
            (0, _) => None,
            (1, 1) => Some("The only address is not announced".to_owned()),
            (1, total) => Some(format!("1 of {total} addresses is not announced")),
            (count, total) => Some(format!("{count} of {total} addresses are not announced")),
        }
    }
}
