//! Runs a follower beside the recorder, with a model of a standby folder.

use std::collections::BTreeMap;
use std::time::Duration;

use bitcask::reserved::CLEARING;
use cluster::history::{Edit, is_left_out};
use cluster::{Bytes, Planted, SlotId};
use history::follower::{
    Action, Applied, Checked, Clocks, Ending, Event, Fetched, Follower, Goal, Job, Progress,
    Refusal, Report, Step, StepError, read_records,
};
use history::{Catalog, FileName, MemoryFolder, News};

use super::{SECOND, Table, World, busy};

const NEWEST: Goal = Goal::Follow { delay: Duration::ZERO };

/// A standby folder, and the process that follows the history of a [`World`].
struct Standby {
    rng: fastrand::Rng,
    goal: Goal,
    /// This field and the next four are the state that survives a crash.
    files: MemoryFolder,
    table: Table,
    applied: Option<Applied>,
    store: Option<u128>,
    is_corrupt: bool,
    /// This field and the next three are the state that is lost in a crash.
    follower: Follower,
    elapsed: Duration,
    jobs: Vec<Job>,
    outcome: Option<Result<Progress, Refusal>>,
    /// Whether the history answers. The next fields say whether it has a news file, and how many
    /// jobs in 100 fail.
    is_reachable: bool,
    has_news: bool,
    fault_percent: u8,
    /// Outdated news that the history returns instead of its current news.
    old_news: Option<News>,
    listing_count: usize,
    build_count: usize,
    scrub_count: usize,
    troubles: Vec<String>,
    /// The violations of rules found so far.
    violations: Vec<String>,
}

impl Standby {
    fn new(seed: u64, goal: Goal) -> Self {
        Self {
            rng: fastrand::Rng::with_seed(seed),
            goal,
            files: MemoryFolder::default(),
            table: Table::new(),
            applied: None,
            store: None,
            is_corrupt: false,
            follower: Follower::new(goal, None, None, Vec::new()),
            elapsed: Duration::ZERO,
            jobs: Vec::new(),
            outcome: None,
            is_reachable: true,
            has_news: true,
            fault_percent: 0,
            old_news: None,
            listing_count: 0,
            build_count: 0,
            scrub_count: 0,
            troubles: Vec::new(),
            violations: Vec::new(),
        }
    }

    fn restart(&mut self, goal: Goal) {
        let names = Catalog::read(&self.files).unwrap().files.into_keys();
        let fetched = names.map(|name| Checked::read(&self.files, name).unwrap()).collect();
        self.follower = Follower::new(goal, self.store, self.applied, fetched);
        self.goal = goal;
        self.elapsed = Duration::ZERO;
        self.jobs.clear();
        self.outcome = None;
    }

    /// Advances time by 50 ms, in which at most one random job ends.
    fn tick(&mut self, world: &World) {
        if self.outcome.is_some() {
            return;
        }
        self.elapsed += SECOND / 20;
        let mut event = Event::Tick;
        if !self.jobs.is_empty() && self.rng.bool() {
            let job = self.jobs.swap_remove(self.rng.usize(..self.jobs.len()));
            let is_faulty = self.rng.u8(..100) < self.fault_percent;
            if let (Job::Apply(step), true) = (&job, is_faulty) {
                self.apply_part(step);
                return self.restart(self.goal);
            }
            event = self.execute(job, is_faulty, world);
        }
        let now = Clocks { elapsed: self.elapsed, unix_ms: world.time_ms() };
        for action in self.follower.step(now, event) {
            match action {
                Action::Start(job) => self.jobs.push(job),
                Action::Delete(names) => {
                    names.iter().for_each(|name| drop(self.files.files.remove(&name.to_string())));
                }
                Action::Tell(Report::Trouble(text)) => self.troubles.push(text),
                Action::Tell(_) => {}
                Action::End(outcome) => {
                    outcome.iter().for_each(|progress| self.check(*progress, world));
                    self.outcome = Some(outcome);
                }
            }
        }
    }

