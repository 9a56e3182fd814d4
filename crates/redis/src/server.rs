//! What commands need from the server that runs them.

use std::any::Any;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::blocking::holds::AwaitedKey;
use crate::blocking::wait::{Alarm, Blocked};
use crate::cache::{Board, HotKey};
use crate::call::Outcome;
use crate::connection::clients::Clients;
use crate::connection::monitors::Monitors;
use crate::connection::stats::Stats;
use crate::execution::request::Request;
use crate::execution::run_time::RunTime;
use crate::functions::KnownCatalog;
use crate::memory_limits::ClientBudget;
use crate::peers::key_counts::{ReportedCounts, counts_of};
use crate::peers::receivers::RecentReceivers;
use crate::peers::sentinel::Sentinel;
use crate::pubsub::exchange::Exchange;
use crate::pubsub::subscriptions::{Outlet, Registry};
use crate::script::cache::ScriptCache;
use crate::tracking;

/// The cursor after the last key. Cursors fit into the numbers of all clients.
pub const CURSOR_END: u64 = 1 << 52;

/// How a server presents itself to clients.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct Appearance {
    /// Whether it calls itself a Redis Cluster.
    pub is_cluster_mode: bool,
    /// The names under which Sentinel clients find the master.
    pub sentinel_names: Vec<String>,
    /// Whether it has a port that is only a Sentinel. Its other ports then are none.
    pub has_sentinel_port: bool,
    /// Its clients get the ids above this one.
    pub client_id_base: i64,
}

impl Appearance {
    /// Returns `cluster` or `standalone`, for `INFO` and `HELLO`.
    pub(crate) fn mode(&self) -> &'static str {
        if self.is_cluster_mode { "cluster" } else { "standalone" }
    }
}

/// The state that all of a server's Redis connections share.
#[derive(Debug, Default)]
pub struct Shared {
    pub(crate) appearance: Appearance,
    pub(crate) sentinel: Sentinel,
    pub(crate) key_counts: ReportedCounts,
    pub(crate) clients: Arc<Clients>,
    pub(crate) monitors: Arc<Monitors>,
    pub(crate) scripts: ScriptCache,
    pub(crate) stats: Stats,
    pub(crate) subscriptions: Arc<Registry>,
    pub(crate) recent_receivers: RecentReceivers,
    pub(crate) blocked: Blocked,
    pub(crate) client_budget: Arc<ClientBudget>,
    /// What the last round of eviction has found.
    #[doc(hidden)]
    pub cache: Board,
    pub(crate) functions: KnownCatalog,
    pub(crate) tracking: Arc<tracking::registry::Registry>,
}

impl Shared {
    /// Returns the state of a server that has no clients yet.
    #[doc(hidden)]
    #[must_use]
    pub fn new(appearance: Appearance) -> Self {
        Self { appearance, ..Self::default() }
    }

    /// Limits what connections hold between their commands to `clients_len` bytes, and the known
    /// scripts to `scripts_len`.
    #[doc(hidden)]
    #[must_use]
    pub fn with_memory(self, clients_len: usize, scripts_len: usize) -> Self {
        let client_budget = Arc::new(ClientBudget::new(clients_len));
        let tracking = Arc::new(tracking::registry::Registry::within(clients_len));
        Self { client_budget, tracking, scripts: ScriptCache::within(scripts_len), ..self }
    }

    /// Returns the bytes that are counted for transactions, watched keys and subscriptions.
    #[doc(hidden)]
    #[must_use]
    pub fn client_held_len(&self) -> usize {
        self.client_budget.held_len()
    }

    /// Keeps a script that a client has loaded at another server, if there is space.
    pub fn load_script(&self, source: &[u8]) {
        self.scripts.add(source);
    }
}

/// Some successive keys.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct KeyPage {
    /// The keys.
    pub keys: Vec<Vec<u8>>,
    /// The cursor of the next page; zero is the end.
    pub next: u64,
}

