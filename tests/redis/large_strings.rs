//! Tests that a small change to a large string is cheap, and that all other commands see the string
//! as one value (R91).

use std::fs;

use harness::resp::Resp;
use harness::{Server, Setup, eventually, figure, folder, kvclient};

use super::sweeps::{await_pages, page_count};

const LEN: usize = 1_200_000;

/// The most bytes that a small command may read or write.
const TOUCHED_LEN_MAX: u64 = 64 << 10;

/// Returns a text in which no chunk equals the next.
fn text_of(len: usize) -> String {
    ('a'..='w').cycle().take(len).collect()
}

/// Stores a string in pages, and returns it.
fn store_paged(client: &mut Resp, key: &str, len: usize) -> String {
    client.ask(&["SET", key, &text_of(len - 1)]);
    assert_eq!(client.words(&format!("APPEND {key} !")), format!(":{len}\r\n"));
    text_of(len - 1) + "!"
}

/// Returns the bytes that the servers have read from files.
fn read_len(servers: &[Server]) -> u64 {
    let len_of = |server: &Server| {
        let counts = fs::read_to_string(format!("/proc/{}/io", server.pid())).unwrap();
        counts.lines().find_map(|it| it.strip_prefix("rchar: ")?.parse::<u64>().ok()).unwrap()
    };
    servers.iter().map(len_of).sum()
}

fn disk_len(server: &Server) -> u64 {
    figure(&server.ask("info"), "disk_bytes")
}

#[test]
fn changing_a_bit_of_a_large_string_costs_one_page_and_survives_a_restart_r91() {
    let mut alone = [Server::start(&[])];
    let mut cluster = Setup::steady(3).start();
    for servers in [&mut alone[..], &mut cluster.servers] {
        let mut text = store_paged(&mut Resp::connect(servers[0].address()), "k", LEN);
        assert!(page_count(servers) > 300);
        for (turn, server) in servers.iter().enumerate() {
            let mut client = Resp::connect(server.address());
            let offset = 500_000 + turn;
            let disk_lens: Vec<_> = servers.iter().map(disk_len).collect();
            let read_before = read_len(servers);
            // Clearing this bit turns the letter into a capital.
            assert_eq!(client.last_of(&format!("SETBIT k {} 0", 8 * offset + 2)), ":1");
            assert_eq!(client.last_of(&format!("GETBIT k {}", 8 * offset + 2)), ":0");
            assert_eq!(
                client.last_of("MULTI,APPEND k +,GETRANGE k 0 2,EXEC").split(' ').nth(1),
                Some("abc")
            );
            assert!(read_len(servers) - read_before < TOUCHED_LEN_MAX);
            for (server, before) in servers.iter().zip(disk_lens) {
                assert!(disk_len(server) - before < TOUCHED_LEN_MAX);
            }
            text[offset..=offset].make_ascii_uppercase();
            text.push('+');
        }
        servers.iter_mut().for_each(Server::kill);
        servers.iter_mut().for_each(Server::start_again);
        for server in &*servers {
            eventually("it has the string", || {
                Resp::connect(server.address()).last_of("GET k") == text
            });
        }
        let mut client = Resp::connect(servers[0].address());
        eventually("it is replaced", || client.last_of("SET k small") == "+OK");
        await_pages(servers, 0);
    }
}

#[test]
fn a_new_ttl_writes_a_long_string_once_and_after_that_only_its_head_r91() {
    let mut alone = [Server::start(&[])];
    // One of the four servers must forward the commands.
    let mut cluster = Setup::steady(4).start();
    for servers in [&mut alone[..], &mut cluster.servers] {
        for len in [100_000, LEN] {
            let text = text_of(len);
            let mut client = Resp::connect(servers[0].address());
            client.ask(&["SET", "k", &text, "EX", "500"]);
            assert_eq!(client.last_of("EXPIRE k 1000"), ":1");
            for server in &*servers {
                let mut client = Resp::connect(server.address());
                let disk_lens: Vec<_> = servers.iter().map(disk_len).collect();
                let read_before = read_len(servers);
                assert_eq!(client.last_of("EXPIRE k 2000,PERSIST k,PEXPIRE k 3000000"), ":1");
                assert!(read_len(servers) - read_before < TOUCHED_LEN_MAX);
                assert!(client.last_of("GETEX k EX 4000") == text);
                for (server, before) in servers.iter().zip(disk_lens) {
                    let written_len = disk_len(server) - before;
                    assert!(written_len < 1000, "{written_len} bytes for four deadlines");
                }
                assert!(client.last_of("GET k") == text && client.last_of("MGET k") == text);
                assert!(client.number("TTL k") > Some(3000));
            }
            let expected = format!("get_success k {text}");
            eventually("the line protocol has it", || {
                servers.iter().any(|it| it.ask("get k") == expected)
            });
        }
        servers.iter_mut().for_each(Server::kill);
        servers.iter_mut().for_each(Server::start_again);
        let mut client = Resp::connect(servers[0].address());
        eventually("it has the string", || client.last_of("GET k") == text_of(LEN));
        eventually("it expires", || client.last_of("PEXPIRE k 50") == ":1");
        await_pages(servers, 0);
    }
}

