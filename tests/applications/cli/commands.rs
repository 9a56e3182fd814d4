//! Tests every subcommand of `kvclient app`, the address that it prints, and the input that it
//! refuses.

use std::net::SocketAddr;

use harness::cluster::free_port;
use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::{Cluster, Ended, Server, Setup, eventually, eventually_some, folder};
use serde_json::json;

use super::{FIRST, add, assert_fails, json, log_in, logs_in, password_in, run};

/// A server or a cluster, and how to reach it.
struct Site<'s> {
    servers: Vec<SocketAddr>,
    /// The certificates and passwords, if the site uses TLS and users.
    secrets: Option<&'s Secrets>,
}

impl Site<'_> {
    fn run(&self, line: &str) -> Ended {
        let line = format!("kvclient -s {} --timeout 60 {line}", self.servers[0]);
        let mut command = match self.secrets {
            Some(secrets) => secrets.command(&format!("{line} --tls-ca certs/ca.pem --user root")),
            None => {
                let mut command = std::process::Command::new(harness::binaries::binary("kvclient"));
                command.args(line.split(' ').skip(1));
                command
            }
        };
        harness::run(&mut command)
    }

    /// Logs in at each server and sends `requests`. Returns a summary of the last reply, which must
    /// be the same at all servers.
    fn ask(&self, password: &str, requests: &str) -> String {
        let tls = self.secrets.and_then(|secrets| secrets.config().tls);
        let ask_at = |server: &SocketAddr| {
            let mut client = match &tls {
                Some(tls) => Resp::open_encrypted(*server, tls).unwrap(),
                None => Resp::connect(*server),
            };
            client.last_of(&format!("AUTH {password},{requests}"))
        };
        let mut replies: Vec<_> = self.servers.iter().map(ask_at).collect();
        replies.dedup();
        assert_eq!(replies.len(), 1, "{requests}: {replies:?}");
        replies.remove(0)
    }

    /// Adds `shop`, checks what that prints, and returns the password.
    fn add_shop(&self) -> String {
        let added = self.run("app add shop --queue").succeeded();
        let password = password_in(&added);
        let placement = if self.servers.len() > 1 { "pinned, " } else { "" };
        let scheme = if self.secrets.is_some() { "rediss" } else { "redis" };
        let lines: Vec<_> = added.stdout.lines().collect();
        let ready = format!(
            "shop is ready: {placement}noeviction, at most 1 GiB, 1 database. Its password is shown only now:"
        );
        assert_eq!(lines[0], ready);
        // The printed address is the primary's, which may be any of the servers.
        let mut addresses =
            self.servers.iter().map(|at| format!("  {scheme}://shop:{password}@{at}"));
        assert!(addresses.any(|it| it == lines[1]), "{lines:?}");
        assert!(lines[2].starts_with("  by Sentinel: the name shop, at "), "{lines:?}");
        assert!(self.servers.iter().all(|it| lines[2].contains(&it.to_string())), "{lines:?}");
        assert_eq!(added.stderr.contains("anybody can enter"), self.secrets.is_none());
        password
    }

    fn assert_every_subcommand_works(&self) {
        assert!(self.run("app list").succeeded().stdout.starts_with("no applications"));
        let old = self.add_shop();
        assert_eq!(self.ask(&old, "SET k v"), "+OK");
        assert_eq!(self.run("--app shop get k").succeeded().stdout, "v");
        assert_fails(&self.run("get k"), 1, "not found");
        assert_fails(&self.run("app add shop --queue"), 1, "exists already");

        let pages = json(self.run("app apply pages --cache --maxmemory 2GiB --json"));
        assert_eq!(self.ask(pages["password"].as_str().unwrap(), "DBSIZE"), ":0");
        let again = json(self.run("app apply pages --cache --policy allkeys-lfu --json"));
        assert_eq!((&again["max_bytes"], &again["password"]), (&json!(2u64 << 30), &json!(null)));

        self.run("app set shop --maxmemory 4GiB --databases 2").succeeded();
        assert_eq!(self.ask(&old, "SELECT 1,SET other v"), "+OK");
        assert_eq!(self.ask(&old, "CONFIG GET maxmemory"), "maxmemory 4294967296");
        let listed = self.run("app list").succeeded().stdout;
        let rows: Vec<Vec<_>> = listed.lines().map(|it| it.split_whitespace().collect()).collect();
        let heads =
            "name kind placement policy durability data connections requests/s errors/s slow/s";
        let placement = if self.servers.len() > 1 { "pinned" } else { "spread" };
        assert_eq!(rows[0].join(" "), heads);
        assert_eq!(rows[1][..5], ["pages", "cache", placement, "allkeys-lfu", "relaxed"]);
        assert_eq!(rows[2][..5], ["shop", "queue", placement, "noeviction", "synced"]);
        assert!(listed.contains(" of 4 GiB"), "{listed}");
        assert_eq!(json(self.run("app list --json"))[1]["name"], "shop");
        eventually("the keys are counted", || json(self.run("app show shop --json"))["keys"] == 2);
        let shown = self.run("app show shop").succeeded().stdout;
        assert!(shown.contains("2 databases") && !shown.contains("rca_"), "{shown}");

        let new = password_in(&self.run("app password shop").succeeded());
        assert_eq!([self.ask(&old, "GET k"), self.ask(&new, "GET k")], ["v", "v"]);
        self.run("app password shop --drop-old --yes").succeeded();
        assert!(self.ask(&old, "GET k").starts_with("-NOAUTH"));

        assert_fails(&self.run("app remove shop"), 1, "--yes does it without asking");
        assert_eq!(self.ask(&new, "GET k"), "v");
        assert_eq!(json(self.run("app remove shop --yes --json"))["name"], "shop");
        assert!(self.ask(&new, "GET k").starts_with("-NOAUTH"));
        for verb in ["show shop", "set shop --databases 1", "password shop", "remove shop --yes"] {
            assert_fails(&self.run(&format!("app {verb}")), 1, "no application");
        }
        let fresh = password_in(&self.run("app add shop --store").succeeded());
        assert_eq!(self.ask(&fresh, "DBSIZE"), ":0");
        self.run("app remove pages --yes").succeeded();
    }
}

