//! Finds the server for each request when the target is a cluster.
//!
//! | target | source | slot of a key | writes | reads |
//! |---|---|---|---|---|
//! | Ringcask | `keyrange_read` | first 12 bits of its MD5 | the primary | the primary, or each member in turn (`--spread-reads`) |
//! | Redis Cluster | `CLUSTER SLOTS` | CRC-16 (XMODEM) modulo 16,384 | the primary | the primary |
//!
//! As in a cluster client, every connection of a run consists of one socket to each server. A batch
//! is split among the sockets. All parts are sent before the first reply is awaited, and the batch
//! is complete when all replies have arrived. So all servers work in parallel, and each has as many
//! batches in flight as there are connections.
//!
//! The map is read once before each run. If it changes during a run, redirected requests count as refused. Use
//! `kvbench outage` for clusters that change.

use std::io::{BufRead as _, BufReader, Read, Write as _};
use std::net::SocketAddr;
use std::time::Duration;

use crc::{CRC_16_XMODEM, Crc};
use hashring::{SLOT_COUNT, SlotId};
use resp::{Reply, read_reply};
use tls::Socket;

use crate::dial::dial;
use crate::error::{Error, Result};
use crate::stats::shortened;
use crate::target::{Protocol, Target};

/// Timeout for fetching the map.
const LEARN_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum length in bytes of the reply that holds the map.
const ANSWER_LEN_MAX: u64 = 64 << 20;

/// Slots of a Redis Cluster.
const REDIS_SLOT_COUNT: u16 = 16_384;

/// Maximum number of servers. Each connection has a socket to every server.
pub(crate) const SERVERS_MAX: usize = 1_000;

/// How keys are mapped to slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Slots {
    /// There is one server, and one slot.
    One,
    Ringcask,
    Redis,
}

/// The servers, and the slots of each.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Routes {
    pub(crate) servers: Vec<SocketAddr>,
    slots: Slots,
    /// For each slot the indexes of its servers, the primary first.
    members: Vec<Vec<usize>>,
}

impl Routes {
    /// Returns the routes for a single server.
    fn one(server: SocketAddr) -> Self {
        Self { servers: vec![server], slots: Slots::One, members: Vec::new() }
    }

    /// Fetches the routes of `target`. A single server gets all keys, unless it is a Ringcask
    /// server whose map names other servers.
    ///
    /// # Errors
    /// If no server of a cluster returns its map, or a slot has no server.
    pub(crate) fn discover(target: &Target) -> Result<Self> {
        if !target.is_cluster() {
            let alone = Self::one(target.address());
            return Ok(match target.protocol {
                // If the query fails, assume a single server. The requests that follow will report
                // the server's problem.
                Protocol::Ringcask => ringcask(target, target.address())
                    .ok()
                    .filter(|routes| routes.servers.len() > 1 && routes.is_whole())
                    .unwrap_or(alone),
                Protocol::Redis | Protocol::Memcached => alone,
            });
        }
        let mut last_error = None;
        for &address in &target.addresses {
            let learned = match target.protocol {
                Protocol::Ringcask => ringcask(target, address),
                Protocol::Redis => redis(target, address),
                Protocol::Memcached => {
                    return Err(Error::Usage("memcached has no cluster: name one server".into()));
                }
            };
            match learned {
                Ok(routes) if !routes.is_whole() => {
                    last_error = Some("some slots have no server".to_owned());
                }
                Ok(routes) => return Ok(routes),
                Err(error) => last_error = Some(error.to_string()),
            }
        }
        let what = last_error.unwrap_or_default();
        Err(Error::Routes { target: target.clone(), what })
    }

    /// Returns whether every slot has a server.
    fn is_whole(&self) -> bool {
        !self.members.iter().any(Vec::is_empty)
    }

    /// Returns the index of the primary of `key`.
    pub(crate) fn primary(&self, key: &[u8]) -> usize {
        self.members_of(key).first().copied().unwrap_or_default()
    }

