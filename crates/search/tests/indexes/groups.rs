//! Tests that a `GROUPBY` which is pushed down to the primaries gives the same rows as one that
//! reads each document (R195).

use fastrand::Rng;
use search::aggregate::{Aggregation, Resources, Value};
use search::{Body, Part, Request, Scope, Search, View};

use crate::model::words_of;
use crate::records::{Records, slices};

const FIELDS: [&str; 6] = ["g", "s", "t", "u", "n", "m"];
const KINDS: [&str; 6] =
    ["TAG", "TAG SORTABLE", "TEXT", "TEXT SORTABLE", "NUMERIC", "NUMERIC NOINDEX"];

const TEXTS: [&str; 8] = [
    "red",
    "Red",
    "red, cup",
    " red",
    "",
    "a text that is longer than its start",
    "a text that is longer than another",
    "1",
];
const NUMBERS: [&str; 8] = ["1", "1.0", "0.1", "0.2", "-0.3", "1e17", "-1e17", "-0"];

fn records(is_json: bool, rng: &mut Rng) -> Records {
    let mut schema = format!("ON {} SCHEMA", if is_json { "JSON" } else { "HASH" });
    for (name, kind) in FIELDS.iter().zip(KINDS) {
        let path = if is_json { format!("$..{name}") } else { (*name).to_owned() };
        schema += &format!(" {path} AS {name} {kind}");
    }
    let records = Records::new(&words_of(&schema));
    for _ in 0..150 {
        let mut pairs = Vec::new();
        for (name, kind) in FIELDS.iter().zip(KINDS) {
            let is_number = kind.starts_with("NUMERIC");
            let plain = rng.choice(if is_number { NUMBERS } else { TEXTS }).unwrap();
            let json = if is_number { plain.to_owned() } else { format!("{plain:?}") };
            let value = match rng.u8(..20) {
                0..4 => continue,
                _ if !is_json => plain.to_owned(),
                4 => "null".to_owned(),
                5 => format!("[{json},{json}]"),
                6 => format!("null,\"{name}{name}\":{{\"{name}\":{json}}}"),
                7 if kind.starts_with("TAG") => "true".to_owned(),
                _ => json,
            };
            pairs.push((name, value));
        }
        let body = if is_json {
            let members = pairs.iter().map(|(name, value)| format!("\"{name}\":{value}"));
            Body::Json(format!("{{{}}}", Vec::from_iter(members).join(",")).into())
        } else {
            Body::Hash(pairs.into_iter().map(|(name, it)| ((*name).into(), it.into())).collect())
        };
        records.put(&format!("doc:{}", rng.u8(..100)), body, None);
    }
    records
}

/// Returns the rows of an aggregation whose slots are divided among `part_count` primaries.
fn rows(aggregation: &Aggregation<'_>, records: &Records, part_count: u16) -> Vec<Vec<Value>> {
    let args = aggregation.searches().next().unwrap();
    let request = &Request::parse(&args, &records.schema).unwrap();
    let part_of = |part, scope| {
        let view = View { has_slot: &|slot| slot % part_count == part, ..records.view() };
        records.search(&Search { view, scope, ..records.whole(request) }).unwrap()
    };
    let mut counts = search::Counts::default();
    if part_count > 1 {
        (0..part_count).for_each(|part| counts.add(&part_of(part, Scope::Partial(None)).counts));
    }
    let scope = if part_count > 1 { Scope::Partial(Some(&counts)) } else { Scope::Whole };
    let answer = Part::merge((0..part_count).map(|part| part_of(part, scope)).collect(), request);
    let resources = Resources { is_late: &|| false, claim: &mut |_| true };
    let table = aggregation.run(vec![answer], &records.schema, 0, resources).unwrap();
    let values_of = |row| table.properties(row).into_iter().map(|it| it.1.clone()).collect();
    table.rows.iter().map(values_of).collect()
}

#[test]
fn groups_are_the_same_with_and_without_pushdown_to_the_primaries_r195() {
    let rng = &mut Rng::with_seed(195);
    for is_json in [false, true] {
        let records = &records(is_json, rng);
        for _ in 0..150 {
            let mut keys = FIELDS.map(|name| format!(" @{name}"));
            rng.shuffle(&mut keys);
            let key_count = rng.usize(..3);
            let query = rng.choice(["*", "red", "@n>0"]).unwrap();
            let load = rng.choice(["", "", " LOAD 1 @s", " LOAD 1 __key"]).unwrap();
            let mut words =
                format!("{query}{load} GROUPBY {key_count}{}", keys[..key_count].concat());
            for name in 0..rng.usize(..4) {
                let reducers = ["COUNT 0", "SUM 1 n", "AVG 1 m", "MIN 1 n", "MAX 1 m", "SUM 1 g"];
                words += &format!(" REDUCE {} AS r{name}", rng.choice(reducers).unwrap());
            }
            let args = words_of(&words);
            let args = slices(&args);
            let mut aggregation = Aggregation::parse(&args, &records.schema).unwrap();
            let expected = rows(&aggregation, records, 1);
            aggregation.group_at_primaries(&records.schema);
            for part_count in [1, 3] {
                assert_eq!(rows(&aggregation, records, part_count), expected, "{words}");
            }
        }
    }
}

#[test]
fn a_first_groupby_of_indexed_values_reads_no_document_r195() {
    let records = &records(false, &mut Rng::with_seed(1));
    records.catch_up(&records.view()).unwrap();
    let args = words_of("* GROUPBY 2 @g @u REDUCE COUNT 0 REDUCE AVG 1 @n");
    let args = slices(&args);
    let mut aggregation = Aggregation::parse(&args, &records.schema).unwrap();
    aggregation.group_at_primaries(&records.schema);
    records.read_count.set(0);
    assert!(rows(&aggregation, records, 3).len() > 10);
    assert_eq!(records.read_count.get(), 0);
}
