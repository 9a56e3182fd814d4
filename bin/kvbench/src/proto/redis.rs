//! Redis's protocol. Requests are arrays of bulk strings, written with `crates/resp`.

use resp::{Protocol, Reply, Writer, read_reply, write_request};

use super::{Kind, Outcome, Step, Wire};

/// Redis's protocol.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Redis {
    /// Number of keys that each set stores in a transaction; 0 means plain sets.
    pub(crate) transaction_keys: u16,
}

impl Redis {
    /// Parses the replies to a transaction. The reply to `EXEC` gives the outcome.
    fn transaction_reply(self, input: &[u8]) -> Step<'_> {
        let (mut len, mut last) = (0, Reply::Null);
        for _ in 0..u32::from(self.transaction_keys) + 2 {
            match read_reply(input.get(len..).unwrap_or_default()) {
                Ok(Some((reply, reply_len))) => (len, last) = (len + reply_len, reply),
                Ok(None) => return Step::More,
                Err(_) => return Step::Nonsense,
            }
        }
        match last {
            Reply::Error(text) => Step::Reply { len, outcome: Outcome::Refused(text) },
            Reply::Array(all) if all.iter().all(|it| matches!(it, Reply::Simple(b"OK"))) => {
                Step::Reply { len, outcome: Outcome::Stored }
            }
            _ => Step::Nonsense,
        }
    }
}

impl Wire for Redis {
    fn get(self, out: &mut Vec<u8>, key: &[u8]) {
        write_request(out, [b"GET", key]);
    }

    fn set(self, out: &mut Vec<u8>, key: &[u8], value_len: usize, fill: impl FnOnce(&mut Vec<u8>)) {
        if self.transaction_keys > 0 {
            let mut value = Vec::with_capacity(value_len);
            fill(&mut value);
            write_request(out, [&b"MULTI"[..]]);
            for index in 0..self.transaction_keys {
                write_request(
                    out,
                    [b"SET", &[key, format!("+{index}").as_bytes()].concat()[..], &value],
                );
            }
            return write_request(out, [&b"EXEC"[..]]);
        }
        let mut writer = Writer::new(out, Protocol::Resp2);
        writer.array(3);
        writer.bulk("SET");
        writer.bulk(key);
        writer.bulk_of(value_len, fill);
    }

    fn delete(self, out: &mut Vec<u8>, key: &[u8]) {
        write_request(out, [b"DEL", key]);
    }

    fn reply<'a>(self, kind: Kind, _key: &[u8], input: &'a [u8], _searched: usize) -> Step<'a> {
        if self.transaction_keys > 0 {
            return self.transaction_reply(input);
        }
        let (reply, len) = match read_reply(input) {
            Ok(Some(found)) => found,
            Ok(None) => return Step::More,
            Err(_) => return Step::Nonsense,
        };
        let outcome = match (kind, reply) {
            (_, Reply::Error(text)) => Outcome::Refused(text),
            (Kind::Get, Reply::Bulk(value)) => Outcome::Value(value),
            (Kind::Get, Reply::Null) | (Kind::Delete, Reply::Integer(0)) => Outcome::NotFound,
            (Kind::Set, Reply::Simple(b"OK")) | (Kind::Delete, Reply::Integer(1)) => {
                Outcome::Stored
            }
            _ => return Step::Nonsense,
        };
        Step::Reply { len, outcome }
    }
}

/// Appends a `WAIT`, which blocks until `copies` replicas have received all writes of this
/// connection.
pub(crate) fn wait(out: &mut Vec<u8>, copies: u32) {
    write_request(out, [b"WAIT".as_slice(), copies.to_string().as_bytes(), b"30000"]);
}

