//! Tests that the databases above 15, both spread and pinned, work through restarts, failovers,
//! joins, flushes, expiry and eviction (R120).

use harness::resp::Resp;
use harness::{Cluster, Launch, Server, Setup, applications, copies};
use harness::{eventually, figure, folder, kvclient};

/// The passwords of two applications with two databases each. The first application is spread, and
/// has the lowest database numbers above 15. The second has the highest numbers, and is pinned in a
/// cluster.
struct Passwords([String; 2]);

impl Passwords {
    /// Adds the applications at a server. `options` are further fields of their JSON.
    fn add_at(server: &Server, options: &str) -> Self {
        let admin = &mut Resp::connect(server.address());
        let mut add = |name: &str, kind: &str, count: u8| {
            let options = format!(r#"{{"kind":"{kind}","database_count":{count}{options}}}"#);
            applications::add(admin, name, &options)
        };
        let spread = add("spread", "store", 2);
        for (name, count) in [("a", 16), ("b", 16), ("c", 12)] {
            add(name, "store", count);
        }
        let pinned = add("pinned", "queue", 2);
        let list = admin.last_of("APP LIST");
        assert!(list.contains("[16,17]") && list.contains("[62,63]"), "{list}");
        Self([spread, pinned])
    }

    fn add(cluster: &Cluster, options: &str) -> Self {
        let passwords = Self::add_at(&cluster.servers[0], options);
        for database in [62, 63] {
            eventually("the database is pinned", || {
                cluster.ask(&cluster.ecs, &format!("pin {database}")).starts_with("pin_success")
            });
        }
        passwords
    }

    /// Returns a connection to each application, with the application's database 1 selected.
    fn clients(&self, server: &Server) -> [Resp; 2] {
        self.0.each_ref().map(|password| {
            harness::eventually_some("the application logs in", || {
                let mut client = Resp::connect(server.address());
                let reply = client.try_ask(&["AUTH", password]).ok()?;
                assert_eq!(String::from_utf8_lossy(&reply), "+OK\r\n");
                assert_eq!(client.last_of("SELECT 1"), "+OK");
                Some(client)
            })
        })
    }

    /// Stores keys of all types. The strings get different values in each application, so that a
    /// mix-up shows.
    fn fill(&self, server: &Server) {
        for (own, client) in self.clients(server).iter_mut().enumerate() {
            let elements: String = (0..3000).map(|it| format!(" element{it}")).collect();
            let strings: String = (0..300).map(|it| format!(" key{it} {own}.{it}")).collect();
            for (request, expected) in [
                (&*format!("MSET{strings}"), "+OK"),
                (&format!("RPUSH list{elements}"), ":3000"),
                ("HSET hash f v,HPEXPIREAT hash 5000000000000 FIELDS 1 f", ":1"),
                ("XADD log 1-1 f v", "1-1"),
                ("SETRANGE large 100000 x", ":100001"),
                ("COPY list list DB 0", ":1"),
            ] {
                assert_eq!(client.last_of(request), expected, "{request:.40}");
            }
        }
    }

    fn assert_filled(&self, server: &Server) {
        for (own, client) in self.clients(server).iter_mut().enumerate() {
            assert_eq!(scan_count(client), 304);
            for (request, expected) in [
                ("DBSIZE", ":304"),
                ("MGET key1 key299", &format!("{own}.1 {own}.299")),
                ("LINDEX list 2000", "element2000"),
                ("HPEXPIRETIME hash FIELDS 1 f", ":5000000000000"),
                ("XRANGE log - +", "1-1 f v"),
                ("STRLEN large", ":100001"),
                ("KEYS lis?", "list"),
                ("SELECT 0,DBSIZE", ":1"),
                ("RANDOMKEY", "list"),
                ("LINDEX list 2999", "element2999"),
            ] {
                assert_eq!(client.last_of(request), expected, "{request} of {own}");
            }
            eventually("INFO has the counts", || {
                let keyspace = client.last_of("INFO keyspace");
                keyspace.contains("db0:keys=1,") && keyspace.contains("db1:keys=304,")
            });
        }
        let plain = &mut Resp::connect(server.address());
        assert_eq!(plain.last_of("SELECT 1,DBSIZE"), ":0");
        assert_eq!(plain.last_of("SELECT 17"), "-ERR DB index is out of range");
    }
}

/// Returns how many keys a whole scan finds.
fn scan_count(client: &mut Resp) -> usize {
    let mut cursor = "0".to_owned();
    let mut count = 0;
    loop {
        let page = client.last_of(&format!("SCAN {cursor} COUNT 50"));
        count += page.split(' ').count() - 1;
        cursor = page.split(' ').next().unwrap().to_owned();
        if cursor == "0" {
            return count;
        }
    }
}

fn settled(setup: Setup) -> Cluster {
    let cluster = setup.with_servers(&["--sync=never"]).start_with_past();
    cluster.wait_until_settled();
    cluster
}

fn await_equal_copies(cluster: &Cluster) {
    eventually("all copies are equal", || {
        kvclient(&cluster.servers[0], &["cluster", "verify"]).code() == 0
    });
}

#[test]
fn all_keys_survive_a_failover_a_join_and_a_restart_of_all_processes_r120() {
    let mut cluster = Setup::of(3).start_with_past();
    let passwords = Passwords::add(&cluster, "");
    passwords.fill(&cluster.servers[0]);

    // Kill the primary of database 63, so that it misses a write.
    let status = cluster.status();
    let pinned: Vec<_> = status.pinned.iter().map(|it| it.database).collect();
    assert_eq!(pinned, [62, 63]);
    let id = status.pinned[1].members[0].to_string();
    let primary = cluster.servers.iter().position(|it| it.ask("info").contains(&id)).unwrap();
    cluster.servers[primary].kill();
    for client in &mut passwords.clients(&cluster.servers[(primary + 1) % 3]) {
        eventually("it takes writes", || client.last_of("SET key2 new") == "+OK");
    }

    // With four servers, each lacks some slots and forwards their requests.
    cluster.servers[primary].start_again();
    cluster.start_server(Launch::new(&[]));
    cluster.wait_until_settled();
    cluster.servers.iter().for_each(|server| passwords.assert_filled(server));
    await_equal_copies(&cluster);

    cluster.ecs.kill();
    cluster.servers.iter_mut().for_each(Server::kill);
    cluster.ecs.start_again();
    cluster.servers.iter_mut().for_each(Server::start_again);
    cluster.wait_until_settled();
    passwords.assert_filled(&cluster.servers[3]);
    for client in &mut passwords.clients(&cluster.servers[primary]) {
        assert_eq!(client.last_of("GET key2"), "new");
    }
    let refusal = cluster.ask(&cluster.ecs, "unpin 63");
    assert!(refusal.contains("has keys (304)"), "{refusal}");
}

#[test]
fn a_large_flush_reaches_a_copy_that_was_away_and_its_pages_are_swept_r120() {
    let mut cluster = Setup::of(3).start_with_past();
    let passwords = Passwords::add(&cluster, "");
    passwords.fill(&cluster.servers[0]);
    // With this many keys, a flush writes one clearing record for each slot instead of deleting the
    // keys one by one.
    for client in &mut passwords.clients(&cluster.servers[0]) {
        for part in 0..11 {
            let strings: String = (0..1000).map(|it| format!(" {{{part}}}{it} v")).collect();
            assert_eq!(client.last_of(&format!("MSET{strings}")), "+OK");
        }
    }
    assert_eq!(Resp::connect(cluster.servers[0].address()).last_of("SELECT 1,SET k v"), "+OK");
    cluster.servers[2].kill();
    for client in &mut passwords.clients(&cluster.servers[0]) {
        eventually("it is flushed", || client.last_of("FLUSHDB") == "+OK");
        assert_eq!(client.last_of("SET after flush"), "+OK");
    }
    cluster.servers[2].start_again();
    cluster.wait_until_settled();
    await_equal_copies(&cluster);
    for client in &mut passwords.clients(&cluster.servers[2]) {
        assert_eq!(client.last_of("KEYS *"), "after");
        assert_eq!(client.last_of("SELECT 0,LLEN list"), ":3000");
        assert_eq!(client.last_of("DEL list"), ":1");
    }
    assert_eq!(Resp::connect(cluster.servers[2].address()).last_of("SELECT 1,GET k"), "v");
    eventually("all pages are swept", || {
        cluster.running().all(|server| figure(&server.ask("info"), "pages") == 0)
    });
    copies::assert_equal(&mut cluster);
}

#[test]
fn values_and_fields_expire_with_their_events_r120() {
    let cluster = settled(Setup::steady(3));
    let passwords = Passwords::add(&cluster, r#","event_letters":"Exh""#);
    let clients = passwords.clients(&cluster.servers[0]);
    for (mut client, mut subscriber) in
        clients.into_iter().zip(passwords.clients(&cluster.servers[1]))
    {
        subscriber.last_of("PSUBSCRIBE __keyevent@1__:*expired");
        assert_eq!(client.last_of("SET brief v PX 50"), "+OK");
        assert!(subscriber.gist().ends_with("@1__:expired brief"));
        assert_eq!(client.last_of("HSET hash f v g v,HPEXPIRE hash 50 FIELDS 1 f"), ":1");
        assert!(subscriber.gist().ends_with("@1__:hexpired hash"));
        assert_eq!(client.last_of("DBSIZE"), ":1");
    }
}

#[test]
fn a_cache_is_evicted_at_its_limit_and_a_store_is_refused_there_r120() {
    let cluster = settled(Setup::steady(4));
    let passwords = Passwords::add(&cluster, r#","len_max":1000000,"policy":"allkeys-lfu""#);
    let admin = &mut Resp::connect(cluster.servers[0].address());
    assert_eq!(admin.last_of("SELECT 1,SET kept v"), "+OK");
    let write = |client: &mut Resp, first: usize| {
        let requests: Vec<_> =
            (first..first + 100).map(|it| format!("SET {it} {it:01000}")).collect();
        client.last_of(&requests.join(","))
    };
    for client in &mut passwords.clients(&cluster.servers[1]) {
        for first in (0..3000).step_by(100) {
            assert_eq!(write(client, first), "+OK");
        }
        eventually("it keeps its limit", || client.number("DBSIZE").unwrap() < 1000);
        assert!(client.number("DBSIZE") > Some(500));
    }
    assert_eq!(admin.last_of("GET kept"), "v");

    for name in ["spread", "pinned"] {
        let reply = admin.ask(&["APP", "SET", name, r#"{"policy":"noeviction"}"#]);
        assert!(reply.starts_with(b"$"), "{}", reply.escape_ascii());
    }
    for client in &mut passwords.clients(&cluster.servers[2]) {
        let mut firsts = (3000..).step_by(100);
        eventually("writes are refused", || {
            write(client, firsts.next().unwrap()).starts_with("-OOM")
        });
        assert_eq!(client.last_of("FLUSHDB"), "+OK");
        eventually("writes pass again", || client.last_of("SET k v") == "+OK");
    }
    assert_eq!(admin.last_of("SET kept still"), "+OK");
}

#[test]
fn a_standalone_server_on_a_backup_serves_both_placements_r120() {
    let cluster = settled(Setup::steady(1).with_ecs(&["--replicas=1"]));
    let passwords = Passwords::add(&cluster, "");
    passwords.fill(&cluster.servers[0]);
    let home = folder();
    let copy = home.path().join("copy");
    let reply = cluster.servers[0].ask(&format!("backup {}", copy.display()));
    assert!(reply.starts_with("backup_success"), "{reply}");
    passwords.assert_filled(&Launch::new(&["--unpin=63"]).on(&copy).start());
}

#[test]
fn keys_above_database_15_survive_a_kill_r120() {
    let mut server = Server::start(&["--sync=never"]);
    let plain = &mut Resp::connect(server.address());
    assert_eq!(plain.last_of("SELECT 15,SET k v,RPUSH list a,FLUSHALL,SET k v"), "+OK");
    let passwords = Passwords::add_at(&server, "");
    let [mut client, _] = passwords.clients(&server);
    assert_eq!(client.last_of("GET k,DEL k,FLUSHALL,DBSIZE"), ":0");

    passwords.fill(&server);
    server.kill();
    server.start_again();
    passwords.assert_filled(&server);
}
