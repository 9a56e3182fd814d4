//! Group-commit delay: holds a member's next sync briefly, so that a transaction waits for one sync
//! instead of two (R92).
//!
//! | the most urgent record that waits | the sync begins after | because |
//! |---|---|---|
//! | a resolution | a sync's time | nobody waits for it, and the client's next request is near |
//! | a vote | an eighth of that time | the votes of the other slots are on their way |
//! | any other | no time | |

use std::time::Duration;

use bitcask::reserved::PREFIX;

use super::ledger::{COMMIT, VOTE};
use crate::types::{Record, Time};

/// If syncs are faster than this, they are never delayed, because the extra wake-up would cost more
/// than it saves.
const SLOW_SYNC: Duration = Duration::from_millis(1);

/// The longest delay of a resolution. Reads of its keys wait that long too.
const RESOLUTION_WAIT_MAX: Duration = Duration::from_millis(3);

/// The longest delay of a vote. The votes of one round arrive closer together than this.
const VOTE_WAIT_MAX: Duration = Duration::from_millis(1);

/// How soon records need their sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// The records end a vote, or forget commits.
    Resolution,
    /// The record is a vote.
    Vote,
    /// A client waits for the records.
    Now,
}

impl Urgency {
    /// Returns the urgency of one record or atomic batch.
    #[must_use]
    pub fn of(records: &[Record]) -> Self {
        let of_ledger = |record: &Record| {
            let is_open = record.value.as_ref().is_some_and(|value| !value.is_empty());
            match (record.key.strip_prefix(&PREFIX)?.first()?, is_open) {
                (&VOTE, true) => Some(Self::Vote),
                (&VOTE | &COMMIT, false) => Some(Self::Resolution),
                _ => None,
            }
        };
        records.iter().find_map(of_ledger).unwrap_or(Self::Now)
    }
}

/// When the next sync is due.
#[derive(Debug, Default)]
pub struct SyncPace {
    /// The urgency of the most urgent record that the next sync covers.
    urgency: Option<Urgency>,
    due_at: Time,
    /// How long the last two syncs took. The shorter time is used, so a single slow sync causes no
    /// delay.
    sync_times: [Duration; 2],
}

impl SyncPace {
    /// Notes records that the next sync must cover. Later records of the same urgency do not
    /// postpone it.
    pub fn note_records(&mut self, now: Time, urgency: Urgency) {
        if self.urgency >= Some(urgency) {
            return;
        }
        let [last, before] = self.sync_times;
        let sync_time = last.min(before);
        let wait = match urgency {
            _ if sync_time < SLOW_SYNC => Duration::ZERO,
            Urgency::Resolution => RESOLUTION_WAIT_MAX.min(sync_time),
            Urgency::Vote => VOTE_WAIT_MAX.min(sync_time / 8),
            Urgency::Now => Duration::ZERO,
        };
        self.urgency = Some(urgency);
        self.due_at = now + wait;
    }

    /// Returns how long the next sync must still wait.
    #[must_use]
    pub fn wait(&self, now: Time) -> Duration {
        if self.urgency.is_some() { self.due_at.since(now) } else { Duration::ZERO }
    }

    /// Notes that a sync has begun which covers all records so far.
    pub fn note_sync_begun(&mut self) {
        self.urgency = None;
    }

    /// Notes how long a sync has taken.
    pub fn note_sync_time(&mut self, time: Duration) {
        let [last, _] = self.sync_times;
        self.sync_times = [time, last];
    }
}

#[cfg(test)]
mod tests {
    use super::Urgency::{Now, Resolution, Vote};
    use super::*;
    use crate::txn::ledger::{commit_key, vote_key};
    use crate::types::{Bytes, Lsn};

    #[test]
    fn records_are_as_urgent_as_their_step_r92() {
        let put = |key: Bytes, value: &[u8]| Record {
            value: Some(value.into()),
            ..Record::tombstone(Lsn(1), key)
        };
        let delete = |key| Record::tombstone(Lsn(1), key);
        let user = || put((*b"v").into(), b"1");
        for (records, expected) in [
            (vec![user()], Now),
            (vec![user(), put(commit_key(0), b"name")], Now),
            (vec![put(vote_key(3), b"vote")], Vote),
            (vec![user(), delete(vote_key(0))], Resolution),
            (vec![user(), put(vote_key(0), b"")], Resolution),
            (vec![delete(commit_key(0))], Resolution),
        ] {
            assert_eq!(Urgency::of(&records), expected, "{records:?}");
        }
    }

    #[test]
    fn only_votes_and_resolutions_wait_and_only_on_a_slow_disk_r92() {
        let us = Duration::from_micros;
        for (sync_times_us, records, due_us) in [
            ([2000, 2000], &[Now][..], 0),
            ([2000, 2000], &[Resolution, Resolution], 2000),
            ([2000, 2000], &[Resolution, Vote, Vote, Resolution], 350),
            ([2000, 2000], &[Vote, Now], 100),
            ([20_000, 20_000], &[Resolution], 3000),
            ([20_000, 20_000], &[Vote], 1000),
            ([1000, 1000], &[Resolution], 1000),
            ([999, 20_000], &[Resolution], 0),
        ] {
            let mut pace = SyncPace::default();
            sync_times_us.into_iter().for_each(|time| pace.note_sync_time(us(time)));
            for (urgency, at_us) in records.iter().zip((0..).step_by(100)) {
                pace.note_records(Time(0) + us(at_us), *urgency);
            }
            assert_eq!(pace.wait(Time(0)), us(due_us), "{sync_times_us:?} {records:?}");
            pace.note_sync_begun();
            assert_eq!(pace.wait(Time(0)), Duration::ZERO);
        }
    }
}
