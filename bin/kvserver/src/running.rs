//! Starts and stops a server. Process-level setup, such as signals and logging, is left to the
//! caller.
//!
//! Startup binds the address first, so that a busy port is detected before any file is read. Until
//! the server accepts connections, they wait in the kernel. The server then opens the store. If the
//! server belongs to a cluster and its folder has no map yet, it waits for the ECS. Finally it
//! accepts connections.
//!
//! Shutdown drains the clients, disconnects from the peers, ends the threads, and seals the store.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use access::Security;
use bitcask::{Lsn, Recovery, SlotId, Store};
use cluster::lines::Secret;
use crossbeam_channel::Sender;
use execution::{
    ConnectionLimit, EventSubscribers, Evictor, FieldRemover, IdleTimeouts, Indexer, KeyCountCache,
    Port, ServerContext, ServerFacts, SettingsDelivery, SharedDelivery, SharedRounds,
    info::sync_name,
};
use net::{HttpServer, Listener, Server};
use node::descriptors::{connection_count_max, refusal_count};
use node::promotion::{Promotion, is_standby};
use node::standalone::Layout;
use node::{DiskWatch, End, Metadata, Node, Start, Threads, highest_epoch, sync_times, wall_clock};
use process::read_secret;
use protocol::Limits;

use crate::addresses::{Addresses, Listening};
use crate::args::{Args, RedisMode};
use crate::copied_folder;
use crate::error::Error;
use crate::first_line::MainService;
use crate::memory::{MACHINE_LEN, MemoryWatch, Sizes, THREAD_STACK_LEN};
use crate::monitoring::Monitoring;
use crate::redis_ports::RedisService;
use crate::timed_service::TimedService;
use crate::watchers::Watchers;
use node::latencies::Latencies;
use node::request_counts::Counts;

/// How long clients get to finish when the server stops.
const DRAIN: Duration = Duration::from_secs(10);

/// How long other servers' connections get to finish after the clients. Those servers resend
/// anything that is lost.
const PEER_DRAIN: Duration = Duration::from_secs(1);

/// How long a stopping server waits for blocking pops, and for the workers that received their
/// jobs, before it drains the clients.
const OPEN_POPS_WAIT_MAX: Duration = Duration::from_secs(5);

/// Interval for checking whether blocking pops are still open.
const OPEN_POPS_CHECK_EVERY: Duration = Duration::from_millis(10);

/// Extra line length for the carriage returns that may surround a line, which the protocol's limits
/// do not count.
const LINE_END_LEN: usize = 2;

/// Connections reserved for the cluster's servers, beyond the limit: several for each peer, plus
/// some that are closing.
const RESERVED_COUNT: usize = 256;

/// Maximum number of bytes of answers that may be queued for another server.
const PEER_QUEUE_LEN_MAX: usize = 1 << 30;

/// Upper bound of the base for client ids. It keeps the ids exact in JavaScript and Lua, whose
/// numbers have 53 bits.
const CLIENT_ID_BASE_END: i64 = 1 << 52;

/// Maximum length of a request to a Sentinel. The longest request holds a user name and a password.
const SENTINEL_REQUEST_LEN_MAX: usize = 4096;

/// A running server.
#[derive(Debug)]
pub struct Running {
    server: Server,
    /// The port for Redis clients only.
    redis_server: Option<Server>,
    /// The port for Sentinel clients only.
    sentinel_server: Option<Server>,
    /// The port for monitors.
    metrics_server: Option<HttpServer>,
    context: Arc<ServerContext>,
    disk_watch: DiskWatch,
    memory_watch: MemoryWatch,
    watchers: Watchers,
    delivery: SettingsDelivery,
    evictor: Evictor,
    indexer: Indexer,
    node: Arc<Node>,
    threads: Threads,
}

impl Running {
    /// Starts a server, which is ready for requests when this function returns.
    ///
    /// # Errors
    /// Returns the error of the step that failed. Nothing but the data folder is left behind.
    pub fn start(args: &Args) -> Result<Self, Error> {
        let (ends, _) = crossbeam_channel::unbounded();
        Self::start_and_report(args, &AtomicBool::new(false), ends)
    }

