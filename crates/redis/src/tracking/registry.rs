//! The registry of the keys and prefixes that this server's clients track.
//!
//! A key is tracked until its first invalidation. The feed (the servers' stream of change events)
//! reports a change some milliseconds after the writer's reply, so it may report a write that a
//! reader has already seen. The registry therefore keeps the key's version from before the read,
//! and skips the invalidation while the key still has that version.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bitcask::reserved::cleared_database;
use eviction::Databases;
use lru::LruCache;
use resp::parse_integer;

use super::tracker::{Invalidation, Tracker};
use crate::applications::Known;
use crate::base::flag::Flag;
use crate::events::KeyEvent;
use crate::run_state::request::Request;
use crate::shared::Shared;

/// Maximum memory of tracked keys, which is enough for about Redis's limit of a million keys.
/// Beyond it, the oldest keys are invalidated.
const LEN_MAX: usize = 160 << 20;

/// The approximate memory overhead of a tracked key, and of each of its clients.
const KEY_HEAD_LEN: usize = 128;
const CLIENT_LEN: usize = size_of::<i64>();

/// Returns the version of the key with a given name, if this server knows it without asking
/// another.
pub type VersionOf<'a> = &'a dyn Fn(&[u8]) -> Option<u64>;

/// The tracked keys and prefixes of a server.
#[derive(Debug)]
pub(crate) struct Registry {
    table: Mutex<Table>,
    /// Whether the table has any client. It lets writes skip the table's lock while no client
    /// tracks keys.
    has_clients: AtomicBool,
    /// Whether the table has had a client since the last call of `take_tracking_use`.
    was_used: AtomicBool,
    len_max: usize,
}

#[derive(Debug)]
struct Table {
    clients: BTreeMap<i64, Arc<Tracker>>,
    /// The tracked keys, by [name](record_names). A disconnected client stays listed until the key
    /// changes.
    keys: LruCache<Vec<u8>, Tracked>,
    keys_len: usize,
    item_count: usize,
    prefixes: BTreeMap<Vec<u8>, BTreeSet<i64>>,
}

#[derive(Debug)]
struct Tracked {
    /// The version that the key had before all of these clients read it, if that is known.
    version: Option<u64>,
    /// The ids of the tracking clients, in ascending order.
    ids: Vec<i64>,
}

/// The numbers of tracking clients, and of what they track.
pub(crate) struct Size {
    pub(crate) client_count: usize,
    pub(crate) key_count: usize,
    pub(crate) item_count: usize,
    pub(crate) prefix_count: usize,
}

/// The invalidations that a change has caused, by client.
#[derive(Default)]
struct Due(BTreeMap<i64, (Arc<Tracker>, Vec<Invalidation>)>);

impl Due {
    fn add(&mut self, id: i64, tracker: &Arc<Tracker>, invalidation: Invalidation) {
        self.0.entry(id).or_insert_with(|| (Arc::clone(tracker), Vec::new())).1.push(invalidation);
    }

    /// Sends the invalidations. `own` names the writing client and a buffer: that client's
    /// invalidations go into the buffer, so that they follow its next reply.
    fn send(self, shared: &Shared, mut own: Option<(i64, &mut Vec<u8>)>) {
        for (id, (tracker, invalidations)) in self.0 {
            for invalidation in invalidations {
                match &mut own {
                    Some((own_id, out)) if *own_id == id => {
                        tracker.invalidate_behind_reply(invalidation, shared, out);
                    }
                    _ => tracker.invalidate(invalidation, shared),
                }
            }
            tracker.flush(shared);
        }
    }
}

impl Default for Registry {
    fn default() -> Self {
        Self::within(usize::MAX)
    }
}

impl Table {
    fn take(&mut self, name: &[u8]) -> Option<Tracked> {
        let tracked = self.keys.pop(name)?;
        self.keys_len -= KEY_HEAD_LEN + name.len() + CLIENT_LEN * tracked.ids.len();
        self.item_count -= tracked.ids.len();
        Some(tracked)
    }

    fn put(&mut self, name: &[u8], tracked: Tracked) {
        self.keys_len += KEY_HEAD_LEN + name.len() + CLIENT_LEN * tracked.ids.len();
        self.item_count += tracked.ids.len();
        self.keys.put(name.to_vec(), tracked);
    }

    fn forget_keys(&mut self) {
        self.keys = LruCache::unbounded();
        self.keys_len = 0;
        self.item_count = 0;
    }

    /// Returns whether any client may have cached a value of the key other than the current one.
    fn is_outdated(&self, name: &[u8], version_of: VersionOf<'_>) -> bool {
        let Some(tracked) = self.keys.peek(name) else { return false };
        tracked.version.is_none() || tracked.version != version_of(name)
    }

