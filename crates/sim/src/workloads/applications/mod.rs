//! Operators add, remove, close, swap, rewind, reshape and restore applications while their clients
//! write and read (R121, R126, R156 to R160, R162, R177 to R179).
//!
//! | file | what |
//! |---|---|
//! | `mod` | what each server keeps, and its reads of the settings |
//! | `commands` | which commands operators give, and their steps |
//! | `operators` | operators, who take those steps, fail, and die |
//! | `changes` | the production changes of the settings |
//! | `confirmations` | which servers must confirm a change |
//! | `connections` | clients, which log in through the production `Logins` |
//! | `requests` | how real commands reach their primaries, encoded as forwarded requests |
//! | `transactions` | their transactions, as the steps of a coordinator |
//! | `ledger`, `checks` | who has written and owned what, and what must hold |
//!
//! The settings are stored under their real key. Only five databases are free, so each soon gets a
//! new owner, and all owners use the same keys. Every request stays in one slot, and is tried once.
//! Operators delete and copy keys by name, whereas real ones list the keys first. A reshape (a
//! change of an application's placement) only copies the keys here, and leaves the databases'
//! placements as they are.
//!
//! **Owns** each server's applications, connections and operators.
//!
//! **May call** `hosts/` with requests.

mod changes;
mod checks;
mod commands;
mod confirmations;
mod connections;
mod ledger;
mod operators;
mod requests;
mod transactions;

use std::collections::BTreeMap;

use applications::{Logins, Settings};
use cluster::fence::{Fence, Pass, SettingsRead};
use cluster::{Ask, Bytes, Reply};
use fastrand::Rng;
use record_names::SYSTEM_DATABASE;

use crate::plan::{Kind, Plan, Policy};
use crate::queue::{MS, Nanos, SECOND, What};
use crate::world::World;
use connections::Connection;
use ledger::Ledger;
use operators::Operation;
use requests::{InTransit, Pending};

/// The databases from this number on are free. The operators treat all others as having keys.
const FIRST_FREE_DATABASE: u8 = 59;

/// The keys that are used in every database. They have no hash tag, so each key has the same slot
/// in all spread databases.
const KEYS: [&str; 2] = ["app-a", "app-b"];

/// Returns whether a stored key is one of this workload's, in any database.
pub fn is_of_applications(key: &[u8]) -> bool {
    KEYS.iter().any(|name| key.ends_with(name.as_bytes()))
}

const CONNECTION_COUNT: usize = 3;
const OPERATOR_COUNT: usize = 2;

/// The longest pause between two turns of a server's connections and operators.
const TURN_PAUSE_MAX: Nanos = 30 * MS;

/// The longest pause between two reads of the settings, as in a server without a data limit.
const READ_PAUSE_MAX: Nanos = 500 * MS;

/// The applications at all servers.
#[derive(Debug)]
pub struct Applications {
    servers: Vec<Server>,
    /// The attempts that have not arrived yet.
    in_transit: BTreeMap<usize, InTransit>,
    ledger: Ledger,
    /// The last number given to an application, a restore point or a connection.
    counter: u32,
    rng: Rng,
}

/// The state of one incarnation of a server.
#[derive(Debug, Default)]
struct Server {
    boot: u32,
    /// The settings that the server last read, and the state derived from them.
    settings: Settings,
    logins: Logins,
    shared: redis::Shared,
    read: Option<Pending>,
    next_read_at: Nanos,
    /// The server starts no read before this time, even if a change is announced.
    reads_from: Nanos,
    fence: Fence,
    /// The passes with which the fence (R177) has admitted attempts from other servers, for as long
    /// as this server executes those attempts.
    passes: BTreeMap<usize, Pass>,
    /// The attempts that the server waits for, with their replies once those have arrived.
    outcomes: BTreeMap<usize, Option<Reply>>,
    connections: [Option<Connection>; CONNECTION_COUNT],
    operations: [Option<Operation>; OPERATOR_COUNT],
}

fn settings_name() -> Bytes {
    Bytes::from(&*record_names::of_key(SYSTEM_DATABASE, redis::EVICTION_KEY))
}

