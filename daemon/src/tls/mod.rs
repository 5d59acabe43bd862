//! TLS for servers: versions, cipher suites and curves, and a certificate that can be replaced while serving.

mod args;
mod files;
mod identity;

use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::{self, kx_group};

pub use args::{TlsArgs, TlsError, TlsVersion};
pub use files::{Reloader, follow};
pub use identity::{Identity, IdentityError};

/// The cryptography of all servers.
#[expect(deprecated, reason = "ring has no post-quantum key exchange, but gossip and the API client use it too")]
pub fn provider() -> CryptoProvider {
    // The default of `--tls-curve-preferences`. That of rustls begins with P-384, which takes far longer.
    let kx_groups = vec![kx_group::X25519, kx_group::SECP256R1, kx_group::SECP384R1];
    CryptoProvider { kx_groups, ..ring::default_provider() }
}
