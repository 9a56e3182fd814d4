//! Enforces an application's quotas of this server's connections, disk and key memory (R123).
//!
//! The crate `applications` defines the formula for a quota. `script/cache.rs` applies the formula
//! to loaded scripts, and `memory_limits.rs` to the memory of connections.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use applications::{KeyQuotas, KeySpaces, Quota, Quotas, Settings};
use eviction::{Holdings, Overrun};

use super::local::LocalApplication;
use crate::base::memory_limits::ClientBudget;
use crate::connection::session::Session;
use crate::shared::Shared;

/// Minimum interval between warnings of one kind about one application. An application may stay at
/// its quota for days.
const WARNING_EVERY: Duration = Duration::from_secs(60);

/// An application's resource usage on this server.
#[derive(Debug, Default)]
pub(super) struct Usage {
    /// The number of connections that hold a [`Place`].
    place_count: AtomicU64,
    /// The disk and memory quotas from the last eviction round; `None` if no such quotas apply.
    keys: Mutex<Option<KeyQuotas>>,
    warned_of_logins_at: Mutex<Option<Instant>>,
    warned_of_writes_at: Mutex<Option<Instant>>,
}

/// A guard that counts one connection against its application's quota until dropped.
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

/// Returns whether a warning is due, and if so restarts the interval.
fn take_warning(warned_at: &Mutex<Option<Instant>>) -> bool {
    let mut warned_at = lock(warned_at);
    let is_due = warned_at.is_none_or(|at| at.elapsed() >= WARNING_EVERY);
    if is_due {
        *warned_at = Some(Instant::now());
    }
    is_due
}

impl Session {
    /// Returns the budget for the memory that the connection holds between commands.
    pub(crate) fn client_budget(&self) -> Arc<ClientBudget> {
        Arc::clone(self.application().map_or(&self.shared.client_budget, |it| &it.client_budget))
    }

    /// Counts the connection against an application's quota. Returns `None` if the quota is used
    /// up.
    pub(super) fn take_place(&self, application: &Arc<LocalApplication>) -> Option<Place> {
        let port = self.registration.info.endpoints.local.port();
        // The port's count of open connections already includes this connection, so add it back to
        // the free count.
        let free_count = self.shared.connection_room(Some(port)).free_count.saturating_add(1);
        let quota_with = |held_count| Quota::of_connections(held_count, free_count as u64);
        let one_more = |held_count| quota_with(held_count).admits(1).then_some(held_count + 1);
        let Err(held) = application.usage.place_count.try_update(Relaxed, Relaxed, one_more) else {
            return Some(Place(Arc::clone(application)));
        };
        self.shared.stats.databases.note_refusal(application.entry().home());
        if take_warning(&application.usage.warned_of_logins_at) {
            let name = &application.name;
            let limit = quota_with(held).limit;
            log::warn!(
                "refusing logins of the application {name}: it has {held} connections, and its quota is {limit}"
            );
        }
        None
    }
}

impl LocalApplication {
    /// Returns the application's connection quota on a port that can accept `free_count` more
    /// connections.
    pub(crate) fn connection_quota(&self, free_count: usize) -> Quota {
        Quota::of_connections(self.usage.place_count.load(Relaxed), free_count as u64)
    }

    fn note_key_quotas(&self, quotas: Option<KeyQuotas>) {
        *lock(&self.usage.keys) = quotas;
        let Some(quotas) = quotas else { return };
        for (what, space) in [("the disk", quotas.disk), ("the memory", quotas.memory)] {
            if let Some(Quota { held, limit }) = space.map(|space| space.kept)
                && held > limit
                && take_warning(&self.usage.warned_of_writes_at)
            {
                log::warn!(
                    "refusing writes of the application {}: its keys take {} MiB of {what}, and its quota is {} MiB",
                    self.name,
                    held >> 20,
                    limit >> 20
                );
            }
        }
    }
}

impl Shared {
    /// Returns an application's usage and quotas on this server.
    pub fn quotas_of(&self, application: &LocalApplication) -> Quotas {
        // A single application has no key quotas. Eviction rounds may then stop, so `usage.keys`
        // may be stale and is ignored.
        let keys =
            if self.applications.count() > 1 { *lock(&application.usage.keys) } else { None };
        Quotas {
            connections: application.connection_quota(self.connection_room(None).free_count),
            scripts: application.scripts.loaded_quota(),
            client_memory: application.client_budget.quota(),
            key_memory: keys.and_then(|keys| keys.memory).map(|space| space.kept),
            disk: keys.and_then(|keys| keys.disk).map(|space| space.kept),
        }
    }

    /// Divides this server's measured disk and memory into quotas. Returns the applications that
    /// exceed theirs.
    pub fn divide_space(&self, settings: &Settings, holdings: &Holdings) -> Vec<Overrun> {
        let spaces = KeySpaces::new(settings, holdings);
        let mut overruns = Vec::new();
        for (name, entry) in &settings.applications {
            let quotas = spaces.quotas_of(settings, name);
            if let Some(application) = self.applications.by_name(name) {
                application.note_key_quotas(quotas);
            }
            let Some(quotas) = quotas else { continue };
            let is_refused = quotas.is_over();
            let surplus_ppm = quotas.surplus_ppm();
            if is_refused || surplus_ppm > 0 {
                overruns.push(Overrun { databases: entry.mask().0, is_refused, surplus_ppm });
            }
        }
        overruns
    }
}
