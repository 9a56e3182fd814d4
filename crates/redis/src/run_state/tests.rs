//! Tests transactions and scripts on an overlay: how many bytes they read and copy, what is undone,
//! and how much stack they need.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::{LazyLock, mpsc};
use std::thread;
use std::time::Duration;

use collections::PresentValue;
use collections::string::PLAIN_LEN_MAX;
use resp::Writer;

use crate::base::change::Change;
use crate::base::failure::Outcome;
use crate::base::flag::Flag::ReadOnly;
use crate::base::flag::Origin;
use crate::base::memory_limits::REPLY_LEN_MAX;
use crate::call::{Call, CallContext};
use crate::command::{Command, Run, command};
use crate::run_state::dispatch::execute;
use crate::run_state::request::Request;
use crate::run_state::testing::Store;
use crate::script::owner::Owner;
use crate::table::Table;

const VALUE_LEN: usize = 1 << 20;

/// How many times a test repeats [`EDITS`].
const ROUND_COUNT: usize = 10;

/// Commands that read or change only a small part of a value.
const EDITS: [&str; 11] = [
    "append k tail",
    "setrange k 7 patch",
    "expire k 100",
    "persist k",
    "pexpire k 100",
    "strlen k",
    "getrange k 0 9",
    "ttl k",
    "incr k",
    "renamenx k k",
    "exists k",
];

thread_local! {
    /// The address at which `probe` last saw the value, and the total length of all copies that
    /// `probe` has seen.
    static SEEN: Cell<(*const u8, usize)> = const { Cell::new((std::ptr::null(), 0)) };
}

/// A command that detects copies of a value. A copy that is made while the original exists has a
/// different address.
static PROBE: Command =
    command("probe", 2, &[ReadOnly], (1, 1, 1), Run::One(probe), Origin::INTERNAL, "");

static TABLE: LazyLock<Table> = LazyLock::new(|| {
    let shipped = CallContext::new(protocol::Limits::default()).table;
    Table::new([shipped.all(), &[&PROBE]].concat())
});

fn probe(_: &Call<'_>, current: Option<PresentValue<'_>>, out: &mut Writer<'_>) -> Outcome<Change> {
    let (value, (address, len)) = (current.unwrap().value, SEEN.get());
    SEEN.set((value.as_ptr(), len + if value.as_ptr() == address { 0 } else { value.len() }));
    out.simple("OK");
    Ok(Change::Same)
}

fn call_of<'a>(words: impl IntoIterator<Item = &'a str>) -> Call<'static> {
    let (key_len_max, value_len_max) = (9, 2 * VALUE_LEN);
    let cx = CallContext {
        now_ms: 1,
        table: &TABLE,
        ..CallContext::new(protocol::Limits { key_len_max, value_len_max })
    };
    let args: Vec<resp::Arg<'_>> =
        words.into_iter().map(|word| word.as_bytes().to_vec().into()).collect();
    Call { command: TABLE.find(&args[0]).unwrap(), args, cx, script: None }
}

/// Returns a script that calls these commands.
fn script_of(commands: &[&str]) -> Call<'static> {
    let calls =
        commands.iter().map(|words| format!("redis.pcall('{}') ", words.replace(' ', "','")));
    call_of(["eval", &calls.collect::<String>(), "0"])
}

#[test]
fn a_value_that_is_edited_many_times_is_not_copied_each_time() {
    let mut round: Vec<_> = EDITS.iter().flat_map(|edit| [*edit, "probe k"]).collect();
    round.extend(["rename k other", "probe other", "rename other k", "probe k"]);
    let without_renames = &round[..2 * EDITS.len()];
    let all = round.repeat(ROUND_COUNT);
    let forms: [(_, Vec<_>); 3] = [
        ("transaction", all.iter().map(|words| call_of(words.split(' '))).collect()),
        ("script", vec![script_of(&all)]),
        ("transaction of scripts", vec![script_of(without_renames); ROUND_COUNT]),
    ];
    // The value grows to the greatest length that stays in one record.
    let new_len = usize::from(PLAIN_LEN_MAX);
    let value = vec![b'v'; new_len - ROUND_COUNT * "tail".len()];
    for (form, calls) in forms {
        SEEN.set((std::ptr::null(), 0));
        let (new, _) = Store::with_value(&value).on_keyspace(usize::MAX, |overlay| {
            calls.iter().for_each(|call| execute(call, overlay, &mut Vec::new()));
            overlay.changes.swap_remove(&b"k"[..]).flatten().unwrap()
        });
        assert_eq!(new.len(), new_len, "{form}");
        assert!(new.starts_with(b"vvvvvvvpatchv") && new.ends_with(b"tailtail"), "{form}");
        // The value is copied at the first edit, and may move when it grows.
        assert!(SEEN.get().1 < 3 * value.len(), "{form}: {:?}", SEEN.get());
    }
}

