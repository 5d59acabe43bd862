//! The reasons for which a node cannot have packet rules.

use thiserror::Error;

/// The reason why a node has no rings, cannot avoid dead endpoints, or makes no dry runs.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Obstacle {
    /// The speaker has not found the link with its gossip address yet.
    #[error("the speaker is not ready")]
    Starting,
    /// `--keep-connections=false`.
    #[error("speaker.keepConnections (--keep-connections) is false")]
    TurnedOff,
    /// The process may not write packet rules.
    #[error("the speaker lacks the capability NET_ADMIN")]
    NoCapability,
    /// IPVS has a connection table of its own.
    #[error("kube-proxy runs in IPVS mode (kube-ipvs0 exists); its modes iptables and nftables are supported")]
    Ipvs,
    /// A program at this interface translates packets before netfilter sees them.
    #[error("an eBPF data plane replaces kube-proxy ({0} exists, and kube-proxy does not listen on port 10249)")]
    Ebpf(&'static str),
    /// kube-proxy runs, but the program at this interface may translate packets first. Rings and avoidance stay on, and claim nothing.
    #[error("an eBPF data plane may serve Services beside kube-proxy ({0} exists)")]
    PerhapsEbpf(&'static str),
    /// Another program does the work of kube-proxy.
    #[error("{name} serves Services in place of kube-proxy ({interface} exists)")]
    OtherProxy {
        /// The program.
        name: &'static str,
        /// The interface that shows it.
        interface: &'static str,
    },
    /// Nothing shows that kube-proxy serves the node.
    #[error("the data plane is unknown: kube-proxy has no rules on the node, and does not listen on port 10249")]
    UnknownDataPlane,
    /// The kernel would drop the packets that other nodes pass to this interface.
    #[error("rp_filter is strict on {0} and the node has several uplinks; set it to 2, or set speaker.tunnel.enabled")]
    ReversePath(String),
    /// The kernel cannot send a packet to another node.
    #[error("the kernel has neither dup of nftables nor the target TEE; load nft_dup_ipv4 and nft_dup_ipv6")]
    NoDuplication,
    /// The kernel refuses rules that write to packets.
    #[error("the kernel lets no rule rewrite packets here; run the node outside a user namespace")]
    NoRewriting,
    /// A request to the kernel has failed: what was tried, and the error.
    #[error("the speaker cannot {0}: {1}")]
    Failed(&'static str, String),
}
