//! A certificate authority (CA), and the certificates that it signs, for `local certs` and
//! `deploy`.

use std::time::{Duration, SystemTime};

use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, Error, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    SerialNumber,
};

const DAY: Duration = Duration::from_hours(24);

/// How long a server's or a client's certificate is valid.
pub(crate) const YEAR: Duration = Duration::from_hours(365 * 24);

/// The names under which a machine reaches itself, including the local end of a tunnel or proxy.
pub(crate) const LOOPBACK_NAMES: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// A CA: a name and a key that sign certificates. The same name and key always form the same CA.
pub(crate) struct CertificateAuthority {
    params: CertificateParams,
    key: KeyPair,
}

/// Whom a certificate is for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Holder<'a> {
    /// A server or an ECS node with these host names and addresses. Its certificate is also valid
    /// for connecting to others.
    Server(&'a [String]),
    Client,
}

impl CertificateAuthority {
    pub(crate) fn new(name: &str, key: KeyPair) -> Self {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        Self { params, key }
    }

    /// Returns the CA's self-signed root certificate, as PEM.
    pub(crate) fn own_certificate(&self, lifetime: Duration) -> Result<String, Error> {
        Ok(from_now(self.params.clone(), lifetime).self_signed(&self.key)?.pem())
    }

    /// Returns a certificate for `key` that is valid for a year, as PEM.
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

/// Makes a certificate valid for `lifetime` from now, and backdates it by a day to allow for clock
/// skew.
fn from_now(mut params: CertificateParams, lifetime: Duration) -> CertificateParams {
    let since_1970 = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let now = rcgen::date_time_ymd(1970, 1, 1) + since_1970;
    params.not_before = now - DAY;
    params.not_after = now + lifetime;
    // By default the serial number derives from the key, and browsers refuse a renewed certificate
    // with the old number.
    params.serial_number = Some(SerialNumber::from_slice(&since_1970.as_nanos().to_be_bytes()));
    params.use_authority_key_identifier_extension = true;
    params
}
