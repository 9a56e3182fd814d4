//! Parses requests, for servers. A request may arrive in any number of pieces.

use std::borrow::Cow;
use std::fmt;
use std::ops::Range;

use crate::inline::split_words;
use crate::number::parse_integer;

/// Longest line that announces a length, and longest inline command. The same as Redis's.
const LINE_LEN_MAX: usize = 64 * 1024;

/// The fast path gives up on a length that continues after it has reached this value, because
/// larger numbers need more checks.
const SHORT_NUMBER_MAX: usize = 1_000_000;

/// Between two requests, a reader keeps the capacity for this many arguments.
const KEPT_COUNT_MAX: usize = 1024;

/// The length of CR LF.
const LINE_END_LEN: usize = 2;

/// An argument of a request. Only inline commands with quotes need copies.
pub type Arg<'a> = Cow<'a, [u8]>;

/// The limits on the requests that a server accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The most arguments in a request.
    pub arg_count_max: usize,
    /// Longest argument in bytes.
    pub arg_len_max: usize,
}

/// Longest argument that Redis allows.
const ARG_LEN_CEILING: usize = 512 << 20;

/// Why the received bytes are not a valid request. Nothing more can be read from the connection
/// afterwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProtocolError {
    /// An inline command is longer than 64 KiB.
    InlineTooLong,
    /// The quotes of an inline command are not balanced.
    UnbalancedQuotes,
    /// The line with the number of arguments does not end within the limit.
    CountTooLong,
    /// The number of arguments is not a number, or is too high.
    InvalidCount,
    /// The line with an argument's length does not end within the limit.
    LengthTooLong,
    /// An argument begins with this byte instead of `$`.
    ExpectedBulk(u8),
    /// An argument's length is not a number, or is more than Redis allows.
    InvalidLength,
    /// An argument is longer than this.
    ArgumentTooLong(usize),
}

impl fmt::Display for ProtocolError {
    /// Writes the text that Redis uses.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Protocol error: ")?;
        match self {
            Self::InlineTooLong => f.write_str("too big inline request"),
            Self::UnbalancedQuotes => f.write_str("unbalanced quotes in request"),
            Self::CountTooLong => f.write_str("too big mbulk count string"),
            Self::InvalidCount => f.write_str("invalid multibulk length"),
            Self::LengthTooLong => f.write_str("too big bulk count string"),
            Self::ExpectedBulk(byte) => write!(f, "expected '$', got '{}'", char::from(*byte)),
            Self::InvalidLength => f.write_str("invalid bulk length"),
            Self::ArgumentTooLong(len_max) => {
                write!(f, "invalid bulk length: an argument has at most {len_max} bytes")
            }
        }
    }
}

impl std::error::Error for ProtocolError {}

/// Reads the requests of one connection. The reader remembers its progress in an incomplete
/// request, so that each byte is examined once, however the request is split.
#[derive(Debug)]
pub struct RequestReader {
    limits: Limits,
    /// The byte ranges of the arguments found so far, relative to the start of the request.
    found: Vec<Range<usize>>,
    /// The number of arguments still to come, or `None` before the count is known.
    left_count: Option<usize>,
    /// The number of bytes of the request that have been processed.
    offset: usize,
    /// The length limit of a `RESTORE` payload. It applies only if it is above the limit of other
    /// arguments.
    payload_len_max: usize,
    /// The length of the unfinished request's `RESTORE` payload, if it is longer than other
    /// arguments may be.
    payload_len: usize,
}

impl RequestReader {
    /// Returns a reader for a new connection.
    #[must_use]
    pub fn new(limits: Limits) -> Self {
        Self {
            limits,
            found: Vec::new(),
            left_count: None,
            offset: 0,
            payload_len_max: 0,
            payload_len: 0,
        }
    }

    /// Allows `RESTORE` payloads of up to `len_max` bytes. A payload holds a whole collection.
    pub fn allow_payloads(&mut self, len_max: usize) {
        self.payload_len_max = len_max;
    }

    /// Returns the length of the unfinished request's payload, if it is longer than other arguments
    /// may be, or else zero.
    #[must_use]
    pub fn long_payload_len(&self) -> usize {
        self.payload_len
    }

    /// Returns how many arguments of the unfinished request have arrived, and how many it has in all.
    #[must_use]
    pub fn unfinished_counts(&self) -> (usize, usize) {
        (self.found.len(), self.found.len() + self.left_count.unwrap_or(0))
    }

    /// Checks the length of the next argument.
    fn check_len(&mut self, len: usize, input: &[u8]) -> Result<(), ProtocolError> {
        if len <= self.limits.arg_len_max {
            return Ok(());
        }
        let is_restore = |name: &[u8]| name.eq_ignore_ascii_case(b"restore");
        let len_max = match &self.found[..] {
            [name, _, _] if input.get(name.clone()).is_some_and(is_restore) => {
                self.payload_len_max.max(self.limits.arg_len_max)
            }
            _ => self.limits.arg_len_max,
        };
        if len > len_max {
            return Err(ProtocolError::ArgumentTooLong(len_max));
        }
        self.payload_len = len;
        Ok(())
    }

