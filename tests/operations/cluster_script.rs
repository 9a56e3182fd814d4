//! Tests `scripts/cluster.sh` from `up` to `down`, and that it leaves other files and processes
//! alone.
//!
//! The ring has few slots, because a cluster of debug builds takes a minute to copy 4,096.

use harness::binaries::{binary, scratch, top};
use harness::http::get;
use harness::keeper::{self, Item};
use harness::tool::Group;
use harness::{Ended, eventually_some, run};
use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

/// The folder of the first server that the ECS spawns.
const SPAWNED: &str = "ecs/data/spawned/1";

/// A folder for the script. When this is dropped, the script stops everything that it started
/// there.
#[derive(Debug)]
struct Cluster {
    home: TempDir,
    /// Additional flags for the ECS.
    ecs_flags: &'static str,
}

impl Cluster {
    fn new() -> Self {
        Self::with_ecs("")
    }

    fn with_ecs(ecs_flags: &'static str) -> Self {
        Self { home: TempDir::new_in(scratch()).expect("a folder can be made"), ecs_flags }
    }

    fn dir(&self) -> &Path {
        self.home.path()
    }

    /// Runs the script from an unrelated working directory, with the binaries of this test run.
    fn run(&self, words: &[&str]) -> Ended {
        let mut script = Command::new(top().join("scripts/cluster.sh"));
        script.args(&words[..1]).arg("--dir").arg(self.dir()).args(&words[1..]).current_dir("/");
        script.env("RINGCASK_BINARIES", binary("kvserver").parent().expect("it is in a folder"));
        script.env("RINGCASK_ECS_FLAGS", format!("--slots 64 {}", self.ecs_flags));
        let ended = run(&mut script);
        self.keep();
        ended
    }

    /// Registers the processes with the keeper, so that they are killed if the test run is.
    fn keep(&self) {
        self.pids().into_iter().for_each(|pid| keeper::keep(Item::Group(pid)));
    }

    /// Runs the script, which must succeed, and returns its output.
    fn said(&self, words: &[&str]) -> String {
        self.run(words).succeeded().stdout
    }

    /// Returns the process id in the pid file of `name`.
    fn pid(&self, name: &str) -> Option<u32> {
        let text = fs::read_to_string(self.dir().join(name).join("pid")).ok()?;
        text.lines().next()?.parse().ok()
    }

    fn pids(&self) -> Vec<u32> {
        ["ecs", "ecs2", "ecs3", "1", "2", "3", "4", "5", "6", SPAWNED]
            .into_iter()
            .filter_map(|name| self.pid(name))
            .collect()
    }

    /// Runs a `kvclient` command against the cluster.
    fn client(&self, words: &[&str]) -> Ended {
        let address = |number: &str| {
            let out = fs::read_to_string(self.dir().join(number).join("out")).unwrap_or_default();
            out.trim().strip_prefix("listening ").map(str::to_owned)
        };
        let servers: Vec<_> = ["1", "2", "3"].into_iter().filter_map(address).collect();
        run(Command::new(binary("kvclient")).args(["-s", &servers.join(",")]).args(words))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let pids = self.pids();
        let _ended = self.run(&["down"]);
        pids.into_iter().for_each(|pid| keeper::forget(Item::Group(pid)));
    }
}

/// Returns the words of the row for `name` in the table that the script printed.
fn row<'a>(said: &'a str, name: &str) -> Vec<&'a str> {
    let rows = said.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let mut rows = rows.filter(|words| words.first() == Some(&name) && words.len() > 3);
    rows.next().unwrap_or_else(|| panic!("no row of {name} in:\n{said}"))
}

#[test]
fn a_folder_with_certificates_has_a_cluster_with_tls_and_the_suggested_commands_work() {
    let cluster = Cluster::new();
    cluster.said(&["certs"]);
    assert!(cluster.run(&["certs"]).stderr.contains("move it away to make new"));
    let said = cluster.said(&["up", "2", "--port", "0"]);
    let put = said.lines().find(|line| line.contains(" put greeting ")).unwrap();
    assert!(put.contains("--tls-ca") && said.contains("https://"), "{said}");
    let add = said.lines().skip_while(|line| *line != "Try:").nth(1).unwrap();
    assert!(add.ends_with(" app add shop --queue"), "{said}");
    for suggested in [add, put] {
        run(Command::new("sh").args(["-c", suggested]).current_dir("/")).succeeded();
    }
    assert!(cluster.client(&["info"]).stderr.contains("requires TLS"));
    cluster.said(&["status"]);
}

