//! `scan`: returns all strings of database 0 in parts, slot by slot.
//!
//! A cursor marks the position of the next part: `<slot>-<epoch>-<key>`. The key is in hexadecimal,
//! and empty at the start of a slot. The engine returns a slot's keys in the order of their first
//! put, which is stable until the server restarts. The connection remembers its position, so
//! continuing a scan costs nothing extra. For any other cursor, the scan restarts the slot and
//! skips to the key. If the key is gone, or the epoch shows that the server has restarted, the slot
//! is returned from its start.
//!
//! So a key that exists throughout the scan is returned at least once, and usually exactly once. A
//! key that is put or deleted meanwhile may or may not be returned. An answer holds at most the
//! requested number of entries, and about [`ANSWER_LEN_MAX`] bytes.
//!
//! A server in a cluster returns a slot only while it may serve reads of that slot. A server that
//! was replaced without noticing answers `server_stopped` instead of stale data.
//!
//! If a record cannot be read, the answer ends with an error that names the cursor after that
//! record.

use std::sync::Arc;

use access::Login;
use bitcask::{Lsn, Record, Records, SLOT_COUNT, SlotId, Store};
use cluster::{ListMark, Refusal, Reply as MachineReply};
use net::Replies;
use node::{Node, Pipeline, engine_slot};
use protocol::{Dialect, Reply};
use record_names::key_of;

/// An answer ends once its entries reach this size, even if more entries were requested.
const ANSWER_LEN_MAX: usize = 1024 * 1024;

/// The data to scan.
pub(crate) struct Source<'a> {
    pub(crate) store: &'a Store,
    /// A number that changes with each start of the server.
    pub(crate) epoch: u32,
    pub(crate) dialect: Dialect,
    /// The scan covers only the slots that this node leads.
    pub(crate) node: &'a Arc<Node>,
    /// The connection's number.
    pub(crate) number: u64,
    /// Keys that this user may not read are left out.
    pub(crate) login: &'a Login,
}

/// Why an answer ends early.
#[derive(Debug)]
enum ScanEnd {
    /// The slot is not being served now, so the local data may be stale or incomplete.
    Stopped,
    /// The text for `scan_error`.
    Error(String),
}

impl From<String> for ScanEnd {
    fn from(reason: String) -> Self {
        Self::Error(reason)
    }
}

impl Source<'_> {
    /// Returns the first slot from `index` on that this server leads.
    fn own_slot(&self, index: u16) -> Option<SlotId> {
        (index..).map_while(SlotId::new).find(|slot| self.node.is_primary(*slot))
    }

    /// Returns whether the key with this stored name may be shown. The line protocol cannot express
    /// an empty key.
    fn may_show(&self, name: &[u8]) -> bool {
        let key = key_of(name);
        !key.is_empty() && self.login.may_read(key) && !self.node.placements().is_left_over(name)
    }

    /// Waits until a slot's published records are complete (R77).
    fn mark(&self, slot: SlotId) -> Result<ListMark, ScanEnd> {
        let slot = cluster::SlotId::new(slot.index());
        self.node.begin_lists(slot.as_slice()).pop().ok_or(ScanEnd::Stopped)
    }

    /// Returns `record`, or its key's newest record if `record` has expired. The iterator over a
    /// slot's records reads ahead, so it may have missed a write that extended the expiry.
    fn renewed(&self, record: Record, mark: &ListMark) -> bitcask::Result<Record> {
        let slot = engine_slot(mark.slot);
        let has_expired = record.expires_at_ms.is_some_and(|at_ms| at_ms <= mark.now_ms);
        if has_expired && self.store.entry(slot, &record.key).is_some_and(|it| it.lsn != record.lsn)
        {
            return Ok(self.store.record(slot, &record.key)?.unwrap_or(record));
        }
        Ok(record)
    }

    /// Replaces the head of a paged string by the key's current, whole value (R91). The error tells
    /// whether a retry may succeed.
    fn whole(&self, record: Record, replies: &mut Replies) -> Result<Record, ScanEnd> {
        let has_pages = record.value.as_deref().is_some_and(record_names::is_paged_string);
        if !has_pages || !self.may_show(&record.key) {
            return Ok(record);
        }
        let pipeline = &mut Pipeline::new(self.node, self.number);
        let value = match self.node.get_by_snapshot(&record.key, pipeline, replies) {
            Some(MachineReply::Value(found)) => found.map(|(value, _)| value.to_vec()),
            Some(MachineReply::Refused(refusal)) if !refusal.is_transient() => {
                let why = if refusal == Refusal::Broken { "is damaged" } else { "is too large" };
                return Err(
                    format!("the value of {} {why}", key_of(&record.key).escape_ascii()).into()
                );
            }
            _ => return Err(ScanEnd::Stopped),
        };
        Ok(Record { value, expires_at_ms: None, ..record })
    }

    /// Returns the next record from `walk`, the iterator over a slot's records.
    fn next_of(
        &self,
        walk: &mut Records,
        mark: &ListMark,
        replies: &mut Replies,
    ) -> Option<Result<Record, ScanEnd>> {
        Some(match walk.next()?.and_then(|record| self.renewed(record, mark)) {
            Ok(record) => self.whole(record, replies),
            Err(error) => Err(error.to_string().into()),
        })
    }
}