#[test]
fn the_length_type_and_expiry_of_a_long_record_are_returned_without_reading_it() {
    // One of the four servers must forward the reads.
    let alone = [Server::start(&[])];
    let cluster = Setup::steady(4).start();
    for servers in [&alone[..], &cluster.servers] {
        Resp::connect(servers[0].address()).ask(&["SET", "k", &text_of(LEN), "EXAT", "5000000000"]);
        for server in servers {
            let mut client = Resp::connect(server.address());
            for (request, reply) in [
                ("STRLEN k", ":1200000"),
                ("TYPE k", "+string"),
                ("EXPIRETIME k", ":5000000000"),
                ("MEMORY USAGE k", ":1200001"),
                ("OBJECT ENCODING k", "raw"),
                ("OBJECT REFCOUNT k", ":1"),
                ("TOUCH k", ":1"),
                ("TOUCH k missing", ":1"),
            ] {
                let before = read_len(servers);
                assert_eq!(client.last_of(request), reply);
                assert!(read_len(servers) - before < TOUCHED_LEN_MAX, "{request}");
            }
        }
    }
}

#[test]
fn transactions_scripts_and_pipelines_get_a_long_records_metadata_without_reading_it() {
    const LOOK: &str = "return(redis.call(ARGV[1],KEYS[1]))";
    const WRITE_AND_LOOK: &str = "redis.call('incr',KEYS[2])return(redis.call(ARGV[1],KEYS[1]))";
    const LOOK_AT_UNDECLARED: &str = "redis.call('incr',KEYS[1])return(redis.call(ARGV[1],'k'))";
    let alone = [Server::start(&[])];
    let batches = [Server::start(&["--budget", "batches"])];
    let cluster = Setup::steady(4).start();
    for servers in [&alone[..], &batches, &cluster.servers] {
        Resp::connect(servers[0].address()).ask(&["SET", "k", &text_of(LEN), "EXAT", "5000000000"]);
        for server in servers {
            let mut client = Resp::connect(server.address());
            for (name, reply) in
                [("STRLEN", ":1200000"), ("TYPE", "+string"), ("EXPIRETIME", ":5000000000")]
            {
                for requests in [
                    format!("MULTI;{name} k;EXEC"),
                    format!("MULTI;INCR a;INCR b;{name} k;EXEC"),
                    format!("WATCH k;MULTI;INCR a;{name} k;EXEC"),
                    format!("INCR a;SADD s 1;{name} k;INCR a;{name} k"),
                    format!("EVAL {LOOK} 1 k {name}"),
                    format!("EVAL_RO {LOOK} 1 k {name}"),
                    format!("EVAL {WRITE_AND_LOOK} 2 k a {name}"),
                    format!("EVAL {LOOK_AT_UNDECLARED} 1 a {name}"),
                ] {
                    let requests: Vec<_> = requests.split(';').map(str::to_owned).collect();
                    let before = read_len(servers);
                    client.send_together(&requests);
                    let replies: Vec<_> = requests.iter().map(|_| client.gist()).collect();
                    assert!(
                        replies[replies.len() - 1].ends_with(reply),
                        "{requests:?}: {replies:?}"
                    );
                    let len = read_len(servers) - before;
                    assert!(len < TOUCHED_LEN_MAX, "{requests:?} read {len} bytes");
                }
            }
        }
    }
}

#[test]
fn a_script_that_reads_one_long_string_gets_the_length_of_another_without_reading_it() {
    const SCRIPT: &str = "redis.call('incr', KEYS[3]) redis.call('get', KEYS[1]) \
        return redis.call(ARGV[1], KEYS[2])";
    let alone = [Server::start(&[])];
    let cluster = Setup::steady(4).start();
    for servers in [&alone[..], &cluster.servers] {
        for server in servers {
            let mut client = Resp::connect(server.address());
            client.ask(&["SET", "read", &text_of(5000)]);
            client.ask(&["SET", "measured", &text_of(LEN)]);
            let mut run = |name| client.ask(&["EVAL", SCRIPT, "3", "read", "measured", "n", name]);
            // One call that needs only the length makes the server forget that an earlier call
            // needed the bytes.
            run("GET");
            run("STRLEN");
            let before = read_len(servers);
            assert_eq!(run("STRLEN"), b":1200000\r\n");
            assert!(read_len(servers) - before < TOUCHED_LEN_MAX);
        }
    }
}

