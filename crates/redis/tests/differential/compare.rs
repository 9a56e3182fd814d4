//! Runs commands on two sides, Ringcask and Redis, and compares the replies. [`Mode`] and
//! [`REFUSALS`] describe the intended differences.

use std::collections::BTreeSet;

use super::remote::Value;

/// Errors that only Ringcask returns, each paired with an argument that marks the commands which
/// may get the error. A command that is refused in this way is not sent to Redis.
const REFUSALS: [(&str, &str); 3] = [
    // Redis's `LSET` truncates its index to 32 bits, and so replaces the last element.
    ("9223372036854775807", "ERR index out of range"),
    // Ringcask limits a field's deadline as Redis does, but Valkey has no such limit.
    ("9223372036854775807", "ERR invalid expire time in 'h"),
    ("RANK", "ERR value is out of range, value must between -9223372036854775807"),
];

/// The maximum time between the two sides' readings of their clocks, in milliseconds.
const CLOCK_GAP_MAX: u64 = 60_000;

/// Ringcask or Redis, as one client sees it.
pub(crate) trait Side {
    /// Executes a command.
    fn say(&mut self, args: &[&[u8]]) -> Value;

    /// Executes a command as a transaction would, in which nothing blocks.
    fn say_without_waiting(&mut self, args: &[&[u8]]) -> Value {
        self.say(args)
    }
}

/// How replies are compared. A template names its mode in lower case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    Exact,
    /// Replies must be equal, and the command's arguments are never corrupted.
    Intact,
    /// Replies must be equal. The command runs in a transaction, because it may block.
    Blocks,
    /// The items may come in any order.
    Unordered,
    /// Pairs of items may come in any order.
    Pairs,
    /// The reply holds random members of the key in argument 1. They are distinct unless argument 2
    /// is negative, and come with their values if there is an argument 3.
    Picks,
    /// The reply holds random members that are removed from the set in argument 1. The test removes
    /// the same members from Redis.
    Pops,
    /// The cursor in argument 2 is followed to the end, and all results are compared in any order.
    Scans,
    /// Times may differ a little. Fields about a stream's radix tree are ignored, because
    /// Ringcask's streams have none.
    Clock,
    /// Each item is a time, which may differ a little.
    Times,
    /// All encodings of a string count as equal, because in Ringcask a string's encoding does not
    /// depend on its history.
    Encoding,
    /// Only the type of the reply and the number of its items are compared.
    Shape,
}

impl Mode {
    pub(crate) fn of(word: &str) -> Self {
        use Mode::{
            Blocks, Clock, Encoding, Intact, Pairs, Picks, Pops, Scans, Shape, Times, Unordered,
        };
        let all =
            [Intact, Blocks, Unordered, Pairs, Picks, Pops, Scans, Clock, Times, Encoding, Shape];
        let found = all.into_iter().find(|mode| format!("{mode:?}").eq_ignore_ascii_case(word));
        found.unwrap_or_else(|| panic!("{word} is no mode"))
    }
}

/// A command, with the mode in which its replies are compared.
pub(crate) struct Step {
    pub(crate) mode: Mode,
    pub(crate) args: Vec<Vec<u8>>,
}

/// Empties both sides, runs the commands, and compares all keys. Returns the first difference.
pub(crate) fn compare_sequence(
    steps: &[Step],
    ours: &mut dyn Side,
    theirs: &mut dyn Side,
) -> Result<(), String> {
    let mut sides = Sides { ours, theirs };
    for args in [&[&b"HELLO"[..], b"2"][..], &[b"SELECT", b"0"], &[b"FLUSHALL"]] {
        sides.compare(Mode::Exact, args)?;
    }
    for (number, Step { mode, args }) in (1..).zip(steps) {
        let args: Vec<_> = args.iter().map(Vec::as_slice).collect();
        sides.compare(*mode, &args).map_err(|text| format!("command {number}: {text}"))?;
    }
    sides.compare_all_keys().map_err(|text| format!("at the end: {text}"))
}

struct Sides<'s> {
    ours: &'s mut dyn Side,
    theirs: &'s mut dyn Side,
}

/// Returns the command that reads the whole value of a key of type `kind`.
fn reading<'k>(kind: &[u8], key: &'k [u8]) -> (Mode, Vec<&'k [u8]>) {
    match kind {
        b"list" => (Mode::Exact, vec![b"LRANGE", key, b"0", b"-1"]),
        b"hash" => (Mode::Pairs, vec![b"HGETALL", key]),
        b"set" => (Mode::Unordered, vec![b"SMEMBERS", key]),
        b"zset" => (Mode::Exact, vec![b"ZRANGE", key, b"0", b"-1", b"WITHSCORES"]),
        b"stream" => (Mode::Clock, vec![b"XINFO", b"STREAM", key, b"FULL", b"COUNT", b"0"]),
        _ => (Mode::Exact, vec![b"GET", key]),
    }
}

