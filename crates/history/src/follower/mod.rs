//! The follower: a state machine that keeps a standby site's data folder at a history's newest
//! restore point (R205 to R208).
//!
//! ```text
//!   a history ──poll, list──▶ known files ──fetch──▶ checked files ──apply──▶ the store
//! ```
//!
//! A *step* applies fetched files to the store. Polls, listings, fetches of increments, fetches of
//! bases, and steps each have a *lane*, which runs one job at a time. So a base that takes hours
//! delays no increment, and a history that does not answer delays no step. A poll reads the *news*,
//! a small file that names the newest files. All of the follower's persistent state is in the
//! standby folder: the fetched files, and how far they are [`Applied`].
//!
//! | where | what it does |
//! |---|---|
//! | `files` | which files are needed, and which step is next |
//! | `route` | which restore points a store can reach, and from which base |
//! | `checked` | checks a fetched file |
//! | `records` | reads the records of a step, and what a promotion adds |
//! | `lane` | pauses between jobs |
//!
//! **Owns** the follower's knowledge of the history's files.
//!
//! **May call** `files/` and `reading/`.

mod checked;
mod files;
mod interface;
mod lane;
mod records;
mod route;

use std::time::Duration;

use crate::files::{FileName, News};
pub use checked::Checked;
use files::{Files, Wanted};
pub use interface::{
    Action, Applied, Clocks, Event, Fetched, Goal, Job, Refusal, Report, StandbyMetrics, Step,
    StepError,
};
use lane::Lane;
pub use records::{Ending, read_records};
pub use route::Progress;

/// The time between the starts of two polls. It equals the shortest time between two restore
/// points.
const POLL_EVERY: Duration = Duration::from_secs(1);

/// After this long without a new restore point, the news file may be outdated, because even an idle
/// source gets a restore point each minute.
pub const SILENCE_MAX: Duration = Duration::from_secs(90);

/// How long a promotion waits for a history that does not answer.
const LAST_POLL_TIMEOUT: Duration = Duration::from_secs(10);

/// The time between the scrubs of two data files. At this rate scrubbing reads over 100 GiB a day,
/// and delays a step by about a second.
const SCRUB_EVERY: Duration = Duration::from_secs(60);

/// The maximum number of increments in one fetch.
const FETCH_COUNT_MAX: usize = 256;

/// The state machine that follows a history.
#[derive(Debug)]
pub struct Follower {
    goal: Goal,
    now: Clocks,
    files: Files,
    metrics: StandbyMetrics,
    polls: Lane,
    listings: Lane,
    increments: Lane,
    bases: Lane,
    steps: Lane,
    /// Whether a poll has been answered.
    has_polled: bool,
    /// Whether the history's last answer named any files, so that a new store could be built from
    /// the history.
    has_files: bool,
    /// Whether files may have appeared that the news did not name. If so, the history is listed.
    may_have_missed: bool,
    /// Whether a promotion has stopped asking the history.
    is_offline: bool,
    /// When the last new restore point arrived.
    advanced_at: Duration,
    /// When the next data file of the store is scrubbed.
    scrub_at: Duration,
    /// The earliest time at which a tick triggers the next decisions. Any other event triggers them
    /// at once.
    decide_at: Duration,
    actions: Vec<Action>,
}

impl Follower {
    /// Returns the follower of a standby folder with these `fetched` files. `store` is the id of
    /// the store that the folder has followed so far.
    #[must_use]
    pub fn new(
        goal: Goal,
        store: Option<u128>,
        applied: Option<Applied>,
        fetched: Vec<Checked>,
    ) -> Self {
        let mut follower = Self {
            goal,
            now: Clocks::default(),
            files: Files::new(applied, store),
            metrics: StandbyMetrics::default(),
            polls: Lane::default(),
            listings: Lane::default(),
            increments: Lane::default(),
            bases: Lane::default(),
            steps: Lane::default(),
            has_polled: false,
            has_files: false,
            may_have_missed: false,
            is_offline: false,
            advanced_at: Duration::ZERO,
            scrub_at: Duration::ZERO,
            decide_at: Duration::ZERO,
            actions: Vec::new(),
        };
        fetched.into_iter().for_each(|checked| follower.take_file(checked));
        follower
    }

