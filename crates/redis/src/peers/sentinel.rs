//! Looks up the masters that Sentinel and cluster clients are sent to, and tells this server's
//! subscribers when a master changes. A *master* is the server that Ringcask names when such a
//! client asks where to connect.
//!
//! All `--sentinel-name`s share one master (R72), and each application has its own (R125).
//!
//! Each look-up asks all servers, so a killed master is never named again. A cluster that has never
//! had a Sentinel or cluster client sends no look-ups.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use applications::Stage;
use eviction::Databases;
use records::questions::ClientsQuestion;

use crate::base::glob;
use crate::peers::exchange::Exchange;
use crate::pubsub::space::ChannelSpace;
use crate::pubsub::subscriptions::{Kind, Message, Registry};
use crate::sentinel::address::{HostPort, SentinelAddresses};
use crate::sentinel::application_master::{Homes, Interest};
use crate::sentinel::channels::{CHANNELS, is_for_sentinels};
use crate::sentinel::choices::{Choices, LookUp, MasterName, Switch};
use crate::sentinel::master::{Candidate, Readiness, choose};
use crate::sentinel::shard::Shard;
use crate::shared::Shared;

/// The channel subscriptions of all clients, with or without an application.
const ALL_CHANNELS: ChannelSpace = ChannelSpace { kind: Kind::Channel, databases: Databases::ALL };

/// A server counts as nearly full while at most `1 / SPARE_PART` of its connections, or of an
/// application's quota, is free.
const SPARE_PART: usize = 10;

/// Returns whether a subscription receives announcements of a new master.
pub(crate) fn receives_master_changes(kind: Kind, name: &[u8]) -> bool {
    kind != Kind::Shard
        && is_for_sentinels(name)
        && CHANNELS.iter().any(|it| glob::matches(name, it))
}

/// A server's state as a Sentinel.
#[derive(Debug, Default)]
pub struct Sentinel {
    /// This server's addresses and readiness; `None` until the server accepts clients.
    own: Mutex<Option<Own>>,
    choices: Mutex<Choices>,
    server_count: AtomicUsize,
    interest: Mutex<Interest>,
    /// Whether any server has looked up the master. Until then `PSUBSCRIBE *` receives no
    /// announcements.
    is_used: AtomicBool,
    /// The subscribers at `--sentinel-port`. Messages from clients never reach them.
    pub(crate) subscriptions: Arc<Registry>,
}

struct Own {
    run_id: u128,
    addresses: SentinelAddresses,
    readiness: Readiness,
    /// Returns the pinned databases for which this server is the primary.
    led_databases: Box<dyn Fn() -> Databases + Send>,
}

impl fmt::Debug for Own {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Own").field("readiness", &self.readiness).finish_non_exhaustive()
    }
}

/// The result of a look-up.
pub(crate) struct Found {
    /// The other servers that have answered, followed by this server.
    all: Vec<Candidate>,
    peer_count: usize,
    /// The masters of the requested names, by the names' keys.
    masters: BTreeMap<String, Candidate>,
    has_listeners: bool,
}

impl Found {
    /// Returns the server to which a new client of a requested name is sent. If the master of a
    /// `--sentinel-name` is nearly full, the client is sent to another server. Clients are not
    /// diverted while any client of this server listens for changes of the master: go-redis
    /// listens, and would close its busy connections (R72).
    pub(crate) fn master_of(&self, name: &MasterName) -> Option<&Candidate> {
        let master = self.masters.get(name.key())?;
        if master.has_room || name.home.is_some() || self.has_listeners {
            return Some(master);
        }
        choose(self.all.iter().filter(|it| it.has_room)).or(Some(master))
    }

