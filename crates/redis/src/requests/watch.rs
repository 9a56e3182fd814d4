//! The key versions that `WATCH` records and `EXEC` compares (R45).
//!
//! | text | the key has | `EXEC` fails if |
//! |---|---|---|
//! | `7` | a value with this lsn | it has another version, or has expired |
//! | `7@900` | a hash whose next field expires at this time | the same, or that time has come |
//! | `-7` | no value | it has a value, or a record above this lsn |
//!
//! A key expires without any change to its record, and a background sweep deletes the record later.
//! `EXEC` must not mistake that sweep for a change. So `WATCH` first removes any expired value or
//! field that is still stored, which the primary signals with a `!` at the end of the version.
//! After that, no sweep writes the key unless something else has expired.
//!
//! Servers ask each other for a version with `version <key>`, and remove an expired value with
//! `deleteexpired <key>`.

use collections::collection::{Database, Kind};
use resp::{Arg, Reply, Writer, read_reply};

use crate::base::failure::{Failure, Outcome};
use crate::base::flag::{Flag, Origin};
use crate::base::refusals::failure;
use crate::call::{Call, CallContext};
use crate::command::Run::Keys;
use crate::command::{Command, command};
use crate::run_state::request::Request;
use crate::run_state::run_records::{RunRecords, Version};

/// The suffix of the version of a key that still stores something that has expired.
const HAS_EXPIRED: &str = "!";

/// Maximum number of expired fields that one request removes, as in a sweep.
pub(super) const FIELD_COUNT_MAX: u16 = 256;

/// The internal command that returns the version of a key, for `WATCH`. Clients cannot send it, and
/// [`Request::run_on`](crate::Request::run_on) answers it. Replicas drop tombstones at different
/// times, so only the primary's versions can be compared.
pub(crate) static VERSION: Command = command(
    "version",
    2,
    &[Flag::ReadOnly],
    (1, 1, 1),
    Keys(|_, _, _| Err(Failure::SYNTAX)),
    Origin::INTERNAL,
    "",
)
.with(Flag::AtPrimary);

/// The internal command that deletes a key's value if it has expired. Clients cannot send it.
pub(super) static DELETE_EXPIRED: Command = command(
    "deleteexpired",
    2,
    &[Flag::Write],
    (1, 1, 1),
    Keys(|_, _, _| Err(Failure::SYNTAX)),
    Origin::INTERNAL,
    "",
)
.with_all(&[Flag::AtPrimary, Flag::Deletes])
.confirms_its_change();

/// Executes requests, and returns their replies in the same order.
type Execute<'e> = &'e mut dyn FnMut(Vec<Request<'_>>) -> Vec<Vec<u8>>;

impl Version {
    /// Returns whether nothing was written and nothing has expired since the key had the version
    /// `text`.
    pub(super) fn is_unchanged_since(self, text: &[u8], now_ms: u64) -> bool {
        let number = |digits: &[u8]| str::from_utf8(digits).ok()?.parse::<u64>().ok();
        let mut parts = text.splitn(2, |byte| *byte == b'@');
        let version = parts.next().unwrap_or_default();
        if parts.next().is_some_and(|deadline| number(deadline) <= Some(now_ms))
            && !mutant!("a watch that outlasts a field")
        {
            return false;
        }
        match version {
            // The key had no value. Its tombstone may have been dropped by now, so the watched
            // number is only an upper bound on the tombstone's lsn.
            [b'-', digits @ ..] => !self.is_live && Some(self.number) <= number(digits),
            digits => self.is_live && Some(self.number) == number(digits),
        }
    }
}

impl Request<'_> {
    /// Runs [`VERSION`] or [`DELETE_EXPIRED`] at the key's primary.
    pub(super) fn run_for_watch(
        &self,
        mut records: RunRecords<'_>,
        out: &mut Writer<'_>,
    ) -> Outcome<()> {
        let key = self.key();
        let now_ms = records.settings.time.now_ms;
        let slot = records.stored.slot_of(key);
        let deadlines = records.stored.deadlines(slot, key).map_err(failure)?;
        let deletable_until_ms = records.settings.deletable_until_ms;
        let has_expired =
            deadlines.value_ms.is_some_and(|at_ms| at_ms <= now_ms.min(deletable_until_ms()));
        // `DELETE_EXPIRED` writes a tombstone.
        if self.is_write() {
            if has_expired {
                records.write(key, None);
            }
            out.simple("OK");
            return Ok(());
        }
        // `VERSION` replies with one of the texts in the table above.
        let Version { number, is_live } = records.version(key, now_ms)?;
        if !is_live {
            let mark = if has_expired { HAS_EXPIRED } else { "" };
            out.bulk(format!("-{}{mark}", number.max(records.stored.commit_point(slot).0)));
            return Ok(());
        }
        out.bulk(match deadlines.first_field_ms {
            None => number.to_string(),
            Some(at_ms) if at_ms > now_ms => format!("{number}@{at_ms}"),
            Some(_) => match self.next_field_deadline(records)? {
                Some(at_ms) => format!("{number}@{at_ms}{HAS_EXPIRED}"),
                None => format!("{number}{HAS_EXPIRED}"),
            },
        });
        Ok(())
    }

    /// Returns when the next field of the request's hash expires.
    fn next_field_deadline(&self, records: RunRecords<'_>) -> Outcome<Option<u64>> {
        let call = self.call.at(records.settings.time);
        let mut keyspace = self.keyspace_on(records);
        let mut deadline = None;
        Database::with(call.cx.for_collections(), &mut keyspace, |database| {
            deadline = database.open(call.key(), Kind::Hash)?.next_deadline();
            Ok(())
        })?;
        Ok(deadline)
    }
}