    /// Returns the index of a server that may serve reads of `key`. `turn` selects one of them.
    pub(crate) fn member(&self, key: &[u8], turn: usize) -> usize {
        let members = self.members_of(key);
        members.get(turn % members.len().max(1)).copied().unwrap_or_default()
    }

    /// Returns whether there is only one server.
    pub(crate) fn is_single(&self) -> bool {
        self.slots == Slots::One
    }

    fn members_of(&self, key: &[u8]) -> &[usize] {
        let slot = match self.slots {
            Slots::One => return &[],
            Slots::Ringcask => SlotId::of_key(key).index(),
            Slots::Redis => KEY_CHECKSUM.checksum(key) % REDIS_SLOT_COUNT,
        };
        self.members.get(usize::from(slot)).map_or(&[], Vec::as_slice)
    }

    /// Returns routes in which no slot has a server yet.
    fn empty(slots: Slots, slot_count: u16) -> Self {
        Self { servers: Vec::new(), slots, members: vec![Vec::new(); usize::from(slot_count)] }
    }

    /// Adds a server to these slots.
    fn add(&mut self, slots: impl Iterator<Item = u16>, server: SocketAddr) {
        let known = self.servers.iter().position(|&other| other == server);
        let index = known.unwrap_or(self.servers.len());
        if known.is_none() {
            self.servers.push(server);
        }
        for slot in slots {
            if let Some(members) = self.members.get_mut(usize::from(slot)) {
                members.push(index);
            }
        }
    }
}

/// Sends `request`, and returns a reader for the answer.
fn ask(
    target: &Target,
    address: SocketAddr,
    request: &[u8],
) -> std::io::Result<BufReader<std::io::Take<Socket>>> {
    let mut stream = dial(target, address, LEARN_TIMEOUT)?;
    stream.write_all(request)?;
    Ok(BufReader::new(stream.take(ANSWER_LEN_MAX)))
}

fn nonsense(found: &[u8]) -> std::io::Error {
    std::io::Error::other(format!("it answered \"{}\"", shortened(found.trim_ascii_end())))
}

/// Reads the map from a Ringcask server.
fn ringcask(target: &Target, address: SocketAddr) -> std::io::Result<Routes> {
    let mut line = String::new();
    ask(target, address, b"keyrange_read\n")?.read_line(&mut line)?;
    let line = line.trim_end();
    let list =
        line.strip_prefix("keyrange_read_success ").ok_or_else(|| nonsense(line.as_bytes()))?;
    let ranges = protocol::parse_ranges(list).map_err(std::io::Error::other)?;
    let mut routes = Routes::empty(Slots::Ringcask, SLOT_COUNT);
    for range in ranges {
        // A range never splits a slot, so checking the slot's first token is enough.
        let has = |slot: &SlotId| range.arc.contains(slot.first_token());
        routes.add(SlotId::all().filter(has).map(SlotId::index), range.server);
    }
    Ok(routes)
}

/// Reads the map from a server of a Redis Cluster.
fn redis(target: &Target, address: SocketAddr) -> std::io::Result<Routes> {
    let mut stream = ask(target, address, b"*2\r\n$7\r\nCLUSTER\r\n$5\r\nSLOTS\r\n")?;
    let mut answer = Vec::new();
    let ranges = loop {
        match read_reply(&answer) {
            Ok(Some((Reply::Array(ranges), _))) => break ranges,
            Ok(None) => {}
            _ => return Err(nonsense(&answer)),
        }
        let part = stream.fill_buf()?;
        if part.is_empty() {
            return Err(nonsense(&answer));
        }
        answer.extend_from_slice(part);
        let len = part.len();
        stream.consume(len);
    };
    let mut routes = Routes::empty(Slots::Redis, REDIS_SLOT_COUNT);
    for range in &ranges {
        // Each range holds its first slot, its last slot, and its nodes. The first node is the
        // primary, and the others are ignored.
        let Reply::Array(parts) = range else { return Err(nonsense(&answer)) };
        let [Reply::Integer(from), Reply::Integer(to), Reply::Array(node), ..] = &parts[..] else {
            return Err(nonsense(&answer));
        };
        let [Reply::Bulk(host), Reply::Integer(port), ..] = &node[..] else {
            return Err(nonsense(&answer));
        };
        let own = address.ip().to_string();
        let host = if host.is_empty() { own.into() } else { String::from_utf8_lossy(host) };
        let server = format!("{host}:{port}").parse().map_err(std::io::Error::other)?;
        let slot = |number: &i64| u16::try_from(*number).map_err(std::io::Error::other);
        routes.add(slot(from)?..=slot(to)?, server);
    }
    Ok(routes)
}

