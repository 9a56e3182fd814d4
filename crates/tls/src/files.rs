//! Reads certificates and private keys from PEM files.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::RootCertStore;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};

use crate::error::Error;
use crate::session::in_words;
use crate::terms::Terms;

/// The longest file that is read: twenty times the list of all public CAs.
const FILE_LEN_MAX: u64 = 4 << 20;

/// The files with which a program proves who it is. Both may be the same file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The program's certificate, followed by those of intermediate CAs.
    pub certificate: PathBuf,
    /// The certificate's private key, without a passphrase.
    pub key: PathBuf,
}

impl Identity {
    /// Reads both files, and checks that they belong together.
    pub(crate) fn load(&self) -> Result<(Arc<SingleCertAndKey>, Terms), Error> {
        let chain = certificates(&self.certificate)?;
        let terms = Terms::of(&chain);
        let no_key = "it has no private key in PEM format, or one with a passphrase";
        let key = PrivateKeyDer::from_pem_slice(&read(&self.key)?)
            .or(Err(Error::file(&self.key, no_key)))?;
        match CertifiedKey::from_der(chain, key, &provider()) {
            Ok(pair) => Ok((Arc::new(pair.into()), terms)),
            Err(rustls::Error::InconsistentKeys(_)) => {
                let why = format!("it is not the key of {}", self.certificate.display());
                Err(Error::file(&self.key, why))
            }
            Err(rustls::Error::InvalidCertificate(why)) => {
                Err(Error::file(&self.certificate, format!("the certificate {}", in_words(&why))))
            }
            Err(why) => Err(Error::file(&self.key, why)),
        }
    }
}

/// Returns the crypto provider. It is chosen explicitly, because a program that uses the client
/// library may link other providers too.
pub(crate) fn provider() -> Arc<CryptoProvider> {
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    // Draw a random byte now, before any handshake's deadline runs: the first random number of a
    // process takes as long as dozens of handshakes. A failure is ignored here, because handshakes
    // report it.
    provider.secure_random.fill(&mut [0]).unwrap_or_default();
    Arc::new(provider)
}

/// Reads the CA certificates to trust.
pub(crate) fn authorities(path: &Path) -> Result<RootCertStore, Error> {
    let mut store = RootCertStore::empty();
    for certificate in certificates(path)? {
        store.add(certificate).map_err(|why| Error::file(path, why))?;
    }
    Ok(store)
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, Error> {
    match CertificateDer::pem_slice_iter(&read(path)?).collect::<Result<Vec<_>, _>>() {
        Ok(all) if all.is_empty() => Err(Error::file(path, "it has no certificate in PEM format")),
        Ok(all) => Ok(all),
        Err(_) => Err(Error::file(path, "a certificate in it is incomplete or damaged")),
    }
}

/// Returns the bytes of a file, without the byte-order mark that some editors write.
fn read(path: &Path) -> Result<Vec<u8>, Error> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(FILE_LEN_MAX + 1).read_to_end(&mut bytes))
        .map_err(|why| Error::file(path, why))?;
    if bytes.len() as u64 > FILE_LEN_MAX {
        return Err(Error::file(path, format!("it has more than {FILE_LEN_MAX} bytes")));
    }
    Ok(bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes).to_vec())
}
