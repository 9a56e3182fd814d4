//! Casts a slot's vote: its durable promise to apply an attempt's changes if the home slot commits
//! (R40). `vote_resolution` ends it.

use super::ledger_records::place_record;
use super::lock_table::{Holder, OpenVote, Seen};
use super::overdue::ASK_EVERY;
use super::steps::{Done, reply_without_record};
use crate::event::Refusal;
use crate::map::feature::Feature;
use crate::rules::pages;
use crate::server::requests::ChangeSize;
use crate::server::server_machine::{Context, Server};
use crate::storage::Storage;
use crate::txn::codec::Wire as _;
use crate::txn::ledger::{Vote, vote_key};
use crate::txn::steps::{Answer, Edit, Name};
use crate::types::SlotId;
use crate::update::Purpose;

impl Server {
    /// Appends a vote, if the attempt still has its locks. They then stand until the vote is
    /// resolved. On a standalone server it is a part, which others may follow (R69).
    pub(super) fn vote(
        &mut self,
        slot: SlotId,
        name: Name,
        home: SlotId,
        mut edits: Vec<Edit>,
        purpose: Purpose,
        cx: &mut Context<'_>,
    ) -> Result<Done, Refusal> {
        self.may_write(slot)?;
        let is_paused = cx.now < self.transactions.votes_paused_until;
        let is_part = self.config.is_standalone;
        let table = self.transactions.tables.get(&slot);
        let holder = table.and_then(|table| table.holder(name));
        let holder = holder.filter(|holder| is_part || holder.open.is_none());
        if is_paused || !self.may_change(slot, holder, edits.iter(), cx.storage) {
            return Ok(Done::Now(reply_without_record(Answer::No)));
        }
        let place = table.map_or(Ok(0), |table| table.votes().first_free())?;
        edits.sort_unstable_by(|a, b| a.key.cmp(&b.key));
        let mut vote = Vote { name, home, read: Vec::new(), edits };
        let is_long =
            holder.is_some_and(Holder::is_long) && self.map.allows(Feature::LargeRequests);
        // The keys that were only read must stay locked after a failover too. No attempt commits
        // after the restart of a standalone server.
        if let Some(holder) = holder
            && !is_part
        {
            vote.read = holder.keys.keys().filter(|key| !vote.writes(key)).cloned().collect();
        }
        // The changes are written twice: in the vote, and when it is resolved.
        let record = vote.to_bytes();
        let sizes = vote.records().map(|edit| ChangeSize::of(slot, edit));
        self.claim_space(slot, sizes, Edit::HEAD_LEN + record.len(), purpose, cx.storage)?;
        let lsn = self.write_step(slot, vec![place_record(vote_key(place), record)], cx)?;
        let mut open = OpenVote::new(vote, place, cx.now, cx.now + ASK_EVERY);
        if is_long {
            open.prolong(cx.now);
        }
        let table = self.transactions.tables.get_or_add(slot);
        if is_part {
            table.add_part(open);
        } else {
            table.open(open);
        }
        self.transactions.counts.vote_count += 1;
        Ok(Done::Written(lsn))
    }

    /// Returns whether an attempt has its locks in a slot, and no value that it changes has expired
    /// since it was read: readers may have seen it go. A long attempt may delete such a value if it
    /// has not read it (R61).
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
        let (Some(holder), Some(replica)) = (holder, self.replica(slot)) else {
            return mutant!("an attempt goes on without its locks");
        };
        for edit in edits.filter(|edit| edit.is_record() && pages::stands_for_itself(&edit.key)) {
            let Some(&seen) = holder.keys.get(&edit.key) else { return false };
            // The database may have been closed since the key was locked (R106).
            if self.check_form(&edit.key).is_err() && !mutant!("a vote in a closed database") {
                return false;
            }
            if seen == Seen::Existence && edit.value.is_none() && holder.is_long() {
                continue;
            }
            let has_expired = seen > Seen::NoValue
                && replica.newest_now(&edit.key, storage).is_none_or(|newest| !newest.is_live);
            if has_expired && !mutant!("an expired value changed") {
                return false;
            }
        }
        true
    }
}
