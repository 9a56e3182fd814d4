//! Indexes beside eviction and the limit of memory (R175), and their other limits.

use std::thread;

use harness::resp::Resp;
use harness::{Server, Setup, eventually, kvclient};

/// Sends requests that must succeed.
fn send_all(client: &mut Resp, requests: impl Iterator<Item = String>) {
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
fn an_index_that_outgrows_the_memory_is_freed_and_writes_go_on_r175() {
    let cluster = Setup::steady(1).with_servers(&["--sync=never", "--max-memory=128MiB"]).start();
    let server = &cluster.servers[0];
    let client = &mut Resp::connect(server.address());
    client.last_of("FT.CREATE small SCHEMA none TAG,FT.CREATE large SCHEMA text TEXT NOSTEM");
    // Each word is new, and takes far more memory than disk.
    let text =
        |number| (0..2000).map(|word| format!("{number}x{word}")).collect::<Vec<_>>().join(".");
    send_all(client, (0..700).map(|number| format!("HSET k{number} text {}", text(number))));
    let refusal = "-OOM the index large needs more memory than --max-memory leaves";
    eventually("it is freed", || client.last_of("FT.SEARCH large 1x1 NOCONTENT") == refusal);
    assert!(client.last_of("FT.INFO large").contains("status OOM failure"));
    assert!(server.log().contains("freed the index large of database 0"));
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
