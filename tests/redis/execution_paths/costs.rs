//! Tests what requests cost, by counting script starts, syncs, bytes and operations.

use harness::{Server, Setup, eventually};

use super::{client_at, eval, in_each_layout, metric, sum_of};

#[test]
fn a_slow_script_starts_twice_at_most_and_once_at_later_calls_r87() {
    let slow = "redis.call('get', 'a')
        local begun = os.clock() while os.clock() < begun + 0.15 do end
        return redis.call('persist', 'a')";
    in_each_layout(&[], |servers| {
        // The key is created because a standalone server also compares the version of an absent key
        // (R60), and that version changes when the slot's tombstone floor rises.
        if servers.len() == 1 {
            client_at(servers, 0).words("SET a 1");
        }
        for (turn, keys) in [&["a"][..], &["a", "b"], &["c"], &[]].iter().enumerate() {
            let client = &mut client_at(servers, turn);
            let start_counts = [(); 2].map(|()| {
                let before = sum_of(servers, "script_starts");
                assert_eq!(eval(client, &format!("{slow} -- {turn}"), keys), ":0");
                sum_of(servers, "script_starts") - before
            });
            assert!(matches!(start_counts, [1 | 2, 1]), "{keys:?}: {start_counts:?}");
        }
    });
}

#[test]
fn a_pipeline_of_writes_and_messages_shares_its_syncs_and_keeps_their_order_r56() {
    in_each_layout(&[], |servers| {
        let [mut writer, mut subscriber, mut reader] = [0, 1, 2].map(|it| client_at(servers, it));
        subscriber.last_of("SUBSCRIBE c");
        let before = metric(&servers[0], "syncs");
        let pairs = (0..300).flat_map(|key| [format!("SET {key} v"), format!("PUBLISH c {key}")]);
        writer.send_together(&pairs.collect::<Vec<_>>());
        for key in 0..300 {
            assert_eq!(subscriber.gist(), format!("message c {key}"));
            assert_eq!(reader.last_of(&format!("GET {key}")), "v");
        }
        (0..300).for_each(|_| assert_eq!([writer.gist(), writer.gist()], ["+OK", ":1"]));
        let sync_count = metric(&servers[0], "syncs") - before;
        // A relaxed database syncs in the background, as often as the disk allows.
        let is_relaxed = writer.last_of("CONFIG GET relaxed-databases").ends_with("0,1");
        assert!(is_relaxed || sync_count < 60, "{sync_count} syncs at {} servers", servers.len());
    });
}

#[test]
fn a_pipeline_of_appends_writes_its_key_once_for_each_commit_r68() {
    let check = |servers: &[Server]| {
        for turn in 0..servers.len() {
            let before = sum_of(servers, "disk_bytes");
            let mut client = client_at(servers, turn);
            client.send_together(&vec![format!("APPEND log{turn} {}", "x".repeat(100)); 1000]);
            (1..=1000).for_each(|count| assert_eq!(client.gist(), format!(":{}", 100 * count)));
            let len = (sum_of(servers, "disk_bytes") - before) / servers.len().min(3) as u64;
            assert!(len < 1_500_000, "{len} bytes in each copy");
        }
    };
    in_each_layout(&[], check);
    check(&[Server::start(&["--sync", "never"])]);
}

#[test]
fn reads_of_a_quiet_slot_need_no_state_machine_and_stay_at_a_member_r87() {
    let elements: String = (0..600).map(|number| format!(" {number} {number}")).collect();
    let reads = [
        ("HSET", "HGET k 7", "7"),
        ("RPUSH", "LRANGE k 2 4", "1 1 2"),
        ("ZADD", "ZRANGE k 5 6", "5 6"),
        ("SADD", "MULTI,SCARD k,SISMEMBER k 5,EXEC", ":600 :1"),
        ("HSET", "EVAL_RO return(redis.call(unpack(ARGV))) 1 k HLEN k", ":600"),
    ];
    in_each_layout(&[], |servers| {
        let outsider_count = servers.len().saturating_sub(3) as u64;
        for (write, read, expected) in reads {
            client_at(servers, 0).last_of(&format!("DEL k,{write} k{elements}"));
            eventually(read, || {
                let counts = || ["operations", "requests_forwarded"].map(|it| sum_of(servers, it));
                let [operation_count, forwarded_count] = counts();
                for turn in 0..servers.len() {
                    assert_eq!(client_at(servers, turn).last_of(read), expected);
                }
                counts() == [operation_count, forwarded_count + outsider_count]
            });
        }
    });
}

#[test]
fn a_command_over_all_keys_asks_each_server_at_most_once_r98() {
    in_each_layout(&[], |servers| {
        let client = &mut client_at(servers, 0);
        let mut assert_asks = |command: &str, reply_start: &str, question_count_max: usize| {
            // Retried, because a slot that is not served yet needs an extra request.
            eventually(command, || {
                let before = sum_of(servers, "requests_forwarded");
                let reply = client.words(command);
                assert!(reply.starts_with(reply_start), "{command}: {reply}");
                sum_of(servers, "requests_forwarded") - before <= question_count_max as u64
            });
        };
        let other_count = servers.len() - 1;
        let mset = |keys: std::ops::Range<usize>| {
            let pairs: String = keys.map(|number| format!(" key{number} v")).collect();
            assert_eq!(client_at(servers, 0).last_of(&format!("MSET{pairs}")), "+OK");
        };
        assert_asks("SCAN 0", "*2\r\n$1\r\n0\r\n*0\r\n", other_count);
        mset(0..10);
        assert_asks("SCAN 0 COUNT 11", "*2\r\n$1\r\n0\r\n*10\r\n", other_count);
        assert_asks("KEYS *", "*10\r\n", other_count);
        mset(10..5000);
        assert_asks("KEYS key123*", "*11\r\n", other_count);
        assert_asks("DBSIZE", ":5000\r\n", other_count);
        assert_asks("RANDOMKEY", "$", 1);
    });
}

#[test]
fn a_write_that_changes_nothing_is_answered_like_a_read_r87() {
    let missing: String = (0..100).map(|number| format!(" missing{number}")).collect();
    let cluster = Setup::steady(3).start();
    let servers = &cluster.servers[..];
    client_at(servers, 0).last_of("SET lock a,SADD set a");
    for turn in 0..servers.len() {
        for (write, reply) in [
            (format!("DEL{missing}"), ":0\r\n"),
            ("SET lock b NX PX 5000".to_owned(), "$-1\r\n"),
            ("SADD set a".to_owned(), ":0\r\n"),
            ("LPOP list".to_owned(), "$-1\r\n"),
        ] {
            eventually(&write, || {
                let counts = || ["operations", "requests_forwarded"].map(|it| sum_of(servers, it));
                let before = counts();
                assert_eq!(client_at(servers, turn).words(&write), reply);
                counts() == before
            });
        }
    }

    // Such a write still sees every write that was acknowledged before it, at any server.
    let mut writer = client_at(servers, 0);
    for number in 0..200 {
        // A new connection first tries to execute its first write as a read.
        let mut other = client_at(servers, number);
        assert_eq!(writer.last_of(&format!("LPUSH list {number}")), ":1");
        assert_eq!(other.last_of("LPOP list"), number.to_string());
    }
}
