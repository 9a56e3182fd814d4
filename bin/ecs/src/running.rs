//! Starts and stops the ECS. Process-level setup, such as signals and logging, is left to the
//! caller.
//!
//! Startup binds the address first, so that a busy port is detected before any file is read or
//! created. It then locks the folder, reads it or creates a new node, starts the timer, and accepts
//! connections. Shutdown ends the node, and waits for connections and threads.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use access::Security;
use cluster::Map;
use cluster::coordinator::Settings;
use cluster::lines::Secret;
use consensus::{Node, Stored};
use crossbeam_channel::{Receiver, Sender, bounded, unbounded};
use net::{HttpServer, Listener, Server, Site};
use process::read_secret;

use crate::args::{REPLICAS, Serve};
use crate::error::Error;
use crate::folder::{Folder, draw};
use crate::host::Host;
use crate::journal::{Log, store};
use crate::migration::migrate;
use crate::monitoring::Monitoring;
use crate::open_ports::OpenPorts;
use crate::page::Page;
use crate::server_queries::ServerQueries;
use crate::service::{self, Service};
use crate::spawn::Spawning;
use crate::{clock, server_survey};

/// How long a single-node ECS waits at startup to become the leader. The election takes one sync,
/// unless the disk is full.
const ELECTION_WAIT_MAX: Duration = Duration::from_secs(10);

/// How long the first server of a new cluster waits for more servers. This is enough for servers
/// that are started together, and only a short delay for a single server.
const GATHER_MAX: Duration = Duration::from_secs(1);

/// How long connections get to finish at shutdown.
const DRAIN: Duration = Duration::from_secs(1);

/// A running ECS.
#[derive(Debug)]
pub struct Running {
    server: Server,
    /// The HTTP servers for monitors and browsers.
    sites: Vec<HttpServer>,
    /// The timer thread and the `store` thread. The latter unlocks the folder when it ends.
    threads: [JoinHandle<()>; 2],
    /// Dropping this sender stops the timer.
    end_ticks: Sender<()>,
    spawning: Option<Spawning>,
    is_ending: Arc<AtomicBool>,
    failed: Receiver<Error>,
    host: Arc<Host>,
}

impl Running {
    /// Starts an ECS, which is ready for requests when this function returns.
    ///
    /// # Errors
    /// Returns the error of the step that failed. Nothing but the folder is left behind.
    pub fn start(args: &Serve) -> Result<Self, Error> {
        let secret =
            args.secret_file.as_deref().map(|path| read_secret(path, Secret::new)).transpose()?;
        let security = Security::start(&args.access, true, secret.as_ref().map(Secret::as_bytes));
        let security = security.map_err(Error::Access)?;
        security.share_connections(args.max_connections);
        let config = service::config(args.max_connections);
        let listener = Listener::bind(&args.address, args.port, config).map_err(Error::Net)?;
        let address = listener.address();
        security.check_exposure(address).map_err(Error::Access)?;
        let listener = listener.with_tls(security.acceptor());
        let settings = node_settings(args, address)?;
        let folder = Folder::take(&args.dir)?;
        let (stored, log_len) = open_node(&folder, args)?;
        log_start(&stored, args, &settings.address);
        let is_ending = Arc::new(AtomicBool::new(false));
        let mut log = Log::open(folder, (&stored, log_len), Arc::clone(&is_ending))?;
        let is_only_voter = stored.state().is_some_and(|state| state.members.voters.len() == 1);
        let node = Node::new(clock::now(), settings, stored);
        let ((failing, failed), (writing, writes)) = (bounded(1), unbounded());
        let queries = ServerQueries::new(security.connector(), secret.clone());
        let open_ports = OpenPorts::new(address, &security);
        let host = Arc::new(Host::new(node, writing, failing, queries, open_ports));
        let (end_ticks, ending) = bounded(0);
        let storing =
            start_thread("store", &host, move |host| store(host, &writes, |it| log.write(it)))?;
        let ticks = start_thread("tick", &host, move |host| {
            while ending.recv_timeout(Node::TICK).is_err_and(|error| error.is_timeout()) {
                host.tick();
            }
            // This also runs if startup fails. Ending the host ends the `store` thread, which
            // unlocks the folder.
            host.end();
        })?;
        let threads = [storing, ticks];
        if is_only_voter {
            host.tick();
            host.wait_to_lead(ELECTION_WAIT_MAX);
        }
        server_survey::start(&host)?;
        // Already validated when the command line was parsed.
        let spawning = args.spawning().unwrap_or_default();
        let start = |how| Spawning::start(how, &args.dir, address, Arc::clone(&host));
        let spawning = spawning.map(start).transpose()?;
        let sites = start_sites(args, &security, &host)?;
        let service = Service { host: Arc::clone(&host), secret, security };
        let server = listener.start(Arc::new(service)).map_err(Error::Net)?;
        log::info!("listening on {address}");
        Ok(Self { server, sites, threads, end_ticks, spawning, is_ending, failed, host })
    }

