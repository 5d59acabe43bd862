//! The Secrets that a configuration refers to.

use crate::resources::Resources;

impl Resources {
    /// Whether a peer or the mesh takes its password from a Secret of this name.
    pub fn refers_to_secret(&self, name: &str) -> bool {
        let mut of_peers = self.bgp_peers.iter().filter_map(|peer| peer.spec.password_secret.as_ref()?.name.as_deref());
        let of_calico_peers = self.calico_peers.iter().filter_map(|peer| peer.spec.password.as_ref());
        let of_calico_mesh = self.calico_configurations.iter().filter_map(|it| it.spec.node_mesh_password.as_ref());
        let mut of_calico =
            of_calico_peers.chain(of_calico_mesh).filter_map(|password| password.secret_key_ref.as_ref());

        of_peers.any(|secret| secret == name)
            || of_calico.any(|secret| secret.name == name)
            || self.route_distribution.iter().any(|routes| routes.spec.password_secret == name)
    }
}