    fn execute(&mut self, job: Job, is_faulty: bool, world: &World) -> Event {
        let catalog = Catalog::read(&world.folder).unwrap();
        let answer = if self.is_reachable && !is_faulty { Ok(()) } else { Err("gone".to_owned()) };
        match job {
            Job::Poll => {
                let news = self.old_news.clone().unwrap_or_else(|| catalog.news());
                Event::Polled(answer.map(|()| self.has_news.then_some(news)))
            }
            Job::List => {
                self.listing_count += 1;
                Event::Listed(answer.map(|()| catalog.files.into_keys().collect()))
            }
            Job::Fetch(names) => {
                let fetch = |name| (name, self.fetch(name, is_faulty, world));
                Event::Fetched(names.into_iter().map(fetch).collect())
            }
            Job::Apply(step) => {
                self.apply(&step, world);
                Event::Stepped { applied: self.applied, error: None }
            }
            Job::Scrub => {
                self.scrub_count += 1;
                if !std::mem::take(&mut self.is_corrupt) {
                    return Event::Scrubbed;
                }
                self.applied = None;
                Event::Stepped { applied: None, error: Some(StepError::Store("rot".to_owned())) }
            }
        }
    }

    fn fetch(&mut self, name: FileName, is_faulty: bool, world: &World) -> Fetched {
        let Some(bytes) = world.folder.files.get(&name.to_string()) else {
            return Fetched::Missing;
        };
        match if is_faulty { self.rng.u8(..4) } else { u8::MAX } {
            _ if !self.is_reachable => return Fetched::Failed("gone".to_owned()),
            0 => return Fetched::Failed("gone".to_owned()),
            1 => return Fetched::Missing,
            2 => return Fetched::Damaged("is cut off".to_owned()),
            _ => {}
        }
        self.files.files.insert(name.to_string(), bytes.clone());
        Fetched::Arrived(Checked::read(&self.files, name).unwrap())
    }

    /// Writes the records of a step for which `is_written` holds.
    fn write(&mut self, step: &Step, mut is_written: impl FnMut() -> bool) {
        self.table.retain(|(_, key), _| !is_left_out(key, step.progress.left_out));
        read_records::<StepError>(&self.files, step, |slot, records| {
            for record in records.iter().filter(|_| is_written()) {
                let place = (slot, record.key.clone());
                if self.table.get(&place).is_none_or(|old| old.lsn < record.lsn) {
                    self.table.insert(place, record.clone());
                }
            }
            Ok(())
        })
        .unwrap();
    }

    /// Simulates a crash in the middle of a step. A step that builds a new store leaves nothing.
    fn apply_part(&mut self, step: &Step) {
        if let Some(applied) = self.applied.as_mut().filter(|_| !step.is_build()) {
            applied.begun = Some(step.progress.last);
            let mut rng = self.rng.fork();
            self.write(step, || rng.bool());
        }
    }

    fn apply(&mut self, step: &Step, world: &World) {
        if step.is_build() {
            self.table.clear();
            self.build_count += 1;
        }
        self.write(step, || true);
        let progress = step.progress;
        self.applied = Some(Applied { progress, begun: None });
        if *self.store.get_or_insert(progress.store) != progress.store {
            self.violations.push("R207: another store".to_owned());
        }
        if let Goal::Follow { delay } = self.goal
            && u128::from(world.time_ms() - progress.last.time_ms()) < delay.as_millis()
        {
            self.violations.push(format!("R208: {} is applied early", progress.last));
        }
        self.check(progress, world);
    }

