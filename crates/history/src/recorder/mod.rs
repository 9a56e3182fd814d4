//! The recorder: a state machine that keeps a history (a continuous backup) in a folder.
//!
//! ```text
//!   a round:  wait ──▶ take a moment ──▶ read its increment ──▶ name the file ──▶ tell all servers
//!                                                                     ├──▶ begin a base, if one is due
//!                                                                     └──▶ delete what is obsolete
//! ```
//!
//! A *chain* is an unbroken sequence of increments. It begins with an empty increment, which holds
//! only each slot's *position*: the epoch and lsn that the history has reached. All of the
//! recorder's persistent state is in its files, so after a crash it resumes from the last
//! increment. A file that cannot be written is dropped, and its records are read again in a later
//! round.
//!
//! The recorder changes nothing in the folder before the servers have given it a restore point,
//! because another recorder may be working there (R132).
//!
//! While nothing changes, the recorder writes one increment a minute. It records nothing from an
//! address that belongs to another store, and continues with the other servers.
//!
//! **Owns** the folder's drafts, and the open requests.
//!
//! **May call** `files/` and `reading/`.

mod base;
mod chain;
mod increment;
mod interface;
mod pace;
mod requests;

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use cluster::history::{
    ChainEnd, PAUSE_USUAL, Read, RecorderId, Refusal, Reply, Request, RestorePoint, RestorePointId,
    SourceId, Stored, Take,
};
use cluster::{ServerId, SlotId, Time};

use crate::files::{Draft, FileName, FileWriter, Flaw, Folder, Head, Kind, source_name, store_of};
use crate::reading::{Catalog, Fault};
use base::Base;
use chain::{Chain, millis};
use increment::{Changes, Increment};
pub use interface::{Action, Config, Event, Notice, Ticket, Trouble};
use pace::{BaseBudget, PauseLimit};
use requests::{Open, Purpose, Requests};

/// If a restore point seems older than the previous one by less than this, it is given a later
/// time, because the servers' clocks differ a little. A larger difference means that the clock has
/// jumped, and the reported time is kept.
const CLOCK_STEP_MS: u64 = 1_000;

/// The state machine that records a history.
#[derive(Debug)]
pub struct Recorder {
    config: Config,
    id: RecorderId,
    /// The id of the only store that is recorded, once that is decided.
    store: Option<u128>,
    /// Whether the servers have admitted this recorder: the last request for a restore point was
    /// not refused in favour of another recorder.
    is_admitted: bool,
    pause_limit: PauseLimit,
    last_restore_point_id: u64,
    requests: Requests,
    /// The server that is asked to take restore points.
    taker: String,
    /// The folder's files. `list_at` is when the folder is listed again.
    catalog: Catalog,
    list_at: Time,
    /// `None` until a chain has begun.
    chain: Option<Chain>,
    /// The increment that is being read, with its head.
    increment: Option<(Increment, Head)>,
    base: Option<Base>,
    /// No base begins before this time, because the last base could not be written.
    base_at: Time,
    base_budget: BaseBudget,
    /// When the next round begins. `retry_after` is the pause after a failed round.
    round_at: Time,
    retry_after: Duration,
    /// The source of the newest restore point. The next two fields hold its time and its primaries.
    source: SourceId,
    time_ms: u64,
    primaries: BTreeMap<SlotId, ServerId>,
    /// A bit mask of the databases whose keys are not wanted.
    left_out: u64,
    restorable_at_ms: Option<u64>,
    /// The newest restore point that the remote has.
    shipped: Option<FileName>,
    /// The lowest id that a chain must have for its restore points to be the newest at the remote.
    chain_min: u64,
}

impl Recorder {
    /// Returns a recorder that continues the history in `folder`, or begins a new one. `random`
    /// must be different at each start.
    ///
    /// # Errors
    /// The folder cannot be listed.
    pub fn open(config: Config, random: u64, folder: &dyn Folder) -> io::Result<Self> {
        let catalog = Catalog::read(folder)?;
        let recorded_store = || catalog.files.keys().rev().find_map(|it| store_of(folder, *it));
        Ok(Self {
            id: RecorderId(random),
            store: config.store.or_else(recorded_store),
            is_admitted: false,
            pause_limit: PauseLimit(PAUSE_USUAL),
            last_restore_point_id: random,
            requests: Requests::new(config.timeout),
            taker: config.servers.first().cloned().unwrap_or_default(),
            list_at: Time::default(),
            chain: None,
            increment: None,
            base: None,
            base_at: Time::default(),
            base_budget: BaseBudget::new(config.base_every_min),
            round_at: Time::default(),
            retry_after: config.retry_after,
            source: SourceId::default(),
            time_ms: 0,
            primaries: BTreeMap::new(),
            left_out: 0,
            restorable_at_ms: None,
            shipped: None,
            chain_min: 0,
            catalog,
            config,
        })
    }

