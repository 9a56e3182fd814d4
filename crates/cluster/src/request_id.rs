//! The id by which a slot recognizes a repeated write (R24).

use crate::event::WriteOutcome;
use crate::types::Request;

/// Identifies a write. Public types represent it as the pair `(client, number)`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RequestId {
    pub(crate) client: u64,
    /// The request's number, which rises with each write of the client.
    pub(crate) number: u64,
}

impl RequestId {
    /// Returns the entry by which a slot remembers this write and its outcome.
    pub(crate) fn entry(self, outcome: WriteOutcome) -> Request {
        outcome.request(self.into())
    }

    /// Returns an entry with the next request number. Once the slot remembers it, all tries of this
    /// write are too old to be executed.
    pub(crate) fn fence(self) -> Request {
        Self { number: self.number.saturating_add(1), ..self }.entry(WriteOutcome::Void)
    }

    /// Returns the entry that says that no write of `client` is remembered.
    pub(crate) fn blank_entry(client: u64) -> Request {
        Self { client, number: 0 }.entry(WriteOutcome::Void)
    }
}

impl From<(u64, u64)> for RequestId {
    fn from((client, number): (u64, u64)) -> Self {
        Self { client, number }
    }
}

impl From<RequestId> for (u64, u64) {
    fn from(id: RequestId) -> Self {
        (id.client, id.number)
    }
}
