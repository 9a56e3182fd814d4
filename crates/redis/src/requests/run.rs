//! Runs a request on records: executes its commands, and writes their changes to the records.
//!
//! A run has no other effect, so it may happen at any server, and more than once.

use std::rc::Rc;
use std::time::Duration;

use collections::{CHANGES_LEN_MAX, PresentValue};
use records::budget::{Allowance, Exit};
use records::{Extent, Records};
use resp::Writer;

use crate::base::change::Change;
use crate::base::failure::{Failure, OVER_LIMIT, Outcome};
use crate::base::flag::{Flag, Origin};
use crate::base::run_time::{RunTime, write_time};
use crate::blocking::holds;
use crate::call::Call;
use crate::command::{Command, Run, command};
use crate::pubsub::envelope::Notices;
use crate::queries::Asker;
use crate::requests::abort_on_error::check_replies;
use crate::run_state::dispatch::execute;
use crate::run_state::keyspace::{Keyspace, MemoryUse};
use crate::run_state::read_cache::ReadCache;
use crate::run_state::request::{MultiStep, Request};
use crate::run_state::run_records::{RunNotes, RunRecords};
use crate::script::owner::Owner;
use crate::script::{self, seed_random, take_turn_for};

pub use crate::base::refusals::refusal_text;
pub use crate::run_state::run_records::RunSettings;

/// The internal command that clears a slot (R50):
/// `clear <its key> <one of 4,096 positions on the ring>`. It is not in the table, so only servers
/// can send it. [`Request::run_on`] executes it.
pub(crate) static CLEAR: Command = command(
    "clear",
    3,
    &[Flag::Write],
    (1, 1, 1),
    Run::One(|_, _, _| Err(Failure::SYNTAX)),
    Origin::INTERNAL,
    "",
)
.with_all(&[Flag::Clears, Flag::Blind, Flag::Deletes])
.confirms_its_change();