    /// Takes over the folder in the state in which the previous recorder left it.
    fn resume(&mut self, folder: &mut dyn Folder) -> io::Result<()> {
        folder.discard(Draft::Increment);
        folder.discard(Draft::Base);
        self.catalog = Catalog::read(folder)?;
        self.chain = Chain::resume(folder, &self.catalog).unwrap_or_else(|fault| {
            self.requests.complain(Trouble::BadFile(fault));
            None
        });
        self.time_ms = self.catalog.increments().next_back().map_or(0, FileName::time_ms);
        self.restorable_at_ms = self.catalog.newest_restore_points().last().map(|it| it.time_ms());
        self.is_admitted = true;
        Ok(())
    }

    /// Deletes the drafts, unless they may be another recorder's. The host calls this when it
    /// stops.
    pub fn close(self, folder: &mut dyn Folder) {
        if self.is_admitted {
            folder.discard(Draft::Increment);
            folder.discard(Draft::Base);
        }
    }

    /// Returns when the recorder needs a tick.
    #[must_use]
    pub fn deadline(&self) -> Time {
        let round_at = if self.is_in_round() { None } else { Some(self.round_at) };
        let rest_end = self.base.as_ref().and_then(Base::deadline);
        let deadlines = [round_at, rest_end, self.requests.deadline()];
        deadlines.into_iter().flatten().min().unwrap_or(self.round_at)
    }

    /// Handles an event, and appends to `actions` what the host must execute.
    pub fn step(
        &mut self,
        now: Time,
        event: Event,
        folder: &mut dyn Folder,
        actions: &mut Vec<Action>,
    ) {
        self.requests.now = now;
        match event {
            // Only a tick times requests out, because answers may be queued behind a slow disk.
            Event::Tick => {
                while let Some(open) = self.requests.close_late() {
                    self.take_answer(open, Err("the time is over".to_owned()), folder);
                }
            }
            Event::Answer(ticket, answer) => {
                if let Some(open) = self.requests.close(ticket) {
                    self.take_answer(open, answer, folder);
                }
            }
            Event::LeaveOut(databases) => self.left_out = databases,
            Event::Shipped(increment) => self.shipped = Some(increment),
            Event::RemoteChain(chain) => self.chain_min = chain.saturating_add(1),
        }
        if !self.requests.has(Purpose::is_of_increment) {
            self.finish_increment(folder);
        }
        self.continue_base(folder);
        if now >= self.round_at && !self.is_in_round() {
            self.begin_round();
        }
        actions.append(&mut self.requests.actions);
    }

    /// Returns whether a round is running. A round lasts until its last request, `Stored`, is
    /// answered. If the next round began earlier, a late `Stored` would end that round's restore
    /// point at its server.
    fn is_in_round(&self) -> bool {
        self.requests.has(|purpose| !purpose.is_of_base())
    }

    fn begin_round(&mut self) {
        self.round_at = self.requests.now + self.config.every;
        self.last_restore_point_id = self.last_restore_point_id.wrapping_add(1);
        let id = RestorePointId(self.last_restore_point_id);
        let take = Take { id, recorder: Some(self.id), pause_max_ms: millis(self.pause_limit.0) };
        let taker = self.taker.clone();
        self.requests.ask_at(taker, Purpose::Take, Request::Take(take), self.config.timeout);
    }

    /// Schedules the next round early, because this round yielded no usable restore point. The
    /// pauses double, and then start over from the shortest. Short pauses must recur, because slot
    /// moves that wait for one attempt are still waiting only if the next attempt follows closely
    /// (R128).
    fn retry_soon(&mut self) {
        self.round_at = self.round_at.min(self.requests.now + self.retry_after);
        self.retry_after *= 2;
        if self.retry_after > self.config.every / 2 {
            self.retry_after = self.config.retry_after;
        }
    }

