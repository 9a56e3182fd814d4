//! The heartbeat connections, behind a small lock of their own. `heartbeats.rs` serves them.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cluster::lines::write_message;
use cluster::{Heartbeats, Link, Message, Terms};
use crossbeam_channel::{Receiver, Sender, bounded};

/// The state that the threads of heartbeats share with the machine.
#[derive(Debug)]
pub(super) struct HeartbeatState {
    /// What this server states on each connection.
    pub(super) terms: Terms,
    pub(super) every: Duration,
    state: Mutex<State>,
    /// Wakes the ticker.
    ticker: Sender<()>,
}

/// What the lock guards. Its holder does not sync, parse values or take the machine's lock.
#[derive(Debug)]
pub(super) struct State {
    pub(super) heartbeats: Heartbeats,
    pub(super) senders: BTreeMap<Link, net::Sender>,
    /// The last number given to a connection that a peer opened.
    pub(super) accepted_count: u64,
}

impl HeartbeatState {
    /// Returns the state without connections, and the channel that tells the ticker of beacons.
    pub(super) fn new(terms: Terms, every: Duration) -> (Self, Receiver<()>) {
        let (ticker, calls) = bounded(1);
        let (heartbeats, senders) = (Heartbeats::new(every), BTreeMap::new());
        let state = Mutex::new(State { heartbeats, senders, accepted_count: 0 });
        (Self { terms, every, state, ticker }, calls)
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Has the ticker give the machine what has arrived.
    pub(super) fn wake_ticker(&self) {
        // If the ticker was woken already, or has ended, nothing more is needed.
        self.ticker.try_send(()).unwrap_or_default();
    }
}

impl State {
    /// Queues a message on a connection, and returns its sender, which the caller must flush.
    pub(super) fn queue(&self, link: Link, message: &Message) -> Option<net::Sender> {
        let sender = self.senders.get(&link)?;
        sender.queue(|line| write_message(line, message));
        Some(sender.clone())
    }
}
