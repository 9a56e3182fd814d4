//! Tests HyperLogLog and the commands of Redis 7.4 in real servers, and importing and exporting
//! their data.

use crate::redis::replies::start_program;
use harness::resp::Resp;
use harness::{Server, Setup, eventually, folder, kvclient};

const FLAGS: [&str; 2] = ["--sync", "never"];

/// Sends a request, and returns the reply with its line ends replaced by spaces.
fn ask(connection: &mut Resp, line: &str) -> String {
    let reply = connection.ask(&line.split(' ').collect::<Vec<_>>());
    String::from_utf8_lossy(&reply).trim_end().replace("\r\n", " ")
}

#[test]
fn field_ttls_survive_an_import_a_backup_and_an_export() {
    let Some(program) = harness::peer("redis74") else { return };
    let (_redis, address, _folder) = start_program(&program, "16");
    let redis = &mut Resp::connect(address);
    let fields: Vec<_> = (0..600).map(|number| format!("f{number}")).collect();
    for line in [
        &format!("HSET some {} v stays v", fields.join(" v ")),
        &format!("HPEXPIREAT some 4000000000001 FIELDS 600 {}", fields.join(" ")),
        "HPEXPIREAT some 4000000000002 FIELDS 1 f7",
        "HSET all a 1",
        "HPEXPIREAT all 4000000000003 FIELDS 1 a",
        "PFADD visitors a b c",
    ] {
        assert!(!ask(redis, line).starts_with('-'), "{line}");
    }
    let all_deadlines = format!("HPEXPIRETIME some FIELDS 601 stays {}", fields.join(" "));
    let probes =
        [&all_deadlines, "HPEXPIRETIME all FIELDS 1 a", "TTL all", "PFCOUNT visitors none"];
    let mut assert_same = |server: &Server| {
        let connection = &mut Resp::connect(server.address());
        for probe in probes {
            assert_eq!(ask(connection, probe), ask(redis, probe), "{probe}");
        }
    };

    let cluster = Setup::steady(3).with_servers(&FLAGS).start();
    for server in &cluster.servers {
        let connection = &mut Resp::connect(server.address());
        eventually("it reports 7.4", || ask(connection, "INFO").contains("redis_version:7.4."));
    }
    let first = &cluster.servers[0];
    kvclient(first, &["import", &format!("redis://{address}")]).succeeded();
    cluster.servers.iter().for_each(&mut assert_same);

    let home = folder();
    let [backup, file] =
        ["monday", "all.jsonl"].map(|it| home.path().join(it).display().to_string());
    kvclient(first, &["backup", "--cluster", &backup]).succeeded();
    kvclient(first, &["verify", &backup]).succeeded();
    kvclient(first, &["export", &file]).succeeded();
    for command in [&["restore", "--cluster", &backup][..], &["import", &file]] {
        let server = Server::start(&FLAGS);
        kvclient(&server, command).succeeded();
        assert_same(&server);
    }

    let connection = &mut Resp::connect(first.address());
    assert_eq!(ask(connection, "HPEXPIRE all 1 FIELDS 1 a"), "*1 :1");
    eventually("the hash has vanished", || ask(connection, "KEYS al*") == "*0");
    assert_eq!(ask(connection, "WAITAOF 0 0 0"), "*2 :0 :0");
    assert_eq!(ask(connection, "WAITAOF 1 0 0"), "-ERR WAITAOF needs servers with --sync always");
}

#[test]
fn long_keys_and_the_empty_key_are_imported_and_exported_like_others() {
    let Some(program) = harness::peer("redis74") else { return };
    let (_redis, address, _folder) = start_program(&program, "16");
    let redis = &mut Resp::connect(address);
    let long = "k".repeat(4000);
    redis.last_of(&format!("SET  empty,SET {long} long,SELECT 1,RPUSH  a,HSET {long} f v"));
    let assert_has_all = |server: &Server| {
        let client = &mut Resp::connect(server.address());
        assert_eq!(client.last_of(&format!("MGET  {long}")), "empty long");
        assert_eq!(client.last_of("SELECT 1,LRANGE  0 -1"), "a");
        assert_eq!(client.last_of(&format!("HGET {long} f")), "v");
    };

    let cluster = Setup::steady(4).with_servers(&FLAGS).start();
    let first = &cluster.servers[0];
    kvclient(first, &["import", &format!("redis://{address}")]).succeeded();
    cluster.servers.iter().for_each(assert_has_all);
    assert!(first.ask(&format!("get {long}")).contains("the limit is 1024"));
    let too_long = Resp::connect(first.address()).last_of(&format!("GET {long:k<4097}"));
    assert_eq!(too_long, "-ERR a key has at most 4096 bytes");

    let home = folder();
    let [backup, pulled, lines, dump] = ["monday", "all.backup", "all.jsonl", "dump.rdb"]
        .map(|it| home.path().join(it).display().to_string());
    for (save, load) in [
        (&["backup", "--cluster", &backup][..], &["restore", "--cluster", &backup][..]),
        (&["backup", "--to", &pulled], &["restore", "--cluster", &pulled]),
        (&["export", "--format", "jsonl", &lines], &["import", &lines]),
        (&["export", &dump], &["import", &dump]),
    ] {
        kvclient(first, save).succeeded();
        let mut server = Server::start(&FLAGS);
        kvclient(&server, load).succeeded();
        server.kill();
        server.start_again();
        assert_has_all(&server);
    }
}

