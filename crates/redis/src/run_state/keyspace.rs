//! The keyspace that commands work on: the run's records, overlaid with the changes that are not
//! written yet.
//!
//! A [`Keyspace`] is the overlay of a run. It reads from the records and collects changes, which
//! the caller then writes together. Later commands see the changes. A value is copied when it first
//! changes, and edited in place from then on. After a savepoint the overlay also keeps undo
//! information.

use std::collections::{BTreeSet, HashSet};

use collections::{Keys, PresentValue, Saved, Written};
use foldhash::HashMap;
use foldhash::fast::FixedState;
use record_names::{Name, PagesId, is_page};
use records::Extent;
use records::budget::Exit;
use resp::Writer;

use crate::base::change::{Change, ValueEdit};
use crate::base::failure::{Failure, Outcome};
use crate::base::memory_limits::{NO_MEMORY, REPLY_LEN_MAX};
use crate::call::{Call, CallContext};
use crate::events::letters::NEW;
use crate::events::log::{ChangedKey, EventLog};
use crate::peers::receivers::ReceiverCounts;
use crate::pubsub::envelope::Notice;
use crate::pubsub::subscriptions::Message;
use crate::queries::{Asker, Inquiry, ListedChange, RunView};
use crate::run_state::changes::{self, Changes};
use crate::run_state::guard::Guard;
use crate::run_state::memory::RunMemory;
use crate::run_state::read_cache::ReadCache;

/// What a request needs memory for, besides its changes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum MemoryUse {
    /// The replies of the finished commands and scripts. Set only while no command is running.
    Reply,
    /// The heap of the running script, between two of its commands.
    Script,
    /// The running command.
    Command,
}

/// A question for all servers.
pub(crate) type AskServers<'q> = &'q mut dyn FnMut(&mut Inquiry<'_>) -> Outcome<()>;

/// A callback that inspects a key's current value, and returns the key's change.
pub(crate) type LookAndChange<'l> = &'l mut dyn FnMut(Option<PresentValue<'_>>) -> Change;

/// Returns the error for a reply that is too long.
pub(crate) fn too_long() -> Failure {
    format!("ERR a reply has at most {REPLY_LEN_MAX} bytes").into()
}

/// The memory overhead of a change, besides its key and value.
const CHANGE_HEAD_LEN: usize = 64;

/// An undo table with more capacity than this is not reused, because clearing it takes time
/// proportional to its capacity.
const KEPT_UNDO_COUNT_MAX: usize = 64;

const NO_SERVERS: &str = "ERR there are no servers to ask";

/// Keys that a command can read and change, by their [names](record_names).
pub(crate) struct Keyspace<'a> {
    pub(crate) source: ReadCache<'a>,
    pub(crate) changes: Changes,
    /// The total size of the changes, and its limit.
    pub(super) len: usize,
    pub(super) len_max: usize,
    /// When the changes exceed this size, a script or a multi-record command asks to leave its
    /// execution path.
    changes_len_max: usize,
    /// The ids of pages that this request has created.
    pub(super) new_ids: HashSet<PagesId, FixedState>,
    /// The bytes of paged strings that the request has read and written.
    strings_len: usize,
    /// The request's work on JSON documents, measured as the bytes of pages that would take equally
    /// long. `None` once the run is allowed to be long, and its work is no longer counted.
    work_len: Option<usize>,
    memory: RunMemory,
    notices: Vec<Notice>,
    /// The keyspace events so far, if notifications are on. `now_ms` is the time used to decide
    /// whether a key is new.
    pub(crate) event_log: Option<Box<EventLog>>,
    pub(crate) now_ms: u64,
    savepoint: Option<Savepoint>,
    /// The undo information for each change that is older than the savepoint, by the change's
    /// position.
    undos: HashMap<usize, Undo>,
    /// The error that refuses the whole request. If set, none of the changes may be written.
    pub(crate) refusal: Option<Failure>,
    /// What the running script may use.
    pub(crate) guard: Guard<'a>,
    pub(crate) asker: Option<Asker<'a>>,
    receiver_counts: Option<Box<ReceiverCounts>>,
    /// The run's view of all keys, once it has listed some. `unreported` holds the changed keys
    /// that the view has not seen yet.
    view: Option<Box<RunView<'a>>>,
    unreported: BTreeSet<Vec<u8>>,
}

/// An earlier state of the changes that the run can roll back to.
#[derive(Debug)]
struct Savepoint {
    len: usize,
    /// The number of changes at the savepoint. Later changes need no undo information, because a
    /// rollback truncates them.
    change_count: usize,
    notice_count: usize,
    event_count: usize,
    /// The size of the older changes that were overwritten. It bounds the memory of the undo
    /// information.
    replaced_len: usize,
}

/// The undo information for one key: restore `replaced`, then apply `edits` from the last to the
/// first.
#[derive(Debug, Default)]
struct Undo {
    /// The key's change when it was first replaced as a whole.
    replaced: Option<Written>,
    /// The inverses of the edits before that replacement, and their total size.
    edits: Vec<ValueEdit>,
    edits_len: usize,
}

pub(super) fn change_len(key: &[u8], written: &Written) -> usize {
    CHANGE_HEAD_LEN + key.len() + written.as_ref().map_or(0, |(value, _)| value.len())
}

/// Returns the undo entry for the change at `index`; `None` if nothing more needs to be recorded.
fn open_undo<'u>(
    savepoint: Option<&Savepoint>,
    undos: &'u mut HashMap<usize, Undo>,
    index: usize,
) -> Option<&'u mut Undo> {
    if index >= savepoint?.change_count {
        return None;
    }
    let undo = undos.entry(index).or_default();
    undo.replaced.is_none().then_some(undo)
}

