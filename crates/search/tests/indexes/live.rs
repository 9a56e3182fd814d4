//! Tests that an index which follows changing records gives the same answers as the model.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;

use fastrand::Rng;
use search::{
    Body, Content, Counts, Document, Error, Overlay, Part, Place, Progress, Request, Schema, Scope,
    Search, Source, View,
};

use crate::model::{self, Item, Question, Row, words_of};
use crate::records::{Records, SLOT_COUNT, place_of, slices};

/// Records, and what the model knows of them: each document with its expiry.
struct World {
    records: Records,
    items: BTreeMap<String, (Item, Option<u64>)>,
    is_json: bool,
    key_count: usize,
    rng: Rng,
}

fn rows_of(part: &Part) -> Vec<Row> {
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    let number = |content: &Content| Some(text(content.first()?.1.as_ref()?).parse().unwrap());
    part.hits.iter().map(|hit| (text(&hit.key), hit.score, number(&hit.content))).collect()
}

impl World {
    fn new(seed: u64) -> Self {
        let is_json = seed.is_multiple_of(2);
        // Posting lists become bitmaps only with many documents.
        let key_count = if seed.is_multiple_of(7) { 400 } else { 40 };
        let records = Records::new(&model::schema(is_json));
        let rng = Rng::with_seed(seed);
        let mut world = Self { records, items: BTreeMap::new(), is_json, key_count, rng };
        (0..key_count).for_each(|_| world.write());
        world
    }

    fn key(&mut self) -> String {
        let prefix = if self.rng.u8(..10) == 0 { "other" } else { "doc" };
        format!("{prefix}:{}", self.rng.usize(..self.key_count))
    }

    fn body_of(&self, item: &Item) -> Body {
        if self.is_json { Body::Json(item.to_json()) } else { Body::Hash(item.to_hash()) }
    }

    fn write(&mut self) {
        let key = self.key();
        let item = Item::random(&mut self.rng);
        let expiry = (self.rng.u8(..4) == 0).then(|| self.records.now_ms + self.rng.u64(1..40));
        self.records.put(&key, self.body_of(&item), expiry);
        self.items.insert(key, (item, expiry));
    }

    fn change(&mut self) {
        match self.rng.u8(..100) {
            0..55 => self.write(),
            55..65 => {
                let key = self.key();
                self.records.delete(&key);
                self.items.remove(&key);
            }
            65..75 => self.records.now_ms += 1,
            75 => {
                let slot = self.rng.u16(..SLOT_COUNT);
                self.records.documents.borrow_mut().retain(|place, _| place.slot != slot);
                self.items.retain(|key, _| place_of(key).slot != slot);
                self.records.index.note_slot(slot);
            }
            76 => self.records.index.note_slot(self.rng.u16(..SLOT_COUNT)),
            77 => self.records.index = search::LiveIndex::new(&self.records.schema, 0, SLOT_COUNT),
            _ => _ = self.records.index.step(&self.records),
        }
    }

    /// Returns the documents that an index of all slots has.
    fn seen(&self) -> BTreeMap<String, Item> {
        let is_live = |expiry: &Option<u64>| expiry.is_none_or(|at_ms| at_ms > self.records.now_ms);
        let seen = self.items.iter().filter(|(key, it)| key.starts_with("doc:") && is_live(&it.1));
        seen.map(|(key, (item, _))| (key.clone(), item.clone())).collect()
    }

    /// Searches three servers and an overlay. The servers' answers pass through the wire format.
    fn search_in_parts(&self, search: Search<'_>, overlay: &Overlay) -> Part {
        let parts_with = |counts: Option<&Counts>| {
            let search = Search { scope: Scope::Partial(counts), ..search };
            let of_server = |server| {
                let view = View { has_slot: &|slot| slot % 3 == server, ..search.view };
                let mut bytes = Vec::new();
                self.records.search(&Search { view, ..search }).unwrap().put(&mut bytes);
                Part::take(&mut &*bytes).unwrap()
            };
            let own = overlay.search(&Search { view: self.records.view(), ..search }).unwrap();
            vec![of_server(0), of_server(1), of_server(2), own]
        };
        let mut counts = Counts::default();
        parts_with(None).iter().for_each(|part| counts.add(&part.counts));
        Part::merge(parts_with(Some(&counts)), search.request)
    }

