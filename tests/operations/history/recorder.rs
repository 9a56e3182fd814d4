//! Tests `backup --follow`, and `restore --at` and `verify` on the folder that it writes.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use harness::cluster::free_address;
use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::tool::Group;
use harness::{Launch, Server, Setup, eventually, run};

use super::site::{
    FLAGS, FOLLOW, Site, execute, password_in, shown_time_of, stop, text, time_in, time_ms_of,
};

const LIBRARY: &str = "#!lua name=lib\nredis.register_function('seven', function() return 7 end)";

#[test]
fn each_restore_point_is_restored_with_all_types_deletes_flushes_and_functions_r131() {
    const READS: &str = "DBSIZE, GET text, GET gone, PEXPIRETIME lasting, LRANGE list 0 -1, HMGET hash a b, \
        HPEXPIRETIME hash FIELDS 1 a, SMISMEMBER set a b, ZRANGE sorted 0 -1 WITHSCORES, XRANGE stream - +, \
        GETRANGE large 39990 40010, FUNCTION LIST, SELECT 2, DBSIZE, GET other";
    let cluster = Setup::steady(3).with_servers(&FLAGS).start_with_past();
    let server = &cluster.servers[0];
    let site = Site::new();
    let elements: String = (0..1_500).map(|number| format!(" {number}")).collect();
    execute(
        server,
        &format!("SET text one, SET gone soon, RPUSH list{elements}, HSET hash a 1 b 2"),
    );
    let recorder = site.record(server, FOLLOW);
    let mut restore_points = Vec::new();
    for writes in [
        "SET lasting 1 EX 90000, SADD set a b, ZADD sorted 1 a, XADD stream 1-1 f v, SELECT 2, SET other 1",
        "SET text two, DEL gone, LPOP list 700, HEXPIRE hash 90000 FIELDS 1 a, SETRANGE large 40000 end",
        "SREM set a, PERSIST lasting, SELECT 2, FLUSHDB",
        "FLUSHALL, FUNCTION FLUSH, SET text three",
    ] {
        execute(server, writes);
        if restore_points.len() == 1 {
            Resp::connect(server.address()).ask(&["FUNCTION", "LOAD", LIBRARY]);
            execute(server, "SET brief 1 PX 1500");
            eventually("the key expires", || text(server, "GET brief").is_none());
        }
        restore_points.push((site.restore_point(server), execute(server, READS)));
    }
    stop(recorder);
    for (time, replies) in &restore_points {
        let target = &Server::start(&FLAGS);
        let said = site.run(target, &format!("restore --cluster past --at {time}")).stderr;
        assert!(said.starts_with("using the restore point "), "{said}");
        assert_eq!(&execute(target, READS), replies, "{time}");
    }
    let verified = site.run(server, "verify past").stdout;
    assert!(
        verified.contains("database 0: 1 key\n") && verified.ends_with("no damage\n"),
        "{verified}"
    );
    assert!(site.log().contains("can be restored") && site.files(".part").is_empty());
    let mode = |path: PathBuf| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    let base = site.path("past").join(&site.files(".base")[0]);
    assert_eq!((mode(site.path("past")), mode(base)), (0o700, 0o600));
}

#[test]
fn a_history_includes_applications_but_the_keys_of_caches_only_on_request_r131() {
    let cluster = Setup::steady(1).with_servers(&FLAGS).start_with_past();
    let server = &cluster.servers[0];
    let site = Site::new();
    let shop = format!("AUTH {}", site.add(server, "shop --queue"));
    let pages = format!("AUTH {}", site.add(server, "pages --cache --maxmemory 9MiB"));
    execute(server, &format!("{pages}, SET page cached-text"));
    let recorder = site.record(server, FOLLOW);
    let mut own = Resp::connect(server.address());
    assert_eq!(own.last_of(&format!("{shop},RPUSH jobs first second")), ":2");
    own.ask(&["FUNCTION", "LOAD", LIBRARY]);
    let before = site.restore_point(server);
    execute(server, &format!("{shop}, FLUSHALL, RPUSH jobs third"));
    site.restore_point(server);
    stop(recorder);
    for file in site.files("") {
        let bytes = fs::read(site.path("past").join(file)).unwrap();
        assert!(!String::from_utf8_lossy(&bytes).contains("cached-text"));
    }
    let note = "the settings of the cache pages, but not its keys";
    assert!(site.run(server, "verify past").stdout.contains(note));

    let beside =
        site.run(server, &format!("restore --cluster past --at {before} --app shop --as old"));
    let old = format!("AUTH {}", password_in(&beside.stdout));
    assert_eq!(
        execute(server, &format!("{old}, LLEN jobs, FCALL seven 0"))[1..],
        [":2\r\n", ":7\r\n"]
    );
    assert_eq!(text(server, &format!("{shop}, LINDEX jobs 0")).unwrap(), "third");

    let target = &Server::start(&FLAGS);
    assert!(site.run(target, "restore --cluster past").stderr.contains(note));
    assert_eq!(text(target, &format!("{shop}, LINDEX jobs 0")).unwrap(), "third");
    assert_eq!(text(target, &format!("{pages}, GET page")), None);

    let _recorder = site.record(server, &format!("{FOLLOW} --with-caches"));
    eventually("a new base has the cache", || site.files(".base").len() == 2);
    site.restore_point(server);
    site.restore_point(server);
    site.run(target, "restore --cluster past --app pages");
    assert_eq!(text(target, &format!("{pages}, GET page")).unwrap(), "cached-text");
    assert!(site.run(server, "verify past").stdout.contains("is the same from"));
}