impl<'a> Keyspace<'a> {
    /// Creates an overlay on `source` that collects up to `len_max` bytes of changes.
    pub(crate) fn new(source: ReadCache<'a>, len_max: usize) -> Self {
        Self {
            changes_len_max: source.records.stored.allowance().changes_len,
            source,
            changes: Changes::default(),
            len: 0,
            len_max,
            new_ids: HashSet::default(),
            strings_len: 0,
            work_len: Some(0),
            memory: RunMemory::default(),
            notices: Vec::new(),
            event_log: None,
            now_ms: 0,
            savepoint: None,
            undos: HashMap::default(),
            refusal: None,
            guard: Guard::default(),
            asker: None,
            receiver_counts: None,
            view: None,
            unreported: BTreeSet::new(),
        }
    }

    /// Writes the changes and their events to the records, and returns the notices.
    pub(crate) fn write(&mut self) -> Outcome<Vec<Notice>> {
        let notices = std::mem::take(&mut self.notices);
        let event_log = self.event_log.take();
        self.reduce_page_changes();
        let records = &mut self.source.records;
        changes::drain_sorted(std::mem::take(&mut self.changes), |key, written| {
            records.write(key, written);
        });
        if let Some(log) = event_log {
            log.finish(&mut self.source.records);
        }
        Ok(notices)
    }

    /// Returns the bytes of the messages that the run has published.
    #[inline]
    pub(crate) fn messages_len(&self) -> usize {
        let len_of = |notice: &Notice| match notice {
            Notice::Ready(_) => 0,
            Notice::Message { channel, payload, .. } => channel.len() + payload.len(),
        };
        self.notices.iter().map(len_of).sum()
    }

    /// Returns the bytes of a key's change.
    #[inline]
    fn len_of(&self, key: &[u8]) -> usize {
        self.changes.get(key).map_or(0, |written| change_len(key, written))
    }

    /// Counts `new_len` bytes in place of `old_len`, if they fit.
    fn recount(&mut self, old_len: usize, new_len: usize) -> Outcome<()> {
        let len = self.len - old_len + new_len;
        if len > self.len_max {
            // Refuse the whole request: a script that continued could leave a tree half changed.
            return self.or_refuse(Err(Failure::TOO_MANY_BYTES));
        }
        let is_long = self.savepoint.is_some() && len - new_len > self.changes_len_max;
        if is_long {
            if self.source.records.stored.exit(Exit::Size) {
                // This error only ends the run, whose result is discarded.
                return self.or_refuse(Err(Failure::TOO_MANY_BYTES));
            }
            self.changes_len_max = usize::MAX;
        }
        if let Some(savepoint) = &mut self.savepoint {
            savepoint.replaced_len = savepoint.len.min(savepoint.replaced_len + old_len);
        }
        self.reserve_with(len)?;
        self.len = len;
        Ok(())
    }

