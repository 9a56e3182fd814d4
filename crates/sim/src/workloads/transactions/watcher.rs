//! Watches each run of a production request, and logs what it reads and writes.
//!
//! The run's number is appended to each value or collection head that the run writes, and is
//! removed again when a later command reads it. Pages are stored unchanged. The number also
//! replaces the run's reply and its events. The real reply is kept in the log.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::Duration;

use cluster::execution_paths::{Allowance, Exit};
use cluster::feed::{Announcement, Classes, Event, Events};
use cluster::{Lsn, NewState, Records, Refusal, Reply, SlotId};
use node::simulation::{self, Delay, RunOf, RunOn};
use node::wall_clock;
use record_names::is_page;
use records::{Current, Entry, Look};
use redis::{Notices, RESULT_GONE, Tally};

use super::listings::NEEDLE;
use super::workload::{Kind, MARK_LEN, Request, Run, Seen, Workload, run_in};

/// Added to a run's number to form its reply. This keeps it apart from the small numbers that a
/// server derives from a change as its reply.
const REPLY_FIRST: usize = 100;

/// Wraps the records of one run, and notes what the run reads and writes.
struct Watched<'a> {
    records: &'a mut dyn Records,
    workload: &'a Workload,
    run: Run,
    changes: Vec<(SlotId, Vec<u8>, NewState)>,
    announcements: Vec<(SlotId, Announcement)>,
    /// Whether the run has failed or was aborted, so that its changes are discarded.
    has_failed: bool,
    /// A panic from the underlying records. It is resumed after the run has ended, because Lua
    /// would treat it as an error.
    panic: Option<Box<dyn Any + Send>>,
}

/// Returns the run that a reply names.
pub(super) fn run_of_reply(reply: &[u8]) -> Option<usize> {
    let [b':' | b'+', digits @ .., b'\r', b'\n'] = reply else { return None };
    str::from_utf8(digits).ok()?.parse::<usize>().ok()?.checked_sub(REPLY_FIRST)
}

/// Converts a client's reply into the form that the checks use: the number of a run, a value that
/// was read under a permit, or only the fact that the request was executed. A Redis client learns
/// no lsn, so lsns are zero.
pub fn decode(reply: Reply) -> Reply {
    let Reply::Updated { reply: bytes, has_written } = &reply else { return reply };
    let (_, bytes) = Tally::split_off(bytes);
    if let Some(run) = run_of_reply(bytes) {
        return Reply::Updated {
            reply: run.to_string().as_bytes().into(),
            has_written: *has_written,
        };
    }
    match resp::read_reply(bytes) {
        _ if bytes == b"$-1\r\n" => Reply::Value(None),
        Ok(Some((resp::Reply::Bulk(value), _))) => Reply::Value(Some((value[..].into(), Lsn(0)))),
        _ if matches!(bytes, b"+OK\r\n" | b":1\r\n")
            || bytes[1..].starts_with(RESULT_GONE.as_bytes()) =>
        {
            Reply::Replaced(Lsn(0))
        }
        _ => panic!("no run has given the reply {}", bytes.escape_ascii()),
    }
}

impl Workload {
    /// Calls `run` for a request. Returns the run's number and its reply.
    pub fn watch(&self, of: RunOf, records: &mut dyn Records, run: RunOn<'_>) -> (usize, Vec<u8>) {
        let number = of.number as usize;
        let is_apart = of.is_in_batch;
        let request = self.requests.lock().unwrap()[number].clone();
        simulation::delay(if is_apart { Delay::Preemption } else { Delay::RunUnderLock });
        let mut watched = Watched {
            records,
            workload: self,
            run: Run { request: number, is_apart, ..Run::default() },
            changes: Vec::new(),
            announcements: Vec::new(),
            has_failed: false,
            panic: None,
        };
        if request.has_listing {
            watched.list(self.key_of(request.keys[0]).0);
        }
        let reply = run(&mut watched);
        if request.is_slow && !watched.has_failed && !watched.exit(Exit::Time) {
            simulation::delay(Delay::LongRun);
        }
        if let Some(cause) = watched.panic.take() {
            resume_unwind(cause);
        }

        // Only a command for lists can have an error as its reply.
        let reply = Notices::without_hints(Tally::split_off(&reply).1);
        let is_error = reply.split(|byte| *byte == b'\n').any(|line| line.starts_with(b"-"));
        assert!(
            !is_error || watched.has_failed || request.kind == Kind::List,
            "{}",
            reply.escape_ascii()
        );
        watched.run.reply = reply.to_vec();
        watched.end(&request)
    }

