//! `import --follow` by events: scans the source, and recopies each key that an event names.
//!
//! ```text
//!   subscribe ──▶ scan, beside the events ──▶ events alone
//!       ▲                                          │
//!       └──── a subscription is lost, or the primaries change
//! ```
//!
//! No event reports a failover, a moved slot, or that events were disabled. So the follower also
//! *inspects* the source every second, and shows a lag only while it knows of no gap in the events
//! (R111).

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use std::{io, thread};

use terminal::exit_status::complain;
use terminal::show;

use super::backlog::{Backlog, Cause, Round, SourceKey};
use super::copier::{self, Copied, state_of, update_state};
use super::definitions::{self, Dropped};
use super::fault::{Fault, is_passing};
use super::feed::Feed;
use super::ledger::{Ledger, Sighting, Silence};
use super::origin::{Origin, Scan};
use super::sides::Relation;
use super::subscription::SWITCH_ON;
use super::trust::{self, IF_REPLACED};
use crate::connections::redis_address::Redis;
use crate::connections::redis_connection::integer;
use crate::connections::retries::Retries;
use crate::follow::report::{IDLE_PAUSE, Report, say};
use crate::migrations::checkpoint::Phase;
use crate::migrations::mutants::is_planted;
use crate::migrations::stop::Stop;
use crate::writer::target::Target;

/// Approximate number of scanned keys per round: enough for several in each slot of the target.
const SCANNED_COUNT: usize = 20_000;

/// The pause between rounds after the scan, during which the events of a busy key coalesce.
const ROUND_PAUSE: Duration = Duration::from_millis(20);

/// Maximum number of stuck (uncopyable) keys that a migration tolerates. A higher number suggests a
/// common cause, such as a missing permission.
const STUCK_COUNT_MAX: usize = 100;

/// How often the source is inspected. This also keeps a provider from closing idle connections.
const INSPECT_EVERY: Duration = Duration::from_secs(1);

/// A running follower.
pub(super) struct Follower<'a> {
    redis: &'a Redis,
    target: &'a mut Target,
    origin: Origin,
    feed: Feed,
    /// The running scan. `None` once a scan that began after the subscriptions were opened is
    /// complete.
    scan: Option<Scan>,
    /// Whether the end of a scan has yet to be announced to the user. The announcement waits until
    /// no key is stuck.
    is_catching_up: bool,
    backlog: Backlog,
    /// For each primary that hides its event setting, a ledger that detects writes without events.
    /// The key is the primary's index.
    ledgers: BTreeMap<usize, Ledger>,
    relation: Relation,
    report: Report,
    /// When the stored checkpoint was last read.
    looked_at: Instant,
    inspected_at: Option<Instant>,
}

impl<'a> Follower<'a> {
    pub(super) fn new(
        redis: &'a Redis,
        target: &'a mut Target,
        origin: Origin,
        feed: Feed,
        relation: Relation,
    ) -> Self {
        Self {
            redis,
            target,
            scan: Some(origin.begin_scan()),
            is_catching_up: false,
            origin,
            feed,
            backlog: Backlog::default(),
            ledgers: BTreeMap::new(),
            relation,
            report: Report::default(),
            looked_at: Instant::now(),
            inspected_at: None,
        }
    }

    /// Follows the source until the follower is stopped or fails. `is_vouched_for`
    /// (`--trust-source`) covers only the source's current state, not a later restart.
    pub(super) fn run(&mut self, is_vouched_for: bool) -> Result<(), Stop> {
        let mut retries = Retries::FOR_REDIS;
        let mut outcome = self.begin(is_vouched_for);
        loop {
            outcome = match outcome {
                Ok(()) => {
                    retries = Retries::FOR_REDIS;
                    self.step()
                }
                Err(Fault::Source(error)) => {
                    self.report.show_unknown_lag("the source cannot be read");
                    if retries == Retries::FOR_REDIS && is_passing(&error) {
                        complain(&format!("the source: {error}; connecting again"));
                    }
                    let Some(pause) = retries.pause().filter(|_| is_passing(&error)) else {
                        return Err(
                            format!("the source: {error}; it is safe to run this again").into()
                        );
                    };
                    thread::sleep(pause);
                    self.check_checkpoint()?;
                    self.reconnect().and_then(|()| self.step())
                }
                Err(Fault::Stop(Stop::Refused { why, key: Some((database, name)) })) => {
                    let key =
                        SourceKey { database: self.redis.databases.source_of(database), name };
                    self.note(Copied { key, len: 0, flaw: Some(why) })?;
                    // Reconnect, because the aborted round has left replies of the source unread.
                    self.reconnect().and_then(|()| self.step())
                }
                Err(Fault::Stop(stop)) => return Err(stop),
            };
        }
    }