    /// Compares the store, as a promotion would complete it, with the source at that restore point.
    fn check(&mut self, progress: Progress, world: &World) {
        let ending = Ending::read(&self.files, progress.last, progress.left_out).unwrap();
        let cleared_at = |slot: SlotId| self.table.get(&(slot, CLEARING.into())).map(|it| it.lsn);
        let records = self.table.iter().filter(|((slot, _), it)| Some(it.lsn) > cleared_at(*slot));
        let live: BTreeMap<Bytes, Bytes> = records
            .chain(&ending.settled)
            .filter_map(|(_, it)| Some((it.key.clone(), it.value.clone()?)))
            .collect();
        let left_out = Checked::read(&self.files, progress.last).unwrap().left_out;
        let mut truth = world.truth[&progress.last.time_ms()].clone();
        truth.retain(|key, _| !is_left_out(key, left_out));
        if live != truth {
            self.violations.push(format!("R205: the store differs at {}", progress.last));
        }
    }

    fn run(&mut self, world: &mut World, seconds: u64) {
        world.run(seconds, |world| {
            busy(world);
            self.tick(world);
        });
    }

    /// Runs a promotion while the source is paused, and returns the time of the promoted restore
    /// point.
    fn finish(&mut self, world: &World, at_ms: Option<u64>) -> Result<u64, Refusal> {
        self.promote(world, Goal::Finish { at_ms, accepts_loss: true })
    }

    fn promote(&mut self, world: &World, goal: Goal) -> Result<u64, Refusal> {
        self.fault_percent = 0;
        self.restart(goal);
        (0..1000).for_each(|_| self.tick(world));
        self.outcome.clone().expect("a promotion ends").map(|it| it.last.time_ms())
    }

    fn age(&self, world: &World) -> Duration {
        let applied_ms = self.applied.map_or(0, |it| it.progress.last.time_ms());
        Duration::from_millis(world.time_ms() - applied_ms)
    }
}

fn newest_ms(world: &World) -> u64 {
    Catalog::read(&world.folder).unwrap().newest_restore_points().last().unwrap().time_ms()
}

/// Follows a history while injecting faults into the source, the history and the follower. Returns
/// the violations.
fn follow_through_faults(seed: u64) -> Vec<String> {
    let mut rng = fastrand::Rng::with_seed(seed);
    let delay = if rng.bool() { Duration::ZERO } else { 6 * SECOND };
    let goal = Goal::Follow { delay };
    let mut world = World::new();
    let mut standby = Standby::new(seed, goal);
    world.run(rng.u64(..40), busy);
    standby.fault_percent = 15;
    for _ in 0..12 {
        match rng.u8(..12) {
            0 => world.life += 1,
            1 | 2 => world.step(history::Event::LeaveOut(rng.u64(..2))),
            3 => standby.restart(goal),
            4 => standby.has_news = rng.bool(),
            // Pause the follower, so that the recorder deletes files that the follower has not
            // seen.
            5 => world.run(rng.u64(..70), busy),
            6 => {
                let names = world.names();
                let recent = names.iter().rev().nth(rng.usize(1..3));
                recent.map(|name| world.folder.files.remove(&name.to_string()));
            }
            _ => {}
        }
        world.is_exact = rng.u8(..6) > 0;
        standby.is_reachable = rng.u8(..6) > 0;
        let vote = Edit { key: b"0"[..].into(), value: Some(b"v"[..].into()), expires_at_ms: None };
        world.vote = rng.bool().then_some(vote);
        standby.run(&mut world, rng.u64(1..8));
    }

    // Everything that has been fetched can be promoted without the history.
    let fetched_ms = standby.follower.metrics().fetched_ms;
    standby.is_reachable = false;
    if standby.finish(&world, None).ok() < fetched_ms {
        standby.violations.push(format!("R205: {:?} is before {fetched_ms:?}", standby.outcome));
    }
    world.is_exact = true;
    standby.is_reachable = true;
    standby.restart(goal);
    standby.run(&mut world, 70);
    if standby.age(&world) > delay + 5 * SECOND {
        standby.violations.push(format!("it stays behind: {:?}", standby.troubles.last()));
    }
    standby.violations
}

#[test]
fn the_store_equals_the_source_at_each_restore_point_and_catches_up_after_faults_r205() {
    for seed in 0..100 {
        assert_eq!(follow_through_faults(seed), [""; 0], "seed {seed}");
    }
}

