//! A coordinator's runs. Each is a coroutine, so the world goes on while it reads or waits (R53).

use std::cell::Cell;
use std::collections::BTreeSet;
use std::fmt;

use cluster::execution::Budget;
use cluster::execution::batch::EndedRun;
use cluster::txn::{Answer, Event, HeadLock, Need, Read, RunHost, Supply};
use cluster::{Bytes, Reply, SlotId, Time};
use corosensei::{Coroutine, CoroutineResult, Yielder};
use node::optimistic_reads::{OfStorage, answer_unchecked};

use super::coordinators::Coordinator;
use crate::queue::{MS, Nanos};
use crate::world::World;

/// How long a long run takes at most.
const LONG_RUN_MAX: Nanos = 200 * MS;

/// What a run asks its host.
enum Asked {
    Copy(SlotId),
    Unchecked(SlotId, Read),
    ByPermit(SlotId, Read),
    BusyCopy(SlotId, Read, HeadLock),
    Wait(Need),
}

/// What it is told. The part that it has not asked for is empty.
#[derive(Debug, Default)]
pub struct Told {
    pub answer: Option<Answer>,
    pub supply: Option<Supply>,
}

/// A coordinator's last run.
#[derive(Default)]
pub struct Running {
    coroutine: Option<Coroutine<Told, Asked, EndedRun<'static, u64>>>,
    is_long: bool,
    /// The keys that it has guessed, and its numbers in the log once it has ended.
    guessed: BTreeSet<Bytes>,
    numbers: Vec<usize>,
}

/// What happens when a coordinator is woken next.
#[derive(Debug)]
pub enum Due {
    Step(Event),
    Resume(Told),
}

struct Host<'a>(&'a Yielder<Told, Asked>);

impl fmt::Debug for Running {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Running")
    }
}

impl RunHost for Host<'_> {
    fn has_copy(&mut self, slot: SlotId) -> bool {
        self.0.suspend(Asked::Copy(slot)).answer.is_some()
    }

    fn read_unchecked(&mut self, slot: SlotId, read: &Read) -> Option<Answer> {
        self.0.suspend(Asked::Unchecked(slot, read.clone())).answer
    }

    fn read_by_permit(&mut self, slot: SlotId, read: &Read) -> Option<Answer> {
        self.0.suspend(Asked::ByPermit(slot, read.clone())).answer
    }

    fn read_busy_copy(&mut self, slot: SlotId, read: &Read, head: HeadLock) -> Option<Answer> {
        self.0.suspend(Asked::BusyCopy(slot, read.clone(), head)).answer
    }

    fn wait(&mut self, need: Need) -> Option<Supply> {
        self.0.suspend(Asked::Wait(need)).supply
    }
}

/// Returns the thresholds for a request. A third have such tiny ones that a few keys or pages take
/// several waves, count as long, and are staged.
pub fn budget_of(request: usize) -> Budget {
    if !request.is_multiple_of(3) {
        return Budget::USUAL;
    }
    Budget {
        piece_count: 1 + request % 2,
        piece_len: [300, 600, 2000, 2000][request % 4],
        wave_count: [2, 4, 4, 6, 8][request % 5],
        wave_len: 1000,
        long_read_count: [2, 5, 10, 20, 50, 100, 300][request % 7],
        ..Budget::USUAL
    }
}

impl World {
    pub(super) fn begin_run(&mut self, number: usize, node: usize, now_ms: u64, is_long: bool) {
        let coordinator = self.coordinators.get_mut(&number).unwrap();
        let map = self.servers[node].machine.as_ref().unwrap().shared_map();
        // A coroutine takes only a small closure.
        let run = Box::new(coordinator.batch.begin_run(now_ms * 1000));
        // In some groups each member seems to take long.
        let member_time = if number.is_multiple_of(8) { 100 * MS } else { 0 };
        let time = Cell::new(0);
        let clock = move || Time(time.replace(time.get() + member_time));
        let coroutine =
            Coroutine::new(move |yielder, _| run.execute(map.ring(), &mut Host(yielder), &clock));
        coordinator.running = Running { coroutine: Some(coroutine), is_long, ..Running::default() };
        self.defer(number, node, Due::Resume(Told::default()), 0);
    }

    /// Lets a run go on until it asks for something, or ends.
    pub(super) fn resume_run(&mut self, number: usize, node: usize, told: Told) {
        let all = &mut self.transactions;
        let Coordinator { running, batch, .. } = self.coordinators.get_mut(&number).unwrap();
        let logged_count = || all.workload.runs.lock().unwrap().len();
        let next_number = logged_count();
        let answer = match running.coroutine.as_mut().unwrap().resume(told) {
            CoroutineResult::Yield(Asked::Copy(slot)) => {
                let host = &self.servers[node];
                let is_member = host.machine.as_ref().unwrap().map().slot(slot).is_member(host.id);
                is_member.then_some(Answer::Yes)
            }
            CoroutineResult::Yield(Asked::Unchecked(slot, read)) => {
                running.guessed.extend(read.keys.iter().cloned());
                let disk = &mut self.servers[node].disk;
                disk.set_clock(self.now / MS);
                answer_unchecked(&OfStorage(&**disk), slot, &read)
            }
            CoroutineResult::Yield(Asked::ByPermit(slot, read)) => {
                self.answer_by_permit(node, slot, &read)
            }
            CoroutineResult::Yield(Asked::BusyCopy(slot, read, head)) => {
                let host = &mut self.servers[node];
                let now = host.local(self.now);
                host.disk.set_clock(self.now / MS);
                let machine = host.machine.as_ref().unwrap();
                machine.read_busy_copy(now, slot, &read, head, &mut *host.disk)
            }
            CoroutineResult::Yield(Asked::Wait(need)) => {
                return self.defer(number, node, Due::Step(Event::Needs(need)), 0);
            }
            CoroutineResult::Return(ran) => {
                running.coroutine = None;
                let event = batch.end_run(ran);
                running.numbers = match batch.group() {
                    Some(group) => all.workload.log_group(&mut group.replies()),
                    None => (next_number..logged_count()).collect(),
                };
                let takes = all.rng.u64(..if running.is_long { LONG_RUN_MAX } else { MS / 10 });
                return self.defer(number, node, Due::Step(event), takes);
            }
        };
        let rng = &mut self.transactions.rng;
        let takes = rng.u64(..4 * MS) >> rng.u8(..12);
        self.defer(number, node, Due::Resume(Told { answer, supply: None }), takes);
    }

    /// A key that was guessed to be absent may be absent in a later version when it is validated.
    /// That is then the version which the run has read, and which the checks must place (R60).
    pub(super) fn note_validation(&mut self, number: usize, keys: &[Bytes], reply: &Reply) {
        let all = &mut self.transactions;
        let running = &mut self.coordinators.get_mut(&number).unwrap().running;
        let Some(Answer::Found(found, _)) = reply.answer() else { return };
        if running.numbers.is_empty() {
            return;
        }
        let mut runs = all.workload.runs.lock().unwrap();
        for (key, found) in keys.iter().zip(found) {
            if !running.guessed.remove(key) {
                continue;
            }
            for run in &running.numbers {
                for seen in runs[*run].reads.iter_mut().filter(|seen| seen.is_stored()) {
                    if all.workload.keys[seen.key].1 == *key && !seen.is_live {
                        seen.lsn = found.version;
                    }
                }
            }
        }
    }
}
