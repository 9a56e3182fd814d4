//! Turns a write that a Redis has replicated into commands for the target.
//!
//! Most writes pass through unchanged. The others set an expiry, name a database, or use a syntax
//! that only replicas receive. Expiry times are *shifted* far into the future until the migration
//! is finished. Redis replicates a conditional write only if it took effect, so conditions are
//! dropped. `HPEXPIREAT` keeps its conditions, because they apply to each field separately.

use std::str::FromStr;

use protocol::Limits;
use rdb::{Element, Kind, PayloadReader, PayloadWriter};

use crate::connections::redis_databases::DatabaseMap;
use crate::keys::entry::End;
use crate::keys::piece::Piece;
use terminal::exit_status::complain;
use terminal::show;

use crate::migrations::checkpoint::KEY;
use crate::migrations::deadlines;
use crate::writer::batches::Command;

/// Sets a hash field and keeps its expiry, which is how Redis 8 replicates `HINCRBYFLOAT`.
const SET_FIELD: &[u8] =
    b"local at = redis.call('HPEXPIRETIME', KEYS[1], 'FIELDS', 1, ARGV[1])[1] \
    redis.call('HSET', KEYS[1], ARGV[1], ARGV[2]) \
    if at > 0 then redis.call('HPEXPIREAT', KEYS[1], at, 'FIELDS', 1, ARGV[1]) end";

/// Advances a consumer group (ARGV 1) to an id (ARGV 3) by reading as a consumer (ARGV 2), so that
/// the group's read counter grows. Redis 7.0 and older replicate a read only as `XCLAIM … LASTID`,
/// which does not advance the counter, and so leaves the group's lag too high.
const ADVANCE_GROUP: &[u8] = b"local key, group, consumer, goal = KEYS[1], unpack(ARGV) \
    local last = goal \
    for _, it in ipairs(redis.call('XINFO', 'GROUPS', key)) do \
      if it[2] == group then last = it[8] end \
    end \
    while last ~= goal do \
      local ahead = redis.call('XRANGE', key, '(' .. last, goal, 'COUNT', 16) \
      if #ahead == 0 then return redis.call('XCLAIM', key, group, consumer, 0, goal, 'LASTID', goal) end \
      redis.call('XREADGROUP', 'GROUP', group, consumer, 'COUNT', #ahead, 'NOACK', 'STREAMS', key, '>') \
      last = ahead[#ahead][1] \
    end";

const UNKNOWN_FORM: &str = "this form of the command is not known";

type Words<'a> = &'a [&'a [u8]];

/// What a write does to an expiry time.
enum Expiry {
    Remove,
    Keep,
    /// Sets this expiry time, which is already shifted.
    At(Vec<u8>),
}

/// Collects the commands for one database of the target.
pub(super) struct Translator<'a> {
    pub(super) database: u8,
    /// When the write arrived. A relative TTL counts from this time, however long the write was
    /// queued.
    pub(super) received_at: End,
    pub(super) out: &'a mut Vec<Command>,
}