#[test]
fn each_planted_defect_of_following_is_found_by_a_seed() {
    for (name, rule) in [
        ("a follower that skips a gap", "R205"),
        ("a former cache followed without its keys", "R205"),
        ("a follower that ignores its delay", "R208"),
    ] {
        let _planted = Planted::new(name);
        let finds = |seed| follow_through_faults(seed).iter().any(|it| it.starts_with(rule));
        assert!((0..100).any(finds), "{name}");
    }
}

#[test]
fn a_follower_lists_once_builds_once_and_keeps_few_files_however_long_the_history_r206() {
    let mut world = World::new();
    world.run(30, busy);
    let mut standby = Standby::new(1, NEWEST);
    standby.run(&mut world, 10);
    for _ in 0..40 {
        standby.run(&mut world, 5);
        assert!(standby.age(&world) < 3 * SECOND && standby.files.files.len() <= 3);
        standby.restart(NEWEST);
    }
    assert!(world.base_count() > 5);
    assert_eq!((standby.listing_count, standby.build_count), (1, 1));
    assert_eq!(standby.finish(&world, None), Ok(newest_ms(&world)));
    assert_eq!((standby.listing_count, standby.violations), (1, Vec::new()));
}

#[test]
fn a_delayed_follower_fetches_at_once_so_it_can_promote_a_later_point_offline_r208() {
    let mut world = World::new();
    let mut standby = Standby::new(1, Goal::Follow { delay: 30 * SECOND });
    standby.run(&mut world, 50);
    // Restart the source, so that the wanted restore point is in a new chain, for which no store is
    // built yet.
    world.life += 1;
    standby.run(&mut world, 10);
    let wanted_ms = newest_ms(&world);
    standby.run(&mut world, 5);
    assert!((30 * SECOND..33 * SECOND).contains(&standby.age(&world)));
    assert_eq!(standby.build_count, 1);

    standby.is_reachable = false;
    assert_eq!(standby.finish(&world, Some(wanted_ms + 1)), Ok(wanted_ms));
    assert_eq!((standby.build_count, standby.violations), (2, Vec::new()));
}

#[test]
fn a_scrub_runs_each_minute_while_the_history_answers_and_damage_leads_to_a_new_store_r205() {
    let mut world = World::new();
    let mut standby = Standby::new(1, NEWEST);
    standby.run(&mut world, 100);
    assert_eq!((standby.scrub_count, standby.build_count), (2, 1));

    standby.is_corrupt = true;
    standby.is_reachable = false;
    standby.run(&mut world, 70);
    assert!(standby.scrub_count == 2 && standby.applied.is_some());

    standby.is_reachable = true;
    standby.run(&mut world, 50);
    assert!(!standby.is_corrupt && standby.build_count > 1 && standby.age(&world) < 3 * SECOND);
    assert_eq!(standby.violations, [""; 0]);
}

#[test]
fn a_follower_stays_with_its_store_and_fetches_no_base_of_another_r207() {
    let follow = || {
        let mut world = World::new();
        let mut standby = Standby::new(1, NEWEST);
        standby.run(&mut world, 10);
        world.store = 8;
        world.config.store = Some(8);
        world.restart();
        standby.run(&mut world, 10);
        standby.restart(NEWEST);
        standby.run(&mut world, 5);
        assert_eq!(world.chain_count(), 2);
        standby
    };
    let standby = follow();
    assert!(standby.troubles.last().unwrap().contains("another store"));
    assert_eq!((standby.files.files.len(), standby.violations), (1, Vec::new()));

    let _planted = Planted::new("a follower that turns to another store");
    assert!(follow().violations.iter().any(|it| it.starts_with("R207")));
}