    fn check(&mut self) {
        let question = Question::random(&mut self.rng);
        let request = self.records.request(&question.args()).unwrap();
        let mut search = self.records.whole(&request);
        let mut seen = self.seen();
        let mut overlay = Overlay::new(&self.records.schema);
        let whole = self.records.search(&search).unwrap();
        question.check(&seen, whole.total, &rows_of(&whole));
        assert_eq!(self.search_in_parts(search, &overlay), whole);

        // A user may not read some keys, and a transaction has replaced one of them.
        search.view.has_key = Some(&|key| !key.ends_with(b"1"));
        seen.retain(|key, _| !key.ends_with('1'));
        let item = Item::random(&mut self.rng);
        let body = self.body_of(&item);
        let own = search::Document { version: 0, expires_at_ms: None, changes_at_ms: None, body };
        overlay.add(b"doc:1", own);
        seen.insert("doc:1".into(), item);
        let merged = self.search_in_parts(search, &overlay);
        question.check(&seen, merged.total, &rows_of(&merged));
    }
}

#[test]
fn random_writes_and_queries_give_the_answers_of_the_model_however_the_slots_are_divided_r176() {
    for seed in 0..28 {
        let mut world = World::new(seed);
        for _ in 0..if world.key_count > 100 { 12 } else { 60 } {
            (0..world.rng.u8(..30)).for_each(|_| world.change());
            world.check();
        }
        let summary = world.records.index.summary(&world.records.view());
        let failure_count = world.seen().values().filter(|item| item.is_misfit).count() as u64;
        assert_eq!(summary.failure_count, failure_count);
        assert_eq!(summary.document_count + failure_count, world.seen().len() as u64);
    }
}

fn numbered(number: u32) -> Body {
    Body::Hash(vec![(b"n".to_vec(), number.to_string().into_bytes())])
}

/// Returns records `doc:0` to `doc:9` with these numbers, and a search for the three lowest.
fn ten_numbers() -> (Records, Request) {
    let records = Records::new(&words_of("PREFIX 1 doc: SCHEMA n NUMERIC"));
    (0..10).for_each(|number| records.put(&format!("doc:{number}"), numbered(number), None));
    let request = records.request(&words_of("@n<8 SORTBY n LIMIT 0 3")).unwrap();
    records.catch_up(&records.view()).unwrap();
    (records, request)
}

fn keys_of(part: &Part) -> Vec<String> {
    rows_of(part).into_iter().map(|row| row.0).collect()
}

#[test]
fn a_hit_that_has_changed_is_matched_again_and_the_page_is_filled_up() {
    let (records, request) = ten_numbers();
    records.put("doc:0", numbered(100), None);
    records.delete("doc:2");
    let part = records.index.search(&records.whole(&request), &records).unwrap();
    assert_eq!(
        (part.total, keys_of(&part)),
        (6, ["doc:1", "doc:3", "doc:4"].map(String::from).into())
    );
}

#[test]
fn a_hit_that_is_written_all_the_time_is_read_twice() {
    let (mut records, request) = ten_numbers();
    records.hot = Some(place_of("doc:1"));
    records.read_count.set(0);
    let part = records.index.search(&records.whole(&request), &records).unwrap();
    assert_eq!((part.hits.len(), records.read_count.get()), (3, 2));
}

#[test]
fn a_search_fails_while_a_document_of_its_slots_cannot_be_read() {
    let (records, request) = ten_numbers();
    records.put("doc:9", numbered(0), None);
    records.damaged.borrow_mut().insert(place_of("doc:9"));
    while records.index.step(&records) == Progress::Unfinished {}
    let search = records.whole(&request);
    assert_eq!(records.search(&search), Err(Error::Unreadable("doc:9: damaged".into())));
    let others = View { has_slot: &|slot| slot != place_of("doc:9").slot, ..search.view };
    assert!(records.search(&Search { view: others, ..search }).is_ok());

    records.damaged.borrow_mut().clear();
    assert_eq!(keys_of(&records.search(&search).unwrap()), ["doc:0", "doc:9", "doc:1"]);
}

#[test]
fn a_hash_that_changes_too_fast_keeps_its_entry_and_fails_later_searches_until_it_is_read() {
    let (mut records, request) = ten_numbers();
    records.put("doc:7", numbered(100), None);
    records.busy = Some(place_of("doc:7"));
    while records.index.step(&records) == Progress::Unfinished {}
    assert_eq!(records.index.search(&records.whole(&request), &records).unwrap().total, 8);
    assert_eq!(records.search(&records.whole(&request)), Err(Error::Busy));
    records.busy = None;
    assert_eq!(records.search(&records.whole(&request)).unwrap().total, 7);
}

#[test]
fn a_change_whose_note_does_not_fit_is_found_by_a_listing() {
    let (records, request) = ten_numbers();
    let long_name = [&b"doc:"[..], &[b'x'; 1 << 20]].concat();
    (0..20).for_each(|_| records.index.note(0, &long_name));
    assert!(records.index.memory_len() < 33 << 20);
    let long_key = format!("doc:{}", "\0".repeat(1 << 20));
    records.put(&long_key, numbered(1), None);
    records.delete("doc:7");
    records.put("doc:9", numbered(1), None);
    assert_eq!(records.search(&records.whole(&request)).unwrap().total, 9);
}

