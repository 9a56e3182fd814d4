//! The router's released names.
//!
//! **Owns** nothing.
//!
//! **May call** `event`.

use budget::Way;
use hashring::Token;

use super::event::{Access, Route};
pub use super::event::{
    RouterAction as Action, RouterEvent as Event, RouterView as View, TryOutcome as Outcome,
};
use crate::types::SlotId;

/// What the router must know of a command, a transaction or a script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Command {
    /// The slot of its keys.
    pub slot: SlotId,
    /// A [hash](Self::hash_of) of its key; `None` if it may be multi-key.
    pub key: Option<u64>,
    /// Equal for writes that are the same command, the same script, or transactions of the same
    /// ones.
    pub shape: u64,
    /// What it does.
    pub access: Access,
    /// Whether it may hold up its server.
    pub is_script: bool,
    /// Whether no single primary can execute it, so that it must run as a
    /// [transaction](crate::txn).
    pub is_spanning: bool,
}

impl Command {
    /// Returns the first half of a key's token. Keys that share it have one slot, so they keep
    /// their order.
    #[must_use]
    pub fn hash_of(token: Token) -> u64 {
        Route::hash_of(token)
    }
}

impl From<Command> for Route {
    fn from(Command { slot, key, shape, access, is_script, is_spanning }: Command) -> Self {
        let way = if is_spanning { Way::Batch } else { Way::ShortWrite };
        Self { slot, key, shape, access, may_run_long: is_script, way, exit: None }
    }
}
