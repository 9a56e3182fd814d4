//! Tests function libraries across servers, through restarts, and in imports and exports (R96).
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
fn libraries_are_included_in_imports_backups_and_dumps_r96() {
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
fn a_migration_follows_changes_of_libraries_r96() {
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

/// Libraries whose top level the server runs only once. Each entry is the top level, and the body
/// of a function that returns 1 unless it sees a change from an earlier call.
const KEPT: [(&str, &str); 23] = [
    ("local n = 0", "n = n + 1 return n"),
    ("local seen = {}", "seen[#seen + 1] = true return #seen"),
    ("local ONE = 1 local function one() return ONE end", "return one()"),
    ("local M = {one = 1} function M.get(name) return M[name] end", "return M.get('one')"),
    ("local add = redis.register_function", "add('next', function() return 2 end) return 1"),
    ("", "return pcall(function() return KEYS end) and 0 or 1"),
    ("", "local was = rawget(redis, 'left') rawset(redis, 'left', 2) return was or 1"),
    ("local M = {n = 0} function M:add() self.n = self.n + 1 return self.n end", "return M:add()"),
    ("local all = {a = {b = {0}}}", "local b = all.a.b b[1] = b[1] + 1 return b[1]"),
    ("local all = {3, 1, 2}", "local was = all[2] table.sort(all) return was"),
    ("local all = {}", "table.insert(all, 1) return #all"),
    ("local all = {1}", "return table.remove(all)"),
    ("local all = {a = 1}", "local was = all.a rawset(all, 'a', nil) return was"),
    (
        "local key = {0} local all = {[key] = 1} key = nil",
        "local k = next(all) k[1] = k[1] + 1 return k[1]",
    ),
    (
        "local function counter() local n = 0 return function() n = n + 1 return n end end local add = counter()",
        "return add()",
    ),
    (
        "local all = setmetatable({}, {__index = {a = 1}, __newindex = {}})",
        "local was = all.a all.b = 1 setmetatable(all, nil) return was",
    ),
    // The length of a table with holes depends on its layout.
    (
        "local all = {1, nil, 3}",
        "local was = #all all[3] = nil for n = 1, 99 do all['k' .. n] = n end return was - 2",
    ),
    ("local step = ipairs({})", "return step({7}, 0)"),
    ("local register = redis.register_function", "return redis.acl_check_cmd('get', 'k') and 1"),
    (
        "local mode = {} local all = setmetatable({function() end}, mode)",
        "local was = #all mode.__mode = 'v' collectgarbage() return was",
    ),
    // These variables take more memory than an idle Lua state is otherwise allowed to keep.
    (
        "local all = {} for n = 1, 10000 do all[n] = {0} end",
        "all[1][1] = all[1][1] + 1 return all[1][1]",
    ),
    (
        "local all = {} for n = 1, 32 do all[n] = {0} end",
        "local sum = 0 for _, it in ipairs(all) do it[1] = it[1] + 1 sum = sum + it[1] end return sum / 32",
    ),
    // The garbage collector runs while the library has no reference to the saved values.
    (
        "local all, name = {{'a' .. 1}}, 'b' .. 1",
        "local was = all[1][1] .. name all[1] = nil all, name = nil collectgarbage() return was == 'a1b1' and 1",
    ),
];

/// Like `KEPT`, but the top level creates state that cannot be restored, so the server must run it
/// again.
const RUN_ANEW: [(&str, &str); 7] = [
    ("local digit = ('123'):gmatch('%d')", "return tonumber(digit())"),
    ("local count = coroutine.wrap(function() coroutine.yield(1) return 2 end)", "return count()"),
    (
        "local json = cjson.new()",
        "local was = json.encode_max_depth() json.encode_max_depth(5) return was / 1000",
    ),
    ("cjson.encode_number_precision(1)", "return tonumber(cjson.encode(1.25))"),
    ("rawset(redis, 'one', 1)", "return redis.one"),
    ("local all = setmetatable({{}}, {__mode = 'v'})", "collectgarbage() return #all + 1"),
    (
        "math.randomseed(7) local drawn = math.random() math.randomseed(7)",
        "return drawn == math.random() and 1",
    ),
];

/// Stores a library with two functions: `Next`, and `where`, which returns the address of a table
/// that the top level has created.
fn load_with(client: &mut Resp, top_level: &str, body: &str) {
    let source = format!(
        "#!lua name=l\n{top_level} redis.register_function('Next', function() {body} end)
         local mark = {{}} redis.register_function('where', function() return tostring(mark) end)"
    );
    client.send(&["FUNCTION", "LOAD", "REPLACE", &source]);
    assert_eq!(client.gist(), "l");
}

#[test]
fn the_top_level_of_a_library_runs_once_whatever_its_functions_change_r96() {
    let server = Server::start(&NO_SYNC);
    let client = &mut Resp::connect(server.address());
    for (top_level, body) in KEPT {
        load_with(client, top_level, body);
        let address = client.last_of("FCALL where 0");
        assert!(address.starts_with("table: "), "{address}");
        assert_eq!(client.last_of("FCALL next 0,FCALL where 0"), address, "{top_level} {body}");
    }
}

#[test]
fn a_library_that_is_too_large_to_keep_can_still_be_called_r96() {
    let server = Server::start(&["--max-memory=64MiB", "--sync=never"]);
    let client = &mut Resp::connect(server.address());
    for count in [500, 700, 900, 14_000, 17_000, 20_000] {
        let top_level = format!("local all = {{}} for n = 1, {count} do all[n] = {{0}} end");
        let body =
            "local more = {} for n = 1, 2000 do more[n] = {} end all[#all + 1] = 1 return #all - 1";
        load_with(client, &top_level, body);
        for _ in 0..3 {
            assert_eq!(client.last_of("FCALL next 0"), format!(":{count}"));
        }
    }
}

#[test]
fn a_call_that_fails_or_returns_a_library_table_leaves_the_library_unchanged_r96() {
    let server = Server::start(&["--max-memory=64MiB", "--sync=never"]);
    let client = &mut Resp::connect(server.address());
    let other = "#!lua name=o\nlocal n = 0 redis.register_function('other', function() n = n + 1 return n end)";
    client.ask(&["FUNCTION", "LOAD", other]);
    for (body, reply) in [
        ("return all", "*1\r\n:1\r\n"),
        ("error('no')", "-ERR user_function:2: no "),
        ("for n = 2, 1e9 do all[n] = n end", "-ERR the script needs too much memory"),
    ] {
        let check = "if #all > 0 then return 'left' end all[1] = 1";
        load_with(client, "local all = {}", &format!("{check} {body}"));
        for _ in 0..3 {
            let found = client.words("FCALL next 0");
            assert!(found.starts_with(reply), "{body}: {found}");
            assert_eq!(client.last_of("FCALL other 0"), ":1");
        }
    }
}

#[test]
fn no_call_sees_what_an_earlier_one_has_left_in_its_library_r96() {
    let server = Server::start(&NO_SYNC);
    let client = &mut Resp::connect(server.address());
    let reaches_the_barrier = "return table.save_table or table.take_change or 1";
    assert_eq!(client.ask(&["EVAL", reaches_the_barrier, "0"]), b":1\r\n");
    for (top_level, body) in KEPT.into_iter().chain(RUN_ANEW) {
        load_with(client, top_level, body);
        for _ in 0..3 {
            client.ask(&["EVAL", "return 0", "1", "k"]);
            assert_eq!(client.last_of("FCALL NEXT 0"), ":1", "{top_level} {body}");
        }
    }
}
