//! The two placements of a database, *spread* and *pinned* (R105).
//!
//! The keys of a *spread* database lie in all slots. The keys of a *pinned* database lie in one
//! slot, so any request over them is one atomic batch of one log. A key has a different name in
//! each placement, and the name alone determines the slot. Only this file and [`key_in`] see the
//! number under which a pinned database is stored. All other code uses the user's number.

use std::borrow::Cow;

use bitcask::reserved::{DATABASE, DATABASE_PREFIX_LEN, PINNED, PREFIX, pinned_database};
use hashring::{SLOT_COUNT, SlotId};

use crate::{DATABASE_COUNT, STORED_DATABASE_COUNT, key_in, of_key};

/// A buffer for a temporary name. A typical name needs no allocation.
pub type NameBuffer = smallvec::SmallVec<u8, 120>;

/// How the keys of a database are placed on the ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placement {
    /// Each key lies in the slot of its hash or its tag.
    Spread,
    /// All keys lie in one slot.
    Pinned,
}

/// The set of databases that are pinned, with a bit for each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pinned(pub u64);

impl Pinned {
    /// All databases are spread.
    pub const NONE: Self = Self(0);

    /// Returns whether a database is pinned.
    #[must_use]
    #[inline]
    pub fn has(self, database: u8) -> bool {
        database < STORED_DATABASE_COUNT && self.0 >> database & 1 == 1
    }

    /// Returns the placement of a database.
    #[must_use]
    #[inline]
    pub fn placement_of(self, database: u8) -> Placement {
        if self.has(database) { Placement::Pinned } else { Placement::Spread }
    }

    /// Returns a copy of the set in which a user's database has this placement.
    #[must_use]
    pub fn with(self, database: u8, placement: Placement) -> Self {
        let bit = 1_u64.checked_shl(database.into()).unwrap_or(0);
        match placement {
            Placement::Spread => Self(self.0 & !bit),
            Placement::Pinned => Self(self.0 | bit),
        }
    }

    /// Returns a copy of the set in which the database of `name` has the placement that `name`
    /// encodes. Under that set, the key gets the same name again.
    #[must_use]
    pub fn matching(self, name: &[u8]) -> Self {
        database_and_placement(name)
            .map_or(self, |(database, placement)| self.with(database, placement))
    }

    /// Returns the pinned databases in order.
    pub fn iter(self) -> impl Iterator<Item = u8> {
        databases_in(self.0)
    }

    /// Returns the name of a key in a database.
    #[must_use]
    #[inline]
    pub fn name(self, database: u8, key: &[u8]) -> Cow<'_, [u8]> {
        if self.has(database) { pinned_name(database, key).into() } else { of_key(database, key) }
    }

    /// Like `name`, but builds the name in `buffer`, unless the name is the key itself.
    #[inline]
    pub fn name_in<'k>(self, database: u8, key: &'k [u8], buffer: &'k mut NameBuffer) -> &'k [u8] {
        let stored = if self.has(database) { PINNED + database } else { database };
        if stored == 0 && !key.is_empty() {
            return key;
        }
        buffer.resize(DATABASE_PREFIX_LEN + key.len(), 0);
        let (prefix, rest) = buffer.split_at_mut(DATABASE_PREFIX_LEN);
        let (reserved, kind) = prefix.split_at_mut(PREFIX.len());
        reserved.copy_from_slice(&PREFIX);
        kind.copy_from_slice(&[DATABASE, stored]);
        rest.copy_from_slice(key);
        buffer
    }

    /// Returns the name that the key stored as `name` has under this set of pinned databases.
    #[must_use]
    pub fn rename(self, name: &[u8]) -> Cow<'_, [u8]> {
        key_in(name).map_or(name.into(), |(database, key)| self.name(database, key))
    }
}

impl FromIterator<u8> for Pinned {
    fn from_iter<I: IntoIterator<Item = u8>>(databases: I) -> Self {
        databases
            .into_iter()
            .fold(Self::NONE, |set, database| set.with(database, Placement::Pinned))
    }
}

/// Returns the databases that have a bit in `mask`, in ascending order. Visits only the set bits.
#[inline]
pub fn databases_in(mut mask: u64) -> impl Iterator<Item = u8> + Clone {
    std::iter::from_fn(move || {
        let lowest = mask.trailing_zeros();
        mask &= mask.checked_sub(1)?;
        lowest.try_into().ok()
    })
}

fn pinned_name(database: u8, key: &[u8]) -> Vec<u8> {
    [&PREFIX[..], &[DATABASE, PINNED + database], key].concat()
}

