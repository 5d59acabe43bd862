//! The L2Advertisements that a migration has paused. They stay so if its command is killed.

use ferrolb_api::labels::PAUSED_BY_MIGRATION;
use ferrolb_api::v1beta1::L2Advertisement;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};

use crate::api_server::list_all;

pub(crate) const MESSAGE: &str = "a migration has paused layer 2; if `kubectl ferrolb migrate metallb` is no longer running, repeat \
                                  its last command at once";

/// Their names. A failure to list them gives none, since their addresses are reported as not announced anyway.
pub(crate) async fn advertisements(client: &Client) -> Vec<String> {
    let all = list_all(&Api::<L2Advertisement>::all(client.clone()), ListParams::default()).await.unwrap_or_default();
    let is_paused = |advertisement: &&L2Advertisement| {
        let selectors = advertisement.spec.node_selectors.iter().flatten();
        let mut expressions = selectors.flat_map(|selector| selector.match_expressions.iter().flatten());
        expressions.any(|expression| expression.key == PAUSED_BY_MIGRATION)
    };
    all.iter().filter(is_paused).map(ResourceExt::name_any).collect()
}
