//! Messages between servers and the ECS, as lines of text. [`super`] has the table of the lines.

use std::collections::BTreeSet;
use std::time::Duration;

use record_names::Pinned;

use super::error::{Fault, LineError};
use super::limits::{
    ADDRESS_LEN_MAX, CHANGE_COUNT_MAX, LOAD_COUNT_MAX, PINNED_SLOT_COUNT_MAX, WAIT_COUNT_MAX,
};
use super::peer_lines::refusal;
use super::words::Words;
use super::{delta, text};
use crate::gossip::settings::UNANIMOUS_SUSPECT_COUNT_MAX;
use crate::map::marks::LogEnd;
use crate::message::{Change, CopyReport, FromEcs, ToEcs, Wait, WaitReport};
use crate::types::{Epoch, Incarnation, Number, ServerId, SlotId, SlotLoad, Version, millis};

/// The wire name of each report about a copy. `Tail` is missing here, because it also carries an
/// epoch.
const REPORTS: [(CopyReport, &[u8]); 7] = [
    (CopyReport::Behind, b"behind"),
    (CopyReport::Ahead, b"ahead"),
    (CopyReport::AheadWithHoles, b"ahead_with_holes"),
    (CopyReport::DeclinesTails, b"declines"),
    (CopyReport::Differs, b"differs"),
    (CopyReport::Equal, b"equal"),
    (CopyReport::Dropped, b"dropped"),
];

/// The wire name of each reason for which a restarted server waits.
const WAITS: [(Wait, &str); 4] = [
    (Wait::RejoinGrace, "rejoin_grace"),
    (Wait::WholeCopy, "whole_copy"),
    (Wait::BetterCopy, "better_copy"),
    (Wait::SetAside, "set_aside"),
];

impl Wait {
    /// Returns the wait's name, as used in lines and in the status.
    pub(crate) fn name(self) -> &'static str {
        WAITS.iter().find(|(wait, _)| *wait == self).map_or("", |(_, word)| word)
    }
}

/// Appends a server's message to the coordinator, as a line including the LF.
pub fn write_to_ecs(out: &mut Vec<u8>, message: &ToEcs) {
    match message {
        ToEcs::Register {
            server,
            address,
            life,
            is_complete,
            is_standby,
            version,
            brings,
            pinned,
        } => {
            out.extend_from_slice(b"register");
            text::server(out, *server);
            text::number(out, *life);
            text::number(out, version.0);
            text::flags(out, [("complete", *is_complete), ("standby", *is_standby)]);
            text::token(out, address.as_bytes());
            write_brought(out, *brings, *pinned);
        }
        ToEcs::UnanimousSuspects { server, incarnation, suspects } => {
            out.extend_from_slice(b"doubts");
            text::server(out, *server);
            text::number(out, incarnation.0);
            text::list(out, suspects, |out, server| text::id(out, *server));
        }
        ToEcs::Counted { server, incarnation, version, key_count } => {
            out.extend_from_slice(b"counted");
            text::server(out, *server);
            text::number(out, incarnation.0);
            text::number(out, version.0);
            text::number(out, *key_count);
        }
        ToEcs::Writes { server, counts } => {
            out.extend_from_slice(b"writes");
            text::server(out, *server);
            text::list(out, counts, |out, (slot, count)| {
                text::digits(out, u64::from(slot.index()));
                out.push(b':');
                text::digits(out, u64::from(*count));
            });
        }
        ToEcs::Copying { server, slot, epoch } => {
            out.extend_from_slice(b"copying");
            text::server(out, *server);
            text::number(out, u64::from(slot.index()));
            text::number(out, u64::from(epoch.0));
        }
        ToEcs::Request { server, incarnation, number, version, is_full, changes, loads, waits } => {
            out.extend_from_slice(b"request");
            text::server(out, *server);
            text::number(out, incarnation.0);
            text::number(out, number.0);
            text::number(out, version.0);
            text::flags(out, [("full", *is_full)]);
            text::list(out, changes, |out, change| write_change(out, *change));
            text::list(out, loads, |out, (slot, load)| {
                text::digits(out, u64::from(slot.index()));
                for number in [load.stored_len, load.op_rate] {
                    out.push(b':');
                    text::digits(out, number);
                }
            });
            if let Some(waits) = waits {
                text::list(out, waits, write_wait);
            }
        }
    }
    out.push(b'\n');
}

