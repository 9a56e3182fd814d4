//! Findings about a server's copies that its operator should see. The state machine cannot log, so
//! it passes these notices to the host.

use std::time::Duration;

use crate::types::{Bytes, SlotId};

/// A finding that an operator should know of.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Notice {
    /// This server lacks committed records in this many slots, and resigns as their member (R100).
    Outdated(usize),
    /// This server does not serve some slots until their other servers are back, or until the
    /// rejoin grace period has passed (R100). The value is the length of that period.
    Waiting(Duration),
    /// This server's folder was restored from a time when the server was still copying this many
    /// slots. The server does not serve them until their other servers are back, or are told to
    /// leave (R101).
    Unfinished(usize),
    /// In this many slots, this server has committed records that the primary lacks (R101).
    Ahead(usize),
    /// In this many slots, this server has pending records that a restarted primary lacks. The
    /// records are saved in a separate folder, because they may be acknowledged writes: that
    /// primary's disk may have been restored from an old image (R180).
    Leftovers(usize),
    /// This server hands this many slots to a server with a better copy (R101, R103).
    GivingWay(usize),
    /// In this many slots, a comparison has found that this replica differs from its primary
    /// (R102).
    Differs(usize),
    /// This server has dropped this many copies that an operator has marked wrong (R103).
    Discarded(usize),
    /// All compared copies were damaged, and the comparison has kept this key's value, although the
    /// key may have been deleted (R81).
    MayBeDeleted(SlotId, Bytes),
}