#[test]
fn restore_takes_a_payload_that_is_longer_than_any_value() {
    let flags = ["--sync", "never", "--max-value-bytes", "8KiB"];
    let cluster = Setup::steady(3).with_servers(&flags).start();
    let server = Server::start(&flags);
    let client = &mut Resp::connect(server.address());
    for number in 0..200 {
        client.last_of(&format!("RPUSH list {number:-<5000}"));
    }
    let dumped = client.ask(&["DUMP", "list"]);
    let Ok(Some((resp::Reply::Bulk(payload), _))) = resp::read_reply(&dumped) else { panic!() };
    for server in cluster.running().chain([&server]) {
        let client = &mut Resp::connect(server.address());
        let restore: [&[u8]; 5] = [b"RESTORE", b"copy", b"0", payload, b"REPLACE"];
        assert_eq!(String::from_utf8_lossy(&client.ask(&restore)), "+OK\r\n");
        assert_eq!(client.ask(&["DUMP", "copy"]), dumped);
    }
}

#[test]
fn a_standalone_server_has_the_connection_commands_and_enforces_its_value_limit() {
    let server = Server::start(&["--sync", "always", "--max-value-bytes", "21"]);
    let other = &mut Resp::connect(server.address());
    let connection = &mut Resp::connect(server.address());
    assert!(ask(other, "HELLO 2").contains("version $5 7.4."));
    for (line, reply) in [
        ("PFADD p a", ":1"),
        ("PFADD p b", "-ERR a value has at most 21 bytes"),
        ("WAITAOF 1 0 0", "*2 :1 :0"),
        ("WAITAOF 2 0 0", "-ERR value is out of range, value must between 0 and 1"),
        ("WAITAOF 0 -1 0", "-ERR value is out of range, must be positive"),
        ("CLIENT NO-TOUCH on", "+OK"),
        ("CLIENT NO-TOUCH maybe", "-ERR syntax error"),
        ("CLIENT KILL MAXAGE 0", "-ERR maxage should be greater than 0"),
        ("CLIENT KILL MAXAGE 100000", ":0"),
    ] {
        assert_eq!(ask(connection, line), reply, "{line}");
    }
    eventually("the other client is old enough", || {
        ask(connection, "CLIENT KILL MAXAGE 1") == ":1"
    });
}

#[test]
fn geo_commands_and_writes_with_a_ttl_work_at_every_server_of_a_cluster() {
    let cluster = Setup::steady(3).with_servers(&FLAGS).start();
    for (number, server) in cluster.servers.iter().enumerate() {
        let connection = &mut Resp::connect(server.address());
        for (line, reply) in [
            ("FLUSHALL", "+OK"),
            (&*format!("SELECT {number}"), "+OK"),
            // The example of Redis's documentation of GEODIST.
            ("GEOADD sicily 13.361389 38.115556 Palermo 15.087269 37.502669 Catania", ":2"),
            ("GEODIST sicily Palermo Catania km", "$8 166.2742"),
            ("GEORADIUS sicily 15 37 100 km STORE near", ":1"),
            ("GEOSEARCHSTORE all sicily FROMMEMBER Catania BYBOX 400 400 km", ":2"),
            ("ZRANGE near 0 -1 WITHSCORES", "*2 $7 Catania $16 3479447370796909"),
            ("MSETEX 3 a 1 b 2 c 3 NX PXAT 4000000000000", ":1"),
            ("MSETEX 2 c 4 d 4 NX", ":0"),
            ("SET c 5 IFEQ 3 KEEPTTL", "+OK"),
            ("SET c 6 IFEQ 3", "$-1"),
            ("MGET a b c d", "*4 $1 1 $1 2 $1 5 $-1"),
            ("PEXPIRETIME c", ":4000000000000"),
            ("HSETEX h PXAT 4000000000001 FIELDS 2 a 1 b 2", ":1"),
            ("HGETEX h PERSIST FIELDS 1 a", "*1 $1 1"),
            ("HPEXPIRETIME h FIELDS 2 a b", "*2 :-1 :4000000000001"),
            ("HGETDEL h FIELDS 2 b c", "*2 $1 2 $-1"),
            ("EVAL return(redis.call('set',KEYS[1],19.99)) 1 price", "+OK"),
            ("GET price", "$5 19.99"),
            ("EVAL return(redis.call('blpop',KEYS[1],KEYS[2],0)) 2 l m", "$-1"),
        ] {
            assert_eq!(ask(connection, line), reply, "{line}");
        }
    }
}
