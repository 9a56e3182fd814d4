//! The keys that a connection has written or read and whose outcomes may be unknown so far.

use hashring::Token;
use net::Replies;

/// Most keys. With one more, the connection waits until all outcomes are known.
const KEY_COUNT_MAX: usize = 4096;

/// The keys of a connection's writes or reads whose outcomes may be unknown. Each is stored as half of its token.
///
/// If two keys have the same half, the connection only waits once without need.
#[derive(Debug, Default)]
pub(crate) struct UnsettledKeys {
    keys: Vec<u64>,
}

impl UnsettledKeys {
    /// Adds the keys at `tokens`, whose outcomes other threads deliver.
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

    /// Waits until the outcomes of this connection's requests for the key at `token` are known.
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
