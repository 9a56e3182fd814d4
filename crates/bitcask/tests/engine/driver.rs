//! Runs random histories of one store on a simulated machine, and checks them against the oracle.
//!
//! The seed chooses each step: writes, syncs, merges, drops, backups, stops, power cuts, failing
//! operations. Whatever fault is injected, the store may return an error, but never a wrong answer.

use std::path::PathBuf;
use std::sync::Arc;

use bitcask::{
    Appended, Clock, Config, CrashMode, Disk, Error, Fault, FaultKind, Lsn, Request, SimWorld,
    SlotId, Store, SyncPolicy, Write, verify_on,
};
use fastrand::Rng;

use crate::look::{ReadFailure, as_write, get, observe};
use crate::oracle::{Oracle, Presence, Rec, State};
use crate::small::{copy, data_names};

/// The store's folder.
pub(crate) const FOLDER: &str = "/store";

/// When a history begins, in milliseconds since 1970.
const BEGIN_MS: u64 = 1_000_000_000_000;
/// An expiry time that no history reaches.
const FAR_FUTURE_MS: u64 = 10 * BEGIN_MS;
/// The longest time that passes in one step. Values are merged away a minute after they expire.
const STEP_MS_MAX: u64 = 200_000;

/// The name of the sync note, the file that says how much of the store is durable.
const NOTE: &str = "SYNCED";

/// The slots that a history uses, including the first and the last possible one.
const SLOTS: [u16; 3] = [0, 7, 4095];

/// The result of a check. The error is a sentence that says what is wrong.
pub(crate) type Check<T = ()> = Result<T, String>;

/// The faults that are injected into a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trouble {
    /// No fault.
    None,
    /// Power cuts and failures at random, as the seed decides.
    Any,
    /// This failure, once.
    Fault(Fault),
    /// A power cut at this operation.
    CrashAt(u64),
}

/// Records appended and not yet published.
struct Pending {
    appended: Appended,
    recs: Vec<Rec>,
}

pub(crate) struct Driver {
    pub(crate) world: SimWorld,
    pub(crate) rng: Rng,
    pub(crate) oracle: Oracle,
    pub(crate) store: Option<Store>,
    config: Config,
    trouble: Trouble,
    pending: Vec<Pending>,
    copies: Vec<(PathBuf, Oracle)>,
    epoch: u32,
    counter: u64,
    /// Whether failures are planned, or have happened since the store was opened.
    is_faulty: bool,
    /// Whether a sync has failed, so that the store must accept no more writes.
    is_sync_failed: bool,
    /// Whether something has failed, so that the store must be reopened soon.
    is_broken: bool,
    is_small: bool,
    /// The sync notes that earlier recoveries have found.
    old_notes: Vec<Vec<u8>>,
    pub(crate) steps: Vec<String>,
}

impl Driver {
    pub(crate) fn new(seed: u64, trouble: Trouble) -> Self {
        crate::small::limit_parts_for(seed);
        let mut rng = Rng::with_seed(seed);
        let world = SimWorld::new(rng.u64(..));
        let config = Config {
            sync: SyncPolicy::Never,
            file_len_max: rng.u64(200..6_000),
            key_len_max: 64,
            value_len_max: 16_384,
            reserve_len: 0,
            has_background: false,
            clock: Clock::by_hand(BEGIN_MS),
            ..Config::default()
        };
        Self {
            world,
            rng,
            oracle: Oracle::new(config.clock.clone()),
            store: None,
            config,
            trouble,
            pending: Vec::new(),
            copies: Vec::new(),
            epoch: 0,
            counter: 0,
            is_faulty: false,
            is_sync_failed: false,
            is_broken: false,
            is_small: false,
            old_notes: Vec::new(),
            steps: Vec::new(),
        }
    }

