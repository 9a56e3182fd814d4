//! Arguments of library functions, with the errors of Lua's own functions.

use mlua::{Lua, MultiValue, Value};

use super::time_limit;

/// The arguments of a call. The first one has the index 1.
pub(super) struct Arguments<'l> {
    lua: &'l Lua,
    given: MultiValue,
}

/// Returns an error with the place in the script that called the function.
pub(super) fn error_at_caller(lua: &Lua, text: &str) -> mlua::Error {
    let place = lua.inspect_stack(1, |caller| {
        let line = caller.current_line().filter(|line| *line > 0)?;
        Some(format!("{}:{line}: ", caller.source().short_src?))
    });
    mlua::Error::runtime(format!("{}{text}", place.flatten().unwrap_or_default()))
}

impl<'l> Arguments<'l> {
    /// Returns the arguments of a call, unless the script's time is over: few calls may do much work.
    pub(super) fn new(lua: &'l Lua, given: MultiValue) -> mlua::Result<Self> {
        time_limit::check(lua)?;
        Ok(Self { lua, given })
    }

    pub(super) fn count(&self) -> usize {
        self.given.len()
    }

    pub(super) fn get(&self, index: usize) -> Option<&Value> {
        self.given.get(index.wrapping_sub(1))
    }

    /// Returns an argument as text. Numbers become texts.
    pub(super) fn text(&self, index: usize) -> mlua::Result<mlua::LuaString> {
        let text = self.get(index).map(|value| self.lua.coerce_string(value.clone()));
        text.transpose()?.flatten().ok_or_else(|| self.wrong_type(index, "string"))
    }

    /// Returns an argument as a number. Texts that are numbers will do.
    pub(super) fn number(&self, index: usize) -> mlua::Result<f64> {
        let number = match self.get(index) {
            Some(Value::Number(number)) => Some(*number),
            Some(Value::Integer(number)) => Some(*number as f64),
            Some(value) => self.lua.coerce_number(value.clone())?,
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

    fn wrong_type(&self, index: usize, expected: &str) -> mlua::Error {
        let found = match self.get(index) {
            None => "no value",
            Some(Value::Integer(_)) => "number",
            Some(Value::LightUserData(_)) => "userdata",
            Some(value) => value.type_name(),
        };
        self.error(index, &format!("{expected} expected, got {found}"))
    }

    /// Returns an error that names an argument and the function.
    pub(super) fn error(&self, index: usize, text: &str) -> mlua::Error {
        let name = self.lua.inspect_stack(0, |own| own.names().name.map(|name| name.into_owned()));
        let name = name.flatten().unwrap_or_else(|| "?".to_owned());
        error_at_caller(self.lua, &format!("bad argument #{index} to '{name}' ({text})"))
    }
}