    /// Starts a server like [`start`](Self::start). A server in a cluster reports on `ends` when it must stop, and
    /// stops waiting for the ECS when `is_ending` is set.
    pub(crate) fn start_and_report(
        args: &Args,
        is_ending: &AtomicBool,
        ends: Sender<End>,
    ) -> Result<Self, Error> {
        let limits = args.limits();
        let sizes = Sizes::of(args);
        let config = net_config(args, &limits, &sizes);
        let (secret, security) = start_security(args)?;
        security.share_connections(config.connection_count_max);
        let listeners = Listeners::bind(args, config, &security)?;
        // Start monitoring first: opening a large store takes minutes, during which monitors must
        // see that the process runs.
        let monitoring = Arc::new(Monitoring::default());
        let metrics_server = start_monitoring(args, &security, &monitoring)?;
        let addresses = Addresses::of(args, listeners.addresses(), is_ending)?;
        let Listeners { main: listener, redis: redis_listener, sentinel } = listeners;
        check_ecs_program(args, secret.as_ref(), &security)?;
        let (store, recovery) = open_store(args, &sizes)?;
        let facts = facts(args, &addresses, &config, &listener, redis_listener.as_ref());
        forget_expired_keys(&store);
        let memory = Arc::default();
        let redis = redis_state(args, &sizes).with_ports(ConnectionLimit::new(&facts, &memory));
        let context = Arc::new(ServerContext {
            rounds: SharedRounds::new(&store),
            delivery: SharedDelivery::default(),
            expired_count: 0.into(),
            has_caught_up: AtomicBool::new(args.bootstrap.is_none()),
            store,
            security,
            dialect: args.dialect,
            limits,
            call_context: call_context(args, limits),
            idle_timeouts: IdleTimeouts::new(args.idle_timeout_s),
            site: execution::SiteMark::open(&facts.dir, &redis),
            redis: Arc::new(redis),
            indexes: Arc::default(),
            key_counts: KeyCountCache::default(),
            databases: execution::DatabaseUse::default(),
            memory,
            counts: Counts::default(),
            latencies: Latencies::default(),
            history: execution::HistoryWatch::open(&facts.dir),
            facts,
        });
        let disk_watch =
            DiskWatch::start(&context.store, context.facts.dir.clone()).map_err(no_thread)?;
        let memory_watch = MemoryWatch::start(&sizes, &context).map_err(no_thread)?;
        log_connection_limit(&context);
        let (server, node, threads) =
            start_node(args, secret, listener, &context, &recovery, is_ending, ends)?;
        log_listening(args, &server);
        let watchers = Watchers::start(&context, &node, addresses.for_sentinel, args.grace_ms)
            .map_err(no_thread)?;
        let delivery = SettingsDelivery::start(&context, &node).map_err(no_thread)?;
        let evictor = Evictor::start(&context, &node).map_err(no_thread)?;
        let indexer = Indexer::start(&context, &node).map_err(no_thread)?;
        let redis_server =
            redis_listener.map(|it| serve_redis_port(it, &context, &node)).transpose()?;
        let serve_sentinel = |it| serve_sentinel_port(it, args, &context, &node);
        let sentinel_server = sentinel.map(serve_sentinel).transpose()?;
        monitoring.begin(&context, &node);
        Ok(Self {
            server,
            redis_server,
            sentinel_server,
            metrics_server,
            context,
            disk_watch,
            memory_watch,
            watchers,
            delivery,
            evictor,
            indexer,
            node,
            threads,
        })
    }

