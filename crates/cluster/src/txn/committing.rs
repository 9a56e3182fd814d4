//! The second half of an attempt: the run that counts is checked, or staged, voted on and committed
//! (R40, R41, R45).

use std::collections::BTreeMap;

use names::token_of;
use smallvec::SmallVec;

use super::event::TxnAction;
use super::keys::KeyNeed;
use super::limits::Setting;
use super::machine::{Phase, Transaction, TxnContext};
use super::round::{Piece, Weight};
use super::run::Results;
use super::settlement::Settlement;
use super::staging::{self, StagedEdits};
use super::steps::{CHANGES_LEN_MAX, Commit, Edit, Name, Step};
use super::vote_parts;
use crate::event::{Refusal, Reply};
use crate::feed::{self, Announcement};
use crate::map::feature::Feature;
use crate::router::TryOutcome;
use crate::types::{Bytes, SlotId};

/// Smaller differences between the changes of two slots do not decide which is the home.
const HOME_LEN_UNIT: usize = 4096;

/// Most bytes that a key takes in a vote besides its name, if it does not change.
const READ_KEY_HEAD_LEN: usize = 3;

/// What an attempt has in a slot that it has used.
#[derive(Debug, Default)]
pub(super) struct Share {
    edits: Vec<Edit>,
    /// It counts for no limit, so notifications make no request fail.
    announcement: Option<Announcement>,
    /// Its keys there, and the bytes of its changes.
    weight: Weight,
    /// The same for each part of its vote.
    part_weights: SmallVec<[Weight; 1]>,
}

fn len_of(edits: &[Edit]) -> usize {
    edits.iter().map(Edit::byte_len).sum()
}

impl Transaction {
    /// Takes the run that counts: all its guesses were right.
    pub(super) fn conclude(&mut self, results: Results, cx: &mut TxnContext<'_>) {
        let Results {
            reply,
            edits,
            announcements,
            purpose,
            heads,
            refusal,
            fits_votes,
            shown_us,
            ..
        } = results;
        if let Some(refusal) = refusal {
            return self.refuse(refusal, cx);
        }
        if self.attempt.name.is_none()
            && self.attempt.keys.has_unconfirmed_expiry(self.attempt.run_ms)
            && !mutant!("a snapshot that lets a value expire")
        {
            // A renewal may have run since the key was read. Locks wait for it (R76).
            self.needs_locks = true;
            return self.begin_attempt(cx);
        }
        if !mutant!("a field renewed under a late lock") {
            self.attempt.keys.note_expired_fields(cx.view.now_ms);
        }
        if self.changes_an_expired_value(&edits) {
            // Readers may have seen that value go, so it must not come back (R40).
            let expired = self.attempt.keys.used().filter(|key| key.has_expired);
            self.early_keys.extend(expired.map(|key| key.name.clone()));
            return self.begin_attempt(cx);
        }
        self.attempt.reply = reply;
        self.attempt.purpose = purpose;
        if !self.plan.is_standalone && cx.view.map.allows(Feature::RisingTime) {
            self.attempt.shown_us = shown_us;
        }
        let Some(name) = self.attempt.name else { return self.check_snapshot(cx) };
        let shares = &mut self.attempt.shares;
        for key in self.attempt.keys.used() {
            shares.entry(key.slot).or_default().weight.count += 1;
        }
        for (slot, edit) in edits {
            shares.entry(slot).or_default().edits.push(edit);
        }
        for (slot, announcement) in announcements {
            if let Some(share) = shares.get_mut(&slot).filter(|share| !share.edits.is_empty()) {
                share.announcement = Some(announcement);
            }
        }
        for (slot, share) in shares {
            if len_of(&share.edits) > self.budget.piece_len && self.setting != Setting::OldCluster {
                let is_stored = |id| heads.contains_key(&id);
                let batches = staging::take_batches(&mut share.edits, is_stored, &self.budget);
                for StagedEdits { owner, pages } in batches {
                    let weight = Weight { count: pages.len(), len: len_of(&pages) };
                    self.round.push_step(
                        *slot,
                        Step::Stage(name, owner, pages).with(purpose),
                        weight,
                    );
                }
            }
            share.weight.len = len_of(&share.edits);
        }
        self.attempt.has_votes =
            self.setting != Setting::Standalone || fits_votes && self.is_large_commit();
        match self.check_shares() {
            Ok(()) => self.begin_round(Phase::Staging, cx),
            Err(refusal) => self.refuse(refusal, cx),
        }
    }

    /// Returns whether what is not staged is too much for one step of a standalone server (R69).
    fn is_large_commit(&self) -> bool {
        let shares = self.attempt.shares.values();
        let key_count = shares.clone().map(|share| share.weight.count).sum();
        let lens = shares.flat_map(|share| &share.edits).map(Edit::byte_len);
        self.budget.is_large_commit(key_count, lens)
    }

    fn has_votes_in_parts(&self) -> bool {
        self.setting == Setting::Standalone && self.attempt.has_votes
    }

