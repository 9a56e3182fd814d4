//! Tests the consistency of exports (R153). An export is a snapshot if its user may make backups.
//! Otherwise each key is at least consistent in itself. No export omits keys that its user may not
//! read, unless it is asked to.

use std::collections::BTreeMap;
use std::fs;
use std::io::Read as _;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;

use harness::applications::add;
use harness::line::stated;
use harness::oracle::End;
use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::tool::Group;
use harness::{Server, eventually, run};
use serde_json::Value;

const USERS: [&str; 6] = [
    "reader read",
    "cart read=cart:",
    "zero read db=0",
    "three read db=3",
    "careful read deny=dump",
    "unsaving admin read deny=backup",
];

const JOB_COUNT: usize = 50_000;

/// A server with [`USERS`], and a folder in which `kvclient` runs.
struct Site {
    server: Server,
    secrets: Secrets,
}

impl Site {
    fn new() -> Self {
        let secrets = Secrets::new(&USERS);
        Self { server: secrets.server("USERS"), secrets }
    }

    fn root(&self) -> Resp {
        let mut redis = Resp::connect(self.server.address());
        assert_eq!(redis.last_of("AUTH root root-word"), "+OK");
        redis
    }

    fn export(&self, user: &str, words: &str) -> Command {
        let line = format!("kvclient -s {} --user {user} export {words}", self.server.address());
        let mut command = self.secrets.command(&line);
        command.env("RINGCASK_PASSWORD", format!("{user}-word"));
        command
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.secrets.path(name)).unwrap()
    }
}

fn objects_in(text: &str) -> impl Iterator<Item = Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap())
}

/// Returns the elements of each list in an export in JSON Lines. The elements must be numbers.
fn lists_in(text: &str) -> BTreeMap<String, Vec<usize>> {
    let mut lists = BTreeMap::<_, Vec<usize>>::new();
    for piece in objects_in(text) {
        let elements = piece["list"].as_array().unwrap().iter();
        let list = lists.entry(piece["key"].as_str().unwrap().to_owned()).or_default();
        list.extend(elements.map(|it| it.as_str().unwrap().parse::<usize>().unwrap()));
    }
    lists
}

#[test]
fn an_export_has_every_waiting_job_while_a_worker_takes_jobs_from_a_long_list_r153() {
    let site = Site::new();
    let mut redis = site.root();
    for first in (0..JOB_COUNT).step_by(1000) {
        let jobs: String = (first..first + 1000).map(|number| format!(" {number}")).collect();
        redis.words(&format!("RPUSH jobs{jobs}"));
    }
    let is_over = AtomicBool::new(false);
    let taken_count = AtomicUsize::new(0);
    thread::scope(|scope| {
        let _end = End(&is_over);
        scope.spawn(|| {
            // Add a new job for each one that is taken, so that the list stays long however slow
            // the exports are.
            for new in (JOB_COUNT..).take_while(|_| !is_over.load(Ordering::Relaxed)) {
                redis.last_of(&format!("MULTI,LMOVE jobs done LEFT RIGHT,RPUSH jobs {new},EXEC"));
                taken_count.fetch_add(1, Ordering::Relaxed);
            }
        });
        eventually("the worker works", || taken_count.load(Ordering::Relaxed) > 0);
        for (user, options, is_snapshot) in [
            ("root", "", true),
            ("root", " --with-version", true),
            ("root", " --without snapshot", false),
            ("unsaving", "", false),
            ("reader", " --without applications", false),
        ] {
            run(&mut site.export(user, &format!("all.jsonl{options}"))).succeeded();
            let lists = lists_in(&site.read("all.jsonl"));
            let first = lists["jobs"][0];
            assert!(lists["jobs"].iter().copied().eq(first..first + JOB_COUNT), "{user}{options}");
            if is_snapshot {
                assert!(lists["done"].iter().copied().eq(0..first), "{user}{options}");
            }
        }
    });
}

#[test]
fn a_value_that_changes_after_the_snapshot_is_exported_with_a_version_that_allows_no_write() {
    let site = Site::new();
    let mut redis = site.root();
    // These values make the export fetch versions in several batches. The first batch fills the
    // pipe, which pauses the export.
    let keys: Vec<_> = (0..20).map(|number| format!("k{number}")).collect();
    for key in &keys {
        redis.ask(&["SET", key, &"o".repeat(600_000)]);
    }
    let mut export = site.export("root", "- --format jsonl --with-version");
    let mut child = export.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut text = vec![0];
    child.stdout.as_mut().unwrap().read_exact(&mut text).unwrap();
    for (index, key) in keys.iter().enumerate() {
        let command = if index % 2 == 0 { "SET" } else { "RPUSH" };
        redis.last_of(&format!("DEL {key},{command} {key} new"));
    }
    let rest = child.wait_with_output().unwrap();
    assert!(rest.status.success());
    text.extend(rest.stdout);

    let entries: Vec<_> = objects_in(str::from_utf8(&text).unwrap()).collect();
    assert_eq!(entries.len(), keys.len());
    assert!(entries[0]["version"] != 0 && entries[keys.len() - 1]["version"] == 0);
    let mut line = site.server.connect();
    assert_eq!(line.ask("auth root root-word"), "auth_success");
    for entry in &entries {
        assert!(entry["value"].as_str().unwrap().starts_with('o'));
        let put = format!("with if={} put {} v", entry["version"], entry["key"].as_str().unwrap());
        assert!(line.ask(&put).contains("condition failed"), "{put}");
    }
}

