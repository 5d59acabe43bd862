//! Services that share an address, and the addresses that a Service can share.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ferrolb_source::{ObjectKey, Port, Service, TrafficPolicy};
use foldhash::HashMap;
use smallvec::SmallVec;

use super::error::{NAMED, some_of};
use super::free::Position;
use super::reason::SharingConflict;
use super::{AssignError, Requester};

/// Key that must be equal in all Services that share an address.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SharingKey {
    /// The annotation `allow-shared-ip`; never empty.
    pub key: String,
    /// The selector of a Service with `externalTrafficPolicy: Local`, else empty. One node announces a shared address, so that
    /// node needs endpoints of all Services that share it.
    pub backend: String,
}

impl SharingKey {
    /// The sharing key of a Service with the annotation `key`.
    pub fn of(key: &str, service: &Service) -> Self {
        let backend = match service.traffic_policy {
            TrafficPolicy::Cluster => String::new(),
            TrafficPolicy::Local => {
                service.selector.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(",")
            }
        };
        Self { key: key.to_owned(), backend }
    }
}

/// The conflict between the sharing keys of the requesting Service (`here`) and of the holder (`there`).
fn sharing_conflict(here: Option<&SharingKey>, there: Option<&SharingKey>) -> SharingConflict {
    match (here, there) {
        (Some(here), Some(there)) if here.key != there.key => SharingConflict::OtherKey,
        (Some(here), Some(there)) if here.backend.is_empty() || there.backend.is_empty() => {
            SharingConflict::OtherPolicy { is_local_here: there.backend.is_empty() }
        }
        (Some(_), Some(_)) => SharingConflict::OtherSelector,
        (here, there) => SharingConflict::NoKey { here: here.is_some(), there: there.is_some() },
    }
}

/// The Services that hold one address.
#[derive(Debug, Default)]
pub(super) struct Users {
    /// In order of name.
    holders: SmallVec<Arc<ObjectKey>, 1>,
    /// `None`: the only holder does not share the address.
    shared: Option<Box<SharedPorts>>,
}

/// The sharing key of an address, and the Service on each port.
#[derive(Debug)]
struct SharedPorts {
    sharing: SharingKey,
    ports: BTreeMap<Port, Arc<ObjectKey>>,
}

// === impl Users ===

impl Users {
    pub(super) fn is_empty(&self) -> bool {
        self.holders.is_empty()
    }

    pub(super) fn holders(&self) -> &[Arc<ObjectKey>] {
        &self.holders
    }

    pub(super) fn sharing(&self) -> Option<&SharingKey> {
        self.shared.as_ref().map(|shared| &shared.sharing)
    }

    /// Checks that the requester may share the address with its other holders.
    pub(super) fn admits(&self, requester: &Requester<'_>, ip: IpAddr) -> Result<(), AssignError> {
        let alone = match self.holders.as_slice() {
            [] => true,
            [holder] => holder == requester.key,
            _ => false,
        };
        if alone {
            return Ok(());
        }
        let Some(shared) = self.shared.as_ref().filter(|shared| Some(&shared.sharing) == requester.sharing) else {
            let others = self.holders.iter().filter(|holder| *holder != requester.key).map(ToString::to_string);
            let count = self.holders.len() - usize::from(self.holders.binary_search(requester.key).is_ok());
            let others = some_of(others.take(NAMED), count.saturating_sub(NAMED), ",");
            let why = sharing_conflict(requester.sharing, self.sharing());
            return Err(AssignError::InUse { ip, others, why });
        };
        let other = |port: &Port| shared.ports.get(port).filter(|holder| *holder != requester.key);
        match requester.ports.iter().find_map(|port| Some((port, other(port)?))) {
            Some((port, other)) => Err(AssignError::Port { other: other.to_string(), port: port.clone(), ip }),
            None => Ok(()),
        }
    }

    /// Adds the requester as a holder. Check with [`Users::admits`] first.
    pub(super) fn join(&mut self, requester: &Requester<'_>) {
        if let Err(position) = self.holders.binary_search(requester.key) {
            self.holders.insert(position, Arc::clone(requester.key));
        }
        let Some(sharing) = requester.sharing else {
            self.shared = None;
            return;
        };
        let shared = self
            .shared
            .get_or_insert_with(|| Box::new(SharedPorts { sharing: sharing.clone(), ports: BTreeMap::new() }));
        shared.ports.extend(requester.ports.iter().map(|port| (port.clone(), Arc::clone(requester.key))));
    }

    /// Removes a Service that listened on `ports`.
    pub(super) fn leave(&mut self, key: &ObjectKey, ports: &[Port]) {
        if let Ok(position) = self.holders.binary_search_by(|holder| holder.as_ref().cmp(key)) {
            self.holders.remove(position);
        }
        if self.holders.is_empty() {
            self.shared = None;
        } else if let Some(shared) = &mut self.shared {
            for port in ports {
                shared.ports.remove(port);
            }
        }
    }
}

/// The addresses of one family in one pool whose holders have one sharing key.
#[derive(Debug, Default)]
pub(super) struct Group {
    addresses: BTreeSet<Position>,
    /// The addresses on which each port is in use: an index that finds a shareable address without visiting its holders.
    ports: HashMap<Port, BTreeSet<Position>>,
}

// === impl Group ===

impl Group {
    pub(super) fn join(&mut self, position: Position, ports: &[Port]) {
        self.addresses.insert(position);
        for port in ports {
            self.ports.entry(port.clone()).or_default().insert(position);
        }
    }

    /// Frees these ports of an address.
    pub(super) fn leave(&mut self, position: Position, ports: &[Port]) {
        for port in ports {
            if let Some(positions) = self.ports.get_mut(port) {
                positions.remove(&position);
                if positions.is_empty() {
                    self.ports.remove(port);
                }
            }
        }
    }

    /// Removes an address that has no holder any more.
    pub(super) fn remove(&mut self, position: Position) {
        self.addresses.remove(&position);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.addresses.is_empty()
    }

    /// The first address that `is_allowed` and on which all `ports` are free, if it comes before `limit`.
    pub(super) fn first(
        &self,
        ports: &[Port],
        limit: Option<Position>,
        is_allowed: impl Fn(Position) -> bool,
    ) -> Option<Position> {
        let taken: SmallVec<&BTreeSet<Position>, 4> = ports.iter().filter_map(|port| self.ports.get(port)).collect();
        if taken.iter().any(|positions| positions.len() == self.addresses.len()) {
            return None;
        }
        let before = self.addresses.iter().take_while(|position| limit.is_none_or(|limit| **position < limit));
        before
            .copied()
            .find(|position| !taken.iter().any(|positions| positions.contains(position)) && is_allowed(*position))
    }
}
