//! Tests migrations by keyspace events: from a Redis that refuses `PSYNC`, from a Redis Cluster,
//! and from Ringcask.

use super::{Redis, Running, ask, kvclient, standalone};
use harness::cluster::free_address;
use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::{Server, Setup, eventually, folder, peer, run};
use std::net::SocketAddr;

/// Flags that restrict a Redis as a hosting provider does.
pub(super) const HOSTED: &str =
    "--rename-command PSYNC hidden-psync --rename-command CONFIG hidden-config";

/// Writes that cause keyspace events. `K` and `L` are keys of one hash slot, `W` is a word, and `N`
/// a number.
const WRITES: &str = "SET K W, SET K W EX 9000, APPEND K W, INCR K, SETBIT K N 1, PFADD K W, DEL K,
    UNLINK K L, RENAME K L, COPY K L REPLACE, EXPIRE K 9N00, PERSIST K, PEXPIRE K N, HSET K W W W W,
    HDEL K W, HINCRBY K W N, HPEXPIRE K 9000000 FIELDS 1 W, RPUSH K W W W, LPOP K, LSET K 0 W,
    LMOVE K L LEFT RIGHT, LTRIM K 1 -1, SADD K W N, SPOP K, SMOVE K L W, SUNIONSTORE K K L,
    ZADD K N W 0.N W, ZPOPMIN K, ZINCRBY K 0.1 W, GEOADD K N 1 W, XADD K * W W, XADD K * W W,
    XTRIM K MAXLEN 2, XGROUP CREATE K g 0, XGROUP DESTROY K g";

/// Writes that cause no event, always or in most cases.
const SILENT_WRITES: &str = "XREADGROUP GROUP g ann COUNT 1 STREAMS K >, XAUTOCLAIM K g bob 0 0,
    XREADGROUP GROUP g ann STREAMS K 0, XGROUP CREATE K g 0 MKSTREAM, XADD K * W W";

/// Sends seeded random writes. Each write is sent to all nodes, and only the node that owns its key
/// accepts it.
struct Writer {
    nodes: Vec<Resp>,
    rng: fastrand::Rng,
}

impl Writer {
    fn new(nodes: &[SocketAddr], database: u8) -> Self {
        let mut nodes: Vec<Resp> = nodes.iter().map(|node| Resp::connect(*node)).collect();
        nodes.iter_mut().for_each(|node| drop(node.words(&format!("SELECT {database}"))));
        Self { nodes, rng: fastrand::Rng::with_seed(7) }
    }

    fn write(&mut self, templates: &str, count: usize) {
        let templates: Vec<&str> = templates.split(',').map(str::trim).collect();
        for _ in 0..count {
            let tag = self.rng.u8(0..20);
            let template = templates[self.rng.usize(..templates.len())];
            let mut fill = |word: &str| match word {
                "K" | "L" => format!("{{{tag}}}{}", self.rng.u8(0..4)),
                "W" => format!("w{}", self.rng.u8(0..6)),
                "N" | "9N00" | "0.N" => word.replace('N', &self.rng.u8(1..80).to_string()),
                _ => word.to_owned(),
            };
            let words: Vec<String> = template.split(' ').map(&mut fill).collect();
            self.send(&words.join(" "));
        }
    }

    fn send(&mut self, request: &str) {
        self.nodes.iter_mut().for_each(|node| drop(node.words(request)));
    }
}

/// A migration from some nodes to a target.
pub(super) struct Migration<'a> {
    pub(super) nodes: &'a [SocketAddr],
    pub(super) target: SocketAddr,
    /// Options appended to each command, starting with a space.
    pub(super) options: &'a str,
}

impl Migration<'_> {
    pub(super) fn start(&self, words: &str) -> Running {
        let words = format!("{words} redis://{}{}", self.nodes[0], self.options);
        Running::start(&mut kvclient(self.target, &words))
    }

    pub(super) fn follow(&self) -> Running {
        self.start("import --follow").says("following by keyspace events").says("caught up")
    }

    /// Returns the output of `compare`, or `None` if no node has a difference.
    fn differences(&self) -> Option<String> {
        self.nodes.iter().find_map(|node| {
            let words = format!("compare --ttl-tolerance 1ms redis://{node}{}", self.options);
            let ended = run(&mut kvclient(self.target, &words));
            (ended.code() != 0).then(|| ended.stdout + &ended.stderr)
        })
    }

    pub(super) fn wait_until_equal(&self) {
        eventually("the follower has all changes", || self.differences().is_none());
    }

    /// Like `wait_until_equal`, but tolerates the error from translating expiry times to another
    /// clock.
    pub(super) fn wait_until_near(&self) {
        let words = format!("compare redis://{}{}", self.nodes[0], self.options);
        eventually("the follower has all changes", || {
            run(&mut kvclient(self.target, &words)).code() == 0
        });
    }

    pub(super) fn finish(&self) {
        self.start("import --finish").says("the pause grows with").ends(0, "finished");
        assert_eq!(self.differences(), None);
    }
}

