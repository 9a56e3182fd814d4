//! Writes requests and replies.

use crate::number::push_decimal;

/// The version of the protocol that a client has asked for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Protocol {
    /// Version 2, which every client speaks.
    #[default]
    Resp2,
    /// Version 3, after `HELLO 3`.
    Resp3,
}

/// Appends replies to a buffer.
#[derive(Debug)]
pub struct Writer<'a> {
    out: &'a mut Vec<u8>,
    protocol: Protocol,
}

impl<'a> Writer<'a> {
    /// Returns a writer that appends to `out`.
    pub fn new(out: &'a mut Vec<u8>, protocol: Protocol) -> Self {
        Self { out, protocol }
    }

    /// Returns the total length of `out`.
    #[must_use]
    pub fn written_len(&self) -> usize {
        self.out.len()
    }

    /// Returns the version of the protocol.
    #[must_use]
    pub fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// Appends a simple string such as `OK`. Line breaks in the text become spaces.
    pub fn simple(&mut self, text: &str) {
        self.line(b'+', text.as_bytes());
    }

    /// Appends an error. The text begins with an upper-case word, such as `ERR`. Line breaks in it
    /// become spaces.
    pub fn error(&mut self, text: impl AsRef<[u8]>) {
        self.line(b'-', text.as_ref());
    }

    /// Appends a number.
    pub fn integer(&mut self, number: i64) {
        self.out.push(b':');
        if number < 0 {
            self.out.push(b'-');
        }
        push_decimal(self.out, number.unsigned_abs());
        self.end();
    }

    /// Appends a string of any bytes.
    pub fn bulk(&mut self, bytes: impl AsRef<[u8]>) {
        let bytes = bytes.as_ref();
        self.head(b'$', bytes.len());
        // Reserve space for the CR LF too. Otherwise appending it may double a buffer that the
        // bytes have just filled.
        self.out.reserve(bytes.len() + 2);
        self.out.extend_from_slice(bytes);
        self.end();
    }

    /// Appends a string of `len` bytes, which `fill` appends.
    pub fn bulk_of(&mut self, len: usize, fill: impl FnOnce(&mut Vec<u8>)) {
        self.head(b'$', len);
        fill(self.out);
        self.end();
    }

    /// Appends text that a RESP3 client shows as it is.
    pub fn verbatim(&mut self, text: &str) {
        self.verbatim_as(b"txt", text.as_bytes());
    }

    /// Appends a text with its format, which has three letters. In RESP2 it is a bulk string.
    pub fn verbatim_as(&mut self, format: &[u8], text: &[u8]) {
        if self.protocol == Protocol::Resp2 {
            return self.bulk(text);
        }
        self.line(b'=', (text.len() + 4).to_string().as_bytes());
        self.out.extend(format.iter().chain(b"   ").take(3).chain(b":"));
        self.out.extend_from_slice(text);
        self.out.extend_from_slice(b"\r\n");
    }

    /// Appends a number of any length. In RESP2 it is a bulk string. Line breaks become spaces.
    pub fn big_number(&mut self, digits: &[u8]) {
        let safe = |byte: &u8| if matches!(byte, b'\r' | b'\n') { b' ' } else { *byte };
        let digits: Vec<u8> = digits.iter().map(safe).collect();
        match self.protocol {
            Protocol::Resp2 => self.bulk(digits),
            Protocol::Resp3 => self.line(b'(', &digits),
        }
    }

    /// Returns the buffer, with everything written so far.
    pub fn buffer(&mut self) -> &mut Vec<u8> {
        self.out
    }

    /// Appends a boolean. In RESP2 it is 1 or 0.
    pub fn boolean(&mut self, is_true: bool) {
        match self.protocol {
            Protocol::Resp2 => self.integer(i64::from(is_true)),
            Protocol::Resp3 => {
                self.out.extend_from_slice(if is_true { b"#t\r\n" } else { b"#f\r\n" })
            }
        }
    }

    /// Appends a float that is already formatted. In RESP2 it is a bulk string.
    pub fn double(&mut self, number: &str) {
        match self.protocol {
            Protocol::Resp2 => self.bulk(number),
            Protocol::Resp3 => self.line(b',', number.as_bytes()),
        }
    }