    /// Invalidates a key that may have changed. Also invalidates the name that the key has under
    /// the other placement (pinned or spread): a client may have read that name and found nothing,
    /// before the database's placement changed (R106).
    fn note_change(
        &mut self,
        name: &[u8],
        writer: Option<i64>,
        version_of: VersionOf<'_>,
        due: &mut Due,
    ) {
        if self.is_outdated(name, version_of) {
            self.invalidate(name, writer, due);
        }
        if let Some(earlier) = record_names::in_other_placement(name) {
            self.invalidate(&earlier, writer, due);
        }
    }

    /// Invalidates a key and ends its tracking. A `writer` with `NOLOOP` gets no invalidation and
    /// keeps tracking the key, because it may have read the key again since its write.
    fn invalidate(&mut self, name: &[u8], writer: Option<i64>, due: &mut Due) {
        let (Some(tracked), Some((_, key))) = (self.take(name), record_names::key_in(name)) else {
            return;
        };
        for id in tracked.ids {
            let Some(tracker) = self.clients.get(&id) else { continue };
            if writer == Some(id) && tracker.is_noloop() {
                self.put(name, Tracked { version: None, ids: vec![id] });
            } else {
                due.add(id, tracker, Some(vec![key.to_vec()]));
            }
        }
    }

    /// Tells the clients of `databases` to empty their caches. The tracked keys stay while other
    /// clients need them.
    fn invalidate_all(&mut self, databases: Databases, applications: &Known, due: &mut Due) {
        // Add the database 0 of each owning application, because an idle client may not know of a
        // database that its application has just gained.
        let homes = databases.iter().filter_map(|database| applications.home_of(database));
        let databases = Databases(homes.fold(databases.0, |bits, home| bits | 1 << home));
        let mut spared_count = 0;
        for (id, tracker) in &self.clients {
            if tracker.has_any_of(databases) {
                due.add(*id, tracker, None);
            } else {
                spared_count += 1;
            }
        }
        if spared_count == 0 {
            self.forget_keys();
        }
    }

    /// Adds a changed key to the lists of the clients that track one of its prefixes.
    fn broadcast(
        &self,
        name: &[u8],
        writer: Option<i64>,
        applications: &Known,
        lists: &mut BTreeMap<i64, BTreeSet<Vec<u8>>>,
    ) {
        let Some((database, key)) = record_names::users_key_in(name) else { return };
        for (_, ids) in self.prefixes.iter().filter(|(prefix, _)| key.starts_with(prefix)) {
            for id in ids {
                let Some(tracker) = self.clients.get(id) else { continue };
                let is_own = writer == Some(*id) && tracker.is_noloop();
                if !is_own
                    && tracker.may_be_notified_of(database, applications.home_of(database), key)
                {
                    lists.entry(*id).or_default().insert(key.to_vec());
                }
            }
        }
    }
}

