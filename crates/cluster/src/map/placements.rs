//! The *placements* of the databases. A database is either *spread* over all slots or *pinned* to
//! one slot. While its placement is about to change, the database is *closed* (R106).
//!
//! A record's name encodes the placement. A server refuses every read, write, lock, vote and commit
//! of a name whose database is closed, or now has the other placement (R106). Sweeps, expiry,
//! eviction, replication and repairs ignore placements, or the pages of flushed collections would
//! stay forever.
//!
//! When a request is refused for this reason, its router recomputes the record names, and then
//! executes its open requests one by one. The outcome of a write that may have been executed in
//! another slot is *unknown* (R24). A change of a key also invalidates the key's name under the
//! other placement in clients' caches. Backups, restores and `scan` leave out the names of the
//! other placement, except in a closed database.

use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use bitcask::reserved::is_reserved;
use record_names::{Pinned, Placement, STORED_DATABASE_COUNT, database_and_placement};
use serde::{Deserialize, Serialize};

/// The placements of all databases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Listed", into = "Listed")]
pub struct Placements {
    /// The pinned databases. All others are spread.
    pub pinned: Pinned,
    /// The database that is closed to all clients while the primaries count its keys.
    pub closed: Option<u8>,
    /// How many times any database has changed its placement.
    pub change_count: u32,
}

impl Placements {
    /// Returns whether a client may use the record with this name: its database must be open, and
    /// have the placement that the name encodes.
    #[must_use]
    #[inline]
    pub fn admits(self, name: &[u8]) -> bool {
        if self.pinned == Pinned::NONE && self.closed.is_none() && !is_reserved(name) {
            return true;
        }
        is_admitted(name, |placement| self.open_in(placement))
    }

    /// Returns a bitmask of the databases that are open and have this placement.
    #[inline]
    fn open_in(self, placement: Placement) -> u64 {
        let of_placement = match placement {
            _ if mutant!("a name of the other form taken") => u64::MAX,
            Placement::Spread => !self.pinned.0,
            Placement::Pinned => self.pinned.0,
        };
        match self.closed {
            Some(closed) if !mutant!("a closed database that takes requests") => {
                of_placement & !(1 << closed)
            }
            _ => of_placement,
        }
    }

    /// Returns whether a name is left over from an earlier placement of its database, so that no
    /// request will ever read it. A closed database never counts, because it may already have its
    /// next placement on other servers.
    #[must_use]
    pub fn is_left_over(self, name: &[u8]) -> bool {
        database_and_placement(name).is_some_and(|(database, placement)| {
            self.closed != Some(database) && self.pinned.placement_of(database) != placement
        })
    }
}

/// Returns whether a client may use a name. A user's key is admitted if its database's bit is set
/// in the mask that `open_in` returns for the name's placement. All other names are admitted.
#[inline]
fn is_admitted(name: &[u8], open_in: impl FnOnce(Placement) -> u64) -> bool {
    match database_and_placement(name) {
        Some((database @ ..STORED_DATABASE_COUNT, placement)) => {
            open_in(placement) >> database & 1 == 1
        }
        _ => true,
    }
}

/// An atomic copy of [`Placements`] that one thread sets, and all threads read.
///
/// The placements do not fit into one atomic word. So they are split into several words, such that
/// each question of a request needs only one of them (R120).
#[derive(Debug)]
pub struct SharedPlacements {
    /// A bit for each database that is open and spread.
    open_spread: AtomicU64,
    /// A bit for each database that is open and pinned.
    open_pinned: AtomicU64,
    pinned: AtomicU64,
    /// The upper half holds the count of changes. The lowest byte holds the number of the closed
    /// database plus one, or zero.
    changes: AtomicU64,
}

impl Default for SharedPlacements {
    /// Returns the placements of a new cluster: all databases are open and spread.
    fn default() -> Self {
        Self {
            open_spread: u64::MAX.into(),
            open_pinned: 0.into(),
            pinned: 0.into(),
            changes: 0.into(),
        }
    }
}

impl SharedPlacements {
    /// Like [`Placements::admits`], with a single atomic load.
    #[must_use]
    #[inline]
    pub fn admits(&self, name: &[u8]) -> bool {
        is_admitted(name, |placement| match placement {
            Placement::Spread => self.open_spread.load(SeqCst),
            Placement::Pinned => self.open_pinned.load(SeqCst),
        })
    }

    /// Returns the pinned databases.
    #[must_use]
    #[inline]
    pub fn pinned(&self) -> Pinned {
        Pinned(self.pinned.load(SeqCst))
    }

    /// Returns all placements. During a change, the set of pinned databases may be newer than the
    /// other fields.
    #[must_use]
    #[inline]
    pub fn get(&self) -> Placements {
        let [closed, _, _, _, count @ ..] = self.changes.load(SeqCst).to_le_bytes();
        let change_count = u32::from_le_bytes(count);
        Placements { pinned: self.pinned(), closed: closed.checked_sub(1), change_count }
    }

