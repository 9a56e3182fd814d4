//! The differences between the three protocols: how requests are written, and how replies are parsed.
//!
//! A [`Wire`] appends requests to one buffer and parses replies from the front of another. The
//! parser gets all bytes received so far, however they were split, and returns [`Step::More`] until
//! a reply is complete. The worker's loop is compiled once for each protocol, with its `Wire`
//! inlined.
//!
//! **Owns** no state.
//!
//! **May call** the crates `protocol` and `resp`.

pub(crate) mod memcached;
pub(crate) mod redis;
pub(crate) mod ringcask;

/// The kind of a request. It determines the possible replies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Get,
    Set,
    Delete,
    /// Reads several successive entries (Ringcask only).
    Scan,
}

/// The meaning of a reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome<'a> {
    /// A set or a delete was done.
    Stored,
    /// The value that a get returned.
    Value(&'a [u8]),
    /// The lines of the entries that a scan returned, and the cursor for the next scan.
    Scanned { items: &'a [u8], next: &'a [u8] },
    /// A get or a delete found nothing.
    NotFound,
    /// An error with the server's message. Nothing was done.
    Refused(&'a [u8]),
    /// A write that may or may not take effect, with the server's message.
    Unknown(&'a [u8]),
    /// A reply for a different key than the requested one. Holds the reply's first bytes.
    OtherKey(&'a [u8]),
}

/// The result of parsing the front of the received bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step<'a> {
    /// The reply is not complete yet.
    More,
    /// The reply is complete, and takes the first `len` bytes.
    Reply { len: usize, outcome: Outcome<'a> },
    /// The bytes are not the start of any reply in this protocol.
    Nonsense,
}

/// A protocol's requests and replies.
pub(crate) trait Wire: Copy + Send {
    /// Appends a get of `key`.
    fn get(self, out: &mut Vec<u8>, key: &[u8]);

    /// Appends a set of `key`. `fill` appends its value of `value_len` bytes.
    fn set(self, out: &mut Vec<u8>, key: &[u8], value_len: usize, fill: impl FnOnce(&mut Vec<u8>));

    /// Appends a delete of `key`.
    fn delete(self, out: &mut Vec<u8>, key: &[u8]);

    /// Appends a scan of `count` entries from a cursor on; an empty cursor is the beginning. Protocols without scans
    /// append nothing.
    fn scan(self, _out: &mut Vec<u8>, _cursor: &[u8], _count: u32) {}

    /// Parses a reply to a request of this kind and key at the front of `input`. An earlier call returned `More` for
    /// the first `searched` bytes, so a protocol with long lines need not search them again.
    fn reply<'a>(self, kind: Kind, key: &[u8], input: &'a [u8], searched: usize) -> Step<'a>;
}

/// Returns the first line without its CR LF, and its length with them.
fn line(input: &[u8], searched: usize) -> Option<(&[u8], usize)> {
    let found = memchr::memchr(b'\n', input.get(searched..)?)?;
    let end = searched + found;
    let line = input.get(..end)?;
    Some((line.strip_suffix(b"\r").unwrap_or(line), end + 1))
}

/// Helpers for the tests of the three parsers.
#[cfg(test)]
pub(crate) mod testing {
    use super::*;

    /// Returns the result of a parser for `input`, after checking that it returns `More` for every shorter beginning.
    pub(crate) fn in_any_chunks<'a>(
        wire: impl Wire,
        kind: Kind,
        key: &[u8],
        input: &'a [u8],
    ) -> Step<'a> {
        for len in 0..input.len() {
            let front = &input[..len];
            for searched in 0..=len {
                assert_eq!(
                    wire.reply(kind, key, front, searched),
                    Step::More,
                    "{len} bytes, {searched} searched"
                );
            }
        }
        wire.reply(kind, key, input, 0)
    }

    /// Checks the outcome of `reply`, split anywhere and followed by other bytes.
    pub(crate) fn check(wire: impl Wire, kind: Kind, reply: &[u8], outcome: Outcome<'_>) {
        let expected = Step::Reply { len: reply.len(), outcome };
        assert_eq!(in_any_chunks(wire, kind, b"key", reply), expected);
        let longer = [reply, b"\r\nEND\r\n$-1\r\nget_error"].concat();
        assert_eq!(wire.reply(kind, b"key", &longer, 0), expected);
    }

    /// Checks that the parser rejects each of `replies` as not belonging to its protocol.
    pub(crate) fn check_nonsense(wire: impl Wire, replies: &[(Kind, &[u8])]) {
        for (kind, reply) in replies {
            let found = wire.reply(*kind, b"key", reply, 0);
            assert_eq!(found, Step::Nonsense, "{}", reply.escape_ascii());
        }
    }
}
