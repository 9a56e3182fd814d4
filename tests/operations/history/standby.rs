//! Tests standby folders: following a history, promotion, and founding a cluster from a promoted
//! folder (R205 to R212).

use std::fs::{self, File};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use harness::cluster::Setup;
use harness::resp::Resp;
use harness::tool::Group;
use harness::wait::eventually_some;
use harness::{Launch, Server, eventually, http};
use history::FileName;
use history::follower::Ending;
use transfer::histories::disk_folder::DiskFolder;

use super::site::{FLAGS, FOLLOW, Site, execute, stop, text, time_of};
use crate::operations::backups_of_transactions::{Bank, addresses, balances_at};

const STANDBY: &str = "restore past next --follow";

impl Site {
    /// Starts a follower that applies the history `past` to the folder `next`, with additional
    /// `flags`.
    fn follow(&self, server: &Server, flags: &str) -> Group {
        let log = File::create(self.path("follower")).unwrap();
        let mut command = self.command(server, &format!("{STANDBY} --metrics-port 0{flags}"));
        Group::spawn(command.stdout(log.try_clone().unwrap()).stderr(log))
    }

    /// Returns a metric of the follower.
    fn standby_metric(&self, name: &str) -> f64 {
        let address = eventually_some("the follower listens", || {
            let log = fs::read_to_string(self.path("follower")).unwrap();
            log.split_once('\n')?.0.strip_prefix("metrics ")?.parse().ok()
        });
        let (_, metrics) = http::get(address, "/metrics");
        let prefix = format!("ringcask_standby_{name} ");
        metrics.lines().find_map(|line| line.strip_prefix(&prefix)).unwrap().parse().unwrap()
    }

    /// Waits until `metric` shows that the follower has applied, or fetched, all writes so far.
    fn wait_for_standby(&self, server: &Server, metric: &str) {
        let begun_at = std::time::Instant::now();
        eventually("the follower is ready", || self.standby_metric("ready") == 1.0);
        self.restore_point(server);
        eventually("the follower has a new moment", || {
            execute(server, "SELECT 15, SET tick 1");
            // The elapsed time is read first, so a slow answer cannot make a restore point seem
            // newer.
            let elapsed = begun_at.elapsed().saturating_sub(Duration::from_millis(100));
            elapsed.as_secs_f64() > self.standby_metric(metric)
        });
    }

    /// Promotes the folder `next`, and returns the restore point that the command prints.
    fn promote(&self, server: &Server, flags: &str) -> String {
        let said = self.run(server, &format!("restore past next --finish{flags}")).stdout;
        assert!(said.contains("the old site was not closed"), "{said}");
        let rest = said.strip_prefix("promoted next at the restore point ").unwrap();
        rest.split(' ').next().unwrap().to_owned()
    }

    fn serve(&self, folder: &str) -> Server {
        Launch::new(&FLAGS).on(&self.path(folder)).start()
    }

    /// Returns the sorted lines of an export: of the application's keys if one is given, otherwise
    /// of the shared databases.
    fn exported(&self, server: &Server, application: Option<&str>) -> Vec<String> {
        let scope =
            application.map_or("--without applications".to_owned(), |it| format!("--app {it}"));
        let lines = self.run(server, &format!("export - --format jsonl {scope}")).stdout;
        let mut lines: Vec<_> = lines.lines().map(str::to_owned).collect();
        lines.sort();
        lines
    }
}

#[test]
fn a_folder_is_built_once_for_any_time_and_a_server_starts_on_it_r209() {
    let server = &Server::start(&FLAGS);
    let site = Site::new();
    let login = format!("AUTH {}", site.add(server, "shop --queue"));
    execute(server, &format!("SET word old, {login}, RPUSH jobs a b"));
    let recorder = site.record(server, FOLLOW);
    let before = site.restore_point(server);
    execute(server, "SET word new");
    site.restore_point(server);
    stop(recorder);

    for (words, word) in [(format!("then --at {before}"), "old"), ("now".to_owned(), "new")] {
        site.run(server, &format!("restore past {words}"));
        let promoted = &site.serve(words.split(' ').next().unwrap());
        assert_eq!(text(promoted, "GET word").as_deref(), Some(word));
        assert_eq!(text(promoted, &format!("{login}, LPOP jobs")).as_deref(), Some("a"));
    }
    site.fails(server, "restore past now", 1, &["promoted already"]);
    site.fails(server, "restore past past", 1, &["it has other files"]);
    site.fails(server, "restore past other --finish", 1, &["it follows no history"]);
    site.fails(server, "restore past other --prefix a", 2, &["cannot be used with"]);
    site.fails(server, "restore past --follow", 2, &["<FOLDER>"]);
}