impl Sides<'_> {
    fn compare_all_keys(&mut self) -> Result<(), String> {
        for database in [b"0", b"1"] {
            self.compare(Mode::Exact, &[b"SELECT", database])?;
            self.compare(Mode::Unordered, &[b"KEYS", b"*"])?;
            for key in self.theirs.say(&[b"KEYS", b"*"]).texts() {
                let (mode, args) = reading(&self.theirs.say(&[b"TYPE", key]).text, key);
                self.compare(mode, &args)?;
                self.compare(Mode::Clock, &[b"PEXPIRETIME", key])?;
            }
        }
        Ok(())
    }

    fn compare(&mut self, mode: Mode, args: &[&[u8]]) -> Result<(), String> {
        let ours = run(self.ours, mode, args);
        let is_refused = |(arg, error): &(&str, &str)| {
            args.contains(&arg.as_bytes()) && ours.text.starts_with(error.as_bytes())
        };
        if REFUSALS.iter().any(is_refused) {
            return Ok(());
        }
        if args.iter().any(|arg| arg.starts_with(b"SORT")) {
            // Redis fails to sort numbers while `errno` is still set from parsing a number like
            // 1e400. This command clears `errno`.
            self.theirs.say(&[b"ZADD", b"none", b"XX", b"1", b"a"]);
        }
        let theirs = match mode {
            Mode::Pops if args.len() > 1 => self.pop_from_a_copy(args),
            _ => run(self.theirs, mode, args),
        };
        let theirs = if args[0] == b"XINFO" { without_fields_of_redis_8(&theirs) } else { theirs };
        let is_alike = (ours.kind, ours.is_null, ours.items.len())
            == (theirs.kind, theirs.is_null, theirs.items.len());
        let is_same = match mode {
            _ if args[0] == b"HELLO" => ours.kind == theirs.kind,
            // Valkey has removed the word "Redis" from this error.
            _ if theirs.text == b"ERR Wrong number of args calling command from script" => {
                ours.text == b"ERR Wrong number of args calling Redis command from script"
            }
            _ if is_as_in_redis_70(args, &ours, &theirs) => true,
            _ if ours.kind == b'-' || !is_alike => ours == theirs,
            _ if args[0] == b"EVAL" => wrapped(&ours) == wrapped(&theirs),
            Mode::Exact | Mode::Intact | Mode::Blocks | Mode::Scans => ours == theirs,
            Mode::Unordered => sorted(&ours.items, 1) == sorted(&theirs.items, 1),
            Mode::Pairs => sorted(&ours.items, 2) == sorted(&theirs.items, 2),
            Mode::Picks => self.are_members(args, &ours.texts()),
            Mode::Pops => self.remove_members(args[1], &ours.texts()),
            Mode::Clock => is_near(&ours, &theirs, true),
            Mode::Times => ours.items.iter().zip(&theirs.items).all(|(a, b)| is_near(a, b, true)),
            Mode::Encoding => ours == theirs || is_string(&ours) && is_string(&theirs),
            Mode::Shape => true,
        };
        if is_same { Ok(()) } else { Err(describe(args, &ours, &theirs)) }
    }

    fn pop_from_a_copy(&mut self, args: &[&[u8]]) -> Value {
        self.theirs.say(&[b"COPY", args[1], b"copy"]);
        let reply = self.theirs.say(&[&[args[0], b"copy"], &args[2..]].concat());
        self.theirs.say(&[b"DEL", b"copy"]);
        reply
    }

    fn remove_members(&mut self, key: &[u8], members: &[&[u8]]) -> bool {
        let (args, count) = ([&[b"SREM", key], members].concat(), members.len().to_string());
        members.is_empty() || self.theirs.say(&args).text == count.as_bytes()
    }

    fn are_members(&mut self, args: &[&[u8]], picked: &[&[u8]]) -> bool {
        let kind = self.theirs.say(&[b"TYPE", args[1]]).text;
        let all = self.theirs.say(&reading(&kind, args[1]).1);
        let (all, width) = (all.texts(), if args.len() > 3 { 2 } else { 1 });
        let all = all.chunks_exact(if kind == b"set" { 1 } else { 2 });
        let all: BTreeSet<_> = all.filter_map(|member| member.get(..width)).collect();
        let distinct: BTreeSet<_> = picked.chunks(width).collect();
        let may_repeat = args.get(2).is_some_and(|count| count.starts_with(b"-"));
        distinct.is_subset(&all) && (may_repeat || distinct.len() * width == picked.len())
    }
}

