//! Tests that load which saturates the processors gets no member removed.

use std::iter::repeat_with;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use harness::oracle::End;
use harness::resp::Resp;
use harness::{Cluster, Server, Setup, eventually};

use crate::cluster::liveness::{OK, assert_nobody_accused, crowd, retry_until_done};

#[test]
fn fifty_writers_of_4_mb_get_no_server_removed_and_no_small_write_refused_r26() {
    let cluster = Setup::of(3).with_many_slots().start();
    let value = vec![b'v'; 4_000_000];
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            let mut client = Resp::connect(cluster.servers[0].address());
            for count in (0_u64..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
                assert_eq!(client.words(&format!("SET small{count} 1")).as_bytes(), OK);
            }
        });
        let _end = End(&is_over);
        crowd(&cluster, 50, |index, server| {
            let key = format!("large{index}");
            let mut client = Resp::connect(server.address());
            retry_until_done(&mut client, &[b"SET", key.as_bytes(), &value]);
            let mut line = cluster.servers[cluster.primary(&key)].connect();
            eventually("the line is not refused", || {
                line.send([b"put ", key.as_bytes(), b" ", &value, b"\n"].concat());
                let reply = line.line();
                assert!(
                    reply.starts_with("put_update") || reply.contains("too many writes"),
                    "{reply}"
                );
                reply.starts_with("put_update")
            });
        });
    });
    assert_nobody_accused(&cluster);
}

#[test]
fn fifty_clients_with_long_scripts_and_a_long_transaction_get_no_server_removed_r16() {
    const SCRIPT: &[u8] = b"for i = 1, tonumber(ARGV[1]) do end return redis.call('incr', KEYS[1])";
    let probe = Server::start(&["--max-script-ms", "100"]);
    let mut client = Resp::connect(probe.address());
    let mut is_in_time = |count: &u64| {
        client
            .ask(&[b"EVAL", SCRIPT, b"1", b"probe", count.to_string().as_bytes()])
            .starts_with(b":")
    };
    // Choose a loop that takes a quarter to a half of the time limit of 100 ms.
    let longest = (16..40).map(|power| 1 << power).take_while(&mut is_in_time).last().unwrap();
    let count = (longest / 2).to_string();
    // These servers have the default time limit, so a script that runs slower than in the probe
    // does not fail.
    let cluster = Cluster::of(3);
    let mut client = Resp::connect(cluster.servers[0].address());
    crowd(&cluster, 50, |_, server| {
        let mut client = Resp::connect(server.address());
        for _ in 0..3 {
            retry_until_done(&mut client, &[b"EVAL", SCRIPT, b"1", b"counter", count.as_bytes()]);
        }
    });
    assert_eq!(client.words("GET counter"), "$3\r\n150\r\n");
    let mut requests = vec![format!("APPEND log {}", "x".repeat(1000)); 3000];
    requests.insert(0, "MULTI".into());
    client.send_together(&requests);
    requests.iter().for_each(|_| drop(client.reply()));
    assert!(client.words("EXEC").ends_with(":3000000\r\n"));
    assert_nobody_accused(&cluster);
}

#[test]
fn many_scripts_that_run_to_their_time_limit_get_no_server_removed_r16() {
    let cluster = Setup::of(3).with_servers(&["--max-script-ms", "100"]).start();
    crowd(&cluster, 48, |_, server| {
        let mut client = Resp::connect(server.address());
        let mut replies = repeat_with(|| client.ask(&["EVAL", "while true do end", "1", "k"]));
        // Retry, because a script that has waited too long for its turn is refused without effect.
        let reply = replies.find(|reply| !reply.starts_with(b"-TRYAGAIN")).unwrap();
        assert!(reply.starts_with(b"-ERR the script took too long"), "{}", reply.escape_ascii());
    });
    assert_nobody_accused(&cluster);
}
