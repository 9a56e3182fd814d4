//! Scripts' library `redis`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use mlua::{BorrowedBytes, Function, LightUserData, Lua, LuaString, MultiValue, Table, Value};
use resp::{Arg, Protocol, Reply, read_reply};
use scoped_tls_hkt::scoped_thread_local;
use sha1::{Digest, Sha1};
use smallvec::SmallVec;

use super::arguments::{Arguments, function};
use super::errors::error_reply;
use super::limits::{self, WORK_LEN_MAX};
use super::source::hex_of;
use super::values;
use crate::base::failure::{Failure, Outcome};
use crate::base::{REDIS_VERSION, digits};

const NO_WORD: &str = "ERR Lua redis lib command arguments must be strings or integers";

/// Most commands have fewer arguments.
const USUAL_ARG_COUNT: usize = 8;

/// The first argument with which `redis.pcall` calls `redis.call`. No script can get this value.
pub(super) const PROTECTED: LightUserData = LightUserData(std::ptr::dangling_mut());

/// The server, as a running script sees it.
pub(crate) trait Commands {
    /// Executes a command, and returns its reply.
    fn execute(&mut self, args: Vec<Arg<'_>>, protocol: Protocol) -> Vec<u8>;

    /// Returns whether the script's user may have it give a command.
    fn is_allowed(&mut self, args: Vec<Arg<'_>>) -> Outcome<bool>;

    /// Says that the script now needs `len` bytes of memory. Fails if its request is refused.
    fn reserve(&mut self, len: usize) -> Outcome<()>;

    /// Returns the bytes of memory that are claimed for the script's request alone.
    fn claimed_len(&self) -> usize;

    /// Ends the run, if the request can run again with a claim of `len` bytes.
    fn exit_for_claim(&mut self, len: usize);
}

/// Executes or checks a command of the running script, and returns the result.
type Execute<'e> = dyn FnMut(&Lua, &Arguments<'_>, Purpose) -> mlua::Result<Value> + 'e;

// It is empty while a command runs, so a script that runs on this thread meanwhile cannot reach it.
scoped_thread_local!(static mut EXECUTE: for<'e> &'e mut Execute<'e>);

/// Why a script names a command.
#[derive(Clone, Copy)]
enum Purpose {
    Call(Protocol, OnError),
    CheckPermissions,
}

/// What becomes of a command's error reply.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OnError {
    Raise,
    Return,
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
    let check = |lua: &Lua, args: Arguments<'_>| in_script(lua, &args, Purpose::CheckPermissions);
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

/// `redis.set_repl`. Scripts use it to save work; here every write reaches all copies anyway.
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

/// An error reply begins with a word in capitals. A single word gets `ERR` before it.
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

/// Returns the SHA-1 of a text as hexadecimal digits, unless the script's time ends before.
pub(super) fn sha1_in_time(lua: &Lua, text: &[u8]) -> mlua::Result<String> {
    let mut hash = Sha1::new();
    for part in text.chunks(WORK_LEN_MAX) {
        limits::check(lua)?;
        hash.update(part);
    }
    Ok(hex_of(hash))
}

/// Calls `run`, in which `redis.call` goes to `commands`.
pub(super) fn with_commands<T>(commands: &mut impl Commands, run: impl FnOnce() -> T) -> T {
    let mut execute = |lua: &Lua, args: &Arguments<'_>, purpose| match purpose {
        Purpose::Call(protocol, on_error) => call(lua, args, protocol, commands, on_error),
        Purpose::CheckPermissions => is_allowed(lua, args, commands).map(Value::Boolean),
    };
    EXECUTE.set(&mut execute, run)
}

/// Returns `redis.call`.
pub(super) fn call_function(lua: &Lua, protocol: &ScriptProtocol) -> mlua::Result<Function> {
    let protocol = protocol.clone();
    lua.create_function(move |lua, mut args: MultiValue| {
        let mut on_error = OnError::Raise;
        if args.front().and_then(Value::as_light_userdata) == Some(PROTECTED) {
            args.pop_front();
            on_error = OnError::Return;
        }
        let args = Arguments::new(lua, args)?;
        in_script(lua, &args, Purpose::Call(protocol.get(), on_error))
    })
}

fn in_script(lua: &Lua, args: &Arguments<'_>, purpose: Purpose) -> mlua::Result<Value> {
    if !EXECUTE.is_set() {
        // The `__tostring` of an error runs after its script.
        return Err(mlua::Error::runtime("the script has ended"));
    }
    EXECUTE.with(|execute| execute(lua, args, purpose))
}

/// `redis.acl_check_cmd`.
fn is_allowed(lua: &Lua, args: &Arguments<'_>, commands: &mut impl Commands) -> mlua::Result<bool> {
    let texts: Vec<_> =
        args.all().iter().map(|it| it.as_string().map(LuaString::as_bytes)).collect();
    limits::check_memory(lua, texts.iter().flatten().map(|text| text.len()).sum())?;
    let words = words_of(args.all(), &texts).ok_or_else(|| error_reply(lua, NO_WORD))?;
    commands.is_allowed(words).map_err(|Failure(text)| error_reply(lua, text.as_bytes()))
}

fn call(
    lua: &Lua,
    args: &Arguments<'_>,
    protocol: Protocol,
    commands: &mut impl Commands,
    on_error: OnError,
) -> mlua::Result<Value> {
    // One long text can be thousands of arguments, and one large value the value of as many keys.
    let mut texts = SmallVec::<_, USUAL_ARG_COUNT>::new();
    texts.extend(args.all().iter().map(|it| it.as_string().map(LuaString::as_bytes)));
    limits::check_memory(lua, texts.iter().flatten().map(|text| text.len()).sum())?;
    let reply = match words_of(args.all(), &texts) {
        Some(words) => commands.execute(words, protocol),
        None => format!("-{NO_WORD}\r\n").into_bytes(),
    };
    limits::check_len(lua, reply.len())?;
    limits::reserve(lua, reply.len(), |len| commands.reserve(len))?;
    match read_reply(&reply) {
        Ok(Some((Reply::Error(text), _))) if on_error == OnError::Raise => {
            Err(error_reply(lua, text))
        }
        Ok(Some((Reply::Integer(number), _))) => Ok(Value::Number(number as f64)),
        Ok(Some((Reply::Array(items), _))) if reply.starts_with(b"~") => {
            values::set_to_lua(lua, &items)
        }
        Ok(Some((parsed, _))) => {
            limits::making_small_values(lua, reply.len(), || values::to_lua(lua, &parsed, protocol))
        }
        Ok(None) => Ok(Value::Nil),
        Err(_) => Err(mlua::Error::runtime("a reply cannot be read")),
    }
}

/// Returns the words of a script's command, if all are texts or numbers. `texts` has the bytes of
/// those that are texts.
fn words_of<'t>(args: &MultiValue, texts: &'t [Option<BorrowedBytes>]) -> Option<Vec<Arg<'t>>> {
    let mut words: Vec<Arg<'t>> = Vec::with_capacity(args.len());
    for (arg, text) in args.iter().zip(texts) {
        words.push(match (arg, text) {
            (_, Some(text)) => Arg::from(&**text),
            #[allow(clippy::cast_precision_loss, reason = "it was a float")]
            (Value::Integer(number), _) => digits::shortest(*number as f64).into_bytes().into(),
            (Value::Number(number), _) => digits::shortest(*number).into_bytes().into(),
            _ => return None,
        });
    }
    Some(words)
}
