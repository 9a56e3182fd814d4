//! `import --follow` by events: subscribes, scans, and copies each key again that an event names.
//!
//! ```text
//!   subscribe ──▶ scan, beside the events ──▶ events alone
//!       ▲                                          │
//!       └──── a subscription is lost, or the primaries change
//! ```

use std::time::{Duration, Instant};
use std::{io, thread};

use terminal::exit_status::complain;
use terminal::show;

use super::backlog::{Backlog, Cause, Round, SourceKey};
use super::copier::{self, state_of, update_state};
use super::fault::{Fault, is_passing};
use super::feed::Feed;
use super::origin::{Origin, Scan};
use super::sides::{self, IF_REPLACED};
use super::subscription::SWITCH_ON;
use crate::connections::redis_address::Redis;
use crate::connections::redis_connection::integer;
use crate::connections::retries::Retries;
use crate::follow::beginning;
use crate::follow::options::{BY_FILE, Options};
use crate::follow::report::{IDLE_PAUSE, Report, say};
use crate::moves::checkpoint::{Checkpoint, Phase};
use crate::moves::event_move::EventMove;
use crate::moves::mutants::is_planted;
use crate::moves::stop::Stop;
use crate::writer::target::Target;

/// About how many scanned keys join a round: enough for several in each slot of the target.
const SCANNED_COUNT: usize = 20_000;

/// The pause between two rounds after the scan, in which the events of a busy key add up.
const ROUND_PAUSE: Duration = Duration::from_millis(20);

/// How often in a row the target may refuse a round. A key that was read in pieces while it changed
/// may be invalid once.
const REFUSAL_COUNT_MAX: usize = 3;

/// How often a source without any event so far is asked whether it has taken writes.
const DOUBT_EVERY: Duration = Duration::from_secs(2);

/// Follows the source until the move is finished. `reason` says why it is not followed as a replica.
pub(in crate::follow) fn follow(
    redis: &Redis,
    target: &mut Target,
    options: &Options,
    reason: &str,
) -> Result<(), Stop> {
    let origin = Origin::open(redis)?;
    let is_same_store = sides::check(redis, &origin, target)?;
    let has_begun =
        !options.start_over && target.checkpoint.as_ref().is_some_and(|it| it.events.is_some());
    if !has_begun {
        beginning::check(redis, target, options)?;
    }
    let feed = Feed::start(&origin).map_err(|error| {
        format!("{reason}, and its keyspace events cannot be followed: {error}. Or move by file: {BY_FILE}")
    })?;
    say(&format!("following by keyspace events, because {reason}"));
    if !feed.is_confirmed {
        complain(&format!(
            "note: the source does not tell whether events are on. If not, {SWITCH_ON}"
        ));
    }
    if !is_same_store {
        sides::note_other_databases(&origin);
    }

    if has_begun {
        // The last batch of a follower that was killed may still be on its way.
        target.take_over(|_| {})?;
    } else {
        let events = EventMove { source_ids: origin.ids(), ..EventMove::default() };
        let first = Checkpoint {
            databases: redis.databases.clone(),
            events: Some(Box::new(events)),
            ..Checkpoint::default()
        };
        beginning::begin(redis, target, options, &first)?;
    }
    let mut follower = Follower {
        redis,
        target,
        scan: Some(origin.begin_scan()),
        origin,
        feed,
        backlog: Backlog::default(),
        is_same_store,
        report: Report::default(),
        looked_at: Instant::now(),
        doubted_at: Some(Instant::now()),
    };
    if has_begun {
        follower.meet_source(options.trust_source)?;
    }
    follower.run()
}

/// A running follower.
struct Follower<'a> {
    redis: &'a Redis,
    target: &'a mut Target,
    origin: Origin,
    feed: Feed,
    /// `None` when all keys have been found since the feed began.
    scan: Option<Scan>,
    backlog: Backlog,
    /// Whether source and target are one cluster, and so have the same libraries.
    is_same_store: bool,
    report: Report,
    /// When the stored checkpoint was last read.
    looked_at: Instant,
    /// When the source was last asked for writes without events. `None` after the warning.
    doubted_at: Option<Instant>,
}

