//! Encodes a write as a request, and reads its replies.

use std::io;

use client::Limits;
use redis::pieces::write_commands;
use resp::Reply;

use super::batch::Write;
use super::{Existing, Written};
use crate::connections::redis_connection::{RedisConnection, error_of, refused};
use crate::keys::command_len::{command_len_goal, encoded_len, split};
use crate::keys::entry::End;
use crate::keys::piece::Part;
use crate::writer::link::final_refusal;
use crate::writer::transaction::Transaction;

/// Text that appears in the error for a write with an unknown outcome.
const UNKNOWN: &str = "may or may not";

/// The outcome of a write whose replies do not show whether its key existed.
const STORED: Written = Written::Stored { has_replaced: false };

/// A script that executes commands unless the key exists. In its arguments, each command is
/// preceded by its word count.
const UNLESS_EXISTS: &[u8] = b"\
if redis.call('EXISTS', KEYS[1]) == 1 then return 0 end
local at = 1
while at <= #ARGV do
  local last = at + ARGV[at]
  redis.call(unpack(ARGV, at + 1, last))
  at = last + 1
end
return 1";

/// The maximum number of words in a command that is passed to the script. Lua can unpack fewer than
/// 8,000.
const SCRIPT_WORD_COUNT_MAX: usize = 4000;

impl Write {
    /// Returns whether [`add_unless_exists`](Self::add_unless_exists) can store this write's key.
    pub(super) fn is_small_key(&self, limits: Limits) -> bool {
        if !self.is_whole_key() {
            return false;
        }
        let mut len = UNLESS_EXISTS.len();
        let mut fits = len <= limits.value_len_max.max(limits.key_len_max);
        self.commands(&self.key, limits, &mut |words| {
            fits &= words.len() <= SCRIPT_WORD_COUNT_MAX;
            len += encoded_len(words);
        });
        self.is_string() || fits && len <= command_len_goal(limits)
    }

    fn is_string(&self) -> bool {
        matches!(*self.parts, [(Part::String, _)])
    }

    /// Calls `add` with each command that stores this write under `key`, without `MULTI` and
    /// `EXEC`.
    fn commands(&self, key: &[u8], limits: Limits, add: &mut dyn FnMut(&[&[u8]])) {
        let mut parts = Vec::new();
        for (part, rows) in &self.parts {
            parts.extend(split(rows, command_len_goal(limits)).into_iter().map(|it| (*part, it)));
        }
        for (index, (part, rows)) in parts.iter().enumerate() {
            let is_first = self.is_first && index == 0;
            let is_last = self.is_last && index + 1 == parts.len();
            let deadline = self.end.filter(|_| is_last).map(End::to_word);
            write_commands((key, *part, rows), (is_first, None), &mut |words| match (
                words, &deadline,
            ) {
                ([b"SET", ..], Some(at)) => add(&[words, &[b"PXAT", at]].concat()),
                ([b"EXEC"], Some(at)) => add(&[b"PEXPIREAT", key, at]),
                ([b"MULTI" | b"EXEC"], _) => {}
                _ => add(words),
            });
        }
    }

    /// Returns whether this write is a string whose request checks whether the key exists. An
    /// import reports how many keys it has replaced, and the reply to `SET` does not show that.
    fn asks_for_key(&self) -> bool {
        self.is_string() && self.may_ask_for_key
    }

    /// Calls `add` with the commands that store this write, preceded by `EXISTS` for a string that
    /// checks for its key.
    fn replacing_commands(&self, key: &[u8], limits: Limits, add: &mut dyn FnMut(&[&[u8]])) {
        if self.asks_for_key() {
            add(&[b"EXISTS", key]);
        }
        self.commands(key, limits, add);
    }

    /// Calls `add` with the command that stores a string unless its key exists.
    fn keeping_command(&self, limits: Limits, add: &mut dyn FnMut(&[&[u8]])) {
        assert!(self.is_string(), "only SET takes NX");
        self.commands(&self.key, limits, &mut |words| add(&[words, &[b"NX"]].concat()));
    }

    /// Queues a request that stores this write under `key`. Returns the number of replies to
    /// expect.
    pub(super) fn add_as(
        &self,
        key: &[u8],
        limits: Limits,
        connection: &mut RedisConnection,
    ) -> usize {
        let mut count = 0;
        let mut add = |words: &[&[u8]]| {
            connection.add(words);
            count += 1;
        };
        if self.is_string() && !self.asks_for_key() {
            self.commands(key, limits, &mut add);
        } else {
            add(&[b"MULTI"]);
            self.replacing_commands(key, limits, &mut add);
            add(&[b"EXEC"]);
        }
        count
    }

