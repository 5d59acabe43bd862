//! Serialised form of resources and problems in records: complete, except for passwords.

use ferrolb_api::v1beta2::BGPPeerSpec;
use serde::{Deserialize, Serialize, Serializer};

use crate::kinds::Scope;
use crate::problem::{Class, ObjectRef, Problem};
use crate::resource::Resource;
use crate::selectors::Selector;

/// Placeholder for a password. Whether a peer is complete depends only on the presence of a password, not on its value.
const REDACTED: &str = "(kept back)";

pub(crate) fn peers<S: Serializer>(peers: &[Resource<BGPPeerSpec>], serializer: S) -> Result<S::Ok, S::Error> {
    let redact = |password: String| if password.is_empty() { password } else { REDACTED.to_owned() };
    let without = |peer: &Resource<BGPPeerSpec>| {
        let mut peer = peer.clone();
        peer.spec.password = peer.spec.password.map(redact);
        peer
    };
    serializer.collect_seq(peers.iter().map(without))
}

/// All fields of a problem; [`Problem`] itself serialises only those that users see.
#[derive(Serialize, Deserialize)]
#[serde(remote = "Problem")]
struct Whole {
    object: ObjectRef,
    field: String,
    value: String,
    message: String,
    class: Class,
    scope: Scope,
    nodes: Vec<Selector>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    error_summary: Option<String>,
}

/// A problem with all fields, as an element of a list.
#[derive(Serialize, Deserialize)]
struct Entry(#[serde(with = "Whole")] Problem);

/// Lists of problems, for `#[serde(with = "...")]`.
pub mod problems {
    use serde::{Deserialize, Deserializer, Serializer};

    use super::Entry;
    use crate::problem::Problem;

    /// Serialises problems with all their fields.
    ///
    /// # Errors
    /// The serializer failed.
    pub fn serialize<S: Serializer>(problems: &[Problem], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(problems.iter().cloned().map(Entry))
    }

    /// Reads what [`serialize`] wrote.
    ///
    /// # Errors
    /// The deserializer failed.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Problem>, D::Error> {
        Ok(Vec::<Entry>::deserialize(deserializer)?.into_iter().map(|Entry(problem)| problem).collect())
    }
}
