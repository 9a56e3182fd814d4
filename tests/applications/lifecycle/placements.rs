//! Tests that `app set` changes the placement (pinned or spread) of an application that has keys
//! (R159).

use std::collections::BTreeSet;
use std::fs;
use std::process::{Command, Stdio};

use harness::binaries::binary;
use harness::tool::Group;
use harness::{Setup, eventually, eventually_some, folder, has_command, skip};
use rustix::process::Signal;

use super::{Site, fill, load_library, push_during, pushed, write};
use crate::applications::cli::crashes::is_killed_after;

/// Returns, for each of an application's databases, whether the ECS has it pinned.
fn are_pinned(site: &Site, name: &str) -> Vec<bool> {
    let databases: Vec<u8> = serde_json::from_value(site.entry(name)["databases"].clone()).unwrap();
    databases.iter().map(|database| site.pinned().contains(database)).collect()
}

#[test]
fn an_application_changes_its_placement_under_load_and_keeps_all_keys_r159() {
    let site = Site::cluster();
    let password = site.add("shop --store --databases 2");
    let shop = &mut site.log_in(&password);
    fill(shop, 500, 20);
    write(shop, "SET gone v PX 1500, SELECT 1, SET soon v PXAT 9000000000000, HSET h a 1 b 2");
    write(shop, "HPEXPIREAT h 9000000000000 FIELDS 1 a, XADD x 1-1 f v, XGROUP CREATE x g 0");
    write(shop, "XREADGROUP GROUP g me STREAMS x >, ZADD z 0.1 a, PFADD hll a");
    load_library(shop, "shop");
    let state = || {
        let shop = &mut site.log_in(&password);
        let requests = "SELECT 1,PEXPIRETIME soon,HPEXPIRETIME h FIELDS 2 a b,XPENDING x g,\
                        XINFO GROUPS x,ZSCORE z a,PFCOUNT hll,FCALL who 0,SELECT 0,GET k499";
        requests.split(',').map(|request| shop.last_of(request)).collect::<Vec<_>>()
    };
    let before = state();
    site.refuses("app set shop --queue", "Its clients wait for about");
    site.refuses("app set shop --queue --empty --yes", "--empty is for a cache");

    let counts = push_during(&site, &password, || {
        site.run("app set shop --queue --yes");
        assert_eq!(are_pinned(&site, "shop"), [true; 2]);
        site.run("app set shop --spread --yes");
    });
    assert_eq!(state(), before);
    for (index, count) in counts.into_iter().enumerate() {
        assert_eq!(pushed(&mut site.log_in(&password), index), Vec::from_iter(0..count));
    }
    // Applying the kind that the application already has does not reset the placement that was
    // chosen.
    site.run("app apply shop --queue");
    assert_eq!((site.names(), site.pinned()), (vec!["shop".to_owned()], Vec::new()));
}

#[test]
fn pinning_beside_a_server_that_has_just_hung_gets_an_answer_from_the_ecs() {
    let site = Site::cluster();
    site.cluster.as_ref().unwrap().servers[2].pause();
    // Unlike `Site::command`, this keeps the default timeout.
    let words = ["-s", &site.address(0).to_string(), "cluster", "pin", "3"];
    let output = Command::new(binary("kvclient")).args(words).output().unwrap();
    let errors = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success() || errors.contains("try again when"), "{errors}");
}

#[test]
fn a_new_cache_of_up_to_2_gib_is_pinned_by_default_and_other_placements_are_kept() {
    let site = Site::cluster();
    write(&mut site.plain(), "SELECT 3, SET page old");
    for (words, is_pinned) in [
        ("small --cache", true),
        ("limit --cache --maxmemory 2147483648", true),
        ("large --cache --maxmemory 2147483649", false),
        ("endless --cache --maxmemory 0", false),
        ("chosen --cache --spread", false),
        ("adopted --cache --adopt 3", false),
    ] {
        site.add(words);
        let (name, _) = words.split_once(' ').unwrap();
        assert_eq!(are_pinned(&site, name), [is_pinned], "{words}");
    }
    site.run("app apply applied --cache --databases 2");
    let half_added = r#"{"kind":"cache","is_pinned":true}"#;
    site.plain().ask(&["APP", "RESERVE", "again", half_added]);
    site.add("again --cache --maxmemory 20GiB");
    assert_eq!(are_pinned(&site, "again"), [false]);
    site.run("app apply small --cache --maxmemory 20GiB");
    site.run("app apply large --cache --maxmemory 1GiB");
    site.run("app apply chosen --cache");
    site.run("backup --to file");
    let other = Site::cluster();
    other.run(&format!("restore --cluster {}", site.path("file").display()));
    for site in [&site, &other] {
        assert_eq!(are_pinned(site, "applied"), [true, true]);
        let placements = ["small", "large", "chosen", "adopted"].map(|name| are_pinned(site, name));
        assert_eq!(placements, [[true], [false], [false], [false]]);
    }
}

