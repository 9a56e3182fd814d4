//! Why a request is refused.

use crate::budget::Exit;

/// Why an operation was refused. Nothing was done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// Another server is responsible for the key: refresh the map.
    NotResponsible,
    /// The slot is being handed over: try again at once.
    WriteLock,
    /// The server is not on the ring, has no lease, or is not ready yet: try again.
    Stopped,
    /// Too many writes are waiting for their commit or for flow-control credit: try again later.
    Busy,
    /// The slot has fewer complete copies than a write needs.
    FewCopies,
    /// The disk or the memory of a member is full.
    Full,
    /// This server's disk has failed, and another server takes over.
    Failed,
    /// This server's disk has failed or cannot be read, and no other server has the slot.
    Broken,
    /// The keys' current values are too large to be read together.
    TooLarge,
    /// The client has already made a request with a higher number.
    OldRequest,
    /// A transaction keeps a key locked: try again later.
    Locked,
    /// The update uses keys of other slots or takes long, so it must run as a transaction. No earlier
    /// try of it has been executed, or will be.
    NeedsLocks,
    /// The update uses keys of several slots, and cannot be handed over to a batch.
    CrossSlot,
    /// A key is held by long work that is making progress, or a write that uses a full disk's
    /// reserve waits for a merge: keep trying until that ends.
    Occupied,
    /// The update's keys and the values that it reads exceed 1 GiB.
    TooMuchUsed,
    /// The update changes more than `CHANGES_LEN_MAX` bytes in one
    /// slot.
    SlotOverflow,
    /// The update's keys and values do not fit into its coordinator's memory. This refusal is never
    /// sent between servers.
    NoMemory,
    /// Like [`NeedsLocks`](Self::NeedsLocks), with the reason why the run has left its execution
    /// path.
    Left(Exit),
    /// An earlier write of the same pipeline has failed (R183). This refusal is never sent between
    /// servers.
    AfterFailure,
}

impl Refusal {
    /// What the line protocol tells a client about [`Self::FewCopies`].
    pub const FEW_COPIES_REASON: &str = "too few servers have a complete copy: run `kvclient cluster leave` for each server that is gone for good, start the others or a new one, or lower `ecs --min-copies`";

    /// What the line protocol tells a client about [`Self::AfterFailure`].
    pub const AFTER_FAILURE_REASON: &str = "an earlier write that was sent with it has failed";

    /// Returns whether the request must run again as a batch (R46).
    #[must_use]
    pub fn needs_batch(self) -> bool {
        matches!(self, Self::NeedsLocks | Self::Left(_))
    }

    /// Returns whether another try may succeed soon, here or at another server.
    #[must_use]
    pub fn is_transient(self) -> bool {
        matches!(
            self,
            Self::NotResponsible
                | Self::WriteLock
                | Self::Stopped
                | Self::Failed
                | Self::Busy
                | Self::Locked
                | Self::Occupied
        )
    }
}
