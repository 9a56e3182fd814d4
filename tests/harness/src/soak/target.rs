//! The cluster under test: an ECS and servers with TLS, users and a secret.

use std::io;
use std::sync::RwLock;

use client::Range;
use cluster::Version;
use hashring::Token;
use tls::Connector;

use super::connection::Connection;
use super::dialogue::Protocol;
use crate::secrets::Secrets;
use crate::wait::DEADLINE;
use crate::{Cluster, Server, Setup};

/// The users other than `root`, with their permissions.
const USERS: [&str; 2] = ["reader read", "shop read=cart: write=cart:"];
/// Text that no log may contain once the cluster has formed: an error, a panic, or a change of the
/// map that a server asked for.
const TROUBLES: [&str; 3] = [" ERROR ", "panicked", " asked: "];

/// A cluster that has formed.
#[derive(Debug)]
pub struct Target {
    cluster: Cluster,
    /// The folder of the certificates, on the file system of the servers' data.
    pub secrets: Secrets,
    tls: Connector,
    primaries: Vec<Range>,
    version: Version,
    /// How long each process's log was when the cluster had formed.
    log_lens: Vec<usize>,
    /// How often all keys were deleted. A dialogue holds the lock during its turn.
    pub flush_count: RwLock<u64>,
}

impl Target {
    pub fn start(setup: Setup) -> Self {
        let secrets = Secrets::new(&USERS);
        let config = secrets.config();
        let tls = config.tls.clone().expect("clients have TLS");
        let cluster =
            setup.with_all(secrets.flags("TLS USERS SECRET")).with_clients(config).start();
        let primaries = cluster.client(DEADLINE).keyrange().expect("servers know the ring");
        let (version, log_lens) = (cluster.status().version, Vec::new());
        let flush_count = RwLock::new(0);
        let mut target = Self { cluster, secrets, tls, primaries, version, log_lens, flush_count };
        target.log_lens = target.processes().map(|(_, process)| process.log().len()).collect();
        target
    }

    pub fn server_count(&self) -> usize {
        self.cluster.servers.len()
    }

    /// Returns the servers and the ECS, each with its name.
    pub fn processes(&self) -> impl Iterator<Item = (String, &Server)> {
        let servers = (1..).zip(&self.cluster.servers);
        let servers = servers.map(|(number, server)| (format!("server {number}"), server));
        servers.chain([("ecs".to_owned(), &self.cluster.ecs)])
    }

    /// Returns whether the server at `index` takes the writes of `key`.
    pub fn is_primary(&self, index: usize, key: &[u8]) -> bool {
        let (token, address) = (Token::of_key(key), self.cluster.servers[index].address());
        self.primaries.iter().any(|range| range.server == address && range.arc.contains(token))
    }

    /// Connects to the server at `index`, without a login.
    pub fn connect(&self, index: usize, protocol: Protocol) -> io::Result<Connection> {
        Connection::open(self.cluster.servers[index].address(), &self.tls, protocol)
    }

    /// Returns the name of each process, and what it has logged since the cluster formed.
    pub fn logs(&self) -> impl Iterator<Item = (String, String)> {
        let logs = self.processes().zip(&self.log_lens);
        logs.map(|((name, process), len)| (name, process.log().split_off(*len)))
    }

    /// Returns the first line of each log that reports trouble.
    pub fn logged_troubles(&self) -> Vec<String> {
        let first = |(name, log): (String, String)| {
            let line = log.lines().find(|line| TROUBLES.iter().any(|word| line.contains(word)))?;
            Some(format!("{name} logged: {line}"))
        };
        self.logs().filter_map(first).collect()
    }

    /// Returns an error message if the map has changed. Every removal and every new epoch changes
    /// it.
    pub fn map_change(&self) -> Option<String> {
        let (first, now) = (self.version, self.cluster.status().version);
        (now != first).then(|| format!("the map changed from version {first} to {now}"))
    }
}
