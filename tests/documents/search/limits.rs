//! Tests how indexes interact with eviction and the memory limit (R175), and their other limits.

use std::thread;

use bitcask::{Config, Lsn, Store, Write};
use harness::resp::Resp;
use harness::{Server, Setup, eventually, eventually_some, kvclient};

use crate::server::memory_limit::{info, peak_len, try_connect};

/// Sends requests that must succeed.
pub(super) fn send_all(client: &mut Resp, requests: impl Iterator<Item = String>) {
    for requests in requests.collect::<Vec<_>>().chunks(100) {
        client.send_together(requests);
        requests.iter().for_each(|_| assert_eq!(client.gist(), ":1"));
    }
}

#[test]
fn evicted_documents_leave_their_index_r175() {
    let server = Server::start(&["--sync=never"]);
    let client = &mut Resp::connect(server.address());
    client.last_of("FT.CREATE all SCHEMA a TAG");
    send_all(client, (0..2000).map(|number| format!("HSET k{number} a {number:0>900}")));
    let limit = "CONFIG SET maxmemory-policy allkeys-lru maxmemory 1mb";
    assert_eq!(client.last_of(limit), "+OK");
    eventually("the index has just the keys that are left", || {
        let count = client.number("DBSIZE").unwrap();
        count < 1500 && client.last_of("FT.SEARCH all * LIMIT 0 0") == format!(":{count}")
    });
}

#[test]
fn an_index_that_outgrows_the_memory_is_unloaded_and_writes_continue_r175() {
    let cluster = Setup::steady(1).with_servers(&["--sync=never", "--max-memory=128MiB"]).start();
    let server = &cluster.servers[0];
    let client = &mut Resp::connect(server.address());
    client.last_of("FT.CREATE small SCHEMA none TAG,FT.CREATE large SCHEMA text TEXT NOSTEM");
    // Every word is unique, so the index uses far more memory than the data uses disk space.
    let text =
        |number| (0..2000).map(|word| format!("{number}x{word}")).collect::<Vec<_>>().join(".");
    send_all(client, (0..700).map(|number| format!("HSET k{number} text {}", text(number))));
    let refusal = "-OOM the index large needs more memory than --max-memory leaves";
    eventually("it is freed", || client.last_of("FT.SEARCH large 1x1 NOCONTENT") == refusal);
    assert!(client.last_of("FT.INFO large").contains("status OOM failure"));
    assert!(server.log().contains("unloaded the index large of database 0"));
    eventually("the status says so", || {
        kvclient(server, &["cluster", "status"]).stdout.contains("1 of its search indexes")
    });
    assert_eq!(client.last_of("HSET new a b,FT.SEARCH small * LIMIT 0 0"), ":701");
    assert!(!server.log().contains("memory full"));
}

#[test]
fn a_large_hash_that_is_written_all_the_time_is_not_read_under_the_lock() {
    let server = Server::start(&["--sync=never"]);
    let client = &mut Resp::connect(server.address());
    client.last_of("FT.CREATE all SCHEMA n NUMERIC");
    send_all(client, (0..8000).map(|number| format!("HSET large f{number} {number:0>1000}")));
    thread::scope(|scope| {
        let searching = scope.spawn(|| {
            let searcher = &mut Resp::connect(server.address());
            eventually("a search gives up", || {
                searcher.ask(&["FT.SEARCH", "all", "*"]).starts_with(b"-TRYAGAIN a large hash")
            });
        });
        while !searching.is_finished() {
            client.last_of("HINCRBY large n 1");
        }
    });
    assert!(client.ask(&["FT.SEARCH", "all", "*"]).starts_with(b"*3\r\n:1\r\n"));
}

#[test]
fn a_database_may_have_256_indexes_and_no_more() {
    let server = Server::start(&["--sync=never"]);
    let client = &mut Resp::connect(server.address());
    let mut create = |number| client.last_of(&format!("FT.CREATE i{number} SCHEMA a TAG"));
    (0..256).for_each(|number| assert_eq!(create(number), "+OK"));
    assert!(create(256).starts_with("-ERR a database has at most 256 indexes"));
}

#[test]
fn the_deepest_query_fits_on_the_stacks_of_connections_scripts_and_links() {
    let cluster = Setup::steady(2).with_servers(&["--sync=never"]).start();
    let client = &mut Resp::connect(cluster.servers[0].address());
    client.last_of("FT.CREATE all SCHEMA a TEXT,HSET k a word");
    let query = format!("{}word{}", "(none|word,".repeat(32), ")".repeat(32));
    let search = format!("FT.SEARCH all {query} NOCONTENT DIALECT 2");
    for head in ["", "EVAL return(redis.call(unpack(ARGV))) 0 "] {
        client.send(&format!("{head}{search}").split(' ').collect::<Vec<_>>());
        assert_eq!(client.gist(), ":1 k");
    }
}