    fn begin(&mut self, is_vouched_for: bool) -> Result<(), Fault> {
        copier::remove_staging(self.target)?;
        let was_in_doubt = state_of(self.target).is_in_doubt;
        self.update_source_trust(BTreeSet::new(), is_vouched_for)?;
        if was_in_doubt && state_of(self.target).is_in_doubt {
            warn_of_doubt();
        }
        Ok(())
    }

    /// Copies one round of keys.
    fn step(&mut self) -> Result<(), Fault> {
        if self.inspected_at.is_none_or(|at| at.elapsed() >= INSPECT_EVERY) {
            self.inspect()?;
        }
        if let Some(error) = self.feed.loss() {
            return Err(error.into());
        }
        // Collect the keys. A key that changes after this gets a new event.
        let is_scan_ending = self.scan.is_some() && self.continue_scan()?;
        self.take_events();
        let mut round = self.backlog.take_round(Instant::now());
        match self.copy(&mut round) {
            Ok(all) => all.into_iter().try_for_each(|copied| self.note(copied))?,
            Err(fault) => {
                self.backlog.put_back(round);
                return Err(fault);
            }
        }

        // Report progress, and pause unless the scan is still running.
        if is_scan_ending {
            self.end_scan();
        }
        if self.scan.is_none() {
            self.catch_up()?;
            self.take_events();
            self.show_lag();
            thread::sleep(ROUND_PAUSE);
        }
        if self.looked_at.elapsed() >= IDLE_PAUSE {
            self.check_checkpoint()?;
        }
        Ok(())
    }

    fn take_events(&mut self) {
        for key in self.feed.take() {
            self.backlog.add(key, Cause::Change);
        }
    }

    /// Adds the scan's next keys to the backlog. Returns `true` if the scan has ended.
    fn continue_scan(&mut self) -> io::Result<bool> {
        let Some(scan) = &mut self.scan else { return Ok(false) };
        let mut count = 0;
        while count < SCANNED_COUNT {
            let Some(page) = self.origin.scan(scan)? else { return Ok(true) };
            count += page.names.len();
            for name in page.names {
                self.backlog.add(SourceKey { database: page.database, name }, Cause::Scan);
            }
        }
        Ok(false)
    }

    fn copy(&mut self, round: &mut Round) -> Result<Vec<Copied>, Fault> {
        if state_of(self.target).is_in_doubt {
            self.keep_only_new_keys(round)?;
        }
        copier::copy_round(&mut self.origin, self.target, round)
    }

    /// Records the outcome of a copy in the backlog, which then delays the key's next copy. If the
    /// copy failed, the key is marked as stuck.
    fn note(&mut self, Copied { key, len, flaw }: Copied) -> Result<(), Stop> {
        let Some(why) = flaw else {
            self.backlog.note_copied(key, len, Instant::now());
            return Ok(());
        };
        if self.backlog.note_stuck(key, len, Instant::now()) {
            if self.backlog.stuck_count() > STUCK_COUNT_MAX {
                return Err(format!(
                    "{why}. Over {STUCK_COUNT_MAX} keys cannot be copied; mend the cause, and run this again"
                ).into());
            }
            complain(&format!(
                "warning: {why}. The migration goes on; change or delete the key at the source"
            ));
        }
        Ok(())
    }

