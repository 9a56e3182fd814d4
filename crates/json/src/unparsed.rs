//! Lazy parsing: parses only the parts of a stored document that some paths reach.
//!
//! A stored text is valid and compact, so the end of a value can be found by counting brackets and
//! quotes. That is many times faster than parsing. A value that no path enters stays
//! [`Value::Unparsed`], and is copied verbatim when the document is written again.
//!
//! ```text
//! {"a":{"b":1,"c":[2]},"d":[3]}    with the path $.a.b    { a: { b: 1, c: `[2]` }, d: `[3]` }
//! ```

use crate::cost::{Cost, Meter, STEP_LEN};
use crate::error::Error;
use crate::path::Path;
use crate::value::{CONTAINER_LEN, ELEMENT_LEN, MEMBER_LEN, Members, Value};

/// With more paths than this the whole text is parsed, because each path may walk over what is
/// already parsed.
const PATH_COUNT_MAX: usize = 8;

/// The scanner processes this many bytes at once where it can.
const WORD_LEN: usize = size_of::<u64>();

/// A word with 1 in each byte.
const ONES: u64 = u64::MAX / 0xff;

/// The bit by which `{` and `}` differ from `[` and `]`, in each byte of a word.
const CURLY_BITS: u64 = ONES * 0x20;

/// How much a caller needs of the values that a path matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Detail {
    /// The caller only writes, replaces, merges or removes a match.
    Text,
    /// The caller needs a match's type, and either its scalar value or its children's positions and
    /// names.
    Children,
    /// The caller needs everything inside a match.
    Whole,
}

impl<'t> Value<'t> {
    /// Parses as much of a text as the paths need. The text must be one that a
    /// [`TextWriter`](crate::TextWriter) has written with the default layout.
    ///
    /// # Errors
    /// A part that is parsed is not valid JSON, or the meter has stopped the work.
    pub fn parse_for(
        text: &'t [u8],
        paths: &[&Path],
        detail: Detail,
        meter: &mut dyn Meter,
    ) -> Result<Self, Error> {
        if paths.len() > PATH_COUNT_MAX {
            return Self::parse(text, meter);
        }
        let mut root = Self::Unparsed(text);
        for path in paths {
            path.parse_along(&mut root, detail, meter)?;
        }
        Ok(root)
    }

    /// Parses the value to the given detail, where it is not parsed that far yet.
    pub(crate) fn parse_to(&mut self, detail: Detail, meter: &mut dyn Meter) -> Result<(), Error> {
        match (detail, &*self) {
            (Detail::Children, &Self::Unparsed(text)) => *self = parse_one_level(text, meter)?,
            (Detail::Whole, &Self::Unparsed(text)) => *self = Self::parse(text, meter)?,
            (Detail::Whole, _) => {
                let mut index = 0;
                while let Some(child) = self.child_mut(index) {
                    child.parse_to(Detail::Whole, meter)?;
                    index += 1;
                }
            }
            (Detail::Text | Detail::Children, _) => {}
        }
        Ok(())
    }
}

/// Returns a scalar, or an array or an object whose children are unparsed.
fn parse_one_level<'t>(text: &'t [u8], meter: &mut dyn Meter) -> Result<Value<'t>, Error> {
    let [opening @ (b'[' | b'{'), inside @ .., _] = text else { return Value::parse(text, meter) };
    meter.spend(Cost { step_count: 1 + text.len() / STEP_LEN, memory_len: CONTAINER_LEN })?;
    let mut items = items_in(inside);
    if *opening == b'[' {
        let mut elements = Vec::new();
        for element in items {
            meter.spend(Cost { step_count: 1, memory_len: ELEMENT_LEN })?;
            elements.push(Value::Unparsed(element));
        }
        return Ok(Value::Array(elements));
    }
    let mut members = Box::<Members<'t>>::default();
    while let Some((name, value)) = items.next().zip(items.next()) {
        meter.spend(Cost { step_count: 1, memory_len: ELEMENT_LEN + MEMBER_LEN })?;
        let Value::String(name) = Value::parse(name, meter)? else {
            // The text is not valid JSON. Let the full parser produce the error.
            return Value::parse(text, meter);
        };
        members.insert(name, Value::Unparsed(value));
    }
    Ok(Value::Object(members))
}

