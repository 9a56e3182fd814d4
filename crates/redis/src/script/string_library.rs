//! Interruptible replacements for the functions of Lua's `string` and `math` libraries that can run
//! for long without allocating.
//!
//! | function | why the original can run for a long time |
//! |---|---|
//! | `find`, `match`, `gmatch`, `gsub` | patterns backtrack, and a plain search takes quadratic time |
//! | `rep` | it repeats an empty text two billion times |
//! | `format`, `char`, `math.max`, `math.min` | they read one long text as a number for each of thousands of arguments |
//!
//! Results and error texts match the originals.

use std::ops::Range;

use mlua::{Function, Lua, LuaString, MultiValue, Table, Value};

use super::arguments::{Arguments, function, type_name};
use super::errors::{error_at_caller, load_own, passed_up, text_of, without_own_place};
use super::limits::{self, Held, WORK_LEN_MAX};
use super::pattern::{Captured, Matcher};

/// Builds the iterator of `gmatch` from [`next_matches`]. The iterator's state is in Lua, because
/// Rust can hold only a few thousand Lua values.
const ITERATOR: &str = "
local next_matches, sub = ..., string.sub
local function captures(text, found, at, last)
    local value = found[at + 1] and sub(text, found[at], found[at + 1]) or found[at]
    if at == last then return value end
    return value, captures(text, found, at + 2, last)
end
return function(text, pattern)
    local found, at = {0, 0}, 3
    return function()
        if not found[at] then
            found, at = {next_matches(text, pattern, found[1], at)}, 3
            if not found[at] then return end
        end
        at = at + found[2]
        return captures(text, found, at - found[2], at - 2)
    end
end";

/// The approximate maximum of numbers that one call of [`next_matches`] returns. Matches are
/// returned in batches because one call costs as much as several matches.
const BATCH_COUNT_MAX: usize = 256;

/// Calls a function with the items of a table as its arguments.
const SPREAD: &str = "
local unpack = unpack
return function(work, args, count) return work(unpack(args, 1, count)) end";

/// Maximum number of arguments that are forwarded directly. A Rust function has 8,000 slots on
/// Lua's stack for its own arguments and those that it forwards.
const DIRECT_COUNT_MAX: usize = 3000;

/// Strings up to this length convert to numbers in negligible time.
const NUMBER_LEN_MAX: usize = 256;

/// Replaces functions of Lua's libraries.
pub(super) fn install(lua: &Lua, string: &Table, math: &Table) -> mlua::Result<()> {
    string.set("find", function(lua, find)?)?;
    string.set("match", function(lua, first_match)?)?;
    string.set("gsub", function(lua, gsub)?)?;
    string.set("rep", function(lua, rep)?)?;
    let iterator: Function = load_own(lua, ITERATOR).call(function(lua, next_matches)?)?;
    let gmatch =
        function(lua, move |_, args| iterator.call::<Function>((args.text(1)?, args.text(2)?)))?;
    string.set("gfind", &gmatch)?;
    string.set("gmatch", gmatch)?;
    for name in ["format", "char"] {
        let original: Function = string.get(name)?;
        let spread: Function = load_own(lua, SPREAD).call(())?;
        string
            .set(name, function(lua, move |lua, args| forward(lua, args, &original, &spread))?)?;
    }
    math.set("max", function(lua, |_, args| extreme(&args, |new, best| new > best))?)?;
    math.set("min", function(lua, |_, args| extreme(&args, |new, best| new < best))?)
}

fn extreme(args: &Arguments<'_>, is_better: fn(f64, f64) -> bool) -> mlua::Result<f64> {
    (2..=args.count()).try_fold(args.number(1)?, |best, index| {
        args.number(index).map(|new| if is_better(new, best) { new } else { best })
    })
}

