//! The values that a host gives to commands.

use std::time::Duration;

/// The cursor after the last key. Cursors fit into the numbers of all clients.
pub const CURSOR_END: u64 = 1 << 52;

/// The keys that a command wants next.
#[derive(Clone, Copy, Debug)]
pub struct KeySearch<'a> {
    /// The stored number of their database.
    pub database: u8,
    /// Where they begin.
    pub cursor: u64,
    /// About how many keys are looked at.
    pub count: usize,
    /// Keys that do not contain these bytes may be skipped.
    pub needle: &'a [u8],
}

/// Some successive keys.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct KeyPage {
    /// The keys.
    pub keys: Vec<Vec<u8>>,
    /// How many further keys were looked at, and left out.
    pub skipped_count: usize,
    /// The cursor of the next page; zero is the end.
    pub next: u64,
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

/// How many connections a port can take.
#[derive(Clone, Copy, Debug)]
pub struct ConnectionRoom {
    /// The limit of the flag, or that of the memory if it is lower.
    pub count_max: usize,
    /// How many more connections fit now.
    pub free_count: usize,
}

/// How a server was set up, as far as Redis clients can ask.
#[derive(Clone, Copy, Debug, Default)]
pub struct ServerSettings {
    /// When writes are synced, if that is known.
    pub sync: Option<bitcask::SyncPolicy>,
    /// The stored databases whose writes are answered before their syncs all the same (R137).
    pub relaxed: eviction::Databases,
    /// After what time an idle client is disconnected, if it is.
    pub idle_timeout: Option<Duration>,
    /// The id of the server's cluster, unless the server is standalone.
    pub cluster_id: Option<u128>,
}

/// The bytes that a server has exchanged with clients.
#[derive(Clone, Copy, Debug, Default)]
pub struct Traffic {
    /// Those of requests.
    pub received_len: u64,
    /// Those of replies and messages.
    pub sent_len: u64,
}

/// The processor time of all threads of a process.
#[derive(Clone, Copy, Debug)]
pub struct ProcessorTimes {
    /// In the program's own code.
    pub user: Duration,
    /// In the kernel.
    pub system: Duration,
}

/// A server's memory, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct MemoryUsage {
    /// What the process has now.
    pub len: u64,
    /// The most that the process has had.
    pub peak_len: u64,
    /// The server's limit; zero if there is none.
    pub len_max: u64,
    /// The machine's memory, if the system tells it.
    pub system_len: Option<u64>,
}

/// What an operator asks all servers about applications (R124).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Report<'a> {
    /// The data, the connections and the counts of each one.
    Stats,
    /// The slow commands of the one with this name.
    SlowCommands(&'a str),
    /// Its largest collections.
    Largest(&'a str),
}

/// A key on which a client is blocked.
#[derive(Clone, Debug)]
pub struct AwaitedKey {
    /// The key's [name](record_names).
    pub name: Vec<u8>,
    /// What the key must have.
    pub condition: Vec<u8>,
}
