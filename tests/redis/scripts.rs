//! Tests Lua scripts as applications use them: very often, and from many clients.

use std::{fs, thread};

use harness::resp::Resp;
use harness::{Cluster, Server};

#[test]
fn a_connection_runs_thousands_of_scripts_standalone_and_at_every_server_of_a_cluster() {
    let (standalone, cluster) = (Server::start(&[]), Cluster::steady(3));
    for server in cluster.servers.iter().chain([&standalone]) {
        let mut client = Resp::connect(server.address());
        for request in [&["EVAL", "return 1", "0"][..], &["EVAL", "return 1", "1", "key"]] {
            for count in 1..=2_000 {
                let reply = String::from_utf8(client.ask(request)).unwrap();
                assert_eq!(reply, ":1\r\n", "script number {count}");
            }
        }
    }
}

/// Flags that limit a script to 100 ms.
pub(crate) const SHORT_SCRIPTS: [&str; 4] = ["--sync", "never", "--max-script-ms", "100"];

pub(crate) fn ask(client: &mut Resp, request: &[&str]) -> String {
    String::from_utf8_lossy(&client.ask(request)).into_owned()
}

/// Returns the number after `word` in one of the server's files in `/proc`.
pub(crate) fn process_figure(server: &Server, file: &str, word: &str) -> usize {
    let text =
        fs::read_to_string(format!("/proc/{}/{file}", server.pid().as_raw_nonzero())).unwrap();
    text.split_whitespace().skip_while(|own| *own != word).nth(1).unwrap().parse().unwrap()
}

/// Returns a server's CPU time in hundredths of a second. Unlike elapsed time, it does not grow
/// with the load of the machine.
pub(crate) fn tick_count(server: &Server) -> u64 {
    let text = fs::read_to_string(format!("/proc/{}/stat", server.pid().as_raw_nonzero())).unwrap();
    let fields = text.rsplit_once(')').unwrap().1.split_whitespace();
    fields.skip(11).take(2).map(|field| field.parse::<u64>().unwrap()).sum()
}

/// Sends a transaction, and returns the reply to `EXEC`.
pub(crate) fn exec(client: &mut Resp, requests: &[String]) -> String {
    assert_eq!(client.words("MULTI"), "+OK\r\n");
    for requests in requests.chunks(500) {
        client.send_together(requests);
        assert!(requests.iter().all(|_| client.reply() == b"+QUEUED\r\n"));
    }
    client.words("EXEC")
}

/// Loads a script, and returns its hash.
pub(crate) fn load(client: &mut Resp, source: &str) -> String {
    let reply = ask(client, &["SCRIPT", "LOAD", source]);
    reply.strip_prefix("$40\r\n").unwrap_or_else(|| panic!("{reply}")).trim_end().to_owned()
}

#[test]
fn twelve_clients_that_recurse_through_gsub_crash_no_server() {
    let script = "local n = 0 \
        local function f() n = n + 1 if n < 150 then string.gsub('x', 'x', f) end end f() \
        redis.call('set', KEYS[1], n) return n";
    let cluster = Cluster::steady(3);
    thread::scope(|scope| {
        for (number, server) in cluster.servers.iter().cycle().take(12).enumerate() {
            let mut client = Resp::connect(server.address());
            scope.spawn(move || {
                for round in 0..40 {
                    let key = format!("key-{number}-{round}");
                    assert_eq!(ask(&mut client, &["EVAL", script, "1", &key]), ":150\r\n");
                }
            });
        }
    });
}

#[test]
fn connections_that_have_run_scripts_keep_no_memory_for_them() {
    let server = Server::start(&["--sync", "never"]);
    let mut clients: Vec<_> = (0..200).map(|_| Resp::connect(server.address())).collect();
    clients.iter_mut().for_each(|client| assert_eq!(client.words("PING"), "+PONG\r\n"));
    let before = process_figure(&server, "status", "VmRSS:");
    for client in &mut clients {
        let script = "rawset(_G, 'kept', string.rep('x', 2^20)) return 1";
        assert_eq!(ask(client, &["EVAL", script, "0"]), ":1\r\n");
    }
    let grown_mib = process_figure(&server, "status", "VmRSS:").saturating_sub(before) / 1024;
    assert!(grown_mib < 100, "{grown_mib} MiB");
}

