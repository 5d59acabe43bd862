//! A load balancer on the cluster, with a Service. The measurements use ferrolb and MetalLB through this one type.

use std::net::IpAddr;

use super::{SERVICE, STEADY, VALUES};
use crate::bench::sole_owner;
use crate::clock;
use crate::cluster::{Cluster, METALLB_NAMESPACE, MetalLbMode, NAMESPACE, web};
use crate::error::Error;
use crate::pools::layer_2_pool;
use crate::probe::ProbeOptions;

/// The pool of [`VALUES`], for MetalLB.
const POOL: &str = "10.10.128.0/17";
/// Selects the speakers of either product.
const SPEAKERS: &str = "--selector=app.kubernetes.io/component=speaker";

/// A load balancer that is measured.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Product {
    Ferrolb,
    MetalLb,
}

/// An installed load balancer that announces [`SERVICE`].
#[derive(Debug)]
pub(super) struct Installation<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) product: Product,
    /// The address of [`SERVICE`].
    pub(super) address: IpAddr,
    /// The worker nodes.
    pub(super) nodes: Vec<String>,
}

// === impl Product ===

impl Product {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Ferrolb => "ferrolb",
            Self::MetalLb => "MetalLB",
        }
    }

    /// The name of the speaker's process.
    pub(super) fn speaker(self) -> &'static str {
        match self {
            Self::Ferrolb => "ferrolb-speaker",
            Self::MetalLb => "speaker",
        }
    }

    pub(super) fn namespace(self) -> &'static str {
        match self {
            Self::Ferrolb => NAMESPACE,
            Self::MetalLb => METALLB_NAMESPACE,
        }
    }

    /// Installs the product with its default settings and one layer 2 pool.
    pub(super) fn install(self, cluster: &Cluster) -> Result<(), Error> {
        match self {
            Self::Ferrolb => install_ferrolb(cluster, &[]),
            Self::MetalLb => install_metallb(cluster, MetalLbMode::Native),
        }
    }

    /// Removes the product with its CRDs, since both charts have CRDs of the same names.
    pub(super) fn uninstall(self, cluster: &Cluster) -> Result<(), Error> {
        match self {
            Self::Ferrolb => {
                cluster.uninstall()?;
                cluster.kubectl(&["delete", "crd", "--selector", "app.kubernetes.io/name=ferrolb"])?;
            }
            Self::MetalLb => {
                let mut arguments = vec!["uninstall", "metallb", "--namespace", METALLB_NAMESPACE];
                arguments.extend(["--wait", "--cascade=foreground"]);
                cluster.helm(&arguments, "")?;
            }
        }
        Ok(())
    }
}

/// Installs or upgrades ferrolb with further flags of Helm. As with MetalLB, the network plugin provides the routes to pods.
pub(super) fn install_ferrolb(cluster: &Cluster, flags: &[&str]) -> Result<(), Error> {
    cluster.install(VALUES, &[&["--set=routeDistribution.enabled=false"], flags].concat()).map(drop)
}

/// Installs MetalLB, or changes its mode.
pub(super) fn install_metallb(cluster: &Cluster, mode: MetalLbMode) -> Result<(), Error> {
    cluster.install_metallb(mode, &layer_2_pool(METALLB_NAMESPACE, POOL))
}

// === impl Installation ===

impl<'a> Installation<'a> {
    /// Installs the product and the Service, with a pod on every node.
    pub(super) fn new(cluster: &'a Cluster, product: Product) -> Result<Self, Error> {
        product.install(cluster)?;
        cluster.apply(&web(SERVICE, "", ""))?;
        let Some(address) = cluster.addresses("default", SERVICE)?.pop() else {
            return Err(Error::Refused { reason: format!("{SERVICE} has no address") });
        };

        let installation = Self { cluster, product, address, nodes: cluster.lab().layout().node_names() };
        installation.wait_for_rollout()?;
        installation.serve_from(&installation.nodes)?;
        Ok(installation)
    }

    /// Waits until exactly one node answers for the address, and returns that node.
    pub(super) fn owner(&self) -> Result<String, Error> {
        self.cluster.wait_for("one node answers", |cluster| sole_owner(cluster.lab(), self.address))
    }

    /// Puts the Service's pods on these nodes. Waits until each pod answers the client and no connection fails.
    pub(super) fn serve_from(&self, nodes: &[String]) -> Result<(), Error> {
        self.cluster.serve_from(&[SERVICE], nodes)?;

        let options = ProbeOptions { duration: STEADY, answers: true, ..ProbeOptions::new((self.address, 80)) };
        self.cluster.wait_for("every pod answers", |cluster| {
            let seen = cluster.lab().probe(&options).ok()?.wait().ok()?;
            (seen.failures == 0 && seen.backends.len() == nodes.len()).then_some(())
        })
    }

    /// Boots the crashed owner, and waits until its speaker has joined the others and its pod answers.
    pub(super) fn restore(&self, owner: &str) -> Result<(), Error> {
        self.cluster.lab().heal(owner)?;
        self.wait_for_return(owner)?;
        self.serve_from(&self.nodes)
    }

    /// Waits until the speakers have accepted a former owner again. MetalLB shows this by moving the address back.
    pub(super) fn wait_for_return(&self, owner: &str) -> Result<(), Error> {
        match self.product {
            Product::Ferrolb => self.cluster.wait_for_members()?,
            Product::MetalLb => self.cluster.wait_for(&format!("the address is back on {owner}"), |cluster| {
                (sole_owner(cluster.lab(), self.address)? == owner).then_some(())
            })?,
        }

        clock::pause(STEADY);
        Ok(())
    }

    /// Replaces all controller and speaker pods by a rolling update, as an upgrade does.
    pub(super) fn replace_pods(&self) -> Result<(), Error> {
        self.rollout(&["restart"])?;
        self.wait_for_rollout()
    }

    /// Replaces the speaker of one node.
    pub(super) fn replace_speaker(&self, node: &str) -> Result<(), Error> {
        let on_node = format!("--field-selector=spec.nodeName={node}");
        self.cluster.kubectl(&["delete", "pod", "--namespace", self.product.namespace(), SPEAKERS, &on_node])?;
        self.wait_for_rollout()
    }

    /// The logs of all speakers. Each line begins with its pod and its time.
    pub(super) fn speaker_logs(&self) -> Result<String, Error> {
        let mut arguments = vec!["logs", "--namespace", self.product.namespace(), SPEAKERS];
        arguments.extend(["--tail=-1", "--prefix", "--timestamps", "--request-timeout=10s"]);
        self.cluster.wait_for("every kubelet serves logs", |cluster| cluster.kubectl(&arguments).ok())
    }

    pub(super) fn drain(&self, node: &str) -> Result<(), Error> {
        self.cluster
            .kubectl(&["drain", node, "--ignore-daemonsets", "--delete-emptydir-data", "--timeout=2m"])
            .map(drop)
    }

    pub(super) fn wait_for_rollout(&self) -> Result<(), Error> {
        self.rollout(&["status", "--timeout=3m"])
    }

    /// Runs `kubectl rollout` for the controllers and for the speakers.
    fn rollout(&self, arguments: &[&str]) -> Result<(), Error> {
        let release = self.product.name().to_lowercase();
        for workload in [format!("deployment/{release}-controller"), format!("daemonset/{release}-speaker")] {
            let target = [&workload, "--namespace", self.product.namespace()];
            self.cluster.kubectl(&[&["rollout"], arguments, &target].concat())?;
        }
        Ok(())
    }
}
