//! A Lua state, which compiles scripts, caches the recent ones, and runs them.

use std::borrow::Cow;

use foldhash::fast::RandomState;
use lru::LruCache;
use mlua::{Function, Lua, LuaOptions, LuaString, RegistryKey, StdLib, Table, Value};
use resp::{Arg, Protocol, Writer};

use super::arguments::{Arguments, function};
use super::errors::{self, Caught, NO_MEMORY};
use super::json_settings::Shared;
use super::kill::KILLED;
use super::limits::{self, TOO_LONG};
use super::redis_library::{self, CallBuffers, Commands, ScriptProtocol};
use super::source::{self, Script};
use super::{bit, deadline, json, msgpack, random, string_library, structs, values};
use crate::base::memory_limits::lone_request_len_max;

/// Maximum number of compiled scripts in a state, and maximum total size of their sources. The
/// least recently used scripts are dropped, and compiled again when needed. A larger heap would
/// slow all scripts down.
const FUNCTION_COUNT_MAX: usize = 500;
const SOURCES_LEN_MAX: usize = 1 << 20;

/// The heap that a state may keep between scripts: a fixed size, plus an amount for each byte of
/// source.
const IDLE_LEN_MAX: usize = 1 << 20;
const IDLE_LEN_PER_BYTE: usize = 4;

/// In addition, a state may keep this many bytes of libraries' variables and their copies. If
/// memory is scarce, the limit is instead `1 / SAVED_PART` of a request's limit.
const SAVED_LEN_MAX: usize = 16 << 20;
const SAVED_PART: usize = 16;

/// The approximate memory overhead of a string in a table.
const TEXT_HEAD_LEN: usize = 48;

/// Why a script ended.
#[derive(Debug)]
pub(crate) struct Stop {
    pub(crate) text: Vec<u8>,
    /// Whether the script's changes are undone.
    pub(crate) is_undone: bool,
}

impl Stop {
    pub(super) fn undone(text: &str) -> Self {
        Self { text: text.into(), is_undone: true }
    }

    pub(super) fn time_over() -> Self {
        Self::undone(if deadline::was_killed() { KILLED } else { TOO_LONG })
    }

    fn no_memory() -> Self {
        limits::note_no_memory();
        Self::undone("ERR the script needs too much memory, so nothing of it was done")
    }
}

/// Converts an error that occurred outside of the script's own code.
impl From<mlua::Error> for Stop {
    fn from(error: mlua::Error) -> Self {
        match errors::text_of(&error) {
            _ if deadline::is_over() => Self::time_over(),
            text if text == NO_MEMORY => Self::no_memory(),
            text => Self::undone(&format!("ERR {text}, so nothing of the script was done")),
        }
    }
}

/// Whether a source is a script or a library.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    Script,
    Library,
}

impl Origin {
    fn of(script: &Script<'_>) -> Self {
        if script.function.is_some() { Self::Library } else { Self::Script }
    }

    /// Returns the name of the source in error locations.
    fn name(self) -> &'static str {
        if self == Self::Script { "user_script" } else { "user_function" }
    }
}

/// A Lua state.
pub(super) struct Vm {
    /// The table behind the globals.
    base: Table,
    /// The globals and the libraries as scripts see them.
    shared: Vec<Table>,
    compile: Function,
    /// Sets `KEYS` and `ARGV`, and runs a script.
    run: Function,
    pcall: Function,
    /// Runs a library, and returns what it registers.
    register: Function,
    /// Calls one of a library's functions, and runs the library first if necessary.
    call_function: Function,
    /// Rolls back the last call's changes to its library's variables. Returns the total size of all
    /// libraries' variables.
    undo_last_call: Function,
    /// Finishes any work of `prelude.lua` that was cut short when a script was interrupted.
    recover: Function,
    /// The script's settings for `cjson`.
    json_settings: Shared,
    protocol: ScriptProtocol,
    buffers: CallBuffers,
    /// Compiled scripts with the lengths of their sources, by their hashes. They are kept in Lua's
    /// registry, because Rust can hold only 8,000 values and `redis.call` may need nearly all of
    /// them.
    functions: LruCache<String, (RegistryKey, usize), RandomState>,
    sources_len: usize,
    lua: Lua,
}