#[test]
fn an_export_is_refused_until_the_user_limits_it_to_what_it_may_read_r153() {
    let site = Site::new();
    let mut redis = site.root();
    redis.last_of("SET cart:1 a,RPUSH cart:2 a,SET user:1 a,SELECT 3,SET cart:3 a");
    add(&mut site.root(), "shop", r#"{"kind":"store"}"#);
    let prefixes = Err("keys outside the user's prefixes");
    for (user, options, expected) in [
        ("cart", "", prefixes),
        ("cart", " --prefix car", prefixes),
        ("cart", " --format put", prefixes),
        ("cart", " --prefix cart:", Ok(3)),
        ("cart", " --prefix cart:1", Ok(1)),
        ("cart", " --without hidden", Ok(3)),
        ("zero", " --without applications", Err("database 1, 2, 3, 4")),
        ("zero", " --prefix cart:", Err("database 1, 2, 3, 4")),
        ("zero", " --format put", Ok(2)),
        ("zero", " --without hidden", Ok(3)),
        ("three", " --format put", Err("database 0,")),
        ("three", " --without hidden", Ok(1)),
        ("reader", "", Err("any applications")),
        ("reader", " --without applications", Ok(4)),
    ] {
        fs::write(site.secrets.path("all.jsonl"), "good").unwrap();
        let ended = run(&mut site.export(user, &format!("all.jsonl{options}")));
        let text = site.read("all.jsonl");
        match expected {
            Ok(count) => assert_eq!((ended.code(), text.lines().count()), (0, count), "{ended:?}"),
            Err(what) => {
                assert_eq!((ended.code(), text.as_str()), (1, "good"), "{user}{options}");
                assert!(
                    ended.stderr.contains(what) && ended.stderr.contains("hidden"),
                    "{ended:?}"
                );
            }
        }
    }
}

#[test]
fn an_export_without_a_snapshot_has_the_same_keys_of_every_type_as_one_with_it() {
    let site = Site::new();
    let mut redis = site.root();
    redis.ask(&["SET", "", "the empty key"]);
    for database in [0, 15] {
        redis.last_of(&format!(
            "SELECT {database},SET text a PXAT 4000000000000,SADD set a,ZADD scores 1.5 a,\
            RPUSH list a b,PEXPIREAT list 4000000000000,HSET hash f v,\
            HPEXPIREAT hash 4000000000000 FIELDS 1 f,JSON.SET document $ [1.5],\
            XADD stream 1-1 f v,XGROUP CREATE stream group 0,XGROUP CREATE empty group 0 MKSTREAM"
        ));
    }
    let [snapshot, live] = ["", " --without snapshot"].map(|options| {
        run(&mut site.export("root", &format!("all.jsonl{options}"))).succeeded();
        let other = Server::start(&["--sync", "never"]);
        let file = site.secrets.path("all.jsonl");
        let stored = harness::kvclient(&other, &["import", &file]).succeeded().stdout;
        assert_eq!(stored, "stored 17 records\n");
        other
    });
    let source = format!("redis://{}", snapshot.address());
    harness::kvclient(&live, &["compare", &source]).succeeded();
}

#[test]
fn an_export_reports_a_collection_that_it_cannot_read_atomically_and_replaces_no_file_r153() {
    let site = Site::new();
    site.root().last_of("SET city Bern,RPUSH jobs a");
    let ended = run(&mut site.export("careful", "all.jsonl --without applications"));
    assert!(ended.code() == 1 && ended.stderr.contains("key jobs cannot be read"), "{ended:?}");
    assert!(!fs::exists(site.secrets.path("all.jsonl")).unwrap());
    assert!(site.read("all.incomplete.jsonl").contains("Bern"));
}

#[test]
fn an_export_waits_for_another_backup_unless_it_needs_no_snapshot_r153() {
    let site = Site::new();
    site.root().last_of("SET city Bern");
    let mut backup = site.server.connect();
    assert_eq!(backup.ask("auth root root-word"), "auth_success");
    assert_eq!(backup.ask(&stated("cut pull")), "cut_success null");
    let log = fs::File::create(site.secrets.path("log")).unwrap();
    let mut waiting = Group::spawn(site.export("root", "all.txt").stderr(log));
    eventually("the export waits", || site.read("log").contains("waiting for its end"));
    let live = run(&mut site.export("root", "- --without snapshot")).succeeded();
    assert_eq!(live.stdout, "put city Bern\n");
    assert_eq!(run(&mut site.export("root", "dump.rdb --without snapshot")).code(), 2);

    drop(backup);
    eventually("the export ends", || waiting.ended().is_some());
    assert_eq!(site.read("all.txt"), "put city Bern\n");
}
