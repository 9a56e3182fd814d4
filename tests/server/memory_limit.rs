//! Tests that a server stays within its memory limit, whatever clients store or make it buffer
//! (R78, R79).

use std::fs;
use std::path::{Path, PathBuf};

use harness::resp::Resp;
use harness::tool::kvclient;
use harness::{Cluster, Launch, Server, Setup, eventually, eventually_some, figure, folder, skip};

const MIB: usize = 1 << 20;

/// The kind of data that clients store.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Load {
    SmallKeys,
    LongKeys,
    /// Hashes that are too large for their head records, so that each has pages.
    Collections,
}

impl Load {
    /// Returns the number of keys that one request stores.
    pub(crate) fn key_count(self) -> usize {
        match self {
            Self::SmallKeys => 200,
            Self::LongKeys => 20,
            Self::Collections => 1,
        }
    }

    /// Returns a key. The keys of one request share a hash tag, because transactions across slots
    /// would fill the server too slowly.
    fn key(self, number: usize) -> String {
        let key = format!("{{{}}}:{number}", number / self.key_count());
        match self {
            Self::SmallKeys => key,
            Self::LongKeys | Self::Collections => format!("{key:-<1000}"),
        }
    }

    pub(crate) fn request(self, number: usize) -> String {
        let keys = (number * self.key_count()..).take(self.key_count()).map(|it| self.key(it));
        let keys: Vec<_> = keys.collect();
        match self {
            Self::SmallKeys | Self::LongKeys => format!("MSET {} v", keys.join(" v ")),
            Self::Collections => {
                let value = "v".repeat(600);
                format!("HSET {} a {value} b {value} c {value}", keys[0])
            }
        }
    }
}

/// Stores keys until some are refused with `OOM`. Returns how many were stored.
pub(crate) fn fill(server: &Server, load: Load) -> usize {
    let mut client = Resp::connect(server.address());
    let mut key_count = 0;
    let mut numbers = 0..;
    loop {
        let requests: Vec<_> = numbers.by_ref().take(100).map(|it| load.request(it)).collect();
        client.send_together(&requests);
        let replies: Vec<_> = requests.iter().map(|_| client.reply()).collect();
        key_count += load.key_count() * replies.iter().filter(|it| !it.starts_with(b"-")).count();
        if replies.iter().any(|reply| reply.starts_with(b"-OOM the memory")) {
            return key_count;
        }
    }
}

pub(crate) fn info(server: &Server, name: &str) -> usize {
    usize::try_from(figure(&server.ask("info"), name)).unwrap()
}

pub(crate) fn is_full(server: &Server) -> bool {
    server.ask("info").contains(" memory_full yes")
}

/// Returns the peak resident memory of the server's process.
pub(crate) fn peak_len(server: &Server) -> usize {
    status_len(server, "VmHWM:")
}

/// Returns a size from the server's `/proc/PID/status`, in bytes.
fn status_len(server: &Server, name: &str) -> usize {
    let status = fs::read_to_string(format!("/proc/{}/status", server.pid().as_raw_nonzero()));
    let status = status.unwrap();
    let kib = status.split_whitespace().skip_while(|word| *word != name).nth(1).unwrap();
    kib.parse::<usize>().unwrap() * 1024
}

/// Waits until a server's keys take at most `len` bytes. Does not time out as long as they keep
/// shrinking.
fn await_key_memory(server: &Server, len: usize) {
    let mut last_len = info(server, "key_memory_bytes");
    while last_len > len {
        let next_len = len.max(last_len - last_len / 32);
        eventually("keys take less memory", || info(server, "key_memory_bytes") <= next_len);
        last_len = next_len;
    }
}

fn await_writes(server: &Server) {
    let mut client = Resp::connect(server.address());
    eventually("writes resume", || {
        (0..20).all(|key| client.words(&format!("APPEND later{key} v")).starts_with(':'))
    });
}

/// Kills each server in turn, and waits until it has its copies again.
fn restart_each(cluster: &mut Cluster) {
    for index in 0..cluster.servers.len() {
        cluster.servers[index].kill();
        cluster.servers[index].start_again();
        cluster.wait_until_settled();
    }
}

