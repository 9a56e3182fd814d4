//! Tests the guarantees of expiry and of key counts: a value whose TTL was renewed never appears to
//! be gone, and no acknowledged key is missed.

use std::time::{SystemTime, UNIX_EPOCH};

use harness::resp::Resp;
use harness::shim::Shim;
use harness::{Cluster, Line, Server, Setup, eventually};

/// The time allowed for sending a few commands before a key expires. An attempt that takes longer
/// is repeated with more time.
const LEAD_MS: u64 = 400;

fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis().try_into().unwrap()
}

fn pass(deadline_ms: u64) {
    eventually("the deadline has passed", || now_ms() > deadline_ms);
}

fn words(request: &str) -> Vec<&str> {
    request.split(' ').collect()
}

/// Sends a request on a new connection to each server.
fn send_to_all(cluster: &Cluster, request: &str) -> Vec<Resp> {
    let mut clients: Vec<_> = cluster.running().map(|it| Resp::connect(it.address())).collect();
    for client in &mut clients {
        client.send(&words(request));
    }
    clients
}

#[test]
fn a_key_whose_renewal_waits_for_its_sync_is_not_seen_to_expire_r76() {
    let shims = [(); 3].map(|()| Shim::new());
    let mut setup = Setup::steady(3);
    for (index, shim) in shims.iter().enumerate() {
        setup = setup.with_launch(index, shim.launch());
    }
    let cluster = setup.start();
    let holder = &mut Resp::connect(cluster.servers[cluster.primary("lease")].address());
    let mut lead_ms = LEAD_MS;
    eventually("a renewal has come in time", || {
        let deadline_ms = now_ms() + lead_ms;
        lead_ms *= 2;
        assert_eq!(holder.last_of(&format!("SET lease v PXAT {deadline_ms}")), "+OK");
        shims.iter().for_each(|shim| shim.hold_syncs(true));
        holder.send(&words("EXPIRE lease 1000"));
        pass(deadline_ms);
        let reads = [
            ("GET lease", "v"),
            ("EXISTS lease", ":1"),
            ("MGET lease other", "v $-1"),
            ("DBSIZE", ":1"),
            ("KEYS *", "lease"),
        ];
        let readers = reads.map(|(request, _)| send_to_all(&cluster, request));
        let mut lines: Vec<_> = cluster.running().map(|it| Line::connect(it.address())).collect();
        for line in &mut lines {
            line.try_send("get lease\n").unwrap();
        }
        // A wrong reply would need no sync. Waiting here gives it the chance to arrive first.
        pass(now_ms() + 100);
        shims.iter().for_each(|shim| shim.hold_syncs(false));
        if holder.gist() != ":1" {
            return false;
        }
        for ((request, reply), clients) in reads.into_iter().zip(readers) {
            for mut client in clients {
                assert_eq!(client.gist(), reply, "{request}");
            }
        }
        for line in &mut lines {
            assert_eq!(line.next().unwrap().trim_ascii_end(), b"get_success lease v");
        }
        true
    });
}

#[test]
fn every_server_reports_an_expired_value_as_missing_in_both_protocols_r76() {
    let cluster = Cluster::steady(3);
    let deadline_ms = now_ms() + LEAD_MS;
    let client = &mut Resp::connect(cluster.servers[0].address());
    assert_eq!(client.last_of(&format!("SET lease v PXAT {deadline_ms}")), "+OK");
    pass(deadline_ms);
    let answer = cluster.servers[cluster.primary("never")].ask("get never");
    for server in &cluster.servers {
        assert_eq!(server.ask("get lease"), answer.replace("never", "lease"));
        assert_eq!(Resp::connect(server.address()).last_of("GET lease"), "$-1");
    }
}

