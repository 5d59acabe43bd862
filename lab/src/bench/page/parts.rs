//! The parts of `make bench`: their commands, and the tables that they print.

/// A command that measures some tables of the page.
#[derive(Debug)]
pub(super) struct Part {
    /// The name in `make bench PARTS=...`.
    pub(super) name: &'static str,
    /// The program, relative to the folder of `lab`, and its arguments.
    pub(super) command: &'static str,
    pub(super) tables: &'static [&'static str],
}

/// All parts, the most important first.
pub(super) const PARTS: &[Part] = &[
    Part {
        name: "failures",
        command: "lab cluster bench --metallb --parts failures --logs target/failures",
        tables: &["failures"],
    },
    Part {
        name: "crashes",
        command: "lab cluster bench --metallb --parts crashes --crashes 5",
        tables: &["crashes", "moves"],
    },
    Part { name: "connections", command: "lab cluster bench --metallb --parts connections", tables: &["connections"] },
    Part { name: "fabric", command: "lab bench --parts fabric", tables: &["fabric"] },
    Part { name: "services", command: "lab apibench --metallb", tables: &["all-at-once", "one-by-one"] },
    Part {
        name: "memory",
        command: "lab cluster bench --metallb --parts memory --nodes 1 --services 1000",
        tables: &["memory"],
    },
    Part { name: "cost", command: "lab cluster bench --metallb --parts cost", tables: &["cost"] },
    Part {
        name: "dead-pods",
        command: "lab cluster bench --parts dead-pods,node-failures --crashes 5 --failures 2",
        tables: &["dead-pods"],
    },
    Part {
        name: "keepalived",
        command: "lab bench --parts crashes --crashes 11 --keepalived 11",
        tables: &["profile-default"],
    },
    Part {
        name: "fast",
        command: "lab bench --parts crashes --crashes 11 --keepalived 0 --profile fast",
        tables: &["profile-fast"],
    },
    Part { name: "detection", command: "examples/bounds", tables: &["detection"] },
    Part { name: "takeover", command: "lab bench --parts takeover", tables: &["takeover"] },
    Part { name: "control-plane", command: "lab bench --parts control-plane --crashes 5", tables: &["control-plane"] },
    Part { name: "fleet", command: "lab bench --parts fleet", tables: &["fleet"] },
    Part { name: "fleet", command: "examples/fleet 1000 40", tables: &["fleet-simulated"] },
    Part { name: "bgp", command: "examples/deliver 1 100000", tables: &["bgp-time", "bgp-cost"] },
    Part { name: "kernel", command: "lab bench --parts kernel", tables: &["kernel"] },
    Part { name: "bfd", command: "examples/detect 7 20", tables: &["bfd-detection", "bfd-load"] },
    Part { name: "arp", command: "examples/flood", tables: &["arp"] },
];
