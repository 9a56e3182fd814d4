//! Translates between the numbers that a client uses for its databases and the stored ones (R121).
//!
//! Every application calls its databases 0, 1 and so on, wherever they are stored. A number is
//! translated where it enters the server and where it leaves. All other code uses the stored
//! numbers.
//!
//! Numbers enter in `SELECT`, `MOVE`, `COPY`, `MULTI`, scripts and a migration's checkpoint. They
//! leave in the channels of events, `INFO keyspace`, `CLIENT LIST`, `MONITOR` and `CACHE HOTKEYS`.
//! An operator's `CLIENT LIST` and `MONITOR` show the stored numbers. For clients without an
//! application, `FLUSHALL`, events, tracking, hot keys and `INFO keyspace` stop at database 15.

use crate::{DATABASE_COUNT, STORED_DATABASE_COUNT};

/// The stored databases that a connection calls 0, 1, and so on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Numbering {
    /// The stored number for each of the client's numbers. Only the first `count` are used, and the
    /// others are zero.
    stored: [u8; DATABASE_COUNT as usize],
    /// The number of the application's databases. Zero for a client without an application, whose
    /// numbers are the stored ones.
    count: u8,
}

impl Numbering {
    /// The numbering of a connection that belongs to no application: databases 0 to 15.
    pub const PLAIN: Self = Self { stored: [0; DATABASE_COUNT as usize], count: 0 };

    /// Returns the numbering of an application with these stored databases. Returns `None` if there
    /// are none or too many, or if a database does not exist.
    #[must_use]
    pub fn of_application(databases: &[u8]) -> Option<Self> {
        if databases.is_empty() || databases.iter().any(|it| *it >= STORED_DATABASE_COUNT) {
            return None;
        }
        let mut numbering = Self { count: databases.len().try_into().ok()?, ..Self::PLAIN };
        numbering.stored.get_mut(..databases.len())?.copy_from_slice(databases);
        Some(numbering)
    }

    /// Returns the stored number of an application's database 0, which identifies the application.
    /// Returns `None` for a client without an application.
    #[must_use]
    #[inline]
    pub fn home(&self) -> Option<u8> {
        let [home, ..] = self.stored;
        if self.count == 0 { None } else { Some(home) }
    }

    /// Returns how many databases the connection has.
    #[must_use]
    #[inline]
    pub fn count(&self) -> u8 {
        if self.count == 0 { DATABASE_COUNT } else { self.count }
    }

    /// Returns the stored database that the client calls `number`, if the client has such a
    /// database.
    #[must_use]
    #[inline]
    pub fn stored(&self, number: u8) -> Option<u8> {
        if number >= self.count() {
            None
        } else if self.count == 0 {
            Some(number)
        } else {
            self.stored.get(usize::from(number)).copied()
        }
    }

    /// Returns the client's number for a stored database, if the database is one of the client's.
    #[must_use]
    pub fn number_of(&self, stored: u8) -> Option<u8> {
        (0..self.count()).find(|number| self.stored(*number) == Some(stored))
    }

    /// Returns the stored databases, in the order of the client's numbers.
    pub fn iter(self) -> impl Iterator<Item = u8> {
        (0..self.count()).filter_map(move |number| self.stored(number))
    }

    /// Returns the stored databases as a set, with a bit for each.
    #[must_use]
    pub fn mask(&self) -> u64 {
        self.iter().fold(0, |bits, stored| bits | 1 << stored)
    }
}

impl Default for Numbering {
    fn default() -> Self {
        Self::PLAIN
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_translated_both_ways_and_reach_no_foreign_database_r121() {
        let own = Numbering::of_application(&[63, 0, 17]).unwrap();
        assert_eq!([0, 1, 2, 3].map(|it| own.stored(it)), [Some(63), Some(0), Some(17), None]);
        assert_eq!([63, 0, 17, 1].map(|it| own.number_of(it)), [Some(0), Some(1), Some(2), None]);
        assert_eq!((own.home(), own.mask()), (Some(63), 1 << 63 | 1 << 17 | 1));

        let plain = Numbering::PLAIN;
        assert_eq!([15, 16].map(|it| plain.stored(it)), [Some(15), None]);
        assert_eq!([15, 16].map(|it| plain.number_of(it)), [Some(15), None]);
        assert_eq!((plain.home(), plain.mask()), (None, 0xffff));
    }

    #[test]
    fn an_application_has_one_to_sixteen_databases_that_exist() {
        let is_valid = |databases: &[u8]| Numbering::of_application(databases).is_some();
        let many: Vec<u8> = (20..37).collect();
        assert!(is_valid(&many[..16]) && !is_valid(&many) && !is_valid(&[]) && !is_valid(&[64]));
    }
}
