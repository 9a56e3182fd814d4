//! Runs a recorder against a model of one server with two slots.

#![cfg(test)]

mod follower;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bitcask::reserved::CLEARING;
use cluster::history::{
    ChainEnd, Edit, Name, Page, Read, Refusal, Reply, Request, RestorePoint, RestorePointId,
    SlotPage, SlotPoint, SourceId, is_recorded,
};
use cluster::{Bytes, Epoch, Level, Lsn, Placements, Record, ServerId, SlotId, Time};
use history::{
    Action, Audit, Config, Draft, Event, FileName, Folder as _, MemoryFolder, Notice, Recorder,
    Search, Ticket, Trouble, live_records,
};

const SECOND: Duration = Duration::from_secs(1);

/// The wall clock's time at the start.
const START_MS: u64 = 1_000_000_000;

const DAY_MS: i64 = 86_400_000;

type Table = BTreeMap<(SlotId, Bytes), Record>;

/// A server, a recorder and its folder.
struct World {
    now: Time,
    table: Table,
    lsn: Lsn,
    store: u128,
    life: u64,
    /// How far the server's clock is ahead. `round_trip_ms` is the round-trip time between servers.
    clock_ahead_ms: i64,
    round_trip_ms: u64,
    has_other_recorder: bool,
    /// The pause limit of the last request. `reported_ms` is the restorable time that the recorder
    /// has reported.
    pause_max_ms: u64,
    reported_ms: Option<u64>,
    config: Config,
    /// Whether restore points are complete. `is_up` says whether the server answers at all.
    is_exact: bool,
    is_up: bool,
    /// The change of an open vote that is committed.
    vote: Option<Edit>,
    /// The table as of the newest restore point.
    kept: Table,
    /// The vote as of the newest restore point. `truth` holds the live records at each restore
    /// point.
    kept_vote: Option<Edit>,
    truth: BTreeMap<u64, BTreeMap<Bytes, Bytes>>,
    recorder: Recorder,
    folder: MemoryFolder,
    asked: VecDeque<(Ticket, Request)>,
    notices: Vec<Notice>,
}

fn config() -> Config {
    Config { idle_every: 5 * SECOND, ..Config::new(vec!["a".to_owned()], SECOND, 20 * SECOND) }
}

fn slots() -> impl Iterator<Item = SlotId> {
    SlotId::all().take(2)
}

impl World {
    fn new() -> Self {
        let folder = MemoryFolder::default();
        Self {
            now: Time::default(),
            table: Table::new(),
            lsn: Lsn::new(1, 0),
            store: 7,
            life: 1,
            clock_ahead_ms: 0,
            round_trip_ms: 0,
            has_other_recorder: false,
            pause_max_ms: 0,
            reported_ms: None,
            config: config(),
            is_exact: true,
            is_up: true,
            vote: None,
            kept: Table::new(),
            kept_vote: None,
            truth: BTreeMap::new(),
            recorder: Recorder::open(config(), 1, &folder).unwrap(),
            folder,
            asked: VecDeque::new(),
            notices: Vec::new(),
        }
    }

    fn write(&mut self, key: &[u8], value: Option<&str>) {
        self.lsn.0 += 1;
        let slot = slots().nth(usize::from(key[key.len() - 1] % 2)).unwrap();
        let value = value.map(|value| value.as_bytes().into());
        let record = Record { value, ..Record::tombstone(self.lsn, key.into()) };
        self.table.retain(|(other, _), _| key != CLEARING || *other != slot);
        self.table.insert((slot, key.into()), record);
    }

    fn restart(&mut self) {
        self.asked.clear();
        self.recorder = Recorder::open(self.config.clone(), self.now.0, &self.folder).unwrap();
    }

    fn step(&mut self, event: Event) {
        let mut actions = Vec::new();
        self.recorder.step(self.now, event, &mut self.folder, &mut actions);
        for action in actions {
            match action {
                Action::Ask { ticket, request, .. } => self.asked.push_back((ticket, request)),
                Action::Tell(notice) => self.notices.push(notice),
            }
        }
    }

    /// Lets time pass. Every 50 ms the workload runs, and one request is answered.
    fn run(&mut self, seconds: u64, mut workload: impl FnMut(&mut Self)) {
        (0..seconds * 20).for_each(|_| self.run_tick(&mut workload));
    }

