//! Builds a restore point in several passes, each of which covers some of the slots (R136). A real
//! history would need gigabytes to get more than one pass, so this history is recorded from a model
//! of a server.

#![cfg(test)]

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use bitcask::reserved::CLEARING;
use client::Interrupt;
use cluster::history::{Page, Range, Reply, Request, RestorePoint, SlotPage, SlotPoint, SourceId};
use cluster::{Epoch, Level, Lsn, Placements, Record, ServerId, SlotId, Time};
use history::{Action, Audit, Config, Event, Plan, Recorder, Search};
use transfer::histories::disk_folder::DiskFolder;
use transfer::histories::proof;
use transfer::histories::restore_point_source::RestorePointSource;
use transfer::histories::restore_point_store::Survey;
use transfer::keys::entry::Found;
use transfer::sources::source::Source as _;

const SLOT_COUNT: u16 = 6;
const EVERY: Duration = Duration::from_secs(1);

/// A server that keeps the newest record of each name.
#[derive(Default)]
struct Model {
    table: BTreeMap<(SlotId, Vec<u8>), Record>,
    write_count: u64,
}

fn slots() -> impl Iterator<Item = SlotId> {
    SlotId::all().take(SLOT_COUNT.into())
}

impl Model {
    fn write(&mut self, slot: SlotId, key: &[u8], value: Option<&str>) {
        self.write_count += 1;
        let tombstone = Record::tombstone(Lsn::new(1, self.write_count), key.into());
        let value = value.map(|value| value.as_bytes().into());
        self.table.retain(|(other, _), _| key != CLEARING || *other != slot);
        self.table.insert((slot, key.to_vec()), Record { value, ..tombstone });
    }

    /// Writes three keys of each slot and deletes one, so that each file has a part of each pass.
    fn change(&mut self, round: u64) {
        for slot in slots() {
            let key = |number| format!("{}-{}", slot.index(), round * 2 + number).into_bytes();
            (1..4).for_each(|it| self.write(slot, &key(it), Some(&round.to_string())));
            self.write(slot, &key(0), None);
        }
        if round == 3 {
            self.write(SlotId::FIRST, CLEARING, None);
        }
    }

    fn answer(&self, request: Request, at_ms: u64) -> Reply {
        let point = |slot| SlotPoint {
            slot,
            primary: ServerId(1),
            epoch: Epoch(1),
            commit: Lsn::new(1, self.write_count),
            lost_in: Epoch(0),
            has_votes: false,
            is_exact: true,
        };
        let page = |&Range { slot, above, upto, .. }: &Range| {
            let own = self.table.iter().filter(|((other, _), _)| *other == slot);
            let wanted = own.map(|(_, it)| it).filter(|it| above < it.lsn && it.lsn <= upto);
            let mut records: Vec<Record> = wanted.cloned().collect();
            records.sort_by_key(|record| record.lsn);
            SlotPage { slot, records, upto, is_readable: true, is_exact: true }
        };
        match request {
            Request::Take(take) => Reply::RestorePoint(RestorePoint {
                id: take.id,
                source: SourceId::default(),
                level: Level::OWN,
                at_ms,
                pause_us: 0,
                placements: Placements::default(),
                slot_count: SLOT_COUNT,
                slots: slots().map(point).collect(),
                committed: Vec::new(),
                servers: vec![(ServerId(1), "a".to_owned())],
            }),
            Request::Read(read) => {
                Reply::Page(Page { slots: read.ranges.iter().map(page).collect(), rest_ms: 0 })
            }
            _ => Reply::Done,
        }
    }
}

/// Records some rounds of changes. Returns the live keys at the end, with their values.
fn record(path: &Path) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut folder = DiskFolder::lock(path).unwrap();
    let config = Config::new(vec!["a".to_owned()], EVERY, EVERY * 1_000);
    let mut recorder = Recorder::open(config, 1, &folder).unwrap();
    let mut model = Model::default();
    let mut now = Time::default();
    for round in 0..6 {
        model.change(round);
        now = now + EVERY;
        let mut actions = Vec::new();
        recorder.step(now, Event::Tick, &mut folder, &mut actions);
        while let Some(action) = actions.pop() {
            if let Action::Ask { ticket, request, .. } = action {
                let answer = Event::Answer(ticket, Ok(model.answer(request, 1_000 * (round + 1))));
                recorder.step(now, answer, &mut folder, &mut actions);
            }
        }
    }
    let live = model.table.into_iter().filter_map(|((_, key), it)| Some((key, it.value?.to_vec())));
    live.collect()
}

/// Reads a restore point. Returns the keys, each with its value and its part number.
fn restore(path: &Path, plan: &Plan, pass_len: u64) -> Vec<(Vec<u8>, Vec<u8>, u64)> {
    let folder = DiskFolder::at(path);
    let survey = Survey::with_pass_len(&folder, plan, pass_len).unwrap();
    let mut source = RestorePointSource::new(
        std::sync::Arc::new(folder),
        plan.clone(),
        survey,
        Interrupt::default(),
    );
    let mut found = Vec::new();
    loop {
        match source.next().unwrap() {
            Found::Entry(it) => found.push((it.key, it.value, source.place().number().unwrap().0)),
            Found::End => break,
            other => panic!("{other:?}"),
        }
    }
    assert!(found.is_sorted_by_key(|(.., part)| *part));
    assert_eq!(usize::try_from(source.position()), Ok(found.len()));
    found.sort();
    found
}

#[test]
fn passes_of_any_size_yield_each_key_once_with_the_same_part_number_r136() {
    let home = tempfile::tempdir().unwrap();
    let path = home.path();
    let live = record(path);
    let folder = DiskFolder::at(path);
    let Search::Found(plan) = Audit::begin(&folder).unwrap().search(None) else { panic!() };
    let whole = restore(path, &plan, u64::MAX);
    assert!(whole.iter().map(|(key, value, _)| (key.clone(), value.clone())).eq(live.clone()));
    let mut parts: Vec<u64> = whole.iter().map(|(.., part)| *part).collect();
    parts.dedup();
    assert_eq!(parts.len(), usize::from(SLOT_COUNT));

    // With these sizes, a pass has one slot, or a few.
    for pass_len in [1, plan.len / 4] {
        assert_eq!(restore(path, &plan, pass_len), whole, "{pass_len}");
        let survey = Survey::with_pass_len(&folder, &plan, pass_len).unwrap();
        let examined = proof::examine(&folder, &plan, &survey, &Interrupt::default()).unwrap();
        assert_eq!(usize::try_from(examined.key_counts[0]), Ok(live.len()));
    }
}
