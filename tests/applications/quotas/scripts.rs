//! Tests the quotas that contain an application which runs endless scripts, or fills the memory for
//! loaded scripts.

use std::io::ErrorKind;
use std::time::Duration;

use harness::resp::Resp;
use harness::wait::DEADLINE;
use harness::{Server, Setup, eventually};

use super::{add, log_in};
use crate::server::memory_limit::info;

/// Flags with a time limit so long that no endless script is stopped during a test.
const FLAGS: [&str; 2] = ["--max-script-ms=60000", "--sync=never"];

/// A script that uses 0.4 s of CPU time.
const LONG: &str = "local begun = os.clock() while os.clock() - begun < 0.4 do end \
                    return redis.call('INCR', KEYS[1])";

/// Starts endless scripts, each with a key of its own, and waits until the server has begun them.
fn start_endless(server: &Server, password: &str, count: usize) -> Vec<Resp> {
    let start_count = info(server, "script_starts");
    let start = |number: usize| {
        let mut client = log_in(server, password);
        client.send(&["EVAL", "while true do end", "1", &format!("key{number}")]);
        client
    };
    let clients = (0..count).map(start).collect();
    eventually("they have begun", || info(server, "script_starts") >= start_count + count);
    clients
}

/// Returns a client's next reply if it has already arrived.
fn arrived(client: &mut Resp) -> Option<String> {
    client.set_read_timeout(Duration::from_millis(1));
    let reply = client.try_reply();
    client.set_read_timeout(DEADLINE);
    match reply {
        Ok(reply) => Some(String::from_utf8(reply).unwrap()),
        Err(error) if error.kind() == ErrorKind::WouldBlock => None,
        Err(error) => panic!("{error}"),
    }
}

/// Runs scripts at `server`, and sends `SCRIPT KILL` to `far`.
fn check_beside_endless_scripts(server: &Server, far: &Server) {
    let [endless, other] = ["endless", "other"].map(|name| add(server, name, "store"));
    let mut stuck = start_endless(server, &endless, 20);
    for mut client in [log_in(server, &other), Resp::connect(server.address())] {
        assert_eq!(client.ask(&["EVAL", LONG, "1", "key0"]), b":1\r\n");
    }
    assert!(log_in(far, &other).last_of("SCRIPT KILL").starts_with("-NOTBUSY"));
    assert_eq!(stuck.iter_mut().find_map(arrived), None);

    // Both the application's own `SCRIPT KILL` and the operator's can stop its scripts.
    for mut killer in [log_in(far, &endless), Resp::connect(far.address())] {
        eventually("a script is killed", || killer.last_of("SCRIPT KILL") == "+OK");
        let reply = harness::eventually_some("it ends", || stuck.iter_mut().find_map(arrived));
        assert!(reply.starts_with("-ERR Script killed"), "{reply}");
    }
}

#[test]
fn a_long_script_does_not_wait_for_another_applications_endless_ones_r123() {
    let server = Server::start(&FLAGS);
    check_beside_endless_scripts(&server, &server);
}

#[test]
fn a_long_script_does_not_wait_for_another_applications_endless_ones_in_a_cluster_r123() {
    let cluster = Setup::steady(2).with_servers(&FLAGS).start_with_past();
    check_beside_endless_scripts(&cluster.servers[0], &cluster.servers[1]);
}

#[test]
fn a_third_applications_long_script_waits_and_gets_the_next_turn_r123() {
    let server = Server::start(&FLAGS);
    let [first, second, third] = ["first", "second", "third"].map(|it| add(&server, it, "store"));
    let mut stuck = start_endless(&server, &first, 5);
    let mut also_stuck = start_endless(&server, &second, 5);
    let mut client = log_in(&server, &third);
    // By the time this returns, each started script is either running as a long script or waiting
    // in the queue.
    assert_eq!(client.ask(&["EVAL_RO", "return 1", "0"]), b":1\r\n");
    client.send(&["EVAL", LONG, "1", "k"]);
    client.set_read_timeout(Duration::from_secs(3));
    assert!(client.try_reply().is_err(), "three long scripts have run at once");
    client.set_read_timeout(DEADLINE);

    assert_eq!(log_in(&server, &first).last_of("SCRIPT KILL"), "+OK");
    assert_eq!(client.gist(), ":1");
    assert_eq!(stuck.iter_mut().filter_map(arrived).count(), 1);
    assert_eq!(also_stuck.iter_mut().find_map(arrived), None);
}

/// Returns a script that counts as `len` bytes of the memory for scripts.
fn source(number: usize, len: usize) -> String {
    let start = format!("return {number}");
    let padding = " ".repeat(len - 200 - start.len());
    start + &padding
}

#[test]
fn an_application_can_load_scripts_up_to_exactly_its_quota_r123() {
    let server = Server::start(&["--max-memory=256MiB"]);
    let [greedy, other] = ["greedy", "other"].map(|name| add(&server, name, "store"));
    let [greedy, other] = &mut [&greedy, &other].map(|password| log_in(&server, password));
    let load = |client: &mut Resp, number, len| {
        String::from_utf8(client.ask(&["SCRIPT", "LOAD", &source(number, len)])).unwrap()
    };
    // The quota is three quarters of four fifths of 8 MiB.
    let len_max = 5_033_165;
    let count = (0..3000).take_while(|number| load(greedy, *number, 4000).starts_with('$')).count();
    assert_eq!(count, len_max / 4000);
    let refusal = load(greedy, count, len_max % 4000 + 1);
    assert!(refusal.contains(&format!("{len_max} bytes together (this application's share)")));
    assert!(load(greedy, count, len_max % 4000).starts_with('$'));
    assert!(load(other, 0, 1 << 20).starts_with('$'));

    assert!(load(other, 1, 1 << 20).starts_with("-ERR the scripts of SCRIPT LOAD"));
    assert_eq!(greedy.last_of("SCRIPT FLUSH"), "+OK");
    assert!(load(other, 1, 1 << 20).starts_with('$'));
}

#[test]
fn a_flood_of_scripts_evicts_none_of_another_application_r123() {
    let server = Server::start(&["--max-memory=256MiB"]);
    let [noisy, quiet] = ["noisy", "quiet"].map(|name| add(&server, name, "store"));
    let [noisy, quiet] = &mut [&noisy, &quiet].map(|password| log_in(&server, password));
    let call = "EVALSHA e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0";
    for client in [&mut *noisy, &mut *quiet] {
        assert_eq!(client.ask(&["EVAL", "return 1", "0"]), b":1\r\n");
    }
    for number in 0..100 {
        assert!(noisy.ask(&["EVAL", &source(number, 50_000), "0"]).starts_with(b":"));
    }
    assert!(noisy.last_of(call).starts_with("-NOSCRIPT"));
    assert_eq!(quiet.last_of(call), ":1");
}
