//! A call, which is a command with its arguments, and the context in which it executes.

use std::borrow::Cow;
use std::sync::Arc;

use bitcask::reserved::DATABASE_PREFIX_LEN;
use collections::collection::{CUT_COUNT_MIN, LEAF_LEN_MAX};
use collections::single_page::{self, RENEWED_LEN_MAX};
use collections::string::{CHUNK_LEN, PLAIN_LEN_MAX};
use collections::{PresentValue, Settings};
use eviction::Databases;
use record_names::cursors::ScanOrder;
use record_names::{Numbering, PagedString, Pinned};
use resp::{Arg, Protocol, Writer, parse_integer};

use crate::base::change::Change;
use crate::base::failure::{Failure, NO_SUCH_DATABASE, Outcome, too_long};
use crate::base::flag::{Flag, Group};
use crate::base::key_indexes::KeyIndexes;
use crate::base::run_time::RunTime;
use crate::command::{Command, PutArgs, Run, RunOne, Wait};
use crate::counts::hits;
use crate::pubsub::space::{ChannelSpace, OwnChannels};
use crate::pubsub::subscriptions::{Kind, Message};
use crate::script::cache::KnownScript;
use crate::table::Table;

/// What a command needs to know besides its arguments.
#[derive(Clone, Copy, Debug)]
pub struct CallContext {
    /// The time of the command's arrival, or of its run, in milliseconds since 1970-01-01 UTC.
    pub now_ms: u64,
    /// The time that `TIME` shows during the command's run, in microseconds.
    pub(crate) shown_us: u64,
    /// The protocol of the reply.
    pub protocol: Protocol,
    /// Whether a script that exceeds the short time limit is run again with a longer limit.
    pub may_run_long: bool,
    /// The stored number of the selected database.
    pub database: u8,
    /// Maps the client's database numbers 0, 1, and so on to stored databases (R121).
    pub numbering: Numbering,
    /// A revision of the settings in which the client's application owned these databases (R126).
    pub settings_revision: u64,
    /// The pinned databases. Pinning determines the stored names of a database's keys (R105).
    pub pinned: Pinned,
    /// Maximum size of a collection's leaves in bytes. Tests lower it to get trees with many
    /// levels.
    pub leaf_len_max: usize,
    /// The order in which the keys of a slot are scanned (R108).
    pub scan_order: ScanOrder,
    /// The chunk size in bytes for a string that moves into pages. Tests lower it (R91).
    pub chunk_len: u16,
    /// An edited string of up to this many bytes stays one record. Tests lower it (R91).
    pub plain_len_max: u16,
    /// A string of up to this many bytes stays one record when it gets a new expiry. Tests lower
    /// it.
    pub renewed_len_max: u16,
    /// If a command removes at least this many whole pages, the background sweep deletes them
    /// instead of the command (R64).
    pub cut_count_min: u16,
    /// The shared databases that have their own channels (R104).
    pub own_channels: OwnChannels,
    /// The id of the client's connection.
    pub(crate) client_id: i64,
    /// Whether the connection's client-side cache needs no invalidations for the connection's own
    /// writes (R95).
    pub(crate) is_noloop: bool,
    /// If set, the command's reads do not count as uses of their keys (R94).
    pub(crate) is_no_touch: bool,
    /// Whether the command is called from a script.
    pub(crate) is_in_script: bool,
    /// Whether the connection has subscriptions in RESP2, so that its client could mistake replies
    /// for messages.
    pub(crate) only_listens: bool,
    /// Maximum length of a key in bytes.
    pub key_len_max: usize,
    /// Maximum length of a value in bytes.
    pub(crate) value_len_max: usize,
    /// The commands available to the client and its scripts.
    pub(crate) table: &'static Table,
}

impl CallContext {
    /// Returns the context of a new connection whose commands are in `table`.
    pub(crate) fn with_table(limits: protocol::Limits, table: &'static Table) -> Self {
        let protocol::Limits { key_len_max, value_len_max } = limits;
        Self {
            now_ms: 0,
            shown_us: 0,
            protocol: Protocol::Resp2,
            may_run_long: false,
            database: 0,
            numbering: Numbering::PLAIN,
            settings_revision: 0,
            pinned: Pinned::NONE,

            leaf_len_max: LEAF_LEN_MAX,
            scan_order: ScanOrder::FULL_RING,
            chunk_len: CHUNK_LEN,
            plain_len_max: PLAIN_LEN_MAX,
            renewed_len_max: RENEWED_LEN_MAX,
            cut_count_min: CUT_COUNT_MIN,
            own_channels: OwnChannels::NONE,

            // The connection sets these fields itself.
            client_id: 0,
            is_noloop: false,
            is_no_touch: false,
            is_in_script: false,
            only_listens: false,
            key_len_max,
            value_len_max,
            table,
        }
    }

