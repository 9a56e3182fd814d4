//! A password that replaces the one in a client's settings while the client runs.

use std::fmt;
use std::sync::{Arc, PoisonError, RwLock};

/// The newest password, once one has been set. Clones share it, and `Debug` hides it.
#[derive(Clone, Default)]
pub struct RenewedPassword(Arc<RwLock<Option<Vec<u8>>>>);

impl RenewedPassword {
    /// Makes new connections log in with `password`. Open ones stay as they are.
    pub fn set(&self, password: Vec<u8>) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = Some(password);
    }

    pub(crate) fn get(&self) -> Option<Vec<u8>> {
        self.0.read().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl fmt::Debug for RenewedPassword {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RenewedPassword").finish_non_exhaustive()
    }
}