#[test]
fn a_chain_survives_a_killed_recorder_and_the_loss_of_the_server_that_it_uses_r132() {
    let mut cluster = Setup::of(3).with_servers(&FLAGS).start_with_past();
    let site = Site::new();
    let fill = |server: &Server, round: usize| {
        let mut own = Resp::connect(server.address());
        for key in 0..40 {
            let request = match key % 4 == round % 4 {
                true => format!("DEL key{key}"),
                false => format!("SET key{key} {round}"),
            };
            eventually("a write succeeds", || !own.words(&request).starts_with('-'));
        }
    };
    let reads: String = (0..40).map(|key| format!(" key{key}")).collect();
    let mut recorder = site.record(&cluster.servers[0], FOLLOW);
    fill(&cluster.servers[1], 0);
    site.restore_point(&cluster.servers[1]);
    recorder.kill();
    fill(&cluster.servers[1], 1);
    let _recorder = site.record(&cluster.servers[0], &format!("{FOLLOW} --timeout 5"));
    site.restore_point(&cluster.servers[1]);
    cluster.servers[0].kill();
    let server = &cluster.servers[1];
    fill(server, 2);
    site.restore_point(server);

    let target = &Server::start(&FLAGS);
    site.run(target, "restore --cluster past");
    assert_eq!(execute(target, &format!("MGET{reads}")), execute(server, &format!("MGET{reads}")));
    assert_eq!(site.files(".base").len(), 1, "{}", site.log());
}

#[test]
fn old_files_are_deleted_and_a_restart_of_a_standalone_server_leaves_a_gap_r134() {
    let mut server = Launch::new(&FLAGS).at(free_address()).start();
    let site = Site::new();
    execute(&server, "SET text one");
    let recorder = site.record(&server, &format!("{FOLLOW} --keep 2s"));
    let first = site.restore_point(&server);
    let first_base = site.files(".base").remove(0);
    eventually("the first base is deleted", || {
        site.restore_point(&server);
        !site.files(".base").contains(&first_base)
    });
    stop(recorder);
    site.run(&server, "verify past");
    let restore = "restore --cluster past --database 0 --replace --at";
    let times = ["outside the history", "restore points from"];
    site.fails(&server, &format!("{restore} {first}"), 1, &times);

    let _recorder = site.record(&server, FOLLOW);
    site.restore_point(&server);
    server.terminate();
    let between = run(Command::new("date").args(["-u", "+%FT%T.%3NZ"])).stdout;
    server.start_again();
    execute(&server, "SET text two");
    site.restore_point(&server);
    assert!(site.log().contains("the chain has ended"), "{}", site.log());
    site.fails(&server, &format!("{restore} {}", between.trim()), 1, &times);
    let newest = site.restore_point(&server);
    execute(&server, "SET text three");
    site.run(&server, &format!("{restore} {newest}"));
    assert_eq!(text(&server, "GET text").unwrap(), "two");
    assert_eq!(site.run(&server, "verify past").stdout.matches("restore points from").count(), 2);
}