    /// Returns the listening address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.server.address()
    }

    /// Returns the listening address for Redis clients only, if there is one.
    #[must_use]
    pub fn redis_address(&self) -> Option<SocketAddr> {
        self.redis_server.as_ref().map(Server::address)
    }

    /// Returns the listening address for monitors, if there is one.
    #[must_use]
    pub fn metrics_address(&self) -> Option<SocketAddr> {
        self.metrics_server.as_ref().map(HttpServer::address)
    }

    /// Begins to leave the ring. The server reports on `ends` when it has left, or must stay.
    pub(crate) fn begin_leaving(&self) {
        self.node.begin_leaving();
    }

    /// Reports the server as not ready, and lets other servers take over its roles. Clients are
    /// still served.
    pub(crate) fn begin_stop(&self) {
        self.context.redis.sentinel().note_stop();
        self.node.begin_stop();
    }

    /// Stops the server: answers the requests that have arrived, and seals the store.
    ///
    /// # Errors
    /// If the store could not be sealed. The next start then repairs it as after a crash.
    pub fn stop(self) -> Result<(), Error> {
        self.begin_stop();
        self.end_blocking_commands();
        self.drain_clients();
        self.node.finish_stop();
        self.watchers.stop();
        self.evictor.stop();
        self.delivery.stop();
        self.indexer.stop();
        let Self {
            server,
            redis_server,
            sentinel_server,
            metrics_server,
            context,
            disk_watch,
            memory_watch,
            threads,
            ..
        } = self;
        drop(metrics_server);
        for server in sentinel_server.into_iter().chain(redis_server).chain([server]) {
            warn_of_closed(server.stop(PEER_DRAIN), PEER_DRAIN);
        }
        disk_watch.stop();
        memory_watch.stop();
        let dir = context.facts.dir.clone();
        let ended = threads.stop();
        let closed = context.store.close().map_err(|cause| Error::Store { dir, cause });
        ended.record_end(closed.is_ok()).map_err(Error::Metadata)?;
        closed?;
        log::info!("stopped after {} s", context.facts.started_at.elapsed().as_secs());
        Ok(())
    }

    /// Stops handing out jobs to blocking pops, and gives workers time to record their last job
    /// (R58).
    fn end_blocking_commands(&self) {
        self.context.redis.end_waits();
        let deadline = Instant::now() + OPEN_POPS_WAIT_MAX;
        while self.context.redis.has_open_pops(Instant::now()) && Instant::now() < deadline {
            std::thread::sleep(OPEN_POPS_CHECK_EVERY);
        }
    }

    /// Answers the requests that clients have sent, and disconnects the clients. Other servers are
    /// still served meanwhile, because no write commits without them.
    fn drain_clients(&self) {
        let servers = || self.redis_server.iter().chain([&self.server]);
        servers().for_each(Server::begin_drain);
        let deadline = Instant::now() + DRAIN;
        warn_of_closed(servers().map(|server| server.finish_drain(deadline)).sum(), DRAIN);
    }
}

fn no_thread(cause: std::io::Error) -> Error {
    Error::System { what: "start a thread", cause }
}

/// Excludes the keys that expired before this start from `INFO`'s count of expired keys.
fn forget_expired_keys(store: &bitcask::Store) {
    drop(store.all_key_counts());
    drop(store.take_expired_counts());
}

fn log_listening(args: &Args, server: &Server) {
    let dir = args.dir.display();
    let sync = sync_name(args.sync);
    log::info!("listening on {}, data in {dir}, sync {sync}", server.address());
}

/// The ports for clients and other servers.
struct Listeners {
    main: Listener,
    redis: Option<Listener>,
    sentinel: Option<Listener>,
}

impl Listeners {
    fn bind(args: &Args, config: net::Config, security: &Security) -> Result<Self, Error> {
        let bind = |port, config| {
            let listener = Listener::bind(&args.address, port, config).map_err(Error::Net)?;
            check_reachable_address(args, listener.address())?;
            security.check_exposure(listener.address()).map_err(Error::Access)?;
            Ok::<_, Error>(listener.with_tls(security.acceptor()))
        };
        let bind_redis = |port| bind(port, redis_port_config(config, security));
        let bind_sentinel = |port| bind(port, sentinel_port_config(config, security));
        Ok(Self {
            main: bind(args.port, config)?,
            redis: args.redis_port.map(bind_redis).transpose()?,
            sentinel: args.sentinel_port.map(bind_sentinel).transpose()?,
        })
    }

    fn addresses(&self) -> Listening {
        Listening {
            main: self.main.address(),
            redis: self.redis.as_ref().map(Listener::address),
            sentinel: self.sentinel.as_ref().map(Listener::address),
        }
    }
}

/// Collects the facts that a starting server reports about itself.
fn facts(
    args: &Args,
    addresses: &Addresses,
    config: &net::Config,
    listener: &Listener,
    redis_listener: Option<&Listener>,
) -> ServerFacts {
    ServerFacts {
        started_at: Instant::now(),
        address: listener.address(),
        advertise: addresses.advertised,
        names: addresses.names.clone(),
        one_address: args.one_address.clone(),
        dir: args.dir.clone(),
        backup_dir: args.backup_dir.clone(),
        sync: args.sync,
        connection_count_max: config.connection_count_max,
        connections: listener.counters(),
        redis_connections: redis_listener.map(Listener::counters),
        machine_memory_len: *MACHINE_LEN,
    }
}