    /// Removes from a round the keys that already exist at the target. It is called when the source
    /// may have lost data, so that the target may hold the only copy of those keys (R86).
    fn keep_only_new_keys(&mut self, round: &mut Round) -> Result<(), Fault> {
        let key_len_max = self.target.link.config.limits.key_len_max;
        for page in self.origin.pages_of(round.keys().filter(|it| it.name.len() <= key_len_max))? {
            let Some(database) = self.redis.databases.target_of(page.database)? else { continue };
            let counts = self
                .target
                .retry(|it| it.ask_each(database.into(), b"EXISTS", &page.names, integer))?;
            for (name, _) in page.names.into_iter().zip(counts).filter(|(_, count)| *count > 0) {
                round.remove(&SourceKey { database: page.database, name });
            }
        }
        Ok(())
    }

    fn scan_again(&mut self) {
        if !is_planted("no scan after a lost subscription") {
            self.scan = Some(self.origin.begin_scan());
        }
        self.backlog.retry_stuck();
        say("events may be missing; scanning again");
        self.report.show_unknown_lag("the source is being scanned");
    }

    fn end_scan(&mut self) {
        self.scan = None;
        // A source that is in doubt (restarted or replaced) may lack keys that the first scan had
        // not reached, so the copy stays incomplete.
        self.is_catching_up = !state_of(self.target).is_in_doubt;
        if !self.is_catching_up {
            say("scanned for new keys; waiting for --trust-source or --without-source");
        }
    }

    /// Completes the copy after a scan, once no key is stuck.
    fn catch_up(&mut self) -> Result<(), Stop> {
        if !self.is_catching_up || self.backlog.stuck_count() > 0 {
            return Ok(());
        }
        self.is_catching_up = false;
        let state = state_of(self.target);
        // Delete only if the source is known to be the original one (R86).
        let is_trusted = !state.source_ids.is_empty() && !state.is_in_doubt;
        if is_trusted && self.origin.was_read_whole() {
            Dropped::find(&self.origin, self.target).delete(self.target)?;
        }
        definitions::copy(self.redis, &self.origin, self.target, self.relation)?;
        if self.target.checkpoint.as_ref().is_some_and(|stored| stored.phase == Phase::Copying) {
            self.target.update(|checkpoint| checkpoint.phase = Phase::Following)?;
        }
        say(&format!(
            "scanned about {}. --finish compares all keys on both sides, so its pause grows with the data",
            show::count(self.origin.key_count(), "key")
        ));
        self.report.catch_up();
        Ok(())
    }

    fn show_lag(&mut self) {
        if let Some(reason) = self.reason_for_unknown_lag() {
            return self.report.show_unknown_lag(reason);
        }
        let stuck_count = self.backlog.stuck_count();
        let keys = show::count(self.backlog.key_count(), "key");
        self.report.show_lag(match stuck_count {
            0 => keys,
            _ => format!("{keys}, of which {stuck_count} cannot be copied"),
        });
    }