#[test]
fn a_script_with_large_changes_leaves_its_servers_lock_at_once_r69() {
    let value = "v".repeat(VALUE_LEN + 1);
    for (may_leave, count, done_count) in [(true, 16, 16), (true, 17, 16), (false, 17, 17)] {
        Store { may_leave, ..Store::default() }.on_keyspace(usize::MAX, |overlay| {
            overlay.set_savepoint();
            for key in 0..count {
                execute(&call_of(["set", &key.to_string(), &value]), overlay, &mut Vec::new());
            }
            assert_eq!(overlay.changes.len(), done_count);
            assert_eq!(overlay.refusal.is_some(), done_count < count);
        });
    }
}

#[test]
fn a_large_value_that_is_accessed_many_times_is_read_from_the_store_only_twice() {
    let mut store = Store::with_value(&vec![b'v'; VALUE_LEN]);
    let looks = ["strlen k", "getrange k 0 1", "ttl k", "persist k", "exists k", "setnx k v"];
    let mut replies = Vec::new();
    store.on_keyspace(usize::MAX, |overlay| {
        for _ in 0..ROUND_COUNT {
            looks
                .iter()
                .for_each(|words| execute(&call_of(words.split(' ')), overlay, &mut replies));
            execute(&script_of(&looks), overlay, &mut replies);
        }
    });
    let expected = format!(":{VALUE_LEN}\r\n$2\r\nvv\r\n:-1\r\n:0\r\n:1\r\n:0\r\n$-1\r\n");
    assert_eq!(String::from_utf8(replies).unwrap(), expected.repeat(ROUND_COUNT));
    assert_eq!(store.costs.read_len, 2 * VALUE_LEN);
}

#[test]
fn changes_after_a_savepoint_are_either_fully_undone_or_fully_kept() {
    let commands = [
        "append K tail",
        "append K tail",
        "setrange K 2 patch",
        "setrange K 200 far",
        "expire K 100",
        "persist K",
        "set K new",
        "set K new px 5",
        "del K",
        "rename K K",
        "copy K K replace",
    ];
    for seed in 0..3000 {
        let mut random = fastrand::Rng::with_seed(seed);
        let [before, inside, after] = [(); 3].map(|()| {
            let call = |_| {
                let words = random.choice(commands).unwrap().split(' ');
                call_of(words.map(|word| match word {
                    "K" => random.choice(["k", "other"]).unwrap(),
                    word => word,
                }))
            };
            (0..6).map(call).collect::<Vec<_>>()
        });
        let is_undone = random.bool();
        let run = |has_savepoint: bool| -> (BTreeMap<_, _>, _) {
            let mut replies = Vec::new();
            // Some of the commands exceed the limit on changes.
            let changes = Store::with_value(b"stored").on_keyspace(400, |overlay| {
                before.iter().for_each(|call| execute(call, overlay, &mut replies));
                if has_savepoint {
                    overlay.set_savepoint();
                }
                if has_savepoint || !is_undone {
                    inside.iter().for_each(|call| execute(call, overlay, &mut Vec::new()));
                }
                overlay.end_savepoint(is_undone);
                after.iter().for_each(|call| execute(call, overlay, &mut replies));
                overlay.changes.drain(..).collect()
            });
            (changes, replies)
        };
        assert_eq!(run(true), run(false), "seed {seed}");
    }
}

