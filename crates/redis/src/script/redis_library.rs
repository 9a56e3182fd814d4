//! The `redis` library for scripts.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use mlua::{BString, Function, LightUserData, Lua, LuaString, MultiValue, Table, Value};
use resp::{Arg, Protocol, Reply, Writer, read_reply};
use scoped_tls_hkt::scoped_thread_local;
use sha1::{Digest, Sha1};

use super::arguments::{Arguments, function};
use super::errors::{command_error, error_reply};
use super::limits::{self, WORK_LEN_MAX};
use super::source::hex_of;
use super::values;
use super::words::{Words, recycle};
use crate::base::REDIS_VERSION;
use crate::base::failure::{Failure, Outcome};

const NO_WORD: &str = "ERR Lua redis lib command arguments must be strings or integers";

/// Between two commands, a state keeps buffers for up to this many arguments and reply bytes.
const KEPT_ARG_COUNT_MAX: usize = 64;
const KEPT_REPLY_LEN_MAX: usize = 4096;

/// The first argument with which `redis.pcall` calls `redis.call`. No script can get this value.
pub(super) const PROTECTED: LightUserData = LightUserData(std::ptr::dangling_mut());

/// The server, as a running script sees it.
pub(crate) trait Commands {
    /// Executes a command, and appends its reply. Returns the vector `args` for reuse.
    fn execute<'a>(
        &mut self,
        args: Vec<Arg<'a>>,
        protocol: Protocol,
        reply: &mut Vec<u8>,
    ) -> Vec<Arg<'a>>;

    /// Returns whether the script's user may call a command from the script.
    fn is_allowed(&mut self, args: Vec<Arg<'_>>) -> Outcome<bool>;

    /// Reserves the `len` bytes of memory that the script now needs. Fails if its request is
    /// refused.
    fn reserve(&mut self, len: usize) -> Outcome<()>;

    /// Returns the bytes of memory that are claimed for the script's request alone.
    fn claimed_len(&self) -> usize;

    /// Ends the run, if the request can run again with a claim of `len` bytes.
    fn exit_for_claim(&mut self, len: usize);
}

/// Executes or checks a command of the running script, and returns the result.
type Execute<'e> = dyn FnMut(&Lua, &Words<'_>, Purpose) -> mlua::Result<Value> + 'e;

// The running script's callback for commands. It is unset while a command runs, so another script
// that runs on this thread meanwhile cannot reach it.
scoped_thread_local!(static mut EXECUTE: for<'e> &'e mut Execute<'e>);

/// Whether a script calls a command, or only checks its permissions.
#[derive(Clone, Copy)]
enum Purpose {
    Call(Protocol, OnError),
    CheckPermissions,
}

/// How a command's error reply is delivered to the script.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OnError {
    Raise,
    Return,
}

/// The buffers that a state reuses for all commands of its scripts.
#[derive(Debug, Default)]
pub(super) struct CallBuffers {
    args: Vec<Arg<'static>>,
    reply: Vec<u8>,
}

impl CallBuffers {
    fn clear(&mut self) {
        self.reply.clear();
        if self.args.capacity() > KEPT_ARG_COUNT_MAX || self.reply.capacity() > KEPT_REPLY_LEN_MAX {
            *self = Self::default();
        }
    }
}

/// The version of the protocol whose replies a script wants.
#[derive(Clone, Debug, Default)]
pub(super) struct ScriptProtocol {
    is_resp3: Arc<AtomicBool>,
}

impl ScriptProtocol {
    pub(super) fn get(&self) -> Protocol {
        if self.is_resp3.load(Ordering::Relaxed) { Protocol::Resp3 } else { Protocol::Resp2 }
    }

    pub(super) fn reset(&self) {
        self.is_resp3.store(false, Ordering::Relaxed);
    }
}