#[test]
fn a_full_server_reads_drains_restarts_and_resumes_after_a_few_deletes_r78() {
    let mut server = Server::start(&["--max-memory", "96MiB", "--sync", "never"]);
    let mut client = Resp::connect(server.address());
    assert_eq!(client.last_of("RPUSH queue a b,LLEN queue"), ":2");
    assert!(client.last_of("INFO memory").contains(&format!("maxmemory:{}", 96 * MIB)));
    let key_count = fill(&server, Load::LongKeys);
    assert!(key_count > 30_000, "{key_count}");
    assert!(server.log().contains(" % full") && server.log().contains("memory full"));
    assert!(server.ask("put k v").contains("memory full"));
    assert_eq!(client.last_of("LMOVE queue taken LEFT LEFT,LLEN taken"), ":1");
    assert_eq!(client.number("EXPIRE queue 1000"), Some(1));
    assert!(client.words("KEYS *").starts_with("-OOM"));
    let health = kvclient(&server, &["cluster", "health"]);
    assert!(health.stderr.contains("its memory is full"), "{health:?}");
    assert!(peak_len(&server) < 96 * MIB, "{} MiB", peak_len(&server) / MIB);

    server.kill();
    server.start_again();
    let mut client = Resp::connect(server.address());
    assert_eq!(client.words(&format!("GET {}", Load::LongKeys.key(0))), "$1\r\nv\r\n");
    fill(&server, Load::LongKeys);
    let deleted: Vec<_> = (0..key_count / 8).map(|number| Load::LongKeys.key(number)).collect();
    for keys in deleted.as_chunks::<1000>().0 {
        assert_eq!(client.number(&format!("DEL {}", keys.join(" "))), Some(1000));
    }
    await_writes(&server);
    assert!(peak_len(&server) < 96 * MIB, "{} MiB", peak_len(&server) / MIB);
}

#[test]
fn three_servers_under_an_rlimit_refuse_long_keys_and_stay_members_r78() {
    let limited = || Launch::new(&[]).wrapped_by(&["prlimit", "--data=167772160"]);
    let setup = (0..3).fold(Setup::steady(3), |setup, index| setup.with_launch(index, limited()));
    let mut cluster = setup.start();
    cluster.wait_until_settled();
    let version = cluster.status().version;
    let mut key_count = fill(&cluster.servers[0], Load::LongKeys);
    assert!(key_count > 10_000, "{key_count}");
    // Under an rlimit, each connection that closes makes room for more keys. So this writer keeps
    // adding keys.
    let mut writer = Resp::connect(cluster.servers[0].address());
    let mut number = key_count;
    eventually("the status names the cause", || {
        number += 1;
        if writer.words(&Load::LongKeys.request(number)) == "+OK\r\n" {
            key_count += Load::LongKeys.key_count();
        }
        let status = cluster.status();
        let has_hint = |text| status.hints.iter().any(|hint| hint.contains(text));
        status.servers.iter().any(|server| server.is_memory_full)
            && has_hint("the memory of")
            && !has_hint("the disk of")
    });
    assert_eq!(cluster.status().version, version);

    restart_each(&mut cluster);
    let mut client = Resp::connect(cluster.servers[1].address());
    assert_eq!(client.number("DBSIZE"), i64::try_from(key_count).ok());
    // A restarted server has fewer threads, and so is no longer full. These connections use up that
    // room again.
    let connect = |server| eventually_some("a place is free", || try_connect(server));
    let _idle: Vec<_> = cluster.servers.iter().map(|server| [server; 12].map(connect)).collect();
    eventually("a server is full again", || cluster.servers.iter().any(is_full));
    assert_eq!(client.words("FLUSHALL"), "+OK\r\n");
    for server in &cluster.servers {
        await_key_memory(server, 8 * MIB);
    }
    await_writes(&cluster.servers[2]);
}

