//! This server's cached copy of the applications (R117).
//!
//! Logins use this copy, so they work while the ECS is down, and while the slot that stores the
//! settings lacks a primary. The thread `settings` refreshes the copy at least twice a second.
//!
//! A server is not ready until it has read the settings once. Until then, an application's login
//! waits for up to 4 s, and the server then closes the connection with `LOADING`. Client libraries
//! retry after that error, but would mistake most others for a wrong password.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use applications::site::{Visitor, Visitors};
use applications::{Application, ConnectionId, Grant, Logins, Settings};
use eviction::Databases;
use resp::Arg;

use super::endings::{CLOSING_REPLIES_MAX, Endings, REVOKED_REPLIES_MAX};
use super::local::LocalApplication;
use crate::call::CallContext;
use crate::pubsub::space::OwnChannels;
use crate::shared::Shared;

/// How long the first clients without an application wait for the server to read the settings
/// (R104).
const FIRST_READ_WAIT_MAX: Duration = Duration::from_secs(1);

/// A server's applications, and their connections.
#[derive(Debug, Default)]
pub struct Directory {
    state: Mutex<State>,
    /// Notified after each read of the settings.
    read: Condvar,
    pub(super) endings: Endings,
    /// Incremented whenever `known` changes, so that connections can detect a change without a
    /// lock.
    version: AtomicU64,
    /// When the first client began to wait for the settings.
    first_wait_at: OnceLock<Instant>,
}

#[derive(Debug, Default)]
struct State {
    logins: Logins,
    visitors: Visitors,
    known: Arc<Known>,
}

/// A snapshot of an application at one revision of the settings.
#[derive(Debug)]
pub(super) struct Admitted {
    pub(super) application: Arc<LocalApplication>,
    pub(super) entry: Arc<Application>,
    pub(super) revision: u64,
}

impl State {
    fn find(&self, name: &str) -> Option<Admitted> {
        let application = Arc::clone(self.known.by_name.get(name)?);
        Some(Admitted {
            entry: application.entry(),
            revision: self.logins.revision()?,
            application,
        })
    }

    fn was_read(&self) -> bool {
        self.logins.confirmed_revision().is_some()
    }
}

/// The applications, and the setting for pub/sub channels, as of one revision of the settings.
#[derive(Debug, Default)]
pub(crate) struct Known {
    by_name: BTreeMap<String, Arc<LocalApplication>>,
    /// Maps each stored database to its owner: the stored number of the owner's database 0, and the
    /// application itself.
    by_database: BTreeMap<u8, (u8, Arc<LocalApplication>)>,
    own_channels: OwnChannels,
}

impl Known {
    /// Returns the application that owns a stored database.
    pub(crate) fn of_database(&self, database: u8) -> Option<&Arc<LocalApplication>> {
        self.by_database.get(&database).map(|(_, application)| application)
    }

    /// Returns the stored database 0 of the application that owns `database`.
    pub(crate) fn home_of(&self, database: u8) -> Option<u8> {
        self.by_database.get(&database).map(|(home, _)| *home)
    }

    /// Returns the databases that their applications no longer own in the `newer` revision.
    fn given_up_in(&self, newer: &Self) -> impl Iterator<Item = u8> {
        self.by_database.iter().filter_map(|(database, (_, old))| {
            let is_kept = newer.of_database(*database).is_some_and(|new| Arc::ptr_eq(old, new));
            (!is_kept).then_some(*database)
        })
    }

    fn is_current(&self, settings: &Settings, own_channels: OwnChannels) -> bool {
        let mut pairs = self.by_name.iter().zip(&settings.applications);
        self.own_channels == own_channels
            && self.by_name.len() == settings.applications.len()
            && pairs.all(|((name, local), (stored_name, entry))| {
                name == stored_name && *local.entry() == *entry
            })
    }

    /// Returns the applications of the new `settings`. An application whose identity is unchanged
    /// keeps its local state.
    fn renewed(&self, settings: &Settings, own_channels: OwnChannels, shared: &Shared) -> Self {
        let mut new = Self { own_channels, ..Self::default() };
        for (name, entry) in &settings.applications {
            let local = match self
                .by_name
                .get(name)
                .filter(|old| old.entry().identity() == entry.identity())
            {
                Some(old) => {
                    old.set_entry(entry);
                    Arc::clone(old)
                }
                None => Arc::new(LocalApplication::new(name, entry, shared)),
            };
            for database in entry.mask().iter() {
                new.by_database.insert(database, (entry.home(), Arc::clone(&local)));
            }
            new.by_name.insert(name.clone(), local);
        }
        new
    }
}

impl Directory {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn known(&self) -> Arc<Known> {
        Arc::clone(&self.lock().known)
    }

    #[inline]
    pub(super) fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// Returns all applications, sorted by name.
    pub fn all(&self) -> Vec<Arc<LocalApplication>> {
        self.lock().known.by_name.values().cloned().collect()
    }

    /// Returns the number of applications.
    pub(super) fn count(&self) -> usize {
        self.lock().known.by_name.len()
    }

    /// Returns the application with this name.
    pub fn by_name(&self, name: &str) -> Option<Arc<LocalApplication>> {
        self.lock().known.by_name.get(name).cloned()
    }

    /// Returns the application that owns a stored database.
    pub fn of_database(&self, database: u8) -> Option<Arc<LocalApplication>> {
        self.lock().known.of_database(database).cloned()
    }

    /// Returns the stored database 0 of the application that owns `database`.
    pub fn home_of(&self, database: u8) -> Option<u8> {
        self.lock().known.home_of(database)
    }

