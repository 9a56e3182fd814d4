//! Writes values as text. `serde_json` writes the strings and the numbers.

use serde::Serialize;

use crate::cost::{Cost, Meter};
use crate::error::Error;
use crate::value::{DEPTH_MAX, Value};

/// The whitespace between the parts of a text. The default is none, which gives compact text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Layout<'l> {
    /// Begins a line, once for each level.
    pub indent: &'l [u8],
    /// Ends a line.
    pub newline: &'l [u8],
    /// Follows the colon after a member's name.
    pub space: &'l [u8],
}

/// Appends values to a text, within limits.
pub struct TextWriter<'w> {
    out: &'w mut Vec<u8>,
    meter: &'w mut dyn Meter,
    layout: Layout<'w>,
    /// The length of `out` before this text.
    start: usize,
    /// The length of `out` that has been charged to the meter.
    counted_len: usize,
    len_max: usize,
    /// The number of open arrays and objects.
    depth: usize,
    /// How many of the open arrays and objects the caller has wrapped around the values. They do
    /// not count towards the depth limit.
    outer_depth: usize,
}

impl<'w> TextWriter<'w> {
    /// Returns a writer that appends at most `len_max` bytes to `out`.
    pub fn new(
        out: &'w mut Vec<u8>,
        layout: Layout<'w>,
        len_max: usize,
        meter: &'w mut dyn Meter,
    ) -> Self {
        let start = out.len();
        Self { out, meter, layout, start, counted_len: start, len_max, depth: 0, outer_depth: 0 }
    }

    /// Writes a value.
    ///
    /// # Errors
    /// The value is nested too deeply, the text is too long, or the meter has stopped the work.
    pub fn value(&mut self, value: &Value<'_>) -> Result<(), Error> {
        match value {
            Value::Null => self.scalar(&()),
            Value::Bool(is_true) => self.scalar(is_true),
            Value::Number(number) => self.scalar(number),
            Value::String(text) => self.scalar(text),
            Value::Unparsed(text) => self.unparsed(text),
            _ if self.depth - self.outer_depth == DEPTH_MAX => Err(Error::TooDeep),
            Value::Array(elements) => self.container(*b"[]", elements, Self::value),
            Value::Object(members) => self.container(*b"{}", &**members, |this, (name, value)| {
                this.name(name)?;
                this.value(value)
            }),
        }
    }

    /// Writes an array of borrowed values, such as the matches of a path.
    ///
    /// # Errors
    /// As [`value`](Self::value).
    pub fn array(&mut self, values: &[&Value<'_>]) -> Result<(), Error> {
        self.outer_depth += 1;
        self.container(*b"[]", values, |this, value| this.value(value))?;
        self.outer_depth -= 1;
        Ok(())
    }

    /// Writes an object with these names. `write` writes the value for each.
    ///
    /// # Errors
    /// As [`value`](Self::value).
    pub fn object<T>(
        &mut self,
        members: &[(&str, T)],
        write: impl Fn(&mut Self, &T) -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.outer_depth += 1;
        self.container(*b"{}", members, |this, (name, value)| {
            this.name(name)?;
            write(this, value)
        })?;
        self.outer_depth -= 1;
        Ok(())
    }

    /// Writes a stored text. No edit moves a value to another level, so its depth needs no check.
    fn unparsed(&mut self, text: &[u8]) -> Result<(), Error> {
        if self.layout != Layout::default() {
            let value = Value::parse(text, self.meter)?;
            return self.value(&value);
        }
        self.out.extend_from_slice(text);
        self.count()
    }

    fn container<T>(
        &mut self,
        [opening, closing]: [u8; 2],
        items: impl IntoIterator<Item = T>,
        write: impl Fn(&mut Self, T) -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.out.push(opening);
        self.depth += 1;
        let mut is_empty = true;
        for item in items {
            if !is_empty {
                self.out.push(b',');
            }
            is_empty = false;
            self.begin_line()?;
            write(self, item)?;
        }
        self.depth -= 1;
        if !is_empty {
            self.begin_line()?;
        }
        self.out.push(closing);
        self.count()
    }

    fn begin_line(&mut self) -> Result<(), Error> {
        self.out.extend_from_slice(self.layout.newline);
        if !self.layout.indent.is_empty() {
            for _ in 0..self.depth {
                self.out.extend_from_slice(self.layout.indent);
                self.count()?;
            }
        }
        Ok(())
    }

    fn name(&mut self, name: &str) -> Result<(), Error> {
        self.scalar(name)?;
        self.out.push(b':');
        self.out.extend_from_slice(self.layout.space);
        Ok(())
    }

    fn scalar(&mut self, scalar: &(impl Serialize + ?Sized)) -> Result<(), Error> {
        serde_json::to_writer(&mut *self.out, scalar).map_err(Error::Text)?;
        self.count()
    }

    /// Checks the text's length against its limit, and charges the meter for the bytes that were
    /// written since the last call.
    fn count(&mut self) -> Result<(), Error> {
        if self.out.len() - self.start > self.len_max {
            return Err(Error::TooLong { len_max: self.len_max });
        }
        let new_len = self.out.len() - self.counted_len;
        self.counted_len = self.out.len();
        self.meter.spend(Cost::allocation(new_len))
    }
}

impl Value<'_> {
    /// Returns the value as compact text.
    ///
    /// # Errors
    /// The value is nested too deeply, or the meter has stopped the work.
    pub fn to_text(&self, meter: &mut dyn Meter) -> Result<Vec<u8>, Error> {
        let mut text = Vec::new();
        TextWriter::new(&mut text, Layout::default(), usize::MAX, meter).value(self)?;
        Ok(text)
    }
}
