//! The interface between commands and the server that runs them, with one trait for each kind of
//! caller.
//!
//! | trait | for |
//! |---|---|
//! | [`Connection`] | commands that run on their connection's thread: `WATCH`, `SUBSCRIBE`, `BRPOP` |
//! | [`Servers`] | commands that ask all servers, also from inside a script: `SCAN`, `DBSIZE`, `PUBSUB` |
//! | [`Status`] | commands that describe this server: `INFO`, `CLUSTER`, `WAIT` |
//! | [`Tenancy`] | `APP`, which changes and describes applications |
//! | [`Caches`] | eviction, tracking and keyspace notifications |
//! | [`Compactions`] | `BGREWRITEAOF`, and its fields of `INFO` |
//! | [`Indexes`] | `FT.SEARCH` and `FT.INFO` |
//! | [`Ports`] | Sentinel and logins, which need to know how many connections still fit |
//!
//! The crate `execution` implements all of these traits. `facts` defines the values that they
//! return.
//!
//! **Owns** nothing.
//!
//! **May call** `base/`, `cache/`, `indexes/`, `run_state/`, `peers/`, `pubsub/`, `sentinel/` and `waiters/`
//! for their types.

mod facts;
mod indexes;

use std::any::Any;
use std::fmt;
use std::time::{Duration, Instant};

use crate::base::failure::Outcome;
use crate::base::run_time::RunTime;
use crate::cache::HotKey;
use crate::peers::exchange::Exchange;
use crate::pubsub::subscriptions::Outlet;
use crate::run_state::request::Request;
use crate::waiters::clients::Alarm;

pub use facts::{
    AwaitedKey, CURSOR_END, ConnectionRoom, Facts, KeyPage, KeySearch, MemoryUsage, ProcessorTimes,
    Report, ServerSettings, Traffic,
};

pub use indexes::{IndexQuestion, Indexes};

pub use crate::sentinel::address::HostPort;
pub use crate::sentinel::address::SentinelAddresses;

/// How long a refused request is retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retries {
    /// For as long as a failover may take.
    Usual,
    /// Only briefly: the client is blocked, and tries again by itself.
    Brief,
}

/// A callback for when a client has closed its connection, or the connection's sending half.
pub type OnEnd = Box<dyn FnOnce() + Send>;

/// One client's connection.
pub trait Connection {
    /// Returns the servers of the cluster.
    fn servers(&self) -> &dyn Servers;

    /// Waits until the connection's earlier requests have ended, and the client's backlog of unread
    /// replies is within its limit.
    fn settle(&mut self);

    /// Executes requests that have short replies, and returns the replies in the same order.
    fn execute(&mut self, requests: Vec<Request<'_>>, retries: Retries) -> Vec<Vec<u8>>;

    /// Claims `len` bytes of memory for the current command and its reply, if they are free now.
    fn try_claim(&mut self, _len: usize) -> bool {
        true
    }

    /// Releases the current command's claim, and waits for a claim of `len` bytes. Returns `false`
    /// if the client is gone.
    fn claim(&mut self, _len: usize) -> bool {
        true
    }

    /// Tells the primaries which keys the client waits for, until the returned guard is dropped
    /// (R90). When the client disconnects, any thread may call the `on_end` that was passed with
    /// the connection's first report.
    fn report_waits(&mut self, keys: Vec<AwaitedKey>, on_end: OnEnd) -> Box<dyn Any>;

    /// Returns an outlet to the client. Messages sent through the outlet follow the replies so far.
    fn outlet(&mut self) -> Box<dyn Outlet>;

    /// Sends the replies so far, and calls `wait`, whose duration is not charged to any command.
    /// Requests get their full time limit afterwards. Returns the wall-clock time in milliseconds.
    fn wait(&mut self, wait: &mut dyn FnMut()) -> u64;

    /// [Waits](Self::wait) until the alarm rings, at most for `limit`.
    fn await_alarm(&mut self, alarm: &Alarm, limit: Duration) -> u64 {
        self.wait(&mut || _ = alarm.wait(limit))
    }

    /// Returns the current time, for a `TIME` outside any request.
    fn take_time(&mut self) -> RunTime {
        RunTime::at_ms(self.wait(&mut || {}))
    }

    /// Returns the current time on the clock that measures the timeouts of blocked clients.
    fn now(&self) -> Instant {
        Instant::now()
    }

    /// Returns whether the client has closed the connection. The check costs a system call.
    fn has_client_ended(&self) -> bool;
}

/// All servers of a cluster. Any thread may query them, even in the middle of a script (R88).
pub trait Servers {
    /// Returns the state of this server.
    fn status(&self) -> &dyn Status;

