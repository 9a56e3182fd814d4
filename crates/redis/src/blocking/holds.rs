//! Holds back a write that would remove what a blocked client waits for, so that the client is
//! served first (R90).
//!
//! A blocked client's *condition* says what the client waits for. The condition is sent to the
//! key's primary, which passes it to every request that writes the key:
//!
//! | condition | is met by | a write must wait if it leaves |
//! |---|---|---|
//! | `l`, `z` | a list, a sorted set | fewer elements |
//! | `s`, an id | a stream with a later entry | no entry |
//! | `g`, a name | a stream with an entry that this consumer group was not given | no entry |
//!
//! Only the net change of a whole request counts, so a `MULTI` or a script is never split. Writes
//! that remove nothing are not held; otherwise each push to a queue with idle workers would cost
//! two syncs of its own. The line protocol's writes and the clearing of a slot are not held either
//! (R50).
//!
//! A blocked client's own attempts are never held, and a held write keeps no lock. Otherwise two
//! blocked clients could deadlock in a way that wound-wait, the transactions' deadlock prevention,
//! does not resolve (R44).

use collections::Written;
use collections::collection::{Database, Head, Kind};
use collections::stream::entries::Stream;
use collections::stream::id::Id;
use records::Extent;
use records::budget::Exit;

use crate::base::failure::Outcome;
use crate::call::{Call, CallContext};
use crate::host::AwaitedKey;
use crate::run_state::keyspace::Keyspace;
use crate::run_state::read_cache::ReadCache;
use crate::run_state::request::Request;
use crate::run_state::run_records::RunRecords;
use crate::waiters::queues::Wanted;

const LIST: u8 = b'l';
const SORTED_SET: u8 = b'z';
const STREAM: u8 = b's';
const GROUP: u8 = b'g';

impl Call<'_> {
    /// Returns the keys that a blocking command waits for, each with its condition.
    pub(super) fn waits(&self) -> Vec<AwaitedKey> {
        let wanted = self.wanted();
        // The ids of streams are the last arguments, one for each key.
        let first_id = self.args.len() - self.awaited_keys().count();
        let condition_at = |index| match &wanted {
            Wanted::List => vec![LIST],
            Wanted::SortedSet => vec![SORTED_SET],
            Wanted::Group(name) => [&[GROUP], &**name].concat(),
            Wanted::Stream => {
                let id = Id::parse(self.arg(first_id + index)).unwrap_or(Id::MIN);
                [&[STREAM], &id.to_bytes()[..]].concat()
            }
        };
        let keys = self.awaited_keys().enumerate();
        keys.map(|(index, key)| AwaitedKey {
            name: self.cx.name(key).into_owned(),
            condition: condition_at(index),
        })
        .collect()
    }
}

/// Ends the request's run if blocked clients must be served before this change. Returns `true` if
/// the run was ended.
pub(crate) fn yields_to_waiters(
    request: &Request<'_>,
    name: &[u8],
    written: &Written,
    now_ms: u64,
    records: &mut RunRecords<'_>,
) -> Outcome<bool> {
    let Some((database, key)) = record_names::key_in(name) else { return Ok(false) };
    let conditions = records.stored.awaited(name);
    // A command that may itself block is never held, because two blocked clients must not wait for
    // each other.
    if conditions.is_empty()
        || request.may_block()
        || mutant!("a write that passes a blocked client")
    {
        return Ok(false);
    }
    let cx = CallContext { database, now_ms, ..request.call.cx };
    let mut old = None;
    records.read(Extent::Whole, name, |current| {
        old = cx.alive(current).and_then(|it| Head::parse(it.value))
    })?;
    let Some(old) = old else { return Ok(false) };
    let new = written.as_ref().and_then(|(value, _)| Head::parse(value));
    let new_count = new.filter(|new| new.kind == old.kind).map_or(0, |new| new.element_count());
    if new_count >= old.element_count() {
        return Ok(false);
    }
    for condition in &conditions {
        let is_met = match (old.kind, &**condition) {
            (Kind::List, [LIST]) | (Kind::SortedSet, [SORTED_SET]) => true,
            (Kind::Stream, _) => new_count == 0 && has_unread_entry(key, condition, cx, records)?,
            _ => false,
        };
        if is_met {
            return Ok(records.stored.exit(Exit::Held));
        }
    }
    Ok(false)
}

/// Returns whether the stored stream has an entry for a client with this condition.
fn has_unread_entry(
    key: &[u8],
    condition: &[u8],
    cx: CallContext,
    records: &mut RunRecords<'_>,
) -> Outcome<bool> {
    let mut has_entry = false;
    Database::with(
        cx.for_collections(),
        &mut Keyspace::new(ReadCache::new(records.reborrow()), 0),
        |database| {
            let stream = Stream::open(database, key)?;
            let last_read = match condition {
                [STREAM, id @ ..] => Some(Id::ending(id)),
                [GROUP, name @ ..] => stream.group(name).map(|group| group.last_id),
                _ => None,
            };
            has_entry = last_read.is_some_and(|id| !stream.after(id, 1).is_empty());
            Ok(())
        },
    )?;
    Ok(has_entry)
}
