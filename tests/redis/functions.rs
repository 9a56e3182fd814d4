//! Libraries of functions among servers, over restarts, and on their way in and out (R96).
//! `replies/7.4` compares the commands with Redis.

use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::tool::{Group, kvclient_succeeds};
use harness::{Server, Setup, eventually, folder};

use crate::redis::replies::{start_program, start_program_in};

const NO_SYNC: [&str; 2] = ["--sync", "never"];

/// Stores a library whose function `add` adds `step` to its key.
fn load(client: &mut Resp, step: usize) -> String {
    let call = format!("return redis.call('incrby', keys[1], {step})");
    let source =
        format!("#!lua name=sums\nredis.register_function('add', function(keys) {call} end)");
    client.send(&["FUNCTION", "LOAD", "REPLACE", &source]);
    client.gist()
}

fn step_at(address: std::net::SocketAddr) -> String {
    Resp::connect(address).last_of("DEL probe,FCALL add 1 probe")
}

#[test]
fn every_server_calls_the_library_that_was_stored_last_r96() {
    let mut cluster = Setup::steady(4).start();
    let mut clients: Vec<_> = cluster.running().map(|it| Resp::connect(it.address())).collect();
    for step in 1..=40 {
        assert_eq!(load(&mut clients[step % 4], step), "sums");
        for client in &mut clients {
            assert_eq!(client.last_of("DEL k,FCALL add 1 k"), format!(":{step}"));
        }
    }
    assert_eq!(clients[0].last_of("DEL k,DBSIZE"), ":0");
    assert_eq!(clients[0].last_of("KEYS *"), "");
    clients[0].last_of("FLUSHALL");

    cluster.servers.iter_mut().for_each(Server::kill);
    cluster.servers.iter_mut().for_each(Server::start_again);
    cluster.wait_until_settled();
    let joined = cluster.start_server(cluster.launch());
    cluster.wait_until_settled();
    assert_eq!(step_at(cluster.servers[joined].address()), ":40");
}

#[test]
fn libraries_travel_in_imports_backups_and_dumps_r96() {
    let Some(program) = harness::peer("redis74") else { return };
    let (_redis, address, _folder) = start_program(&program, "16");
    let redis = &mut Resp::connect(address);
    load(redis, 7);
    redis.last_of("SET k v");
    let cluster = Setup::steady(3).with_servers(&NO_SYNC).start();
    let first = &cluster.servers[0];
    kvclient_succeeds(first, &["import", &format!("redis://{address}")]);
    assert_eq!(step_at(cluster.servers[1].address()), ":7");

    let home = folder();
    let [backup, file, dump] =
        ["monday", "all.backup", "dump.rdb"].map(|it| home.path().join(it).display().to_string());
    kvclient_succeeds(first, &["backup", "--cluster", &backup]);
    kvclient_succeeds(first, &["backup", "--to", &file]);
    kvclient_succeeds(first, &["export", &dump]);
    for command in [
        &["restore", "--cluster", &backup][..],
        &["restore", "--cluster", &file],
        &["import", &dump],
    ] {
        let server = Server::start(&NO_SYNC);
        kvclient_succeeds(&server, command);
        assert_eq!(step_at(server.address()), ":7", "{command:?}");
    }
    let (_redis, address) = start_program_in(&program, "16", home.path());
    eventually("Redis has loaded the dump", || step_at(address) == ":7");

    let client = &mut Resp::connect(first.address());
    load(client, 8);
    let payload = client.ask(&["FUNCTION", "DUMP"]);
    let Ok(Some((resp::Reply::Bulk(payload), _))) = resp::read_reply(&payload) else { panic!() };
    assert_eq!(redis.ask(&[b"FUNCTION", &b"RESTORE"[..], payload, b"REPLACE"]), b"+OK\r\n");
    assert_eq!(redis.last_of("DEL k,FCALL add 1 k"), ":8");
}

#[test]
fn a_move_follows_changes_of_libraries_r96() {
    let Some(program) = harness::peer("redis74") else { return };
    let (_redis, address, _folder) = start_program(&program, "16");
    let redis = &mut Resp::connect(address);
    redis.last_of("CONFIG SET repl-diskless-sync-delay 0");
    load(redis, 1);
    let server = Server::start(&NO_SYNC);
    let mut command = std::process::Command::new(harness::binaries::binary("kvclient"));
    command.args(["-s", &server.address().to_string(), "import", "--follow"]);
    let _follower = Group::spawn(command.arg(format!("redis://{address}")));
    eventually("the first copy has it", || step_at(server.address()) == ":1");
    load(redis, 2);
    eventually("it is replaced", || step_at(server.address()) == ":2");
    redis.last_of("FUNCTION DELETE sums");
    eventually("it is gone", || step_at(server.address()) == "-ERR Function not found");
}

#[test]
fn a_function_has_the_permissions_of_its_caller_who_cannot_replace_it_r96() {
    let secrets = Secrets::new(&["shop read=shop: write=shop:"]);
    let server = secrets.server("USERS");
    let client = &mut Resp::connect(server.address());
    client.last_of("AUTH root root-word");
    assert_eq!(load(client, 1), "sums");
    assert_eq!(client.last_of("AUTH shop shop-word,FCALL add 1 shop:k"), ":1");
    assert!(client.last_of("FCALL add 1 other").starts_with("-NOPERM"));
    assert!(load(client, 2).starts_with("-NOPERM"));
}

#[test]
fn no_call_sees_what_an_earlier_one_has_left_in_its_library_r96() {
    let server = Server::start(&NO_SYNC);
    let client = &mut Resp::connect(server.address());
    for (top_level, body) in [
        ("local n = 0", "n = n + 1 return n"),
        ("local seen = {}", "seen[#seen + 1] = true return #seen"),
        ("local digit = ('123'):gmatch('%d')", "return tonumber(digit())"),
        // These have no state, and run once.
        ("local ONE = 1 local function one() return ONE end", "return one()"),
        ("local M = {one = 1} function M.get(name) return M[name] end", "return M.get('one')"),
        ("local add = redis.register_function", "add('next', function() return 2 end) return 1"),
        ("", "return pcall(function() return KEYS end) and 0 or 1"),
        ("", "local was = rawget(redis, 'left') rawset(redis, 'left', 2) return was or 1"),
    ] {
        let function = format!("redis.register_function('Next', function() {body} end)");
        client.send(&[
            "FUNCTION",
            "LOAD",
            "REPLACE",
            &format!("#!lua name=l\n{top_level} {function}"),
        ]);
        assert_eq!(client.gist(), "l");
        for _ in 0..3 {
            client.ask(&["EVAL", "return 0", "1", "k"]);
            assert_eq!(client.last_of("FCALL NEXT 0"), ":1", "{top_level} {body}");
        }
    }
}