/// Logs a note if the memory allows fewer connections than `--max-connections`.
fn log_connection_limit(context: &ServerContext) {
    let fitting_count = context.connection_count_max();
    let count_max = context.facts.connection_count_max;
    if fitting_count < count_max {
        log::info!("the memory allows {fitting_count} connections, not {count_max}");
    }
}

fn warn_of_closed(count: usize, limit: Duration) {
    if count > 0 {
        log::warn!("closed {count} connections that did not end within {} s", limit.as_secs());
    }
}

/// Reads the cluster's secret, the users file and the TLS files.
fn start_security(args: &Args) -> Result<(Option<Secret>, Arc<Security>), Error> {
    let secret =
        args.secret_file.as_deref().map(|path| read_secret(path, Secret::new)).transpose()?;
    let password = secret.as_ref().map(Secret::as_bytes);
    let security = Security::start(&args.access, args.bootstrap.is_some(), password);
    Ok((secret, security.map_err(Error::Access)?))
}

/// Checks that the cluster is not run by an older program, at a format level that this program
/// cannot serve (R155).
fn check_ecs_program(
    args: &Args,
    secret: Option<&Secret>,
    security: &Security,
) -> Result<(), Error> {
    let Some(ecs) = &args.bootstrap else { return Ok(()) };
    let old_node = node::find_old_node(&args.dir, ecs, secret, security.connector().as_ref());
    match old_node.map_err(Error::Metadata)? {
        Some(ecs) => Err(Error::OldCluster { ecs }),
        None => Ok(()),
    }
}

/// Opens the port for monitors, if one is configured.
fn start_monitoring(
    args: &Args,
    security: &Security,
    site: &Arc<Monitoring>,
) -> Result<Option<HttpServer>, Error> {
    let Some(port) = args.metrics_port else { return Ok(None) };
    let site = Arc::clone(site);
    let server = HttpServer::start(&args.metrics_address, port, security.acceptor(), site)
        .map_err(Error::Metrics)?;
    log::info!("listening on {} for monitors: {}/metrics", server.address(), server.url());
    Ok(Some(server))
}

fn start_node(
    args: &Args,
    secret: Option<Secret>,
    listener: Listener,
    context: &Arc<ServerContext>,
    recovery: &Recovery,
    is_ending: &AtomicBool,
    ends: Sender<End>,
) -> Result<(Server, Arc<Node>, Threads), Error> {
    let store = &context.store;
    if highest_epoch(store).0 >= Lsn::EPOCH_MAX {
        return Err(Error::NoEpoch);
    }
    let start = Start {
        dir: args.dir.clone(),
        store: store.clone(),
        config: args.cluster_config(),
        address: context.facts.advertise.unwrap_or(listener.address()).to_string(),
        ecs_address: args.bootstrap.clone(),
        secret,
        tls: context.security.connector(),
        zone: args.zone.clone(),
        names: context.facts.names.clone(),
        is_standby: args.standby,
        long_run_max: args.max_script_ms,
        connections: listener.counters(),
        run_id: fastrand::u64(1..),
        scrub: args.scrub_settings(),
    };
    let mut layout = Layout::default();
    let metadata = match &args.bootstrap {
        None if Metadata::belongs_to_member(&args.dir).map_err(Error::Metadata)? => {
            return Err(Error::OfCluster { dir: args.dir.clone() });
        }
        None => {
            check_loss(args, store)?;
            layout = layout_of(args, store)?;
            layout.log();
            None
        }
        Some(ecs) => {
            let metadata = start.load_metadata(ecs, is_ending).map_err(Error::Metadata)?;
            let metadata = metadata.ok_or(Error::Interrupted)?;
            if !metadata.has_map() {
                check_loss(args, store)?;
                layout = layout_of(args, store)?;
                check_whole(args, store, layout.slot_count, &metadata)?;
                if let Some(database) = layout.mixed.iter().next() {
                    return Err(Error::Mixed { dir: args.dir.clone(), database });
                }
            }
            Some(metadata)
        }
    };
    let (node, threads) =
        start.run_with_layout(metadata, layout, recovery, ends).map_err(Error::Metadata)?;
    node.set_subscribers(EventSubscribers::new(&context.redis, &node));
    node.set_field_remover(FieldRemover(context.call_context));
    if args.bootstrap.is_none() {
        node.begin_standalone();
    }
    let service = MainService::new(Arc::clone(context), Arc::clone(&node));
    let service = TimedService::new(service, context);
    let server = listener.start(Arc::new(service)).map_err(Error::Net)?;
    Ok((server, node, threads))
}