    /// Runs a whole history of `step_count` steps, then stops, opens again and checks a last time.
    pub(crate) fn run(&mut self, step_count: usize) -> Check {
        match self.trouble {
            Trouble::None | Trouble::Any => {}
            Trouble::Fault(fault) => {
                self.world.fail(fault);
                self.is_faulty = true;
            }
            Trouble::CrashAt(at) => {
                self.world.crash_at(at);
                self.is_faulty = true;
            }
        }
        self.open(false)?;
        for _ in 0..step_count {
            self.step()?;
            if self.is_broken && self.rng.u8(..3) == 0 {
                self.recover()?;
            }
        }
        self.recover()?;
        self.check_visible()?;
        self.close_and_open()?;
        self.check_copies()
    }

    fn log_step(&mut self, what: impl Into<String>) {
        self.steps.push(format!("{:>5} {}", self.world.op_count(), what.into()));
    }

    /// Checks that an injected fault explains `error`. Any other error fails the history.
    fn accept_if_injected(&mut self, what: &str, error: &Error) -> Check {
        self.log_step(format!("{what}: {error}"));
        let is_expected = self.is_faulty || (self.is_small && is_lack_of_space(error));
        if !is_expected {
            return Err(format!("{what} failed for no reason: {error}"));
        }
        if !error.is_refusal() || matches!(error, Error::Poisoned { .. }) {
            self.is_broken = true;
        }
        Ok(())
    }

    fn step(&mut self) -> Check {
        match self.rng.u8(..100) {
            0..40 => self.append(),
            40..46 => self.sync(),
            46..53 => self.wait_durable(),
            53..59 => self.publish_pending(),
            59..67 => self.get_any(),
            67..71 => self.check_visible(),
            71..78 => self.merge(),
            78..80 => self.drop_slot(),
            80..84 => self.create_slot(),
            84..87 => self.set_floor(),
            87..89 => self.backup(),
            89..91 => self.close_and_open(),
            91..94 => self.kill(),
            94..98 => self.pass_time(),
            _ => self.make_trouble(),
        }
    }

    // Opening and ending.

    fn open(&mut self, mut is_whole: bool) -> Check {
        self.pending.clear();
        self.is_broken = false;
        self.is_sync_failed = false;
        self.age_note();
        loop {
            let disk = Arc::new(self.world.folder(FOLDER));
            match Store::open_on(disk, self.config.clone()) {
                Ok((store, recovery)) => {
                    if !recovery.damage.is_empty() || store.damage_counts().has_unnamed {
                        return Err(format!("damage after a power cut: {:?}", recovery.damage));
                    }
                    self.store = Some(store);
                    break;
                }
                Err(error) => {
                    self.accept_if_injected("open", &error)?;
                    self.end_trouble();
                    is_whole = false;
                }
            }
        }
        self.log_step("opened");
        let Some(store) = self.store.clone() else { return Ok(()) };
        self.oracle.settle_slots(|slot| store.has_slot(slot))?;
        let Some(observed) = self.observe()? else {
            // A read failed from an injected fault, so try again without faults.
            self.end_trouble();
            return self.open(false);
        };
        let highest = observed.values().map(|rec| rec.lsn).max().unwrap_or_default();
        if store.highest_lsn() < highest {
            return Err(format!("highest lsn {} is below {highest}", store.highest_lsn()));
        }
        self.oracle.settle(observed, is_whole)?;
        self.epoch = self.epoch.max(store.highest_lsn().epoch()) + 1;
        Ok(())
    }

    /// Sometimes puts an earlier sync note back, as if an older version of the program, which
    /// ignores the note, had run since (R99).
    fn age_note(&mut self) {
        let disk = self.world.folder(FOLDER);
        self.old_notes.extend(disk.contents(NOTE));
        let mut rng = self.side_rng();
        if let Some(note) = rng.choice(&self.old_notes).filter(|_| rng.u8(..3) == 0) {
            disk.place(NOTE, note.clone());
        }
    }

    /// Returns a separate random generator, whose use does not change the steps of the history.
    fn side_rng(&self) -> Rng {
        Rng::with_seed(self.rng.get_seed())
    }