#[test]
fn a_promoted_restore_point_has_its_settled_votes_and_later_writes_replace_them_r209() {
    let cluster = Setup::steady(3).start();
    let server = &cluster.servers[0];
    let site = Site::new();
    let recorder = site.record(server, FOLLOW);
    let past = DiskFolder::at(&site.path("past"));
    let has_votes = |file: &String| {
        !Ending::read(&past, FileName::parse(file).unwrap(), 0).unwrap().settled.is_empty()
    };
    let mut found = None;
    Bank::serve_while(&addresses(&cluster), |_| {
        let look = || site.files(".moment").pop().filter(has_votes);
        found = Some(eventually_some("a moment has a committed vote", look));
    });
    stop(recorder);

    site.run(server, &format!("restore past next --at {}", time_of(&found.unwrap())));
    let promoted = &site.serve("next");
    let balances = balances_at(promoted);
    assert_eq!(balances.iter().sum::<i64>(), 0);
    let zeros: String = (0..balances.len()).map(|number| format!(" account{number} 0")).collect();
    execute(promoted, &format!("MSET{zeros}"));
    assert!(balances_at(promoted).iter().all(|balance| *balance == 0));
}

#[test]
fn keys_that_do_not_fit_into_one_server_are_refused_with_an_alternative_r212() {
    let server = &Server::start(&FLAGS);
    let site = Site::new();
    let pairs: String = (0..20_000).map(|number| format!(" key{number} v")).collect();
    execute(server, &format!("MSET{pairs}"));
    let recorder = site.record(server, FOLLOW);
    site.restore_point(server);
    stop(recorder);
    for words in ["restore past next", STANDBY] {
        let texts = ["does not fit into this machine", "restore --cluster"];
        site.fails(server, &format!("{words} --max-memory 500KiB"), 1, &texts);
    }
    assert!(!site.path("next/MANIFEST").exists());
}

#[test]
fn a_delayed_folder_is_promoted_before_a_mistake_without_its_history_r208() {
    let server = &Server::start(&FLAGS);
    let site = Site::new();
    let recorder = site.record(server, FOLLOW);
    let mut follower = site.follow(server, " --delay 1h");
    execute(server, "SET word good");
    let before = site.restore_point(server);
    execute(server, "FLUSHALL");
    site.wait_for_standby(server, "fetched_age_seconds");
    stop(recorder);
    fs::remove_dir_all(site.path("past")).unwrap();
    assert_eq!(site.standby_metric("delay_seconds"), 3600.0);
    assert_eq!(site.standby_metric("data_bytes"), 0.0);

    let mut refused = Launch::new(&FLAGS).on(&site.path("next")).start_refused();
    assert!(!refused.ended().success() && refused.log().contains("is not promoted"));
    site.fails(server, STANDBY, 1, &["another restore is writing to it"]);
    site.fails(server, "restore past next --finish", 1, &["--at must name a time"]);
    site.fails(server, "restore past next --finish --at 2099-01-01T00:00Z", 1, &["in the future"]);
    assert!(follower.ended().is_none());

    let restore_point = site.promote(server, &format!(" --at {before}"));
    assert!(eventually_some("the follower ends", || follower.ended()).success());
    assert_eq!(site.promote(server, ""), restore_point);
    site.fails(server, "restore past next --finish --at 2h", 1, &["which is after --at"]);
    assert_eq!(text(&site.serve("next"), "GET word").as_deref(), Some("good"));
}

#[test]
fn a_standby_folder_merges_away_values_that_the_source_has_overwritten_r205() {
    const VALUE_LEN: usize = 15 << 20;
    let server = &Server::start(&FLAGS);
    let site = Site::new();
    let recorder = site.record(server, FOLLOW);
    let _follower = site.follow(server, "");
    site.wait_for_standby(server, "moment_age_seconds");
    for letter in ["a", "b", "c", "d", "e", "f"] {
        execute(server, &format!("SET large {}", letter.repeat(VALUE_LEN)));
        site.restore_point(server);
    }
    site.wait_for_standby(server, "moment_age_seconds");
    eventually("the old values are merged away", || {
        execute(server, "SET tick 1");
        site.standby_metric("data_bytes") < (5 * VALUE_LEN) as f64
    });
    stop(recorder);
    eventually("only the moment's own increment is kept", || {
        fs::read_dir(site.path("next/standby/files")).unwrap().count() == 1
    });
    site.promote(server, "");
    assert_eq!(text(&site.serve("next"), "GETRANGE large -2 -1").as_deref(), Some("ff"));
}

