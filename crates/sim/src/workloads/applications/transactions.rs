//! A client's transaction over one key, as the steps that a coordinator sends: it locks and reads
//! the key, and then commits a new value. Steps name no application, so only the fence, which shuts
//! out servers with outdated settings, keeps them out of another application's databases (R177).

use cluster::txn::{Answer, Commit, Edit, Lock, Name, Read, Step};
use cluster::{Ask, Bytes, Reply};

use super::ledger::{Content, value_of};
use super::requests::{Origin, Pending};
use crate::queue::MS;
use crate::workloads::client::slot_of;
use crate::world::World;

/// The lifetime of a lock. It is long enough for a few turns of the connection, but too short to
/// delay a closing.
const LOCK_LIFETIME_MS: u64 = 300;

/// Returns the name of the transaction that requested its lock in `lock_attempt`.
fn name_of(lock_attempt: usize) -> Name {
    Name { number: lock_attempt as u64, run: 0 }
}

impl World {
    /// Asks for the lock and the value of a key, in the database that its client calls `number`.
    pub(super) fn send_lock(
        &mut self,
        node: usize,
        origin: Origin,
        number: u8,
        key: &str,
    ) -> Option<Pending> {
        let pinned = self.servers[node].machine.as_ref()?.map().placements().pinned;
        let key = Bytes::from(&*pinned.name(origin.numbering.stored(number)?, key.as_bytes()));
        let lock = Lock {
            name: name_of(self.attempts.len()),
            age: self.attempts.len() as u64,
            lifetime_ms: LOCK_LIFETIME_MS,
            is_first: true,
            read: Read { keys: vec![key.clone()], len_max: Some(1024), now_ms: self.now / MS },
        };
        self.send_ask(node, key, Ask::Step(Box::new(Step::Lock(lock))))
    }

    /// Handles the reply to `send_lock`, and commits if the lock was granted.
    pub(super) fn send_commit(
        &mut self,
        node: usize,
        owner: &str,
        origin: Origin,
        lock: Pending,
        reply: &Reply,
    ) -> Option<Pending> {
        let (Answer::Found(found, _) | Answer::Granted(found, ..)) = reply.answer()? else {
            return None;
        };
        let sent_at = self.attempts[lock.attempt].sent_at;
        self.check_read(owner, sent_at, found[0].value.as_deref().unwrap_or_default());

        let key = self.attempts[lock.attempt].key.clone();
        let number = origin.numbering.number_of(record_names::key_in(&key)?.0)?;
        let value = Some(value_of(self.attempts.len()).into_bytes().into());
        let edit = Edit { key: key.clone(), value, expires_at_ms: None };
        let commit = Commit {
            name: name_of(lock.attempt),
            request: None,
            others: Vec::new(),
            edits: vec![(slot_of(&key, self.plan.slots), edit)],
            reply: None,
        };
        let pending = self.send_ask(node, key, Ask::Step(Box::new(Step::Commit(commit))))?;
        self.note_write(pending, owner, origin, number, Content::Written(pending.attempt));
        Some(pending)
    }
}
