//! A request: a command, a transaction or a script, as a function from records to changes and a reply.
//!
//! This file defines a request, and finds the keys that it names. `requests/run.rs` runs the
//! request.

use std::borrow::Cow;
use std::hash::{BuildHasher as _, Hash as _, Hasher as _};

use access::Login;
use collections::PresentValue;
use foldhash::quality::FixedState;
use record_names::{PagedString, Pinned, SinglePage};
use resp::{Arg, parse_integer};

use crate::base::change::Change;
use crate::base::failure::{Failure, Outcome};
use crate::base::flag::{Flag, Origin};
use crate::call::{Call, CallContext};
use crate::command::{Command, Merge, Run, command};
use crate::counts::hits;
use crate::queries::CachedAnswers;

/// Maximum number of keys of a request in a cluster.
pub(crate) const KEY_COUNT_MAX: usize = 1024;

/// A version that no key has.
pub(crate) const NO_VERSION: &[u8] = b"none";

/// A placeholder for the `EXEC` of a transaction that no client of this server has queued.
pub(crate) static EXEC: Command = command(
    "exec",
    1,
    &[],
    (0, 0, 0),
    Run::Session(|_, _, _| Err(Failure::SYNTAX)),
    Origin::INTERNAL,
    "",
);

/// A command, a transaction or a script.
#[derive(Clone, Debug)]
pub struct Request<'a> {
    /// The command; for a transaction, its `EXEC`.
    pub(crate) call: Call<'a>,
    pub(crate) transaction: Option<Box<Multi<'a>>>,
    /// The user whose permissions limit the keys and commands of the request's scripts; `None` if
    /// there are no users.
    pub(crate) login: Option<Box<Login>>,
    /// The stored [names](record_names) of the request's keys. Empty if all keys are in a spread
    /// database 0, where a key is its own name.
    names: Box<[Vec<u8>]>,
    /// Caches [`Call::only_key_index`].
    only_key_index: Option<u8>,
    /// Whether the request waits for its syncs even in a relaxed database, as the deletes of a
    /// flush do (R138).
    pub must_be_synced: bool,
    pub(crate) answers: CachedAnswers,
}

/// The transaction that `EXEC` executes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Multi<'a> {
    /// The names of the watched keys, with the versions that they must still have, in the format of
    /// [`watch`](crate::requests::watch).
    pub(crate) watched: Vec<(Vec<u8>, Vec<u8>)>,
    pub(crate) steps: Vec<MultiStep<'a>>,
}

/// A step of a transaction: a command, or the finished reply to a command without keys.
#[derive(Clone, Debug)]
pub(crate) enum MultiStep<'a> {
    Call(Call<'a>),
    Answered(Vec<u8>),
    /// `TIME`, which shows the time of the run.
    Time,
    /// `ABORTONERROR`, which is the first step.
    AbortOnError,
}

impl<'a> MultiStep<'a> {
    #[inline]
    fn as_call(&self) -> Option<&Call<'a>> {
        if let Self::Call(call) = self { Some(call) } else { None }
    }
}

/// Returns a number that identifies the call's row in the command table.
#[inline]
fn row_of(call: &Call<'_>) -> u64 {
    std::ptr::from_ref::<Command>(call.command).addr() as u64
}

impl<'a> Request<'a> {
    /// Creates the request for a command whose keys are all among its arguments.
    pub(crate) fn of(call: Call<'a>) -> Self {
        Self::new(call, None, None)
    }

