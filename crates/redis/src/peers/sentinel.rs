//! Looks the master up, and tells this server's subscribers when it has changed.
//!
//! Each look-up asks all servers, so a killed master is not named again, and a cluster without
//! Sentinel clients sends nothing.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::address::{HostPort, SentinelAddresses};
use super::master::{Candidate, Named, Readiness, choose, choose_with_room};
use super::requests::CANDIDATE;
use crate::glob;
use crate::pubsub::exchange::Exchange;
use crate::pubsub::space::ChannelSpace;
use crate::pubsub::subscriptions::{Kind, Message, Registry};
use crate::shared::Shared;

/// The channels on which a change of the master is announced, in that order.
const CHANNELS: [&[u8]; 3] = [b"+sdown", b"+odown", b"+switch-master"];

/// New clients are sent elsewhere while no more than this part of the connections is free.
const SPARE_PART: usize = 10;

/// What go-redis and node-redis subscribe to besides. No such event happens here.
const OTHER_NAMES: [&[u8]; 8] = [
    b"+replica-reconf-done",
    b"+slave-reconf-done",
    b"+sentinel",
    b"+slave",
    b"switch-master",
    b"[-+]sdown",
    b"[-+]odown",
    b"-sdown",
];

/// Returns whether Sentinel clients subscribe to a channel or a pattern. Any user may.
pub(crate) fn is_for_sentinels(name: &[u8]) -> bool {
    CHANNELS.contains(&name) || OTHER_NAMES.contains(&name)
}

/// Returns whether a subscription hears of changes of the master.
pub(crate) fn hears_of_changes(kind: Kind, name: &[u8]) -> bool {
    kind != Kind::Shard
        && is_for_sentinels(name)
        && CHANNELS.iter().any(|it| glob::matches(name, it))
}

/// A server's state as a Sentinel.
#[derive(Debug, Default)]
pub struct Sentinel {
    /// `None` until the server takes clients.
    own: Mutex<Option<Own>>,
    named: Mutex<Named>,
    /// Whether any server has looked the master up. Until then `PSUBSCRIBE *` hears of no change.
    is_used: AtomicBool,
    /// The subscribers at `--sentinel-port`. No message of a client reaches them.
    pub(crate) subscriptions: Arc<Registry>,
}

#[derive(Debug)]
struct Own {
    run_id: u128,
    addresses: SentinelAddresses,
    readiness: Readiness,
}

/// The result of a look-up.
pub(crate) struct Found {
    /// The server for one more client.
    pub(crate) master: Option<Candidate>,
    /// The other servers that have answered.
    pub(crate) peers: Vec<Candidate>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Sentinel {
    /// Says that this server takes Redis clients at `addresses`. It counts as ready for `lapse_max`
    /// after each call of [`note_ready`](Self::note_ready).
    pub fn begin(&self, run_id: u128, addresses: SentinelAddresses, lapse_max: Duration) {
        *lock(&self.own) = Some(Own { run_id, addresses, readiness: Readiness::new(lapse_max) });
    }

    /// Says that this server is ready, at this time of day.
    pub fn note_ready(&self, now_ms: u64) {
        if let Some(own) = &mut *lock(&self.own) {
            own.readiness.note_ready(Instant::now(), now_ms);
        }
    }

    /// Returns where clients reach this server, once it takes them.
    pub(crate) fn own_addresses(&self) -> Option<SentinelAddresses> {
        lock(&self.own).as_ref().map(|own| own.addresses.clone())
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
}

impl Exchange {
    /// Asks all servers, and announces the master if it has changed.
    pub(crate) fn look_up_master(&self) -> Found {
        let sentinel = &self.shared.sentinel;
        let begun_at = Instant::now();
        let answers = self.texts_of_peers(CANDIDATE, &[]);
        let peers: Vec<_> = answers.iter().filter_map(|text| Candidate::parse(text)).collect();
        let all: Vec<_> = peers.iter().cloned().chain(self.shared.candidate()).collect();
        // The lock keeps announcements in order. Their delivery never waits.
        let mut named = lock(&sentinel.named);
        if let Some(new) = choose(all.iter()).map(|master| &master.addresses.server)
            && let Some(old) = named.update(new, begun_at)
        {
            self.shared.announce_switch(&old, new);
        }
        Found { master: choose_with_room(&all).cloned(), peers }
    }

    /// Looks the master up if a client of this server listens for a change. Returns whether one does.
    #[doc(hidden)]
    pub fn watch_master(&self) -> bool {
        let subscriptions = self.shared.sentinel_subscriptions();
        let space = ChannelSpace::everywhere(Kind::Channel);
        let is_heard = |channel| subscriptions.receiver_count(space, channel) > 0;
        let has_listeners = self.shared.sentinel.is_used() && CHANNELS.into_iter().any(is_heard);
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

    /// Returns this server's answer to a look-up.
    pub(super) fn candidate(&self) -> Option<Candidate> {
        self.sentinel.is_used.store(true, Relaxed);
        let room = self.connection_room(None);
        lock(&self.sentinel.own).as_ref().map(|own| Candidate {
            run_id: own.run_id,
            addresses: own.addresses.clone(),
            has_room: room.free_count > room.count_max / SPARE_PART,
            ready_since_ms: own.readiness.since_ms(Instant::now()),
        })
    }

    /// Returns whether Sentinel clients would take a message for a change of their master. They
    /// would send their passwords to the address in it, so they must not get it from a client.
    pub(crate) fn is_announcement(&self, message: Message<'_>) -> bool {
        if message.space.kind != Kind::Channel || !CHANNELS.contains(&message.channel) {
            return false;
        }
        // Some clients trim the message, or ignore the case of names.
        let mut words = message.payload.trim_ascii_start().split(u8::is_ascii_whitespace);
        let first = words.find(|word| *word != b"master").unwrap_or_default();
        let is_named = |name: &String| {
            first.eq_ignore_ascii_case(name.as_bytes()) || name.eq_ignore_ascii_case("master")
        };
        self.appearance.sentinel_names.iter().any(is_named)
    }

    fn sentinel_subscriptions(&self) -> &Registry {
        if self.appearance.has_sentinel_port {
            &self.sentinel.subscriptions
        } else {
            &self.subscriptions
        }
    }

    /// Announces a change as a Sentinel does. Some clients listen only for the old master's failure.
    fn announce_switch(&self, old: &HostPort, new: &HostPort) {
        for name in &self.appearance.sentinel_names {
            let master = format!("{name} {} {}", old.host, old.port);
            let texts = [
                format!("master {master}"),
                format!("master {master} #quorum 1/1"),
                format!("{master} {} {}", new.host, new.port),
            ];
            for (channel, text) in CHANNELS.into_iter().zip(&texts) {
                let space = ChannelSpace::everywhere(Kind::Channel);
                let message = Message { space, channel, payload: text.as_bytes() };
                self.sentinel_subscriptions().announce(message);
            }
        }
    }
}