#[test]
fn a_promotion_is_refused_if_the_history_is_the_wrong_one_or_lacks_a_file_r209() {
    let server = &Server::start(&FLAGS);
    let site = Site::new();
    // The increments never grow larger than this value, so the recorder reads no later base that
    // could replace a missing file.
    execute(server, &format!("SET large {}", "x".repeat(1 << 20)));
    let recorder = site.record(server, FOLLOW);
    let follower = site.follow(server, "");
    site.wait_for_standby(server, "moment_age_seconds");
    stop(follower);
    for word in ["first", "second", "last"] {
        execute(server, &format!("SET word {word}"));
        site.restore_point(server);
    }
    stop(recorder);
    let other = &Server::start(&FLAGS);
    let recorder = site.record(other, &FOLLOW.replace("past", "foreign"));
    eventually("the other store has a history", || site.path("foreign/.newest").exists());
    stop(recorder);
    fs::create_dir(site.path("empty")).unwrap();
    for history in ["mistyped", "empty", "foreign"] {
        site.fails(server, &format!("restore {history} next --finish"), 1, &["--accept-loss"]);
    }

    let hidden = site.path(&format!("past/{}", site.files(".moment").iter().nth_back(1).unwrap()));
    fs::rename(&hidden, site.path("hidden")).unwrap();
    site.fails(server, "restore past next --finish", 1, &["--accept-loss"]);
    fs::rename(site.path("hidden"), &hidden).unwrap();
    site.promote(server, "");
    assert_eq!(text(&site.serve("next"), "GET word").as_deref(), Some("last"));
}

#[test]
fn a_damaged_standby_store_is_rebuilt_r205() {
    let server = &Server::start(&FLAGS);
    let site = Site::new();
    execute(server, "SET word kept");
    let recorder = site.record(server, FOLLOW);
    let follower = site.follow(server, "");
    site.wait_for_standby(server, "moment_age_seconds");
    stop(follower);
    stop(recorder);
    let store = site.path(&format!("next/standby/store-{}", site.files(".base")[0]));
    for file in fs::read_dir(store).unwrap().map(|entry| entry.unwrap().path()) {
        if file.extension().is_some_and(|it| it == "data") {
            fs::remove_file(file).unwrap();
        }
    }
    site.promote(server, "");
    assert_eq!(text(&site.serve("next"), "GET word").as_deref(), Some("kept"));
}

#[test]
fn a_follower_finds_a_corrupt_value_and_rebuilds_its_store_r205() {
    const VALUE: &str = "a-value-that-no-opening-reads";
    let server = &Server::start(&FLAGS);
    let site = Site::new();
    execute(server, &format!("SET word {VALUE}"));
    let recorder = site.record(server, FOLLOW);
    let follower = site.follow(server, "");
    site.wait_for_standby(server, "moment_age_seconds");
    stop(follower);
    stop(recorder);
    let store = site.path(&format!("next/standby/store-{}", site.files(".base")[0]));
    let files = fs::read_dir(store).unwrap().map(|entry| entry.unwrap().path());
    let oldest = files.filter(|it| it.extension().is_some_and(|it| it == "data")).min().unwrap();
    let mut bytes = fs::read(&oldest).unwrap();
    let offset = bytes.windows(7).position(|it| it == b"opening").unwrap();
    bytes[offset] ^= 1;
    fs::write(oldest, bytes).unwrap();

    let _follower = site.follow(server, "");
    eventually("the scrub finds the damage", || site.standby_metric("failures_total") > 0.0);
    site.promote(server, "");
    assert_eq!(text(&site.serve("next"), "GET word").as_deref(), Some(VALUE));
}

