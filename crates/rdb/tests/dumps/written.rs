//! Written dumps use the oldest format version that holds their data, and can be read back.

use std::io::Cursor;

use rdb::{Counters, Element, FileWriter, Group, Id, Item, Key, Kind, LengthForm, Pending};

use crate::read;

/// Returns the header of a file with one key, and the elements that are read back.
fn round_trip(kind: Kind, elements: &[Element]) -> (String, Vec<Element>) {
    let key = Key { database: 3, name: b"k".into(), expires_at_ms: Some(7) };
    let mut bytes = Vec::new();
    let mut file = FileWriter::new(Cursor::new(&mut bytes), LengthForm::Padded).unwrap();
    file.begin(kind);
    elements.iter().for_each(|element| file.add(element).unwrap());
    file.end(&key).unwrap();
    file.finish().unwrap();
    let [(item, found)] = read(&bytes).unwrap().try_into().unwrap();
    assert_eq!(item, Item::Key(key, kind));
    (bytes[..rdb::HEADER_LEN].escape_ascii().to_string(), found)
}

#[test]
fn the_version_is_the_oldest_that_holds_the_data() {
    let field =
        |expires_at_ms| Element::Field { name: b"f".into(), value: b"v".into(), expires_at_ms };
    let counters = |added_count| Element::Counters(Counters { added_count, ..Counters::default() });
    for (kind, element, header) in [
        (Kind::String, Element::Bytes(Vec::new()), "REDIS0009"),
        (Kind::Document, Element::Bytes(b"{}".into()), "REDIS0009"),
        (Kind::Hash, field(None), "REDIS0009"),
        (Kind::Hash, field(Some(5)), "REDIS0012"),
        (Kind::Stream, counters(None), "REDIS0009"),
        (Kind::Stream, counters(Some(1)), "REDIS0010"),
    ] {
        let elements = vec![element];
        assert_eq!(round_trip(kind, &elements), (header.to_owned(), elements));
    }
    assert_eq!(round_trip(Kind::Stream, &[counters(Some(0))]).0, "REDIS0009");
}

#[test]
fn a_stream_that_outgrows_the_spools_memory_keeps_each_entry_and_its_consumer() {
    const COUNT: u64 = 100_000;
    let id = |ms| Id { ms, sequence: ms % 7 };
    let name = |ms: u64| (ms % 3).to_string().into_bytes();
    let entry = |ms| Element::Entry { id: id(ms), words: vec![name(ms), ms.to_string().into()] };
    let consumer = |ms| Element::Consumer { group: b"g".into(), name: name(ms), seen_at_ms: ms };
    let pending = |ms| {
        Element::Pending(Pending {
            group: b"g".into(),
            id: id(ms),
            consumer: name(ms),
            delivered_at_ms: ms + 1,
            delivery_count: ms + 2,
        })
    };
    let counters = Counters { last_id: id(COUNT), deleted_id: id(1), added_count: Some(COUNT) };
    let group = Group { name: b"g".into(), last_id: id(COUNT), read_count: None };
    let mut expected: Vec<_> = (2..=COUNT).map(entry).collect();
    expected.extend([Element::Counters(counters), Element::Group(group)]);
    let mut written = expected.clone();
    written.extend((0..3).map(consumer).chain((1..=COUNT).map(pending)));
    for owner in 0..3 {
        expected.push(consumer(owner));
        expected.extend((1..=COUNT).filter(|ms| ms % 3 == owner).map(pending));
    }
    assert!(round_trip(Kind::Stream, &written).1 == expected);
}
