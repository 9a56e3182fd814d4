//! Tests how much large requests read, write and reserve, and the limits on them.

use record_names::Cut;
use records::budget::Allowance;
use redis::Request;
use redis::memory_limits::NO_MEMORY;

use super::compare::Side as _;
use super::local::{Costs, Local};

const MIB: usize = 1 << 20;

/// An element of this length occupies a leaf of its own.
const ELEMENT_LEN: usize = 600;

/// A script that repeats a command. `#` is replaced by the number of the round, and `@` by that
/// round's element.
const LOOP: &str = "for i = 1, ARGV[1] do
    local words = {unpack(ARGV, 3)}
    for at, word in ipairs(words) do
        words[at] = word == '#' and i or word == '@' and i .. ARGV[2] or word
    end
    redis.call(unpack(words))
end";

/// How a command is sent: alone, in a transaction or from a script.
#[derive(Clone, Copy, Debug)]
enum Form {
    Alone,
    Multi,
    Script,
}

fn words_of(line: &str, round: usize) -> Vec<String> {
    let word = |word| match word {
        "#" => round.to_string(),
        "@" => round.to_string() + &".".repeat(ELEMENT_LEN),
        word => word.to_owned(),
    };
    line.split(' ').map(word).collect()
}

impl Local {
    fn ask_words(&mut self, words: &[impl AsRef<[u8]>]) -> String {
        format!("{:?}", self.say(&words.iter().map(AsRef::as_ref).collect::<Vec<_>>()))
    }

    pub(crate) fn ask(&mut self, line: &str) -> String {
        self.costs = Costs::default();
        self.ask_words(&words_of(line, 0))
    }

    pub(crate) fn eval(&mut self, source: &str) -> String {
        self.reply_to(
            Request::parse(["eval", source, "0"].map(|it| it.as_bytes().into()).into(), self.cx)
                .unwrap(),
        )
    }

    pub(crate) fn reply_to(&mut self, request: Request<'_>) -> String {
        self.costs = Costs::default();
        let mut reply = Vec::new();
        self.run(&request, &mut reply);
        String::from_utf8(reply).unwrap()
    }

    /// Executes a command `count` times, and checks that it does not fail.
    fn repeat(&mut self, form: Form, count: usize, line: &str) {
        self.costs = Costs::default();
        let commands = (1..=count).map(|round| words_of(line, round));
        let args =
            |words: Vec<String>| words.into_iter().map(|it| it.into_bytes().into()).collect();
        let reply: String = match form {
            Form::Alone => commands.map(|words| self.ask_words(&words) + "\n").collect(),
            Form::Multi => {
                let mut words = words_of("transaction k *+ 1 l ", 0);
                for command in commands {
                    words.push(command.len().to_string());
                    words.extend(command);
                }
                self.reply_to(
                    Request::read_forwarded(args(words), self.cx, &redis::Shared::default())
                        .unwrap()
                        .0,
                )
            }
            Form::Script => {
                let head = ["eval", LOOP, "0", &count.to_string(), &".".repeat(ELEMENT_LEN)];
                let words = head.into_iter().chain(line.split(' ')).map(String::from).collect();
                self.reply_to(Request::parse(args(words), self.cx).unwrap())
            }
        };
        assert!(!reply.lines().any(|line| line.starts_with('-')), "{line}: {reply:.200}");
    }

    fn has_cut(&self) -> bool {
        self.records.values().any(|(value, _)| Cut::parse(value).is_some())
    }
}

/// Returns a store with one collection of each type, each with `count` elements.
fn filled(count: usize) -> Local {
    let mut local = stream_of(count);
    for line in ["rpush l @", "hset h # @", "sadd s @", "zadd z # @"] {
        local.repeat(Form::Multi, count, line);
    }
    local
}

/// Returns a stream whose entries are new for one group, and pending for another.
fn stream_of(count: usize) -> Local {
    let mut local = Local::new(1024);
    local.repeat(Form::Multi, count, "xadd x # f @");
    local.ask("xgroup create x new 0");
    local.ask("xgroup create x g 0");
    local.ask("xreadgroup group g a-consumer-with-a-name-of-the-usual-length streams x >");
    local
}

