//! Lists the contents of a script's table, for functions that serialize tables.

use mlua::{Lua, Table, Value};

use super::limits::{self, CHECK_EVERY_LEN, Held, WORK_LEN_MAX};

/// The highest index of an array, which is the maximum of C's `int`.
const INDEX_MAX: i64 = i32::MAX as i64;

/// The contents of a table. Most values stay in the table, because Lua can hold only a few thousand
/// values outside of tables at a time.
pub(super) struct Items {
    /// The highest key, if all keys are positive integers. `keys` is then sorted.
    pub(super) last_index: Option<i64>,
    pub(super) keys: Vec<Key>,
    /// The values of the first keys, if the caller has asked for some.
    pub(super) values: Vec<Value>,
    /// Accounts for the memory of the keys. A table that contains itself holds them once for each
    /// level.
    pub(super) held: Held,
}

/// A key of a table.
pub(super) enum Key {
    Text(Vec<u8>),
    Other(Value),
}

impl Key {
    pub(super) fn to_value(&self, lua: &Lua) -> mlua::Result<Value> {
        match self {
            Self::Text(text) => lua.create_string(text).map(Value::String),
            Self::Other(value) => Ok(value.clone()),
        }
    }

    pub(super) fn index(&self) -> Option<i64> {
        if let Self::Other(value) = self { value.as_integer() } else { None }
    }
}

/// Returns the keys of a table, with up to `value_count_max` of its values.
pub(super) fn items_of(lua: &Lua, table: &Table, value_count_max: usize) -> mlua::Result<Items> {
    let mut keys = Vec::with_capacity(table.raw_len().min(WORK_LEN_MAX));
    let (mut is_array, mut is_ordered, mut last) = (true, true, 0);
    let mut len = 0;
    let mut checked_len = 0;
    let mut values = Vec::new();
    table.for_each(|key: Value, value: Value| {
        len += size_of::<Key>() + key.as_string().map_or(0, |text| text.as_bytes().len());
        if len - checked_len >= CHECK_EVERY_LEN {
            checked_len = len;
            limits::check_len(lua, len)?;
        }
        if values.len() < value_count_max {
            values.push(value);
        }
        match key {
            Value::Integer(index @ 1..=INDEX_MAX) => {
                is_ordered &= index > last;
                last = last.max(index);
            }
            _ => is_array = false,
        }
        keys.push(match key {
            Value::String(text) => Key::Text(text.as_bytes().to_vec()),
            other => Key::Other(other),
        });
        Ok(())
    })?;
    if is_array && !is_ordered {
        keys.sort_unstable_by_key(Key::index);
        values.clear();
    }
    Ok(Items { last_index: is_array.then_some(last), keys, values, held: Held::new(len) })
}
