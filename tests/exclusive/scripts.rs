//! Tests scripts that reach their limits of time and memory.

use harness::Server;
use harness::resp::Resp;

use crate::redis::scripts::{SHORT_SCRIPTS, ask, exec, load, process_figure, tick_count};

const TOO_LONG: &str = "-ERR the script took too long, so nothing of it was done\r\n";

/// The common ending of the errors for all limits.
const UNDONE: &str = "so nothing of it was done\r\n";

/// Lua code that defines `large(byte)`, which returns a string of 1 MiB of that byte, and a table
/// with 6,000 references to it.
const LARGE: &str = "local function large(byte) \
    local s, all = byte:rep(2^20), {} for n = 1, 6000 do all[n] = s end return s, all end ";

/// Lua code that defines `holes`, a table of 31 items whose reported length is 2^29.
const HOLES: &str = "local keys = {} for n = 2, 29 do keys[n - 1] = '[' .. 2^n .. '] = 1' end \
    local holes = loadstring('return {1, 1, 1, ' .. table.concat(keys, ',') .. '}')() \
    assert(#holes == 2^29) ";

/// Scripts that would run for many seconds or for ever, or would take gigabytes.
const ENDLESS: &[&str] = &[
    "xpcall(function() while true do end end, function() while true do end end)",
    "local function f() while true do pcall(f) end end f()",
    "local function f() for _ = 1, 9 do coroutine.resume(coroutine.create(f)) end end f()",
    "local turn = coroutine.wrap(function() while true do coroutine.yield() end end) \
     while true do pcall(turn) end",
    "while true do load(math.random) end",
    "error(setmetatable({}, {__tostring = function() while true do end end}))",
    // Scripts with endless or huge replies.
    "local t = {} t[1], t[2], t[3] = t, t, t return t",
    "local t = {} t.map = {[t] = t, a = t} return t",
    "local s, all = large('x') return all",
    // Scripts with slow pattern matching.
    "string.find(('a'):rep(40), ('a*'):rep(20) .. 'b')",
    "local s = ('a'):rep(40) s:match(('a?'):rep(40) .. s .. 'b')",
    "for _ in string.gfind(large('a'), '.-b') do end",
    "large('('):gsub('%b()', '')",
    "large('a'):find('(a*)%1b')",
    "large('a'):find('[' .. large('b') .. 'a]*c')",
    "large('a'):gsub('', ('%0'):rep(1e5))",
    "large('a'):gsub('', (large('b')))",
    "local s = large('a') while true do (s .. s):find(s .. 'b', 1, true) end",
    // Single instructions that take long.
    "local s = large('\\0') for _ = 1, 3 do s = s .. s end while true do local _ = s < s end",
    "local s = ('\\0'):rep(16) s = s..s..s..s s = s..s..s..s s = s..s..s..s s = s..s..s..s s = s..s..s..s \
     s = s..s..s..s s = s..s..s..s s = s..s..s..s s = s..s..s..s repeat until s < s or s < s or s < s",
    "local t = {} for n = 1, 2e5 do t[n] = {} end while true do collectgarbage() end",
    "local t = {} for n = 1, 5e5 do t[n] = n end while true do table.maxn(t) end",
    "local s, t = large('x'), {} for n = 1e6, 2e6 do t[#t + 1] = n .. s end",
    // Single calls that take long.
    "while true do string.rep('', 2^31 - 1) end",
    "string.rep('x', 2^31 - 1)",
    "local s, all = large('x') table.concat(all)",
    "local s, all = large('\\0') table.sort(all)",
    "local s, all = large('\\0') string.format(('%q'):rep(6000), unpack(all))",
    "local s, all = large('0') string.format(('%d'):rep(6000), unpack(all))",
    "local s, all = large('0') string.char(unpack(all))",
    "local s, all = large('0') math.max(unpack(all))",
    "local s, all = large('0') bit.bor(unpack(all))",
    "table.insert({}, -2^31, 1)",
    "table.insert(holes, 1, 1)",
    "table.remove(holes, 1)",
    "table.sort(holes, rawequal)",
    "table.foreachi(holes, math.randomseed)",
    "loadstring('local a return ' .. ('a or '):rep(1e5) .. 'a')",
    // Scripts that use Redis's Lua libraries.
    "local t = {[large('x')] = 1} t[1] = t cjson.encode_max_depth(5000) cjson.encode(t)",
    "local t = {} for n = 1, 16000 do t[n] = t end cjson.encode(t)",
    "local s = large('x') struct.size(s .. s .. s .. s .. s .. s .. s .. s .. s .. s .. s .. s)",
    "local s, all = large('x') redis.call('mset', unpack(all))",
    "local s, all = large('x') redis.call('set', 'k', s) for n = 1, #all do all[n] = 'k' end \
     redis.call('mget', unpack(all))",
    "redis.call('set', 'k', (large('x'))) for n = 1, 1e6 do redis.pcall('copy', 'k', n) end",
];

