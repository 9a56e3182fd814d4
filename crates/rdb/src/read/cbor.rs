//! Converts a JSON document from CBOR (RFC 8949) to text.
//!
//! RedisJSON saves documents as CBOR from version 4 of its encoding on. All lengths are definite.
//! An array of numbers of one type is a *typed array* (RFC 8746): a tag for the type, and one byte
//! string with all numbers in little-endian order.
//!
//! No tree is built, so memory is needed only for the text.

use ciborium_ll::{Decoder, Header, simple};
use half::{bf16, f16};
use serde::Serialize;

/// The maximum nesting depth of arrays and objects. Neither RedisJSON nor Ringcask stores deeper
/// documents.
const DEPTH_MAX: usize = 128;

/// The tags of typed arrays.
mod tag {
    pub(super) const U8: u64 = 64;
    pub(super) const U16: u64 = 69;
    pub(super) const U32: u64 = 70;
    pub(super) const U64: u64 = 71;
    pub(super) const I8: u64 = 72;
    pub(super) const I16: u64 = 77;
    pub(super) const I32: u64 = 78;
    pub(super) const I64: u64 = 79;
    pub(super) const F16: u64 = 84;
    pub(super) const F32: u64 = 85;
    pub(super) const F64: u64 = 86;
    /// RedisJSON's own tag, because the RFC has none for bfloat16.
    pub(super) const BF16: u64 = 1 << 16;
}

/// Converts a document to JSON text. Returns `None` unless `cbor` is exactly one value that JSON
/// can represent.
///
/// The conversion stops early once the text is longer than `len_max`, so the caller must check the
/// length.
pub(super) fn to_text(cbor: &[u8], len_max: u64) -> Option<Vec<u8>> {
    let mut converter = Converter { rest: cbor, text: Vec::new(), len_max };
    let is_whole = converter.value(0).is_some() && converter.rest.is_empty();
    (is_whole || converter.is_too_long()).then_some(converter.text)
}

/// A conversion in progress. Its methods return `None` to abort it.
struct Converter<'c> {
    rest: &'c [u8],
    text: Vec<u8>,
    len_max: u64,
}

