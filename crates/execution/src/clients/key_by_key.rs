//! Executes `MGET`, `DEL` and similar commands key by key, if they do not fit a transaction. This
//! is not atomic. The first error becomes the reply to the whole command.

use std::ops::ControlFlow;

use net::{LARGE_REPLY_LEN, Replies};
use redis::host::Retries;
use redis::{Failure, Merge, Request, after_deletes};
use resp::{Protocol, Reply, Writer, read_reply};

use super::collector::collect;
use super::connection::ClientConnection;
use crate::wire::errors::error;

/// Redis's error code for a key of the wrong type. Only the code is compared, because the text
/// after it may come from another server.
const WRONG_TYPE_CODE: &[u8] = b"-WRONGTYPE ";

/// The reply to a command, merged from the replies for its keys.
#[derive(Default)]
struct Merged {
    /// The start of an array reply. It is held back while it fits the connection's memory quota, so
    /// that an error can replace it.
    held: Vec<u8>,
    /// Whether a part of the array has been sent.
    has_begun: bool,
    /// The sum of the numbers.
    sum: i64,
    failure: Option<Failure>,
    /// A missing value in the client's protocol.
    null: Vec<u8>,
    /// Whether the client wants no reply.
    is_silent: bool,
}

impl Merged {
    /// Adds the reply for the next key. Breaks after an error.
    fn add(&mut self, part: &[u8], replies: &mut Replies) -> ControlFlow<()> {
        // `MGET` treats a collection as a missing value.
        let part = if part.starts_with(WRONG_TYPE_CODE) { &self.null } else { part };
        let is_long = part.len() >= LARGE_REPLY_LEN || self.held.len() >= replies.quota_len();
        match read_reply(part) {
            // Count deletes after a failure too, because the error says whether any key was
            // deleted.
            Ok(Some((Reply::Integer(count), _))) => self.sum += count,
            _ if self.failure.is_some() => {}
            Ok(Some((Reply::Error(text), _))) => {
                self.failure = Some(String::from_utf8_lossy(text).into_owned().into());
            }
            _ if self.is_silent => {}
            _ if self.has_begun || is_long => {
                replies.set_in_parts(true);
                replies.buffer().append(&mut self.held);
                replies.push_value(part, b"");
                replies.end_reply();
                self.has_begun = true;
            }
            _ => self.held.extend_from_slice(part),
        }
        if self.failure.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }
}

/// Executes one request for each key, and replies. The connection's earlier requests must have ended.
pub(super) fn execute_by_key(
    connection: &mut ClientConnection,
    replies: &mut Replies,
    request: &Request<'_>,
    is_silent: bool,
) {
    let Some((merge, parts)) = request.split() else { return };
    let call = request.call();
    // Execute the parts, and merge their replies.
    let mut merged = Merged { is_silent, ..Merged::default() };
    Writer::new(&mut merged.null, call.protocol()).null();
    if merge == Merge::Array {
        Writer::new(&mut merged.held, Protocol::Resp2).array(parts.len());
    }
    collect(connection, replies, parts, Retries::Usual, |part, replies| merged.add(part, replies));
    if let Some(failure) = &merged.failure {
        connection.meter.note_error(request.database(), Some(call.command), failure.0.as_bytes());
    }
    connection.pipeline.end_command(merged.failure.is_some());
    connection.meter.note(call, merged.failure.is_some());
    connection.meter.charge(Some(call));

    // Send what is held back, or the error in its place.
    let mut reply = merged.held;
    match merged.failure {
        Some(Failure(text)) if merged.has_begun => {
            // Part of the array is already sent, and clients would mistake an error inside it for a
            // value. So close the connection.
            log::warn!("closed a connection in the middle of a long reply to MGET: {text}");
            let close = replies.closer();
            close();
            return;
        }
        Some(failure) => {
            let has_deleted = request.is_write() && merged.sum > 0;
            let Failure(text) = after_deletes(failure, has_deleted);
            reply = error(&text);
        }
        None if merge == Merge::Sum => Writer::new(&mut reply, Protocol::Resp2).integer(merged.sum),
        None => {}
    }
    if !is_silent {
        replies.push_value(&reply, b"");
        replies.end_reply();
    }
    replies.set_in_parts(false);
}