/// The checksum that maps keys to slots in Redis Cluster.
const KEY_CHECKSUM: Crc<u16> = Crc::<u16>::new(&CRC_16_XMODEM);

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::TcpListener;

    fn plain() -> Target {
        Target::plain(Protocol::Ringcask, Vec::new())
    }

    /// Answers one connection with `answer`, and returns the listener's address.
    fn answering(answer: &'static str) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let mut asked = [0; 14];
            stream.read_exact(&mut asked).unwrap();
            stream.write_all(answer.as_bytes()).unwrap();
        });
        address
    }

    #[test]
    fn routes_of_a_ringcask_cluster_follow_its_arcs() {
        let (low, high) = ("127.0.0.1:1", "127.0.0.1:2");
        let half = "7fffffffffffffffffffffffffffffff";
        let rest = "80000000000000000000000000000000";
        let (zero, end) = ("0".repeat(32), "f".repeat(32));
        let list = format!("{zero},{half},{low};{zero},{half},{high};{rest},{end},{high};");
        let answer = format!("keyrange_read_success {list}\r\n");
        let seed = answering(String::leak(answer));
        let routes = ringcask(&plain(), seed).unwrap();
        assert_eq!(routes.servers, [low.parse().unwrap(), high.parse().unwrap()]);
        // MD5 of "abc" begins with 9, that of "b" with 9, that of "a" with 0.
        assert_eq!((routes.primary(b"abc"), routes.primary(b"a")), (1, 0));
        assert_eq!([0, 1, 2].map(|turn| routes.member(b"a", turn)), [0, 1, 0]);
        assert_eq!([0, 1].map(|turn| routes.member(b"abc", turn)), [1, 1]);
    }

    #[test]
    fn routes_of_a_redis_cluster_lead_to_each_slots_primary() {
        let seed = answering(
            "*2\r\n*4\r\n:0\r\n:8191\r\n*3\r\n$9\r\n127.0.0.1\r\n:7001\r\n$1\r\na\r\n*3\r\n$9\r\n127.0.0.1\r\n:7009\r\n$1\r\nx\r\n\
             *3\r\n:8192\r\n:16383\r\n*4\r\n$0\r\n\r\n:7002\r\n$1\r\nb\r\n*0\r\n",
        );
        let routes = redis(&plain(), seed).unwrap();
        assert_eq!(
            routes.servers,
            ["127.0.0.1:7001", "127.0.0.1:7002"].map(|a| a.parse().unwrap())
        );
        assert_eq!(routes.primary(b"foo"), 1);
        assert!(routes.members.iter().all(|members| members.len() == 1));
    }

    #[test]
    fn a_reply_that_is_not_a_map_is_an_error() {
        for answer in ["error unknown request at column 1\r\n", "keyrange_read_success x\r\n", ""] {
            assert!(ringcask(&plain(), answering(answer)).is_err(), "{answer}");
        }
        for answer in
            ["-ERR This instance has cluster support disabled\r\n", "*1\r\n:1\r\n", ":1\r\n"]
        {
            assert!(redis(&plain(), answering(answer)).is_err(), "{answer}");
        }
    }
}