#[test]
fn elastic_scaling_relieves_servers_whose_memory_is_full_r79() {
    // With these thresholds, the amount of stored data alone neither adds nor drains a server.
    let elastic = [
        "--elastic=on",
        "--scale-up-bytes=1000000000000",
        "--scale-down-bytes=1",
        "--cool-down-s=1",
    ];
    // Uses many slots. With only 16, a server might keep all its copies after a join, and a fifth
    // server would be needed.
    let setup = Setup::steady(3).with_many_slots().with_ecs(&elastic);
    let mut cluster = setup.with_servers(&["--max-memory=80MiB", "--sync=never"]).start();
    let key_count = fill(&cluster.servers[0], Load::LongKeys);
    eventually("a server is wanted", || cluster.ecs.log().contains("start one more server"));

    cluster.start_server(Launch::new(&["--standby"]));
    cluster.wait_until_settled();
    assert!(cluster.ecs.log().contains("elastic: add"));
    eventually("no server is full", || !cluster.servers.iter().any(is_full));
    let mut client = Resp::connect(cluster.servers[3].address());
    let counted = eventually_some("all slots are served", || client.number("DBSIZE"));
    assert_eq!(usize::try_from(counted), Ok(key_count));
    await_writes(&cluster.servers[0]);
}

/// Returns a new connection, or `None` if the server refuses it.
pub(crate) fn try_connect(server: &Server) -> Option<Resp> {
    let mut client = Resp::connect(server.address());
    // A refusal that is sent before the request arrives may reset the connection, or be in the line
    // protocol.
    client.try_send_bytes(b"*1\r\n$4\r\nPING\r\n").ok()?;
    let reply = client.next_frame(|bytes| bytes.ends_with(b"\n").then_some(bytes.len())).ok()??;
    if reply == b"+PONG\r\n" {
        return Some(client);
    }
    let refusals = ["-ERR max number of clients reached", "error too many connections"];
    assert!(refusals.iter().any(|it| reply.starts_with(it.as_bytes())), "{}", reply.escape_ascii());
    None
}

/// Returns a server that has all the connections that its memory allows, and those connections.
fn server_full_of_connections() -> (Server, Vec<Resp>) {
    // An rlimit counts each connection's whole stack, so a few dozen reach it.
    let server = Launch::new(&[]).wrapped_by(&["prlimit", "--data=167772160"]).start();
    let mut clients = Vec::new();
    eventually("connections have taken the memory", || {
        clients.extend(std::iter::from_fn(|| try_connect(&server)));
        status_len(&server, "VmData:") > 140 * MIB
    });
    (server, clients)
}

#[test]
fn connections_near_the_memory_limit_are_refused_and_do_not_starve_open_ones_r78() {
    let (server, mut clients) = server_full_of_connections();
    // The server waits briefly for the first request of each of these connections.
    let mut silent: Vec<_> = (0..100).map(|_| server.connect()).collect();
    for client in &mut clients {
        assert!(client.ask(&["ECHO", &"v".repeat(10_000)]).starts_with(b"$10000"));
    }
    let refusal = silent[50].line();
    assert!(refusal.starts_with("error too many connections"), "{refusal}");
    assert!(!server.log().contains("cannot start a thread"), "the rlimit was reached");
}

#[test]
fn the_connection_limit_that_memory_imposes_is_shown_and_logged_r78() {
    let server = Server::start(&["--max-memory", "64MiB"]);
    // The memory set aside for the program covers 128 connections, and half of the other 32 MiB
    // covers 170 more.
    let limit = 298;
    let mut clients = vec![Resp::connect(server.address())];
    assert_eq!(clients[0].last_of("CONFIG GET maxclients"), format!("maxclients {limit}"));
    assert!(clients[0].words("INFO clients").contains(&format!("maxclients:{limit}\r")));
    assert_eq!(info(&server, "connections_max"), limit);
    eventually("all places are taken", || {
        clients.extend(std::iter::from_fn(|| try_connect(&server)));
        clients.len() >= limit
    });
    assert_eq!(clients.len(), limit);
    assert!(try_connect(&server).is_none());
    assert_eq!(clients[0].last_of("CONFIG GET maxclients"), format!("maxclients {limit}"));
    let log = server.log();
    assert!(log.contains(&format!("the memory allows {limit} connections, not ")), "{log}");
    assert!(log.contains(": the memory allows only "), "{log}");
}

#[test]
fn connections_that_end_near_the_limit_make_room_for_new_ones_r78() {
    let (server, mut clients) = server_full_of_connections();
    let count = clients.len();
    clients.truncate(count - 12);
    eventually("their stacks are freed", || {
        // glibc frees a thread's stack when a later thread ends.
        drop(try_connect(&server));
        status_len(&server, "VmData:") < 130 * MIB
    });
    eventually("most places are taken again", || {
        clients.extend(try_connect(&server));
        clients.len() >= count - 4
    });
}

