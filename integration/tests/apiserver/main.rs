//! Tests that need a real etcd and kube-apiserver, which they start themselves.
//!
//! Needs `lab/kubernetes/get.sh` to have built them (`make kubernetes`) or a Go compiler; without either
//! the tests are skipped. Beside `lab` they need the binaries `ferrolb-controller` and `ferrolb`, which a build of the
//! workspace puts there.

#[cfg(test)]
mod ask;
#[cfg(test)]
mod bundle;
#[cfg(test)]
mod certificate;
#[cfg(test)]
mod collections;
#[cfg(test)]
mod common;
#[cfg(test)]
mod control_plane;
#[cfg(test)]
mod duties;
#[cfg(test)]
mod fleet;
#[cfg(test)]
mod installation;
#[cfg(test)]
mod interruptions;
#[cfg(test)]
mod kinds;
#[cfg(test)]
mod kubectl;
#[cfg(test)]
mod kubelet;
#[cfg(test)]
mod load;
#[cfg(test)]
mod migration;
#[cfg(test)]
mod modes;
#[cfg(test)]
mod node_failure;
#[cfg(test)]
mod node_summaries;
#[cfg(test)]
mod older_configuration;
#[cfg(test)]
mod peers;
#[cfg(test)]
mod pending;
#[cfg(test)]
mod planted;
#[cfg(test)]
mod polling;
#[cfg(test)]
mod refusals;
#[cfg(test)]
mod reviewer;
#[cfg(test)]
mod rights;
#[cfg(test)]
mod schemas;
#[cfg(test)]
mod scraping;
#[cfg(test)]
mod tenants;
#[cfg(test)]
mod webhooks;