    /// Queues a request that stores this write unless its key exists. The request has one reply.
    pub(super) fn add_unless_exists(&self, limits: Limits, connection: &mut RedisConnection) {
        if self.is_string() {
            return self.keeping_command(limits, &mut |words| {
                connection.add(words);
            });
        }
        let mut args = Vec::new();
        self.commands(&self.key, limits, &mut |words| {
            args.push(words.len().to_string().into_bytes());
            args.extend(words.iter().map(|word| word.to_vec()));
        });
        let mut words = vec![b"EVAL", UNLESS_EXISTS, b"1", &self.key];
        words.extend(args.iter().map(Vec::as_slice));
        connection.add(&words);
    }
}

/// The outcome of a bulk transaction.
pub(super) enum Bulk {
    /// The outcome of each write.
    Executed(Vec<Written>),
    /// The server has refused the whole transaction, for this reason.
    Refused(String),
    /// Nothing was done, because a watched key was written meanwhile.
    Overtaken,
}

/// Stores whole keys in one transaction. If existing keys are kept, all writes must be strings.
///
/// This is safe to retry after an error. Each attempt watches the first key and replaces it, so an
/// attempt cannot commit after a later one. An attempt that keeps existing keys may write any of
/// its keys or none, so it watches all. Otherwise a late attempt would bring back a key that a
/// client has deleted since.
pub(super) fn store_in_bulk(
    connection: &mut RedisConnection,
    writes: &[Write],
    existing: Existing,
    limits: Limits,
) -> io::Result<Bulk> {
    let watched_count = match existing {
        Existing::Replace => 1,
        Existing::Keep => writes.len(),
    };
    let mut watch: Vec<&[u8]> = vec![b"WATCH"];
    watch.extend(writes.iter().take(watched_count).map(|write| write.key.as_slice()));
    if let Err(why) = final_refusal(connection.call(&watch, |_| Some(())))? {
        return Ok(Bulk::Refused(why.to_string()));
    }
    let mut transaction = match Transaction::begin(connection)? {
        Ok(transaction) => transaction,
        Err(why) => return connection.call(&[b"UNWATCH"], |_| Some(Bulk::Refused(why.clone()))),
    };
    let mut ranges = Vec::new();
    for write in writes {
        let start = transaction.command_count();
        let add = &mut |words: &[&[u8]]| transaction.add(words);
        match existing {
            Existing::Replace => write.replacing_commands(&write.key, limits, add),
            Existing::Keep => write.keeping_command(limits, add),
        }
        ranges.push(start..transaction.command_count());
    }
    transaction.execute(|reply, _| {
        if let Reply::Array(all) = reply {
            let outcomes = ranges.into_iter().map(|range| all.get(range).map(outcome_of));
            return outcomes
                .collect::<Option<_>>()
                .map(Bulk::Executed)
                .ok_or_else(|| refused(None));
        }
        match error_of(reply).map(after_error) {
            None => Ok(Bulk::Overtaken),
            Some(Written::Refused(why)) => Ok(Bulk::Refused(why)),
            Some(Written::Unknown(why)) => Err(io::Error::other(why)),
            Some(written) => Ok(Bulk::Executed(vec![written; writes.len()])),
        }
    })?
}

/// Reads the replies to one request.
pub(super) fn read(connection: &mut RedisConnection, reply_count: usize) -> io::Result<Written> {
    let mut written = STORED;
    for _ in 0..reply_count {
        let next = connection.reply(|reply| match reply {
            Reply::Array(replies) => outcome_of(replies),
            // `SET NX`, `RENAMENX` and the script give these replies if the key exists.
            Reply::Null | Reply::Integer(0) => Written::Kept,
            other => error_of(other).map_or(STORED, after_error),
        })?;
        // The first error is the cause of the others.
        if written == STORED {
            written = next;
        }
    }
    Ok(written)
}

/// Returns the outcome of a write, given the replies to its commands in a transaction.
fn outcome_of(replies: &[Reply<'_>]) -> Written {
    // `SET NX` gives this reply if the key exists.
    if matches!(replies, [Reply::Null]) {
        return Written::Kept;
    }
    // A key's first write begins with `DEL` or `EXISTS`.
    let has_replaced = replies.first() == Some(&Reply::Integer(1));
    replies.iter().find_map(error_of).map_or(Written::Stored { has_replaced }, after_error)
}

fn after_error(why: String) -> Written {
    if why == redis::RESULT_GONE {
        STORED
    } else if why.contains(UNKNOWN) {
        Written::Unknown(why)
    } else {
        Written::Refused(why)
    }
}
