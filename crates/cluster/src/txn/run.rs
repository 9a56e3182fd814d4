//! One run of an update at its coordinator (R53, R60). The table shows where the run reads each
//! kind of record from.
//!
//! | it reads | from |
//! |---|---|
//! | a key that the attempt has fetched | memory |
//! | another key | this server's own copy, as a *guess*; after two wrong runs, its primary |
//! | such a key without a copy here | its primary; in a group or among many, it is guessed to be absent |
//! | a page | this server's own copy, if that has the head's version; otherwise its primary |
//!
//! To read from a primary, the run *waits*, and its host (the server that runs it) drives the
//! coordinator meanwhile. Once a read has failed, all further reads fail, and the run's results are
//! discarded.
//!
//! A run keeps only its most recent pages, so a search does not need memory for a whole collection.
//! The run's memory claim grows with its keys, changes and reply. If that memory is not free, the
//! run gives up its locks before it waits, so that two runs cannot wait for each other. If a read
//! without locks finds that a head has changed, it starts again with locks.

use std::collections::BTreeMap;

use hashring::Ring;
use record_names::{PagesId, slot_token_of};
use records::budget::{Budget, Exit};

use super::event::{Need, Supply};
use super::keys::{Key, KeyNeed, Keys, Origin};
use super::limits::Setting;
use super::listings::Pattern;
use super::page_cache::PageCache;
use super::steps::{Answer, Edit, Found, Read};
use super::vote_parts;
use crate::event::Refusal;
use crate::feed::Announcement;
use crate::rules::pages::stands_for_itself;
use crate::storage_types::Entry;
use crate::types::{Bytes, SlotId};
use crate::update::{Current, Extent, Look, NewState, Purpose, Records};

/// A run's work is measured in reads. A wait counts as `WAIT_READ_COUNT` reads, and each `READ_LEN`
/// bytes of a value count as one read.
const WAIT_READ_COUNT: usize = 16;
const READ_LEN: usize = 4096;

/// A request that is not in a group fetches at most this many keys of which its server has no copy.
/// Further such keys are guessed to be absent, because each fetch is a round trip.
pub(super) const FETCHED_COUNT_MAX: usize = 16;

/// A run that has used this many keys may be looping because of a wrong guess, so some guesses are
/// checked.
const GUESS_CHECK_KEY_COUNT: usize = 4096;

/// A run that has listed keys this many times may also be looping because of a wrong guess. An
/// example is a script that deletes keys until none is left.
const GUESS_CHECK_LISTING_COUNT: usize = 256;

/// Most bytes of read-ahead pages that are read together from this server's copy, with a single
/// check of their head. They fit into the cache beside the pages of a few other trees.
const AHEAD_LEN_MAX: u64 = 48 << 10;

/// The reply and the changes are each copied once, so they count twice towards the memory claim.
const COPY_COUNT: usize = 2;

/// Whether a run's attempt locks the head whose pages the run reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HeadLock {
    /// The attempt only reads, so another attempt may change the pages meanwhile.
    None,
    /// The attempt holds the lock, or takes it before the run's results are accepted.
    Taken,
}

/// What a server's own copy must satisfy to be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyCheck {
    /// No check. The copy may be old or incomplete, which is enough for a guess.
    None,
    /// The slot must have a read permit, so that the records are from one point in time.
    Permit,
    /// The copy must pass the check of [`Server::read_busy_copy`](crate::Server::read_busy_copy).
    Busy(HeadLock),
}

/// What a run needs from its server.
pub trait RunHost {
    /// Returns whether this server is a member of a slot.
    fn has_copy(&mut self, _slot: SlotId) -> bool {
        true
    }

    /// Reads this server's own copy, unless that fails the check.
    fn read_copy(&mut self, slot: SlotId, read: &Read, check: CopyCheck) -> Option<Answer>;

