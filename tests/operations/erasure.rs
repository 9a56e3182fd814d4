//! Tests that after `cluster compact`, no file of any server contains deleted, replaced or expired
//! data (R187).
//!
//! All data that must be erased is marked with a word that begins with `GONE`. The tests search
//! every byte of every data folder for it.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use harness::disk::{Mount, SMALL_DISK_FLAGS, SMALL_DISK_LEN};
use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::{Cluster, Ended, Launch, Server, applications, eventually, is_root, kvclient, skip};

/// Requests that store marked keys and values and then remove them. `PAD` makes a value too long
/// for a collection's head record, and `LONG` makes a string too long for one record. None of the
/// requests leaves a stored reply or an expired record, so a compaction need not wait for those to
/// time out.
const ENDINGS: &[&str] = &[
    "SET GONEname GONEvalue ; DEL GONEname",
    "SET replaced GONEreplaced ; SET replaced new",
    "SET GONErenamed stays ; RENAME GONErenamed renamed",
    "JSON.SET document $ {\"a\":\"GONEmember\",\"b\":1} ; JSON.DEL document $.a",
    "HSET small GONEfield GONEfieldvalue other 1 ; HDEL small GONEfield",
    "HSET GONEhash a GONEhashPAD b GONEhashPAD c PAD ; DEL GONEhash",
    "SADD set GONEelementPAD aPAD bPAD ; SREM set GONEelementPAD",
    "ZADD scores 1 GONEscoredPAD 2 aPAD 3 bPAD ; SET scores string",
    "RPUSH list GONEtrimmedPAD aPAD bPAD ; LTRIM list 1 -1",
    "RPUSH expiring GONEexpiringPAD aPAD bPAD ; PEXPIRE expiring 1",
    "HSET fields GONEexpiredfield GONEexpiredfieldvalue a b ; HPEXPIREAT fields SOON FIELDS 1 GONEexpiredfield",
    "SET paged GONEpagedLONG ; APPEND paged x ; DEL paged",
    "SET single GONEsingleLONG EX 1000 ; EXPIRE single 2000 ; SET single short",
    "SELECT 3 ; SET GONEflushedname GONEflushed ; RPUSH l GONEflushedpagePAD aPAD ; FLUSHDB ; SELECT 0",
];

/// Like `ENDINGS`, but these requests do leave stored replies, votes or expired values.
const LASTING_ENDINGS: &[&str] = &[
    "SET taken GONEtaken ; GETDEL taken",
    "RPUSH queue GONEpopped ; LPOP queue",
    "SET GONEexpiredname GONEexpired PX 1",
    "DEL stream ; XADD stream 1-1 GONEentryfield GONEentryPAD ; XADD stream 1-2 a PAD ; XDEL stream 1-1",
    "MULTI ; SET one GONEvote ; SET two GONEvote ; GET one ; EXEC ; DEL one two",
];

/// Stores enough live keys that a test's tombstones do not trigger an ordinary merge.
fn write_live_keys(server: &Server) {
    let mut client = Resp::connect(server.address());
    for part in 0..10 {
        let pairs: String = (0..1000).map(|key| format!(" {part}-{key} v")).collect();
        assert_eq!(client.last_of(&format!("MSET{pairs}")), "+OK");
    }
}

/// Sends the requests, and waits until the keys and fields that they give a short TTL have expired.
fn write(server: &Server, endings: &[&str]) {
    let mut client = Resp::connect(server.address());
    for request in endings.iter().flat_map(|ending| ending.split(" ; ")) {
        let soon_ms = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() + 500;
        let request = request.replace("SOON", &soon_ms.to_string());
        let request = request.replace("PAD", &"-".repeat(900)).replace("LONG", &"-".repeat(20_000));
        let reply = client.ask(&request.split(' ').collect::<Vec<_>>());
        assert!(!reply.starts_with(b"-"), "{request:.60}: {}", reply.escape_ascii());
    }
    eventually("all has expired", || {
        client.number("EXISTS expiring GONEexpiredname") == Some(0)
            && client.number("HEXISTS fields GONEexpiredfield") == Some(0)
    });
}

/// Leaves behind the pages that a trim has detached, and a sorted set whose removed members were
/// separators in its tree.
fn write_large_collections(server: &Server) {
    let mut client = Resp::connect(server.address());
    let element = format!("GONEdetached{}", "-".repeat(1000));
    client.ask(&[&["RPUSH", "backlog"][..], &vec![&*element; 1200], &["last"]].concat());
    assert_eq!(client.last_of("LTRIM backlog -1 -1"), "+OK");
    for group in 0..8 {
        let members = (0..50).map(|index| format!(" 0 {group}GONEseparator-{index:02}"));
        let members: String = members.collect();
        assert_eq!(client.number(&format!("ZADD names{members}")), Some(50));
        let others: String = (0..50).map(|index| format!(" 0 {group}other-{index:02}")).collect();
        assert_eq!(client.number(&format!("ZADD names{others}")), Some(50));
        let range = format!("[{group}GONE ({group}GONF");
        assert_eq!(client.number(&format!("ZREMRANGEBYLEX names {range}")), Some(50));
    }
}

