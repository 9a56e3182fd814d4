//! Tests that one wrong clock destroys no data (R29), and that a script or transaction sees a
//! single time throughout its run (R40).

use harness::copies::assert_equal;
use harness::http::{get, site_of};
use harness::resp::Resp;
use harness::shim::Shim;
use harness::{Server, Setup, eventually, figure};

const KEY_COUNT: usize = 5000;
const TWO_HOURS: i64 = 7200;

/// Sends `request` once for each key, with `K` replaced by the key, and asserts that each reply is
/// `expected`.
fn assert_each(server: &Server, request: &str, expected: &str) {
    let mut client = Resp::connect(server.address());
    let requests: Vec<_> =
        (0..KEY_COUNT).map(|n| request.replace('K', &format!("key{n}"))).collect();
    client.send_together(&requests);
    for request in &requests {
        assert_eq!(String::from_utf8_lossy(&client.reply()), expected, "{request}");
    }
}

/// Overwrites a key until the server has finished two more merges.
fn merge(server: &Server) {
    let (mut client, value) = (Resp::connect(server.address()), "v".repeat(30_000));
    let merge_count = || figure(&server.ask("info"), "merges");
    let before = merge_count();
    eventually("merges run", || {
        client.ask(&["SET", "dead", &value]) == b"+OK\r\n" && merge_count() > before + 1
    });
}

#[test]
fn a_server_whose_clock_is_two_hours_ahead_expires_nothing_and_is_named_r29() {
    let shim = Shim::new();
    let setup = Setup::of(3).with_servers(&["--file-bytes", "64KiB", "--metrics-port", "0"]);
    let mut cluster = setup.with_launch(0, shim.launch()).start();
    assert_each(&cluster.servers[0], "SET K session EX 3600", "+OK\r\n");
    shim.set_clock_ahead(TWO_HOURS);
    for is_restarted in [false, true] {
        if is_restarted {
            cluster.servers[0].kill();
            cluster.servers[0].start_again();
            cluster.wait_until_level();
        }
        let server = &cluster.servers[0];
        merge(server);
        assert_each(server, "SET K intruder NX", "$-1\r\n");
        assert_each(server, "GET K", "$7\r\nsession\r\n");
    }
    let server = &cluster.servers[0];
    let mut client = Resp::connect(server.address());
    for key in cluster.keys() {
        assert_eq!(client.words(&format!("SET {key} 1 EX 600")), "+OK\r\n");
        let left = Resp::connect(cluster.servers[1].address()).number(&format!("TTL {key}"));
        assert!((500..=602).contains(&left.unwrap()), "{left:?}");
    }
    let named = |hint: &String| hint.contains(&format!("the clock of {} is 7", server.address()));
    eventually("the status names it", || cluster.status().hints.iter().any(named));
    assert!(server.log().contains("ms ahead of those of the other servers"));
    let (_, metrics) = get(site_of(server, "monitors"), "/metrics");
    assert!(metrics.contains("\nringcask_clock_skew_seconds 7"), "{metrics}");
    shim.set_clock_ahead(0);
    eventually("the warning ends", || !cluster.status().hints.iter().any(named));
    assert_equal(&mut cluster);
}

#[test]
fn merges_of_a_standalone_server_do_not_follow_a_jump_of_its_clock_r29() {
    let shim = Shim::new();
    let server = shim.launch().with_flags(["--file-bytes", "64KiB"].map(String::from)).start();
    assert_each(&server, "SET K session EX 3600", "+OK\r\n");
    merge(&server);
    shim.set_clock_ahead(TWO_HOURS);
    merge(&server);
    shim.set_clock_ahead(0);
    assert_each(&server, "GET K", "$7\r\nsession\r\n");
}

/// Lua code that loops `ARGV[1]` times.
const COMPUTE: &str = "for _ = 1, tonumber(ARGV[1]) do end";

/// Calls `check` at a standalone server, and at both servers of a cluster. For any key, one of
/// those is the primary and the other forwards.
fn on_every_route(check: impl Fn(&mut Resp)) {
    let no_sync = ["--sync", "never"];
    let standalone = Server::start(&no_sync);
    let cluster = Setup::steady(2).with_ecs(&["--replicas", "2"]).with_servers(&no_sync).start();
    for server in cluster.running().chain([&standalone]) {
        check(&mut Resp::connect(server.address()));
    }
}

/// Returns the results of `TIME` in a reply's text, in microseconds.
fn times_in(gist: &str) -> Vec<u64> {
    let numbers: Vec<u64> = gist.split(' ').filter_map(|word| word.parse().ok()).collect();
    numbers.chunks(2).map(|time| time[0] * 1_000_000 + time[1]).collect()
}

/// Sets the keys `a` and `b` to expire together after `ttl_ms`, and runs a script.
fn eval_before_expiry(client: &mut Resp, ttl_ms: u64, script: &[&str]) -> String {
    let at_ms = times_in(&client.last_of("TIME"))[0] / 1000 + ttl_ms;
    assert_eq!(client.last_of(&format!("SET a 1 PXAT {at_ms},SET b 1 PXAT {at_ms}")), "+OK");
    client.send(&[&["EVAL"], script].concat());
    client.gist()
}