    /// Reads the request at the beginning of `input`, and puts its arguments into `args`. Returns
    /// the request's length, or `None` if it is not complete. In that case, call again with the
    /// same bytes followed by more.
    ///
    /// An empty line and an empty array are requests without arguments, to be ignored.
    ///
    /// # Errors
    /// [`ProtocolError`]. Nothing more can be read from this connection.
    pub fn read<'a>(
        &mut self,
        input: &'a [u8],
        args: &mut Vec<Arg<'a>>,
    ) -> Result<Option<usize>, ProtocolError> {
        args.clear();
        match input.first() {
            None => return Ok(None),
            Some(b'*') => {}
            Some(_) => return read_inline(input, args),
        }
        if self.left_count.is_none()
            && let Some(len) = self.read_whole(input, args)
        {
            return Ok(Some(len));
        }
        args.clear();
        if !self.read_array(input)? {
            return Ok(None);
        }
        let found = self.found.drain(..);
        args.extend(found.map(|range| Cow::Borrowed(input.get(range).unwrap_or_default())));
        self.found.shrink_to(KEPT_COUNT_MAX);
        self.left_count = None;
        self.payload_len = 0;
        Ok(Some(std::mem::take(&mut self.offset)))
    }

    /// The fast path for an array that is complete and valid, as nearly all are. Returns the
    /// request's length, or `None` for any other array.
    fn read_whole<'a>(&self, input: &'a [u8], args: &mut Vec<Arg<'a>>) -> Option<usize> {
        let (count, mut rest) = read_short_number(input, b'*')?;
        if count > self.limits.arg_count_max {
            return None;
        }
        for _ in 0..count {
            let (len, text) = read_short_number(rest, b'$')?;
            if len > self.limits.arg_len_max {
                return None;
            }
            let (arg, end) = text.split_at_checked(len)?;
            args.push(Cow::Borrowed(arg));
            rest = end.get(LINE_END_LEN..)?;
        }
        Some(input.len() - rest.len())
    }

    /// Continues to read an array, and returns whether all of it has arrived.
    fn read_array(&mut self, input: &[u8]) -> Result<bool, ProtocolError> {
        let mut left_count = match self.left_count {
            Some(left_count) => left_count,
            None => {
                let line = read_line(input, 0, ProtocolError::CountTooLong)?;
                let Some((count, len)) = line else { return Ok(false) };
                let count = parse_integer(count.get(1..).unwrap_or_default());
                let count = count.ok_or(ProtocolError::InvalidCount)?.max(0);
                let count = usize::try_from(count).unwrap_or(usize::MAX);
                if count > self.limits.arg_count_max {
                    return Err(ProtocolError::InvalidCount);
                }
                self.offset = len;
                count
            }
        };
        while left_count > 0 {
            self.left_count = Some(left_count);
            let line = read_line(input, self.offset, ProtocolError::LengthTooLong)?;
            let Some((line, line_len)) = line else { return Ok(false) };
            let Some((b'$', digits)) = line.split_first() else {
                return Err(ProtocolError::ExpectedBulk(line.first().copied().unwrap_or(b'\r')));
            };
            let len = parse_integer(digits).and_then(|len| usize::try_from(len).ok());
            let len = len.filter(|len| *len <= ARG_LEN_CEILING);
            let len = len.ok_or(ProtocolError::InvalidLength)?;
            self.check_len(len, input)?;
            let start = self.offset + line_len;
            if input.len() < start + len + LINE_END_LEN {
                return Ok(false);
            }
            self.found.push(start..start + len);
            self.offset = start + len + LINE_END_LEN;
            left_count -= 1;
        }
        Ok(true)
    }
}

/// Reads a line with `kind` and a number of a few digits. Returns the number and what follows the line.
fn read_short_number(input: &[u8], kind: u8) -> Option<(usize, &[u8])> {
    let (mut number, mut rest) = match input {
        [first, b'0', b'\r', _, rest @ ..] if *first == kind => return Some((0, rest)),
        [first, digit @ b'1'..=b'9', rest @ ..] if *first == kind => {
            (usize::from(digit - b'0'), rest)
        }
        _ => return None,
    };
    loop {
        match rest {
            [digit @ b'0'..=b'9', tail @ ..] if number < SHORT_NUMBER_MAX => {
                number = number * 10 + usize::from(digit - b'0');
                rest = tail;
            }
            [b'\r', _, tail @ ..] => return Some((number, tail)),
            _ => return None,
        }
    }
}

/// Returns the line that begins at `offset` without its CR LF, and its length including the CR LF.
/// Fails with `too_long` if the line does not end within the limit.
fn read_line(
    input: &[u8],
    offset: usize,
    too_long: ProtocolError,
) -> Result<Option<(&[u8], usize)>, ProtocolError> {
    let rest = input.get(offset..).unwrap_or_default();
    let searched = rest.get(..LINE_LEN_MAX).unwrap_or(rest);
    match memchr::memchr(b'\r', searched) {
        Some(len) if rest.len() < len + LINE_END_LEN => Ok(None),
        Some(len) => Ok(rest.get(..len).map(|line| (line, len + LINE_END_LEN))),
        None if rest.len() > LINE_LEN_MAX => Err(too_long),
        None => Ok(None),
    }
}

