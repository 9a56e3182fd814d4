//! Numbers of variable length (unsigned LEB128): seven bits in each byte, the lowest first. The high
//! bit says that another byte follows.
//!
//! This encoding is used in the heads and pages of collections, the votes of transactions, keyspace
//! events and the files of a history. These bytes are stored, so the encoding must never change.

/// Appends a number.
#[inline]
pub fn put_number(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0]);
}

/// Overwrites `place` with a number whose encoding is exactly as long as `place`.
#[inline]
pub fn overwrite_number(number: usize, place: &mut [u8]) {
    let last = place.len().saturating_sub(1);
    for (index, digit) in place.iter_mut().enumerate() {
        *digit = (number >> (7 * index)).to_le_bytes()[0] & 0x7f | u8::from(index < last) << 7;
    }
}

/// Returns how many bytes [`put_number`] appends.
#[must_use]
#[inline]
pub fn number_len(number: u64) -> usize {
    (number | 1).ilog2() as usize / 7 + 1
}

/// Takes a number from the front of `bytes`. Returns `None` if the number is truncated or longer
/// than ten bytes.
#[inline(always)]
pub fn take_number(bytes: &mut &[u8]) -> Option<u64> {
    // The fast paths cover one and two bytes, which is the length of nearly all numbers in the
    // nodes of a collection.
    let (number, rest) = match **bytes {
        [low @ ..0x80, ref rest @ ..] => (low.into(), rest),
        [low, high @ ..0x80, ref rest @ ..] => (u64::from(low & 0x7f) | u64::from(high) << 7, rest),
        _ => long_number(bytes)?,
    };
    *bytes = rest;
    Some(number)
}

/// Returns the number at the front of `bytes`, and the rest.
#[inline]
fn long_number(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let mut number = 0;
    for (index, byte) in bytes.iter().enumerate().take(u64::BITS.div_ceil(7) as usize) {
        number |= u64::from(byte & 0x7f) << (7 * index);
        if *byte < 0x80 {
            return Some((number, bytes.split_at(index + 1).1));
        }
    }
    None
}

/// Appends bytes, prefixed with their length.
#[inline]
pub fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    put_number(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

/// Takes what [`put_bytes`] has written from the front of `bytes`.
#[inline]
pub fn take_bytes<'b>(bytes: &mut &'b [u8]) -> Option<&'b [u8]> {
    let len = take_len(bytes)?;
    bytes.split_off(..len)
}

/// Takes a number that is a length from the front of `bytes`.
#[inline(always)]
pub fn take_len(bytes: &mut &[u8]) -> Option<usize> {
    take_number(bytes)?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_keep_their_stored_bytes() {
        for (number, stored) in [
            (0, &b"\0"[..]),
            (127, b"\x7f"),
            (128, b"\x80\x01"),
            (16_383, b"\xff\x7f"),
            (16_384, b"\x80\x80\x01"),
            (624_485, b"\xe5\x8e\x26"),
            (u64::MAX, b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"),
        ] {
            let mut written = Vec::new();
            put_number(number, &mut written);
            assert_eq!((written.as_slice(), number_len(number)), (stored, stored.len()));
            written.fill(0xaa);
            overwrite_number(number.try_into().unwrap(), &mut written);
            assert_eq!(written, stored);
            written.push(7);
            let mut rest = written.as_slice();
            assert_eq!((take_number(&mut rest), rest), (Some(number), &[7][..]));
        }
    }

    #[test]
    fn truncated_or_overlong_input_is_refused() {
        let eleven_bytes = b"\x80\x80\x80\x80\x80\x80\x80\x80\x80\x80\0";
        for mut bytes in [&b""[..], b"\x80", b"\x80\x80", eleven_bytes] {
            assert_eq!(take_number(&mut bytes), None);
        }
        assert_eq!(take_bytes(&mut &b"\x02ab"[..]), Some(&b"ab"[..]));
        assert_eq!(take_bytes(&mut &b"\x03ab"[..]), None);
    }
}