#[test]
fn restore_accepts_many_time_formats_and_can_restore_beside_the_live_database_r136() {
    let server = &Server::start(&FLAGS);
    let site = Site::new();
    execute(server, "SET text zero, SELECT 3, SET text then, RPUSH list a b");
    site.run(server, "backup --to file");
    let recorder = site.record(server, FOLLOW);
    site.restore_point(server);
    let file = site.files(".moment").pop().unwrap();
    execute(server, "SELECT 3, SET text now, RPUSH list c");
    site.restore_point(server);
    stop(recorder);
    for (database, form) in [(4, "+%T.%3N"), (5, "+%F %T.%3N"), (6, "+%FT%T.%3N%:z")] {
        let time = time_in("EET-2", form, &file);
        let said =
            site.run(server, &format!("restore --cluster past --map-db 3:{database} --at {time}"));
        assert!(said.stderr.contains(&shown_time_of(&file)), "{said:?}");
        let replies = execute(server, &format!("SELECT {database}, DBSIZE, GET text, LLEN list"));
        assert_eq!(replies[1..], [":2\r\n", "$4\r\nthen\r\n", ":2\r\n"]);
    }
    site.run(server, "restore --cluster past --map-db 3:7 --at 0s");
    site.run(server, "restore --cluster file --map-db 3:8,0:9");
    let shop = format!("AUTH {}", site.add(server, "shop --store"));
    site.run(server, "restore --cluster file --map-db 3:0 --as shop");
    for (place, expected) in [
        ("SELECT 3", "now"),
        ("SELECT 7", "now"),
        ("SELECT 8", "then"),
        ("SELECT 9", "zero"),
        (&shop, "then"),
    ] {
        assert_eq!(text(server, &format!("{place}, GET text")).unwrap(), expected, "{place}");
    }
    let part = time_ms_of(&file) * 10_000 + 1;
    site.run(server, &format!("restore --cluster past --map-db 3:10 --from-part {part}"));
    assert_eq!(text(server, "SELECT 10, GET text").unwrap(), "then");
    for (words, code, texts) in [
        ("--cluster past --at 2h", 1, &["outside the history", "restore points from"][..]),
        ("--cluster past --at 2027-01-04", 1, &["ambiguous", "restore points from"]),
        ("--cluster past --at noon", 1, &["is no time"]),
        ("--cluster past --from-part 7", 1, &["no restore point of this history has the part 7"]),
        ("--cluster past", 1, &["the cluster has data"]),
        ("--cluster file --at 1m", 1, &["has no history"]),
        ("--cluster file --map-db 20:1", 2, &["databases 0 to 15"]),
    ] {
        site.fails(server, &format!("restore {words}"), code, texts);
    }
}

#[test]
fn a_damaged_missing_or_foreign_file_is_reported_with_the_last_good_restore_point_r135() {
    let server = &Server::start(&FLAGS);
    let site = Site::new();
    let recorder = site.record(server, FOLLOW);
    for number in 0..3 {
        execute(server, &format!("SET text {number}"));
        site.restore_point(server);
    }
    stop(recorder);
    let restore_points = site.files(".moment");
    let [.., last_good, bad, _] = &restore_points[..] else { panic!("{restore_points:?}") };
    let path = site.path("past").join(bad);
    let whole = fs::read(&path).unwrap();
    let mut changed = whole.clone();
    changed[whole.len() / 2] ^= 1;
    let last = shown_time_of(last_good);
    let target = &Server::start(&FLAGS);
    for (bytes, flaw) in [
        (Some(changed), "is damaged"),
        (Some(fs::read(site.path("past").join(last_good)).unwrap()), "is foreign"),
        (None, "is missing"),
    ] {
        bytes.map_or_else(|| fs::remove_file(&path), |bytes| fs::write(&path, bytes)).unwrap();
        for words in ["verify past", "restore --cluster past"] {
            site.fails(
                target,
                words,
                1,
                &[&format!("{bad} {flaw}"), &format!("usable restore point is {last}")],
            );
        }
        assert_eq!(execute(target, "DBSIZE"), [":0\r\n"]);
    }
    site.run(target, &format!("restore --cluster past --at {last}"));
    fs::write(&path, whole).unwrap();
    site.run(target, "verify past");
    fs::write(site.path("past/notes.txt"), "").unwrap();
    site.fails(target, "verify past", 1, &["notes.txt is foreign"]);
    site.run(target, "restore --cluster past --replace");
    assert_eq!(text(target, "GET text").unwrap(), "2");
}

