//! Runs a [`Follower`], the state machine that keeps a standby folder up to date: supplies its
//! clocks, and executes each of its jobs on a separate thread.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, Scope};
use std::time::{Duration, Instant};
use std::{fs, io};

use client::Interrupt;
use crossbeam_channel::{Sender, unbounded};
use history::follower::{
    Action, Checked, Clocks, Event, Follower, Goal, Job, Refusal, Report, StandbyMetrics, StepError,
};
use history::{Catalog, FileName};

use super::folder::StandbyFolder;
use super::origin::Origin;
use super::store::StandbyStore;
use crate::histories::disk_folder::DiskFolder;
use crate::histories::times::Now;

/// How often the follower gets a tick, and the loop checks for a request to stop.
const TICK_EVERY: Duration = Duration::from_millis(50);

/// What a running follower reports to its caller.
#[derive(Clone, Debug)]
pub enum Observation {
    /// An event to report to the user.
    Report(Report),
    /// The follower's metrics, and the size of its store in bytes.
    StandbyMetrics(StandbyMetrics, u64),
}

/// A follower with its folder and its history.
#[derive(Debug)]
pub struct Following {
    origin: Origin,
    /// Cancels the jobs that are still running when the follower ends. The origin's calls must use
    /// it too.
    given_up: Interrupt,
    folder: Arc<StandbyFolder>,
    /// The standby folder's store. Only a job that applies a step holds this lock for long.
    standby: Mutex<StandbyStore>,
}

impl Following {
    /// Prepares to follow `origin` into `standby`. The origin's calls must end when `given_up` is
    /// raised.
    pub fn new(standby: StandbyStore, origin: Origin, given_up: Interrupt) -> Self {
        let folder = Arc::clone(&standby.folder);
        Self { origin, given_up, folder, standby: Mutex::new(standby) }
    }

    /// Follows until the goal is reached, `interrupt` is raised, or a promotion asks for the folder.
    /// Returns the store if the goal is reached.
    ///
    /// # Errors
    /// The folder cannot be read or written at the start or the end.
    pub fn run(
        self,
        goal: Goal,
        interrupt: &Interrupt,
        mut observe: impl FnMut(Observation),
    ) -> io::Result<Result<Option<StandbyStore>, Refusal>> {
        let follower = self.open(goal, &mut observe)?;
        let outcome = thread::scope(|scope| {
            let outcome = self.serve(scope, follower, interrupt, &mut observe);
            self.given_up.raise();
            outcome
        });
        let mut standby = self.standby.into_inner().unwrap_or_else(PoisonError::into_inner);
        if let Ok(Some(Ok(()))) = outcome {
            return Ok(Ok(Some(standby)));
        }
        standby.close()?;
        Ok(outcome?.transpose().map(|_| None))
    }

    fn lock(&self) -> MutexGuard<'_, StandbyStore> {
        self.standby.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Opens the folder's store, and checks the files that an earlier process has fetched.
    fn open(&self, goal: Goal, observe: &mut impl FnMut(Observation)) -> io::Result<Follower> {
        let mut standby = self.lock();
        self.folder.tidy()?;
        if let Goal::Follow { delay } = goal {
            standby.save(|state| state.is_delayed = !delay.is_zero())?;
        }
        if let Some(applied) = standby.state.applied {
            match standby.store() {
                Ok(_) => self.folder.remove_other_stores(Some(applied.progress.base))?,
                Err(error) if standby.state.applied.is_some() => return Err(error),
                Err(damage) => observe(Observation::Report(Report::Trouble(damage.to_string()))),
            }
        }
        let files = DiskFolder::at(&self.folder.files());
        let mut fetched = Vec::new();
        for name in Catalog::read(&files)?.files.into_keys() {
            match Checked::read(&files, name) {
                Ok(checked) => fetched.push(checked),
                Err(flaw) => {
                    let text = format!("the fetched copy of {name} {flaw}");
                    observe(Observation::Report(Report::Trouble(text)));
                    self.delete(&[name]);
                }
            }
        }
        Ok(Follower::new(goal, standby.state.store, standby.state.applied, fetched))
    }

    /// Steps the follower until it ends. Returns its outcome, or `None` if it was stopped first.
    fn serve<'s>(
        &'s self,
        scope: &'s Scope<'s, '_>,
        mut follower: Follower,
        interrupt: &Interrupt,
        observe: &mut impl FnMut(Observation),
    ) -> io::Result<Option<Result<(), Refusal>>> {
        let (sender, events) = unbounded();
        let started_at = Instant::now();
        let mut store_len = self.lock().disk_len().unwrap_or(0);
        let mut event = Event::Tick;
        while !interrupt.is_raised() && !self.is_taken_over(&follower) {
            if matches!(event, Event::Stepped { .. }) {
                store_len = self.lock().disk_len().unwrap_or(store_len);
            }
            let now = Clocks { elapsed: started_at.elapsed(), unix_ms: Now::local().ms() };
            let actions = follower.step(now, event);
            observe(Observation::StandbyMetrics(follower.metrics(), store_len));
            for action in actions {
                match action {
                    Action::Start(job) => self.start(scope, job, sender.clone())?,
                    Action::Delete(names) => self.delete(&names),
                    Action::Tell(report) => observe(Observation::Report(report)),
                    Action::End(outcome) => return Ok(Some(outcome.map(drop))),
                }
            }
            event = events.recv_timeout(TICK_EVERY).unwrap_or(Event::Tick);
        }
        Ok(None)
    }

    /// Returns whether this process must give up the folder to a waiting promotion. A process that
    /// is itself promoting never gives up the folder, so a second promotion just waits.
    fn is_taken_over(&self, follower: &Follower) -> bool {
        !follower.is_finishing() && self.folder.is_asked_to_stop()
    }

    fn start<'s>(
        &'s self,
        scope: &'s Scope<'s, '_>,
        job: Job,
        done: Sender<Event>,
    ) -> io::Result<()> {
        let work = move || drop(done.send(self.execute(job)));
        thread::Builder::new().spawn_scoped(scope, work).map(drop)
    }

    fn execute(&self, job: Job) -> Event {
        match job {
            Job::Poll => Event::Polled(self.origin.news().map_err(|error| error.to_string())),
            Job::List => Event::Listed(self.origin.list().map_err(|error| error.to_string())),
            Job::Fetch(names) => Event::Fetched(self.origin.fetch(&names, &self.folder)),
            Job::Apply(step) => {
                let mut standby = self.lock();
                let files = DiskFolder::at(&self.folder.files());
                let error = standby.apply(&files, &step, &self.given_up).err();
                Event::Stepped { applied: standby.state.applied, error }
            }
            Job::Scrub => {
                let mut standby = self.lock();
                let Err(error) = standby.scrub_next_file() else { return Event::Scrubbed };
                let error = Some(StepError::Store(error.to_string()));
                Event::Stepped { applied: standby.state.applied, error }
            }
        }
    }

    /// Deletes fetched files. Any that cannot be deleted now are deleted after the next start.
    fn delete(&self, names: &[FileName]) {
        for name in names {
            drop(fs::remove_file(self.folder.files().join(name.to_string())));
        }
    }
}
