//! Tests what the differential test cannot compare with Redis: stored bytes, numbers of writes,
//! time, and Ringcask's own limits.

use collections::collection::Database;
use collections::collection::Kind::Stream;
use collections::stream::group::NAME_LEN_MAX;
use collections::tree::Tree;

use crate::run_state::testing::Store;

fn with_a_pending_entry() -> Store {
    let mut store = Store { now_ms: 9, value_len_max: 2000, ..Store::default() };
    store.ask("xgroup create x grp 0 mkstream");
    store.ask("xadd x 1-2 f value");
    store.ask("xreadgroup group grp me streams x >");
    store
}

fn entries_of(tree: &Tree<'_>) -> Vec<(Vec<u8>, Vec<u8>)> {
    (0..tree.len()).map(|index| tree.at(index).unwrap()).collect()
}

#[test]
fn the_stored_format_of_a_stream_is_stable() {
    let mut store = with_a_pending_entry();
    let (cx, id) = (store.cx(), &b"\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x02"[..]);
    let entry = |key: &[&[u8]], value: &[&[u8]]| (key.concat(), value.concat());
    let checked = store.on_keyspace(usize::MAX, |keyspace| {
        Database::with(cx.for_collections(), keyspace, |db| {
            let stream = db.open(b"x", Stream)?;
            assert_eq!(stream.meta(), [id, &[0; 16], &[1, 0]].concat());
            assert_eq!(entries_of(&stream.main), [entry(&[id], &[b"\x01f\x05value"])]);
            let expected = [
                entry(&[b"c\x03grpme"], &[b"\x09"]),
                entry(&[b"ggrp"], &[id, b"\x01"]),
                entry(&[b"o\x03grp\x02me", id], &[]),
                entry(&[b"p\x03grp", id], &[b"\x09\x01me"]),
            ];
            assert_eq!(entries_of(&stream.second), expected);
            Ok(())
        })
    });
    checked.unwrap();
}

#[test]
fn a_poll_that_finds_no_entry_writes_nothing() {
    let mut store = with_a_pending_entry();
    store.now_ms = 50;
    for (line, reply) in [
        ("xreadgroup group grp me streams x >", "*-1"),
        ("xreadgroup group grp me streams x 5", "*1 *2 $1 x *0"),
        ("xautoclaim x grp me 42 0", "*3 $3 0-0 *0 *0"),
    ] {
        assert_eq!((&*store.ask(line), store.costs.write_count), (reply, 0), "{line}");
    }
    assert_eq!(store.ask("xautoclaim x grp me 41 0 justid"), "*3 $3 0-0 *1 $3 1-2 *0");
}

#[test]
fn ids_follow_the_clock_and_keep_rising_if_the_clock_goes_back() {
    let mut store = Store::default();
    for (now_ms, id) in [(5, "5-0"), (5, "5-1"), (3, "5-2"), (6, "6-0")] {
        store.now_ms = now_ms;
        assert_eq!(store.ask("xadd x * f v"), format!("$3 {id}"));
    }
}

#[test]
fn a_timeout_whose_deadline_overflows_63_bits_is_refused() {
    let mut store = Store { now_ms: 9, ..Store::default() };
    for (ms, reply) in [(i64::MAX - 9, "*-1"), (i64::MAX - 8, "-ERR timeout is out of range")] {
        assert_eq!(store.ask(&format!("xread block {ms} streams x 0")), reply);
    }
}

#[test]
fn approximate_trimming_removes_whole_steps_and_respects_its_limit() {
    let mut store = Store::default();
    (1..=450).for_each(|ms| drop(store.ask(&format!("xadd x {ms} f v"))));
    for (options, removed) in [
        ("maxlen ~ 351", ":0"),
        ("maxlen ~ 350", ":100"),
        ("maxlen ~ 0 limit 199", ":100"),
        ("minid ~ 400", ":100"),
        ("maxlen ~ 0 limit 0", ":150"),
    ] {
        assert_eq!(store.ask(&format!("xtrim x {options}")), removed, "{options}");
    }
}

#[test]
fn names_and_entries_have_limits() {
    let mut store = with_a_pending_entry();
    for (words, len_max) in [
        ("xgroup create x LONG 0", NAME_LEN_MAX),
        ("xgroup createconsumer x grp LONG", NAME_LEN_MAX),
        ("xreadgroup group grp LONG streams x 0", NAME_LEN_MAX),
        ("xclaim x grp LONG 0 1-2", NAME_LEN_MAX),
        ("xadd x * f LONG", 1996),
    ] {
        for len in [len_max, len_max + 1] {
            let reply = store.ask(&words.replace("LONG", &"n".repeat(len)));
            assert_eq!(reply.contains("has at most"), len > len_max, "{words}: {reply}");
        }
    }
}
