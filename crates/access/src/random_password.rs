//! Generates random passwords, for applications and for a new deployment.

use crate::error::Error;

/// The number of characters in a password. With 32 choices for each, a password has 130 bits.
pub(crate) const LEN: usize = 26;

/// The characters of a password. Those that look alike are left out.
const ALPHABET: &[u8; 32] = b"abcdefghijkmnpqrstuvwxyz23456789";

/// Returns a new password of letters and digits.
///
/// # Errors
/// Fails if the system provides no random numbers.
pub fn draw() -> Result<String, Error> {
    let mut random = [0; LEN];
    getrandom::fill(&mut random)
        .map_err(|why| Error::Invalid(format!("cannot draw a password: {why}")))?;
    let letters =
        random.iter().filter_map(|byte| ALPHABET.get(usize::from(*byte) % ALPHABET.len()));
    Ok(letters.copied().map(char::from).collect())
}
