//! Tests what a comparison with Redis cannot show: the stored bytes, the limits, and the pages that
//! are read.

use std::collections::BTreeSet;

use collections::collection::Head;
use collections::members::{COMPACT_LEN_MAX, hashed};

use super::random::REPEATED_COUNT_MAX;
use crate::base::memory_limits::REPLY_LEN_MAX;
use crate::run_state::testing::Store;

impl Store {
    /// Returns the strings in the reply to a command.
    fn strings(&mut self, line: &str) -> Vec<String> {
        self.ask(line).split(' ').filter(|it| !it.starts_with(['*', '$'])).map(Into::into).collect()
    }

    /// Runs a command with `count` items as its last arguments.
    fn fill(&mut self, start: &str, count: usize, item: impl Fn(usize) -> String) {
        let items: Vec<_> = (0..count).map(item).collect();
        assert_eq!(self.ask(&format!("{start} {}", items.join(" "))), format!(":{count}"));
    }

    fn encoding(&self) -> &'static str {
        Head::parse(self.stored(b"k").unwrap().value).unwrap().names().1
    }
}

#[test]
fn the_stored_format_of_hashes_and_sets_is_stable() {
    // The expected bytes contain 0cc175b9c0f1, which is the start of the MD5 of `a`.
    let long = "v".repeat(65);
    let cases: [(&str, &[u8]); 5] = [
        ("hset k b 1 a 2", b"\0\x15\0\x07\x01\0\0\0\0\0\0b1\x07\x01\0\0\0\0\0\x01a2\x01\0"),
        (
            &format!("hset k a {long}"),
            &[b"\x01\x01\x4b\0\x07\x41\x0c\xc1\x75\xb9\xc0\xf1a", long.as_bytes(), b"\x01\0"]
                .concat(),
        ),
        (
            "sadd k 5 -1",
            b"\0\x18\0\x0a\0\x7f\xff\xff\xff\xff\xff\xff\xff-1\x09\0\x80\0\0\0\0\0\0\x055\x01\0",
        ),
        ("sadd k a", b"\x01\x01\x0a\0\x07\0\x0c\xc1\x75\xb9\xc0\xf1a\x01\0"),
        (
            "zadd k -2 a",
            b"\0\x0c\0\x09\0\x3f\xff\xff\xff\xff\xff\xff\xffa\
              \x12\0\x07\x08\x0c\xc1\x75\xb9\xc0\xf1a\x3f\xff\xff\xff\xff\xff\xff\xff",
        ),
    ];
    for (line, meta_and_roots) in cases {
        let mut store = Store::default();
        store.ask(line);
        assert_eq!(&store.stored(b"k").unwrap().value[31..], meta_and_roots, "{line}");
    }
}

#[test]
fn a_collection_is_compact_up_to_its_limits() {
    type Item = fn(usize) -> String;
    let cases: [(&str, usize, Item, &str); 4] = [
        ("hset k", 512, |it| format!("{it} v"), "listpack"),
        ("hset k", COMPACT_LEN_MAX / 64, |it| format!("{it:032} {it:032}"), "listpack"),
        ("sadd k", 512, |it| it.to_string(), "intset"),
        ("zadd k", 128, |it| format!("1 {it:064}"), "listpack"),
    ];
    for (start, count, item, compact) in cases {
        let mut store = Store::default();
        store.fill(start, count, item);
        assert_eq!(
            (store.ask(&format!("{start} {}", item(0))), store.encoding()),
            (":0".into(), compact)
        );
        assert_eq!(store.ask(&format!("{start} {}", item(count))), ":1");
        assert_ne!(store.encoding(), compact);
        assert!((0..=count).all(|it| store.ask(&format!("{start} {}", item(it))) == ":0"));
    }
}

#[test]
fn a_scan_returns_each_member_exactly_once_if_it_is_present_throughout() {
    let (mut store, mut cursor, mut seen) = (Store::default(), "0".to_owned(), Vec::new());
    store.fill("sadd k", 300, |it| format!("stays{it}"));
    store.fill("sadd k", 300, |it| format!("goes{it}"));
    for step in 0.. {
        let mut reply = store.strings(&format!("sscan k {cursor} count 3 match stays*"));
        cursor = reply.remove(0);
        assert!(reply.len() <= 3);
        seen.append(&mut reply);
        store.ask(&format!("srem k goes{step}"));
        store.ask(&format!("sadd k comes{step}"));
        if cursor == "0" {
            break;
        }
    }
    assert_eq!((seen.len(), BTreeSet::from_iter(seen).len()), (300, 300));
}

