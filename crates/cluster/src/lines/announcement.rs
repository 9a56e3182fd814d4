//! The announcement of the ECS's nodes and leader. A node sends it to a server after the welcome,
//! and again whenever it changes.
//!
//! ```text
//! group {"leadership":{"generation":0,"term":7},"is_leader":true,"addresses":["10.0.0.1:5152",…],"level":1}
//! ```
//!
//! A server answers the leader with its own format level, before any message: `level 9` (R48).
//! A server with `--zone` adds `zone <name>` (R59), and one with host names adds
//! `names {"own":"server1:5153"}`.

use serde::{Deserialize, Serialize};

use super::limits::ADDRESS_LEN_MAX;
use crate::map::level::Level;
use crate::map::names::Names;
use crate::map::zone::Zone;

/// The most nodes of an ECS: five voters, and two learners that will replace voters.
pub const NODE_COUNT_MAX: usize = 7;

/// A total order of all leaders, past and present: by generation first, then by term.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Leadership {
    /// How often the ECS was rebuilt from the servers' maps.
    pub generation: u64,
    /// Raft's term.
    pub term: u64,
}

/// What a node announces about its Raft group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Announcement {
    /// The node's generation and term.
    pub leadership: Leadership,
    /// Whether the node is the leader. A node closes the connection when it stops leading (R35).
    pub is_leader: bool,
    /// The addresses of all nodes. Empty if there is only this one.
    pub addresses: Vec<String>,
    /// The highest format level that the node supports.
    #[serde(default)]
    pub level: Level,
}

impl Announcement {
    /// Appends the announcement as a line, including the LF.
    pub fn write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(b"group ");
        // Our own types can always be written as JSON.
        out.extend(serde_json::to_vec(self).unwrap_or_default());
        out.push(b'\n');
    }

    /// Parses a line without its LF. Returns `None` if the line is not a valid announcement.
    #[must_use]
    pub fn read(line: &[u8]) -> Option<Self> {
        let read: Self = serde_json::from_slice(line.strip_prefix(b"group ")?).ok()?;
        let has_addresses = read.addresses.iter().all(|address| is_address(address));
        (has_addresses && read.addresses.len() <= NODE_COUNT_MAX).then_some(read)
    }
}

/// Appends the line in which a server states the highest format level that it supports.
pub fn write_level(out: &mut Vec<u8>, level: Level) {
    out.extend_from_slice(format!("level {}\n", level.0).as_bytes());
}

/// Parses a `level` line without its LF. Returns `None` for any other line.
#[must_use]
pub fn read_level(line: &[u8]) -> Option<Level> {
    serde_json::from_slice(line.strip_prefix(b"level ")?).ok()
}

/// Appends the line by which a server states its zone.
pub fn write_zone(out: &mut Vec<u8>, zone: &Zone) {
    out.extend_from_slice(format!("zone {}\n", zone.as_str()).as_bytes());
}

/// Parses a `zone` line without its LF. Returns `None` for any other line.
#[must_use]
pub fn read_zone(line: &[u8]) -> Option<Zone> {
    str::from_utf8(line.strip_prefix(b"zone ")?).ok()?.parse().ok()
}

/// Appends the line by which a server states its names.
pub fn write_names(out: &mut Vec<u8>, names: &Names) {
    out.extend_from_slice(b"names ");
    // Our own types can always be written as JSON.
    out.extend(serde_json::to_vec(names).unwrap_or_default());
    out.push(b'\n');
}

/// Parses a `names` line without its LF. Returns `None` for any other line.
#[must_use]
pub fn read_names(line: &[u8]) -> Option<Names> {
    serde_json::from_slice(line.strip_prefix(b"names ")?).ok()
}

/// Returns whether `text` is safe to use as a node's address in a list and in a log line.
#[must_use]
pub fn is_address(text: &str) -> bool {
    (1..=ADDRESS_LEN_MAX).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_graphic() && !b",;".contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_announcement_is_read_back_up_to_its_limits() {
        let read_back = |addresses: Vec<String>| {
            let leadership = Leadership::default();
            let sent = Announcement { leadership, is_leader: true, addresses, level: Level::OWN };
            let mut line = Vec::new();
            sent.write(&mut line);
            Announcement::read(line.strip_suffix(b"\n").unwrap()) == Some(sent)
        };
        assert!(read_back(vec!["a".repeat(ADDRESS_LEN_MAX); NODE_COUNT_MAX]));
        assert!(!read_back(vec!["a:1".into(); NODE_COUNT_MAX + 1]));
        for bad in [&"a".repeat(ADDRESS_LEN_MAX + 1), "", "a b:1", "a:1,b:1", "a\n:1"] {
            assert!(!read_back(vec![bad.into()]), "{bad}");
        }
    }
}
