//! Tests that a script which fits into memory alone waits for its memory when many run at once
//! (R78).

use harness::resp::Resp;
use harness::{Server, Setup};

use super::{assert_unharmed, at_once, clients_of};

/// The time limit is so high that no script reaches it.
const FLAGS: [&str; 2] = ["--max-memory=256MiB", "--max-script-ms=60000"];

/// A script that increments a counter inside a JSON document, and returns the count.
const COUNT: &str = "local all = cjson.decode(redis.call('GET', KEYS[1]))
    all[1].id = all[1].id + 1
    redis.call('SET', KEYS[1], cjson.encode(all))
    return all[1].id";

/// Like `COUNT`, but deletes the document if decoding fails. So it would mistake a lack of memory
/// for a broken document.
const COUNT_OR_DELETE: &str =
    "local is_valid, all = pcall(cjson.decode, redis.call('GET', KEYS[1]))
    if not is_valid then return -redis.call('DEL', KEYS[1]) end
    all[1].id = all[1].id + 1
    redis.call('SET', KEYS[1], cjson.encode(all))
    return all[1].id";

fn run(client: &mut Resp, script: &str, index: usize) -> String {
    String::from_utf8(client.ask(&["EVAL", script, "1", &format!("document{index}")])).unwrap()
}

/// Makes eight clients at once decode and encode a megabyte of JSON, each in its own key.
fn count_in_a_crowd(server: &Server) {
    let items = (0..30_000).map(|id| format!(r#"{{"id":{id},"n":"u{id}","t":[1,2]}}"#));
    let document = format!("[{}]", items.collect::<Vec<_>>().join(","));
    let mut clients = clients_of(server, 8);
    for (index, client) in clients.iter_mut().enumerate() {
        assert_eq!(client.ask(&["SET", &format!("document{index}"), &document]), b"+OK\r\n");
    }
    at_once(&mut clients, |index, client| {
        assert_eq!(run(client, COUNT, index), ":1\r\n");
        assert_eq!(run(client, COUNT_OR_DELETE, index), ":2\r\n");
    });

    let endless = "local all = {} for n = 1, 1e9 do all[n] = string.rep('x', 1e5) .. n end";
    let reply = run(&mut clients[0], endless, 0);
    assert!(reply.starts_with("-ERR the script needs too much memory"), "{reply}");
}

#[test]
fn eight_scripts_that_each_fit_alone_all_succeed_at_a_standalone_server_r78() {
    let server = Server::start(&FLAGS);
    count_in_a_crowd(&server);
    assert_unharmed(&server);
}

#[test]
fn eight_scripts_that_each_fit_alone_all_succeed_in_a_cluster_r78() {
    let cluster = Setup::steady(3).with_servers(&FLAGS).start();
    count_in_a_crowd(&cluster.servers[0]);
    cluster.servers.iter().for_each(assert_unharmed);
}