impl Plan {
    /// Returns the plan of a seed with applications. Every third plan has a replicated ECS, and in
    /// every second plan the last database is pinned. Writes are always synced, because otherwise a
    /// committed delete could be lost.
    ///
    /// Every fourth plan has hardly any faults except absent servers, so that many tasks finish
    /// while a server misses them (R177).
    pub fn with_applications(seed: u64) -> Self {
        let mut plan = if seed % 4 == 1 {
            let kinds = vec![(Kind::Pause, 1)];
            let fault_every = 30 * SECOND;
            Self { servers: 4, kinds, fault_every, faulty_for: 30 * SECOND, ..Self::calm(seed) }
        } else if seed.is_multiple_of(3) {
            Self::with_group(seed)
        } else {
            Self::new(seed)
        };
        if seed % 8 == 1 {
            // Keep the cluster at its oldest level. Below level 10 no fence stops a late request,
            // so the other checks must stop it.
            plan.settings.level_max = Some(cluster::Level::OLDEST);
        }
        plan.has_applications = true;
        plan.policy = Policy::Always;
        plan.clients = 1;
        if seed.is_multiple_of(2) {
            plan.settings.pinned = [record_names::STORED_DATABASE_COUNT - 1].into_iter().collect();
        }
        if seed % 8 == 6 { plan.with_busy_servers() } else { plan }
    }
}

impl Applications {
    pub fn new(plan: &Plan) -> Self {
        Self {
            servers: Vec::new(),
            in_transit: BTreeMap::new(),
            ledger: Ledger::new(),
            counter: 0,
            rng: plan.rng(102),
        }
    }

    fn next_number(&mut self) -> u32 {
        self.counter += 1;
        self.counter
    }
}

impl World {
    /// Schedules the first turn of each server.
    pub fn begin_applications(&mut self) {
        if !self.plan.has_applications {
            return;
        }
        redis::simulation::seed_scripts(self.plan.seed);
        redis::simulation::skip_turns();
        for node in 0..self.servers.len() {
            self.applications.servers.push(Server::default());
            self.queue.push(SECOND, What::Applications { node });
        }
    }

    /// Runs one turn of a server: it reads the settings, and its connections and operators each
    /// take a step.
    pub fn run_applications(&mut self, node: usize) {
        if self.healed_at > 0 {
            // Clear the fence after the faults. The server's clients have gone, so it may become a
            // member without reading the settings again.
            if let Some(machine) = &mut self.servers[node].machine {
                machine.follow_fence(&Fence::default());
            }
            return;
        }
        let pause = self.applications.rng.u64(1..TURN_PAUSE_MAX);
        self.queue.push(self.now + pause, What::Applications { node });
        let machine = self.servers[node].machine.as_ref();
        if machine.is_none_or(|machine| machine.map().level() < cluster::Level::OLDEST) {
            return;
        }
        self.read_settings(node);
        self.confirm(node);
        (0..CONNECTION_COUNT).for_each(|index| self.run_connection(node, index));
        (0..OPERATOR_COUNT).for_each(|index| self.run_operator(node, index));
    }

    /// Returns a server's state, which is reset after a restart.
    fn application_server(&mut self, node: usize) -> &mut Server {
        let boot = self.servers[node].boot;
        let server = &mut self.applications.servers[node];
        if server.boot != boot {
            *server = Server { boot, ..Server::default() };
        }
        server
    }

    /// Begins the next read of the settings when that is due, or applies its outcome.
    fn read_settings(&mut self, node: usize) {
        let now = self.now;
        let Some(read) = self.application_server(node).read else {
            let server = self.application_server(node);
            if now >= server.next_read_at.max(server.reads_from) {
                self.application_server(node).read = self.send_ask(node, settings_name(), Ask::Get);
            }
            return;
        };
        let Some(reply) = self.take_outcome(node, read) else { return };
        let pause = self.applications.rng.u64(..READ_PAUSE_MAX) >> self.applications.rng.u8(..4);
        let begun_at = self.servers[node].local(self.attempts[read.attempt].sent_at);
        let server = &mut self.applications.servers[node];
        server.read = None;
        server.next_read_at = now + pause;

        let Reply::Value(stored) = reply else { return };
        server.settings = Settings::from_stored(stored.as_ref().map(|it| &*it.0)).unwrap();
        server.fence.note_read(SettingsRead {
            begun_at,
            revision: server.settings.revision,
            fence: server.settings.fence,
            has_applications: !server.settings.applications.is_empty(),
            is_site_closed: !server.settings.site.is_open(),
        });
        self.servers[node].machine.as_mut().unwrap().follow_fence(&server.fence);
        server.shared.apply_settings(&server.settings, redis::OwnChannels::NONE);
        let outdated = server.logins.apply(&server.settings);
        for connection in server.connections.iter_mut().flatten() {
            connection.must_end |= outdated.contains(&connection.id);
        }
        for operation in server.operations.iter_mut().flatten() {
            operation.must_end |= operation.connections.iter().any(|it| outdated.contains(it));
        }
    }
}