/// Returns the library without `call` and `pcall`, which the prelude adds.
pub(super) fn library(lua: &Lua, protocol: &ScriptProtocol) -> mlua::Result<Table> {
    let redis = lua.create_table()?;
    for (name, level) in
        [("LOG_DEBUG", 0), ("LOG_VERBOSE", 1), ("LOG_NOTICE", 2), ("LOG_WARNING", 3)]
    {
        redis.set(name, level)?;
    }
    for (name, flags) in
        [("REPL_NONE", 0), ("REPL_AOF", 1), ("REPL_SLAVE", 2), ("REPL_REPLICA", 2), ("REPL_ALL", 3)]
    {
        redis.set(name, flags)?;
    }
    redis.set("set_repl", function(lua, set_repl)?)?;
    for (name, tag) in [("error_reply", "err"), ("status_reply", "ok")] {
        redis.set(name, function(lua, move |lua, args| tagged(lua, &args, tag))?)?;
    }
    let check = |lua: &Lua, args: Arguments<'_>| {
        in_script(lua, &Words::new(b"", args.all()), Purpose::CheckPermissions)
    };
    redis.set("acl_check_cmd", function(lua, check)?)?;
    redis.set("sha1hex", function(lua, sha1hex)?)?;
    let log = function(lua, |_, args| {
        let text = args.text(2)?;
        log::debug!("a script says: {}", text.to_string_lossy());
        Ok(())
    });
    redis.set("log", log?)?;
    redis.set("replicate_commands", function(lua, |_, _| Ok(true))?)?;
    let is_resp3 = Arc::clone(&protocol.is_resp3);
    let setresp = function(lua, move |lua, args| match args.c_long(1)? {
        version @ (2 | 3) => {
            is_resp3.store(version == 3, Ordering::Relaxed);
            Ok(())
        }
        _ => Err(error_reply(lua, "ERR RESP version must be 2 or 3.")),
    });
    redis.set("setresp", setresp?)?;
    set_version(&redis)?;
    Ok(redis)
}

/// Sets the version of Redis that the library shows.
fn set_version(redis: &Table) -> mlua::Result<()> {
    redis.set("REDIS_VERSION", REDIS_VERSION)?;
    let numbers = REDIS_VERSION.split('.').map(|number| number.parse::<u32>().unwrap_or_default());
    redis.set("REDIS_VERSION_NUM", numbers.fold(0, |all, number| all << 8 | number))
}

/// `redis.set_repl`. Scripts use it to save work. It has no effect here, because every write
/// reaches all copies.
fn set_repl(lua: &Lua, args: Arguments<'_>) -> mlua::Result<()> {
    match (args.count(), args.c_long(1).unwrap_or(0)) {
        (1, 0..=3) => Ok(()),
        (1, _) => Err(error_reply(
            lua,
            "ERR Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.",
        )),
        _ => Err(error_reply(lua, "ERR redis.set_repl() requires two arguments.")),
    }
}

/// Returns the table that stands for an error or a status.
fn tagged(lua: &Lua, args: &Arguments<'_>, tag: &str) -> mlua::Result<Table> {
    let table = lua.create_table()?;
    match (args.get(1), args.count()) {
        (Some(Value::String(text)), 1) if tag == "err" => {
            table.set(tag, lua.create_string(error_text(&text.as_bytes()))?)?;
        }
        (Some(Value::String(text)), 1) => table.set(tag, text)?,
        _ => table.set("err", "ERR wrong number or type of arguments")?,
    }
    Ok(table)
}

/// Formats the text of an error reply, which must begin with an uppercase code. A single word is
/// prefixed with `ERR`.
fn error_text(text: &[u8]) -> Vec<u8> {
    match text.strip_prefix(b"-") {
        Some(text) => text.to_vec(),
        None if text.contains(&b' ') => text.to_vec(),
        None => [b"ERR ", text].concat(),
    }
}

fn sha1hex(lua: &Lua, args: Arguments<'_>) -> mlua::Result<String> {
    let (Some(value), 1) = (args.get(1), args.count()) else {
        return Err(error_reply(lua, "ERR wrong number of arguments"));
    };
    let text = lua.coerce_string(value.clone())?;
    sha1_in_time(lua, text.as_ref().map(LuaString::as_bytes).as_deref().unwrap_or_default())
}