/// Returns the functions that only the prelude calls.
fn host_functions(lua: &Lua) -> mlua::Result<Table> {
    let host = lua.create_table()?;
    host.set("check", lua.create_function(|lua, ()| limits::check(lua))?)?;
    host.set("switch", lua.create_function(|lua, ()| limits::switch(lua))?)?;
    host.set("after_collection", lua.create_function(|lua, ()| limits::after_collection(lua))?)?;
    host.set("random", lua.create_function(|_, ()| Ok(random::next()))?)?;
    let seed = |_: &Lua, seed: f64| {
        random::seed_script(Some(seed.to_bits()));
        Ok(())
    };
    host.set("seed", lua.create_function(seed)?)?;
    let is_lua = |_: &Lua, work: Function| Ok(work.info().what != "C");
    host.set("is_lua", lua.create_function(is_lua)?)?;
    let (save, restore): (Function, Function) =
        errors::load_own(lua, include_str!("undo.lua")).call(())?;
    host.set("save", save)?;
    host.set("restore", restore)?;
    let saved_len_max = |_: &Lua, ()| Ok(SAVED_LEN_MAX.min(lone_request_len_max() / SAVED_PART));
    host.set("saved_len_max", lua.create_function(saved_len_max)?)?;
    let first = |args: &Arguments<'_>| args.get(1).cloned().unwrap_or(Value::Nil);
    host.set(
        "catch",
        function(lua, move |lua, args| Ok(errors::catch(lua, first(&args))?.value))?,
    )?;
    for (name, error) in
        [("throw", errors::throw as fn(&Lua, _) -> _), ("relocate", errors::relocated)]
    {
        host.set(name, function(lua, move |lua, args| Err::<(), _>(error(lua, first(&args))))?)?;
    }
    let raise =
        function(lua, |lua, args| Err::<(), _>(errors::error_reply(lua, args.text(1)?.as_bytes())));
    host.set("raise", raise?)?;
    Ok(host)
}

impl Vm {
    pub(super) fn new() -> mlua::Result<Self> {
        let libraries = StdLib::TABLE | StdLib::STRING | StdLib::MATH;
        let lua = Lua::new_with(libraries, LuaOptions::default())?;
        limits::start(&lua)?;
        string_library::install(&lua, &lua.globals().get("string")?, &lua.globals().get("math")?)?;
        let (json_settings, protocol) = (Shared::default(), ScriptProtocol::default());
        let (host, redis) = (host_functions(&lua)?, redis_library::library(&lua, &protocol)?);
        host.set("redis", &redis)?;
        let clock = function(&lua, |_, _| Ok(deadline::processor_time().as_secs_f64()))?;
        host.set("os", lua.create_table_from([("clock", clock)])?)?;
        host.set("call", redis_library::call_function(&lua, &protocol)?)?;
        host.set("protected", redis_library::PROTECTED)?;
        host.set("cjson", json::library(&lua, &json_settings)?)?;
        host.set("cmsgpack", msgpack::library(&lua)?)?;
        host.set("bit", bit::library(&lua)?)?;
        host.set("struct", structs::library(&lua)?)?;
        let chosen = (json_settings.clone(), protocol.clone());
        let has_settings =
            move |_: &Lua, ()| Ok(!chosen.0.is_default() || chosen.1.get() != Protocol::Resp2);
        host.set("has_settings", lua.create_function(has_settings)?)?;
        let prelude = errors::load_own(&lua, include_str!("prelude.lua"));
        let (base, shared, compile, run, pcall, register, call_function, undo_last_call, recover) =
            prelude.call(host)?;
        Ok(Self {
            base,
            shared,
            compile,
            run,
            pcall,
            register,
            call_function,
            undo_last_call,
            recover,
            json_settings,
            protocol,
            buffers: CallBuffers::default(),
            functions: LruCache::unbounded_with_hasher(RandomState::default()),
            sources_len: 0,
            lua,
        })
    }

