//! Checks that a copy of an application holds the same keys as the original, before the copy
//! replaces the original (R159). Both applications must be closed.

use std::io;
use std::time::Duration;

use client::Client;
use terminal::progress;

use super::summary::{Summary, difference, summarize};
use crate::connections::clock::Clock;
use crate::connections::scope::Scope;
use crate::keys::entry::End;
use crate::keys::piece::shown_key;
use crate::keys::skew::Skew;
use crate::sources::redis_keys::RedisKeys;
use crate::sources::source::Source as _;

/// A key that expires within this time is not compared, because the servers that hold the original
/// and the copy have different clocks.
const EXPIRY_MARGIN: Duration = Duration::from_secs(5);

/// Compares each unexpired key of `original` with the same key of `copy`, in the databases that
/// `copy` has.
///
/// # Errors
/// Names the first key that differs, or says why the keys cannot be read.
pub fn check(client: &mut Client, original: &Scope, copy: &Scope) -> io::Result<()> {
    let skew = Skew::between(Clock::LOCAL, Clock::beside(client));
    let interrupt = client.config().interrupt.clone().unwrap_or_default();
    let mut originals = RedisKeys::of_target(original.beside(client)?);
    let mut copies = RedisKeys::of_target(copy.beside(client)?);
    let bar = progress::bar(progress::KEYS_SO_FAR, "comparing", None);
    for database in 0..copy.database_count() {
        let mut next = Some(b"0".to_vec());
        while let Some(cursor) = next {
            if interrupt.is_raised() {
                return Err(io::Error::other("interrupted"));
            }
            originals.connection().select(database.into())?;
            let keys;
            (next, keys) = originals.connection().scan(&cursor, b"*")?;
            bar.inc(keys.len() as u64);
            originals.demand(database.into(), keys.iter().cloned())?;
            copies.demand(database.into(), keys.into_iter())?;
            let expected = summarize(&mut originals)?;
            let found = summarize(&mut copies)?;

            let soon = skew.apply(End::after(EXPIRY_MARGIN));
            let differs = |(key, summary): &(&Vec<u8>, &Summary)| {
                !summary.has_deadline_before(soon)
                    && difference(summary, found.get(*key), Duration::ZERO).is_some()
            };
            if let Some((key, _)) = expected.iter().find(differs) {
                let key = shown_key(database, key);
                return Err(io::Error::other(format!("the copy of the key {key} differs")));
            }
        }
    }
    bar.finish_and_clear();
    // Only unreadable originals are left to report: an unreadable copy counts as missing, and thus
    // as a difference.
    originals.left_out().into_iter().next().map_or(Ok(()), |why| Err(io::Error::other(why)))
}