/// Appends the fields of a registration that describe the existing data its server brings, if any.
fn write_brought(out: &mut Vec<u8>, brings: Epoch, pinned: Pinned) {
    if brings > Epoch(0) || pinned != Pinned::NONE {
        text::number(out, u64::from(brings.0));
    }
    if pinned != Pinned::NONE {
        text::number(out, pinned.0);
    }
}

fn write_wait(out: &mut Vec<u8>, report: &WaitReport) {
    write_slot(out, report.slot, report.term);
    out.push(b':');
    out.extend_from_slice(report.wait.name().as_bytes());
}

/// Appends `<slot>:<epoch>`.
fn write_slot(out: &mut Vec<u8>, slot: SlotId, epoch: Epoch) {
    text::digits(out, u64::from(slot.index()));
    out.push(b':');
    text::digits(out, u64::from(epoch.0));
}

fn write_change(out: &mut Vec<u8>, change: Change) {
    let (name, slot, epoch): (&[u8], _, _) = match change {
        Change::Depose { slot, epoch } => (b"depose:", slot, epoch),
        Change::Remove { slot, epoch, .. } => (b"remove:", slot, epoch),
        Change::Exclude { slot, epoch, .. } => (b"exclude:", slot, epoch),
        Change::Promote { slot, epoch, .. } => (b"promote:", slot, epoch),
        Change::HandOver { slot, epoch, .. } => (b"hand_over:", slot, epoch),
        Change::Resign { slot, epoch } => (b"resign:", slot, epoch),
        Change::AskForChecks { slot, epoch, log_end } if log_end.is_unproven => {
            (b"check_cut:", slot, epoch)
        }
        Change::AskForChecks { slot, epoch, .. } => (b"check:", slot, epoch),
        Change::Report { slot, epoch, .. } => (b"report:", slot, epoch),
        Change::GiveWay { slot, epoch } => (b"give_way:", slot, epoch),
        Change::ForgetCopies { slot, epoch } => (b"forget:", slot, epoch),
        Change::Fail => return out.extend_from_slice(b"fail"),
        Change::Leave => return out.extend_from_slice(b"leave"),
        Change::Stop => return out.extend_from_slice(b"stop"),
    };
    out.extend_from_slice(name);
    write_slot(out, slot, epoch);

    // Some changes have more parts.
    match change {
        Change::Remove { member: server, .. }
        | Change::Exclude { member: server, .. }
        | Change::HandOver { to: server, .. } => {
            out.push(b':');
            text::id(out, server);
        }
        Change::Promote { learner: (server, life), .. } => {
            out.push(b':');
            text::id(out, server);
            out.push(b':');
            text::digits(out, life.0);
        }
        Change::AskForChecks { log_end, .. } => {
            out.push(b':');
            text::digits(out, log_end.lsn.epoch().into());
            out.push(b'.');
            text::digits(out, log_end.lsn.counter());
        }
        Change::Report { report: CopyReport::Tail(epoch), .. } => {
            out.extend_from_slice(b":tail:");
            text::digits(out, epoch.0.into());
        }
        Change::Report { report, .. } => {
            out.push(b':');
            let word = REPORTS.iter().find(|(known, _)| *known == report);
            out.extend_from_slice(word.map_or(&[], |(_, word)| word));
        }
        _ => {}
    }
}

fn read_register(words: &mut Words<'_>) -> Result<ToEcs, LineError> {
    let server = words.server("server")?;
    let life = words.number("life")?;
    let version = words.version()?;
    let [is_complete, is_standby] = words.flags("mark", ["complete", "standby"])?;
    let address = read_address(words)?;
    let brings = match words.is_at_end() {
        true => Epoch(0),
        false => {
            let epoch = words.epoch()?;
            words.close("epoch")?;
            epoch
        }
    };
    let pinned = if words.is_at_end() { Pinned::NONE } else { Pinned(words.number("pinned")?) };
    Ok(ToEcs::Register { server, address, life, is_complete, is_standby, version, brings, pinned })
}