#[test]
fn no_script_escapes_its_limits_and_none_that_reaches_them_changes_anything() {
    let server = Server::start(&SHORT_SCRIPTS);
    let mut client = Resp::connect(server.address());
    let slow_to_compile = format!("local a return {}a", "a or ".repeat(100_000));
    for script in ENDLESS.iter().copied().chain([&*slow_to_compile]) {
        let source = format!("{LARGE}{HOLES}redis.call('set', 'changed', 1); {script}");
        let before = tick_count(&server);
        let reply = ask(&mut client, &["EVAL", &source, "0"]);
        let used = tick_count(&server) - before;
        assert!(reply.ends_with(UNDONE), "{script:.200}: {reply:.200}");
        assert!(used < 100, "{script:.200}: ten times its processor time, {used} ticks");
        assert_eq!(client.words("DBSIZE"), ":0\r\n", "{script:.200}");
    }
    assert_eq!(ask(&mut client, &["SCRIPT", "LOAD", &slow_to_compile]), TOO_LONG);
    for range in ["0, 2^31 - 1", "-2^31, 2^31 - 1", "2^32, 2^31 - 1"] {
        let reply = ask(&mut client, &["EVAL", &format!("unpack({{1}}, {range})"), "0"]);
        assert!(reply.starts_with("-ERR user_script:1: too many results to unpack"), "{reply}");
    }
    assert!(process_figure(&server, "status", "VmHWM:") < 1 << 20, "more than a GiB");
}

#[test]
fn the_scripts_of_a_transaction_share_their_limits_and_only_the_late_ones_are_undone() {
    const COUNT: usize = 20_000;
    let server = Server::start(&SHORT_SCRIPTS);
    let mut client = Resp::connect(server.address());
    let edit = "redis.call('append', 'k', 'b') redis.call('rename', 'k', 'other') ";
    let endless = load(&mut client, &format!("{edit} while true do end"));
    let mut requests = vec!["SET k a".to_owned()];
    requests.extend(vec![format!("EVALSHA {endless} 0"); COUNT]);
    requests.push("MGET k other".to_owned());
    let before = tick_count(&server);
    let expected = format!("+OK\r\n{}*2\r\n$1\r\na\r\n$-1\r\n", TOO_LONG.repeat(COUNT));
    assert!(exec(&mut client, &requests).ends_with(&expected));
    assert!(tick_count(&server) - before < 500, "each late script has cost time");

    // Short `EVALSHA` requests must not make the server copy a long source without limit.
    let long = load(&mut client, &" ".repeat(1 << 18));
    let reply = exec(&mut client, &vec![format!("EVALSHA {long} 0"); 513]);
    assert_eq!(reply.matches("too long together").count(), 1);
}

#[test]
fn the_libraries_of_scripts_keep_to_the_limits_of_scripts() {
    let server = Server::start(&SHORT_SCRIPTS);
    let mut connection = Resp::connect(server.address());
    let undone = "so nothing of it was done";
    for (script, reply) in [
        ("local t = 1 for n = 1, 40 do t = {t, t} end return cjson.encode(t)", undone),
        (
            "local t = {1, 1, 1, 1, 1, 1, 1, 1} for n = 1, 8 do t[n] = t end cmsgpack.pack(t)",
            undone,
        ),
        (
            "local t, x = {}, string.rep('x', 1e7) for n = 1, 40 do t[n] = x end return cjson.encode(t)",
            undone,
        ),
        ("return #cjson.decode('[' .. string.rep('1,', 2e6) .. '1]')", undone),
        ("return #cmsgpack.unpack('\\221\\0\\64\\0\\0' .. string.rep('1', 2^22))", undone),
        ("local x = string.rep('x', 1e7) while true do cjson.encode(x) end", undone),
        (
            "local t, x = {}, string.rep('x', 1e6) for n = 1, 7000 do t[n] = x end \
             return struct.pack(string.rep('s', 7000), unpack(t))",
            undone,
        ),
        ("return cjson.encode({1})", "[1]"),
    ] {
        let found = connection.ask(&["EVAL", script, "0"]);
        assert!(
            String::from_utf8_lossy(&found).contains(reply),
            "{script}: {}",
            found.escape_ascii()
        );
    }
}
