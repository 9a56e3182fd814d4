//! Defines a command: a row of the command table, with the command's metadata and its handler.

use std::ops::Range;
use std::time::Duration;

use collections::PresentValue;
use collections::collection::Database;
use collections::string::{Parts, Patch};
use resp::Writer;

use crate::base::change::Change;
use crate::base::failure::Outcome;
use crate::base::flag::{Flag, Group, Origin};
use crate::base::key_indexes::KeyIndexes;
use crate::call::Call;
use crate::connection::session::Context;
use crate::events::log::{self, KeyEvents};
use crate::host::Connection;
use crate::pubsub::subscriptions::Kind;
use crate::queries::RunView;
use crate::run_state::keyspace::Keyspace;

/// A handler for a single-key command: writes the reply, and returns the key's change.
pub(crate) type RunOne =
    fn(&Call<'_>, Option<PresentValue<'_>>, &mut Writer<'_>) -> Outcome<Change>;

/// A handler that works on parts of a string: writes the reply, and returns the bytes that change.
/// The patches are in ascending order, and do not overlap.
pub(crate) type OnParts =
    for<'c> fn(&'c Call<'_>, &dyn Parts, &mut Writer<'_>) -> Outcome<Vec<Patch<'c>>>;

/// A command's handler, classified by what it needs access to. Every handler writes the reply.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Run {
    /// Needs the value of the key in argument 1.
    One(RunOne),
    /// Needs atomic access to any keys.
    Keys(fn(&Call<'_>, &mut Keyspace<'_>, &mut Writer<'_>) -> Outcome<()>),
    /// Needs atomic access to collections.
    Collections(fn(&Call<'_>, &Database<'_>, &mut Writer<'_>) -> Outcome<()>),
    /// Needs only the arguments.
    Plain(fn(&Call<'_>, &mut Writer<'_>) -> Outcome<()>),
    /// Needs the connection or the server.
    Session(fn(&Call<'_>, &mut Context<'_>, &mut Writer<'_>) -> Outcome<()>),
}

/// The permissions that a command needs for one of its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyUse {
    Read,
    Write,
    /// The command writes the key, and its reply reveals something about the value.
    Both,
}

/// How the replies for single keys combine into the reply to a multi-key command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Merge {
    /// The replies become the items of an array.
    Array,
    /// The replies are numbers, which are summed.
    Sum,
}

/// Returns the value and expiry that a call stores, if the call does nothing else and replies `OK`.
pub(crate) type AsPut = fn(&Call<'_>) -> Option<PutArgs>;

/// The arguments of a call that only stores a value.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PutArgs {
    pub(crate) value_index: usize,
    pub(crate) expires_at_ms: Option<u64>,
    /// Whether the expiry was given relative to the time of the call.
    pub(crate) is_relative: bool,
}

/// Returns the reply to a retried call, when all that is known is that the call made a change
/// (R24).
pub(crate) type Repeated = fn(&Call<'_>) -> Option<&'static [u8]>;

/// How long a blocking command waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    /// Until the timeout expires.
    For(Duration),
    /// Until the command finds something.
    Forever,
}

/// Returns how long a call waits if it finds nothing, or the error in its arguments.
pub(crate) type Blocks = fn(&Call<'_>) -> Outcome<Option<Wait>>;

/// Resolves the arguments of a blocking call that refer to the current state, such as `$` in
/// `XREAD`, before the first try. The `u64` is the time of the call's arrival, in milliseconds
/// since 1970-01-01 UTC.
pub(crate) type Pins = fn(&mut Call<'_>, u64, &mut dyn Connection) -> Outcome<()>;

/// Executes, inside a request, a command that queries all servers.
pub(crate) type Query =
    fn(&mut RunView<'_>, &Call<'_>, &mut Keyspace<'_>, &mut Writer<'_>) -> Outcome<()>;

/// A row of the command table.
#[derive(Debug)]
pub struct Command {
    /// The name in lowercase. A subcommand follows after `|`.
    pub(crate) name: &'static str,
    /// The number of arguments, including the name. A negative arity is a minimum.
    pub(crate) arity: i64,
    /// Redis's flags, in the order in which `COMMAND` shows them.
    redis_flags: &'static [Flag],
    /// Redis's flags and Ringcask's own, as a bit set.
    flag_bits: u64,
    /// The positions of the first key and the last key (-1 is the last argument), and the step
    /// between keys.
    pub(crate) keys: (i64, i64, i64),
    pub(crate) run: Run,
    /// The handler that [`on_record`](crate::run_state::strings::on_record) calls, and that also
    /// works on paged strings.
    pub(crate) on_parts: Option<OnParts>,
    pub(crate) origin: Origin,
    pub(crate) summary: &'static str,
    /// Returns the permissions needed for the key at an index. Set only for commands whose needs
    /// differ from what the `readonly` flag implies.
    pub(crate) key_use: Option<fn(&Call<'_>, usize) -> KeyUse>,
    /// Estimates the length of the new value. Set only for commands whose arguments may be much
    /// shorter than that value.
    pub(crate) grows_to: Option<fn(&Call<'_>) -> usize>,
    pub(crate) as_put: Option<AsPut>,
    pub(crate) repeated: Option<Repeated>,
    /// The equivalent single-key command, if the keys need not be accessed atomically.
    pub(crate) per_key: Option<(&'static Command, Merge)>,
    /// Returns the positions of additional keys, which depend on other arguments. These keys follow
    /// those of `keys`.
    pub(crate) more_keys: Option<fn(&Call<'_>) -> Range<usize>>,
    /// Returns whether the argument at a position is the number of a database.
    pub(crate) names_database: Option<fn(&Call<'_>, usize) -> bool>,
    pub(crate) blocks: Option<Blocks>,
    pub(crate) pins: Option<Pins>,
    /// Emits the keyspace events for a key that the command has changed.
    pub(crate) events: fn(&mut KeyEvents<'_>),
    pub(crate) query: Option<Query>,
    /// The kind of channel in argument 1, if the command publishes argument 2.
    pub(crate) publishes: Option<Kind>,
}

/// Returns whether a name has a subcommand.
const fn has_subcommand(name: &[u8]) -> bool {
    match name {
        [] => false,
        [b'|', ..] => true,
        [_, rest @ ..] => has_subcommand(rest),
    }
}

/// Creates a row of the command table.
pub(crate) const fn command(
    name: &'static str,
    arity: i64,
    redis_flags: &'static [Flag],
    keys: (i64, i64, i64),
    run: Run,
    origin: Origin,
    summary: &'static str,
) -> Command {
    let mut row = Command {
        name,
        arity,
        redis_flags,
        flag_bits: 0,
        keys,
        run,
        on_parts: None,
        origin,
        summary,
        key_use: None,
        grows_to: None,
        as_put: None,
        repeated: None,
        per_key: None,
        more_keys: None,
        names_database: None,
        blocks: None,
        pins: None,
        events: log::by_name,
        query: None,
        publishes: None,
    };

    // Some flags follow from the name and the group.
    if has_subcommand(name.as_bytes()) {
        row = row.with(Flag::Sub);
    }
    if matches!(origin.group, Group::Generic) {
        row = row.with(Flag::AnyType);
    }
    row.with_all(redis_flags)
}

impl Command {
    pub(crate) const fn with(self, flag: Flag) -> Self {
        Self { flag_bits: self.flag_bits | flag.bit(), ..self }
    }

    pub(crate) const fn with_all(self, flags: &[Flag]) -> Self {
        match flags {
            [] => self,
            [first, rest @ ..] => self.with(*first).with_all(rest),
        }
    }

    pub(crate) const fn key_use(self, key_use: fn(&Call<'_>, usize) -> KeyUse) -> Self {
        Self { key_use: Some(key_use), ..self }
    }

    /// Marks a command that needs no read permission.
    pub(crate) const fn only_writes(self) -> Self {
        self.key_use(|_, _| KeyUse::Write)
    }

    pub(crate) const fn on_parts(self, run: OnParts) -> Self {
        Self { on_parts: Some(run), ..self }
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

    /// Marks a command that replies 1 whenever it changes something.
    pub(crate) const fn counts_its_change(self) -> Self {
        self.repeated(|_| Some(b":1\r\n"))
    }

    /// Marks a command that replies `OK` whenever it changes something.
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

    pub(crate) const fn events(self, events: fn(&mut KeyEvents<'_>)) -> Self {
        Self { events, ..self }
    }

    /// Marks a command that replaces a key with its result, so that an empty result only deletes
    /// the key.
    pub(crate) const fn stores(self) -> Self {
        self.events(|events| events.replaced(events.call.command.name))
    }

    /// Marks a command for whose changes Redis emits no keyspace event.
    pub(crate) const fn without_event(self) -> Self {
        self.events(|_| {})
    }

    pub(crate) const fn pins(self, pins: Pins) -> Self {
        Self { pins: Some(pins), ..self }
    }

    pub(crate) const fn query(self, query: Query) -> Self {
        Self { query: Some(query), ..self }
    }

    pub(crate) const fn publishes(self, kind: Kind) -> Self {
        Self { publishes: Some(kind), ..self }
    }

    /// Returns whether the command's handler accesses keys.
    pub(crate) fn needs_keys(&self) -> bool {
        matches!(self.run, Run::One(_) | Run::Keys(_) | Run::Collections(_))
    }

    /// Returns whether the command has this flag.
    pub(crate) fn is(&self, flag: Flag) -> bool {
        self.flag_bits & flag.bit() != 0
    }

    /// Returns whether the command has any of these flags.
    #[inline]
    pub(crate) fn is_any(&self, flags: &[Flag]) -> bool {
        self.flag_bits & flags.iter().fold(0, |bits, flag| bits | flag.bit()) != 0
    }

    /// Returns the Redis names of the command's flags.
    pub(crate) fn flag_words(&self) -> impl Iterator<Item = &'static str> {
        self.redis_flags.iter().filter_map(|flag| flag.word())
    }

    /// Returns whether `arg_count` satisfies the command's arity.
    pub(crate) fn has_right_arity(&self, arg_count: usize) -> bool {
        let arg_count = i64::try_from(arg_count).unwrap_or(i64::MAX);
        if self.arity < 0 { arg_count >= -self.arity } else { arg_count == self.arity }
    }

    /// Returns the row to use for a call with `arg_count` arguments. A call with one key uses the
    /// single-key row, if that gives the same reply.
    pub(crate) fn form(&'static self, arg_count: usize) -> &'static Self {
        match self.per_key {
            Some((one, Merge::Sum)) if arg_count == 2 => one,
            _ => self,
        }
    }

    /// Returns whether the command's first argument is always its only key.
    #[inline]
    pub(crate) fn has_fixed_key(&self) -> bool {
        self.keys == (1, 1, 1) && self.more_keys.is_none() && !self.is(Flag::Sub)
    }

    /// Returns the positions of the keys among the `arg_count` arguments of a [`Call`]. In a call
    /// of a subcommand, the subcommand is the first argument.
    pub(crate) fn key_indexes(&self, arg_count: usize) -> KeyIndexes {
        let (first, last, step) = self.keys;
        let shift = i64::from(self.is(Flag::Sub));
        let position = |at: i64| usize::try_from(at).unwrap_or_default();
        let last = match last {
            ..0 => arg_count.saturating_sub(position(-last)),
            _ => position(last - shift),
        };
        let end = if first == 0 { 0 } else { (last + 1).min(arg_count) };
        KeyIndexes::new(position(first - shift)..end, position(step).max(1))
    }
}
