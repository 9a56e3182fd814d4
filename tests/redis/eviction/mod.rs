//! Tests memory limits, eviction and flushes of single databases, in real servers (R93, R94).

mod live_data;

use std::ops::Range;
use std::slice;

use harness::disk::Mount;
use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::tool::{kvclient_succeeds, run};
use harness::{Cluster, Launch, Server, Setup, eventually, folder, has_command, is_root, skip};

const NO_SYNC: [&str; 2] = ["--sync", "never"];
const VALUE_LEN: usize = 1000;

fn client_of(server: &Server, database: u8) -> Resp {
    let mut client = Resp::connect(server.address());
    assert_eq!(client.last_of(&format!("SELECT {database}")), "+OK");
    client
}

fn cluster_of(count: usize) -> Cluster {
    Setup::steady(count).with_servers(&NO_SYNC).start()
}

/// Runs a check on a standalone server, and on a cluster of four servers.
fn everywhere(check: impl Fn(&[Server])) {
    check(slice::from_ref(&Server::start(&NO_SYNC)));
    check(&cluster_of(4).servers);
}

/// Sends `request` once for each number, with `#` replaced by that number, and returns the replies.
fn for_all(client: &mut Resp, request: &str, numbers: Range<usize>) -> Vec<String> {
    let request = request.replace("<value>", &"v".repeat(VALUE_LEN));
    let requests: Vec<_> = numbers.map(|it| request.replace('#', &it.to_string())).collect();
    let mut replies = Vec::new();
    for some in requests.chunks(100) {
        client.send_together(some);
        replies.extend(some.iter().map(|_| client.gist()));
    }
    replies
}

fn store(client: &mut Resp, request: &str, numbers: Range<usize>) {
    let refusal = for_all(client, request, numbers).into_iter().find(|it| it.starts_with('-'));
    assert_eq!(refusal, None, "{request}");
}

fn count_existing(client: &mut Resp, key: &str, numbers: Range<usize>) -> usize {
    for_all(client, &format!("EXISTS {key}"), numbers).iter().filter(|it| *it == ":1").count()
}

fn info_number(client: &mut Resp, name: &str) -> u64 {
    let info = client.words("INFO");
    let value = info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    value.unwrap_or_else(|| panic!("no {name} in {info}")).parse().unwrap()
}

/// Waits until the connection's database uses between 90 % and 100 % of its limit.
fn await_limit(client: &mut Resp) {
    let len_max = info_number(client, "maxmemory");
    eventually("the limit is kept", || {
        let key_count_max = len_max / VALUE_LEN as u64;
        u64::try_from(client.number("DBSIZE").unwrap()).unwrap() <= key_count_max
            && (len_max * 9 / 10..=len_max).contains(&info_number(client, "used_memory"))
    });
}

#[test]
fn a_cache_keeps_its_limit_and_a_protected_database_keeps_its_keys_r93() {
    everywhere(|servers| {
        let [first, last] = [&servers[0], &servers[servers.len() - 1]];
        kvclient_succeeds(first, &["cache", "--database", "0", "--policy", "noeviction"]);
        let jobs = &mut client_of(first, 0);
        store(jobs, "SET job# <value> EX 1000", 0..1500);
        let mut subscriber = Resp::connect(last.address());
        subscriber.last_of("CONFIG SET notify-keyspace-events Ee,SUBSCRIBE __keyevent@1__:evicted");
        assert_eq!(jobs.last_of("CONFIG SET maxmemory 1mb maxmemory-policy allkeys-random"), "+OK");

        let cache = &mut client_of(last, 1);
        store(cache, "SET page# <value>", 0..3000);
        await_limit(cache);
        assert_eq!(jobs.number("DBSIZE"), Some(1500));
        let gone_count = 3000 - count_existing(cache, "page#", 0..3000);
        for _ in 0..gone_count {
            let key = subscriber.gist().rsplit_once(' ').unwrap().1.to_owned();
            assert_eq!(cache.number(&format!("EXISTS {key}")), Some(0), "{key}");
        }
        eventually("all are counted", || info_number(cache, "evicted_keys") >= gone_count as u64);
        let shown = kvclient_succeeds(last, &["cache"]).stdout;
        assert!(shown.contains("noeviction") && shown.contains("allkeys-random"), "{shown}");
    });
}

#[test]
fn keys_that_are_read_at_any_server_are_not_evicted_r94() {
    everywhere(|servers| {
        for policy in ["allkeys-lru", "allkeys-lfu"] {
            let client = &mut client_of(&servers[0], 0);
            client.last_of(&format!("FLUSHALL,CONFIG SET maxmemory 0 maxmemory-policy {policy}"));
            store(client, "SET k# <value>", 0..2000);
            if policy == "allkeys-lru" {
                eventually("time passes", || client.number("OBJECT IDLETIME k1999") >= Some(2));
            }
            let reader = &mut client_of(&servers[servers.len() - 1], 0);
            (0..100).for_each(|_| store(reader, "GET k#", 0..100));
            match policy {
                "allkeys-lru" => {
                    let [used, unused] =
                        ["k99", "k100"].map(|key| format!("OBJECT IDLETIME {key}"));
                    assert!(client.number(&used).unwrap() < client.number(&unused).unwrap());
                }
                _ => assert!(client.number("OBJECT FREQ k0") > client.number("OBJECT FREQ k100")),
            }
            assert_eq!(client.last_of("CONFIG SET maxmemory 1mb"), "+OK");
            await_limit(client);
            assert_eq!(count_existing(client, "k#", 0..100), 100, "{policy}");
        }
    });
}

