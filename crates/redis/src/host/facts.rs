//! The value types that the host traits exchange with commands.

use std::time::Duration;

/// The cursor after the last key. Cursors stay this small so that every client's number type holds
/// them exactly.
pub const CURSOR_END: u64 = 1 << 52;

/// A request for the next page of keys.
#[derive(Clone, Copy, Debug)]
pub struct KeySearch<'a> {
    /// The stored number of the database to scan.
    pub database: u8,
    /// The cursor at which the page begins.
    pub cursor: u64,
    /// Roughly how many keys to examine.
    pub count: usize,
    /// Keys that do not contain these bytes may be skipped.
    pub needle: &'a [u8],
}

/// A page of successive keys.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct KeyPage {
    /// The keys.
    pub keys: Vec<Vec<u8>>,
    /// How many other keys were examined, and skipped.
    pub skipped_count: usize,
    /// The cursor of the next page; zero is the end.
    pub next: u64,
}

/// A server's identity and basic counters.
#[derive(Clone, Copy, Debug)]
pub struct Facts {
    /// The server's id.
    pub id: u128,
    /// A number that changes each time the server starts.
    pub run_id: u64,
    /// Whether the server was started as part of a cluster.
    pub is_cluster: bool,
    /// The server's port.
    pub port: u16,
    /// Seconds since the server started.
    pub uptime_s: u64,
    /// The server's connection limit.
    pub connection_count_max: usize,
    /// The number of connections that the server has refused.
    pub refused_count: u64,
    /// The number of requests that the server has received, in any protocol.
    pub request_count: u64,
}

/// A port's capacity for connections.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionRoom {
    /// The limit that the flag sets, or the limit that memory imposes if that is lower.
    pub count_max: usize,
    /// How many more connections fit now.
    pub free_count: usize,
}

/// The parts of a server's configuration that Redis clients can query.
#[derive(Clone, Copy, Debug, Default)]
pub struct ServerSettings {
    /// When writes are synced, if that is known.
    pub sync: Option<bitcask::SyncPolicy>,
    /// The stored databases whose writes are acknowledged before they are synced, regardless of
    /// `sync` (R137).
    pub relaxed: eviction::Databases,
    /// The time after which an idle client is disconnected, if any.
    pub idle_timeout: Option<Duration>,
    /// The id of the server's cluster, unless the server is standalone.
    pub cluster_id: Option<u128>,
}

/// The bytes that a server has exchanged with clients.
#[derive(Clone, Copy, Debug, Default)]
pub struct Traffic {
    /// The bytes of requests.
    pub received_len: u64,
    /// The bytes of replies and messages.
    pub sent_len: u64,
}

/// The CPU time of all threads of a process.
#[derive(Clone, Copy, Debug)]
pub struct ProcessorTimes {
    /// Time spent in user mode.
    pub user: Duration,
    /// Time spent in the kernel.
    pub system: Duration,
}

/// A server's memory, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct MemoryUsage {
    /// The process's current memory use.
    pub len: u64,
    /// The process's peak memory use.
    pub peak_len: u64,
    /// The server's limit; zero if there is none.
    pub len_max: u64,
    /// The machine's memory, if the system reports it.
    pub system_len: Option<u64>,
}

/// A report on applications that an operator requests from all servers (R124).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Report<'a> {
    /// The data, the connections and the counts of each application.
    Stats,
    /// The slow commands of the application with this name.
    SlowCommands(&'a str),
    /// The largest collections of the application with this name.
    Largest(&'a str),
}

/// A key on which a client is blocked.
#[derive(Clone, Debug)]
pub struct AwaitedKey {
    /// The key's [name](record_names).
    pub name: Vec<u8>,
    /// The condition that the key must meet for the client to be served.
    pub condition: Vec<u8>,
}
