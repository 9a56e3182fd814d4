//! Tests that a script or transaction that lists keys and then writes takes effect atomically (P11,
//! R193).

use std::net::SocketAddr;
use std::sync::Barrier;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use harness::resp::Resp;
use harness::{Cluster, Server, Setup};

const CLIENT_COUNT: usize = 4;

/// Lua conditions that hold only while no key begins with `ARGV[1]`, in a database without other
/// keys.
const NOBODY_HAS_THE_LOCK: [&str; 5] = [
    "#redis.call('KEYS', ARGV[1] .. '*') == 0",
    "#redis.call('SCAN', 0, 'MATCH', ARGV[1] .. '*', 'COUNT', 9999)[2] == 0",
    "redis.call('DBSIZE') == 0",
    "not redis.call('RANDOMKEY')",
    "redis.call('FT.SEARCH', 'locks', '*', 'NOCONTENT')[1] == 0",
];

/// A standalone server, and a cluster whose database 0 is spread and whose database 1 is pinned.
struct Stores {
    standalone: Server,
    cluster: Cluster,
}

/// A database, and the servers at which clients use it.
struct Place {
    addresses: Vec<SocketAddr>,
    database: u8,
}

impl Stores {
    fn start() -> Self {
        let cluster = Setup::steady(3).with_ecs(&["--pin", "1"]).start();
        Self { standalone: Server::start(&[]), cluster }
    }

    fn places(&self) -> [Place; 3] {
        let all: Vec<_> = self.cluster.servers.iter().map(Server::address).collect();
        [
            Place { addresses: vec![self.standalone.address()], database: 0 },
            Place { addresses: all.clone(), database: 0 },
            Place { addresses: all, database: 1 },
        ]
    }
}

impl Place {
    fn connect(&self, index: usize) -> Resp {
        let mut client = Resp::connect(self.addresses[index % self.addresses.len()]);
        assert_eq!(client.words(&format!("SELECT {}", self.database)), "+OK\r\n");
        client
    }
}

fn eval(client: &mut Resp, script: &str, args: &[&str]) -> String {
    client.send(&[&["EVAL", script, "0"], args].concat());
    client.gist()
}

/// Makes all clients run the script at once, and returns their replies in sorted order.
fn race(clients: &mut [Resp], script: &str) -> Vec<String> {
    let start = &Barrier::new(clients.len());
    let mut replies: Vec<_> = thread::scope(|scope| {
        let racers = clients.iter_mut().enumerate().map(|(id, client)| {
            scope.spawn(move || {
                start.wait();
                eval(client, script, &["lock:", &id.to_string()])
            })
        });
        racers.collect::<Vec<_>>().into_iter().map(|racer| racer.join().unwrap()).collect()
    });
    replies.sort();
    replies
}

#[test]
fn one_of_four_scripts_gets_a_lock_that_a_listing_guards_r193() {
    let stores = Stores::start();
    for place in stores.places() {
        let mut clients: Vec<_> = (0..CLIENT_COUNT).map(|index| place.connect(index)).collect();
        let created = clients[0].words("FT.CREATE locks PREFIX 1 lock: SCHEMA owner TAG");
        assert_eq!(created, "+OK\r\n");
        for condition in NOBODY_HAS_THE_LOCK {
            let script = format!(
                "if {condition} then return redis.call('HSET', ARGV[1] .. ARGV[2], 'owner', 1) end
                return 0"
            );
            for _ in 0..5 {
                let replies = race(&mut clients, &script);
                assert_eq!(replies, [":0", ":0", ":0", ":1"], "{condition} in {}", place.database);
                assert_eq!(clients[0].number("DEL lock:0 lock:1 lock:2 lock:3"), Some(1));
            }
        }
    }
}

#[test]
fn a_script_deletes_all_keys_of_a_pattern_beside_busy_writers_r193() {
    // The script's second listing must find nothing, and each key of its first listing must still
    // exist when it is deleted.
    let clean_up = "local keys = redis.call('KEYS', 'job:*')
        for _, key in ipairs(keys) do assert(redis.call('DEL', key) == 1) end
        return #redis.call('KEYS', 'job*')";
    let writes = ["SET job:a# v", "RPUSH job:b# v", "MSET job:c# v job:d# v", "DEL job:a# job:c#"];
    let stores = Stores::start();
    for place in &stores.places() {
        let is_over = &AtomicBool::new(false);
        thread::scope(|scope| {
            for (index, write) in writes.into_iter().enumerate() {
                scope.spawn(move || {
                    let mut client = place.connect(index);
                    for number in (0..50).cycle().take_while(|_| !is_over.load(Ordering::Relaxed)) {
                        let reply = client.words(&write.replace('#', &number.to_string()));
                        assert!(!reply.starts_with('-'), "{write}: {reply}");
                    }
                });
            }
            let cleaner = scope.spawn(|| {
                let mut client = place.connect(0);
                (0..20).map(|_| eval(&mut client, clean_up, &[])).collect::<Vec<_>>()
            });
            let replies = cleaner.join();
            is_over.store(true, Ordering::Relaxed);
            assert_eq!(replies.unwrap(), [":0"; 20], "database {}", place.database);
        });
    }
}

#[test]
fn a_script_that_deletes_until_no_key_is_left_terminates_even_without_a_local_copy_r60() {
    let purge = "for pass = 1, math.huge do
            local keys = redis.call('KEYS', 'job:*')
            if #keys == 0 then return pass end
            redis.call('DEL', unpack(keys))
        end";
    let cluster = Setup::steady(3).with_ecs(&["--replicas", "1"]).start();
    let mut client = Resp::connect(cluster.servers[0].address());
    let pairs: String = (0..100).map(|number| format!(" job:{number} v")).collect();
    assert_eq!(client.words(&format!("MSET{pairs}")), "+OK\r\n");
    assert_eq!(eval(&mut client, purge, &[]), ":2");
    assert_eq!(client.number("DBSIZE"), Some(0));
}

#[test]
fn a_blocking_pop_waits_for_a_slow_script_that_has_listed_its_key_r193() {
    let slow = "redis.call('KEYS', 'high*')
        local start = os.clock()
        while os.clock() - start < 1.2 do end
        return redis.call('SET', 'other', 1)";
    let stores = Stores::start();
    for place in &stores.places()[1..] {
        let [mut lister, mut worker] = [0, 1].map(|index| place.connect(index));
        assert_eq!(worker.number("RPUSH low late"), Some(1));
        thread::scope(|scope| {
            assert_eq!(worker.number(&format!("RPUSH high{}", " job".repeat(5000))), Some(5000));
            let script = scope.spawn(|| eval(&mut lister, slow, &[]));
            for _ in (0..5000).take_while(|_| !script.is_finished()) {
                assert_eq!(worker.words("BLPOP high low 0.1"), "*2\r\n$4\r\nhigh\r\n$3\r\njob\r\n");
            }
            assert_eq!(script.join().unwrap(), "+OK");
        });
    }
}