/// Follows random writes to `database` through a series of failures, and finishes the migration.
fn move_under_random_writes(way: &Migration<'_>, database: u8, reason: &str) {
    let mut writer = Writer::new(way.nodes, database);
    writer.write(WRITES, 500);
    let follower = way.follow().says(reason);
    writer.write(WRITES, 1000);
    way.wait_until_equal();

    // A new scan finds the changes that were made while the follower had no subscription.
    writer.send("CLIENT KILL TYPE pubsub");
    writer.send("SET unheard 1");
    let follower = follower.says("scanning again");
    way.wait_until_equal();

    drop(follower);
    writer.write(WRITES, 300);
    let follower = way.start("import --follow");
    writer.write(WRITES, 300);
    let follower = follower.says("caught up");
    writer.send("FLUSHDB");
    writer.write(WRITES, 300);
    writer.write(SILENT_WRITES, 300);
    way.finish();
    follower.ends(0, "stopped");
}

fn three_servers() -> harness::Cluster {
    Setup::steady(3).with_servers(&["--sync", "never"]).start()
}

#[test]
fn a_redis_that_refuses_psync_and_config_is_followed_by_events_r111() {
    let flags = format!("{HOSTED} --notify-keyspace-events AKm");
    let Some(redis) = Redis::start(&flags) else { return };
    let cluster = three_servers();
    let way =
        Migration { nodes: &[redis.address], target: cluster.servers[0].address(), options: "" };
    move_under_random_writes(&way, 3, "refuses PSYNC");
}

#[test]
#[ignore = "heavy: four versions of Redis and Valkey"]
fn other_versions_are_followed_by_events_and_so_is_a_redis_without_dump_r111() {
    let versions = [("redis74", ""), ("redis8", ""), ("valkey9", "")];
    for (name, more) in versions.into_iter().chain([("redis74", "--rename-command DUMP hidden")]) {
        let Some(program) = peer(name) else { continue };
        let flags = format!("{HOSTED} --notify-keyspace-events EA {more}");
        let redis = Redis::of(&program, &flags, folder());
        let server = standalone();
        let way = Migration { nodes: &[redis.address], target: server.address(), options: "" };
        move_under_random_writes(&way, 0, "refuses PSYNC");
    }
}

/// Starts a Redis Cluster of three primaries.
pub(super) fn redis_cluster() -> Option<Vec<Redis>> {
    let mut nodes: Vec<Redis> = Vec::new();
    for slots in ["0 5000", "5001 11000", "11001 16383"] {
        let bus = free_address().port();
        let flags =
            format!("--cluster-enabled yes --cluster-port {bus} --notify-keyspace-events EA");
        let mut node = Redis::start(&flags)?;
        node.write(&format!("CONFIG SET cluster-announce-ip {}", node.address.ip()));
        node.write(&format!("CLUSTER ADDSLOTSRANGE {slots}"));
        for other in &mut nodes {
            other.write(&format!(
                "CLUSTER MEET {} {} {bus}",
                node.address.ip(),
                node.address.port()
            ));
        }
        nodes.push(node);
    }
    for node in &mut nodes {
        eventually("the cluster serves", || {
            node.connection.words("CLUSTER INFO").contains("cluster_state:ok")
        });
    }
    Some(nodes)
}

#[test]
#[ignore = "heavy: waits for a Redis Cluster to form"]
fn a_redis_cluster_of_three_is_followed_by_events_also_while_a_hash_slot_moves_r111() {
    let Some(mut nodes) = redis_cluster() else { return };
    let addresses: Vec<SocketAddr> = nodes.iter().map(|node| node.address).collect();
    let server = standalone();
    let way = Migration { nodes: &addresses, target: server.address(), options: "" };
    move_under_random_writes(&way, 0, "the source is a Redis Cluster");

    // The key `b` is in hash slot 3300, which moves from the first node to the second.
    ask(server.address(), "FLUSHALL");
    nodes[0].write("RPUSH b 1");
    let follower = way.follow();
    let ids: Vec<String> =
        nodes.iter_mut().map(|it| it.connection.last_of("CLUSTER MYID")).collect();
    nodes[1].write(&format!("CLUSTER SETSLOT 3300 IMPORTING {}", ids[0]));
    nodes[0].write(&format!("CLUSTER SETSLOT 3300 MIGRATING {}", ids[1]));
    nodes[0].write(&format!("MIGRATE {} {} b 0 60000", addresses[1].ip(), addresses[1].port()));
    let _follower = follower.says("ASK 3300");
    assert_eq!(ask(server.address(), "LRANGE b 0 -1"), "1");
    for index in [1, 0, 2] {
        nodes[index].write(&format!("CLUSTER SETSLOT 3300 NODE {}", ids[1]));
    }
    nodes[1].write("RPUSH b 2");
    way.wait_until_equal();
    way.finish();
}