impl Translator<'_> {
    /// Translates a write to the database `source`. `name` is the command's name in upper case.
    pub(super) fn route(
        databases: &DatabaseMap,
        source: u32,
        received_at: End,
        name: &[u8],
        args: Words<'_>,
        out: &mut Vec<Command>,
    ) -> Result<(), String> {
        let destination = match (name, args) {
            (b"MOVE", [_, database]) => Some(database),
            (b"COPY", [_, _, options @ ..]) => options.iter().rfind(|it| number::<u32>(it).is_ok()),
            _ => None,
        };
        let mut translate = || {
            let from = databases.target_of(source)?;
            let to = destination.map_or(Ok(from), |word| databases.target_of(number(word)?))?;
            match (from, to) {
                (Some(database), to) => {
                    Translator { database, received_at, out }.write_to(to, name, args)
                }
                (None, Some(_)) => Err(format!("database {source} is not followed")),
                (None, None) => Ok(()),
            }
        };
        translate().map_err(|why| {
            let key = show::key(args.first().copied().unwrap_or_default());
            format!("cannot apply {} {key}: {why}", name.escape_ascii())
        })
    }

    fn add(&mut self, words: Words<'_>) {
        self.out.push(Command::new(self.database, words));
    }

    /// Translates a write whose result goes to the database `to`. `None` means a database that is
    /// not followed.
    fn write_to(&mut self, to: Option<u8>, name: &[u8], args: Words<'_>) -> Result<(), String> {
        match (name, args, to) {
            (b"MOVE", [key, _], Some(to)) => self.add(&[name, key, to.to_string().as_bytes()]),
            (b"MOVE", [key, _], None) => self.add(&[b"DEL", key]),
            (b"COPY", [key, copy, ..], Some(to)) => {
                self.add(&[name, key, copy, b"DB", to.to_string().as_bytes(), b"REPLACE"]);
            }
            (_, _, None) => {}
            _ => self.write(name, args)?,
        }
        Ok(())
    }

    fn write(&mut self, name: &[u8], args: Words<'_>) -> Result<(), String> {
        match (name, args) {
            // These commands write keys of a type that Ringcask does not support.
            (b"FT.SUGADD" | b"FT.SUGDEL", _) => {
                return Err("Ringcask has no dictionaries of suggestions".to_owned());
            }
            // Skip the commands of search indexes, including RediSearch's private ones such as
            // `_FT._DROPINDEXIFX`. If a command deletes an index's documents, RediSearch replicates
            // those deletes separately, key by key.
            _ if name.starts_with(b"FT.") || name.starts_with(b"_FT.") => {
                let name = name.escape_ascii();
                let subject = show::key(args.first().copied().unwrap_or_default());
                complain(&format!(
                    "note: {name} {subject} is left out; a migration copies no search indexes"
                ));
            }
            (_, [KEY, ..]) => {
                return Err("the migration keeps its checkpoint in this key".to_owned());
            }
            (b"SET", [key, value, options @ ..]) => self.set(key, value, &self.expiry_in(options)?),
            (b"SETEX" | b"PSETEX", [key, time, value]) => {
                self.set(key, value, &Expiry::At(self.deadline(name, time)?));
            }
            (b"DELEX" | b"DELIFEQ", [key, ..]) => self.add(&[b"DEL", key]),
            (b"MSETEX", args) => {
                let (pairs, options) = split_counted_items(args, 2)?;
                let expiry = self.expiry_in(options)?;
                for [key, value] in pairs.as_chunks().0 {
                    self.set(key, value, &expiry);
                }
            }
            (b"EXPIRE" | b"PEXPIRE" | b"EXPIREAT" | b"PEXPIREAT", [key, time, ..]) => {
                self.add(&[b"PEXPIREAT", key, &self.deadline(name, time)?]);
            }
            (b"HEXPIRE" | b"HPEXPIRE" | b"HEXPIREAT" | b"HPEXPIREAT", [key, time, rest @ ..]) => {
                let (fields, conditions) = fields_in(rest, 1)?;
                self.expire_fields(
                    key,
                    &self.deadline(name.split_at(1).1, time)?,
                    &conditions,
                    fields,
                );
            }
            (b"HSETEX", [key, rest @ ..]) => {
                let (pairs, options) = fields_in(rest, 2)?;
                self.set_fields(key, pairs, self.expiry_in(&options)?);
            }
            (b"HGETDEL", [key, rest @ ..]) => {
                self.add(&[&[b"HDEL", *key], fields_in(rest, 1)?.0].concat())
            }
            (b"RESTORE", [key, time, payload, options @ ..]) => {
                self.restore(key, time, payload, options)?
            }
            (b"XADD" | b"XTRIM", [key, rest @ ..]) => {
                self.add(&[vec![name, key], without_noop_options(rest)].concat())
            }
            (b"XCLAIM", [key, group, consumer, _, id, .., b"LASTID", last_id]) if id == last_id => {
                self.cancel_advance(key, group);
                self.add(&[&[name], args.split_at(args.len() - 2).0].concat());
                self.add(&[b"EVAL", ADVANCE_GROUP, b"1", key, group, consumer, id]);
            }
            (b"XGROUP", [b"SETID", key, group, ..]) => {
                self.cancel_advance(key, group);
                self.add(&[&[name], args].concat());
            }
            // Refuse these commands, because their unshifted expiry times must not reach the
            // target. No known version of Redis replicates them verbatim.
            (b"GETEX" | b"HGETEX", _) => return Err(UNKNOWN_FORM.to_owned()),
            _ => self.add(&[&[name], args].concat()),
        }
        Ok(())
    }

    /// Drops the last command if it advances this group, because the next command advances the
    /// group further.
    fn cancel_advance(&mut self, key: &[u8], group: &[u8]) {
        let start = [b"EVAL", ADVANCE_GROUP, b"1", key, group];
        self.out.pop_if(|last| {
            last.database == self.database && last.words.iter().take(start.len()).eq(start)
        });
    }

    fn set(&mut self, key: &[u8], value: &[u8], expiry: &Expiry) {
        match expiry {
            Expiry::Remove => self.add(&[b"SET", key, value]),
            Expiry::Keep => self.add(&[b"SET", key, value, b"KEEPTTL"]),
            Expiry::At(at) => self.add(&[b"SET", key, value, b"PXAT", at]),
        }
    }

    fn set_fields(&mut self, key: &[u8], pairs: Words<'_>, expiry: Expiry) {
        if let Expiry::Keep = expiry {
            for [field, value] in pairs.as_chunks().0 {
                self.add(&[b"EVAL", SET_FIELD, b"1", key, field, value]);
            }
            return;
        }
        self.add(&[&[b"HSET", key], pairs].concat());
        if let Expiry::At(at) = expiry {
            let fields: Vec<_> = pairs.iter().copied().step_by(2).collect();
            self.expire_fields(key, &at, &[], &fields);
        }
    }

    fn expire_fields(&mut self, key: &[u8], at: &[u8], conditions: Words<'_>, fields: Words<'_>) {
        let count = fields.len().to_string();
        self.add(
            &[&[b"HPEXPIREAT", key, at], conditions, &[b"FIELDS", count.as_bytes()], fields]
                .concat(),
        );
    }

    fn restore(
        &mut self,
        key: &[u8],
        time: &[u8],
        payload: &[u8],
        options: Words<'_>,
    ) -> Result<(), String> {
        let is_absolute = options.iter().any(|option| option.eq_ignore_ascii_case(b"ABSTTL"));
        let unit: &[u8] = if is_absolute { b"PXAT" } else { b"PX" };
        let at = if time == b"0" { None } else { Some(self.deadline(unit, time)?) };
        let shifted = shift_fields(payload)?;
        let payload = shifted.as_deref().unwrap_or(payload);
        self.add(&[b"RESTORE", key, at.as_deref().unwrap_or(b"0"), payload, b"REPLACE", b"ABSTTL"]);
        Ok(())
    }

    /// Converts the `time` argument of a command or option into a shifted expiry time. A `name`
    /// that begins with `P` means milliseconds, and one that ends with `AT` means an absolute time.
    fn deadline(&self, name: &[u8], time: &[u8]) -> Result<Vec<u8>, String> {
        let unit_ms = if name.starts_with(b"P") { 1 } else { 1000 };
        let base_ms = if name.ends_with(b"AT") { 0 } else { self.received_at.0 };
        let at_ms = base_ms.saturating_add_signed(number::<i64>(time)?.saturating_mul(unit_ms));
        Ok(deadlines::shift(at_ms)?.to_string().into_bytes())
    }

    /// Reads the options of `SET`, `MSETEX` or `HSETEX`.
    fn expiry_in(&self, options: Words<'_>) -> Result<Expiry, String> {
        let mut expiry = Expiry::Remove;
        let mut words = options.iter();
        while let Some(option) = words.next() {
            match option.to_ascii_uppercase().as_slice() {
                name @ (b"EX" | b"PX" | b"EXAT" | b"PXAT") => {
                    expiry = Expiry::At(self.deadline(name, words.next().ok_or(UNKNOWN_FORM)?)?);
                }
                b"KEEPTTL" => expiry = Expiry::Keep,
                b"NX" | b"XX" | b"FNX" | b"FXX" | b"GET" => {}
                b"IFEQ" | b"IFNE" | b"IFDEQ" | b"IFDNE" => {
                    words.next();
                }
                _ => return Err(UNKNOWN_FORM.to_owned()),
            }
        }
        Ok(expiry)
    }

    /// Adds the commands that store a piece of a key.
    pub(super) fn store(&mut self, piece: &Piece, limits: Limits) -> Result<(), String> {
        let mut outcome = Ok(());
        piece.commands(&piece.key, limits, &mut |words| {
            if let ([name, args @ ..], Ok(())) = (words, &outcome) {
                outcome = self.write(name, args);
            }
        });
        if let Some(End(at_ms)) = piece.end.filter(|_| piece.is_last) {
            self.add(&[b"PEXPIREAT", &piece.key, deadlines::shift(at_ms)?.to_string().as_bytes()]);
        }
        outcome
    }
}