    /// Refuses the whole request if `outcome` is an error.
    #[inline]
    fn or_refuse<T>(&mut self, outcome: Outcome<T>) -> Outcome<T> {
        outcome.inspect_err(|failure| _ = self.refusal.get_or_insert_with(|| failure.clone()))
    }

    /// Reserves the run's total memory, assuming `changes_len` bytes of changes.
    #[inline]
    fn reserve_with(&mut self, changes_len: usize) -> Outcome<()> {
        let undo_len = self.savepoint.as_ref().map_or(0, |savepoint| savepoint.replaced_len);
        let len = changes_len + undo_len + self.source.memory_len();
        let reserved = self.memory.reserve(len, self.source.records.stored);
        self.or_refuse(reserved)
    }

    #[inline]
    fn note_change(&mut self, key: &[u8]) {
        if self.view.is_some() && !is_page(key) {
            self.unreported.insert(key.to_vec());
        }
    }

    /// Returns whether a key that is about to get a value must be announced as new.
    #[inline]
    fn is_new(&mut self, key: &[u8]) -> Outcome<bool> {
        if self.event_log.is_none() || is_page(key) || !self.source.records.wants_class(NEW) {
            return Ok(false);
        }
        Ok(!self.is_live(key, self.now_ms)?)
    }

    /// Records a key's change in the event log.
    #[inline]
    fn log_change(&mut self, key: &[u8], is_new: bool) {
        let Some(log) = self.event_log.as_mut().filter(|_| !is_page(key)) else { return };
        let written = self.changes.get(key).and_then(Option::as_ref);
        log.note_change(ChangedKey {
            name: key.to_vec(),
            is_new,
            is_gone: written.is_none(),
            has_expiry: written.is_some_and(|(_, expires_at_ms)| expires_at_ms.is_some()),
            side_event: None,
            has_expired_fields: false,
        });
    }

    /// Reports to the view the keys that have changed since the last call.
    fn report_changes(&mut self, view: &mut RunView<'_>, cx: CallContext) -> Outcome<()> {
        let now_ms = cx.now_ms;
        while let Some(name) = self.unreported.pop_first() {
            let version = self.source.records.version(&name, now_ms);
            let was_live = self.or_refuse(version)?.is_live;
            let is_live = self.is_live(&name, now_ms)?;
            view.note_change(&ListedChange { name, was_live, is_live }, cx.scan_order);
        }
        Ok(())
    }

    /// Removes a key's change. There must be no savepoint.
    pub(super) fn forget(&mut self, key: &[u8]) {
        self.len -= self.changes.swap_remove(key).map_or(0, |written| change_len(key, &written));
    }

    fn is_live(&mut self, key: &[u8], now_ms: u64) -> Outcome<bool> {
        match self.changes.get(key) {
            Some(written) => {
                Ok(written.as_ref().is_some_and(|(_, end)| end.is_none_or(|end| end > now_ms)))
            }
            None => {
                let version = self.source.records.version(key, now_ms);
                Ok(self.or_refuse(version)?.is_live)
            }
        }
    }

    #[inline]
    fn store(&mut self, key: &[u8], written: Written) -> Outcome<()> {
        let old = self.changes.get_full(key);
        let index = old.map(|(index, ..)| index);
        let old_len = old.map_or(0, |(.., old)| change_len(key, old));
        self.recount(old_len, change_len(key, &written))?;
        self.replace(key, index, written)
    }

    /// Sets a key's change. `index` is the position of the key's earlier change, if any.
    fn replace(&mut self, key: &[u8], index: Option<usize>, written: Written) -> Outcome<()> {
        self.note_change(key);
        let is_new = written.is_some() && self.is_new(key)?;
        if let Some(index) = index
            && let Some((_, change)) = self.changes.get_index_mut(index)
        {
            let old = std::mem::replace(change, written);
            if let Some(undo) = open_undo(self.savepoint.as_ref(), &mut self.undos, index) {
                undo.replaced = Some(old);
            }
        } else {
            if self.changes.capacity() == 0 {
                self.changes = changes::take_spare();
            }
            self.changes.insert(Name::from(key), written);
        }
        self.log_change(key, is_new);
        Ok(())
    }