    /// Truncates a data file in a copy of the folder, whose records are all synced and covered by
    /// the sync note. The copy must report the loss, unless it has lost nothing (R99).
    fn lose_synced_bytes(&mut self) -> Check {
        let mut rng = self.side_rng();
        if self.is_faulty || rng.bool() {
            return Ok(());
        }
        let (whole, cut) = (copy(&self.world), copy(&self.world));
        let names = data_names(&cut);
        let name = if rng.bool() { names.last() } else { rng.choice(&names) };
        let Some(name) = name else { return Ok(()) };
        let disk = cut.folder(FOLDER);
        let len = disk.contents(name).map_or(0, |bytes| bytes.len());
        let at = rng.usize(..=len);
        if rng.bool() {
            disk.cut(name, at);
        } else {
            disk.zero(name, at..len);
        }
        let open = |world: &SimWorld| {
            let opened = Store::open_on(Arc::new(world.folder(FOLDER)), self.config.clone());
            opened.map(|(store, _)| store).map_err(|error| format!("a copy: {error}"))
        };
        let state_of = |store: &Store| observe(store, &self.oracle).map_err(ReadFailure::text);
        let store = open(&cut)?;
        if store.damage_counts().has_unnamed || state_of(&store)? == state_of(&open(&whole)?)? {
            return Ok(());
        }
        Err(format!("{name} has lost its bytes from {at} of {len} on, and nobody has noticed"))
    }

    /// Cancels the planned failures, with a power cut if one was planned or has begun.
    fn end_trouble(&mut self) {
        self.store = None;
        self.world.heal();
        let mode = self.rng.choice(CrashMode::ALL).unwrap_or(CrashMode::Any);
        self.log_step(format!("crash {mode:?}"));
        self.world.crash(mode);
        self.is_faulty = false;
        self.world.set_capacity(None);
        self.is_small = false;
    }

    /// Simulates a power cut or a crash of the process, and reopens the store.
    fn kill(&mut self) -> Check {
        let is_whole = !self.is_faulty;
        let mode = self.rng.choice(CrashMode::ALL).unwrap_or(CrashMode::Any);
        self.log_step(format!("kill {mode:?}"));
        self.world.heal();
        // Drop the old store after the crash, so that nothing it does on drop can matter.
        let old = self.store.take();
        self.world.crash(mode);
        drop(old);
        self.is_faulty = false;
        self.plan_trouble_while_opening();
        self.open(is_whole && mode == CrashMode::Kept && !self.is_faulty)?;
        self.check_copies()
    }

    /// Reopens a store that has failed.
    fn recover(&mut self) -> Check {
        if !self.is_faulty {
            return Ok(());
        }
        if self.rng.bool() && !self.is_crash_planned() {
            // Restart the process on a disk that works again.
            self.log_step("restart");
            self.world.heal();
            self.store = None;
            self.pending.clear();
            self.is_faulty = false;
            return self.open(false);
        }
        self.kill()
    }

    fn is_crash_planned(&self) -> bool {
        matches!(self.trouble, Trouble::CrashAt(_) | Trouble::Any)
    }

    fn close_and_open(&mut self) -> Check {
        let Some(store) = self.store.take() else { return Ok(()) };
        self.pending.clear();
        let closed = store.close();
        drop(store);
        match closed {
            Ok(()) => {
                self.log_step("close");
                self.oracle.acknowledge_all();
                self.verify()?;
                if !self.is_small {
                    self.lose_synced_bytes()?;
                }
                if self.is_faulty {
                    self.end_trouble();
                } else if self.rng.bool() {
                    self.world.crash(CrashMode::Lost);
                }
                self.open(true)
            }
            Err(error) => {
                self.accept_if_injected("close", &error)?;
                self.end_trouble();
                self.open(false)
            }
        }
    }