/// The scan of a connection.
#[derive(Debug, Default)]
pub(crate) struct Scanner {
    /// The paused iterator over a slot's records, and the cursor at which it continues.
    paused_walk: Option<(Cursor, Records)>,
}

/// The position at which a scan continues.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Cursor {
    slot: SlotId,
    epoch: u32,
    /// The last key returned; empty at a slot's beginning.
    key: Vec<u8>,
}

impl Cursor {
    fn beginning(slot: SlotId, epoch: u32) -> Self {
        Self { slot, epoch, key: Vec::new() }
    }

    fn parse(text: &[u8]) -> Option<Self> {
        let mut parts = std::str::from_utf8(text).ok()?.splitn(3, '-');
        let slot = SlotId::new(parts.next()?.parse().ok()?)?;
        let epoch = parts.next()?.parse().ok()?;
        let digits = parts.next()?.as_bytes();
        let key = digits.chunks(2).map(parse_byte).collect::<Option<Vec<u8>>>()?;
        Some(Self { slot, epoch, key })
    }
}

impl std::fmt::Display for Cursor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}-", self.slot.index(), self.epoch)?;
        self.key.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

fn parse_byte(digits: &[u8]) -> Option<u8> {
    let is_pair = digits.len() == 2 && digits.iter().all(u8::is_ascii_hexdigit);
    let text = std::str::from_utf8(digits).ok().filter(|_| is_pair)?;
    u8::from_str_radix(text, 16).ok()
}

impl Scanner {
    /// Sends at most `count` entries from `cursor` on, and then the reply's final line.
    pub(crate) fn scan(
        &mut self,
        source: &Source<'_>,
        cursor: Option<&[u8]>,
        count: u32,
        replies: &mut Replies,
    ) {
        let given = String::from_utf8_lossy(cursor.unwrap_or(b"-"));
        let reply = match self.answer_items(source, cursor, count, replies) {
            Ok((next, count)) => Reply::ScanSuccess { next: next.map(Into::into), count },
            Err(ScanEnd::Stopped) => Reply::Stopped,
            Err(ScanEnd::Error(reason)) => {
                Reply::ScanError { cursor: given, reason: reason.into() }
            }
        };
        reply.encode_into(source.dialect, replies.buffer());
    }

