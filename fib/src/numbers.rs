//! The priorities of all policy rules, and the numbers of their routing tables. `docs/network.md` compares them with those of other programs.

/// Priority of the rules of the return path. Rules of network plugins that lead pods' packets elsewhere follow from 99.
pub const RETURN_PATH_RULE: u32 = 90;
/// The tables of its gateways, in the order of their list.
pub const RETURN_PATH_TABLES: std::ops::RangeInclusive<u32> = 17_901..=17_915;

/// Priority of the rule for packets that name the tunnel's device.
pub const TUNNEL_RULE: u32 = 1789;
/// The table with the default route through that device is this number plus the UDP port.
pub const TUNNEL_TABLES: u32 = 179_000_000;

/// Priority of the rules of [`LoopPrevention`](crate::plan::LoopPrevention): just before that of the main table.
pub const LOOP_RULE: u32 = 32_765;
/// Number of their table.
pub const LOOP_TABLE: u32 = 179;
