//! Findings about a server's copies that its operator should see. The state machine cannot log, so
//! it passes these notices to the host.

use std::time::Duration;

use crate::types::{Bytes, SlotId};

/// A finding that an operator should know of.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Notice {
    /// This server lacks committed records in this many slots, and resigns from them (R100).
    Outdated(usize),
    /// This server does not serve some slots until their other servers are back, or until this much
    /// time, the rejoin grace period, has passed (R100).
    Waiting(Duration),
    /// This server's folder dates from a time when it was still copying this many slots. The server
    /// does not serve them until their other servers are back, or are told to leave (R101).
    Unfinished(usize),
    /// In this many slots, this server has committed records that the primary lacks (R101).
    Ahead(usize),
    /// In this many slots, this server has pending records that a restarted primary lacks. They are
    /// set aside, because they were acknowledged if that primary's disk is an old image (R180).
    Leftovers(usize),
    /// This server gives up this many slots to a server with a better history (R101, R103).
    GivingWay(usize),
    /// In this many slots, a comparison has found that this replica differs from its primary
    /// (R102).
    Differs(usize),
    /// This server has dropped this many copies that an operator has marked wrong (R103).
    Discarded(usize),
    /// A comparison among unverified copies has kept this key's value, which may have been deleted
    /// (R81).
    MayBeDeleted(SlotId, Bytes),
}
