//! The released trait [`Server`], as the [traits](crate::host) that commands use.

use std::any::Any;
use std::cell::RefCell;
use std::time::{Duration, Instant};

use resp::Arg;

use crate::base::failure::Outcome;
use crate::base::run_time::RunTime;
use crate::cache::HotKey;
use crate::connection::session::Session;
use crate::entry::receive::Accepted;
use crate::execution::request::Request;
use crate::host::{
    AwaitedKey, Caches, Connection, Facts, HostPort, KeyPage, Member, MemoryUsage, ProcessorTimes,
    Retries, ServerSettings, Servers, Status,
};
use crate::peers::exchange::Exchange;
use crate::peers::key_counts::counts_of;
use crate::pubsub::subscriptions::Outlet;
use crate::waiters::clients::Alarm;

/// The server, as one connection sees it.
pub trait Server {
    /// Waits until the connection's earlier requests have ended.
    fn settle(&mut self);

    /// Executes requests that have short replies, and returns these in the same order.
    fn execute(&mut self, requests: Vec<Request<'_>>) -> Vec<Vec<u8>>;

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

    /// Returns the number of slots, if all servers can clear a slot with one record.
    fn clearable_slot_count(&self) -> Option<u16>;

    /// Gives a script to the other servers, as far as they can be reached.
    fn spread_script(&mut self, source: &[u8]);

    /// Returns the facts about it.
    fn facts(&self) -> Facts;

    /// Returns its memory in bytes.
    fn memory_len(&self) -> u64;

    /// Returns the servers that take commands now.
    fn members(&self) -> Vec<Member>;

    /// Returns how many slots cannot take writes, and how many there are.
    fn unavailable_slots(&self) -> (usize, usize);

    /// Returns how many other servers have all of this server's acknowledged writes.
    fn other_copy_count(&self) -> usize;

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

impl Session {
    /// Takes a command. Unless it becomes a request, its reply is appended to `out`.
    pub fn accept<'a>(
        &mut self,
        args: Vec<Arg<'a>>,
        server: &mut dyn Server,
        out: &mut Vec<u8>,
    ) -> Accepted<'a> {
        let exchange = server.exchange().clone();
        self.receive(args, &mut Adapter { server: RefCell::new(server), exchange }, out)
    }
}

struct Adapter<'s> {
    server: RefCell<&'s mut dyn Server>,
    exchange: Exchange,
}

impl Connection for Adapter<'_> {
    fn servers(&self) -> &dyn Servers {
        self
    }

    fn settle(&mut self) {
        self.server.get_mut().settle();
    }

    fn execute(&mut self, requests: Vec<Request<'_>>, _: Retries) -> Vec<Vec<u8>> {
        self.server.get_mut().execute(requests)
    }

    fn report_waits(&mut self, _: Vec<AwaitedKey>, _: crate::host::OnEnd) -> Box<dyn Any> {
        Box::new(())
    }

    fn outlet(&mut self) -> Box<dyn Outlet> {
        self.server.get_mut().outlet()
    }

    fn wait(&mut self, wait: &mut dyn FnMut()) -> u64 {
        self.server.get_mut().wait(wait)
    }

    fn await_alarm(&mut self, alarm: &Alarm, limit: Duration) -> u64 {
        self.server.get_mut().await_alarm(alarm, limit)
    }

    fn take_time(&mut self) -> RunTime {
        self.server.get_mut().take_time()
    }

    fn now(&self) -> Instant {
        self.server.borrow().now()
    }

    fn has_client_ended(&self) -> bool {
        self.server.borrow().has_client_ended()
    }
}

impl Servers for Adapter<'_> {
    fn status(&self) -> &dyn Status {
        self
    }

    fn caches(&self) -> &dyn Caches {
        self
    }

    fn is_cluster(&self) -> bool {
        self.facts().is_cluster
    }

    fn exchange(&self) -> &Exchange {
        &self.exchange
    }

    fn slot_of(&self, key: &[u8]) -> u16 {
        self.server.borrow().slot_of(key)
    }

    fn keys_from(&self, database: u8, cursor: u64, count: usize) -> Outcome<KeyPage> {
        self.server.borrow_mut().keys_from(database, cursor, count)
    }

    fn key_count(&self, database: u8) -> Outcome<usize> {
        self.server.borrow_mut().key_count(database)
    }

    fn clearable_slot_count(&self, database: u8) -> Option<u16> {
        if database == 0 { self.server.borrow().clearable_slot_count() } else { None }
    }

    fn read(&self, requests: Vec<Request<'_>>) -> Vec<Vec<u8>> {
        self.server.borrow_mut().execute(requests)
    }

    fn spread_script(&self, source: &[u8], _: Option<&str>) {
        self.server.borrow_mut().spread_script(source);
    }
}

impl Status for Adapter<'_> {
    fn facts(&self) -> Facts {
        self.server.borrow().facts()
    }

    fn memory(&self) -> MemoryUsage {
        MemoryUsage { len: self.server.borrow().memory_len(), ..MemoryUsage::default() }
    }

    fn processor_times(&self) -> Option<ProcessorTimes> {
        None
    }

    fn is_disk_writable(&self) -> bool {
        true
    }

    fn settings(&self) -> ServerSettings {
        ServerSettings::default()
    }

    fn recent_key_counts(&self) -> Vec<bitcask::KeyCounts> {
        let server = self.server.borrow();
        let own = (0..names::DATABASE_COUNT).map(|database| server.own_key_counts(database));
        own.map(|(live, expiring)| counts_of(live, expiring)).collect()
    }

    fn peer_count(&self) -> usize {
        0
    }

    fn members(&self) -> Vec<Member> {
        self.server.borrow().members()
    }

    fn name_of(&self, _: &Member) -> Option<HostPort> {
        None
    }

    fn unavailable_slots(&self) -> (usize, usize) {
        self.server.borrow().unavailable_slots()
    }

    fn other_copy_count(&self) -> usize {
        self.server.borrow().other_copy_count()
    }
}

/// Such a server neither evicts nor has a feed of changes.
impl Caches for Adapter<'_> {
    fn coldness(&self, _: &[u8]) -> Option<u32> {
        None
    }

    fn hot_keys(&self) -> Vec<HotKey> {
        Vec::new()
    }

    fn wake_evictors(&self) {}

    fn begin_tracking(&self) -> Outcome<()> {
        Err("ERR this server has no feed of changes".into())
    }

    fn known_version(&self, _: &[u8]) -> Option<u64> {
        None
    }

    fn has_event_letter(&self, _: u8) -> bool {
        false
    }

    fn set_event_letters(&self, _: &[u8]) -> Outcome<()> {
        Err("ERR this server has no keyspace notifications".into())
    }
}
