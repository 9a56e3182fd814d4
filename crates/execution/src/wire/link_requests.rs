//! A request on a link between servers: a tag, then the command's name and arguments.
//!
//! ```text
//! @<RESP version>:<client>:<number>:<must be small>:<is not first>:<is retry>:<capabilities>:<quota>:<share>
//! ```
//!
//! A request to a relaxed database carries that database as an extra field (R137).
//!
//! Further fields are ignored, so that a later version can add some.

use cluster::Durability;
use node::Attempt;
use node::front_end::RoundQuota;
use resp::{Arg, Protocol, Writer, push_decimal};

/// More than the longest tag that this version writes.
const TAG_LEN_MAX: usize = 80;

/// The value that is sent in the field `<capabilities>`. Receivers ignore that field.
const CAPABILITIES: u64 = 0b11;

/// The metadata that a server attaches to a forwarded request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tag {
    /// The client's protocol.
    pub(crate) protocol: Protocol,
    /// The attempt. Its `is_update` is left unset, because the receiver derives that from the
    /// command.
    pub attempt: Attempt,
    /// Whether the request's writes may be answered before they are synced.
    pub durability: Durability,
}

/// Most requests fit into this many bytes, including their tag.
const USUAL_REQUEST_LEN: usize = 256;

/// Appends a request for another server.
pub(crate) fn write_request(tag: Tag, args: &[Arg<'_>], out: &mut Vec<u8>) {
    // Reserve the space at once, because a new buffer would otherwise grow four times.
    out.reserve(USUAL_REQUEST_LEN);
    let mut writer = Writer::new(out, Protocol::Resp2);
    writer.array(args.len() + 1);
    writer.bulk(tag.to_bytes());
    for arg in args {
        writer.bulk(arg);
    }
}

/// Encodes a limit in bytes as a field. Zero means no limit.
fn limit_field(len: usize) -> u64 {
    u32::try_from(len).unwrap_or(0).into()
}

fn limit_of(field: u64) -> usize {
    usize::try_from(field).ok().filter(|len| *len > 0).unwrap_or(usize::MAX)
}

impl Tag {
    /// Returns this server's tag for a request whose writes wait for their syncs.
    pub(crate) fn new(protocol: Protocol, attempt: Attempt) -> Self {
        Self { protocol, attempt, durability: Durability::Synced }
    }

    fn to_bytes(self) -> Vec<u8> {
        let Self { protocol, attempt, durability } = self;
        let (client, number) = attempt.request.unwrap_or_default();
        let fields = [
            client,
            number,
            u64::from(!attempt.may_be_large),
            u64::from(!attempt.is_first),
            u64::from(attempt.is_retry),
            CAPABILITIES,
            limit_field(attempt.quota.round_len),
            limit_field(attempt.quota.share_len),
        ];
        let mut bytes = Vec::with_capacity(TAG_LEN_MAX);
        bytes.extend_from_slice(if protocol == Protocol::Resp3 { b"@3" } else { b"@2" });
        for field in fields {
            bytes.push(b':');
            push_decimal(&mut bytes, field);
        }
        if let Durability::Relaxed(database) = durability {
            bytes.push(b':');
            push_decimal(&mut bytes, u64::from(database));
        }
        bytes
    }

    /// Parses the first argument of a request.
    #[must_use]
    pub fn read(bytes: &[u8]) -> Option<Self> {
        let text = str::from_utf8(bytes).ok()?.strip_prefix('@')?;
        let mut fields = text.split(':');
        let mut field = || fields.next()?.parse::<u64>().ok();
        let protocol = if field()? == 3 { Protocol::Resp3 } else { Protocol::Resp2 };
        let client = field()?;
        let number = field()?;
        let request = if client > 0 { Some((client, number)) } else { None };

        let may_be_large = field()? == 0;
        let is_first = field()? == 0;
        let is_retry = field()? == 1;
        let _capabilities = field()?;
        let quota = RoundQuota { round_len: limit_of(field()?), share_len: limit_of(field()?) };
        let attempt =
            Attempt { is_update: false, request, is_retry, may_be_large, is_first, quota };
        let relaxed = fields.next().and_then(|database| database.parse().ok());
        let durability = relaxed.map_or(Durability::Synced, Durability::Relaxed);
        Some(Self { protocol, attempt, durability })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_has_the_fields_that_the_last_release_reads() {
        let quota = RoundQuota { round_len: 4096, ..RoundQuota::default() };
        let attempt =
            Attempt { request: Some((7, 9)), is_first: true, quota, ..Attempt::default() };
        let tag = Tag::new(Protocol::Resp3, attempt);
        assert_eq!(tag.to_bytes(), b"@3:7:9:1:0:0:3:4096:0");
        assert_eq!(Tag::read(&tag.to_bytes()), Some(tag));
        let relaxed = Tag { durability: Durability::Relaxed(0), ..tag };
        assert_eq!(relaxed.to_bytes(), b"@3:7:9:1:0:0:3:4096:0:0");
        assert_eq!(Tag::read(&relaxed.to_bytes()), Some(relaxed));
    }

    #[test]
    fn a_tag_needs_all_fields_and_may_have_more() {
        assert!(Tag::read(b"@2:7:9:1:1:1:3:5:5:more").is_some());
        for text in ["@2:7:9:1:1:1:3:5", "@2:7:9:1:1:1:x:5:5", "get"] {
            assert_eq!(Tag::read(text.as_bytes()), None, "{text}");
        }
    }
}