/// Replaces strings in a file with others of the same length, and recomputes the checksums of its
/// frames.
fn falsify(path: &Path, changes: [(&str, &str); 2]) {
    let mut bytes = fs::read(path).unwrap();
    for (old, new) in changes {
        let offset = bytes.windows(old.len()).position(|it| it == old.as_bytes()).unwrap();
        bytes[offset..][..new.len()].copy_from_slice(new.as_bytes());
    }
    let shift = |crc: u32, _| (crc >> 1) ^ ((crc & 1) * 0xedb8_8320);
    let add_byte = |crc: u32, byte: &u8| (0..8).fold(crc ^ u32::from(*byte), shift);
    let mut crc = u32::MAX;
    let mut offset = "RINGCASK HISTORY\n".len();
    while offset < bytes.len() {
        let len = u32::from_le_bytes(bytes[offset..][..4].try_into().unwrap());
        let end = offset + 4 + usize::try_from(len).unwrap();
        crc = bytes[offset..end].iter().fold(crc, add_byte);
        bytes[end..][..4].copy_from_slice(&(!crc).to_le_bytes());
        offset = end + 4;
    }
    fs::write(path, bytes).unwrap();
}

#[test]
fn verify_names_the_keys_in_which_two_bases_differ_r135() {
    let server = &Server::start(&FLAGS);
    let site = Site::new();
    execute(server, "MSET changed right-value right-name 1 same 1");
    let recorder = site.record(server, FOLLOW);
    site.restore_point(server);
    stop(recorder);

    // A recorder that cannot find its base reads a second one.
    let base = site.path("past").join(&site.files(".base")[0]);
    fs::rename(&base, site.path("hidden")).unwrap();
    let recorder = site.record(server, FOLLOW);
    site.restore_point(server);
    stop(recorder);
    fs::rename(site.path("hidden"), &base).unwrap();
    assert!(site.run(server, "verify past").stdout.contains("is the same from"));

    falsify(&base, [("right-value", "wrong-value"), ("right-name", "wrong-name")]);
    let said = ["differs from", "in 3 records", "key changed", "key right-name", "key wrong-name"];
    site.fails(server, "verify past", 1, &said);
}

#[test]
fn a_second_recorder_and_a_wrong_folder_or_option_are_refused() {
    let server = &Server::start(&FLAGS);
    let site = Site::new();
    let _recorder = site.record(server, FOLLOW);
    site.restore_point(server);
    for (words, code, text) in [
        ("--to past --follow", 1, "another recorder is writing to it"),
        ("--to other --follow", 1, "another recorder keeps a history"),
        ("--to log --follow", 1, "it is a file"),
        ("--to . --follow", 1, "it has other files"),
        ("--to - --follow", 2, "needs a folder"),
        ("--to new --follow --every 11s", 2, "from 1s to 10s"),
        ("--to new --follow --every 500ms", 2, "from 1s to 10s"),
        ("--to new --follow --keep 7", 2, "with its unit"),
        ("--to new --keep 7d", 2, "--follow"),
        ("--to new --follow --app shop", 2, "--app"),
    ] {
        site.fails(server, &format!("backup {words}"), code, &[text]);
    }
}

#[test]
fn recorders_and_snapshot_backups_use_tls_and_need_permissions() {
    let secrets = Secrets::new(&["saver admin read", "app read write", "plain admin read db=0-15"]);
    let setup = Setup::steady(2).with_ecs(&["--replicas", "1"]).with_clients(secrets.config());
    let cluster = setup.with_all(secrets.flags("TLS USERS SECRET")).start_with_past();
    let server = &cluster.servers[0];
    let command = |user: &str, words: &str| {
        let access = format!("-s {} --tls-ca certs/ca.pem --user {user}", server.address());
        let mut command = secrets.command(&format!("kvclient {access} --timeout 60 {words}"));
        command.env("RINGCASK_PASSWORD", format!("{user}-word"));
        command
    };
    // If no snapshot could be taken, the two servers would be read anyway, and the output would
    // have a note.
    let said = run(&mut command("plain", "backup --to file")).succeeded().stderr;
    assert!(said.starts_with("saved 0 keys"), "{said}");
    for (user, said) in [
        ("app", "permission denied"),
        ("plain", "without db="),
        ("nobody", "cannot keep a history"),
    ] {
        let ended = run(&mut command(user, FOLLOW));
        assert!(ended.code() == 1 && ended.stderr.contains(said), "{ended:?}");
    }
    run(&mut command("root", "put text secret")).succeeded();
    let recorder = Group::spawn(command("saver", FOLLOW).stderr(Stdio::null()));
    eventually("a moment is recorded", || run(&mut command("root", "verify past")).code() == 0);
    stop(recorder);
    run(&mut command("root", "delete text")).succeeded();
    run(&mut command("root", "restore --cluster past")).succeeded();
    assert_eq!(run(&mut command("root", "get text")).stdout, "secret");
}