#[test]
fn open_transactions_watched_keys_subscriptions_and_names_share_one_limit_r78() {
    let server = Server::start(&["--buffer-bytes", "4MiB"]);
    let held_len = || info(&server, "client_memory_bytes");
    let long = "x".repeat(1000);
    let words = |verb: &str, round: usize| {
        let names = (0..500).map(|number| format!("{round}-{number}-{long}"));
        [verb.to_owned()].into_iter().chain(names).collect::<Vec<_>>()
    };
    for (verb, reply_count) in [("MSET", 1), ("WATCH", 1), ("SUBSCRIBE", 500), ("PSUBSCRIBE", 500)]
    {
        let mut clients = [(); 4].map(|()| Resp::connect(server.address()));
        if verb == "MSET" {
            clients.iter_mut().for_each(|it| assert_eq!(it.words("MULTI"), "+OK\r\n"));
        }
        let refused = (0..40).find(|round| {
            let client = &mut clients[round % 4];
            let is_refused = client.ask(&words(verb, *round)).starts_with(b"-OOM");
            (1..if is_refused { 1 } else { reply_count }).for_each(|_| drop(client.reply()));
            is_refused
        });
        let client = &mut clients[refused.expect(verb) % 4];
        assert!((4 * MIB..=8 * MIB).contains(&held_len()), "{verb}: {}", held_len());
        match verb {
            "MSET" => assert!(client.words("EXEC").starts_with("-EXECABORT")),
            "WATCH" => assert_eq!(client.last_of("MULTI,SET k v,EXEC"), "*-1"),
            _ => {}
        }
        let mut other = Resp::connect(server.address());
        assert_eq!(other.last_of("WATCH small,MULTI,DEL small,EXEC"), ":0");
        assert!(other.ask(&["CLIENT", "SETNAME", &"n".repeat(5 * MIB)]).starts_with(b"-OOM"));
        drop(clients);
        eventually("all is given back", || held_len() == 0);
    }
    let mut client = Resp::connect(server.address());
    assert_eq!(client.words("MULTI"), "+OK\r\n");
    assert_eq!(client.ask(&words("MSET", 0)), b"+QUEUED\r\n");
    assert_eq!(client.words("EXEC"), "*1\r\n+OK\r\n");
    eventually("an executed transaction holds nothing", || held_len() == 0);
}

#[test]
fn a_request_that_needs_more_than_the_free_memory_is_refused_whole_r78() {
    let server = Server::start(&["--max-memory", "128MiB", "--sync", "never"]);
    let mut client = Resp::connect(server.address());
    let value = "v".repeat(MIB);
    for number in 0..150 {
        assert!(client.ask(&["RPUSH", "list", &value]).starts_with(b":"));
        assert_eq!(client.ask(&["SET", &number.to_string(), &value]), b"+OK\r\n");
    }
    let gets: Vec<_> = (0..150).map(|number| format!("GET {number}")).collect();
    for requests in
        ["LRANGE list 0 -1", "COPY list copy", &format!("MULTI,SET k v,{},EXEC", gets.join(","))]
    {
        let reply = client.last_of(requests);
        assert!(reply.starts_with("-OOM"), "{requests:.20}: {reply:.99}");
    }
    let script = "redis.call('set', 'k', 'v') local t = {} \
                  for i = 1, 200 do t[i] = string.rep('x', 1048576) .. i end";
    let reply = String::from_utf8(client.ask(&["EVAL", script, "0"])).unwrap();
    assert!(reply.contains("memory"), "{reply}");
    assert_eq!(client.number("EXISTS k copy"), Some(0));
    let is_loaded = |number| {
        client.ask(&["SCRIPT", "LOAD", &format!("return {number} --{value}")]).starts_with(b"$")
    };
    assert!(!(0..8).all(is_loaded));
    assert!(peak_len(&server) < 128 * MIB, "{} MiB", peak_len(&server) / MIB);
}

/// A child of this process's memory cgroup. Dropping it removes the cgroup, once it contains no
/// process.
struct Cgroup(PathBuf);

