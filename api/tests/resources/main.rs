//! The resources, compared with the schemas of MetalLB and Calico and with the committed CRDs.

mod calico;
mod committed_crds;
mod conversion;
mod golden;