/// Calls a C function, after checking that there is time to convert its long string arguments to
/// numbers.
fn forward(
    lua: &Lua,
    args: Arguments<'_>,
    original: &Function,
    spread: &Function,
) -> mlua::Result<Value> {
    for arg in args.all() {
        if arg.as_string().is_some_and(|text| text.as_bytes().len() > NUMBER_LEN_MAX) {
            lua.coerce_number(arg.clone())?;
            limits::check(lua)?;
        }
    }
    let called = match args.count() {
        ..=DIRECT_COUNT_MAX => original.call(args.all()),
        count => spread.call((original, lua.create_sequence_from(args.all())?, count)),
    };
    called.map_err(|error| {
        let mlua::Error::RuntimeError(_) = error else { return error };
        let text = text_of(&error);
        let text = without_own_place(text.as_bytes()).unwrap_or(&text);
        let about_argument = text.strip_prefix("bad argument #").and_then(|rest| {
            let (index, rest) = rest.split_once(' ')?;
            let (_, reason) = rest.strip_suffix(')')?.split_once('(')?;
            Some(args.error(index.parse().ok()?, reason))
        });
        about_argument.unwrap_or_else(|| error_at_caller(lua, text))
    })
}

fn rep(lua: &Lua, args: Arguments<'_>) -> mlua::Result<LuaString> {
    let text = args.text(1)?;
    let text = &*text.as_bytes();
    let count = usize::try_from(args.c_int(2)?).unwrap_or(0);
    let len = text.len().saturating_mul(count);
    limits::check_len(lua, len)?;
    let piece = text.repeat(count.min(1 + WORK_LEN_MAX / text.len().max(1)));
    let mut out = Vec::with_capacity(len);
    while out.len() < len {
        limits::check(lua)?;
        out.extend_from_slice(piece.get(..len - out.len()).unwrap_or(&piece));
    }
    lua.create_string(out)
}

fn position(offset: usize) -> Value {
    Value::Number(offset as f64)
}

/// Returns the offset at which argument 3 begins a search. A negative position counts from the end.
fn start_offset(args: &Arguments<'_>, len: usize) -> mlua::Result<usize> {
    let start = if args.is_given(3) { args.c_long(3)? } else { 1 };
    let distance = usize::try_from(start.unsigned_abs()).unwrap_or(usize::MAX);
    Ok(if start < 0 { len.saturating_sub(distance) } else { distance.saturating_sub(1).min(len) })
}

/// Returns a matcher, and the offsets at or after `start` at which a match may begin.
fn search<'a>(text: &'a [u8], pattern: &'a [u8], start: usize) -> (Matcher<'a>, Range<usize>) {
    match pattern.strip_prefix(b"^") {
        Some(pattern) => (Matcher::new(text, pattern), start..start + 1),
        None => (Matcher::new(text, pattern), start..text.len() + 1),
    }
}

fn capture(
    lua: &Lua,
    matcher: &Matcher<'_>,
    index: usize,
    whole: &Range<usize>,
) -> mlua::Result<Value> {
    match matcher.capture(index, whole).map_err(|text| error_at_caller(lua, text))? {
        Captured::Text(part) => lua.create_string(matcher.part(part)).map(Value::String),
        Captured::Position(at) => Ok(position(at)),
    }
}

/// Returns a match's captures; at least `count_min` of them.
fn captures(
    lua: &Lua,
    matcher: &Matcher<'_>,
    whole: &Range<usize>,
    count_min: usize,
) -> mlua::Result<MultiValue> {
    let count = matcher.capture_count().max(count_min);
    let mut values = MultiValue::with_capacity(count + 2);
    for index in 0..count {
        if index > 0 {
            limits::check(lua)?;
        }
        values.push_back(capture(lua, matcher, index, whole)?);
    }
    Ok(values)
}

fn nil() -> MultiValue {
    MultiValue::from_vec(vec![Value::Nil])
}

fn find(lua: &Lua, args: Arguments<'_>) -> mlua::Result<MultiValue> {
    let (text, pattern) = (args.text(1)?, args.text(2)?);
    let (text, pattern) = (&*text.as_bytes(), &*pattern.as_bytes());
    let start = start_offset(&args, text.len())?;
    let is_special = |byte: &u8| b"^$*+?.([%-".contains(byte);
    let is_plain = !matches!(args.get(4), None | Some(Value::Nil | Value::Boolean(false)))
        || !pattern.iter().take_while(|byte| **byte != 0).any(is_special);
    let (mut matcher, starts) = search(text, pattern, start);
    let whole = if is_plain {
        let found = memchr::memmem::find(text.split_at(start).1, pattern);
        found.map(|offset| start + offset..start + offset + pattern.len())
    } else {
        matcher.find(starts).map_err(|text| error_at_caller(lua, text))?
    };
    let Some(whole) = whole else { return Ok(nil()) };
    let mut values = captures(lua, &matcher, &whole, 0)?;
    values.push_front(position(whole.end));
    values.push_front(position(whole.start + 1));
    Ok(values)
}