fn site_of<'s>(cluster: &Cluster, secrets: Option<&'s Secrets>) -> Site<'s> {
    Site { servers: cluster.servers.iter().map(Server::address).collect(), secrets }
}

fn pinned_databases(cluster: &Cluster) -> Vec<u8> {
    cluster.status().pinned.iter().map(|it| it.database).collect()
}

#[test]
fn every_subcommand_works_at_a_standalone_server() {
    let server = Server::start(&[]);
    Site { servers: vec![server.address()], secrets: None }.assert_every_subcommand_works();
}

#[test]
fn every_subcommand_works_at_a_standalone_server_with_tls_and_users() {
    let secrets = Secrets::new(&["ann read write"]);
    let server = secrets.server("TLS USERS");
    Site { servers: vec![server.address()], secrets: Some(&secrets) }
        .assert_every_subcommand_works();
    let line = format!("kvclient -s {} --tls-ca certs/ca.pem --user ann", server.address());
    for words in ["app add own --store", "app list", "--app shop keys"] {
        let mut command = secrets.command(&format!("{line} {words}"));
        assert_fails(&harness::run(command.env("RINGCASK_PASSWORD", "ann-word")), 1, "`admin`");
    }
}

#[test]
fn every_subcommand_works_in_a_cluster() {
    let cluster = Cluster::with_past(3);
    site_of(&cluster, None).assert_every_subcommand_works();
    assert_eq!(pinned_databases(&cluster), [0; 0]);
}

#[test]
fn every_subcommand_works_in_a_cluster_with_tls_and_users() {
    let secrets = Secrets::new(&[]);
    let setup = Setup::steady(3).with_all(secrets.flags("TLS USERS SECRET"));
    let cluster = setup.with_clients(secrets.config()).start_with_past();
    site_of(&cluster, Some(&secrets)).assert_every_subcommand_works();
}