/// Makes 40 clients send each request at once, and checks that the server stays within its memory
/// limit.
fn ask_from_forty_clients(server: &Server, requests: &[(&str, &str)]) {
    let mut clients: Vec<_> =
        (0..40).map(|_| eventually_some("a place is free", || try_connect(server))).collect();
    for (request, expected) in requests {
        clients.iter_mut().for_each(|it| it.send(&Vec::from_iter(request.split(' '))));
        let replies: Vec<_> = thread::scope(|scope| {
            let readers = Vec::from_iter(clients.iter_mut().map(|it| scope.spawn(|| it.gist())));
            readers.into_iter().map(|reader| reader.join().unwrap()).collect()
        });
        // On a busy machine a request may also reach one of its time limits.
        let refusals =
            ["-OOM", "-ERR the search takes too long", "-ERR the command was not executed"];
        for reply in &replies {
            let is_refused = refusals.iter().any(|refusal| reply.starts_with(refusal));
            assert!(reply.starts_with(expected) || is_refused, "{request}: {reply:.200}");
        }
        assert!(!replies.iter().all(|reply| reply.starts_with("-OOM")), "{request}");
        eventually("one client is answered", || clients[0].last_of(request).starts_with(expected));
        assert!(peak_len(server) < info(server, "max_memory_bytes"), "{request}");
    }
}