#[test]
fn a_promotion_completes_an_interrupted_step_or_is_refused_r205() {
    let promote = |loses_file: bool| {
        let mut world = World::new();
        let mut standby = Standby::new(1, NEWEST);
        standby.run(&mut world, 10);
        let step = loop {
            match standby.jobs.iter().find(|job| matches!(job, Job::Apply(_))) {
                Some(Job::Apply(step)) => break step.clone(),
                _ => world.run_tick(|world| {
                    busy(world);
                    standby.tick(world);
                }),
            }
        };
        standby.apply_part(&step);
        standby.is_reachable = false;
        if loses_file {
            standby.files.files.remove(&step.progress.last.to_string());
        }
        (standby.finish(&world, None), step.progress.last.time_ms())
    };
    let (outcome, begun_ms) = promote(false);
    assert_eq!(outcome, Ok(begun_ms));
    assert_eq!(promote(true).0, Err(Refusal::Torn(begun_ms)));

    let _planted = Planted::new("a promotion in the middle of a step");
    assert!(promote(true).0.is_ok());
}

#[test]
fn a_promotion_that_may_miss_a_restore_point_is_refused_unless_loss_is_accepted_r209() {
    let until = |at_ms| Goal::Finish { at_ms, accepts_loss: false };
    let mut world = World::new();
    let mut standby = Standby::new(1, Goal::Follow { delay: 5 * SECOND });
    standby.run(&mut world, 15);
    let fetched_ms = standby.follower.metrics().fetched_ms.unwrap();
    world.run(2, busy);

    standby.is_reachable = false;
    assert!(standby.promote(&world, until(Some(fetched_ms - 1))).is_ok());
    assert_eq!(standby.promote(&world, until(None)), Err(Refusal::Behind(fetched_ms)));
    assert_eq!(standby.finish(&world, None), Ok(fetched_ms));

    standby.is_reachable = true;
    assert_eq!(standby.promote(&world, until(None)), Ok(newest_ms(&world)));
}

#[test]
fn a_promotion_is_refused_if_the_newest_announced_file_is_missing_r209() {
    let mut world = World::new();
    let mut standby = Standby::new(1, NEWEST);
    standby.run(&mut world, 10);
    world.run(2, busy);
    let catalog = Catalog::read(&world.folder).unwrap();
    standby.old_news = Some(catalog.news());
    let last = catalog.newest_restore_points().last().unwrap().increment;
    world.folder.files.remove(&last.to_string());

    let goal = Goal::Finish { at_ms: None, accepts_loss: false };
    assert_eq!(standby.promote(&world, goal), Err(Refusal::Behind(newest_ms(&world))));
    assert_eq!(standby.finish(&world, None), Ok(newest_ms(&world)));
}

#[test]
fn a_promotion_lists_the_history_if_its_news_file_is_old_r206() {
    let mut world = World::new();
    let mut standby = Standby::new(1, NEWEST);
    standby.run(&mut world, 10);
    standby.old_news = Some(Catalog::read(&world.folder).unwrap().news());
    world.run(91, busy);
    let goal = Goal::Finish { at_ms: None, accepts_loss: false };
    assert_eq!(standby.promote(&world, goal), Ok(newest_ms(&world)));
}

#[test]
fn a_damaged_store_is_kept_unscrubbed_if_its_history_has_become_empty_r205() {
    let mut world = World::new();
    let mut standby = Standby::new(1, NEWEST);
    standby.run(&mut world, 10);
    standby.is_corrupt = true;
    world.folder.files.clear();
    (0..3000).for_each(|_| standby.tick(&world));
    assert!(standby.scrub_count == 1 && standby.applied.is_some());
}

#[test]
fn a_promotion_waits_ten_seconds_for_a_history_that_does_not_answer_r209() {
    let mut world = World::new();
    let mut standby = Standby::new(1, NEWEST);
    standby.run(&mut world, 10);
    standby.finish(&world, None).unwrap();
    standby.restart(Goal::Finish { at_ms: None, accepts_loss: true });
    let mut has_ended_at = |seconds| {
        let now = Clocks { elapsed: seconds * SECOND, unix_ms: 0 };
        standby.follower.step(now, Event::Tick).iter().any(|it| matches!(it, Action::End(Ok(_))))
    };
    assert_eq!([0, 9, 10].map(&mut has_ended_at), [false, false, true]);
}
