//! Replaces a damaged copy of a slot by a new one below format level 6, where single records cannot
//! be repaired (R4). This *renewal* of a copy is unrelated to lease renewals.
//!
//! ```text
//! damage that nobody needs now ──▶ the slot has all its copies ──▶ no other member reports damage ──▶ resign ──▶ drop
//!                                             └── otherwise: keep the copy, and look again later ──┘
//! ```
//!
//! `damage` handles unreadable records that the server needs for its role. Damage that only a scrub
//! has found is not urgent, so such a copy is dropped only when that is safe. Servers of older
//! versions report their damage only in `info`, so the host asks them: see [`DamageInquiry`].
//!
//! Two members never both drop their copies this way. Each shows its own damage in `info` before it
//! asks the other, so at least one learns of the other's damage. Besides, the ECS accepts only one
//! resignation in an epoch. The slot then lacks a copy, which rules out a second renewal.
//!
//! Damage is *unnamed* if the storage does not know which records it has lost (R81). Such a server
//! has registered as incomplete. As a learner it starts each copy from empty, because its old
//! copies may lack records below their commit points.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::types::{Epoch, ServerId, SlotId, Time};

/// The time between two checks of the damaged slots. An inquiry that takes longer is ignored.
const CHECK_EVERY: Duration = Duration::from_secs(3);

/// A request to the host: ask these servers whether they have damage, and then send
/// [`Event::DamageReports`](crate::Event::DamageReports).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamageInquiry {
    /// The number to return with the answers.
    pub number: u64,
    /// The other members of the damaged slots.
    pub servers: BTreeSet<ServerId>,
}

/// What a server has decided about a damaged copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Renewal {
    /// The server has asked to resign, and will get a new copy.
    Begun,
    /// The server keeps the copy, because the ring asks for no other, or one of the servers that
    /// the ring asks for is not a member or is stopping.
    LacksCopies,
    /// The server keeps the copy, because another member reports damage or does not answer.
    OthersInDoubt,
    /// The server keeps the copy, because it has no space for a new one.
    Full,
}

/// The renewals of one server.
#[derive(Debug, Default)]
pub(super) struct Renewals {
    next_check_at: Time,
    /// The slots that were damaged at the last check.
    damaged_before: BTreeSet<SlotId>,
    inquiry: Option<DamageInquiry>,
    /// The slots that wait for the inquiry, with their epochs at its start.
    waiting: BTreeMap<SlotId, Epoch>,
    decisions: BTreeMap<SlotId, Renewal>,
    /// The slots whose copies are dropped when this server becomes their learner.
    resigned: BTreeSet<SlotId>,
    /// While the storage has unnamed damage: the slots whose copies from before this server's start
    /// have not been dropped yet.
    unverified: Option<BTreeSet<SlotId>>,
}

impl Server {
    /// Returns what the host is to ask other servers, if anything.
    #[must_use]
    pub fn damage_inquiry(&self) -> Option<&DamageInquiry> {
        self.membership.renewals.inquiry.as_ref()
    }

    /// Returns the last decision about each damaged copy.
    #[must_use]
    pub fn renewals(&self) -> &BTreeMap<SlotId, Renewal> {
        &self.membership.renewals.decisions
    }

    /// Remembers the copies that this server has at its start, if the storage has unnamed damage.
    pub(crate) fn note_copies_to_renew(&mut self, storage: &dyn Storage) {
        if storage.has_unnamed_damage() && !mutant!("a copy with unnamed damage continued") {
            self.membership.renewals.unverified = Some(storage.slots().into_iter().collect());
        }
    }

    /// Checks the damaged copies when that is due, and begins an inquiry for those that may be
    /// dropped.
    pub(crate) fn renew_copies(&mut self, cx: &mut Context<'_>) {
        if self.has_repairs() || self.disk.has_failed() {
            return;
        }
        self.forget_refused_renewals();
        if cx.now < self.membership.renewals.next_check_at {
            return;
        }
        self.membership.renewals.next_check_at = cx.now + CHECK_EVERY;
        self.end_unnamed_damage(cx);

        let mut damaged: BTreeSet<SlotId> = cx.storage.damaged_slots().into_iter().collect();
        damaged.retain(|slot| cx.storage.next_damaged(*slot, None).is_some());
        let renewals = &mut self.membership.renewals;
        for slot in std::mem::take(&mut renewals.waiting).into_keys() {
            renewals.decisions.insert(slot, Renewal::OthersInDoubt);
        }
        renewals.decisions.retain(|slot, _| damaged.contains(slot));
        renewals.resigned.retain(|slot| damaged.contains(slot));
        // The storage repairs tombstones and cached records by itself, so only damage that has
        // lasted for two checks leads to an inquiry.
        let lasting: Vec<SlotId> =
            damaged.intersection(&renewals.damaged_before).copied().collect();
        renewals.damaged_before = damaged;
        self.begin_inquiry(&lasting, cx.storage);
    }