fn read_inline<'a>(
    input: &'a [u8],
    args: &mut Vec<Arg<'a>>,
) -> Result<Option<usize>, ProtocolError> {
    let searched = input.get(..LINE_LEN_MAX).unwrap_or(input);
    let Some(len) = memchr::memchr(b'\n', searched) else {
        let is_too_long = input.len() > LINE_LEN_MAX;
        return if is_too_long { Err(ProtocolError::InlineTooLong) } else { Ok(None) };
    };
    let line = input.get(..len).unwrap_or_default();
    let words = split_words(line.strip_suffix(b"\r").unwrap_or(line));
    args.extend(words.ok_or(ProtocolError::UnbalancedQuotes)?.into_iter().map(Cow::Owned));
    Ok(Some(len + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: Limits = Limits { arg_count_max: 1000, arg_len_max: 100 };

    /// Reads all requests of a stream that arrives in pieces of these lengths.
    fn read_all(
        stream: &[u8],
        mut piece_len: impl FnMut() -> usize,
    ) -> Result<Vec<Vec<Vec<u8>>>, ProtocolError> {
        let (mut reader, mut requests) = (RequestReader::new(LIMITS), Vec::new());
        let (mut begin, mut end) = (0, 0);
        while end < stream.len() {
            end = (end + piece_len()).min(stream.len());
            let mut args = Vec::new();
            while let Some(len) = reader.read(&stream[begin..end], &mut args)? {
                requests.push(args.drain(..).map(Cow::into_owned).collect());
                begin += len;
            }
        }
        assert_eq!(begin, end, "the last request is whole");
        Ok(requests)
    }

    #[test]
    fn requests_are_parsed_the_same_however_the_stream_is_split() {
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..200 {
            let (mut stream, mut sent) = (Vec::new(), Vec::new());
            for _ in 0..rng.usize(1..6) {
                let arg = |rng: &mut fastrand::Rng| -> Vec<u8> {
                    (0..rng.usize(0..20)).map(|_| *rng.choice(b"\r\n*$ab\0").unwrap()).collect()
                };
                let args: Vec<_> = (0..rng.usize(1..5)).map(|_| arg(&mut rng)).collect();
                crate::write_request(&mut stream, args.iter().map(Vec::as_slice));
                sent.push(args);
            }
            let piece_len_max = rng.usize(2..40);
            assert_eq!(read_all(&stream, || rng.usize(1..piece_len_max)), Ok(sent));
        }
    }

    #[test]
    fn inline_commands_and_arrays_may_follow_each_other() {
        let stream = b"PING\r\n\r\n*0\r\n*-1\r\n*1\r\n$4\r\nPING\r\nset k \"a b\"\n";
        let words = |words: &[&str]| words.iter().map(|w| w.as_bytes().to_vec()).collect();
        let expected: Vec<Vec<Vec<u8>>> = vec![
            words(&["PING"]),
            vec![],
            vec![],
            vec![],
            words(&["PING"]),
            words(&["set", "k", "a b"]),
        ];
        assert_eq!(read_all(stream, || 1), Ok(expected.clone()));
        assert_eq!(read_all(stream, || usize::MAX / 2), Ok(expected));
    }

    #[test]
    fn an_invalid_request_is_refused_without_waiting_for_its_end() {
        use ProtocolError::*;
        let long = vec![b'1'; LINE_LEN_MAX + 1];
        for (input, error) in [
            (&b"*x\r\n"[..], InvalidCount),
            (b"*1001\r\n", InvalidCount),
            (b"*99999999999999999999\r\n", InvalidCount),
            (b"*1\r\n:1\r\n", ExpectedBulk(b':')),
            (b"*1\r\n\r\n", ExpectedBulk(b'\r')),
            (b"*1\r\n$-1\r\n", InvalidLength),
            (b"*1\r\n$101\r\n", ArgumentTooLong(100)),
            (b"*1\r\n$x\r\n", InvalidLength),
            (b"\"a\r\n", UnbalancedQuotes),
            (&long, InlineTooLong),
            (&[b"*", &long[..]].concat(), CountTooLong),
            (&[b"*1\r\n$", &long[..]].concat(), LengthTooLong),
        ] {
            let found = RequestReader::new(LIMITS).read(input, &mut Vec::new());
            assert_eq!(found, Err(error), "{}", input.get(..20).unwrap_or(input).escape_ascii());
        }
        let at_the_limit = [b"*1\r\n$100\r\n".as_slice(), &[b'v'; 100], b"\r\n"].concat();
        let found = RequestReader::new(LIMITS).read(&at_the_limit, &mut Vec::new());
        assert_eq!(found, Ok(Some(at_the_limit.len())));
    }
}
