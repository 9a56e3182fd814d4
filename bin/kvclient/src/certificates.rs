//! An authority, and the certificates that it signs, for `local certs` and `deploy`.

use std::time::{Duration, SystemTime};

use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, Error, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    SerialNumber,
};

const DAY: Duration = Duration::from_hours(24);

/// How long a certificate of a server or a client holds.
pub(crate) const YEAR: Duration = Duration::from_hours(365 * 24);

/// The names by which a machine reaches itself, or the end of a tunnel or a proxy on it.
pub(crate) const LOOPBACK_NAMES: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// A name and a key that sign certificates. The same name and key are the same authority.
pub(crate) struct Authority {
    params: CertificateParams,
    key: KeyPair,
}

/// Whom a certificate is for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Holder<'a> {
    /// A server or a node of the ECS with these host names and addresses. It connects to others too.
    Server(&'a [String]),
    Client,
}

impl Authority {
    pub(crate) fn new(name: &str, key: KeyPair) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        Self { params, key }
    }

    /// Returns the certificate that others trust, as PEM.
    pub(crate) fn own_certificate(&self, lifetime: Duration) -> Result<String, Error> {
        Ok(from_now(self.params.clone(), lifetime).self_signed(&self.key)?.pem())
    }

    /// Returns a certificate for `key` that holds for a year, as PEM.
    pub(crate) fn sign(
        &self,
        name: &str,
        holder: Holder<'_>,
        key: &KeyPair,
    ) -> Result<String, Error> {
        let (hosts, uses) = match holder {
            Holder::Server(hosts) => (hosts, vec![ServerAuth, ClientAuth]),
            Holder::Client => (&[][..], vec![ClientAuth]),
        };
        let mut params = CertificateParams::new(hosts)?;
        params.distinguished_name.push(DnType::CommonName, name);
        params.extended_key_usages = uses;
        let issuer = Issuer::from_params(&self.params, &self.key);
        Ok(from_now(params, YEAR).signed_by(key, &issuer)?.pem())
    }
}

/// Lets a certificate hold for `lifetime`, and from yesterday, because clocks differ.
fn from_now(mut params: CertificateParams, lifetime: Duration) -> CertificateParams {
    let since_1970 = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let now = rcgen::date_time_ymd(1970, 1, 1) + since_1970;
    params.not_before = now - DAY;
    params.not_after = now + lifetime;
    // By default the number comes from the key, and browsers refuse a renewal with the old number.
    params.serial_number = Some(SerialNumber::from_slice(&since_1970.as_nanos().to_be_bytes()));
    params.use_authority_key_identifier_extension = true;
    params
}
