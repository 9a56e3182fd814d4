//! Tests `FT.ALTER` and index aliases in real servers (R174). `answers/altering.jsonl` checks their
//! replies.

use std::thread;

use harness::resp::Resp;
use harness::{Server, Setup, eventually};

use super::limits::send_all;

const NO_SYNC: [&str; 1] = ["--sync=never"];

const SHELF: &str = "FT.CREATE books PREFIX 1 book: SCHEMA title TEXT,\
                     HSET book:1 title Emma weight 300,HSET book:2 title Ulysses weight 900,\
                     FT.ALTER books SCHEMA ADD weight NUMERIC,FT.ALIASADD shelf books";

const HEAVY: &str = "FT.SEARCH shelf @weight>500 NOCONTENT";

#[test]
fn added_fields_and_aliases_survive_a_kill_and_a_failover_r174() {
    let mut server = Server::start(&[]);
    assert_eq!(Resp::connect(server.address()).last_of(SHELF), "+OK");
    server.kill();
    server.start_again();
    assert_eq!(Resp::connect(server.address()).last_of(HEAVY), ":1 book:2");

    let mut cluster = Setup::of(3).with_servers(&NO_SYNC).start();
    assert_eq!(Resp::connect(cluster.servers[0].address()).last_of(SHELF), "+OK");
    cluster.servers[0].kill();
    let client = &mut Resp::connect(cluster.servers[1].address());
    eventually("the others answer", || {
        let reply = client.last_of(HEAVY);
        assert!(reply == ":1 book:2" || reply.starts_with("-TRYAGAIN"), "{reply}");
        reply.starts_with(':')
    });
}

#[test]
fn searches_find_all_documents_while_fields_are_added_and_an_alias_moves_r175() {
    let cluster = Setup::steady(3).with_servers(&NO_SYNC).start();
    let [client, other] = &mut [0, 1].map(|it| Resp::connect(cluster.servers[it].address()));
    client.last_of("FT.CREATE one SCHEMA a TAG,FT.CREATE two SCHEMA a TAG,FT.ALIASADD all one");
    send_all(client, (0..1000).map(|number| format!("HSET k{number} a 1")));
    thread::scope(|scope| {
        let changer = scope.spawn(|| {
            let replies = (0..6).map(|round| {
                let index = ["one", "two"][round % 2];
                client.last_of(&format!(
                    "FT.ALIASUPDATE all {index},FT.ALTER all SCHEMA ADD a AS n{round} NUMERIC,\
                 FT.SEARCH {index} @n{round}>0 LIMIT 0 0"
                ))
            });
            assert_eq!(Vec::from_iter(replies), [":1000"; 6]);
        });
        while !changer.is_finished() {
            assert_eq!(other.last_of("FT.SEARCH all @a:{1} LIMIT 0 0"), ":1000");
        }
    });
}

#[test]
fn a_cursor_outlasts_an_added_field_and_a_transaction_finds_its_own_value_in_one() {
    let server = Server::start(&NO_SYNC);
    let client = &mut Resp::connect(server.address());
    client.last_of(SHELF);
    let page = client.last_of("FT.AGGREGATE shelf * LOAD 1 title WITHCURSOR COUNT 1");
    let (_, id) = page.rsplit_once(" :").unwrap();
    let read = format!("FT.ALTER shelf SCHEMA ADD year NUMERIC,FT.CURSOR READ books {id}");
    assert_eq!(client.last_of(&read), ":2 title Ulysses :0");
    let own = "MULTI,HSET book:1 year 1815,FT.SEARCH shelf @year>0 NOCONTENT,EXEC";
    assert_eq!(client.last_of(own), ":1 :1 book:1");
}

#[test]
fn added_fields_that_do_not_fit_into_memory_are_rolled_back_r175() {
    let server = Server::start(&["--sync=never", "--max-memory=64MiB"]);
    let client = &mut Resp::connect(server.address());
    client.last_of("FT.CREATE all SCHEMA none TAG,FT.ALIASADD alias all");
    // Every word is unique, so the index uses far more memory than the data uses disk space.
    let text = |number| Vec::from_iter((0..1000).map(|word| format!("{number}x{word}"))).join(".");
    send_all(client, (0..100).map(|number| format!("HSET k{number} text {}", text(number))));
    let fields = Vec::from_iter((0..6).map(|number| format!("text AS t{number} TEXT NOSTEM")));
    let alter = format!("FT.ALTER all SCHEMA ADD {}", fields.join(" "));
    // Retry, because on a busy machine the command may return before the memory is used up.
    eventually("the command sees that", || {
        let reply = client.last_of(&alter);
        if reply == "+OK" {
            client.last_of("FT.DROPINDEX all,FT.CREATE all SCHEMA none TAG,FT.ALIASADD alias all");
        }
        reply.starts_with("-OOM") && reply.contains("no field was added")
    });
    eventually("it serves again", || client.last_of("FT.SEARCH alias * LIMIT 0 0") == ":100");
    assert!(client.last_of("FT.SEARCH all @t0:1x1").contains("Unknown field"));
}

#[test]
fn a_cursor_is_read_through_an_alias_that_has_moved_but_not_through_another_index_r195() {
    let cluster = Setup::steady(2).with_servers(&NO_SYNC).start();
    let [client, other] = &mut [0, 1].map(|it| Resp::connect(cluster.servers[it].address()));
    client.last_of(SHELF);
    let page = client.last_of("FT.AGGREGATE shelf * LOAD 1 title WITHCURSOR COUNT 1");
    let (_, id) = page.rsplit_once(" :").unwrap();
    other.last_of("FT.CREATE new SCHEMA a TAG,FT.ALIASUPDATE shelf new");
    assert!(other.last_of(&format!("FT.CURSOR READ new {id}")).starts_with("-Cursor not found"));
    assert_eq!(other.last_of(&format!("FT.CURSOR READ shelf {id}")), ":2 title Ulysses :0");
}