    #[inline]
    pub(crate) fn new(
        call: Call<'a>,
        transaction: Option<Box<Multi<'a>>>,
        login: Option<Box<Login>>,
    ) -> Self {
        let only_key_index = call.only_key_index();
        let names = Box::default();
        let answers = CachedAnswers::default();
        let mut request = Self {
            call,
            transaction,
            login,
            names,
            only_key_index,
            must_be_synced: false,
            answers,
        };
        // Check for an empty argument first: it is rare, and quicker to find than the keys.
        let has_empty_key = |call: &Call<'_>| {
            call.args.iter().any(|arg| arg.is_empty()) && call.named_keys().any(<[u8]>::is_empty)
        };
        let may_have_names = |call: &Call<'_>| call.cx.has_prefixed_names() || has_empty_key(call);
        let has_names = match request.transaction {
            Some(_) => request.calls().any(may_have_names),
            None => may_have_names(&request.call),
        };
        if has_names {
            request.name_keys();
        }
        request
    }

    fn name_keys(&mut self) {
        // Skip the request that clears a slot: its key is already a stored name.
        if !self.call.command.is(Flag::Clears) {
            let named =
                self.calls().flat_map(|call| call.named_keys().map(|key| call.cx.name(key)));
            self.names = named.map(Cow::into_owned).collect();
        }
    }

    /// Parses the request for a command or a script that may use any keys.
    ///
    /// # Errors
    /// The arguments are not a valid command that works on keys.
    pub fn parse(args: Vec<Arg<'a>>, cx: CallContext) -> Outcome<Self> {
        let call = Call::parse(args, cx).map_err(Failure::from)?;
        let call = Some(call).filter(|call| call.command.needs_keys()).ok_or(Failure::SYNTAX)?;
        call.check_lengths().map(|()| Self::new(call, None, None))
    }

    /// Returns the command; for a transaction, its `EXEC`.
    #[must_use]
    #[inline]
    pub fn call(&self) -> &Call<'a> {
        &self.call
    }

    /// Consumes the request, and returns its vector of arguments for reuse.
    #[must_use]
    #[inline]
    pub fn into_args(self) -> Vec<Arg<'a>> {
        self.call.args
    }

    #[inline]
    pub(crate) fn steps(&self) -> std::slice::Iter<'_, MultiStep<'a>> {
        self.transaction.as_ref().map_or(&[][..], |transaction| &transaction.steps).iter()
    }

    pub(crate) fn watched(&self) -> &[(Vec<u8>, Vec<u8>)] {
        self.transaction.as_ref().map_or(&[], |transaction| &transaction.watched)
    }

    /// Returns the commands that the request executes.
    #[inline]
    pub(crate) fn calls(&self) -> impl Iterator<Item = &Call<'a>> {
        let mut own = if self.transaction.is_none() { Some(&self.call) } else { None };
        let mut steps = self.steps();
        std::iter::from_fn(move || own.take().or_else(|| steps.find_map(MultiStep::as_call)))
    }

    /// Returns the [names](record_names) of the keys among the request's arguments. They may
    /// repeat.
    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        let mut only = self.only_key();
        let mut several = if only.is_none() { Some(self.all_keys()) } else { None };
        std::iter::from_fn(move || several.as_mut().map_or_else(|| only.take(), Iterator::next))
    }

    /// Returns the name of the request's key, if it obviously has exactly one. This is a fast path:
    /// most requests have one key, and a request's keys are listed several times.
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

    /// Returns the keys that the request names and is able to use.
    pub fn valid_keys(&self) -> impl Iterator<Item = &[u8]> {
        self.keys().filter(|name| self.is_valid_key(name))
    }

    /// Returns whether another server may execute the request.
    #[must_use]
    pub fn may_be_forwarded(&self) -> bool {
        let is_local = |step| matches!(step, &MultiStep::Time | &MultiStep::AbortOnError);
        !self.has_listing() && !self.steps().any(is_local)
    }

    /// Returns the request's keys, sorted and without duplicates.
    pub(crate) fn distinct_keys(&self) -> Vec<&[u8]> {
        let mut keys: Vec<_> = self.keys().collect();
        keys.sort_unstable();
        keys.dedup();
        keys
    }

    /// Returns whether the request is a single-key command. Other requests may take long.
    #[must_use]
    #[inline]
    pub fn is_simple(&self) -> bool {
        matches!(self.call.command.run, Run::One(_))
    }

    /// Returns the name of the request's first key, or an empty name if it has no key.
    #[must_use]
    #[inline]
    pub fn key(&self) -> &[u8] {
        if self.is_simple() && self.names.is_empty() { self.call.key() } else { self.first_name() }
    }

    fn first_name(&self) -> &[u8] {
        let name = self.only_key().or_else(|| self.plain_first_key());
        name.or_else(|| self.all_keys().next()).unwrap_or_default()
    }

    /// Returns the key of the first command, if that key is also the stored name of the request's
    /// first key.
    fn plain_first_key(&self) -> Option<&[u8]> {
        let is_plain = self.names.is_empty() && self.watched().is_empty();
        self.calls().next().filter(|call| is_plain && call.command.has_fixed_key()).map(Call::key)
    }

    /// If the request clears a slot, returns a position in that slot, out of 4,096 positions on the
    /// ring. The request's key cannot identify the slot, because it is the same in every slot.
    #[must_use]
    #[inline]
    pub fn cleared_position(&self) -> Option<u16> {
        let position = self.call.command.is(Flag::Clears).then(|| self.call.arg(2))?;
        parse_integer(position)?.try_into().ok()
    }

    /// Returns whether the request names at most one distinct key.
    #[must_use]
    #[inline]
    pub fn has_one_key(&self) -> bool {
        self.is_simple() || self.only_key_index.is_some() || self.are_all_keys_equal()
    }

    fn are_all_keys_equal(&self) -> bool {
        let mut keys = self.all_keys();
        keys.next().is_none_or(|first| keys.all(|key| key == first))
    }

    /// Returns whether the request may change keys.
    #[must_use]
    #[inline]
    pub fn is_write(&self) -> bool {
        match self.transaction {
            None => !self.call.command.is(Flag::ReadOnly),
            Some(_) => self.calls().any(|call| !call.command.is(Flag::ReadOnly)),
        }
    }

    /// Returns whether the request only deletes.
    #[must_use]
    #[inline]
    pub fn is_delete(&self) -> bool {
        self.call.command.is(Flag::Deletes)
    }

    /// Returns whether any copy of the request's key can answer it, with [`read`](Self::read).
    #[must_use]
    pub fn is_read(&self) -> bool {
        self.is_simple() && !self.is_write()
    }

    /// Returns whether the request needs to know only whether its keys exist.
    #[must_use]
    #[inline]
    pub fn is_blind(&self) -> bool {
        self.call.command.is_any(&[Flag::Blind, Flag::AtPrimary])
    }

    /// Returns the value and its expiry, if the request only stores them and replies `OK`.
    #[must_use]
    #[inline]
    pub fn as_put(&self) -> Option<(&[u8], Option<u64>)> {
        self.call.as_put()
    }

    /// Returns the value and its time to live, if the request only stores a value whose expiry
    /// counts from the request's execution.
    #[must_use]
    #[inline]
    pub fn as_timed_put(&self) -> Option<(&[u8], u64)> {
        let (value, put) = self.call.put_args().filter(|(_, put)| put.is_relative)?;
        Some((value, put.expires_at_ms? - self.now_ms()))
    }

    /// Returns the request's *shape*: a number that is equal for requests with the same commands
    /// and scripts.
    #[must_use]
    #[inline]
    pub fn shape(&self) -> u64 {
        if self.is_simple() || self.call.command.has_fixed_key() {
            row_of(&self.call)
        } else {
            self.hash_of_calls()
        }
    }

    fn hash_of_calls(&self) -> u64 {
        let mut hasher = FixedState::default().build_hasher();
        for call in self.calls() {
            (row_of(call), call.script.as_ref().map(|script| &script.sha)).hash(&mut hasher);
            if call.command.is(Flag::Function) {
                call.arg(1).hash(&mut hasher);
            }
            // Pinning is part of the shape: a script that needs a batch in a spread database needs
            // none in a pinned one.
            call.cx.is_pinned().hash(&mut hasher);
        }
        hasher.finish()
    }

    /// Estimates the bytes that the request occupies, plus the bytes that it adds to values. It
    /// shares [further bytes](Self::shared_len) with the requests of the same shape.
    #[must_use]
    #[inline]
    pub fn byte_len(&self) -> usize {
        let call = &self.call;
        let offset = call.command.grows_to.map_or(0, |len| len(call));
        match self.transaction {
            None => call.unshared_len() + offset.min(call.cx.value_len_max),
            Some(_) => self.calls().map(Call::byte_len).sum(),
        }
    }

    /// Returns the length of the request's script or library. The requests of one
    /// [shape](Self::shape) need these bytes only once, both in memory and when they are sent to a
    /// primary (R147).
    #[must_use]
    #[inline]
    pub fn shared_len(&self) -> usize {
        self.call.script.as_ref().map_or(0, |script| script.source.len())
    }

    /// Returns the reply for a retried request that an earlier try has executed, when the only
    /// known fact is that it made a change.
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
            if let MultiStep::Call(call) = step {
                call.cx.now_ms = now_ms;
            }
        }
    }

    /// Returns how many distinct microsecond timestamps a run may show: one for each script and
    /// each `TIME`.
    #[must_use]
    pub fn shown_time_count(&self) -> usize {
        if self.transaction.is_none() {
            return self.call.runs_script().into();
        }
        let script_count = self.calls().filter(|call| call.runs_script()).count();
        script_count + self.steps().filter(|step| matches!(step, MultiStep::Time)).count()
    }

    /// Returns a copy of the request that owns its arguments.
    #[must_use]
    pub fn to_owned(&self) -> Request<'static> {
        let own = |step: &MultiStep<'_>| match step {
            MultiStep::Call(call) => MultiStep::Call(call.to_owned()),
            MultiStep::Answered(reply) => MultiStep::Answered(reply.clone()),
            MultiStep::Time => MultiStep::Time,
            MultiStep::AbortOnError => MultiStep::AbortOnError,
        };
        let transaction = self.transaction.as_deref().map(|Multi { watched, steps }| {
            Box::new(Multi { watched: watched.clone(), steps: steps.iter().map(own).collect() })
        });
        let (login, names) = (self.login.clone(), self.names.clone());
        Request {
            call: self.call.to_owned(),
            transaction,
            login,
            must_be_synced: self.must_be_synced,
            names,
            only_key_index: self.only_key_index,
            answers: self.answers.clone(),
        }
    }

    /// Splits the request into one request per key, if the keys need not be accessed atomically.
    pub fn split(&self) -> Option<(Merge, impl ExactSizeIterator<Item = Request<'_>>)> {
        let (one, merge) = self.call.command.per_key?;
        let keys = self.call.args_from(1).iter();
        Some((merge, keys.map(|key| Request::of(Call::of(one, [&**key], self.call.cx)))))
    }

    /// Appends the reply to a read-only single-key request (see `is_read`). Returns `false` instead
    /// if the request needs the pages of a string, and so must be run with `run_on`.
    pub fn read(&self, current: Option<PresentValue<'_>>, out: &mut Vec<u8>) -> bool {
        !matches!(self.call.change(current, out), Change::NeedsPages)
    }
}

