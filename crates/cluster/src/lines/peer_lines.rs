//! The wire format of messages between servers. This file writes whole messages, and parses the
//! first line of each.
//!
//! [`super`] has the table of the lines.

use protocol::Limits;

use super::error::{Fault, LineError};
use super::limits::{COMMIT_COUNT_MAX, RECORD_COUNT_MAX, REFUSAL_TEXT_LEN_MAX};
use super::words::Words;
use super::{beacon, delta, heartbeat, record, repair_lines, text};
use crate::message::{CommitPoint, Message, RepairMessage, SlotMessage, State};
use crate::types::{Bytes, Epoch, Incarnation, Lsn, Record, Session, SlotId};

/// Appends a message: one line, plus one line for each record of a chunk or a report. Each line
/// ends in LF.
pub fn write_message(out: &mut Vec<u8>, message: &Message) {
    match message {
        Message::Slot { slot, epoch, body } => {
            return write_slot(out, (*slot, *epoch), body);
        }
        Message::HeartbeatHandshake(terms) => {
            out.extend_from_slice(b"terms");
            heartbeat::write_terms(out, terms);
        }
        Message::Heartbeat(beat) => {
            out.extend_from_slice(b"heartbeat");
            heartbeat::write(out, beat);
        }
        Message::Ack { upto } => {
            out.extend_from_slice(b"ack");
            text::number(out, *upto);
        }
        Message::AskWritten { may_delay_sync: false } => out.extend_from_slice(b"ask_written"),
        Message::AskWritten { may_delay_sync: true } => out.extend_from_slice(b"ask_written_only"),
        Message::Written { upto } => {
            out.extend_from_slice(b"written");
            text::number(out, *upto);
        }
        Message::Commits(points) => {
            out.extend_from_slice(b"commits");
            text::list(out, points, |out, point| {
                text::digits(out, point.slot.index().into());
                out.push(b':');
                text::digits(out, point.epoch.0.into());
                out.push(b':');
                text::digits(out, point.commit.epoch().into());
                out.push(b'.');
                text::digits(out, point.commit.counter());
            });
        }
        Message::Beacon(beacon) => {
            out.extend_from_slice(b"beacon");
            beacon::write(out, beacon);
        }
        Message::Hello { session, version } => {
            out.extend_from_slice(b"hello");
            text::number(out, session.incarnation.0);
            text::number(out, session.number);
            text::number(out, version.0);
        }
        Message::Pull { version } => {
            out.extend_from_slice(b"pull");
            text::number(out, version.0);
        }
        Message::Push(delta) => {
            out.extend_from_slice(b"push");
            delta::write(out, delta);
        }
    }
    out.push(b'\n');
}

fn write_slot(out: &mut Vec<u8>, (slot, epoch): (SlotId, Epoch), body: &SlotMessage) {
    let was_written = match body {
        SlotMessage::Prepare { record, .. } => record::write_value(out, record),
        _ => false,
    };
    out.extend_from_slice(verb(body));
    text::number(out, slot.index());
    text::number(out, epoch.0);
    let mut records: &[Record] = &[];
    match body {
        SlotMessage::Prepare { commit, record } => {
            write_commit_point(out, *commit);
            record::write(out, record, was_written);
        }
        SlotMessage::Group { commit, records: all } => {
            write_commit_point(out, *commit);
            text::count(out, all.len());
            records = all;
        }
        SlotMessage::Open { commit, is_learner, above } => {
            text::lsn(out, *commit);
            text::lsn(out, *above);
            text::flags(out, [("learner", *is_learner)]);
        }
        SlotMessage::Chunk { records: all, upto } => {
            text::lsn(out, *upto);
            text::count(out, all.len());
            records = all;
        }
        SlotMessage::Commit { commit, floor, request_floor, has_reads } => {
            text::lsn(out, *commit);
            text::lsn(out, *floor);
            text::lsn(out, *request_floor);
            text::flags(out, [("reads", *has_reads)]);
        }
        SlotMessage::State(state) => {
            text::lsn(out, state.commit);
            text::lsn(out, state.held);
            text::flags(out, [("empty", state.is_empty), ("last", state.is_last)]);
            text::count(out, state.records.len());
            records = &state.records;
        }
        SlotMessage::Refused { known } => text::number(out, known.0),
        SlotMessage::Repair(message) => {
            repair_lines::write(out, message);
            records = message.records();
        }
        SlotMessage::Fresh | SlotMessage::StopReads | SlotMessage::ReadsStopped => {}
    }
    out.push(b'\n');
    for record in records {
        let was_written = record::write_value(out, record);
        out.extend_from_slice(b"record");
        record::write(out, record, was_written);
        out.push(b'\n');
    }
}