#[test]
fn a_volatile_policy_evicts_whole_expiring_keys_and_then_refuses_to_add_data_r93() {
    everywhere(|servers| {
        let client = &mut client_of(&servers[0], 2);
        store(client, "RPUSH list <value>", 0..600);
        assert_eq!(client.number("EXPIRE list 1000"), Some(1));
        store(client, "SET k# <value>", 0..600);
        client.last_of("CONFIG SET maxmemory 1mb maxmemory-policy volatile-ttl");
        eventually("the list is evicted", || match client.number("LLEN list") {
            Some(600) => false,
            count => count == Some(0) || panic!("{count:?} elements"),
        });

        let mut count = 600;
        let refusal = loop {
            let reply = for_all(client, "SET k# <value>", count..count + 1).remove(0);
            if reply != "+OK" {
                break reply;
            }
            count += 1;
        };
        assert_eq!(refusal, "-OOM command not allowed when used memory > 'maxmemory'.");
        assert_eq!(count_existing(client, "k#", 0..count), count);
        eventually("a line client is refused", || {
            servers.iter().any(|server| server.ask("put k v").contains("full"))
        });
        store(client, "DEL k#", 500..count);
        eventually("writes resume", || client.last_of("SET new v") == "+OK");
    });
}

#[test]
fn limits_survive_restarts_and_the_loss_of_a_server_r93() {
    let mut cluster = cluster_of(4);
    let rule = ["cache", "--database", "3", "--maxmemory", "1MiB", "--policy", "allkeys-lru"];
    kvclient_succeeds(&cluster.servers[0], &rule);
    cluster.servers.iter_mut().for_each(Server::kill);
    cluster.servers.iter_mut().for_each(Server::start_again);
    cluster.wait_until_settled();
    store(&mut client_of(&cluster.servers[0], 3), "SET k# <value>", 0..2000);
    cluster.servers[0].kill();
    let client = &mut client_of(&cluster.servers[1], 3);
    eventually("all slots take writes", || {
        for_all(client, "SET k# <value>", 2000..4000).iter().all(|reply| reply == "+OK")
    });
    await_limit(client);
}

#[test]
fn nothing_is_evicted_during_an_import_or_an_unfinished_migration_r93() {
    let source = Server::start(&NO_SYNC);
    store(&mut client_of(&source, 0), "SET k# <value>", 0..3000);
    let home = folder();
    let file = home.path().join("all.jsonl").display().to_string();
    kvclient_succeeds(&source, &["export", &file]);

    let server = Server::start(&NO_SYNC);
    let client = &mut client_of(&server, 0);
    client.last_of("SET ringcask:follow x,CONFIG SET maxmemory 1mb maxmemory-policy allkeys-lru");
    store(client, "SET k# <value>", 0..3000);
    eventually("it says why", || server.log().contains("nothing is evicted until the migration"));
    assert_eq!(client.number("DBSIZE"), Some(3001));
    client.last_of("DEL ringcask:follow");
    await_limit(client);

    kvclient_succeeds(&server, &["import", &file, "--accept-risks"]);
    let count = client.number("DBSIZE");
    let shown = kvclient_succeeds(&server, &["cache"]).stdout;
    assert!(count == Some(3000) || !shown.contains("nothing is evicted now"), "{count:?}");
    await_limit(client);
}

#[test]
fn only_an_administrator_changes_a_limit() {
    let secrets = Secrets::new(&["writer read write"]);
    let server = secrets.server("USERS");
    let client = &mut Resp::connect(server.address());
    client.last_of("AUTH writer writer-word");
    for request in ["CONFIG SET maxmemory 1", "CACHE SET 0 1 allkeys-lru", "CACHE RESET 0"] {
        assert!(client.last_of(request).starts_with("-NOPERM"), "{request}");
    }
}

#[test]
fn tools_find_the_key_that_takes_most_requests() {
    let cluster = cluster_of(3);
    let server = &cluster.servers[1];
    let client = &mut client_of(server, 0);
    client.last_of("CONFIG SET maxmemory-policy allkeys-lfu,MSET star 1 other 2");
    eventually("the status names it", || {
        store(client, "GET star", 0..5000);
        let status = kvclient_succeeds(&cluster.servers[0], &["cluster", "status"]).stdout;
        status.contains("hot key: star in database 0")
    });
    if !has_command("redis-cli") {
        return skip("redis-cli is in Debian's package redis-tools");
    }
    let port = server.address().port().to_string();
    let found = run(std::process::Command::new("redis-cli").args(["-p", &port, "--hotkeys"]));
    let found = found.succeeded().stdout;
    let first = found.lines().find(|line| line.starts_with("hot key found"));
    assert!(first.is_some_and(|line| line.contains("star")), "{found}");
}

