//! One Lua state for each connection's thread, made when its first script comes.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;

use mlua::{Function, Lua, LuaOptions, MultiValue, StdLib, Table, Value};
use resp::{Arg, Protocol, Writer, read_reply};

use super::json_settings::Shared;
use super::library::{PATTERN_LEN_MAX, PRELUDE};
use super::source::{MEMORY_LEN_MAX, Script, sha1_hex};
use super::time_limit::{self, TOO_LONG};
use super::{bit, json, msgpack, structs, values};
use crate::redis::call::{Call, CallContext, Keyspace, Kind, REDIS_VERSION, Verb};
use crate::redis::keyspace::run_command;

/// Compiled scripts that a connection keeps.
const FUNCTION_COUNT_MAX: usize = 100;

/// Separates the line of an error from its text.
const LINE_MARK: char = '\u{1}';

/// Why a script ended.
#[derive(Debug)]
pub(super) struct Stop {
    pub(super) text: Vec<u8>,
    /// Whether nothing of it counts.
    pub(super) is_undone: bool,
}

struct Vm {
    lua: Lua,
    /// The table behind the globals.
    base: Table,
    /// The globals and the libraries as scripts see them.
    shared: Vec<Table>,
    /// The table behind `redis`.
    redis: Table,
    /// What the script has chosen for `cjson`.
    json_settings: Shared,
    functions: BTreeMap<String, Function>,
    /// The version of the protocol whose replies the script wants.
    protocol: Rc<Cell<Protocol>>,
}

thread_local! {
    static VM: RefCell<Option<Vm>> = const { RefCell::new(None) };
}

/// Runs a script and appends its reply.
pub(super) fn run(
    script: &Script,
    keyspace: &mut dyn Keyspace,
    out: &mut Vec<u8>,
) -> Result<(), Stop> {
    VM.with_borrow_mut(|place| {
        let refuse = |text: String| Stop { text: text.into_bytes(), is_undone: true };
        if place.is_none() {
            *place = Some(Vm::new().map_err(|error| refuse(format!("ERR {error}")))?);
        }
        let Some(vm) = place else { unreachable!("it was just made") };
        let function = vm.function(&script.sha, &script.source).map_err(refuse)?;
        // The crate panics where Rust holds more of Lua's values than there is room for.
        let ran = catch_unwind(AssertUnwindSafe(|| vm.call(&function, script, keyspace, out)));
        let Ok(ran) = ran else {
            drop(function);
            *place = None;
            let text = "ERR the script uses too many values at once, so nothing of it was done";
            return Err(refuse(text.into()));
        };
        let is_late = time_limit::was_late(&vm.lua);
        let is_over = is_late || ran.as_ref().is_err_and(is_memory_error);
        let Err(error) = ran else {
            if is_over {
                // The script has caught the error that was to end it.
                *place = None;
                return Err(refuse(TOO_LONG.into()));
            }
            return Ok(());
        };
        let stop = match is_over {
            true if is_late => refuse(TOO_LONG.into()),
            true => {
                refuse("ERR the script needs too much memory, so nothing of it was done".into())
            }
            false => Stop { text: failure(&error, &script.sha), is_undone: false },
        };
        if is_over {
            *place = None;
        }
        Err(stop)
    })
}

/// Checks that a source can be compiled.
pub(super) fn compile(source: &[u8]) -> Result<(), String> {
    let lua =
        Lua::new_with(StdLib::NONE, LuaOptions::default()).map_err(|error| error.to_string())?;
    load(&lua, source).map(drop)
}

fn load(lua: &Lua, source: &[u8]) -> Result<Function, String> {
    let chunk = lua.load(source).set_name("@user_script").set_mode(mlua::chunk::ChunkMode::Text);
    chunk.into_function().map_err(|error| {
        let text = match &error {
            mlua::Error::SyntaxError { message, .. } => message.clone(),
            error => error.to_string(),
        };
        format!("ERR Error compiling script (new function): {text}")
    })
}