/// Returns whether two replies differ only because Ringcask behaves like Redis 7.0 instead of 7.4,
/// in a case that the manual documents.
fn is_as_in_redis_70(args: &[&[u8]], ours: &Value, theirs: &Value) -> bool {
    let has = |word: &[u8]| args.iter().any(|arg| arg.eq_ignore_ascii_case(word));
    let is_small = theirs.text == b"listpack" && matches!(&*ours.text, b"quicklist" | b"hashtable");
    // Redis 7.4 parses the range before it looks at the key.
    let has_wrong_range = theirs.text.starts_with(b"ERR") && !ours.text.starts_with(b"ERR");
    has(b"ENCODING") && is_small || (has(b"BITCOUNT") || has(b"BITPOS")) && has_wrong_range
}

fn run(side: &mut dyn Side, mode: Mode, args: &[&[u8]]) -> Value {
    match mode {
        Mode::Blocks => side.say_without_waiting(args),
        Mode::Scans => scan(side, args),
        _ => side.say(args),
    }
}

/// Follows a scan to its end, and returns all results, sorted and without duplicates.
fn scan(side: &mut dyn Side, args: &[&[u8]]) -> Value {
    let (mut cursor, mut found) = (args[2].to_vec(), BTreeSet::new());
    let width = if args[0] == b"SSCAN" || args.contains(&&b"NOVALUES"[..]) { 1 } else { 2 };
    loop {
        let reply = side.say(&[&args[..2], &[&cursor], &args[3..]].concat());
        let [next, page] = &reply.items[..] else { return reply };
        found.extend(page.items.chunks(width).map(<[Value]>::to_vec));
        cursor.clone_from(&next.text);
        if cursor == b"0" {
            return Value { items: found.into_iter().flatten().collect(), ..page.clone() };
        }
    }
}

fn sorted(items: &[Value], width: usize) -> Vec<&[Value]> {
    let mut chunks: Vec<_> = items.chunks(width).collect();
    chunks.sort();
    chunks
}

/// Formats a script's reply for comparison. Redis turns the number 2^63 into the lowest integer on
/// some processors.
fn wrapped(reply: &Value) -> String {
    format!("{reply:?}").replace(":9223372036854775807", ":-9223372036854775808")
}

fn is_string(encoding: &Value) -> bool {
    matches!(&encoding.text[..], b"int" | b"embstr" | b"raw")
}

/// Removes the fields of `XINFO` that describe features newer than Redis 7.4.
fn without_fields_of_redis_8(reply: &Value) -> Value {
    let is_new = |name: &Value| {
        ["idmp-", "pids-", "iids-", "nacked-"].iter().any(|it| name.text.starts_with(it.as_bytes()))
    };
    let kept = reply.items.chunks(2).filter(|pair| !is_new(&pair[0]));
    Value { items: kept.flatten().map(without_fields_of_redis_8).collect(), ..reply.clone() }
}

/// Compares replies whose times may differ a little. A time is a single number, a number after its
/// field name, or the time of a pending entry.
fn is_near(ours: &Value, theirs: &Value, is_time: bool) -> bool {
    let time = |it: &Value| resp::parse_integer(&it.text).filter(|n| it.kind == b':' && *n >= 0);
    if let (true, Some(ours), Some(theirs)) = (is_time, time(ours), time(theirs)) {
        return ours.abs_diff(theirs) <= CLOCK_GAP_MAX;
    }
    let count = ours.items.len();
    let is_pending = count > 2 && ours.items[count - 2..].iter().all(|it| it.kind == b':');
    let is_item_near = |index: usize| {
        let name = index.checked_sub(1).map_or(&[][..], |before| &ours.items[before].text);
        let is_time = matches!(name, b"idle" | b"seen-time" | b"inactive" | b"active-time")
            || is_pending && index == count - 2;
        name.starts_with(b"radix-tree")
            || is_near(&ours.items[index], &theirs.items[index], is_time)
    };
    (ours.kind, ours.is_null, &ours.text, count)
        == (theirs.kind, theirs.is_null, &theirs.text, theirs.items.len())
        && (0..count).all(is_item_near)
}

/// Returns the command, and both replies around their first difference.
fn describe(args: &[&[u8]], ours: &Value, theirs: &Value) -> String {
    let args = args.iter().take(20).map(|it| format!("\"{:.50}\"", it.escape_ascii().to_string()));
    let (ours, theirs) = (format!("{ours:?}"), format!("{theirs:?}"));
    let same_len = ours.bytes().zip(theirs.bytes()).take_while(|(a, b)| a == b).count();
    let [ours, theirs] = [&ours, &theirs].map(|text| &text[same_len.saturating_sub(100)..]);
    format!(
        "{}\n  ours:   {ours:.400}\n  theirs: {theirs:.400}",
        args.collect::<Vec<_>>().join(" ")
    )
}
