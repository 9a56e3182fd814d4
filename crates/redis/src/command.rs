//! What a command is: a row with a function.

use std::ops::Range;
use std::time::Duration;

use resp::Writer;

use crate::call::{Call, Outcome};
use crate::connection::session::Context;
use crate::execution::change::{Change, Current};
use crate::execution::keyspace::Keyspace;
use crate::pubsub::subscriptions::Kind;
use crate::server::Server;
use crate::types::collection::Database;

/// Executes a command for one key: writes the reply, and returns the key's change.
pub(crate) type RunOne = fn(&Call<'_>, Option<Current<'_>>, &mut Writer<'_>) -> Outcome<Change>;

/// A command's function, by what it needs. Each writes the reply.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Run {
    /// The value of the key in argument 1.
    One(RunOne),
    /// Any keys, at one moment.
    Keys(fn(&Call<'_>, &mut dyn Keyspace, &mut Writer<'_>) -> Outcome<()>),
    /// Collections, at one moment.
    Collections(fn(&Call<'_>, &Database<'_>, &mut Writer<'_>) -> Outcome<()>),
    /// Only its arguments.
    Plain(fn(&Call<'_>, &mut Writer<'_>) -> Outcome<()>),
    /// The connection or the server.
    Session(fn(&Call<'_>, &mut Context<'_>, &mut Writer<'_>) -> Outcome<()>),
}

/// Flags of Redis that mean something here, and flags that only Ringcask has.
pub(crate) mod flag {
    pub(crate) const READONLY: u32 = 1;
    pub(crate) const WRITE: u32 = 1 << 1;
    pub(crate) const ADMIN: u32 = 1 << 2;
    pub(crate) const NOSCRIPT: u32 = 1 << 3;
    pub(crate) const NO_AUTH: u32 = 1 << 4;
    /// It runs a script, whose keys are counted in argument 2.
    pub(crate) const SCRIPT: u32 = 1 << 5;
    /// It has subcommands, and can be used without one.
    pub(crate) const HAS_SUBS: u32 = 1 << 6;
    /// Its name has a subcommand.
    pub(crate) const SUB: u32 = 1 << 7;
    /// It needs to know only whether its keys have values. A function for one key is shown an empty one.
    pub(crate) const BLIND: u32 = 1 << 8;
    /// Its first argument is the hash of a script.
    pub(crate) const HASHED: u32 = 1 << 9;
    /// It is executed at once in a transaction.
    pub(crate) const UNQUEUED: u32 = 1 << 10;
    /// It does not wait until the connection's earlier commands have ended.
    pub(crate) const NO_WAIT: u32 = 1 << 11;
    /// It looks at all keys, so it cannot be part of a transaction.
    pub(crate) const ALL_KEYS: u32 = 1 << 12;
    /// It ends a transaction, also if it is refused.
    pub(crate) const ENDS_MULTI: u32 = 1 << 13;
    /// The user must be allowed to read some key.
    pub(crate) const NEEDS_READ: u32 = 1 << 14;
    /// The user must be an administrator, although Redis does not say so.
    pub(crate) const NEEDS_ADMIN: u32 = 1 << 15;
    /// Only a cluster has it.
    pub(crate) const CLUSTER: u32 = 1 << 16;
    /// It deletes keys.
    pub(crate) const DELETES: u32 = 1 << 17;
    /// Only the primary of its key may answer it.
    pub(crate) const AT_PRIMARY: u32 = 1 << 18;
    /// It is `TIME`.
    pub(crate) const SHOWS_TIME: u32 = 1 << 19;
    /// It clears the slot at the position in argument 2.
    pub(crate) const CLEARS: u32 = 1 << 20;
    /// Its function for one key also takes the head of a collection.
    pub(crate) const ANY_TYPE: u32 = 1 << 21;
    /// It may use keys that are not among its arguments.
    pub(crate) const ANY_KEYS: u32 = 1 << 22;
    /// It chooses the database.
    pub(crate) const SELECTS: u32 = 1 << 23;
    /// It guards the next transaction.
    pub(crate) const WATCHES: u32 = 1 << 24;
    /// It gives the server the script in argument 1.
    pub(crate) const LOADS_SCRIPT: u32 = 1 << 25;
    /// It makes the server forget all scripts.
    pub(crate) const FLUSHES_SCRIPTS: u32 = 1 << 26;
    /// It works on all databases.
    pub(crate) const ALL_DATABASES: u32 = 1 << 28;
    /// A connection that has subscriptions in RESP2 may give it.
    pub(crate) const FOR_SUBSCRIBERS: u32 = 1 << 30;
    /// It cannot be part of a transaction.
    pub(crate) const NO_MULTI: u32 = 1 << 31;
    /// It is `KEYS`, which a script can call by its [listings](crate::script::listings).
    pub(crate) const LISTS: u32 = 1 << 27;

    /// The words of Redis's flags.
    pub(super) const WORDS: [(&str, u32); 5] = [
        ("readonly", READONLY),
        ("write", WRITE),
        ("admin", ADMIN),
        ("noscript", NOSCRIPT),
        ("no_auth", NO_AUTH),
    ];
}

/// The permissions that a command needs for one of its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyUse {
    Read,
    Write,
    /// It writes, and its reply tells something about the value.
    Both,
}

/// How the replies for single keys make the reply to a multi-key command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Merge {
    /// They are the items of an array.
    Array,
    /// They are numbers, which are added.
    Sum,
}

/// Returns the index of the value and its expiry, if a call only stores them and replies `OK`.
pub(crate) type AsPut = fn(&Call<'_>) -> Option<(usize, Option<u64>)>;

/// Returns the reply to a call of which only the change is known (R24).
pub(crate) type Repeated = fn(&Call<'_>) -> Option<&'static [u8]>;

/// How long a blocking command waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    /// Until its time-out.
    For(Duration),
    /// Until it finds something.
    Forever,
}

/// Returns how long a call waits if it finds nothing, or the error in its arguments.
pub(crate) type Blocks = fn(&Call<'_>) -> Outcome<Option<Wait>>;

/// Replaces the arguments of a blocking call that stand for the present state, before its first try.
/// The number is the time of the call's arrival, in milliseconds since 1970-01-01 UTC.
pub(crate) type Pins = fn(&mut Call<'_>, u64, &mut dyn Server) -> Outcome<()>;

/// A command.
#[derive(Debug)]
pub struct Command {
    /// Its name in small letters, with its subcommand behind a bar.
    pub(crate) name: &'static str,
    /// The number of arguments, the name among them. If it is negative, there may be more.
    pub(crate) arity: i64,
    /// Redis's flags, such as `readonly`.
    pub(crate) words: &'static str,
    flags: u32,
    /// The first key, the last one (-1 is the last argument), and the distance between two.
    pub(crate) keys: (i64, i64, i64),
    pub(crate) run: Run,
    /// The group to which it belongs, and the version of Redis that first had it.
    pub(crate) group: &'static str,
    pub(crate) summary: &'static str,
    /// What it needs for its key number so-and-so, if that is not what `readonly` suggests.
    pub(crate) key_use: Option<fn(&Call<'_>, usize) -> KeyUse>,
    /// Returns about how long its value becomes, if that is not told by the length of its arguments.
    pub(crate) grows_to: Option<fn(&Call<'_>) -> usize>,
    pub(crate) as_put: Option<AsPut>,
    pub(crate) repeated: Option<Repeated>,
    /// The command that does the same for one key, if the keys need not be used at one moment.
    pub(crate) per_key: Option<(&'static Command, Merge)>,
    /// Returns the positions of the keys that other arguments announce. They follow those of `keys`.
    pub(crate) more_keys: Option<fn(&Call<'_>) -> Range<usize>>,
    /// Returns whether the argument at a position is the number of a database.
    pub(crate) names_database: Option<fn(&Call<'_>, usize) -> bool>,
    pub(crate) blocks: Option<Blocks>,
    pub(crate) pins: Option<Pins>,
    /// The kind of channel in argument 1, if it publishes argument 2.
    pub(crate) publishes: Option<Kind>,
}

const fn contains(text: &str, part: &str) -> bool {
    let (mut text, part) = (text.as_bytes(), part.as_bytes());
    while let [_, tail @ ..] = text {
        let (mut rest, mut wanted) = (text, part);
        while let ([a, more @ ..], [b, left @ ..]) = (rest, wanted)
            && *a == *b
        {
            (rest, wanted) = (more, left);
        }
        if wanted.is_empty() {
            return true;
        }
        text = tail;
    }
    false
}

/// Returns a row.
pub(crate) const fn command(
    name: &'static str,
    arity: i64,
    words: &'static str,
    keys: (i64, i64, i64),
    run: Run,
    group: &'static str,
    summary: &'static str,
) -> Command {
    let mut flags = if contains(name, "|") { flag::SUB } else { 0 };
    flags |= if contains(group, "generic") { flag::ANY_TYPE } else { 0 };
    let mut rest = flag::WORDS.as_slice();
    while let [(word, flag), tail @ ..] = rest {
        flags |= if contains(words, word) { *flag } else { 0 };
        rest = tail;
    }
    let (key_use, as_put, repeated, per_key) = (None, None, None, None);
    Command {
        name,
        arity,
        words,
        flags,
        keys,
        run,
        group,
        summary,
        key_use,
        grows_to: None,
        as_put,
        repeated,
        per_key,
        more_keys: None,
        names_database: None,
        blocks: None,
        pins: None,
        publishes: None,
    }
}

impl Command {
    pub(crate) const fn with(self, flags: u32) -> Self {
        Self { flags: self.flags | flags, ..self }
    }

    pub(crate) const fn key_use(self, key_use: fn(&Call<'_>, usize) -> KeyUse) -> Self {
        Self { key_use: Some(key_use), ..self }
    }

    /// Says that it needs no permission to read.
    pub(crate) const fn only_writes(self) -> Self {
        self.key_use(|_, _| KeyUse::Write)
    }

    pub(crate) const fn grows_to(self, len: fn(&Call<'_>) -> usize) -> Self {
        Self { grows_to: Some(len), ..self }
    }

    pub(crate) const fn put(self, as_put: AsPut) -> Self {
        Self { as_put: Some(as_put), ..self }
    }

    pub(crate) const fn repeated(self, repeated: Repeated) -> Self {
        Self { repeated: Some(repeated), ..self }
    }

    /// Says that it replies 1 whenever it changes something.
    pub(crate) const fn counts_its_change(self) -> Self {
        self.repeated(|_| Some(b":1\r\n"))
    }

    /// Says that it replies `OK` whenever it changes something.
    pub(crate) const fn confirms_its_change(self) -> Self {
        self.repeated(|_| Some(b"+OK\r\n"))
    }

    pub(crate) const fn per_key(self, one: &'static Self, merge: Merge) -> Self {
        Self { per_key: Some((one, merge)), ..self }
    }

    pub(crate) const fn more_keys(self, more_keys: fn(&Call<'_>) -> Range<usize>) -> Self {
        Self { more_keys: Some(more_keys), ..self }
    }

    pub(crate) const fn names_database(self, is_at: fn(&Call<'_>, usize) -> bool) -> Self {
        Self { names_database: Some(is_at), ..self }
    }

    pub(crate) const fn blocks(self, blocks: Blocks) -> Self {
        Self { blocks: Some(blocks), ..self }
    }

    pub(crate) const fn pins(self, pins: Pins) -> Self {
        Self { pins: Some(pins), ..self }
    }

    pub(crate) const fn publishes(self, kind: Kind) -> Self {
        Self { publishes: Some(kind), ..self }
    }

    /// Returns whether it is a function of keys.
    pub(crate) fn needs_keys(&self) -> bool {
        matches!(self.run, Run::One(_) | Run::Keys(_) | Run::Collections(_))
    }

    /// Returns whether it has any of these flags.
    pub(crate) fn is(&self, flags: u32) -> bool {
        self.flags & flags != 0
    }

    /// Returns whether a request with this many arguments is complete.
    pub(crate) fn has_right_arity(&self, arg_count: usize) -> bool {
        let arg_count = i64::try_from(arg_count).unwrap_or(i64::MAX);
        if self.arity < 0 { arg_count >= -self.arity } else { arg_count == self.arity }
    }

    /// Returns the row for a call with this many arguments: that for one key, if it has one key and
    /// the same reply.
    pub(crate) fn form(&'static self, arg_count: usize) -> &'static Self {
        match self.per_key {
            Some((one, Merge::Sum)) if arg_count == 2 => one,
            _ => self,
        }
    }

    /// Returns the positions of the keys among this many arguments of a [`Call`], which has a subcommand as its first one.
    pub(crate) fn key_indexes(&self, arg_count: usize) -> impl Iterator<Item = usize> + use<> {
        let (first, last, step) = self.keys;
        let shift = i64::from(self.is(flag::SUB));
        let position = |at: i64| usize::try_from(at).unwrap_or_default();
        let last = match last {
            ..0 => arg_count.saturating_sub(position(-last)),
            _ => position(last - shift),
        };
        let end = if first == 0 { 0 } else { (last + 1).min(arg_count) };
        (position(first - shift)..end).step_by(position(step).max(1))
    }
}
