//! Tests HyperLogLogs that are imported from Redis, and damaged HyperLogLogs.

use super::compare::Side;
use super::local::Local;
use super::remote::{Reference, Value};

fn add(side: &mut dyn Side, numbers: std::ops::Range<usize>) -> [Value; 3] {
    let elements: Vec<_> = numbers.map(|number| format!("visitor:{number}")).collect();
    let words = ["PFADD", "p"].into_iter().chain(elements.iter().map(String::as_str));
    let added = side.say(&words.map(str::as_bytes).collect::<Vec<_>>());
    [added, side.say(&[b"GET", b"p"]), side.say(&[b"PFCOUNT", b"p"])]
}

#[test]
fn adding_to_an_imported_hyperloglog_gives_the_same_bytes_as_redis() {
    let Some(mut reference) = Reference::start() else { return };
    let redis = &mut reference.remote;
    let mut local = Local::new(1024);
    let mut lens = Vec::new();
    let mut start = 0;
    // Elements are added one at a time around the limit of the sparse encoding.
    for end in [0, 1, 100].into_iter().chain(1600..1750).chain([20_000, 100_000]) {
        assert_eq!(add(&mut local, start..end), add(redis, start..end), "{end}");
        let value = redis.say(&[b"GET", b"p"]).text;
        local.say(&[b"SET", b"p", &value]);
        lens.push(value.len());
        start = end;
    }
    assert!(lens.windows(2).any(|pair| matches!(pair, [2998..=3000, 12_304])), "{lens:?}");
}

#[test]
fn a_damaged_hyperloglog_is_refused_and_left_unchanged() {
    let mut local = Local::new(1024);
    let too_many = b"\x7f\xff".repeat(200_000);
    for runs in [&b""[..], b"\x7f", b"\x7f\xfe", b"\x7f\xfe\x83", b"\x7f\xff\0", &too_many] {
        local.say(&[b"SET", b"p", &[b"HYLL\x01\0\0\0\0\0\0\0\0\0\0\x80", runs].concat()]);
        for line in ["PFADD p a", "PFCOUNT p", "PFCOUNT q p", "PFMERGE p q", "PFMERGE q p"] {
            assert_eq!(local.ask(line), "-INVALIDOBJ Corrupted HLL object detected");
            assert_eq!(local.costs.write_count, 0);
        }
    }
}
