//! Keeps the counts of `INFO` by stored database, so that each client sees only its own (R189).
//!
//! When an application gives a database up, that database's counts move to a single row for all
//! former databases. So the next owner starts at zero, and the sums that an administrator sees
//! never decrease.

use eviction::Databases;
use record_names::STORED_DATABASE_COUNT;

/// The databases whose counts a client may see.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Audience {
    /// The stored databases whose counts are summed. The set of all databases also includes the row
    /// for former databases.
    pub(crate) counted: Databases,
    /// The stored databases in which the client may read every key.
    pub(crate) readable: Databases,
}

/// A row for each stored database, and one for the databases that applications have given up.
#[derive(Debug)]
pub(super) struct PerDatabase<T> {
    rows: Box<[T]>,
    pub(super) former: T,
}

impl<T: Default> Default for PerDatabase<T> {
    fn default() -> Self {
        let rows = (0..STORED_DATABASE_COUNT).map(|_| T::default()).collect();
        Self { rows, former: T::default() }
    }
}

impl<T> PerDatabase<T> {
    #[inline]
    pub(super) fn get(&self, database: u8) -> Option<&T> {
        self.rows.get(usize::from(database))
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &T> {
        self.rows.iter().chain([&self.former])
    }

    /// Returns the rows that `audience` may see, each with whether the audience may read that
    /// database's keys.
    pub(super) fn shown_to(&self, audience: Audience) -> impl Iterator<Item = (&T, bool)> {
        let row_of = move |database| Some((self.get(database)?, audience.readable.has(database)));
        let former = (audience.counted == Databases::ALL).then_some((&self.former, false));
        audience.counted.iter().filter_map(row_of).chain(former)
    }
}
