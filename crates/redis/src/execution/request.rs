//! A request: a command, a transaction or a script, as a function from records to changes and a reply.
//!
//! It has no other effect, so it may run at any server, and more than once. The caller commits its
//! changes together.

use std::borrow::Cow;
use std::cell::Cell;
use std::hash::{BuildHasher as _, Hash as _, Hasher as _};
use std::rc::Rc;
use std::time::Duration;

use access::Login;
use budget::{Allowance, Exit};
use foldhash::quality::FixedState;
use names::PagedString;
use resp::{Arg, Writer, parse_integer};

use crate::blocking::holds;
use crate::call::{Call, CallContext, Failure, Outcome};
use crate::command::{Command, Merge, Run};
use crate::commands::abort_on_error::check_replies;
use crate::connection::permissions::{
    check_database, check_key, check_restrictions, has_denials_for,
};
use crate::execution::change::{Change, Current};
use crate::execution::drains::DrainCheck;
use crate::execution::keyspace::{CHANGES_LEN_MAX, Guarded, Keyspace as _, Records, Use, execute};
use crate::execution::overlay::Overlay;
use crate::execution::read_cache::ReadCache;
use crate::execution::run_time::{RunTime, write_time};
use crate::flag::Flag;
use crate::pubsub::envelope::Notices;
use crate::script::{self, seed_random, take_turn_for};
use crate::survey::{Asker, KeptSurvey};

/// Most keys of a request in a cluster.
pub(crate) const KEY_COUNT_MAX: usize = 1024;

/// A command, a transaction or a script.
#[derive(Clone, Debug)]
pub struct Request<'a> {
    /// The command; for a transaction, its `EXEC`.
    pub(crate) call: Call<'a>,
    pub(crate) transaction: Option<Box<Transaction<'a>>>,
    scope: Scope,
    /// The [names] of its keys, if any is not in database 0. Otherwise they are the keys themselves.
    names: Box<[Vec<u8>]>,
    /// As [`Call::only_key_index`].
    only_key_index: Option<u8>,
    survey: KeptSurvey,
}

/// The keys that a request may use.
#[derive(Clone, Debug)]
pub(crate) enum Scope {
    /// Those that it names, for which its permissions have been checked. Only the client's own server
    /// knows its user, so a forwarded script that uses others is sent back there.
    Declared,
    /// Any, as far as this user may; `None` if there are no users.
    Any(Option<Box<Login>>),
}

/// What `EXEC` executes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Transaction<'a> {
    /// Names of keys with the versions that they must still have, in the form of [`watch`](super::watch).
    pub(crate) watched: Vec<(Vec<u8>, Vec<u8>)>,
    pub(crate) steps: Vec<Step<'a>>,
}

/// A command of a transaction, or the reply to one that has no keys.
#[derive(Clone, Debug)]
pub(crate) enum Step<'a> {
    Call(Call<'a>),
    Answered(Vec<u8>),
    /// `TIME`, which shows the time of the run.
    Time,
    /// `ABORTONERROR`, which is the first step.
    AbortOnError,
}

impl<'a> Step<'a> {
    #[inline]
    fn as_call(&self) -> Option<&Call<'a>> {
        if let Self::Call(call) = self { Some(call) } else { None }
    }
}

impl<'a> Request<'a> {
    /// Returns a command whose keys are all among its arguments.
    pub(crate) fn of(call: Call<'a>) -> Self {
        Self::new(call, None, Scope::Declared)
    }

    #[inline]
    pub(crate) fn new(
        call: Call<'a>,
        transaction: Option<Box<Transaction<'a>>>,
        scope: Scope,
    ) -> Self {
        let only_key_index = call.only_key_index();
        let names = Box::default();
        let survey = KeptSurvey::default();
        let mut request = Self { call, transaction, scope, names, only_key_index, survey };
        // An empty argument is rare, and quicker to find than the keys.
        let may_have_names =
            |call: &Call<'_>| call.cx.database > 0 || call.args.iter().any(|arg| arg.is_empty());
        let has_names = match request.transaction {
            Some(_) => request.calls().any(may_have_names),
            None => may_have_names(&request.call),
        };
        if has_names {
            let named =
                request.calls().flat_map(|call| call.named_keys().map(|key| call.cx.name(key)));
            request.names = named.map(Cow::into_owned).collect();
        }
        request
    }