    /// Returns a script's compiled function, and the script's hash.
    pub(super) fn compiled<'s>(
        &mut self,
        source: &[u8],
        sha: Option<&'s str>,
        origin: Origin,
    ) -> Result<(Function, Cow<'s, str>), Stop> {
        limits::start(&self.lua)?;
        let sha = match sha {
            Some(sha) => Cow::Borrowed(sha),
            None => redis_library::sha1_in_time(&self.lua, source)?.into(),
        };
        if let Some((key, _)) = self.functions.get(&*sha) {
            return Ok((self.lua.registry_value(key)?, sha));
        }
        let (_, code) = source::split_shebang(source);
        let name = format!("@{}", origin.name());
        let function = match self.compile.call((self.lua.create_string(code)?, name))? {
            (Some(function), _) => function,
            (None::<Function>, text) => return Err(syntax_error(text, origin)),
        };
        let key = self.lua.create_registry_value(&function)?;
        self.sources_len += source.len();
        while (self.functions.len() >= FUNCTION_COUNT_MAX || self.sources_len > SOURCES_LEN_MAX)
            && let Some((_, (old, len))) = self.functions.pop_lru()
        {
            self.sources_len -= len;
            self.lua.remove_registry_value(old)?;
        }
        self.functions.put(sha.to_string(), (key, source.len()));
        Ok((function, sha))
    }

    /// Runs a script and appends its reply.
    pub(super) fn run(
        &mut self,
        script: &Script<'_>,
        commands: &mut impl Commands,
        out: &mut Vec<u8>,
    ) -> Result<(), Stop> {
        let (function, sha) = self.compiled(script.source, script.sha, Origin::of(script))?;
        let (keys, arguments) = self.tables_of(script)?;
        limits::start_again(&self.lua)?;
        random::seed_script(None);
        let buffers = &mut self.buffers;
        let (is_done, value): (bool, Value) =
            redis_library::with_commands(commands, buffers, || {
                let Some(name) = script.function else {
                    return self.run.call((function, keys, arguments));
                };
                let name = self.lua.create_string(name.to_ascii_lowercase())?;
                self.call_function.call((function, name, keys, arguments))
            })?;
        if !is_done {
            let name = script.function.map_or(sha, String::from_utf8_lossy);
            return Err(self.failure(value, &name, Origin::of(script), out.len())?);
        }
        let mut writer = Writer::new(out, script.protocol);
        Ok(values::write_reply(&self.lua, &value, self.protocol.get(), &mut writer)?)
    }

    /// Runs the source of a library, and returns the functions that it registers.
    pub(super) fn registered(&mut self, source: &[u8]) -> Result<Vec<source::Function>, Stop> {
        let (chunk, _) = self.compiled(source, None, Origin::Library)?;
        limits::start(&self.lua)?;
        random::seed_script(None);
        let list = match self.register.call((chunk,))? {
            (true, Value::Table(list)) => list,
            (_, cause) => {
                let Caught { value, reply_line } = errors::catch(&self.lua, cause)?;
                let text = self.text_of(value)?.to_string_lossy();
                let prefix = if reply_line.is_some() { "" } else { "ERR " };
                return Err(Stop::undone(&format!(
                    "ERR Error registering functions: {prefix}{text}"
                )));
            }
        };
        let bytes = |text: LuaString| text.as_bytes().to_vec();
        let functions = list.sequence_values::<Table>().map(|function| {
            let function = function?;
            Ok(source::Function {
                name: bytes(function.raw_get("name")?),
                description: function.raw_get::<Option<_>>("description")?.map(bytes),
                flags: function.raw_get("flags")?,
            })
        });
        Ok(functions.collect::<mlua::Result<_>>()?)
    }

    /// Returns a script's `KEYS` and `ARGV`.
    fn tables_of(&self, script: &Script<'_>) -> mlua::Result<(Table, Table)> {
        let Script { keys, args, .. } = *script;
        let len = keys.iter().chain(args).map(|text| TEXT_HEAD_LEN + text.len()).sum();
        if len > limits::WORK_LEN_MAX {
            return Ok((self.table_in_time(keys)?, self.table_in_time(args)?));
        }
        // Short arguments take negligible time, so the clock need not be checked.
        let table = |texts: &[Arg<'_>]| {
            self.lua.create_sequence_from(texts.iter().map(|it| values::text(it)))
        };
        limits::making_values(&self.lua, len, || Ok((table(keys)?, table(args)?)))
    }

    /// Returns a table of strings. Fails if the script runs out of time first.
    fn table_in_time(&self, texts: &[Arg<'_>]) -> mlua::Result<Table> {
        let table = self.lua.create_table_with_capacity(texts.len(), 0)?;
        for (index, text) in texts.iter().enumerate() {
            limits::check(&self.lua)?;
            table.raw_set(index + 1, self.lua.create_string(text)?)?;
        }
        Ok(table)
    }

    /// Returns the text of an error's value.
    fn text_of(&self, value: Value) -> mlua::Result<LuaString> {
        Ok(match value {
            Value::String(text) => text,
            // This may run the value's `__tostring`.
            value => match self.pcall.call((self.base.raw_get::<Value>("tostring")?, value))? {
                (true, Value::String(text)) => text,
                _ => self.lua.create_string("the script's error has no text")?,
            },
        })
    }

    /// Returns the error reply for the failed script or function with this `name`. `written_len`
    /// bytes of replies precede the error.
    fn failure(
        &self,
        cause: Value,
        name: &str,
        origin: Origin,
        written_len: usize,
    ) -> mlua::Result<Stop> {
        let Caught { value, reply_line } = errors::catch(&self.lua, cause)?;
        let text = self.text_of(value)?;
        let text = &*text.as_bytes();
        if text == NO_MEMORY.as_bytes() {
            return Ok(Stop::no_memory());
        }
        values::check_reply_len(written_len + text.len())?;
        let line = reply_line.or_else(|| line_of(text, origin));
        let at = line.map_or(String::new(), |line| format!(", on @{}:{line}", origin.name()));
        let prefix = if reply_line.is_some() { "" } else { "ERR " };
        let text = [prefix.as_bytes(), text, format!(" script: {name}{at}.").as_bytes()].concat();
        Ok(Stop { text, is_undone: false })
    }

    /// Repairs the state after a script was interrupted. The data that the script left behind
    /// remains.
    pub(super) fn recovered(self: Box<Self>) -> Option<Box<Self>> {
        limits::start(&self.lua).and_then(|()| self.recover.call::<()>(())).ok()?;
        Some(self)
    }

    /// Removes what a script has left behind. Returns the state, unless it is still too large to
    /// keep.
    pub(super) fn tidied(self: Box<Self>) -> Option<Box<Self>> {
        self.protocol.reset();
        self.json_settings.reset();
        // Clear the shared tables. The next script may be another user's, and code that this script
        // planted with `rawset` must not run there.
        self.shared.iter().filter(|table| !table.is_empty()).try_for_each(Table::clear).ok()?;
        let len_max = IDLE_LEN_MAX + IDLE_LEN_PER_BYTE * self.sources_len;
        // Allow twice the limit, because up to half of the heap is garbage that waits for the next
        // collection.
        if self.lua.used_memory() <= 2 * len_max {
            return Some(self);
        }
        ["KEYS", "ARGV"].into_iter().try_for_each(|name| self.base.raw_set(name, false)).ok()?;
        // Reset the limits before calling Lua, because the script may have used up its memory.
        limits::start(&self.lua).ok()?;
        let len_max = len_max + self.undo_last_call.call::<usize>(()).ok()?;
        if self.lua.used_memory() <= 2 * len_max {
            return Some(self);
        }
        self.lua.gc_collect().ok()?;
        (self.lua.used_memory() <= len_max).then_some(self)
    }
}