fn write_commit_point(out: &mut Vec<u8>, commit: Option<Lsn>) {
    match commit {
        Some(commit) => text::lsn(out, commit),
        None => text::none(out),
    }
}

fn verb(body: &SlotMessage) -> &'static [u8] {
    match body {
        SlotMessage::Open { .. } => b"open",
        SlotMessage::Prepare { .. } => b"prepare",
        SlotMessage::Group { .. } => b"group",
        SlotMessage::Chunk { .. } => b"chunk",
        SlotMessage::Fresh => b"fresh",
        SlotMessage::Commit { .. } => b"commit",
        SlotMessage::StopReads => b"stop_reads",
        SlotMessage::State(_) => b"state",
        SlotMessage::ReadsStopped => b"reads_stopped",
        SlotMessage::Refused { .. } => b"refused",
        SlotMessage::Repair(message) => repair_lines::verb(message),
    }
}

/// The result of parsing a message's first line.
#[derive(Debug)]
pub(super) enum Begun {
    Whole(Message),
    /// A message that still lacks its records, and how many records follow.
    Owing(Message, usize),
}

/// Parses the first line of a message.
#[inline]
pub(super) fn read_first(
    line: &[u8],
    limits: &Limits,
    value: &mut Option<Bytes>,
) -> Result<Begun, LineError> {
    let mut words = Words::new(line);
    let before = words;
    let message = match words.word("message")? {
        b"prepare" => {
            let (slot, epoch) = slot(&mut words)?;
            let commit = words.option("commit point", |words| words.lsn("commit point"))?;
            let record = record::read(&mut words, limits, value)?;
            Message::Slot { slot, epoch, body: SlotMessage::Prepare { commit, record } }
        }
        b"ack" => Message::Ack { upto: words.number("position")? },
        b"ask_written" => Message::AskWritten { may_delay_sync: false },
        b"ask_written_only" => Message::AskWritten { may_delay_sync: true },
        b"written" => Message::Written { upto: words.number("position")? },
        b"commits" => {
            Message::Commits(words.list("commit points", COMMIT_COUNT_MAX, read_commit_point)?)
        }
        b"beacon" => Message::Beacon(beacon::read(&mut words)?),
        b"heartbeat" => Message::Heartbeat(heartbeat::read(&mut words)?),
        b"terms" => {
            return Ok(Begun::Whole(Message::HeartbeatHandshake(heartbeat::read_terms(
                &mut words,
            )?)));
        }
        b"hello" => {
            let incarnation = Incarnation(words.number("incarnation")?);
            let session = Session { incarnation, number: words.number("session")? };
            Message::Hello { session, version: words.version()? }
        }
        b"pull" => Message::Pull { version: words.version()? },
        b"push" => Message::Push(delta::read(&mut words)?),
        b"error" => return Err(refusal(line)),
        verb => return read_slot(verb, before, words),
    };
    words.end("message")?;
    Ok(Begun::Whole(message))
}