impl Registry {
    /// Returns an empty registry whose keys may take the default amount of memory, or `len` bytes
    /// if that is less.
    pub(crate) fn within(len: usize) -> Self {
        let table = Table {
            clients: BTreeMap::new(),
            keys: LruCache::unbounded(),
            keys_len: 0,
            item_count: 0,
            prefixes: BTreeMap::new(),
        };
        Self {
            table: Mutex::new(table),
            has_clients: AtomicBool::new(false),
            was_used: AtomicBool::new(false),
            len_max: LEN_MAX.min(len),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }

    #[inline]
    fn has_clients(&self) -> bool {
        self.has_clients.load(Ordering::SeqCst)
    }

    /// Adds a client, or adds more prefixes to an existing client.
    pub(super) fn add(&self, id: i64, tracker: &Arc<Tracker>, prefixes: &BTreeSet<Vec<u8>>) {
        let mut table = self.lock();
        table.clients.insert(id, Arc::clone(tracker));
        for prefix in prefixes {
            table.prefixes.entry(prefix.clone()).or_default().insert(id);
        }
        self.has_clients.store(true, Ordering::SeqCst);
        self.was_used.store(true, Ordering::SeqCst);
    }

    pub(super) fn remove(&self, id: i64, prefixes: &BTreeSet<Vec<u8>>) {
        let mut table = self.lock();
        table.clients.remove(&id);
        for prefix in prefixes {
            if table.prefixes.get_mut(prefix).is_some_and(|ids| ids.remove(&id) && ids.is_empty()) {
                table.prefixes.remove(prefix);
            }
        }
        if table.clients.is_empty() {
            table.forget_keys();
            self.has_clients.store(false, Ordering::SeqCst);
        }
    }

    /// Tracks a key that a client is about to read.
    pub(super) fn track(&self, id: i64, name: &[u8], version_of: VersionOf<'_>, shared: &Shared) {
        let mut due = Due::default();
        let mut table = self.lock();
        // Keep an older version, so that the clients that have read it are still notified of the
        // change.
        let mut tracked = table
            .take(name)
            .unwrap_or_else(|| Tracked { version: version_of(name), ids: Vec::new() });
        if let Err(index) = tracked.ids.binary_search(&id) {
            tracked.ids.insert(index, id);
        }
        table.put(name, tracked);
        while table.keys_len > self.len_max
            && let Some((oldest, _)) = table.keys.peek_lru()
        {
            let oldest = oldest.clone();
            table.invalidate(&oldest, None, &mut due);
        }
        drop(table);
        due.send(shared, None);
    }

    /// Tells the clients of `databases` to empty their caches.
    pub(crate) fn invalidate_all(&self, databases: Databases, shared: &Shared) {
        let mut due = Due::default();
        let applications = shared.applications.known();
        self.lock().invalidate_all(databases, &applications, &mut due);
        due.send(shared, None);
    }

    pub(crate) fn size(&self) -> Size {
        let table = self.lock();
        Size {
            client_count: table.clients.len(),
            key_count: table.keys.len(),
            item_count: table.item_count,
            prefix_count: table.prefixes.len(),
        }
    }
}

impl Shared {
    /// Sends the invalidations for the feed's events of changed keys.
    pub fn invalidate(
        &self,
        events: &mut dyn Iterator<Item = KeyEvent<'_>>,
        version_of: VersionOf<'_>,
    ) {
        if !self.tracking.has_clients() {
            return;
        }
        let mut due = Due::default();
        let mut lists = BTreeMap::new();
        let mut cleared = Databases::default();
        let applications = self.applications.known();
        let mut table = self.tracking.lock();
        for KeyEvent { what, name, .. } in events {
            let writer = parse_integer(what);
            cleared.0 |=
                cleared_database(name).and_then(|it| 1_u64.checked_shl(it.into())).unwrap_or(0);
            table.note_change(name, writer, version_of, &mut due);
            table.broadcast(name, writer, &applications, &mut lists);
        }
        for (id, keys) in lists {
            if let Some(tracker) = table.clients.get(&id) {
                due.add(id, tracker, Some(keys.into_iter().collect()));
            }
        }
        if cleared != Databases::default() {
            table.invalidate_all(cleared, &applications, &mut due);
        }
        drop(table);
        due.send(self, None);
    }

    /// Returns whether any client of this server tracks keys.
    #[inline]
    #[must_use]
    pub fn has_tracking_clients(&self) -> bool {
        self.tracking.has_clients()
    }

    /// Invalidates the keys that a client of this server has written, before the client gets its
    /// reply. So the client reads its own writes from any of its caches. Returns the bytes that
    /// must follow that reply.
    #[must_use]
    pub fn invalidate_written(&self, request: &Request<'_>, version_of: VersionOf<'_>) -> Vec<u8> {
        let writer = request.call.cx.client_id;
        let mut due = Due::default();
        let mut table = self.tracking.lock();
        for call in request.calls().filter(|call| !call.command.is(Flag::ReadOnly)) {
            for name in call.named_keys().map(|key| call.cx.name(key)) {
                table.note_change(&name, Some(writer), version_of, &mut due);
            }
        }
        drop(table);
        let mut behind_reply = Vec::new();
        due.send(self, Some((writer, &mut behind_reply)));
        behind_reply
    }

    /// Disconnects the clients that track keys, because they may have missed a change.
    pub fn disconnect_tracking_clients(&self) {
        self.disconnect_trackers(Databases::ALL);
    }

    /// Disconnects the clients that track keys and can select this stored database (R164).
    pub fn disconnect_tracking_clients_of(&self, database: u8) {
        // Also match the owning application's database 0, because an idle client's login may lack a
        // database that its application has just gained.
        let known = self.applications.known();
        let home = known.of_database(database).map_or(database, |it| it.entry().home());
        self.disconnect_trackers([database, home].into_iter().collect());
    }

    fn disconnect_trackers(&self, databases: Databases) {
        let mut trackers: Vec<_> = self.tracking.lock().clients.values().cloned().collect();
        trackers.retain(|tracker| tracker.has_any_of(databases));
        for tracker in &trackers {
            tracker.disconnect(self);
        }
        if !trackers.is_empty() {
            let count = trackers.len();
            log::warn!("disconnected {count} clients with caches, because changes may be lost");
        }
    }

    /// Returns whether any client has tracked keys since the last call.
    pub fn take_tracking_use(&self) -> bool {
        let _table = self.tracking.lock();
        self.tracking.was_used.swap(self.tracking.has_clients(), Ordering::SeqCst)
    }
}
