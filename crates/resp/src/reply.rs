//! Parses replies, for clients.

use std::fmt;

use crate::number::parse_integer;

/// Longest line that announces a length or contains an integer.
const HEAD_LEN_MAX: usize = 32;

/// The longest string, and the most items, that a reply may announce. It is twice what Redis
/// allows.
const COUNT_MAX: usize = 1 << 30;

/// The deepest nesting of arrays. `JSON.RESP` returns the 128 levels of a document, and a
/// transaction and forwarding add a few.
const DEPTH_MAX: usize = 160;

/// A reply. Its strings borrow from the received bytes.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply<'a> {
    /// A simple string.
    Simple(&'a [u8]),
    /// An error.
    Error(&'a [u8]),
    /// A number.
    Integer(i64),
    /// A bulk or verbatim string.
    Bulk(&'a [u8]),
    /// A null value or a null array.
    Null,
    /// An array or a set.
    Array(Vec<Reply<'a>>),
    /// A map.
    Map(Vec<(Reply<'a>, Reply<'a>)>),
    /// A float, as it was written.
    Float(&'a [u8]),
    /// A boolean.
    Boolean(bool),
}

/// The bytes are not a valid reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Invalid;

impl fmt::Display for Invalid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("this is no reply of the Redis protocol")
    }
}

impl std::error::Error for Invalid {}

/// Parses the reply at the beginning of `input`. Returns the reply and its length, or `None` if it
/// is not complete.
///
/// # Errors
/// [`Invalid`] if the bytes cannot be the beginning of a reply.
pub fn read_reply(input: &[u8]) -> Result<Option<(Reply<'_>, usize)>, Invalid> {
    read(input, 0)
}

fn read(input: &[u8], depth: usize) -> Result<Option<(Reply<'_>, usize)>, Invalid> {
    let Some(kind) = input.first() else { return Ok(None) };
    if !b"+-:$*_,#%~=(>".contains(kind) || depth > DEPTH_MAX {
        return Err(Invalid);
    }
    let is_text = matches!(kind, b'+' | b'-' | b'(' | b',');
    let searched = if is_text { input } else { input.get(..HEAD_LEN_MAX).unwrap_or(input) };
    let Some(end) = memchr::memchr(b'\n', searched) else {
        return if searched.len() < input.len() { Err(Invalid) } else { Ok(None) };
    };
    let head = input.get(1..end).and_then(|head| head.strip_suffix(b"\r")).ok_or(Invalid)?;
    let (rest, head_len) = (input.get(end + 1..).unwrap_or_default(), end + 1);
    let reply = match kind {
        b'+' => Reply::Simple(head),
        b'-' => Reply::Error(head),
        b':' => Reply::Integer(parse_integer(head).ok_or(Invalid)?),
        b',' | b'(' => Reply::Float(head),
        b'#' => Reply::Boolean(head == b"t"),
        b'_' => Reply::Null,
        _ if head == b"-1" => Reply::Null,
        _ => {
            let count = parse_integer(head).and_then(|count| usize::try_from(count).ok());
            let count = count.filter(|count| *count <= COUNT_MAX).ok_or(Invalid)?;
            let found = match kind {
                b'$' | b'=' => read_bulk(rest, count, *kind == b'=')?,
                b'%' => read_map(rest, count, depth)?,
                _ => read_items(rest, count, depth)?.map(|(all, len)| (Reply::Array(all), len)),
            };
            return Ok(found.map(|(reply, len)| (reply, head_len + len)));
        }
    };
    Ok(Some((reply, head_len)))
}

fn read_bulk(
    input: &[u8],
    len: usize,
    has_format: bool,
) -> Result<Option<(Reply<'_>, usize)>, Invalid> {
    let Some((text, end)) = input.split_at_checked(len) else { return Ok(None) };
    match end {
        [b'\r', b'\n', ..] => {
            // A verbatim string begins with its format, such as `txt:`.
            let text = if has_format { text.get(4..).ok_or(Invalid)? } else { text };
            Ok(Some((Reply::Bulk(text), len + 2)))
        }
        [] | [b'\r'] => Ok(None),
        _ => Err(Invalid),
    }
}

type Items<'a> = (Vec<Reply<'a>>, usize);

fn read_items(input: &[u8], count: usize, depth: usize) -> Result<Option<Items<'_>>, Invalid> {
    let (mut items, mut offset) = (Vec::new(), 0);
    for _ in 0..count {
        let rest = input.get(offset..).unwrap_or_default();
        let Some((item, len)) = read(rest, depth + 1)? else { return Ok(None) };
        items.push(item);
        offset += len;
    }
    Ok(Some((items, offset)))
}

fn read_map(
    input: &[u8],
    count: usize,
    depth: usize,
) -> Result<Option<(Reply<'_>, usize)>, Invalid> {
    let items = read_items(input, count.checked_mul(2).ok_or(Invalid)?, depth)?;
    Ok(items.map(|(items, len)| {
        let (mut items, mut pairs) = (items.into_iter(), Vec::with_capacity(count));
        while let (Some(key), Some(value)) = (items.next(), items.next()) {
            pairs.push((key, value));
        }
        (Reply::Map(pairs), len)
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_is_returned_only_once_it_is_complete() {
        use Reply::*;
        for (input, reply) in [
            (&b"+OK\r\n"[..], Simple(b"OK")),
            (b"-ERR no\r\n", Error(b"ERR no")),
            (b":-7\r\n", Integer(-7)),
            (b"$4\r\na\r\nb\r\n", Bulk(b"a\r\nb")),
            (b"$0\r\n\r\n", Bulk(b"")),
            (b"$-1\r\n", Null),
            (b"*-1\r\n", Null),
            (b"_\r\n", Null),
            (b",1.5\r\n", Float(b"1.5")),
            (b"#t\r\n", Boolean(true)),
            (b"=7\r\ntxt:abc\r\n", Bulk(b"abc")),
            (b"*2\r\n:1\r\n*1\r\n+a\r\n", Array(vec![Integer(1), Array(vec![Simple(b"a")])])),
            (b"%1\r\n+a\r\n:1\r\n", Map(vec![(Simple(b"a"), Integer(1))])),
            (b"~0\r\n", Array(vec![])),
        ] {
            for len in 0..input.len() {
                assert_eq!(read_reply(&input[..len]), Ok(None), "{}", input.escape_ascii());
            }
            let more = [input, b"+more\r\n"].concat();
            assert_eq!(read_reply(&more), Ok(Some((reply, input.len()))));
        }
    }

    #[test]
    fn an_invalid_reply_is_rejected() {
        let deep = b"*1\r\n".repeat(DEPTH_MAX + 2);
        let endless = [b"$".as_slice(), &[b'1'; HEAD_LEN_MAX]].concat();
        for input in [&b"END\r\n"[..], b"$x\r\n", b"$1\r\nab\r\n", b":1.5\r\n", &deep, &endless] {
            assert_eq!(read_reply(input), Err(Invalid), "{}", input.escape_ascii());
        }
    }
}