/// Parses the rest of a message's first line, if the message is about a slot and has no record in
/// that line.
fn read_slot(verb: &[u8], before: Words<'_>, mut words: Words<'_>) -> Result<Begun, LineError> {
    type Body = fn(&mut Words<'_>) -> Result<(SlotMessage, usize), LineError>;
    let read: Body = match verb {
        b"open" => read_open,
        b"group" => read_group,
        b"chunk" => read_chunk,
        b"fresh" => |_| Ok((SlotMessage::Fresh, 0)),
        b"commit" => read_commit,
        b"stop_reads" => |_| Ok((SlotMessage::StopReads, 0)),
        b"state" => read_state,
        b"reads_stopped" => |_| Ok((SlotMessage::ReadsStopped, 0)),
        b"refused" => read_refused,
        b"fetch" => repair_lines::read_fetch,
        b"fetched" => repair_lines::read_fetched,
        b"list" => repair_lines::read_list,
        b"listing" => repair_lines::read_listing,
        b"committed" => repair_lines::read_committed,
        b"unlisted" => |_| Ok((RepairMessage::Unlisted.into(), 0)),
        _ => return Err(before.error(Fault::Unknown, "message")),
    };
    let (slot, epoch) = slot(&mut words)?;
    let (body, count) = read(&mut words)?;
    words.end("message")?;
    let message = Message::Slot { slot, epoch, body };
    Ok(if count == 0 { Begun::Whole(message) } else { Begun::Owing(message, count) })
}

fn read_commit_point(words: &mut Words<'_>) -> Result<CommitPoint, LineError> {
    const PART: &str = "commit points";
    let slot = words.slot()?;
    words.mark(b':', PART)?;
    let epoch = words.epoch()?;
    words.mark(b':', PART)?;
    Ok(CommitPoint { slot, epoch, commit: words.lsn_in_list(PART)? })
}

#[inline]
pub(super) fn slot(words: &mut Words<'_>) -> Result<(SlotId, Epoch), LineError> {
    let slot = words.slot()?;
    words.close("slot")?;
    let epoch = words.epoch()?;
    words.close("epoch")?;
    Ok((slot, epoch))
}

fn read_open(words: &mut Words<'_>) -> Result<(SlotMessage, usize), LineError> {
    let commit = words.lsn("commit point")?;
    let above = words.lsn("lsn")?;
    let [is_learner] = words.flags("mark", ["learner"])?;
    Ok((SlotMessage::Open { commit, is_learner, above }, 0))
}

fn read_group(words: &mut Words<'_>) -> Result<(SlotMessage, usize), LineError> {
    let commit = words.option("commit point", |words| words.lsn("commit point"))?;
    let count = words.count("records", RECORD_COUNT_MAX)?;
    Ok((SlotMessage::Group { commit, records: Vec::new() }, count))
}

fn read_chunk(words: &mut Words<'_>) -> Result<(SlotMessage, usize), LineError> {
    let upto = words.lsn("lsn")?;
    let count = words.count("records", RECORD_COUNT_MAX)?;
    Ok((SlotMessage::Chunk { records: Vec::new(), upto }, count))
}

fn read_commit(words: &mut Words<'_>) -> Result<(SlotMessage, usize), LineError> {
    let commit = words.lsn("commit point")?;
    let floor = words.lsn("tombstone floor")?;
    let request_floor = words.lsn("request floor")?;
    let [has_reads] = words.flags("mark", ["reads"])?;
    Ok((SlotMessage::Commit { commit, floor, request_floor, has_reads }, 0))
}

fn read_state(words: &mut Words<'_>) -> Result<(SlotMessage, usize), LineError> {
    let commit = words.lsn("commit point")?;
    let held = words.lsn("lsn")?;
    let [is_empty, is_last] = words.flags("mark", ["empty", "last"])?;
    let count = words.count("records", RECORD_COUNT_MAX)?;
    let state = State { commit, held, is_empty, records: Vec::new(), is_last };
    Ok((SlotMessage::State(state), count))
}

fn read_refused(words: &mut Words<'_>) -> Result<(SlotMessage, usize), LineError> {
    let known = words.epoch()?;
    words.close("epoch")?;
    Ok((SlotMessage::Refused { known }, 0))
}

/// Converts an `error` line into an error whose text is safe to log.
pub(super) fn refusal(line: &[u8]) -> LineError {
    let text = line.strip_prefix(b"error ").unwrap_or(line);
    let text = text.get(..REFUSAL_TEXT_LEN_MAX).unwrap_or(text);
    let plain = |c: char| if c.is_control() { ' ' } else { c };
    let what = String::from_utf8_lossy(text).chars().map(plain).collect();
    Words::new(line).error(Fault::Refused { what }, "line")
}
