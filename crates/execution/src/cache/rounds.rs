//! The thread `evict`, which runs the eviction rounds. In each round it collects all servers'
//! reports, makes a plan, and evicts this server's part.
//!
//! The thread runs rounds while any limit or policy is set. It uses the settings that the thread
//! `settings` has last applied. Each read of the settings is valid for a short *lease*, and no key
//! is evicted after the lease ends (R93).

use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use applications::Settings;
use crossbeam_channel::{Sender, bounded};
use eviction::{Admissions, Databases, Plan, Planner, Tightness};
use node::{Node, wall_clock};
use record_names::Numbering;

use super::{holdings, questions, sampling, tracking};
use crate::context::server_context::ServerContext;
use crate::request::level::can_serve_by;
use crate::request::reads::peek;

/// The pause between two rounds, in a cluster of up to [`QUICK_SERVER_COUNT_MAX`] servers. Each
/// server answers all others in every round, so a larger cluster pauses longer.
const ROUND_PAUSE: Duration = Duration::from_millis(100);
const QUICK_SERVER_COUNT_MAX: usize = 6;

/// The pause after a change of the settings, while other servers' first reports are still missing.
const STARTING_PAUSE: Duration = Duration::from_millis(10);

/// The pause while no limit or policy is set.
const DORMANT_PAUSE: Duration = Duration::from_millis(500);

/// The key in which `kvclient import --follow` keeps the checkpoint of an unfinished migration
/// (R74).
const CHECKPOINT_KEY: &[u8] = b"ringcask:follow";

/// A handle to the running thread.
#[derive(Debug)]
pub struct Evictor {
    context: Arc<ServerContext>,
    stop: Sender<()>,
    thread: JoinHandle<()>,
}

impl Evictor {
    /// Starts the thread.
    ///
    /// # Errors
    /// The operating system cannot create the thread.
    pub fn start(context: &Arc<ServerContext>, node: &Arc<Node>) -> io::Result<Self> {
        let (stop, stopped) = bounded(0);
        let mut rounds = Rounds {
            context: Arc::clone(context),
            node: Arc::clone(node),
            planner: Planner::default(),
            is_memory_short: false,
            can_evict: false,
            moving: Databases::default(),
            tracking_checked_at: Instant::now(),
        };
        let thread = thread::Builder::new().name("evict".into()).spawn(move || {
            while stopped.try_recv().is_err_and(|error| error.is_empty()) {
                let pause = rounds.step();
                rounds.context.rounds.wakeup.sleep(pause);
            }
        })?;
        Ok(Self { context: Arc::clone(context), stop, thread })
    }

    /// Stops the thread, and waits for it to exit.
    pub fn stop(self) {
        drop(self.stop);
        self.context.rounds.wakeup.wake();
        if self.thread.join().is_err() {
            log::error!("the thread that evicts keys panicked");
        }
    }
}

/// The state of the thread.
struct Rounds {
    context: Arc<ServerContext>,
    node: Arc<Node>,
    planner: Planner,
    is_memory_short: bool,
    /// Whether the last round found keys to evict.
    can_evict: bool,
    /// The target databases of unfinished migrations, as of the last check.
    moving: Databases,
    tracking_checked_at: Instant,
}

impl Rounds {
    /// Does the work that is due, and returns the pause before the next step.
    fn step(&mut self) -> Duration {
        self.context.rounds.advance_use_time(&self.context.store);
        tracking::end_if_unused(&self.context, &self.node, &mut self.tracking_checked_at);
        self.context.redis.cursors.drop_idle(Instant::now());
        if self.node.is_ending() {
            return DORMANT_PAUSE;
        }
        // Skip the round while this server is behind the fence (it has missed a change of the
        // settings), because other servers then refuse its questions (R177).
        if !can_serve_by(&self.node.map()) || self.node.is_behind_fence() {
            return ROUND_PAUSE;
        }
        match self.context.delivery.applied() {
            Some(applied) if applied.settings.is_active() => {
                self.round(&applied.settings, applied.lease_end_ms)
            }
            Some(applied) => {
                self.end_rounds(&applied.settings);
                DORMANT_PAUSE
            }
            None => {
                // The settings could not be read, and nothing is evicted under settings that may be
                // stale. So writes must not wait for eviction, but full databases still refuse
                // them.
                let refused = self.node.refused_databases();
                self.node.set_admissions(Admissions { refused, ..Admissions::default() });
                ROUND_PAUSE
            }
        }
    }

    fn end_rounds(&mut self, settings: &Settings) {
        if self.context.rounds.replace_measured_settings(None).is_some() {
            self.context.store.stop_measuring();
            self.context.indexes.forget_caches();
            self.planner = Planner::default();
            self.apply(&Plan::default(), Tightness::Roomy);
        }
        self.context.redis.cache.post(settings, None, Databases::default());
    }

