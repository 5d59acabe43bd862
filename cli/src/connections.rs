//! The connections that nodes keep when addresses move, in `ferrolb status` and `ferrolb explain`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use ferrolb_speaker::admin::{Connections, MoveEffect, ServiceStatus, Status};

use crate::output::table;
use crate::speakers::Answers;

/// The remark on a node in `ferrolb status`: whether a reboot would break connections that it carries for other nodes.
pub(crate) fn remark(status: &Status, announced: usize) -> Option<String> {
    let connections = &status.connections;
    if !connections.kept && connections.limits.is_empty() {
        return None;
    }
    let carried = |count| format!("still carries {count} {}", if count == 1 { "connection" } else { "connections" });
    Some(match (status.is_draining(), connections.held) {
        (false, None | Some(0)) => return None,
        (false, Some(count)) => format!("{} of addresses that have moved", carried(count)),
        (true, _) if announced > 0 => "draining: still announces addresses".to_owned(),
        (true, _) if !connections.kept => "drained: could not keep its connections".to_owned(),
        (true, None) => "drained: counting its connections".to_owned(),
        (true, Some(0)) => "drained: carries no connections".to_owned(),
        (true, Some(count)) => format!("drained: {}", carried(count)),
    })
}

/// The reasons why a move resets connections, one in each line, with the nodes that report it.
pub(crate) fn limits(answers: &Answers<ServiceStatus>) -> String {
    let mut nodes: BTreeMap<&String, Vec<&str>> = BTreeMap::new();
    for (node, answer) in answers.iter() {
        for limit in &answer.connections.limits {
            nodes.entry(limit).or_default().push(node);
        }
    }

    let mut text = String::new();
    for (limit, nodes) in nodes {
        let is_everywhere = nodes.len() > 1 && nodes.len() == answers.all.len();
        let nodes = if is_everywhere { "all nodes".to_owned() } else { named(&nodes.join(", ")) };
        writeln!(text, "A move can reset connections on {nodes}: {limit}.").ok();
    }
    text
}

/// What a move of each address would do, in the words of the speaker on `node`. With BGP, only each node itself knows that it stays.
pub(crate) fn move_effects(answers: &Answers<ServiceStatus>, node: &str) -> String {
    let all = || answers.iter().flat_map(|(_, answer)| &answer.moves);
    let own = answers.iter().filter(|(name, _)| *name == node).flat_map(|(_, answer)| &answer.moves);

    let mut text = String::new();
    for MoveEffect { address, ends_sessions, causes, move_after_seconds, .. } in own {
        if !ends_sessions {
            writeln!(text, "A move of {address} keeps its sessions.").ok();
            continue;
        }

        writeln!(text, "A move of {address} would end sessions:").ok();
        for cause in causes {
            let remedy = cause.remedy.as_ref().map_or_default(|remedy| format!("; {remedy}"));
            writeln!(text, "  - {}{remedy}", cause.message).ok();
        }
        let stays: BTreeSet<_> = all().filter(|it| it.address == *address).flat_map(|it| &it.stays_on).collect();
        for stay in stays {
            writeln!(text, "  It stays on {}, although {}.", stay.node, stay.message).ok();
        }
        if *move_after_seconds > 0 {
            writeln!(
                text,
                "  Cordons, hints and rebalancing do not move it, and in layer 2 a silent owner is awaited for {move_after_seconds} s. \
                 With nodeFailure.moveAfterSeconds: 0, it moves at once."
            )
            .ok();
        }
    }
    text
}

/// The part of `ferrolb explain`: a row for each node that still carries connections after a move, then the effect of a move as
/// `node` sees it, and the limits.
pub(crate) fn of_service(answers: &Answers<ServiceStatus>, node: &str) -> String {
    let mut rows = Vec::new();
    for (node, answer) in answers.iter() {
        let Connections { kept: true, held: Some(held @ 1..), ring, .. } = answer.connections.clone() else { continue };
        let ring = if ring.is_empty() { "-".to_owned() } else { Vec::from_iter(ring).join(", ") };
        rows.push(vec![named(node), held.to_string(), ring]);
    }

    let mut text = move_effects(answers, node) + &limits(answers);
    if !rows.is_empty() {
        text.insert_str(0, &table(&["NODE", "CONNECTIONS HELD", "PASSES PACKETS TO"], &rows));
    }
    if text.is_empty() { text } else { format!("\n{text}") }
}

/// The explanation of a local speaker does not name its node.
fn named(node: &str) -> String {
    if node.is_empty() { "this node" } else { node }.to_owned()
}

#[cfg(test)]
mod tests {
    use ferrolb_speaker::plan::Explanation;
    use serde_json::json;

    use super::*;
    use crate::speakers::tests::{cluster, rows};

    fn answer(draining: bool, held: Option<u64>, limits: &[&str]) -> Status {
        let status = json!({
            "members": [{"me": true, "draining": draining}, {"draining": true}],
            "connections": {"kept": limits.is_empty(), "held": held, "ring": ["b"], "limits": limits},
        });
        serde_json::from_value(status).unwrap()
    }

    #[test]
    fn a_drained_node_is_called_free_only_after_a_count_of_zero() {
        assert_eq!(remark(&answer(true, None, &["no rules"]), 0).unwrap(), "drained: could not keep its connections");
        let remark = |draining, held, announced| remark(&answer(draining, held, &[]), announced).unwrap_or_default();
        assert_eq!(remark(true, Some(0), 0), "drained: carries no connections");
        assert_eq!(remark(true, Some(0), 1), "draining: still announces addresses");
        assert_eq!(remark(true, None, 0), "drained: counting its connections");
        assert_eq!(remark(true, Some(2), 0), "drained: still carries 2 connections");
        assert_eq!(remark(false, Some(1), 3), "still carries 1 connection of addresses that have moved");
        assert_eq!(remark(false, Some(0), 3), "");
    }

    #[test]
    fn holders_and_limits_are_listed_and_an_older_speaker_is_left_out() {
        let explained = |status: Status| {
            json!(ServiceStatus {
                explanation: Explanation::default(),
                connections: status.connections,
                moves: Vec::new()
            })
        };
        let answers = cluster([
            ("a", Ok(explained(answer(false, Some(3), &[])))),
            ("b", Ok(explained(answer(false, None, &["no rules"])))),
            ("c", Ok(json!(Explanation::default()))),
        ]);
        assert_eq!(
            rows(of_service(&answers, "a").trim_start())[1..],
            ["a 3 b", "A move can reset connections on b: no rules."]
        );
    }
}