    /// Returns a copy of the context with another protocol.
    #[must_use]
    pub fn with_protocol(self, protocol: Protocol) -> Self {
        Self { protocol, ..self }
    }

    /// Returns the name under which a key of the selected database is stored.
    #[inline]
    pub(crate) fn name<'k>(&self, key: &'k [u8]) -> Cow<'k, [u8]> {
        self.pinned.name(self.database, key)
    }

    /// Returns whether the selected database is pinned.
    #[inline]
    pub(crate) fn is_pinned(&self) -> bool {
        self.pinned.has(self.database)
    }

    /// Returns whether the stored names of all keys in the selected database have a prefix.
    #[inline]
    pub(crate) fn has_prefixed_names(&self) -> bool {
        self.database > 0 || self.pinned.has(0)
    }

    /// Returns `current` unless it has expired. Even a value that was just written may have
    /// expired.
    #[inline]
    pub(crate) fn alive<'c>(&self, current: Option<PresentValue<'c>>) -> Option<PresentValue<'c>> {
        current.filter(|current| current.is_live_at(self.now_ms))
    }

    /// Returns the settings for opening collections, without counting hits.
    #[inline]
    pub(crate) fn for_collections(&self) -> Settings {
        Settings {
            now_ms: self.now_ms,
            database: self.database,
            pinned: self.pinned,
            note_hit: None,
            leaf_len_max: self.leaf_len_max,
            chunk_len: self.chunk_len,
            cut_count_min: self.cut_count_min,
        }
    }

    /// Returns whether a string that has this length after an edit must move into pages.
    pub(crate) fn converts_string_of(&self, len: usize) -> bool {
        len > self.plain_len_max.into()
    }

    /// Returns the string with its new expiry, if `change` only renews the expiry and the string
    /// should therefore move into a single page (R91).
    #[inline]
    pub(crate) fn moved_by<'c>(
        &self,
        change: &Change,
        current: Option<PresentValue<'c>>,
    ) -> Option<PresentValue<'c>> {
        // Move only a string that already has an expiry. A first expiry, as after `SET`, is often
        // the last, and a page would have to be deleted by a background sweep.
        let value = current.filter(|current| current.expires_at_ms.is_some())?.value;
        let is_long =
            value.len() > self.renewed_len_max.into() && value.len() <= single_page::LEN_MAX;
        if !is_long || record_names::is_head(value) {
            return None;
        }
        Some(PresentValue { value, expires_at_ms: change.as_expiry_of(value)? })
    }

    /// Returns the channel space (the kind of subscription, and the databases) that the command's
    /// messages reach.
    #[inline]
    pub(crate) fn channel_space(&self, kind: Kind) -> ChannelSpace {
        let databases = match self.numbering.home() {
            Some(_) => Databases(self.numbering.mask()),
            None => self.own_channels.reached_from(self.database),
        };
        ChannelSpace { kind, databases }
    }

    /// Returns the database that the connection's subscriptions belong to.
    pub(crate) fn subscribing_database(&self) -> u8 {
        self.numbering.home().unwrap_or(self.database)
    }

    /// Checks that a channel or a pattern is allowed. Lengths are limited because matching takes
    /// time proportional to the product of both lengths.
    pub(crate) fn check_channel(&self, name: &[u8]) -> Outcome<()> {
        match name.len() {
            len if len > self.key_len_max => {
                Err(format!("ERR a channel or pattern has at most {} bytes", self.key_len_max)
                    .into())
            }
            _ if bitcask::reserved::is_reserved(name) => {
                Err("ERR this channel is reserved for the servers".into())
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn check_key_len(&self, key: &[u8]) -> Outcome<()> {
        match key.len() {
            _ if bitcask::reserved::is_reserved(key) && !mutant!("a client writes a page") => {
                Err("ERR this key is reserved for the servers".into())
            }
            len if len > self.key_len_max => Err(too_long("key", self.key_len_max)),
            len if self.has_prefixed_names() => check_name_len(DATABASE_PREFIX_LEN + len),
            _ => Ok(()),
        }
    }
}

/// Checks that a key with its database prefix fits into a record. This matters only if
/// `--max-key-bytes` is close to the format's ceiling.
pub(crate) fn check_name_len(len: usize) -> Outcome<()> {
    let len_max = bitcask::Config::KEY_LEN_CEILING;
    if len > len_max {
        let key_len_max = len_max - DATABASE_PREFIX_LEN;
        return Err(format!("ERR a key has at most {key_len_max} bytes outside database 0").into());
    }
    Ok(())
}

/// A command with its arguments.
#[derive(Clone, Debug)]
pub struct Call<'a> {
    /// The command's row in the command table.
    pub command: &'static Command,
    /// The arguments, beginning with the command's name. Their number matches the command's arity.
    pub args: Vec<Arg<'a>>,
    pub(crate) cx: CallContext,
    /// The script that the call runs, if this server has looked it up.
    pub(crate) script: Option<Arc<KnownScript>>,
}

impl<'a> Call<'a> {
    /// Returns a call of `command` with these arguments after its name.
    pub(crate) fn of(
        command: &'static Command,
        args: impl IntoIterator<Item = &'a [u8]>,
        cx: CallContext,
    ) -> Self {
        let args: Vec<_> =
            [command.name.as_bytes()].into_iter().chain(args).map(Cow::Borrowed).collect();
        Self { command: command.form(args.len()), args, cx, script: None }
    }

    /// Parses arguments into a call. On failure, returns the error that a script receives.
    pub(crate) fn parse(mut args: Vec<Arg<'a>>, cx: CallContext) -> Result<Self, &'static str> {
        let Some(name) = args.first() else {
            return Err("ERR Please specify at least one argument for this redis lib call");
        };
        let arg_count = args.len();
        let whole = cx.table.find(name).filter(|found| !found.is(Flag::Sub));
        let sub = || cx.table.find(&[name, &b"|"[..], args.get(1)?].concat());
        let command = whole.or_else(sub).ok_or("ERR Unknown Redis command called from script")?;
        if !command.has_right_arity(arg_count) {
            return Err("ERR Wrong number of args calling Redis command from script");
        }
        if command.is(Flag::Sub) {
            args.remove(0);
        }
        Ok(Self { command, args, cx, script: None })
    }

    /// Returns the stored number of the call's database.
    #[must_use]
    pub fn stored_database(&self) -> u8 {
        self.cx.database
    }

    /// Returns the protocol of the call's reply.
    #[must_use]
    pub fn protocol(&self) -> Protocol {
        self.cx.protocol
    }

    /// Returns the settings with which the call opens collections. A read counts its hits and
    /// misses.
    #[inline]
    pub(crate) fn for_collections(&self) -> Settings {
        let note_hit = self.command.is(Flag::ReadOnly).then_some(hits::note as fn(bool));
        Settings { note_hit, ..self.cx.for_collections() }
    }

    /// Returns an argument. The command's name is number 0.
    #[inline]
    pub(crate) fn arg(&self, index: usize) -> &[u8] {
        self.args.get(index).map_or(&[], |arg| arg)
    }

    /// Returns the arguments from `index` on.
    #[inline]
    pub(crate) fn args_from(&self, index: usize) -> &[Arg<'_>] {
        self.args.get(index..).unwrap_or_default()
    }

    /// Returns an argument as a number.
    pub(crate) fn integer(&self, index: usize) -> Outcome<i64> {
        parse_integer(self.arg(index)).ok_or(Failure::NOT_AN_INTEGER)
    }

    /// Returns an argument as a 32-bit integer.
    pub(crate) fn small_integer(&self, index: usize) -> Outcome<i32> {
        i32::try_from(self.integer(index)?).or(Err(
            "ERR value is out of range, value must between -2147483648 and 2147483647".into(),
        ))
    }

    /// Parses an argument as the client's database number, and returns the stored database.
    pub(crate) fn database(&self, index: usize) -> Outcome<u8> {
        let number = u8::try_from(self.small_integer(index)?).ok();
        number.and_then(|number| self.cx.numbering.stored(number)).ok_or(NO_SUCH_DATABASE)
    }

    /// Returns the stored databases that the call's arguments name.
    pub(crate) fn named_databases(&self) -> impl Iterator<Item = u8> {
        let indexes =
            self.command.names_database.into_iter().flat_map(move |is_at| {
                (1..self.args.len()).filter(move |index| is_at(self, *index))
            });
        let numbers = indexes.filter_map(|index| parse_integer(self.arg(index))?.try_into().ok());
        numbers.filter_map(|number| self.cx.numbering.stored(number))
    }

    /// Returns how long the call waits if it finds nothing; `None` if it does not block.
    pub(crate) fn wait(&self) -> Outcome<Option<Wait>> {
        self.command.blocks.map_or(Ok(None), |blocks| blocks(self))
    }

    /// Returns the key of a single-key command.
    #[inline]
    pub(crate) fn key(&self) -> &[u8] {
        self.arg(1)
    }

    /// Returns whether the call runs a script.
    #[inline]
    pub(crate) fn runs_script(&self) -> bool {
        self.command.is(Flag::Script)
    }

    /// Returns the source of the call's script; for other commands, argument 1.
    #[inline]
    pub(crate) fn source(&self) -> &[u8] {
        self.script.as_ref().map_or(self.arg(1), |script| &script.source)
    }

    /// Returns the message that the call publishes, if any.
    #[inline]
    pub(crate) fn as_message(&self) -> Option<Message<'_>> {
        let space = self.cx.channel_space(self.command.publishes?);
        Some(Message { space, channel: self.arg(1), payload: self.arg(2) })
    }

    /// Returns the value and its expiry, if the call only stores them and replies `OK`.
    #[inline]
    pub(crate) fn as_put(&self) -> Option<(&[u8], Option<u64>)> {
        let (value, put) = self.put_args()?;
        Some((value, put.expires_at_ms))
    }

    /// Returns the value and the other arguments, if the call only stores a value and replies `OK`.
    #[inline]
    pub(crate) fn put_args(&self) -> Option<(&[u8], PutArgs)> {
        let put = (self.command.as_put?)(self)?;
        let value = self.arg(put.value_index);
        if record_names::is_head(value) { None } else { Some((value, put)) }
    }

    /// Returns the total length of the arguments, including the source of the call's script.
    #[inline]
    pub(crate) fn byte_len(&self) -> usize {
        self.source().len() + self.args_from(2).iter().map(|arg| arg.len()).sum::<usize>()
    }

    /// Returns the length of the arguments, without the source of the call's script, which all
    /// calls of that script share (R107).
    #[inline]
    pub(crate) fn unshared_len(&self) -> usize {
        self.args_from(1).iter().map(|arg| arg.len()).sum()
    }

    /// Estimates how many collection elements the arguments hold.
    pub(crate) fn element_count(&self) -> usize {
        match self.command.run {
            Run::Collections(_) => self.args.len(),
            _ if self.command.is(Flag::Unpacks) => self.arg(3).len(),
            _ => 0,
        }
    }

    /// Returns the keys among the arguments. For a script, these are the keys that it declares.
    #[inline]
    pub(crate) fn named_keys(&self) -> impl Iterator<Item = &[u8]> {
        let indexes = if self.runs_script() { self.declared_indexes() } else { self.key_indexes() };
        indexes.map(|index| self.arg(index))
    }

    fn declared_indexes(&self) -> KeyIndexes {
        let count = usize::try_from(self.integer(2).unwrap_or(0)).unwrap_or(0);
        KeyIndexes::new(3..count.saturating_add(3).min(self.args.len()), 1)
    }

    /// Returns the position of the call's only key, for the common commands and scripts that name
    /// just one.
    #[inline]
    pub(crate) fn only_key_index(&self) -> Option<u8> {
        if self.command.has_fixed_key() {
            Some(1)
        } else if self.runs_script() && self.arg(2) == b"1" && self.args.len() > 3 {
            Some(3)
        } else {
            None
        }
    }

    #[inline]
    fn key_indexes(&self) -> KeyIndexes {
        if self.command.has_fixed_key() {
            return KeyIndexes::new(1..self.args.len().min(2), 1);
        }
        let more = self.command.more_keys.map_or(0..0, |more_keys| more_keys(self));
        let step = if self.command.is(Flag::KeysWithValues) { 2 } else { 1 };
        self.command.key_indexes(self.args.len()).followed_by(more, step)
    }

    /// Checks the lengths of keys and of all other arguments. Applies to calls from every source.
    pub(crate) fn check_lengths(&self) -> Outcome<()> {
        let CallContext { key_len_max, value_len_max, .. } = self.cx;
        if self.command.has_fixed_key() {
            self.cx.check_key_len(self.key())?;
        } else if self.args.len() > 1 {
            self.key_indexes().try_for_each(|at| self.cx.check_key_len(self.arg(at)))?;
        }
        match self.args.iter().all(|arg| arg.len() <= value_len_max.max(key_len_max)) {
            true => Ok(()),
            // A `RESTORE` payload holds a whole collection, so it may exceed the limit. Its
            // elements are checked when they are read.
            false if self.command.is(Flag::Unpacks) => Ok(()),
            false => Err(too_long("value", value_len_max)),
        }
    }

    /// Returns the error for a subcommand with too many arguments, or with unknown options.
    pub(crate) fn wrong_subcommand(&self) -> Failure {
        let row_name = self.command.name.to_ascii_uppercase();
        let (name, row_sub) = row_name.split_once('|').unwrap_or((&row_name, ""));
        // In a forwarded request, argument 0 holds the row's name and the flags that were appended
        // to it, not the word that the client sent. So take the subcommand from the row.
        let is_forwarded = self.arg(0).contains(&b'|');
        let sub = if is_forwarded { row_sub.into() } else { String::from_utf8_lossy(self.arg(0)) };
        format!("ERR unknown subcommand or wrong number of arguments for '{sub}'. Try {name} HELP.")
            .into()
    }

    /// Returns the error for a time to live that is not allowed.
    pub(crate) fn invalid_expiry(&self) -> Failure {
        format!("ERR invalid expire time in '{}' command", self.command.name).into()
    }

    /// Returns the call with its own copy of the arguments.
    #[inline]
    pub(crate) fn to_owned(&self) -> Call<'static> {
        let args = self.args.iter().map(|arg| Cow::Owned(arg.to_vec())).collect();
        Call { command: self.command, args, cx: self.cx, script: self.script.clone() }
    }

    /// Returns the call with its clock set to the time of a run. Most calls run in the millisecond
    /// of their arrival, and need no copy.
    pub(crate) fn at(&self, RunTime { now_ms, shown_us }: RunTime) -> Cow<'_, Call<'_>> {
        if now_ms == self.cx.now_ms && !self.command.is_any(&[Flag::Script, Flag::ShowsTime]) {
            return Cow::Borrowed(self);
        }
        let args = self.args.iter().map(|arg| Cow::Borrowed(&**arg)).collect();
        let cx = CallContext { now_ms, shown_us, ..self.cx };
        Cow::Owned(Call { command: self.command, args, cx, script: self.script.clone() })
    }

    /// Runs a single-key command on a record that is not a plain value: the head of a collection or
    /// of a paged string, or an outline (a long string's length and expiry, without its bytes).
    fn run_on_head(
        &self,
        run: RunOne,
        head: PresentValue<'_>,
        out: &mut Writer<'_>,
    ) -> Outcome<Change> {
        let outlined_len = record_names::outlined_len(head.value);
        if self.command.is(Flag::AnyType) {
            // Pass an empty value instead of an outline, unless the command asked for an outline.
            // Other commands would mistake it for a collection.
            let is_hidden = outlined_len.is_some() && !self.command.is(Flag::NoValue);
            let value = if is_hidden { &[] } else { head.value };
            return run(self, Some(PresentValue { value, ..head }), out);
        }
        match outlined_len.or_else(|| Some(PagedString::parse(head.value)?.layout.len)) {
            Some(len) if self.command.is(Flag::NoValue) => self.run_on_len(len, out),
            Some(_) => Ok(Change::NeedsPages),
            // Run the command without a value first, because argument errors take precedence over
            // `WRONGTYPE`.
            None => run(self, None, out).and(Err(Failure::WRONG_TYPE)),
        }
    }

    /// Runs a single-key command: appends the reply to `out`, and returns the key's change.
    pub(crate) fn change(&self, current: Option<PresentValue<'_>>, out: &mut Vec<u8>) -> Change {
        let Run::One(run) = self.command.run else {
            unreachable!("{} is no command for one key", self.command.name)
        };
        let begin = out.len();
        let mut writer = Writer::new(out, self.cx.protocol);
        let live = self.cx.alive(current);
        let change = match live {
            Some(head) if record_names::is_head(head.value) => {
                self.run_on_head(run, head, &mut writer)
            }
            current => run(self, current, &mut writer),
        };
        if matches!(change, Ok(Change::NeedsPages)) {
            out.truncate(begin);
            return Change::NeedsPages;
        }
        if self.command.is(Flag::ReadOnly) && self.command.origin.group != Group::Internal {
            hits::note(live.is_some());
        }
        let change = change.and_then(|change| match change.makes_a_head(current) {
            true if !mutant!("a string that begins like a head") => Err(Failure::RESERVED_VALUE),
            _ => Ok(change),
        });
        change.unwrap_or_else(|Failure(text)| {
            out.truncate(begin);
            Writer::new(out, self.cx.protocol).error(text.as_bytes());
            Change::Same
        })
    }
}