    /// Checks a cleanly closed store as an operator would.
    fn verify(&mut self) -> Check {
        if self.is_faulty {
            return Ok(());
        }
        let disk: Arc<dyn Disk> = Arc::new(self.world.folder(FOLDER));
        let report = verify_on(&disk, &mut |_| {}).map_err(|error| format!("verify: {error}"))?;
        let is_sound =
            report.is_clean() && report.torn_len == 0 && report.unusable_hints.is_empty();
        if is_sound { Ok(()) } else { Err(format!("verify: {report:?}")) }
    }

    // Injected faults.

    fn make_trouble(&mut self) -> Check {
        if self.trouble != Trouble::Any {
            return Ok(());
        }
        if self.is_small {
            self.log_step("room again");
            self.world.set_capacity(None);
            self.is_small = false;
            return Ok(());
        }
        match self.rng.u8(..8) {
            0 => {
                let capacity = self.rng.u64(..20_000);
                self.log_step(format!("capacity {capacity}"));
                self.world.set_capacity(Some(capacity));
                self.is_small = true;
            }
            1..4 => self.plan_fault(60),
            _ => self.plan_crash(60),
        }
        Ok(())
    }

    fn pass_time(&mut self) -> Check {
        let now_ms = self.config.clock.now_ms() + self.rng.u64(1..STEP_MS_MAX);
        self.log_step(format!("it is {now_ms}"));
        self.config.clock.set(now_ms);
        // Sometimes raise the tombstone floors and merge, as an idle server does. The merge drops
        // expired values.
        if self.rng.bool() {
            for slot in self.oracle.present_slots() {
                if let Some(floor) = self.possible_floors(slot).into_iter().max() {
                    self.raise_floor(slot, floor)?;
                }
            }
            self.merge()?;
        }
        Ok(())
    }

    fn plan_trouble_while_opening(&mut self) {
        if self.trouble == Trouble::Any {
            match self.rng.u8(..6) {
                0 => self.plan_crash(60),
                1 => self.plan_fault(60),
                _ => {}
            }
        }
    }

    fn plan_crash(&mut self, within: u64) {
        let at = self.world.op_count() + self.rng.u64(1..within);
        self.log_step(format!("power off at {at}"));
        self.world.crash_at(at);
        self.is_faulty = true;
    }

    fn plan_fault(&mut self, within: u64) {
        let at = self.world.op_count() + self.rng.u64(1..within);
        let kind = if self.rng.bool() { FaultKind::Eio } else { FaultKind::Enospc };
        let fault = if self.rng.bool() { Fault::once(at, kind) } else { Fault::lasting(at, kind) };
        self.log_step(format!("{fault:?}"));
        self.world.fail(fault);
        self.is_faulty = true;
    }

    // Writes.

    fn append(&mut self) -> Check {
        let Some(store) = self.store.clone() else { return Ok(()) };
        let count = if self.rng.u8(..3) == 0 { self.rng.usize(1..5) } else { 1 };
        let recs: Vec<Rec> = (0..count).filter_map(|_| self.make_rec()).collect();
        if recs.is_empty() {
            return self.create_slot();
        }
        let writes: Vec<Write<'_>> = recs.iter().map(as_write).collect();
        let lsns: Vec<String> = recs.iter().map(|rec| rec.lsn.to_string()).collect();
        match store.append(&writes) {
            Ok(appended) => {
                if self.is_sync_failed {
                    return Err("a write was taken after a failed sync".to_owned());
                }
                self.log_step(format!("append {lsns:?}"));
                self.oracle.append(&recs, false);
                let pending = Pending { appended, recs };
                if self.rng.u8(..7) == 0 {
                    self.pending.push(pending);
                } else {
                    self.publish(&store, pending);
                }
            }
            Err(error) => {
                if !error.is_refusal() {
                    self.oracle.append(&recs, true);
                }
                self.accept_if_injected(&format!("append {lsns:?}"), &error)?;
            }
        }
        Ok(())
    }

    fn publish(&mut self, store: &Store, pending: Pending) {
        store.publish(pending.appended);
        self.oracle.publish(&pending.recs);
    }

