//! The reasons why a run leaves its execution path.

/// Why a run cannot finish on the execution path where it began. Later variants rule out more paths
/// than earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exit {
    /// The run would bring back a value that has expired since the run read it (R40).
    Expiry,
    /// The run would take away what a blocked client waits for (R90).
    Held,
    /// The run uses a key that the request does not name. Only the client's own server knows
    /// whether the user may do so.
    UndeclaredKey,
    /// The run uses a key of another slot.
    OtherSlot,
    /// The run counts the subscribers of other servers (R88).
    Subscribers,
    /// The run uses too many records or bytes.
    Size,
    /// The request's scripts have used up their time.
    Time,
    /// The run lists or counts keys, or describes the servers (R88).
    Listing,
    /// The request's scripts are long (R61).
    LongScript,
}

impl Exit {
    /// Returns whether the request needs a batch that no other request shares.
    #[must_use]
    pub fn needs_own_batch(self) -> bool {
        self >= Self::Listing
    }
}
