//! Casts a slot's vote: its durable promise to apply an attempt's changes if the home slot commits
//! (R40). `vote_resolution` ends it.

use super::ledger_records::place_record;
use super::lock_table::{Holder, OpenVote, Seen};
use super::overdue::ASK_EVERY;
use super::steps::{Outcome, reply_without_record};
use crate::event::Refusal;
use crate::rules::pages;
use crate::server::requests::ChangeSize;
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::txn::codec::Wire as _;
use crate::txn::ledger::{Vote, vote_key};
use crate::txn::steps::{Answer, Edit, LOCK_LIFETIME, Name};
use crate::types::{Bytes, Lsn, SlotId, Time};
use crate::update::Purpose;

impl Server {
    /// Appends a vote, if the attempt still has its locks and votes are not paused for a backup.
    /// The locks then stand until the vote is resolved.
    pub(super) fn vote(
        &mut self,
        slot: SlotId,
        name: Name,
        home: SlotId,
        mut edits: Vec<Edit>,
        purpose: Purpose,
        cx: &mut Context<'_>,
    ) -> Result<Outcome, Refusal> {
        self.may_write(slot)?;
        let holder = self.transactions.tables.get(&slot).and_then(|table| table.unvoted(name));
        if self.are_votes_paused(cx.now) || !self.may_change(slot, holder, edits.iter(), cx.storage)
        {
            return Ok(Outcome::Immediate(reply_without_record(Answer::No)));
        }
        edits.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        let mut vote = Vote { name, home, read: Vec::new(), edits };
        // The keys that were only read must stay locked after a failover too.
        if let Some(holder) = holder {
            vote.read = holder.keys.keys().filter(|key| !vote.writes(key)).cloned().collect();
        }
        let (mut open, lsn) = self.append_vote(slot, vote, purpose, cx)?;
        if home == slot {
            open.commit_right = Some(cx.now + LOCK_LIFETIME);
        }
        self.transactions.tables.get_or_add(slot).open(open);
        Ok(Outcome::Written(lsn))
    }

    /// Appends a part of a vote, if the attempt still has the locks of the part's keys (R69, R110).
    /// After a failover the attempt has only the locks of the stored parts, so it cannot finish its
    /// vote.
    pub(super) fn vote_part(
        &mut self,
        slot: SlotId,
        mut part: Vote,
        purpose: Purpose,
        cx: &mut Context<'_>,
    ) -> Result<Outcome, Refusal> {
        self.may_write(slot)?;
        let holder = self.transactions.tables.get(&slot).and_then(|table| table.holder(part.name));
        let is_locked = |key: &Bytes| holder.is_some_and(|holder| holder.keys.contains_key(key));
        let has_locks = part.read.iter().all(is_locked)
            && self.may_change(slot, holder, part.edits.iter(), cx.storage);
        if !has_locks || self.are_votes_paused(cx.now) {
            return Ok(Outcome::Immediate(reply_without_record(Answer::No)));
        }
        part.edits.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        let (open, lsn) = self.append_vote(slot, part, purpose, cx)?;
        self.transactions.tables.get_or_add(slot).add_part(open);
        Ok(Outcome::Written(lsn))
    }

    fn are_votes_paused(&self, now: Time) -> bool {
        now < self.transactions.votes_paused_until
    }

    /// Writes the record of a vote or a part into a free place.
    fn append_vote(
        &mut self,
        slot: SlotId,
        vote: Vote,
        purpose: Purpose,
        cx: &mut Context<'_>,
    ) -> Result<(OpenVote, Lsn), Refusal> {
        let table = self.transactions.tables.get(&slot);
        let place = table.map_or(Ok(0), |table| table.votes().first_free())?;
        let holder = table.and_then(|table| table.holder(vote.name));
        let is_long = holder.is_some_and(Holder::is_long);
        // Claim space for the changes twice, because they are written in the vote, and again when
        // it is resolved.
        let record = vote.to_bytes();
        let sizes = vote.records().map(|edit| ChangeSize::of(slot, edit));
        self.claim_space(slot, sizes, Edit::HEAD_LEN + record.len(), purpose, cx.storage)?;
        let lsn = self.write_step(slot, vec![place_record(vote_key(place), record)], cx)?;
        let mut open = OpenVote::new(vote, place, cx.now, cx.now + ASK_EVERY);
        if is_long {
            open.prolong(cx.now);
        }
        self.transactions.counts.vote_count += 1;
        Ok((open, lsn))
    }

    /// Returns whether an attempt may still make these changes in a slot. The attempt must hold
    /// their locks and have no vote there, and their database must still be open with the same
    /// placement (R106). No value that the attempt changes may have expired since it was read, or
    /// readers could see the value vanish and come back (R40). As an exception, a long attempt may
    /// delete an expired value whose content it has not read (R61).
    pub(super) fn still_holds<'e>(
        &self,
        slot: SlotId,
        name: Name,
        edits: impl Iterator<Item = &'e Edit>,
        storage: &dyn Storage,
    ) -> bool {
        let holder = self.transactions.tables.get(&slot).and_then(|table| table.unvoted(name));
        self.may_change(slot, holder, edits, storage)
    }

    fn may_change<'e>(
        &self,
        slot: SlotId,
        holder: Option<&Holder>,
        edits: impl Iterator<Item = &'e Edit>,
        storage: &dyn Storage,
    ) -> bool {
        let (Some(holder), Some(local)) = (holder, self.local_slot(slot)) else {
            return mutant!("an attempt goes on without its locks");
        };
        for edit in edits.filter(|edit| edit.is_record() && pages::stands_for_itself(&edit.key)) {
            let Some(&seen) = holder.keys.get(&edit.key) else { return false };
            // The database may have been closed since the key was locked (R106).
            if self.check_placement(&edit.key).is_err() && !mutant!("a vote in a closed database") {
                return false;
            }
            if seen == Seen::Existence && edit.value.is_none() && holder.is_long() {
                continue;
            }
            let has_expired = seen > Seen::NoValue
                && local.newest_now(&edit.key, storage).is_none_or(|newest| !newest.is_live);
            if has_expired && !mutant!("an expired value changed") {
                return false;
            }
        }
        true
    }
}