/// Adds the marked words in all files below a folder to `found`.
fn find_marks(folder: &Path, found: &mut BTreeSet<String>) {
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            find_marks(&path, found);
        } else if let Ok(bytes) = fs::read(&path) {
            let text = String::from_utf8_lossy(&bytes);
            let word = |rest: &str| rest.chars().take_while(char::is_ascii_lowercase).collect();
            found.extend(text.split("GONE").skip(1).map(word));
        }
    }
}

fn marks(servers: &[Server]) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    servers.iter().for_each(|server| find_marks(server.dir(), &mut found));
    found
}

fn assert_has_marks(servers: &[Server], words: &str) {
    let found = marks(servers);
    for word in words.split(' ') {
        assert!(found.iter().any(|it| it.starts_with(word)), "{word} is not among {found:?}");
    }
}

fn compact(server: &Server) -> Ended {
    kvclient(server, &["--timeout", "60", "cluster", "compact"])
}

fn assert_compacts(servers: &[Server]) {
    let compacted = compact(&servers[0]).succeeded();
    assert_eq!(compacted.stdout.matches(": compacted").count(), servers.len());
    assert_eq!(marks(servers), BTreeSet::new());
}

fn assert_fails(server: &Server, problem: &str) -> Ended {
    let ended = compact(server);
    assert!(ended.code() == 1 && ended.stderr.contains(problem), "{ended:?}");
    ended
}

fn persistence(client: &mut Resp) -> String {
    client.last_of("INFO persistence")
}

/// Restarts all servers, and checks that the live data is there, and nothing else.
fn assert_survives_a_restart(servers: &mut [Server]) {
    servers.iter_mut().for_each(Server::kill);
    servers.iter_mut().for_each(Server::start_again);
    let mut client = Resp::connect(servers[0].address());
    for (request, reply) in [
        ("MGET replaced renamed scores single", "new stays string short"),
        ("HGETALL small", "other 1"),
        ("HGETALL fields", "a b"),
        ("JSON.GET document", "{\"b\":1}"),
        ("LRANGE backlog 0 -1", "last"),
        ("ZLEXCOUNT names [3 (5", ":100"),
        ("DBSIZE", ":10011"),
    ] {
        eventually(request, || client.last_of(request) == reply);
    }
}

const ALL_MARKS: &str =
    "name value replaced renamed member field hash element scored trimmed paged single separator";

#[test]
fn compaction_erases_deleted_data_of_every_type_on_a_standalone_server_r187() {
    let mut servers = [Server::start(&["--sync", "never"])];
    write_live_keys(&servers[0]);
    write(&servers[0], ENDINGS);
    write_large_collections(&servers[0]);
    assert_has_marks(&servers, ALL_MARKS);
    assert_compacts(&servers);
    assert_survives_a_restart(&mut servers);
}

#[test]
fn compaction_erases_deleted_data_even_on_servers_that_have_dropped_its_slots_r187() {
    let mut cluster = Cluster::steady(3);
    let mut client = Resp::connect(cluster.servers[0].address());
    write_live_keys(&cluster.servers[0]);
    let moved: Vec<_> = (0..100).map(|index| format!("GONEmoved{index}")).collect();
    moved.iter().for_each(|key| assert_eq!(client.last_of(&format!("SET {key} v")), "+OK"));
    cluster.start_server(Launch::new(&[]));
    cluster.wait_until_level();
    moved.iter().for_each(|key| assert_eq!(client.number(&format!("DEL {key}")), Some(1)));
    write(&cluster.servers[1], ENDINGS);
    write_large_collections(&cluster.servers[2]);
    assert_has_marks(&cluster.servers, ALL_MARKS);

    assert_compacts(&cluster.servers);
    kvclient(&cluster.servers[0], &["cluster", "verify"]).succeeded();
    assert_survives_a_restart(&mut cluster.servers);
}

#[test]
#[ignore = "heavy: waits three minutes for the stored replies"]
fn a_compaction_waits_for_stored_replies_and_expired_values_and_then_erases_them_r188() {
    let cluster = Cluster::steady(3);
    let servers = &cluster.servers;
    let mut client = Resp::connect(servers[0].address());
    assert_eq!(client.last_of("SET timer v EX 60"), "+OK");
    servers.iter().for_each(|server| write(server, LASTING_ENDINGS));
    assert!(client.last_of("BGREWRITEAOF").ends_with("started"));

    // A router may still retry the requests, so their replies are still stored.
    eventually("a minute has passed", || client.number("EXISTS timer") == Some(0));
    assert_has_marks(servers, "taken popped");
    for server in servers {
        let mut client = Resp::connect(server.address());
        eventually("it is done", || persistence(&mut client).contains("rewrite_in_progress:0"));
        assert!(persistence(&mut client).contains("aof_last_bgrewrite_status:ok"));
    }
    assert_eq!(marks(servers), BTreeSet::new());
}