#[test]
fn the_flags_of_the_ecs_pin_databases_r106() {
    let cluster = Cluster::with_ecs("--pin=0,3");
    cluster.said(&["up", "--port", "0"]);
    let status = cluster.client(&["cluster", "status", "--json"]).succeeded().stdout;
    let status: serde_json::Value = serde_json::from_str(&status).unwrap();
    let pinned = status["pinned"].as_array().unwrap().iter().map(|it| it["database"].as_u64());
    assert_eq!(Vec::from_iter(pinned), [Some(0), Some(3)]);
    cluster.client(&["put", "greeting", "hello"]).succeeded();
    assert_eq!(cluster.client(&["get", "greeting"]).succeeded().stdout, "hello");
}

#[test]
fn a_cluster_starts_survives_faults_and_keeps_its_data() {
    let cluster = Cluster::new();
    assert_eq!(cluster.run(&["status"]).code(), 1);
    assert_eq!(cluster.said(&["down"]), "not running\n");

    let up = cluster.said(&["up", "--port", "0"]);
    assert!(up.contains("3 servers and the ECS at 127.0.0.1:"), "{up}");
    assert!(up.contains("the ring: 00 "), "{up}");
    let page = up.lines().find_map(|line| line.strip_suffix("/ shows the cluster in a browser."));
    let page = page.and_then(|url| url.strip_prefix("http://")?.parse().ok());
    assert_eq!(get(page.unwrap_or_else(|| panic!("{up}")), "/").0, 200);
    for number in ["1", "2", "3"] {
        assert_eq!(row(&up, number)[3], "running", "{up}");
    }
    // The commands that the script suggests must work as printed.
    let tries: Vec<_> = up.lines().filter_map(|line| line.strip_prefix("  ")).collect();
    let tries = tries.iter().filter(|line| line.contains("kvclient") && line.contains(" greeting"));
    let replies = tries.map(|line| run(Command::new("sh").args(["-c", line])).succeeded().stdout);
    assert_eq!(replies.collect::<Vec<_>>(), ["stored greeting\n", "Hello, ring!"]);
    let bench = up.lines().find(|line| line.contains("kvbench")).expect("load is suggested, too");
    let few = bench.replace("100k", "100 --ops 500 --connections 2");
    run(Command::new("sh").args(["-c", &few])).succeeded();
    let dir = format!("; scripts/cluster.sh status --dir {}; ", cluster.dir().display());
    assert!(up.contains(&dir), "{up}");

    let again = cluster.said(&["up"]);
    assert!(again.starts_with("already running"), "{again}");
    assert!(again.contains("all 64 slots have their 3 copies"), "{again}");

    cluster.said(&["kill", "2"]);
    assert_eq!(cluster.run(&["kill", "2"]).code(), 1, "it is dead already");
    assert_eq!(row(&cluster.said(&["status"]), "2")[3], "not");
    assert_eq!(cluster.client(&["get", "greeting"]).succeeded().stdout, "Hello, ring!");
    cluster.said(&["restart", "2"]);
    cluster.said(&["pause", "3"]);
    assert_eq!(row(&cluster.said(&["status"]), "3")[3], "paused");
    cluster.said(&["resume", "3"]);
    assert!(cluster.said(&["logs", "1"]).contains("listening"));

    let down = cluster.said(&["down"]);
    assert!(down.starts_with("stopped 4 processes"), "{down}");
    assert_eq!(cluster.run(&["status"]).stdout, "not running\n");
    cluster.said(&["up"]);
    assert_eq!(cluster.client(&["get", "greeting"]).succeeded().stdout, "Hello, ring!");
}

#[test]
fn servers_are_added_and_removed_and_the_ecs_may_be_away() {
    let cluster = Cluster::new();
    cluster.said(&["up", "1", "--port", "0", "--", "--sync", "never"]);
    assert_eq!(cluster.client(&["put", "k", "v"]).code(), 0);
    let added = cluster.said(&["add", "--port", "0"]);
    assert_eq!(row(&added, "2")[3], "running", "{added}");
    let info = cluster.client(&["info"]).succeeded().stdout;
    assert!(info.contains("never"), "flags hold for those that are added, too: {info}");

    cluster.said(&["kill", "ecs"]);
    assert_eq!(cluster.client(&["get", "k"]).succeeded().stdout, "v");
    assert!(cluster.said(&["status"]).contains("the ECS does not run"));
    cluster.said(&["restart", "ecs"]);

    let removed = cluster.said(&["remove", "1"]);
    assert!(removed.contains("server 1 has left"), "{removed}");
    assert_eq!(cluster.client(&["get", "k"]).succeeded().stdout, "v");
    let back = cluster.said(&["add"]);
    assert_eq!(row(&back, "1")[3], "running", "the one that left comes back: {back}");
    assert_eq!(cluster.client(&["get", "k"]).succeeded().stdout, "v");
}

