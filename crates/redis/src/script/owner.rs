//! The owner of a script: an application, or the clients without one.

use record_names::{Numbering, STORED_DATABASE_COUNT};

/// An application, identified by its stored database 0, or all clients without an application
/// together. A forwarded request has the same owner as at its client's server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Owner(u8);

/// One value for each owner.
#[derive(Debug)]
pub(crate) struct ByOwner<T>(pub(crate) [T; Owner::COUNT]);

impl Owner {
    pub(crate) const PLAIN: Self = Self(STORED_DATABASE_COUNT);
    pub(crate) const COUNT: usize = STORED_DATABASE_COUNT as usize + 1;

    /// Returns the owner of the calls with this numbering.
    pub(crate) fn of(numbering: Numbering) -> Self {
        numbering.home().and_then(Self::of_home).unwrap_or(Self::PLAIN)
    }

    /// Returns the application with this stored database 0; `None` if the number is out of range.
    pub(crate) fn of_home(home: u8) -> Option<Self> {
        (home < STORED_DATABASE_COUNT).then_some(Self(home))
    }
}

impl<T> ByOwner<T> {
    #[expect(clippy::indexing_slicing, reason = "the array has a value for each owner")]
    pub(crate) fn get(&self, owner: Owner) -> &T {
        &self.0[usize::from(owner.0)]
    }
}
