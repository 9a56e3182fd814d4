//! A workload that changes a database's placement (R106). An operator pins the database and spreads
//! it again at random times, while clients called *visitors* use it.
//!
//! The visitors put, read and delete a few keys, so the database is often empty and often about to
//! get a key. Some visitors have an old map, and use names of the wrong placement. These rules must
//! hold:
//!
//! * No value is committed under a name of the wrong placement for its database.
//! * The placement changes only while the database has no committed or acknowledged value.
//! * A read under a name of the wrong placement is refused, if it was sent after the change.
//! * No database stays closed after the faults.

use std::sync::Arc;

use cluster::coordinator::{Command, Entry};
use cluster::{Ask, Bytes, Compute, NewState, Record, Records, Reply, SlotId, Update};
use record_names::{Pinned, Placement, database_and_placement};

use crate::check::early_replies::Promises;
use crate::hosts::asks::Owner;
use crate::plan::{Plan, Policy, Under};
use crate::queue::{MS, Nanos, What};
use crate::workloads::client::slot_of;
use crate::world::World;

const KEY_COUNT: u8 = 4;

/// The offsets that are added to the numbers of the databases. Each is used for `SEEDS_PER_OFFSET`
/// seeds in a row. They are chosen to reach the last shared database, both halves of a bit mask of
/// databases, and the mask's last bit (R120).
const DATABASE_OFFSETS: [u8; 4] = [0, 14, 30, 60];
const SEEDS_PER_OFFSET: u64 = 128;

/// The longest pause between two visits.
const PAUSE_MAX: Nanos = 60 * MS;

/// An update that stores a value under its key, as a short write does.
#[derive(Debug)]
struct Store;

impl Compute for Store {
    fn byte_len(&self) -> usize {
        0
    }

    fn run(&self, slot: SlotId, key: &[u8], records: &mut dyn Records) -> Vec<u8> {
        records.write(
            slot,
            key,
            NewState::Value { value: b"updated".to_vec(), expires_at_ms: None },
        );
        Vec::new()
    }
}

fn other(placement: Placement) -> Placement {
    if placement == Placement::Pinned { Placement::Spread } else { Placement::Pinned }
}

impl Plan {
    /// Returns the database that the workloads of transactions use beside database 0.
    pub fn shared_database(&self) -> u8 {
        self.database_offset + 1
    }

    /// Returns the database whose placement changes. No other workload uses it.
    fn changing_database(&self) -> u8 {
        self.database_offset + 2
    }

    /// Returns the database that is scanned. No other workload uses it.
    pub(super) fn scanned_database(&self) -> u8 {
        self.database_offset + 3
    }

    /// Returns the placement that a name implies, if it names a key of the changing database.
    fn placement_of(&self, name: &[u8]) -> Option<Placement> {
        let (database, placement) = database_and_placement(name)?;
        (database == self.changing_database()).then_some(placement)
    }

    /// Returns the plan of a seed in which a database changes its placement. Every third plan has a
    /// replicated ECS, and every second plan has transactions whose votes are split into parts.
    /// Writes are always synced, because otherwise a committed key could be lost and so not be
    /// counted.
    pub fn with_placements(seed: u64) -> Self {
        let plan = if seed.is_multiple_of(3) { Self::with_group(seed) } else { Self::new(seed) };
        // Make each slot with a few keys count as large, so that a copy of it sends chunks ahead
        // (R109).
        let config = cluster::Config { large_slot_len: 100, ..plan.config };
        let has_transactions = seed.is_multiple_of(2);
        Self {
            has_placement_changes: true,
            has_transactions,
            has_lists: seed.is_multiple_of(4),
            policy: Policy::Always,
            config,
            ..plan
        }
    }

    /// Returns a plan in which a database changes its placement, and two more databases are pinned
    /// from the start. One of the two holds half of the keys of the other workloads (transactions,
    /// lists, crowds or caches), and the other is scanned. In three seeds of four, some or all of
    /// these databases lie above 15. In one seed of four, their primaries follow a busy server.
    pub fn with_pinned(seed: u64) -> Self {
        let mut plan = match seed % 8 {
            2 => Self::with_crowds(seed),
            6 => Self::with_caches(seed),
            _ => Self::with_placements(seed),
        };
        plan.has_placement_changes = true;
        plan.policy = Policy::Always;
        plan.database_offset = DATABASE_OFFSETS[(seed / SEEDS_PER_OFFSET % 4) as usize];
        plan.settings.pinned =
            [plan.shared_database(), plan.scanned_database()].into_iter().collect();
        plan.config.lasting_request_count = 1;
        // Sometimes use the real engine, because only it divides a slot into parts, which may be
        // tiny.
        if seed % 16 == 1 {
            plan.storage = Under::Engine;
        }
        if matches!(seed % 8, 3 | 5) { plan.with_busy_servers() } else { plan }
    }
}

