//! Tests backups that `kvclient` pulls into one file, and restores into a store that already has
//! data.

use harness::binaries::{binary, top};
use harness::cluster::free_address;
use harness::line::stated;
use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::throttle::Throttle;
use harness::{
    Cluster, Ended, Launch, Server, Setup, eventually, figure, folder, kvclient, run, run_fed,
};
use std::fs;
use std::io::Read as _;
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Child, Command, Stdio};
use std::thread;

const FLAGS: [&str; 2] = ["--sync", "never"];

/// A backup file in the first version of the format, with a key of each type.
const VERSION_1: &str = "tests/released/version-1.backup";

/// The number of elements in a list that takes several requests to store.
const LONG_COUNT: i64 = 1_500;

fn command(server: &Server, words: &str) -> Command {
    let mut command = Command::new(binary("kvclient"));
    command.args(["-s", &server.address().to_string(), "--timeout", "180"]).args(words.split(' '));
    command
}

fn assert_refused(ended: &Ended, said: &str) {
    assert!(ended.code() == 1 && ended.stderr.contains(said), "{said}: {ended:?}");
}

fn push_long(redis: &mut Resp, key: &str) {
    let elements: String = (0..LONG_COUNT).map(|n| format!(" {n}")).collect();
    assert_eq!(redis.number(&format!("RPUSH {key}{elements}")), Some(LONG_COUNT));
}

/// Starts a backup to a pipe, and returns its first byte. By then, the server has taken its
/// snapshot (the *cut*).
fn begin_pull(server: &Server) -> (Child, Vec<u8>) {
    let mut command = command(server, "backup --to -");
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut file = vec![0];
    child.stdout.as_mut().unwrap().read_exact(&mut file).unwrap();
    (child, file)
}

/// Starts a server with 2 MB of values, which is more than a pipe holds.
fn start_filled() -> (Server, Resp) {
    let server = Server::start(&["--sync", "never", "--file-bytes", "1048576"]);
    let mut redis = Resp::connect(server.address());
    fill(&mut redis, "old");
    (server, redis)
}

fn fill(redis: &mut Resp, word: &str) {
    for n in 0..100 {
        assert_eq!(redis.ask(&["SET", &format!("k{n}"), &word.repeat(7_000)]), b"+OK\r\n");
    }
}

#[test]
fn a_pulled_backup_has_the_data_of_its_snapshot_while_writes_and_merges_continue_r75() {
    let (server, mut redis) = start_filled();
    push_long(&mut redis, "jobs");
    let (child, mut file) = begin_pull(&server);
    redis.words("DEL jobs");
    redis.words("SET later 1");
    fill(&mut redis, "new");
    fill(&mut redis, "new");
    eventually("files are merged", || figure(&server.ask("info"), "merges") > 0);
    assert!(server.ask("info").contains("last_backup_at_s none"));
    let rest = child.wait_with_output().unwrap();
    assert!(rest.status.success());
    file.extend(rest.stdout);
    assert!(figure(&server.ask("info"), "last_backup_at_s") > 0);

    redis.words("FLUSHALL");
    let restored = run_fed(&mut command(&server, "restore --cluster -"), &file).succeeded();
    assert_eq!(restored.stdout, "stored 101 records\n");
    assert_eq!(redis.number("LLEN jobs"), Some(LONG_COUNT));
    for n in 0..100 {
        assert_eq!(redis.ask(&["GETRANGE", &format!("k{n}"), "0", "2"]), b"$3\r\nold\r\n");
    }
}

#[test]
fn a_pull_that_is_killed_or_loses_its_pipe_leaves_nothing_on_the_server_r75() {
    let (server, _redis) = start_filled();
    let own_files = || {
        let names = fs::read_dir(server.dir()).unwrap().map(|entry| entry.unwrap().file_name());
        let names = names.map(|name| name.into_string().unwrap());
        let is_engines =
            |name: &String| [".data", ".hint", "MANIFEST"].iter().any(|it| name.contains(it));
        names.filter(|name| !is_engines(name)).collect::<std::collections::BTreeSet<_>>()
    };
    let before = own_files();
    for is_killed in [true, false] {
        let (mut child, _) = begin_pull(&server);
        assert_eq!(
            server.ask(&stated("cut pull")),
            "error another backup of the cluster is under way"
        );
        assert_eq!(own_files(), before);
        if is_killed {
            child.kill().unwrap();
        }
        drop(child.stdout.take());
        assert!(!child.wait().unwrap().success());
        let mut line = server.connect();
        eventually("the server lets go", || line.ask(&stated("cut pull")) == "cut_success null");
        for step in ["pause", "mark", "seal", "check", "hold"] {
            assert!(line.ask(&format!("cut {step}")).starts_with("cut_success"));
        }
        assert_eq!(line.ask("cut read ?"), "error the step's argument is malformed");
    }
    assert_eq!(own_files(), before);
}

