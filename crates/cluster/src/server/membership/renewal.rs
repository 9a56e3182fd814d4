//! Replaces damaged copies by new ones below format level 6, where no record is repaired (R4).
//!
//! ```text
//! damage that nobody needs now ──▶ the slot has all its copies ──▶ no other member reports damage ──▶ resign ──▶ drop
//!                                             └── otherwise: keep the copy, and look again later ──┘
//! ```
//!
//! `damage` handles the records that a role needs. Those that only a scrub has met are not urgent,
//! so their copy goes only while that is safe. Servers of older versions tell of their damage only
//! in `info`, so the host asks them: see [`DamageInquiry`].
//!
//! Two members never both drop their copies this way. Each shows its own damage before it asks, so
//! at least one hears of the other's. Besides, the ECS takes one resignation in an epoch, and the
//! slot then lacks a copy.
//!
//! With unnamed damage (R81) the server has registered as incomplete. It continues none of its old
//! copies, because they may lack records below their commit points.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::types::{Epoch, ServerId, SlotId, Time};

/// The time between two looks at the damaged slots. An inquiry that takes longer counts for nothing.
const LOOK_EVERY: Duration = Duration::from_secs(3);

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
    /// It has asked to resign, and will get a new copy.
    Begun,
    /// It keeps the copy, because the slot lacks another one.
    LacksCopies,
    /// It keeps the copy, because another member reports damage or does not answer.
    OthersInDoubt,
    /// It keeps the copy, because it has no room for a new one.
    Full,
}

/// The renewals of one server.
#[derive(Debug, Default)]
pub(super) struct Renewals {
    look_at: Time,
    /// The slots that were damaged at the last look.
    seen: BTreeSet<SlotId>,
    inquiry: Option<DamageInquiry>,
    /// The slots that wait for the inquiry, with their epochs at its start.
    waiting: BTreeMap<SlotId, Epoch>,
    decisions: BTreeMap<SlotId, Renewal>,
    /// The slots whose copies are dropped when this server becomes their learner.
    resigned: BTreeSet<SlotId>,
    /// The old copies that are left, while the storage has unnamed damage.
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

    /// Looks at the damaged copies when that is due, and begins an inquiry for those that may go.
    pub(crate) fn renew_copies(&mut self, cx: &mut Context<'_>) {
        if self.has_repairs() || self.disk.has_failed() {
            return;
        }
        self.forget_refused_renewals();
        if cx.now < self.membership.renewals.look_at {
            return;
        }
        self.membership.renewals.look_at = cx.now + LOOK_EVERY;
        self.end_unnamed_damage(cx);

        let mut damaged: BTreeSet<SlotId> = cx.storage.damaged_slots().into_iter().collect();
        damaged.retain(|slot| cx.storage.next_damaged(*slot, None).is_some());
        let renewals = &mut self.membership.renewals;
        for slot in std::mem::take(&mut renewals.waiting).into_keys() {
            renewals.decisions.insert(slot, Renewal::OthersInDoubt);
        }
        renewals.decisions.retain(|slot, _| damaged.contains(slot));
        renewals.resigned.retain(|slot| damaged.contains(slot));
        // The storage repairs tombstones and cached records by itself, so it gets time for that.
        let lasting: Vec<SlotId> = damaged.intersection(&renewals.seen).copied().collect();
        renewals.seen = damaged;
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

    /// Resigns from the damaged slots whose other members have all answered that they are `undamaged`.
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
                // The next look tries again.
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

    /// Drops the copies that are to be renewed, of those `slots` whose learner this server is now.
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
            // Another member may have gone since the resignation. Then the old copy is continued.
            let has_other_copies = listed.members().count() + 1 >= self.map.ideal(slot).len();
            let renewals = &mut self.membership.renewals;
            let has_resigned = renewals.resigned.remove(&slot);
            let is_unverified = renewals.unverified.as_mut().is_some_and(|it| it.remove(&slot));
            if (is_unverified || has_resigned && has_other_copies)
                && let Some(replica) = self.replica_mut(slot).filter(|it| it.is_stored())
            {
                replica.note_dropped();
                dropped.push(slot);
            }
        }
        if !dropped.is_empty() {
            cx.storage.drop_slots(&dropped);
        }
    }

    /// Tells the storage when no copy is left that its unnamed damage may have touched.
    fn end_unnamed_damage(&mut self, cx: &mut Context<'_>) {
        let Some(mut slots) = self.membership.renewals.unverified.take() else { return };
        // Only an operator makes an incomplete server the only member, and accepts its copy so.
        let is_accepted = |slot| !self.identity.is_complete && self.is_only_member(slot);
        let is_stored = |slot| self.replica(slot).is_some_and(|replica| replica.is_stored());
        slots.retain(|slot| is_stored(*slot) && !is_accepted(*slot));
        if slots.is_empty() {
            cx.storage.note_compared();
        } else {
            self.membership.renewals.unverified = Some(slots);
        }
    }
}