#[test]
fn the_address_is_where_redis_clients_reach_the_server() {
    let (redis, sentinel) = (free_port(), free_port());
    let ports = format!("--redis-port {redis} --sentinel-port {sentinel}");
    let own_ports = (format!("127.0.0.1:{redis}"), format!("127.0.0.1:{sentinel}"));
    let both = |address: &str| (address.to_owned(), address.to_owned());
    for (flags, host, (address, sentinel)) in [
        (&*ports, "127.0.0.1", own_ports),
        ("--redis-advertise redis.test:7", "127.0.0.1", both("redis.test:7")),
        ("--redis-advertise [::1]:7", "127.0.0.1", both("[::1]:7")),
        ("--address 0.0.0.0 --insecure", "127.0.0.1", both("127.0.0.1:PORT")),
        ("--address 0.0.0.0 --insecure", "localhost", both("localhost:PORT")),
        ("--sync never", "localhost", both("localhost:PORT")),
    ] {
        let server = Server::start(&flags.split(' ').collect::<Vec<_>>());
        let port = server.address().port().to_string();
        let mut command = std::process::Command::new(harness::binaries::binary("kvclient"));
        command.args(["-a", host, "-p", &port, "app", "add", "shop", "--store", "--json"]);
        let ended = harness::run(&mut command);
        assert_eq!(ended.stderr.contains("all addresses"), flags.contains("0.0.0.0"), "{ended:?}");
        let added = json(ended);
        let password = added["password"].as_str().unwrap();
        let expected = format!("redis://shop:{password}@{}", address.replace("PORT", &port));
        assert_eq!(added["address"], expected, "{flags}");
        assert_eq!(added["sentinels"], json!([sentinel.replace("PORT", &port)]), "{flags}");
    }
}

#[test]
fn a_cluster_prints_its_load_balancers_address_or_warns_that_the_address_is_one_servers() {
    let told = Setup::steady(3).with_servers(&["--one-address=ring.test:6379"]).start();
    let untold = Setup::steady(3).start();
    for words in ["app add shop --queue", "app password shop", "app password shop --read-only"] {
        let ended = run(&told.servers[1], words).succeeded();
        assert!(ended.stdout.contains("@ring.test:6379\n"), "{ended:?}");
        assert!(!ended.stderr.contains("one server"), "{ended:?}");
        let ended = run(&untold.servers[1], words).succeeded();
        assert!(ended.stderr.contains("is one server's; for failover, use Sentinel"), "{ended:?}");
    }
    let standalone = run(&Server::start(&[]), "app add shop --queue").succeeded();
    assert!(!standalone.stderr.contains("one server"), "{standalone:?}");
}

#[test]
fn each_server_prints_the_primary_for_a_pinned_application_and_itself_for_a_spread_one_r125() {
    let mut cluster = Cluster::with_past(3);
    cluster.wait_until_settled();
    let printed = |server: &Server, words: &str| {
        let address = json(run(server, &format!("{words} --json")))["address"].clone();
        address.as_str().unwrap().rsplit_once('@').unwrap().1.to_owned()
    };
    for (index, server) in cluster.servers.iter().enumerate() {
        let added = printed(server, &format!("app add jobs{index} --queue"));
        let status = cluster.status();
        let primary = status.pinned.last().unwrap().members[0];
        assert_eq!(added, status.servers.iter().find(|it| it.id == primary).unwrap().address);
        let neighbour = &cluster.servers[(index + 1) % 3];
        for words in ["apply NAME", "password NAME", "password NAME --read-only"] {
            let words = format!("app {}", words.replace("NAME", &format!("jobs{index}")));
            assert_eq!(printed(neighbour, &words), added, "{words}");
        }
        let spread = printed(server, &format!("app add shop{index} --store"));
        assert_eq!(spread, server.address().to_string());
    }

    cluster.ecs.kill();
    for server in &cluster.servers {
        assert_eq!(printed(server, "app apply jobs0"), server.address().to_string());
    }
}