/// For a store that has no copy on another server, checks that no records are lost, or that the
/// operator has accepted exactly this loss (R99).
fn check_loss(args: &Args, store: &Store) -> Result<(), Error> {
    let failed = |cause| Error::Store { dir: args.dir.clone(), cause };
    let Some(id) = store.loss_id().map_err(failed)? else { return Ok(()) };
    let id = id.to_string();
    if args.accept_loss.as_ref() != Some(&id) {
        return Err(Error::Loss { dir: args.dir.clone(), id });
    }
    store.accept_loss().map_err(failed)?;
    log::warn!("the loss {id} is accepted: any key may have an older value or none");
    Ok(())
}

/// Checks that a server has all slots before it brings its data to a new cluster, because missing
/// slots would be lost.
fn check_whole(
    args: &Args,
    store: &Store,
    slot_count: u16,
    metadata: &Metadata,
) -> Result<(), Error> {
    let slots = SlotId::all().take(usize::from(slot_count));
    let missing = slots.filter(|slot| !store.has_slot(*slot)).count();
    if missing == usize::from(slot_count) {
        return Ok(());
    }
    let dir = args.dir.clone();
    if missing > 0 {
        return Err(Error::Partial { dir, missing, slot_count });
    }
    let cluster_slot_count = metadata.slot_count();
    if cluster_slot_count != slot_count {
        return Err(Error::OtherSlotCount { dir, slot_count, cluster_slot_count });
    }
    Ok(())
}

/// Returns the placement (pinned or spread) of the databases in a folder that has no map.
fn layout_of(args: &Args, store: &Store) -> Result<Layout, Error> {
    let promotion = Promotion::read(&args.dir);
    let promotion = promotion.map_err(|cause| Error::Promotion { dir: args.dir.clone(), cause })?;
    let noted = promotion.map(|it| it.placements.pinned).unwrap_or_default();
    Ok(Layout::of(store, noted, &args.unpin))
}

fn serve_redis_port(
    listener: Listener,
    context: &Arc<ServerContext>,
    node: &Arc<Node>,
) -> Result<Server, Error> {
    let service = RedisService::new(Arc::clone(context), Arc::clone(node), Port::Data);
    let server =
        listener.start(Arc::new(TimedService::new(service, context))).map_err(Error::Net)?;
    log::info!("listening for Redis clients on {}", server.address());
    Ok(server)
}

fn serve_sentinel_port(
    listener: Listener,
    args: &Args,
    context: &Arc<ServerContext>,
    node: &Arc<Node>,
) -> Result<Server, Error> {
    let port = if args.sentinel_login { Port::Sentinel } else { Port::OpenSentinel };
    let service = RedisService::new(Arc::clone(context), Arc::clone(node), port);
    let server = listener.start(Arc::new(service)).map_err(Error::Net)?;
    log::info!("listening for Sentinel clients on {}", server.address());
    Ok(server)
}

fn redis_state(args: &Args, sizes: &Sizes) -> redis::Shared {
    redis::Shared::new(appearance(args)).with_memory(sizes.clients_len(), sizes.scripts_len())
}

fn appearance(args: &Args) -> redis::Appearance {
    let has_cluster = args.bootstrap.is_some();
    let mut sentinel_names = args.sentinel_name.clone();
    sentinel_names.sort();
    sentinel_names.dedup();
    redis::Appearance {
        is_cluster_mode: args.redis_mode.map_or(has_cluster, |mode| mode == RedisMode::Cluster),
        sentinel_names,
        has_sentinel_port: args.sentinel_port.is_some(),
        // `CLIENT LIST` shows the clients of all servers, so client ids must differ between
        // servers.
        client_id_base: if has_cluster { fastrand::i64(0..CLIENT_ID_BASE_END) } else { 0 },
    }
}

fn call_context(args: &Args, limits: Limits) -> redis::CallContext {
    args.budget.choose();
    let key_len_max = args.redis_key_len_max();
    let mut cx = redis::CallContext::new(Limits { key_len_max, ..limits });
    cx.may_run_long = args.max_script_ms > redis::SHORT_RUN_MAX;
    cx
}

/// Checks that the other servers of a cluster can find this one.
fn check_reachable_address(args: &Args, address: SocketAddr) -> Result<(), Error> {
    if args.bootstrap.is_some() && address.ip().is_unspecified() && args.advertise.is_none() {
        return Err(Error::NoAddress);
    }
    Ok(())
}