/// Commands that operate on a whole collection.
const WHOLE: [&str; 22] = [
    "lrange l 0 -1",
    "lpos l none",
    "lrem l 0 none",
    "linsert l before none a",
    "lpop l 9999",
    "sort l alpha",
    "rename l other",
    "copy z other",
    "hgetall h",
    "hkeys h",
    "hscan h 0 count 9999",
    "smembers s",
    "sintercard 2 s s",
    "sdiff s s",
    "sunionstore other s",
    "zrange z 0 -1",
    "zinter 2 z s",
    "zunionstore other 2 z s",
    "zremrangebyscore z 9 inf",
    "xrange x - +",
    "xpending x g idle 999999 - + 9",
    "xreadgroup group new c streams x >",
];

/// Commands that operate on one element.
const SINGLE: [&str; 13] = [
    "lpop l",
    "rpoplpush l other",
    "lindex l #",
    "ltrim l 1 -1",
    "hget h #",
    "hset h # v",
    "hdel h #",
    "sismember s @",
    "spop s",
    "zrank z @",
    "zpopmin z",
    "xrange x # #",
    "xdel x #",
];

fn assert_linear(lines: &[&str], fill: fn(usize) -> Local, round_count: fn(usize) -> usize) {
    let stores = [120, 1200].map(|count| (count, fill(count)));
    let mut wrong = Vec::new();
    for line in lines {
        for form in [Form::Alone, Form::Multi, Form::Script] {
            let [few, many] = stores.clone().map(|(count, mut local)| {
                local.repeat(form, round_count(count), line);
                local.costs.read_count
            });
            if many > 15 * few {
                wrong.push((line, form, few, many));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:?}");
}

#[test]
fn a_command_for_ten_times_the_elements_has_at_most_fifteen_times_the_reads() {
    assert_linear(&WHOLE, filled, |_| 1);
}

#[test]
fn a_loop_over_ten_times_the_elements_has_at_most_fifteen_times_the_reads() {
    assert_linear(&SINGLE, filled, |count| count / 6);
    // Many pending entries share a leaf, so more entries are needed to get the same number of
    // leaves.
    assert_linear(&["xack x g #"], |count| stream_of(8 * count), |count| count / 6);
}

#[test]
fn a_command_for_a_whole_collection_reads_most_of_its_pages_ahead() {
    let mut filled = filled(600);
    filled.is_counting_waits = true;
    for line in WHOLE {
        let mut local = filled.clone();
        local.ask(line);
        let Costs { read_count, wait_count, .. } = local.costs;
        assert!(wait_count < 10 + read_count / 5, "{line}: {wait_count} of {read_count}");
    }
}

#[test]
fn a_rename_within_a_slot_and_a_delete_write_a_few_records_whatever_the_size_r51() {
    for count in [120, 1200] {
        let mut local = filled(count);
        for key in ["l", "h", "s", "z", "x"] {
            // In database 1 the hash tag determines the slot, which is the same slot that the key
            // has in database 0.
            for (line, write_count) in [
                (format!("move {key} 1"), 3),
                (format!("rename {key} {{{key}}}new"), 3),
                (format!("del {{{key}}}new"), 1),
            ] {
                assert!(!local.ask(&line).starts_with('-'), "{line}");
                assert_eq!(local.costs.write_count, write_count, "{line}");
                assert!(local.costs.read_count < 5, "{line}: {}", local.costs.read_count);
                local.cx.database = 1;
            }
            local.cx.database = 0;
        }
    }
}

/// Returns a store with a list of `count` elements of 1 MiB each.
fn large_list(count: usize) -> Local {
    let mut local = Local::new(1024);
    let element = "e".repeat(MIB);
    (0..count).for_each(|_| _ = local.ask_words(&["rpush", "l", &element]));
    local
}

#[test]
#[ignore = "needs 600 MiB"]
fn a_list_over_512_mib_is_searched_and_trimmed_in_little_memory_but_never_returned() {
    let mut local = large_list(520);
    local.memory_len_max = 20 * MIB;
    assert!(local.ask("lrange l 0 -1").starts_with("-ERR a reply or a result has at most 512 MiB"));
    assert_eq!(local.ask("lrange l 0 510"), format!("-{NO_MEMORY}"));
    local.memory_len_max = 2 * MIB;
    assert_eq!(
        local.eval("redis.call('lpos', 'l', 1) return redis.call('lrem', 'l', 0, 1)"),
        ":0\r\n"
    );
    assert_eq!(local.ask("linsert l before none a"), ":-1");
    assert_eq!(local.ask("ltrim l 0 1"), "+OK");
}

#[test]
fn a_request_reserves_its_memory_as_it_grows_and_ends_when_that_is_refused() {
    let mut local = large_list(40);
    local.ask_words(&["set", "k", &"v".repeat(MIB)]);
    local.memory_len_max = 8 * MIB;
    let mget = format!("mget{}", " k".repeat(40));
    for line in ["lrange l 0 -1", "lpop l 39", "copy l other", "sort l alpha limit 0 1", &mget] {
        assert_eq!(local.ask(line), format!("-{NO_MEMORY}"), "{line}");
        assert!(local.costs.read_count < 12 && local.costs.write_count == 0, "{line}");
    }
    for step in ["t[i] = redis.pcall('get', 'k') .. i", "redis.pcall('copy', 'k', i)"] {
        let source = format!("local t = {{}} for i = 1, 1/0 do pcall(function() {step} end) end");
        assert_eq!(local.eval(&source), format!("-{NO_MEMORY}\r\n"), "{step}");
    }
    assert_eq!(local.ask("lpos l none"), "$null");
}

#[test]
fn an_intersection_frees_the_leaves_that_it_has_already_read() {
    let mut local = filled(1200);
    // Each set has about 700 KiB.
    local.memory_len_max = MIB / 8;
    assert_eq!(local.ask("zintercard 2 z s"), ":1200");
}

#[test]
fn a_large_trim_detaches_pages_which_are_swept_whatever_happens_to_the_key_r64() {
    let mut filled = filled(300);
    filled.cx.cut_count_min = 100;
    for (key, trim) in
        [("l", "ltrim l -9 -1"), ("x", "xtrim x maxlen 9"), ("x", "xadd x maxlen 9 * f v")]
    {
        for then in ["type K", "move K 1", "rename K other", "copy K other", "lpop l 9", "del K"] {
            let mut local = filled.clone();
            local.ask(trim);
            assert!(local.has_cut() && local.costs.write_count < 10, "{trim}");
            assert!(local.costs.read_count < 40, "{trim}");
            assert!(!local.ask(&then.replace('K', key)).starts_with('-'));
            local.check_pages().unwrap();
        }
    }
}

#[test]
fn a_trim_below_the_threshold_deletes_its_pages_itself_r64() {
    for (count, is_cut) in [(9, false), (10, true)] {
        let mut local = filled(20);
        local.cx.cut_count_min = 10;
        local.ask(&format!("ltrim l {count} -1"));
        assert_eq!(local.has_cut(), is_cut);
        local.check_pages().unwrap();
    }
}

#[test]
fn no_pages_are_written_for_a_collection_that_its_request_deletes() {
    let mut local = filled(100);
    for source in [
        "redis.call('copy', 'z', 'made') redis.call('del', 'made')",
        "while redis.call('lpop', 'l') do end",
    ] {
        assert_eq!(local.eval(source), "$-1\r\n");
        assert_eq!(local.costs.write_count, 1, "{source}");
        local.check_pages().unwrap();
    }
}

#[test]
fn a_refused_script_stays_stopped_after_garbage_collection_and_in_other_coroutines() {
    let mut local = Local::new(1024);
    // The script's second change aborts its run.
    local.allowance = Some(Allowance { changes_len: 0, ..Allowance::NOT_LONG });
    // One case needs many runs, so that a garbage collection sometimes ends while the error is
    // being raised.
    for (call, run_count) in [
        ("pcall(redis.pcall, 'incr', i)", 5000),
        ("coroutine.resume(coroutine.create(function() redis.call('incr', i) end))", 1),
    ] {
        for run in 0..run_count {
            let reply = local.eval(&format!("for i = 10, 99 do {call} end"));
            assert!(reply.contains("too many bytes change together"), "{call}: {reply}");
            let costs = (local.costs.read_count, local.costs.write_count);
            assert_eq!(costs, (2, 0), "{call}, run {run}");
        }
    }
    assert_eq!(local.eval("return 7"), ":7\r\n");
}