#[test]
fn a_waiting_cluster_begins_with_the_promoted_folder_and_its_pinned_databases_r210_r211() {
    let setup = |count| Setup::steady(count).with_servers(&FLAGS);
    let first = setup(1).with_ecs(&["--replicas=1", "--pin=3"]).start();
    let server = &first.servers[0];
    let site = Site::new();
    let login = format!("AUTH {}", site.add(server, "jobs --queue"));
    execute(server, "SET word spread, SELECT 3, SET word pinned");
    execute(server, "FT.CREATE colours SCHEMA colour TAG, HSET sky colour blue");
    let library = "#!lua name=words\nredis.register_function('greet', function() return 'hi' end)";
    Resp::connect(server.address()).ask(&["FUNCTION", "LOAD", library]);
    let recorder = site.record(server, FOLLOW);
    let _follower = site.follow(server, "");
    site.wait_for_standby(server, "moment_age_seconds");
    stop(recorder);
    let pinned = |cluster: &harness::Cluster| -> Vec<u8> {
        cluster.status().pinned.iter().map(|it| it.database).collect()
    };
    let pinned_before = pinned(&first);
    assert!(pinned_before.len() > 1, "the empty queue is pinned too");

    let mut second = setup(1).with_ecs(&["--await-data"]).start_only();
    eventually("the empty server waits", || {
        let status = second.status();
        status.servers.len() == 1 && status.hints.iter().any(|it| it.contains("standby site"))
    });
    second.servers[0].terminate();
    site.promote(server, "");
    second.start_server(Launch::new(&[]).on(&site.path("next")));
    let mut client = Resp::connect(second.servers[1].address());
    eventually("the only copy is read", || client.last_of("SELECT 3,GET word") == "pinned");
    assert!(client.last_of("SET word lonely").starts_with('-'));
    assert_eq!(pinned(&second), pinned_before);

    second.servers[0].start_again();
    second.start_server(Launch::new(&[]));
    second.wait_until_level();
    let newcomer = &second.servers[2];
    assert_eq!(text(newcomer, "GET word").as_deref(), Some("spread"));
    assert_eq!(text(newcomer, "SELECT 3, GET word").as_deref(), Some("pinned"));
    assert_eq!(text(newcomer, &format!("{login}, RPUSH q a, LPOP q")).as_deref(), Some("a"));
    assert_eq!(text(newcomer, "FCALL greet 0").as_deref(), Some("hi"));
    eventually("the index is built", || {
        execute(newcomer, "FT.SEARCH colours @colour:{blue} NOCONTENT")[0].contains("sky")
    });
}

/// Moves money between accounts in transactions, and fills collections that expire, until `is_over`.
fn work(server: &Server, turns: &AtomicU64, is_over: &AtomicBool) {
    let mut own = Resp::connect(server.address());
    let members: String = (0..300).map(|number| format!(" member-{number:040}")).collect();
    while !is_over.load(Ordering::Relaxed) {
        let turn = turns.fetch_add(1, Ordering::Relaxed);
        let from = turn % 7;
        let to = turn % 11;
        own.last_of(&format!("MULTI,DECRBY account{from} 5,INCRBY account{to} 5,EXEC"));
        // These sets expire long before the last restore point, and the source then deletes their
        // pages.
        if turn.is_multiple_of(100) {
            own.last_of(&format!("MULTI,SADD brief{turn}{members},PEXPIRE brief{turn} 300,EXEC"));
        }
    }
}

/// Repeatedly starts a follower and kills it after a random number of the workload's `turns`, until
/// `is_over`.
fn follow_and_kill(site: &Site, server: &Server, turns: &AtomicU64, is_over: &AtomicBool) {
    while !is_over.load(Ordering::Relaxed) {
        let mut follower = site.follow(server, "");
        let turn_count_max = if fastrand::bool() { 50 } else { 1000 };
        let last_turn = turns.load(Ordering::Relaxed) + fastrand::u64(..turn_count_max);
        eventually("the follower has had its turns", || {
            turns.load(Ordering::Relaxed) >= last_turn || is_over.load(Ordering::Relaxed)
        });
        assert!(follower.ended().is_none(), "{:?}", fs::read_to_string(site.path("follower")));
        follower.kill();
    }
}

/// Sets a flag when it is dropped, so that the threads of a failing test end.
struct RaiseAtEnd<'a>(&'a AtomicBool);

