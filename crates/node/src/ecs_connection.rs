//! The connection to the ECS. If it ends, the server connects again, for as long as it runs.
//!
//! ```text
//! dial ─▶ `server 1 <me> [<secret>]` ─▶ ◀─ `welcome <cluster> <slots> <replicas>` ─▶ EcsConnected ─▶ register or request …
//! ```
//!
//! Reads and writes continue without the ECS (P4). A server that has a map ignores the ECS of another cluster; a server without a
//! map stops.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use cluster::lines::{
    FROM_ECS_LEN_MAX, Fault, Opening, Secret, Welcome, read_from_ecs, read_welcome, write_opening,
    write_refusal,
};
use cluster::{Event, ServerId, Version};
use crossbeam_channel::{RecvTimeoutError, Sender, bounded};
use net::{Next, Peer, Refusal, Replies};

use crate::ecs_address::EcsAddress;
use crate::ecs_outage::EcsOutage;
use crate::host::{End, Node};
use crate::peers::refusal_line;

/// Time limit for connecting to the ECS.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// How long the ECS may take to send its welcome.
pub(crate) const WELCOME_TIMEOUT: Duration = Duration::from_secs(5);

/// The ECS, as this server knows it.
#[derive(Debug)]
pub(crate) struct EcsConnector {
    pub(crate) address: EcsAddress,
    pub(crate) outage: EcsOutage,
    pub(crate) is_dialing: AtomicBool,
    /// A connection without a welcome so far, and its start.
    pub(crate) awaiting_welcome: Mutex<Option<(Instant, net::Sender)>>,
}

impl EcsConnector {
    pub(crate) fn new(address: EcsAddress) -> Self {
        let outage = EcsOutage::new(address.clone());
        let (is_dialing, awaiting_welcome) = (AtomicBool::new(false), Mutex::default());
        Self { address, outage, is_dialing, awaiting_welcome }
    }

    /// Closes a connection if the welcome takes too long.
    pub(crate) fn close_silent_connection(&self) {
        let mut awaiting_welcome = self.awaiting_welcome();
        if awaiting_welcome.as_ref().is_some_and(|(since, _)| since.elapsed() >= WELCOME_TIMEOUT)
            && let Some((_, sender)) = awaiting_welcome.take()
        {
            self.outage.log_silent();
            sender.close();
        }
    }

    /// Returns whether there is a connection to an ECS that has not sent its welcome.
    pub(crate) fn is_awaiting_welcome(&self) -> bool {
        self.awaiting_welcome().is_some()
    }

    pub(crate) fn awaiting_welcome(&self) -> MutexGuard<'_, Option<(Instant, net::Sender)>> {
        self.awaiting_welcome.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Node {
    /// Connects to the ECS, unless a connection exists or is being made.
    pub(crate) fn connect_to_ecs(self: &Arc<Self>, ecs: &Arc<EcsConnector>) {
        if self.is_ending() || ecs.is_dialing.swap(true, Ordering::AcqRel) {
            return;
        }
        let service = Arc::new(EcsService { node: Arc::clone(self), ecs: Arc::clone(ecs) });
        let of_failure = Arc::clone(ecs);
        let failed = move |error: std::io::Error| {
            of_failure.outage.log_unreachable(&error);
            of_failure.is_dialing.store(false, Ordering::Release);
        };
        let (address, tls) = (ecs.address.as_given(), self.tls.clone());
        if let Err(error) = net::dial(address, tls, &config(), CONNECT_TIMEOUT, service, failed) {
            ecs.outage.log_unreachable(&error);
            ecs.is_dialing.store(false, Ordering::Release);
        }
    }

    /// Handles an ECS of another cluster. A server without a map stops. A server with a map continues without an ECS
    /// (P4: reads and writes do not need it), because the ECS's folder may only be missing a mount. It tells the ECS,
    /// whose status then shows this.
    fn refuse_other_cluster(&self, ecs: &EcsConnector, coordinator: &net::Sender) {
        let version = self.inspect(|core| core.machine.map().version());
        if version == Version(0) {
            return self.ends.send(End::OtherCluster).unwrap_or_default();
        }
        let cluster = self.welcome.cluster;
        let why = format!("the server belongs to cluster {cluster:032x} and has its map {version}");
        coordinator.queue(|line| write_refusal(line, &why));
        coordinator.flush();
        ecs.outage.log_other_cluster();
    }
}

fn config() -> net::Config {
    net::Config { line_len_max: FROM_ECS_LEN_MAX, ..net::Config::default() }
}

fn opening(from: ServerId, secret: Option<Secret>) -> impl FnOnce(&mut Vec<u8>) {
    move |line| write_opening(line, &Opening::Server { from, secret })
}

#[derive(Debug)]
struct EcsService {
    node: Arc<Node>,
    ecs: Arc<EcsConnector>,
}

#[derive(Debug)]
struct EcsSession {
    node: Arc<Node>,
    ecs: Arc<EcsConnector>,
    sender: net::Sender,
    has_welcome: bool,
    /// Whether it sent a message after its welcome.
    has_message: bool,
}

impl net::Service for EcsService {
    type Session = EcsSession;

    fn open(&self, peer: &Peer, replies: &mut Replies) -> EcsSession {
        self.ecs.address.note(peer.remote);
        let (node, sender) = (Arc::clone(&self.node), replies.sender());
        sender.queue(opening(node.id, node.secret.clone()));
        sender.flush();
        *self.ecs.awaiting_welcome() = Some((Instant::now(), sender.clone()));
        EcsSession {
            node,
            ecs: Arc::clone(&self.ecs),
            sender,
            has_welcome: false,
            has_message: false,
        }
    }