/// Parses a server's message to the coordinator, from a line without its LF.
///
/// # Errors
/// [`LineError`] if the line is invalid.
pub fn read_to_ecs(line: &[u8]) -> Result<ToEcs, LineError> {
    let mut words = Words::new(line);
    let before = words;
    let message = match words.word("message")? {
        b"register" => read_register(&mut words)?,
        b"doubts" => {
            let server = words.server("server")?;
            let incarnation = Incarnation(words.number("incarnation")?);
            let mut suspects = BTreeSet::new();
            words.list("doubts", UNANIMOUS_SUSPECT_COUNT_MAX, |words| {
                let before = *words;
                let next = words.id("server")?;
                if suspects.last().is_some_and(|last| *last >= next) {
                    return Err(before.error(Fault::OutOfOrder, "doubts"));
                }
                suspects.insert(next);
                Ok(())
            })?;
            ToEcs::UnanimousSuspects { server, incarnation, suspects }
        }
        b"counted" => ToEcs::Counted {
            server: words.server("server")?,
            incarnation: Incarnation(words.number("incarnation")?),
            version: Version(words.number("version")?),
            key_count: words.number("keys")?,
        },
        b"writes" => ToEcs::Writes {
            server: words.server("server")?,
            counts: words.list("writes", PINNED_SLOT_COUNT_MAX, read_write_count)?,
        },
        b"copying" => {
            let server = words.server("server")?;
            let (slot, epoch) = super::peer_lines::slot(&mut words)?;
            ToEcs::Copying { server, slot, epoch }
        }
        b"request" => {
            let server = words.server("server")?;
            let incarnation = Incarnation(words.number("incarnation")?);
            let number = Number(words.number("number")?);
            let version = words.version()?;
            let [is_full] = words.flags("mark", ["full"])?;
            let changes = words.list("changes", CHANGE_COUNT_MAX, read_change)?;
            let loads = words.list("loads", LOAD_COUNT_MAX, read_load)?;
            let waits = if words.is_at_end() {
                None
            } else {
                Some(words.list("waits", WAIT_COUNT_MAX, read_wait)?)
            };
            ToEcs::Request { server, incarnation, number, version, is_full, changes, loads, waits }
        }
        b"error" => return Err(refusal(line)),
        _ => return Err(before.error(Fault::Unknown, "message")),
    };
    words.end("message")?;
    Ok(message)
}

fn read_address(words: &mut Words<'_>) -> Result<String, LineError> {
    let before = *words;
    let address = words.token("address", ADDRESS_LEN_MAX)?.into_owned();
    String::from_utf8(address).or(Err(before.error(Fault::NotText, "address")))
}

fn read_change(words: &mut Words<'_>) -> Result<Change, LineError> {
    let before = *words;
    let place = |words: &mut Words<'_>| -> Result<(SlotId, Epoch), LineError> {
        words.mark(b':', "slot")?;
        read_slot(words)
    };
    let who = |words: &mut Words<'_>| -> Result<ServerId, LineError> {
        words.mark(b':', "server")?;
        words.id("server")
    };
    match words.name() {
        b"depose" => place(words).map(|(slot, epoch)| Change::Depose { slot, epoch }),
        b"remove" => {
            let (slot, epoch) = place(words)?;
            Ok(Change::Remove { slot, epoch, member: who(words)? })
        }
        b"exclude" => {
            let (slot, epoch) = place(words)?;
            Ok(Change::Exclude { slot, epoch, member: who(words)? })
        }
        b"promote" => {
            let (slot, epoch) = place(words)?;
            let server = who(words)?;
            words.mark(b':', "incarnation")?;
            Ok(Change::Promote { slot, epoch, learner: (server, words.incarnation()?) })
        }
        b"hand_over" => {
            let (slot, epoch) = place(words)?;
            Ok(Change::HandOver { slot, epoch, to: who(words)? })
        }
        b"resign" => place(words).map(|(slot, epoch)| Change::Resign { slot, epoch }),
        name @ (b"check" | b"check_cut") => {
            let (slot, epoch) = place(words)?;
            words.mark(b':', "lsn")?;
            let log_end =
                LogEnd { lsn: words.lsn_in_list("lsn")?, is_unproven: name == b"check_cut" };
            Ok(Change::AskForChecks { slot, epoch, log_end })
        }
        b"report" => {
            let (slot, epoch) = place(words)?;
            words.mark(b':', "finding")?;
            Ok(Change::Report { slot, epoch, report: read_report(words)? })
        }
        b"give_way" => place(words).map(|(slot, epoch)| Change::GiveWay { slot, epoch }),
        b"forget" => place(words).map(|(slot, epoch)| Change::ForgetCopies { slot, epoch }),
        b"fail" => Ok(Change::Fail),
        b"leave" => Ok(Change::Leave),
        b"stop" => Ok(Change::Stop),
        b"" => Err(before.error(Fault::Missing, "change")),
        _ => Err(before.error(Fault::Unknown, "change")),
    }
}

