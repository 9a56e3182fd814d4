//! One process of the standalone server. It starts the server as `kvserver` does, and serves as its
//! [`Environment`].

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use bitcask::{Clock, Recovery, Store, SyncPolicy};
use cluster::{
    COLLECTION_MUTANTS, GROUP_COMMIT_MUTANTS, MUTANTS, Planted, Records, STANDALONE_MUTANTS,
    TRANSACTION_MUTANTS, Time,
};
use fastrand::Rng;
use node::simulation::{self, Delay, Environment, RunOf, RunOn, Signal};
use node::{Node, ScrubSettings, Start, Threads, wall_clock};

use super::{World, clients};
use crate::hosts::engine;
use crate::plan::Policy;
use crate::queue::{MS, Nanos, SECOND};
use crate::words;

/// The data folder on the simulated disk.
pub(super) const FOLDER: &str = "/store";

/// The size of the disk's reserve, which is enough for a few dozen records.
pub(super) const RESERVE_LEN: u64 = 2_000;

#[derive(Clone)]
pub(super) struct Process {
    pub world: Arc<World>,
    /// The planted defect that is active in all threads of the process.
    defect: Option<&'static str>,
}

/// A running server.
pub(super) struct Started {
    store: Store,
    pub node: Arc<Node>,
    rng: Rng,
    _threads: Threads,
}

impl Process {
    /// Runs a process until `main` returns, or a thread finds a violation.
    pub fn run(
        world: &Arc<World>,
        main: impl FnOnce(&Self) -> Result<(), String> + Send + 'static,
    ) -> Result<(), String> {
        let lists = [
            STANDALONE_MUTANTS,
            MUTANTS,
            TRANSACTION_MUTANTS,
            COLLECTION_MUTANTS,
            GROUP_COMMIT_MUTANTS,
        ];
        let mut names = lists.into_iter().flatten().map(|(name, _)| *name);
        let defect = names.find(|name| cluster::is_planted(name));
        let process = Self { world: Arc::clone(world), defect };
        world.scheduler.spend(100 * MS);
        process.clone().spawn(Box::new(move || process.world.scheduler.end(main(&process))));
        world.scheduler.run()
    }

    /// Opens the store, and checks what the last process has left in it.
    pub fn open_store(&self) -> Result<(Store, Recovery), String> {
        let world = &self.world;
        let is_synced = world.plan.policy == Policy::Always;
        let config = bitcask::Config {
            sync: if is_synced { SyncPolicy::Always } else { SyncPolicy::Never },
            reserve_len: RESERVE_LEN,
            clock: Clock::of_program(wall_clock::now_ms, wall_clock::merge_ms),
            ..engine::config(&mut world.rng())
        };
        let opened = Store::open_on(Arc::new(world.disk.folder(FOLDER)), config);
        let (store, recovery) = opened.map_err(|error| format!("the store: {error}"))?;
        if !recovery.damage.is_empty() {
            return Err(format!("a crash damaged {:?}", recovery.damage));
        }
        let lost_count = world.state().ledger.recover(&store, wall_clock::now_ms())?;
        world.tell(|| format!("the server starts, and has lost {lost_count} batches"));
        Ok((store, recovery))
    }

    /// Starts the server.
    pub fn start(&self) -> Result<Started, String> {
        let (store, recovery) = self.open_store()?;
        let mut rng = self.world.rng();
        let start = Start {
            dir: FOLDER.into(),
            store: store.clone(),
            config: cluster::Config::default(),
            long_run_max: Duration::from_secs(5),
            scrub: ScrubSettings { interval: None, rate: 1 },
            address: "standalone:1".to_owned(),
            ecs_address: None,
            secret: None,
            tls: None,
            zone: None,
            names: cluster::Names::default(),
            is_standby: false,
            connections: Arc::default(),
            run_id: rng.u64(1..),
        };
        let (ends, _) = crossbeam_channel::unbounded();
        let (node, threads) = start.run(None, &recovery, ends).map_err(|it| it.to_string())?;
        node.begin_standalone();
        let open_count = node.transaction_counts().open_count;
        if open_count > 0 {
            return Err(format!("R69: the server begins to serve with {open_count} open votes"));
        }
        Ok(Started { store, node, rng, _threads: threads })
    }