#[test]
fn loaded_scripts_are_never_evicted_and_one_too_many_is_refused() {
    let server = Server::start(&["--sync", "never"]);
    let mut client = Resp::connect(server.address());
    // Each script takes 256 KiB, including what the server stores besides its source.
    let source = |number: usize| format!("return {number:<9}--") + &" ".repeat((1 << 18) - 218);
    let hashes: Vec<_> = (0..256).map(|number| load(&mut client, &source(number))).collect();
    let refused = ask(&mut client, &["SCRIPT", "LOAD", "return 'more'"]);
    assert!(refused.starts_with("-ERR the scripts of SCRIPT LOAD have at most"), "{refused}");
    assert_eq!(load(&mut client, &source(0)), hashes[0]);
    for number in 1000..1080 {
        assert_eq!(ask(&mut client, &["EVAL", &source(number), "0"]), format!(":{number}\r\n"));
    }
    let known = client.words(&format!("SCRIPT EXISTS {}", hashes.join(" ")));
    assert_eq!(known, format!("*256\r\n{}", ":1\r\n".repeat(256)));
    assert_eq!(ask(&mut client, &["EVAL", "return 1", "0"]), ":1\r\n");
    assert_eq!(client.words("EVALSHA e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0"), ":1\r\n");
    assert_eq!(client.words("SCRIPT FLUSH"), "+OK\r\n");
    load(&mut client, "return 'more'");
}

#[test]
fn a_transaction_or_script_reads_a_large_value_from_disk_only_a_few_times() {
    const LEN: usize = 1 << 20;
    let (standalone, cluster) = (Server::start(&[]), Cluster::steady(3));
    for server in [&standalone, &cluster.servers[cluster.primary("k")]] {
        let mut client = Resp::connect(server.address());
        let looks =
            load(&mut client, "for _ = 1, 200 do redis.call('strlen', KEYS[1]) end return 1");
        let edits = ["APPEND k tail", "SETRANGE k 0 head", "EXPIRE k 100", "PERSIST k"];
        let script = format!("EVALSHA {looks} 1 k");
        for (round, count, last) in [
            (&["TTL k", "GETRANGE k 0 1", "STRLEN k"][..], 200, format!(":{LEN}\r\n")),
            (&[&*script], 1, ":1\r\n".to_owned()),
            (&edits, 200, format!(":{}\r\n:1\r\n:1\r\n", LEN + 800)),
        ] {
            assert_eq!(ask(&mut client, &["SET", "k", &"v".repeat(LEN)]), "+OK\r\n");
            let requests: Vec<_> = round.repeat(count).into_iter().map(str::to_owned).collect();
            let before = process_figure(server, "io", "rchar:");
            assert!(exec(&mut client, &requests).ends_with(&last), "{round:?}");
            let read_count = (process_figure(server, "io", "rchar:") - before) / LEN;
            assert!(read_count < 10, "{round:?}: read {read_count} times");
        }
    }
}

#[test]
fn each_byte_of_a_string_counts_in_its_hash() {
    // Lua iterates over keys with the same hash in an order that depends only on their insertion.
    // That reveals a byte that the hash ignores.
    let first_ignored_byte = "
        local function order(before, first_byte, after)
            local keys, numbers = {}, {}
            for number = 1, 32 do keys[before .. string.char(first_byte + number) .. after] = number end
            for _, number in pairs(keys) do numbers[#numbers + 1] = number end
            return table.concat(numbers, ' ')
        end
        for at = 1, tonumber(ARGV[1]) do
            local before, after = ('x'):rep(at - 1), ('x'):rep(ARGV[1] - at)
            if order(before, 0, after) == order(before, 101, after) then return at end
        end
        return 0";
    let server = Server::start(&["--sync", "never"]);
    let mut client = Resp::connect(server.address());
    for len in ["32", "128", "129", "136", "501"] {
        assert_eq!(client.ask(&["EVAL", first_ignored_byte, "0", len]), b":0\r\n", "{len} bytes");
    }
}