    fn run_tick(&mut self, workload: impl FnOnce(&mut Self)) {
        self.now = self.now + SECOND / 20;
        let answer = self.asked.pop_front().filter(|_| self.is_up);
        let answer = answer.map(|(ticket, request)| (ticket, self.answer(request)));
        workload(self);
        if let Some((ticket, reply)) = answer {
            self.step(Event::Answer(ticket, Ok(reply)));
        }
        if self.now >= self.recorder.deadline() {
            self.step(Event::Tick);
        }
    }

    fn time_ms(&self) -> u64 {
        (START_MS + self.now.0 / 1_000_000).strict_add_signed(self.clock_ahead_ms)
    }

    fn answer(&mut self, request: Request) -> Reply {
        match request {
            Request::Take(_) if self.has_other_recorder => Reply::Refused(Refusal::OtherRecorder),
            Request::Take(take) => {
                self.pause_max_ms = take.pause_max_ms;
                Reply::RestorePoint(self.take(take.id))
            }
            Request::Stored(store, stored) => {
                assert_eq!(store, self.store);
                self.reported_ms = stored.restorable_at_ms.or(self.reported_ms);
                Reply::Done
            }
            Request::Read(read) if read.source.life != self.life => {
                Reply::Refused(Refusal::ChainEnded(ChainEnd::OtherSource))
            }
            Request::Read(read) => Reply::Page(self.page(&read)),
            Request::Settle(_) => {
                let edits = self.kept_vote.iter().map(|it| (SlotId::FIRST, it.clone()));
                Reply::Settled(edits.collect())
            }
            _ => Reply::Done,
        }
    }

    fn take(&mut self, id: RestorePointId) -> RestorePoint {
        self.kept = self.table.clone();
        self.kept_vote = self.vote.clone();
        let votes = self.vote.iter().filter_map(|it| Some((it.key.clone(), it.value.clone()?)));
        let live = self.table.values().filter_map(|it| Some((it.key.clone(), it.value.clone()?)));
        self.truth.insert(self.time_ms(), live.chain(votes).collect());
        let point = |slot| SlotPoint {
            slot,
            primary: ServerId(1),
            epoch: Epoch(1),
            commit: self.lsn,
            lost_in: Epoch(0),
            has_votes: self.vote.is_some(),
            is_exact: self.is_exact && self.round_trip_ms < self.pause_max_ms,
        };
        RestorePoint {
            id,
            source: SourceId { store: self.store, life: self.life },
            level: Level::OWN,
            at_ms: self.time_ms(),
            pause_us: (self.round_trip_ms.min(self.pause_max_ms) + self.round_trip_ms) * 1000,
            placements: Placements::default(),
            slot_count: 2,
            slots: slots().map(point).collect(),
            committed: vec![Name { number: 1, run: 1 }],
            servers: vec![(ServerId(1), "a".to_owned())],
        }
    }

    /// Returns the first range's records: three for a base, and all for an increment.
    fn page(&self, read: &Read) -> Page {
        let range = read.ranges[0];
        let is_kept = read.restore_point.is_some() && self.is_exact;
        let table = if is_kept { &self.kept } else { &self.table };
        let of_slot = table.iter().filter(|((slot, _), _)| *slot == range.slot).map(|(_, it)| it);
        let mut records: Vec<Record> =
            of_slot.filter(|it| range.above < it.lsn && it.lsn <= range.upto).cloned().collect();
        records.sort_by_key(|record| record.lsn);
        let mut upto = range.upto;
        if read.restore_point.is_none() && records.len() > 3 {
            records.truncate(3);
            upto = records[2].lsn;
        }
        records.retain(|record| is_recorded(&record.key, read.left_out));
        let part =
            SlotPage { slot: range.slot, records, upto, is_readable: true, is_exact: is_kept };
        Page { slots: vec![part], rest_ms: 100 }
    }

    /// Checks each restore point from each of its bases, and returns the restore points' times.
    fn check(&self) -> Vec<u64> {
        let mut audit = Audit::begin(&self.folder).unwrap();
        for restore_point in audit.catalog.restore_points() {
            let records = live_records(&self.folder, &audit.plan(restore_point).unwrap()).unwrap();
            let live: BTreeMap<_, _> =
                records.into_values().map(|it| (it.key, it.value.unwrap())).collect();
            assert_eq!(self.truth[&restore_point.time_ms()], live, "{restore_point:?}");
        }
        assert_eq!(audit.faults(), []);
        audit
            .catalog
            .newest_restore_points()
            .iter()
            .map(|restore_point| restore_point.time_ms())
            .collect()
    }

