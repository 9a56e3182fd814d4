//! Request mixes: the proportions of gets, sets and inserts in a workload.

use std::fmt;
use std::str::FromStr;

/// The percentage of each kind of request. The remaining percentage is for sets that overwrite
/// existing keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Mix {
    /// The mix's name on the command line.
    pub(crate) name: MixName,
    pub(crate) gets: u8,
    pub(crate) inserts: u8,
    pub(crate) modifies: u8,
}

impl Mix {
    /// Returns whether reads are scans of several entries.
    pub(crate) fn has_scans(&self) -> bool {
        self.name == MixName::Ycsb('e')
    }
}

/// The name of a mix. Reports show it, and some settings depend on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MixName {
    Get,
    Set,
    Mixed(u8),
    /// A mix of YCSB, named by a lower-case letter.
    Ycsb(char),
}

impl fmt::Display for MixName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Get => f.write_str("get"),
            Self::Set => f.write_str("set"),
            Self::Mixed(percent) => write!(f, "mixed={percent}"),
            Self::Ycsb(letter) => write!(f, "ycsb {letter}"),
        }
    }
}

impl FromStr for Mix {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mix = |name, gets, inserts, modifies| Ok(Self { name, gets, inserts, modifies });
        match text.to_ascii_lowercase().as_str() {
            "get" => mix(MixName::Get, 100, 0, 0),
            "set" => mix(MixName::Set, 0, 0, 0),
            "a" => mix(MixName::Ycsb('a'), 50, 0, 0),
            "b" => mix(MixName::Ycsb('b'), 95, 0, 0),
            "c" => mix(MixName::Ycsb('c'), 100, 0, 0),
            "d" => mix(MixName::Ycsb('d'), 95, 5, 0),
            "e" => mix(MixName::Ycsb('e'), 95, 5, 0),
            "f" => mix(MixName::Ycsb('f'), 50, 0, 50),
            other => match other.strip_prefix("mixed=").and_then(|p| p.parse().ok()) {
                Some(percent @ 0..=100) => mix(MixName::Mixed(percent), percent, 0, 0),
                _ => Err("expected get, set, mixed=0 to mixed=100, or a to f".into()),
            },
        }
    }
}