#[test]
fn the_printed_host_is_a_name_in_the_certificate() {
    let (named, complete) = (Secrets::new(&[]), Secrets::new(&[]));
    named.self_sign_as("ring.test", (-1, 100), false);
    for (secrets, server_flags, flags, host, note) in [
        (&named, "TLS", " --tls-name ring.test", "ring.test", "that name must lead to 127.0.0.1"),
        (&complete, "TLS", " --tls-name ring.test", "127.0.0.1", ""),
        (&complete, "TLS --one-address=ring.test:7", "", "ring.test", ""),
        (&complete, "TLS --one-address=other.test:7", "", "other.test", "until it has other.test"),
    ] {
        let server = secrets.server(server_flags);
        let address = server.address();
        let line =
            format!("kvclient -s {address} --tls-ca certs/ca.pem{flags} app add shop --store");
        let ended = harness::run(&mut secrets.command(&line)).succeeded();
        assert!(ended.stdout.contains(&format!("@{host}:")), "{ended:?}");
        assert!(
            ended.stderr.contains(note) && ended.stderr.contains("certificate") != note.is_empty(),
            "{ended:?}"
        );
    }
}

#[test]
fn the_placement_and_the_number_of_databases_change_in_place_only_without_keys_r126() {
    let cluster = Cluster::with_past(3);
    let server = &cluster.servers[0];
    let shop = &mut log_in(server.address(), &add(server, "shop --queue --databases 2"));
    let pinned = pinned_databases(&cluster);
    assert_eq!(pinned.len(), 2);
    assert_eq!(shop.last_of("SELECT 1,SET k v"), "+OK");
    assert_fails(&run(server, "app set shop --cache"), 1, "--yes does it without asking");
    assert_fails(&run(server, "app set shop --databases 1"), 1, "keys");
    assert_eq!(pinned_databases(&cluster), pinned);
    assert_eq!(json(run(server, "app show shop --json"))["policy"], "noeviction");

    run(server, "app set shop --databases 3").succeeded();
    assert_eq!(pinned_databases(&cluster).len(), 3);
    assert_eq!(shop.last_of("GET k"), "v");
    assert_eq!(shop.last_of("DEL k"), ":1");
    run(server, "app set shop --cache").succeeded();
    assert_eq!(pinned_databases(&cluster), [0; 0]);
    assert_eq!(json(run(server, "app show shop --json"))["policy"], "allkeys-lru");
}

#[test]
fn adopted_databases_keep_their_keys_placements_policy_and_old_clients_r127() {
    let cluster = Cluster::with_past(3);
    let server = &cluster.servers[0];
    eventually("it is pinned", || run(server, "cluster pin 3").code() == 0);
    run(server, "cache --database 3 --policy volatile-lru --maxmemory 4GiB").succeeded();
    run(server, "cache --database 4 --policy volatile-lru --maxmemory 1GiB").succeeded();
    let old = &mut Resp::connect(cluster.servers[1].address());
    assert_eq!(old.last_of("SELECT 4,SET k four,SELECT 3,SET k three"), "+OK");
    assert_fails(&run(server, "app add shop --store --adopt 3,4"), 1, "has keys");
    assert_eq!(json(run(server, "app list --json")), json!([]));

    let added = run(server, "app add shop --adopt 3,4").succeeded();
    assert!(added.stdout.contains("pinned, volatile-lru, at most 5 GiB, 2 databases"), "{added:?}");
    assert!(added.stderr.contains("channels"), "{added:?}");
    assert_eq!(pinned_databases(&cluster), [3]);
    let new = &mut log_in(cluster.servers[2].address(), &password_in(&added));
    assert_eq!([new.last_of("GET k"), new.last_of("SELECT 1,GET k")], ["three", "four"]);
    assert_eq!(old.last_of("SET k later"), "+OK");
    assert_eq!(new.last_of("SELECT 0,GET k"), "later");

    run(server, "app apply shop --queue --adopt 3,4").succeeded();
    assert_eq!(json(run(server, "app show shop --json"))["policy"], "volatile-lru");
    assert_fails(&run(server, "app add other --adopt 4"), 1, "shop");
}