    fn changes_an_expired_value(&self, edits: &[(SlotId, Edit)]) -> bool {
        let keys = &self.attempt.keys;
        let is_forbidden = |edit: &Edit| {
            let Some(key) = keys.get(&edit.key) else { return false };
            // Among many keys some always expire, so a long clean-up would never end otherwise.
            let is_unread_delete = edit.value.is_none() && key.used < KeyNeed::Outline;
            key.has_expired && !(is_unread_delete && self.is_long)
        };
        keys.used().any(|key| key.has_expired) && edits.iter().any(|(_, edit)| is_forbidden(edit))
    }

    /// Checks that each vote and the commit fit into one record or message.
    fn check_shares(&self) -> Result<(), Refusal> {
        let shares = &self.attempt.shares;
        let keys = &self.attempt.keys;
        // One change may be as large as any value, unless the record of the reply shares its batch.
        let is_one_record = keys.used().nth(1).is_none()
            && shares.values().all(|share| share.edits.len() <= 1)
            && self.plan.reply_until_ms.is_none();
        let len: usize = shares.values().map(|share| share.weight.len).sum();
        if is_one_record || self.setting == Setting::Standalone {
            return Ok(());
        }
        if self.setting == Setting::OldCluster {
            return if len > CHANGES_LEN_MAX { Err(Refusal::TooManyBytes) } else { Ok(()) };
        }
        if len == 0 || len + keys.keys_len <= CHANGES_LEN_MAX {
            return Ok(());
        }
        // A vote also names the keys that are locked and do not change.
        let mut locked_lens = BTreeMap::<SlotId, usize>::new();
        for key in keys.all() {
            *locked_lens.entry(key.slot).or_default() += READ_KEY_HEAD_LEN + key.name.len();
        }
        for (slot, share) in shares {
            let locked_len = locked_lens.get(slot).copied().unwrap_or(0);
            if share.weight.len + locked_len <= CHANGES_LEN_MAX {
                continue;
            }
            let changed = share.edits.iter().filter(|edit| keys.get(&edit.key).is_some());
            let changed_len: usize = changed.map(|edit| READ_KEY_HEAD_LEN + edit.key.len()).sum();
            let read_len = if shares.len() > 1 { locked_len - changed_len } else { 0 };
            if share.weight.len + read_len > CHANGES_LEN_MAX {
                return Err(Refusal::SlotOverflow);
            }
        }
        Ok(())
    }

    /// Reads the versions of a run's keys again. One key is a moment by itself, because each of its
    /// pages was read together with its version.
    fn check_snapshot(&mut self, cx: &mut TxnContext<'_>) {
        let keys = &self.attempt.keys;
        if keys.used().nth(1).is_some() && !mutant!("a snapshot of one round") {
            let mut pieces = BTreeMap::<SlotId, Piece>::new();
            for key in keys.used() {
                pieces.entry(key.slot).or_default().keys.push(key.name.clone());
            }
            for (slot, piece) in pieces {
                self.round.push_read(slot, piece, self.budget.piece_count);
            }
        }
        self.begin_round(Phase::Checking, cx);
    }

    fn name(&self) -> Name {
        let Some(name) = self.attempt.name else { unreachable!("it has locks") };
        name
    }

    /// Returns the slot that records the decision; `None` if there is nothing to record.
    fn choose_home(&self, cx: &TxnContext<'_>) -> Option<SlotId> {
        let map = cx.view.map;
        if self.plan.reply_until_ms.is_some()
            && !mutant!("a repetition with another home")
            && let Some(first) = self.plan.keys.first()
        {
            return Some(map.ring().slot_of(token_of(first)));
        }
        // The home's changes are written once, and those of a vote twice. A home at this server saves
        // two messages.
        let merit = |(slot, share): &(&SlotId, &Share)| {
            (share.weight.len / HOME_LEN_UNIT, map.slot(**slot).primary_id() == self.plan.own)
        };
        let changed = self.attempt.shares.iter().filter(|(_, share)| !share.edits.is_empty());
        let (&best, _) = changed.max_by_key(merit)?;
        if !self.has_votes_in_parts() {
            return Some(best);
        }
        // The home's changes are one step, so it is the slot with the fewest, and usually has none.
        let len_in = |slot: &SlotId| self.attempt.shares.get(slot).map(|share| share.weight.len);
        map.slots().map(|(slot, _)| slot).min_by_key(len_in)
    }

