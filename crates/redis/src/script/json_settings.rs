//! The settings of `cjson` that scripts can change.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use mlua::{Lua, MultiValue, Table, Value};

use super::arguments::Arguments;

/// An on/off setting. The setting for invalid numbers can also be `Null`, which encodes them as
/// `null`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Choice {
    Off,
    On,
    Null,
}

/// The settings of one `cjson` instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Settings {
    /// Whether excessively sparse arrays become objects. Otherwise they are an error.
    pub(super) sparse_convert: Choice,
    /// An array is excessively sparse if it has more than this many slots per item, unless it is
    /// short.
    pub(super) sparse_ratio: i64,
    pub(super) sparse_safe: i64,
    pub(super) encode_depth_max: i64,
    pub(super) decode_depth_max: i64,
    /// The number of digits for encoded numbers.
    pub(super) precision: i64,
    /// Accepted, but has no effect.
    keep_buffer: Choice,
    pub(super) encode_invalid: Choice,
    pub(super) decode_invalid: Choice,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            sparse_convert: Choice::Off,
            sparse_ratio: 2,
            sparse_safe: 10,
            encode_depth_max: 1000,
            decode_depth_max: 1000,
            precision: 14,
            keep_buffer: Choice::On,
            encode_invalid: Choice::Off,
            decode_invalid: Choice::On,
        }
    }
}

/// Settings that the functions of one `cjson` share.
#[derive(Clone, Debug, Default)]
pub(super) struct Shared(Arc<Mutex<Settings>>);

impl Shared {
    pub(super) fn lock(&self) -> MutexGuard<'_, Settings> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn is_default(&self) -> bool {
        *self.lock() == Settings::default()
    }

    pub(super) fn reset(&self) {
        *self.lock() = Settings::default();
    }
}

/// One argument of a settings function.
#[derive(Clone, Copy)]
enum Setting {
    Choice(fn(&mut Settings) -> &mut Choice),
    /// A number, with its lowest and highest allowed value.
    Number(fn(&mut Settings) -> &mut i64, i64, i64),
}

const MAX: i64 = i32::MAX as i64;

/// The settings functions. Each changes the settings for which it gets arguments, and returns the
/// values of all its settings.
const FUNCTIONS: [(&str, &[Setting]); 7] = [
    (
        "encode_sparse_array",
        &[
            Setting::Choice(|all| &mut all.sparse_convert),
            Setting::Number(|all| &mut all.sparse_ratio, 0, MAX),
            Setting::Number(|all| &mut all.sparse_safe, 0, MAX),
        ],
    ),
    ("encode_max_depth", &[Setting::Number(|all| &mut all.encode_depth_max, 1, MAX)]),
    ("decode_max_depth", &[Setting::Number(|all| &mut all.decode_depth_max, 1, MAX)]),
    ("encode_number_precision", &[Setting::Number(|all| &mut all.precision, 1, 14)]),
    ("encode_keep_buffer", &[Setting::Choice(|all| &mut all.keep_buffer)]),
    ("encode_invalid_numbers", &[Setting::Choice(|all| &mut all.encode_invalid)]),
    ("decode_invalid_numbers", &[Setting::Choice(|all| &mut all.decode_invalid)]),
];

/// Adds the settings functions to the library.
pub(super) fn add_to(library: &Table, lua: &Lua, settings: &Shared) -> mlua::Result<()> {
    for (name, own) in FUNCTIONS {
        let settings = settings.clone();
        let function = move |lua: &Lua, args: MultiValue| {
            let args = Arguments::new(lua, args)?;
            if args.count() > own.len() {
                return Err(args.error(own.len() + 1, "found too many arguments"));
            }
            let mut settings = settings.lock();
            let mut shown = Vec::new();
            for (index, setting) in (1..).zip(own) {
                shown.push(change(lua, &args, index, *setting, &mut settings)?);
            }
            Ok(MultiValue::from_vec(shown))
        };
        library.set(name, lua.create_function(function)?)?;
    }
    Ok(())
}

/// Changes a setting if its argument is given, and returns the setting's value.
fn change(
    lua: &Lua,
    args: &Arguments<'_>,
    index: usize,
    setting: Setting,
    settings: &mut Settings,
) -> mlua::Result<Value> {
    let given = args.get(index).filter(|value| !value.is_nil());
    Ok(match setting {
        Setting::Number(place, low, high) => {
            let place = place(settings);
            if given.is_some() {
                let number = args.integer_or(index, 0)?;
                if !(low..=high).contains(&number) {
                    let text = format!("expected integer between {low} and {high}");
                    return Err(args.error(index, &text));
                }
                *place = number;
            }
            Value::Integer(*place)
        }
        Setting::Choice(place) => {
            let place = place(settings);
            match given {
                None => {}
                Some(Value::Boolean(is_on)) => {
                    *place = if *is_on { Choice::On } else { Choice::Off };
                }
                Some(_) => {
                    let word = args.text(index)?;
                    *place = match &*word.as_bytes() {
                        b"on" => Choice::On,
                        b"off" => Choice::Off,
                        b"null" => Choice::Null,
                        _ => {
                            let text = format!("invalid option '{}'", word.to_string_lossy());
                            return Err(args.error(index, &text));
                        }
                    };
                }
            }
            match place {
                Choice::Null => Value::String(lua.create_string("null")?),
                other => Value::Boolean(*other == Choice::On),
            }
        }
    })
}