/// Returns a `RESTORE` payload with its fields' expiry times shifted; `None` unless the payload is
/// a hash.
fn shift_fields(payload: &[u8]) -> Result<Option<Vec<u8>>, String> {
    let explain = |error: rdb::Error| error.to_string();
    let mut reader = PayloadReader::open(payload, rdb::STRING_LEN_MAX).map_err(explain)?;
    if reader.kind() != Kind::Hash {
        return Ok(None);
    }
    let mut writer = PayloadWriter::new(Kind::Hash);
    while let Some(mut element) = reader.next_element().map_err(explain)? {
        if let Element::Field { expires_at_ms: Some(at_ms), .. } = &mut element {
            *at_ms = deadlines::shift(*at_ms)?;
        }
        writer.add(&element).map_err(explain)?;
    }
    writer.finish().map(Some).map_err(explain)
}

/// Parses a word of a command.
pub(super) fn number<T: FromStr>(word: &[u8]) -> Result<T, String> {
    let parsed = str::from_utf8(word).ok().and_then(|text| text.parse().ok());
    parsed.ok_or_else(|| UNKNOWN_FORM.to_owned())
}

/// Reads a count, and then that many items of `width` words each. Returns the items' words, and the
/// remaining words.
fn split_counted_items(words: Words<'_>, width: usize) -> Result<(Words<'_>, Words<'_>), String> {
    let (count, rest) = words.split_first().ok_or(UNKNOWN_FORM)?;
    Ok(rest.split_at_checked(number::<usize>(count)?.saturating_mul(width)).ok_or(UNKNOWN_FORM)?)
}