    /// Returns the folder's metrics.
    #[must_use]
    pub fn metrics(&self) -> StandbyMetrics {
        self.metrics
    }

    /// Handles an event, and returns the actions for the host to execute.
    pub fn step(&mut self, now: Clocks, event: Event) -> Vec<Action> {
        self.now = now;
        let is_due = !matches!(event, Event::Tick) || now.elapsed >= self.decide_at;
        if let Err(refusal) = self.handle(event) {
            self.actions.push(Action::End(Err(refusal)));
            return std::mem::take(&mut self.actions);
        }
        self.poll_if_due();
        if is_due {
            self.decide_at = now.elapsed + POLL_EVERY;
            self.decide();
        }
        std::mem::take(&mut self.actions)
    }

    /// Processes the outcome of a job.
    ///
    /// # Errors
    /// The job has failed, and a retry would not help.
    fn handle(&mut self, event: Event) -> Result<(), Refusal> {
        match event {
            Event::Tick => {}
            Event::Polled(outcome) => self.take_news(outcome),
            Event::Listed(outcome) => self.take_listing(outcome),
            Event::Fetched(outcomes) => self.take_fetched(outcomes)?,
            Event::Stepped { applied, error } => self.take_step(applied, error)?,
            Event::Scrubbed => self.steps.succeed(),
        }
        Ok(())
    }

    /// Returns whether the follower's goal is a promotion.
    #[must_use]
    pub fn is_finishing(&self) -> bool {
        matches!(self.goal, Goal::Finish { .. })
    }

    /// Returns the time up to which restore points may be applied now, or `None` if there is no
    /// limit.
    fn until_ms(&self) -> Option<u64> {
        match self.goal {
            Goal::Finish { at_ms, .. } => at_ms,
            Goal::Follow { delay: Duration::ZERO } => None,
            Goal::Follow { .. } if mutant!("a follower that ignores its delay") => None,
            Goal::Follow { delay } => {
                let delay_ms = u64::try_from(delay.as_millis()).unwrap_or(u64::MAX);
                Some(self.now.unix_ms.saturating_sub(delay_ms))
            }
        }
    }

    fn complain(&mut self, text: String) {
        self.actions.push(Action::Tell(Report::Trouble(text)));
    }

    /// Reports that the history cannot be reached. A promotion then stops asking the history.
    fn note_unreachable(&mut self, why: &str) {
        self.is_offline = self.is_finishing();
        self.has_files = false;
        self.complain(format!("cannot fetch the history: {why}"));
    }

    fn poll_if_due(&mut self) {
        let now = self.now.elapsed;
        if self.is_offline || (self.is_finishing() && self.has_polled) {
            return;
        }
        if self.polls.is_free(now) {
            self.polls.start(now);
            self.actions.push(Action::Start(Job::Poll));
        } else if self.is_finishing() && now >= self.polls.started_at + LAST_POLL_TIMEOUT {
            self.note_unreachable("it does not answer");
        }
    }

    fn take_news(&mut self, outcome: Result<Option<News>, String>) {
        self.has_polled = true;
        let news = match outcome {
            Ok(news) => news.unwrap_or_default(),
            Err(why) => {
                self.polls.fail(self.now.elapsed);
                return self.note_unreachable(&why);
            }
        };
        self.polls.succeed();
        self.polls.paused_until = self.polls.started_at + POLL_EVERY;
        // Set this even while a listing runs, which may have begun before the missed files
        // appeared.
        self.may_have_missed |= !self.files.take_news(&news);
        let newest = news.0.last().copied();
        self.has_files = newest.is_some_and(|it| !self.files.is_foreign(it));
        if newest.is_some_and(|it| self.files.is_foreign(it)) {
            self.complain_of_other_store();
        }
        // If the news is old, a promotion lists the history too, because a shipper stops uploading
        // news after repeated failures (R206).
        let newest_ms = news.0.iter().map(|it| it.time_ms()).max().unwrap_or(0);
        let age = Duration::from_millis(self.now.unix_ms.saturating_sub(newest_ms));
        let must_be_exact = matches!(self.goal, Goal::Finish { accepts_loss: false, .. });
        self.may_have_missed |= must_be_exact && age >= SILENCE_MAX;
    }