fn first_match(lua: &Lua, args: Arguments<'_>) -> mlua::Result<MultiValue> {
    let (text, pattern) = (args.text(1)?, args.text(2)?);
    let (text, pattern) = (&*text.as_bytes(), &*pattern.as_bytes());
    let (mut matcher, starts) = search(text, pattern, start_offset(&args, text.len())?);
    let whole = matcher.find(starts).map_err(|text| error_at_caller(lua, text))?;
    whole.map_or_else(|| Ok(nil()), |whole| captures(lua, &matcher, &whole, 1))
}

/// Finds a batch of matches for `gmatch`, starting at the offset in argument 3. Stops when the
/// batch holds more numbers than argument 4, which the iterator increases with each call. So the
/// batches grow, and a loop that ends early wastes little.
///
/// Returns the offset for the next call, how many numbers each match has, and then two values for
/// each capture: its first and last position, or a position and `false`.
fn next_matches(lua: &Lua, args: Arguments<'_>) -> mlua::Result<MultiValue> {
    let (text, pattern) = (args.text(1)?, args.text(2)?);
    let (text, pattern) = (&*text.as_bytes(), &*pattern.as_bytes());
    let number = |index| args.c_long(index).map(|it| usize::try_from(it).unwrap_or_default());
    let (mut from, count_max) = (number(3)?, number(4)?.min(BATCH_COUNT_MAX));
    let (mut matcher, mut found, mut step) = (Matcher::new(text, pattern), Vec::new(), 0);
    while found.len() <= count_max {
        let whole = match matcher.find(from..text.len() + 1) {
            Ok(Some(whole)) => whole,
            Err(text) if found.is_empty() => return Err(error_at_caller(lua, text)),
            // Return the matches so far. The next call hits the error again.
            Err(_) => break,
            Ok(None) => {
                from = text.len() + 1;
                break;
            }
        };
        step = 2 * matcher.capture_count().max(1);
        for index in 0..step / 2 {
            found.extend(
                match matcher.capture(index, &whole).map_err(|it| error_at_caller(lua, it))? {
                    Captured::Text(part) => [position(part.start + 1), position(part.end)],
                    Captured::Position(at) => [position(at), Value::Boolean(false)],
                },
            );
        }
        from = whole.end + usize::from(whole.is_empty());
    }
    Ok([position(from), position(step)].into_iter().chain(found).collect())
}

/// A call of `gsub`.
struct Substitution<'a> {
    lua: &'a Lua,
    matcher: Matcher<'a>,
    out: Vec<u8>,
}

fn gsub(lua: &Lua, args: Arguments<'_>) -> mlua::Result<(LuaString, i32)> {
    let (text, pattern) = (args.text(1)?, args.text(2)?);
    let (text, pattern) = (&*text.as_bytes(), &*pattern.as_bytes());
    let count_max = if args.is_given(4) { args.c_int(4)? } else { i32::MAX };
    let replacement = match args.get(3) {
        Some(Value::String(_) | Value::Integer(_) | Value::Number(_)) => {
            Value::String(args.text(3)?)
        }
        Some(value @ (Value::Function(_) | Value::Table(_))) => value.clone(),
        _ => return Err(args.error(3, "string/function/table expected")),
    };
    let template = replacement.as_string().map(LuaString::as_bytes);
    let (matcher, mut starts) = search(text, pattern, 0);
    let mut all = Substitution { lua, matcher, out: Vec::new() };
    let (mut count, mut copied_len) = (0, 0);
    while count < count_max {
        let whole = all.matcher.find(starts.clone()).map_err(|text| error_at_caller(lua, text))?;
        let Some(whole) = whole else { break };
        all.keep(copied_len..whole.start)?;
        match &template {
            Some(template) => all.expand(template, &whole)?,
            None => all.look_up(&replacement, &whole)?,
        }
        (count, copied_len) = (count + 1, whole.end);
        starts.start = whole.end + usize::from(whole.is_empty());
    }
    all.keep(copied_len..text.len())?;
    Ok((lua.create_string(all.out)?, count))
}