#[test]
fn members_with_equal_orders_are_in_one_reply_of_a_scan() {
    let twins = ["0467edc9016c", "9d368551397e"];
    assert_eq!(hashed(twins[0].as_bytes())[..6], hashed(twins[1].as_bytes())[..6]);
    let mut store = Store::default();
    store.ask(&format!("sadd k {}", twins.join(" ")));
    assert_eq!(store.strings("sscan k 0 count 1"), ["0", twins[0], twins[1]]);
}

#[test]
fn random_members_are_distinct_for_a_positive_count_and_any_member_can_be_first() {
    crate::script::seed_random(1);
    let (mut store, mut firsts) = (Store::default(), BTreeSet::new());
    store.fill("sadd k", 9, |it| it.to_string());
    for _ in 0..200 {
        let drawn = store.strings("srandmember k 8");
        firsts.insert(drawn[0].clone());
        assert_eq!(BTreeSet::from_iter(drawn).len(), 8);
    }
    assert_eq!(BTreeSet::from_iter(store.strings("srandmember k -200")), firsts);
    assert_eq!(firsts.len(), 9);
}

#[test]
fn repeated_members_are_refused_past_the_limits() {
    let mut store = Store::default();
    store.ask(&format!("hset k f {}", "v".repeat(1 << 20)));
    assert_eq!(
        store.strings(&format!("hrandfield k -{REPEATED_COUNT_MAX}")).len(),
        REPEATED_COUNT_MAX
    );
    let refusal = store.ask(&format!("hrandfield k -{}", REPEATED_COUNT_MAX + 1));
    assert_eq!(refusal, "-ERR a negative count is at least -100000");
    let refusal = store.ask("hrandfield k -512 withvalues");
    assert_eq!(refusal, format!("-ERR a reply has at most {REPLY_LEN_MAX} bytes"));
}

/// Returns a store with three large collections, and the small set `few`.
fn large() -> Store {
    let mut store = Store::default();
    store.fill("hset h", 3000, |it| format!("m{it:04} {it:040}"));
    store.fill("sadd s", 3000, |it| format!("m{it:04}"));
    store.fill("zadd z", 3000, |it| format!("7 m{it:04}"));
    store.fill("sadd few", 2, |it| format!("m{it:04}"));
    store
}

#[test]
fn commands_use_few_pages_of_a_large_collection() {
    let mut store = large();
    for line in [
        "hget h m2000",
        "hset h new v",
        "hscan h 99999999999999",
        "hrandfield h -2",
        "sinter s few",
        "sintercard 2 s s limit 2",
        "sdiff few s",
        "spop s",
        "zinter 2 z few",
        "zdiff 2 few z",
        "zrank z m2000",
        "zcount z 7 7",
        "zlexcount z [m0100 (m2900",
        "zrange z 9 0 byscore rev limit 2000 3",
        "zremrangebylex z [m1000 [m1001",
        "zadd z 8 m2000",
        "zpopmin z",
        "zremrangebyrank z 0 -1",
    ] {
        assert!(!store.ask(line).starts_with('-'), "{line}");
        let counts = (store.costs.read_count, store.costs.write_count);
        assert!(counts.0 <= 14 && counts.1 <= 10, "{line}: {counts:?}");
    }
}

#[test]
fn a_command_fails_and_changes_nothing_if_pages_are_missing() {
    let mut store = large();
    store.fill("hset compact", 400, |it| format!("{it} v"));
    store.records.retain(|name, _| !record_names::is_page(name));
    for line in [
        "hset compact new v",
        &format!("hset compact 1 {:065}", 0),
        "hincrby h m0001 1",
        "hscan h 0",
        "hrandfield h -5",
        "smove few s m0001",
        "spop s 5",
        "sunionstore few s",
        "zadd z 1 a",
        "zpopmax z 3",
        "zlexcount z [a [z",
        "zrangestore few z 0 -1",
        "zremrangebyscore z 0 9",
    ] {
        assert!(store.ask(line).starts_with("-ERR a page of this key is missing"), "{line}");
        assert_eq!(store.costs.write_count, 0, "{line}");
    }
}
