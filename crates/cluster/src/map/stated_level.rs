//! How `kvclient` states the highest format level that it supports, and when a server refuses it as
//! too old (R191).
//!
//! The *statement* is `level <number>`. It precedes a line request, or is the argument of the
//! `PING` that opens a connection in Redis's protocol:
//!
//! ```text
//! level 10 cut pull
//! PING "level 10"
//! ```
//!
//! Programs before 0.1.17 state nothing.

use super::feature::Feature;
use super::level::Level;

const STATEMENT_PREFIX: &str = "level ";

impl Level {
    /// Returns the statement with which a client says that it supports this level.
    #[must_use]
    pub fn statement(self) -> String {
        format!("{STATEMENT_PREFIX}{}", self.0)
    }

    /// Returns the level that `request` begins with, if it states one, and the rest of the request.
    #[must_use]
    pub fn split_statement(request: &[u8]) -> (Option<Self>, &[u8]) {
        let Some(words) = request.strip_prefix(STATEMENT_PREFIX.as_bytes()) else {
            return (None, request);
        };
        let mut words = words.splitn(2, |byte| *byte == b' ');
        match words.next().and_then(|number| str::from_utf8(number).ok()?.parse().ok()) {
            Some(number) => (Some(Self(number)), words.next().unwrap_or_default()),
            None => (None, request),
        }
    }

    /// Checks that a `kvclient` is new enough for a store at this level. `stated` is the level that
    /// the client has stated, if any.
    ///
    /// # Errors
    /// A message that tells the user which version is needed.
    pub fn admit_client(self, stated: Option<Self>) -> Result<(), String> {
        let is_too_old = match stated {
            Some(stated) => stated < self,
            None => self.allows(Feature::StatedVersions),
        };
        if is_too_old {
            return Err(format!("this kvclient is too old: the store has {self}"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_statement_is_split_off_only_if_it_has_a_level() {
        for (request, level, rest) in [
            ("level 10 cut pull", Some(10), "cut pull"),
            ("level 255", Some(255), ""),
            ("level 256 cut pull", None, "level 256 cut pull"),
            ("level cut pull", None, "level cut pull"),
            ("cut pull", None, "cut pull"),
        ] {
            let expected = (level.map(Level), rest.as_bytes());
            assert_eq!(Level::split_statement(request.as_bytes()), expected, "{request}");
        }
    }

    #[test]
    fn a_client_must_know_the_level_of_its_store_r191() {
        for (store, stated, is_admitted) in [
            (9, None, true),
            (9, Some(10), true),
            (10, None, false),
            (10, Some(10), true),
            (10, Some(11), true),
            (11, Some(10), false),
        ] {
            let outcome = Level(store).admit_client(stated.map(Level));
            assert_eq!(outcome.is_ok(), is_admitted, "{store}, {stated:?}");
        }
    }
}