impl Cgroup {
    /// Returns `None` if this process may not create a cgroup with a memory limit.
    fn new(name: &str, len: usize) -> Option<Self> {
        let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
        let own = |mark| groups.lines().find_map(|line| Some(line.split_once(mark)?.1));
        let (parent, limit, swap) = match own(":memory:") {
            Some(own) => {
                let parent = format!("/sys/fs/cgroup/memory{own}");
                (parent, "memory.limit_in_bytes", "memory.swappiness")
            }
            None => (format!("/sys/fs/cgroup{}", own("0::")?), "memory.max", "memory.swap.max"),
        };
        let path = Path::new(&parent).join(format!("ringcask-{}-{name}", std::process::id()));
        fs::create_dir(&path).ok()?;
        let group = Self(path);
        fs::write(group.0.join(limit), len.to_string()).ok()?;
        // A kernel without swap has no such file.
        fs::write(group.0.join(swap), "0").unwrap_or_default();
        Some(group)
    }

    fn launch(&self) -> Launch {
        let procs = self.0.join("cgroup.procs");
        let script = r#"echo $$ >"$0" && exec "$@""#;
        Launch::new(&[]).wrapped_by(&["sh", "-c", script, procs.to_str().unwrap()])
    }

    fn kill_count(&self) -> u64 {
        let events = ["memory.oom_control", "memory.events"].map(|name| self.0.join(name));
        let text = events.iter().find_map(|path| fs::read_to_string(path).ok()).unwrap();
        text.lines().find_map(|line| line.strip_prefix("oom_kill ")).unwrap().parse().unwrap()
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        eventually("the cgroup is empty", || fs::remove_dir(&self.0).is_ok());
    }
}

fn fill_three_servers_in_cgroups(load: Load) {
    let groups = (0..3).map(|index| Cgroup::new(&format!("{load:?}{index}"), 256 * MIB));
    let Some(groups) = groups.collect::<Option<Vec<_>>>() else {
        return skip("this process may not make a cgroup with a memory limit");
    };
    let backups = folder();
    let mut setup = Setup::steady(3).with_many_slots();
    for (index, group) in groups.iter().enumerate() {
        setup = setup.with_launch(index, group.launch());
    }
    let mut cluster = setup.start();
    cluster.wait_until_settled();
    assert_eq!(info(&cluster.servers[0], "max_memory_bytes"), 240 * MIB);
    let show = |what: &str, key_count: usize, cluster: &Cluster| {
        let peaks: Vec<_> = cluster.servers.iter().map(|it| peak_len(it) / MIB).collect();
        println!("{load:?}, {what}: {key_count} keys, peaks of {peaks:?} MiB");
    };

    let first_count = fill(&cluster.servers[0], load);
    assert!(cluster.servers.iter().any(is_full));
    show("filled", first_count, &cluster);
    restart_each(&mut cluster);
    let backup = backups.path().join("backup");
    kvclient(&cluster.servers[0], &["backup", "--to", backup.to_str().unwrap()]).succeeded();
    show("restarted and backed up", first_count, &cluster);
    let mut client = Resp::connect(cluster.servers[1].address());
    assert_eq!(client.number("DBSIZE"), i64::try_from(first_count).ok());
    assert_eq!(client.words("FLUSHALL"), "+OK\r\n");
    for server in &cluster.servers {
        await_key_memory(server, 16 * MIB);
    }
    await_writes(&cluster.servers[2]);
    let second_count = fill(&cluster.servers[2], load);
    show("filled again", second_count, &cluster);
    assert!(second_count > first_count * 3 / 4, "{second_count} after {first_count}");
    assert!(groups.iter().all(|group| group.kill_count() == 0));
}

#[test]
#[ignore = "heavy: three servers are filled twice"]
fn servers_in_cgroups_are_filled_with_small_keys_restarted_emptied_and_never_killed_r79() {
    fill_three_servers_in_cgroups(Load::SmallKeys);
}

#[test]
#[ignore = "heavy: three servers are filled twice"]
fn servers_in_cgroups_are_filled_with_long_keys_restarted_emptied_and_never_killed_r79() {
    fill_three_servers_in_cgroups(Load::LongKeys);
}

#[test]
#[ignore = "heavy: three servers are filled twice"]
fn servers_in_cgroups_are_filled_with_collections_restarted_emptied_and_never_killed_r79() {
    fill_three_servers_in_cgroups(Load::Collections);
}