#[test]
fn the_time_to_live_of_a_put_that_waits_for_a_script_counts_from_its_execution() {
    const SCRIPT: &str = "local n = 0 for i = 1, tonumber(ARGV[1]) do n = n + i end
        redis.call('set', KEYS[1], 'script') redis.call('set', KEYS[2], 'script')";
    const TTL_MS: u64 = 1_000_000;
    let server = Server::start(&["--max-script-ms", "30000"]);
    let connect = || Resp::connect(server.address());
    let [mut runner, mut writer, mut reader] = [connect(), connect(), connect()];
    let mut line = server.connect();
    let mut loop_count = 25_000_000_u64;
    let mut lead_ms = 0;
    eventually("both puts have waited for the script", || {
        loop_count *= 2;
        writer.words("DEL a b");
        runner.send(&["EVAL", SCRIPT, "2", "a", "b", &loop_count.to_string()]);
        // After this wait, the script should be running and holding the locks of its keys. A busy
        // machine needs more attempts.
        lead_ms += LEAD_MS;
        pass(now_ms() + lead_ms);
        writer.send(&["PSETEX", "a", &TTL_MS.to_string(), "v"]);
        line.send(format!("with ttl={TTL_MS} put b v\n"));
        pass(now_ms() + 100);
        let waiting_at_ms = now_ms();
        let have_waited =
            reader.number("EXISTS a") == Some(0) && reader.number("EXISTS b") == Some(0);
        assert_eq!([runner.gist(), writer.gist()], ["$-1", "+OK"]);
        assert!(line.line().starts_with("put_"));
        if !have_waited {
            return false;
        }
        for key in ["a", "b"] {
            let deadline_ms = writer.number(&format!("PEXPIRETIME {key}")).unwrap().unsigned_abs();
            assert!(deadline_ms >= waiting_at_ms + TTL_MS, "{key}");
        }
        true
    });
}

#[test]
fn a_watch_fails_for_a_later_expiry_but_not_for_the_sweep_of_an_earlier_one_r45() {
    let alone = Server::start(&[]);
    let cluster = Cluster::steady(3);
    // The hash and the string have their primaries on other servers, so the requests are forwarded.
    let keys = (0..).map(|number| format!("k{number}")).filter(|key| cluster.primary(key) != 0);
    let [hash, string] = <[_; 2]>::try_from(keys.take(2).collect::<Vec<_>>()).unwrap();
    for server in [&alone, &cluster.servers[0]] {
        let client = &mut Resp::connect(server.address());
        let exec = format!("MULTI,HINCRBY {hash} n 1,EXEC");
        let expire = |client: &mut Resp| {
            let deadline_ms = now_ms() + LEAD_MS;
            client.last_of(&format!(
                "HSET {hash} n 1 stays 1,HPEXPIREAT {hash} {deadline_ms} FIELDS 1 n"
            ));
            deadline_ms
        };
        eventually("the field is watched in time", || {
            let deadline_ms = expire(client);
            let is_in_time = client.last_of(&format!("WATCH {hash},HEXISTS {hash} n")) == ":1";
            pass(deadline_ms);
            let reply = client.last_of(&exec);
            assert!(!is_in_time || reply == "*-1", "{reply}");
            is_in_time
        });

        let deadline_ms = expire(client);
        client.last_of(&format!("SET {string} v PXAT {deadline_ms}"));
        pass(deadline_ms);
        assert_eq!(client.last_of(&format!("WATCH {hash} {string}")), "+OK");
        // With these events enabled, expired values are deleted actively. The events of keys that
        // expire later prove that the sweeps have run.
        let listener = &mut Resp::connect(server.address());
        assert_eq!(listener.last_of("CONFIG SET notify-keyspace-events Kxh"), "+OK");
        listener.last_of("SUBSCRIBE __keyspace@0__:later");
        let other = &mut Resp::connect(server.address());
        for (requests, event) in [
            ("SET later v PX 1", " expired"),
            ("HSET later n 1 stays 1,HPEXPIRE later 1 FIELDS 1 n", " hexpired"),
        ] {
            other.last_of(requests);
            eventually(event, || listener.gist().ends_with(event));
        }
        assert_eq!(client.last_of(&exec), ":1");
    }
}

#[test]
fn counts_and_lists_have_every_acknowledged_key_in_a_failover_r77() {
    const KEY_COUNT: usize = 3000;
    let mut cluster = Setup::of(3).with_many_slots().start();
    let mut clients = [1, 2].map(|index| Resp::connect(cluster.servers[index].address()));
    let sets: Vec<_> = (0..KEY_COUNT).map(|number| format!("SET k{number} v")).collect();
    eventually("all keys are stored", || {
        clients[0].send_together(&sets);
        sets.iter().filter(|_| clients[0].gist() == "+OK").count() == KEY_COUNT
    });
    cluster.servers[0].kill();
    let [counter, lister] = &mut clients;
    eventually("both have an answer", || {
        counter.send(&["DBSIZE"]);
        lister.send(&["KEYS", "*"]);
        let count = counter.gist();
        let keys = lister.gist();
        assert!(count.starts_with('-') || count == format!(":{KEY_COUNT}"), "{count}");
        assert!(keys.starts_with('-') || words(&keys).len() == KEY_COUNT);
        !count.starts_with('-') && !keys.starts_with('-')
    });
}
