//! Looks the master up, and tells this server's subscribers when it has changed.
//!
//! Each look-up asks all servers, so a killed master is not named again, and a cluster without
//! Sentinel clients sends nothing.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::master::{Candidate, Named, Readiness, choose};
use super::requests::CANDIDATE;
use crate::pubsub::exchange::Exchange;
use crate::pubsub::subscriptions::{Kind, Message};
use crate::server::Shared;

/// The channel on which a change of the master is announced.
pub(crate) const SWITCH_CHANNEL: &[u8] = b"+switch-master";

/// A server's state as a Sentinel.
#[derive(Debug, Default)]
pub struct Sentinel {
    /// `None` until the server takes clients.
    own: Mutex<Option<Own>>,
    named: Mutex<Named>,
    /// Whether any server has looked the master up. Until then `PSUBSCRIBE *` hears of no change.
    is_used: AtomicBool,
}

#[derive(Debug)]
struct Own {
    run_id: u128,
    address: SocketAddr,
    readiness: Readiness,
}

/// The result of a look-up.
pub(crate) struct Found {
    pub(crate) master: Option<Candidate>,
    /// The other servers that have answered.
    pub(crate) peers: Vec<Candidate>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Sentinel {
    /// Says that this server takes Redis clients at `address`. It counts as ready for `lapse_max`
    /// after each call of [`note_ready`](Self::note_ready).
    pub fn begin(&self, run_id: u128, address: SocketAddr, lapse_max: Duration) {
        *lock(&self.own) = Some(Own { run_id, address, readiness: Readiness::new(lapse_max) });
    }

    /// Says that this server is ready, at this time of day.
    pub fn note_ready(&self, now_ms: u64) {
        if let Some(own) = &mut *lock(&self.own) {
            own.readiness.note_ready(Instant::now(), now_ms);
        }
    }

    /// Says that this server has begun to stop.
    pub fn note_stop(&self) {
        if let Some(own) = &mut *lock(&self.own) {
            own.readiness.note_stop();
        }
    }

    /// Returns whether any server has looked the master up since this one started.
    fn is_used(&self) -> bool {
        self.is_used.load(Relaxed)
    }

    /// Returns this server's answer to a look-up.
    pub(super) fn offer(&self) -> Option<Candidate> {
        self.is_used.store(true, Relaxed);
        lock(&self.own).as_ref().map(|own| Candidate {
            run_id: own.run_id,
            address: own.address,
            ready_since_ms: own.readiness.since_ms(Instant::now()),
        })
    }
}

impl Exchange {
    /// Asks all servers, and announces the master if it has changed.
    pub(crate) fn look_up_master(&self) -> Found {
        let sentinel = &self.shared.sentinel;
        let begun_at = Instant::now();
        let answers = self.texts_of_peers(CANDIDATE, &[]);
        let peers: Vec<_> = answers.iter().filter_map(|text| Candidate::parse(text)).collect();
        let master = choose(peers.iter().copied().chain(sentinel.offer()));
        // The lock keeps announcements in order. Their delivery never waits.
        let mut named = lock(&sentinel.named);
        if let Some(new) = master
            && let Some(old) = named.update(new.address, begun_at)
        {
            self.shared.announce_switch(old, new.address);
        }
        Found { master, peers }
    }

    /// Looks the master up if a client of this server listens for a change. Returns whether one does.
    #[doc(hidden)]
    pub fn watch_master(&self) -> bool {
        let Shared { sentinel, subscriptions, .. } = &*self.shared;
        let has_listeners =
            sentinel.is_used() && subscriptions.receiver_count(Kind::Channel, SWITCH_CHANNEL) > 0;
        if has_listeners {
            self.look_up_master();
        }
        has_listeners
    }
}

impl Shared {
    /// Returns the server's state as a Sentinel.
    #[doc(hidden)]
    pub fn sentinel(&self) -> &Sentinel {
        &self.sentinel
    }

    /// Returns whether Sentinel clients would take a message for a change of their master. They
    /// would send their passwords to the address in it, so they must not get it from a client.
    pub(crate) fn is_announcement(&self, message: Message<'_>) -> bool {
        if message.kind != Kind::Channel || message.channel != SWITCH_CHANNEL {
            return false;
        }
        // Some clients trim the message, or ignore the case of names.
        let mut words = message.payload.trim_ascii_start().split(u8::is_ascii_whitespace);
        let first = words.next().unwrap_or_default();
        self.appearance.sentinel_names.iter().any(|it| first.eq_ignore_ascii_case(it.as_bytes()))
    }

    fn announce_switch(&self, old: SocketAddr, new: SocketAddr) {
        for name in &self.appearance.sentinel_names {
            let text = format!("{name} {} {} {} {}", old.ip(), old.port(), new.ip(), new.port());
            let payload = text.as_bytes();
            let message = Message { kind: Kind::Channel, channel: SWITCH_CHANNEL, payload };
            self.subscriptions.deliver(&[message], |_| true);
        }
    }
}
