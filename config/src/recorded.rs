//! Form of resources and problems in records of decisions: complete, but for passwords.

use ferrolb_api::v1beta2::BGPPeerSpec;
use serde::{Deserialize, Serialize, Serializer};

use crate::kinds::Scope;
use crate::problem::{Class, ObjectRef, Problem};
use crate::resource::Resource;
use crate::selectors::Selector;

/// Replaces a password: that there is one decides whether a peer is complete, not which.
const KEPT_BACK: &str = "(kept back)";

pub(crate) fn peers<S: Serializer>(peers: &[Resource<BGPPeerSpec>], serializer: S) -> Result<S::Ok, S::Error> {
    let kept_back = |password: String| if password.is_empty() { password } else { KEPT_BACK.to_owned() };
    let without = |peer: &Resource<BGPPeerSpec>| {
        let mut peer = peer.clone();
        peer.spec.password = peer.spec.password.map(kept_back);
        peer
    };
    serializer.collect_seq(peers.iter().map(without))
}

/// All fields of a problem; [`Problem`] itself serialises those that users see.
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

    /// Writes them with all that is known of them.
    ///
    /// # Errors
    /// Those of the serializer.
    pub fn serialize<S: Serializer>(problems: &[Problem], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(problems.iter().cloned().map(Entry))
    }

    /// Reads what [`serialize`] wrote.
    ///
    /// # Errors
    /// Those of the deserializer.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Problem>, D::Error> {
        Ok(Vec::<Entry>::deserialize(deserializer)?.into_iter().map(|Entry(problem)| problem).collect())
    }
}