    /// Returns the cluster's settings and statistics for caches.
    fn caches(&self) -> &dyn Caches;

    /// Returns what the command `APP` needs from the servers.
    fn tenancy(&self) -> &dyn Tenancy;

    /// Returns `true` if this server belongs to a cluster, and `false` if it is standalone.
    fn is_cluster(&self) -> bool;

    /// Returns the databases that are pinned now.
    fn pinned(&self) -> record_names::Pinned {
        record_names::Pinned::NONE
    }

    /// Returns the exchange through which messages reach the subscribers of all servers.
    fn exchange(&self) -> &Exchange;

    /// Returns the slot of a key. Changing several keys together is cheapest if they share a slot.
    fn slot_of(&self, key: &[u8]) -> u16;

    /// Returns the next keys of a search: about as many as it asks for, or whole slots.
    ///
    /// # Errors
    /// The server that holds these keys is unreachable.
    fn keys_from(&self, search: KeySearch<'_>) -> Outcome<KeyPage>;

    /// Returns a random key of a database, if one can be found without listing keys.
    ///
    /// # Errors
    /// The server that holds the keys is unreachable.
    fn sample_key(&self, _database: u8) -> Outcome<Option<Vec<u8>>> {
        Ok(None)
    }

    /// Returns how many keys a database has.
    ///
    /// # Errors
    /// One of the servers is unreachable.
    fn key_count(&self, database: u8) -> Outcome<usize>;

    /// Executes internal reads, whose replies go to no client, and returns the replies in the same
    /// order. The reads do not wait for any connection's earlier requests.
    fn read(&self, requests: Vec<Request<'_>>) -> Vec<Vec<u8>>;

    /// Sends a script to the other reachable servers, for the cache of `application` or of the
    /// clients without one.
    fn spread_script(&self, source: &[u8], application: Option<&str>);
}

impl fmt::Debug for dyn Servers + Send + Sync + '_ {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Servers")
    }
}

/// A server's ports for clients.
pub trait Ports: fmt::Debug + Send + Sync {
    /// Returns the capacity of the port with this number, or for `None`, of the port to which
    /// Sentinel sends clients.
    fn room(&self, port: Option<u16>) -> ConnectionRoom;
}

/// What a server knows without asking other servers.
pub trait Status {
    /// Returns the server's identity and counters.
    fn facts(&self) -> Facts;

    /// Returns the server's memory.
    fn memory(&self) -> MemoryUsage;

    /// Returns the CPU time that the server has used, if the system reports it.
    fn processor_times(&self) -> Option<ProcessorTimes>;

    /// Returns whether the disk has neither failed nor filled up.
    fn is_disk_writable(&self) -> bool;

    /// Returns the compactions of the server's files.
    fn compactions(&self) -> &dyn Compactions;

    /// Returns how the server was set up.
    fn settings(&self) -> ServerSettings;

    /// Returns the bytes that clients have sent and received.
    fn traffic(&self) -> Traffic {
        Traffic::default()
    }

    /// Returns recent counts of all servers' keys, by database.
    fn recent_key_counts(&self) -> Vec<bitcask::KeyCounts>;

    /// Returns how many other servers the cluster has, running or not.
    fn peer_count(&self) -> usize;

    /// Returns the number of slots.
    fn slot_count(&self) -> u16;

