//! The dumps of real servers decode to the data that `commands.txt` has stored.

use rdb::{Element, FileReader, Item, Kind};

use crate::{SERVERS, dump_of, read};

fn shown(element: &Element) -> String {
    let text = |bytes: &[u8]| bytes.escape_ascii().to_string();
    match element {
        Element::Bytes(bytes) => text(bytes),
        Element::Scored { member, score } => format!("{}={score}", text(member)),
        Element::Field { name, value, expires_at_ms } => {
            format!("{}={}{}", text(name), text(value), deadline(*expires_at_ms))
        }
        Element::Entry { id, words } => format!("{id}={}", text(&words.concat())),
        Element::Counters(counters) => format!("last={}", counters.last_id),
        Element::Group(group) => format!("{}={}", text(&group.name), group.last_id),
        Element::Consumer { name, .. } => text(name),
        Element::Pending(it) => {
            format!("{}:{}@{}x{}", text(&it.consumer), it.id, it.delivered_at_ms, it.delivery_count)
        }
        Element::ProducerIds => "producers".to_owned(),
    }
}

fn deadline(ms: Option<u64>) -> String {
    ms.map(|ms| format!("@{ms}")).unwrap_or_default()
}

/// Returns a line for each key of a database.
fn keys_of(server: &str, database: u64) -> Vec<String> {
    let mut lines = Vec::new();
    for (item, elements) in read(&dump_of(server)).unwrap() {
        let mut words: Vec<_> = elements.iter().map(shown).collect();
        let (key, kind) = match item {
            Item::Key(key, kind) if key.database == database => {
                if !matches!(kind, Kind::List | Kind::Stream) {
                    words.sort();
                }
                (key, format!("{kind:?} {}", words.join(" ")))
            }
            Item::ForeignKey(key, name) if key.database == database => (key, name),
            _ => continue,
        };
        lines.push(format!("{}{} {kind}", key.name.escape_ascii(), deadline(key.expires_at_ms)));
    }
    lines.sort();
    lines
}

#[test]
fn all_encodings_give_the_same_elements() {
    let expected = [
        "byte@4000000000000 String -7",
        "hash Hash a=1 b=2 c=3",
        "integers Set -1 70000",
        "list List 0 12 -1 -4096 30000 -8000000 2000000000 -9223372036854775808 text 007",
        &format!("long List {} {} {} d", "a".repeat(70), "b".repeat(300), "c".repeat(17_000)),
        "packed String abababababababababababababab",
        "set Set a b c",
        "short String 300",
        "small-hash Hash f=v n=1",
        "small-set Set 1 a",
        "small-zset SortedSet a=1.5 b=-inf",
        "word String -70000",
        "zset SortedSet a=1 b=0.1 c=inf",
    ];
    let stream = "stream Stream 1-5=fa 3-1=gchd 4-1=fe last=4-1 workers=2-1 ann ann:2-1@2000x1 bob bob:1-5@1000x7";
    for server in SERVERS {
        assert_eq!(keys_of(server, 0), expected, "{server}");
        assert_eq!(keys_of(server, 3), [stream], "{server}");
    }
}

#[test]
fn hash_fields_keep_their_expiry_times() {
    for server in ["redis-8.8", "valkey-9.1"] {
        let large = "expiring Hash a=1@4000000000007 b=2@4000000000000 c=3";
        assert_eq!(keys_of(server, 9), [large, "small-fields Hash a=1@4000000000000 b=2"]);
    }
}

#[test]
fn unsupported_types_are_reported_by_name() {
    let [array, released, vectors] = &keys_of("redis-8.8", 10)[..] else { panic!("three keys") };
    assert_eq!([array, vectors], ["array array", "vectors vectorset"]);
    assert!(released.ends_with("workers=1-1 ann :1-1@0x1 producers"), "{released}");
    for server in &SERVERS[1..] {
        let is_library =
            |item: &Item| matches!(item, Item::Functions(it) if rdb::library_name(it) == "jobs");
        assert!(read(&dump_of(server)).unwrap().iter().any(|it| is_library(&it.0)), "{server}");
    }
}

#[test]
fn no_byte_past_the_checksum_is_read() {
    let bytes = [dump_of("redis-8.8"), b"PING".into()].concat();
    let mut file = FileReader::open(&bytes[..]).unwrap();
    while file.next_item().unwrap().is_some() {}
    assert_eq!(file.next_item().unwrap(), None);
    assert_eq!(file.get_mut(), b"PING");
}
