//! The values of `--avoid-endpoints`.

use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The connections that avoid the endpoints of a dead node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum AvoidanceScope {
    /// No connection, as in the releases up to 0.3.0.
    #[default]
    None,
    /// Those from outside the cluster to the addresses of this load balancer.
    External,
    /// All that kube-proxy translates.
    All,
}

impl AvoidanceScope {
    /// Whether no connection is selected.
    pub const fn is_none(&self) -> bool {
        matches!(self, Self::None)
    }
}

impl FromStr for AvoidanceScope {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "none" => Ok(Self::None),
            "external" => Ok(Self::External),
            "all" => Ok(Self::All),
            other => Err(format!("unknown value {other:?}; use external, all or none")),
        }
    }
}
