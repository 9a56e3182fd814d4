//! Tracks the keys that a connection has written or read, while their outcomes may still be
//! unknown.

use hashring::Token;
use net::Replies;

/// Maximum number of tracked keys. Beyond this limit, the connection waits until all outcomes are
/// known.
const KEY_COUNT_MAX: usize = 4096;

/// The keys of a connection's writes or reads whose outcomes may be unknown. Each key is stored as
/// the lower half of its token.
///
/// A collision between two keys costs only one needless wait.
#[derive(Debug, Default)]
pub(crate) struct UnsettledKeys {
    keys: Vec<u64>,
}

impl UnsettledKeys {
    /// Adds the keys with these `tokens`, whose outcomes other threads deliver.
    pub(crate) fn note(&mut self, tokens: &[Token], replies: &Replies) {
        if self.keys.len() >= KEY_COUNT_MAX {
            replies.wait_completed();
        }
        if replies.is_settled() || self.keys.len() >= KEY_COUNT_MAX {
            self.keys.clear();
        } else {
            self.keys.extend(tokens.iter().copied().map(half));
        }
    }

    /// Waits until the outcomes of this connection's requests for the key with this `token` are
    /// known.
    pub(crate) fn wait_for(&mut self, token: Token, replies: &Replies) {
        if self.keys.is_empty() {
            return;
        }
        if replies.is_settled() {
            self.keys.clear();
        } else if self.keys.contains(&half(token)) {
            replies.wait_completed();
            self.keys.clear();
        }
    }
}

fn half(token: Token) -> u64 {
    u64::try_from(token.0 & u128::from(u64::MAX)).unwrap_or_default()
}
