//! `ferrolb bgp reset`: what `clear bgp` does on a router.

use clap::Args;
use ferrolb_speaker::admin::{BgpPeer, Request};

use crate::speakers::Answers;
use crate::{Failure, Printer, Speakers};

/// The session to reset, and how.
#[derive(Debug, Clone, Args)]
pub struct ResetArgs {
    /// Name of the BGPPeer.
    peer: String,
    /// Keep the session: advertise all routes again, and ask the peer for its routes.
    #[arg(long)]
    soft: bool,
    /// Reset the sessions of all nodes with this peer at once.
    #[arg(long, conflicts_with = "node")]
    all_nodes: bool,
}

/// Resets the sessions of the selected speakers with a peer.
///
/// # Errors
/// A hard reset in a cluster names no node, the API server or a speaker does not answer, or none has the peer.
pub fn reset(speakers: Speakers<'_>, args: &ResetArgs, printer: Printer) -> Result<(), Failure> {
    let ResetArgs { peer, soft, all_nodes } = args;
    let refusal = match speakers {
        Speakers::Cluster(selected, _) if selected.node.is_none() && !soft && !all_nodes => {
            Some("a reset can interrupt traffic; add --node NAME, --all-nodes or --soft")
        }
        Speakers::Local(_) if *all_nodes => Some("--all-nodes needs the API server; use `kubectl ferrolb`"),
        Speakers::Cluster(..) | Speakers::Local(_) => None,
    };
    if let Some(refusal) = refusal {
        return Err(Failure::BadInput(format!("nothing was changed: {refusal}")));
    }

    let answers = speakers.ask(&Request::BgpReset { peer: peer.clone(), soft: *soft })?;
    answers.print(printer, |answers: &Answers<BgpPeer>, _| {
        let result = |before: &BgpPeer| {
            let result = match (before.is_established(), soft) {
                (true, true) => "all routes are exchanged again",
                (true, false) => "the session was reset",
                (false, true) => "nothing was sent, because the session is down",
                (false, false) => "the session was down, and starts again",
            };
            vec![before.name.clone(), before.remote.clone(), result.to_owned()]
        };
        answers.table(&["PEER", "NEIGHBOR", "RESULT"], answers.iter(), result).unwrap_or_default()
    })
}
