//! The last error of a BGP session.

use std::fmt;
use std::net::IpAddr;

/// The reason why a session has failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionError {
    /// The error, with its remedy.
    pub cause: String,
    /// The addresses from which the node connects; empty if the peer is a node, or the session is up.
    pub sources: Vec<IpAddr>,
}

impl fmt::Display for SessionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.cause)?;
        let sources: Vec<String> = self.sources.iter().map(IpAddr::to_string).collect();
        if sources.is_empty() { Ok(()) } else { write!(f, "; the node connects from {}", sources.join(" or ")) }
    }
}
