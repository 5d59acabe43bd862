//! The moves to speakers that have restarted since. Their journals are gone, but their events `nodeAssigned` remain for a while.

use std::collections::BTreeMap;
use std::net::IpAddr;

use ferrolb_api::EventReason;
use ferrolb_api::annotations::EVENT_DETAILS;
use ferrolb_source::ingress;
use ferrolb_speaker::admin::Move;
use ferrolb_speaker::node::MoveDetails;
use k8s_openapi::api::core::v1::{Event, Service};
use kube::api::ListParams;
use kube::{Api, ResourceExt};

use crate::api_server::{block_on, failed_to, list_all};
use crate::output::Failure;
use crate::speakers::SpeakerArgs;

/// The moves that events tell of, oldest first, with the present addresses of their Services.
pub(crate) fn read(args: &SpeakerArgs) -> Result<Vec<Move>, Failure> {
    let (events, services) = block_on(async {
        let client = args.api_server.client().await?;
        let failed = |error| Failure::Failed(failed_to("list events and services", &error));
        let assigned = ListParams::default().fields(&format!("reason={}", EventReason::NodeAssigned));
        let events = list_all(&Api::<Event>::all(client.clone()), assigned).await.map_err(failed)?;
        Ok((events, list_all(&Api::<Service>::all(client), ListParams::default()).await.map_err(failed)?))
    })?;

    let statuses: BTreeMap<_, _> =
        services.into_iter().filter_map(|service| Some((service.uid(), service.status?))).collect();
    let mut moves = Vec::new();
    for event in &events {
        for address in statuses.get(&event.involved_object.uid).map_or_default(ingress) {
            moves.extend(of_event(event, address));
        }
    }
    Ok(merged(moves))
}

/// Each move once, oldest first. Each Service of a shared address has an event of its own.
fn merged(mut moves: Vec<Move>) -> Vec<Move> {
    moves.sort_by_key(|moved| (moved.address, moved.first_frame));
    moves.dedup_by(|next, first| {
        let is_same = (next.address, &next.from, &next.to) == (first.address, &first.from, &first.to)
            && next.first_frame.duration_since(first.first_frame).as_secs() <= 1;
        if is_same {
            first.services.append(&mut next.services);
        }
        is_same
    });
    moves.sort_by_key(|moved| moved.first_frame);
    moves
}

/// The move that an event reports; `None`: the event has no details, as that of an address without a previous owner.
fn of_event(event: &Event, address: IpAddr) -> Option<Move> {
    let MoveDetails { from, to, cause, gap_seconds } =
        serde_json::from_str(event.annotations().get(EVENT_DETAILS)?).ok()?;
    let time = event.first_timestamp.as_ref()?.0;
    let service = &event.involved_object;
    Some(Move {
        id: time.as_microsecond().unsigned_abs(),
        address,
        services: vec![format!("{}/{}", service.namespace.as_ref()?, service.name.as_ref()?)],
        epoch: 0,
        from,
        to,
        cause,
        last_contact: None,
        down: None,
        vacated: None,
        claim: time,
        first_frame: time,
        gap_seconds,
    })
}

#[cfg(test)]
mod tests {
    use ferrolb_speaker::node::MoveCause;
    use serde_json::json;

    use super::*;

    #[test]
    fn an_event_gives_the_nodes_the_cause_and_the_gap_in_any_wording() {
        let details = json!({"from": "a", "to": "b", "cause": "crash", "gapSeconds": 0.25});
        let event = json!({
            "metadata": { "annotations": { EVENT_DETAILS: details.to_string() } },
            "message": "any words",
            "firstTimestamp": "2026-01-01T00:00:00Z",
            "involvedObject": { "namespace": "default", "name": "web" },
        });
        let moved = of_event(&serde_json::from_value(event).unwrap(), [192, 0, 2, 1].into()).unwrap();
        let shared = merged(vec![moved.clone(), Move { services: vec!["default/db".to_owned()], ..moved.clone() }]);
        assert!(shared.len() == 1 && shared[0].services == ["default/web", "default/db"]);
        assert_eq!(
            (&*moved.from, &*moved.to, moved.cause, moved.gap_seconds),
            ("a", "b", MoveCause::Crash, Some(0.25))
        );
    }
}
