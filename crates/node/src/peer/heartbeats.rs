//! Shows other servers that this one is alive, however busy it is (R16). Heartbeats have their own
//! connections and their own thread, so they never wait behind records or for the state machine's
//! lock.
//!
//! ```text
//! opened here:   `heartbeats 1 <me> <peer> [<secret>]` ─▶ the peer's terms ─▶ own terms, heartbeats, lease renewals
//! opened there:  that line ─▶ own terms ─▶ the peer's terms ─▶ heartbeats
//! ```
//!
//! The *terms* in this diagram are each side's `HeartbeatHandshake`.
//!
//! The thread that sends heartbeats is also a watchdog: it ends the process if the state machine's
//! lock is never released.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

use cluster::lines::{Reader, message_len_max, write_message};
use cluster::{Event, HeartbeatHandshake, Heartbeats, Link, Message, ServerId, Session};
use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, bounded};
use net::{Next, Replies};

use crate::clock;
use crate::node::Node;
use crate::peer::LIMITS;
use crate::peer::dialer::{Purpose, TUM_GREETING};

/// The process ends if the state machine makes no step for this long.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// How long the process waits for its last log line to be written. The log's disk may be the one
/// that hangs.
const LAST_LINE_MAX: Duration = Duration::from_secs(1);

/// The state that the heartbeat threads share with the state machine.
#[derive(Debug)]
pub(crate) struct HeartbeatState {
    /// The handshake that this server sends on each connection.
    terms: HeartbeatHandshake,
    /// The time between two heartbeats.
    interval: Duration,
    state: Mutex<State>,
    /// Wakes the ticker.
    ticker: Sender<()>,
}

/// The state that the lock guards. The lock's holder never syncs, parses values or takes the state
/// machine's lock.
#[derive(Debug)]
struct State {
    heartbeats: Heartbeats,
    senders: BTreeMap<Link, net::Sender>,
    /// The last number given to a connection that a peer opened.
    accepted_count: u64,
}

impl HeartbeatState {
    /// Returns the state without connections, and the channel that tells the ticker of lease
    /// renewals.
    pub(crate) fn new(terms: HeartbeatHandshake, interval: Duration) -> (Self, Receiver<()>) {
        let (ticker, wakeups) = bounded(1);
        let heartbeats = Heartbeats::new(interval);
        let senders = BTreeMap::new();
        let state = Mutex::new(State { heartbeats, senders, accepted_count: 0 });
        (Self { terms, interval, state, ticker }, wakeups)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the events that have arrived for the state machine since the last call.
    pub(crate) fn take_events(&self) -> Vec<Event> {
        self.lock().heartbeats.take_events()
    }

    /// Queues a message on a connection, and returns its sender, which the caller must flush.
    pub(crate) fn queue(&self, link: Link, message: &Message) -> Option<net::Sender> {
        self.lock().queue(link, message)
    }

    /// Stops or resumes the heartbeats of this server.
    pub(crate) fn mute(&self, is_muted: bool) {
        self.lock().heartbeats.mute(is_muted);
    }

    /// Returns the sender of `link` for the caller to close, if `link` is a heartbeat connection.
    pub(crate) fn sender_of(&self, link: Link) -> Option<net::Sender> {
        self.lock().senders.get(&link).cloned()
    }

    /// Counts received bytes of a large value, which show that a data connection makes progress.
    pub(super) fn count_received(&self, link: Link, len: u64) {
        self.lock().heartbeats.count_received(link, len);
    }

    /// Forgets all connections, and returns them for the caller to close.
    pub(super) fn take_senders(&self) -> Vec<net::Sender> {
        std::mem::take(&mut self.lock().senders).into_values().collect()
    }

    /// Wakes the ticker, which passes the received events to the state machine.
    fn wake_ticker(&self) {
        // A failure is harmless: the ticker was woken already, or has ended.
        self.ticker.try_send(()).unwrap_or_default();
    }
}

impl State {
    /// Queues a message on a connection, and returns its sender, which the caller must flush.
    fn queue(&self, link: Link, message: &Message) -> Option<net::Sender> {
        let sender = self.senders.get(&link)?;
        sender.queue(|line| write_message(line, message));
        Some(sender.clone())
    }
}

impl Node {
    /// Runs the thread `heartbeats`.
    pub(crate) fn send_heartbeats(&self, stopped: &Receiver<()>) {
        while stopped.recv_timeout(self.peers.heartbeats.interval) == Err(RecvTimeoutError::Timeout)
        {
            let mut state = self.peers.heartbeats.lock();
            let vitals = self.vitals();
            let due = state.heartbeats.beat(clock::now(), vitals);
            let senders: Vec<_> = due.iter().filter_map(|(to, it)| state.queue(*to, it)).collect();
            let idle_for = state.heartbeats.idle_for();
            drop(state);
            senders.iter().for_each(net::Sender::flush);
            if idle_for >= IDLE_MAX {
                end_stuck_process(vitals.syncs.running);
            }
        }
    }