impl Converter<'_> {
    fn is_too_long(&self) -> bool {
        self.text.len() as u64 > self.len_max
    }

    fn header(&mut self) -> Option<Header> {
        let mut decoder = Decoder::from(self.rest);
        let header = decoder.pull().ok()?;
        self.rest.split_off(..decoder.offset())?;
        Some(header)
    }

    /// Converts a value that is nested within `depth` arrays and objects.
    fn value(&mut self, depth: usize) -> Option<()> {
        match self.header()? {
            Header::Simple(simple::NULL) => self.write(()),
            Header::Simple(simple::FALSE) => self.write(false),
            Header::Simple(simple::TRUE) => self.write(true),
            Header::Positive(number) => self.write(number),
            Header::Negative(number) => self.write(-1 - i64::try_from(number).ok()?),
            Header::Float(number) => self.write(number),
            Header::Text(Some(len)) => self.string(len),
            _ if depth == DEPTH_MAX => None,
            Header::Array(Some(count)) => {
                self.list(*b"[]", 0..count, |this, _| this.value(depth + 1))
            }
            Header::Map(Some(count)) => {
                self.list(*b"{}", 0..count, |this, _| this.member(depth + 1))
            }
            Header::Tag(tag) => self.typed_array(tag),
            _ => None,
        }
    }

    fn member(&mut self, depth: usize) -> Option<()> {
        let Header::Text(Some(len)) = self.header()? else { return None };
        self.string(len)?;
        self.text.push(b':');
        self.value(depth)
    }

    fn string(&mut self, len: usize) -> Option<()> {
        let bytes = self.rest.split_off(..len)?;
        self.write(str::from_utf8(bytes).ok()?)
    }

    /// Converts a typed array. 16-bit floats are written with the digits of an `f32`, as in
    /// RedisJSON's replies: 0.3 stays 0.3.
    fn typed_array(&mut self, tag: u64) -> Option<()> {
        match tag {
            tag::U8 => self.numbers(u8::from_le_bytes),
            tag::U16 => self.numbers(u16::from_le_bytes),
            tag::U32 => self.numbers(u32::from_le_bytes),
            tag::U64 => self.numbers(u64::from_le_bytes),
            tag::I8 => self.numbers(i8::from_le_bytes),
            tag::I16 => self.numbers(i16::from_le_bytes),
            tag::I32 => self.numbers(i32::from_le_bytes),
            tag::I64 => self.numbers(i64::from_le_bytes),
            tag::F16 => self.numbers(|bytes| f16::from_le_bytes(bytes).to_f32()),
            tag::BF16 => self.numbers(|bytes| bf16::from_le_bytes(bytes).to_f32()),
            tag::F32 => self.numbers(f32::from_le_bytes),
            tag::F64 => self.numbers(f64::from_le_bytes),
            _ => None,
        }
    }

    fn numbers<const LEN: usize, N: Serialize>(&mut self, parse: fn([u8; LEN]) -> N) -> Option<()> {
        let Header::Bytes(Some(len)) = self.header()? else { return None };
        let (numbers, []) = self.rest.split_off(..len)?.as_chunks() else { return None };
        self.list(*b"[]", numbers, |this, bytes| this.write(parse(*bytes)))
    }

    /// Writes items between two brackets, with commas between them.
    fn list<T>(
        &mut self,
        [opening, closing]: [u8; 2],
        items: impl IntoIterator<Item = T>,
        write_item: impl Fn(&mut Self, T) -> Option<()>,
    ) -> Option<()> {
        self.text.push(opening);
        for (index, item) in items.into_iter().enumerate() {
            if self.is_too_long() {
                return None;
            }
            if index > 0 {
                self.text.push(b',');
            }
            write_item(self, item)?;
        }
        self.text.push(closing);
        Some(())
    }

    fn write(&mut self, scalar: impl Serialize) -> Option<()> {
        serde_json::to_writer(&mut self.text, &scalar).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text_of(cbor: &[u8]) -> Option<String> {
        to_text(cbor, u64::MAX).map(|text| String::from_utf8(text).unwrap())
    }

    #[test]
    fn each_kind_of_value_becomes_its_text() {
        for (cbor, text) in [
            (&b"\x83\xf6\xf4\xf5"[..], "[null,false,true]"),
            (b"\x1b\xff\xff\xff\xff\xff\xff\xff\xff", "18446744073709551615"),
            (b"\x3b\x7f\xff\xff\xff\xff\xff\xff\xff", "-9223372036854775808"),
            (b"\x83\xf9\x3c\x00\xfa\x47\xc3\x50\x00\xf9\x80\x00", "[1.0,100000.0,-0.0]"),
            (b"\xfb\x3f\xf1\x99\x99\x99\x99\x99\x9a", "1.1"),
            (b"\x64\"\n\xc3\xbc", r#""\"\nü""#),
            (b"\xa2\x61z\x80\x61a\xa0", r#"{"z":[],"a":{}}"#),
            (b"\xd8\x40\x42\x01\xff", "[1,255]"),
            (b"\xd8\x45\x42\xfe\xff", "[65534]"),
            (b"\xd8\x46\x44\xfe\xff\xff\xff", "[4294967294]"),
            (b"\xd8\x47\x48\xfe\xff\xff\xff\xff\xff\xff\xff", "[18446744073709551614]"),
            (b"\xd8\x48\x42\x01\xff", "[1,-1]"),
            (b"\xd8\x4d\x42\xfe\xff", "[-2]"),
            (b"\xd8\x4e\x44\xfe\xff\xff\xff", "[-2]"),
            (b"\xd8\x4f\x48\xfe\xff\xff\xff\xff\xff\xff\xff", "[-2]"),
            (b"\xd8\x54\x44\x00\x3e\x00\xc0", "[1.5,-2.0]"),
            (b"\xd8\x55\x44\x9a\x99\x99\x3e", "[0.3]"),
            (b"\xd8\x56\x48\x9a\x99\x99\x99\x99\x99\xf1\x3f", "[1.1]"),
            (b"\xda\x00\x01\x00\x00\x42\xc0\x3f", "[1.5]"),
        ] {
            assert_eq!(text_of(cbor).as_deref(), Some(text));
            for len in 0..cbor.len() {
                assert_eq!(text_of(&cbor[..len]), None, "{text}, cut after {len} bytes");
            }
        }
    }

    #[test]
    fn what_json_cannot_hold_is_refused() {
        for (cbor, what) in [
            (&b"\x01\x02"[..], "two values"),
            (b"\x41a", "bytes"),
            (b"\x61\xff", "no UTF-8"),
            (b"\xa1\x01\x02", "a number as a name"),
            (b"\x3b\x80\0\0\0\0\0\0\0", "a number below 64 bits"),
            (b"\xd8\x41\x42\x00\x01", "an unknown tag"),
            (b"\xd8\x45\x43abc", "half a number"),
            (b"\x9b\xff\xff\xff\xff\xff\xff\xff\xff\x01", "a wrong count"),
        ] {
            assert_eq!(text_of(cbor), None, "{what}");
        }
    }

    #[test]
    fn nesting_and_length_are_limited() {
        let nested = |depth| [vec![0x81; depth], vec![0x01]].concat();
        assert!(text_of(&nested(DEPTH_MAX)).is_some());
        assert_eq!(text_of(&nested(DEPTH_MAX + 1)), None);
        let falses = [vec![0x98, 200], vec![0xf4; 200]].concat();
        assert_eq!(to_text(&falses, 10).unwrap(), b"[false,false");
    }
}