/// Returns a reply for each key: its version, or an error.
pub(crate) fn versions_of(keys: &[Arg<'_>], cx: CallContext, execute: Execute<'_>) -> Vec<Vec<u8>> {
    let keys: Vec<_> = keys.iter().map(|key| &**key).collect();
    let mut replies = execute(requests(&VERSION, &keys, cx));
    let mut values = Vec::new();
    let mut hashes = Vec::new();
    for (key, reply) in keys.iter().zip(&replies) {
        match marked_version(reply) {
            Some([b'-', ..]) => values.push(*key),
            Some(_) => hashes.push(*key),
            None => {}
        }
    }
    if values.is_empty() && hashes.is_empty() {
        return replies;
    }
    if !mutant!("a watch that takes a sweep for a change") {
        // If these deletes are refused, as on a full disk, the only harm is that a later sweep
        // makes `EXEC` fail.
        execute(requests(&DELETE_EXPIRED, &values, cx));
        remove_expired_fields(&hashes, cx, execute);
        replies = execute(requests(&VERSION, &keys, cx));
    }
    // Strip any remaining `!`. It stands for something that expired during `WATCH`, so its sweep is
    // allowed to count as a change.
    for reply in &mut replies {
        if let Some(version) = marked_version(reply) {
            let mut unmarked = Vec::new();
            Writer::new(&mut unmarked, cx.protocol).bulk(version);
            *reply = unmarked;
        }
    }
    replies
}

fn requests<'k>(command: &'static Command, keys: &[&'k [u8]], cx: CallContext) -> Vec<Request<'k>> {
    keys.iter().map(|key| Request::of(Call::of(command, [*key], cx))).collect()
}

/// Returns the version in a reply without its `!` mark; `None` if the version has no mark.
fn marked_version(reply: &[u8]) -> Option<&[u8]> {
    let (Reply::Bulk(version), _) = read_reply(reply).ok()?? else { return None };
    version.strip_suffix(HAS_EXPIRED.as_bytes())
}

/// Removes the expired fields of hashes, repeating for as long as their number decreases.
fn remove_expired_fields(hashes: &[&[u8]], cx: CallContext, execute: Execute<'_>) {
    let mut left: Vec<_> = hashes.iter().map(|key| (*key, i64::MAX)).collect();
    while !left.is_empty() {
        let remove =
            |(key, _): &(&[u8], i64)| Request::remove_expired_fields(key, FIELD_COUNT_MAX, cx);
        let replies = execute(left.iter().map(remove).collect());
        let mut unfinished = Vec::new();
        for ((key, last_count), reply) in left.into_iter().zip(replies) {
            if let Ok(Some((Reply::Integer(count), _))) = read_reply(&reply)
                && (1..last_count).contains(&count)
            {
                unfinished.push((key, count));
            }
        }
        left = unfinished;
    }
}