/// Adds the pinned cache `pages` to a cluster whose other server stays empty. Fills the cache until
/// the status advises spreading it, and returns the advised commands.
fn crowded_cache(options: &str) -> (Site, Vec<String>) {
    let cluster = Setup::steady(2)
        .with_ecs(&["--replicas=1"])
        .with_servers(&["--sync=never", "--max-memory=128MiB"])
        .start();
    let site = Site { cluster: Some(cluster), standalone: None, folder: folder() };
    let client = &mut site.log_in(&site.add(&format!("pages --cache {options}")));
    let advice = || {
        let status = site.run("cluster status").stdout;
        let commands = status.split('`').filter_map(|it| it.strip_prefix("kvclient app set pages"));
        commands.map(|options| format!("app set pages{options}")).collect::<Vec<_>>()
    };
    assert!(advice().is_empty());
    // Long keys fill the memory quickly.
    let mut numbers = 0..;
    let commands = eventually_some("the status advises it", || {
        for _ in 0..20 {
            let keys = numbers.by_ref().take(500);
            let requests: Vec<_> = keys.map(|it| format!("SET {it:0>900} x EX 9000")).collect();
            client.send_together(&requests);
            requests.iter().for_each(|_| assert_eq!(client.gist(), "+OK"));
        }
        Some(advice()).filter(|commands| !commands.is_empty())
    });
    (site, commands)
}

#[test]
fn the_status_advises_spreading_a_pinned_cache_while_other_servers_have_free_space() {
    let (site, commands) = crowded_cache("--policy allkeys-lru");
    assert_eq!(commands, ["app set pages --spread --empty"]);
    site.refuses("app set pages --spread --yes", "would fill its servers; add --empty");
    site.run("app set pages --spread --empty --yes");
    assert_eq!(are_pinned(&site, "pages"), [false]);
}

#[test]
fn a_full_cache_that_must_keep_some_keys_is_not_advised_to_start_empty() {
    let (site, commands) = crowded_cache("--policy volatile-lru");
    assert_eq!(commands, ["app set pages --spread"]);
    assert!(site.run("cluster status").stdout.contains("give its servers space for a copy"));
    site.refuses("app set pages --spread --yes", "would fill its servers; first give them more");
}

#[test]
fn a_cache_may_begin_empty_and_adopted_databases_stay_beside_their_copy_r159() {
    let site = Site::cluster();
    let pages = site.add("pages --cache --spread");
    write(&mut site.log_in(&pages), "SET k v");
    site.run("app set pages --pinned --empty --yes");
    assert_eq!(
        (site.log_in(&pages).last_of("DBSIZE"), are_pinned(&site, "pages")),
        (":0".into(), vec![true])
    );

    write(&mut site.plain(), "SELECT 3, SET k v");
    let old = site.add("old --adopt 3");
    let said = site.run("app set old --pinned --yes").stderr;
    assert!(said.contains("old-before keeps the adopted databases"), "{said}");
    assert_eq!(
        [site.log_in(&old).last_of("GET k"), site.plain().last_of("SELECT 3,GET k")],
        ["v"; 2]
    );
}