    /// Edits a value that the run has already changed.
    fn edit(&mut self, key: &[u8], edit: &ValueEdit) -> Outcome<()> {
        let old_len = self.len_of(key);
        self.recount(old_len, change_len(key, &None) + edit.len)?;
        self.note_change(key);
        let Some((index, _, Some(written))) = self.changes.get_full_mut(key) else {
            unreachable!("only a present value is edited")
        };
        match open_undo(self.savepoint.as_ref(), &mut self.undos, index) {
            // The recorded edits have outgrown the value. Keep a full copy of the value instead, so
            // that the undo information does not grow much larger.
            Some(undo) if undo.edits_len > written.0.len() => {
                undo.replaced = Some(Some(written.clone()));
            }
            Some(undo) => {
                undo.edits.push(edit.inverse(written));
                undo.edits_len += CHANGE_HEAD_LEN + edit.bytes.len();
            }
            None => {}
        }
        edit.apply(written);
        let is_new = false;
        self.log_change(key, is_new);
        Ok(())
    }
}

/// The methods that commands use.
impl Keyspace<'_> {
    /// Passes a key's value to `look`, and applies the change that `look` returns.
    pub(crate) fn look_at(&mut self, key: &[u8], look: LookAndChange<'_>) -> Outcome<()> {
        self.guard.check_key(key)?;
        let mut change = Change::Same;
        match self.changes.get(key) {
            Some(written) => change = look(PresentValue::of(written)),
            None => {
                let look = &mut |current: Option<PresentValue<'_>>| {
                    change = look(current).into_whole(current)
                };
                let read = self.source.read(key, Extent::Whole, look);
                self.or_refuse(read)?;
            }
        }
        let written = match change {
            Change::Same => return Ok(()),
            Change::Edit(edit) => return self.edit(key, &edit),
            Change::Value { value, expires_at_ms } => Some((value, expires_at_ms)),
            Change::Absent => None,
            Change::NeedsPages => unreachable!("the command runs again"),
        };
        self.store(key, written)
    }

    /// Passes a key's value to `look`, or only the [outline](record_names::outlined_len) of a long
    /// string.
    pub(crate) fn read_outline(
        &mut self,
        key: &[u8],
        look: &mut dyn FnMut(Option<PresentValue<'_>>),
    ) -> Outcome<()> {
        self.read_extent(key, Extent::Outline, look)
    }

    #[inline]
    fn read_extent(
        &mut self,
        key: &[u8],
        extent: Extent,
        look: &mut dyn FnMut(Option<PresentValue<'_>>),
    ) -> Outcome<()> {
        self.guard.check_key(key)?;
        if let Some(written) = self.changes.get(key) {
            look(PresentValue::of(written));
            return Ok(());
        }
        let read = self.source.read(key, extent, look);
        self.or_refuse(read)
    }

    /// Moves the value of `from`, with its expiry, to another key.
    pub(crate) fn rename(&mut self, from: &[u8], to: &[u8]) -> Outcome<()> {
        self.guard.check_key(from)?;
        self.guard.check_key(to)?;
        let mut stored = None;
        if !self.changes.contains_key(from) {
            self.look_at(from, &mut |current| {
                stored = current.map(|current| (current.value.to_vec(), current.expires_at_ms));
                Change::Same
            })?;
        }
        let moved = self.changes.get(from).unwrap_or(&stored);
        let new_len = change_len(from, &None) + change_len(to, moved);
        self.recount(self.len_of(from) + self.len_of(to), new_len)?;
        self.note_change(from);
        let (index, old) = self.changes.insert_full(Name::from(from), None);
        let is_new = false;
        self.log_change(from, is_new);
        if let Some(undo) = open_undo(self.savepoint.as_ref(), &mut self.undos, index) {
            undo.replaced.clone_from(&old);
        }
        self.replace(to, self.changes.get_index_of(to), old.unwrap_or(stored))
    }

    /// Reserves the memory that a part of the request needs now. Fails if the request is refused as
    /// a whole, for lack of memory or for an earlier reason.
    pub(crate) fn reserve(&mut self, part: MemoryUse, len: usize) -> Outcome<()> {
        if let Some(refusal) = &self.refusal {
            return Err(refusal.clone());
        }
        self.memory.set(part, len);
        self.reserve_with(self.len)
    }

    /// Accounts for work that takes as long as reading `len` bytes of pages. After too much work,
    /// the run leaves its execution path, or continues as a long run (R87).
    pub(crate) fn expect_work(&mut self, len: usize) -> Outcome<()> {
        let Some(work_len) = &mut self.work_len else { return Ok(()) };
        *work_len += len;
        let stored = &mut *self.source.records.stored;
        // Use the lower of the two limits: a batch allows any number of pages, so its limit on
        // changes decides when it becomes long.
        if *work_len > stored.allowance().pages_len.min(stored.allowance().changes_len) {
            if stored.exit(Exit::Size) {
                // This error only ends the run, whose result is discarded.
                return self.or_refuse(Err(Failure::TOO_MANY_BYTES));
            }
            self.work_len = None;
        }
        Ok(())
    }

    /// Returns the bytes of memory that are claimed for this request alone.
    pub(crate) fn claimed_len(&self) -> usize {
        self.source.records.stored.claimed_len()
    }

    /// Ends the run, if the request can run again with a claim of `len` bytes.
    pub(crate) fn exit_for_claim(&mut self, len: usize) {
        if self.source.records.stored.exit_for_claim(len) {
            // The commands after the script are skipped, and no client sees this error.
            self.refusal.get_or_insert(NO_MEMORY.into());
        }
    }

    /// Returns the run's events, if keyspace notifications are on.
    pub(crate) fn event_log(&mut self) -> Option<&mut EventLog> {
        self.event_log.as_deref_mut()
    }

    /// Adds a notice for a published message. `count_offset` is the position of the receiver count
    /// in the reply.
    pub(crate) fn publish(
        &mut self,
        message: Message<'_>,
        count_offset: Option<usize>,
    ) -> Outcome<()> {
        // A channel is checked like a key. A script receives the count directly, so its reply has
        // no placeholder.
        self.guard.check_key(message.channel)?;
        let count_offset = count_offset.filter(|_| !self.guard.is_on());
        let Message { space, channel, payload } = message;
        self.recount(0, CHANGE_HEAD_LEN + channel.len() + payload.len())?;
        let (channel, payload) = (channel.to_vec(), payload.to_vec());
        self.notices.push(Notice::Message { space, channel, payload, count_offset });
        Ok(())
    }

    /// Executes a command that queries all servers, using the request's [cached
    /// answers](crate::queries).
    pub(crate) fn query(&mut self, call: &Call<'_>, out: &mut Writer<'_>) -> Outcome<()> {
        let run = call.command.query.ok_or(Failure::SYNTAX)?;
        let mut view = match self.view.take() {
            Some(view) => view,
            None => {
                let keys = self.changes.keys().filter(|name| !is_page(name));
                self.unreported.extend(keys.map(|name| name.to_vec()));
                Box::new(RunView::new(self.asker.ok_or(NO_SERVERS)?))
            }
        };
        let reported = self.report_changes(&mut view, call.cx);
        // The query checks the user's permissions by itself.
        let guarded = self.guard.suspend();
        let ran = reported.and_then(|()| run(&mut view, call, self, out));
        self.guard.resume(guarded);
        self.view = Some(view);
        ran
    }

    /// Locks keys before they are listed, and returns the attempt that holds the lock (R193). A
    /// failure refuses the whole request.
    pub(crate) fn lock_listing(&mut self, database: u8, needle: &[u8]) -> Outcome<Option<u64>> {
        let locked = self.source.records.lock_listing(database, needle);
        self.or_refuse(locked)
    }

    /// Blocks while `ask` fetches answers from the servers. A failure refuses the whole request.
    pub(crate) fn inquire(&mut self, ask: AskServers<'_>) -> Outcome<()> {
        let login = self.asker.and_then(|asker| asker.login);
        let mut answered = Err(NO_SERVERS.into());
        let asked = self.source.records.ask_servers(Exit::Listing, |servers| {
            answered = ask(&mut Inquiry { login, servers });
        });
        self.or_refuse(asked.and(answered))
    }

    /// Returns how many subscribers on all servers a message will reach.
    pub(crate) fn receiver_count(&mut self, message: Message<'_>) -> Outcome<i64> {
        let channel = (message.space, message.channel.to_vec());
        let counts = self.receiver_counts.get_or_insert_default();
        if let Some(count) = counts.get(&channel) {
            return Ok(count);
        }
        let since = self.source.records.settings.locked_at;
        let asked = self.source.records.ask_servers(Exit::Subscribers, |servers| {
            counts.fetch(&channel, since, servers.exchange());
        });
        let count = counts.get(&channel).unwrap_or(0);
        self.or_refuse(asked)?;
        Ok(count)
    }

    /// Sets a savepoint, so that the changes that follow can be undone. Savepoints do not nest.
    pub(crate) fn set_savepoint(&mut self) {
        let notice_count = self.notices.len();
        self.savepoint = Some(Savepoint {
            len: self.len,
            change_count: self.changes.len(),
            notice_count,
            event_count: self.event_log.as_ref().map_or(0, |log| log.count()),
            replaced_len: 0,
        });
    }

    /// Keeps or undoes the changes since the savepoint.
    pub(crate) fn end_savepoint(&mut self, is_undone: bool) {
        let Some(savepoint) = self.savepoint.take() else { return };
        if is_undone {
            self.undo(&savepoint);
        } else if self.undos.capacity() > KEPT_UNDO_COUNT_MAX {
            self.undos = HashMap::default();
        } else {
            self.undos.clear();
        }
    }

    fn undo(&mut self, savepoint: &Savepoint) {
        self.len = savepoint.len;
        self.notices.truncate(savepoint.notice_count);
        if let Some(log) = &mut self.event_log {
            log.truncate(savepoint.event_count);
        }
        while self.changes.len() > savepoint.change_count
            && let Some((key, _)) = self.changes.pop()
        {
            self.note_change(&key);
        }
        for (index, Undo { replaced, edits, .. }) in std::mem::take(&mut self.undos) {
            let Some((key, change)) = self.changes.get_index_mut(index) else {
                unreachable!("no change is taken out during a savepoint")
            };
            if let Some(replaced) = replaced {
                *change = replaced;
            }
            if let Some(value) = change {
                edits.iter().rev().for_each(|edit| edit.apply(value));
            }
            let key = key.clone();
            self.note_change(&key);
        }
    }
}

impl Keys for Keyspace<'_> {
    fn read(&mut self, key: &[u8], look: &mut dyn FnMut(Option<PresentValue<'_>>)) -> Outcome<()> {
        self.read_extent(key, Extent::Whole, look)
    }

    fn read_page(&mut self, name: &[u8], look: &mut dyn FnMut(&[u8])) -> Outcome<()> {
        self.guard.check_key(name)?;
        let mut look = |page: Option<PresentValue<'_>>| page.map_or((), |page| look(page.value));
        if let Some(written) = self.changes.get(name) {
            look(PresentValue::of(written));
            return Ok(());
        }
        let read = self.source.records.read(Extent::Whole, name, look);
        self.or_refuse(read)
    }

    fn read_ahead(&mut self, id: PagesId, numbers: &[u64]) {
        if !self.new_ids.contains(&id) {
            self.source.records.stored.read_ahead(id, numbers);
        }
    }

    fn has_value(&mut self, key: &[u8], now_ms: u64) -> Outcome<bool> {
        self.guard.check_key(key)?;
        self.is_live(key, now_ms)
    }

    fn put(&mut self, key: &[u8], written: Written) -> Outcome<()> {
        self.guard.check_key(key)?;
        self.store(key, written)
    }

    fn new_pages_id(&mut self, owner: &[u8]) -> PagesId {
        let mut id = PagesId::new(owner, fastrand::u128(..) | 1);
        if let Some((database, _)) = record_names::users_key_in(owner)
            && self.source.records.settings.disposable.has(database)
        {
            id = id.of_cache(database);
        }
        self.new_ids.insert(id);
        id
    }

    /// Counts `len` bytes of a paged string, including runs of zeros, as if they were pages that
    /// are read. Too many bytes make the run leave its execution path (R53).
    fn expect_string(&mut self, len: usize) -> Outcome<()> {
        self.strings_len += len;
        let records = &mut self.source.records;
        if self.strings_len > records.stored.allowance().pages_len
            && records.stored.exit(Exit::Size)
        {
            // This error only ends the run, whose result is discarded.
            return self.or_refuse(Err(Failure::TOO_MANY_BYTES));
        }
        Ok(())
    }

    fn reserve_for_command(&mut self, len: usize) -> Outcome<()> {
        self.reserve(MemoryUse::Command, len)
    }

    fn note_saved(&mut self, saved: Saved) {
        if let Some(key) = self.event_log().and_then(EventLog::last_change) {
            key.side_event = saved.side_event;
            key.has_expired_fields = saved.has_expired_fields;
        }
        if saved.is_ready {
            self.notices.push(Notice::Ready(saved.name));
        }
    }
}
