//! Parses JSON text into a [`Value`], using `serde_json` as the reader.
//!
//! If two members have the same name, the later value is kept, at the earlier member's position. An
//! integer beyond 64 bits becomes a double.

use std::borrow::Cow;
use std::fmt;

use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::Number;

use crate::cost::{Cost, Meter, STEP_LEN};
use crate::error::Error;
use crate::value::{CONTAINER_LEN, DEPTH_MAX, ELEMENT_LEN, MEMBER_LEN, Members, Value};

impl<'t> Value<'t> {
    /// Parses a JSON text.
    ///
    /// # Errors
    /// The text is not valid JSON or is nested too deeply, or the meter has stopped the work.
    pub fn parse(text: &'t [u8], meter: &mut dyn Meter) -> Result<Self, Error> {
        meter.spend(Cost::steps(text.len() / STEP_LEN))?;
        // One UTF-8 check of the whole text is quicker than one for each string.
        match str::from_utf8(text) {
            Ok(text) => build(serde_json::Deserializer::from_str(text), meter),
            Err(_) => build(serde_json::Deserializer::from_slice(text), meter),
        }
    }
}

/// Returns an upper bound, usually a close one, on the memory that [`Value::parse`] counts for a
/// valid text. It allocates nothing, so a caller can claim the memory before parsing.
#[must_use]
pub fn parsed_len(text: &[u8]) -> usize {
    let mut len = 0;
    let mut bytes = text.iter();
    while let Some(byte) = bytes.next() {
        len += match byte {
            b'[' | b'{' => CONTAINER_LEN + ELEMENT_LEN,
            b',' => ELEMENT_LEN,
            b':' => MEMBER_LEN,
            b'"' => skip_string(&mut bytes),
            _ => 0,
        };
    }
    len
}

/// Skips the rest of a string, and returns the length of the copy that parsing will make. Only a
/// string with escapes is copied.
fn skip_string(bytes: &mut std::slice::Iter<'_, u8>) -> usize {
    let rest_len = bytes.len();
    let mut has_escape = false;
    while bytes.find(|byte| matches!(byte, b'"' | b'\\')) == Some(&b'\\') {
        has_escape = true;
        bytes.next();
    }
    if has_escape { rest_len - bytes.len() } else { 0 }
}

fn build<'t>(
    mut reader: serde_json::Deserializer<impl serde_json::de::Read<'t>>,
    meter: &mut dyn Meter,
) -> Result<Value<'t>, Error> {
    // Turn off `serde_json`'s depth limit, which is one level lower than ours. `Builder` checks the
    // depth instead.
    reader.disable_recursion_limit();
    let mut builder = Builder { meter, depth: 0, stop: None };
    let built = builder.deserialize(&mut reader).and_then(|value| reader.end().map(|()| value));
    built.map_err(|error| builder.stop.unwrap_or(Error::Text(error)))
}

struct Builder<'m> {
    meter: &'m mut dyn Meter,
    /// The number of open arrays and objects.
    depth: usize,
    /// The meter's error, which `serde`'s errors cannot carry.
    stop: Option<Error>,
}

impl Builder<'_> {
    /// Counts one step that allocates `memory_len` bytes.
    fn allocate<E: de::Error>(&mut self, memory_len: usize) -> Result<(), E> {
        self.meter.spend(Cost { step_count: 1, memory_len }).map_err(|error| {
            self.stop = Some(error);
            E::custom("stopped")
        })
    }

    fn open<E: de::Error>(&mut self) -> Result<(), E> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(E::custom(Error::TooDeep));
        }
        self.allocate(CONTAINER_LEN)
    }
}

impl<'t> DeserializeSeed<'t> for &mut Builder<'_> {
    type Value = Value<'t>;

    fn deserialize<D: Deserializer<'t>>(self, reader: D) -> Result<Value<'t>, D::Error> {
        reader.deserialize_any(self)
    }
}

impl<'t> Visitor<'t> for &mut Builder<'_> {
    type Value = Value<'t>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Value<'t>, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, is_true: bool) -> Result<Value<'t>, E> {
        Ok(Value::Bool(is_true))
    }

    fn visit_i64<E>(self, number: i64) -> Result<Value<'t>, E> {
        Ok(Value::Number(number.into()))
    }

    fn visit_u64<E>(self, number: u64) -> Result<Value<'t>, E> {
        Ok(Value::Number(number.into()))
    }

    fn visit_f64<E: de::Error>(self, number: f64) -> Result<Value<'t>, E> {
        Number::from_f64(number).map(Value::Number).ok_or_else(|| E::custom(Error::Overflow))
    }

    fn visit_borrowed_str<E>(self, text: &'t str) -> Result<Value<'t>, E> {
        Ok(Value::String(Cow::Borrowed(text)))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Value<'t>, E> {
        self.allocate(text.len())?;
        Ok(Value::String(Cow::Owned(text.to_owned())))
    }

    fn visit_seq<A: SeqAccess<'t>>(self, mut array: A) -> Result<Value<'t>, A::Error> {
        self.open()?;
        let mut elements = Vec::new();
        while let Some(element) = array.next_element_seed(&mut *self)? {
            self.allocate(ELEMENT_LEN)?;
            elements.push(element);
        }
        self.depth -= 1;
        Ok(Value::Array(elements))
    }

    fn visit_map<A: MapAccess<'t>>(self, mut object: A) -> Result<Value<'t>, A::Error> {
        self.open()?;
        let mut members = Box::<Members<'t>>::default();
        while let Some(name) = object.next_key_seed(&mut *self)? {
            let Value::String(name) = name else { unreachable!("a name in JSON is a string") };
            self.allocate(ELEMENT_LEN + MEMBER_LEN)?;
            members.insert(name, object.next_value_seed(&mut *self)?);
        }
        self.depth -= 1;
        Ok(Value::Object(members))
    }
}
