//! Gives one run access to its records by name. Every expiry is checked against the run's time
//! (R40).

use std::time::Instant;

use collections::{PresentValue, Written};
use eviction::Databases;
use hashring::SlotId;
use records::budget::Exit;
use records::{Announcer, Classes, Entry, Extent, KeyEvent, NewState, Records, Refusal, held_time};

use crate::base::failure::Outcome;
use crate::base::refusals::failure;
use crate::base::run_time::RunTime;
use crate::host::Servers;

/// The parameters that a server passes to one run of a request, besides the records.
#[derive(Clone, Copy, Debug)]
pub struct RunSettings<'a> {
    /// The time of the run.
    pub time: RunTime,
    /// The server's clock, for detecting values that expire during the run. Set only if that can
    /// happen, and no transaction vote will check for it.
    pub expiry_clock: Option<fn() -> u64>,
    /// Returns the time up to which expired values may be permanently deleted. A tombstone is
    /// final, so a clock that has jumped forward must not cause one (R29).
    pub deletable_until_ms: fn() -> u64,
    /// The classes of events that the run announces.
    pub event_classes: Classes,
    /// The databases that accept no more data (R93).
    pub refused: Databases,
    /// The databases whose new pages are marked as cache data, so that a history (a continuous
    /// backup) can leave them out (R131).
    pub disposable: Databases,
    /// The client's id as text, if its cache needs no invalidations from this run (R95).
    pub noloop_client: &'a [u8],
    /// The other servers, if the request's client is connected to this server.
    pub servers: Option<&'a (dyn Servers + Send + Sync)>,
    /// When the run's batch got its locks. Subscriber counts that were fetched since then are
    /// recent enough.
    pub locked_at: Option<Instant>,
    /// A run with a longer reply leaves its execution path, because no memory is claimed for such a
    /// reply (R78).
    pub reply_len_max: usize,
}

impl RunSettings<'_> {
    /// Returns the settings for records that belong to no server.
    #[must_use]
    pub fn at_ms(now_ms: u64) -> Self {
        Self {
            time: RunTime::at_ms(now_ms),
            expiry_clock: None,
            deletable_until_ms: || u64::MAX,
            event_classes: Classes::default(),
            refused: Databases::default(),
            disposable: Databases::default(),
            noloop_client: b"",
            servers: None,
            locked_at: None,
            reply_len_max: usize::MAX,
        }
    }
}

/// The newest record of a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Version {
    /// A number that increases with each write of the key. It is 0 if the key has no record.
    pub number: u64,
    /// Whether the record is a value that has not expired.
    pub is_live: bool,
}

/// The state that a run accumulates while it reads and writes records.
pub(crate) struct RunNotes {
    /// Whether the run has seen a value that may expire. If not, its writes need no check against
    /// expiry.
    may_have_deadline: bool,
    pub(crate) announcer: Announcer,
}

impl RunNotes {
    #[inline]
    pub(crate) fn new(settings: &RunSettings<'_>) -> Self {
        let announcer = Announcer::new(settings.event_classes, settings.time.now_ms);
        Self { may_have_deadline: false, announcer }
    }
}

/// A handle to the records of one run. Any error ends the run.
pub(crate) struct RunRecords<'r> {
    pub(crate) stored: &'r mut dyn Records,
    pub(crate) settings: &'r RunSettings<'r>,
    pub(crate) notes: &'r mut RunNotes,
}