    /// Switches to the next known server for taking restore points.
    fn change_taker(&mut self) {
        let known = self.config.servers.iter().chain(self.requests.addresses.values());
        let next = known.clone().filter(|server| **server > self.taker).min();
        self.taker = next.or(known.min()).cloned().unwrap_or_default();
    }

    fn take_answer(&mut self, open: Open, answer: Result<Reply, String>, folder: &mut dyn Folder) {
        let Open { purpose, server, .. } = open;
        let is_foreign = |restore_point: &RestorePoint| {
            self.store.is_some_and(|it| it != restore_point.source.store)
        };
        let increment = self.increment.as_mut().map(|(increment, _)| increment);
        let written = match (purpose, answer, increment, &mut self.base) {
            (Purpose::Stored, ..) => Ok(()),
            // `OtherSource` does not end the chain here: another store may have taken just one
            // server's address, and only a restore point can show that the source has changed.
            (_, Ok(Reply::Refused(Refusal::ChainEnded(end))), ..)
                if end != ChainEnd::OtherSource =>
            {
                return self.end_chain(Trouble::ChainEnded(end), folder);
            }
            (Purpose::Take, Ok(Reply::RestorePoint(restore_point)), ..)
                if is_foreign(&restore_point) =>
            {
                let store = restore_point.source.store;
                self.requests.complain(Trouble::OtherStore { server, store });
                self.change_taker();
                return self.retry_soon();
            }
            (Purpose::Take, Ok(Reply::RestorePoint(restore_point)), ..) => {
                self.take_restore_point(&restore_point, folder)
            }
            (Purpose::Increment(id), Ok(Reply::Page(page)), Some(increment), _) => increment
                .take_page(id, page, &mut self.requests)
                .and_then(|()| increment.writer.write(folder)),
            (Purpose::Settle, Ok(Reply::Settled(edits)), Some(increment), _) => {
                increment.take_settled(edits)
            }
            (Purpose::Base(id), Ok(Reply::Page(page)), _, Some(base)) => {
                let rest = Duration::from_millis(page.rest_ms).min(self.config.idle_every);
                base.take_page(id, page, &mut self.requests).and_then(|has_advanced| {
                    let rest = if has_advanced { rest } else { rest.max(self.config.retry_after) };
                    base.rest(id, self.requests.now + rest);
                    base.writer.write(folder)
                })
            }
            (_, answer, ..) => return self.take_failure(purpose, server, answer),
        };
        match written {
            Ok(()) => {}
            Err(error) if purpose.is_of_base() => self.drop_base(&error, folder),
            Err(error) => self.drop_increment(&error, folder),
        }
    }

    fn take_failure(&mut self, purpose: Purpose, server: String, answer: Result<Reply, String>) {
        if answer == Ok(Reply::Refused(Refusal::OtherRecorder)) {
            // Abandon the base: the other recorder may be writing to this folder, and may be
            // deleting the drafts.
            self.requests.cancel(Purpose::is_of_base);
            self.base = None;
            self.is_admitted = false;
        }
        self.requests.complain(match answer {
            Ok(Reply::Refused(refusal)) => Trouble::Refused(server, refusal),
            Ok(_) => Trouble::NoAnswer(server, "its reply does not fit the request".to_owned()),
            Err(why) => Trouble::NoAnswer(server, why),
        });
        match (purpose, &mut self.increment, &mut self.base) {
            (Purpose::Take, ..) => {
                self.change_taker();
                self.retry_soon();
            }
            (Purpose::Base(id), _, Some(base)) => {
                base.rest(id, self.requests.now + self.config.retry_after);
            }
            (_, Some((increment, _)), _) => increment.is_exact = false,
            _ => {}
        }
    }

