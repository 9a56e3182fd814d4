//! Delivers the production code's reports of blocked clients to the store, without delay (R90).

use std::sync::Arc;

use cluster::execution_paths::ClientWait;
use cluster::txn::Step;
use cluster::{SlotId, Time};
use redis::host::AwaitedKey;

use super::{State, World};

/// The waits of one client. They end when this value is dropped.
pub(super) struct Reported {
    world: Arc<World>,
    server: usize,
    waits: Vec<ClientWait>,
}

impl State {
    /// Lets all servers send the reports that are due.
    pub(super) fn tick_reporters(&mut self) {
        for server in 0..self.reporters.len() {
            let steps = self.reporters[server].tick(Time(self.now));
            self.take_reports(steps);
        }
    }

    fn take_reports(&mut self, steps: Vec<(SlotId, Step)>) {
        for (slot, step) in steps {
            match step {
                Step::Wait(report) => self.store.waits.add(Time(self.now), slot, report),
                Step::EndWait(report) => self.store.waits.remove(slot, report),
                _ => unreachable!("a reporter sends no other step"),
            }
        }
    }
}

impl Reported {
    pub(super) fn new(world: &Arc<World>, server: usize, keys: Vec<AwaitedKey>) -> Self {
        let wait_for = |key: AwaitedKey| ClientWait {
            slot: SlotId::FIRST,
            key: key.name.into(),
            condition: key.condition.into(),
        };
        let mut waits = keys.into_iter().map(wait_for).collect();
        let mut state = world.state();
        let steps = state.reporters[server].begin(&mut waits);
        state.take_reports(steps);
        Self { world: Arc::clone(world), server, waits }
    }
}

impl Drop for Reported {
    fn drop(&mut self) {
        let mut state = self.world.state();
        let now = Time(state.now);
        state.reporters[self.server].end(now, &self.waits);
    }
}

#[cfg(test)]
mod tests {
    use cluster::Planted;
    use fastrand::Rng;

    use super::super::clients::Client;
    use super::super::store::LISTS;
    use super::super::{BEGIN_AT, SERVER_COUNT, run_clients};
    use crate::queue::MS;

    /// Asserts that no seed fails without the defect, and that some seed fails with it.
    fn assert_caught(defect: &'static str, clients: &[Client]) {
        let failure =
            |seed| run_clients(Rng::with_seed(seed), 0, SERVER_COUNT, clients.to_vec()).err();
        assert_eq!((0..200).find_map(failure), None);
        let _planted = Planted::new(defect);
        assert!((0..200).find_map(failure).is_some());
    }

    #[test]
    fn all_blocked_clients_pop_before_a_later_delete_r90() {
        let worker: Client = |client| {
            client.host.pause(BEGIN_AT);
            let (reply, _) = client.block(&LISTS[..1], &["BRPOP", LISTS[0], "0.9"]);
            client.host.state().log.popped.extend(reply.into_iter().nth(1));
        };
        let writer: Client = |client| {
            client.host.pause(BEGIN_AT + 10 * MS);
            client.ask(&["LPUSH", LISTS[0], "a", "b", "c", "left over"]);
            client.host.state().log.pushed.extend(["a", "b", "c"].map(String::from));
            client.ask(&["DEL", LISTS[0]]);
        };
        assert_caught("a write that passes a blocked client", &[worker, worker, worker, writer]);
    }

    #[test]
    fn a_client_pops_from_the_first_of_two_lists_that_are_filled_at_any_moment_r57() {
        let worker: Client = |client| {
            client.host.pause(BEGIN_AT);
            let (reply, _) = client.block(&LISTS, &["BRPOP", LISTS[0], LISTS[1], "0.9"]);
            if reply[0] != LISTS[0] {
                client.host.state().log.fail("R57: a pop from the second list".into());
            }
            client.ask(&["DEL", LISTS[1]]);
        };
        let writer: Client = |client| {
            let delay = client.host.state().rng.u64(..4 * MS);
            client.host.pause(BEGIN_AT + delay);
            client.ask(&["MULTI"]);
            for list in LISTS {
                client.ask(&["LPUSH", list, "job"]);
            }
            client.ask(&["EXEC"]);
        };
        assert_caught("a pop from a later key without a second look", &[worker, writer]);
    }
}
