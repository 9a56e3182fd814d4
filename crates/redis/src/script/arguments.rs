//! Parses the arguments of library functions, with the same errors as Lua's own functions.

use mlua::{Function, IntoLuaMulti, Lua, MultiValue, Value};

use super::errors::error_at_caller;
use super::limits;

/// The numbers that C's `long` can hold.
const LONG: std::ops::Range<f64> = i64::MIN as f64..i64::MAX as f64;

/// The arguments of a call. The first one has the index 1.
pub(super) struct Arguments<'l> {
    lua: &'l Lua,
    given: MultiValue,
}

/// Wraps `work` as a function that scripts can call.
pub(super) fn function<R: IntoLuaMulti>(
    lua: &Lua,
    work: impl Fn(&Lua, Arguments<'_>) -> mlua::Result<R> + Send + 'static,
) -> mlua::Result<Function> {
    lua.create_function(move |lua, args| work(lua, Arguments::new(lua, args)?))
}

/// Returns what Lua's `type` returns.
pub(super) fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Integer(_) => "number",
        Value::LightUserData(_) => "userdata",
        value => value.type_name(),
    }
}

impl<'l> Arguments<'l> {
    /// Wraps the arguments of a call. Fails if the script's time is up.
    pub(super) fn new(lua: &'l Lua, given: MultiValue) -> mlua::Result<Self> {
        limits::check(lua)?;
        Ok(Self { lua, given })
    }

    pub(super) fn all(&self) -> &MultiValue {
        &self.given
    }

    /// Returns whether an argument is present and not `nil`.
    pub(super) fn is_given(&self, index: usize) -> bool {
        self.get(index).is_some_and(|value| !value.is_nil())
    }

    pub(super) fn count(&self) -> usize {
        self.given.len()
    }

    pub(super) fn get(&self, index: usize) -> Option<&Value> {
        self.given.get(index.wrapping_sub(1))
    }

    /// Returns an argument as a string. Numbers are converted.
    pub(super) fn text(&self, index: usize) -> mlua::Result<mlua::LuaString> {
        if let Some(Value::String(text)) = self.get(index) {
            return Ok(text.clone());
        }
        let text = self.get(index).map(|value| self.lua.coerce_string(value.clone()));
        text.transpose()?.flatten().ok_or_else(|| self.wrong_type(index, "string"))
    }

    /// Returns an argument as a number. Numeric strings are converted.
    pub(super) fn number(&self, index: usize) -> mlua::Result<f64> {
        let number = match self.get(index) {
            Some(Value::Number(number)) => Some(*number),
            Some(Value::Integer(number)) => Some(*number as f64),
            Some(value) => {
                // Check the time before each conversion: a script can pass one long string as
                // thousands of arguments.
                limits::check(self.lua)?;
                self.lua.coerce_number(value.clone())?
            }
            None => None,
        };
        number.ok_or_else(|| self.wrong_type(index, "number"))
    }

    /// Returns an argument as a whole number, or `default` if it is missing.
    #[allow(clippy::cast_possible_truncation, reason = "numbers are cut to integers")]
    pub(super) fn integer_or(&self, index: usize, default: i64) -> mlua::Result<i64> {
        match self.get(index) {
            None | Some(Value::Nil) => Ok(default),
            Some(_) => self.number(index).map(|number| number as i64),
        }
    }

    /// Returns an argument as C's `long`. A number out of range converts as it does on x86-64.
    #[allow(clippy::cast_possible_truncation, reason = "numbers are cut to integers")]
    pub(super) fn c_long(&self, index: usize) -> mlua::Result<i64> {
        self.number(index)
            .map(|number| if LONG.contains(&number) { number as i64 } else { i64::MIN })
    }

    /// Returns an argument as C's `int`.
    #[allow(clippy::cast_possible_truncation, reason = "C keeps the lowest bits")]
    pub(super) fn c_int(&self, index: usize) -> mlua::Result<i32> {
        self.c_long(index).map(|number| number as i32)
    }

    fn wrong_type(&self, index: usize, expected: &str) -> mlua::Error {
        let found = self.get(index).map_or("no value", type_name);
        self.error(index, &format!("{expected} expected, got {found}"))
    }

    /// Returns an error that names an argument and the function.
    pub(super) fn error(&self, index: usize, text: &str) -> mlua::Error {
        let called_as = self.lua.inspect_stack(0, |own| {
            let names = own.names();
            Some((names.name?.into_owned(), names.name_what == Some("method")))
        });
        let text = match called_as.flatten().unwrap_or_else(|| ("?".to_owned(), false)) {
            (name, true) if index == 1 => format!("calling '{name}' on bad self ({text})"),
            (name, is_method) => {
                let index = index.saturating_sub(is_method.into());
                format!("bad argument #{index} to '{name}' ({text})")
            }
        };
        error_at_caller(self.lua, &text)
    }
}