    /// Returns the listening address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.server.address()
    }

    /// Returns the channel that reports an error after which the ECS must stop.
    #[must_use]
    pub fn failed(&self) -> Receiver<Error> {
        self.failed.clone()
    }

    /// Stops the ECS. Every decision that it has sent is already durable.
    pub fn stop(self) {
        let Self { server, sites, threads, end_ticks, spawning, is_ending, failed: _, host } = self;
        is_ending.store(true, Ordering::Relaxed);
        host.end();
        drop(sites);
        if let Some(spawning) = spawning {
            spawning.stop();
        }
        let left = server.stop(DRAIN);
        if left > 0 {
            log::info!("closed {left} connections that did not end in time");
        }
        drop(end_ticks);
        if threads.map(JoinHandle::join).iter().any(Result::is_err) {
            log::error!("the timer thread panicked");
        }
    }
}

/// Opens the HTTP ports for monitors and browsers, if they are configured.
fn start_sites(
    args: &Serve,
    security: &Security,
    host: &Arc<Host>,
) -> Result<Vec<HttpServer>, Error> {
    let start = |flag, address: &str, port, site: Arc<dyn Site>| {
        HttpServer::start(address, port, security.acceptor(), site)
            .map_err(|cause| Error::Http { flag, cause })
    };
    let mut sites = Vec::new();
    if let Some(port) = args.metrics_port {
        let site = Arc::new(Monitoring(Arc::clone(host)));
        let server = start("metrics", &args.metrics_address, port, site)?;
        log::info!("listening on {} for monitors: {}/metrics", server.address(), server.url());
        sites.push(server);
    }
    if let Some(port) = args.page_port {
        let site = Arc::new(Page(Arc::clone(host)));
        let server = start("page", &args.page_address, port, site)?;
        log::info!("listening on {} for browsers: {}/", server.address(), server.url());
        sites.push(server);
    }
    Ok(sites)
}

fn start_thread(
    name: &str,
    host: &Arc<Host>,
    work: impl FnOnce(&Host) + Send + 'static,
) -> Result<JoinHandle<()>, Error> {
    let host = Arc::clone(host);
    let started = thread::Builder::new().name(name.into()).spawn(move || work(&host));
    started.map_err(|cause| Error::System { what: "start a thread", cause })
}