impl Drop for RaiseAtEnd<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn a_randomly_killed_follower_is_promoted_to_the_same_data_as_a_restore_r205() {
    let cluster = Setup::steady(2).with_whole_ring().with_servers(&FLAGS).start();
    let server = &cluster.servers[0];
    let site = Site::new();
    let names = ["shop", "blue", "idle", "mail", "pages"];
    let kinds = ["store", "store", "queue", "queue", "cache"];
    let login = |(name, kind)| {
        format!("AUTH {}", site.add(server, &format!("{name} --{kind} --maxmemory 9MiB")))
    };
    let logins: Vec<String> = names.into_iter().zip(kinds).map(login).collect();
    let jobs: String = (0..2000).map(|number| format!(" job-{number}")).collect();
    for index in [0, 1, 3, 4] {
        let name = names[index];
        execute(server, &format!("{}, SET owner {name}, RPUSH jobs{jobs}", logins[index]));
    }
    execute(server, "SELECT 1, MSET flushed 1 also 2");
    let recorder = site.record(server, FOLLOW);
    let change = |requests: &str| {
        execute(server, requests);
        site.restore_point(server);
    };
    let turns = AtomicU64::new(0);
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        let _end = RaiseAtEnd(&is_over);
        scope.spawn(|| work(server, &turns, &is_over));
        scope.spawn(|| follow_and_kill(&site, server, &turns, &is_over));
        eventually("the first store is built", || {
            let state = fs::read_to_string(site.path("next/standby/state"));
            state.is_ok_and(|state| state.contains("progress"))
        });
        change("SELECT 1, FLUSHDB, SET after flush");
        site.run(server, "app swap shop blue --yes");
        change(&format!("HSET fields a 1 b 2, HPEXPIRE fields 200 FIELDS 1 a, RPUSH long{jobs}"));
        site.run(server, "app set mail --durability relaxed --policy allkeys-lru");
        eventually("the history leaves the queue out", || {
            change(&format!("{}, LPOP jobs, DEL owner", logins[3]));
            let said = site.run(server, "verify past --newest");
            (said.stdout + &said.stderr).contains("cache mail")
        });
        change("EXPIRE long 100000");
        site.run(server, "app set mail --durability synced --policy noeviction");
        change(&format!("{}, RPUSH jobs last", logins[3]));
        eventually("a new base has the queue", || site.files(".base").len() > 1);
        site.restore_point(server);
    });
    eventually("the brief sets have expired", || execute(server, "KEYS brief*") == ["*0\r\n"]);
    site.restore_point(server);
    stop(recorder);

    let restore_point = site.promote(server, "");
    let promoted = &site.serve("next");
    let restored = &Server::start(&FLAGS);
    site.run(restored, &format!("restore past --at {restore_point}"));
    for application in names.map(Some).into_iter().chain([None]) {
        let keys = site.exported(promoted, application);
        assert_eq!(keys, site.exported(restored, application), "{application:?}");
        assert_eq!(keys.is_empty(), matches!(application, Some("idle" | "pages")));
    }
    assert_eq!(text(promoted, &format!("{}, GET owner", logins[0])).as_deref(), Some("blue"));
    assert_eq!(text(promoted, &format!("{}, RPOP jobs", logins[3])).as_deref(), Some("last"));
    assert_eq!(text(promoted, &format!("{}, GET owner", logins[3])), None);
    let balance = |number| text(promoted, &format!("GET account{number}")).unwrap();
    assert_eq!((0..11).map(|number| balance(number).parse::<i64>().unwrap()).sum::<i64>(), 0);
    site.run(promoted, "backup --to all.backup");
}

#[test]
fn a_queue_that_has_become_a_cache_is_promoted_empty_r207() {
    let server = &Server::start(&FLAGS);
    let site = Site::new();
    let login = format!("AUTH {}", site.add(server, "mail --queue --maxmemory 9MiB"));
    execute(server, &format!("{login}, SET stale 1"));
    let recorder = site.record(server, FOLLOW);
    let _follower = site.follow(server, "");
    site.wait_for_standby(server, "moment_age_seconds");
    site.run(server, "app set mail --durability relaxed --policy allkeys-lru");
    eventually("the history leaves the cache out", || {
        site.restore_point(server);
        let said = site.run(server, "verify past --newest");
        (said.stdout + &said.stderr).contains("cache mail")
    });
    stop(recorder);
    site.promote(server, "");
    let promoted = &site.serve("next");
    assert_eq!(execute(promoted, &format!("{login}, DBSIZE"))[1], ":0\r\n");
}