#[test]
#[ignore = "heavy: waits a minute for the tombstones"]
fn compaction_reports_a_server_that_is_down_and_it_gets_the_deletes_when_it_returns_r188() {
    let mut cluster = Cluster::steady(3);
    let mut client = Resp::connect(cluster.servers[0].address());
    assert_eq!(client.last_of("SET GONEname GONEvalue"), "+OK");
    let down = cluster.servers[2].address();
    cluster.servers[2].terminate();
    assert_eq!(client.number("DEL GONEname"), Some(1));

    let ended = assert_fails(&cluster.servers[0], &format!("{down}: not done"));
    assert!(ended.stderr.contains("the names of deleted keys stay"), "{ended:?}");
    let found = marks(&cluster.servers[..2]);
    assert!(!found.is_empty() && found.iter().all(|it| it.starts_with("name")), "{found:?}");

    cluster.servers[2].start_again();
    cluster.wait_until_level();
    assert_compacts(&cluster.servers);
    assert_eq!(Resp::connect(cluster.servers[2].address()).number("DBSIZE"), Some(0));
}

#[test]
fn compaction_reports_a_folder_that_was_set_aside_and_never_deletes_it_r187() {
    let servers = [Server::start(&[])];
    let mut client = Resp::connect(servers[0].address());
    assert_eq!(client.last_of("SET key GONEvalue,SET key new"), "+OK");
    let aside = servers[0].dir().join("aside-1");
    kvclient(&servers[0], &["backup", aside.to_str().unwrap()]).succeeded();

    assert_fails(&servers[0], "aside-1 was set aside");
    assert!(persistence(&mut client).contains("aof_last_bgrewrite_status:err"));
    assert_has_marks(&servers, "value");
    fs::remove_dir_all(aside).unwrap();
    assert_eq!(marks(&servers), BTreeSet::new());
    assert_compacts(&servers);
}

#[test]
fn compaction_does_not_fill_the_disk_by_copying_files_that_a_backup_shares_r187() {
    if !is_root() {
        return skip("mounting a small file system needs root");
    }
    let disk = Mount::memory(SMALL_DISK_LEN);
    let servers = [Launch::new(&SMALL_DISK_FLAGS).on(&disk.path().join("data")).start()];
    let mut client = Resp::connect(servers[0].address());
    assert_eq!(client.last_of("SET key GONEvalue,SET key new"), "+OK");
    let value = "-".repeat(1 << 19);
    (0..48).for_each(|key| assert_eq!(client.last_of(&format!("SET {key} {value}")), "+OK"));
    let backup = disk.path().join("backup");
    kvclient(&servers[0], &["backup", backup.to_str().unwrap()]).succeeded();

    assert_fails(&servers[0], "a second copy would fill the disk");
    assert_eq!(client.last_of(&format!("SET more {value}")), "+OK");
    fs::remove_dir_all(backup).unwrap();
    assert_compacts(&servers);
}

#[test]
fn only_an_administrator_starts_a_compaction_and_gets_the_replies_of_redis_r187() {
    let secrets = Secrets::new(&["jobs read write", "careful read write admin deny=bgrewriteaof"]);
    let server = secrets.server("USERS");
    let mut admin = Resp::connect(server.address());
    assert_eq!(admin.last_of("AUTH root root-word"), "+OK");
    let password = applications::add(&mut admin, "shop", r#"{"kind":"store"}"#);
    for login in [&format!("shop {password}"), "jobs jobs-word", "careful careful-word"] {
        let mut client = Resp::connect(server.address());
        assert_eq!(client.last_of(&format!("AUTH {login}")), "+OK");
        assert!(client.last_of("BGREWRITEAOF").starts_with("-NOPERM"), "{login}");
        let mut lines = server.connect();
        lines.ask(&format!("auth {login}"));
        assert!(lines.ask("compact start").starts_with("error "), "{login}");
    }
    assert!(persistence(&mut admin).contains("aof_rewrite_in_progress:0"));

    // The expired value keeps the compaction waiting for a minute.
    assert_eq!(admin.last_of("SET expiring v PX 1"), "+OK");
    eventually("it has expired", || admin.number("EXISTS expiring") == Some(0));
    let twice = |client: &mut Resp| {
        client.send_together(&["BGREWRITEAOF".to_owned(), "BGREWRITEAOF".to_owned()]);
        [client.gist(), client.gist()]
    };
    let replies = twice(&mut admin);
    assert!(persistence(&mut admin).contains("aof_rewrite_in_progress:1"));
    if !harness::has_command("redis-server") {
        return skip("the replies are compared with Debian's package redis-server");
    }
    let (_redis, address, _folder) = crate::redis::replies::start_redis();
    assert_eq!(replies, twice(&mut Resp::connect(address)));
}
