//! Faults, the first part of `ferrolb status`.

use std::net::IpAddr;

use ferrolb_config::Problem;
use serde::{Deserialize, Serialize};

use super::fault_code::FaultCode;

/// A condition that keeps clients from a Service or pods from each other, or that will at the next failure; or a remark.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Fault {
    /// The kind of fault.
    pub code: FaultCode,
    /// The object that has the fault, as kind and name: `Service default/web`, `Node node-1`.
    pub object: String,
    /// The address of the Service, if the fault concerns one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<IpAddr>,
    /// The fault and its remedy, as a sentence. Speakers that see the same fault use the same words.
    pub message: String,
    /// The message without the details that only the reporting node knows; `None`: the message has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub summary: Option<String>,
    /// The addresses from which the reporting node connects to a router, if the message names them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sources: Vec<IpAddr>,
}

impl Fault {
    /// A fault that concerns no single address. `name` includes the namespace, if the object has one.
    pub fn new(code: FaultCode, kind: &str, name: impl std::fmt::Display, message: impl Into<String>) -> Self {
        let object = format!("{kind} {name}");
        Self { code, object, address: None, message: message.into(), summary: None, sources: Vec::new() }
    }

    /// The name of the object, if it is of this kind.
    pub fn name_of(&self, kind: &str) -> Option<&str> {
        self.object.strip_prefix(kind)?.strip_prefix(' ')
    }
}

impl From<&Problem> for Fault {
    fn from(problem: &Problem) -> Self {
        let object = problem.object.to_string();
        let message = problem.without_object();
        Self { code: FaultCode::Configuration, object, address: None, message, summary: None, sources: Vec::new() }
    }
}
