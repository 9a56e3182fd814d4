//! Decides what is broadcast to which server, whose answer a client waits for, and who must be told
//! that it has missed messages (R56). It has no I/O.
//!
//! | a server | requests | its answers |
//! |---|---|---|
//! | has answered the last request in time | are sent | are awaited |
//! | is *silent*: it was late, or its link has ended | are sent | are not awaited until one comes |
//! | has [`OPEN_LEN_MAX`] bytes to answer | are dropped | |
//!
//! A message that is dropped or never answered leaves a *gap*. The next request says so.

use std::collections::BTreeMap;

use cluster::ServerId;

/// Unanswered bytes from which on a server gets no more: seconds of messages at full speed.
const OPEN_LEN_MAX: usize = 64 << 20;

/// About the memory that an unanswered request takes besides its bytes.
const REQUEST_HEAD_LEN: usize = 1024;

/// What this server knows of those that it broadcasts to.
#[derive(Debug, Default)]
pub struct Audience(BTreeMap<ServerId, Listener>);

#[derive(Debug, Default)]
struct Listener {
    open_len: usize,
    is_silent: bool,
    has_gap: bool,
}

/// What a request carries.
#[derive(Clone, Copy, Debug)]
pub struct Cargo {
    /// Its bytes.
    pub len: usize,
    /// Whether its loss leaves a gap.
    pub has_messages: bool,
}

/// A request that is to be sent.
#[derive(Clone, Copy, Debug)]
pub struct Sending {
    to: ServerId,
    cargo: Cargo,
    /// Whether it must tell the server of a gap.
    pub has_gap: bool,
    /// Whether a client waits for its answer.
    pub is_awaited: bool,
}

impl Audience {
    /// Returns how a request is sent, or `None` if it is dropped.
    pub fn begin(&mut self, to: ServerId, cargo: Cargo) -> Option<Sending> {
        let listener = self.0.entry(to).or_default();
        if listener.open_len >= OPEN_LEN_MAX {
            listener.has_gap |= cargo.has_messages;
            return None;
        }
        listener.open_len += REQUEST_HEAD_LEN + cargo.len;
        let has_gap = std::mem::take(&mut listener.has_gap);
        Some(Sending { to, cargo, has_gap, is_awaited: !listener.is_silent })
    }

    /// Notes that a request was answered, or that its link has ended.
    pub fn end(&mut self, Sending { to, cargo, has_gap, .. }: Sending, is_answered: bool) {
        let Some(listener) = self.0.get_mut(&to) else { return };
        listener.open_len = listener.open_len.saturating_sub(REQUEST_HEAD_LEN + cargo.len);
        listener.is_silent = !is_answered;
        let has_gap = has_gap && !mutant!("a gap told only once");
        listener.has_gap |= !is_answered && (has_gap || cargo.has_messages);
    }

    /// Notes that a client has waited for a server in vain.
    pub fn note_late(&mut self, server: ServerId) {
        self.0.entry(server).and_modify(|listener| listener.is_silent = true);
    }

    /// Returns whether a server is expected to answer.
    #[must_use]
    pub fn is_awaited(&self, server: ServerId) -> bool {
        self.0.get(&server).is_none_or(|listener| !listener.is_silent)
    }

    /// Returns the servers that need an empty request: to end their silence, or to learn of a gap.
    pub fn to_probe(&self) -> impl Iterator<Item = ServerId> {
        let is_due = |it: &Listener| it.open_len == 0 && (it.is_silent || it.has_gap);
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
    fn a_gap_is_told_until_the_server_has_heard_of_it_r56() {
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
        let len = OPEN_LEN_MAX - 2 * REQUEST_HEAD_LEN - MESSAGE.len - 1;
        let large = audience.begin(TO, Cargo { len, ..MESSAGE }).unwrap();
        let last = audience.begin(TO, MESSAGE).unwrap();
        assert!(first.is_awaited && !large.is_awaited && !last.has_gap);
        assert!(audience.begin(TO, MESSAGE).is_none());
        [first, large, last].into_iter().for_each(|sending| audience.end(sending, true));
        assert_eq!(audience.to_probe().next(), Some(TO));
        assert!(audience.begin(TO, PROBE).is_some_and(|next| next.has_gap && next.is_awaited));
    }
}