impl Vm {
    fn new() -> mlua::Result<Self> {
        let libraries = StdLib::TABLE | StdLib::STRING | StdLib::MATH;
        let lua = Lua::new_with(libraries, LuaOptions::default())?;
        lua.set_memory_limit(MEMORY_LEN_MAX)?;
        let protocol = Rc::new(Cell::new(Protocol::Resp2));
        let (host, redis) = (lua.create_table()?, lua.create_table()?);
        host.set(
            "error_text",
            lua.create_function(|lua, cause: Value| {
                Ok(match cause {
                    Value::Error(error) => {
                        Value::String(lua.create_string(unmarked(&text_of(&error)).0)?)
                    }
                    other => other,
                })
            })?,
        )?;
        host.set("tick", lua.create_function(|lua, ()| time_limit::check(lua))?)?;
        let raise = |lua: &Lua, text: mlua::LuaString| -> mlua::Result<()> {
            // Between this function and the script stands the prelude's own.
            Err(raised_at(lua, 2, &text.to_string_lossy()))
        };
        host.set("raise", lua.create_function(raise)?)?;
        fill(&lua, &redis, &protocol)?;
        host.set("redis", &redis)?;
        let json_settings = Shared::default();
        host.set("cjson", json::library(&lua, &json_settings)?)?;
        host.set("cmsgpack", msgpack::library(&lua)?)?;
        host.set("bit", bit::library(&lua)?)?;
        host.set("struct", structs::library(&lua)?)?;
        let (base, shared) =
            lua.load(PRELUDE).set_name("@prelude").call((PATTERN_LEN_MAX, host))?;
        Ok(Self { lua, base, shared, redis, json_settings, functions: BTreeMap::new(), protocol })
    }

    fn function(&mut self, sha: &str, source: &[u8]) -> Result<Function, String> {
        if let Some(function) = self.functions.get(sha) {
            return Ok(function.clone());
        }
        let function = load(&self.lua, source)?;
        if self.functions.len() >= FUNCTION_COUNT_MAX {
            self.functions.clear();
        }
        self.functions.insert(sha.to_owned(), function.clone());
        Ok(function)
    }

    fn call(
        &self,
        function: &Function,
        script: &Script,
        keyspace: &mut dyn Keyspace,
        out: &mut Vec<u8>,
    ) -> mlua::Result<()> {
        let Self { lua, base, protocol, .. } = self;
        protocol.set(Protocol::Resp2);
        self.json_settings.take();
        // The script before may be another user's. What it left here by `rawset` must not run in this one.
        self.shared.iter().try_for_each(Table::clear)?;
        for (name, texts) in [("KEYS", &script.keys), ("ARGV", &script.args)] {
            let table = lua.create_table()?;
            for (index, text) in texts.iter().enumerate() {
                table.raw_set(index + 1, lua.create_string(text)?)?;
            }
            base.raw_set(name, table)?;
        }
        time_limit::start(lua)?;
        let keyspace = RefCell::new(keyspace);
        let ran = lua.scope(|scope| {
            for (name, is_raised) in [("call", true), ("pcall", false)] {
                let keyspace = &keyspace;
                let call = scope.create_function(move |lua, args: MultiValue| {
                    // A few instructions can copy large values many times.
                    time_limit::check(lua)?;
                    let reply = call(script, protocol.get(), &args, &mut **keyspace.borrow_mut());
                    let invalid = |_| mlua::Error::runtime("a reply cannot be read");
                    let read = read_reply(&reply).map_err(invalid)?;
                    match read {
                        Some((resp::Reply::Error(text), _)) if is_raised => {
                            Err(raised(lua, &String::from_utf8_lossy(text)))
                        }
                        Some((reply, _)) => values::to_lua(lua, &reply, protocol.get()),
                        None => Ok(Value::Nil),
                    }
                })?;
                self.redis.raw_set(name, call)?;
            }
            function.call::<Value>(())
        });
        lua.remove_hook();
        let mut writer = Writer::new(out, script.cx.protocol);
        values::write(&ran?, protocol.get(), &mut writer, 0)
    }
}