    /// Serves clients until the process crashes.
    pub fn serve(&self) -> Result<(), String> {
        let Started { store, node, mut rng, _threads } = self.start()?;
        // Sometimes stay idle first, so that background work happens: the sweeper's first round
        // comes after two seconds, and tombstones may be dropped after fifteen.
        let idle_for = match rng.u8(..64) {
            0 => 20 * SECOND,
            1..24 if self.world.plan.has_lists => 1_950 * MS,
            _ => 0,
        };
        self.world.scheduler.pause(idle_for);
        let clients = clients::start(self, &node);
        let world = Arc::clone(&self.world);
        let maintained = store.clone();
        self.spawn(Box::new(move || maintain(&world, &maintained)));
        self.world.cause_fault();
        if rng.u8(..4) == 0 {
            clients.finish(&self.world)?;
        }
        self.world.crash(&store);
        Ok(())
    }
}

/// Does the work of the engine's background threads, and of the thread that watches the free space.
fn maintain(world: &World, store: &Store) {
    let mut rng = world.rng();
    loop {
        world.scheduler.pause(rng.u64(..60 * MS));
        let done = match rng.u8(..8) {
            0 => store.merge().map(drop),
            1 => store.maintain(),
            _ => store.free_len().map(drop),
        };
        assert!(done.is_ok() || world.state().faults.has_begun, "on a healthy disk: {done:?}");
    }
}

impl Environment for Process {
    fn now(&self) -> Time {
        Time(self.world.scheduler.now())
    }

    fn time_of_day(&self) -> Duration {
        Duration::from_nanos(self.world.scheduler.now())
    }

    fn unused_us(&self) -> &AtomicU64 {
        &self.world.unused_us
    }

    fn watch_run(&self, request: RunOf, records: &mut dyn Records, run: RunOn<'_>) -> Vec<u8> {
        self.world.workload.watch(request, records, run).1
    }

    fn spawn(&self, work: Box<dyn FnOnce() + Send>) {
        let process = self.clone();
        let seed = self.world.rng().u64(..);
        self.world.scheduler.spawn(move || {
            // Seed the thread's generator, because the ids of stores, clients and pages come from
            // it.
            fastrand::seed(seed);
            let _planted = process.defect.map(Planted::new);
            let _entered = simulation::enter(Rc::new(process));
            redis::simulation::skip_turns();
            work();
        });
    }

    fn wait(&self, signal: Option<Signal>, limit: Duration) {
        self.world.scheduler.wait(signal, Nanos::try_from(limit.as_nanos()).unwrap_or(Nanos::MAX));
    }

    fn signal(&self, signal: Signal) {
        let mut rng = self.world.rng();
        self.world.scheduler.signal(signal, || rng.u64(..MS / 5));
    }

    fn delay(&self, delay: Delay) {
        let scheduler = &self.world.scheduler;
        let mut rng = self.world.rng();
        match delay {
            Delay::Preemption if rng.u8(..6) == 0 => {
                scheduler.pause(rng.u64(..4 * MS) >> rng.u8(..6))
            }
            Delay::RunUnderLock if rng.u8(..32) == 0 => scheduler.spend(rng.u64(..10 * MS)),
            Delay::Preemption | Delay::RunUnderLock => {}
            Delay::LongRun => scheduler.pause(rng.u64(..30 * MS)),
            Delay::BeforeSync => self.world.begin_sync(),
            Delay::AfterSync => scheduler.pause(rng.u64(..MS)),
        }
    }

    fn is_lock_contended(&self) -> bool {
        self.world.rng().u8(..4) == 0
    }

    fn note_staged(&self, batch: &[bitcask::Write<'_>]) {
        let batch = super::ledger::copy(batch);
        for (slot, record) in &batch {
            self.world.tell(|| format!("slot {} gets {}", slot.index(), words::record(record)));
        }
        self.world.state().ledger.stage(batch);
    }

    fn note_batch_run(&self, group: Option<Vec<&[u8]>>) {
        if let Some(count @ 2..) = group.map(|replies| self.world.workload.log_group(replies)) {
            self.world.state().report.members += count as u64;
        }
    }

    fn note_append(&self, error: Option<&bitcask::Error>) {
        if let Some(error) = error {
            self.world.tell(|| format!("the append fails: {error}"));
        }
        self.world.state().ledger.end_append(error);
    }
}