    fn reason_for_unknown_lag(&self) -> Option<&'static str> {
        if state_of(self.target).is_in_doubt {
            return Some(
                "the source may have lost data, and only new keys are copied; see --trust-source",
            );
        }
        if self.origin.primaries.iter().any(|primary| primary.info.is_replica()) {
            return Some("the source is a replica now; name its primary");
        }
        match self.silence() {
            Silence::Harmless => None,
            Silence::Unexplained => Some("the source has not shown that it sends events"),
            Silence::Lossy => Some("the source takes writes but sends no events for them"),
        }
    }

    /// Checks the source for changes that emit no event.
    fn inspect(&mut self) -> Result<(), Fault> {
        self.inspected_at = Some(Instant::now());
        let mut has_changed = self.origin.has_moved_slots()?;
        let mut sightings = Vec::new();
        for (index, primary) in self.origin.primaries.iter_mut().enumerate() {
            self.feed.check_setting(index, primary.keys.connection())?;
            let heard = self.feed.event_totals_if_unconfirmed(index);
            let info = primary.keys.connection().info()?;
            has_changed |= info.store_id() != primary.info.store_id()
                || info.is_replica() != primary.info.is_replica();
            if let Some(heard) = heard {
                let has_other_databases =
                    !primary.redis.databases.unchosen(info.key_counts()).is_empty();
                sightings.push((index, Sighting { heard, info, has_other_databases }));
            }
        }
        if has_changed {
            return self.reconnect();
        }
        self.note_sightings(sightings);
        // Check again whether the source can be trusted: after a planned failover, the old primary
        // may take a while to prove that no write was lost.
        if state_of(self.target).is_in_doubt {
            self.update_source_trust(BTreeSet::new(), false)?;
        }
        Ok(())
    }

    /// Returns the worst evidence of writes without events, over all primaries.
    fn silence(&self) -> Silence {
        self.ledgers.values().map(Ledger::silence).max().unwrap_or_default()
    }

    /// Updates the ledgers of the primaries that hide their event setting. Each `Sighting`, a
    /// primary's state at one inspection, comes with the primary's index.
    fn note_sightings(&mut self, sightings: Vec<(usize, Sighting)>) {
        let was_lossy = self.silence() == Silence::Lossy;
        let mut is_switched_on = false;
        for (index, sighting) in sightings {
            is_switched_on |= self.ledgers.entry(index).or_default().add(sighting);
        }
        if is_switched_on {
            self.scan_again();
        }
        if !was_lossy && self.silence() == Silence::Lossy {
            complain(&format!(
                "warning: the source takes writes but sends no events for them, so only --finish will copy them. Unless they were flushes or changes of functions, {SWITCH_ON}"
            ));
        }
    }

    /// Stops the follower if another process has changed the checkpoint.
    fn check_checkpoint(&mut self) -> Result<(), Stop> {
        self.looked_at = Instant::now();
        let stored = self.target.read_checkpoint()?;
        if stored == self.target.checkpoint {
            Ok(())
        } else {
            Err(Stop::Superseded(stored.map(Box::new)))
        }
    }

    /// Reconnects after a failure or a change of the source, and starts a new scan if events may be
    /// missing.
    fn reconnect(&mut self) -> Result<(), Fault> {
        let origin = self.origin.reopen(self.redis)?;
        let has_same_primaries = origin.primaries.len() == self.origin.primaries.len()
            && origin.primaries.iter().all(|it| self.origin.primary_at(&it.redis).is_some());
        let is_feed_intact = has_same_primaries && self.feed.loss().is_none();
        // If the layout has changed, the running scan is unreliable: a slot may have moved from a
        // primary that the scan has yet to reach to a primary that it has passed.
        let is_scan_intact = self.scan.is_none() || origin.layout() == self.origin.layout();
        // `unchanged_ids` needs a recent view of the source. The last inspection is recent only if
        // no subscription was lost.
        let unchanged_ids = match self.feed.loss() {
            None => trust::unchanged_ids(&self.origin, &origin),
            Some(_) => BTreeSet::new(),
        };
        if !is_feed_intact {
            let feed = Feed::start(&origin)?;
            self.take_events();
            self.feed = feed;
            self.ledgers.clear();
            self.inspected_at = None;
        }
        self.origin = origin;
        if !is_feed_intact || !is_scan_intact {
            self.scan_again();
        }
        copier::remove_staging(self.target)?;
        self.update_source_trust(unchanged_ids, false)
    }

    /// Records whether the source can be trusted, and tells the user if that has changed.
    /// `unchanged_ids` holds earlier ids of the source's current primaries.
    fn update_source_trust(
        &mut self,
        unchanged_ids: BTreeSet<String>,
        is_vouched_for: bool,
    ) -> Result<(), Fault> {
        let before = state_of(self.target);
        let mut sighting = trust::sighting(&mut self.origin, &before)?;
        sighting.inherited_ids.extend(unchanged_ids);
        sighting.has_shrunk =
            sighting.ids.is_empty() && trust::has_shrunk(&self.origin, self.target)?;
        let mut state = before.clone();
        state.meet(sighting, is_vouched_for);
        if state != before {
            update_state(self.target, |stored| stored.clone_from(&state))?;
        }
        if state.is_in_doubt == before.is_in_doubt {
            return Ok(());
        }
        if state.is_in_doubt {
            warn_of_doubt();
            // Forget the queued keys. They came from the previous source, and the new source may
            // simply have lost them.
            self.backlog = Backlog::default();
        } else {
            say("the source has all data, so all keys are copied again");
        }
        self.scan = Some(self.origin.begin_scan());
        Ok(())
    }
}

fn warn_of_doubt() {
    complain(&format!(
        "warning: the source has restarted or been replaced. Ringcask may have the only copy, so only new keys are copied. {IF_REPLACED}"
    ));
}
