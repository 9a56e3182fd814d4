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

/// A group that needs more attempts than this is broken up. Among many short-lived keys, some key
/// may expire between its lock and its vote in every attempt (R40).
const ATTEMPT_COUNT_MAX: u32 = 8;

/// A group that needs more memory than this is broken up, because some of its keys have large
/// values.
pub(super) const MEMORY_LEN_MAX: usize = 16 << 20;

/// Compared with a single request, a group gets waves that are this many times larger, and may make
/// this many times more reads before it counts as long. A long group would cause other servers'
/// groups to be refused instead of queued (R61).
const SIZE_FACTOR: usize = 4;

/// The keys of a group's members. They may repeat.
#[derive(Clone, Debug, Default)]
pub struct Gathered {
    pub(crate) keys: Vec<Bytes>,
    /// The keys for which the run probably needs only the outline of a long string, not its bytes.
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
            // Stage nothing, because members that are large enough for staging have left the group.
            piece_len: CHANGES_LEN_MAX,
            wave_count: SIZE_FACTOR * usual.wave_count,
            wave_len: SIZE_FACTOR * usual.wave_len,
            long_read_count: SIZE_FACTOR * usual.long_read_count,
            ..usual
        };
        let mut transaction = Self::with_budget(plan, budget);
        transaction.is_group = true;
        // Use the short timeout, because a blocked client may join. Other members are retried
        // within their own time limits.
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
        // Break up a group of reads that would need locks. Its reads can be executed one by one, so
        // they must not hold up writers (R151).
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
                // Reuse a known key's slot. Most keys repeat, and computing a token takes longer
                // than a look-up.
                let known = keys.get(name).map(|key| key.slot);
                let slot = known.unwrap_or_else(|| cx.view.map.ring().slot_of(token_of(name)));
                let index = keys.add(slot, name);
                let key = keys.at(index);
                key.used = key.used.max(used);
            }
        }
        // Each of the group's connections may use this much memory without a claim.
        let own_len = self.plan.small_len_max.unwrap_or(0);
        let shared_len = own_len.saturating_mul(gathered.connection_count).min(MEMORY_LEN_MAX);
        self.claimed_len = self.claimed_len.max(shared_len);
        self.fetch_keys(cx);
    }
}