impl World {
    /// Lets the operator or a visitor act once.
    pub fn visit_database(&mut self) {
        if self.healed_at > 0 {
            return;
        }
        self.queue.push(self.now + self.net_rng.u64(0..PAUSE_MAX), What::Visit);
        self.continue_pinned_scan();
        let placement = self.present_placement();
        match self.net_rng.u8(0..10) {
            0 | 1 => {
                self.command(Command::SetPlacement(
                    self.plan.changing_database(),
                    other(placement),
                ));
                // This write races with the map that closes the database.
                if self.net_rng.bool() {
                    self.put_key(placement);
                }
            }
            2 => self.put_key(other(placement)),
            3 => {
                let name = self.draw_name(other(placement));
                self.send_visit(name, Ask::Get);
            }
            _ => {
                for name in self.committed_keys() {
                    self.send_visit(name, Ask::Delete { request: None });
                }
            }
        }
    }

    fn present_placement(&self) -> Placement {
        self.ecs.map.placements().pinned.placement_of(self.plan.changing_database())
    }

    fn draw_name(&mut self, placement: Placement) -> Bytes {
        let key = [b'a' + self.net_rng.u8(..KEY_COUNT)];
        let database = self.plan.changing_database();
        Bytes::from(&*Pinned::NONE.with(database, placement).name(database, &key))
    }

    fn put_key(&mut self, placement: Placement) {
        // Avoid the update if the plan checks events. The update announces no events, so it would
        // leave a gap in them (R70).
        let ask = if self.net_rng.bool() && !self.plan.has_events {
            Ask::Update { update: Update(Arc::new(Store)), request: None }
        } else {
            let value = Bytes::from(*b"put");
            Ask::Put { value, expires_at_ms: None, condition: None, request: None }
        };
        let name = self.draw_name(placement);
        self.send_visit(name, ask);
    }

    /// Sends an operation to its slot's primary. A read may go to any member.
    pub(super) fn send_visit(&mut self, name: Bytes, ask: Ask) {
        let slot = slot_of(&name, self.plan.slots);
        let count = if ask == Ask::Get { usize::MAX } else { 1 };
        let members: Vec<_> = self.ecs.map.slot(slot).members().take(count).collect();
        let chosen = self.net_rng.choice(members);
        if let Some(node) = self.servers.iter().position(|host| Some(host.id) == chosen) {
            self.ask(Owner::Visitor, 0, node, slot, name, ask);
        }
    }

    /// Returns the names in the database that have a committed value.
    fn committed_keys(&self) -> Vec<Bytes> {
        let names = self.truth.iter().flat_map(|truth| {
            truth.keys().filter(|name| {
                self.plan.placement_of(name).is_some() && truth.value(name).is_some()
            })
        });
        names.cloned().collect()
    }

    /// Checks the reply to a visitor.
    pub fn check_visit(&mut self, attempt: usize, reply: &Reply) {
        let attempt = &self.attempts[attempt];
        if matches!(reply, Reply::Value(_))
            && attempt.sent_at > self.placement_changed_at
            && self.plan.placement_of(&attempt.key) != Some(self.present_placement())
        {
            self.fail(format!("R106: s{} answers a read of the other form", attempt.node + 1));
        }
    }

    /// Checks a record that a primary commits.
    pub fn check_placement_of_commit(&mut self, record: &Record) {
        let placement = self.plan.placement_of(&record.key).filter(|_| record.value.is_some());
        if placement.is_some_and(|placement| placement != self.present_placement()) {
            self.fail(format!("R106: a value of the other form is committed at {}", record.lsn));
        }
    }

    /// Checks a decision of the ECS, before it is applied to the map.
    pub fn check_placement_change(&mut self, entry: &Entry) {
        let Some((_, placements)) = entry.delta.placements else { return };
        if placements.pinned.placement_of(self.plan.changing_database()) == self.present_placement()
        {
            return;
        }
        self.placement_changed_at = self.now;
        self.tally.placement_changes += 1;
        let is_key = |it: &Record| it.value.is_some() && self.plan.placement_of(&it.key).is_some();
        let has_promised_key = self.promises.iter().flat_map(Promises::records).any(is_key);
        if has_promised_key || !self.committed_keys().is_empty() {
            self.fail("R106: a database with keys changes its form".to_owned());
        }
    }

    /// Returns an error message while a database is closed.
    pub fn closed_database(&self) -> Option<String> {
        self.ecs
            .map
            .placements()
            .closed
            .map(|database| format!("R106: database {database} stays closed"))
    }
}