    /// Logs the runs with these replies as one group, and returns how many there are. If the group
    /// failed half way, its last replies are missing or come from an earlier run, and are skipped.
    pub fn log_group(&self, replies: Vec<&[u8]>) -> usize {
        let is_new = |number: &usize| self.runs.lock().unwrap()[*number].group.is_empty();
        let numbers: Vec<_> = replies.into_iter().filter_map(run_of_reply).filter(is_new).collect();
        self.log_runs_as_group(&numbers);
        numbers.len()
    }

    /// Notes that these runs take effect together, in this order.
    pub fn log_runs_as_group(&self, numbers: &[usize]) {
        let mut runs = self.runs.lock().unwrap();
        for number in numbers {
            runs[*number].group = numbers.to_vec();
        }
    }

    /// Notes that these runs have shared the batch with this lsn at their primary (R197).
    pub fn log_runs_as_batch(&self, numbers: &[usize], lsn: Lsn) {
        self.log_runs_as_group(numbers);
        let mut runs = self.runs.lock().unwrap();
        for number in numbers {
            runs[*number].batch_lsn = Some(lsn);
        }
    }
}

impl Watched<'_> {
    fn key_of(&self, name: &[u8]) -> usize {
        self.workload.keys.iter().position(|(_, key)| **key == *name).unwrap()
    }

    /// Logs a read of a key. A run may first ask whether the key exists and later read its value,
    /// so both are merged into one entry.
    fn note(&mut self, seen: Seen) {
        match self.run.reads.iter_mut().find(|known| known.key == seen.key) {
            Some(known) => known.value = known.value.or(seen.value),
            None => self.run.reads.push(seen),
        }
    }

    /// Locks and lists the keys of a database, as `KEYS` does.
    fn list(&mut self, database: u8) {
        let workload = self.workload;
        let mut listed = None;
        let asked = self.guarded(|records| {
            records.lock_listing(database, NEEDLE)?;
            records
                .ask_servers(Exit::Listing, &mut || listed = workload.listed.lock().unwrap().take())
        });
        match listed {
            Some(mut listed) => {
                listed.retain(|seen| workload.key_of(seen.key).0 == database);
                self.run.listed = listed;
            }
            // A slot has refused. End the run, so that the router tries again as it does after a
            // real listing fails.
            None if asked.is_ok() => _ = self.exit(Exit::Held),
            None => {}
        }
    }

    /// Calls `work` on the underlying records, which may wait or fail. Notes a failure, and holds
    /// back a panic until the run ends.
    fn guarded<T>(
        &mut self,
        work: impl FnOnce(&mut dyn Records) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let mut result = Err(Refusal::Stopped);
        if self.panic.is_none() {
            self.panic = catch_unwind(AssertUnwindSafe(|| result = work(self.records))).err();
        }
        self.has_failed |= result.is_err();
        result
    }

    /// Logs the run, and writes its changes to the underlying records. Returns the run's number and
    /// its reply.
    fn end(mut self, request: &Request) -> (usize, Vec<u8>) {
        if self.has_failed {
            return (self.workload.log(self.run), Vec::new());
        }
        if request.name() == "LSET" && cluster::is_planted("a page changed without its head") {
            let has_page = self.changes.iter().any(|(_, name, _)| is_page(name));
            self.changes.retain(|(_, name, _)| is_page(name) == has_page);
        }
        for (_, name, state) in self.changes.iter().filter(|(_, name, _)| !is_page(name)) {
            let key = self.key_of(name);
            match state {
                NewState::Absent => assert!(self.run.delete.replace(key).is_none()),
                _ => self.run.puts.push(key),
            }
        }
        let is_announced = self.workload.unannounced != Some(self.run.request);
        let number = self.workload.log(self.run);

        // Put the run's number into its values and events.
        for (slot, name, mut state) in self.changes {
            if let NewState::Value { value, .. } = &mut state
                && !is_page(&name)
            {
                value.extend(format!("{number:0MARK_LEN$}").bytes());
            }
            self.records.write(slot, &name, state);
        }
        for (slot, announced) in self.announcements.into_iter().filter(|_| is_announced) {
            let events = mark_events(&announced.events, number, request.kind);
            self.records.announce(slot, Announcement { events, ..announced });
        }

        // Alternate between integer and string replies, because a slot keeps an integer reply in a
        // different way (R47).
        let sign = if number.is_multiple_of(2) { ':' } else { '+' };
        (number, format!("{sign}{}\r\n", REPLY_FIRST + number).into_bytes())
    }
}