    /// Checks all restore points, and that the newest is recent.
    fn check_recent(&self) {
        assert!(self.check().last().unwrap() + 2_000 >= self.time_ms(), "{:?}", self.notices);
    }

    fn names(&self) -> Vec<FileName> {
        self.folder.files.keys().filter_map(|name| FileName::parse(name)).collect()
    }

    fn base_count(&self) -> usize {
        self.notices
            .iter()
            .filter(|it| matches!(it, Notice::Written(name, _) if name.is_base()))
            .count()
    }

    fn chain_count(&self) -> usize {
        self.names().chunk_by(|one, next| one.chain == next.chain).count()
    }
}

/// Overwrites, deletes and clears 40 keys in a scattered order.
fn busy(world: &mut World) {
    let turn = world.lsn.counter();
    let key = format!("key {}", turn * turn / 3 % 40);
    match turn % 211 {
        210 => world.write(CLEARING, None),
        rest => world.write(key.as_bytes(), (rest % 7 > 0).then(|| turn.to_string()).as_deref()),
    }
}

fn idle(_: &mut World) {}

#[test]
fn each_restore_point_is_correct_from_each_base_and_obsolete_files_are_deleted_r134() {
    let mut world = World::new();
    (0..100).for_each(|_| busy(&mut world));
    for _ in 0..15 {
        world.run(7, busy);
        world.check_recent();
    }
    assert!(world.base_count() >= 4 && world.names()[0].is_base());
    let age_ms = world.time_ms() - world.check()[0];
    assert!((20_000..45_000).contains(&age_ms), "{age_ms}");
}

#[test]
fn a_key_overwritten_before_the_base_reads_it_is_in_each_restore_point_r134() {
    let mut world = World::new();
    for _ in 0..12 {
        world.run(15, |world| {
            let turn = world.lsn.counter();
            let key = format!("key {}", turn.pow(3) % 9_973 % 100);
            world.write(key.as_bytes(), Some(&turn.to_string()));
        });
        world.check_recent();
    }
    assert!(world.base_count() >= 6);
}

#[test]
fn a_recorder_that_crashes_at_any_step_continues_its_chain_r135() {
    let mut world = World::new();
    world.run(1, busy);
    for period in (3..120).step_by(7) {
        let mut turn = 0;
        world.run(6, |world| {
            busy(world);
            turn += 1;
            if turn % period == 0 {
                world.restart();
            }
        });
        world.check();
    }
    world.run(5, busy);
    world.check_recent();
    assert_eq!(world.chain_count(), 1);
}

#[test]
fn incomplete_rounds_and_a_silent_server_keep_the_chain_and_its_restore_points_r134() {
    let mut world = World::new();
    world.run(5, busy);
    world.is_exact = false;
    world.run(1, busy);
    let before = world.check();
    world.run(60, busy);
    world.is_up = false;
    world.run(30, busy);
    assert_eq!(world.check(), before);
    (world.is_exact, world.is_up) = (true, true);
    world.run(15, busy);
    world.check_recent();
    assert_eq!(world.chain_count(), 1);
}

#[test]
fn an_idle_source_gets_few_files_and_its_restore_points_are_still_reported_r135() {
    let mut world = World::new();
    world.write(b"k", Some("v"));
    world.run(18, idle);
    assert_eq!(world.check().len(), 4);
    assert!(world.reported_ms.unwrap() + 1_200 > world.time_ms());
    let times_ms: Vec<u64> = world.names().into_iter().map(FileName::time_ms).collect();
    let has_no_file = |it: &Notice| matches!(it, Notice::Restorable(ms) if !times_ms.contains(ms));
    assert!(!world.notices.iter().any(has_no_file));
    assert!(world.notices.contains(&Notice::Restorable(*times_ms.last().unwrap())));
}

#[test]
fn a_restore_point_includes_the_changes_of_a_committed_vote_r129() {
    let mut world = World::new();
    world.write(b"0", Some("old"));
    let value = Some(b"new"[..].into());
    world.vote = Some(Edit { key: b"0"[..].into(), value, expires_at_ms: None });
    world.run(4, idle);
    world.vote = None;
    world.write(b"0", Some("newer"));
    world.run(2, idle);
    assert!(world.check().len() >= 3);
}

