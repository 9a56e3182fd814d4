//! One server's state for an application. The state lives as long as the application.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::{Duration, Instant};

use applications::Application;

use super::quotas::Usage;
use crate::base::memory_limits::ClientBudget;
use crate::functions::KnownCatalog;
use crate::script::cache::ScriptCache;
use crate::shared::Shared;

/// Minimum interval between warnings that an application lacks a database. Clients may retry often.
const WARNING_EVERY: Duration = Duration::from_secs(60);

/// This server's state for one application.
#[derive(Debug)]
pub struct LocalApplication {
    /// The application's name.
    pub name: String,
    entry: RwLock<Arc<Application>>,
    /// When this server first saw the application closed. The stored entry records no time.
    closed_at: Mutex<Option<Instant>>,
    pub(crate) scripts: ScriptCache,
    pub(crate) functions: KnownCatalog,
    pub(crate) client_budget: Arc<ClientBudget>,
    pub(super) usage: Usage,
    pub(super) connection_count: AtomicUsize,
    warned_at: Mutex<Option<Instant>>,
}

impl LocalApplication {
    pub(super) fn new(name: &str, entry: &Application, shared: &Shared) -> Self {
        Self {
            name: name.to_owned(),
            entry: RwLock::new(Arc::new(entry.clone())),
            closed_at: Mutex::new(entry.is_closed.then(Instant::now)),
            scripts: shared.scripts.for_application(),
            client_budget: Arc::new(shared.client_budget.for_application()),
            usage: Usage::default(),
            functions: KnownCatalog::default(),
            connection_count: AtomicUsize::new(0),
            warned_at: Mutex::default(),
        }
    }

    /// Returns the application's entry in the settings, as of this server's last read.
    pub fn entry(&self) -> Arc<Application> {
        Arc::clone(&self.entry.read().unwrap_or_else(PoisonError::into_inner))
    }

    pub(super) fn set_entry(&self, entry: &Application) {
        let mut closed_at = self.closed_at.lock().unwrap_or_else(PoisonError::into_inner);
        *closed_at = entry.is_closed.then(|| closed_at.unwrap_or_else(Instant::now));
        *self.entry.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(entry.clone());
    }

    /// Returns how long this server has seen the application closed; `None` if it is open.
    pub fn closed_for(&self) -> Option<Duration> {
        self.closed_at.lock().unwrap_or_else(PoisonError::into_inner).map(|at| at.elapsed())
    }

    /// Returns the number of the application's connections to this server.
    pub fn connection_count(&self) -> usize {
        self.connection_count.load(Relaxed)
    }

    /// Tells the operator that a client has tried to select a database that the application lacks.
    pub(super) fn warn_of_missing_database(&self, number: u8) {
        let mut warned_at = self.warned_at.lock().unwrap_or_else(PoisonError::into_inner);
        if warned_at.is_some_and(|at| at.elapsed() < WARNING_EVERY) {
            return;
        }
        *warned_at = Some(Instant::now());
        log::warn!(
            "the application {} lacks database {number}; {}",
            self.name,
            self.how_to_add(number)
        );
    }

    /// Returns the advice for a client that has selected a database which the application lacks.
    pub(super) fn advice_for(&self, number: u8) -> String {
        format!(
            "the application {} lacks database {number}; {}",
            self.name,
            self.how_to_add(number)
        )
    }

    fn how_to_add(&self, number: u8) -> String {
        format!("`kvclient app set {} --databases {}` adds it", self.name, number + 1)
    }
}