/// Replaces a run's events by one event, carrying the run's number, for each key that the run has
/// set or deleted. Events for client-side caches are kept. So is the event of a plain `SET`, whose
/// client may not learn the run's number.
fn mark_events(announced: &Events, run: usize, kind: Kind) -> Events {
    let mut events = Events::default();
    let mut marked = Vec::new();
    let what = run.to_string();
    for event in announced.iter() {
        if event.class == Classes::CHANGED || kind == Kind::Put && event.what == b"set" {
            events.push(event, Classes::ALL);
        }
        if matches!(event.what, b"set" | b"del") && !marked.contains(&event.name) {
            marked.push(event.name);
            events.push(
                Event { class: Classes::GENERIC, what: what.as_bytes(), ..event },
                Classes::ALL,
            );
        }
    }
    events
}

impl Records for Watched<'_> {
    fn read(&mut self, slot: SlotId, name: &[u8], look: Look<'_>) -> Result<(), Refusal> {
        // The clock is frozen at the time of the run.
        let now_ms = wall_clock::now_ms();
        let mut head = None;
        let has_lsns = cluster::is_planted("a page newer than its head refused");
        let lsn_max = self.run.reads.iter().map(|seen| seen.lsn).max().filter(|_| has_lsns);
        let mut convert = |found: Option<Current<'_>>| {
            let found =
                found.filter(|it| !is_page(name) || lsn_max.is_none_or(|max| it.version <= max));
            look(found.map(|Current { mut value, expires_at_ms, version }| {
                if !is_page(name) {
                    let is_live = expires_at_ms.is_none_or(|at_ms| at_ms > now_ms);
                    head = is_live.then(|| (version, run_in(value)));
                    value = &value[..value.len() - MARK_LEN];
                }
                Current { value, expires_at_ms, version }
            }));
        };
        self.guarded(|records| records.read(slot, name, &mut convert))?;
        match head {
            _ if is_page(name) => self.run.page_count += 1,
            Some((lsn, run)) => {
                self.note(Seen { key: self.key_of(name), lsn, is_live: true, value: Some(run) });
            }
            None => _ = self.newest(slot, name, now_ms)?,
        }
        Ok(())
    }

    fn newest(&mut self, slot: SlotId, name: &[u8], now_ms: u64) -> Result<Option<Entry>, Refusal> {
        let newest = self.guarded(|records| records.newest(slot, name, now_ms))?;
        if let Some(Entry { lsn, is_live }) = newest {
            self.note(Seen { key: self.key_of(name), lsn, is_live, value: None });
        }
        Ok(newest)
    }

    fn write(&mut self, slot: SlotId, name: &[u8], state: NewState) {
        self.changes.push((slot, name.to_vec(), state));
    }

    fn announce(&mut self, slot: SlotId, announcement: Announcement) {
        self.announcements.push((slot, announcement));
    }

    fn reserve(&mut self, len: usize) -> Result<(), Refusal> {
        self.guarded(|records| records.reserve(len))
    }

    fn exit(&mut self, why: Exit) -> bool {
        let has_left = self.guarded(|records| Ok(records.exit(why))).unwrap_or(true);
        self.has_failed |= has_left;
        has_left
    }

    fn note_shown_time(&mut self, shown_us: u64) {
        self.run.shown_us = Some(shown_us);
        self.records.note_shown_time(shown_us);
    }

    fn slot_of(&self, key: &[u8]) -> SlotId {
        self.records.slot_of(key)
    }

    fn read_ahead(&mut self, id: record_names::PagesId, numbers: &[u64]) {
        self.records.read_ahead(id, numbers);
    }

    fn mark_as_drain(&mut self) {
        self.records.mark_as_drain();
    }

    fn allowance(&self) -> &Allowance {
        self.records.allowance()
    }

    fn shown_us(&self) -> u64 {
        self.records.shown_us()
    }

    fn note_script_time(&mut self, time: Duration) {
        self.records.note_script_time(time);
    }
}
