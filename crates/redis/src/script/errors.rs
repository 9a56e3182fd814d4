//! Errors that Rust functions raise in a script.
//!
//! Lua's errors are values of any type, whereas `mlua`'s errors are objects that hold Rust strings.
//! So the error value is stored in Lua's registry, where it counts as the script's memory, and the
//! `mlua` object only marks that it is there. Code that catches an error takes the value out before
//! the script continues.

use mlua::chunk::Chunk;
use mlua::{Lua, Value};

use super::limits;

/// The name of the server's own Lua code in error locations.
const PRELUDE_NAME: &str = "prelude";

/// Lua's error when an allocation fails.
pub(super) const NO_MEMORY: &str = "not enough memory";

/// The error value's name in the registry.
const THROWN: &str = "thrown";

/// Maximum number of frames between a library function and the script that called it.
const LEVEL_MAX: usize = 8;

/// An error whose value is in the registry.
#[derive(Debug, thiserror::Error)]
#[error("a script raised an error")]
struct Thrown {
    /// The line of the script, if the value is a whole error reply.
    reply_line: Option<usize>,
}

/// An error that was caught.
pub(super) struct Caught {
    pub(super) value: Value,
    /// The line of the script, if the value is a whole error reply.
    pub(super) reply_line: Option<usize>,
}

/// Returns an error that carries an arbitrary Lua value.
pub(super) fn throw(lua: &Lua, value: Value) -> mlua::Error {
    match value {
        Value::Error(error) => *error,
        value => store(lua, value, None),
    }
}

fn store(lua: &Lua, value: Value, reply_line: Option<usize>) -> mlua::Error {
    let stored = lua.set_named_registry_value(THROWN, value);
    stored.err().unwrap_or_else(|| mlua::Error::external(Thrown { reply_line }))
}

fn store_text(lua: &Lua, text: impl AsRef<[u8]>, reply_line: Option<usize>) -> mlua::Error {
    match lua.create_string(text) {
        Ok(text) => store(lua, Value::String(text), reply_line),
        Err(error) => error,
    }
}

/// Returns an error whose text is a whole error reply.
pub(super) fn error_reply(lua: &Lua, text: impl AsRef<[u8]>) -> mlua::Error {
    let line = caller(lua, 1).map_or(0, |(_, line)| line);
    store_text(lua, text, Some(line))
}

/// Like `error_reply`, for use in `redis.call`, where the frame of `packed_call.c` lies below the
/// function's own frame.
pub(super) fn command_error(lua: &Lua, text: &[u8]) -> mlua::Error {
    let line = caller(lua, 2).map_or(0, |(_, line)| line);
    store_text(lua, text, Some(line))
}

/// Returns an error prefixed with the location in the script that called the function.
pub(super) fn error_at_caller(lua: &Lua, text: &str) -> mlua::Error {
    let place = caller(lua, 1).map_or(String::new(), |(source, line)| format!("{source}:{line}: "));
    store_text(lua, place + text, None)
}

/// Returns the source and line that called the running function, directly or through the prelude.
/// The function has `frame_count` frames of its own.
fn caller(lua: &Lua, frame_count: usize) -> Option<(String, usize)> {
    let place_at = |level| {
        lua.inspect_stack(level, |frame| {
            let source = frame.source();
            let name = source.short_src.unwrap_or_default();
            let is_caller = source.what != "tail" && name != PRELUDE_NAME;
            is_caller.then(|| (name.into_owned(), frame.current_line()))
        })
    };
    let (source, line) = (frame_count..).take(LEVEL_MAX).map_while(place_at).flatten().next()?;
    Some((source, line.filter(|line| *line > 0)?))
}

/// Loads the server's own Lua code. Errors do not show its lines.
pub(super) fn load_own(lua: &Lua, source: &'static str) -> Chunk<'static> {
    lua.load(source).set_name(format!("@{PRELUDE_NAME}"))
}

/// Strips a location in the server's own code from the start of an error's text; `None` if the text
/// has no such location.
pub(super) fn without_own_place(text: &[u8]) -> Option<&str> {
    let rest = text.strip_prefix(PRELUDE_NAME.as_bytes())?.strip_prefix(b":")?;
    Some(str::from_utf8(rest).ok()?.split_once(": ")?.1)
}

/// Returns the error of a C function that the prelude called, with the script's location instead of
/// the prelude's.
pub(super) fn relocated(lua: &Lua, cause: Value) -> mlua::Error {
    let own_text =
        cause.as_string().and_then(|text| without_own_place(&text.as_bytes()).map(str::to_owned));
    match own_text {
        // Lua's own `sort` compares in C, where errors have no location.
        Some(text) if text.starts_with("attempt to compare") => store_text(lua, text, None),
        Some(text) => error_at_caller(lua, &text),
        None => throw(lua, cause),
    }
}

/// Returns the value that a script sees when it catches an error.
pub(super) fn catch(lua: &Lua, cause: Value) -> mlua::Result<Caught> {
    let (value, reply_line) = match cause.as_error().map(innermost) {
        Some(error) => match error.downcast_ref::<Thrown>() {
            Some(thrown) => (lua.named_registry_value(THROWN)?, thrown.reply_line),
            None => (Value::String(lua.create_string(text_of(error))?), None),
        },
        None => (cause, None),
    };
    if value.as_string().is_some_and(|text| *text.as_bytes() == *NO_MEMORY.as_bytes()) {
        limits::note_no_memory();
    }
    lua.unset_named_registry_value(THROWN)?;
    Ok(Caught { value, reply_line })
}

fn innermost(mut error: &mlua::Error) -> &mlua::Error {
    while let mlua::Error::CallbackError { cause, .. } = error {
        error = cause;
    }
    error
}

/// Returns the text of an error of Lua or `mlua`.
pub(super) fn text_of(error: &mlua::Error) -> String {
    match innermost(error) {
        mlua::Error::MemoryError(_) => NO_MEMORY.to_owned(),
        mlua::Error::RuntimeError(text) => {
            text.split("\nstack traceback:").next().unwrap_or_default().to_owned()
        }
        error => error.to_string(),
    }
}

/// Returns an error of a function that Rust called, with its text moved into Lua.
pub(super) fn passed_up(lua: &Lua, error: mlua::Error) -> mlua::Error {
    match error {
        mlua::Error::RuntimeError(_) => store_text(lua, text_of(&error), None),
        error => error,
    }
}