impl Follower<'_> {
    fn run(&mut self) -> Result<(), Stop> {
        let mut retries = Retries::FOR_REDIS;
        let mut refusal_count = 0;
        let mut outcome = self.step();
        loop {
            outcome = match outcome {
                Ok(()) => {
                    retries = Retries::FOR_REDIS;
                    refusal_count = 0;
                    self.step()
                }
                Err(Fault::Source(error)) => {
                    if retries == Retries::FOR_REDIS && is_passing(&error) {
                        complain(&format!("the source: {error}; connecting again"));
                    }
                    let Some(pause) = retries.pause().filter(|_| is_passing(&error)) else {
                        return Err(
                            format!("the source: {error}; it is safe to run this again").into()
                        );
                    };
                    thread::sleep(pause);
                    self.look_at_checkpoint()?;
                    self.reconnect().and_then(|()| self.step())
                }
                Err(Fault::Stop(Stop::Refused(_))) if refusal_count + 1 < REFUSAL_COUNT_MAX => {
                    refusal_count += 1;
                    self.reconnect().and_then(|()| self.step())
                }
                Err(Fault::Stop(stop)) => return Err(stop),
            };
        }
    }

    /// Copies one round of keys.
    fn step(&mut self) -> Result<(), Fault> {
        if let Some(error) = self.feed.loss() {
            return Err(error.into());
        }
        // Collect the keys. One that changes after this is named again.
        let is_scan_ending = self.scan.is_some() && self.continue_scan()?;
        self.take_events();
        let mut round = self.backlog.take_round(Instant::now());
        if let Err(fault) = self.copy(&mut round) {
            self.backlog.put_back(round);
            return Err(fault);
        }

        // Report, and pause unless the scan has more.
        if is_scan_ending {
            self.end_scan()?;
        }
        if self.scan.is_none() {
            self.take_events();
            self.report.show_lag(show::count(self.backlog.key_count(), "key"));
            self.warn_of_missing_events()?;
            thread::sleep(ROUND_PAUSE);
        }
        if self.looked_at.elapsed() >= IDLE_PAUSE {
            self.look_at_checkpoint()?;
        }
        Ok(())
    }

    fn take_events(&mut self) {
        for key in self.feed.take() {
            self.backlog.add(key, Cause::Change);
        }
    }

    /// Adds the next keys of the scan to the backlog. Returns whether they are the last.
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

    fn copy(&mut self, round: &mut Round) -> Result<(), Fault> {
        if state_of(self.target).is_in_doubt {
            self.keep_only_new_keys(round)?;
        }
        let backlog = &mut self.backlog;
        let mut note_copied = |key, len| backlog.note_copied(key, len, Instant::now());
        copier::copy_round(&mut self.origin, self.target, round, &mut note_copied)
    }

    /// Removes the keys that the target has from a round, because it may have their only copy (R86).
    fn keep_only_new_keys(&mut self, round: &mut Round) -> Result<(), Fault> {
        for page in self.origin.pages_of(round.keys())? {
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

    fn end_scan(&mut self) -> Result<(), Stop> {
        self.scan = None;
        // Such a source may lack keys that the first scan had not reached, so the copy stays incomplete.
        if state_of(self.target).is_in_doubt {
            say("scanned for new keys; waiting for --trust-source or --without-source");
            return Ok(());
        }
        if !self.is_same_store {
            copier::copy_libraries(&self.origin, self.target)?;
        }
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

    /// Warns once if the source takes writes, and has never sent an event.
    fn warn_of_missing_events(&mut self) -> io::Result<()> {
        if self.feed.is_confirmed || self.doubted_at.is_none_or(|at| at.elapsed() < DOUBT_EVERY) {
            return Ok(());
        }
        self.doubted_at = Some(Instant::now());
        let mut has_changed = false;
        for primary in &mut self.origin.primaries {
            let info = primary.keys.connection().info()?;
            has_changed |= info.has_changed_since(&primary.info) == Some(true);
        }
        // The event of a write that was just counted may be on its way.
        thread::sleep(ROUND_PAUSE);
        self.take_events();
        if has_changed && !self.feed.is_confirmed {
            self.doubted_at = None;
            complain(&format!(
                "warning: the source takes writes but sends no events, so only --finish will copy them; {SWITCH_ON}, and run this again"
            ));
        }
        Ok(())
    }

    /// Stops the follower if another process has changed the checkpoint.
    fn look_at_checkpoint(&mut self) -> Result<(), Stop> {
        self.looked_at = Instant::now();
        let stored = self.target.read_checkpoint()?;
        if stored == self.target.checkpoint { Ok(()) } else { Err(Stop::Superseded(stored)) }
    }

    /// Connects again after a failure, and begins a new scan if events may be missing.
    fn reconnect(&mut self) -> Result<(), Fault> {
        let origin = self.origin.reopen(self.redis)?;
        let servers = |origin: &Origin| -> Vec<String> {
            origin.primaries.iter().map(|primary| primary.redis.server().to_owned()).collect()
        };
        let is_replaced = state_of(self.target).is_replaced_by(&origin.ids());
        let has_gap =
            is_replaced || self.feed.loss().is_some() || servers(&origin) != servers(&self.origin);
        if has_gap {
            let feed = Feed::start(&origin)?;
            self.take_events();
            self.feed = feed;
            if !is_planted("no scan after a lost subscription") {
                self.scan = Some(origin.begin_scan());
            }
            say("events may be missing; scanning again");
        }
        // The keys that wait were named by another source. This one may only have lost them.
        if is_replaced {
            self.backlog = Backlog::default();
        }
        self.origin = origin;
        Ok(self.meet_source(false)?)
    }

    /// Stores whether the source can be trusted, and tells the user if not.
    fn meet_source(&mut self, is_vouched_for: bool) -> Result<(), Stop> {
        copier::remove_staging(self.target)?;
        let mut state = state_of(self.target);
        state.meet(self.origin.ids(), is_vouched_for);
        if state != state_of(self.target) {
            update_state(self.target, |stored| stored.clone_from(&state))?;
        }
        if state.is_in_doubt {
            complain(&format!(
                "warning: the source has restarted or been replaced. Ringcask may have the only copy, so only new keys are copied. {IF_REPLACED}"
            ));
        }
        Ok(())
    }
}