    fn publish_pending(&mut self) -> Check {
        let Some(store) = self.store.clone() else { return Ok(()) };
        if !self.pending.is_empty() {
            let at = self.rng.usize(..self.pending.len());
            let pending = self.pending.swap_remove(at);
            self.log_step(format!("publish {:?}", pending.recs.first().map(|rec| rec.lsn)));
            self.publish(&store, pending);
        }
        Ok(())
    }

    /// Returns a record for one of the existing slots.
    fn make_rec(&mut self) -> Option<Rec> {
        let slots = self.oracle.present_slots();
        let slot = self.rng.choice(slots)?;
        let key = self.make_key();
        let lsn = self.make_lsn(slot);
        let value = (self.rng.u8(..4) > 0).then(|| self.make_value(lsn));
        let expires_at_ms = match self.rng.u8(..10) {
            0 if value.is_some() => Some(self.rng.u64(1..1_000_000)),
            1 if value.is_some() => Some(FAR_FUTURE_MS + self.rng.u64(..1_000)),
            2..5 if value.is_some() => {
                Some(self.config.clock.now_ms() + self.rng.u64(1..STEP_MS_MAX))
            }
            _ => None,
        };
        let request = (self.rng.u8(..4) == 0).then(|| Request {
            client: self.rng.u64(..),
            number: self.rng.u64(..),
            outcome: self.rng.u8(..),
        });
        Some(Rec { slot, key, lsn, value, expires_at_ms, request })
    }

    fn make_key(&mut self) -> Vec<u8> {
        let number = self.rng.u8(..8);
        match number {
            0 => vec![0],
            7 => vec![b'k'; 64],
            _ => format!("key{number}").into_bytes(),
        }
    }

    /// Returns the next lsn, or occasionally a late lsn: above the slot's tombstone floor, but
    /// below the newest lsn.
    fn make_lsn(&mut self, slot: SlotId) -> Lsn {
        self.counter += 1;
        if self.rng.u8(..10) == 0 {
            // Regular lsns are multiples of 2^20. A late lsn lies between two of them, and adding
            // the counter makes it unique.
            let late = Lsn::new(self.epoch, self.counter.saturating_sub(self.rng.u64(1..20)) << 20);
            let late = Lsn(late.0 + self.counter);
            if late > self.oracle.floor(slot) {
                return late;
            }
        }
        Lsn::new(self.epoch, self.counter << 20)
    }

    fn make_value(&mut self, lsn: Lsn) -> Vec<u8> {
        let len = match self.rng.u8(..12) {
            0 => 0,
            1 => self.rng.usize(3_000..9_000),
            2 | 3 => self.rng.usize(200..700),
            _ => self.rng.usize(12..60),
        };
        let mut value = lsn.to_string().into_bytes();
        while value.len() < len {
            value.push(self.rng.u8(..));
        }
        value.truncate(len);
        value
    }

    // Durability.

    fn sync(&mut self) -> Check {
        let Some(store) = self.store.clone() else { return Ok(()) };
        match store.sync() {
            Ok(_) => self.note_durable("sync"),
            Err(error) => self.note_sync_failed("sync", &error),
        }
    }

    fn wait_durable(&mut self) -> Check {
        let Some(store) = self.store.clone() else { return Ok(()) };
        let Some(pending) = self.pending.first() else { return self.sync() };
        let (position, last) = (pending.appended.position(), pending.recs.last().cloned());
        match store.wait_durable(position) {
            Ok(()) => {
                if store.durable() < position {
                    return Err("a wait ended before its position was durable".to_owned());
                }
                if let Some(last) = last {
                    self.log_step(format!("durable up to {}", last.lsn));
                    self.oracle.acknowledge(&last);
                }
                Ok(())
            }
            Err(error) => self.note_sync_failed("wait", &error),
        }
    }

