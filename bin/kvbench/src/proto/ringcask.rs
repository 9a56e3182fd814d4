//! Ringcask's protocol in the native dialect: one line for each message.
//!
//! | request | replies |
//! |---|---|
//! | `get key` | `get_success key value`, `get_error key not found`, `get_error key reason` |
//! | `put key value` | `put_success key`, `put_update key`, `put_error key reason`, `put_unknown key reason` |
//! | `delete key` | `delete_success key`, `delete_error key not found`, `delete_error key reason`, `delete_unknown key reason` |
//! | `scan cursor count` | `scan_item key value` for each entry, then `scan_success next items`; `scan_error cursor reason` |
//! | all | `server_not_responsible`, `server_write_lock`, `server_stopped`, `error what` |
//!
//! Requests end in LF, replies in CR LF. This program's keys and values need no escapes, so replies
//! are not unescaped either. A value that contains an escape counts as wrong. See
//! `docs/reference/line-protocol.md`.

use std::io::Write as _;

use super::{Kind, Outcome, Step, Wire, line};

/// Ringcask's line protocol.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ringcask;

impl Wire for Ringcask {
    fn get(self, out: &mut Vec<u8>, key: &[u8]) {
        out.extend_from_slice(b"get ");
        out.extend_from_slice(key);
        out.push(b'\n');
    }

    fn set(
        self,
        out: &mut Vec<u8>,
        key: &[u8],
        _value_len: usize,
        fill: impl FnOnce(&mut Vec<u8>),
    ) {
        out.extend_from_slice(b"put ");
        out.extend_from_slice(key);
        out.push(b' ');
        fill(out);
        out.push(b'\n');
    }

    fn delete(self, out: &mut Vec<u8>, key: &[u8]) {
        out.extend_from_slice(b"delete ");
        out.extend_from_slice(key);
        out.push(b'\n');
    }

    fn scan(self, out: &mut Vec<u8>, cursor: &[u8], count: u32) {
        out.extend_from_slice(b"scan ");
        out.extend_from_slice(if cursor.is_empty() { b"-" } else { cursor });
        // Writing to a vector cannot fail.
        writeln!(out, " {count}").ok();
    }

    fn reply<'a>(self, kind: Kind, key: &[u8], input: &'a [u8], searched: usize) -> Step<'a> {
        // Reject a wrong first byte at once, or a long line of another protocol would be read to
        // its end.
        if !matches!(input.first(), None | Some(b'g' | b'p' | b'd' | b's' | b'e')) {
            return Step::Nonsense;
        }
        if kind == Kind::Scan {
            return parse_scan_reply(input);
        }
        let Some((line, len)) = line(input, searched) else { return Step::More };
        let space = memchr::memchr(b' ', line).unwrap_or(line.len());
        let (verb, rest) = line.split_at(space);
        let outcome = match (kind, verb) {
            (Kind::Get, b"get_success") => match after_key(key, rest) {
                Some([b' ', value @ ..]) => Outcome::Value(value),
                _ => Outcome::OtherKey(line),
            },
            (Kind::Get, b"get_error") | (Kind::Delete, b"delete_error") => {
                match after_key(key, rest) {
                    Some(b" not found") => Outcome::NotFound,
                    Some(_) => Outcome::Refused(line),
                    None => Outcome::OtherKey(line),
                }
            }
            (Kind::Set, b"put_success" | b"put_update") | (Kind::Delete, b"delete_success") => {
                match after_key(key, rest) {
                    Some([]) => Outcome::Stored,
                    _ => Outcome::OtherKey(line),
                }
            }
            (Kind::Set, b"put_error") => Outcome::Refused(line),
            (Kind::Set, b"put_unknown") | (Kind::Delete, b"delete_unknown") => {
                Outcome::Unknown(line)
            }
            (
                _,
                b"error" | b"server_not_responsible" | b"server_write_lock" | b"server_stopped",
            ) => Outcome::Refused(line),
            _ => return Step::Nonsense,
        };
        Step::Reply { len, outcome }
    }
}

/// Parses the answer to a scan, which has several lines.
fn parse_scan_reply(input: &[u8]) -> Step<'_> {
    let mut at = 0;
    loop {
        let (items, rest) = input.split_at(at);
        let Some((line, len)) = line(rest, 0) else { return Step::More };
        at += len;
        let outcome = match line.split(|&byte| byte == b' ').next() {
            Some(b"scan_item") => continue,
            Some(b"scan_success") => {
                let next = line.split(|&byte| byte == b' ').nth(1).unwrap_or_default();
                Outcome::Scanned { items, next: if next == b"end" { b"" } else { next } }
            }
            Some(b"scan_error" | b"error" | b"server_stopped") => Outcome::Refused(line),
            _ => return Step::Nonsense,
        };
        return Step::Reply { len: at, outcome };
    }
}

/// Returns the key and value of each entry of a scan.
pub(crate) fn items(lines: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    lines.split(|&byte| byte == b'\n').filter_map(|line| {
        let item = line.strip_suffix(b"\r")?.strip_prefix(b"scan_item ")?;
        let (key, value) = item.split_at_checked(memchr::memchr(b' ', item)?)?;
        Some((key, value.get(1..)?))
    })
}

/// Strips a leading space and `key` from `rest`. Returns `None` if `rest` does not begin with them.
fn after_key<'a>(key: &[u8], rest: &'a [u8]) -> Option<&'a [u8]> {
    rest.strip_prefix(b" ")?.strip_prefix(key)
}