    fn begin_inquiry(&mut self, slots: &[SlotId], storage: &dyn Storage) {
        let me = self.me();
        let mut servers = BTreeSet::new();
        for &slot in slots {
            let listed = self.map.slot(slot);
            if !listed.is_member(me) || self.membership.is_resigning(slot) {
                continue;
            }
            if let Some(obstacle) = self.obstacle_to_renewal(slot, storage) {
                self.membership.renewals.decisions.insert(slot, obstacle);
            } else {
                servers.extend(listed.members().filter(|id| *id != me));
                self.membership.renewals.waiting.insert(slot, listed.epoch);
            }
        }
        self.membership.renewals.inquiry = if servers.is_empty() {
            None
        } else {
            Some(DamageInquiry { number: self.serials.draw(), servers })
        };
    }

    /// Returns why a member must keep its damaged copy, whatever the others report.
    fn obstacle_to_renewal(&self, slot: SlotId, storage: &dyn Storage) -> Option<Renewal> {
        let listed = self.map.slot(slot);
        let ideal = self.map.ideal(slot);
        let stays = |id: &ServerId| listed.is_member(*id) && !self.map.is_stopping(*id);
        let has_all_copies = ideal.len() > 1 && ideal.iter().all(stays);
        if !has_all_copies && !mutant!("a copy renewed while another is missing") {
            Some(Renewal::LacksCopies)
        } else if storage.is_full() {
            Some(Renewal::Full)
        } else {
            None
        }
    }

    /// Resigns from the damaged slots whose other members have all answered that they are
    /// `undamaged`.
    pub(crate) fn handle_damage_reports(
        &mut self,
        inquiry: u64,
        undamaged: &BTreeSet<ServerId>,
        cx: &mut Context<'_>,
    ) {
        if self.membership.renewals.inquiry.take_if(|it| it.number == inquiry).is_none() {
            return;
        }
        let me = self.me();
        let may_ask = self.membership.can_request_changes() && !self.has_repairs();
        for (slot, epoch) in std::mem::take(&mut self.membership.renewals.waiting) {
            // The answers say nothing about a slot whose members may have changed since.
            let listed = self.map.slot(slot);
            if listed.epoch != epoch {
                continue;
            }
            let are_undamaged = listed.members().all(|id| id == me || undamaged.contains(&id));
            let decision = match self.obstacle_to_renewal(slot, cx.storage) {
                Some(obstacle) => obstacle,
                None if !are_undamaged
                    && !mutant!("a copy renewed although another is damaged") =>
                {
                    Renewal::OthersInDoubt
                }
                None if may_ask && self.ask_to_resign(slot) => {
                    self.membership.renewals.resigned.insert(slot);
                    Renewal::Begun
                }
                // The next check tries again.
                None => continue,
            };
            self.membership.renewals.decisions.insert(slot, decision);
        }
    }

    /// Forgets the resignations that the ECS has refused. The next one needs a new inquiry.
    fn forget_refused_renewals(&mut self) {
        let me = self.me();
        let resigning = &self.membership.resigning;
        let is_open =
            |slot: &SlotId| resigning.contains_key(slot) || !self.map.slot(*slot).is_member(me);
        self.membership.renewals.resigned.retain(is_open);
    }

    /// Drops the copies that are to be renewed, in those of `slots` that now have this server as
    /// their learner.
    pub(super) fn drop_copies_to_renew(&mut self, slots: &[SlotId], cx: &mut Context<'_>) {
        if self.has_repairs() {
            return;
        }
        let me = self.me();
        let mut dropped = Vec::new();
        for &slot in slots {
            let listed = self.map.slot(slot);
            if listed.learner_id() != Some(me) {
                continue;
            }
            // Another member may have gone since the resignation. Then this server keeps its old
            // copy, and catches up from there.
            let has_other_copies = listed.members().count() + 1 >= self.map.ideal(slot).len();
            let renewals = &mut self.membership.renewals;
            let has_resigned = renewals.resigned.remove(&slot);
            let is_unverified = renewals.unverified.as_mut().is_some_and(|it| it.remove(&slot));
            if (is_unverified || has_resigned && has_other_copies)
                && let Some(local) = self.local_slot_mut(slot).filter(|it| it.is_stored())
            {
                local.note_dropped();
                dropped.push(slot);
            }
        }
        if !dropped.is_empty() {
            cx.storage.drop_slots(&dropped);
        }
    }

    /// Notifies the storage once no copy is left that the unnamed damage may have affected.
    fn end_unnamed_damage(&mut self, cx: &mut Context<'_>) {
        let Some(mut slots) = self.membership.renewals.unverified.take() else { return };
        // Only an operator can make an incomplete server a slot's only member. That command accepts
        // the copy as it is.
        let is_accepted = |slot| !self.identity.is_complete && self.is_only_member(slot);
        let is_stored = |slot| self.local_slot(slot).is_some_and(|local| local.is_stored());
        slots.retain(|slot| is_stored(*slot) && !is_accepted(*slot));
        if slots.is_empty() {
            cx.storage.note_compared();
        } else {
            self.membership.renewals.unverified = Some(slots);
        }
    }
}
