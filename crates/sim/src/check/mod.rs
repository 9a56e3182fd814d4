//! The checkers, which test the replies that clients received against the promises P1 to P3 and
//! R24.
//!
//! | module | asks | by |
//! |---|---|---|
//! | `linear` | is every key a linearizable register? | todc-utils' search |
//! | `unique` | is every write-once key present until it is deleted, and absent ever after? | one test of each read |
//! | `expiring` | is every expiring value present until its expiry, and absent afterwards? | one test of each read |
//! | `order` | do versions only rise, and is no value read before it is written? | one sweep over a key's events |
//! | `once` | did every write take effect at most once, and every acknowledged one exactly once? | values, versions, counters |
//!
//! [`serial`] checks histories of transactions, which have their own format.
//!
//! The other checkers are independent of `linear`'s search, so one bug in a checker cannot hide a
//! violation. They run first, because they are cheap and their messages are shorter. All checkers
//! need only a [`History`], so they also work on one that was read from a file.
//!
//! **Owns** the clients' histories, and what is known to be committed.
//!
//! **May call** `hosts/` and `workloads/`, to read their state and to retract replies; `faults/`,
//! to report an early reply.

#[cfg(feature = "simulator")]
mod copies;
#[cfg(feature = "simulator")]
pub mod early_replies;
mod expiring;
#[cfg(feature = "simulator")]
pub mod forks;
pub mod history;
#[cfg(feature = "simulator")]
pub mod invariants;
mod linear;
#[cfg(feature = "simulator")]
pub mod losses;
mod once;
mod order;
#[cfg(test)]
mod rehearsal;
#[cfg(test)]
mod samples;
pub mod serial;
mod unique;

use std::collections::BTreeMap;

use cluster::Bytes;

use crate::check::history::{History, Operation};

/// Counts of the keys that passed the checks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// All keys that were checked.
    pub key_count: usize,
    /// Keys that were written once.
    pub unique_count: usize,
    /// The write-once keys that nobody read after their last write, so that their final state is
    /// unchecked.
    pub unread_count: usize,
}

/// The operations of one key, in the order of their calls.
pub type OfKey<'a> = Vec<&'a Operation>;

/// Returns each key's operations.
fn by_key(history: &History) -> BTreeMap<&Bytes, OfKey<'_>> {
    let mut keys: BTreeMap<&Bytes, OfKey<'_>> = BTreeMap::new();
    for operation in history.operations() {
        keys.entry(&operation.key).or_default().push(operation);
    }
    keys
}

/// Runs every check. The error describes the violated promise, or says that the search hit its
/// limit.
pub fn check(history: &History) -> Result<Summary, String> {
    let mut summary = Summary::default();
    for (key, operations) in by_key(history) {
        let found = check_key(key, &operations, &mut summary);
        found.map_err(|complaint| explain(key, &operations, &complaint))?;
    }
    Ok(summary)
}

/// Runs only the checks that hold whatever a key is used for.
pub fn check_registers(history: &History) -> Result<(), String> {
    by_key(history).into_iter().try_for_each(|(key, operations)| {
        let found = order::check(&operations).and_then(|()| linear::check(&operations));
        found.map_err(|complaint| explain(key, &operations, &complaint))
    })
}

fn check_key(key: &[u8], operations: &OfKey<'_>, summary: &mut Summary) -> Result<(), String> {
    summary.key_count += 1;
    order::check(operations)?;
    once::check(key, operations)?;
    if key.starts_with(b"u") {
        summary.unique_count += 1;
        summary.unread_count += usize::from(!unique::check(operations)?);
    }
    match key.starts_with(b"m") {
        true => expiring::check(operations),
        false => linear::check(operations),
    }
}

/// The most operations that an error message shows.
const SHOWN_COUNT_MAX: usize = 30;

/// Returns the error message followed by the operations that led to the error.
fn explain(key: &[u8], operations: &OfKey<'_>, complaint: &str) -> String {
    let mut text = format!("key {}: {complaint}\n", String::from_utf8_lossy(key));
    let skipped = operations.len().saturating_sub(SHOWN_COUNT_MAX);
    let first_bad = if key.starts_with(b"m") { None } else { linear::first_bad(operations) };
    let (shown, end) = match first_bad {
        // Stop at the search's first failure. Later operations would only distract.
        Some(end) => (operations.iter().take_while(|o| o.call <= end).collect::<Vec<_>>(), end),
        None => (operations.iter().skip(skipped).collect(), u64::MAX),
    };
    for operation in &shown[shown.len().saturating_sub(SHOWN_COUNT_MAX)..] {
        let is_last = operation.ret == Some(end);
        text += &format!("  {} {operation}\n", if is_last { "▶" } else { " " });
    }
    text
}

#[cfg(test)]
mod tests {
    use super::samples::{BAD, GOOD};
    use super::*;
    use crate::check::history::History;

    fn history(lines: &str) -> History {
        super::samples::parse(lines)
    }

    #[test]
    fn every_bad_history_is_caught_and_reported_with_its_operations() {
        for (name, lines, words) in BAD {
            let complaint = check(&history(lines)).expect_err(name);
            assert!(complaint.contains(words), "{name}: {complaint}");
            assert!(complaint.contains("client"), "{name}: {complaint}");
        }
    }

    #[test]
    fn the_search_alone_catches_every_violation_that_needs_no_versions() {
        for (name, lines, _) in BAD {
            let history = history(lines);
            let is_caught = by_key(&history).values().any(|key| linear::check(key).is_err());
            // A plain register cannot show a violation that needs versions, counters' sums or
            // request numbers.
            let needs_versions = name.starts_with("versions:");
            assert!(is_caught || needs_versions, "{name}");
        }
    }

    #[test]
    fn every_good_history_passes_with_its_unknown_outcomes() {
        for (name, lines) in GOOD {
            let found = check(&history(lines));
            assert!(found.is_ok(), "{name}: {}", found.unwrap_err());
        }
    }

    #[test]
    fn a_unique_key_that_nobody_read_at_the_end_is_counted() {
        let summary = check(&history("0 u0-0 put a 1 2 ok stored 1.1")).unwrap();
        assert_eq!(summary, Summary { key_count: 1, unique_count: 1, unread_count: 1 });
        let lines = "0 u0-0 put a 1 2 ok stored 1.1\n1 u0-0 get a 3 4 ok found 1.1";
        assert_eq!(check(&history(lines)).unwrap().unread_count, 0);
    }
}