    /// Returns the request of a command or a script that may use any keys.
    ///
    /// # Errors
    /// The arguments are no such command.
    pub fn parse(args: Vec<Arg<'a>>, cx: CallContext) -> Outcome<Self> {
        let call = Call::parse(args, cx).map_err(Failure::from)?;
        let call = Some(call).filter(|call| call.command.needs_keys()).ok_or(Failure::SYNTAX)?;
        call.check_lengths().map(|()| Self::new(call, None, Scope::Any(None)))
    }

    /// Returns the command; for a transaction, its `EXEC`.
    #[must_use]
    #[inline]
    pub fn call(&self) -> &Call<'a> {
        &self.call
    }

    /// Returns the memory of the command's arguments.
    #[must_use]
    #[inline]
    pub fn into_args(self) -> Vec<Arg<'a>> {
        self.call.args
    }

    /// Does the same without moving the request, which may only be dropped afterwards.
    #[doc(hidden)]
    #[inline]
    pub fn take_args(&mut self) -> Vec<Arg<'a>> {
        std::mem::take(&mut self.call.args)
    }

    #[inline]
    fn steps(&self) -> std::slice::Iter<'_, Step<'a>> {
        self.transaction.as_ref().map_or(&[][..], |transaction| &transaction.steps).iter()
    }

    pub(super) fn watched(&self) -> &[(Vec<u8>, Vec<u8>)] {
        self.transaction.as_ref().map_or(&[], |transaction| &transaction.watched)
    }

    /// Returns the commands that it executes.
    #[inline]
    pub(crate) fn calls(&self) -> impl Iterator<Item = &Call<'a>> {
        let mut own = if self.transaction.is_none() { Some(&self.call) } else { None };
        let mut steps = self.steps();
        std::iter::from_fn(move || own.take().or_else(|| steps.find_map(Step::as_call)))
    }

    /// Returns the [names] of the keys among its arguments. They may repeat.
    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        let mut only = self.only_key();
        let mut several = if only.is_none() { Some(self.all_keys()) } else { None };
        std::iter::from_fn(move || several.as_mut().map_or_else(|| only.take(), Iterator::next))
    }

    /// Returns the name of its key, if it plainly has exactly one. Most requests
    /// have, and they are asked for their keys several times.
    #[inline]
    fn only_key(&self) -> Option<&[u8]> {
        let index = self.only_key_index?.into();
        Some(self.names.first().map_or_else(|| self.call.arg(index), Vec::as_slice))
    }

    fn all_keys(&self) -> impl Iterator<Item = &[u8]> {
        let watched = self.watched().iter();
        let plain = self.calls().take_while(|_| self.names.is_empty()).flat_map(Call::named_keys);
        watched.map(|(key, _)| key).chain(&self.names).map(Vec::as_slice).chain(plain)
    }

    /// Gives the same keys to `visit`, which is quicker.
    #[doc(hidden)]
    #[inline]
    pub fn visit_keys<'s>(&'s self, mut visit: impl FnMut(&'s [u8])) {
        match self.only_key() {
            Some(key) => visit(key),
            None => self.all_keys().for_each(visit),
        }
    }

    /// Returns the keys that it names and can use.
    pub fn valid_keys(&self) -> impl Iterator<Item = &[u8]> {
        self.keys().filter(|name| self.is_valid_key(name))
    }

    /// Returns whether it can use the key of this name.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn is_valid_key(&self, name: &[u8]) -> bool {
        names::key_in(name).is_some_and(|(_, key)| self.call.cx.check_key_len(key).is_ok())
    }

    /// Returns how many arguments and watched keys it has. It has no more keys than that.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn arg_count(&self) -> usize {
        self.watched().len() + self.calls().map(|call| call.args.len()).sum::<usize>()
    }

    /// Returns whether it is one command for one key, and no script.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn is_plain_command(&self) -> bool {
        self.call.command.has_fixed_key()
    }

    /// Returns whether another server may execute it. That one lets a script use all keys that the request
    /// names, and all commands, so the user must have permission for that.
    #[must_use]
    pub fn may_be_forwarded(&self) -> bool {
        let is_local = |step| matches!(step, &Step::Time | &Step::AbortOnError);
        if self.has_listing() || self.steps().any(is_local) {
            return false;
        }
        let Scope::Any(Some(login)) = &self.scope else { return true };
        let scripts = self.calls().filter(|call| call.command.is(Flag::AnyKeys));
        let script =
            scripts.min_by_key(|call| (call.command.is(Flag::ReadOnly), !call.is_script()));
        let Some(script) = script else { return true };
        if self.calls().any(Call::is_script) && has_denials_for(login, script) {
            return false;
        }
        self.keys().filter_map(names::key_in).all(|(database, key)| {
            check_database(login, database).is_ok() && check_key(login, script, 0, key).is_ok()
        })
    }

    /// Returns whether one of its own commands lists or counts keys. A script may do so too.
    #[doc(hidden)]
    #[must_use]
    pub fn has_listing(&self) -> bool {
        self.calls().any(|call| call.command.surveyed.is_some())
    }

    /// Returns whether only its primary can execute it: it shows a version, or clears a slot.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn is_for_primary(&self) -> bool {
        self.call.command.is_any(&[Flag::AtPrimary, Flag::Clears])
    }

    /// Returns whether it compares the versions that `WATCH` has noted.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn has_watched_keys(&self) -> bool {
        !self.watched().is_empty()
    }

    /// Returns whether it runs a script.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn has_script(&self) -> bool {
        if self.transaction.is_none() {
            self.call.is_script()
        } else {
            self.calls().any(Call::is_script)
        }
    }

    /// Returns whether it changes a part of a string, and so writes a whole record or page again.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn is_edit(&self) -> bool {
        self.call.command.is(Flag::Edits)
    }

    /// Returns whether it has a command for which a client may block.
    #[doc(hidden)]
    #[must_use]
    pub fn may_block(&self) -> bool {
        self.calls().any(|call| call.command.blocks.is_some())
    }

    /// Returns its keys in order, each once.
    pub(crate) fn distinct_keys(&self) -> Vec<&[u8]> {
        let mut keys: Vec<_> = self.keys().collect();
        keys.sort_unstable();
        keys.dedup();
        keys
    }

    /// Returns whether it is a command for one key. Other requests may take long.
    #[must_use]
    #[inline]
    pub fn is_simple(&self) -> bool {
        matches!(self.call.command.run, Run::One(_))
    }

    /// Returns the name of its first key, which is empty if it names none.
    #[must_use]
    #[inline]
    pub fn key(&self) -> &[u8] {
        if self.is_simple() && self.names.is_empty() {
            self.call.key()
        } else {
            self.only_key().or_else(|| self.all_keys().next()).unwrap_or_default()
        }
    }

    /// Returns which of 4,096 positions on the ring is in the slot that it clears, if it clears one. Its key
    /// is the same in every slot.
    #[must_use]
    #[inline]
    pub fn cleared_position(&self) -> Option<u16> {
        let position = self.call.command.is(Flag::Clears).then(|| self.call.arg(2))?;
        parse_integer(position)?.try_into().ok()
    }

    /// Returns whether it names no other key than the first.
    #[must_use]
    #[inline]
    pub fn has_one_key(&self) -> bool {
        if self.is_simple() || self.only_key_index.is_some() {
            return true;
        }
        let mut keys = self.all_keys();
        keys.next().is_none_or(|first| keys.all(|key| key == first))
    }

    /// Returns whether it may change keys.
    #[must_use]
    #[inline]
    pub fn is_write(&self) -> bool {
        match self.transaction {
            None => !self.call.command.is(Flag::ReadOnly),
            Some(_) => self.calls().any(|call| !call.command.is(Flag::ReadOnly)),
        }
    }

    /// Returns the database of its first command that may add data, if it has one.
    #[doc(hidden)]
    #[must_use]
    pub fn growing_database(&self) -> Option<u8> {
        let may_add = |call: &&Call<'_>| {
            call.may_add() || call.is_script() && !call.command.is(Flag::ReadOnly)
        };
        self.calls().find(may_add).map(|call| call.cx.database)
    }

    /// Returns the database of the command; for a transaction, that of its `EXEC`.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn database(&self) -> u8 {
        self.call.cx.database
    }

    /// Returns whether its reads count as uses of their keys (R94).
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn is_use(&self) -> bool {
        let is_use = |call: &Call<'_>| !call.cx.is_no_touch && !call.command.is(Flag::NoTouch);
        if self.transaction.is_none() { is_use(&self.call) } else { self.calls().any(is_use) }
    }

    /// Returns the number of its client, if that needs to hear nothing of its own writes (R95).
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn noloop_client(&self) -> Option<i64> {
        let first = if self.transaction.is_none() { Some(&self.call) } else { self.calls().next() };
        first.filter(|call| call.cx.is_noloop).map(|call| call.cx.client_id)
    }

    /// Returns whether it only deletes.
    #[must_use]
    #[inline]
    pub fn is_delete(&self) -> bool {
        self.call.command.is(Flag::Deletes)
    }

    /// Returns whether any copy of its key can answer it, with [`read`](Self::read).
    #[must_use]
    pub fn is_read(&self) -> bool {
        self.is_simple() && !self.is_write()
    }

    /// Returns whether it needs to know only whether its keys have values.
    #[must_use]
    #[inline]
    pub fn is_blind(&self) -> bool {
        self.call.command.is_any(&[Flag::Blind, Flag::AtPrimary])
    }

    /// Returns the value and its expiry if it only stores them and replies `OK`.
    #[must_use]
    #[inline]
    pub fn as_put(&self) -> Option<(&[u8], Option<u64>)> {
        self.call.as_put()
    }

    /// Returns the value and its time to live, if it is such a request and that time counts from
    /// its execution.
    #[must_use]
    #[inline]
    pub fn as_timed_put(&self) -> Option<(&[u8], u64)> {
        let (value, put) = self.call.put_args().filter(|(_, put)| put.is_relative)?;
        Some((value, put.expires_at_ms? - self.now_ms()))
    }

    /// Returns a number that is equal for requests with the same commands and scripts.
    #[must_use]
    #[inline]
    pub fn shape(&self) -> u64 {
        let row = |call: &Call<'_>| std::ptr::from_ref::<Command>(call.command).addr() as u64;
        if self.is_simple() || self.call.command.has_fixed_key() {
            return row(&self.call);
        }
        let mut hasher = FixedState::default().build_hasher();
        for call in self.calls() {
            (row(call), call.script.as_ref().map(|script| &script.sha)).hash(&mut hasher);
            if call.command.is(Flag::Function) {
                call.arg(1).hash(&mut hasher);
            }
        }
        hasher.finish()
    }

    /// Returns about how many bytes it takes, and adds to values.
    #[must_use]
    #[inline]
    pub fn byte_len(&self) -> usize {
        let call = &self.call;
        let offset = call.command.grows_to.map_or(0, |len| len(call));
        match self.transaction {
            None => call.byte_len() + offset.min(call.cx.value_len_max),
            Some(_) => self.calls().map(Call::byte_len).sum(),
        }
    }

    /// Returns the reply if an earlier try has executed it, and only its change is known.
    #[must_use]
    pub fn repeated_reply(&self) -> Option<&'static [u8]> {
        (self.call.command.repeated?)(&self.call)
    }

    /// Returns the time from which times to live count.
    #[must_use]
    pub fn now_ms(&self) -> u64 {
        self.call.cx.now_ms
    }

    /// Sets the time from which times to live count.
    pub fn set_time(&mut self, now_ms: u64) {
        self.call.cx.now_ms = now_ms;
        for step in self.transaction.iter_mut().flat_map(|transaction| &mut transaction.steps) {
            if let Step::Call(call) = step {
                call.cx.now_ms = now_ms;
            }
        }
    }

    /// Returns how many successive microseconds a run may show: one for each script and `TIME`.
    #[must_use]
    pub fn shown_time_count(&self) -> usize {
        if self.transaction.is_none() {
            return self.call.is_script().into();
        }
        let script_count = self.calls().filter(|call| call.is_script()).count();
        script_count + self.steps().filter(|step| matches!(step, Step::Time)).count()
    }

    /// Returns it with its own copy of the arguments.
    #[must_use]
    pub fn to_owned(&self) -> Request<'static> {
        let own = |step: &Step<'_>| match step {
            Step::Call(call) => Step::Call(call.to_owned()),
            Step::Answered(reply) => Step::Answered(reply.clone()),
            Step::Time => Step::Time,
            Step::AbortOnError => Step::AbortOnError,
        };
        let transaction = self.transaction.as_deref().map(|Transaction { watched, steps }| {
            Box::new(Transaction {
                watched: watched.clone(),
                steps: steps.iter().map(own).collect(),
            })
        });
        let (scope, names) = (self.scope.clone(), self.names.clone());
        Request {
            call: self.call.to_owned(),
            transaction,
            scope,
            names,
            only_key_index: self.only_key_index,
            survey: self.survey.clone(),
        }
    }

    /// Returns a request for each of its keys, if they need not be used at one moment.
    pub fn split(&self) -> Option<(Merge, impl ExactSizeIterator<Item = Request<'_>>)> {
        let (one, merge) = self.call.command.per_key?;
        let keys = self.call.args_from(1).iter();
        Some((merge, keys.map(|key| Request::of(Call::of(one, [&**key], self.call.cx)))))
    }

    /// Appends the reply to a request that [`is_read`](Self::is_read). Returns `false` instead if it
    /// needs the pages of a string, and so must be [run](Self::run).
    pub fn read(&self, current: Option<Current<'_>>, out: &mut Vec<u8>) -> bool {
        !matches!(self.call.change(current, out), Change::NeedsPages)
    }

    /// Returns whether it needs no more of a string than its [outline](names::outlined_len).
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn needs_only_outline(&self) -> bool {
        self.call.command.is(Flag::NoValue)
    }

    /// Returns about how many bytes a command for one key reads from pages, if its key has this
    /// value. Other requests find that out while they run.
    #[doc(hidden)]
    #[must_use]
    #[inline]
    pub fn paged_read_len(&self, value: &[u8]) -> usize {
        match PagedString::parse(value) {
            Some(string) if self.is_simple() => self.call.read_len_of(string.layout.len),
            _ => 0,
        }
    }

    /// [Runs](Self::run_at) it at the time of its arrival.
    pub fn run(&self, records: &mut dyn Records, out: &mut Vec<u8>) -> Notices {
        self.run_at(RunTime::at_ms(self.now_ms()), records, out)
    }

    /// Runs it: gives its changes to `records`, and appends the reply. Returns what others must hear of.
    /// `records` must have all values that are live at `time`.
    pub fn run_at(&self, time: RunTime, records: &mut dyn Records, out: &mut Vec<u8>) -> Notices {
        let mut notices = Notices::default();
        let (begin, CallContext { protocol, .. }) = (out.len(), self.call.cx);
        let ran = match self.call.command.run {
            Run::One(_) if !self.is_blind() && !records.wants_events() => {
                self.run_simple(time, records, out, &mut notices)
            }
            _ if self.has_script() => script::with_time(records.allowance().script_time, || {
                let ran = self.run_steps(time, records, out, &mut notices);
                records.note_script_time(script::used_time());
                ran
            }),
            _ => self.run_steps(time, records, out, &mut notices),
        };
        if let Err(Failure(text)) = ran {
            out.truncate(begin);
            Writer::new(out, protocol).error(text.as_bytes());
        }
        notices
    }

    /// Calls `run`, which runs it outside the server's lock. Its scripts get `limit` of the processor's
    /// time, or the usual time if that is `None`. Runs with the same `seed` draw the same random numbers.
    pub fn run_apart<T>(&self, limit: Option<Duration>, seed: u64, run: impl FnOnce() -> T) -> T {
        seed_random(seed);
        if self.has_script() { take_turn_for(limit, seed, run) } else { run() }
    }

    /// Does the same for the only request of a batch. If its scripts pass the usual time while no other
    /// script is long, it calls `on_long`, and they go on up to `long_limit` (R61).
    #[doc(hidden)]
    pub fn run_until_long<T>(
        &self,
        long_limit: Duration,
        seed: u64,
        on_long: Rc<dyn Fn()>,
        run: impl FnOnce() -> T,
    ) -> T {
        self.run_apart(None, seed, || {
            if self.has_script() && self.call.cx.may_run_long {
                script::with_extension(long_limit, seed, on_long, run)
            } else {
                run()
            }
        })
    }

    /// Calls `run`, which runs it as a read, unless its script would have to wait for another.
    #[doc(hidden)]
    pub fn run_at_once<T>(&self, run: impl FnOnce() -> T) -> Option<T> {
        if self.has_script() { script::try_turn(run) } else { Some(run()) }
    }

    /// Runs a command for one key, which needs no overlay unless its string has pages.
    fn run_simple(
        &self,
        time: RunTime,
        records: &mut dyn Records,
        out: &mut Vec<u8>,
        notices: &mut Notices,
    ) -> Outcome<()> {
        if self.call.may_add() && records.is_over_limit(self.call.cx.database) {
            return Err(Failure::OVER_LIMIT);
        }
        let key = self.key();
        let mut written = None;
        let mut needs_pages = false;
        let mut look = |current: Option<Current<'_>>| match self.call.at(time).change(current, out)
        {
            Change::NeedsPages => needs_pages = true,
            change => written = change.into_written(current),
        };
        if self.needs_only_outline() {
            records.read_outline(key, &mut look)?;
        } else {
            records.read(key, &mut look)?;
        }
        if needs_pages {
            return self.run_steps(time, records, out, notices);
        }
        if !self.call.may_add() {
            records.mark_as_drain();
        }
        if let Some(written) = written
            && !holds::leaves_for_waiters(self, key, &written, time.now_ms, records)?
        {
            records.write(key, written);
        }
        Ok(())
    }

    fn run_steps(
        &self,
        time: RunTime,
        records: &mut dyn Records,
        out: &mut Vec<u8>,
        notices: &mut Notices,
    ) -> Outcome<()> {
        let now_ms = time.now_ms;
        let protocol = self.call.protocol();
        if self.call.command.is(Flag::Clears) {
            records.write(self.call.key(), None);
            Writer::new(out, protocol).simple("OK");
            return Ok(());
        }
        if self.call.command.is(Flag::AtPrimary) {
            return self.run_for_watch(time, records, &mut Writer::new(out, protocol));
        }
        for (key, version) in self.watched() {
            if !records.version(key, now_ms)?.is_still(version, now_ms) {
                Writer::new(out, protocol).null_array();
                return Ok(());
            }
        }
        let Allowance { element_count, command_count, .. } = *records.allowance();
        let is_large = self.calls().map(Call::element_count).sum::<usize>() > element_count
            || self.steps().len() > command_count;
        if is_large && records.exit(Exit::Size) {
            return Ok(());
        }
        self.run_on_overlay(time, records, out, notices)
    }

    #[inline]
    pub(super) fn overlay_on<'r>(&self, records: &'r mut dyn Records, now_ms: u64) -> Overlay<'r> {
        let event_log = records.wants_events().then(Box::default);
        let mut overlay = Overlay::new(ReadCache::new(records), CHANGES_LEN_MAX);
        overlay.event_log = event_log;
        overlay.now_ms = now_ms;
        if self.call.cx.has_large_requests {
            overlay.slot_len_max = self.call.cx.slot_len_max;
        }
        overlay
    }

    /// Returns whether the run leaves for a batch, because blocked clients wait for what it has changed.
    /// Fails if it has added to a database that is over its limit.
    fn leaves_with_changes(
        &self,
        overlay: &mut Overlay<'_>,
        has_added: bool,
        now_ms: u64,
    ) -> Outcome<bool> {
        for (name, written) in overlay.changes.iter().filter(|(name, _)| !names::is_page(name)) {
            let records = &*overlay.source.records;
            if has_added
                && written.is_some()
                && names::key_in(name).is_some_and(|(database, _)| records.is_over_limit(database))
            {
                return Err(Failure::OVER_LIMIT);
            }
            if holds::leaves_for_waiters(self, name, written, now_ms, overlay.source.records)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Executes its commands, and gives their changes to `records` if the run counts.
    fn run_on_overlay(
        &self,
        mut time: RunTime,
        records: &mut dyn Records,
        out: &mut Vec<u8>,
        notices: &mut Notices,
    ) -> Outcome<()> {
        let protocol = self.call.protocol();
        let is_declared = matches!(self.scope, Scope::Declared);
        let may_stray = self.calls().any(|call| call.command.is(Flag::AnyKeys));
        let declared = if is_declared && may_stray { self.distinct_keys() } else { Vec::new() };
        let mut overlay = self.overlay_on(records, time.now_ms);
        let login = if let Scope::Any(login) = &self.scope { login.as_deref() } else { None };
        overlay.asker = Some(Asker { login, survey: &self.survey });
        let has_strayed = Cell::new(false);
        let drains = DrainCheck::default();
        let mut run = |call: &Call<'_>, out: &mut Vec<u8>| {
            if overlay.reserve(Use::Reply, out.len()).is_err() {
                return;
            }
            drains.note_call(call);
            let check = |key: &[u8]| {
                self.check_key(call, key, &declared).inspect_err(|_| has_strayed.set(is_declared))
            };
            let admit = &|given: &Call<'_>| {
                drains.note_script_call(given);
                self.check_command(call, given).inspect_err(|_| has_strayed.set(is_declared))
            };
            // Others may reach the limit of changes when half of them is done. Scripts undo their own.
            let is_whole = matches!(call.command.run, Run::One(_))
                || call.command.is_any(&[Flag::Deletes, Flag::ReadOnly, Flag::Script]);
            let begin = out.len();
            if !is_whole {
                overlay.set_savepoint();
            }
            match call.command.is(Flag::AnyKeys) {
                true => execute(call, &mut Guarded { keyspace: &mut overlay, check, admit }, out),
                false => execute(call, &mut overlay, out),
            }
            overlay.end_savepoint(out.get(begin) == Some(&b'-'));
        };
        let reply_start = out.len();
        match &self.transaction {
            None => run(&self.call.at(time), out),
            Some(transaction) => {
                Writer::new(out, protocol).array(transaction.steps.len());
                transaction.steps.iter().for_each(|step| match step {
                    Step::Call(call) if call.is_script() => run(&call.at(time.take()), out),
                    Step::Call(call) => run(&call.at(time), out),
                    Step::Time => write_time(time.take().shown_us, &mut Writer::new(out, protocol)),
                    Step::AbortOnError => Writer::new(out, protocol).simple("OK"),
                    Step::Answered(reply) => out.extend_from_slice(reply),
                });
            }
        }
        if overlay.source.has_large_values() {
            self.note_long_reads(&overlay.source);
        }
        overlay.reserve(Use::Reply, out.len())?;
        if has_strayed.get() {
            // Only a cluster whose format level has no transactions keeps the request.
            return if overlay.source.records.exit(Exit::UndeclaredKey) {
                Ok(())
            } else {
                Err(Failure::NOT_ONE_SLOT)
            };
        }
        if self.wants_more_time() && overlay.source.records.exit(Exit::Time) {
            return Ok(());
        }
        check_replies(self.steps().next(), out.get(reply_start..).unwrap_or_default())?;
        if self.leaves_with_changes(&mut overlay, !drains.is_drain(), time.now_ms)? {
            return Ok(());
        }
        if drains.is_drain() {
            overlay.source.records.mark_as_drain();
        }
        notices.0 = overlay.write(self.call.cx)?;
        Ok(())
    }

    /// Returns whether the time of its scripts is over, and another run would get more.
    fn wants_more_time(&self) -> bool {
        self.has_script()
            && script::passed_short_limit()
                .is_some_and(|limit| self.call.cx.may_run_long || limit < script::SHORT_RUN_MAX)
    }

    /// Checks that a script may give a command.
    fn check_command(&self, script: &Call<'_>, given: &Call<'_>) -> Outcome<()> {
        match &self.scope {
            Scope::Any(Some(login)) => check_restrictions(login, given),
            // Only the client's own server knows whether its user may use another database.
            Scope::Declared if given.named_databases().any(|it| it != script.cx.database) => {
                Err(Failure::NOT_ONE_SLOT)
            }
            Scope::Any(None) | Scope::Declared => Ok(()),
        }
    }

    /// Checks that a script may use a key.
    fn check_key(&self, script: &Call<'_>, key: &[u8], declared: &[&[u8]]) -> Outcome<()> {
        match &self.scope {
            Scope::Any(None) => Ok(()),
            Scope::Any(Some(login)) => check_name(login, script, key),
            Scope::Declared if names::is_page(key) => Ok(()),
            Scope::Declared if declared.is_empty() => Err(NO_KEYS.into()),
            Scope::Declared => {
                declared.binary_search(&key).map(drop).or(Err(Failure::NOT_ONE_SLOT))
            }
        }
    }
}

/// Checks that a user's script may use the key of a name. Pages are reached only through their key.
fn check_name(login: &Login, script: &Call<'_>, name: &[u8]) -> Outcome<()> {
    names::key_in(name).map_or(Ok(()), |(_, key)| check_key(login, script, 0, key))
}

const NO_KEYS: &str = "ERR in a cluster, a script can only use a key that it declares";