    /// Returns the other servers that have answered.
    pub(crate) fn peers(&self) -> &[Candidate] {
        self.all.get(..self.peer_count).unwrap_or_default()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Sentinel {
    /// Records that this server accepts Redis clients at `addresses`. The server counts as ready
    /// for `lapse_max` after each call of [`note_ready`](Self::note_ready). `led_databases` returns
    /// the bit mask of the pinned databases for which this server is the primary.
    pub fn begin(
        &self,
        run_id: u128,
        addresses: SentinelAddresses,
        lapse_max: Duration,
        led_databases: impl Fn() -> u64 + Send + 'static,
    ) {
        let readiness = Readiness::new(lapse_max);
        let led_databases = Box::new(move || Databases(led_databases()));
        *lock(&self.own) = Some(Own { run_id, addresses, readiness, led_databases });
    }

    /// Records that a client has asked for a name. `asker` is the stored database 0 of the client's
    /// application.
    pub(crate) fn note_interest(&self, name: &MasterName, asker: Option<u8>) {
        let mut interest = lock(&self.interest);
        match (name.home, asker) {
            (Some(home), None) => interest.of_plain.0 |= 1 << home,
            (None, Some(home)) => interest.in_common_names.0 |= 1 << home,
            (Some(_), Some(_)) | (None, None) => {}
        }
    }

    /// Records that this server is ready at the wall-clock time `now_ms`.
    pub fn note_ready(&self, now_ms: u64) {
        if let Some(own) = &mut *lock(&self.own) {
            own.readiness.note_ready(Instant::now(), now_ms);
        }
    }

    /// Returns the addresses at which clients reach this server; `None` until it accepts clients.
    pub(crate) fn own_addresses(&self) -> Option<SentinelAddresses> {
        lock(&self.own).as_ref().map(|own| own.addresses.clone())
    }

    /// Records that this server has begun to stop.
    pub fn note_stop(&self) {
        if let Some(own) = &mut *lock(&self.own) {
            own.readiness.note_stop();
        }
    }

    /// Returns whether any server has looked up the master since this server started.
    fn is_used(&self) -> bool {
        self.is_used.load(Relaxed)
    }
}

impl Exchange {
    /// Asks all servers, and announces the masters that have changed. Chooses a master for each
    /// name in `asked` that has none.
    pub(crate) fn look_up_masters(&self, asked: &[MasterName]) -> Found {
        let begun_at = Instant::now();
        let answers = self.texts_of_peers(ClientsQuestion::Candidate, &[]);
        let mut all: Vec<_> = answers.iter().filter_map(|text| Candidate::parse(text)).collect();
        let peer_count = all.len();
        all.extend(self.shared.candidate());
        let masters = self.shared.take_answers(&all, begun_at, asked);
        Found { all, peer_count, masters, has_listeners: self.shared.has_sentinel_listeners() }
    }

    /// Returns the shard to show to cluster clients. `home` is the stored database 0 of their
    /// application. Unlike Sentinel clients, they are not diverted from a full master, because all
    /// of them must agree on one master.
    pub(crate) fn look_up_shard(&self, home: Option<u8>) -> Option<Shard> {
        let names = self.shared.master_names(home);
        let name = names.iter().find(|name| name.home == home).or(names.first());
        let found = self.look_up_masters(name.cloned().as_slice());
        Shard::of(name.and_then(|name| found.masters.get(name.key())), &found.all)
    }

    /// Looks up the masters if the cluster has Sentinel clients, so that this server knows the
    /// other servers' choices. Returns whether a client of this server listens for changes.
    /// `server_count` counts the servers that have not left, running or not.
    pub fn watch_masters(&self, server_count: usize) -> bool {
        let sentinel = &self.shared.sentinel;
        sentinel.server_count.store(server_count, Relaxed);
        if !sentinel.is_used() {
            return false;
        }
        self.look_up_masters(&[]);
        self.shared.has_sentinel_listeners()
    }
}

impl Shared {
    /// Returns the server's state as a Sentinel.
    pub fn sentinel(&self) -> &Sentinel {
        &self.sentinel
    }

    /// Returns this server's answer to a look-up.
    pub(crate) fn candidate(&self) -> Option<Candidate> {
        self.sentinel.is_used.store(true, Relaxed);
        let room = self.connection_room(None);
        let mut crowded = Databases::default();
        for application in self.applications.all() {
            let quota = application.connection_quota(room.free_count);
            if !quota.admits(1 + quota.limit / SPARE_PART as u64) {
                crowded.0 |= application.entry().mask().0;
            }
        }
        let interest = *lock(&self.sentinel.interest);
        let choices = lock(&self.sentinel.choices).confirmed();
        lock(&self.sentinel.own).as_ref().map(|own| Candidate {
            choices,
            homes: Homes { led: (own.led_databases)(), crowded, interest },
            run_id: own.run_id,
            addresses: own.addresses.clone(),
            has_room: room.free_count > room.count_max / SPARE_PART,
            ready_since_ms: own.readiness.since_ms(Instant::now()),
        })
    }

    /// Returns the names that a client can ask for. `asker` is the stored database 0 of the
    /// client's application. An application never learns another application's name.
    pub(crate) fn master_names(&self, asker: Option<u8>) -> Vec<MasterName> {
        let common = &self.appearance.sentinel_names;
        let mut names: Vec<_> =
            common.iter().map(|text| MasterName { text: text.clone(), home: None }).collect();
        for application in self.applications.all() {
            let entry = application.entry();
            let is_shown = asker.is_none_or(|home| home == entry.home());
            // Skip an application whose name is already listed: a server may have been restarted
            // with that name as a `--sentinel-name`.
            if is_shown && entry.stage == Stage::Ready && !common.contains(&application.name) {
                names.push(MasterName { text: application.name.clone(), home: Some(entry.home()) });
            }
        }
        names
    }

    /// Returns whether Sentinel clients would mistake a message for a change of their master. They
    /// would send their passwords to the address in the message, so a client must not be able to
    /// publish it.
    pub(crate) fn is_announcement(&self, message: Message<'_>) -> bool {
        if message.space.kind != Kind::Channel || !CHANNELS.contains(&message.channel) {
            return false;
        }
        // Some clients trim the message, or ignore the case of names.
        let mut words = message.payload.trim_ascii_start().split(u8::is_ascii_whitespace);
        let first = words.find(|word| *word != b"master").unwrap_or_default();
        let is_named = |name: &MasterName| {
            first.eq_ignore_ascii_case(name.text.as_bytes())
                || name.text.eq_ignore_ascii_case("master")
        };
        // If the message reaches only one application, check only the names that this application
        // may know. Otherwise a refusal would reveal another application's name.
        let databases = message.space.databases;
        let only_listener = match databases.iter().next() {
            Some(first) if !Databases::PLAIN.has(first) => self.applications.of_database(first),
            _ => None,
        };
        self.master_names(only_listener.map(|it| it.entry().home())).iter().any(is_named)
    }

    fn sentinel_subscriptions(&self) -> &Registry {
        if self.appearance.has_sentinel_port {
            &self.sentinel.subscriptions
        } else {
            &self.subscriptions
        }
    }

    fn has_sentinel_listeners(&self) -> bool {
        let subscriptions = self.sentinel_subscriptions();
        CHANNELS.into_iter().any(|channel| subscriptions.receiver_count(ALL_CHANNELS, channel) > 0)
    }

    /// Processes the answers to a look-up, and announces the masters that have changed. Returns the
    /// masters of the requested names, by the names' keys.
    fn take_answers(
        &self,
        answers: &[Candidate],
        begun_at: Instant,
        asked: &[MasterName],
    ) -> BTreeMap<String, Candidate> {
        let interest = {
            let mut interest = lock(&self.sentinel.interest);
            answers.iter().for_each(|candidate| interest.add(candidate.homes.interest));
            *interest
        };
        let names = &self.master_names(None);
        let server_count = self.sentinel.server_count.load(Relaxed);
        let has_listeners = self.has_sentinel_listeners();
        let look_up = LookUp { begun_at, answers, server_count, names, asked, has_listeners };

        // The lock keeps announcements in order. Delivering them never blocks.
        let choices = &mut *lock(&self.sentinel.choices);
        for Switch { key, old, new } in choices.step(&look_up) {
            for name in names.iter().filter(|name| name.key() == key) {
                let hears = |listener: Option<u8>| match (name.home, listener) {
                    (None, None) => true,
                    (None, Some(own)) => interest.in_common_names.has(own),
                    (Some(home), None) => interest.of_plain.has(home),
                    (Some(home), Some(own)) => own == home,
                };
                self.announce_switch(name, &old, &new, &hears);
            }
        }
        let with_master =
            |name: &MasterName| Some((name.key().to_owned(), choices.master_of(name)?.clone()));
        asked.iter().filter_map(with_master).collect()
    }

    /// Announces a change of master as a Sentinel does. The announcement includes the old master's
    /// failure, because some clients listen only for that. `hears` selects the subscribers by their
    /// application's stored database 0.
    fn announce_switch(
        &self,
        name: &MasterName,
        old: &HostPort,
        new: &HostPort,
        hears: &dyn Fn(Option<u8>) -> bool,
    ) {
        let master = format!("{} {} {}", name.text, old.host, old.port);
        let texts = [
            format!("master {master}"),
            format!("master {master} #quorum 1/1"),
            format!("{master} {} {}", new.host, new.port),
        ];
        for (channel, text) in CHANNELS.into_iter().zip(&texts) {
            let message = Message { space: ALL_CHANNELS, channel, payload: text.as_bytes() };
            self.sentinel_subscriptions()
                .announce(message, |login| hears(login.numbering().home()));
        }
    }
}
