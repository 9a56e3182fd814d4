//! The wire format of a lease renewal, which is called `beacon` on the wire.
//!
//! ```text
//! beacon <sent_at> <echo> <marks> <version> <leases> [drain:<bytes>]
//!
//! <sent_at>   nanoseconds of the sender's clock
//! <echo>      <incarnation>:<sent_at> of the newest beacon heard, or -
//! <marks>     those that apply of lease,reads,full, or -: a primary lease, a read lease, a full disk that refuses puts
//! <leases>    <server>:<version>,… sorted by server, or -
//! <bytes>     how much of drains a full disk takes
//! ```

use std::collections::BTreeMap;

use super::error::{Fault, LineError};
use super::limits::LEASE_COUNT_MAX;
use super::text;
use super::words::Words;
use crate::message::Beacon;
use crate::types::{Incarnation, ServerId, Time, Version};

/// Appends a space and a lease renewal.
pub(super) fn write(out: &mut Vec<u8>, beacon: &Beacon) {
    text::number(out, beacon.sent_at.0);
    match beacon.echo {
        Some((incarnation, sent_at)) => {
            text::number(out, incarnation.0);
            out.push(b':');
            text::digits(out, sent_at.0);
        }
        None => text::none(out),
    }
    let Beacon { is_grant, is_read_grant, is_full, .. } = *beacon;
    text::flags(out, [("lease", is_grant), ("reads", is_read_grant), ("full", is_full)]);
    text::number(out, beacon.version.0);
    text::list(out, &beacon.leases, |out, (server, version)| {
        text::id(out, *server);
        out.push(b':');
        text::digits(out, version.0);
    });
    if let Some(len) = beacon.drain_len {
        out.extend_from_slice(b" drain:");
        text::digits(out, len);
    }
}

/// Parses the rest of the line as a lease renewal.
pub(super) fn read(words: &mut Words<'_>) -> Result<Beacon, LineError> {
    let sent_at = words.time("time")?;
    words.close("time")?;
    let echo = words.option("echo", read_echo)?;
    let [is_grant, is_read_grant, is_full] = words.flags("mark", ["lease", "reads", "full"])?;
    let version = words.version()?;
    let leases = read_leases(words)?;
    let drain_len = read_drain_len(words)?;
    words.end("leases")?;
    Ok(Beacon { sent_at, echo, is_grant, is_read_grant, version, leases, is_full, drain_len })
}

fn read_drain_len(words: &mut Words<'_>) -> Result<Option<u64>, LineError> {
    const PART: &str = "drain";
    let mut ahead = *words;
    if ahead.name() != PART.as_bytes() {
        return Ok(None);
    }
    *words = ahead;
    words.mark(b':', PART)?;
    words.number(PART).map(Some)
}

fn read_echo(words: &mut Words<'_>) -> Result<(Incarnation, Time), LineError> {
    const PART: &str = "echo";
    let incarnation = words.incarnation()?;
    words.mark(b':', PART)?;
    let sent_at = words.time(PART)?;
    words.close(PART)?;
    Ok((incarnation, sent_at))
}

fn read_leases(words: &mut Words<'_>) -> Result<BTreeMap<ServerId, Version>, LineError> {
    const PART: &str = "leases";
    let mut leases = BTreeMap::new();
    words.list(PART, LEASE_COUNT_MAX, |words| {
        let before = *words;
        let server = words.id(PART)?;
        words.mark(b':', PART)?;
        let version = words.digits(PART, u64::MAX).map(Version)?;
        if leases.last_key_value().is_some_and(|(last, _)| *last >= server) {
            return Err(before.error(Fault::OutOfOrder, PART));
        }
        leases.insert(server, version);
        Ok(())
    })?;
    Ok(leases)
}