    fn note_durable(&mut self, what: &str) -> Check {
        if self.is_sync_failed && self.oracle.last_appended().is_some() {
            return Err("a sync after a failed one said yes".to_owned());
        }
        self.log_step(what);
        self.oracle.acknowledge_all();
        Ok(())
    }

    fn note_sync_failed(&mut self, what: &str, error: &Error) -> Check {
        self.is_sync_failed = true;
        self.accept_if_injected(what, error)
    }

    // Reads.

    /// Returns all records that can be read from the store, or `None` if a read failed from an
    /// injected fault.
    fn observe(&mut self) -> Check<Option<State>> {
        let Some(store) = self.store.clone() else { return Ok(None) };
        match observe(&store, &self.oracle) {
            Ok(state) => Ok(Some(state)),
            Err(ReadFailure::Wrong(text)) => Err(text),
            Err(ReadFailure::Error(error)) => {
                self.accept_if_injected("read", &error).map(|()| None)
            }
        }
    }

    fn check_visible(&mut self) -> Check {
        match self.observe()? {
            Some(observed) => self.oracle.check_visible(&observed),
            None => Ok(()),
        }
    }

    fn get_any(&mut self) -> Check {
        let Some(store) = self.store.clone() else { return Ok(()) };
        let Some(slot) = self.rng.choice(self.oracle.present_slots()) else { return Ok(()) };
        let key = self.make_key();
        let wanted = self.oracle.visible.get(&(slot, key.clone())).cloned();
        let wanted = wanted.filter(|rec| !self.oracle.is_hidden(rec));
        match get(&store, slot, &key) {
            Ok(found) if found == wanted => Ok(()),
            Ok(found) => Err(format!("get found {found:?}, wanted {wanted:?}")),
            Err(error) => self.accept_if_injected("get", &error),
        }
    }

    // Slots, merges, copies.

    fn drop_slot(&mut self) -> Check {
        let Some(store) = self.store.clone() else { return Ok(()) };
        let Some(slot) = self.rng.choice(self.oracle.present_slots()) else { return Ok(()) };
        match store.drop_slot(slot) {
            Ok(()) => {
                self.log_step(format!("drop {slot:?}"));
                self.oracle.set_presence(slot, Presence::Absent);
                // Records of the dropped generation stay dead, even if they are published late.
                for pending in &mut self.pending {
                    pending.recs.retain(|rec| rec.slot != slot);
                }
            }
            Err(error) => {
                if !error.is_refusal() {
                    self.oracle.set_presence(slot, Presence::Unknown);
                }
                self.accept_if_injected("drop", &error)?;
            }
        }
        Ok(())
    }

    fn create_slot(&mut self) -> Check {
        let Some(store) = self.store.clone() else { return Ok(()) };
        let slots: Vec<SlotId> = SLOTS.iter().filter_map(|index| SlotId::new(*index)).collect();
        let absent =
            slots.into_iter().filter(|&slot| self.oracle.presence(slot) == Presence::Absent);
        let slots: Vec<SlotId> = absent.collect();
        if slots.is_empty() {
            return Ok(());
        }
        let result = store.create_slots(&slots);
        let presence = match &result {
            Ok(()) => Presence::Present,
            Err(error) if error.is_refusal() => Presence::Absent,
            Err(_) => Presence::Unknown,
        };
        for slot in &slots {
            self.oracle.set_presence(*slot, presence);
        }
        match result {
            Ok(()) => self.log_step(format!("create {slots:?}")),
            Err(error) => self.accept_if_injected("create", &error)?,
        }
        Ok(())
    }

    fn set_floor(&mut self) -> Check {
        let Some(slot) = self.rng.choice(self.oracle.present_slots()) else { return Ok(()) };
        let floor = self.rng.choice(self.possible_floors(slot));
        floor.map_or(Ok(()), |floor| self.raise_floor(slot, floor))
    }

