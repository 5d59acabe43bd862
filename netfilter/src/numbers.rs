//! The priorities of all chains, and the only mark. `docs/network.md` compares them with those of other programs.

/// A dry run gets its addresses, and is noted: before all other rules.
pub const DRY_RUN_START: i32 = -320;
/// Probes of rings, resets, and the translation of the API server's address: before the table `raw` (-300) and conntrack (-200).
pub const BEFORE_CONNTRACK: i32 = -310;
/// The return path notes the link of a request: after conntrack, and before a ring passes the packet on.
pub const REQUESTS: i32 = -195;
/// Repeated packets are counted, and get the link of their original: after the return path has noted theirs.
pub const REPEATED: i32 = -194;
/// Rings: before any filter of kube-proxy (-110) or Calico (-150).
pub const RINGS: i32 = -190;
/// Rings see each packet a second time while a speaker starts.
pub const RINGS_AT_START: i32 = -189;
/// The return path marks replies: after the table `mangle` (-150), whose rules may set a whole mark.
pub const REPLIES: i32 = -140;
/// A dry run that asks no filter is noted, and dropped: right after destination NAT, all of whose chains run at -100.
pub const DRY_RUN_TRANSLATED: i32 = -99;
/// Ping and the API server's address get what is left by the destination NAT of kube-proxy (-100) and firewalld (-90).
pub const AFTER_DNAT: i32 = -80;
/// The kernel's ARP for the API server's address.
pub const ARP: i32 = 0;
/// A dry run is noted, and dropped: after firewalls (0, 10), and before IPVS (98) and source NAT.
pub const DRY_RUN_END: i32 = 90;
/// What kube-proxy would masquerade gets the node's own address: before the source NAT of kube-proxy (100).
pub const NODE_ADDRESS: i32 = 99;
/// Masquerading: after the source NAT of kube-proxy, Flannel and the plugin `portmap` (100).
pub const MASQUERADE: i32 = 110;
/// Packets for dead endpoints are repeated, once firewalls and network policies have accepted them.
pub const DEAD_ENDPOINTS: i32 = 200;
/// Translated packets get their address back, and packets that would loop are dropped: after firewalls (0, 10) and source NAT.
pub const AFTER_FIREWALL: i32 = 250;

/// The default bits of the return path, in the marks of packets and of connections.
pub const RETURN_PATH_MASK: u32 = 0xf0;
