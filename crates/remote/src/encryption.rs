//! Compresses and encrypts files in the format `.zst.age`: a `zstd` stream inside an `age` stream,
//! as those two programs write them.

use std::fs::File;
use std::io::{self, BufReader, Read, Write};
use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;

use age::secrecy::ExposeSecret as _;
use age::{DecryptError, Decryptor, Encryptor, IdentityFile, pq, x25519};

/// The suffix that is added to the name of a compressed and encrypted file.
pub const ENDING: &str = ".zst.age";

/// The error kind for a file that none of the keys can decrypt.
pub(crate) const WRONG_KEY: io::ErrorKind = io::ErrorKind::InvalidInput;

/// The public key for which files are encrypted.
#[derive(Clone)]
pub struct Recipient {
    key: Arc<dyn age::Recipient + Send + Sync>,
    /// The key as the user has given it.
    pub(crate) text: String,
}

impl std::fmt::Debug for Recipient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Recipient")
    }
}

impl FromStr for Recipient {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        #[expect(deprecated, reason = "age-keygen makes such keys by default")]
        let classic = text.parse::<x25519::Recipient>();
        if let Ok(key) = classic {
            return Ok(Self { key: Arc::new(key), text: text.to_owned() });
        }
        let key = text.parse::<pq::Recipient>().ok();
        let key = key.ok_or("it is no public key; `age-keygen -y KEY_FILE` prints one, age1…")?;
        Ok(Self { key: Arc::new(key), text: text.to_owned() })
    }
}

impl Recipient {
    /// Compresses and encrypts everything that `write` writes, and sends the result to `output`.
    pub fn encrypt<T>(
        &self,
        output: &mut dyn Write,
        write: impl FnOnce(&mut dyn Write) -> io::Result<T>,
    ) -> io::Result<T> {
        let key: &dyn age::Recipient = &*self.key;
        let encryptor = Encryptor::with_recipients([key].into_iter()).map_err(io::Error::other)?;
        let encrypted = encryptor.wrap_output(output)?;
        let mut compressed = zstd::Encoder::new(encrypted, zstd::DEFAULT_COMPRESSION_LEVEL)?;
        let written = write(&mut compressed)?;
        compressed.finish()?.finish()?.flush()?;
        Ok(written)
    }
}

/// Returns the text of a key file with a new secret key, of the kind that every version of `age`
/// supports.
#[must_use]
#[expect(deprecated, reason = "age-keygen makes such keys by default")]
pub fn new_key_file() -> String {
    let key = x25519::Identity::generate();
    format!("# public key: {}\n{}\n", key.to_public(), key.to_string().expose_secret())
}

/// Returns the public key for each secret key in the text of a key file.
pub fn public_keys_in(key_file: &str) -> io::Result<Vec<String>> {
    let mut lines = Vec::new();
    let file = IdentityFile::from_buffer(key_file.as_bytes())?;
    file.write_recipients_file(&mut lines).map_err(io::Error::other)?;
    Ok(String::from_utf8_lossy(&lines).lines().map(str::to_owned).collect())
}

/// The secret keys of a file from `age-keygen`.
#[derive(Default)]
pub struct Identities(Vec<Box<dyn age::Identity + Send + Sync>>);

impl Identities {
    /// Reads a file with one or more keys.
    pub fn read(path: &Path) -> io::Result<Self> {
        let read = || {
            let file = IdentityFile::from_buffer(BufReader::new(File::open(path)?))?;
            let keys = file.into_identities().map_err(io::Error::other)?;
            if keys.is_empty() { Err(io::Error::other("it has no key")) } else { Ok(Self(keys)) }
        };
        read().map_err(|error| {
            io::Error::other(format!("cannot read the key in {}: {error}", path.display()))
        })
    }

    /// Returns a reader that decrypts and decompresses `input`. Reading fails if `input` is damaged
    /// or truncated.
    pub fn decrypt<'a>(&self, input: impl Read + 'a) -> io::Result<Box<dyn Read + 'a>> {
        if self.0.is_empty() {
            let why = "it is encrypted; name the file with its key by --identity";
            return Err(io::Error::new(WRONG_KEY, why));
        }
        let keys = self.0.iter().map(|key| -> &dyn age::Identity { &**key });
        let plain = Decryptor::new_buffered(BufReader::new(input)).and_then(|it| it.decrypt(keys));
        let plain = plain.map_err(|error| match error {
            DecryptError::Io(error) if error.kind() != io::ErrorKind::UnexpectedEof => error,
            DecryptError::NoMatchingKeys => {
                io::Error::new(WRONG_KEY, "it is encrypted for another key than that of --identity")
            }
            other => io::Error::other(format!("it is damaged, or no file of age: {other}")),
        })?;
        Ok(Box::new(BufReader::new(zstd::Decoder::new(plain)?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[expect(deprecated, reason = "age-keygen makes such keys by default")]
    fn a_file_decrypts_only_if_it_is_complete_and_the_key_matches() {
        let [key, other] = [(); 2].map(|()| x25519::Identity::generate());
        let recipient: Recipient = key.to_public().to_string().parse().unwrap();
        let mut file = Vec::new();
        recipient.encrypt(&mut file, |out| out.write_all(b"plain")).unwrap();
        let open = |key: &x25519::Identity, bytes: &[u8]| {
            io::read_to_string(Identities(vec![Box::new(key.clone())]).decrypt(bytes)?)
        };
        assert_eq!(open(&key, &file).unwrap(), "plain");
        assert_eq!(open(&other, &file).unwrap_err().kind(), WRONG_KEY);
        assert!((0..file.len()).all(|len| open(&key, &file[..len]).is_err()));
    }
}