    /// Reports [`Event::Needs`](super::TxnEvent::Needs), and steps the transaction until its
    /// [`Action::Resume`](super::TxnAction::Resume).
    fn wait(&mut self, need: Need) -> Option<Supply>;

    /// Calls `ask`, which waits for other servers, and keeps the locks meanwhile (R88).
    fn ask_servers(&mut self, ask: &mut dyn FnMut()) {
        ask();
    }

    /// Returns how many more bytes this server's disk can take before it is full.
    fn free_len(&self) -> u64 {
        0
    }
}

/// A run that has not begun. It holds the attempt's keys until the run ends.
#[derive(Debug)]
pub struct Runner {
    pub(super) keys: Keys,
    pub(super) budget: Budget,
    pub(super) setting: Setting,
    pub(super) now_ms: u64,
    pub(super) claimed_len: usize,
    pub(super) may_guess: bool,
    /// How many more keys may be fetched because this server has no copy to guess from.
    pub(super) fetched_count_max: usize,
    pub(crate) has_long_limit: bool,
    pub(super) awaited: BTreeMap<Bytes, Vec<Bytes>>,
}

/// The results of a run.
#[derive(Debug, Default)]
pub struct Ran(pub(super) Box<Results>);

#[derive(Debug, Default)]
pub(super) struct Results {
    pub(super) keys: Keys,
    pub(super) reply: Vec<u8>,
    pub(super) edits: Vec<(SlotId, Edit)>,
    pub(super) announcements: Vec<(SlotId, Announcement)>,
    pub(super) purpose: Purpose,
    pub(super) shown_us: Option<u64>,
    /// The stored collections that the run has used, each with the index of its head among the
    /// keys.
    pub(super) heads: BTreeMap<PagesId, usize>,
    /// The reason for the run's first failed read.
    pub(super) refusal: Option<Refusal>,
    /// The need that the run's host did not meet.
    pub(super) unmet: Option<Need>,
    /// Whether the run was stopped by the short time limit.
    pub(super) wants_time: bool,
    /// The memory that must be claimed before the update runs again.
    pub(super) wanted_claim_len: Option<usize>,
    /// Whether this is a large transaction on a standalone server, and its changes fit into votes
    /// (R69).
    pub(super) fits_votes: bool,
}

struct TxnRun<'a> {
    runner: Runner,
    ring: &'a Ring,
    host: &'a mut dyn RunHost,
    results: Box<Results>,
    pages: PageCache,
    /// The pages that the update will probably read next.
    ahead_id: Option<PagesId>,
    ahead: Vec<u64>,
    /// Whether those pages have not been tried at this server's own copy yet.
    may_read_own_ahead: bool,
    /// The checks with which a page is read from the own copy, in the order in which they are
    /// tried. The check that last succeeded comes first.
    page_checks: [CopyCheck; 2],
    used_count: usize,
    listing_count: usize,
    /// The run's work, measured in reads, since it last told the coordinator that it is long.
    read_count: usize,
    reserved_len: usize,
}

impl Runner {
    /// Runs `work`, which returns the transaction's reply.
    pub fn run_with(
        mut self,
        ring: &Ring,
        host: &mut dyn RunHost,
        work: &mut dyn FnMut(&mut dyn Records) -> Vec<u8>,
    ) -> Ran {
        self.keys.begin_run();
        let head = if self.keys.has_locks { HeadLock::Taken } else { HeadLock::None };
        let mut run = TxnRun {
            runner: self,
            ring,
            host,
            results: Box::default(),
            pages: PageCache::default(),
            ahead_id: None,
            ahead: Vec::new(),
            may_read_own_ahead: false,
            page_checks: [CopyCheck::Permit, CopyCheck::Busy(head)],
            used_count: 0,
            listing_count: 0,
            read_count: 0,
            reserved_len: 0,
        };
        run.results.reply = work(&mut run);
        run.results.fits_votes = run.fits_votes();
        run.results.keys = run.runner.keys;
        Ran(run.results)
    }
}

