//! A JSON value in memory.

use std::borrow::Cow;

use foldhash::fast::RandomState;
use indexmap::IndexMap;
use serde_json::Number;

use crate::cost::{Cost, Meter, STEP_LEN};
use crate::error::Error;

/// The deepest nesting of arrays and objects, as in Redis. It bounds every recursion over values.
pub const DEPTH_MAX: usize = 128;

/// The approximate memory of an array's element. An array may have twice the capacity that it
/// needs.
pub(crate) const ELEMENT_LEN: usize = 2 * size_of::<Value<'_>>();

/// The approximate extra memory of an object's member: its name, its hash and its index.
pub(crate) const MEMBER_LEN: usize = 80;

/// The approximate extra memory of an array or an object, whose first allocation has four elements.
pub(crate) const CONTAINER_LEN: usize = 128;

/// The members of an object, in the order in which they were added.
pub type Members<'t> = IndexMap<Cow<'t, str>, Value<'t>, RandomState>;

/// A JSON value. Strings without escapes are borrowed from the parsed text.
///
/// The order of members does not affect the equality of objects. An integer never equals a double.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Value<'t> {
    /// `null`.
    #[default]
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// An integer of 64 bits, or a finite double.
    Number(Number),
    /// A string.
    String(Cow<'t, str>),
    /// An array.
    Array(Vec<Value<'t>>),
    /// An object.
    Object(Box<Members<'t>>),
    /// The compact text of a value that [`parse_for`](Self::parse_for) has skipped. The value can
    /// be written, copied, merged into, replaced and removed. To all other operations it looks like
    /// a scalar.
    Unparsed(&'t [u8]),
}

impl<'t> Value<'t> {
    /// Returns Redis's name for the value's type.
    ///
    /// # Panics
    /// If the value is unparsed.
    #[must_use]
    pub fn type_name(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Bool(_) => "boolean",
            Self::Number(number) if number.is_f64() => "number",
            Self::Number(_) => "integer",
            Self::String(_) => "string",
            Self::Array(_) => "array",
            Self::Object(_) => "object",
            Self::Unparsed(_) => unreachable!("a caller that needs the type asks for it"),
        }
    }

    /// Returns the text, if the value is a string.
    #[must_use]
    pub fn as_str(&self) -> Option<&str> {
        if let Self::String(text) = self { Some(text) } else { None }
    }

    /// Returns the nearest double, if the value is a number.
    #[must_use]
    pub fn as_f64(&self) -> Option<f64> {
        if let Self::Number(number) = self { number.as_f64() } else { None }
    }

    /// Returns the elements, if the value is an array.
    #[must_use]
    pub fn as_array(&self) -> Option<&[Self]> {
        if let Self::Array(elements) = self { Some(elements) } else { None }
    }

    /// Returns the members, if the value is an object.
    #[must_use]
    pub fn as_object(&self) -> Option<&Members<'t>> {
        if let Self::Object(members) = self { Some(members) } else { None }
    }

    /// Returns the elements of an array, or the values of an object. Other values have none.
    pub fn children(&self) -> impl DoubleEndedIterator<Item = &Self> {
        let members = self.as_object().into_iter().flat_map(Members::values);
        self.as_array().unwrap_or_default().iter().chain(members)
    }

    /// Returns the number of [children](Self::children).
    #[must_use]
    pub fn child_count(&self) -> usize {
        match self {
            Self::Array(elements) => elements.len(),
            Self::Object(members) => members.len(),
            _ => 0,
        }
    }

    /// Returns the nesting depth of arrays and objects, including the value itself.
    #[must_use]
    pub fn depth(&self) -> usize {
        match self {
            Self::Array(_) | Self::Object(_) => {
                1 + self.children().map(Self::depth).max().unwrap_or(0)
            }
            _ => 0,
        }
    }

    pub(crate) fn child(&self, index: usize) -> Option<&Self> {
        match self {
            Self::Array(elements) => elements.get(index),
            Self::Object(members) => members.get_index(index).map(|(_, value)| value),
            _ => None,
        }
    }

    pub(crate) fn child_mut(&mut self, index: usize) -> Option<&mut Self> {
        match self {
            Self::Array(elements) => elements.get_mut(index),
            Self::Object(members) => members.get_index_mut(index).map(|(_, value)| value),
            _ => None,
        }
    }

    /// Returns a copy that borrows nothing.
    ///
    /// # Errors
    /// The meter has stopped the work.
    pub fn copy(&self, meter: &mut dyn Meter) -> Result<Value<'static>, Error> {
        meter.spend(Cost::allocation(ELEMENT_LEN + self.as_str().map_or(0, str::len)))?;
        Ok(match self {
            Self::Null => Value::Null,
            Self::Bool(is_true) => Value::Bool(*is_true),
            Self::Number(number) => Value::Number(number.clone()),
            Self::String(text) => Value::String(text.to_string().into()),
            Self::Array(elements) => {
                let mut copies = Vec::with_capacity(elements.len());
                for element in elements {
                    copies.push(element.copy(meter)?);
                }
                Value::Array(copies)
            }
            Self::Object(members) => {
                let mut copies = Members::default();
                meter.spend(Cost::allocation(CONTAINER_LEN))?;
                for (name, value) in members.iter() {
                    meter.spend(Cost::allocation(MEMBER_LEN + name.len()))?;
                    copies.insert(name.to_string().into(), value.copy(meter)?);
                }
                Value::Object(Box::new(copies))
            }
            Self::Unparsed(text) => Value::parse(text, meter)?.copy(meter)?,
        })
    }

    /// Returns the number of steps that visiting the whole value takes. This is an upper bound for
    /// any comparison with the value.
    #[must_use]
    pub fn step_count(&self) -> usize {
        let names = self.as_object().into_iter().flat_map(Members::keys);
        let text_len = self.as_str().map_or(0, str::len) + names.map(|it| it.len()).sum::<usize>();
        1 + text_len / STEP_LEN + self.children().map(Self::step_count).sum::<usize>()
    }

    /// Orders the members of all objects by name, so that equal values have the same text.
    pub fn sort_members(&mut self) {
        match self {
            Self::Array(elements) => elements.iter_mut().for_each(Self::sort_members),
            Self::Object(members) => {
                members.sort_unstable_keys();
                members.values_mut().for_each(Self::sort_members);
            }
            _ => {}
        }
    }
}