    fn take_listing(&mut self, outcome: Result<Vec<FileName>, String>) {
        self.listings.succeed();
        self.listings.paused_until = match self.goal {
            Goal::Follow { .. } => self.listings.rest_end(self.now.elapsed),
            Goal::Finish { .. } => Duration::MAX,
        };
        match outcome {
            Ok(listed) if listed.is_empty() => self.note_unreachable("it has no files"),
            Ok(listed) => {
                self.has_files = listed.iter().any(|it| !self.files.is_foreign(*it));
                self.files.take_listing(listed);
            }
            Err(why) => {
                self.may_have_missed = true;
                self.note_unreachable(&why);
            }
        }
    }

    fn take_fetched(&mut self, outcomes: Vec<(FileName, Fetched)>) -> Result<(), Refusal> {
        let now = self.now.elapsed;
        let is_base = outcomes.iter().any(|(name, _)| name.is_base());
        let mut lane = if is_base { self.bases } else { self.increments };
        let mut failure = None;
        for (name, outcome) in outcomes {
            match outcome {
                Fetched::Arrived(checked) => self.take_file(checked),
                // Mark the file as damaged instead of forgetting it, so that a promotion still
                // knows of the restore point that it cannot reach (R209).
                Fetched::Missing if self.is_finishing() => {
                    self.files.note_damaged(name, Duration::MAX);
                    self.complain(format!("{name} is missing"));
                }
                Fetched::Missing => self.files.note_missing(name),
                Fetched::Damaged(why) => {
                    let retry_at =
                        if self.is_finishing() { Duration::MAX } else { lane.rest_end(now) };
                    self.files.note_damaged(name, retry_at);
                    self.complain(format!("{name} {why}"));
                }
                Fetched::TooLarge(why) if is_base && self.files.applied.is_none() => {
                    return Err(Refusal::Step(StepError::TooLarge(why)));
                }
                Fetched::TooLarge(why) => failure = Some(StepError::TooLarge(why).to_string()),
                Fetched::Failed(why) => failure = Some(why),
            }
        }
        match failure {
            Some(why) => {
                lane.fail(now);
                self.note_unreachable(&why);
            }
            None => lane.succeed(),
        }
        if is_base {
            self.bases = lane;
        } else {
            self.increments = lane;
        }
        Ok(())
    }

    fn take_file(&mut self, checked: Checked) {
        if !self.files.take_file(checked) {
            self.actions.push(Action::Delete(vec![checked.link.name]));
            self.complain_of_other_store();
        }
    }

    fn complain_of_other_store(&mut self) {
        self.complain(
            "the history goes on with another store, and this folder stays with its own; follow the new store into an empty folder".to_owned(),
        );
    }

    fn take_step(
        &mut self,
        applied: Option<Applied>,
        error: Option<StepError>,
    ) -> Result<(), Refusal> {
        let is_store_lost = self.files.applied.is_some() && applied.is_none();
        self.files.applied = applied;
        self.steps.succeed();
        let Some(error) = error else {
            let reports = applied.map(|it| Report::RestorePoint(it.progress.last.time_ms()));
            self.actions.extend(reports.map(Action::Tell));
            return Ok(());
        };
        match &error {
            StepError::BadFile(fault) => {
                self.files.forget_copy(fault.file);
                self.actions.push(Action::Delete(vec![fault.file]));
            }
            StepError::TooLarge(_) if applied.is_none() => return Err(Refusal::Step(error)),
            _ if self.is_finishing() && !is_store_lost => return Err(Refusal::Step(error)),
            _ => {}
        }
        self.may_have_missed |= is_store_lost;
        if !self.is_finishing() {
            self.steps.paused_until = self.steps.rest_end(self.now.elapsed);
        }
        self.complain(error.to_string());
        Ok(())
    }