impl Request<'_> {
    /// Calls `run`, which runs the request outside the server's lock. The request's scripts get
    /// `limit` of CPU time, or the default limit if `limit` is `None`. Runs with the same `seed`
    /// draw the same random numbers.
    pub fn run_apart<T>(&self, limit: Option<Duration>, seed: u64, run: impl FnOnce() -> T) -> T {
        seed_random(seed);
        if self.has_script() { take_turn_for(self.owner(), limit, seed, run) } else { run() }
    }

    /// Returns the owner (an application, or the clients without one) in whose turn the request's
    /// scripts run. The owner is taken from the first call, because a forwarded `EXEC` does not
    /// carry it.
    fn owner(&self) -> Owner {
        Owner::of(self.calls().next().unwrap_or(&self.call).cx.numbering)
    }

    /// Runs a single-key command, which needs no keyspace unless its string has pages.
    fn run_simple(
        &self,
        mut records: RunRecords<'_>,
        out: &mut Vec<u8>,
        notices: &mut Notices,
    ) -> Outcome<()> {
        if self.call.may_add() && records.settings.refused.has(self.call.cx.database) {
            return Err(OVER_LIMIT);
        }
        // Run the command on the key's record.
        let time = records.settings.time;
        let key = self.key();
        let mut written = None;
        let mut needs_pages = false;
        let reply_start = out.len();
        let look = |current: Option<PresentValue<'_>>| match self.call.at(time).change(current, out)
        {
            Change::NeedsPages => needs_pages = true,
            change if self.call.cx.moved_by(&change, current).is_some() => needs_pages = true,
            change => written = change.into_written(current),
        };
        let extent = if self.needs_only_outline() { Extent::Outline } else { Extent::Whole };
        records.read(extent, key, look)?;
        if needs_pages {
            out.truncate(reply_start);
            return self.run_steps(records, out, notices);
        }
        // Write the command's change, unless a blocked client must be served first.
        if !self.call.may_add() {
            records.stored.mark_as_drain();
        }
        if let Some(written) = written
            && !holds::yields_to_waiters(self, key, &written, time.now_ms, &mut records)?
        {
            records.write(key, written);
        }
        Ok(())
    }

    fn run_steps(
        &self,
        mut records: RunRecords<'_>,
        out: &mut Vec<u8>,
        notices: &mut Notices,
    ) -> Outcome<()> {
        let now_ms = records.settings.time.now_ms;
        let protocol = self.call.protocol();
        // Two internal commands need no keyspace.
        if self.call.command.is(Flag::Clears) {
            records.write(self.call.key(), None);
            Writer::new(out, protocol).simple("OK");
            return Ok(());
        }
        if self.call.command.is(Flag::AtPrimary) {
            return self.run_for_watch(records, &mut Writer::new(out, protocol));
        }
        // A watched key that has changed fails the transaction.
        for (key, version) in self.watched() {
            if !records.version(key, now_ms)?.is_unchanged_since(version, now_ms) {
                Writer::new(out, protocol).null_array();
                return Ok(());
            }
        }
        // A large request leaves its execution path before it does any work.
        let Allowance { element_count, command_count, .. } = *records.stored.allowance();
        let is_large = self.calls().map(Call::element_count).sum::<usize>() > element_count
            || self.steps().len() > command_count;
        if is_large && records.stored.exit(Exit::Size) {
            return Ok(());
        }
        self.run_on_keyspace(records, out, notices)
    }

    #[inline]
    pub(super) fn keyspace_on<'r>(&self, records: RunRecords<'r>) -> Keyspace<'r> {
        let event_log = records.wants_events().then(Box::default);
        let now_ms = records.settings.time.now_ms;
        let mut keyspace = Keyspace::new(ReadCache::new(records), CHANGES_LEN_MAX);
        keyspace.event_log = event_log;
        keyspace.now_ms = now_ms;
        keyspace
    }

    /// Executes the request's commands, and writes their changes to `records` unless the run is
    /// discarded.
    fn run_on_keyspace(
        &self,
        mut records: RunRecords<'_>,
        out: &mut Vec<u8>,
        notices: &mut Notices,
    ) -> Outcome<()> {
        let mut keyspace = self.keyspace_on(records.reborrow());
        keyspace.guard.login = self.login.as_deref();
        keyspace.asker = Some(Asker { login: keyspace.guard.login, answers: &self.answers });
        let reply_start = out.len();
        self.execute_calls(&mut keyspace, out);
        if keyspace.source.has_large_values() {
            self.note_long_reads(&keyspace.source);
        }
        keyspace.reserve(MemoryUse::Reply, out.len())?;
        if self.must_leave(&mut keyspace, out.get(reply_start..).unwrap_or_default())? {
            return Ok(());
        }
        if keyspace.guard.drains.is_drain() {
            keyspace.source.records.stored.mark_as_drain();
        }
        notices.0 = keyspace.write()?;
        Ok(())
    }

    /// Executes the command, or the commands of a `MULTI` in their order.
    #[inline]
    fn execute_calls<'r>(&'r self, keyspace: &mut Keyspace<'r>, out: &mut Vec<u8>) {
        let mut time = keyspace.source.records.settings.time;
        let Some(multi) = &self.transaction else {
            return execute_call(&self.call, time, keyspace, out);
        };
        let protocol = self.call.protocol();
        Writer::new(out, protocol).array(multi.steps.len());
        for step in &multi.steps {
            match step {
                MultiStep::Call(call) if call.runs_script() => {
                    execute_call(call, time.take(), keyspace, out);
                }
                MultiStep::Call(call) => execute_call(call, time, keyspace, out),
                MultiStep::Time => {
                    write_time(time.take().shown_us, &mut Writer::new(out, protocol))
                }
                MultiStep::AbortOnError => Writer::new(out, protocol).simple("OK"),
                MultiStep::Answered(reply) => out.extend_from_slice(reply),
            }
        }
    }

    /// Returns whether a run that has executed all its commands must still leave its execution
    /// path. Fails if the request is refused as a whole.
    #[inline]
    fn must_leave(&self, keyspace: &mut Keyspace<'_>, reply: &[u8]) -> Outcome<bool> {
        // Count published messages as part of the reply, because they travel with it.
        let reply_len = reply.len() + keyspace.messages_len();
        let Keyspace { source, guard, changes, now_ms, .. } = keyspace;
        let records = &mut source.records;
        if self.wants_more_time() && records.stored.exit(Exit::Time) {
            return Ok(true);
        }
        if reply_len > records.settings.reply_len_max && records.stored.exit(Exit::Size) {
            return Ok(true);
        }
        check_replies(self.steps().next(), reply)?;
        // Each changed key may hit a database's limit (R93), or have to wait for a blocked client
        // (R90).
        let has_added = !guard.drains.is_drain();
        let refused = records.settings.refused;
        for (name, written) in changes.iter().filter(|(name, _)| !record_names::is_page(name)) {
            if has_added
                && written.is_some()
                && record_names::key_in(name).is_some_and(|(database, _)| refused.has(database))
            {
                return Err(OVER_LIMIT);
            }
            if holds::yields_to_waiters(self, name, written, *now_ms, records)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns whether the request's scripts ran out of time, and another run would get a longer
    /// limit.
    fn wants_more_time(&self) -> bool {
        self.has_script()
            && script::passed_short_limit()
                .is_some_and(|limit| self.call.cx.may_run_long || limit < script::SHORT_RUN_MAX)
    }
}

impl Request<'_> {
    /// Runs the request: writes its changes to `stored`, and appends the reply. Returns the notices
    /// to send after the commit. `stored` must contain all values that are live at the run's time.
    pub fn run_on(
        &self,
        stored: &mut dyn Records,
        settings: &RunSettings<'_>,
        out: &mut Vec<u8>,
    ) -> Notices {
        let mut notices = Notices::default();
        let mut notes = RunNotes::new(settings);
        let mut records = RunRecords { stored, settings, notes: &mut notes };
        let begin = out.len();
        // Most commands for one string need no keyspace.
        let ran = match self.call.command.run {
            Run::One(_) if !self.is_blind() && !records.wants_events() => {
                self.run_simple(records, out, &mut notices)
            }
            _ if self.has_script() => {
                script::with_time(self.owner(), records.stored.allowance().script_time, || {
                    let ran = self.run_steps(records.reborrow(), out, &mut notices);
                    records.stored.note_script_time(script::used_time());
                    ran
                })
            }
            _ => self.run_steps(records, out, &mut notices),
        };
        if let Err(Failure(text)) = ran {
            out.truncate(begin);
            Writer::new(out, self.call.protocol()).error(text.as_bytes());
        }
        // This check only saves instructions: without event classes `finish` announces nothing.
        if !settings.event_classes.is_empty() {
            notes.announcer.finish(stored);
        }
        notices
    }

    /// Like `run_apart`, for the only request of a batch. If the request's scripts exceed the
    /// default time limit while no other long script is running, calls `on_long` and lets them
    /// continue up to `long_limit` (R61).
    pub fn run_until_long<T>(
        &self,
        long_limit: Duration,
        seed: u64,
        on_long: Rc<dyn Fn()>,
        run: impl FnOnce() -> T,
    ) -> T {
        self.run_apart(None, seed, || {
            if self.has_script() && self.call.cx.may_run_long {
                script::with_extension(self.owner(), long_limit, seed, on_long, run)
            } else {
                run()
            }
        })
    }

    /// Calls `run`, which runs the request as a read. Returns `None` if the request's script would
    /// have to wait for another script.
    pub fn run_at_once<T>(&self, run: impl FnOnce() -> T) -> Option<T> {
        if self.has_script() { script::try_turn(self.owner(), run) } else { Some(run()) }
    }
}

/// Executes one command at `time`. Its changes are undone if it fails.
fn execute_call<'r>(
    call: &'r Call<'r>,
    time: RunTime,
    keyspace: &mut Keyspace<'r>,
    out: &mut Vec<u8>,
) {
    if keyspace.reserve(MemoryUse::Reply, out.len()).is_err() {
        return;
    }
    keyspace.guard.drains.note_call(call);
    // Set a savepoint, because a command may hit the limit on changes halfway through. Single-key
    // commands, deletes and reads need none, and scripts undo their own changes.
    let is_whole = matches!(call.command.run, Run::One(_))
        || call.command.is_any(&[Flag::Deletes, Flag::ReadOnly, Flag::Script]);
    let begin = out.len();
    if !is_whole {
        keyspace.set_savepoint();
    }
    keyspace.guard.active.call = if call.command.is(Flag::AnyKeys) { Some(call) } else { None };
    execute(&call.at(time), keyspace, out);
    keyspace.guard.active.call = None;
    keyspace.end_savepoint(out.get(begin) == Some(&b'-'));
}
