//! Runs requests that do not write at a replica, by the shipped way of a read (R87).

use cluster::execution::Budget;
use cluster::execution::read::{Reader, Unanswered};
use cluster::router::{Outcome, TryId};
use cluster::{Refusal, Reply};
use node::optimistic_reads::OfStorage;
use node::read_runs::PublishedCopies;

use super::Happening;
use crate::queue::{MS, What};
use crate::world::World;

/// A read whose router has not been told yet.
#[derive(Debug)]
pub struct EndedRead {
    client: u64,
    tried: TryId,
    reply: Reply,
}

impl World {
    /// Runs the request that the connection at `index` has sent as `id`.
    pub(super) fn read_at_replica(&mut self, index: usize, id: usize, tried: TryId) {
        let all = &self.transactions;
        let connection = all.connections[index].as_ref().unwrap();
        let node = connection.node;
        let client = connection.router.ids().0;
        let program = all.program(all.sent[id].request, self.now, false);
        let (slot, key) = &program.workload.keys[program.request.1.keys[0]];
        self.step(node, cluster::Event::PermitWanted(*slot));
        let host = &mut self.servers[node];
        let Some(machine) = &host.machine else { return };
        host.disk.set_clock(self.now / MS);
        let now = host.local(self.now);
        let copies = &mut PublishedCopies {
            records: &OfStorage(&*host.disk),
            now: &|| now,
            is_durable: &|_| true,
            buf: &mut Vec::new(),
        };
        let permits = &machine.permits();
        let reader =
            Reader { copies, permits, ring: machine.map().ring(), allowance: Budget::USUAL.read };
        let reply = match reader.run(*slot, key, &program) {
            Ok(reply) => Reply::Updated { reply: reply.into(), has_written: false },
            Err(Unanswered::Left(_)) => Reply::Refused(Refusal::NeedsLocks),
            Err(Unanswered::NotNow) => Reply::Refused(Refusal::Stopped),
        };
        let number = self.transactions.next_number();
        self.transactions.reads.insert(number, EndedRead { client, tried, reply });
        self.queue.push(self.now, What::Transactions(node, Happening::Read(number)));
    }

    pub(super) fn end_read(&mut self, number: usize) {
        let EndedRead { client, tried, reply } = self.transactions.reads.remove(&number).unwrap();
        self.end_try(client, tried, Outcome::Replied(reply));
    }
}
