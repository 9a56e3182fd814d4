//! Frames: the batches of keyspace events that a server sends to all servers, itself included,
//! while notifications are on.

use super::Events;
use super::setting::Setting;
use crate::txn::codec::{Wire, wire};
use crate::types::{Incarnation, ServerId, Version};

/// The sender of frames: one incarnation of a server.
pub type Source = (ServerId, Incarnation);

/// What a server has collected since its last frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Collected {
    pub(crate) source: Source,
    /// The version of the map whose roles the server has taken on. The server sends no more events
    /// for the slots that it had stopped leading by this version.
    pub(crate) map_version: Version,
    /// The primaries in the maps that the server has had since its last frame, each with the last
    /// version in which it was a primary.
    pub(crate) primaries: Vec<(Source, Version)>,
    /// The events that the server has committed.
    pub events: Events,
}

wire!(struct Collected { source, map_version, primaries, events });

/// One message of a server's feed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    /// The sender's setting.
    pub setting: Setting,
    /// How many frames with news the sender has made before this frame (`count_before`), and
    /// including it (`count_after`). Frames without news are only heartbeats, so their loss leaves
    /// no gap.
    pub(super) count_before: u64,
    pub(super) count_after: u64,
    /// The frame's content.
    pub collected: Collected,
}

wire!(struct Frame { setting, count_before, count_after, collected });

impl Wire for Version {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        u64::take(input).map(Self)
    }
}

impl Wire for Incarnation {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        u64::take(input).map(Self)
    }
}

impl Wire for ServerId {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0.to_be_bytes());
    }

    fn take(input: &mut &[u8]) -> Option<Self> {
        let bytes = input.split_off(..size_of::<u128>())?.try_into().ok()?;
        Some(Self(u128::from_be_bytes(bytes)))
    }
}