/// Returns the states of the nodes `ecs 1` to `ecs 3` in the script's table.
fn node_states(said: &str) -> [String; 3] {
    ["ecs 1 ", "ecs 2 ", "ecs 3 "].map(|name| {
        let row = said.lines().find(|line| line.starts_with(&format!("  {name}")));
        let row = row.unwrap_or_else(|| panic!("no row of {name} in:\n{said}"));
        row.split_whitespace().skip(4).collect::<Vec<_>>().join(" ")
    })
}

/// Returns the number of the leading node in the script's table.
fn leader(said: &str) -> String {
    let place = node_states(said).iter().position(|state| state == "running (leader)");
    (place.unwrap_or_else(|| panic!("no leader in:\n{said}")) + 1).to_string()
}

#[test]
fn with_an_ecs_of_three_writes_go_on_when_the_leader_and_a_server_are_killed() {
    let cluster = Cluster::new();
    let up = cluster.said(&["up", "--ecs", "3", "--port", "0"]);
    let nodes = cluster.client(&["cluster", "nodes"]).succeeded().stdout;
    assert!(nodes.contains("leads 3 voters"), "{nodes}");
    assert_eq!(cluster.run(&["kill", "ecs"]).code(), 2, "which node?");

    let first = leader(&up);
    cluster.said(&["kill", "ecs", &first]);
    cluster.said(&["kill", "1"]);
    for key in 0..20 {
        cluster.client(&["put", &key.to_string(), "v"]).succeeded();
    }
    let status = eventually_some("the killed node is missed", || {
        Some(cluster.said(&["status"])).filter(|said| said.contains("one more loss stops"))
    });

    let second = leader(&status);
    cluster.said(&["pause", "ecs", &second]);
    let status = cluster.said(&["status"]);
    assert!(status.contains("the ECS has no majority"), "{status}");
    let mut states = node_states(&status);
    states.sort_unstable();
    assert_eq!(states, ["not running", "paused", "running"]);
    cluster.said(&["resume", "ecs", &second]);
    cluster.said(&["restart", "1"]);
    cluster.said(&["restart", "ecs", &first]);

    assert!(cluster.said(&["down"]).starts_with("stopped 6 processes"));
    let again = cluster.said(&["up"]);
    let addresses =
        |said: &str| said.split(" the ECS at ").nth(1)?.split(';').next().map(str::to_owned);
    assert_eq!(addresses(&again).unwrap(), addresses(&up).unwrap());
    assert_eq!(cluster.client(&["get", "19"]).succeeded().stdout, "v");
}

#[test]
fn a_running_ecs_with_tls_grows_to_three_nodes_which_can_be_replaced_and_removed() {
    let cluster = Cluster::with_ecs("--metrics-port 0");
    cluster.said(&["certs"]);
    cluster.said(&["up", "1", "--port", "0"]);
    let up = cluster.said(&["up", "--ecs", "3"]);
    assert_eq!(up.matches("https://").count(), 3, "{up}");
    assert!(cluster.said(&["up", "--ecs", "1"]).contains("the ECS keeps its 3"));

    cluster.said(&["kill", "ecs", "1"]);
    fs::remove_dir_all(cluster.dir().join("ecs/data")).unwrap();
    cluster.said(&["restart", "ecs", "1"]);
    let status = cluster.said(&["status"]);
    assert!(status.contains("leads 3 voters; the ECS can lose 1"), "{status}");

    let out = fs::read_to_string(cluster.dir().join("ecs3/out")).unwrap();
    let third = out.trim().trim_start_matches("listening ");
    let authority = cluster.dir().join("certs/ca.pem").display().to_string();
    cluster.client(&["--tls-ca", &authority, "cluster", "remove-node", third]).succeeded();
    eventually_some("the removed node ends", || {
        (node_states(&cluster.run(&["status"]).stdout)[2] == "not running").then_some(())
    });
}