/// Returns the SHA-1 of a text as hexadecimal digits. Fails if the script runs out of time first.
pub(super) fn sha1_in_time(lua: &Lua, text: &[u8]) -> mlua::Result<String> {
    let mut hash = Sha1::new();
    for part in text.chunks(WORK_LEN_MAX) {
        limits::check(lua)?;
        hash.update(part);
    }
    Ok(hex_of(hash))
}

/// Calls `run`, in which `redis.call` goes to `commands`.
pub(super) fn with_commands<T>(
    commands: &mut impl Commands,
    buffers: &mut CallBuffers,
    run: impl FnOnce() -> T,
) -> T {
    let mut execute = |lua: &Lua, words: &Words<'_>, purpose| match purpose {
        Purpose::Call(protocol, on_error) => {
            let value = call(lua, words, protocol, commands, buffers)
                .and_then(|()| reply_to_lua(lua, &buffers.reply, protocol, on_error));
            buffers.clear();
            value
        }
        Purpose::CheckPermissions => is_allowed(lua, words, commands).map(Value::Boolean),
    };
    EXECUTE.set(&mut execute, run)
}

/// Returns the part of `redis.call` that `packed_call.c` calls.
pub(super) fn call_function(lua: &Lua, protocol: &ScriptProtocol) -> mlua::Result<Function> {
    let protocol = protocol.clone();
    lua.create_function(move |lua, (is_protected, packed, rest): (bool, BString, MultiValue)| {
        limits::check(lua)?;
        let on_error = if is_protected { OnError::Return } else { OnError::Raise };
        in_script(lua, &Words::new(&packed, &rest), Purpose::Call(protocol.get(), on_error))
    })
}

fn in_script(lua: &Lua, words: &Words<'_>, purpose: Purpose) -> mlua::Result<Value> {
    if !EXECUTE.is_set() {
        // No script is running. This can happen because an error's `__tostring` runs after its
        // script has ended.
        return Err(mlua::Error::runtime("the script has ended"));
    }
    EXECUTE.with(|execute| execute(lua, words, purpose))
}

/// `redis.acl_check_cmd`.
fn is_allowed(lua: &Lua, words: &Words<'_>, commands: &mut impl Commands) -> mlua::Result<bool> {
    limits::check_memory(lua, words.len())?;
    let args = words.to_args(Vec::new()).ok_or_else(|| error_reply(lua, NO_WORD))?;
    commands.is_allowed(args).map_err(|Failure(text)| error_reply(lua, text.as_bytes()))
}

/// Executes a command, and leaves its reply in `buffers`.
fn call(
    lua: &Lua,
    words: &Words<'_>,
    protocol: Protocol,
    commands: &mut impl Commands,
    buffers: &mut CallBuffers,
) -> mlua::Result<()> {
    // Check the memory first: a script can pass one long string as thousands of arguments, or one
    // large value for as many keys.
    limits::check_memory(lua, words.len())?;
    let reply = &mut buffers.reply;
    match words.to_args(std::mem::take(&mut buffers.args)) {
        Some(args) => buffers.args = recycle(commands.execute(args, protocol, reply)),
        None => Writer::new(reply, protocol).error(NO_WORD),
    }
    limits::check_len(lua, reply.len())?;
    limits::reserve(lua, reply.len(), |len| commands.reserve(len))
}

/// Returns a command's reply as a Lua value, or raises it as an error.
fn reply_to_lua(
    lua: &Lua,
    reply: &[u8],
    protocol: Protocol,
    on_error: OnError,
) -> mlua::Result<Value> {
    match read_reply(reply) {
        Ok(Some((Reply::Error(text), _))) if on_error == OnError::Raise => {
            Err(command_error(lua, text))
        }
        Ok(Some((Reply::Integer(number), _))) => Ok(Value::Number(number as f64)),
        Ok(Some((Reply::Array(items), _))) if reply.starts_with(b"~") => {
            values::set_to_lua(lua, &items)
        }
        Ok(Some((parsed, _))) => {
            limits::making_values(lua, reply.len(), || values::to_lua(lua, &parsed, protocol))
        }
        Ok(None) => Ok(Value::Nil),
        Err(_) => Err(mlua::Error::runtime("a reply cannot be read")),
    }
}
