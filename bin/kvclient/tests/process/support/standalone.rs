//! A real standalone server, for the commands that need both of its protocols.

use std::cell::RefCell;
use std::collections::BTreeMap;

use harness::Server;
use harness::resp::Resp;
use resp::{Reply, read_reply};

/// A `kvserver` process, which is stopped when this value is dropped.
pub(crate) struct Standalone {
    pub(crate) address: String,
    connection: RefCell<Resp>,
    _process: Server,
}

impl Standalone {
    /// Starts an empty server on a free port.
    pub(crate) fn start() -> Self {
        let process = Server::start(&["--sync", "never"]);
        let connection = RefCell::new(Resp::connect(process.address()));
        Self { address: process.address().to_string(), connection, _process: process }
    }

    /// Sends a command, and converts its reply with `take`.
    fn ask<T>(&self, words: &[&[u8]], take: impl FnOnce(Reply<'_>) -> Option<T>) -> T {
        let bytes = self.connection.borrow_mut().ask(words);
        let (reply, _) = read_reply(&bytes).unwrap().unwrap();
        take(reply).unwrap_or_else(|| panic!("the reply is {}", bytes.escape_ascii()))
    }

    /// Sends a command that must succeed.
    fn execute(&self, words: &[&[u8]]) {
        self.ask(words, |reply| (!matches!(reply, Reply::Error(_))).then_some(()));
    }

    /// Sends a command, and returns its integer reply.
    pub(crate) fn number(&self, command: &str) -> i64 {
        self.connection.borrow_mut().number(command).unwrap()
    }

    /// Deletes all keys, which is much faster than starting another server.
    pub(crate) fn clear(&self) {
        self.execute(&[b"FLUSHALL"]);
    }

    /// Stores a string.
    pub(crate) fn insert(&self, key: &[u8], value: &[u8]) {
        self.execute(&[b"SET", key, value]);
    }

    /// Returns the value of `key`.
    pub(crate) fn record(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.ask(&[b"GET", key], |reply| match reply {
            Reply::Error(_) => None,
            reply => Some(string_in(&reply)),
        })
    }

    /// Returns all keys of database 0 with their values, which must be strings.
    pub(crate) fn records(&self) -> BTreeMap<Vec<u8>, Vec<u8>> {
        let keys: Vec<_> = self.ask(&[b"KEYS", b"*"], |reply| match reply {
            Reply::Array(keys) => keys.iter().map(string_in).collect(),
            _ => None,
        });
        let with_value = |key: Vec<u8>| {
            let value = self.record(&key).unwrap();
            (key, value)
        };
        keys.into_iter().map(with_value).collect()
    }

    /// Returns how many keys database 0 has.
    pub(crate) fn count(&self) -> usize {
        self.number("DBSIZE").try_into().unwrap()
    }
}

fn string_in(reply: &Reply<'_>) -> Option<Vec<u8>> {
    if let Reply::Bulk(bytes) = reply { Some(bytes.to_vec()) } else { None }
}