    /// Appends a null value.
    pub fn null(&mut self) {
        self.out.extend_from_slice(match self.protocol {
            Protocol::Resp2 => b"$-1\r\n",
            Protocol::Resp3 => b"_\r\n",
        });
    }

    /// Appends a null array.
    pub fn null_array(&mut self) {
        self.out.extend_from_slice(match self.protocol {
            Protocol::Resp2 => b"*-1\r\n",
            Protocol::Resp3 => b"_\r\n",
        });
    }

    /// Begins an array. Its items follow.
    pub fn array(&mut self, count: usize) {
        self.head(b'*', count);
    }

    /// Begins a map. Its keys and values follow, each key before its value. In RESP2 it is an array.
    pub fn map(&mut self, pair_count: usize) {
        match self.protocol {
            Protocol::Resp2 => self.head(b'*', pair_count * 2),
            Protocol::Resp3 => self.head(b'%', pair_count),
        }
    }

    /// Begins a set. Its items follow. In RESP2 it is an array.
    pub fn set(&mut self, count: usize) {
        self.head(if self.protocol == Protocol::Resp2 { b'*' } else { b'~' }, count);
    }

    /// Begins a push message, which answers no request. Its items follow. In RESP2 it is an array.
    pub fn push(&mut self, count: usize) {
        self.head(if self.protocol == Protocol::Resp2 { b'*' } else { b'>' }, count);
    }

    /// Appends a reply that is already encoded.
    pub fn raw(&mut self, reply: &[u8]) {
        self.out.extend_from_slice(reply);
    }

    fn head(&mut self, kind: u8, number: usize) {
        self.out.push(kind);
        push_decimal(self.out, number as u64);
        self.end();
    }

    fn line(&mut self, kind: u8, text: &[u8]) {
        self.out.push(kind);
        let begin = self.out.len();
        self.out.extend_from_slice(text);
        if memchr::memchr2(b'\r', b'\n', text).is_some() {
            let written = self.out.iter_mut().skip(begin);
            written.filter(|byte| matches!(byte, b'\r' | b'\n')).for_each(|byte| *byte = b' ');
        }
        self.end();
    }

    fn end(&mut self) {
        self.out.extend_from_slice(b"\r\n");
    }
}

/// Appends a request: an array of bulk strings.
pub fn write_request<'a>(
    out: &mut Vec<u8>,
    args: impl IntoIterator<Item = &'a [u8], IntoIter: ExactSizeIterator>,
) {
    let args = args.into_iter();
    let mut writer = Writer::new(out, Protocol::Resp2);
    writer.array(args.len());
    args.for_each(|arg| writer.bulk(arg));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(protocol: Protocol, write: impl Fn(&mut Writer<'_>)) -> String {
        let mut out = Vec::new();
        write(&mut Writer::new(&mut out, protocol));
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn each_protocol_version_has_its_own_encodings() {
        let all = |writer: &mut Writer<'_>| {
            writer.simple("OK");
            writer.error("ERR a\r\nb");
            writer.integer(-42);
            writer.integer(i64::MIN);
            writer.bulk("a\r\n");
            writer.verbatim("x");
            writer.null();
            writer.null_array();
            writer.array(2);
            writer.map(1);
            writer.set(3);
        };
        let same = "+OK\r\n-ERR a  b\r\n:-42\r\n:-9223372036854775808\r\n$3\r\na\r\n\r\n";
        assert_eq!(
            written(Protocol::Resp2, all),
            format!("{same}$1\r\nx\r\n$-1\r\n*-1\r\n*2\r\n*2\r\n*3\r\n")
        );
        assert_eq!(
            written(Protocol::Resp3, all),
            format!("{same}=5\r\ntxt:x\r\n_\r\n_\r\n*2\r\n%1\r\n~3\r\n")
        );
    }

    #[test]
    fn a_request_is_an_array_of_bulk_strings() {
        let mut out = Vec::new();
        write_request(&mut out, [b"GET".as_slice(), b"key"]);
        assert_eq!(out, b"*2\r\n$3\r\nGET\r\n$3\r\nkey\r\n");
    }
}