#[test]
#[ignore = "heavy: half a minute of kills, a join, a leave, and a client that writes on"]
fn the_demonstration_loses_nothing_and_leaves_nothing_behind() {
    let cluster = Cluster::new();
    let said = cluster.said(&["demo"]);
    assert!(said.contains("1000 of 1000 keys"), "{said}");
    assert_eq!(said.matches(" 0 failed").count(), 3, "{said}");
    assert!(!cluster.dir().exists(), "its data is gone: {said}");
}

#[test]
fn a_demonstration_refuses_a_folder_that_is_not_empty() {
    let cluster = Cluster::new();
    let thesis = cluster.dir().join("thesis");
    fs::write(&thesis, "mine").unwrap();
    for words in [&["demo"][..], &["demo", "elastic"]] {
        let ended = cluster.run(words);
        assert!(ended.code() == 1 && ended.stderr.contains("is not empty"), "{ended:?}");
        assert_eq!(fs::read_to_string(&thesis).unwrap(), "mine");
    }
}

#[test]
fn servers_on_standby_wait_and_come_up_again_on_standby() {
    let cluster = Cluster::new();
    for _ in 0..2 {
        let up = cluster.said(&["up", "1", "--standby", "1", "--elastic", "--port", "0"]);
        assert!(up.contains("2 servers"), "{up}");
        let shares: Vec<_> = ["1", "2"].iter().map(|number| row(&up, number)[4]).collect();
        assert_eq!(shares, ["100.0", "0.0"], "{up}");
        let status = cluster.said(&["status"]);
        assert!(status.contains("standby"), "{status}");
        cluster.said(&["down"]);
    }
}

#[test]
fn servers_that_the_ecs_starts_are_shown_and_stopped_with_the_others_and_come_up_again() {
    // With these limits, any data is too much for one server.
    let cluster =
        Cluster::with_ecs("--scale-up-bytes 2 --scale-down-bytes 1 --cool-down-s 1 --spawn-max 1");
    cluster.said(&["up", "1", "--spawn", "--port", "0"]);
    cluster.client(&["put", "key", "value"]).succeeded();
    let shown = || {
        let status = cluster.said(&["status"]);
        let row = status.lines().map(str::trim).find(|line| line.starts_with("+1 "));
        row.is_some_and(|row| row.contains("running") && !row.contains("100.0")).then_some(status)
    };
    let status = eventually_some("the ECS starts one", shown);
    assert!(status.contains("1 ...: started by the ECS"), "{status}");
    assert!(status.contains("spawned: 1 of at most 1"), "{status}");
    let first = cluster.pid(SPAWNED);
    assert!(cluster.said(&["down"]).contains("stopped 3 processes"), "{status}");
    cluster.said(&["up"]);
    let status = eventually_some("the ECS starts it again", shown);
    assert_ne!(cluster.pid(SPAWNED), first, "{status}");
    assert_eq!(cluster.client(&["get", "key"]).succeeded().stdout.trim(), "value");
    cluster.said(&["down"]);
}

#[test]
#[ignore = "heavy: a minute in which a cluster fills, grows, is emptied, and shrinks, while a client writes on"]
fn the_demonstration_of_growing_loses_nothing_and_leaves_nothing_behind() {
    let cluster = Cluster::new();
    let said = cluster.said(&["demo", "elastic"]);
    for count in ["4", "5", "6", "3"] {
        assert!(said.contains(&format!("{count} servers on the ring")), "{said}");
    }
    assert!(said.contains(" 0 failed"), "{said}");
    assert!(!cluster.dir().exists(), "its data is gone: {said}");
}

#[test]
fn stale_pid_files_from_before_a_reboot_do_no_harm() {
    let cluster = Cluster::new();
    cluster.said(&["up", "1", "--port", "0"]);
    assert_eq!(cluster.client(&["put", "k", "v"]).code(), 0);
    for name in ["ecs", "1"] {
        let pid = cluster.pid(name).expect("it runs").to_string();
        run(Command::new("kill").args(["-9", &pid])).succeeded();
    }
    eventually_some("the processes are gone", || {
        (cluster.run(&["status"]).code() == 1).then_some(())
    });

    // After a reboot, an unrelated process may have one of the recorded process ids.
    let stranger = Group::spawn(Command::new("sleep").arg("1000"));
    let number = stranger.pid().as_raw_pid().to_string();
    let write = || {
        for name in ["ecs", "1"] {
            fs::write(cluster.dir().join(name).join("pid"), &number).expect("it can be written");
        }
    };
    write();
    assert_eq!(cluster.said(&["down"]), "not running\n");
    write();
    assert_eq!(cluster.run(&["kill", "1"]).code(), 1);
    cluster.said(&["up"]);
    assert_eq!(cluster.client(&["get", "k"]).succeeded().stdout, "v");
    run(Command::new("kill").args(["-0", &number])).succeeded();
}