#[cfg(test)]
mod tests {
    use super::super::testing::{check, check_nonsense};
    use super::*;
    use protocol::{Dialect, Reply, Request};
    use std::borrow::Cow;

    #[test]
    fn requests_are_lines() {
        let mut out = Vec::new();
        Ringcask.get(&mut out, b"key");
        Ringcask.set(&mut out, b"key", 5, |out| out.extend_from_slice(b"value"));
        Ringcask.scan(&mut out, b"", 7);
        Ringcask.scan(&mut out, b"17-1-6b", 100);
        assert_eq!(out, b"get key\nput key value\nscan - 7\nscan 17-1-6b 100\n");
    }

    #[test]
    fn replies_are_read_in_any_chunks() {
        check(Ringcask, Kind::Get, b"get_success key value\r\n", Outcome::Value(b"value"));
        check(Ringcask, Kind::Get, b"get_success key \r\n", Outcome::Value(b""));
        check(Ringcask, Kind::Get, b"get_success key a b\r\n", Outcome::Value(b"a b"));
        check(Ringcask, Kind::Get, b"get_error key not found\r\n", Outcome::NotFound);
        check(Ringcask, Kind::Set, b"put_success key\r\n", Outcome::Stored);
        check(Ringcask, Kind::Set, b"put_update key\r\n", Outcome::Stored);
        check(Ringcask, Kind::Delete, b"delete_success key\r\n", Outcome::Stored);
        check(Ringcask, Kind::Delete, b"delete_error key not found\r\n", Outcome::NotFound);
        let found = b"scan_item a 1 2\r\nscan_item b \r\n".as_slice();
        let whole = [found, b"scan_success 7-1-62 2\r\n"].concat();
        check(Ringcask, Kind::Scan, &whole, Outcome::Scanned { items: found, next: b"7-1-62" });
        let two = [(b"a".as_slice(), b"1 2".as_slice()), (b"b", b"")];
        assert!(items(found).eq(two));
        let end = Outcome::Scanned { items: b"", next: b"" };
        check(Ringcask, Kind::Scan, b"scan_success end 0\r\n", end);
        let refused = Outcome::Refused(b"scan_error - damaged");
        check(Ringcask, Kind::Scan, b"scan_error - damaged\r\n", refused);
    }

    #[test]
    fn requests_and_replies_match_those_of_the_protocol_crate() {
        let key = || Cow::Borrowed(b"key".as_slice());
        let value = || Cow::Borrowed(b"some value".as_slice());
        let mut line = Vec::new();
        Ringcask.set(&mut line, b"key", 10, |out| out.extend_from_slice(b"some value"));
        let mut expected = Vec::new();
        Request::Put { key: key(), value: value() }.encode_into(&mut expected);
        Ringcask.get(&mut line, b"key");
        Request::Get { key: key() }.encode_into(&mut expected);
        assert_eq!(line, expected);

        let reason = || Cow::Borrowed("disk full");
        for (kind, reply, outcome) in [
            (Kind::Set, Reply::PutSuccess { key: key(), value: value() }, Outcome::Stored),
            (Kind::Set, Reply::PutUpdate { key: key(), value: value() }, Outcome::Stored),
            (
                Kind::Set,
                Reply::PutError { key: key(), reason: reason() },
                Outcome::Refused(b"put_error key disk full"),
            ),
            (
                Kind::Set,
                Reply::PutUnknown { key: key(), reason: reason() },
                Outcome::Unknown(b"put_unknown key disk full"),
            ),
            (
                Kind::Get,
                Reply::GetSuccess { key: key(), value: value() },
                Outcome::Value(b"some value"),
            ),
            (Kind::Get, Reply::GetNotFound { key: key() }, Outcome::NotFound),
            (
                Kind::Get,
                Reply::GetError { key: key(), reason: reason() },
                Outcome::Refused(b"get_error key disk full"),
            ),
            (
                Kind::Set,
                Reply::NotResponsible { ranges: "".into() },
                Outcome::Refused(b"server_not_responsible"),
            ),
            (Kind::Set, Reply::WriteLock, Outcome::Refused(b"server_write_lock")),
            (Kind::Get, Reply::Stopped, Outcome::Refused(b"server_stopped")),
            (Kind::Get, Reply::Error { what: reason() }, Outcome::Refused(b"error disk full")),
        ] {
            let mut line = Vec::new();
            reply.encode_into(Dialect::Native, &mut line);
            check(Ringcask, kind, &line, outcome);
        }
    }

    #[test]
    fn a_reply_to_another_key_is_noticed() {
        for (kind, words) in [
            (Kind::Get, b"get_success kex value".as_slice()),
            (Kind::Get, b"get_success key2 value"),
            (Kind::Get, b"get_error other not found"),
            (Kind::Set, b"put_success key2"),
            (Kind::Set, b"put_update"),
        ] {
            check(Ringcask, kind, &[words, b"\r\n"].concat(), Outcome::OtherKey(words));
        }
    }

    #[test]
    fn replies_of_other_protocols_are_rejected() {
        check_nonsense(
            Ringcask,
            &[
                (Kind::Get, b"-ERR unknown"),
                (Kind::Get, b"$5\r\n"),
                (Kind::Get, b"END\r\n"),
                (Kind::Set, b"get_success key value\r\n"),
                (Kind::Get, b"put_success key\r\n"),
                (Kind::Get, b"GET_SUCCESS key value\r\n"),
            ],
        );
    }
}