#[test]
fn a_script_whose_reply_would_exceed_the_limit_is_undone() {
    for (end, fits) in [
        ("return 'abc'", true),
        ("return 'abcd'", false),
        ("return {1, 2}", false),
        ("return {ok = 'abcd'}", false),
        ("return {err = 'abcd'}", false),
        ("error('abcd', 0)", false),
    ] {
        // This buffer stands for the earlier replies of a transaction. Pages of zeros take no
        // memory.
        let mut out = vec![0; REPLY_LEN_MAX + 100];
        out.truncate(REPLY_LEN_MAX - 3);
        let source = format!("redis.call('del', 'k') {end}");
        let is_undone = Store::with_value(b"").on_keyspace(usize::MAX, |overlay| {
            execute(&call_of(["eval", &source, "0"]), overlay, &mut out);
            overlay.changes.is_empty()
        });
        let is_refused = out[REPLY_LEN_MAX - 3..].starts_with(b"-ERR a reply has at most");
        assert_eq!((is_refused, is_undone), (!fits, !fits), "{end}");
    }
}

fn reply_of(source: &str) -> String {
    let mut reply = Vec::new();
    // Raise the time limit, because the most deeply nested scripts run for about as long as the
    // usual limit.
    crate::script::with_time(Owner::PLAIN, Duration::from_secs(60), || {
        Store::default().on_keyspace(usize::MAX, |overlay| {
            execute(&call_of(["eval", source, "0"]), overlay, &mut reply);
        });
    });
    String::from_utf8(reply).unwrap()
}

/// Runs a script on a new thread with a small stack, and returns its reply.
fn reply_on_small_stack(source: &str) -> String {
    let ((sender, receiver), source) = (mpsc::channel(), source.to_owned());
    let builder = thread::Builder::new().stack_size(32 * 1024);
    builder.spawn(move || sender.send(reply_of(&source))).unwrap();
    receiver.recv_timeout(Duration::from_secs(60)).expect("the script gets a state, and ends")
}

#[test]
fn deep_recursion_in_a_script_does_not_use_the_threads_stack() {
    let overflows = [
        "('x'):gsub('x', f)",
        "('x'):gsub('x', setmetatable({}, {__index = f}))",
        "table.sort({1, 2}, f)",
        "table.foreach({1}, f)",
        "error(select(2, pcall(f)), 0)",
        "error(select(2, xpcall(f, tostring)), 0)",
        "tostring(setmetatable({}, {__tostring = f}))",
        "local _ = setmetatable({}, {__concat = f}) .. ''",
        "f()",
    ];
    let overflows =
        overflows.map(|call| (format!("local function f() {call} end f()"), "stack overflow"));
    // The innermost of 185 nested calls evaluates each of the following expressions.
    let nested = "local t = {} for _ = 1, 999 do t = {t} end ";
    let innermost = [
        ("('a'):rep(1000):find(('a?'):rep(1000))", ":1\r\n"),
        ("('a'):rep(1001):find(('a?'):rep(1001))", "pattern too complex"),
        ("select(2, loadstring(('('):rep(300)))", "too many syntax levels"),
        ("#cjson.decode(cjson.encode(t))", ":1\r\n"),
        ("#cmsgpack.unpack(cmsgpack.pack(t))", ":1\r\n"),
        ("t", "*1\r\n-ERR reached lua stack limit\r\n"),
    ];
    let innermost = innermost.map(|(value, reply)| {
        let call = format!("if n == 185 then v = {value} else ('x'):gsub('x', f) end");
        (
            format!("{nested} local n, v = 0 local function f() n = n + 1 {call} end f() return v"),
            reply,
        )
    });
    let parsed = (format!("return {}", "{".repeat(300)), "too many syntax levels");
    for (source, expected) in overflows.into_iter().chain(innermost).chain([parsed]) {
        let reply = reply_on_small_stack(&source);
        assert!(reply.contains(expected), "{source}: {reply}");
    }
}

#[test]
fn garbage_collection_on_a_full_stack_leaves_the_state_usable_by_other_threads() {
    // A table grows without starting a garbage collection, so a collection is due when `rep`
    // begins.
    let source = "
        local t, rep = {}, string.rep
        local function grow() for n = 1, 2^14 do t[n] = n end return rep('x', 2) end
        local deep = setmetatable({}, {})
        getmetatable(deep).__index = function(_, n) return n == 0 and grow() or deep[n - 1] end
        for depth = 190, 200 do
            t = {}
            collectgarbage()
            pcall(function() return deep[depth] end)
        end
        return 1";
    assert_eq!(reply_of(source), ":1\r\n");
    assert_eq!(reply_on_small_stack("return 2"), ":2\r\n");
}

