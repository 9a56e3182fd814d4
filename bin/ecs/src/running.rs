//! Starts and stops the ECS, without the process around it.
//!
//! Start: it binds the address first, so that a busy port is found before any file is read or made. Then it locks the
//! folder, reads it or founds a cluster, accepts connections, and starts the timer. Stop: it waits for connections to
//! end, then stops the timer.

use std::io::Read as _;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use access::Security;
use cluster::coordinator::{Coordinator, Settings};
use cluster::lines::Secret;
use crossbeam_channel::{Receiver, Sender, bounded};
use net::{HttpServer, Listener, Server, Site};
use process::read_secret;

use crate::args::{REPLICAS, Serve};
use crate::error::Error;
use crate::folder::{Folder, StoredCluster};
use crate::host::Host;
use crate::journal::Log;
use crate::monitoring::Monitoring;
use crate::open_ports::OpenPorts;
use crate::page::Page;
use crate::server_queries::ServerQueries;
use crate::server_survey;
use crate::service::{self, Service};
use crate::spawn::Spawning;

/// How often the machine gets the time: half of the interval that it requires.
const TICK_EVERY: Duration = Duration::from_millis(50);

/// How long the first server of a new cluster waits for others. This suffices for servers that are started together,
/// and is short for a single one.
const GATHER_MAX: Duration = Duration::from_secs(1);

/// Time that connections have to finish at the end.
const DRAIN: Duration = Duration::from_secs(1);

/// A running ECS.
#[derive(Debug)]
pub struct Running {
    server: Server,
    /// The ports for monitors and browsers.
    sites: Vec<HttpServer>,
    ticks: JoinHandle<()>,
    /// Dropping it stops the timer.
    end_ticks: Sender<()>,
    spawning: Option<Spawning>,
    is_ending: Arc<AtomicBool>,
    failed: Receiver<Error>,
    /// Unlocks the folder at the very end.
    host: Arc<Host>,
}

impl Running {
    /// Starts an ECS. It answers requests when this returns.
    ///
    /// # Errors
    /// Returns what failed. Only the folder is left behind.
    pub fn start(args: &Serve) -> Result<Self, Error> {
        let secret =
            args.secret_file.as_deref().map(|path| read_secret(path, Secret::new)).transpose()?;
        let security = Security::start(&args.access, true, secret.as_ref().map(Secret::as_bytes));
        let security = security.map_err(Error::Access)?;
        security.share_connections(args.max_connections);
        let config = service::config(args.max_connections);
        let listener = Listener::bind(&args.address, args.port, config).map_err(Error::Net)?;
        let address = listener.address();
        if secret.is_none() && !args.insecure && !address.ip().is_loopback() {
            return Err(Error::Open { address });
        }
        security.warn_if_open(address);
        let listener = listener.with_tls(security.acceptor());
        let folder = Folder::take(&args.dir)?;
        let stored = open_cluster(&folder, args)?;
        let is_ending = Arc::new(AtomicBool::new(false));
        let journal = Log::open(folder, &stored, Arc::clone(&is_ending))?;
        let StoredCluster { cluster, machine, .. } = stored;
        log::info!(
            "cluster {cluster:032x}: map {}, {} servers, {} slots, {} copies of each, folder {}",
            machine.map().version(),
            machine.map().servers().len(),
            machine.map().slot_count(),
            machine.map().replica_count(),
            args.dir.display()
        );
        let (failing, failed) = bounded(1);
        let queries = ServerQueries { tls: security.connector(), secret: secret.clone() };
        let open_ports = OpenPorts::new(address, &security);
        let host = Host::new(machine, cluster, Box::new(journal), failing, queries, open_ports);
        let host = Arc::new(host);
        server_survey::start(&host)?;
        let (end_ticks, ending) = bounded(0);
        let of_ticks = Arc::clone(&host);
        let ticks = thread::Builder::new().name("tick".into()).spawn(move || {
            while ending.recv_timeout(TICK_EVERY).is_err_and(|error| error.is_timeout()) {
                of_ticks.tick();
            }
        });
        let ticks = ticks.map_err(|cause| Error::System { what: "start a thread", cause })?;
        // Checked with the command line.
        let spawning = args.spawning().unwrap_or_default();
        let start = |how| Spawning::start(how, &args.dir, address, Arc::clone(&host));
        let spawning = spawning.map(start).transpose()?;
        let sites = start_sites(args, &security, &host)?;
        let service = Service { host: Arc::clone(&host), secret, security };
        let server = listener.start(Arc::new(service)).map_err(Error::Net)?;
        log::info!("listening on {address}");
        Ok(Self { server, sites, ticks, end_ticks, spawning, is_ending, failed, host })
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

    /// Stops the ECS. Everything that it sent is durable already.
    pub fn stop(self) {
        let Self { server, sites, ticks, end_ticks, spawning, is_ending, failed: _, host } = self;
        is_ending.store(true, Ordering::Relaxed);
        drop(sites);
        if let Some(spawning) = spawning {
            spawning.stop();
        }
        let left = server.stop(DRAIN);
        if left > 0 {
            log::info!("closed {left} connections that did not end in time");
        }
        drop(end_ticks);
        if ticks.join().is_err() {
            log::error!("the timer thread panicked");
        }
        drop(host);
    }
}

/// Opens the ports for monitors and browsers, if there are to be any.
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

/// Reads the cluster's state from the folder, or founds a new cluster in an empty one.
fn open_cluster(folder: &Folder, args: &Serve) -> Result<StoredCluster, Error> {
    let settings = Settings {
        gather_max: GATHER_MAX,
        token_count: usize::from(args.tokens),
        grace: args.grace_ms,
        rejoin_grace: args.rejoin_grace_ms,
        slot_count: args.slots.unwrap_or(hashring::SLOT_COUNT),
        replica_count: args.replicas.unwrap_or(REPLICAS),
        min_copies: args.min_copies,
        // Checked with the command line.
        elastic: args.elastic().unwrap_or_default(),
        ..Settings::default()
    };
    if !folder.is_founded() {
        let path = folder.path("log");
        if path.exists() {
            let what = "it is there, but the snapshot that it follows is not".to_owned();
            return Err(Error::Damaged { path, line: 1, what });
        }
        check_copies(args.min_copies, settings.replica_count)?;
        let cluster = draw_number()?;
        folder.write_snapshot(cluster, &Coordinator::new(settings.clone()).snapshot())?;
        log::info!("founded cluster {cluster:032x} in {}", args.dir.display());
    }
    let cluster_state = folder.read(settings, (args.slots, args.replicas))?;
    check_copies(args.min_copies, cluster_state.machine.map().replica_count())?;
    Ok(cluster_state)
}

/// Refuses a `--min-copies` above the number of copies, because no write would ever be accepted.
fn check_copies(asked: usize, replica_count: usize) -> Result<(), Error> {
    if asked > replica_count {
        return Err(Error::MinCopies { asked, replica_count });
    }
    Ok(())
}

/// Draws a random number for a new cluster.
fn draw_number() -> Result<u128, Error> {
    let mut bytes = [0; 16];
    let drawn = std::fs::File::open("/dev/urandom").and_then(|mut f| f.read_exact(&mut bytes));
    drawn.map_err(|cause| Error::System { what: "draw a random number", cause })?;
    Ok(u128::from_ne_bytes(bytes))
}