#[test]
fn a_database_migrates_into_a_pinned_one_of_the_same_cluster_r111() {
    let cluster =
        Setup::steady(3).with_servers(&["--sync", "never"]).with_ecs(&["--pin=2"]).start();
    let [source, target] = [0, 1].map(|index| cluster.servers[index].address());
    let way = |options| Migration { nodes: std::slice::from_ref(&source), target, options };
    way(" --map-db 1:2").start("import --follow").ends(1, "set notify-keyspace-events to EA");
    assert_eq!(ask(source, "CONFIG SET notify-keyspace-events EA"), "+OK");
    for options in ["", " --map-db 1:1", " --map-db 1:2,2:3"] {
        way(options).start("import --follow").ends(1, "would be both source and target");
    }
    assert!(!ask(source, "INFO keyspace").contains("keys="), "nothing was written");
    move_under_random_writes(&way(" --map-db 1:2"), 1, "the source is Ringcask");
}

#[test]
fn ringcask_migrates_to_another_cluster_with_its_functions_and_without_a_checkpoint_r111() {
    let source = standalone();
    let library = |name: &str| {
        let code = format!(
            "#!lua name={name}\nredis.register_function('{name}', function() return 7 end)"
        );
        Resp::connect(source.address()).ask(&["FUNCTION", "LOAD", &code]);
    };
    library("early");
    ask(
        source.address(),
        "CONFIG SET notify-keyspace-events KA,SELECT 4,SET ringcask:follow old,SET a 1",
    );
    let cluster = three_servers();
    let target = cluster.servers[0].address();
    let way = Migration { nodes: &[source.address()], target, options: "" };
    let _follower = way.follow();
    assert_eq!(ask(target, "FCALL early 0"), ":7");
    library("late");
    ask(source.address(), "FUNCTION DELETE early,SELECT 4,SET ringcask:follow new,SET b 1");
    eventually("the change is copied", || ask(target, "SELECT 4,EXISTS a b") == ":2");
    way.start("import --finish").ends(0, "finished");
    assert_eq!(ask(target, "SELECT 4,DBSIZE"), ":2");
    assert_eq!(ask(target, "FCALL late 0"), ":7");
    assert!(ask(target, "FCALL early 0").starts_with("-ERR Function not found"));
}

#[test]
fn disabled_events_are_reported_and_never_switched_on_r111() {
    let Some(mut redis) = Redis::start("--notify-keyspace-events Egx") else { return };
    let server = standalone();
    let way = Migration { nodes: &[redis.address], target: server.address(), options: "" };
    redis.write("ACL SETUSER default -psync");
    way.start("import --follow").says("\"gxE\"").ends(1, "set notify-keyspace-events to gxEA");
    assert_eq!(
        redis.connection.last_of("CONFIG GET notify-keyspace-events"),
        "notify-keyspace-events gxE"
    );

    // If the follower cannot read the setting, it notices the problem from writes that cause no
    // events.
    redis.write("ACL SETUSER default -config");
    let follower = way.follow().says("does not tell whether events are on");
    redis.write("SET unheard 1");
    let _follower = follower.says("takes writes but sends no events");
    way.finish();
    assert_eq!(ask(server.address(), "GET unheard"), "1");
}

#[test]
fn a_user_who_may_only_read_and_subscribe_is_enough_even_with_tls_on_both_sides_r111() {
    let secrets = Secrets::new(&[]);
    let port = free_address().port();
    let [cert, key] = ["certs/server.pem", "certs/server.key"].map(|name| secrets.path(name));
    let flags = format!(
        "--notify-keyspace-events EA --tls-port {port} --tls-cert-file {cert} --tls-key-file {key} --tls-auth-clients no"
    );
    let Some(mut redis) = Redis::start(&flags) else { return };
    redis.write("ACL SETUSER mover on >word ~* &* +@read +select +info +ping +psubscribe, SET a 1");
    let server: Server = secrets.server("TLS USERS");
    let start = |words: &str| {
        let own =
            format!("-s {} --timeout 180 --tls-ca certs/ca.pem --user root", server.address());
        let source = format!("rediss://mover:word@127.0.0.1:{port} --redis-tls-ca certs/ca.pem");
        Running::start(&mut secrets.command(&format!("kvclient {own} {words} {source}")))
    };
    let _follower = start("import --follow").says("by keyspace events").says("caught up");
    redis.write("HSET b field 1, EXPIRE b 9000");
    start("import --finish").ends(0, "finished");
    start("compare").ends(0, "compared 2 keys");
}