#[test]
fn a_script_that_runs_past_an_expiry_sees_its_keys_throughout_or_never_r40() {
    on_every_route(|client| {
        for (second_look, declared) in [
            ("redis.call('strlen', 'a')", &["1", "a"][..]),
            ("redis.call('exists', 'a')", &["1", "a"]),
            ("redis.call('strlen', 'b')", &["2", "a", "b"]),
            // With these declared keys, the script becomes a transaction at once, and locks `b`
            // only when it reads it.
            ("redis.call('strlen', 'b')", &["2", "a", "c"]),
        ] {
            let source = format!(
                "local a = redis.call('strlen', 'a') {COMPUTE} return {{a, {second_look}}}"
            );
            let script = [&[&*source], declared, &["2000000"]].concat();
            let mut ttls_ms = [3, 6, 12, 25, 50, 100, 200].into_iter().cycle();
            eventually("the keys expire during a script", || {
                let seen = eval_before_expiry(client, ttls_ms.next().unwrap(), &script);
                assert!(seen == ":1 :1" || seen == ":0 :0", "{script:?}: {seen}");
                seen == ":1 :1" && client.last_of("EXISTS a") == ":0"
            });
        }
    });
}

#[test]
fn a_script_does_not_bring_back_a_value_that_expires_while_it_runs_r40() {
    // A value with 4 ms to live expires before any processor can finish this many steps.
    let step_count = 8_000_000;
    on_every_route(|client| {
        for (source, declared) in [
            (format!("local done = redis.call('persist', 'a') {COMPUTE} return done"), "1 a"),
            (format!("{COMPUTE} return redis.call('persist', 'a')"), "2 b c"),
        ] {
            let script = format!("EVAL {} {declared} {step_count}", source.replace(' ', "\t"));
            for _ in 0..2 {
                // Send the two commands separately. In one pipeline they could share a commit, and
                // the value would not expire in between.
                assert_eq!(client.last_of("SET a 1 PX 4"), "+OK");
                client.send_together(std::slice::from_ref(&script));
                assert_eq!(client.gist(), ":0", "{script}");
            }
        }
    });
}

#[test]
fn a_counter_that_a_transaction_creates_with_an_expiry_never_loses_it() {
    let compute = "local n = 0 while n < 1e6 do n = n + 1 end".replace(' ', "\t");
    on_every_route(|client| {
        for (ttl_ms, key) in [2, 4, 8, 16].into_iter().flat_map(|ms| [(ms, "k"), (ms, "other")]) {
            assert_eq!(client.last_of(&format!("SET k 0 PX {ttl_ms}")), "+OK");
            let requests =
                format!("MULTI,SET k 0 PX 20 NX,EVAL {compute} 1 {key},INCR k,PTTL k,EXEC");
            let replies = client.last_of(&requests);
            let left_ms = replies.rsplit(':').next().unwrap().parse::<i64>();
            assert!(matches!(left_ms, Ok(1..=20)), "{replies}");
        }
    });
}

#[test]
fn each_script_and_time_command_in_a_pipeline_or_transaction_gets_a_later_microsecond() {
    on_every_route(|client| {
        let mut times = Vec::new();
        for keys in ["1 a", "2 a b", "0"] {
            let script = format!("EVAL return(redis.call('time')) {keys}");
            let mut requests = vec![script; 50];
            requests.extend(["TIME", "TIME"].map(String::from));
            client.send_together(&requests);
            times.extend(requests.iter().flat_map(|_| times_in(&client.gist())));
            times.extend(times_in(&client.last_of(&format!("MULTI,{},EXEC", requests.join(",")))));
        }
        assert_eq!(times.len(), 3 * 2 * 52);
        assert!(times.is_sorted_by(|a, b| a < b), "{times:?}");
    });
}

#[test]
fn scripts_that_wait_for_one_key_get_their_times_in_the_order_of_their_commits() {
    let cluster = Setup::steady(3).with_servers(&["--sync", "never"]).start();
    let note_times = |server: &Server| {
        let mut client = Resp::connect(server.address());
        for keys in ["1 log", "2 log other", "0"].repeat(20) {
            let script =
                format!("EVAL return(redis.call('rpush','log',unpack(redis.call('time')))) {keys}");
            eventually("the script is executed", || client.number(&script).is_some());
        }
    };
    std::thread::scope(|scope| {
        for server in cluster.running().chain(cluster.running()) {
            scope.spawn(|| note_times(server));
        }
    });
    let times = times_in(&Resp::connect(cluster.servers[0].address()).last_of("LRANGE log 0 -1"));
    assert!(times.len() >= 6 * 60 && times.is_sorted_by(|a, b| a < b), "{times:?}");
}

#[test]
fn time_rises_when_the_clock_is_set_back_and_keys_keep_their_time_to_live() {
    let shim = Shim::new();
    let server = shim.launch().start();
    let mut client = Resp::connect(server.address());
    let before = times_in(&client.last_of("TIME"));
    shim.set_clock_ahead(-50);
    assert!(times_in(&client.last_of("TIME")) > before);
    assert_eq!(client.last_of("SET k 1 EX 40,MULTI,INCR k,TIME,EXEC,GET k"), "2");
}
