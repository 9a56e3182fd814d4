//! A client that repeats one dialogue, at each server in turn.
//!
//! The client keeps a connection to each server for the whole run. Now and then it takes a turn on
//! a new, short-lived connection instead.
//!
//! | variable | value in each turn |
//! |---|---|
//! | `key`, `twin` | two keys of one slot that have no value. They are used again in later turns |
//! | `new` | a key that was never used |
//! | `kept`, `old` | one of [`KEPT_COUNT`] keys, and the reply to its `GET`. The dialogue must store `value` under it |
//! | `value` | [`VALUE_LEN`] random letters and digits |
//! | `large`, `large_len` | a value with one of [`LARGE_LENS`] bytes, and that length |
//! | `number` | a random number of 18 digits |
//! | `folder` | a path that does not exist. It is removed after the turn |
//!
//! In the line protocol, the keys belong to the server that is asked. Redis clients ask any server
//! for any key.

use std::collections::{BTreeSet, HashMap};
use std::sync::PoisonError;
use std::time::{Duration, Instant};
use std::{fs, io, iter, thread};

use hashring::SlotId;

use super::connection::Connection;
use super::dialogue::{Dialogue, Expected, Protocol, Request, Step};
use super::target::Target;
use super::template::Variables;

/// The length of a small value, which is typical of a session.
const VALUE_LEN: usize = 200;
/// The lengths of large values. The first is too large for the cache, the second exceeds a
/// connection's own buffer, and the last two must wait for the memory of large replies.
const LARGE_LENS: [usize; 4] = [5_000, 70_000, 300_000, 2_000_000];
/// The number of keys whose values survive many merges.
const KEPT_COUNT: usize = 2_000;
/// The number of key pairs for each server, which are reused. Servers remember a client for an hour
/// in each slot that it wrote to. So with ever new keys, even a rare dialogue would keep taking
/// more memory for longer than a run lasts.
const PAIR_COUNT: usize = 4;
/// The shortest time between two short-lived connections of a client.
const SHORT_EVERY: Duration = Duration::from_secs(2);
/// How many bytes of a wrong reply are shown.
const SHOWN_LEN: usize = 500;

/// Sleeps for a pause that is part of the workload.
pub fn wait_out(time: Duration) {
    thread::sleep(time);
}

/// A client with its connections.
pub struct Worker<'a> {
    dialogue: &'a Dialogue,
    target: &'a Target,
    /// The variables that the dialogue reads.
    names: BTreeSet<&'a str>,
    /// The long-lived connection to each server.
    connections: HashMap<usize, Connection>,
    /// For each server, pairs of keys of one slot.
    pairs: Vec<Vec<[Vec<u8>; 2]>>,
    /// The values of the kept keys, each with the number of flushes before it was stored.
    kept: HashMap<Vec<u8>, (u64, Vec<u8>)>,
    turn_count: usize,
    connection_count: usize,
    /// When the client last used a short-lived connection.
    short_at: Instant,
}

impl<'a> Worker<'a> {
    pub fn new(dialogue: &'a Dialogue, target: &'a Target) -> Self {
        let templates = dialogue.requests().flat_map(|request| &request.words);
        let mut worker = Self {
            dialogue,
            target,
            names: templates.flat_map(|template| template.names()).collect(),
            connections: HashMap::new(),
            pairs: Vec::new(),
            kept: HashMap::new(),
            turn_count: 0,
            connection_count: 0,
            short_at: Instant::now(),
        };
        let pairs_of = |server| (0..PAIR_COUNT).map(|_| worker.new_pair(server)).collect();
        worker.pairs = (0..target.server_count()).map(pairs_of).collect();
        worker
    }

    /// Returns how many connections the client has opened.
    pub fn connection_count(&self) -> usize {
        self.connection_count
    }

    /// Runs the dialogue once. Returns the mean time of a request, or what went wrong.
    pub fn take_turn(&mut self) -> Result<Duration, String> {
        let server = self.turn_count % self.target.server_count();
        self.turn_count += 1;
        let lock = &self.target.flush_count;
        let time = if self.dialogue.is_exclusive {
            let mut flush_count = lock.write().unwrap_or_else(PoisonError::into_inner);
            *flush_count += 1;
            self.take_turn_at(server, *flush_count)
        } else {
            let flush_count = lock.read().unwrap_or_else(PoisonError::into_inner);
            self.take_turn_at(server, *flush_count)
        };
        let (name, turn) = (&self.dialogue.name, self.turn_count);
        time.map_err(|why| format!("turn {turn} of `{name}`, at server {}: {why}", server + 1))
    }

    fn take_turn_at(&mut self, server: usize, flush_count: u64) -> io::Result<Duration> {
        let is_short = self.dialogue.is_anonymous
            || self.turn_count.is_multiple_of(2) && self.short_at.elapsed() >= SHORT_EVERY;
        let long_lived = if is_short { None } else { self.connections.remove(&server) };
        let mut connection = long_lived.map_or_else(|| self.connect(server), Ok)?;
        let mut variables = self.variables(server, flush_count);
        let time = converse(self.dialogue, &mut connection, &mut variables)?;
        if is_short {
            self.short_at = Instant::now();
        } else {
            self.connections.insert(server, connection);
        }
        if let Some(folder) = variables.get("folder") {
            fs::remove_dir_all(&*String::from_utf8_lossy(folder))?;
        }
        Ok(time)
    }