    /// Runs one round, whose evictions must happen before `until_ms`. Returns the pause before the
    /// next round.
    fn round(&mut self, stored: &Settings, until_ms: u64) -> Duration {
        let mut settings = stored.sparing(self.moving);
        let now_ms = wall_clock::now_ms();
        settings.pause(self.context.rounds.paused_databases(now_ms), now_ms, u64::MAX);
        let paused = settings.paused_databases(now_ms);
        let settings = &Arc::new(settings);
        let context = Arc::clone(&self.context);
        let node = Arc::clone(&self.node);
        context.store.measure(settings.counted_databases().0, record_names::summarize_head);
        let before = context.rounds.replace_measured_settings(Some(Arc::clone(settings)));
        let others = questions::ask_reports(&node);
        let map = node.map();
        let own = holdings::report(&context, &node, &map, settings);
        let disk = own.disk;
        let digests = holdings::digests(&map);
        let primaries: Vec<_> = digests.keys().copied().collect();
        self.planner.note_slots(digests);
        let rules = settings.rules(now_ms);
        let mut plan = self.planner.step(wall_clock::now_ms(), &rules, own, others, &primaries);
        let is_moving = self.moving != Databases::default();
        if (plan.needs_eviction() || is_moving) && self.finds_new_migration(&plan, stored) {
            plan.pause();
        }
        self.apply(&plan, disk);
        context.redis.cache.post(stored, Some(&plan), Databases(self.moving.0 | paused.0));

        // Evict, and then tell the other servers what is left.
        let mut is_behind = false;
        for task in &plan.tasks {
            let sample = sampling::sample(&context, &node, task);
            let victims = self.planner.choose(task, &sample, wall_clock::merge_ms());
            is_behind |= node.evict(&victims, until_ms) && task.is_behind_after(&victims);
        }
        for (database, count) in node.take_evicted_counts() {
            context.redis.database_counts().add(database, redis::Counted::Evictions, count);
        }
        context.rounds.set_coldest(self.planner.coldest().clone());
        if is_behind {
            Duration::ZERO
        } else if !plan.is_complete && before.is_none_or(|it| it.revision != settings.revision) {
            STARTING_PAUSE
        } else {
            let factor = primaries.len().div_ceil(QUICK_SERVER_COUNT_MAX).max(1);
            ROUND_PAUSE * u32::try_from(factor).unwrap_or(1)
        }
    }

    /// Looks for the checkpoints of migrations. Returns `true` if the plan may have overlooked a
    /// migration.
    fn finds_new_migration(&mut self, plan: &Plan, settings: &Settings) -> bool {
        let has_keys = |database: &u8| plan.totals.of(Databases(1 << database)).key_count > 0;
        let mut moving = Databases::default();
        for database in Databases::ALL.iter().filter(has_keys) {
            match peek(&self.context, &self.node, database, CHECKPOINT_KEY) {
                Ok(Some(checkpoint)) => moving.0 |= targets_of(&checkpoint, database, settings).0,
                Ok(None) => {}
                Err(_) => return true,
            }
        }
        let is_new = moving.0 & !self.moving.0 != 0;
        if is_new {
            let numbers: Vec<u8> = moving.iter().collect();
            log::warn!(
                "nothing is evicted until the migration from Redis is finished, in the databases {numbers:?}"
            );
        }
        self.moving = moving;
        is_new
    }

    fn apply(&mut self, plan: &Plan, disk: Tightness) {
        self.node.set_admissions(plan.admissions);
        self.context.store.hurry_for_disk(disk >= Tightness::Hurried);
        self.context.store.hurry_for_memory(plan.is_memory_short);
        if std::mem::replace(&mut self.is_memory_short, plan.is_memory_short)
            != plan.is_memory_short
        {
            self.node.note_memory_short(plan.is_memory_short);
        }
        if std::mem::replace(&mut self.can_evict, plan.can_evict) != plan.can_evict {
            self.node.note_evictable(plan.can_evict);
        }
    }
}

/// Returns the stored databases that a migration fills, given its checkpoint in `database`. If the
/// checkpoint names no databases, these are all that the migration's connections can select.
fn targets_of(checkpoint: &[u8], database: u8, settings: &Settings) -> Databases {
    let checkpoint: serde_json::Value = serde_json::from_slice(checkpoint).unwrap_or_default();
    // Check the checkpoint, not only the database: connections without an application can also
    // write into a database that an application has adopted.
    let is_of_application =
        checkpoint.get("application").is_some() || !Databases::PLAIN.has(database);
    let numbering = if is_of_application {
        settings.application_of(database).and_then(|(_, entry)| entry.numbering())
    } else {
        Some(Numbering::PLAIN)
    };
    let Some(numbering) = numbering else { return Databases::default() };
    let chosen =
        checkpoint.get("databases").and_then(|it| it.as_object()).filter(|it| !it.is_empty());
    let is_chosen = |number: u8| chosen.is_none_or(|map| map.values().any(|it| *it == number));
    Databases::of(|stored| numbering.number_of(stored).is_some_and(is_chosen))
}