    /// Has all slots but the home vote.
    pub(super) fn ask_for_votes(&mut self, cx: &mut TxnContext<'_>) {
        let name = self.name();
        let Some(home) = self.choose_home(cx) else { return self.confirm_reads(cx) };
        let has_parts = self.has_votes_in_parts();
        if has_parts {
            self.become_long(cx);
            // A commit needs a lock in its home, if only one without keys.
            self.round.push_read(home, Piece::default(), 1);
        }
        let mut others = Vec::new();
        let mut edits = Vec::new();
        for (&slot, share) in &mut self.attempt.shares {
            if share.edits.is_empty() && mutant!("no vote for what was read") {
                continue;
            }
            if slot != home {
                others.push(slot);
            }
            let mut own = std::mem::take(&mut share.edits);
            let announcement = share.announcement.take();
            if slot == home || !has_parts {
                own.extend(announcement.as_ref().map(feed::edit_of));
            }
            if slot == home || !self.attempt.has_votes {
                edits.extend(own.into_iter().map(|edit| (slot, edit)));
                continue;
            }
            let mut cast = |part, weight| {
                let vote = Step::Vote(name, home, part)
                    .with_time(self.attempt.purpose, self.attempt.shown_us);
                self.round.push_step(slot, vote, weight);
                share.part_weights.push(weight);
            };
            if !has_parts {
                cast(own, share.weight);
                continue;
            }
            for mut part in vote_parts::split(own, &self.budget) {
                part.extend(
                    announcement
                        .as_ref()
                        .map(|whole| feed::edit_of(&feed::part_about(whole, &part))),
                );
                let weight =
                    Weight { count: share.weight.count.max(part.len()), len: len_of(&part) };
                cast(part, weight);
            }
        }
        let kept = |until_ms| (self.attempt.reply[..].into(), until_ms);
        let reply = self.plan.reply_until_ms.map(kept);
        let commit = Commit { name, request: self.plan.request, others, edits, reply };
        self.attempt.commit = Some((home, commit));
        self.begin_round(Phase::Voting, cx);
    }

    /// Waits until what a run without changes has read is committed. Until then others read the
    /// value before it, so no lock may end sooner.
    fn confirm_reads(&mut self, cx: &mut TxnContext<'_>) {
        let may_be_pending = self.attempt.shares.len() > 1 && self.setting != Setting::Standalone;
        if may_be_pending && !mutant!("locks ended while a read is pending") {
            let step = Step::Renew(self.name());
            for slot in self.attempt.shares.keys() {
                self.round.push_step(*slot, step.clone(), Weight::default());
            }
        }
        self.begin_round(Phase::Confirming, cx);
    }

    /// Ends the locks of a run without changes. The answers say whether they have stood until now.
    pub(super) fn check_locks(&mut self, cx: &mut TxnContext<'_>) {
        let step = Step::Resolve(self.name(), false);
        for (slot, share) in &self.attempt.shares {
            self.round.push_step(*slot, step.clone(), share.weight);
        }
        self.begin_round(Phase::Checking, cx);
    }

    pub(super) fn send_commit(&mut self, cx: &mut TxnContext<'_>) {
        let lost_at = if let Phase::Committing { lost_at } = self.phase { lost_at } else { None };
        if let Some((home, commit)) = &self.attempt.commit {
            let step =
                Step::Commit(commit.clone()).with_time(self.attempt.purpose, self.attempt.shown_us);
            self.round.push_step(*home, step, Weight::default());
        }
        self.begin_round(Phase::Committing { lost_at }, cx);
    }

    /// Goes on after the commit. A long attempt resolves its votes itself, wave by wave: all at
    /// once they would flood the replicas, because a resolution waits for no credit.
    pub(super) fn resolve_votes(&mut self, cx: &mut TxnContext<'_>) {
        let Some((_, Commit { name, .. })) = self.attempt.commit else {
            unreachable!("it was sent")
        };
        if !self.is_long || !self.attempt.has_votes || self.setting == Setting::OldCluster {
            return self.end_committed(cx);
        }
        for (slot, share) in &self.attempt.shares {
            for weight in &share.part_weights {
                self.round.push_step(*slot, Step::Resolve(name, true), *weight);
            }
        }
        self.begin_round(Phase::Resolving, cx);
    }

    /// Answers the client of a committed attempt, and leaves the votes that may still be open to a
    /// settlement.
    pub(super) fn end_committed(&mut self, cx: &mut TxnContext<'_>) {
        let Some((home, Commit { name, others, .. })) = self.attempt.commit.take() else {
            unreachable!("it was sent")
        };
        let has_votes = !others.is_empty() && self.attempt.has_votes;
        self.attempt.slots.remove(&home);
        let mut slots = others;
        slots.retain(|slot| self.attempt.slots.remove(slot));
        if has_votes {
            cx.actions.push(TxnAction::Settle(if slots.is_empty() {
                Settlement::Forget(name, home)
            } else {
                Settlement::Resolve { name, slots, is_committed: true, home: Some(home) }
            }));
        }
        self.end_with_run(cx);
    }

    /// Ends a request that the home slot has executed before, and of which it keeps no commit record.
    /// So either this attempt is resolved everywhere, or it was another, and this one never commits.
    pub(super) fn end_repeated(&mut self, kept: Option<Bytes>, cx: &mut TxnContext<'_>) {
        let reply = match kept {
            Some(reply) => Reply::Updated { reply: reply[..].into(), has_written: true },
            None if self.plan.reply_until_ms.is_some() => Reply::Unknown,
            None => return self.end_with_run(cx),
        };
        self.end(TryOutcome::Replied(reply), cx);
    }

    pub(super) fn end_with_run(&mut self, cx: &mut TxnContext<'_>) {
        let reply = std::mem::take(&mut self.attempt.reply).into();
        let has_written = self.phase != Phase::Checking;
        self.end(TryOutcome::Replied(Reply::Updated { reply, has_written }), cx);
    }
}
