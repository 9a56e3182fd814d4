//! The running sources, filled with their things, and the target stores.

use std::any::Any;
use std::net::SocketAddr;

use harness::applications::add;
use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::{Cluster, Kvrocks, Server, Setup, eventually};

use super::routes::Source;
use super::things::{EVENTS, Thing, all_things};
use crate::operations::migrations::events::redis_cluster;
use crate::operations::migrations::{Redis, standalone};

/// The options of an application with two databases.
pub(super) const STORE: &str = r#"{"kind":"store","database_count":2}"#;

/// The name and the password of [`Source::LimitedUser`].
const LIMITED_USER: (&str, &str) = ("carts", "carts-word");

/// A running Ringcask: a standalone server or a cluster.
pub(super) enum Store {
    Standalone(Box<Server>),
    Cluster(Box<Cluster>),
}

impl Store {
    pub(super) fn standalone() -> Self {
        Self::Standalone(Box::new(standalone()))
    }

    pub(super) fn cluster() -> Self {
        Self::Cluster(Box::new(Setup::steady(3).with_servers(&["--sync=never"]).start()))
    }

    pub(super) fn server(&self) -> &Server {
        match self {
            Self::Standalone(server) => server,
            Self::Cluster(cluster) => &cluster.servers[0],
        }
    }
}

/// A set of keys to connect to: either the shared databases of a server, or an application.
pub(super) struct Keyspace {
    pub(super) address: SocketAddr,
    /// The arguments of `AUTH`, if it needs any.
    login: Option<String>,
}

impl Keyspace {
    pub(super) fn plain(address: SocketAddr) -> Self {
        Self { address, login: None }
    }

    pub(super) fn behind(address: SocketAddr, login: &str) -> Self {
        Self { address, login: Some(login.to_owned()) }
    }

    pub(super) fn connect(&self) -> Resp {
        let mut client = Resp::connect(self.address);
        if let Some(login) = &self.login {
            // The application may have been added at another server of the cluster, so this one may
            // not know it yet.
            eventually("the login works", || client.last_of(&format!("AUTH {login}")) == "+OK");
        }
        client
    }

    /// Splits `things` into those that this keyspace has and those that it lacks.
    pub(super) fn sort(&self, things: &[Thing]) -> (Vec<Thing>, Vec<Thing>) {
        let client = &mut self.connect();
        things.iter().partition(|thing| thing.is_at(client))
    }
}

/// A running source.
pub(super) struct Origin {
    source: Source,
    /// The shared databases of each primary. A Ringcask counts as one.
    pub(super) nodes: Vec<Keyspace>,
    /// The password of a Ringcask's application `mail`.
    pub(super) password: Option<String>,
    /// The things in its shared databases. Its application has the same ones.
    pub(super) things: Vec<Thing>,
    pub(super) store: Option<Store>,
    _running: Box<dyn Any>,
}

impl Origin {
    /// Starts a source and creates all things that it supports. Returns `None` if its program is
    /// not installed.
    pub(super) fn start(source: Source, start_store: fn() -> Store) -> Option<Self> {
        let mut store = None;
        let (nodes, running): (_, Box<dyn Any>) = match source {
            Source::Ringcask => {
                let address = store.insert(start_store()).server().address();
                (vec![Keyspace::plain(address)], Box::new(()))
            }
            Source::LimitedUser => {
                let secrets = Secrets::new(&[&format!("{} admin read=my:", LIMITED_USER.0)]);
                let server = secrets.server("USERS");
                let root = Keyspace::behind(server.address(), "root root-word");
                (vec![root], Box::new((server, secrets)))
            }
            Source::Redis | Source::RedisDump => {
                let redis = Redis::start("")?;
                (vec![Keyspace::plain(redis.address)], Box::new(redis))
            }
            Source::RedisCluster => {
                let nodes = redis_cluster()?;
                (nodes.iter().map(|node| Keyspace::plain(node.address)).collect(), Box::new(nodes))
            }
            Source::Kvrocks => {
                let kvrocks = Kvrocks::start()?;
                (vec![Keyspace::plain(kvrocks.address)], Box::new(kvrocks))
            }
        };
        let is_ringcask = matches!(source, Source::Ringcask | Source::LimitedUser);
        let password = is_ringcask.then(|| add(&mut nodes[0].connect(), "mail", STORE));
        let things = all_things().filter(|thing| can_have(source, thing)).collect();
        let origin = Self { source, nodes, password, things, store, _running: running };
        origin.fill();
        Some(origin)
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.nodes[0].address
    }

    /// Returns the user name and password with which commands read this source.
    pub(super) fn user(&self) -> Option<(&'static str, &'static str)> {
        (self.source == Source::LimitedUser).then_some(LIMITED_USER)
    }

    /// Creates the things. Each is sent to all nodes, and only the node that owns its key accepts
    /// it.
    pub(super) fn fill(&self) {
        for mut clients in self.clients() {
            for thing in &self.things {
                clients.iter_mut().for_each(|client| thing.create_at(client));
                let is_there = clients.iter_mut().any(|client| thing.is_at(client));
                assert!(is_there, "{:?} lacks {thing:?}", self.source);
            }
        }
    }

    /// Removes the things.
    pub(super) fn empty(&self) {
        for client in self.clients().iter_mut().flatten() {
            for thing in &self.things {
                thing.remove_at(client);
                assert!(!thing.is_at(client), "{:?} still has {thing:?}", self.source);
            }
        }
    }

    /// Returns clients of the shared databases at all nodes, and a client of the application.
    fn clients(&self) -> Vec<Vec<Resp>> {
        let mut clients = vec![self.nodes.iter().map(Keyspace::connect).collect()];
        if let Some(password) = &self.password {
            clients.push(vec![Keyspace::behind(self.address(), password).connect()]);
        }
        clients
    }
}

/// Returns whether `source` can hold `thing` in a form that an import can read.
fn can_have(source: Source, thing: &Thing) -> bool {
    let lacking: &[&str] = match source {
        Source::Ringcask | Source::LimitedUser => &[],
        Source::Redis => &["codes", "book", "the index names"],
        Source::RedisDump => &["codes", "book", "the index names", EVENTS],
        Source::RedisCluster => &["codes", "book", "the index names", "second in database 1"],
        // Kvrocks stores bitmaps and HyperLogLogs as its own types. An import reports them and
        // fails.
        Source::Kvrocks => &["codes", "bits", "seen", EVENTS, "second in database 1"],
    };
    !lacking.contains(&thing.name)
}