/// Fills the table `redis` with what does not depend on the script.
fn fill(lua: &Lua, redis: &Table, protocol: &Rc<Cell<Protocol>>) -> mlua::Result<()> {
    for (name, level) in
        [("LOG_DEBUG", 0), ("LOG_VERBOSE", 1), ("LOG_NOTICE", 2), ("LOG_WARNING", 3)]
    {
        redis.set(name, level)?;
    }
    for (name, tag) in [("error_reply", "err"), ("status_reply", "ok")] {
        let function = lua.create_function(move |lua, args: MultiValue| {
            let table = lua.create_table()?;
            let mut args = args.iter();
            let (Some(Value::String(text)), None) = (args.next(), args.next()) else {
                table.set("err", "ERR wrong number or type of arguments")?;
                return Ok(table);
            };
            let text = text.as_bytes().to_vec();
            let text = match tag {
                "err" => error_reply(&text),
                _ => text,
            };
            table.set(tag, lua.create_string(text)?)?;
            Ok(table)
        })?;
        redis.set(name, function)?;
    }
    redis.set(
        "sha1hex",
        lua.create_function(|lua, args: MultiValue| {
            let mut args = args.into_iter();
            let (Some(text), None) = (args.next(), args.next()) else {
                return Err(raised(lua, "ERR wrong number of arguments"));
            };
            let text = lua.coerce_string(text)?;
            Ok(sha1_hex(&text.map(|text| text.as_bytes().to_vec()).unwrap_or_default()))
        })?,
    )?;
    redis.set(
        "log",
        lua.create_function(|_, (_level, text): (Value, mlua::LuaString)| {
            log::debug!("a script says: {}", text.to_string_lossy());
            Ok(())
        })?,
    )?;
    redis.set("REDIS_VERSION", REDIS_VERSION)?;
    let numbers = REDIS_VERSION.split('.').map(|number| number.parse::<u32>().unwrap_or_default());
    redis.set("REDIS_VERSION_NUM", numbers.fold(0, |all, number| all << 8 | number))?;
    redis.set("replicate_commands", lua.create_function(|_, ()| Ok(true))?)?;
    let protocol = Rc::clone(protocol);
    redis.set(
        "setresp",
        lua.create_function(move |lua, version: i64| {
            protocol.set(match version {
                2 => Protocol::Resp2,
                3 => Protocol::Resp3,
                _ => return Err(raised(lua, "ERR RESP version must be 2 or 3.")),
            });
            Ok(())
        })?,
    )
}

/// Returns an error with the line of the script that called.
fn raised(lua: &Lua, text: &str) -> mlua::Error {
    raised_at(lua, 1, text)
}

fn raised_at(lua: &Lua, level: usize, text: &str) -> mlua::Error {
    let line = lua.inspect_stack(level, |at| at.current_line()).flatten().unwrap_or_default();
    mlua::Error::runtime(format!("{line}{LINE_MARK}{text}"))
}

/// An error reply begins with a word in capitals. A single word gets `ERR` before it.
fn error_reply(text: &[u8]) -> Vec<u8> {
    match text.strip_prefix(b"-") {
        Some(text) => text.to_vec(),
        None if text.contains(&b' ') => text.to_vec(),
        None => [b"ERR ", text].concat(),
    }
}

/// Carries out a command of a script, and returns its reply.
fn call(
    script: &Script,
    protocol: Protocol,
    args: &MultiValue,
    keyspace: &mut dyn Keyspace,
) -> Vec<u8> {
    let mut reply = Vec::new();
    let cx = CallContext { protocol, ..script.cx };
    let refused = match call_of(args, cx) {
        Err(text) => text,
        Ok(call) if call.command.is("noscript") => {
            "ERR This Redis command is not allowed from script"
        }
        Ok(call) if script.is_read_only && call.command.is("write") => {
            "ERR Write commands are not allowed from read-only scripts."
        }
        Ok(call) => {
            match call.command.kind {
                Kind::Session(verb) => answer_simple(verb, &call, &mut reply),
                _ => run_command(&call, keyspace, &mut reply),
            }
            return reply;
        }
    };
    Writer::new(&mut reply, protocol).error(refused);
    reply
}