#[test]
fn logins_and_changes_that_need_no_placement_work_while_the_ecs_is_down_r116() {
    let mut cluster = Cluster::with_past(3);
    let old = add(&cluster.servers[0], "shop --queue");
    cluster.ecs.kill();
    let server = &cluster.servers[0];
    run(server, "app set shop --maxmemory 2GiB").succeeded();
    run(server, "app apply shop --queue").succeeded();
    let new = password_in(&run(server, "app password shop").succeeded());
    for server in &cluster.servers {
        assert!(logs_in(server.address(), &old));
        assert_eq!(log_in(server.address(), &new).last_of("SET k v"), "+OK");
    }
    assert_eq!(json(run(server, "app list --json"))[0]["form"], "pinned");
    assert_fails(&run(server, "app add jobs --queue"), 1, "the ECS is away");

    cluster.ecs.start_again();
    let server = &cluster.servers[0];
    let is_added = || Some(run(server, "app add jobs --queue")).filter(|it| it.code() == 0);
    assert!(logs_in(server.address(), &password_in(&eventually_some("it is added", is_added))));
    assert_eq!(pinned_databases(&cluster).len(), 2);
}

#[test]
fn the_49th_application_is_refused_until_one_is_removed_r120() {
    let server = Server::start(&["--sync", "never"]);
    for number in 0..48 {
        add(&server, &format!("a{number} --store"));
    }
    assert_fails(&run(&server, "app add late --store"), 1, "only 0 of the databases");
    assert_eq!(json(run(&server, "app list --json")).as_array().unwrap().len(), 48);
    run(&server, "app remove a7 --yes").succeeded();
    assert!(logs_in(server.address(), &add(&server, "late --store")));
}

#[test]
fn bad_input_is_refused_with_its_reason_and_changes_nothing() {
    let server = Server::start(&[]);
    let folder = folder();
    let file = folder.path().join("passwords");
    std::fs::write(&file, FIRST).unwrap();
    run(&server, &format!("app add shop --store --password-file {}", file.display())).succeeded();
    let taken = format!("app add other --store --password-file {}", file.display());
    let before = json(run(&server, "app list --json"))[0]["max_bytes"].clone();
    for (line, code, reason) in [
        ("app add other", 2, "--queue"),
        ("app add other --queue --cache", 2, "cannot be used with"),
        ("app add a:b --queue", 2, "name"),
        ("app add default --queue", 2, "default"),
        ("app add mymaster --queue", 1, "mymaster"),
        ("app add other --queue --databases 0", 2, "--databases"),
        ("app add other --queue --databases 17", 2, "--databases"),
        ("app add other --adopt 17", 1, "0 to 15"),
        ("app add other --adopt 64", 2, "--adopt"),
        ("app add other --adopt 3,3", 1, "3"),
        ("app add other --cache --policy lru", 2, "allkeys-lru"),
        ("app add other --cache --maxmemory lots", 2, "GiB"),
        ("app apply other", 2, "--queue"),
        ("app set shop", 2, "required"),
        ("app apply shop --adopt 3", 1, "adopt"),
        ("app password shop --yes", 2, "--drop-old"),
    ] {
        assert_fails(&run(&server, line), code, reason);
    }
    let listed = json(run(&server, "app list --json"));
    assert_eq!((listed.as_array().unwrap().len(), &listed[0]["max_bytes"]), (1, &before));
    let refused = run(&server, &taken);
    assert_fails(&refused, 1, "password");
    assert_eq!(refused.stdout, "");
}

#[test]
fn show_lists_slow_commands_and_large_collections_without_control_characters_r124() {
    let server = Server::start(&["--sync", "never"]);
    let shop = &mut log_in(server.address(), &add(&server, "shop --store"));
    let element = "x".repeat(1000);
    let mut push = vec!["RPUSH", "big\x1b[31m"];
    push.extend([element.as_str(); 2000]);
    assert_eq!(shop.ask(&push), b":2000\r\n");
    shop.ask(&["EVAL", "for i = 1, 3e7 do end", "0", "\x1b[2J\n"]);
    let shown = eventually_some("both are shown", || {
        let shown = run(&server, "app show shop").succeeded().stdout;
        let largest = shown.split_once("largest collections")?.1;
        (shown.contains(r"\x1b[2J\n") && largest.contains(r#""big\x1b[31m""#)).then_some(shown)
    });
    assert!(!shown.contains('\x1b'), "{shown:?}");
    assert_eq!(json(run(&server, "app show shop --json"))["largest"][0]["key"], "big\x1b[31m");
}