#[test]
fn an_interrupted_change_of_placement_opens_its_application_again_r160() {
    let site = Site::cluster();
    let password = site.add("shop --store");
    fill(&mut site.log_in(&password), 20_000, 20);
    let mut set = Group::spawn(site.command("app set shop --pinned --yes").stderr(Stdio::null()));
    let admin = &mut site.plain();
    eventually("it is closed", || !admin.words("APP LIST").contains(r#""is_closed":false"#));
    set.signal(Signal::INT);
    eventually("it ends", || set.ended().is_some());
    assert_eq!((site.names().len(), are_pinned(&site, "shop")), (1, vec![false]));
    assert_eq!(site.log_in(&password).last_of("DBSIZE"), ":20000");
}

/// Kills `app set` after one step, then after two, and so on, until a run ends by itself. Each
/// killed command is repeated.
fn change_placements_with_kills(site: &Site) {
    for step in 0.. {
        let is_pinned = step % 2 == 1;
        let set = format!("app set shop {} --yes", if is_pinned { "--pinned" } else { "--spread" });
        let is_killed = is_killed_after(step, site.address(0), &set);
        site.run(&set);
        assert_eq!((site.names().len(), are_pinned(site, "shop")), (1, vec![is_pinned]), "{step}");
        if !is_killed {
            assert!(step >= 20, "{step}");
            return;
        }
    }
}

#[test]
#[ignore = "it changes the form fifty times"]
fn a_change_of_placement_that_is_killed_at_any_step_and_repeated_loses_no_write_r160() {
    let site = Site::cluster();
    let password = site.add("shop --queue");
    let counts = push_during(&site, &password, || change_placements_with_kills(&site));
    for (index, count) in counts.into_iter().enumerate() {
        assert_eq!(pushed(&mut site.log_in(&password), index), Vec::from_iter(0..count));
    }
}

#[test]
#[ignore = "it needs Sidekiq, and takes minutes"]
fn sidekiq_drains_a_backlog_while_the_placement_changes_and_kvclient_is_killed_r159() {
    const JOB_COUNT: usize = 100_000;
    if !has_command("sidekiq") {
        return skip("sidekiq is not installed");
    }
    let site = Site::cluster();
    let password = site.add("shop --queue");
    let shop = &mut site.log_in(&password);
    let job = |number| {
        format!(r#"{{"class":"LoggedJob","args":["{number}"],"jid":"{number}","queue":"default"}}"#)
    };
    for first in (0..JOB_COUNT).step_by(1000) {
        let push = ["LPUSH".to_owned(), "queue:default".to_owned()].into_iter();
        assert!(
            shop.ask(&push.chain((first..first + 1000).map(job)).collect::<Vec<_>>())
                .starts_with(b":")
        );
    }
    let mut worker = Command::new("ruby");
    worker.args([concat!(env!("CARGO_MANIFEST_DIR"), "/clients/programs/sidekiq_jobs.rb"), "work"]);
    worker.env("REDIS_URL", format!("redis://:{password}@{}", site.address(1)));
    let _worker = Group::spawn(worker.env("JOB_LOG", site.path("done")).stdout(Stdio::null()));
    let done = || fs::read_to_string(site.path("done")).unwrap_or_default();
    eventually("Sidekiq works", || !done().is_empty());

    // The same command is killed one step later each time, and each run resumes the work of the one
    // before.
    for placement in ["--spread", "--pinned"] {
        let set = format!("app set shop {placement} --yes");
        let kill_count =
            (0..).take_while(|step| is_killed_after(*step, site.address(0), &set)).count();
        assert!(kill_count >= 10, "{kill_count}");
        assert_eq!(are_pinned(&site, "shop"), [placement == "--pinned"]);
        let done_count = done().lines().count();
        eventually("Sidekiq goes on", || done().lines().count() > done_count);
    }
    let mut done_count = 0;
    while done_count < JOB_COUNT {
        eventually("Sidekiq goes on", || {
            done().lines().count() >= JOB_COUNT.min(done_count + 1000)
        });
        done_count = done().lines().count();
    }
    let done = done();
    let distinct: BTreeSet<_> = done.lines().filter_map(|line| line.split(' ').next()).collect();
    assert_eq!((distinct.len(), done.lines().count()), (JOB_COUNT, JOB_COUNT));
    assert_eq!(site.log_in(&password).last_of("LLEN queue:default"), ":0");
}
