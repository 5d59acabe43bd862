//! What the routers would lose, named before anything changes.

use ferrolb_api::EXCLUDE_LABEL;
use ferrolb_config::PeerEndpoint;
use ferrolb_source::ObjectKey;
use ipnet::IpNet;
use k8s_openapi::api::core::v1::{ConfigMap, Node};
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::core::GroupVersionKind;
use kube::{Client, ResourceExt};
use serde_json::Value;

use super::routes::Speakers;
use crate::migrate::inventory::Inventory;
use crate::migrate::label::{LABEL, Product};
use crate::migrate::objects::{display_name, get, list, resource, text, variable};
use crate::output::Failure;

/// The losses of a move of all nodes, or of one, to a product. Differences that may cost nothing go to `notes`.
pub(in crate::migrate) async fn check(
    client: &Client,
    inventory: &Inventory,
    to: Product,
    only: Option<&str>,
    notes: &mut Vec<String>,
) -> Result<Vec<String>, Failure> {
    let mut losses = Vec::new();
    let mut speakers = Speakers::read(client, inventory).await?;
    if to == Product::Ferrolb {
        losses.extend(frr_configuration(client, inventory).await?);
        notes.extend(peer_notes(inventory, &speakers));

        // The CRDs of MetalLB 0.14 lack the field that mends this, and ferrolb's installation brings it.
        let can_be_mended = inventory.ferrolb.speaker.is_some() && mode(inventory) != Some("native");
        for family in speakers.config.pools.values().filter_map(|pool| speakers.config.uncarried_family(pool)) {
            let is_used = inventory.baseline.addresses.values().flatten().any(|address| family.contains(*address));
            let list = if is_used && can_be_mended { &mut losses } else { &mut *notes };
            list.push(format!("with ferrolb, {family}"));
        }
    }

    for node in &inventory.nodes {
        let name = node.name_any();
        let has_moved = to == Product::Ferrolb && inventory.runs_ferrolb(&name);
        if only.is_some_and(|only| only != name) || has_moved || inventory.pods_on(&name, to.other()).is_empty() {
            continue;
        }
        if to == Product::Ferrolb {
            losses.extend(unplanned(inventory, &speakers, &name));
        }

        let has_routes = speakers.plan(&name, to).advertised().next().is_some();
        if has_routes && speakers.current(&name).await.routes().is_empty() {
            notes.push(format!("{name} has no established session"));
        }
        if has_routes && inventory.workloads(to).speaker.as_ref().is_some_and(|speaker| !selects(speaker, node)) {
            losses.push(format!(
                "the nodeSelector of {}'s speakers excludes {name}, which advertises Services",
                to.name()
            ));
        }
        let last_paths = speakers.last_paths(&name).await;
        losses.extend(last_paths.mendable);
        let seconds = seconds_to_advertise(inventory, to);
        notes.extend(last_paths.unavoidable.iter().map(|route| {
            format!(
                "{route}, which has no path for about {seconds} s; with externalTrafficPolicy Local, a pod on a second node avoids that"
            )
        }));
    }
    Ok(losses)
}

/// The usual time from a node's move until the new speaker advertises. FRR-K8s has four init containers, and reloads FRR after 3 s.
pub(in crate::migrate) fn seconds_to_advertise(inventory: &Inventory, to: Product) -> u64 {
    if to == Product::Metallb && mode(inventory) != Some("native") { 15 } else { 5 }
}

fn selects(daemon_set: &DynamicObject, node: &Node) -> bool {
    let selector = daemon_set.data.pointer("/spec/template/spec/nodeSelector").and_then(Value::as_object);
    selector
        .into_iter()
        .flatten()
        .all(|(key, value)| key == LABEL || node.labels().get(key).is_some_and(|label| value == label))
}