impl Substitution<'_> {
    fn push(&mut self, bytes: &[u8]) -> mlua::Result<()> {
        let len = self.out.len() + bytes.len();
        if len / WORK_LEN_MAX != self.out.len() / WORK_LEN_MAX {
            limits::check_len(self.lua, len)?;
        }
        self.out.extend_from_slice(bytes);
        Ok(())
    }

    /// Appends a part of the text.
    fn keep(&mut self, part: Range<usize>) -> mlua::Result<()> {
        self.push(self.matcher.part(part))
    }

    /// Appends a template, in which `%1` stands for a capture.
    fn expand(&mut self, mut template: &[u8], whole: &Range<usize>) -> mlua::Result<()> {
        let lua = self.lua;
        let refuse = |text| error_at_caller(lua, text);
        while let Some(len) = memchr::memchr(b'%', template) {
            self.matcher.spend(1).map_err(refuse)?;
            self.push(template.split_at(len).0)?;
            // A `%` at the very end escapes a zero byte, which in C terminates the text.
            match template.get(len + 1).copied().unwrap_or(0) {
                b'0' => self.keep(whole.clone())?,
                digit @ b'1'..=b'9' => {
                    match self.matcher.capture(usize::from(digit - b'1'), whole).map_err(refuse)? {
                        Captured::Text(part) => self.keep(part)?,
                        Captured::Position(at) => self.push(at.to_string().as_bytes())?,
                    }
                }
                byte => self.push(&[byte])?,
            }
            template = template.get(len + 2..).unwrap_or_default();
        }
        self.push(template)
    }

    /// Appends a function's result for the captures, or a table's value for the first capture.
    fn look_up(&mut self, replacement: &Value, whole: &Range<usize>) -> mlua::Result<()> {
        let lua = self.lua;
        limits::check(lua)?;
        let held = Held::new(self.out.len());
        let found = match replacement {
            Value::Function(function) if self.matcher.capture_count() <= 1 => {
                function.call(capture(lua, &self.matcher, 0, whole)?)
            }
            Value::Function(function) => function.call(captures(lua, &self.matcher, whole, 1)?),
            Value::Table(table) => table.get(capture(lua, &self.matcher, 0, whole)?),
            _ => Ok(Value::Nil),
        };
        drop(held);
        match found.map_err(|error| passed_up(lua, error))? {
            Value::Nil | Value::Boolean(false) => self.keep(whole.clone()),
            Value::String(text) => self.push(&text.as_bytes()),
            value => match lua.coerce_string(value.clone())? {
                Some(text) => self.push(&text.as_bytes()),
                None => {
                    let text = format!("invalid replacement value (a {})", type_name(&value));
                    Err(error_at_caller(lua, &text))
                }
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::errors::catch;
    use super::*;

    /// Calls the same function in Lua's library and in ours, and returns both results as texts.
    const COMPARE: &str = r#"
        local theirs, ours, caught = ...
        local replacements = {
            function(...) return select('#', ...) .. table.concat({...}, '|') end,
            function(first) if first == 'a' then return {} end return first == 'b' and 1.5 end,
            function(first) if first == 'b' then error('no b') end end,
            {a = 'A', b = false, ab = 7, [1] = 'one', ['1'] = true},
        }
        local function shown(is_done, ...)
            local all = {tostring(is_done), ...}
            for index = 2, select('#', ...) + 1 do
                local value = is_done and all[index] or caught(all[index])
                all[index] = type(value) .. ' ' .. tostring(value)
            end
            return table.concat(all, ', ')
        end
        local function run(library, name, ...)
            if name ~= 'gmatch' then
                return library[name](...)
            end
            local all, step = {}, library.gmatch(...)
            for count = 1, 20 do all[count] = shown(true, step()) end
            return unpack(all)
        end
        return function(name, ...)
            local args, count = {...}, select('#', ...)
            if name == 'gsub' and args[3] == true then args[3] = replacements[#args[1] % 4 + 1] end
            return shown(pcall(run, theirs, name, unpack(args, 1, count))),
                shown(pcall(run, ours, name, unpack(args, 1, count)))
        end"#;

    /// The parts of patterns, between spaces.
    const PARTS: &[u8] =
        b"a a a b b 1 . . * * + + - - ? ? ( ( ) ) () (a) (.-) (.*) (%a+) [ ] [^ ^ $ % \
        %a %A %c %d %D %l %p %s %S %u %w %x %z %Z %% %. %b %bab %b() %baa %f %f[%a] %f[^a] %f[%z] \
        %0 %1 %1 %2 [ab] [^a] [a-b] [a-] []] [^]] [%a-] [%]] [a-%%] [+--] \0 \xe9";

    const TEXT_BYTES: &[u8] = b"aaaabbb11AF()]-%.^ \x0b\n\0\x7f\xe9";

    fn compare_function(lua: &Lua) -> mlua::Result<Function> {
        let copy = "local all = {max = math.max, min = math.min} \
            for name, value in pairs(string) do all[name] = value end return all";
        let [theirs, ours]: [Table; 2] = [lua.load(copy).eval()?, lua.load(copy).eval()?];
        install(lua, &ours, &ours)?;
        let caught = lua.create_function(|lua, cause| Ok(catch(lua, cause)?.value))?;
        lua.load(COMPARE).set_name("@compare").call((theirs, ours, caught))
    }

    fn random_args(lua: &Lua, random: &mut fastrand::Rng, name: &str) -> Vec<Value> {
        let parts: Vec<_> = PARTS.split(|byte| *byte == b' ').collect();
        let mut text_of = |parts: &[&[u8]], count_max| {
            let count = random.usize(..=count_max);
            let text: Vec<_> = (0..count).map(|_| *random.choice(parts).unwrap()).collect();
            Value::String(lua.create_string(text.concat()).unwrap())
        };
        let bytes: Vec<_> = TEXT_BYTES.chunks(1).collect();
        let (text, pattern) = (text_of(&bytes, 12), text_of(&parts, 5));
        let template = text_of(&[b"x", b"%", b"%%", b"%0", b"%1", b"%2", b"\0"], 3);
        let format = text_of(&[b"%s", b"%d", b"%5.1f", b"%q", b"%y", b"x"], 3);
        let mut number = || Value::Number(f64::from(random.i32(-30..30)) / 2.0);
        let mut args = match name {
            "gsub" => vec![text, pattern, template, number()],
            "rep" => vec![text, number()],
            "format" => vec![format, number(), text, number()],
            "char" | "max" | "min" => vec![number(), number(), number()],
            _ => vec![text, pattern, number(), Value::Boolean(random.bool())],
        };
        if name == "gsub" && random.bool() {
            args[2] = Value::Boolean(true);
        } else if random.usize(..10) == 0 {
            let digits = Value::String(lua.create_string(" 2").unwrap());
            let odd = [Value::Nil, Value::Boolean(false), Value::Integer(1), Value::NULL, digits];
            let index = random.usize(..args.len());
            args[index] = random.choice(odd).unwrap();
        }
        args.truncate(random.choice([0, 1, 2, 2, 2, 3, 3, 3, 3, 3, 4, 4, 4, 4, 4, 4]).unwrap());
        args
    }

    #[test]
    fn random_calls_have_the_results_and_errors_of_the_originals() {
        let number = |name| std::env::var(name).ok().and_then(|text| text.parse().ok());
        let seed = number("RINGCASK_SEED").unwrap_or_else(|| fastrand::u64(..));
        let mut random = fastrand::Rng::with_seed(seed);
        let lua = Lua::new();
        let compare = compare_function(&lua).unwrap();
        let searches = ["find", "match", "gmatch", "gsub"].repeat(5);
        let names = [&searches[..], &["rep", "format", "char", "max", "min"]].concat();
        for name in names.iter().cycle().take(25_000) {
            let args = MultiValue::from_vec(random_args(&lua, &mut random, name));
            let (theirs, ours): (LuaString, LuaString) = compare.call((*name, &args)).unwrap();
            assert_eq!(theirs, ours, "RINGCASK_SEED={seed}: {name} {args:?}");
        }
    }
}