/// Returns the settings of the node that listens on `address`.
fn node_settings(args: &Serve, address: SocketAddr) -> Result<consensus::Settings, Error> {
    if !args.join.is_empty() && args.advertise.is_none() && address.ip().is_unspecified() {
        return Err(Error::Unreachable { address });
    }
    let coordinator = Settings {
        slot_count: args.slots.unwrap_or(hashring::SLOT_COUNT),
        replica_count: args.replicas.unwrap_or(REPLICAS),
        gather_max: GATHER_MAX,
        awaits_data: args.await_data,
        space_wait: Some(server_survey::SPACE_WAIT),
        token_count: usize::from(args.tokens),
        grace: args.grace_ms,
        rejoin_grace: args.rejoin_grace_ms,
        min_copies: args.min_copies,
        // Already validated when the command line was parsed.
        elastic: args.elastic().unwrap_or_default(),
        level_max: args.max_format_level.map(cluster::Level),
        // With `--await-data`, the cluster is founded from a standby site's promoted folder. That
        // folder records which databases are pinned, so `--pin` is ignored (R210).
        pinned: if args.await_data {
            record_names::Pinned::NONE
        } else {
            args.pin.iter().copied().collect()
        },
        ..Settings::default()
    };
    Ok(consensus::Settings {
        coordinator,
        address: args.advertise.clone().unwrap_or_else(|| address.to_string()),
        zone: args.zone.clone(),
        join: args.join.clone(),
        flags: args.deciding_flags(),
        program: process::VERSION.to_owned(),
        seed: u64::from_ne_bytes(draw()?),
    })
}

/// Reads the folder, first creating a new node if the folder is empty. Also returns the length of
/// the log.
fn open_node(folder: &Folder, args: &Serve) -> Result<(Stored, u64), Error> {
    let log = folder.path(journal::LOG);
    if folder.is_founded() {
        migrate(folder, |map| check_flags(args, map))?;
    } else if log.exists() {
        let what = "it is there, but the snapshot that it follows is not".to_owned();
        return Err(Error::Damaged { path: log, line: 1, what });
    } else if args.join.is_empty() {
        let map =
            Map::new(args.slots.unwrap_or(hashring::SLOT_COUNT), args.replicas.unwrap_or(REPLICAS));
        check_flags(args, &map)?;
        let cluster = u128::from_ne_bytes(draw()?);
        folder.found(Some((cluster, 0, map)))?;
        log::info!("founded cluster {cluster:032x} in {}", args.dir.display());
    } else {
        folder.found(None)?;
    }
    let (mut stored, log_len) = folder.read()?;
    match stored.state() {
        Some(state) => check_flags(args, &state.map)?,
        None if args.join.is_empty() => return Err(Error::NotJoined { dir: args.dir.clone() }),
        None => {}
    }
    folder.claim(&mut stored, args.moved)?;
    Ok((stored, log_len))
}

fn log_start(stored: &Stored, args: &Serve, own_address: &str) {
    let (id, dir) = (stored.id(), args.dir.display());
    let Some(consensus::State { cluster, map, .. }) = stored.state() else {
        return log::info!("node {id} asks to join the ECS at {}", args.join.join(","));
    };
    log::info!(
        "cluster {cluster:032x}: map {}, {} servers, {} slots, {} copies of each, folder {dir}",
        map.version(),
        map.servers().count(),
        map.slot_count(),
        map.replica_count(),
    );
    if stored.is_single() && args.join.iter().any(|address| address != own_address) {
        log::warn!("--join is ignored, because folder {dir} has a cluster of its own");
    }
}

/// Refuses flags that contradict the settings fixed at the folder's creation. Also refuses a
/// `--min-copies` that no write could meet.
fn check_flags(args: &Serve, map: &Map) -> Result<(), Error> {
    let (slot_count, replica_count) = (usize::from(map.slot_count()), map.replica_count());
    let fixed = [
        ("--slots", slot_count, args.slots.map(usize::from)),
        ("--replicas", replica_count, args.replicas),
    ];
    for (flag, kept, asked) in fixed {
        if let Some(asked) = asked.filter(|asked| *asked != kept) {
            return Err(Error::Fixed { dir: args.dir.clone(), flag, kept, asked });
        }
    }
    if let Some(asked) = args.min_copies.filter(|asked| *asked > replica_count) {
        return Err(Error::MinCopies { asked, replica_count });
    }
    Ok(())
}