/// What MetalLB's `ServiceBGPStatus` objects list for a node, and ferrolb would not advertise.
fn unplanned(inventory: &Inventory, speakers: &Speakers<'_>, node: &str) -> Vec<String> {
    let plan = speakers.plan(node, Product::Ferrolb);
    let mut losses = Vec::new();
    // MetalLB is not meant to advertise from an excluded node either. It does if its speaker has read a Service before its Node.
    let is_excluded = speakers.cluster.nodes.get(node).is_some_and(|node| node.labels.get(EXCLUDE_LABEL).is_some());
    if is_excluded && speakers.plan(node, Product::Metallb).services.is_empty() {
        return losses;
    }
    for status in inventory.bgp_statuses.iter().filter(|status| text(status, "/status/node") == node) {
        let key = ObjectKey::new(text(status, "/status/serviceNamespace"), text(status, "/status/serviceName"));
        let Some(service) = speakers.cluster.services.get(&key) else { continue };

        let names = status.data.pointer("/status/peers").and_then(Value::as_array).into_iter().flatten();
        for peer in names.filter_map(|name| speakers.config.peers.get(name.as_str()?)) {
            let is_planned =
                plan.services.get(&key).is_some_and(|planned| planned.peers.iter().any(|name| **name == peer.name));
            // MetalLB also lists the peers that lack the address family.
            if !is_planned && service.ingress.iter().any(|address| peer.carries(*address)) {
                losses.push(format!(
                    "MetalLB advertises Service {key} from {node} to BGPPeer {}, and ferrolb would not; compare \
                     speaker.ignoreExcludeLB, or ask `ferrolb plan` for the reason",
                    peer.name
                ));
            }
        }
    }
    losses
}

/// Configuration that only FRR reads (MetalLB 0.16.1: `bgpExtrasConfigName`, and `ConfigName` for the objects that speakers write).
async fn frr_configuration(client: &Client, inventory: &Inventory) -> Result<Vec<String>, Failure> {
    let extras = get(client, &resource::<ConfigMap>(), Some(&inventory.namespace), "bgpextras").await?;
    let mut objects = Vec::from_iter(extras.filter(|map| !text(map, "/data/extras").trim().is_empty()));

    if let Some(frr) = &inventory.metallb.frr {
        let kind = ApiResource::from_gvk(&GroupVersionKind::gvk("frrk8s.metallb.io", "v1beta1", "FRRConfiguration"));
        for object in list(client, &kind, frr.namespace().as_deref(), &ListParams::default()).await? {
            let node = text(&object, "/spec/nodeSelector/matchLabels/kubernetes.io~1hostname");
            if object.name_any() != format!("metallb-{node}") {
                objects.push(object);
            }
        }
    }

    let loss = |object: &DynamicObject| {
        format!(
            "{} configures FRR, which stops with MetalLB; express it with BGPPeers and BGPPeerOptions, or delete it",
            display_name(object)
        )
    };
    Ok(objects.iter().map(loss).collect())
}

/// Settings that ferrolb's webhook has admitted, and for which MetalLB's speakers reject their whole configuration.
pub(in crate::migrate) fn rejected_by_metallb(inventory: &Inventory) -> Vec<String> {
    if mode(inventory) != Some("native") {
        return Vec::new();
    }
    let loss = |setting| {
        format!(
            "MetalLB's native mode rejects {setting}, so a speaker of MetalLB that starts announces nothing; \
             remove it while MetalLB is needed"
        )
    };
    inventory.configuration.frr_only.iter().map(loss).collect()
}

/// MetalLB's implementation of BGP; `None`: it has no speakers.
fn mode(inventory: &Inventory) -> Option<&str> {
    Some(variable(inventory.metallb.speaker.as_ref()?, "METALLB_BGP_TYPE").unwrap_or("native"))
}

fn peer_notes(inventory: &Inventory, speakers: &Speakers<'_>) -> Vec<String> {
    let mode = mode(inventory).unwrap_or("native");
    let mut notes = Vec::new();
    for (name, peer) in &speakers.config.peers {
        if mode == "frr-k8s" && (peer.source_address.is_some() || peer.local_asn.is_some()) {
            notes.push(format!(
                "BGPPeer {name}: ferrolb applies sourceAddress and localASN, which MetalLB ignores with FRR-K8s"
            ));
        }

        // Nodes do not publish their subnets, so this is a guess.
        let PeerEndpoint::Address(address) = peer.endpoint else { continue };
        let Ok(subnet) = IpNet::new(address, if address.is_ipv4() { 24 } else { 64 }) else { continue };
        let is_near = speakers.cluster.nodes.values().any(|node| node.addresses().any(|own| subnet.contains(&own)));
        if mode == "native" && !peer.is_multihop() && !is_near {
            notes.push(format!(
                "BGPPeer {name}: if {address} is several hops away, set ebgpMultiHop, which MetalLB's native mode does not need"
            ));
        }
    }
    notes
}