    /// Opens a heartbeat connection to a peer.
    pub(crate) fn dial_heartbeats(self: &Arc<Self>, link: Link, address: String) {
        self.dial_for_machine(Purpose::Heartbeats, link, address, move |node, replies| {
            HeartbeatSession::new(node, link, replies)
        });
    }
}

/// Ends the process, so that its supervisor starts a new one.
fn end_stuck_process(sync_running: Duration) -> ! {
    let why = match sync_running.as_secs() {
        0 => "no sync is running, so a write hangs or this is a bug".to_owned(),
        seconds => format!("a sync of the disk has not returned for {seconds} s"),
    };
    let seconds = IDLE_MAX.as_secs();
    let say = move || log::error!("stopping: the main lock has been held for {seconds} s; {why}");
    if thread::Builder::new().spawn(say).is_ok() {
        thread::sleep(LAST_LINE_MAX);
    }
    std::process::exit(1)
}

/// A heartbeat connection.
#[derive(Debug)]
pub(crate) struct HeartbeatSession {
    node: Arc<Node>,
    link: Link,
    reader: Reader,
    has_handshake: bool,
}

impl HeartbeatSession {
    fn new(node: &Arc<Node>, link: Link, replies: &mut Replies) -> Self {
        replies
            .limit_lines(message_len_max(&protocol::Limits { key_len_max: 0, value_len_max: 0 }));
        replies.limit_idle(None);
        replies.exempt_input();
        node.peers.heartbeats.lock().senders.insert(link, replies.sender());
        Self { node: Arc::clone(node), link, reader: Reader::new(LIMITS), has_handshake: false }
    }

    /// Returns the session of a connection that a peer has opened.
    pub(crate) fn accepted(node: &Arc<Node>, from: ServerId, replies: &mut Replies) -> Self {
        let mut state = node.peers.heartbeats.lock();
        state.accepted_count += 1;
        let link = Link::In(from, Session { number: state.accepted_count, ..Session::default() });
        drop(state);
        replies.sender().queue(|line| {
            write_message(line, &Message::HeartbeatHandshake(node.peers.heartbeats.terms))
        });
        Self::new(node, link, replies)
    }

    /// Records the messages in these lines, which the state machine fetches later.
    pub(crate) fn handle_lines(&mut self, lines: &[u8]) -> Next {
        for line in lines.split_inclusive(|byte| *byte == b'\n') {
            if !self.has_handshake && line.starts_with(TUM_GREETING) {
                continue;
            }
            match self.reader.read(line.strip_suffix(b"\n").unwrap_or(line)) {
                Ok(Some(Message::HeartbeatHandshake(terms))) if !self.has_handshake => {
                    self.begin(terms)
                }
                Ok(Some(message @ (Message::Heartbeat(_) | Message::Beacon(_)))) => {
                    let is_lease_renewal = matches!(message, Message::Beacon(_));
                    self.node.peers.heartbeats.lock().heartbeats.receive(
                        clock::now(),
                        self.link,
                        message,
                    );
                    if is_lease_renewal {
                        self.node.peers.heartbeats.wake_ticker();
                    }
                }
                // Log only at debug level: a peer that refuses heartbeats refuses the data
                // connection too, and the warning is logged for that connection.
                other => {
                    log::debug!("no heartbeats with server {}: {other:?}", self.link.peer());
                    return Next::Close;
                }
            }
        }
        Next::Continue
    }

    /// Starts sending heartbeats, now that the peer's handshake has arrived.
    fn begin(&mut self, terms: HeartbeatHandshake) {
        self.has_handshake = true;
        let (shared, link) = (&self.node.peers.heartbeats, self.link);
        let mut state = shared.lock();
        if let Link::Out(..) = link {
            state.queue(link, &Message::HeartbeatHandshake(shared.terms));
            shared.wake_ticker();
        }
        if let Some(first) = state.heartbeats.open(clock::now(), link, terms, self.node.vitals()) {
            state.queue(link, &first);
        }
    }
}

impl net::Session for HeartbeatSession {
    fn handle(&mut self, lines: &[u8], _: &mut Replies) -> Next {
        self.handle_lines(lines)
    }
}

impl Drop for HeartbeatSession {
    fn drop(&mut self) {
        let mut state = self.node.peers.heartbeats.lock();
        state.senders.remove(&self.link);
        state.heartbeats.close(self.link);
        drop(state);
        if let Link::Out(..) = self.link {
            self.node.handle(Event::Closed(self.link));
        }
    }
}
