//! Holds back a request's *notices* until the request is committed. Notices are published messages,
//! and hints that wake blocked clients. They travel with the reply to the client's own server, in
//! an *envelope*:
//!
//! ```text
//! >3  $ the reply   * { $ name } …   * { *4 $ space  $ channel  $ payload  : place of its count, or -1 } …
//! ```
//!
//! An envelope is a RESP3 push, which no command or script can reply with. It is forwarded and
//! recorded like any reply (R47), so its messages survive a failover and are sent only once (R56).

use record_names::Name;
use resp::{Protocol, Writer, parse_integer};
use smallvec::SmallVec;

use crate::base::digits::count;
use crate::pubsub::space::ChannelSpace;
use crate::pubsub::subscriptions::Message;

/// The placeholder reply of `PUBLISH` while a request runs.
pub(crate) const NO_COUNT: &[u8] = b":0\r\n";

/// A notification to send once a request is committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Notice {
    /// The key with this name is ready: clients that are blocked on it may find something.
    Ready(Name),
    /// A published message. If the reply contains a [`NO_COUNT`] placeholder for it, `count_offset`
    /// is the placeholder's position.
    Message { space: ChannelSpace, channel: Vec<u8>, payload: Vec<u8>, count_offset: Option<usize> },
}

/// The notices of a request that has run.
#[derive(Debug, Default)]
pub struct Notices(pub(crate) Vec<Notice>);

impl Notices {
    /// Returns the request's reply, wrapped in an envelope if there are any notices.
    #[must_use]
    pub fn around(self, reply: Vec<u8>) -> Vec<u8> {
        if self.0.is_empty() {
            return reply;
        }
        let mut names = Names::new();
        let mut messages = Vec::new();
        for notice in &self.0 {
            match notice {
                Notice::Ready(name) => names.push(name),
                Notice::Message { space, channel, payload, count_offset } => {
                    messages.push((space, [channel, payload], count_offset));
                }
            }
        }
        names.sort_unstable();
        names.dedup();
        let mut envelope = Vec::with_capacity(reply.len() + 64);
        let mut out = Writer::new(&mut envelope, Protocol::Resp3);
        out.push(3);
        out.bulk(reply);
        out.array(names.len());
        names.iter().for_each(|name| out.bulk(name));
        out.array(messages.len());
        for (space, words, count_offset) in messages {
            out.array(4);
            out.bulk(space.to_word());
            words.iter().for_each(|word| out.bulk(word));
            out.integer(count_offset.map_or(-1, count));
        }
        envelope
    }

    /// Strips the envelope from a reply, unless the envelope contains messages. The hints are
    /// dropped, which is safe because hints may get lost anyway.
    #[must_use]
    pub fn without_hints(reply: &[u8]) -> &[u8] {
        Envelope::open(reply).filter(|it| it.messages.is_empty()).map_or(reply, |it| it.reply)
    }
}

/// The names of the keys that are ready. Most requests have one or two.
type Names<'a> = SmallVec<&'a [u8], 2>;

/// Consumes a line that starts with the byte `kind` from the front of `bytes`, and returns its
/// number.
#[inline]
fn take_number(kind: u8, bytes: &mut &[u8]) -> Option<i64> {
    let rest = bytes.strip_prefix(&[kind])?;
    // Most counts have one digit.
    if let [digit @ b'0'..=b'9', b'\r', b'\n', rest @ ..] = rest {
        *bytes = rest;
        return Some((digit - b'0').into());
    }
    let (digits, rest) = rest.split_at(rest.iter().position(|byte| *byte == b'\r')?);
    *bytes = rest.strip_prefix(b"\r\n")?;
    parse_integer(digits)
}

fn take_bulk<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = take_number(b'$', bytes)?.try_into().ok()?;
    let (text, rest) = bytes.split_at_checked(len)?;
    *bytes = rest.strip_prefix(b"\r\n")?;
    Some(text)
}

/// The contents of an envelope.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Envelope<'a> {
    pub(crate) reply: &'a [u8],
    pub(crate) names: Names<'a>,
    pub(crate) messages: Vec<Message<'a>>,
    /// For each message, the position of its [`NO_COUNT`] placeholder in the reply.
    count_offsets: Vec<Option<usize>>,
}

impl<'a> Envelope<'a> {
    /// Parses an envelope; `None` if `bytes` is an ordinary reply.
    #[inline]
    pub(crate) fn open(bytes: &'a [u8]) -> Option<Self> {
        bytes.starts_with(b">").then(|| Self::read(bytes))?
    }

    fn read(bytes: &'a [u8]) -> Option<Self> {
        let rest = &mut bytes.strip_prefix(b">3\r\n")?;
        let mut envelope = Self { reply: take_bulk(rest)?, ..Self::default() };
        for _ in 0..take_number(b'*', rest)? {
            envelope.names.push(take_bulk(rest)?);
        }
        for _ in 0..take_number(b'*', rest)? {
            *rest = rest.strip_prefix(b"*4\r\n")?;
            let space = ChannelSpace::of_word(take_bulk(rest)?)?;
            let channel = take_bulk(rest)?;
            let payload = take_bulk(rest)?;
            envelope.messages.push(Message { space, channel, payload });
            envelope.count_offsets.push(take_number(b':', rest)?.try_into().ok());
        }
        Some(envelope)
    }

    /// Returns the reply, with each placeholder replaced by the number of subscribers that its
    /// message reached.
    pub(crate) fn reply_with(&self, counts: Vec<i64>) -> Vec<u8> {
        let (mut reply, mut start) = (Vec::with_capacity(self.reply.len()), 0);
        let places = self.count_offsets.iter().zip(counts);
        for (offset, count) in places.filter_map(|(offset, count)| Some(((*offset)?, count))) {
            reply.extend_from_slice(self.reply.get(start..offset).unwrap_or_default());
            Writer::new(&mut reply, Protocol::Resp2).integer(count);
            start = offset + NO_COUNT.len();
        }
        reply.extend_from_slice(self.reply.get(start..).unwrap_or_default());
        reply
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pubsub::subscriptions::Kind;

    #[test]
    fn an_envelope_returns_its_reply_with_counts_and_without_duplicate_names() {
        let message = |count_offset| Notice::Message {
            space: ChannelSpace::everywhere(Kind::Shard),
            channel: b"c".to_vec(),
            payload: b"\r\n".to_vec(),
            count_offset,
        };
        let ready = || Notice::Ready(Name::from(b"k"));
        let notices = vec![ready(), message(Some(4)), message(None), ready(), message(Some(12))];
        let bytes = Notices(notices).around(b"*3\r\n:0\r\n:0\r\n:0\r\n".to_vec());
        let envelope = Envelope::open(&bytes).unwrap();
        assert_eq!(*envelope.names, [b"k"]);
        let sent = Message {
            space: ChannelSpace::everywhere(Kind::Shard),
            channel: b"c",
            payload: b"\r\n",
        };
        assert_eq!(envelope.messages, [sent; 3]);
        assert_eq!(envelope.reply_with(vec![10, 11, 12]), b"*3\r\n:10\r\n:0\r\n:12\r\n");
        assert_eq!(Notices::without_hints(&bytes), bytes);
        let hinted = Notices(vec![ready()]).around(b":1\r\n".to_vec());
        assert_eq!(Notices::without_hints(&hinted), b":1\r\n");
    }
}
