//! The wire format of heartbeats, and of the handshake (`terms`) that precedes them on a
//! connection.
//!
//! ```text
//! terms <life> <lease> <read_lease> <capability> …
//! heartbeat <sent_at> <echo> <wall_ms> <running> <slowest> <progress>
//!
//! <lease>, <read_lease>   nanoseconds for which the sender relies on a lease that it is granted
//! <echo>                  <sent_at> of the newest heartbeat heard on this connection, or -
//! <running>, <slowest>    nanoseconds of the sync that runs, and of the slowest in the last minute
//! ```
//!
//! This version ignores the capabilities that it receives, and sends none.

use std::time::Duration;

use super::error::LineError;
use super::text;
use super::words::Words;
use crate::message::{Heartbeat, HeartbeatHandshake, SyncTimes};
use crate::types::Time;

/// Appends a space and the fields of a handshake.
pub(super) fn write_terms(out: &mut Vec<u8>, terms: &HeartbeatHandshake) {
    text::number(out, terms.life);
    write_duration(out, terms.lease);
    write_duration(out, terms.read_lease);
}

/// Parses the fields of a handshake that this version knows, and skips the rest.
pub(super) fn read_terms(words: &mut Words<'_>) -> Result<HeartbeatHandshake, LineError> {
    let life = words.number("life")?;
    let lease = read_duration(words, "lease")?;
    let read_lease = read_duration(words, "read lease")?;
    while words.word("capability").is_ok() {}
    Ok(HeartbeatHandshake { life, lease, read_lease })
}

/// Appends a space and a heartbeat.
pub(super) fn write(out: &mut Vec<u8>, heartbeat: &Heartbeat) {
    text::number(out, heartbeat.sent_at.0);
    match heartbeat.echo {
        Some(sent_at) => text::number(out, sent_at.0),
        None => text::none(out),
    }
    text::number(out, heartbeat.wall_ms);
    write_duration(out, heartbeat.syncs.running);
    write_duration(out, heartbeat.syncs.slowest);
    text::number(out, heartbeat.progress);
}

/// Parses a heartbeat.
pub(super) fn read(words: &mut Words<'_>) -> Result<Heartbeat, LineError> {
    let sent_at = Time(words.number("time")?);
    let echo = words.option("echo", |words| words.number("echo"))?.map(Time);
    let wall_ms = words.number("time of day")?;
    let running = read_duration(words, "running sync")?;
    let syncs = SyncTimes { running, slowest: read_duration(words, "slowest sync")? };
    Ok(Heartbeat { sent_at, echo, wall_ms, syncs, progress: words.number("progress")? })
}

fn write_duration(out: &mut Vec<u8>, duration: Duration) {
    text::number(out, (Time(0) + duration).0);
}

fn read_duration(words: &mut Words<'_>, part: &'static str) -> Result<Duration, LineError> {
    words.number(part).map(Duration::from_nanos)
}
