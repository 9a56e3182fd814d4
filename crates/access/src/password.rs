//! Password hashing with Argon2id. Hashes are stored in the usual text form
//! (`$argon2id$v=19$m=19456,t=2,p=1$salt$hash`).
//!
//! A hash deliberately takes 19 MiB and on the order of ten milliseconds. A process computes one
//! hash at a time, so password guessing costs it at most one CPU (module `checker`). Once a
//! password has been verified, it is recognised by a fast digest. So connection pools neither pay
//! for the hash again nor wait behind someone who is guessing.

use std::fmt;
use std::sync::{Mutex, OnceLock, PoisonError};

use argon2::password_hash::phc::{Output, PasswordHash};
use argon2::{Algorithm, Argon2, Block, Params, PasswordHasher as _, Version};
use blake2::{Blake2b512, Blake2s256, Digest as _};

use crate::login_queue::Digest;

/// Maximum memory of a hash in KiB, and maximum number of passes. Beyond these limits, logins would
/// take seconds.
const MEMORY_MAX: u32 = 256 * 1024;
const PASS_COUNT_MAX: u32 = 16;

/// The memory for the one hash that is being computed.
static MEMORY: Mutex<Vec<Block>> = Mutex::new(Vec::new());

/// A stored password hash, against which login attempts are checked.
#[derive(Default)]
pub(crate) struct Password {
    params: Params,
    salt: Vec<u8>,
    /// The Argon2 hash. `None` matches no password.
    hash: Option<Output>,
    /// The fast digest of the correct password, once it is known. `Output`s are compared in
    /// constant time.
    known: OnceLock<Output>,
}

impl Password {
    /// Returns the hash of a new password as text, with a random salt.
    pub(crate) fn hash(password: &[u8]) -> Result<String, String> {
        let hashed = Argon2::default().hash_password(password);
        hashed.map(|hash| hash.to_string()).map_err(|why| format!("cannot hash it: {why}"))
    }

    /// Parses a hash. The error does not quote the text, which may be a password.
    pub(crate) fn parse(text: &str) -> Result<Self, &'static str> {
        let parts = PasswordHash::new(text).ok().filter(|_| text.starts_with("$argon2id$v=19$"));
        let (params, salt, hash) = parts
            .and_then(|parts| Some((Params::try_from(&parts).ok()?, parts.salt?, parts.hash?)))
            .ok_or("the second word is no Argon2id hash; `kvclient passwd` writes one")?;
        if params.m_cost() > MEMORY_MAX || params.t_cost() > PASS_COUNT_MAX {
            return Err("the hash takes more than 256 MiB or 16 passes");
        }
        Ok(Self { params, salt: salt.to_vec(), hash: Some(hash), known: OnceLock::new() })
    }

    /// Returns a `Password` that matches only `password`, or nothing if that is `None`. A wrong
    /// attempt takes as long as with a real hash.
    pub(crate) fn exactly(password: Option<&[u8]>) -> Self {
        let mut exact = Self { salt: vec![0; 16], ..Self::default() };
        if let Some(digest) = password.and_then(|password| exact.digest(password)) {
            exact.known = digest.into();
        }
        exact
    }

    /// Returns whether `password` has been verified before. This check needs no hash.
    pub(crate) fn is_known(&self, password: &[u8]) -> bool {
        self.digest(password).is_some_and(|digest| self.known.get() == Some(&digest))
    }

    /// Returns a digest that identifies an attempt to log in as the user `name` with `password`.
    /// The digest changes when the user's stored password does.
    pub(crate) fn digest_of_attempt(&self, name: &Digest, password: &[u8]) -> Digest {
        let mut stored = [0; Output::MAX_LENGTH];
        // The buffer has the same length for users that do not exist, so that the digest takes the
        // same time.
        let hash = self.hash.iter().flat_map(Output::as_bytes);
        stored.iter_mut().zip(hash).for_each(|(to, from)| *to = *from);
        digest_of(&[name, &stored, password])
    }

    /// Returns whether `password` is the right one.
    pub(crate) fn matches(&self, password: &[u8]) -> bool {
        let Some(digest) = self.digest(password) else { return false };
        let is_known = || self.known.get() == Some(&digest);
        if is_known() {
            return true;
        }
        let mut memory = MEMORY.lock().unwrap_or_else(PoisonError::into_inner);
        if self.compute(password, &mut memory).is_some_and(|h| Some(h) == self.hash) {
            self.known.get_or_init(|| digest);
        }
        is_known()
    }

    fn compute(&self, password: &[u8], memory: &mut Vec<Block>) -> Option<Output> {
        memory.resize(self.params.block_count(), Block::default());
        let mut hash = vec![0; self.params.output_len().unwrap_or(Params::DEFAULT_OUTPUT_LEN)];
        Argon2::new(Algorithm::Argon2id, Version::V0x13, self.params.clone())
            .hash_password_into_with_memory(password, &self.salt, &mut hash, memory)
            .ok()?;
        Output::new(&hash).ok()
    }

    fn digest(&self, password: &[u8]) -> Option<Output> {
        Output::new(&Blake2b512::new_with_prefix(&self.salt).chain_update(password).finalize()).ok()
    }
}

/// Returns a fast digest of the concatenated `parts`.
pub(crate) fn digest_of(parts: &[&[u8]]) -> Digest {
    parts.iter().fold(Blake2s256::new(), |all, part| all.chain_update(part)).finalize().into()
}

impl PartialEq for Password {
    fn eq(&self, other: &Self) -> bool {
        (&self.params, &self.salt, self.hash) == (&other.params, &other.salt, other.hash)
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password(…)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Made by the reference program: `printf password | argon2 somesalt -id -t 2 -m 8 -e`.
    const HASH: &str =
        "$argon2id$v=19$m=256,t=2,p=1$c29tZXNhbHQ$nf65EOgLrQMR/uIPnA4rEsF5h7TKyQwu9U1bMCHGi/4";

    #[test]
    fn only_the_right_password_matches_before_and_after_it_is_known() {
        for stored in [Password::parse(HASH).unwrap(), Password::exactly(Some(b"password"))] {
            for tried in ["", "password", "Password", "password"] {
                assert_eq!(stored.matches(tried.as_bytes()), tried == "password", "{tried}");
            }
        }
        assert!(!Password::exactly(None).matches(b""));
    }

    #[test]
    fn hash_costs_are_accepted_up_to_their_limits() {
        let with = |costs| Password::parse(&HASH.replace("m=256,t=2", costs)).is_ok();
        assert!(with("m=262144,t=16") && !with("m=262145,t=16") && !with("m=262144,t=17"));
    }
}
