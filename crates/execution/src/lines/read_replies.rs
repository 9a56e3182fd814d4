//! Replies to reads of one key.

use bitcask::Found;
use net::Replies;
use protocol::{Dialect, Reply};

use super::requests::{Kind, refuse};

/// Values of at least this length are sent without copying, unless they need escaping.
const LARGE_LEN: usize = 16 * 1024;

/// The end of every reply.
const LINE_END: &[u8] = b"\r\n";

/// Answers a read with the key's value, and with its version if requested.
pub(crate) fn answer(
    has_version: bool,
    key: &[u8],
    found: Option<Found<'_>>,
    dialect: Dialect,
    replies: &mut Replies,
) {
    match found {
        Some(found) if record_names::is_head(found.value) => {
            let kind = if has_version { Kind::Read } else { Kind::Get };
            refuse(kind, key, protocol::COLLECTION_REASON, dialect, replies.buffer());
        }
        Some(found) if !has_version && is_large_and_plain(found.value, dialect) => {
            answer_large(key, found.value, dialect, replies);
        }
        found => encode_found(has_version, key, found, dialect, replies.buffer()),
    }
}

/// Appends the reply with the key's value, and with its version if requested.
fn encode_found(
    has_version: bool,
    key: &[u8],
    found: Option<Found<'_>>,
    dialect: Dialect,
    out: &mut Vec<u8>,
) {
    let reply = match (found, has_version) {
        (Some(found), false) => Reply::GetSuccess { key: key.into(), value: found.value.into() },
        (Some(found), true) => {
            Reply::ReadSuccess { key: key.into(), version: found.lsn.0, value: found.value.into() }
        }
        (None, false) => Reply::GetNotFound { key: key.into() },
        (None, true) => Reply::ReadNotFound { key: key.into() },
    };
    reply.encode_into(dialect, out);
}

/// Answers with a value that is sent without a copy.
fn answer_large(key: &[u8], value: &[u8], dialect: Dialect, replies: &mut Replies) {
    let head = Reply::GetSuccess { key: key.into(), value: (&[]).into() };
    let out = replies.buffer();
    head.encode_into(dialect, out);
    out.truncate(out.len() - LINE_END.len());
    replies.push_value(value, LINE_END);
}

/// Returns whether `value` is large and needs no escaping in `dialect`.
fn is_large_and_plain(value: &[u8], dialect: Dialect) -> bool {
    value.len() >= LARGE_LEN
        && match dialect {
            Dialect::Native => {
                memchr::memchr3(b'\\', b'\n', b'\r', value).is_none()
                    && memchr::memchr(0, value).is_none()
            }
            Dialect::Toronto | Dialect::Tum => {
                memchr::memchr(b'\n', value).is_none() && !value.ends_with(b"\r")
            }
        }
}