    fn refusal(&self, refusal: Refusal) -> Vec<u8> {
        refusal_line(&refusal.to_string())
    }
}

impl net::Session for EcsSession {
    fn handle(&mut self, lines: &[u8], _: &mut Replies) -> Next {
        for line in lines.split_inclusive(|byte| *byte == b'\n') {
            let line = line.strip_suffix(b"\n").unwrap_or(line);
            let next = match self.has_welcome {
                true => self.handle_message(line),
                false => self.handle_welcome(line),
            };
            if next == Next::Close {
                return next;
            }
        }
        Next::Continue
    }
}

impl EcsSession {
    fn handle_welcome(&mut self, line: &[u8]) -> Next {
        match read_welcome(line) {
            Ok(welcome) if welcome == self.node.welcome => {
                self.has_welcome = true;
                self.node.run(|core| {
                    core.ecs = Some(self.sender.clone());
                    core.step(Event::EcsConnected);
                });
                // Clear this last, so that there is always a sign of the connection.
                *self.ecs.awaiting_welcome() = None;
                Next::Continue
            }
            Ok(_) => {
                self.node.refuse_other_cluster(&self.ecs, &self.sender);
                Next::Close
            }
            Err(error) => {
                self.ecs.outage.log_refused(&error);
                Next::Close
            }
        }
    }

    fn handle_message(&mut self, line: &[u8]) -> Next {
        match read_from_ecs(line) {
            Ok(message) => {
                if !std::mem::replace(&mut self.has_message, true) {
                    self.ecs.outage.log_connected();
                }
                self.node.handle(Event::FromEcs(message));
                Next::Continue
            }
            Err(error) if matches!(error.fault, Fault::Refused { .. }) => {
                self.has_message = true;
                self.ecs.outage.log_refused(&error);
                Next::Close
            }
            Err(error) => {
                log::warn!("invalid message from the ECS: {error}");
                Next::Close
            }
        }
    }
}

impl Drop for EcsSession {
    fn drop(&mut self) {
        if self.has_welcome && !self.has_message && !self.node.is_ending() {
            self.ecs.outage.log_refused(&"it closes the connection without an answer");
        }
        if self.has_welcome {
            self.node.run(|core| {
                core.ecs = None;
                core.step(Event::EcsClosed);
            });
        }
        *self.ecs.awaiting_welcome() = None;
        self.ecs.is_dialing.store(false, Ordering::Release);
    }
}

/// Asks the ECS for its welcome only, for a server without stored metadata. `None` if it cannot be reached or answers
/// otherwise; `outage` logs the reason.
pub(crate) fn ask_welcome(
    address: &EcsAddress,
    from: ServerId,
    secret: Option<Secret>,
    tls: Option<tls::Connector>,
    outage: &Arc<EcsOutage>,
) -> Option<Welcome> {
    let (answer, answers) = bounded(1);
    let is_reached = Arc::new(AtomicBool::new(false));
    let service = Arc::new(WelcomeService {
        from,
        secret,
        answer,
        outage: Arc::clone(outage),
        is_reached: Arc::clone(&is_reached),
    });
    let of_failure = Arc::clone(outage);
    let failed = move |error: std::io::Error| of_failure.log_unreachable(&error);
    if let Err(error) =
        net::dial(address.as_given(), tls, &config(), CONNECT_TIMEOUT, service, failed)
    {
        outage.log_unreachable(&error);
    }
    let answer = answers.recv_timeout(WELCOME_TIMEOUT);
    if answer == Err(RecvTimeoutError::Timeout) {
        match is_reached.load(Ordering::Relaxed) {
            true => outage.log_silent(),
            false => outage.log_unreachable(&"its name is still being looked up"),
        }
    }
    answer.ok()
}

/// Requests the welcome.
#[derive(Debug)]
struct WelcomeService {
    from: ServerId,
    secret: Option<Secret>,
    answer: Sender<Welcome>,
    outage: Arc<EcsOutage>,
    is_reached: Arc<AtomicBool>,
}

/// Passes on the welcome.
#[derive(Debug)]
struct WelcomeSession {
    answer: Sender<Welcome>,
    outage: Arc<EcsOutage>,
}

impl net::Service for WelcomeService {
    type Session = WelcomeSession;

    fn open(&self, _: &Peer, replies: &mut Replies) -> WelcomeSession {
        self.is_reached.store(true, Ordering::Relaxed);
        let sender = replies.sender();
        sender.queue(opening(self.from, self.secret.clone()));
        sender.flush();
        WelcomeSession { answer: self.answer.clone(), outage: Arc::clone(&self.outage) }
    }

    fn refusal(&self, refusal: Refusal) -> Vec<u8> {
        refusal_line(&refusal.to_string())
    }
}

impl net::Session for WelcomeSession {
    fn handle(&mut self, lines: &[u8], _: &mut Replies) -> Next {
        let line = lines.split(|byte| *byte == b'\n').next().unwrap_or_default();
        match read_welcome(line) {
            Ok(welcome) => self.answer.try_send(welcome).unwrap_or_default(),
            Err(error) => self.outage.log_refused(&error),
        }
        Next::Close
    }
}