    /// Returns the lsns that could become the slot's tombstone floor: those of its newest records
    /// that are below every unpublished record.
    fn possible_floors(&self, slot: SlotId) -> Vec<Lsn> {
        let unpublished = self.pending.iter().flat_map(|pending| &pending.recs);
        let ceiling = unpublished.map(|rec| rec.lsn).min().unwrap_or(Lsn(u64::MAX));
        let visible = self.oracle.visible.values().filter(|rec| rec.slot == slot);
        visible.map(|rec| rec.lsn).filter(|lsn| *lsn < ceiling).collect()
    }

    fn raise_floor(&mut self, slot: SlotId, floor: Lsn) -> Check {
        let Some(store) = self.store.clone() else { return Ok(()) };
        self.oracle.raise_floor(slot, floor);
        match store.set_tombstone_floors(&[(slot, floor)]) {
            Ok(()) => self.log_step(format!("floor {slot:?} {floor}")),
            Err(error) => self.accept_if_injected("floor", &error)?,
        }
        Ok(())
    }

    fn merge(&mut self) -> Check {
        let Some(store) = self.store.clone() else { return Ok(()) };
        if self.rng.bool() {
            return self.maintain(&store);
        }
        match store.merge() {
            Ok(report) => self.log_step(format!("merge {report:?}")),
            Err(error) => self.accept_if_injected("merge", &error)?,
        }
        self.check_visible()
    }

    /// Lets the store write its hint files, and merge until there is nothing to gain.
    fn maintain(&mut self, store: &Store) -> Check {
        let is_synced = store.durable() == store.appended();
        match store.maintain() {
            Ok(()) => self.log_step("maintain"),
            Err(error) => self.accept_if_injected("maintain", &error)?,
        }
        self.check_visible()?;
        if self.is_faulty || self.is_small {
            return Ok(());
        }
        if is_synced {
            self.lose_synced_bytes()?;
        }
        check_live_len(store)
    }

    fn backup(&mut self) -> Check {
        let Some(store) = self.store.clone() else { return Ok(()) };
        let to = PathBuf::from(format!("/copy{}", self.steps.len()));
        match store.backup(&to) {
            Ok(_) => {
                self.log_step(format!("backup {}", to.display()));
                let mut oracle = self.oracle.clone();
                oracle.acknowledge_all();
                self.copies.push((to, oracle));
            }
            Err(error) => self.accept_if_injected("backup", &error)?,
        }
        if self.rng.bool() && !self.is_faulty { self.check_copies() } else { Ok(()) }
    }

    /// Opens each backup while the store itself is open, and then discards it.
    fn check_copies(&mut self) -> Check {
        if self.is_faulty || self.is_small {
            return Ok(());
        }
        for (path, mut oracle) in std::mem::take(&mut self.copies) {
            self.log_step(format!("check {}", path.display()));
            let disk = Arc::new(self.world.folder(&path));
            let (store, _) = Store::open_on(disk, self.config.clone())
                .map_err(|error| format!("the copy {}: {error}", path.display()))?;
            if store.damage_counts().has_unnamed {
                return Err(format!("the copy {} reports damage", path.display()));
            }
            oracle.settle_slots(|slot| store.has_slot(slot))?;
            let observed = observe(&store, &oracle).map_err(ReadFailure::text)?;
            oracle.check_prefix(&observed, true)?;
            store.close().map_err(|error| format!("closing a copy: {error}"))?;
        }
        self.check_visible()
    }
}

/// Checks that the bytes that the keydir points to equal those that the files count as live.
pub(crate) fn check_live_len(store: &Store) -> Check {
    let stats = store.stats();
    let live_len = stats.disk_len - 32 * stats.file_count as u64 - stats.dead_len;
    match live_len == stats.live_len + stats.pending_len + stats.request_len {
        true => Ok(()),
        false => Err(format!("the files count {live_len} live bytes: {stats:?}")),
    }
}

pub(crate) fn is_lack_of_space(error: &Error) -> bool {
    match error {
        Error::Full { .. } => true,
        Error::Io { source, .. } => source.kind() == std::io::ErrorKind::StorageFull,
        _ => false,
    }
}