    /// Returns which of the shared databases use common channels.
    pub fn own_channels(&self) -> OwnChannels {
        self.lock().known.own_channels
    }

    /// Returns the newest revision of the settings for which all revoked connections are closed;
    /// `None` until the server has read the settings.
    pub fn confirmed_revision(&self) -> Option<u64> {
        let state = self.lock();
        let revision = state.logins.confirmed_revision()?;
        Some(state.visitors.revision_max().map_or(revision, |max| revision.min(max)))
    }

    /// Returns the highest revision of the settings that the server has read, or 0.
    pub(crate) fn highest_revision(&self) -> u64 {
        self.lock().logins.highest_revision()
    }

    /// Returns whether the server is *behind the fence* (R177): it has not confirmed a change of
    /// the settings in time, and a connection that the change revoked is still open.
    pub(super) fn is_behind_fence(&self) -> bool {
        let state = self.lock();
        state.logins.is_behind_fence() || state.visitors.is_behind_fence()
    }

    /// Returns whether the site admits no clients (R213).
    pub fn is_site_closed(&self) -> bool {
        self.lock().visitors.is_closed()
    }

    /// Keeps all clients out until the first read of the settings (R214).
    pub fn assume_closed_site(&self) {
        self.lock().visitors.assume_closed();
    }

    /// Lets a connection use the data. Returns `false` if the site is closed (R213).
    pub(super) fn enter_site(&self, visitor: Visitor) -> bool {
        self.lock().visitors.enter(visitor)
    }

    /// Records that a connection no longer uses the data.
    pub(super) fn leave_site(&self, visitor: Visitor) {
        self.lock().visitors.leave(visitor);
    }

    /// Returns whether any of these databases belongs to an application whose entry in the settings
    /// is newer than `revision`.
    pub(crate) fn has_newer_owner(&self, databases: Databases, revision: u64) -> bool {
        let state = self.lock();
        databases.iter().any(|database| state.logins.has_newer_owner(database, revision))
    }

    /// Returns whether the application of a forwarded request has lost one of its databases (R126).
    #[inline]
    pub(crate) fn is_outdated(&self, cx: &CallContext) -> bool {
        cx.numbering.home().is_some()
            && self.lock().logins.is_outdated(cx.numbering, cx.settings_revision)
    }

    /// Waits briefly until a newly started server has read the settings (R104).
    pub fn await_first_read(&self) {
        let waited = self.first_wait_at.get_or_init(Instant::now).elapsed();
        self.is_read_within(FIRST_READ_WAIT_MAX.saturating_sub(waited));
    }

    /// Waits up to `limit` for the first read of the settings. Returns `false` on timeout.
    pub(super) fn is_read_within(&self, limit: Duration) -> bool {
        let waited = self.read.wait_timeout_while(self.lock(), limit, |it| !it.was_read());
        waited.unwrap_or_else(PoisonError::into_inner).0.was_read()
    }

    /// Waits up to `limit` while the application with this password digest is closed, or the server
    /// is behind the fence.
    pub(super) fn await_opening(&self, digest: &str, limit: Duration) {
        let is_closed = |state: &mut State| {
            let grant = state.logins.grant_for(digest);
            let application = grant.and_then(|grant| state.known.by_name.get(&grant.name));
            application.is_some_and(|it| it.entry().is_closed || state.logins.is_behind_fence())
        };
        drop(self.read.wait_timeout_while(self.lock(), limit, is_closed));
    }

    /// Returns the grant (the right to enter an application) for the password with this digest.
    pub(super) fn grant_for(&self, digest: &str) -> Option<Grant> {
        self.lock().logins.grant_for(digest)
    }

    /// Admits a connection to an application, and returns the application with its current entry.
    /// Returns `None` if the grant is no longer valid.
    pub(super) fn open(&self, id: ConnectionId, grant: Grant) -> Option<Admitted> {
        let mut state = self.lock();
        let admitted = state.find(&grant.name)?;
        state.logins.open(id, grant).then_some(admitted)
    }

    /// Returns an application with its current entry.
    pub(super) fn find(&self, name: &str) -> Option<Admitted> {
        self.lock().find(name)
    }

    /// Records that a connection has left its application.
    pub(super) fn close(&self, id: ConnectionId) {
        self.lock().logins.close(id);
    }

    /// Returns, for each digest, the number of connections that logged in with that password.
    pub(crate) fn password_counts(&self, digests: &[Arg<'_>]) -> Vec<usize> {
        let state = self.lock();
        digests.iter().map(|it| state.logins.count_with(&String::from_utf8_lossy(it))).collect()
    }
}

impl Shared {
    /// Applies the settings that the server has just read. Starts to close the connections whose
    /// password or database was removed, or whose application or site is closed.
    pub fn apply_settings(&self, settings: &Settings, own_channels: OwnChannels) {
        let directory = &self.applications;
        let mut state = directory.lock();
        let visitors = state.visitors.apply(settings).into_iter().collect();
        let revoked = state.logins.apply(settings).into_iter().map(Visitor::Redis).collect();
        if !state.known.is_current(settings, own_channels) {
            let renewed = state.known.renewed(settings, own_channels, self);
            state.known.given_up_in(&renewed).for_each(|it| self.stats.forget_database(it));
            state.known = Arc::new(renewed);
            directory.version.fetch_add(1, Ordering::Release);
        }
        drop(state);
        directory.read.notify_all();
        self.begin_to_end(visitors, CLOSING_REPLIES_MAX);
        self.begin_to_end(revoked, REVOKED_REPLIES_MAX);
    }
}