    /// Begins to read a restore point's increment, unless no file is needed.
    fn take_restore_point(
        &mut self,
        restore_point: &RestorePoint,
        folder: &mut dyn Folder,
    ) -> io::Result<()> {
        if !self.is_admitted {
            self.resume(folder)?;
        }
        self.note_restore_point(restore_point);
        self.list_if_due(folder)?;
        if self.chain.as_ref().is_some_and(|chain| chain.head.chain < self.chain_min) {
            self.end_chain(Trouble::LaterChainAtRemote, folder);
        }
        let source = source_name(restore_point.source);
        let mut positions = self.chain.as_ref().map(|it| it.positions.clone()).unwrap_or_default();
        let changes = match &self.chain {
            Some(chain) if chain.head.source != source => Err(ChainEnd::OtherSource),
            Some(_) => Changes::find(restore_point, &mut positions),
            None => Ok(Changes::default()),
        };
        let changes = changes.unwrap_or_else(|end| {
            self.end_chain(Trouble::ChainEnded(end), folder);
            Changes::default()
        });
        if changes.is_empty() && !self.needs_file(restore_point) {
            self.end_round(restore_point.is_exact(), folder);
            return Ok(());
        }
        if self.chain.is_none() {
            positions = restore_point.slots.iter().map(|point| point.position()).collect();
        }
        let head = Head {
            level: restore_point.level,
            placements: restore_point.placements,
            ..self.next_head()
        };
        let writer = FileWriter::new(Draft::Increment, &head)?;
        let mut increment =
            Increment::new(writer, positions, changes, self.read(Some(restore_point.id)));
        increment.begin(restore_point, &mut self.requests);
        self.increment = Some((increment, head));
        Ok(())
    }

    fn note_restore_point(&mut self, restore_point: &RestorePoint) {
        self.requests.learn_servers(restore_point, &self.taker);
        self.primaries.extend(restore_point.slots.iter().map(|point| (point.slot, point.primary)));
        if self.source == SourceId::default() {
            self.requests.tell(Notice::Store(restore_point.source.store));
        }
        self.source = restore_point.source;
        self.store = Some(restore_point.source.store);
        self.pause_limit.follow(restore_point);
        self.time_ms = match self.time_ms.checked_sub(restore_point.at_ms) {
            Some(..CLOCK_STEP_MS) => self.time_ms + 1,
            _ => restore_point.at_ms,
        };
        // Slots are missing. The server that was asked may itself be cut off, so ask another next
        // time.
        if restore_point.slots.len() < usize::from(restore_point.slot_count) {
            self.change_taker();
        }
    }

    /// Returns whether a restore point without changes still needs a file.
    fn needs_file(&self, restore_point: &RestorePoint) -> bool {
        let Some(chain) = &self.chain else {
            return restore_point.slots.len() == usize::from(restore_point.slot_count);
        };
        let Some(base) = self.catalog.newest_base().filter(|_| restore_point.is_exact()) else {
            return false;
        };
        let is_recent = matches!(chain.last.name.kind, Kind::RestorePoint { time_ms }
            if self.time_ms.abs_diff(time_ms) < millis(self.config.idle_every));
        let is_same = (chain.head.placements, chain.head.left_out)
            == (restore_point.placements, self.left_out);
        !is_recent || !is_same || chain.is_awaited_by(base)
    }

    /// Returns the head of the next file, with the format level and the placements of the last
    /// file.
    fn next_head(&self) -> Head {
        match &self.chain {
            Some(chain) => Head {
                number: chain.next_number(),
                previous: Some(chain.last),
                base: self.catalog.newest_base(),
                left_out: self.left_out,
                incomplete: chain.head.incomplete | self.left_out,
                ..chain.head.clone()
            },
            None => Head {
                source: source_name(self.source),
                recorder: self.id.0,
                chain: self
                    .time_ms
                    .max(self.chain_min)
                    .max(self.catalog.files.keys().last().map_or(0, |it| it.chain + 1)),
                left_out: self.left_out,
                ..Head::default()
            },
        }
    }

    /// Returns the template for page requests, without ranges.
    fn read(&self, restore_point: Option<RestorePointId>) -> Read {
        let len_max = self.config.page_len_max;
        Read {
            source: self.source,
            restore_point,
            left_out: self.left_out,
            len_max,
            ranges: Vec::new(),
        }
    }

