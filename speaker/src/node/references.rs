//! Whether an update would lose routes to a missing Secret, BFDProfile or Community.
//!
//! A running speaker keeps the last complete state of a peer or advertisement. A new one has no such state, and leaves the session or the
//! routes out. It is not ready while other members have what it lacks, so that the update does not replace them too. In a first
//! installation no member has that, and a router that is down has nothing to do with it.

use super::Node;

impl Node {
    /// The missing object that keeps this speaker from being ready; `None`: there is none.
    pub fn awaited_reference(&self) -> Option<String> {
        let (snapshot, view) = (&self.snapshot, &self.snapshot.view);
        let config = snapshot.config.as_ref()?;
        let labels = snapshot.cluster.nodes.get(snapshot.me.as_str()).map_or_default(|node| node.labels.clone());
        // A member whose facts have not arrived may have the routes.
        let mut others = view.members.keys().filter(|name| **name != snapshot.me).map(|name| view.facts.get(name));

        let mut peers = config.peers.values().filter(|peer| !peer.is_complete());
        if let Some(peer) = peers.clone().find(|peer| peer.covers_node(&labels))
            && let Some((kind, name)) = peer.missing_object()
            && peers
                .any(|peer| others.clone().any(|facts| facts.is_none_or(|it| it.established.contains_key(&peer.name))))
        {
            return Some(format!("the {kind} {name:?} of BGPPeer {}, without which it has no session", peer.name));
        }

        let advertisement = config.bgp_advertisements.iter().find(|it| !it.is_complete() && it.covers_node(&labels))?;
        others
            .any(|facts| facts.is_none_or(|facts| facts.keeps_advertisement))
            .then(|| format!("the Community of BGPAdvertisement {}, without which it lacks routes", advertisement.name))
    }
}