fn syntax_error(text: Option<LuaString>, origin: Origin) -> Stop {
    match text.map(|text| text.to_string_lossy()).unwrap_or_default() {
        text if text == NO_MEMORY => Stop::no_memory(),
        text if origin == Origin::Library => {
            Stop::undone(&format!("ERR Error compiling function: {text}"))
        }
        text => Stop::undone(&format!("ERR Error compiling script (new function): {text}")),
    }
}

/// Returns the line number that an error's text begins with.
fn line_of(text: &[u8], origin: Origin) -> Option<usize> {
    let rest = text.strip_prefix(origin.name().as_bytes())?.strip_prefix(b":")?;
    resp::parse_integer(rest.get(..memchr::memchr(b':', rest)?)?)?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_keeps_only_its_compiled_scripts_after_an_interrupted_script() {
        let mut vm = Box::new(Vm::new().unwrap());
        let (kept, _) = vm.compiled(b"return 7", None, Origin::Script).unwrap();
        for source in [
            &b"local text = 'x' while true do text = (text .. text):upper():sub(-9e6) end"[..],
            b"while true do pcall(function() local _ = {} end) end",
        ] {
            deadline::with_limit(std::time::Duration::from_millis(5), None, || {
                assert!(vm.registered(source).is_err() && deadline::is_over());
            });
            vm = vm.recovered().unwrap().tidied().unwrap();
            assert_eq!(vm.compiled(b"return 7", None, Origin::Script).unwrap().0, kept);
            assert_eq!(kept.call::<i64>(()).unwrap(), 7);
            let check = b"return redis.register_function == nil";
            assert!(vm.compiled(check, None, Origin::Script).unwrap().0.call::<bool>(()).unwrap());
        }
    }

    #[test]
    fn a_new_script_evicts_only_the_least_recently_used_function() {
        let mut vm = Box::new(Vm::new().unwrap());
        let source = |number: usize| format!("return {number}").into_bytes();
        let (hot, _) = vm.compiled(b"return 'hot'", None, Origin::Script).unwrap();
        for number in 0..3 * FUNCTION_COUNT_MAX {
            vm.compiled(&source(number), None, Origin::Script).unwrap();
            assert_eq!(
                vm.compiled(b"return 'hot'", None, Origin::Script).unwrap().0,
                hot,
                "it was compiled again"
            );
            assert_eq!(vm.functions.len(), FUNCTION_COUNT_MAX.min(number + 2));
            vm = vm.tidied().unwrap();
        }
        let large = vec![b' '; SOURCES_LEN_MAX - b"return 'hot'".len()];
        vm.compiled(&large, None, Origin::Script).unwrap();
        assert_eq!((vm.functions.len(), vm.sources_len), (2, SOURCES_LEN_MAX));
        vm.compiled(b" ", None, Origin::Script).unwrap();
        assert_eq!((vm.functions.len(), vm.sources_len), (2, large.len() + 1));
    }
}