    /// Starts the jobs that are due, and ends a promotion that has no jobs left.
    fn decide(&mut self) {
        let now = self.now.elapsed;
        let obsolete = self.files.take_obsolete();
        if !obsolete.is_empty() {
            self.actions.push(Action::Delete(obsolete));
        }
        let metrics = self.files.metrics();
        if metrics.fetched_ms != self.metrics.fetched_ms {
            self.advanced_at = now;
        }
        self.metrics = metrics;

        if self.has_polled && !self.is_offline {
            let wanted = self.files.wanted(now, self.goal, self.until_ms());
            self.list_if_due(&wanted);
            self.fetch(wanted.files);
        }
        if self.steps.is_free(now)
            && let Some(step) = self.files.next_step(self.until_ms())
        {
            self.steps.start(now);
            self.actions.push(Action::Start(Job::Apply(Box::new(step))));
        }
        self.scrub_if_due();
        let lanes = [self.polls, self.listings, self.increments, self.bases];
        let is_fetching = !self.is_offline && lanes.iter().any(|lane| lane.is_busy);
        if self.is_finishing() && !is_fetching && !self.steps.is_busy {
            self.actions.push(Action::End(self.outcome()));
        }
    }

    /// Scrubs one data file between two steps (R205). A damaged store is abandoned, so scrubbing
    /// waits until a new store could be built from the history.
    fn scrub_if_due(&mut self) {
        let now = self.now.elapsed;
        let can_rebuild = self.has_files && self.files.is_in_history();
        if can_rebuild && now >= self.scrub_at && self.steps.is_free(now) && !self.is_finishing() {
            self.scrub_at = now + SCRUB_EVERY;
            self.steps.start(now);
            self.actions.push(Action::Start(Job::Scrub));
        }
    }

    /// Lists the history if the news may have missed files, or the follower makes no progress.
    /// Otherwise the history is never listed (R206).
    fn list_if_due(&mut self, wanted: &Wanted) {
        let now = self.now.elapsed;
        let is_silent = now >= self.advanced_at.max(self.listings.started_at) + SILENCE_MAX
            && wanted.files.is_empty()
            && !self.is_finishing();
        if (self.may_have_missed || wanted.is_stuck || is_silent) && self.listings.is_free(now) {
            self.may_have_missed = false;
            self.listings.start(now);
            self.actions.push(Action::Start(Job::List));
        }
    }

    fn fetch(&mut self, mut files: Vec<FileName>) {
        let now = self.now.elapsed;
        let base = files.iter().copied().find(|it| it.is_base());
        if let Some(base) = base.filter(|it| self.bases.is_free(now) && self.files.vouches_for(*it))
        {
            self.bases.start(now);
            self.actions.push(Action::Tell(Report::Base(base)));
            self.actions.push(Action::Start(Job::Fetch(vec![base])));
        }
        files.retain(|it| !it.is_base());
        files.truncate(FETCH_COUNT_MAX);
        if !files.is_empty() && self.increments.is_free(now) {
            self.increments.start(now);
            self.actions.push(Action::Start(Job::Fetch(files)));
        }
    }

    /// Returns the restore point at which a promotion ends, or why it is refused.
    fn outcome(&self) -> Result<Progress, Refusal> {
        let applied = self.files.applied.ok_or(Refusal::NoRestorePoint)?;
        match applied.begun {
            Some(begun) if !mutant!("a promotion in the middle of a step") => {
                Err(Refusal::Torn(begun.time_ms()))
            }
            _ if self.may_be_behind() => Err(Refusal::Behind(applied.progress.last.time_ms())),
            _ => Ok(applied.progress),
        }
    }

    /// Returns whether a promotion might miss restore points that the operator wants (R209).
    fn may_be_behind(&self) -> bool {
        let Goal::Finish { at_ms, accepts_loss: false } = self.goal else { return false };
        let has_answered = !self.is_offline && self.files.is_in_history();
        self.files.lacks_restore_point_until(at_ms)
            || !(has_answered || self.files.reaches_past(at_ms))
    }
}