/// Returns a script's arguments as a command.
fn call_of(args: &MultiValue, cx: CallContext) -> Result<Call<'static>, &'static str> {
    let mut texts: Vec<Arg<'static>> = Vec::with_capacity(args.len());
    for arg in args {
        texts.push(match arg {
            Value::String(text) => text.as_bytes().to_vec().into(),
            #[allow(clippy::cast_precision_loss, reason = "it was a float")]
            Value::Integer(number) => values::format_number(*number as f64).into_bytes().into(),
            Value::Number(number) => values::format_number(*number).into_bytes().into(),
            _ => return Err("ERR Lua redis lib command arguments must be strings or integers"),
        });
    }
    let Some(name) = texts.first() else {
        return Err("ERR Please specify at least one argument for this redis lib call");
    };
    let mut command = (cx.find)(name);
    let arg_count = texts.len();
    if command.is_none()
        && let Some(sub) = texts.get(1)
    {
        command = (cx.find)(&[name, &b"|"[..], sub].concat());
        if command.is_some() {
            texts.remove(0);
        }
    }
    let command = command.ok_or("ERR Unknown Redis command called from script")?;
    if !command.has_right_arity(arg_count) {
        return Err("ERR Wrong number of args calling Redis command from script");
    }
    Ok(Call { command, args: texts, cx })
}

/// Answers the few commands without keys that scripts use.
fn answer_simple(verb: Verb, call: &Call<'_>, reply: &mut Vec<u8>) {
    let mut writer = Writer::new(reply, call.cx.protocol);
    match (verb, call.args_from(1)) {
        (Verb::Ping, []) => writer.simple("PONG"),
        (Verb::Ping | Verb::Echo, [text, ..]) => writer.bulk(text),
        (Verb::Select, [number]) if &**number == b"0" => writer.simple("OK"),
        (Verb::Select, _) => writer.error("ERR DB index is out of range"),
        (Verb::Time, _) => {
            writer.array(2);
            writer.bulk((call.cx.now_ms / 1000).to_string());
            writer.bulk((call.cx.now_ms % 1000 * 1000).to_string());
        }
        _ => writer.error(format!("ERR {} is not supported in scripts", call.command.name)),
    }
}

/// Returns whether there was not enough memory, for the script or for a function that it called.
fn is_memory_error(error: &mlua::Error) -> bool {
    match error {
        mlua::Error::MemoryError(_) => true,
        mlua::Error::CallbackError { cause, .. } => is_memory_error(cause),
        _ => false,
    }
}

/// Returns the innermost text of an error.
fn text_of(error: &mlua::Error) -> String {
    match error {
        mlua::Error::CallbackError { cause, .. } => text_of(cause),
        mlua::Error::RuntimeError(text) => {
            text.split("\nstack traceback:").next().unwrap_or_default().to_owned()
        }
        error => error.to_string(),
    }
}

/// Splits the line from an error's text.
fn unmarked(text: &str) -> (&str, Option<&str>) {
    text.split_once(LINE_MARK).map_or((text, None), |(line, text)| (text, Some(line)))
}

/// Returns the error reply of a script that failed.
fn failure(error: &mlua::Error, sha: &str) -> Vec<u8> {
    let text = text_of(error);
    let (text, line) = unmarked(&text);
    let place = text.strip_prefix("user_script:").and_then(|rest| rest.split(':').next());
    let prefix = if line.is_some() { "" } else { "ERR " };
    let at = line.or(place).map_or(String::new(), |line| format!(", on @user_script:{line}"));
    format!("{prefix}{text} script: {sha}{at}.").into_bytes()
}
