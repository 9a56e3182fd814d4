//! The transaction of a [group](crate::execution_paths::batch). Each attempt locks the hot key
//! first, and only then collects the keys of the group's members (R66).

use record_names::token_of;
use records::budget::Budget;

use super::event::{Plan, TxnAction};
use super::keys::KeyNeed;
use super::machine::{Phase, Transaction, TxnContext};
use super::steps::CHANGES_LEN_MAX;
use crate::event::Refusal;
use crate::types::{Bytes, SlotId};
use crate::write::Durability;

/// A group that needs more attempts is broken up. Among many short-lived keys, one may always
/// expire between its lock and its vote (R40).
const ATTEMPT_COUNT_MAX: u32 = 8;

/// A group that needs more memory is broken up, because some of its keys have large values.
pub(super) const MEMORY_LEN_MAX: usize = 16 << 20;

/// A group's waves, and the reads that it may make before it counts as long, are this many times
/// those of one request. Other servers' groups would be refused by a long group, not queued (R61).
const SIZE_FACTOR: usize = 4;

/// The keys of a group's members. They may repeat.
#[derive(Clone, Debug, Default)]
pub struct Gathered {
    pub(crate) keys: Vec<Bytes>,
    /// The keys for which an outline is probably enough.
    pub(crate) outline_keys: Vec<Bytes>,
    /// The keys whose values are not needed.
    pub(crate) blind_keys: Vec<Bytes>,
    pub(crate) connection_count: usize,
    pub(crate) has_blocked_client: bool,
    /// The durability that all members share.
    pub(crate) durability: Durability,
}

impl Transaction {
    /// Creates the transaction of a group. `plan` names only the hot key, or no key.
    pub(crate) fn of_group(plan: Plan, usual: Budget) -> Self {
        let budget = Budget {
            // Nothing is staged, because members that large have left the group.
            piece_len: CHANGES_LEN_MAX,
            wave_count: SIZE_FACTOR * usual.wave_count,
            wave_len: SIZE_FACTOR * usual.wave_len,
            long_read_count: SIZE_FACTOR * usual.long_read_count,
            ..usual
        };
        let mut transaction = Self::with_budget(plan, budget);
        transaction.is_group = true;
        // A blocked client may join. Other members are retried within their own time limits.
        transaction.is_brief = true;
        transaction
    }

    /// Continues the wave numbers of `ended`, so that late replies to its steps are ignored.
    pub(crate) fn succeed(&mut self, ended: &Self) {
        self.round.wave = ended.round.wave;
    }

    /// Returns the slots whose refusal or timeout ended the transaction.
    #[must_use]
    pub fn failed_slots(&self) -> &[SlotId] {
        &self.failed_slots
    }

    pub(super) fn ask_for_members(&mut self, cx: &mut TxnContext<'_>) {
        // Reads that could go one by one must not hold up writers with locks (R151).
        let is_failed_snapshot = !self.plan.is_write && self.needs_locks;
        if self.attempt_count > ATTEMPT_COUNT_MAX || is_failed_snapshot {
            return self.refuse(Refusal::NeedsLocks, cx);
        }
        self.phase = Phase::Gathering;
        cx.actions.push(TxnAction::Gather);
    }

    pub(super) fn take_members(&mut self, gathered: &Gathered, cx: &mut TxnContext<'_>) {
        self.plan.durability = gathered.durability;
        self.attempt.has_members = true;
        self.has_blocked_client = gathered.has_blocked_client;
        let keys = &mut self.attempt.keys;
        for (names, used) in [
            (&gathered.keys, KeyNeed::Value),
            (&gathered.outline_keys, KeyNeed::Outline),
            (&gathered.blind_keys, KeyNeed::Write),
        ] {
            for name in names {
                // Most keys repeat, and a token takes longer than a look-up.
                let known = keys.get(name).map(|key| key.slot);
                let slot = known.unwrap_or_else(|| cx.view.map.ring().slot_of(token_of(name)));
                let index = keys.add(slot, name);
                let key = keys.at(index);
                key.used = key.used.max(used);
            }
        }
        // Each connection may use this much without a claim.
        let own_len = self.plan.small_len_max.unwrap_or(0);
        let shared_len = own_len.saturating_mul(gathered.connection_count).min(MEMORY_LEN_MAX);
        self.claimed_len = self.claimed_len.max(shared_len);
        self.fetch_keys(cx);
    }
}
