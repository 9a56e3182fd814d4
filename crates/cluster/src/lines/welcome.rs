//! The welcome: the coordinator's first answer to a server's handshake, with the cluster's number,
//! slot count and replica count.
//!
//! ```text
//! welcome <cluster> <slots> <replicas>
//! ```
//!
//! `<cluster>` is a random number, 32 hexadecimal digits, drawn when the coordinator's folder was
//! created. A server stores the number with its map, and refuses the coordinator of another
//! cluster: maps of different clusters have the same version numbers but nothing else in common. A
//! cluster's slot count and replica count never change. A server without a map begins with an empty
//! map that has these counts.
//!
//! A node without a cluster refuses with [`NO_CLUSTER`] instead. A server that has a map answers
//! `belongs <cluster>`, so that the node founds no second cluster (R83).

use super::error::{Fault, LineError};
use super::peer_lines::refusal;
use super::text;
use super::words::Words;
use crate::types::ServerId;

/// The most copies of a slot. Each write waits for all of them.
pub const REPLICA_COUNT_MAX: u64 = 16;

/// The refusal that a node without a cluster sends. The node then waits for the server's answer.
pub const NO_CLUSTER: &str = "this node has not joined the ECS yet, nor founded a cluster";

/// The cluster's number, slot count and replica count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Welcome {
    /// The cluster's number.
    pub cluster: u128,
    /// How many slots the ring is divided into: a power of two up to 4,096.
    pub slot_count: u16,
    /// How many members each slot should have, 1 to [`REPLICA_COUNT_MAX`].
    pub replica_count: usize,
}

/// Appends a welcome as a line, including the LF.
pub fn write_welcome(out: &mut Vec<u8>, welcome: &Welcome) {
    out.extend_from_slice(b"welcome");
    text::server(out, ServerId(welcome.cluster));
    text::number(out, welcome.slot_count);
    text::count(out, welcome.replica_count);
    out.push(b'\n');
}

/// Parses a welcome, without its LF.
///
/// # Errors
/// [`LineError`] if the line is not a welcome. If the coordinator refuses, [`Fault::Refused`] has its reason.
pub fn read_welcome(line: &[u8]) -> Result<Welcome, LineError> {
    let mut words = Words::new(line);
    let before = words;
    match words.word("welcome")? {
        b"welcome" => {}
        b"error" => return Err(refusal(line)),
        _ => return Err(before.error(Fault::Unknown, "welcome")),
    }
    let cluster = words.server("cluster")?.0;
    let before = words;
    let slot_count = within(&mut words, "number of slots", u64::from(hashring::SLOT_COUNT))?;
    if !slot_count.is_power_of_two() {
        return Err(before.error(Fault::Unknown, "number of slots"));
    }
    let replica_count = within(&mut words, "number of replicas", REPLICA_COUNT_MAX)?;
    words.end("welcome")?;
    Ok(Welcome {
        cluster,
        slot_count: u16::try_from(slot_count).unwrap_or(hashring::SLOT_COUNT),
        replica_count: usize::try_from(replica_count).unwrap_or(1),
    })
}

/// Appends a server's answer to [`NO_CLUSTER`] as a line, including the LF.
pub fn write_belongs(out: &mut Vec<u8>, cluster: u128) {
    out.extend_from_slice(b"belongs");
    text::server(out, ServerId(cluster));
    out.push(b'\n');
}

/// Parses a `belongs` line without its LF, and returns the cluster's number. Returns `None` for any
/// other line.
#[must_use]
pub fn read_belongs(line: &[u8]) -> Option<u128> {
    let mut words = Words::new(line.strip_prefix(b"belongs ")?);
    let cluster = words.server("cluster").ok()?;
    words.end("belongs").ok().map(|()| cluster.0)
}

/// Parses a number from 1 to `max`.
fn within(words: &mut Words<'_>, part: &'static str, max: u64) -> Result<u64, LineError> {
    let before = *words;
    match words.number(part)? {
        number @ 1.. if number <= max => Ok(number),
        0 => Err(before.error(Fault::Missing, part)),
        _ => Err(before.error(Fault::TooLarge { max }, part)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cluster_of_a_server_is_read_as_it_was_written() {
        let mut line = Vec::new();
        write_belongs(&mut line, 0xAB);
        assert_eq!(line, b"belongs 000000000000000000000000000000ab\n");
        assert_eq!(read_belongs(line.trim_ascii_end()), Some(0xAB));
        for bad in ["belongs", "belongs ab", "belongs 000000000000000000000000000000ab 1"] {
            assert_eq!(read_belongs(bad.as_bytes()), None, "{bad}");
        }
    }

    #[test]
    fn a_welcome_is_read_back_and_invalid_welcomes_are_refused() {
        let welcome = Welcome { cluster: 0xAB, slot_count: 4096, replica_count: 3 };
        let mut line = Vec::new();
        write_welcome(&mut line, &welcome);
        assert_eq!(line, b"welcome 000000000000000000000000000000ab 4096 3\n");
        assert_eq!(read_welcome(line.strip_suffix(b"\n").unwrap()), Ok(welcome));
        let id = "000000000000000000000000000000ab";
        for bad in ["4097 3", "0 3", "3000 3", "4096 0", "4096 17", "4096", "4096 3 1", "x 3"] {
            assert!(read_welcome(format!("welcome {id} {bad}").as_bytes()).is_err(), "{bad}");
        }
        let told = read_welcome(b"error another cluster").unwrap_err();
        assert!(matches!(told.fault, Fault::Refused { .. }));
    }
}