impl RunRecords<'_> {
    /// Returns a second handle, which borrows this one.
    #[inline]
    pub(crate) fn reborrow(&mut self) -> RunRecords<'_> {
        RunRecords { stored: self.stored, settings: self.settings, notes: self.notes }
    }

    /// Passes a key's value to `look`, either whole or as an outline, depending on `extent`.
    #[inline]
    pub(crate) fn read(
        &mut self,
        extent: Extent,
        key: &[u8],
        mut look: impl FnMut(Option<PresentValue<'_>>),
    ) -> Outcome<()> {
        let mut convert = |current: Option<records::Current<'_>>| {
            self.notes.may_have_deadline |= current.is_some_and(|it| it.expires_at_ms.is_some());
            look(
                current.map(|it| PresentValue { value: it.value, expires_at_ms: it.expires_at_ms }),
            );
        };
        let slot = self.stored.slot_of(key);
        let read = || extent.read(self.stored, slot, key, &mut convert);
        held_time::as_of(self.settings.time.now_ms, read).map_err(failure)
    }

    /// Returns a key's newest record, without its value.
    pub(crate) fn version(&mut self, key: &[u8], now_ms: u64) -> Outcome<Version> {
        let newest = self.newest(self.stored.slot_of(key), key, now_ms).map_err(failure)?;
        let Some(entry) = newest else { return Ok(Version::default()) };
        self.notes.may_have_deadline |= entry.is_live;
        Ok(Version { number: entry.lsn.0, is_live: entry.is_live })
    }

    fn newest(&mut self, slot: SlotId, key: &[u8], at_ms: u64) -> Result<Option<Entry>, Refusal> {
        held_time::as_of(at_ms, || self.stored.newest(slot, key, at_ms))
    }

    /// Writes a change after the request has run. Call this at most once for each key.
    pub(crate) fn write(&mut self, key: &[u8], written: Written) {
        let slot = self.stored.slot_of(key);
        if self.notes.may_have_deadline
            && !record_names::is_page(key)
            && self.revives(slot, key, &written)
        {
            // Readers may have seen the value expire, so the request must run again at a later
            // time.
            self.stored.exit(Exit::Expiry);
        }
        let state = match written {
            Some((value, expires_at_ms)) => NewState::Value { value, expires_at_ms },
            None => NewState::Absent,
        };
        self.stored.write(slot, key, state);
        self.notes.announcer.note_change(slot);
        if self.wants_class(Classes::CHANGED) && record_names::key_in(key).is_some() {
            self.notes.announcer.push(slot, KeyEvent::changed(key, self.settings.noloop_client));
        }
    }

    /// Returns whether a write gives a live value to a key that has expired during the run.
    fn revives(&mut self, slot: SlotId, key: &[u8], written: &Written) -> bool {
        let Some(clock) = self.settings.expiry_clock else { return false };
        let Some((_, expires_at_ms)) = written else { return false };
        let begun_ms = self.settings.time.now_ms;
        let ended_ms = clock();
        if ended_ms <= begun_ms || expires_at_ms.is_some_and(|at_ms| at_ms <= ended_ms) {
            return false;
        }
        let mut is_live_at =
            |at_ms| matches!(self.newest(slot, key, at_ms), Ok(Some(entry)) if entry.is_live);
        !is_live_at(ended_ms) && is_live_at(begun_ms)
    }

    /// Returns whether keyspace notifications are on.
    #[inline]
    pub(crate) fn wants_events(&self) -> bool {
        !self.settings.event_classes.with(Classes::CHANGED, false).is_empty()
    }

    /// Returns whether the events of a class are announced.
    #[inline]
    pub(crate) fn wants_class(&self, class: u8) -> bool {
        self.notes.announcer.classes().has(class)
    }

    /// Queues the next event of the run's changes.
    pub(crate) fn announce(&mut self, event: KeyEvent<'_>) {
        if self.wants_class(event.class) {
            self.notes.announcer.push(self.stored.slot_of(event.name), event);
        }
    }

    /// Records that the changes have too many events to announce.
    pub(crate) fn lose_events(&mut self) {
        self.notes.announcer.give_up();
    }

    /// Locks the keys of a database that contain `needle`. See [`Records::lock_listing`].
    pub(crate) fn lock_listing(&mut self, database: u8, needle: &[u8]) -> Outcome<Option<u64>> {
        self.stored.lock_listing(database, needle).map_err(failure)
    }

    /// Passes the servers to `ask`, which may block on them (R88). Fails if this run may not block.
    pub(crate) fn ask_servers(
        &mut self,
        why: Exit,
        mut ask: impl FnMut(&dyn Servers),
    ) -> Outcome<()> {
        let servers = self.settings.servers;
        // `servers` is `None` for a forwarded request. Such a request is never a batch, so it
        // leaves its execution path before it would need the servers.
        let mut ask = || {
            if let Some(servers) = servers {
                ask(servers);
            }
        };
        if why == Exit::Subscribers && servers.is_some_and(|it| !it.is_cluster()) {
            // A standalone server counts subscribers without waiting.
            ask();
            return Ok(());
        }
        self.stored.ask_servers(why, &mut ask).map_err(failure)
    }
}
