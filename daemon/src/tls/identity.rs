//! Certificate chain and private key of a server.

use std::fmt;
use std::sync::Arc;

use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use thiserror::Error;
use tokio::sync::watch;

/// A certificate chain and the private key of its first certificate; cheap to clone.
#[derive(Clone)]
pub struct Identity(Arc<CertifiedKey>);

/// Reason why a certificate and its key cannot be loaded or created.
#[derive(Debug, Error)]
pub enum IdentityError {
    /// Not PEM.
    #[error("the certificate is not PEM")]
    Certificate(#[source] pem::Error),
    /// PEM without a certificate.
    #[error("the PEM text has no certificate, or is not UTF-8")]
    NoCertificate,
    /// Not PEM, or PEM without a key.
    #[error("the private key is not PEM in UTF-8")]
    Key(#[source] pem::Error),
    /// Key of an unknown type, damaged, or of another certificate.
    #[error("the private key cannot be used with the certificate")]
    Pair(#[source] rustls::Error),
    /// A self-signed certificate cannot be created.
    #[error("a self-signed certificate cannot be created")]
    SelfSigned(#[source] rcgen::Error),
}

// === impl Identity ===

impl Identity {
    /// Reads a chain and a key (PKCS #8, PKCS #1 or SEC 1), both PEM.
    ///
    /// # Errors
    /// One of the two is unreadable, or they do not belong together.
    pub fn from_pem(chain: &[u8], key: &[u8]) -> Result<Self, IdentityError> {
        let chain = CertificateDer::pem_slice_iter(chain).collect::<Result<Vec<_>, _>>();
        let chain = chain.map_err(IdentityError::Certificate)?;
        if chain.is_empty() {
            return Err(IdentityError::NoCertificate);
        }
        let key = PrivateKeyDer::from_pem_slice(key).map_err(IdentityError::Key)?;
        let pair = CertifiedKey::from_der(chain, key, &super::provider()).map_err(IdentityError::Pair)?;
        Ok(Self(Arc::new(pair)))
    }

    /// A new self-signed certificate for `name`. It encrypts connections and does not prove the identity of the server.
    ///
    /// # Errors
    /// The name is invalid in a certificate, or the system has no random numbers.
    pub fn self_signed(name: &str) -> Result<Self, IdentityError> {
        let generated = rcgen::generate_simple_self_signed(vec![name.to_owned()]).map_err(IdentityError::SelfSigned)?;
        Self::from_pem(generated.cert.pem().as_bytes(), generated.signing_key.serialize_pem().as_bytes())
    }
}

impl PartialEq for Identity {
    /// Two identities are equal if their certificate chains are.
    fn eq(&self, other: &Self) -> bool {
        self.0.cert == other.0.cert
    }
}

impl Eq for Identity {}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identity").field("certificates", &self.0.cert.len()).finish_non_exhaustive()
    }
}

/// Resolver of the newest certificate at each handshake.
#[derive(Debug)]
pub(crate) struct CertResolver(pub(crate) watch::Receiver<Option<Identity>>);

impl ResolvesServerCert for CertResolver {
    fn resolve(&self, _hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.0.borrow().as_ref().map(|identity| Arc::clone(&identity.0))
    }
}