#[test]
fn a_request_gets_the_bytes_of_a_long_record_after_its_length() {
    const BOTH: &str = "redis.call('incr', KEYS[2]) \
        return {redis.call('strlen', KEYS[1]), redis.call('get', KEYS[1])}";
    let alone = [Server::start(&["--budget", "batches"])];
    let cluster = Setup::steady(4).start();
    let text = text_of(50_000);
    for servers in [&alone[..], &cluster.servers] {
        for server in servers {
            let mut client = Resp::connect(server.address());
            // In database 1 these keys share a slot, so one step reads both.
            client.words("SELECT 1");
            client.ask(&["MSET", "{t}a", &text, "{t}b", &text]);
            let expected = format!("*2\r\n:50000\r\n$50000\r\n{text}\r\n");
            // At the second call, the server already knows that the script needs the bytes.
            for _ in 0..2 {
                assert!(client.ask(&["EVAL", BOTH, "2", "{t}a", "count"]) == expected.as_bytes());
            }
            let replies = client.last_of("MULTI,INCR count,STRLEN {t}a,GET {t}b,EXEC");
            assert!(replies.ends_with(&format!(":50000 {text}")), "{replies:.80}");
        }
    }
}

#[test]
fn a_pipeline_keeps_its_order_around_reads_of_whole_strings_in_pages_r91() {
    let alone = [Server::start(&[])];
    let tiny = [Server::start(&["--budget", "tiny"])];
    let cluster = Setup::steady(4).start();
    for servers in [&alone[..], &tiny, &cluster.servers] {
        for (server, len) in servers.iter().flat_map(|it| [(it, 20_000), (it, 2_200_000)]) {
            let mut client = Resp::connect(server.address());
            let text = store_paged(&mut client, "k", len);
            let requests = ["GET k", "APPEND k +", "GET k", "MGET k", "GETDEL k", "STRLEN k"];
            client.send_together(&requests.map(str::to_owned));
            let longer = text.clone() + "+";
            let expected = [&text, &format!(":{}", len + 1), &longer, &longer, &longer, ":0"];
            for (request, expected) in requests.iter().zip(expected) {
                let reply = client.gist();
                assert!(reply == expected, "{request} of {len} bytes: {reply:.80}");
            }
        }
    }
}

#[test]
fn the_line_protocol_sees_a_paged_string_as_one_value_r91() {
    let alone = [Server::start(&[])];
    let cluster = Setup::steady(3).start();
    for (servers, primary) in [(&alone[..], 0), (&cluster.servers, cluster.primary("k"))] {
        let text = store_paged(&mut Resp::connect(servers[0].address()), "k", LEN);
        for server in servers {
            eventually("it serves", || server.ask("get k") == format!("get_success k {text}"));
        }
        let mut line = servers[primary].connect();
        let read = line.ask("read k");
        let version = read.split(' ').nth(2).unwrap();
        assert!(read == format!("read_success k {version} {text}"));
        assert!(line.ask("snapshot k") == format!("snapshot_item k {version} {text}"));
        assert_eq!(line.line(), "snapshot_success 1");
        assert!(line.ask("scan - 9") == format!("scan_item k {text}"));
        assert!(line.line().starts_with("scan_success"));
        line.send(format!("get k\r\nwith if={version} put k v\r\nget k\r\n"));
        assert!(line.line() == format!("get_success k {text}"));
        assert!(line.line().starts_with("put_update k"));
        assert_eq!(line.line(), "get_success k v");
    }
}

#[test]
fn exports_and_backups_hold_a_paged_string_as_one_value_r91() {
    let cluster = Setup::steady(3).with_servers(&["--sync", "never"]).start();
    let old = &cluster.servers[0];
    let new = Server::start(&["--sync", "never"]);
    let mut client = Resp::connect(old.address());
    let mut stored = Vec::new();
    for database in [0, 1] {
        client.words(&format!("SELECT {database}"));
        stored.push((database, "k", store_paged(&mut client, "k", 300_000)));
        client.words("SETRANGE sparse 50000 x");
        stored.push((database, "sparse", "\0".repeat(50_000) + "x"));
        client.words("EXPIRE k 5000");
        client.ask(&["SET", "renewed", &text_of(5000), "EX", "500"]);
        client.words("EXPIRE renewed 5000");
        stored.push((database, "renewed", text_of(5000)));
    }
    let home = folder();
    let paths = ["out.jsonl", "file.backup", "copies"].map(|it| home.path().join(it));
    let [lines, file, copies] = paths.each_ref().map(|path| path.to_str().unwrap());
    for (save, load) in [
        (&["export", lines, "--format", "jsonl"][..], &["import", lines, "--format", "jsonl"][..]),
        (&["backup", "--to", file], &["restore", "--cluster", file]),
        (&["backup", "--cluster", copies], &["restore", "--cluster", copies]),
    ] {
        let mut client = Resp::connect(new.address());
        client.words("FLUSHALL");
        kvclient(old, save).succeeded();
        kvclient(&new, load).succeeded();
        for (database, key, text) in &stored {
            assert!(
                client.last_of(&format!("SELECT {database},GET {key}")) == *text,
                "{save:?}: {key}"
            );
            assert_eq!(
                client.number(&format!("TTL {key}")) > Some(0),
                *key != "sparse",
                "{save:?}"
            );
        }
    }
    kvclient(old, &["verify", copies]).succeeded();
    kvclient(&new, &["compare", &format!("redis://{}", old.address())]).succeeded();
}
