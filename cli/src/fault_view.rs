//! Faults as people read them: one row for each cause, and the remedies.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use ferrolb_speaker::admin::{Fault, FaultCode, Status};

use crate::faults::ClusterFault;
use crate::output::{Printer, counted, table};

/// Maximum number of rows for one kind of fault, so that ten thousand Services do not hide the other faults.
pub(crate) const MAX_ROWS: usize = 10;
/// Maximum number of nodes that a row names.
const MAX_NODES: usize = 3;

/// The nodes for which a list of faults is complete.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Coverage {
    Cluster,
    /// The nodes that were asked, and the other members of gossip. Without gossip, a speaker knows of no others.
    Nodes {
        asked: BTreeSet<String>,
        others: BTreeSet<String>,
    },
}

impl Coverage {
    /// The coverage of some nodes, of which those with a status have answered.
    pub(crate) fn of_nodes<'a>(
        asked: impl Iterator<Item = &'a str>,
        statuses: impl Iterator<Item = &'a Status>,
    ) -> Self {
        let asked: BTreeSet<String> = asked.map(str::to_owned).collect();
        let members = statuses.flat_map(|status| &status.members).map(|member| &member.name);
        let others = members.filter(|name| !asked.contains(*name)).cloned().collect();
        Self::Nodes { asked, others }
    }

    /// The known nodes that were not asked; `None`: the whole cluster was.
    pub(crate) const fn not_asked(&self) -> Option<&BTreeSet<String>> {
        match self {
            Self::Cluster => None,
            Self::Nodes { others, .. } => Some(others),
        }
    }

    /// The sentence for an empty list of faults.
    pub(crate) fn no_faults(&self) -> String {
        match self {
            Self::Cluster => "No faults.".to_owned(),
            Self::Nodes { asked, others } if others.is_empty() => format!("No faults on {}.", listed(asked)),
            Self::Nodes { asked, others } => {
                format!(
                    "No faults on {}; {} not asked.",
                    listed(asked),
                    counted(others.len(), "node was", "nodes were")
                )
            }
        }
    }
}

/// The table of faults.
pub(crate) fn faults(faults: &[ClusterFault], coverage: &Coverage, printer: Printer) -> String {
    if faults.is_empty() {
        return printer.mark(true, &coverage.no_faults()) + "\n";
    }
    by_code("FAULT", faults, |code| printer.mark(false, code))
}

/// The table of remarks; empty if there are none.
pub(crate) fn remarks(remarks: &[ClusterFault]) -> String {
    if remarks.is_empty() { String::new() } else { by_code("REMARK", remarks, str::to_owned) }
}

/// A line for each kind of fault.
pub(crate) fn remedies(faults: &[ClusterFault]) -> String {
    let codes: BTreeSet<FaultCode> = by_cause(faults).iter().map(|each| each.fault.code).collect();
    let mut text = String::new();
    for code in codes {
        if let Some(remedy) = remedy(code) {
            writeln!(text, "Remedy for {code}: {remedy}").ok();
        }
    }
    text
}

/// The manual's remedy, with its links as plain text; `None`: the code is of a later version.
fn remedy(code: FaultCode) -> Option<String> {
    let remedy = code.definition().remedy.trim();
    (code != FaultCode::Other).then(|| remedy.replace("](", " (docs/").replace('[', ""))
}

/// The faults in their order, with one entry for those that differ only in the Node, or in its source address.
pub(crate) fn by_cause<'a>(faults: impl IntoIterator<Item = &'a ClusterFault>) -> Vec<ClusterFault> {
    let mut groups: BTreeMap<_, (usize, Vec<&ClusterFault>)> = BTreeMap::new();
    let mut without_pods = BTreeSet::new();
    for (position, each) in faults.into_iter().enumerate() {
        let Fault { code, object, address, message, summary, sources } = &each.fault;
        // A Service that has lost its pods needs no second row.
        if *code == FaultCode::EndpointsDown {
            without_pods.insert(object);
        } else if *code == FaultCode::NotAnnounced && without_pods.contains(object) {
            continue;
        }

        let object = if each.fault.name_of("Node").is_some() { "Node" } else { object };
        let cause = summary.as_ref().filter(|_| !sources.is_empty()).unwrap_or(message);
        groups.entry((code, object, address, cause, sources.is_empty())).or_insert((position, Vec::new())).1.push(each);
    }

    let ordered: BTreeMap<_, _> = groups.into_values().collect();
    ordered.values().filter_map(|group| joined(group)).collect()
}

fn joined(group: &[&ClusterFault]) -> Option<ClusterFault> {
    let mut fault = group.first()?.fault.clone();
    let mut names = BTreeSet::new();
    let mut sources = BTreeSet::new();
    let mut nodes = BTreeSet::new();
    for each in group {
        names.extend(each.fault.name_of("Node").map(str::to_owned));
        sources.insert(each.fault.sources.iter().map(ToString::to_string).collect::<Vec<_>>().join(" or "));
        nodes.extend(each.nodes.iter().cloned());
    }

    if names.len() > 1 {
        fault.object = format!("Nodes {}", listed(&names));
    }
    if let Some(summary) = &fault.summary
        && sources.len() > 1
    {
        fault.message = format!("{summary}; the nodes connect from {}", listed(&sources));
    }
    Some(ClusterFault { fault, nodes })
}

fn by_code(head: &str, faults: &[ClusterFault], mark: impl Fn(&str) -> String) -> String {
    let mut rows = Vec::new();
    for of_code in by_cause(faults).chunk_by(|a, b| a.fault.code == b.fault.code) {
        let Some(first) = of_code.first() else { continue };
        let code = mark(&first.fault.code.to_string());
        for ClusterFault { fault, nodes } in of_code.iter().take(MAX_ROWS) {
            rows.push(vec![code.clone(), fault.object.clone(), fault.message.clone() + &seen_on(nodes)]);
        }
        if of_code.len() > MAX_ROWS {
            rows.push(vec![code, format!("{} more", of_code.len() - MAX_ROWS), "--output json lists all".to_owned()]);
        }
    }
    table(&[head, "OBJECT", "MESSAGE"], &rows)
}

/// The nodes that report a fault, to append to its message.
pub(crate) fn seen_on(nodes: &BTreeSet<String>) -> String {
    if nodes.is_empty() { String::new() } else { format!(" (seen on {})", listed(nodes)) }
}

fn listed(names: &BTreeSet<String>) -> String {
    let named = names.iter().take(MAX_NODES).map(String::as_str).collect::<Vec<_>>().join(", ");
    if names.len() > MAX_NODES { format!("{named} and {} more", names.len() - MAX_NODES) } else { named }
}