/// Splits the inside of an array or object at its top-level commas and colons.
fn items_in(mut rest: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let item = rest.split_off(..Scanner::default().first_item_len(rest));
        rest.split_off_first();
        item
    })
}

/// The state of a scan through JSON text.
#[derive(Default)]
struct Scanner {
    /// The number of open arrays and objects.
    depth: u64,
    is_in_string: bool,
    /// Whether the last byte began an escape.
    is_escaped: bool,
}

impl Scanner {
    /// Returns the offset of the first comma or colon outside all brackets and strings, or else the
    /// text's length.
    fn first_item_len(mut self, text: &[u8]) -> usize {
        let mut rest = text;
        while !rest.is_empty() {
            if let Some((word, later)) = rest.split_first_chunk()
                && self.try_pass_word(u64::from_le_bytes(*word))
            {
                rest = later;
                continue;
            }
            let (bytes, later) = rest.split_at(rest.len().min(WORD_LEN));
            if let Some(index) = bytes.iter().position(|byte| !self.try_pass_byte(*byte)) {
                return text.len() - rest.len() + index;
            }
            rest = later;
        }
        text.len()
    }

    /// Advances over a byte. Returns `false` if the byte ends the item.
    #[inline(always)]
    fn try_pass_byte(&mut self, byte: u8) -> bool {
        match byte {
            _ if self.is_escaped => self.is_escaped = false,
            b'\\' => self.is_escaped = true,
            b'"' => self.is_in_string = !self.is_in_string,
            _ if self.is_in_string => {}
            b'[' | b'{' => self.depth += 1,
            b']' | b'}' => self.depth = self.depth.saturating_sub(1),
            b',' | b':' => return self.depth > 0,
            _ => {}
        }
        true
    }

    /// Advances over eight bytes at once. Returns `false`, without advancing, if they contain an
    /// escape or the item may end among them. As in simdjson, the parity of the quotes so far tells
    /// which bytes are in strings.
    #[inline(always)]
    fn try_pass_word(&mut self, word: u64) -> bool {
        if self.is_escaped || marks(word, b'\\') != 0 {
            return false;
        }
        let in_string = running_sums(marks(word, b'"') + u64::from(self.is_in_string)) & ONES;
        let count_of =
            |bracket| last_byte(running_sums(marks(word | CURLY_BITS, bracket) & !in_string));
        let closed_count = count_of(b'}');
        if closed_count >= self.depth && in_string != ONES {
            return false;
        }
        self.depth = self.depth + count_of(b'{') - closed_count;
        self.is_in_string = last_byte(in_string) == 1;
        true
    }
}

/// Returns a word with 1 in each byte where `word` has the byte `wanted`, and 0 in the others.
#[inline(always)]
fn marks(word: u64, wanted: u8) -> u64 {
    let low_bits = ONES * 0x7f;
    let differences = word ^ (ONES * u64::from(wanted));
    // In `nonzero`, the highest bit of each byte is set if any bit of that byte is set in
    // `differences`.
    let nonzero = ((differences & low_bits) + low_bits) | differences;
    (!nonzero >> 7) & ONES
}

/// Returns the prefix sums of a word's bytes: each byte plus all earlier ones. No sum may
/// exceed 255.
#[inline(always)]
fn running_sums(word: u64) -> u64 {
    word.wrapping_mul(ONES)
}

#[inline(always)]
fn last_byte(word: u64) -> u64 {
    word >> (u64::BITS - u8::BITS)
}