/// Returns the items after `FIELDS`, and the options, which may come before or after the items.
fn fields_in(words: Words<'_>, width: usize) -> Result<(Words<'_>, Vec<&[u8]>), String> {
    let mut parts = words.splitn(2, |word| word.eq_ignore_ascii_case(b"FIELDS"));
    let before = parts.next().unwrap_or_default();
    let (fields, after) = split_counted_items(parts.next().unwrap_or_default(), width)?;
    Ok((fields, [before, after].concat()))
}

/// Returns the arguments of `XADD` or `XTRIM` without the options that have no effect here. Redis
/// replicates a trim as exact but keeps its `LIMIT`, a combination that is valid only in a
/// replication stream.
fn without_noop_options(mut words: Words<'_>) -> Vec<&[u8]> {
    let mut kept = Vec::new();
    while let [option, rest @ ..] = words {
        let (count, is_kept) = match (option.to_ascii_uppercase().as_slice(), rest) {
            (b"MAXLEN" | b"MINID", [b"=" | b"~", _, ..]) => (3, true),
            (b"MAXLEN" | b"MINID", [_, ..]) => (2, true),
            (b"NOMKSTREAM" | b"DELREF" | b"ACKED", _) => (1, true),
            (b"LIMIT", [_, ..]) => (2, false),
            (b"KEEPREF", _) => (1, false),
            _ => (words.len(), true),
        };
        let (taken, left) = words.split_at(count);
        if is_kept {
            kept.extend(taken);
        }
        words = left;
    }
    kept
}