#[test]
fn a_search_is_stopped_by_its_time_limit_and_its_memory_limit() {
    let (records, request) = ten_numbers();
    let search = records.whole(&request);
    assert_eq!(records.search(&Search { is_late: &|| true, ..search }), Err(Error::TimedOut));
    assert_eq!(records.search(&Search { len_max: 100, ..search }), Err(Error::TooLarge));
    records.index.note_slot(1);
    assert_eq!(records.index.catch_up(&search.view, &records, &|| true), Ok(Progress::Unfinished));
}

#[test]
fn rewriting_and_expiry_leave_no_memory_behind() {
    let mut records = Records::new(&words_of("SCHEMA t TEXT SORTABLE t AS g TAG"));
    let mut lens = Vec::new();
    for round in 0..20 {
        for number in 0..100 {
            let text = format!("shared {round:02}x{number:03}ings and-some-longer-word-{round:02}");
            let body = Body::Hash(vec![(b"t".to_vec(), text.into_bytes())]);
            records.put(&format!("{round:02}:{number:03}"), body, Some(records.now_ms + 1));
        }
        while records.index.step(&records) == Progress::Unfinished {}
        records.now_ms += 10;
        while records.index.step(&records) == Progress::Unfinished {}
        lens.push(records.index.memory_len());
    }
    assert!(lens[19] <= lens[2] + lens[2] / 10, "{lens:?}");
}

#[test]
fn a_key_that_expired_by_a_fast_clock_is_found_again_when_the_clock_goes_back() {
    let mut records = Records::new(&words_of("SCHEMA t TAG"));
    let body = Body::Hash(vec![(b"t".to_vec(), b"a".to_vec())]);
    records.put("doc", body, Some(records.now_ms + 600));
    let request = records.request(&words_of("*")).unwrap();
    for (now_ms, total) in [(100, 1), (1100, 0), (102, 1)] {
        records.now_ms = now_ms;
        while records.index.step(&records) == Progress::Unfinished {}
        assert_eq!(records.search(&records.whole(&request)).unwrap().total, total, "{now_ms}");
    }
}

/// A source of the records for which a search counts as slow from the start.
struct Slow<'a>(&'a Records);

impl Source for Slow<'_> {
    fn list(&self, slot: u16, cursor: u32) -> (Vec<Vec<u8>>, Option<u32>) {
        self.0.list(slot, cursor)
    }

    fn read(
        &self,
        places: &[Place],
        fields: Option<&[&[u8]]>,
    ) -> Vec<search::Result<Option<Document>>> {
        self.0.read(places, fields)
    }

    fn now_ms(&self) -> u64 {
        self.0.now_ms()
    }

    fn forgotten_ms(&self) -> u64 {
        self.0.forgotten_ms()
    }

    fn is_slow(&self) -> bool {
        true
    }
}

/// Calls `meanwhile` in the middle of a slow search, on the search's thread. So anything that waits
/// for the search hangs. The index needs a few hundred documents.
fn during_slow_search(records: &Records, meanwhile: impl FnOnce()) {
    let meanwhile = Cell::new(Some(meanwhile));
    let is_late = &|| {
        meanwhile.take().into_iter().for_each(|meanwhile| meanwhile());
        false
    };
    let request = records.request(&words_of("* NOCONTENT")).unwrap();
    records.index.search(&Search { is_late, ..records.whole(&request) }, &Slow(records)).unwrap();
    assert!(meanwhile.take().is_none());
}

#[test]
fn searches_do_not_wait_for_a_slow_search_and_see_all_writes_since_it_began_r176() {
    for seed in [0, 7] {
        let mut world = World::new(seed);
        world.key_count = 500;
        (0..1000).for_each(|_| world.write());
        world.check();
        let mut rng = Rng::with_seed(seed);
        let mut seen = world.seen();
        let records = &world.records;
        during_slow_search(records, || {
            for round in 0..30 {
                let key = format!("doc:{}", rng.usize(..520));
                let item = Item::random(&mut rng);
                records.put(&key, world.body_of(&item), None);
                seen.insert(key, item);
                let (key, _) = seen.pop_first().unwrap();
                records.delete(&key);
                if round == 20 {
                    records.documents.borrow_mut().retain(|place, _| place.slot != 3);
                    seen.retain(|key, _| place_of(key).slot != 3);
                    records.index.note_slot(3);
                }
                records.index.step(records);

                let question = Question::random(&mut rng);
                let request = records.request(&question.args()).unwrap();
                let search = records.whole(&request);
                let whole = records.search(&search).unwrap();
                question.check(&seen, whole.total, &rows_of(&whole));
                assert_eq!(world.search_in_parts(search, &Overlay::new(&records.schema)), whole);
            }
        });
        // The count is the same before and after the index has taken the deferred changes.
        for _ in 0..2 {
            let summary = records.index.summary(&records.view());
            assert_eq!(summary.document_count + summary.failure_count, seen.len() as u64);
            records.index.step(records);
        }
    }
}

