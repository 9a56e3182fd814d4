//! Tests transactions at their limits, with many clients, and alongside long scripts.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

use harness::resp::Resp;
use harness::{Cluster, Server, Setup, eventually, figure};

use crate::redis::scripts::tick_count;
use crate::redis::transactions::{NO_SYNC, ask, command};

/// Moves one unit from the first key to the second, and returns their sum.
const TRANSFER: &str = "return redis.call('decr', KEYS[1]) + redis.call('incr', KEYS[2])";

/// Returns the numbers in the reply to `MGET`.
fn numbers(reply: &str) -> Vec<i64> {
    let values = reply.lines().skip(1).filter(|line| !line.starts_with('$'));
    values.map(|line| line.parse().unwrap_or_else(|_| panic!("{reply}"))).collect()
}

#[test]
fn a_transaction_behaves_the_same_below_and_above_the_sizes_at_which_it_is_split() {
    const FILL: &str = "for n = 1, ARGV[1] do redis.call('incr', 'filled' .. n) end return 1";
    let cluster = Setup::steady(3).with_servers(&NO_SYNC).start();
    let mut client = Resp::connect(cluster.servers[0].address());
    assert_eq!(client.words("SELECT 1"), "+OK\r\n");
    // Each change counts as 64 bytes more than its name and value.
    let value = "v".repeat((3 << 20) - 64 - record_names::of_key(1, b"{large}0").len());
    for (request, reply, key_count) in [
        (command("MSET", "key", 1024, Some("1")), "+OK\r\n", 1024),
        (command("MSET", "key", 1025, Some("1")), "+OK\r\n", 1025),
        (["EVAL", FILL, "0", "1025"].map(str::to_owned).to_vec(), ":1\r\n", 2050),
        (command("MSET", "{large}", 5, Some(&format!("{value}v"))), "+OK\r\n", 2055),
        (command("MSET", "{large}", 5, Some(&value)), "+OK\r\n", 2055),
        (command("EXISTS", "key", 3000, None), ":1025\r\n", 2055),
        (command("DEL", "key", 3000, None), ":1025\r\n", 1030),
    ] {
        assert_eq!(ask(&mut client, &request), reply, "{} {}", request[0], request.len());
        assert_eq!(client.number("DBSIZE"), Some(key_count));
    }
    assert_eq!(ask(&mut client, &command("MGET", "{large}", 5, None)).matches(&value).count(), 5);
    assert_eq!(client.words("SELECT 0"), "+OK\r\n");
    let reserved = [&bitcask::reserved::PREFIX[..], b"v\0"].concat();
    let refused = client.ask(&[&b"MSET"[..], b"a", b"1", &reserved, b"2"]);
    assert_eq!(refused, b"-ERR this key is reserved for the servers\r\n");
}

#[test]
fn three_hundred_clients_move_units_between_few_keys_and_every_read_has_the_same_sum_r45() {
    let cluster = Cluster::steady(3);
    let (all, is_over) = (command("MGET", "account", 12, None), AtomicBool::new(false));
    let mut first = Resp::connect(cluster.servers[0].address());
    assert_eq!(ask(&mut first, &command("MSET", "account", 12, Some("0"))), "+OK\r\n");
    let mut expected = [0; 12];
    let pairs: Vec<_> = (0..300).map(|n| (n % 12, (n + 1 + n / 12 % 11) % 12)).collect();
    thread::scope(|scope| {
        let move_units = |(&(from, to), server): (&(usize, usize), &Server)| {
            (expected[from], expected[to]) = (expected[from] - 3, expected[to] + 3);
            let mut client = Resp::connect(server.address());
            scope.spawn(move || {
                let request =
                    ["EVAL", TRANSFER, "2", &format!("account{from}"), &format!("account{to}")];
                for _ in 0..3 {
                    // Retry, because on a busy machine a request may reach its time limit while it
                    // waits.
                    let mut replies = std::iter::repeat_with(|| ask(&mut client, &request));
                    let reply = replies.find(|reply| !reply.starts_with("-TRYAGAIN")).unwrap();
                    assert!(reply.starts_with(':'), "{reply}");
                }
            })
        };
        let movers: Vec<_> =
            pairs.iter().zip(cluster.servers.iter().cycle()).map(move_units).collect();
        for server in &cluster.servers {
            scope.spawn(|| {
                let mut client = Resp::connect(server.address());
                while !is_over.load(Ordering::Relaxed) {
                    let reply = ask(&mut client, &all);
                    assert!(
                        reply.starts_with("-TRYAGAIN") || numbers(&reply).iter().sum::<i64>() == 0,
                        "{reply}"
                    );
                }
            });
        }
        let ends: Vec<_> = movers.into_iter().map(|mover| mover.join()).collect();
        is_over.store(true, Ordering::Relaxed);
        assert!(ends.iter().all(Result::is_ok));
    });
    assert_eq!(numbers(&ask(&mut first, &all)), expected);
}