#[test]
fn a_flush_of_one_database_writes_little_and_leaves_the_others_r50() {
    let mut server = Server::start(&NO_SYNC);
    let mut cluster = Setup::steady(3).with_servers(&NO_SYNC).start();
    for servers in [slice::from_mut(&mut server), &mut cluster.servers] {
        for database in [0, 1, 2] {
            let client = &mut client_of(&servers[0], database);
            store(client, "HSET hash f# <value>", 0..100);
            store(client, "SET k# v", 0..if database == 1 { 40_000 } else { 100 });
        }
        let disk_len = |server: &Server| harness::figure(&server.ask("info"), "disk_bytes");
        let before_len = disk_len(&servers[0]);
        assert_eq!(client_of(&servers[0], 1).last_of("FLUSHDB,SET k1 new"), "+OK");
        // A tombstone for each key would take over a million bytes.
        assert!(disk_len(&servers[0]) < before_len + 300_000);

        servers.iter_mut().for_each(Server::kill);
        servers.iter_mut().for_each(Server::start_again);
        for (database, expected) in [(0, ":101 :100 v"), (1, ":1 :0 new"), (2, ":101 :100 v")] {
            eventually("each has its keys", || {
                let client = &mut Resp::connect(servers[0].address());
                let requests = ["DBSIZE", "HLEN hash", "GET k1"];
                let ask = |it| client.last_of(&format!("SELECT {database},{it}"));
                requests.map(ask).join(" ") == expected
            });
        }
    }
}

#[test]
fn a_cache_without_a_limit_is_evicted_before_memory_is_full_r93() {
    let server = Server::start(&["--sync", "never", "--max-memory", "64MiB"]);
    let client = &mut client_of(&server, 0);
    assert_eq!(client.last_of("CONFIG SET maxmemory-policy allkeys-lru"), "+OK");
    store(client, "SET #<value> v", 0..24_000);
    assert!(client.number("DBSIZE") < Some(20_000));
}

/// Three servers on small disks. Database 1 is a cache without a limit of its own.
pub(super) struct SmallCluster {
    pub(super) cluster: Cluster,
    disks: [Mount; 4],
}

impl SmallCluster {
    const DISK_LEN: usize = 48 << 20;
    const PAGE_LEN: usize = 16 * VALUE_LEN;
    pub(super) const TURN_COUNT: usize = 10;

    fn launch_on(disk: &Mount) -> Launch {
        Launch::new(&["--reserve-bytes", "8MiB"]).on(&disk.path().join("data"))
    }

    pub(super) fn start() -> Self {
        let disks = [(); 4].map(|()| Mount::memory(Self::DISK_LEN));
        let mut setup = Setup::of(3);
        for (index, disk) in disks[..3].iter().enumerate() {
            setup = setup.with_launch(index, Self::launch_on(disk));
        }
        let cluster = setup.start();
        let rule = ["cache", "--database", "1", "--policy", "allkeys-lru"];
        kvclient_succeeds(&cluster.servers[0], &rule);
        Self { cluster, disks }
    }

    /// In each turn, writes as much data to the cache as a whole disk holds. A server is killed and
    /// another joins meanwhile. No write may be refused.
    pub(super) fn overfill(&mut self, mut before_turn: impl FnMut(usize)) {
        let cache = &mut client_of(&self.cluster.servers[0], 1);
        let request = format!("SET page# {}", "<value>".repeat(Self::PAGE_LEN / VALUE_LEN));
        let count = Self::DISK_LEN / Self::PAGE_LEN;
        for turn in 0..Self::TURN_COUNT {
            match turn {
                3 => self.cluster.servers[2].kill(),
                4 => self.cluster.servers[2].start_again(),
                6 => _ = self.cluster.start_server(Self::launch_on(&self.disks[3])),
                _ => {}
            }
            before_turn(turn);
            store(cache, &request, turn * count..(turn + 1) * count);
        }
        self.cluster.wait_until_level();
        assert!(cache.number("DBSIZE") > Some(i64::try_from(count / 4).unwrap()));
    }
}

#[test]
fn a_cache_is_evicted_before_a_disk_is_full_r93() {
    if !is_root() {
        return skip("mounting a small file system needs root");
    }
    let mut site = SmallCluster::start();
    let jobs = &mut client_of(&site.cluster.servers[1], 0);
    site.overfill(|turn| store(jobs, "SET job# <value> EX 900", turn * 300..(turn + 1) * 300));
    assert_eq!(jobs.number("DBSIZE"), Some(3000));
}