    pub(crate) fn set(&self, placements: Placements) {
        let closed = placements.closed.map_or(0, |database| u64::from(database) + 1);
        let spread = placements.open_in(Placement::Spread);
        let pinned = placements.open_in(Placement::Pinned);
        // Clear bits before setting any, so that no database is ever open in both placements.
        self.open_spread.fetch_and(spread, SeqCst);
        self.open_pinned.fetch_and(pinned, SeqCst);
        self.pinned.store(placements.pinned.0, SeqCst);
        self.changes.store(u64::from(placements.change_count) << 32 | closed, SeqCst);
        self.open_spread.store(spread, SeqCst);
        self.open_pinned.store(pinned, SeqCst);
    }
}

/// The JSON of [`Placements`].
#[derive(Serialize, Deserialize)]
struct Listed {
    pinned: Vec<u8>,
    closed: Option<u8>,
    changes: u32,
}

impl From<Placements> for Listed {
    fn from(Placements { pinned, closed, change_count }: Placements) -> Self {
        Self { pinned: pinned.iter().collect(), closed, changes: change_count }
    }
}

impl TryFrom<Listed> for Placements {
    type Error = String;

    fn try_from(Listed { pinned, closed, changes }: Listed) -> Result<Self, String> {
        if let Some(database) =
            pinned.iter().chain(&closed).find(|it| **it >= STORED_DATABASE_COUNT)
        {
            return Err(format!("there is no database {database}"));
        }
        Ok(Self { pinned: pinned.into_iter().collect(), closed, change_count: changes })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placements_keep_their_json() {
        for (closed, text) in [(None, "null"), (Some(0), "0"), (Some(15), "15")] {
            let placements =
                Placements { pinned: Pinned::from_iter([0, 15]), closed, change_count: 7 };
            let json = format!(r#"{{"pinned":[0,15],"closed":{text},"changes":7}}"#);
            assert_eq!(serde_json::to_string(&placements).unwrap(), json);
            assert_eq!(serde_json::from_str::<Placements>(&json).unwrap(), placements);
            assert!(serde_json::from_str::<Placements>(&json.replace("15", "63")).is_ok());
            assert!(serde_json::from_str::<Placements>(&json.replace("15", "64")).is_err());
        }
    }

    #[test]
    fn shared_placements_admit_the_current_placement_of_each_open_database_r120() {
        let shared = SharedPlacements::default();
        assert!(shared.admits(b"k") && !shared.admits(&Pinned(1).name(0, b"k")));
        for (pinned, closed) in [([0, 63], None), ([16, 63], Some(63)), ([15, 32], Some(0))] {
            let placements =
                Placements { pinned: Pinned::from_iter(pinned), closed, change_count: 7 };
            shared.set(placements);
            assert_eq!((shared.get(), shared.pinned()), (placements, placements.pinned));
            for database in 0..STORED_DATABASE_COUNT {
                let name = placements.pinned.name(database, b"k");
                assert_eq!(shared.admits(&name), closed != Some(database), "{database}");
                assert!(
                    !shared.admits(&record_names::in_other_placement(&name).unwrap()),
                    "{database}"
                );
            }
            assert!(shared.admits(&record_names::of_key(record_names::SYSTEM_DATABASE, b"k")));
        }
    }

    #[test]
    fn only_names_in_the_current_placement_of_an_open_database_are_admitted_r106() {
        let pinned = Pinned::from_iter([0, 2]);
        let placements = Placements { pinned, closed: Some(2), change_count: 2 };
        let all = Pinned(u64::MAX);
        for (set, database, is_admitted) in [
            (pinned, 0, true),
            (Pinned::NONE, 0, false),
            (pinned, 1, true),
            (all, 1, false),
            (pinned, 2, false),
            (Pinned::NONE, 2, false),
            (all, record_names::SYSTEM_DATABASE, true),
        ] {
            assert_eq!(
                placements.admits(&set.name(database, b"k")),
                is_admitted,
                "{set:?} {database}"
            );
        }
        assert!(placements.admits(&record_names::PagesId(1).page(1)));
    }

    #[test]
    fn only_names_in_the_other_placement_of_an_open_database_are_left_over_r106() {
        let placements =
            Placements { pinned: Pinned::from_iter([0, 2]), closed: Some(2), change_count: 2 };
        let left_over = |set: Pinned| {
            let databases = [0, 1, 2, record_names::SYSTEM_DATABASE];
            databases.map(|database| placements.is_left_over(&set.name(database, b"k")))
        };
        assert_eq!(left_over(Pinned::NONE), [true, false, false, false]);
        assert_eq!(left_over(Pinned(u64::MAX)), [false, true, false, false]);
        assert!(!placements.is_left_over(&record_names::PagesId(1).page(1)));
    }
}
