//! Decides whether to keep the certificate in the Secret, renew it, or replace it together with its CA.

use ferrolb_daemon::tls::Identity;
use jiff::{SignedDuration, Timestamp};

use super::ca::{CertificateInfo, is_signed_by, parse};
use super::secret::{SecretData, ServiceName};

/// A certificate is replaced when its remaining validity falls to the total divided by this.
const RENEWAL_DIVISOR: i32 = 3;

/// Decision about the certificate in the Secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Decision {
    /// The certificate is good.
    Keep {
        /// The certificate and its key.
        identity: Identity,
        /// When to decide again at the latest.
        until: Timestamp,
    },
    /// The CA signs a new certificate.
    Renew(Reason),
    /// A new CA and a new certificate are created.
    Create(Reason),
}

/// Reason to replace a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// The Secret has no certificate.
    Absent,
    /// The certificate or the CA is invalid, or the key does not match.
    Unusable,
    /// The CA has less than a third of its validity left, or is not valid yet.
    CaAge,
    /// The certificate has less than a third of its validity left, or is not valid yet.
    Age,
    /// The certificate is for another name.
    Name,
    /// The certificate is signed by another CA.
    Foreign,
}

/// Decides about the data of the Secret.
pub fn decide(data: &SecretData, service: &ServiceName, now: Timestamp) -> Decision {
    let Some(bundle) = data.ca.as_deref() else { return Decision::Create(Reason::Absent) };
    let ca = match parse(bundle) {
        Some(ca) if ca.is_ca => ca,
        Some(_) | None => return Decision::Create(Reason::Unusable),
    };
    let Some(ca_until) = renewal_time(&ca, now) else { return Decision::Create(Reason::CaAge) };
    // Without its key the CA cannot sign; as long as the certificate is good, it need not.
    let replace = if data.ca_key.is_some() { Decision::Renew } else { Decision::Create };
    let (Some(certificate), Some(key)) = (data.certificate.as_deref(), data.key.as_deref()) else {
        return replace(Reason::Absent);
    };
    let (Some(info), Ok(identity)) = (parse(certificate), Identity::from_pem(certificate, key)) else {
        return replace(Reason::Unusable);
    };
    if !is_signed_by(certificate, bundle) {
        return replace(Reason::Foreign);
    }
    if !info.names.contains(&service.dns_name()) {
        return replace(Reason::Name);
    }
    match renewal_time(&info, now) {
        Some(until) => Decision::Keep { identity, until: until.min(ca_until) },
        None => replace(Reason::Age),
    }
}

/// The time at which renewal is due; `None`: it is due already, or the certificate is not valid yet.
fn renewal_time(info: &CertificateInfo, now: Timestamp) -> Option<Timestamp> {
    let validity = info.not_after.duration_since(info.not_before);
    let until = info.not_after.checked_sub(validity / RENEWAL_DIVISOR).ok()?;
    (info.not_before <= now && now < until && validity > SignedDuration::ZERO).then_some(until)
}
