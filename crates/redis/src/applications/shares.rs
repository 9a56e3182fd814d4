//! Holds an application to its shares of this server's connections, disk and memory for keys (R123).
//!
//! The crate `applications` has the formula. The space of scripts and the memory of connections
//! apply it themselves, in `script/cache.rs` and `memory_limits.rs`.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use applications::{KeyShares, KeySpaces, Share, Shares};
use eviction::{Holdings, Overrun};
use settings::Settings;

use super::local::LocalApplication;
use crate::base::memory_limits::ClientBudget;
use crate::connection::session::Session;
use crate::shared::Shared;

/// Least time between two warnings of a kind about one application. It may stay at its share for days.
const WARNING_EVERY: Duration = Duration::from_secs(60);

/// What an application uses of this server.
#[derive(Debug, Default)]
pub(super) struct Usage {
    /// The connections that have a [`Place`].
    place_count: AtomicU64,
    /// What the last round of eviction has found, if the space for keys is divided.
    keys: Mutex<Option<KeyShares>>,
    warned_of_logins_at: Mutex<Option<Instant>>,
    warned_of_writes_at: Mutex<Option<Instant>>,
}

/// A connection's part of its application's share, until this is dropped.
#[derive(Debug)]
pub(super) struct Place(Arc<LocalApplication>);

impl Drop for Place {
    fn drop(&mut self) {
        self.0.usage.place_count.fetch_sub(1, Relaxed);
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns whether a warning is due, and notes that it is given.
fn take_warning(warned_at: &Mutex<Option<Instant>>) -> bool {
    let mut warned_at = lock(warned_at);
    let is_due = warned_at.is_none_or(|at| at.elapsed() >= WARNING_EVERY);
    if is_due {
        *warned_at = Some(Instant::now());
    }
    is_due
}

impl Session {
    /// Returns the budget for what the connection holds between its commands.
    pub(crate) fn client_budget(&self) -> Arc<ClientBudget> {
        Arc::clone(self.application().map_or(&self.shared.client_budget, |it| &it.client_budget))
    }

    /// Counts the connection for an application, unless that has its share of connections.
    pub(super) fn take_place(&self, application: &Arc<LocalApplication>) -> Option<Place> {
        let port = self.registration.info.endpoints.local.port();
        // The port counts this connection as open already.
        let free_count = self.shared.connection_room(Some(port)).free_count.saturating_add(1);
        let share_with = |held_count| Share::of_connections(held_count, free_count as u64);
        let one_more = |held_count| share_with(held_count).admits(1).then_some(held_count + 1);
        let Err(held) = application.usage.place_count.try_update(Relaxed, Relaxed, one_more) else {
            return Some(Place(Arc::clone(application)));
        };
        self.shared.stats.databases.note_refusal(application.entry().home());
        if take_warning(&application.usage.warned_of_logins_at) {
            let name = &application.name;
            let limit = share_with(held).limit;
            log::warn!(
                "refusing logins of the application {name}: it has {held} connections, and its share is {limit}"
            );
        }
        None
    }
}

impl LocalApplication {
    /// Returns its share of connections at a port that can take `free_count` more.
    pub(crate) fn connection_share(&self, free_count: usize) -> Share {
        Share::of_connections(self.usage.place_count.load(Relaxed), free_count as u64)
    }

    fn note_key_shares(&self, shares: Option<KeyShares>) {
        *lock(&self.usage.keys) = shares;
        let Some(shares) = shares else { return };
        for (what, space) in [("the disk", shares.disk), ("the memory", shares.memory)] {
            if let Some(Share { held, limit }) = space.map(|space| space.kept)
                && held > limit
                && take_warning(&self.usage.warned_of_writes_at)
            {
                log::warn!(
                    "refusing writes of the application {}: its keys take {} MiB of {what}, and its share is {} MiB",
                    self.name,
                    held >> 20,
                    limit >> 20
                );
            }
        }
    }
}

impl Shared {
    /// Returns what an application holds of this server, and what it may hold.
    pub fn shares_of(&self, application: &LocalApplication) -> Shares {
        // Rounds may have ended with the last but one application.
        let keys =
            if self.applications.count() > 1 { *lock(&application.usage.keys) } else { None };
        Shares {
            connections: application.connection_share(self.connection_room(None).free_count),
            scripts: application.scripts.loaded_share(),
            client_memory: application.client_budget.share(),
            key_memory: keys.and_then(|keys| keys.memory).map(|space| space.kept),
            disk: keys.and_then(|keys| keys.disk).map(|space| space.kept),
        }
    }

    /// Divides the disk and the memory that this server has measured. Returns the applications that
    /// have more than their shares.
    pub fn divide_space(&self, settings: &Settings, holdings: &Holdings) -> Vec<Overrun> {
        let spaces = KeySpaces::new(settings, holdings);
        let mut overruns = Vec::new();
        for (name, entry) in &settings.applications {
            let shares = spaces.shares_of(settings, name);
            if let Some(application) = self.applications.by_name(name) {
                application.note_key_shares(shares);
            }
            let Some(shares) = shares else { continue };
            let is_refused = shares.is_over();
            let surplus_ppm = shares.surplus_ppm();
            if is_refused || surplus_ppm > 0 {
                overruns.push(Overrun { databases: entry.mask().0, is_refused, surplus_ppm });
            }
        }
        overruns
    }
}
