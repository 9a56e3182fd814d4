//! The second half of a transaction's attempt, after its run. A run without changes is only
//! validated. Changes are staged, voted on and committed (R40, R41, R45).

use std::collections::{BTreeMap, BTreeSet};

use record_names::token_of;
use records::budget::Budget;
use smallvec::SmallVec;

use super::event::TxnAction;
use super::keys::KeyNeed;
use super::limits::Setting;
use super::machine::{Phase, Transaction, TxnAttempt, TxnContext};
use super::round::{Piece, Weight};
use super::run::Results;
use super::settlement::Settlement;
use super::staging::{self, StagedEdits};
use super::steps::{CHANGES_LEN_MAX, Commit, Edit, Name, Step, VotePart};
use super::vote_parts;
use crate::event::{Refusal, Reply};
use crate::feed::{self, Announcement};
use crate::map::listed::Slot;
use crate::router::TryOutcome;
use crate::rules::pages;
use crate::types::{Bytes, SlotId};
use crate::write::Durability;

/// The choice of the home slot compares the sizes of changes in units of this many bytes.
const HOME_LEN_UNIT: usize = 4096;

/// The most bytes that an unchanged key adds to a vote, besides its name.
const READ_KEY_HEAD_LEN: usize = 3;

/// An attempt's work in one slot.
#[derive(Debug, Default)]
pub(super) struct Share {
    edits: Vec<Edit>,
    /// The events to announce. They count towards no limit, so they never make a request fail.
    announcement: Option<Announcement>,
    /// The number of keys used in the slot, and the bytes of their changes.
    weight: Weight,
    /// Whether the slot's vote is split into parts (R69, R110).
    has_parts: bool,
    /// The weight of each part of the vote.
    part_weights: SmallVec<Weight, 1>,
}

/// Which slot records the decision.
#[derive(Clone, Copy, PartialEq, Eq)]
enum HomeChoice {
    /// The slot with the most changes, because the home's changes are written only once.
    Largest,
    /// The slot with the fewest changes, usually none, because the home's changes must fit one
    /// step.
    Smallest,
}

fn len_of(edits: &[Edit]) -> usize {
    edits.iter().map(Edit::byte_len).sum()
}

impl Share {
    /// Splits the slot's changes, and the keys that were only `read`, into the parts of a vote.
    fn take_parts(&mut self, read: Vec<Bytes>, budget: &Budget) -> Vec<(VotePart, Weight)> {
        let announcement = self.announcement.take();
        let weigh = |mut part: VotePart| {
            if let Some(whole) = announcement.as_ref().filter(|_| !part.edits.is_empty()) {
                part.edits.push(feed::edit_of(&feed::part_about(whole, &part.edits)));
            }
            let count = self.weight.count.max(part.edits.len());
            let weight = Weight { count, len: part.byte_len() };
            (part, weight)
        };
        let parts = vote_parts::split(read, std::mem::take(&mut self.edits), budget);
        parts.into_iter().map(weigh).collect()
    }
}