#[test]
fn forty_searches_and_reads_of_one_large_document_wait_for_their_memory_r78() {
    let server = Server::start(&["--sync=never", "--max-memory=128MiB", "--request-timeout-s=60"]);
    let client = &mut Resp::connect(server.address());
    // The text is large enough that a request must reserve memory for it. Parsed, it takes twenty
    // times as much.
    let objects = vec![r#"{"n":1,"s":"text","t":true}"#; 10_000].join(",");
    let document = format!(r#"{{"v":7,"a":[{objects}]}}"#);
    assert_eq!(client.ask(&["JSON.SET", "j", "$", &document]), b"+OK\r\n");
    client.last_of("FT.CREATE all ON JSON SCHEMA $.v AS v NUMERIC");
    eventually("it is built", || client.last_of("FT.SEARCH all * LIMIT 0 0") == ":1");
    let requests = [("FT.SEARCH all * RETURN 1 v", ":1 j v 7"), ("JSON.OBJLEN j", ":2")];
    ask_from_forty_clients(&server, &requests);
}

#[test]
fn forty_large_pages_wait_for_their_memory_r78() {
    let flags = ["--sync=never", "--max-memory=128MiB", "--request-timeout-s=60"];
    let cluster = Setup::steady(2).with_servers(&flags).start();
    let client = &mut Resp::connect(cluster.servers[0].address());
    client.last_of("FT.CREATE all SCHEMA n NUMERIC");
    let value = "v".repeat(30_000);
    send_all(client, (0..100).map(|number| format!("HSET k{number} text {value}")));
    ask_from_forty_clients(&cluster.servers[0], &[("FT.SEARCH all * LIMIT 0 100", ":100 k0 text")]);
    eventually("a transaction gets the page", || {
        client.last_of("MULTI,FT.SEARCH all * LIMIT 0 100,EXEC").len() > 100 * value.len()
    });
}

#[test]
fn the_answers_of_all_primaries_together_stay_within_the_asking_servers_memory_r78() {
    let flags = ["--sync=never", "--max-memory=128MiB", "--request-timeout-s=60"];
    let cluster = Setup::steady(4).with_servers(&flags).start();
    let server = &cluster.servers[0];
    let client = &mut Resp::connect(server.address());
    client.last_of("FT.CREATE all SCHEMA n NUMERIC");
    let value = "v".repeat(1200);
    send_all(client, (0..200).map(|number| format!("HSET k{number} x {value}")));
    let copies = Vec::from_iter((0..1000).map(|number| format!("x AS y{number}"))).join(" ");
    let reply = client.last_of(&format!("FT.AGGREGATE all * LOAD 3000 {copies} SORTBY 1 @n"));
    assert!(reply.starts_with("-OOM") || reply.contains("takes too long"), "{reply:.99}");
    assert!(peak_len(server) < 128 << 20, "{} MiB", peak_len(server) >> 20);
}

#[test]
fn a_cache_evicts_keys_to_make_room_for_an_index_r175() {
    let server = Server::start(&["--sync=never", "--max-memory=96MiB"]);
    let client = &mut Resp::connect(server.address());
    client.last_of("FT.CREATE all SCHEMA text TEXT NOSTEM");
    let len_max = info(&server, "key_memory_max_bytes");
    let mut numbers = 0..;
    while info(&server, "index_memory_bytes") < len_max * 2 / 5 {
        let number = numbers.next().unwrap();
        let words = Vec::from_iter((0..2000).map(|word| format!("{number}x{word}")));
        client.last_of(&format!("HSET k{number} text {},FT.INFO all", words.join(".")));
    }

    // The cache gets three quarters of the memory that the index leaves. Without the index, it
    // could use more.
    let left_len = len_max - info(&server, "index_memory_bytes") * 4 / 3;
    client.last_of("SELECT 1");
    let mut key_count = 0;
    while key_count * 4000 < left_len * 3 / 4 {
        assert_eq!(client.last_of(&format!("SET {key_count:0>4000} v EX 9999")), "+OK");
        key_count += 1;
    }
    assert_eq!(client.last_of("CONFIG SET maxmemory-policy volatile-lru"), "+OK");
    eventually("the cache evicts", || {
        client.number("DBSIZE").unwrap() < key_count.try_into().unwrap()
    });
    assert_eq!(client.last_of("SELECT 0,FT.SEARCH all 0x1 NOCONTENT"), ":1 k0");
}

#[test]
fn a_new_index_waits_until_a_full_cache_has_made_room_r175() {
    let server = Server::start(&["--sync=never", "--max-memory=96MiB"]);
    let client = &mut Resp::connect(server.address());
    let len_max = info(&server, "key_memory_max_bytes");
    // Every word is unique, so the index uses far more memory than the data uses disk space.
    let text = |number| Vec::from_iter((0..100).map(|word| format!("{number}x{word}"))).join(".");
    let count = len_max / 2 / 6000;
    send_all(client, (0..count).map(|number| format!("HSET k{number} text {}", text(number))));
    assert_eq!(client.last_of("SELECT 1,CONFIG SET maxmemory-policy volatile-lru"), "+OK");
    for number in 0..len_max * 2 / 3 / 4000 {
        assert_eq!(client.last_of(&format!("SET {number:0>4000} v EX 9999")), "+OK");
    }
    let free_len = len_max - info(&server, "key_memory_bytes");

    client.last_of("SELECT 0,FT.CREATE all SCHEMA text TEXT NOSTEM");
    eventually("the index is built", || {
        let reply = client.last_of("FT.SEARCH all * LIMIT 0 0");
        assert!(!reply.starts_with("-OOM"), "{reply}");
        reply == format!(":{count}")
    });
    assert!(info(&server, "index_memory_bytes") > free_len);
}

#[test]
fn a_stored_definition_that_no_longer_parses_fails_only_its_index_r174() {
    let mut server = Server::start(&[]);
    let client = &mut Resp::connect(server.address());
    client.last_of("FT.CREATE old SCHEMA a NUMERIC,FT.CREATE good SCHEMA a TAG,HSET k a 1");
    client.last_of("SELECT 1,FT.CREATE other SCHEMA a TAG");
    server.kill();
    let (store, _) = Store::open(server.dir(), Config::default()).unwrap();
    let name = record_names::of_key(record_names::SYSTEM_DATABASE, b"{i}0");
    let slot = bitcask::SlotId::new(record_names::token_of(&name).slot().index()).unwrap();
    let buf = &mut Vec::new();
    let found = store.get(slot, &name, buf).unwrap().unwrap();
    let changed = str::from_utf8(found.value).unwrap().replace("NUMERIC", "RETIRED");
    let lsn = Lsn(found.lsn.0 + 1000);
    store
        .commit(store.append(&[Write::put(slot, lsn, &name, changed.as_bytes())]).unwrap())
        .unwrap();
    store.sync().unwrap();
    drop(store);

    server.start_again();
    let client = &mut Resp::connect(server.address());
    for request in ["FT.SEARCH old *", "FT.INFO old"] {
        let reply = client.last_of(request);
        assert!(reply.starts_with("-ERR the definition of the index old is not valid"), "{reply}");
    }
    for (request, expected) in [
        ("FT.SEARCH good * NOCONTENT", ":1 k"),
        ("SELECT 1,FT.SEARCH other *", ":0"),
        ("FLUSHDB", "+OK"),
        ("SELECT 0,FT.CREATE new SCHEMA a TAG,FT._LIST", "old good new"),
        ("FT.DROPINDEX old,FT._LIST", "good new"),
    ] {
        assert_eq!(client.last_of(request), expected, "{request}");
    }
}

#[test]
fn each_search_of_a_script_sees_the_changes_since_the_one_before_r88() {
    let server = Server::start(&["--sync=never"]);
    let client = &mut Resp::connect(server.address());
    client.last_of("FT.CREATE all SCHEMA n NUMERIC SORTABLE,HSET old n 0");
    let script = "local seen = {}
        local function look(...)
            table.insert(seen, redis.call('FT.SEARCH', 'all', '*', 'SORTBY', 'n', ...))
        end
        redis.call('HSET', 'a', 'n', 1, 'x', 'X', 'y', 'Y') look('RETURN', 1, 'n')
        redis.call('DEL', 'old') look('RETURN', 1, 'x')
        redis.call('HSET', 'b', 'n', 2) look()
        redis.call('HSET', 'a', 'n', 3) look('NOCONTENT')
        redis.call('SET', 'a', 'text') look('NOCONTENT')
        return seen";
    client.send(&["EVAL", script, "0"]);
    assert_eq!(client.gist(), ":2 old n 0 a n 1 :1 a x X :2 a n 1 x X y Y b n 2 :2 b a :1 b");
}