/// A server of the cluster that takes commands.
#[derive(Clone, Copy, Debug)]
pub struct Member {
    /// Its id.
    pub id: u128,
    /// Its address for clients.
    pub address: SocketAddr,
}

/// What a server says about itself.
#[derive(Clone, Copy, Debug)]
pub struct Facts {
    /// Its id.
    pub id: u128,
    /// A number that differs for each of its runs.
    pub run_id: u64,
    /// Whether it was started as a part of a cluster.
    pub is_cluster: bool,
    /// Its port.
    pub port: u16,
    /// Seconds since its start.
    pub uptime_s: u64,
    /// Its limit of connections.
    pub connection_count_max: usize,
    /// The connections that it has refused.
    pub refused_count: u64,
    /// The requests that it has taken, in any protocol.
    pub request_count: u64,
}

/// The processor time of all threads of a process.
#[derive(Clone, Copy, Debug)]
pub struct ProcessorTimes {
    /// In the program's own code.
    pub user: Duration,
    /// In the kernel.
    pub system: Duration,
}

/// The server, as one connection sees it.
pub trait Server {
    /// Waits until the connection's earlier requests have ended.
    fn settle(&mut self);

    /// Executes requests that have short replies, and returns these in the same order.
    fn execute(&mut self, requests: Vec<Request<'_>>) -> Vec<Vec<u8>>;

    /// Does the same for a blocked client. Requests that are refused are tried again only briefly.
    #[doc(hidden)]
    fn execute_briefly(&mut self, requests: Vec<Request<'_>>) -> Vec<Vec<u8>> {
        self.execute(requests)
    }

    /// Tells the primaries what the client waits for, until the result is dropped (R90).
    #[doc(hidden)]
    fn report_waits(&mut self, _waits: Vec<AwaitedKey>) -> Box<dyn Any> {
        Box::new(())
    }

    /// Returns the slot of a key. Keys of one slot change together with the least work.
    fn slot_of(&self, key: &[u8]) -> u16;

    /// Returns about `count` keys of a database from a cursor on, or whole slots, from whichever server has them.
    ///
    /// # Errors
    /// That server cannot be asked.
    fn keys_from(&mut self, database: u8, cursor: u64, count: usize) -> Outcome<KeyPage>;

    /// Returns how many keys of a database all servers have.
    ///
    /// # Errors
    /// One of them cannot be asked.
    fn key_count(&mut self, database: u8) -> Outcome<usize>;

    /// Returns how many keys of a database this server is the primary of, and how many of these expire.
    fn own_key_counts(&self, database: u8) -> (usize, usize);

    /// Returns recent counts of all servers' keys, by database. It waits for no other server.
    #[doc(hidden)]
    fn recent_key_counts(&self) -> Vec<bitcask::KeyCounts> {
        let own = (0..names::DATABASE_COUNT).map(|database| self.own_key_counts(database));
        own.map(|(live, expiring)| counts_of(live, expiring)).collect()
    }

    /// Returns the number of slots, if all servers can clear a slot with one record.
    fn clearable_slot_count(&self) -> Option<u16>;

    /// Does the same for any database.
    #[doc(hidden)]
    fn clearable_slot_count_in(&self, database: u8) -> Option<u16> {
        if database == 0 { self.clearable_slot_count() } else { None }
    }

    /// Executes a read that has a short reply or none that a client gets, and returns that. It does
    /// not wait for the connection's earlier requests.
    #[doc(hidden)]
    fn read_apart(&mut self, request: Request<'_>) -> Vec<u8> {
        self.execute(vec![request]).pop().unwrap_or_default()
    }

    /// Returns how little the key of a name is used at all its copies, if it has a value (R94).
    #[doc(hidden)]
    fn coldness(&mut self, _name: &[u8]) -> Option<u32> {
        None
    }

    /// Returns the keys that have most of the requests of their servers.
    #[doc(hidden)]
    fn hot_keys(&mut self) -> Vec<HotKey> {
        Vec::new()
    }

    /// Has all servers read the settings of eviction now.
    #[doc(hidden)]
    fn wake_evictors(&mut self) {}

    /// Returns once all changes of keys are announced for clients' caches (R95).
    ///
    /// # Errors
    /// Not all servers confirm that.
    #[doc(hidden)]
    fn begin_tracking(&mut self) -> Outcome<()> {
        Err("ERR this server has no feed of changes".into())
    }

    /// Returns the version of the key of a name, if this server knows it without asking another.
    #[doc(hidden)]
    fn known_version(&self, _name: &[u8]) -> Option<u64> {
        None
    }

    /// Gives a script to the other servers, as far as they can be reached.
    fn spread_script(&mut self, source: &[u8]);

    /// Returns the facts about it.
    fn facts(&self) -> Facts;

    /// Returns its memory in bytes.
    fn memory_len(&self) -> u64;

    /// Returns the most memory that it has had, in bytes.
    #[doc(hidden)]
    fn peak_memory_len(&self) -> u64 {
        self.memory_len()
    }

    /// Returns the limit of its memory in bytes; zero if it has none.
    #[doc(hidden)]
    fn memory_len_max(&self) -> u64 {
        0
    }

    /// Returns the machine's memory in bytes, if the system tells it.
    #[doc(hidden)]
    fn system_memory_len(&self) -> Option<u64> {
        None
    }

    /// Returns the processor time that it has used, if the system tells it.
    #[doc(hidden)]
    fn processor_times(&self) -> Option<ProcessorTimes> {
        None
    }

    /// Returns whether its disk has neither failed nor filled up.
    #[doc(hidden)]
    fn is_disk_writable(&self) -> bool {
        true
    }

    /// Returns how many other servers its cluster has, running or not.
    #[doc(hidden)]
    fn peer_count(&self) -> usize {
        0
    }

    /// Returns the servers that take commands now.
    fn members(&self) -> Vec<Member>;

    /// Returns where Redis clients reach a member, if not at its IP address.
    #[doc(hidden)]
    fn name_of(&self, _member: &Member) -> Option<crate::HostPort> {
        None
    }

    /// Returns how many slots cannot take writes, and how many there are.
    fn unavailable_slots(&self) -> (usize, usize);

    /// Returns how many other servers have all of this server's acknowledged writes.
    fn other_copy_count(&self) -> usize;

    /// Returns whether it syncs each write before the reply.
    #[doc(hidden)]
    fn is_syncing_each_write(&self) -> bool {
        false
    }

    /// Returns whether `notify-keyspace-events` has a letter.
    #[doc(hidden)]
    fn has_event_letter(&self, _letter: u8) -> bool {
        false
    }

    /// Changes that setting for all servers.
    ///
    /// # Errors
    /// It cannot be stored, or not all servers confirm it.
    #[doc(hidden)]
    fn set_event_letters(&mut self, _letters: &[u8]) -> Outcome<()> {
        Err("ERR this server has no keyspace notifications".into())
    }

    /// Returns the way to the subscribers of all servers.
    fn exchange(&self) -> &Exchange;

    /// Returns an outlet to the client. Its messages follow the replies so far.
    fn outlet(&mut self) -> Box<dyn Outlet>;

    /// Sends the replies so far, and calls `wait`, whose time counts for no command. Requests get
    /// their full time afterwards. Returns the time of day in milliseconds.
    fn wait(&mut self, wait: &mut dyn FnMut()) -> u64;

    /// [Waits](Self::wait) until the alarm rings, at most for `limit`.
    fn await_alarm(&mut self, alarm: &Alarm, limit: Duration) -> u64 {
        self.wait(&mut || _ = alarm.wait(limit))
    }

    /// Returns the present time for a `TIME` that is no part of a request.
    fn take_time(&mut self) -> RunTime {
        RunTime::at_ms(self.wait(&mut || {}))
    }

    /// Returns the time by which blocked clients go.
    fn now(&self) -> Instant {
        Instant::now()
    }

    /// Returns whether the client has closed the connection. It costs a system call.
    fn has_client_ended(&self) -> bool;
}
