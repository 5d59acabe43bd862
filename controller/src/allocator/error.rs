//! Errors of the allocator.

use std::net::IpAddr;

use ferrolb_source::Port;
use thiserror::Error;

use super::reason::{SharingConflict, Unusable};

/// Maximum number of Services that a message lists by name.
pub(super) const NAMED: usize = 5;

/// Reason why an address cannot be assigned. The allocator is unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Error)]
pub enum AssignError {
    /// No pool has the address.
    #[error("[\"{0}\"] is not allowed in config")]
    NotInConfig(IpAddr),
    /// The pool's `serviceAllocation` does not admit the Service.
    #[error("pool {0} not compatible for ip assignment")]
    NotAdmitted(String),
    /// The address would not work for a Service.
    #[error("{ip} is {why}")]
    Unusable {
        /// The address.
        ip: IpAddr,
        /// The reason.
        why: Unusable,
    },
    /// Another Service holds the address, and the two may not share it.
    #[error("address {ip:?} is also in use by {others}, which cannot share it: {why}", ip = .ip.to_string())]
    InUse {
        /// The address.
        ip: IpAddr,
        /// The Services that hold the address.
        others: String,
        /// The reason.
        why: SharingConflict,
    },
    /// A Service of another class shows the address in its status.
    #[error("address {ip:?} is in the status of {others}, which has a different loadBalancerClass", ip = .ip.to_string())]
    Reserved {
        /// The address.
        ip: IpAddr,
        /// The Services with the address in their status.
        others: String,
    },
    /// Another Service has the address in `spec.externalIPs`.
    #[error("address {ip:?} is in spec.externalIPs of {others}", ip = .ip.to_string())]
    External {
        /// The address.
        ip: IpAddr,
        /// The Services that list the address.
        others: String,
    },
    /// The two Services may share the address, but both listen on this port.
    #[error("port {port} is already in use on {ip:?} by {other}", ip = .ip.to_string())]
    Port {
        /// The Service that has the port.
        other: String,
        /// The port.
        port: Port,
        /// The address.
        ip: IpAddr,
    },
    /// No pool has this name.
    #[error("unknown pool {0:?}")]
    UnknownPool(String),
}

/// Joins the first [`NAMED`] of `names` with `separator`, and appends the number of the rest plus `unseen`.
pub(crate) fn some_of(names: impl Iterator<Item = String>, unseen: usize, separator: &str) -> String {
    let mut names = names.fuse();
    let text = names.by_ref().take(NAMED).collect::<Vec<_>>().join(separator);
    match names.count() + unseen {
        0 => text,
        more => format!("{text} and {more} more"),
    }
}