    /// Finishes the increment that has been read, if there is one, and gives it its final name.
    fn finish_increment(&mut self, folder: &mut dyn Folder) {
        let Some((mut increment, mut head)) = self.increment.take() else { return };
        let Head { chain, number, .. } = head;
        let time_ms = self.time_ms;
        let mut name = FileName { chain, number, kind: Kind::RestorePoint { time_ms } };
        let lacks_keys =
            self.chain.as_ref().is_some_and(|it| it.spoils_next_restore_point(head.left_out));
        if lacks_keys {
            self.requests.complain(Trouble::FormerCache);
        }
        if lacks_keys || !increment.is_exact || !self.catalog.would_restore(name) {
            name.kind = Kind::Incomplete { time_ms };
        }
        let last = match increment.writer.finish(name, &increment.positions, folder) {
            Ok(link) => link,
            Err(error) => return self.drop_increment(&error, folder),
        };
        self.catalog.files.insert(name, increment.writer.len);
        folder.announce(&self.catalog.news());
        self.requests.tell(Notice::Written(name, increment.writer.len));
        // Recompute the mask, because a base may have been finished while this increment was read.
        if let Some(chain) = &self.chain {
            head.incomplete = chain.head.incomplete | head.left_out;
        }
        if let Some(base) = &mut self.base {
            base.incomplete |= head.left_out;
        }
        self.chain =
            Some(Chain { last, head, positions: increment.positions, older_incomplete: 0 });
        self.end_round(increment.is_exact, folder);
    }

    /// Abandons an increment that cannot be written. The positions stay as they were.
    fn drop_increment(&mut self, error: &io::Error, folder: &mut dyn Folder) {
        self.increment = None;
        self.requests.cancel(Purpose::is_of_increment);
        folder.discard(Draft::Increment);
        // Drop the base too: its disk space may be enough for many increments.
        self.drop_base(error, folder);
        self.tell_servers();
        self.delete_obsolete(folder);
    }

    /// Ends a round. The round's restore point is in the last file, unless it was incomplete.
    fn end_round(&mut self, is_exact: bool, folder: &mut dyn Folder) {
        let last = self.chain.as_ref().map(|chain| chain.last.name);
        let base = self.catalog.newest_base();
        if !is_exact {
            self.requests.complain(Trouble::Incomplete);
            self.retry_soon();
        } else if base.is_some()
            && let Some(FileName { kind: Kind::RestorePoint { time_ms }, .. }) = last
        {
            self.retry_after = self.config.retry_after;
            self.restorable_at_ms = Some(self.time_ms);
            self.requests.tell(Notice::Restorable(time_ms));
        }
        self.tell_servers();
        self.delete_obsolete(folder);
        if let Err(error) = self.begin_base() {
            self.drop_base(&error, folder);
        }
    }

    /// Tells all servers the position that the files have reached in each slot.
    fn tell_servers(&mut self) {
        let Some(chain) = &self.chain else { return };
        let began_at_ms = chain.last.name.chain;
        let is_successor =
            self.catalog.files.keys().next().is_some_and(|it| it.chain < began_at_ms);
        let stored = Stored {
            recorder: self.id,
            positions: chain.positions.clone(),
            restorable_at_ms: self.safe_at_ms(),
            chain_ended_at_ms: is_successor.then_some(began_at_ms),
        };
        let report = Request::Stored(self.source.store, stored);
        // A server that is down must not hold up the next round for long.
        let timeout = self.config.timeout.min(self.config.retry_after * 4);
        for server in self.requests.addresses.values().cloned().collect::<Vec<_>>() {
            self.requests.ask_at(server, Purpose::Stored, report.clone(), timeout);
        }
    }

    /// Returns the time of the newest restore point that has reached its destination: the remote if
    /// there is one, or else the folder. The last file also covers the later restore points of an
    /// idle source.
    fn safe_at_ms(&self) -> Option<u64> {
        let last = self.chain.as_ref().map(|chain| chain.last.name);
        if self.config.has_remote && self.shipped != last {
            return self.shipped.map(FileName::time_ms);
        }
        self.restorable_at_ms
    }

    fn end_chain(&mut self, cause: Trouble, folder: &mut dyn Folder) {
        self.requests.complain(cause);
        self.requests.cancel(|purpose| purpose.is_of_base() || purpose.is_of_increment());
        folder.discard(Draft::Increment);
        folder.discard(Draft::Base);
        (self.chain, self.increment, self.base) = (None, None, None);
        self.retry_soon();
    }