    /// Returns how many slots cannot take writes, and how many slots there are.
    fn unavailable_slots(&self) -> (usize, usize);

    /// Returns the smallest number of replicas that any slot has. This is the trait's only method
    /// that may ask the other servers. A primary that has not answered within `limit` counts as
    /// having no replicas.
    fn other_copy_count(&self, limit: Option<Duration>) -> usize;
}

/// The server operations that changes and reports of applications need.
pub trait Tenancy {
    /// Returns whether the cluster's format level allows a sibling (the copy that a rewind or a
    /// change of placement fills) to have fewer databases than its application.
    fn allows_short_siblings(&self) -> bool;

    /// Returns whether the format level allows marking a site as closed (R213).
    fn allows_closing_the_site(&self) -> bool;

    /// Returns whether the cluster fences a server that has missed a change of the applications, so
    /// that the change need not wait for it (R177).
    fn has_fences(&self) -> bool;

    /// Asks all servers once, and returns the addresses of the `needed` servers that do not confirm
    /// this revision of the settings (R117).
    fn unconfirmed(&self, revision: u64, needed: applications::Needed) -> Vec<String>;

    /// Returns whether this server, or one that shares slots with it, is out of memory or disk.
    fn knows_of_full_server(&self) -> bool;

    /// Returns a report on applications as JSON, from the servers that answer in time.
    fn report(&self, report: Report<'_>) -> Vec<u8>;
}

/// Compactions, which erase deleted data from the servers' files (R187).
pub trait Compactions {
    /// Asks each reachable server to compact its files.
    ///
    /// # Errors
    /// The cluster's format level is too low.
    fn request_all(&self) -> Outcome<()>;

    /// Returns whether a compaction of this server is requested or running.
    fn is_running(&self) -> bool;

    /// Returns whether this server's last compaction failed to erase some deleted data.
    fn has_failed(&self) -> bool;
}

/// Eviction, expiry, and the feed of changes for clients' caches and keyspace notifications.
pub trait Caches {
    /// Returns the search indexes, which are caches derived from the servers' copies of the data
    /// (R175).
    fn indexes(&self) -> &dyn Indexes;

    /// Returns whether the format level allows the search options that version 0.1.16 lacks (R48).
    fn allows_new_searches(&self) -> bool;

    /// Returns how little a key is used across all its copies; `None` if the key is missing (R94).
    fn coldness(&self, name: &[u8]) -> Option<u32>;

    /// Returns how many keys have expired in slots while this server was their primary.
    fn expired_count(&self) -> u64 {
        0
    }

    /// Returns the keys that receive most of their servers' requests.
    fn hot_keys(&self) -> Vec<HotKey>;

    /// Makes all servers read the settings now.
    fn reread_settings(&self);

    /// Tells all servers to evict nothing from these databases before `until_ms`, even if the
    /// settings change. A server that restarts forgets the pause.
    fn announce_pause(&self, _databases: eviction::Databases, _until_ms: u64) {}

    /// Waits until all copies have synced this connection's writes to relaxed databases, at most
    /// for `limit` if there is one. Returns `true` if the writes are synced and none of them was
    /// lost (R145).
    fn await_relaxed_writes(&self, _limit: Option<Duration>) -> bool {
        true
    }

    /// Enables the announcement of all key changes for client-side caches, and waits until it is in
    /// effect (R95).
    ///
    /// # Errors
    /// Not all servers confirm the change.
    fn begin_tracking(&self) -> Outcome<()>;

    /// Returns a key's version, if this server knows it without asking another.
    fn known_version(&self, name: &[u8]) -> Option<u64>;

    /// Returns whether `notify-keyspace-events` contains `letter`.
    fn has_event_letter(&self, letter: u8) -> bool;

    /// Changes `notify-keyspace-events` for all servers.
    ///
    /// # Errors
    /// The setting cannot be stored, or not all servers confirm it.
    fn set_event_letters(&self, letters: &[u8]) -> Outcome<()>;
}