#[test]
fn the_used_memory_of_an_index_falls_with_its_documents_r175() {
    let records = Records::new(&words_of("SCHEMA n NUMERIC"));
    (0..1000).for_each(|number| records.put(&format!("doc:{number}"), numbered(number), None));
    records.catch_up(&records.view()).unwrap();
    let full_len = records.index.used_len();
    assert_eq!(full_len, records.index.memory_len());
    (0..750).for_each(|number| records.delete(&format!("doc:{number}")));
    records.catch_up(&records.view()).unwrap();
    assert!((1..=full_len / 4).contains(&records.index.used_len()));
}

#[test]
fn only_searches_of_an_added_field_wait_until_all_documents_are_read_again_r175() {
    let mut records = Records::new(&words_of("SCHEMA a TAG"));
    let body = |n: &str| Body::Hash(vec![(b"a".into(), b"x".into()), (b"n".into(), n.into())]);
    (0..100).for_each(|number| records.put(&format!("doc:{number}"), body("1"), None));
    while records.index.step(&records) == Progress::Unfinished {}
    let extend = |records: &mut Records, schema| {
        records.schema = Arc::new(Schema::parse(&slices(&words_of(schema))).unwrap());
        records.index.extend(&records.schema);
    };
    extend(&mut records, "SCHEMA a TAG SCHEMA ADD n NUMERIC");
    // A second change comes before the first is complete.
    extend(&mut records, "SCHEMA a TAG SCHEMA ADD n NUMERIC SCHEMA ADD gone TAG INDEXMISSING");
    let view = &records.view();
    let complete = |query, is_late| {
        let request = records.request(&words_of(query)).unwrap();
        records.index.complete_fields(&request, view, &records, &|| is_late)
    };
    let total = |query| {
        let request = records.request(&words_of(query)).unwrap();
        records.search(&records.whole(&request)).unwrap().total
    };

    records.read_count.set(0);
    assert_eq!(complete("@a:{x} RETURN 1 n", true), Progress::Done);
    assert_eq!((total("@a:{x} NOCONTENT"), records.read_count.get()), (100, 0));
    records.put("doc:new", body("2"), None);
    records.delete("doc:0");
    assert_eq!(total("@a:{x}"), 100);
    for query in ["@n>0", "-@n>0", "* SORTBY n", "ismissing(@gone)"] {
        assert_eq!(complete(query, true), Progress::Unfinished, "{query}");
    }
    assert_eq!(records.index.summary(view).unfinished_count, u64::from(SLOT_COUNT));

    assert_eq!(complete("@n>0", false), Progress::Done);
    assert_eq!([total("@n==1"), total("@n==2"), total("ismissing(@gone)")], [99, 1, 100]);
    assert_eq!(records.index.summary(view).unfinished_count, 0);
}

#[test]
fn a_new_index_waits_for_free_memory_but_a_built_index_is_always_updated_r175() {
    let mut records = Records::new(&words_of("SCHEMA n NUMERIC"));
    records.put("doc:1", numbered(1), None);
    records.has_room = false;
    assert_eq!(records.index.step(&records), Progress::Done);
    let progress = records.index.catch_up(&records.view(), &records, &|| false);
    assert_eq!((progress, records.read_count.get()), (Ok(Progress::Unfinished), 0));

    records.has_room = true;
    while records.index.step(&records) == Progress::Unfinished {}
    records.has_room = false;
    records.put("doc:2", numbered(2), None);
    let request = records.request(&words_of("*")).unwrap();
    assert_eq!(records.search(&records.whole(&request)).unwrap().total, 2);
}

#[test]
fn a_glance_does_not_wait_behind_a_change_that_waits_for_a_slow_search_r124() {
    let records = Records::new(&words_of("SCHEMA n NUMERIC"));
    (0..1000).for_each(|number| records.put(&format!("doc:{number}"), numbered(number), None));
    let view = &records.view();
    records.catch_up(view).unwrap();
    let index = &records.index;
    assert_eq!(index.glance(view).document_count, 1000);
    let schema = &Arc::new(Schema::parse(&slices(&words_of("SCHEMA n NUMERIC t TAG"))).unwrap());
    std::thread::scope(|scope| {
        during_slow_search(&records, || {
            scope.spawn(|| index.extend(schema));
            // Wait until the change waits for the lock. `glance` then returns its cached counts,
            // which are the same for both views.
            let none = &View { has_slot: &|_| false, ..*view };
            while index.glance(view).document_count != index.glance(none).document_count {}
        });
    });
}