fn read_report(words: &mut Words<'_>) -> Result<CopyReport, LineError> {
    let before = *words;
    let name = words.name();
    if name == b"tail" {
        words.mark(b':', "epoch")?;
        return Ok(CopyReport::Tail(words.epoch()?));
    }
    let found = REPORTS.iter().find(|(_, word)| *word == name);
    found.map(|(report, _)| *report).ok_or_else(|| before.error(Fault::Unknown, "finding"))
}

/// Parses `<slot>:<epoch>`.
fn read_slot(words: &mut Words<'_>) -> Result<(SlotId, Epoch), LineError> {
    let slot = words.slot()?;
    words.mark(b':', "epoch")?;
    Ok((slot, words.epoch()?))
}

fn read_wait(words: &mut Words<'_>) -> Result<WaitReport, LineError> {
    let (slot, term) = read_slot(words)?;
    words.mark(b':', "wait")?;
    let before = *words;
    let name = words.name();
    let found = WAITS.iter().find(|(_, word)| word.as_bytes() == name);
    let (wait, _) = found.ok_or_else(|| before.error(Fault::Unknown, "wait"))?;
    Ok(WaitReport { slot, term, wait: *wait })
}

fn read_load(words: &mut Words<'_>) -> Result<(SlotId, SlotLoad), LineError> {
    let slot = words.slot()?;
    words.mark(b':', "load")?;
    let stored_len = words.digits("load", u64::MAX)?;
    words.mark(b':', "operations")?;
    let op_rate = words.digits("operations", u64::MAX)?;
    Ok((slot, SlotLoad { stored_len, op_rate }))
}

fn read_write_count(words: &mut Words<'_>) -> Result<(SlotId, u32), LineError> {
    let slot = words.slot()?;
    words.mark(b':', "writes")?;
    let count = words.digits("writes", u32::MAX.into())?;
    Ok((slot, u32::try_from(count).unwrap_or(u32::MAX)))
}

/// Appends the coordinator's message to a server, as a line including the LF.
pub fn write_from_ecs(out: &mut Vec<u8>, message: &FromEcs) {
    match message {
        FromEcs::Registered { life, incarnation, delta, min_copies } => {
            out.extend_from_slice(b"registered");
            text::number(out, *life);
            text::number(out, incarnation.0);
            delta::write_wanted(out, delta, *min_copies);
        }
        FromEcs::Answer { number, delta, min_copies } => {
            out.extend_from_slice(b"answer");
            text::number(out, number.0);
            delta::write_wanted(out, delta, *min_copies);
        }
        FromEcs::Push(delta) => {
            out.extend_from_slice(b"push");
            delta::write(out, delta);
        }
        FromEcs::Superseded => out.extend_from_slice(b"superseded"),
        FromEcs::RejoinGrace(grace) => {
            out.extend_from_slice(b"rejoin_grace");
            text::number(out, millis(*grace));
        }
        FromEcs::DropUnfinished(slots) => {
            out.extend_from_slice(b"drop_unfinished");
            text::list(out, slots, |out, (slot, epoch)| write_slot(out, *slot, *epoch));
        }
    }
    out.push(b'\n');
}

/// Parses the coordinator's message to a server, from a line without its LF.
///
/// # Errors
/// [`LineError`] if the line is invalid.
pub fn read_from_ecs(line: &[u8]) -> Result<FromEcs, LineError> {
    let mut words = Words::new(line);
    let before = words;
    let message = match words.word("message")? {
        b"registered" => {
            let life = words.number("life")?;
            let incarnation = Incarnation(words.number("incarnation")?);
            let min_copies = delta::read_wanted(words);
            FromEcs::Registered { life, incarnation, delta: delta::read(&mut words)?, min_copies }
        }
        b"answer" => {
            let number = Number(words.number("number")?);
            let min_copies = delta::read_wanted(words);
            FromEcs::Answer { number, delta: delta::read(&mut words)?, min_copies }
        }
        b"push" => FromEcs::Push(delta::read(&mut words)?),
        b"superseded" => FromEcs::Superseded,
        b"rejoin_grace" => FromEcs::RejoinGrace(Duration::from_millis(words.number("time")?)),
        b"drop_unfinished" => {
            FromEcs::DropUnfinished(words.list("slots", WAIT_COUNT_MAX, read_slot)?)
        }
        b"error" => return Err(refusal(line)),
        _ => return Err(before.error(Fault::Unknown, "message")),
    };
    words.end("message")?;
    Ok(message)
}
