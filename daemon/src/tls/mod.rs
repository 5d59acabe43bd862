//! TLS for servers: versions, cipher suites and curves, and a certificate that can be replaced while serving.

mod args;
mod files;
mod identity;

pub use args::{TlsArgs, TlsError, TlsVersion};
pub use files::{Reloader, follow};
pub use identity::{Identity, IdentityError};

/// The cryptography of all servers.
#[expect(deprecated, reason = "ring has no post-quantum key exchange, but gossip and the API client use it too")]
pub fn provider() -> rustls::crypto::CryptoProvider {
    rustls::crypto::ring::default_provider()
}