#[test]
fn a_long_script_holds_up_only_the_writes_to_its_keys_and_its_own_pipeline() {
    let flags = ["--sync", "never", "--max-script-ms", "2000"];
    let (standalone, cluster) =
        (Server::start(&flags), Setup::steady(3).with_servers(&flags).start());
    for server in [&standalone, &cluster.servers[cluster.primary("k")]] {
        let [mut client, mut other] = [(); 2].map(|()| Resp::connect(server.address()));
        assert_eq!(client.words("SET k 1"), "+OK\r\n");
        let before = tick_count(server);
        thread::scope(|scope| {
            let endless = "redis.call('incr', KEYS[1]) while true do end";
            let running = scope.spawn(|| ask(&mut client, &["EVAL", endless, "1", "k"]));
            eventually("it has left the server's lock", || tick_count(server) > before + 50);
            (1..=20).for_each(|n| assert_eq!(other.number("INCR free"), Some(n)));
            assert_eq!(
                (other.words("GET k").as_str(), running.is_finished()),
                ("$1\r\n1\r\n", false)
            );
            let refusal = if std::ptr::eq(server, &standalone) {
                let put_count = || figure(&server.ask("info"), "puts");
                let before = put_count();
                other.send_together(&["INCR k".to_owned(), "INCR behind".to_owned()]);
                eventually("the pipeline has arrived", || put_count() == before + 2);
                let mut third = Resp::connect(server.address());
                assert_eq!(third.number("INCR free"), Some(21));
                assert_eq!(third.number("LPUSH list a"), Some(1));
                assert_eq!(server.ask("put line 1"), "put_success line");
                assert_eq!(third.number("EXISTS behind"), Some(0));
                "-ERR the command was not executed:"
            } else {
                other.send(&["INCR", "k"]);
                "-TRYAGAIN"
            };
            let ended = running.join().unwrap();
            assert!(ended.starts_with("-ERR the script took too long"), "{ended}");
            // The script's limit counts CPU time, so on a busy machine the script may run longer
            // than the write may wait. Accept both outcomes.
            let reply = String::from_utf8(other.reply()).unwrap();
            let expected = match Resp::connect(server.address()).words("GET k").as_str() {
                "$1\r\n1\r\n" => format!("{refusal} a transaction keeps a key locked\r\n"),
                "$1\r\n2\r\n" => ":2\r\n".to_owned(),
                value => panic!("k is {value:?}"),
            };
            assert_eq!(reply, expected);
        });
        // Each try loops 1.5 times as long, so that one of them exceeds 100 ms but stays within the
        // limit.
        let busy = "for\t_=1,ARGV[1]\tdo\tend\treturn(redis.call('append',KEYS[1],'b'))";
        let mut counts =
            std::iter::successors(Some(1_000_000_u64), |count| Some(count + count / 2));
        counts.find(|count| {
            let before = tick_count(server);
            let requests =
                ["SET k a".to_owned(), format!("EVAL {busy} 1 k {count}"), "APPEND k c".to_owned()];
            client.send_together(&requests);
            assert_eq!([(); 3].map(|()| client.reply()).concat(), b"+OK\r\n:2\r\n:3\r\n");
            tick_count(server) > before + 40
        });
        assert_eq!(client.words("GET k"), "$3\r\nabc\r\n");
    }
}

#[test]
fn every_reply_survives_the_death_of_another_server_r47() {
    let mut cluster = Cluster::of(3);
    let address = cluster.servers[0].address();
    let (is_over, round_count) = (AtomicBool::new(false), AtomicU64::new(0));
    let work = |number: usize| {
        let (mut client, key) = (Resp::connect(address), format!("key{number}"));
        let incr = "return(redis.call('incr',KEYS[1]))";
        let both = "redis.call('incr',KEYS[2])return(redis.call('incr',KEYS[1]))";
        let requests = match number % 4 {
            0 => vec![format!("INCR {key}"); 5],
            1 => vec![format!("EVAL {incr} 1 {key}")],
            2 => vec![format!("EVAL {both} 2 {key} other{number}")],
            _ => vec![format!(
                "EVAL {} 1 {key}",
                both.replace("KEYS[2]", &format!("'other{number}'"))
            )],
        };
        let mut count = 0;
        while !is_over.load(Ordering::Relaxed) {
            client.send_together(&requests);
            for _ in &requests {
                count += 1;
                let reply = String::from_utf8(client.reply()).unwrap();
                if reply != format!(":{count}\r\n") {
                    is_over.store(true, Ordering::Relaxed);
                    panic!("{key}: {reply} in place of {count}");
                }
            }
            round_count.fetch_add(1, Ordering::Relaxed);
        }
        let other_count = if number % 4 >= 2 { count } else { 0 };
        assert_eq!(client.number(&format!("INCRBY other{number} 0")), Some(other_count));
    };
    let await_progress = || {
        let before = round_count.load(Ordering::Relaxed);
        let has_gone_on = || round_count.load(Ordering::Relaxed) > before + 200;
        eventually("clients go on", || is_over.load(Ordering::Relaxed) || has_gone_on());
    };
    thread::scope(|scope| {
        (0..24).for_each(|number| _ = scope.spawn(move || work(number)));
        for index in [1, 2] {
            await_progress();
            cluster.servers[index].kill();
            await_progress();
            cluster.servers[index].start_again();
            cluster.wait_until_level();
        }
        is_over.store(true, Ordering::Relaxed);
    });
}
