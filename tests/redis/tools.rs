//! Tests the commands that monitors and other tools use: `INFO`, `CONFIG`, `CLIENT LIST`, `COMMAND`
//! and similar ones.

use std::collections::{BTreeMap, BTreeSet};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use harness::cluster::free_address;
use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::tool::{Group, run};
use harness::{Server, eventually, has_command, skip};
use resp::{Reply, read_reply};

use crate::redis::replies::start_program;

fn info_fields(client: &mut Resp) -> BTreeMap<String, String> {
    let info = client.words("INFO");
    let fields = info.lines().filter_map(|line| line.split_once(':'));
    fields.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// Returns the categories of each command and subcommand that has its own entry in `COMMAND`.
fn categories(client: &mut Resp) -> BTreeMap<String, Vec<String>> {
    fn text(reply: &Reply<'_>) -> String {
        let (Reply::Bulk(bytes) | Reply::Simple(bytes)) = reply else { panic!("{reply:?}") };
        String::from_utf8_lossy(bytes).into()
    }
    fn add(commands: &Reply<'_>, all: &mut BTreeMap<String, Vec<String>>) {
        let Reply::Array(commands) = commands else { panic!("{commands:?}") };
        for command in commands {
            let Reply::Array(parts) = command else { panic!("{command:?}") };
            let Reply::Array(categories) = &parts[6] else { panic!("{parts:?}") };
            all.insert(text(&parts[0]), categories.iter().map(text).collect());
            add(&parts[9], all);
        }
    }
    let bytes = client.ask(&["COMMAND"]);
    let mut all = BTreeMap::new();
    add(&read_reply(&bytes).unwrap().unwrap().0, &mut all);
    all
}

#[test]
fn info_fields_and_command_categories_match_redis() {
    let Some(program) = harness::peer("redis74") else { return };
    let (_redis, address, _folder) = start_program(&program, "16");
    let redis = &mut Resp::connect(address);
    let server = Server::start(&[]);
    let client = &mut Resp::connect(server.address());

    let theirs = categories(redis);
    let mut differing = categories(client);
    differing.retain(|name, ours| theirs.get(name).is_some_and(|theirs| theirs != ours));
    let wanted: Vec<_> = differing.keys().map(|name| &theirs[name]).collect();
    assert!(differing.is_empty(), "{differing:?}, but Redis has {wanted:?}");
    // This Redis has no modules, so it lacks their two categories.
    assert_eq!(client.last_of("ACL CAT"), redis.last_of("ACL CAT") + " json search");
    let geo = |client: &mut Resp| -> BTreeSet<String> {
        client.last_of("ACL CAT geo").split(' ').map(str::to_owned).collect()
    };
    assert_eq!(geo(client), geo(redis));

    let theirs = info_fields(redis);
    let ours = info_fields(client);
    let own: Vec<_> = ours.keys().filter(|name| !theirs.contains_key(*name)).collect();
    assert_eq!(own, ["module", "ringcask_id", "ringcask_version"]);
    assert_eq!(ours["total_system_memory"], theirs["total_system_memory"]);
    for request in ["LATENCY LATEST", "LATENCY RESET", "ACL WHOAMI", "ACL CAT x"] {
        assert_eq!(client.last_of(request), redis.last_of(request), "{request}");
    }
}

#[test]
fn info_follows_scripts_subscribers_and_processor_time() {
    let server = Server::start(&[]);
    let [client, subscriber] = &mut [(); 2].map(|()| Resp::connect(server.address()));
    subscriber.last_of("SUBSCRIBE news");
    client.last_of("SCRIPT LOAD return(1)");
    let fields = info_fields(client);
    assert_eq!([&fields["number_of_cached_scripts"], &fields["pubsub_clients"]], ["1", "1"]);
    let stats = client.last_of("MEMORY STATS");
    assert!(stats.contains(&format!("lua.caches :{} ", fields["used_memory_scripts"])), "{stats}");
    eventually("work counts as processor time", || {
        client.ask(&["EVAL", "for i = 1, 1e5 do end", "0"]);
        info_fields(client)["used_cpu_user"] != fields["used_cpu_user"]
    });
}

#[test]
fn client_list_shows_the_last_command_the_open_transaction_and_the_idle_time() {
    let server = Server::start(&[]);
    let [admin, client] = &mut [(); 2].map(|()| Resp::connect(server.address()));
    let list = format!("CLIENT LIST ID {}", client.number("CLIENT ID").unwrap());
    for (requests, flags, shown) in [
        ("PING,CLIENT GETNAME", "N", "multi=-1 cmd=client|getname"),
        ("MULTI", "x", "multi=0 cmd=multi"),
        ("GET a,SET a 1", "x", "multi=2 cmd=set"),
        ("EXEC", "N", "multi=-1 cmd=exec"),
    ] {
        client.last_of(requests);
        let line = admin.last_of(&list);
        assert!(line.contains(&format!(" flags={flags} ")) && line.contains(shown), "{line}");
    }
    eventually("it is idle", || !admin.last_of(&list).contains(" idle=0 "));
    eventually("it is busy", || client.last_of("CLIENT INFO").contains(" idle=0 "));
}

#[test]
fn a_setting_can_be_set_to_the_value_that_it_has() {
    let server = Server::start(&[]);
    let client = &mut Resp::connect(server.address());
    assert_eq!(client.last_of("CONFIG SET maxmemory-policy noeviction appendonly YES"), "+OK");
    let refused = client.last_of("CONFIG SET notify-keyspace-events Kx appendonly no");
    assert!(refused.starts_with("-ERR CONFIG SET failed"), "{refused}");
    assert_eq!(client.last_of("CONFIG GET notify-keyspace-events"), "notify-keyspace-events ");
}

#[test]
fn acl_shows_a_user_itself_and_an_administrator_everybody() {
    let secrets = Secrets::new(&["shop read=a? read=b write=b deny=keys"]);
    let server = secrets.server("USERS");
    let client = &mut Resp::connect(server.address());
    let shop = r"user shop on %R~a\?* ~b* &a\?* &b* +@all -@admin -keys";
    assert_eq!(client.last_of("AUTH shop shop-word,ACL LIST"), shop);
    assert_eq!(client.last_of("ACL GETUSER root"), "$-1");
    assert_eq!(client.last_of("AUTH root root-word,ACL USERS"), "root shop");
    let root = "flags on passwords commands +@all keys ~* channels &* selectors";
    assert_eq!(client.last_of("ACL GETUSER root"), root);
}

#[test]
fn the_prometheus_exporter_for_redis_shows_correct_values() {
    if !has_command("prometheus-redis-exporter") {
        return skip("the exporter is Debian's package prometheus-redis-exporter");
    }
    let server = Server::start(&[]);
    let client = &mut Resp::connect(server.address());
    client.last_of("CONFIG SET maxmemory 1mb maxmemory-policy allkeys-lru,SET k v,GET k,GET none");
    let address = free_address();
    let mut command = Command::new("prometheus-redis-exporter");
    command.args(["-redis.addr", &format!("redis://{}", server.address())]);
    command.args(["-web.listen-address", &address.to_string(), "-redis-only-metrics"]);
    let _exporter = Group::spawn(command.stderr(Stdio::null()));
    eventually("it listens", || TcpStream::connect(address).is_ok());
    let url = format!("http://{address}/metrics");
    let text = run(Command::new("curl").args(["--silent", "--noproxy", "*", &url])).stdout;
    for line in [
        "redis_up 1",
        "redis_exporter_last_scrape_error{err=\"\"} 0",
        "redis_config_maxmemory 1.048576e+06",
        "redis_memory_max_bytes 1.048576e+06",
        "redis_db_keys{db=\"db0\"} 1",
        "redis_keyspace_hits_total 1",
        "redis_keyspace_misses_total 1",
        "redis_evicted_keys_total 0",
        "redis_commands_total{cmd=\"get\"} 2",
    ] {
        assert!(text.lines().any(|it| it == line), "no {line} in {text}");
    }
}
