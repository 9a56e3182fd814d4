//! The passwords of applications: `rca_` and at least 26 random letters and digits (R118).
//!
//! Such a password cannot be guessed, so a fast digest is enough to protect it, and a login needs
//! no Argon2 hash. The password alone identifies its application, so it works for clients that send
//! no user name.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use crate::error::Error;
use crate::password::digest_of;
use crate::random_password;

/// The prefix of every application's password.
pub const PREFIX: &str = "rca_";

/// Minimum interval between two warnings about refused logins, of which there can be thousands a
/// second.
const WARNING_EVERY: Duration = Duration::from_secs(10);

static REFUSED_COUNT: AtomicU64 = AtomicU64::new(0);

/// When the last warning was logged, and how many logins had been refused by then.
static LAST_WARNING: Mutex<Option<(Instant, u64)>> = Mutex::new(None);

/// Returns a new password.
///
/// # Errors
/// Fails if the system provides no random numbers.
pub fn generate() -> Result<String, Error> {
    Ok(format!("{PREFIX}{}", random_password::draw()?))
}

/// Returns whether a password has the format of an application's password.
#[must_use]
pub fn has_shape(password: &[u8]) -> bool {
    password.strip_prefix(PREFIX.as_bytes()).is_some_and(|random| {
        random.len() >= random_password::LEN && random.iter().all(u8::is_ascii_alphanumeric)
    })
}

/// Returns whether a text contains the prefix anywhere, in any letter case. This also detects an
/// application's password that is surrounded by quotation marks, spaces or a whole address.
#[must_use]
pub fn is_mentioned_in(text: &[u8]) -> bool {
    text.windows(PREFIX.len()).any(|part| part.eq_ignore_ascii_case(PREFIX.as_bytes()))
}

/// Returns the digest that the servers store for a password, in 64 hexadecimal digits.
#[must_use]
pub fn digest(password: &[u8]) -> String {
    let mut digits = String::new();
    for byte in digest_of(&[password]) {
        // Writing to a string cannot fail.
        write!(digits, "{byte:02x}").unwrap_or_default();
    }
    digits
}

/// Counts a refused login with an application's password, and logs it unless another was logged
/// recently.
pub(crate) fn note_refusal(remote: SocketAddr, why: &str) {
    let total = REFUSED_COUNT.fetch_add(1, Relaxed) + 1;
    let mut last = LAST_WARNING.lock().unwrap_or_else(PoisonError::into_inner);
    if last.is_some_and(|(at, _)| at.elapsed() < WARNING_EVERY) {
        return;
    }
    let logged_count = last.replace((Instant::now(), total)).map_or(0, |(_, count)| count);
    let count = total.saturating_sub(logged_count);
    log::warn!(
        "{remote}: refused a login with an application's password: {why} ({count} since the last such line)"
    );
}

/// Returns how many logins with an application's password this process has refused.
pub(crate) fn refused_count() -> u64 {
    REFUSED_COUNT.load(Relaxed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_password_has_the_application_format_and_a_shorter_one_does_not_r118() {
        let password = generate().unwrap();
        assert_ne!(password, generate().unwrap());
        assert!(has_shape(password.as_bytes()));
        for other in [&password[..password.len() - 1], &password[1..], &format!("{password}\r")] {
            assert!(!has_shape(other.as_bytes()), "{other}");
        }
    }

    #[test]
    fn the_prefix_is_found_anywhere_and_in_any_case_r119() {
        for text in ["rca_", "\"rca_x\"", " RCA_X", "redis://shop:Rca_x@host"] {
            assert!(is_mentioned_in(text.as_bytes()), "{text}");
        }
        for text in ["", "rca", "rca-x", "r_ca_"] {
            assert!(!is_mentioned_in(text.as_bytes()), "{text}");
        }
    }

    /// The expected digest is the test vector for BLAKE2s-256 in RFC 7693, appendix B.
    #[test]
    fn stored_digests_stay_valid() {
        let expected = "508c5e8c327c14e2e1a72ba34eeb452f37458b209ed63a294d999b4c86675982";
        assert_eq!(digest(b"abc"), expected);
    }
}