impl<'a> Request<'a> {
    /// Takes the vector of arguments for reuse, without moving the request. The request may only be
    /// dropped afterwards.
    #[inline]
    pub fn take_args(&mut self) -> Vec<Arg<'a>> {
        std::mem::take(&mut self.call.args)
    }

    /// Recomputes the names of the keys, if the request was created while a different set of
    /// databases was pinned. Returns `true` in that case. A watched key whose name changes counts
    /// as changed (R106).
    pub fn rename(&mut self, pinned: Pinned) -> bool {
        if self.call.cx.pinned == pinned && self.calls().all(|call| call.cx.pinned == pinned) {
            return false;
        }
        self.call.cx.pinned = pinned;
        if let Some(transaction) = &mut self.transaction {
            for step in &mut transaction.steps {
                if let MultiStep::Call(call) = step {
                    call.cx.pinned = pinned;
                }
            }
            for (name, version) in &mut transaction.watched {
                if pinned.matching(name) != pinned {
                    *name = pinned.rename(name).into_owned();
                    *version = NO_VERSION.to_vec();
                }
            }
        }
        self.name_keys();
        true
    }

    /// Returns the pinned database of a write that names no key, such as a script that declares
    /// none. The write's keys will most likely be in that database.
    #[must_use]
    #[inline]
    pub fn implied_database(&self) -> Option<u8> {
        let first = self.calls().next().filter(|call| call.cx.is_pinned())?;
        (self.key().is_empty() && self.is_write()).then_some(first.cx.database)
    }

    /// Calls `visit` with each key that `keys` returns. This is faster than iterating.
    #[inline]
    pub fn visit_keys<'s>(&'s self, mut visit: impl FnMut(&'s [u8])) {
        match self.only_key() {
            Some(key) => visit(key),
            None => self.all_keys().for_each(visit),
        }
    }

    /// Returns whether the request can use the key with this name.
    #[must_use]
    #[inline]
    pub fn is_valid_key(&self, name: &[u8]) -> bool {
        record_names::key_in(name).is_some_and(|(_, key)| self.call.cx.check_key_len(key).is_ok())
    }

    /// Returns the number of arguments and watched keys, which is an upper bound on the number of
    /// keys.
    #[must_use]
    #[inline]
    pub fn arg_count(&self) -> usize {
        self.watched().len() + self.calls().map(|call| call.args.len()).sum::<usize>()
    }

    /// Returns whether the request is one command for one key, and not a script.
    #[must_use]
    #[inline]
    pub fn is_plain_command(&self) -> bool {
        self.call.command.has_fixed_key()
    }

    /// Returns whether one of the request's own commands lists or counts keys. A script may also do
    /// so, which this does not detect.
    #[must_use]
    pub fn has_listing(&self) -> bool {
        self.calls().any(|call| call.command.query.is_some())
    }

    /// Returns whether only the primary can execute the request: it returns a version, or clears a
    /// slot.
    #[must_use]
    #[inline]
    pub fn is_for_primary(&self) -> bool {
        self.call.command.is_any(&[Flag::AtPrimary, Flag::Clears])
    }

    /// Returns whether the request compares versions that `WATCH` has recorded.
    #[must_use]
    #[inline]
    pub fn has_watched_keys(&self) -> bool {
        !self.watched().is_empty()
    }

    /// Returns whether the request runs a script.
    #[must_use]
    #[inline]
    pub fn has_script(&self) -> bool {
        if self.transaction.is_none() {
            self.call.runs_script()
        } else {
            self.calls().any(Call::runs_script)
        }
    }

    /// Returns whether the request changes part of a string, and so rewrites a whole record or
    /// page.
    #[must_use]
    #[inline]
    pub fn is_edit(&self) -> bool {
        self.call.command.is(Flag::Edits)
    }

    /// Returns whether the request contains a blocking command.
    #[must_use]
    pub fn may_block(&self) -> bool {
        self.calls().any(|call| call.command.blocks.is_some())
    }

    /// Counts the commands of a client's transaction as processed, if `reply` says that they were.
    #[inline]
    pub fn count_queued(&self, reply: &[u8]) {
        hits::count_queued(self.steps().len(), reply);
    }

    /// Returns the database of the first command that may add data, if any.
    #[must_use]
    pub fn growing_database(&self) -> Option<u8> {
        let may_add = |call: &&Call<'_>| {
            call.may_add() || call.runs_script() && !call.command.is(Flag::ReadOnly)
        };
        self.calls().find(may_add).map(|call| call.cx.database)
    }

    /// Returns the database of the command; for a transaction, that of its `EXEC`.
    #[must_use]
    #[inline]
    pub fn database(&self) -> u8 {
        self.call.cx.database
    }

    /// Returns the id of the request's client.
    #[must_use]
    #[inline]
    pub fn client_id(&self) -> i64 {
        self.call.cx.client_id
    }

    /// Returns whether the request's reads count as uses of their keys (R94).
    #[must_use]
    #[inline]
    pub fn is_use(&self) -> bool {
        let is_use = |call: &Call<'_>| !call.cx.is_no_touch && !call.command.is(Flag::NoTouch);
        if self.transaction.is_none() { is_use(&self.call) } else { self.calls().any(is_use) }
    }

    /// Returns the id of the request's client, if that client needs no invalidations for its own
    /// writes (R95).
    #[must_use]
    #[inline]
    pub fn noloop_client(&self) -> Option<i64> {
        let first = if self.transaction.is_none() { Some(&self.call) } else { self.calls().next() };
        first.filter(|call| call.cx.is_noloop).map(|call| call.cx.client_id)
    }

    /// Returns whether the request needs only the [outline](record_names::outlined_len) of a
    /// string.
    #[must_use]
    #[inline]
    pub fn needs_only_outline(&self) -> bool {
        self.call.command.is(Flag::NoValue)
    }

    /// Estimates how many bytes a single-key command reads from pages, if its key has this value.
    /// Other requests find that out while they run.
    #[must_use]
    #[inline]
    pub fn paged_read_len(&self, value: &[u8]) -> usize {
        let Some(string) = PagedString::parse(value).filter(|_| self.is_simple()) else { return 0 };
        match SinglePage::in_head(value) {
            Some(page) if self.call.reads_single_page() => page.len,
            Some(_) => 0,
            None => self.call.read_len_of(string.layout.len),
        }
    }

    /// Returns whether the request is a single command that writes only conditionally, and that any
    /// server can run.
    #[must_use]
    #[inline]
    pub fn may_be_no_op(&self) -> bool {
        self.transaction.is_none()
            && !self.call.runs_script()
            && self.call.command.blocks.is_none()
            && !self.is_for_primary()
            && self.as_put().is_none()
    }

    /// Returns whether the request is a `GETEX`, which replies with its key's string and may change
    /// the expiry.
    #[must_use]
    #[inline]
    pub fn is_renewal(&self) -> bool {
        self.call.command.is(Flag::Renews)
    }
}
