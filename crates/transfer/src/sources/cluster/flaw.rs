//! Why a backup is not whole and of one moment, and the name under which it is kept (R154).

use std::fmt;

use terminal::show;

use crate::formats::backup_manifest::{Slots, are_all, missing};

/// All tries to take a moment have failed, so the servers make a cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NoMoment {
    pub(super) try_count: usize,
}

/// What a lesser backup lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flaw {
    /// So many slots are in no undamaged copy.
    Partial(usize),
    /// Its slots come from copies of different times.
    Inconsistent(NoMoment),
}

impl Flaw {
    /// Returns the flaw of a backup whose copies have these slots. A cut is of one moment only if
    /// one copy has all slots.
    pub fn of<'s>(
        mut copies: impl Iterator<Item = &'s Slots> + Clone,
        no_moment: Option<NoMoment>,
    ) -> Option<Self> {
        match missing(copies.clone()).len() {
            0 if copies.any(are_all) => None,
            0 => no_moment.map(Self::Inconsistent),
            count => Some(Self::Partial(count)),
        }
    }

    /// Returns what the name of such a file ends with.
    #[must_use]
    pub fn suffix(self) -> &'static str {
        match self {
            Self::Partial(_) => ".partial",
            Self::Inconsistent(_) => ".inconsistent",
        }
    }

    /// Returns the name for such a backup that was meant for `folder`. It has the time, because
    /// nothing replaces the folder of an earlier run.
    #[must_use]
    pub fn folder_for(self, folder: &str) -> String {
        let seconds = node::wall_clock::now_ms() / 1000;
        format!("{}{}-{seconds}", folder.trim_end_matches('/'), self.suffix())
    }
}

impl fmt::Display for Flaw {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Partial(count) => {
                write!(f, "no complete copy was made of {}", show::count(*count, "slot"))
            }
            Self::Inconsistent(why) => write!(
                f,
                "the data is not of one moment, so it may have a write and lack an earlier one. No server could read all slots, and {why}"
            ),
        }
    }
}

impl fmt::Display for NoMoment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "some primary was slow, changing or out of reach in {} tries: try again when `kvclient cluster health` exits with 0",
            self.try_count
        )
    }
}