impl Transaction {
    /// Accepts the final run, whose optimistic reads were all validated, and starts to commit its
    /// results.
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
            // Start again with locks. The expiry may have been extended since the key was read, and
            // a lock waits for that write (R76).
            self.needs_locks = true;
            return self.begin_attempt(cx);
        }
        if !mutant!("a field renewed under a late lock") {
            self.attempt.keys.note_expired_fields(cx.view.now_ms);
        }
        if self.changes_an_expired_value(&edits) {
            // Start again, and lock the expired keys at once. Readers may have seen the value
            // expire, so it must not come back (R40).
            let expired = self.attempt.keys.used().filter(|key| key.has_expired);
            self.early_keys.extend(expired.map(|key| key.name.clone()));
            return self.begin_attempt(cx);
        }
        self.attempt.reply = reply;
        self.attempt.purpose = purpose;
        if !self.plan.is_standalone {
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
            if len_of(&share.edits) > self.budget.piece_len {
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
        self.plan_listing_checks();
        self.attempt.has_votes =
            self.setting != Setting::Standalone || fits_votes && self.is_large_commit();
        self.plan_parts(cx);
        match self.check_shares() {
            Ok(()) => self.begin_round(Phase::Staging, cx),
            Err(refusal) => self.refuse(refusal, cx),
        }
    }

    /// Returns whether the unstaged changes are too large for one step of a standalone server
    /// (R69).
    fn is_large_commit(&self) -> bool {
        let shares = self.attempt.shares.values();
        let key_count = shares.clone().map(|share| share.weight.count).sum();
        let lens = shares.flat_map(|share| &share.edits).map(Edit::byte_len);
        self.budget.is_large_commit(key_count, lens)
    }

    /// Decides which slots vote in parts. If any do, chooses the home slot and queues its lock.
    fn plan_parts(&mut self, cx: &mut TxnContext<'_>) {
        let slots = match self.setting {
            Setting::Standalone if self.attempt.has_votes => {
                self.attempt.shares.keys().copied().collect()
            }
            Setting::Cluster => {
                let fits = |edit: &Edit| edit.byte_len() <= vote_parts::EDIT_LEN_MAX;
                let mut slots = self.slots_beyond(self.budget.vote_len);
                slots.retain(|slot| {
                    self.attempt.shares.get(slot).is_some_and(|it| it.edits.iter().all(fits))
                });
                slots
            }
            Setting::Standalone => Vec::new(),
        };
        if slots.is_empty() {
            return;
        }
        let Some(home) = self.choose_home(HomeChoice::Smallest, cx) else { return };
        for (slot, share) in &mut self.attempt.shares {
            share.has_parts = *slot != home && slots.binary_search(slot).is_ok();
        }
        self.become_long(cx);
        self.attempt.locked_home = Some(home);
        // Lock the home slot before any part is cast. A home slot without the attempt's lock
        // reports the attempt as aborted (R41). A slot that asked before the lock would drop its
        // first part, and still accept the others.
        if !mutant!("parts cast before the home is locked") {
            self.round.push_read(home, Piece::default(), 1);
        }
    }

    fn changes_an_expired_value(&self, edits: &[(SlotId, Edit)]) -> bool {
        let keys = &self.attempt.keys;
        let is_forbidden = |edit: &Edit| {
            let Some(key) = keys.get(&edit.key) else { return false };
            // A long attempt may delete an expired value that it has not read. Among many keys some
            // always expire, so without this exception a long clean-up would never finish.
            let is_unread_delete = edit.value.is_none() && key.used < KeyNeed::Outline;
            key.has_expired && !(is_unread_delete && self.is_long)
        };
        keys.used().any(|key| key.has_expired) && edits.iter().any(|(_, edit)| is_forbidden(edit))
    }

    /// Checks that the commit, and each vote without parts, fits into one record or message.
    fn check_shares(&self) -> Result<(), Refusal> {
        let shares = &self.attempt.shares;
        match self.setting {
            Setting::Standalone => Ok(()),
            Setting::Cluster => {
                let large = self.slots_beyond(CHANGES_LEN_MAX);
                let fit = large.iter().all(|slot| shares.get(slot).is_some_and(|it| it.has_parts));
                if fit { Ok(()) } else { Err(Refusal::SlotOverflow) }
            }
        }
    }

    /// Returns whether the commit consists of one change. Such a change may be as large as any
    /// value, unless the reply's record shares its batch.
    fn is_one_record(&self) -> bool {
        self.attempt.keys.used().nth(1).is_none()
            && !self.attempt.must_check_listings
            && self.attempt.shares.values().all(|share| share.edits.len() <= 1)
            && self.plan.reply_until_ms.is_none()
    }

    /// Returns the slots whose votes or commits would have over `len_max` bytes, in order.
    fn slots_beyond(&self, len_max: usize) -> Vec<SlotId> {
        let shares = &self.attempt.shares;
        let keys = &self.attempt.keys;
        let len: usize = shares.values().map(|share| share.weight.len).sum();
        if len == 0 || len + keys.keys_len <= len_max || self.is_one_record() {
            return Vec::new();
        }
        // A vote also names the keys that are locked and do not change.
        let mut locked_lens = BTreeMap::<SlotId, usize>::new();
        for key in keys.all() {
            *locked_lens.entry(key.slot).or_default() += READ_KEY_HEAD_LEN + key.name.len();
        }
        let is_beyond = |(slot, share): &(&SlotId, &Share)| {
            let locked_len = locked_lens.get(slot).copied().unwrap_or(0);
            if share.weight.len + locked_len <= len_max {
                return false;
            }
            let changed = share.edits.iter().filter(|edit| keys.get(&edit.key).is_some());
            let changed_len: usize = changed.map(|edit| READ_KEY_HEAD_LEN + edit.key.len()).sum();
            let has_vote = shares.len() > 1 || self.attempt.must_check_listings;
            let read_len = if has_vote { locked_len - changed_len } else { 0 };
            share.weight.len + read_len > len_max
        };
        shares.iter().filter(is_beyond).map(|(slot, _)| *slot).collect()
    }

    /// Validates a snapshot by reading its keys' versions again. A single key needs no validation,
    /// because each of its pages was read together with its version.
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
    fn choose_home(&self, choice: HomeChoice, cx: &TxnContext<'_>) -> Option<SlotId> {
        let map = cx.view.map;
        if self.plan.reply_until_ms.is_some()
            && !mutant!("a repetition with another home")
            && let Some(first) = self.plan.keys.first()
        {
            return Some(map.ring().slot_of(token_of(first)));
        }
        // A home on this server saves two messages.
        let merit = |(slot, share): &(&SlotId, &Share)| {
            (share.weight.len / HOME_LEN_UNIT, map.slot(**slot).primary_id() == self.plan.own)
        };
        let changed = self.attempt.shares.iter().filter(|(_, share)| !share.edits.is_empty());
        let (&best, _) = changed.max_by_key(merit)?;
        if choice == HomeChoice::Largest {
            return Some(best);
        }
        // Prefer the primary of the largest slot, so that the transaction needs no further server.
        let primary = map.slot(best).primary_id();
        let demerit = |(slot, listed): &(SlotId, &Slot)| {
            let len = self.attempt.shares.get(slot).map(|share| share.weight.len);
            (listed.primary.is_none(), len, listed.primary_id() != primary)
        };
        map.slots().min_by_key(demerit).map(|(slot, _)| slot)
    }

    /// Requests the votes of all slots but the home. The home votes too if listings are checked
    /// before the commit.
    pub(super) fn ask_for_votes(&mut self, cx: &mut TxnContext<'_>) {
        let name = self.name();
        let home = self.attempt.locked_home.or_else(|| self.choose_home(HomeChoice::Largest, cx));
        let Some(home) = home else { return self.confirm_reads(cx) };

        // Ask for each slot's vote, in parts if it is large. Other edits go with the commit.
        let mut read = self.only_read_in_parts();
        let may_home_vote =
            self.attempt.must_check_listings && !mutant!("listings checked before the home votes");
        let TxnAttempt { shares, has_votes, purpose, shown_us, .. } = &mut self.attempt;
        let mut others = Vec::new();
        let mut edits = Vec::new();
        for (&slot, share) in shares {
            if share.edits.is_empty() && mutant!("no vote for what was read") {
                continue;
            }
            let is_voter = slot != home || may_home_vote && !share.edits.is_empty();
            if is_voter {
                others.push(slot);
            }
            let votes: SmallVec<_, 1> = if share.has_parts {
                let parts = share.take_parts(read.remove(&slot).unwrap_or_default(), &self.budget);
                let step_of = |(part, weight)| (Step::VotePart(name, home, part), weight);
                parts.into_iter().map(step_of).collect()
            } else {
                let mut own = std::mem::take(&mut share.edits);
                own.extend(share.announcement.take().as_ref().map(feed::edit_of));
                if !is_voter || !*has_votes {
                    edits.extend(own.into_iter().map(|edit| (slot, edit)));
                    continue;
                }
                SmallVec::from([(Step::Vote(name, home, own), share.weight)])
            };
            let is_cut = votes.len() > 1 && mutant!("a commit before the last part");
            let count = votes.len() - usize::from(is_cut);
            for (vote, weight) in votes.into_iter().take(count) {
                self.round.push_step(slot, vote.with_time(*purpose, *shown_us), weight);
                share.part_weights.push(weight);
            }
        }

        // Keep the commit until all have voted.
        let kept = |until_ms| (self.attempt.reply[..].into(), until_ms);
        let reply = self.plan.reply_until_ms.map(kept);
        let commit = Commit { name, request: self.plan.request, others, edits, reply };
        self.attempt.commit = Some((home, commit));
        if self.attempt.locked_home.is_some() && mutant!("parts cast before the home is locked") {
            self.round.push_read(home, Piece::default(), 1);
        }
        self.begin_round(Phase::Voting, cx);
    }

    /// Returns the keys that the run has only read, in the slots that vote in parts. These keys
    /// must stay locked after a failover. A standalone server needs no such list, because no
    /// attempt survives its restart.
    fn only_read_in_parts(&self) -> BTreeMap<SlotId, Vec<Bytes>> {
        let mut read = BTreeMap::<SlotId, Vec<Bytes>>::new();
        if self.attempt.locked_home.is_none()
            || self.setting == Setting::Standalone
            || mutant!("parts without the keys that were read")
        {
            return read;
        }
        let in_parts = self.attempt.shares.iter().filter(|(_, share)| share.has_parts);
        let mut changed = BTreeSet::new();
        for (slot, share) in in_parts {
            read.insert(*slot, Vec::new());
            changed.extend(share.edits.iter().map(|edit| &edit.key));
        }
        for key in self.attempt.keys.used().filter(|key| pages::stands_for_itself(&key.name)) {
            if let Some(read) = read.get_mut(&key.slot).filter(|_| !changed.contains(&key.name)) {
                read.push(key.name.clone());
            }
        }
        read
    }

    /// Waits until the values that a run without changes has read are committed. Until then other
    /// readers see the previous values, so no lock may be released sooner.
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

    /// Releases the locks of a run without changes. The answers say whether the locks were still
    /// held.
    pub(super) fn check_locks(&mut self, cx: &mut TxnContext<'_>) {
        let step = Step::Resolve(self.name(), false);
        for (slot, share) in &self.attempt.shares {
            self.round.push_step(*slot, step.clone(), share.weight);
        }
        self.begin_round(Phase::Checking, cx);
    }

    pub(super) fn send_commit(&mut self, cx: &mut TxnContext<'_>) {
        let lost_at = if let Phase::Committing { lost_at } = self.phase { lost_at } else { None };
        if lost_at.is_none() {
            self.attempt.commit_sent_at = cx.now;
        }
        if let Some((home, commit)) = &self.attempt.commit {
            let TxnAttempt { purpose, shown_us, .. } = self.attempt;
            let step = match self.plan.durability {
                Durability::Relaxed(database) if commit.others.is_empty() => {
                    Step::RelaxedCommit(database, shown_us, purpose, commit.clone())
                }
                _ => Step::Commit(commit.clone()).with_time(purpose, shown_us),
            };
            self.round.push_step(*home, step, Weight::default());
        }
        self.begin_round(Phase::Committing { lost_at }, cx);
    }

    /// Continues after the commit. A long attempt resolves its own votes, wave by wave. Resolutions
    /// bypass flow control, so sending all at once would flood the replicas.
    pub(super) fn resolve_votes(&mut self, cx: &mut TxnContext<'_>) {
        let Some((_, Commit { name, .. })) = self.attempt.commit else {
            unreachable!("it was sent")
        };
        if !self.is_long || !self.attempt.has_votes {
            return self.end_committed(cx);
        }
        for (slot, share) in &self.attempt.shares {
            for weight in &share.part_weights {
                self.round.push_step(*slot, Step::Resolve(name, true), *weight);
            }
        }
        self.begin_round(Phase::Resolving, cx);
    }

    /// Answers the client of a committed attempt. Votes that may still be open are resolved in the
    /// background, by a *settlement*.
    pub(super) fn end_committed(&mut self, cx: &mut TxnContext<'_>) {
        let Some((home, Commit { name, others, .. })) = self.attempt.commit.take() else {
            unreachable!("it was sent")
        };
        let has_votes = !others.is_empty() && self.attempt.has_votes;
        let mut slots = others;
        slots.retain(|slot| self.attempt.slots.remove(slot));
        self.attempt.slots.remove(&home);
        if has_votes {
            cx.actions.push(TxnAction::Settle(if slots.is_empty() {
                Settlement::Forget(name, home)
            } else {
                Settlement::Resolve { name, slots, is_committed: true, home: Some(home) }
            }));
        }
        self.end_with_run(cx);
    }

    /// Ends a request that the home slot has executed before, and whose commit record is gone.
    /// Either this attempt committed and is resolved everywhere, or another one did, and this one
    /// never will.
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
