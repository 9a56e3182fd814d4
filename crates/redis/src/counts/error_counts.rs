//! Counts error replies by their first word, for `INFO errorstats`.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// Scripts can make up any number of words. Further ones count as this one.
const OTHER_CODE: &str = "ERR";
const CODE_COUNT_MAX: usize = 128;
const CODE_LEN_MAX: usize = 32;

/// A server's error replies since the last reset.
#[derive(Debug, Default)]
pub(crate) struct ErrorCounts(Mutex<BTreeMap<String, u64>>);

impl ErrorCounts {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, u64>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts an error, whose text lacks the leading `-`.
    pub(crate) fn add(&self, text: &[u8]) {
        let word = text.split(u8::is_ascii_whitespace).next().unwrap_or_default();
        let is_plain = (1..=CODE_LEN_MAX).contains(&word.len())
            && word.iter().all(|byte| byte.is_ascii_alphanumeric() || *byte == b'_');
        let mut counts = self.lock();
        let code = str::from_utf8(word).ok().filter(|_| is_plain);
        let code = code.filter(|it| counts.len() < CODE_COUNT_MAX || counts.contains_key(*it));
        *counts.entry(code.unwrap_or(OTHER_CODE).to_owned()).or_default() += 1;
    }

    pub(crate) fn reset(&self) {
        self.lock().clear();
    }

    pub(crate) fn total(&self) -> u64 {
        self.lock().values().sum()
    }

    /// Returns the lines of `INFO errorstats`.
    pub(crate) fn lines(&self) -> Vec<(String, String)> {
        let line = |(code, count)| (format!("errorstat_{code}"), format!("count={count}"));
        self.lock().iter().map(line).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_can_neither_break_the_lines_nor_add_many() {
        let counts = ErrorCounts::default();
        for text in ["NOPERM no", "a:b c", "", "\u{e4}", &"X".repeat(33)] {
            counts.add(text.as_bytes());
        }
        let lines: Vec<_> =
            counts.lines().iter().map(|(name, it)| format!("{name}:{it}")).collect();
        assert_eq!(lines, ["errorstat_ERR:count=4", "errorstat_NOPERM:count=1"]);
        (0..1000).for_each(|number| counts.add(format!("E{number}\r\n").as_bytes()));
        assert_eq!((counts.lines().len(), counts.total()), (CODE_COUNT_MAX, 1005));
    }
}