/// Parses the reply to [`wait`]: the number of replicas, and the reply's length; `None` if it is incomplete.
pub(crate) fn waited(input: &[u8]) -> Option<(Option<u32>, usize)> {
    match read_reply(input) {
        Ok(Some((Reply::Integer(count), len))) => Some((u32::try_from(count).ok(), len)),
        Ok(Some((_, len))) => Some((None, len)),
        Ok(None) => None,
        Err(_) => Some((None, input.len())),
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{check, check_nonsense, in_any_chunks};
    use super::*;

    const PLAIN: Redis = Redis { transaction_keys: 0 };

    #[test]
    fn a_transaction_is_one_request_with_the_outcome_of_its_exec() {
        let (wire, mut out) = (Redis { transaction_keys: 2 }, Vec::new());
        wire.set(&mut out, b"k", 1, |out| out.push(b'v'));
        let text = String::from_utf8(out).unwrap();
        let words: Vec<_> = text.lines().filter(|line| !line.starts_with(['*', '$'])).collect();
        assert_eq!(words.join(" "), "MULTI SET k+0 v SET k+1 v EXEC");
        let replies = |last: &str| format!("+OK\r\n+QUEUED\r\n+QUEUED\r\n{last}").into_bytes();
        check(wire, Kind::Set, &replies("*2\r\n+OK\r\n+OK\r\n"), Outcome::Stored);
        check(wire, Kind::Set, &replies("-OOM y\r\n"), Outcome::Refused(b"OOM y"));
        check_nonsense(wire, &[(Kind::Set, &replies("*-1\r\n"))]);
    }

    #[test]
    fn requests_are_arrays_of_bulk_strings() {
        let mut out = Vec::new();
        PLAIN.get(&mut out, b"key");
        assert_eq!(out, b"*2\r\n$3\r\nGET\r\n$3\r\nkey\r\n");
        out.clear();
        PLAIN.set(&mut out, b"key", 5, |out| out.extend_from_slice(b"value"));
        assert_eq!(out, b"*3\r\n$3\r\nSET\r\n$3\r\nkey\r\n$5\r\nvalue\r\n");
    }

    #[test]
    fn replies_are_read_in_any_chunks() {
        check(PLAIN, Kind::Get, b"$5\r\nvalue\r\n", Outcome::Value(b"value"));
        check(PLAIN, Kind::Get, b"$0\r\n\r\n", Outcome::Value(b""));
        check(PLAIN, Kind::Get, b"$4\r\na\r\nb\r\n", Outcome::Value(b"a\r\nb"));
        check(PLAIN, Kind::Get, b"$-1\r\n", Outcome::NotFound);
        check(PLAIN, Kind::Get, b"-ERR x\r\n", Outcome::Refused(b"ERR x"));
        check(PLAIN, Kind::Set, b"+OK\r\n", Outcome::Stored);
        check(PLAIN, Kind::Set, b"-OOM y\r\n", Outcome::Refused(b"OOM y"));
        let long = [b"$40\r\n".as_slice(), &[b'v'; 40], b"\r\n"].concat();
        check(PLAIN, Kind::Get, &long, Outcome::Value(&[b'v'; 40]));
    }

    #[test]
    fn a_wait_is_answered_with_the_number_of_copies() {
        let mut out = Vec::new();
        wait(&mut out, 2);
        assert_eq!(out, b"*3\r\n$4\r\nWAIT\r\n$1\r\n2\r\n$5\r\n30000\r\n");
        assert_eq!(waited(b":2\r"), None);
        assert_eq!(waited(b":2\r\n:1"), Some((Some(2), 4)));
        assert_eq!(waited(b"-ERR no\r\n"), Some((None, 9)));
    }

    #[test]
    fn replies_of_other_protocols_are_rejected() {
        check_nonsense(
            PLAIN,
            &[
                (Kind::Get, b"END\r\n"),
                (Kind::Get, b"error unknown verb\r\n"),
                (Kind::Get, b"+OK\r\n"),
                (Kind::Get, b"$x\r\n"),
                (Kind::Get, b"$99999999999999\r\n"),
                (Kind::Get, b"$1\r\nab\r\n"),
                (Kind::Set, b"STORED\r\n"),
                (Kind::Set, b"$1\r\na\r\n"),
                (Kind::Set, b"+QUEUED\r\n"),
                (Kind::Get, b"$111111111111111111111111111111111111"),
            ],
        );
        assert_eq!(in_any_chunks(PLAIN, Kind::Get, b"key", b""), Step::More);
    }
}
