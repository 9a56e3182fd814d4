//! Reads a certificate's validity period, and whether it is marked as a certificate authority (CA).
//!
//! `rustls` reveals these only in its reasons for refusing a certificate. So the certificate is
//! verified against an empty list of CAs three times: at the earliest time, at the latest time, and
//! at a time when it is valid.

use std::time::Duration;

use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, RootCertStore};

/// The message that says why a process cannot use a CA certificate as its own, and how to make a
/// usable one.
pub(crate) const IS_AUTHORITY: &str = "is marked as a certificate authority's (CA:TRUE), as `openssl req -x509` does by default, \
    and Ringcask's programs refuse that; make it with -addext basicConstraints=critical,CA:FALSE, or with `kvclient local certs`";

const DAY_S: u64 = 24 * 60 * 60;

/// The period in which a certificate and all its intermediate certificates are valid, and whether
/// it is a CA's certificate. Times are seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Terms {
    begins_at_s: u64,
    expires_at_s: u64,
    is_authority: bool,
}

impl Terms {
    /// Warnings begin this long before a certificate expires. Automatic renewals happen earlier
    /// than that.
    const WARNING_S: u64 = 14 * DAY_S;

    pub(crate) fn of(chain: &[CertificateDer<'_>]) -> Self {
        let mut terms = Self { begins_at_s: 0, expires_at_s: u64::MAX, is_authority: false };
        for certificate in chain {
            if let Some(CertificateError::NotValidYetContext { not_before, .. }) =
                refusal(certificate, 0)
            {
                terms.begins_at_s = terms.begins_at_s.max(not_before.as_secs());
            }
            if let Some(CertificateError::ExpiredContext { not_after, .. }) =
                refusal(certificate, u64::MAX)
            {
                terms.expires_at_s = terms.expires_at_s.min(not_after.as_secs());
            }
        }
        let own = chain.first().and_then(|own| refusal(own, terms.begins_at_s));
        Self { is_authority: own.is_some_and(|why| is_about_authority(&why)), ..terms }
    }

    /// Returns when the first of the certificates expires.
    #[must_use]
    pub fn expires_at_s(&self) -> u64 {
        self.expires_at_s
    }

    /// Returns why peers refuse the certificate or soon will, worded to follow "the certificate".
    #[must_use]
    pub fn warning(&self) -> Option<String> {
        let authority = self.is_authority.then(|| IS_AUTHORITY.to_owned());
        self.why_not_valid().or(authority).or_else(|| Self::expiry_warning(self.expires_at_s))
    }

    /// Returns a warning if a certificate with this expiry has expired or soon will, worded to
    /// follow "the certificate".
    #[must_use]
    pub fn expiry_warning(expires_at_s: u64) -> Option<String> {
        let now_s = UnixTime::now().as_secs();
        match expires_at_s.checked_sub(now_s) {
            None => Some(format!("expired {} ago", span(now_s - expires_at_s))),
            Some(left_s) => {
                (left_s < Self::WARNING_S).then(|| format!("expires in {}", span(left_s)))
            }
        }
    }

    /// Returns why this certificate must not replace `old`, if there is a reason. Clients that use
    /// OpenSSL accept a CA certificate, so one CA certificate may replace another.
    pub(crate) fn objection(&self, old: &Self) -> Option<String> {
        let authority = (self.is_authority && !old.is_authority).then(|| IS_AUTHORITY.to_owned());
        self.why_not_valid().or(authority)
    }

    fn why_not_valid(&self) -> Option<String> {
        let now_s = UnixTime::now().as_secs();
        if now_s < self.begins_at_s {
            return Some(not_valid_yet(self.begins_at_s - now_s));
        }
        Self::expiry_warning(self.expires_at_s).filter(|_| now_s > self.expires_at_s)
    }
}

pub(crate) fn not_valid_yet(wait_s: u64) -> String {
    format!("becomes valid only in {}, by this machine's clock", span(wait_s))
}

/// Returns whether a certificate was refused because it is a CA's. `rustls` has no separate variant
/// for that.
pub(crate) fn is_about_authority(why: &CertificateError) -> bool {
    matches!(why, CertificateError::Other(other) if other.to_string().contains("CaUsedAsEndEntity"))
}

fn refusal(certificate: &CertificateDer<'_>, at_s: u64) -> Option<CertificateError> {
    let parsed = ParsedCertificate::try_from(certificate).ok()?;
    let (nobody, at) =
        (RootCertStore::empty(), UnixTime::since_unix_epoch(Duration::from_secs(at_s)));
    match verify_server_cert_signed_by_trust_anchor(&parsed, &nobody, &[], at, &[]) {
        Err(rustls::Error::InvalidCertificate(why)) => Some(why),
        _ => None,
    }
}

fn span(seconds: u64) -> String {
    let units = [(DAY_S, "days"), (3600, "hours"), (60, "minutes")];
    let fitting = units.into_iter().find(|(unit_s, _)| seconds >= 2 * unit_s);
    let (unit_s, name) = fitting.unwrap_or((1, "s"));
    format!("{} {name}", seconds / unit_s)
}
