//! The values of `--checks`.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// What a speaker does about the checks of its own node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "camelCase")]
pub enum CheckMode {
    /// A failed check is a fault, and moves addresses.
    #[default]
    Move,
    /// A failed check is a fault.
    Report,
    /// No check runs.
    Off,
}

impl CheckMode {
    /// Whether failed checks move addresses.
    pub const fn is_move(&self) -> bool {
        matches!(self, Self::Move)
    }
}