/// Pulls a backup of the keys of [`fill`] into a file, and calls `fail` once part of the file is
/// written.
fn pull_through_failure(address: &str, fail: impl FnOnce()) {
    let home = folder();
    let kvclient = |words: &[&str]| {
        let mut command = Command::new(binary("kvclient"));
        run(command.args(["-s", address]).args(words).current_dir(home.path())).succeeded()
    };
    let ended = thread::scope(|scope| {
        let pull = scope.spawn(|| kvclient(&["backup", "--to", "all"]));
        eventually("a part is written", || {
            let mut files = fs::read_dir(home.path()).unwrap().flatten();
            files.any(|file| file.metadata().is_ok_and(|it| it.len() > 0))
        });
        fail();
        pull.join().unwrap()
    });
    assert!(ended.stderr.contains("begins again"), "{ended:?}");
    assert!(ended.stderr.contains("saved 100 keys"), "{ended:?}");
    assert_eq!(fs::read_dir(home.path()).unwrap().count(), 1);
    assert!(kvclient(&["verify", "all"]).stdout.contains("100 keys"));
}

/// Waits until three servers have their slots. The harness cannot do this, because one server is
/// behind a relay that it does not know.
fn await_three_servers(cluster: &Cluster) {
    eventually("all copies are there", || {
        let status = cluster.status();
        let owner_count = status.servers.iter().filter(|server| server.owned > 0).count();
        owner_count == 3 && status.slots.complete == 16 && status.moves.is_empty()
    });
}

#[test]
#[ignore = "heavy: waits for the pause before a retry"]
fn a_pull_into_a_file_restarts_when_its_server_dies() {
    let mut server = Launch::new(&FLAGS).at(free_address()).start();
    fill(&mut Resp::connect(server.address()), "old");
    let slow = Throttle::new(500_000);
    slow.forward_to(server.address());
    pull_through_failure(&slow.flags()[1], || {
        server.kill();
        server.start_again();
    });
}

#[test]
#[ignore = "heavy: waits for the pause before a retry"]
fn a_pull_from_a_cluster_restarts_without_the_server_that_has_died() {
    let slow = Throttle::new(500_000);
    let mut cluster = Setup::of(0).with_ecs(&["--replicas", "2"]).start_only();
    for _ in 0..2 {
        cluster.start_server(Launch::new(&FLAGS));
    }
    cluster.start_server(Launch::new(&FLAGS).with_flags(slow.flags()));
    slow.forward_to(cluster.servers[2].address());
    await_three_servers(&cluster);
    let first = cluster.servers[0].address();
    fill(&mut Resp::connect(first), "older");
    pull_through_failure(&first.to_string(), || cluster.servers[2].kill());
}

#[test]
fn servers_record_a_no_confirm_backup_only_once_it_is_confirmed() {
    let cluster = Setup::steady(2).with_ecs(&["--replicas", "1"]).start();
    let home = folder();
    let back_up = |words| run(command(&cluster.servers[0], words).current_dir(&home));
    let noted_count = || {
        let infos = cluster.running().map(|server| server.ask("info"));
        infos.filter(|info| !info.contains("last_backup_at_s none")).count()
    };
    back_up("backup --to all --no-confirm").succeeded();
    for misuse in ["backup --to all --confirm", "backup --no-confirm /folder", "backup"] {
        assert_eq!(back_up(misuse).code(), 2, "{misuse}");
    }
    assert_eq!(noted_count(), 0);
    back_up("backup --confirm").succeeded();
    assert_eq!(noted_count(), 2);
}

#[test]
fn a_pull_needs_an_administrator_who_may_read_everything() {
    let users = ["app read write", "op admin read=a", "one admin read db=0", "saver admin read"];
    let secrets = Secrets::new(&users);
    let server = secrets.server("USERS");
    let pull = |user: &str| {
        let line = format!("kvclient -s {} --user {user} backup --to file", server.address());
        run(secrets.command(&line).env("RINGCASK_PASSWORD", format!("{user}-word")))
    };
    pull("saver").succeeded();
    let saved = fs::read(secrets.path("file")).unwrap();
    assert_eq!(fs::metadata(secrets.path("file")).unwrap().permissions().mode() & 0o777, 0o600);
    for user in ["app", "op", "one"] {
        assert_refused(&pull(user), "permission denied");
    }
    assert_eq!(fs::read(secrets.path("file")).unwrap(), saved);
    let confirm = format!("kvclient -s {} --user app backup --confirm", server.address());
    let confirmed = run(secrets.command(&confirm).env("RINGCASK_PASSWORD", "app-word"));
    assert_refused(&confirmed, "no server has noted the backup");
}

