//! Counts error replies by their first word and their stored database, for `INFO errorstats`.
//!
//! A script's error may begin with a key or a value. So a first word that is not one of Ringcask's
//! own codes is shown only to a client that may read all keys of the database (R189).

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use super::error_kinds::is_own_code;
use super::per_database::{Audience, PerDatabase};

/// Replaces a word that must not be shown, or that exceeds the limits below.
const OTHER_CODE: &str = "ERR";

/// Maximum number of distinct words per database. Scripts can invent any number of them.
const CODE_COUNT_MAX: usize = 128;
const CODE_LEN_MAX: usize = 32;

type CountsByCode = BTreeMap<String, u64>;

/// A server's error replies since the last reset.
#[derive(Debug, Default)]
pub(crate) struct ErrorCounts(PerDatabase<Mutex<CountsByCode>>);

fn lock(row: &Mutex<CountsByCode>) -> MutexGuard<'_, CountsByCode> {
    row.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the word to show in place of `code` to a client that may not read the database's keys.
fn public_code(code: &str) -> &str {
    if is_own_code(code) { code } else { OTHER_CODE }
}

impl ErrorCounts {
    /// Counts an error, whose text lacks the leading `-`.
    pub(crate) fn add(&self, database: u8, text: &[u8]) {
        let Some(mut counts) = self.0.get(database).map(lock) else { return };
        let word = text.split(u8::is_ascii_whitespace).next().unwrap_or_default();
        let is_plain = (1..=CODE_LEN_MAX).contains(&word.len())
            && word.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_');
        let code = str::from_utf8(word).ok().filter(|_| is_plain);
        let code = code.filter(|it| counts.len() < CODE_COUNT_MAX || counts.contains_key(*it));
        *counts.entry(code.unwrap_or(OTHER_CODE).to_owned()).or_default() += 1;
    }

    /// Resets a database's counts to zero, and adds them to the row that sums all databases which
    /// applications have given up.
    pub(crate) fn forget(&self, database: u8) {
        let Some(counts) = self.0.get(database).map(|row| std::mem::take(&mut *lock(row))) else {
            return;
        };
        let mut former = lock(&self.0.former);
        for (code, count) in counts {
            *former.entry(public_code(&code).to_owned()).or_default() += count;
        }
    }

    pub(crate) fn reset(&self) {
        self.0.all().for_each(|row| lock(row).clear());
    }

    /// Returns how many errors `audience` may see.
    pub(crate) fn total(&self, audience: Audience) -> u64 {
        self.0.shown_to(audience).map(|(row, _)| lock(row).values().sum::<u64>()).sum()
    }

    /// Returns the lines of `INFO errorstats` for `audience`.
    pub(crate) fn lines(&self, audience: Audience) -> Vec<(String, String)> {
        let mut sums = CountsByCode::new();
        for (row, is_readable) in self.0.shown_to(audience) {
            for (code, count) in lock(row).iter() {
                let shown = if is_readable { code } else { public_code(code) };
                *sums.entry(shown.to_owned()).or_default() += count;
            }
        }
        let line = |(code, count)| (format!("errorstat_{code}"), format!("count={count}"));
        sums.into_iter().map(line).collect()
    }
}

#[cfg(test)]
mod tests {
    use eviction::Databases;

    use super::*;

    const ALL: Audience = Audience { counted: Databases::ALL, readable: Databases::ALL };

    #[test]
    fn error_codes_from_scripts_are_sanitized_and_limited_in_number() {
        let counts = ErrorCounts::default();
        for text in ["NOPERM no", "a:b c", "", "\u{e4}", &"X".repeat(33)] {
            counts.add(0, text.as_bytes());
        }
        let lines: Vec<_> =
            counts.lines(ALL).iter().map(|(name, it)| format!("{name}:{it}")).collect();
        assert_eq!(lines, ["errorstat_ERR:count=4", "errorstat_NOPERM:count=1"]);
        (0..1000).for_each(|number| counts.add(0, format!("E{number}\r\n").as_bytes()));
        assert_eq!((counts.lines(ALL).len(), counts.total(ALL)), (CODE_COUNT_MAX, 1005));
    }
}
