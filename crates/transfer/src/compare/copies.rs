//! Checks that one application has a true copy of another's keys, before it takes that one's place
//! (R159). Both must be closed.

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

/// A key that expires so soon is not compared. The servers of its two copies have different clocks.
const EXPIRY_MARGIN: Duration = Duration::from_secs(5);

/// Compares each key of `original` that has not expired with its copy, in the databases that
/// `copy` has.
///
/// # Errors
/// The first key that differs, or why the keys cannot be read.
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
    // An unreadable copy is missing, which counts as a difference.
    originals.left_out().into_iter().next().map_or(Ok(()), |why| Err(io::Error::other(why)))
}