#[test]
fn a_port_that_is_taken_is_refused_with_a_reason() {
    let cluster = Cluster::new();
    let taken = TcpListener::bind("127.0.0.1:0").expect("some port is free");
    // The ECS uses the port just below the servers', so this makes it collide.
    let port = taken.local_addr().expect("it is bound").port();
    let ended = cluster.run(&["up", "1", "--port", &(port + 1).to_string()]);
    assert_eq!(ended.code(), 1);
    assert!(ended.stderr.contains(&port.to_string()), "{ended:?}");
    assert!(ended.stderr.contains("did not start"), "{ended:?}");
    assert_eq!(cluster.run(&["status"]).code(), 1);
}

#[test]
fn flags_that_do_not_work_are_not_kept_for_the_next_start() {
    let cluster = Cluster::new();
    let refused = cluster.run(&["up", "1", "--port", "0", "--", "--sync", "sometimes"]);
    assert!(refused.code() == 1 && refused.stderr.contains("interval=MS"), "{refused:?}");
    assert!(cluster.said(&["up", "1", "--port", "0"]).contains("Ringcask runs"));
    assert!(cluster.said(&["down"]).starts_with("stopped 2 processes"));
}

/// Returns `kvclient local`, which is called outside of any checkout.
fn local(dir: &Path, words: &[&str]) -> Command {
    let mut command = Command::new(binary("kvclient"));
    command.arg("local").args(words).arg("--dir").arg(dir).current_dir("/");
    command.env_remove("RINGCASK_BINARIES").env("RINGCASK_ECS_FLAGS", "--slots 64");
    command
}

#[test]
fn without_a_checkout_the_programs_beside_kvclient_are_started() {
    let cluster = Cluster::new();
    let up = run(&mut local(cluster.dir(), &["up", "1", "--port", "0"])).succeeded().stdout;
    cluster.keep();
    assert!(up.contains("1 server and the ECS at 127.0.0.1:"), "{up}");
    assert!(up.contains("kvclient local status --dir "), "{up}");
    assert!(cluster.said(&["status"]).contains("all 64 slots"), "the script knows it, too");
    let down = run(&mut local(cluster.dir(), &["down"])).succeeded().stdout;
    assert!(down.starts_with("stopped 2 processes"), "{down}");
}

#[test]
fn missing_programs_are_named_in_the_error() {
    let cluster = Cluster::new();
    let alone = cluster.dir().join("kvclient");
    // Copy with another process. A child that another test forks would inherit a file that is open
    // here, and then the copy could not be run.
    run(Command::new("cp").arg(binary("kvclient")).arg(&alone)).succeeded();
    let data = cluster.dir().join("data");
    let up = |path: &str| {
        let mut up = Command::new(&alone);
        up.args(["local", "up", "1", "--port", "0", "--dir"]).arg(&data).env("PATH", path);
        run(up.env_remove("RINGCASK_BINARIES"))
    };
    let ended = up("/nowhere");
    assert!(
        ended.code() == 1 && ended.stderr.contains("cannot find ecs and kvserver"),
        "{ended:?}"
    );
    fs::copy(binary("ecs"), cluster.dir().join("ecs")).unwrap();
    let ended = up("/nowhere");
    assert!(ended.code() == 1 && ended.stderr.contains("cannot find kvserver"), "{ended:?}");
}

#[test]
fn the_options_of_up_apply_to_added_servers_and_a_second_up_does_not_change_them() {
    let cluster = Cluster::new();
    // The ECS needs the port below this one, so neither may be an ephemeral port that other tests'
    // connections could get.
    let port = harness::cluster::free_port().to_string();
    cluster.said(&["up", "1", "--port", &port, "--", "--dialect", "tum"]);
    let other = "1999";
    let up = cluster.said(&["up", "1", "--port", other, "--elastic", "--", "--sync", "never"]);
    assert!(up.starts_with("already running"), "{up}");
    for kept in ["the ports of server 1", "the flags of server 1", "the ECS stays"] {
        assert!(up.contains(kept), "{up}");
    }
    let added = cluster.said(&["add"]);
    assert_eq!(row(&added, "2")[3], "running", "{added}");
    assert!(cluster.client(&["info"]).succeeded().stdout.contains("tum"));
    let flags = fs::read_to_string(cluster.dir().join("2/flags")).unwrap();
    assert_eq!(flags, "--dialect\0tum\0", "{added}");
    let second = format!("127.0.0.1:{}", port.parse::<u16>().unwrap() + 1);
    let address = row(&added, "2")[1];
    assert!(address == second || TcpListener::bind(&second).is_err(), "{added}");
}

