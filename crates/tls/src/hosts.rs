//! The host names of servers that a client knows only by their IP addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The host names that a connector and its clones have learnt.
#[derive(Clone, Debug, Default)]
pub struct Hosts(Arc<Mutex<Known>>);

#[derive(Debug, Default)]
struct Known {
    proven: BTreeSet<String>,
    names: BTreeMap<String, String>,
}

impl Hosts {
    /// Returns each `host:port` whose certificate was verified for that host. These servers can be
    /// asked for the names of others.
    #[must_use]
    pub fn proven(&self) -> Vec<String> {
        self.known().proven.iter().cloned().collect()
    }

    /// Returns the name that the certificate of the server at `ip:port` must contain, if one is
    /// known.
    #[must_use]
    pub fn name_of(&self, address: &str) -> Option<String> {
        self.known().names.get(address).cloned()
    }

    /// Replaces all names. `names` maps each `ip:port` to its host name.
    pub fn set_names(&self, names: BTreeMap<String, String>) {
        self.known().names = names;
    }

    pub(crate) fn add_proven(&self, address: &str) {
        self.known().proven.insert(address.to_owned());
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
