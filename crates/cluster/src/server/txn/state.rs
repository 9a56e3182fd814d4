//! The transactions in all slots that this server leads, and their metrics. Other mechanisms ask
//! here whether a transaction concerns a slot.

use std::time::Duration;

use super::listing_locks::LockedListing;
use super::lock_table::OpenVote;
use super::lock_tables::LockTables;
use crate::execution_paths::KnownWaits;
use crate::map::slot_set::SlotSet;
use crate::server::server_machine::Server;
use crate::types::{SlotId, Time};

/// The transactions in the slots with this server as primary.
#[derive(Debug, Default)]
pub(crate) struct Transactions {
    pub(super) tables: LockTables,
    /// The locks of listings, each of which covers many slots (R193).
    pub(super) listings: Vec<LockedListing>,
    /// Slots whose requests for locks are checked when this step ends.
    pub(super) grants_due: SlotSet,
    /// When all tables were last checked for what is overdue.
    pub(super) checked_at: Time,
    /// Until when this server grants no locks and takes no votes, for a backup (R49).
    pub(super) votes_paused_until: Time,
    /// When any long attempt was last heard.
    pub(super) prolonged_at: Option<Time>,
    /// The highest age of an attempt that this server has seen: its Lamport clock.
    pub(super) age_max: u64,
    /// The latest time that `TIME` has shown to a writer, in microseconds since 1970 (R89).
    pub(super) shown_us: u64,
    pub(super) waits: KnownWaits,
    pub(super) counts: TransactionCounts,
}

/// A server's metrics for the transactions in the slots that it leads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransactionCounts {
    /// Commits in this server's slots since it started.
    pub commit_count: u64,
    /// Attempts that have lost their locks to another request since this server started.
    pub conflict_count: u64,
    /// Votes since this server started.
    pub vote_count: u64,
    /// Attempts whose locks stand now, with or without a vote.
    pub holder_count: usize,
    /// Votes that are open now. Each part of a vote counts separately.
    pub open_count: usize,
    /// The votes that are stuck: the slot of each, the home slot that it waits for, and for how
    /// long.
    pub stuck: Vec<(SlotId, SlotId, Duration)>,
}

impl Transactions {
    /// Returns whether any long attempt has shown progress since `at`.
    pub(crate) fn was_prolonged_since(&self, at: Time) -> bool {
        self.prolonged_at >= Some(at)
    }

    /// Returns the slots that have a transaction, or had one a moment ago.
    pub(crate) fn slots(&self) -> &SlotSet {
        self.tables.slots()
    }

    /// Returns whether an open vote of a slot changes a record whose name `is_wanted`.
    pub(crate) fn has_vote_for(&self, slot: SlotId, is_wanted: impl Fn(&[u8]) -> bool) -> bool {
        let votes = self.tables.get(&slot).into_iter().flat_map(|table| table.open_votes());
        votes.flat_map(OpenVote::record_names).any(is_wanted)
    }

    /// Returns whether no slot has a transaction.
    pub(crate) fn is_idle(&self) -> bool {
        self.tables.is_empty()
    }
}

impl Server {
    /// Returns this server's metrics for transactions.
    #[must_use]
    pub fn transaction_counts(&self, now: Time) -> TransactionCounts {
        let mut counts = self.transactions.counts.clone();
        for (slot, table) in self.transactions.tables.iter() {
            counts.holder_count +=
                table.holders().filter(|(_, holder)| !holder.has_expired(now)).count();
            counts.open_count += table.votes().iter().count();
            for open in table.open_votes() {
                let age = now.since(open.since);
                if now.since(open.heard_at()) >= self.stuck_after() {
                    counts.stuck.push((slot, open.vote.home, age));
                }
            }
        }
        counts
    }
}