    fn begin_base(&mut self) -> io::Result<()> {
        let is_possible = self.base.is_none() && self.requests.now >= self.base_at;
        let Some(chain) = self.chain.as_ref().filter(|_| is_possible) else { return Ok(()) };
        if !chain.needs_base(&self.catalog, self.left_out, &self.config) {
            return Ok(());
        }
        // A base for a former cache is exempt from the rate limit. All restore points are
        // incomplete until that base is read, and only an operator's command can cause this case.
        let is_urgent = chain.lacks_wanted_keys(self.left_out);
        if !is_urgent && !self.base_budget.spend(self.requests.now) {
            self.requests.complain(Trouble::BaseDelayed);
            return Ok(());
        }
        let head = Head { base: None, ..self.next_head() };
        let writer = FileWriter::new(Draft::Base, &head)?;
        self.base = Some(Base::new(writer, head.number, &chain.positions, self.read(None)));
        self.requests.tell(Notice::BaseBegun);
        Ok(())
    }

    /// Requests the base's next pages, or finishes the base if all are read.
    fn continue_base(&mut self, folder: &mut dyn Folder) {
        let (Some(base), Some(chain)) = (&mut self.base, &mut self.chain) else { return };
        if !base.is_read() {
            return base.ask(&self.primaries, &mut self.requests);
        }
        // A restore point that has already been requested may be older than the last page, so the
        // base cannot restore it (R134).
        let is_taken = self.increment.is_some() || self.requests.has(|it| it == Purpose::Take);
        let mut first = chain.next_number() + u64::from(is_taken);
        if mutant!("a base that counts one moment early") {
            first = base.number.max(first - 1);
        }
        let name = FileName { number: base.number, kind: Kind::Base { first }, ..chain.last.name };
        if let Err(error) = base.writer.finish(name, &[], folder) {
            return self.drop_base(&error, folder);
        }
        if first > chain.next_number() {
            chain.older_incomplete = chain.head.incomplete;
        }
        chain.head.incomplete = base.incomplete;
        self.catalog.files.insert(name, base.writer.len);
        self.requests.tell(Notice::Written(name, base.writer.len));
        self.base = None;
        self.round_at = self.requests.now;
    }

    /// Reports a disk failure, and abandons the base if one is being read.
    fn drop_base(&mut self, error: &io::Error, folder: &mut dyn Folder) {
        self.requests.complain(Trouble::Disk(error.to_string()));
        self.requests.cancel(Purpose::is_of_base);
        folder.discard(Draft::Base);
        if self.base.take().is_some() {
            // Each attempt reads much data, and takes disk space from the increments. So wait
            // longer if an existing base keeps the increments usable.
            let pause = match self.catalog.newest_base() {
                Some(_) => self.config.base_every_min,
                None => self.config.idle_every.min(self.config.base_every_min),
            };
            self.base_at = self.requests.now + pause;
        }
    }

    /// Lists the folder periodically, so that a lost file triggers a new base or chain.
    fn list_if_due(&mut self, folder: &mut dyn Folder) -> io::Result<()> {
        if self.requests.now >= self.list_at {
            self.catalog = Catalog::read(folder)?;
            self.list_at = self.requests.now + self.config.idle_every;
        }
        let last = self.chain.as_ref().map(|chain| chain.last.name);
        if let Some(file) = last.filter(|last| !self.catalog.files.contains_key(last)) {
            let flaw = Flaw::Unreadable("it is gone".to_owned());
            self.end_chain(Trouble::BadFile(Fault { file, flaw }), folder);
        }
        Ok(())
    }

    /// Deletes the files that no restore point within `keep` needs.
    fn delete_obsolete(&mut self, folder: &mut dyn Folder) {
        let keep_ms = millis(self.config.keep);
        if self.catalog.obsolete(keep_ms).is_empty() {
            return;
        }
        // List the folder again first: the files that replace the obsolete ones must really exist.
        let deleted = Catalog::read(folder).and_then(|catalog| {
            self.catalog = catalog;
            let obsolete = self.catalog.obsolete(keep_ms);
            for name in &obsolete {
                folder.delete(*name)?;
                self.catalog.files.remove(name);
            }
            Ok(obsolete.len())
        });
        match deleted {
            Ok(count) => self.requests.tell(Notice::Deleted(count)),
            Err(error) => self.requests.complain(Trouble::Disk(error.to_string())),
        }
    }
}
