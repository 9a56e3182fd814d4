//! Tests that scan cursors survive being converted to Lua numbers and back (R152).

use std::collections::BTreeSet;

use harness::resp::Resp;
use harness::{Server, Setup, eventually};

/// More items than a slot returns in one page.
const COUNT: usize = 1500;

/// A script that runs one step of the scan in `ARGV`. It converts the cursor to a number and back,
/// and puts it in place of `$`.
const STEP: &str = "for at, word in ipairs(ARGV) do
        if word == '$' then ARGV[at] = tostring(tonumber(KEYS[1])) end
    end
    return redis.call(unpack(ARGV))";

/// Runs a full scan whose steps alternate between direct commands and scripts. Asserts that each
/// item is returned once.
fn assert_whole_scan(client: &mut Resp, request: &str, count: usize) {
    let mut cursor = "0".to_owned();
    let mut found = Vec::new();
    for step in 0.. {
        if step % 2 == 0 {
            client.send_together(&[request.replace('$', &cursor)]);
        } else {
            let words: Vec<_> = request.split(' ').collect();
            client.send(&[&["EVAL", STEP, "1", &cursor], &words[..]].concat());
        }
        let reply = client.gist();
        let mut words = reply.split(' ').map(str::to_owned);
        cursor = words.next().unwrap();
        assert!(cursor.parse().is_ok_and(|it: u64| it < 10_u64.pow(14)), "{request}: {cursor}");
        found.extend(words.filter(|word| word.contains("item")));
        if cursor == "0" {
            assert!(step > 1, "{request} has had too few cursors");
            break;
        }
    }
    assert_eq!((found.len(), BTreeSet::from_iter(found).len()), (count, count), "{request}");
}

/// Fills the selected database with separate keys, many keys of one slot, and collections. Then
/// scans them all.
fn assert_all_scans(client: &mut Resp) {
    let mut fill = |head: &str, words_of: fn(usize) -> String| {
        let words: Vec<_> = (0..COUNT).map(words_of).collect();
        let reply = client.last_of(&format!("{head} {}", words.join(" ")));
        assert!(!reply.starts_with('-'), "{reply}");
    };
    fill("MSET", |number| format!("item{number} v"));
    fill("MSET", |number| format!("{{tag}}item{number} v"));
    fill("HSET hash", |number| format!("item{number} v"));
    fill("SADD set", |number| format!("item{number}"));
    fill("ZADD ranks", |number| format!("1 item{number}"));
    assert_whole_scan(client, "SCAN $ COUNT 100", 2 * COUNT);
    for request in ["HSCAN hash $ COUNT 100", "SSCAN set $ COUNT 100", "ZSCAN ranks $ COUNT 100"] {
        assert_whole_scan(client, request, COUNT);
    }
}

#[test]
fn a_standalone_servers_cursors_pass_through_tonumber_and_tostring_r152() {
    let server = Server::start(&["--sync=never"]);
    assert_all_scans(&mut Resp::connect(server.address()));
}

#[test]
fn the_cursors_of_spread_and_pinned_databases_pass_through_tonumber_and_tostring_r152() {
    let setup = Setup::steady(2).with_ecs(&["--replicas=1"]).with_servers(&["--sync=never"]);
    let cluster = setup.start();
    eventually("it is pinned", || cluster.ask(&cluster.ecs, "pin 9").starts_with("pin_success"));
    for database in [0, 9] {
        let client = &mut Resp::connect(cluster.servers[0].address());
        eventually("the database is open", || {
            client.last_of(&format!("SELECT {database},SET probe v")) == "+OK"
        });
        assert_all_scans(client);
    }
}