    /// Appends the entries. Returns the next cursor, if entries remain, and the number of entries
    /// sent.
    fn answer_items(
        &mut self,
        source: &Source<'_>,
        cursor: Option<&[u8]>,
        count: u32,
        replies: &mut Replies,
    ) -> Result<(Option<String>, u32), ScanEnd> {
        let epoch = source.epoch;
        let mut at = first_cursor(cursor, source)?;
        match source.own_slot(at.slot.index()) {
            Some(slot) if slot == at.slot && source.login.may_read(key_of(&at.key)) => {}
            Some(slot) => at = Cursor::beginning(slot, epoch),
            None => return Ok((None, 0)),
        }
        let mut mark = source.mark(at.slot)?;
        let mut walk = self.begin(source, &mut at)?;
        let (mut given, mut len, mut hidden_len) = (0, 0, 0);
        while given < count && len < ANSWER_LEN_MAX {
            match source.next_of(&mut walk, &mark, replies) {
                // Do not move the cursor to a hidden key: a cursor must not show a key that its
                // user may not read.
                Some(Ok(Record { key, value, .. })) if !source.may_show(&key) => {
                    hidden_len += key.len() + value.map_or(0, |value| value.len());
                }
                // Count a skipped collection towards the size limit, so that a large slot is split
                // over many answers.
                Some(Ok(Record { key, value: Some(head), .. })) if record_names::is_head(&head) => {
                    len += key.len() + head.len();
                    at.key = key;
                }
                Some(Ok(Record { key, value: Some(value), expires_at_ms, .. })) => {
                    if expires_at_ms.is_none_or(|end| end > mark.now_ms) {
                        given += 1;
                        len += key.len() + value.len();
                        let reply =
                            Reply::ScanItem { key: key_of(&key).into(), value: value.into() };
                        reply.encode_into(source.dialect, replies.buffer());
                        replies.end_reply();
                    }
                    at.key = key;
                }
                Some(Ok(Record { key, value: None, .. })) => at.key = key,
                // The entries so far are valid, and the next answer starts after them.
                Some(Err(ScanEnd::Stopped)) if given > 0 => {
                    return Ok((Some(at.to_string()), given));
                }
                Some(Err(ScanEnd::Stopped)) => return Err(ScanEnd::Stopped),
                Some(Err(ScanEnd::Error(error))) => {
                    let next = at.to_string();
                    self.paused_walk = Some((at, walk));
                    return Err(format!("{error}; on this connection, go on with {next}").into());
                }
                // The iterator also ends when its slot is dropped. In that case the slot must be
                // scanned again from its start.
                None if !source.node.confirm_list(&mark) => {
                    let again = Cursor::beginning(at.slot, epoch).to_string();
                    return if given > 0 {
                        Ok((Some(again), given))
                    } else {
                        Err(ScanEnd::Stopped)
                    };
                }
                None => {
                    let Some(slot) = source.own_slot(at.slot.index() + 1) else {
                        return Ok((None, given));
                    };
                    at = Cursor::beginning(slot, epoch);
                    // Answer in time even if nearly all keys are hidden.
                    if hidden_len >= ANSWER_LEN_MAX {
                        return Ok((Some(at.to_string()), given));
                    }
                    mark = match source.mark(slot) {
                        // Return the entries so far, which are valid.
                        Err(ScanEnd::Stopped) if given > 0 => {
                            return Ok((Some(at.to_string()), given));
                        }
                        marked => marked?,
                    };
                    walk = begin_slot(source, slot)?;
                }
            }
        }
        debug_assert!(at.slot.index() < SLOT_COUNT, "the last slot ends the scan");
        let next = at.to_string();
        self.paused_walk = Some((at, walk));
        Ok((Some(next), given))
    }

    /// Returns the records from `at` on. If that position is gone, `at` is reset to the slot's beginning.
    fn begin(&mut self, source: &Source<'_>, at: &mut Cursor) -> Result<Records, ScanEnd> {
        if let Some((paused_at, walk)) = self.paused_walk.take()
            && paused_at == *at
        {
            return Ok(walk);
        }
        if at.epoch == source.epoch && !at.key.is_empty() {
            let mut walk = begin_slot(source, at.slot)?;
            let is_found = walk.any(|record| record.is_ok_and(|record| record.key == at.key));
            if is_found {
                return Ok(walk);
            }
        }
        *at = Cursor::beginning(at.slot, source.epoch);
        begin_slot(source, at.slot)
    }
}

/// Returns the cursor that a client has sent, or that of the first slot.
fn first_cursor(text: Option<&[u8]>, source: &Source<'_>) -> Result<Cursor, String> {
    match text {
        Some(text) => Cursor::parse(text).ok_or_else(|| "this is no cursor of a scan".to_owned()),
        None => Ok(Cursor::beginning(SlotId::new(0).ok_or("no slots")?, source.epoch)),
    }
}

fn begin_slot(source: &Source<'_>, slot: SlotId) -> Result<Records, ScanEnd> {
    let records = source.store.records(slot, Lsn::default());
    records.map(|records| records.of_database(0)).map_err(|error| error.to_string().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_survives_formatting_and_parsing() {
        for key in [&b""[..], b"k", b"\x00\xff-end- "] {
            let cursor = Cursor { slot: SlotId::new(4095).unwrap(), epoch: 7, key: key.to_vec() };
            assert_eq!(Cursor::parse(cursor.to_string().as_bytes()), Some(cursor));
        }
    }

    #[test]
    fn a_malformed_cursor_is_refused() {
        for text in ["", "-", "1", "1-2", "4096-1-", "1-x-", "1-1-6", "1-1-6g", "1-1-+6", "a-1-66"]
        {
            assert_eq!(Cursor::parse(text.as_bytes()), None, "{text}");
        }
    }
}