fn net_config(args: &Args, limits: &Limits, sizes: &Sizes) -> net::Config {
    let reserved_count = if args.bootstrap.is_some() { RESERVED_COUNT } else { refusal_count() };
    let defaults = net::Config::default();
    net::Config {
        connection_count_max: connection_count_max(args.max_connections, &args.dir, reserved_count),
        reserved_count,
        line_len_max: limits.line_len_max().saturating_add(LINE_END_LEN),
        idle_timeout: IdleTimeouts::new(args.idle_timeout_s).lines,
        request_timeout: args.request_timeout_s,
        write_timeout: args.write_timeout_s.unwrap_or(defaults.write_timeout),
        keeps_paused_clients: args.write_timeout_s.is_none(),
        input_budget_len: sizes.buffer_len,
        reply_budget_len: sizes.buffer_len,
        // This queue holds the answers to another server: acknowledgements, and reports that are
        // sent in parts.
        queue_len_max: PEER_QUEUE_LEN_MAX,
        stack_len: THREAD_STACK_LEN,
        ..defaults
    }
}

/// Returns the settings of `--redis-port`. The port's protocol is known, so without TLS a
/// connection can be refused before the client sends anything. Only with TLS does a refusal wait
/// for the client, and need reserved connections.
fn redis_port_config(config: net::Config, security: &Security) -> net::Config {
    let reserved_count = if security.acceptor().is_some() { config.reserved_count } else { 0 };
    net::Config { reserved_count, ..config }
}

/// Returns the settings of `--sentinel-port`. Anyone may connect to this port, so its clients get
/// little memory.
fn sentinel_port_config(config: net::Config, security: &Security) -> net::Config {
    net::Config { line_len_max: SENTINEL_REQUEST_LEN_MAX, ..redis_port_config(config, security) }
}

fn open_store(args: &Args, sizes: &Sizes) -> Result<(Store, Recovery), Error> {
    if is_standby(&args.dir) {
        return Err(Error::Standby { dir: args.dir.clone() });
    }
    let failed = |cause| Error::Store { dir: args.dir.clone(), cause };
    // A server in a cluster uses the highest possible limits, because it must be able to store
    // everything that clients of any other server were allowed to store.
    let (key_len_max, value_len_max) = match args.bootstrap {
        None => (args.redis_key_len_max(), args.max_value_bytes),
        Some(_) => (bitcask::Config::KEY_LEN_CEILING, bitcask::Config::VALUE_LEN_CEILING),
    };
    let config = bitcask::Config {
        sync: args.sync,
        file_len_max: args.file_bytes,
        key_len_max,
        value_len_max,
        reserve_len: args.reserve_bytes,
        cache_len: sizes.cache_len,
        merge: bitcask::MergeConfig {
            dead_percent: args.merge_dead_percent,
            rate: args.merge_rate,
            ..bitcask::MergeConfig::default()
        },
        clock: bitcask::Clock::of_program(wall_clock::now_ms, wall_clock::merge_ms),
        ..bitcask::Config::default()
    };
    bitcask::observe_syncs(sync_times::timed);
    sizes.log();
    let open = || {
        let opened = Store::open_within(&args.dir, config.clone(), sizes.keys_len_max());
        opened.map_err(failed).inspect(|(_, recovery)| log_recovery(recovery))
    };
    let (store, recovery) = match args.bootstrap {
        None => copied_folder::open_standalone(&args.dir, open)?,
        Some(_) => open()?,
    };
    if !SlotId::all().any(|slot| store.has_slot(slot)) {
        log::info!("the data folder {} is new", args.dir.display());
    }
    Ok((store, recovery))
}

/// Logs what the store found during recovery, especially lost or damaged data.
fn log_recovery(recovery: &Recovery) {
    log::info!(
        "read {} records in {} data files, {} of them from hint files",
        recovery.record_count,
        recovery.file_count,
        recovery.hint_count
    );
    if recovery.torn_len > 0 {
        log::warn!(
            "removed {} bytes of unfinished writes, which were not acknowledged",
            recovery.torn_len
        );
    }
    for damage in &recovery.damage {
        log::error!(
            "{} is damaged at byte {} for {} bytes: {}",
            damage.path.display(),
            damage.offset,
            damage.len,
            damage.what
        );
    }
}