#[test]
fn a_full_disk_loses_no_restore_point_and_the_chain_continues_afterwards_r134() {
    for free_len in [0, 150, 400, 3_000] {
        let mut world = World::new();
        world.run(5, busy);
        let before = world.check();
        world.folder.len_max = Some(world.folder.used_len() + free_len);
        world.run(60, busy);
        assert!(world.check().starts_with(&before));
        assert!(world.notices.iter().any(|it| matches!(it, Notice::Trouble(Trouble::Disk(_)))));
        world.folder.len_max = None;
        world.run(3, busy);
        world.check_recent();
        assert_eq!(world.chain_count(), 1);
    }
}

#[test]
fn a_restarted_source_ends_the_chain_and_the_time_between_the_chains_is_a_gap_r133() {
    let mut world = World::new();
    world.run(5, busy);
    let last_ms = *world.check().last().unwrap();
    world.life = 2;
    world.table.clear();
    world.run(5, busy);
    world.check_recent();
    let mut audit = Audit::begin(&world.folder).unwrap();
    let [old, new] = audit.catalog.spans()[..] else { panic!() };
    assert!(old.last_ms >= last_ms);
    for (time_ms, found_ms) in [
        (old.first_ms - 1, None),
        (old.first_ms + 1, Some(old.first_ms)),
        (old.last_ms, Some(old.last_ms)),
        (old.last_ms + 1, None),
        (new.last_ms + 90_000, Some(new.last_ms)),
        (new.last_ms + 90_001, None),
    ] {
        match audit.search(Some(time_ms)) {
            Search::Found(plan) => assert_eq!(Some(plan.restore_point.time_ms()), found_ms),
            other => assert!(matches!(other, Search::Outside) && found_ms.is_none(), "{other:?}"),
        }
    }
}

#[test]
fn a_bad_file_is_reported_with_the_last_restore_point_before_it_r135() {
    let mut world = World::new();
    world.run(10, busy);
    let names = world.names();
    let base = *names.iter().find(|name| name.is_base()).unwrap();
    let [.., before, middle, _, _] = names[..] else { panic!() };
    for (bad, last) in [(middle, Some(before.time_ms())), (base, None)] {
        let whole = world.folder.files[&bad.to_string()].clone();
        let other = world.folder.files[&before.to_string()].clone();
        for bytes in [None, Some(whole[..whole.len() - 1].to_vec()), Some(other)] {
            let mut folder = world.folder.clone();
            folder.files.remove(&bad.to_string());
            folder.files.extend(bytes.map(|bytes| (bad.to_string(), bytes)));
            for time_ms in [None, Some(middle.time_ms())] {
                let found = Audit::begin(&folder).unwrap().search(time_ms);
                let Search::Lost { faults, last_ms } = found else { panic!("{found:?}") };
                assert_eq!((faults[0].file, faults.len(), last_ms), (bad, 1, last));
            }
            let earlier = Audit::begin(&folder).unwrap().search(Some(before.time_ms()));
            assert_eq!(matches!(earlier, Search::Found(_)), bad != base);
        }
    }
}

#[test]
fn an_older_base_is_used_if_the_newest_is_damaged_r135() {
    let mut world = World::new();
    world.run(30, busy);
    let newest = world.names().into_iter().rfind(|name| name.is_base()).unwrap();
    world.folder.files.get_mut(&newest.to_string()).unwrap().pop();
    let mut audit = Audit::begin(&world.folder).unwrap();
    assert!(matches!(audit.search(None), Search::Found(plan) if plan.restore_point.base < newest));
    assert_eq!(audit.faults()[0].file, newest);
}

#[test]
fn a_lost_file_leads_to_a_new_base_and_a_damaged_last_one_to_a_new_chain_r135() {
    let mut world = World::new();
    world.run(6, busy);
    let [.., lost, _, _] = world.names()[..] else { panic!() };
    world.folder.delete(lost).unwrap();
    world.run(10, busy);
    let found = Audit::begin(&world.folder).unwrap().search(None);
    assert!(matches!(found, Search::Found(plan) if plan.restore_point.base > lost));
    assert_eq!(world.chain_count(), 1);

    world.folder.files.last_entry().unwrap().get_mut().pop();
    world.restart();
    world.run(5, busy);
    assert!(matches!(Audit::begin(&world.folder).unwrap().search(None), Search::Found(_)));
    assert_eq!(world.chain_count(), 2);
}

