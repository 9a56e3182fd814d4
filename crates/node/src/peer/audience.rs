//! Keeps one slow or dead server from holding up broadcasts. [`Audience`] decides what is sent to
//! which server, whose answer a client waits for, and which servers must be told that they have
//! missed messages (R56). It does no I/O.
//!
//! | a server | requests | its answers |
//! |---|---|---|
//! | has answered the last request in time | are sent | are awaited |
//! | is *silent*: it was late, or its link has ended | are sent | are not awaited until one comes |
//! | has [`UNANSWERED_LEN_MAX`] bytes to answer | are dropped | |
//!
//! A message that is dropped or never answered leaves a *gap*. The next request to that server
//! reports the gap.
//!
//! A server misses messages without being told only if their sender dies while that server is
//! silent, or if it has just joined and is not in the sender's map yet.

use std::collections::BTreeMap;

use cluster::ServerId;

/// A server with this many unanswered bytes is sent nothing more. That is a few seconds of messages
/// at full speed.
const UNANSWERED_LEN_MAX: usize = 64 << 20;

/// The approximate memory overhead of an unanswered request, besides its own bytes.
const REQUEST_HEAD_LEN: usize = 1024;

/// What this server knows about the servers that it broadcasts to.
#[derive(Debug, Default)]
pub struct Audience(BTreeMap<ServerId, Recipient>);

#[derive(Debug, Default)]
struct Recipient {
    /// The bytes of the requests that the server has not answered yet.
    unanswered_len: usize,
    /// Whether the server was late, or its link has ended.
    is_silent: bool,
    /// Whether the next request must tell the server that it has missed messages.
    has_gap: bool,
}

/// The size and kind of a broadcast request.
#[derive(Clone, Copy, Debug)]
pub struct Cargo {
    /// The request's length in bytes.
    pub len: usize,
    /// Whether losing the request leaves a gap.
    pub has_messages: bool,
}

/// A request that is to be sent.
#[derive(Clone, Copy, Debug)]
pub struct Sending {
    to: ServerId,
    cargo: Cargo,
    /// Whether the request must tell the server of a gap.
    pub has_gap: bool,
    /// Whether a client waits for the answer.
    pub is_awaited: bool,
}

impl Audience {
    /// Begins a request to the server `to`. Returns how to send the request, or `None` if it must
    /// be dropped.
    pub fn begin(&mut self, to: ServerId, cargo: Cargo) -> Option<Sending> {
        let recipient = self.0.entry(to).or_default();
        if recipient.unanswered_len >= UNANSWERED_LEN_MAX {
            recipient.has_gap |= cargo.has_messages;
            return None;
        }
        recipient.unanswered_len += REQUEST_HEAD_LEN + cargo.len;
        let has_gap = std::mem::take(&mut recipient.has_gap);
        Some(Sending { to, cargo, has_gap, is_awaited: !recipient.is_silent })
    }

    /// Notes that a request has ended. `is_answered` is `false` if it got an error, or its link
    /// ended first.
    pub fn end(&mut self, Sending { to, cargo, has_gap, .. }: Sending, is_answered: bool) {
        let Some(recipient) = self.0.get_mut(&to) else { return };
        recipient.unanswered_len =
            recipient.unanswered_len.saturating_sub(REQUEST_HEAD_LEN + cargo.len);
        recipient.is_silent = !is_answered;
        let has_gap = has_gap && !mutant!("a gap told only once");
        recipient.has_gap |= !is_answered && (has_gap || cargo.has_messages);
    }

    /// Notes that a client's wait for this server has timed out.
    pub fn note_late(&mut self, server: ServerId) {
        self.0.entry(server).and_modify(|recipient| recipient.is_silent = true);
    }

    /// Returns whether a server is expected to answer.
    #[must_use]
    pub fn is_awaited(&self, server: ServerId) -> bool {
        self.0.get(&server).is_none_or(|recipient| !recipient.is_silent)
    }

    /// Returns the servers that need an empty request as a probe: silent servers, and servers that
    /// must be told of a gap.
    pub fn to_probe(&self) -> impl Iterator<Item = ServerId> {
        let is_due = |it: &Recipient| it.unanswered_len == 0 && (it.is_silent || it.has_gap);
        self.0.iter().filter(move |(_, it)| is_due(it)).map(|(id, _)| *id)
    }

    /// Forgets the servers that have left the cluster.
    pub fn retain(&mut self, is_member: impl Fn(ServerId) -> bool) {
        self.0.retain(|id, _| is_member(*id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TO: ServerId = ServerId(7);
    const MESSAGE: Cargo = Cargo { len: 10, has_messages: true };
    const PROBE: Cargo = Cargo { len: 10, has_messages: false };

    #[test]
    fn a_gap_is_reported_until_the_server_has_answered_r56() {
        let mut audience = Audience::default();
        for (cargo, has_gap, is_answered, is_probed) in [
            (PROBE, false, false, true),
            (MESSAGE, false, true, false),
            (MESSAGE, false, false, true),
            (PROBE, true, false, true),
            (PROBE, true, true, false),
            (MESSAGE, false, true, false),
        ] {
            let sending = audience.begin(TO, cargo).unwrap();
            assert_eq!((sending.has_gap, audience.to_probe().count()), (has_gap, 0));
            audience.end(sending, is_answered);
            assert_eq!(audience.to_probe().next(), is_probed.then_some(TO));
        }
    }

    #[test]
    fn a_late_server_is_awaited_once_and_misses_nothing_below_the_limit() {
        let mut audience = Audience::default();
        let first = audience.begin(TO, MESSAGE).unwrap();
        audience.note_late(TO);
        let len = UNANSWERED_LEN_MAX - 2 * REQUEST_HEAD_LEN - MESSAGE.len - 1;
        let large = audience.begin(TO, Cargo { len, ..MESSAGE }).unwrap();
        let last = audience.begin(TO, MESSAGE).unwrap();
        assert!(first.is_awaited && !large.is_awaited && !last.has_gap);
        assert!(audience.begin(TO, MESSAGE).is_none());
        [first, large, last].into_iter().for_each(|sending| audience.end(sending, true));
        assert_eq!(audience.to_probe().next(), Some(TO));
        assert!(audience.begin(TO, PROBE).is_some_and(|next| next.has_gap && next.is_awaited));
    }
}