#[test]
fn a_restore_brings_back_a_database_or_a_prefix_and_keeps_existing_keys_r75() {
    for how in ["--to", "--cluster"] {
        let server = Server::start(&FLAGS);
        let home = folder();
        let backup = home.path().join("monday").display().to_string();
        let mut redis = Resp::connect(server.address());
        for database in [1, 0] {
            redis.words(&format!("SELECT {database}"));
            redis.words("MSET a:text old b:text old");
            redis.words("SADD a:set old");
            push_long(&mut redis, "a:long");
        }
        kvclient(&server, &["backup", how, &backup]).succeeded();
        redis.words("FLUSHALL");
        let restore = |options: &str| run(command(&server, options).args(["--cluster", &backup]));
        let said = |options: &str| restore(&format!("restore {options}")).succeeded().stdout;
        for database in [1, 0] {
            redis.words(&format!("SELECT {database}"));
            redis.words("RPUSH a:text new");
            redis.words("SADD a:set new");
            redis.words("RPUSH a:long new");
        }
        assert_refused(&restore("restore"), "--keep-existing");
        assert_eq!(said("--database 1"), "stored 1 record, kept 3 existing keys\n");
        assert_eq!(said("--prefix a:"), "stored 0 records, kept 6 existing keys\n");
        let probes = ["DBSIZE", "LLEN a:text", "SISMEMBER a:set old", "LLEN a:long"];
        assert_eq!(probes.map(|probe| redis.number(probe).unwrap()), [3, 1, 0, 1]);
        assert_eq!(said("--database 0 --prefix a:s --replace"), "stored 1 record\n");
        redis.words("DEL a:long");
        assert_eq!(said("--keep-existing"), "stored 2 records, kept 6 existing keys\n");
        assert_eq!(probes.map(|probe| redis.number(probe).unwrap()), [4, 1, 1, LONG_COUNT]);
    }
}

#[test]
fn a_truncated_file_stores_nothing_and_a_truncated_pipe_leaves_no_partial_key_r75() {
    let server = Server::start(&FLAGS);
    let home = folder();
    let mut redis = Resp::connect(server.address());
    push_long(&mut redis, "jobs");
    let whole = command(&server, "backup --to -").output().unwrap().stdout;
    let cut = &whole[..whole.len() - 20];
    redis.words("FLUSHALL");
    fs::write(home.path().join("cut"), cut).unwrap();
    for words in ["verify cut", "restore --cluster cut"] {
        assert_refused(&run(command(&server, words).current_dir(&home)), "cut off");
    }
    assert_eq!(redis.number("DBSIZE"), Some(0));
    let restore =
        |file| run_fed(&mut command(&server, "restore --cluster --keep-existing -"), file);
    assert_refused(&restore(cut), "cut off");
    assert_eq!(redis.number("EXISTS jobs"), Some(0));
    restore(&whole).succeeded();
    assert_eq!(["LLEN jobs", "DBSIZE"].map(|it| redis.number(it).unwrap()), [LONG_COUNT, 1]);
}

#[test]
fn fields_keep_their_expiry_times_even_on_a_server_with_a_low_line_limit() {
    let server = Server::start(&["--sync", "never", "--max-value-bytes", "1024"]);
    let mut redis = Resp::connect(server.address());
    for n in 0..150 {
        redis.words(&format!("HSET hash {n:0200} v"));
        redis.words(&format!("HPEXPIREAT hash 4102444800000 FIELDS 1 {n:0200}"));
    }
    let file = command(&server, "backup --to -").output().unwrap().stdout;
    redis.words("FLUSHALL");
    run_fed(&mut command(&server, "restore --cluster --database 0 -"), &file).succeeded();
    let shown = kvclient(&server, &["show", "hash"]).succeeded().stdout;
    assert!(shown.starts_with("hash, never expires\n"), "{shown}");
    assert_eq!(shown.matches(" v (expires at 2100-01-01T00:00:00Z)\n").count(), 150);
}

#[test]
fn an_entry_with_more_words_than_a_script_takes_is_restored_too() {
    let server = Server::start(&FLAGS);
    let mut redis = Resp::connect(server.address());
    for field_count in [1_998, 1_999, 4_500] {
        redis.words(&format!("XADD s{field_count} 1-1{}", " f v".repeat(field_count)));
    }
    let file = command(&server, "backup --to -").output().unwrap().stdout;
    redis.words("FLUSHALL");
    run_fed(&mut command(&server, "restore --cluster --keep-existing -"), &file).succeeded();
    assert_eq!(redis.number("EXISTS s1998 s1999 s4500"), Some(3));
}

#[test]
fn a_file_of_the_first_version_opens() {
    let server = Server::start(&FLAGS);
    let file = fs::read(top().join(VERSION_1)).unwrap();
    let verified = run_fed(&mut command(&server, "verify -"), &file).succeeded();
    assert!(
        verified.stdout.starts_with("database 0: 3 keys\ndatabase 15: 3 keys\n"),
        "{verified:?}"
    );
    run_fed(&mut command(&server, "restore --cluster -"), &file).succeeded();
    for (words, part) in [
        ("show text", "string, expires in "),
        ("show list", "\na\nb\n"),
        ("show hash", "\nf v\n"),
        ("show set --database 15", "\nm\n"),
        ("show zset --database 15", "\nm 1.5\n"),
        ("show stream --database 15", "\ngroup: g, id: 1-1, consumer: c,"),
        ("show stream --database 15", "\n1-1 f v\n"),
    ] {
        let shown = run(&mut command(&server, words)).succeeded();
        assert!(shown.stdout.contains(part), "{words}: {shown:?}");
    }
}