#[test]
fn restore_points_are_incomplete_until_a_base_has_the_keys_of_a_former_cache_r131() {
    // With some of these key counts, the base ends while an increment is being read.
    for (key_count, restarts) in (0..60).flat_map(|count| [(count, false), (count, true)]) {
        let mut world = World::new();
        (0..key_count).for_each(|number| world.write(format!("old{number}").as_bytes(), Some("v")));
        world.step(Event::LeaveOut(0b110));
        world.run(6, busy);
        if restarts {
            world.restart();
        }
        let changed_at_ms = world.time_ms();
        world.step(Event::LeaveOut(0b100));
        world.run(10, busy);
        let mut audit = Audit::begin(&world.folder).unwrap();
        let mut restore_points = audit.catalog.newest_restore_points();
        restore_points.retain(|it| it.time_ms() > changed_at_ms);
        let mut masks: Vec<u64> =
            restore_points.iter().map(|it| audit.plan(*it).unwrap().left_out).collect();
        masks.dedup();
        assert_eq!(masks, [0b100], "{key_count} keys");
        assert!(world.notices.contains(&Notice::Trouble(Trouble::FormerCache)));
    }
}

#[test]
fn the_pause_limit_adapts_to_the_round_trip_but_not_to_incomplete_rounds_r128() {
    let mut world = World::new();
    for (round_trip_ms, pause_max_ms) in [(60, 120), (400, 800), (1, 50)] {
        world.round_trip_ms = round_trip_ms;
        world.run(8, busy);
        world.check_recent();
        assert_eq!(world.pause_max_ms, pause_max_ms);
    }
    world.is_exact = false;
    world.run(8, busy);
    assert_eq!(world.pause_max_ms, 50);
}

#[test]
fn another_store_is_recorded_only_if_it_is_named_even_after_a_restart_r133() {
    let mut world = World::new();
    world.run(5, busy);
    world.restart();
    (world.store, world.life) = (8, 2);
    let files = world.folder.files.clone();
    for named in [None, Some(7), Some(9)] {
        world.run(40, busy);
        assert!(world.folder.files == files);
        world.config.store = named;
        world.restart();
    }
    let other = Trouble::OtherStore { server: "a".to_owned(), store: 8 };
    assert!(world.notices.contains(&Notice::Trouble(other)));
    for named in [Some(8), None] {
        world.config.store = named;
        world.restart();
        world.run(5, busy);
        world.check_recent();
    }
    let stores = Audit::begin(&world.folder).unwrap().stores();
    assert_eq!(stores.iter().map(|store| store.id).collect::<Vec<_>>(), [7, 8]);
}

#[test]
fn a_refused_recorder_changes_nothing_and_later_resumes_from_the_newest_file_r132() {
    let mut world = World::new();
    world.run(5, busy);
    let waiting = Recorder::open(config(), 2, &world.folder).unwrap();
    world.run(3, busy);
    world.folder.append(Draft::Base, b"the other recorder's").unwrap();
    let len = world.folder.used_len();
    world.asked.clear();
    (world.recorder, world.has_other_recorder) = (waiting, true);
    world.run(5, busy);
    assert_eq!(world.folder.used_len(), len);
    world.has_other_recorder = false;
    world.run(3, busy);
    world.check_recent();
    assert_eq!(world.chain_count(), 1);
}

#[test]
fn a_clock_jump_neither_deletes_nor_hides_a_restore_point_r134() {
    for ahead_ms in [8 * DAY_MS, -8 * DAY_MS, -5_025] {
        let mut world = World::new();
        world.run(35, busy);
        let recent = world.check().split_off(22);
        world.clock_ahead_ms = ahead_ms;
        world.run(2, busy);
        world.clock_ahead_ms = 0;
        world.run(3, busy);
        let times_ms = world.check();
        assert!(world.base_count() == 2 && recent.iter().all(|it| times_ms.contains(it)));
        let mut audit = Audit::begin(&world.folder).unwrap();
        let newest_ms = *times_ms.last().unwrap();
        let queries = times_ms.iter().map(|it| (*it, *it)).chain([(newest_ms + 1, newest_ms)]);
        for (requested_ms, time_ms) in queries {
            match audit.search(Some(requested_ms)) {
                Search::Found(plan) => assert_eq!(plan.restore_point.time_ms(), time_ms),
                Search::Doubtful(times_ms) if ahead_ms == -5_025 && requested_ms != time_ms => {
                    assert!(times_ms.contains(&time_ms));
                }
                other => panic!("{ahead_ms}, {requested_ms}: {other:?}"),
            }
        }
    }
}