    fn connect(&mut self, server: usize) -> io::Result<Connection> {
        self.connection_count += 1;
        let mut connection = self.target.connect(server, self.dialogue.protocol)?;
        if !self.dialogue.is_anonymous {
            connection.queue(&["auth", "root", "root-word"].map(Vec::from));
            connection.flush()?;
            let reply = connection.reply()?;
            if !matches!(reply.as_deref(), Some(b"+OK" | b"auth_success")) {
                return Err(unexpected("the login", reply));
            }
        }
        Ok(connection)
    }

    fn variables(&mut self, server: usize, flush_count: u64) -> Variables {
        let [key, twin] = self.pairs[server][fastrand::usize(..PAIR_COUNT)].clone();
        let (value, number) = (letters(VALUE_LEN), fastrand::u64(10_u64.pow(17)..10_u64.pow(18)));
        let mut all = vec![("key", key), ("twin", twin), ("number", number.to_string().into())];
        if self.names.contains("new") {
            all.push(("new", self.new_key(server)));
        }
        if self.names.contains("large") {
            let len = LARGE_LENS[fastrand::usize(..LARGE_LENS.len())];
            all.push(("large", value.repeat(len / VALUE_LEN)));
            all.push(("large_len", len.to_string().into()));
        }
        if self.names.contains("folder") {
            all.push(("folder", self.target.secrets.path(&number.to_string()).into()));
        }
        if self.names.contains("kept") {
            let key = format!("kept:{}", fastrand::usize(..KEPT_COUNT)).into_bytes();
            let reply = [format!("${VALUE_LEN}\r\n").as_bytes(), &value].concat();
            let old = self.kept.insert(key.clone(), (flush_count, reply));
            let old = old.filter(|(count, _)| *count == flush_count).map(|(_, reply)| reply);
            all.extend([("kept", key), ("old", old.unwrap_or_else(|| b"$-1".to_vec()))]);
        }
        all.push(("value", value));
        all.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
    }

    /// Returns a key that was never used, and for which the server with index `server` accepts
    /// writes.
    fn new_key(&self, server: usize) -> Vec<u8> {
        let is_any = self.dialogue.protocol == Protocol::Redis;
        let mut keys = iter::repeat_with(|| [&b"soak:"[..], &letters(16)].concat());
        keys.find(|key| is_any || self.target.is_primary(server, key)).expect("they never end")
    }

    fn new_pair(&self, server: usize) -> [Vec<u8>; 2] {
        let mut by_slot = HashMap::new();
        loop {
            let key = self.new_key(server);
            if let Some(twin) = by_slot.insert(SlotId::of_key(&key), key.clone()) {
                return [key, twin];
            }
        }
    }
}

fn letters(len: usize) -> Vec<u8> {
    let mut rng = fastrand::Rng::new();
    iter::repeat_with(|| rng.alphanumeric()).take(len).collect::<String>().into_bytes()
}

/// Sends the requests of a dialogue and checks their replies. Returns the mean time of a request.
fn converse(
    dialogue: &Dialogue,
    connection: &mut Connection,
    variables: &mut Variables,
) -> io::Result<Duration> {
    let is_pipelined = dialogue.is_pipelined && fastrand::bool();
    let mut time = Duration::ZERO;
    let is_together = |one: &Step, next: &Step| {
        is_pipelined && matches!((one, next), (Step::Ask(_), Step::Ask(_)))
    };
    for steps in dialogue.steps.chunk_by(is_together) {
        let mut requests = Vec::new();
        for step in steps {
            match step {
                Step::Ask(request) => requests.push(request),
                Step::Wait(time) => wait_out(*time),
            }
        }
        for Request { words, .. } in &requests {
            connection.queue(&words.iter().map(|word| word.fill(variables)).collect::<Vec<_>>());
        }
        let begun_at = Instant::now();
        connection.flush()?;
        requests.iter().try_for_each(|request| check(request, connection, variables))?;
        time += begun_at.elapsed();
    }
    Ok(time.div_f64(dialogue.requests().count() as f64))
}

/// Reads the reaction to a request, and compares it with the expected one.
fn check(
    request: &Request,
    connection: &mut Connection,
    variables: &mut Variables,
) -> io::Result<()> {
    if matches!(request.expected, Expected::Nothing) {
        return Ok(());
    }
    let no_reply = |error| io::Error::other(format!("`{}` got no reply: {error}", request.text));
    match (&request.expected, connection.reply().map_err(no_reply)?) {
        (Expected::Closed, None) => Ok(()),
        (Expected::Reply(template), Some(reply)) if template.matches(&reply, variables) => Ok(()),
        (_, reply) => Err(unexpected(&format!("`{}`", request.text), reply)),
    }
}

fn unexpected(what: &str, reply: Option<Vec<u8>>) -> io::Error {
    io::Error::other(match reply {
        Some(reply) => {
            format!("{what} got `{}`", reply[..reply.len().min(SHOWN_LEN)].escape_ascii())
        }
        None => format!("{what} got no reply: the server closed the connection"),
    })
}