#[test]
fn a_command_that_reaches_the_limit_of_changes_halfway_changes_nothing() {
    let value = "v".repeat(2 * VALUE_LEN);
    let keys: Vec<_> = (0..(512 << 20) / value.len()).map(|key| key.to_string()).collect();
    let call = call_of(["mset"].into_iter().chain(keys.iter().flat_map(|key| [&**key, &value])));
    let mut store = Store::default();
    assert_eq!(
        store.run(&Request::of(call)),
        b"-ERR too many bytes change together: at most 512 MiB; split the request\r\n"
    );
    assert!(store.records.is_empty());
}

#[test]
fn a_script_cannot_choose_number_keys_that_collide_in_a_large_table() {
    // Lua's own hash function adds the two halves of a number, and takes the remainder modulo the
    // table's size minus one. So these keys would share one chain in a table of 2,048, and `pairs`
    // would visit them in their order or in reverse.
    let source = "local t, last, near = {}, 0, 0
        for i = 1, 1100 do t[2^52 + i * 2047] = i end
        for _, i in pairs(t) do
            if math.abs(i - last) == 1 then near = near + 1 end
            last = i
        end
        return near";
    let near_count: usize = reply_of(source).trim_matches([':', '\r', '\n']).parse().unwrap();
    // Lua's own hash function gives 1,095, and a seeded one gives about 40.
    assert!(near_count < 200, "{near_count}");
}

#[test]
fn a_scripts_seed_decides_only_its_own_calls_of_math_random() {
    let draw = "return math.random(1e9)";
    let [first, second] = [1, 2].map(|seed| {
        crate::script::seed_random(seed);
        let seeded = reply_of(&format!("math.randomseed(7) {draw}"));
        (seeded, crate::script::random_index(1 << 30), reply_of(draw))
    });
    assert_eq!(first.0, second.0);
    assert_ne!(first.1, second.1, "the position that SRANDMEMBER draws");
    assert_ne!(first.2, second.2, "the next script");
}

#[test]
fn garbage_collection_at_the_call_limit_leaves_the_state_usable_by_other_threads() {
    // `last` finds the depth at which Lua's stack overflows.
    let source = "
        local t, rep, last = {}, string.rep, 0
        local function down(n, depth)
            if n ~= depth then last = n return (down(n + 1, depth)) end
            for index = 1, 2^16 do t[index] = index end
            return (rep('x', 2))
        end
        pcall(down, 1, 0)
        local deepest = last
        for depth = deepest - 3, deepest do
            t = {}
            collectgarbage()
            pcall(down, 1, depth)
        end
        return 1";
    assert_eq!(reply_of(source), ":1\r\n");
    assert_eq!(reply_on_small_stack("return 2"), ":2\r\n");
}

#[test]
fn a_scripts_command_gets_all_arguments_even_if_they_overflow_the_packing_buffer() {
    // The buffer for packed words holds 2,048 bytes, including two bytes for the length of each
    // word.
    let source = "
        for len = 2020, 2050 do
            local words = {('w'):rep(len), 12, -7, '', 0.5, 2^62, 'last'}
            redis.call('del', 'l')
            redis.call('rpush', 'l', unpack(words))
            local stored = table.concat(redis.pcall('lrange', 'l', 0, -1), ' ')
            if stored ~= words[1] .. ' 12 -7  0.5 4611686018427387904 last' then return len end
        end
        return 0";
    assert_eq!(reply_of(source), ":0\r\n");
}

#[test]
fn whole_numbers_are_formatted_and_parsed_as_in_c() {
    let source = "
        for _, size in ipairs({0, 1, 9, 10, 1e9, 1e14 - 1, 1e14, 1e15 - 1, 1e15, 2^53, 1e18, 0.5}) do
            for _, number in ipairs({size, -size}) do
                local exact = ('%.17g'):format(number)
                if number .. '' ~= ('%.14g'):format(number) or tonumber(exact) ~= number then
                    return exact
                end
            end
        end
        return tonumber('007') == 7 and tonumber('0x1f') == 31 and tonumber('1 ') == 1
            and not tonumber('') and not tonumber('1x') and 0";
    assert_eq!(reply_of(source), ":0\r\n");
}