/// Returns whether a copy whose head is `own_head` holds the same pages as `head` refers to (R53).
fn leads_to_same_pages(own_head: &Found, head: &Found) -> bool {
    own_head.is_same(head) || mutant!("a page from a copy with another head")
}

impl TxnRun<'_> {
    fn fits_votes(&self) -> bool {
        let lens = self.results.edits.iter().map(|(_, edit)| edit.byte_len());
        self.runner.setting == Setting::Standalone
            // Test the size first, which spares small requests the system call in `free_len`.
            && self.runner.budget.is_large_commit(self.used_count, lens.clone())
            && vote_parts::fit(lens, self.host.free_len())
    }

    /// Calls `work` unless the run has already failed. If `work` fails, the run is marked as
    /// failed.
    fn unless_failed<T>(
        &mut self,
        work: impl FnOnce(&mut Self) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        if let Some(refusal) = self.results.refusal {
            return Err(refusal);
        }
        work(self).inspect_err(|refusal| self.results.refusal = Some(*refusal))
    }

    fn wait(&mut self, need: Need) -> Result<Supply, Refusal> {
        let Some(supply) = self.host.wait(need.clone()) else {
            self.results.unmet = Some(need);
            return Err(Refusal::Stopped);
        };
        self.runner.claimed_len = supply.claimed_len;
        Ok(supply)
    }

    fn memory_len(&self) -> usize {
        let Keys { keys_len, values_len, .. } = self.runner.keys;
        let read_len = keys_len + values_len + self.pages.byte_len();
        self.reserved_len.saturating_mul(COPY_COUNT).saturating_add(read_len)
    }

    /// Makes sure that the claim covers the run's current memory and `more_len` further bytes.
    fn claim(&mut self, more_len: usize) -> Result<(), Refusal> {
        let len = self.memory_len().saturating_add(more_len);
        if len > self.runner.claimed_len {
            self.wait(Need::Memory(len))?;
        }
        Ok(())
    }

    /// Counts a record that was read or written, and checks the limits.
    fn count(&mut self, len: usize) -> Result<(), Refusal> {
        let Runner { keys, budget, setting, .. } = &self.runner;
        setting.check(budget, keys.keys_len, keys.values_len)?;
        self.read_count += 1 + len / READ_LEN;
        if self.read_count > budget.long_read_count {
            self.read_count = 0;
            self.wait(Need::Time)?;
        }
        self.claim(0)
    }

    /// Notes how a key is used, and returns its index.
    fn use_key(&mut self, slot: SlotId, name: &[u8], used: KeyNeed) -> Result<usize, Refusal> {
        let index = self.runner.keys.add(slot, name);
        let key = self.runner.keys.at(index);
        let is_new = key.used == KeyNeed::None;
        self.used_count += usize::from(is_new);
        key.used = key.used.max(used);
        if is_new && self.used_count == GUESS_CHECK_KEY_COUNT {
            // Check the guesses now. A search that has wrongly guessed a key to be absent would
            // continue until it exceeds a limit.
            self.check_guesses(|key, host| !host.has_copy(key.slot))?;
        }
        Ok(index)
    }

    /// Fetches the first guessed keys for which `is_doubtful` holds. The run fails if one of these
    /// guesses was wrong.
    #[cold]
    fn check_guesses(
        &mut self,
        is_doubtful: impl Fn(&Key, &mut dyn RunHost) -> bool,
    ) -> Result<(), Refusal> {
        let keys = self.runner.keys.all().iter().enumerate();
        let doubtful =
            keys.filter(|(_, key)| key.origin == Origin::Guessed && is_doubtful(key, self.host));
        let indexes: Vec<usize> =
            doubtful.map(|(index, _)| index).take(FETCHED_COUNT_MAX).collect();
        indexes.into_iter().try_for_each(|index| self.fetch(index, Vec::new()))
    }

    /// Reads records of this server's own copy, once memory is claimed for them.
    fn read_own(
        &mut self,
        slot: SlotId,
        keys: Vec<Bytes>,
        used: KeyNeed,
        check: CopyCheck,
    ) -> Result<Vec<Found>, Refusal> {
        let mut read = Read { keys, len_max: None, now_ms: self.runner.now_ms };
        loop {
            // Ask for no more bytes than are claimed. If the records are larger, claim more and try
            // again.
            if used == KeyNeed::Value {
                let free_len = self.runner.claimed_len.saturating_sub(self.memory_len());
                read.len_max = Some(free_len.max(1) as u64);
            } else if used == KeyNeed::Outline {
                read.len_max = Read::OUTLINES;
            }
            match self.host.read_copy(slot, &read, check) {
                Some(Answer::Found(found, _)) => return Ok(found),
                Some(Answer::Large(len)) => self.claim(len.try_into().unwrap_or(usize::MAX))?,
                _ => return Ok(Vec::new()),
            }
        }
    }

    /// Waits until a step has read a key together with the given pages. The run fails if it has
    /// already seen the key in another state.
    fn fetch(&mut self, index: usize, pages: Vec<Bytes>) -> Result<(), Refusal> {
        let held_len = self.memory_len();
        let key = self.runner.keys.at(index);
        let slot = key.slot;
        let is_outlined = key.used == KeyNeed::Outline && pages.is_empty();
        let extent = if is_outlined { Extent::Outline } else { Extent::Whole };
        let need = Need::Records { slot, key: key.name.clone(), extent, pages, held_len };
        let mut found = self.wait(need)?.found.into_iter();
        self.read_count += WAIT_READ_COUNT;
        if let Some((name, found)) = found.next() {
            self.runner.keys.keep(slot, &name, found);
        }
        self.pages.add(found);
        if self.runner.keys.has_wrong_guess { Err(Refusal::Stopped) } else { Ok(()) }
    }

    /// Decides whether the next key of a slot is guessed, or locked at once.
    fn should_guess(&mut self, slot: SlotId) -> bool {
        if self.runner.fetched_count_max > 0 && !self.host.has_copy(slot) {
            self.runner.fetched_count_max -= 1;
            return false;
        }
        self.runner.may_guess
    }

    fn find_key(&mut self, slot: SlotId, name: &[u8], used: KeyNeed) -> Result<Found, Refusal> {
        let index = self.use_key(slot, name, used)?;
        let key = self.runner.keys.at(index).clone();
        let lacks_value = key.found.lacks_value_for(used);
        if key.origin == Origin::Unread && self.should_guess(slot) {
            let own = self.read_own(slot, vec![key.name], used, CopyCheck::None)?.pop();
            self.runner.keys.set(index, own.unwrap_or_default());
            self.runner.keys.at(index).origin = Origin::Guessed;
        } else if key.origin == Origin::Unread {
            self.fetch(index, Vec::new())?;
        } else if lacks_value {
            // Try the own copy first, because a version has the same value in every copy.
            match self.read_own(slot, vec![key.name], used, CopyCheck::None)?.pop() {
                Some(own) if own.is_same(&key.found) => self.runner.keys.set(index, own),
                _ => self.fetch(index, Vec::new())?,
            }
        }
        let found = self.runner.keys.at(index).found.clone();
        if let Some(id) = found.value.as_deref().and_then(PagesId::in_head) {
            self.results.heads.insert(id, index);
        }
        Ok(found)
    }

    fn find_page(&mut self, slot: SlotId, name: &[u8]) -> Result<Found, Refusal> {
        if let Some(found) = self.pages.get(name) {
            return Ok(found);
        }
        // If the host cannot suspend a run, the pages were read earlier, with the attempt's first
        // keys.
        if let Some(early) = self.runner.keys.get(name) {
            return Ok(early.found.clone());
        }
        let Some(&index) = PagesId::in_name(name).and_then(|id| self.results.heads.get(&id)) else {
            // No stored head that the run has read points to this page, so it is absent.
            return Ok(Found::default());
        };
        let name = Bytes::from(name);
        let head = self.runner.keys.at(index).clone();
        if let Some(page) = self.read_own_ahead(&head, &name) {
            return Ok(page);
        }
        for check in self.page_checks {
            let keys = vec![head.name.clone(), name.clone()];
            let own = self.read_own(slot, keys, KeyNeed::Value, check)?;
            if let Ok([own_head, page]) = <[Found; 2]>::try_from(own)
                && leads_to_same_pages(&own_head, &head.found)
            {
                self.pages.add([(name, page.clone())]);
                return Ok(page);
            }
            self.page_checks.reverse();
        }
        self.fetch(index, self.with_pages_ahead(&name))?;
        self.pages.get(&name).ok_or(Refusal::Stopped)
    }

    /// Reads a page from this server's own copy, and caches the read-ahead pages that follow it.
    /// Returns `None` unless they are small and fit into the claimed memory.
    fn read_own_ahead(&mut self, head: &Key, name: &Bytes) -> Option<Found> {
        if self.ahead_id != PagesId::in_name(name) || !self.may_read_own_ahead {
            return None;
        }
        // Try only once: if this read fails, it is not repeated for the other read-ahead pages.
        self.may_read_own_ahead = false;
        let mut keys = self.with_pages_ahead(name);
        keys.insert(0, head.name.clone());
        let free_len = self.runner.claimed_len.saturating_sub(self.memory_len()).max(1) as u64;
        let len_max = Some(free_len.min(AHEAD_LEN_MAX));
        let read = Read { keys, len_max, now_ms: self.runner.now_ms };
        let [check, _] = self.page_checks;
        let Answer::Found(found, _) = self.host.read_copy(head.slot, &read, check)? else {
            return None;
        };
        if !leads_to_same_pages(found.first()?, &head.found) {
            return None;
        }
        self.pages.add(read.keys.into_iter().zip(found).skip(1));
        self.pages.get(name)
    }

    /// Returns the name of a page, and the names of the read-ahead pages that follow it.
    fn with_pages_ahead(&self, name: &Bytes) -> Vec<Bytes> {
        let mut pages = vec![name.clone()];
        if let Some(id) = self.ahead_id {
            let announced = self.ahead.iter().map(|number| Bytes::from(id.page(*number)));
            let later = announced.skip_while(|page| page != name).skip(1);
            pages.extend(later.take(self.runner.budget.piece_count));
        }
        pages
    }

    fn find(&mut self, slot: SlotId, name: &[u8], used: KeyNeed) -> Result<Found, Refusal> {
        self.unless_failed(|run| {
            let found = if stands_for_itself(name) {
                run.find_key(slot, name, used)?
            } else {
                run.find_page(slot, name)?
            };
            run.count(found.value_len())?;
            Ok(found)
        })
    }

    /// Passes the given extent of a record's value to `look`.
    #[inline]
    fn read_to(
        &mut self,
        extent: Extent,
        slot: SlotId,
        name: &[u8],
        look: Look<'_>,
    ) -> Result<(), Refusal> {
        let used = if extent == Extent::Whole { KeyNeed::Value } else { KeyNeed::Outline };
        let Found { version, value, expires_at_ms, .. } = self.find(slot, name, used)?;
        look(value.as_deref().map(|value| Current { value, expires_at_ms, version }));
        Ok(())
    }
}