#[test]
fn chains_that_keep_ending_get_four_bases_and_then_one_every_15_minutes_r134() {
    let mut world = World::new();
    world.config = Config::new(vec!["a".to_owned()], SECOND, 100_000 * SECOND);
    world.restart();
    for _ in 0..50 {
        world.life += 1;
        world.run(20, idle);
    }
    assert_eq!(world.base_count(), 5);
    assert!(world.notices.contains(&Notice::Trouble(Trouble::BaseDelayed)));
}

#[test]
fn a_database_that_stops_being_a_cache_gets_a_base_at_once_r134() {
    let mut world = World::new();
    world.config = Config::new(vec!["a".to_owned()], SECOND, 100_000 * SECOND);
    world.restart();
    for _ in 0..8 {
        for left_out in [1 << 9, 0] {
            world.step(Event::LeaveOut(left_out));
            world.run(20, idle);
        }
    }
    assert_eq!(world.base_count(), 9);
}

#[test]
fn a_clock_that_is_briefly_a_minute_behind_deletes_no_file_r134() {
    let mut world = World::new();
    world.config.keep = 55 * SECOND;
    world.restart();
    world.run(35, busy);
    let before = world.names();
    assert!(world.base_count() > 1);
    for ahead_ms in [-60_000, 0] {
        world.clock_ahead_ms = ahead_ms;
        world.run(3, busy);
    }
    assert!(world.names().starts_with(&before));
}

#[test]
fn with_a_remote_a_restore_point_is_reported_only_after_it_is_uploaded_r167() {
    let mut world = World::new();
    world.config.has_remote = true;
    world.restart();
    world.run(6, busy);
    assert_eq!(world.reported_ms, None);
    let shipped = *world.names().last().unwrap();
    world.step(Event::Shipped(shipped));
    world.run(3, busy);
    assert_eq!(world.reported_ms, Some(shipped.time_ms()));

    // The last file also covers the later restore points of an idle source.
    world.run(2, idle);
    let last = *world.names().last().unwrap();
    world.step(Event::Shipped(last));
    world.run(2, idle);
    assert!(world.reported_ms > Some(last.time_ms()));
}

#[test]
fn a_later_chain_at_the_remote_makes_the_recorder_begin_an_even_later_chain_r167() {
    let mut world = World::new();
    world.run(5, busy);
    let later = world.names().last().unwrap().chain + 1_000_000_000;
    for _ in 0..2 {
        world.step(Event::RemoteChain(later));
        world.run(6, busy);
        world.check_recent();
        assert_eq!((world.chain_count(), world.names().last().unwrap().chain), (2, later + 1));
    }
}

#[test]
fn a_history_without_a_store_id_records_a_store_only_if_it_is_named_r133() {
    let mut world = World::new();
    world.store = 0;
    world.run(5, busy);
    (world.store, world.life) = (8, 2);
    world.restart();
    let files = world.folder.files.clone();
    world.run(40, busy);
    assert!(world.folder.files == files);
    world.config.store = Some(8);
    world.restart();
    world.run(5, busy);
    assert_eq!(Audit::begin(&world.folder).unwrap().stores().len(), 2);
}

#[test]
fn each_planted_defect_fails_one_of_these_tests() {
    let tests: [fn(); 4] = [
        a_clock_jump_neither_deletes_nor_hides_a_restore_point_r134,
        a_key_overwritten_before_the_base_reads_it_is_in_each_restore_point_r134,
        incomplete_rounds_and_a_silent_server_keep_the_chain_and_its_restore_points_r134,
        a_bad_file_is_reported_with_the_last_restore_point_before_it_r135,
    ];
    let is_of_recorder = |(_, rule): &&(&str, &str)| ["R134", "R135"].contains(rule);
    for &(name, _) in cluster::HISTORY_MUTANTS.iter().filter(is_of_recorder) {
        let _planted = mutant::Planted::new(name, [name]);
        assert!(tests.iter().any(|test| std::panic::catch_unwind(test).is_err()), "{name}");
    }
}
