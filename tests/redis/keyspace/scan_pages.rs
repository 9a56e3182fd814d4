//! Tests that `SCAN` divides a large slot into pages, including in scripts (R108).

use std::collections::BTreeSet;

use harness::resp::Resp;
use harness::{Server, Setup};

/// A script that executes one step of a scan, and unpacks the keys as applications do.
const STEP: &str = "local page = redis.call('SCAN', ARGV[1], 'COUNT', ARGV[2])
    return {page[1], unpack(page[2])}";

/// A script that executes a whole scan, and returns the sizes of its pages.
const LOOP: &str = "local cursor, sizes = '0', {}
    repeat
        local page = redis.call('SCAN', cursor, 'COUNT', ARGV[1])
        cursor = page[1]
        if #page[2] > 0 then sizes[#sizes + 1] = tostring(redis.call('EXISTS', unpack(page[2]))) end
    until cursor == '0'
    return sizes";

fn words_of(client: &mut Resp, request: &[&str]) -> Vec<String> {
    client.send(request);
    client.gist().split(' ').map(str::to_owned).collect()
}

/// Scans with one request per cursor. Returns the sizes of the non-empty pages.
fn page_sizes(client: &mut Resp, before: &[&str], after: &[&str]) -> Vec<usize> {
    let mut cursor = "0".to_owned();
    let mut sizes = Vec::new();
    let mut found = BTreeSet::new();
    loop {
        let mut keys = words_of(client, &[before, &[&cursor], after].concat());
        cursor = keys.remove(0);
        assert!(cursor.parse::<u64>().is_ok(), "{cursor} {keys:?}");
        sizes.push(keys.len());
        found.extend(keys);
        if cursor == "0" {
            sizes.retain(|size| *size > 0);
            assert_eq!(found.len(), sizes.iter().sum::<usize>(), "each key comes once");
            return sizes;
        }
    }
}

/// Fills a pinned database, and checks its pages as it grows.
fn check_pages(server: &Server) {
    let client = &mut Resp::connect(server.address());
    let mut old_count = 0;
    for (key_count, count, size_range) in [
        (1000, "100", 1000..=1000),
        (1001, "100", 250..=251),
        (9000, "100", 250..=251),
        (9000, "600", 600..=850),
    ] {
        for first in (old_count..key_count).step_by(1000) {
            let numbers = first..key_count.min(first + 1000);
            let pairs: String = numbers.map(|it| format!(" key{it} v")).collect();
            assert_eq!(client.last_of(&format!("MSET{pairs}")), "+OK");
        }
        old_count = key_count;
        let in_one_script = words_of(client, &["EVAL", LOOP, "0", count]);
        let parse = |size: &String| size.parse().unwrap_or_else(|_| panic!("{in_one_script:?}"));
        for sizes in [
            page_sizes(client, &["SCAN"], &["COUNT", count]),
            page_sizes(client, &["EVAL", STEP, "0"], &[count]),
            in_one_script.iter().map(parse).collect(),
        ] {
            let (last, others) = sizes.split_last().unwrap();
            let is_even = others.iter().all(|size| size_range.contains(size));
            assert!(is_even && last <= size_range.end(), "{key_count}, {count}: {sizes:?}");
            assert_eq!(sizes.iter().sum::<usize>(), key_count);
            assert_eq!(sizes.len() == 1, key_count <= 1000);
        }
    }
}

#[test]
fn a_pinned_database_of_over_1000_keys_is_scanned_in_pages_of_about_count_r108() {
    let setup = Setup::steady(2).with_whole_ring().with_servers(&["--sync=never"]);
    let cluster = setup.with_ecs(&["--pin=0"]).start();
    check_pages(&cluster.servers[1 - cluster.primary("any")]);
}