impl Records for TxnRun<'_> {
    fn slot_of(&self, name: &[u8]) -> SlotId {
        let known = if stands_for_itself(name) { self.runner.keys.get(name) } else { None };
        known.map_or_else(|| self.ring.slot_of(slot_token_of(name)), |key| key.slot)
    }

    fn read(&mut self, slot: SlotId, key: &[u8], look: Look<'_>) -> Result<(), Refusal> {
        self.read_to(Extent::Whole, slot, key, look)
    }

    fn read_outline(&mut self, slot: SlotId, key: &[u8], look: Look<'_>) -> Result<(), Refusal> {
        self.read_to(Extent::Outline, slot, key, look)
    }

    fn newest(&mut self, slot: SlotId, name: &[u8], now_ms: u64) -> Result<Option<Entry>, Refusal> {
        let found = self.find(slot, name, KeyNeed::Version)?;
        Ok(Some(Entry { lsn: found.version, is_live: found.is_live_at(now_ms) }))
    }

    fn write(&mut self, slot: SlotId, name: &[u8], state: NewState) {
        if state == NewState::Same {
            return;
        }
        let (value, expires_at_ms) = state.parts();
        _ = self.unless_failed(|run| {
            let key = if stands_for_itself(name) {
                let index = run.use_key(slot, name, KeyNeed::Write)?;
                run.runner.keys.at(index).name.clone()
            } else {
                name.into()
            };
            let edit = Edit { key, value: value.map(Bytes::from), expires_at_ms };
            run.results.edits.push((slot, edit));
            run.count(0)
        });
    }

    fn announce(&mut self, slot: SlotId, announcement: Announcement) {
        self.results.announcements.push((slot, announcement));
    }

    fn mark_as_drain(&mut self) {
        self.results.purpose = Purpose::Drain;
    }

    fn read_ahead(&mut self, id: PagesId, numbers: &[u64]) {
        self.ahead_id = Some(id);
        numbers.clone_into(&mut self.ahead);
        self.may_read_own_ahead = true;
    }

    fn reserve(&mut self, len: usize) -> Result<(), Refusal> {
        self.reserved_len = len;
        self.unless_failed(|run| run.claim(0))
    }

    fn claimed_len(&self) -> usize {
        self.runner.claimed_len
    }

    fn exit_for_claim(&mut self, len: usize) -> bool {
        self.results.wanted_claim_len = Some(len.max(self.runner.claimed_len.saturating_add(1)));
        self.results.refusal.get_or_insert(Refusal::Stopped);
        true
    }

    fn exit(&mut self, why: Exit) -> bool {
        match why {
            // The script could not be turned into a long one while it ran, so it waits for its turn
            // and starts again.
            Exit::Time | Exit::LongScript => {
                self.results.wants_time = !self.runner.has_long_limit;
                self.results.wants_time
            }
            Exit::Size => self.unless_failed(|run| run.wait(Need::Time)).is_err(),
            // Refuse, which releases the locks. The blocked client can then try before the router
            // retries this request.
            Exit::Held => {
                self.results.refusal.get_or_insert(Refusal::Occupied);
                true
            }
            Exit::Expiry
            | Exit::UndeclaredKey
            | Exit::OtherSlot
            | Exit::Subscribers
            | Exit::Listing => false,
        }
    }

    fn lock_listing(&mut self, database: u8, needle: &[u8]) -> Result<Option<u64>, Refusal> {
        let need = Need::Listing(Pattern { database, needle: needle.into() });
        self.listing_count += 1;
        self.unless_failed(|run| {
            if run.listing_count.is_multiple_of(GUESS_CHECK_LISTING_COUNT) {
                // Check the keys that were guessed to be absent. A delete does nothing to such a
                // key, so it would be listed again and again.
                run.check_guesses(|key, _| !key.found.is_live)?;
            }
            Ok(run.wait(need)?.listing_attempt)
        })
    }

    fn ask_servers(&mut self, _: Exit, ask: &mut dyn FnMut()) -> Result<(), Refusal> {
        self.unless_failed(|run| {
            run.host.ask_servers(ask);
            Ok(())
        })
    }

    fn awaited(&self, key: &[u8]) -> Vec<Bytes> {
        self.runner.awaited.get(key).cloned().unwrap_or_default()
    }

    fn note_shown_time(&mut self, shown_us: u64) {
        self.results.shown_us = self.results.shown_us.max(Some(shown_us));
    }
}