/// Returns the database and the placement that a name encodes, if it is the name of a key.
#[must_use]
#[inline]
pub fn database_and_placement(name: &[u8]) -> Option<(u8, Placement)> {
    match name.strip_prefix(&PREFIX) {
        None => Some((0, Placement::Spread)),
        Some([DATABASE, stored, ..]) => Some(match pinned_database(*stored) {
            Some(database) => (database, Placement::Pinned),
            None => (*stored, Placement::Spread),
        }),
        Some(_) => None,
    }
}

/// Returns the name that a user's key has in the other placement of its database.
#[must_use]
pub fn in_other_placement(name: &[u8]) -> Option<Cow<'_, [u8]>> {
    match database_and_placement(name)? {
        (_, Placement::Pinned) => Some(Pinned::NONE.rename(name)),
        (STORED_DATABASE_COUNT.., Placement::Spread) => None,
        (database, Placement::Spread) => Some(pinned_name(database, key_in(name)?.1).into()),
    }
}

/// Returns the slot of a pinned database on a full ring. These slots lie as far apart as possible,
/// so that they have different primaries. The slots of databases above 15 lie evenly between those
/// of the first 16 (R120).
#[must_use]
pub fn pinned_slot(database: u8) -> SlotId {
    let distance = SLOT_COUNT / u16::from(DATABASE_COUNT);
    let quarter_count = match database / DATABASE_COUNT {
        0 => 2,
        1 => 0,
        2 => 1,
        _ => 3,
    };
    let index = u16::from(database % DATABASE_COUNT) * distance + quarter_count * distance / 4;
    SlotId::new(index).unwrap_or(SlotId::FIRST)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{PagesId, SYSTEM_DATABASE, token_of};

    #[test]
    fn all_keys_and_pages_of_a_pinned_database_lie_in_one_slot_whatever_their_tags_r105() {
        let pinned = Pinned::from_iter([0, 3, 15, 16, 33, 63]);
        for (database, index) in [(0, 128), (3, 896), (15, 3968), (16, 0), (33, 320), (63, 4032)] {
            for key in [&b""[..], b"k", b"{tag}k", b"{other}k"] {
                let name = pinned.name(database, key);
                assert_eq!(name[PREFIX.len()..], [&[b'd', 128 + database], key].concat());
                assert_eq!(key_in(&name), Some((database, key)));
                let page = PagesId::new(&name, u128::MAX).page(1);
                assert_eq!([&name[..], &page].map(|it| token_of(it).slot().index()), [index; 2]);
            }
        }
    }

    #[test]
    fn a_name_built_in_a_buffer_does_not_depend_on_its_earlier_contents() {
        let buffer = &mut NameBuffer::new();
        for pinned in [Pinned::NONE, Pinned(u64::MAX)] {
            for database in [0, 1, 63, SYSTEM_DATABASE] {
                for key in [&[b'k'; 200][..], b"", b"k"] {
                    assert_eq!(pinned.name_in(database, key, buffer), &*pinned.name(database, key));
                }
            }
        }
    }

    #[test]
    fn the_slots_of_all_pinned_databases_lie_at_equal_distances_r120() {
        let mut indexes: Vec<_> =
            Pinned(u64::MAX).iter().map(|it| pinned_slot(it).index()).collect();
        indexes.sort_unstable();
        assert!(indexes.into_iter().eq((0..SLOT_COUNT).step_by(64)));
    }

    #[test]
    fn a_name_shows_its_placement_and_can_be_converted_to_the_other_placement() {
        for database in 0..STORED_DATABASE_COUNT {
            let set = Pinned::from_iter([database]);
            let (spread, pinned) = (Pinned::NONE.name(database, b"k"), set.name(database, b"k"));
            assert_eq!(spread, of_key(database, b"k"));
            assert_eq!(database_and_placement(&spread), Some((database, Placement::Spread)));
            assert_eq!(database_and_placement(&pinned), Some((database, Placement::Pinned)));
            assert_eq!(in_other_placement(&spread).unwrap(), pinned);
            assert_eq!(in_other_placement(&pinned).unwrap(), spread);
            assert_eq!(
                (Pinned::NONE.matching(&pinned), set.matching(&spread)),
                (set, Pinned::NONE)
            );
        }
        let system = of_key(SYSTEM_DATABASE, b"k");
        assert_eq!(Pinned(u64::MAX).rename(&system), system);
        assert_eq!(in_other_placement(&system), None);
    }
}