#[test]
fn the_suggested_commands_work_in_the_chosen_dialect() {
    let cluster = Cluster::new();
    let up = cluster.said(&["up", "1", "--port", "0", "--", "--dialect", "toronto"]);
    assert!(!up.contains("kvbench"), "{up}");
    let tries = up.lines().filter(|line| line.starts_with("  ") && line.contains("kvclient -s"));
    let ended = tries.map(|line| run(Command::new("sh").args(["-c", line])).succeeded().stdout);
    let said: Vec<_> = ended.collect();
    assert_eq!(said[..2], ["stored greeting\n", "Hello, ring!"]);
    assert!(said[2].contains("all 64 slots"), "{said:?}");
}

#[test]
fn an_interrupted_up_leaves_no_process_behind() {
    let cluster = Cluster::new();
    // Use many slots, so that `up` takes a while.
    let mut up = local(cluster.dir(), &["up", "3", "--port", "0"]);
    let up = Group::spawn(up.env("RINGCASK_ECS_FLAGS", "--slots 4096"));
    eventually_some("a server runs", || cluster.pid("1"));
    cluster.keep();
    // Send SIGTERM, which is handled like SIGINT. SIGINT itself is ignored if a shell runs the
    // tests in the background.
    run(Command::new("kill").args(["-TERM", &up.pid().as_raw_pid().to_string()])).succeeded();
    eventually_some("all processes have ended", || {
        (cluster.run(&["status"]).code() == 1 && cluster.pids().is_empty()).then_some(())
    });
}

#[test]
fn a_server_that_ends_after_its_start_is_reported_with_the_end_of_its_log() {
    let cluster = Cluster::with_ecs("--replicas 1");
    let up = cluster.said(&["up", "3", "--port", "0"]);
    cluster.said(&["kill", "3"]);
    eventually_some("its slots are recovered", || {
        let ended = cluster.client(&["cluster", "recover", row(&up, "3")[1], "--yes"]);
        format!("{ended:?}").contains("done: every slot").then_some(())
    });
    let ended = cluster.run(&["restart", "3"]);
    assert_eq!(ended.code(), 1, "{ended:?}");
    for said in ["it was given up", "server 3 has ended"] {
        assert!(ended.stderr.contains(said), "{ended:?}");
    }
}

#[test]
fn a_build_names_its_programs_and_its_time_and_shows_progress_without_a_terminal() {
    // `sh` stands in for cargo, so `cargo build` runs the file `build` of the current folder.
    let home = harness::folder();
    symlink("/bin/sh", home.path().join("cargo")).unwrap();
    let path = format!("{}:/usr/bin:/bin", home.path().display());
    for code in [0, 1] {
        let cargo = format!("echo \"Compiling with $*\" >&2; exit {code}");
        fs::write(home.path().join("build"), cargo).unwrap();
        let mut script = Command::new(top().join("scripts/cluster.sh"));
        let ended = run(script.arg("build").env("PATH", &path).current_dir(&home));
        assert_eq!(ended.code(), code, "{ended:?}");
        for said in [
            "5 to 10 minutes on two cores",
            "Compiling with --release --bin=ecs --bin=kvserver --bin=kvclient --bin=kvbench --manifest",
        ] {
            assert!(ended.stderr.contains(said), "{ended:?}");
        }
        assert!(!ended.stderr.contains("--quiet"), "{ended:?}");
        let folder = format!("{}/target/release\n", top().display());
        assert_eq!(ended.stdout, if code == 0 { &folder } else { "" });
    }
}

#[test]
fn wrong_usage_is_reported_and_nothing_is_started() {
    // Build `kvclient` first, or the script would do so.
    binary("kvclient");
    for wrong in [
        &["up", "--port", "70000"][..],
        &["up", "0"],
        &["up", "three"],
        &["up", "--dir"],
        &["up", "--standby", "many"],
        &["demo", "rubber"],
        &["dance"],
        &["up", "--what"],
        &["kill"],
        &["status", "1"],
    ] {
        let ended = run(Command::new(top().join("scripts/cluster.sh")).args(wrong));
        assert_eq!(ended.code(), 2, "{wrong:?}");
        assert!(ended.stderr.contains("cluster.sh help"), "{ended:?}");
    }
}
