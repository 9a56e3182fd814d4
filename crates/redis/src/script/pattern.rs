//! Matches Lua 5.1's string patterns.
//!
//! This follows `lstrlib.c` step by step, with its error texts and its quirks: a pattern ends at a
//! zero byte, and a mistake in a pattern is reported only when the search reaches it. Unlike the
//! original, this version checks the clock, because a search can take exponential time, and limits
//! its recursion.

use std::ops::Range;

use super::deadline;
use super::limits::{TOO_LONG, WORK_LEN_MAX};

/// Maximum number of captures, as in Lua.
const CAPTURE_COUNT_MAX: usize = 32;

/// Maximum nesting of repetitions, optional items and parentheses during a search. Each level takes
/// a stack frame.
const DEPTH_MAX: usize = 1000;

const INVALID_INDEX: &str = "invalid capture index";

/// The result of a search, or the text of an error.
type Outcome<T> = Result<T, &'static str>;

/// What a pair of parentheses has matched.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Capture {
    Unfinished(usize),
    Position(usize),
    Text(usize, usize),
}

/// The value of a capture.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Captured {
    Text(Range<usize>),
    /// A position capture, counted from 1.
    Position(usize),
}

/// A search in a text. In its methods, `at` is an offset in the text, and `item` is an offset in
/// the pattern.
#[derive(Debug)]
pub(super) struct Matcher<'a> {
    text: &'a [u8],
    pattern: &'a [u8],
    captures: Vec<Capture>,
    depth: usize,
    /// The bytes examined since the last check of the clock.
    work_len: usize,
}

/// Returns the byte at `offset`, or past the end the zero that terminates a C string.
fn byte_at(bytes: &[u8], offset: usize) -> u8 {
    bytes.get(offset).copied().unwrap_or(0)
}

/// Returns whether `%class` matches a byte.
fn is_in_class(byte: u8, class: u8) -> bool {
    let is_in = match class.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b' ' | b'\t'..=b'\r'),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return byte == class,
    };
    is_in == class.is_ascii_lowercase()
}

/// Returns whether a set matches a byte. `set` is what follows `[`, including the `]`.
fn is_in_set(byte: u8, set: &[u8]) -> bool {
    let (mut rest, is_positive) = set.strip_prefix(b"^").map_or((set, true), |rest| (rest, false));
    loop {
        let is_in;
        (is_in, rest) = match rest {
            [] | [_] => return !is_positive,
            [b'%', class, rest @ ..] => (is_in_class(byte, *class), rest),
            [low, b'-', high, rest @ ..] if !rest.is_empty() => {
                ((*low..=*high).contains(&byte), rest)
            }
            [own, rest @ ..] => (*own == byte, rest),
        };
        if is_in {
            return is_positive;
        }
    }
}

impl<'a> Matcher<'a> {
    pub(super) fn new(text: &'a [u8], pattern: &'a [u8]) -> Self {
        Self { text, pattern, captures: Vec::new(), depth: 0, work_len: 0 }
    }

    /// Returns the first match that begins at one of `starts`.
    pub(super) fn find(&mut self, starts: Range<usize>) -> Outcome<Option<Range<usize>>> {
        for start in starts {
            self.captures.clear();
            if let Some(end) = self.descend(start, 0)? {
                return Ok(Some(start..end));
            }
        }
        Ok(None)
    }

    /// Returns the number of captures of the last match.
    pub(super) fn capture_count(&self) -> usize {
        self.captures.len()
    }

    /// Returns a capture of the last match. Without parentheses, the first is the `whole` match.
    pub(super) fn capture(&self, index: usize, whole: &Range<usize>) -> Outcome<Captured> {
        match self.captures.get(index) {
            None if index == 0 => Ok(Captured::Text(whole.clone())),
            None => Err(INVALID_INDEX),
            Some(Capture::Unfinished(_)) => Err("unfinished capture"),
            Some(Capture::Position(at)) => Ok(Captured::Position(at + 1)),
            Some(Capture::Text(begin, end)) => Ok(Captured::Text(*begin..*end)),
        }
    }

    /// Returns a part of the text.
    pub(super) fn part(&self, range: Range<usize>) -> &'a [u8] {
        self.text.get(range).unwrap_or_default()
    }

    /// Accounts for work, and fails if the script has run out of time.
    pub(super) fn spend(&mut self, len: usize) -> Outcome<()> {
        self.work_len += len;
        if self.work_len >= WORK_LEN_MAX {
            self.work_len = 0;
            if deadline::is_over() {
                return Err(TOO_LONG);
            }
        }
        Ok(())
    }

    /// Matches the rest of the pattern, and returns where the match ends.
    fn descend(&mut self, at: usize, item: usize) -> Outcome<Option<usize>> {
        if self.depth > DEPTH_MAX {
            return Err("pattern too complex");
        }
        self.depth += 1;
        let end = self.match_rest(at, item);
        self.depth -= 1;
        end
    }

    fn match_rest(&mut self, mut at: usize, mut item: usize) -> Outcome<Option<usize>> {
        loop {
            self.spend(1)?;
            let next = match (byte_at(self.pattern, item), byte_at(self.pattern, item + 1)) {
                (0, _) => return Ok(Some(at)),
                (b'$', 0) => return Ok((at == self.text.len()).then_some(at)),
                (b'(', b')') => return self.open(Capture::Position(at), at, item + 2),
                (b'(', _) => return self.open(Capture::Unfinished(at), at, item + 1),
                (b')', _) => return self.close(at, item + 1),
                (b'%', b'b') => self.balanced(at, item + 2)?.map(|end| (end, item + 4)),
                (b'%', b'f') => self.frontier(at, item + 2)?.map(|end| (at, end)),
                (b'%', digit @ b'0'..=b'9') => self.repeated(at, digit)?.map(|end| (end, item + 2)),
                _ => {
                    let class = item..self.class_end(item)?;
                    let is_match = self.is_match(at, &class)?;
                    match byte_at(self.pattern, class.end) {
                        b'?' => {
                            if is_match && let Some(end) = self.descend(at + 1, class.end + 1)? {
                                return Ok(Some(end));
                            }
                            Some((at, class.end + 1))
                        }
                        b'*' => return self.longest(at, &class),
                        b'+' if is_match => return self.longest(at + 1, &class),
                        b'-' => return self.shortest(at, &class),
                        _ => is_match.then_some((at + 1, class.end)),
                    }
                }
            };
            let Some(next) = next else { return Ok(None) };
            (at, item) = next;
        }
    }

    /// Returns where the class that begins at `item` ends: a byte, `.`, `%a` or `[set]`.
    #[inline]
    fn class_end(&mut self, item: usize) -> Outcome<usize> {
        let byte = |offset| byte_at(self.pattern, offset);
        match (byte(item), byte(item + 1)) {
            (b'%', 0) => Err("malformed pattern (ends with '%')"),
            (b'%', _) => Ok(item + 2),
            (b'[', first) => {
                let mut end = item + 1 + usize::from(first == b'^');
                loop {
                    end += match byte(end) {
                        0 => return Err("malformed pattern (missing ']')"),
                        b'%' if byte(end + 1) != 0 => 2,
                        _ => 1,
                    };
                    if byte(end) == b']' {
                        return self.spend(end - item).map(|()| end + 1);
                    }
                }
            }
            _ => Ok(item + 1),
        }
    }

    /// Returns whether the text has a byte of this class at `at`.
    #[inline]
    fn is_match(&mut self, at: usize, class: &Range<usize>) -> Outcome<bool> {
        self.spend(class.len())?;
        let Some(byte) = self.text.get(at).copied() else { return Ok(false) };
        Ok(match self.pattern.get(class.clone()).unwrap_or_default() {
            [b'.'] => true,
            [own] => *own == byte,
            [b'%', class] => is_in_class(byte, *class),
            [_, set @ ..] => is_in_set(byte, set),
            [] => false,
        })
    }

    /// Matches `*` and `+`, which are greedy.
    fn longest(&mut self, at: usize, class: &Range<usize>) -> Outcome<Option<usize>> {
        let mut last = at;
        while self.is_match(last, class)? {
            last += 1;
        }
        for at in (at..last + 1).rev() {
            if let Some(end) = self.descend(at, class.end + 1)? {
                return Ok(Some(end));
            }
        }
        Ok(None)
    }

    /// Matches `-`, which is lazy.
    fn shortest(&mut self, mut at: usize, class: &Range<usize>) -> Outcome<Option<usize>> {
        loop {
            let end = self.descend(at, class.end + 1)?;
            if end.is_some() || !self.is_match(at, class)? {
                return Ok(end);
            }
            at += 1;
        }
    }

    fn open(&mut self, capture: Capture, at: usize, item: usize) -> Outcome<Option<usize>> {
        if self.captures.len() >= CAPTURE_COUNT_MAX {
            return Err("too many captures");
        }
        self.captures.push(capture);
        let end = self.descend(at, item)?;
        if end.is_none() {
            self.captures.pop();
        }
        Ok(end)
    }

    fn close(&mut self, at: usize, item: usize) -> Outcome<Option<usize>> {
        let open = self.captures.iter().enumerate().rev().find_map(|(index, capture)| {
            if let Capture::Unfinished(begin) = capture { Some((index, *begin)) } else { None }
        });
        let (index, begin) = open.ok_or("invalid pattern capture")?;
        self.set_capture(index, Capture::Text(begin, at));
        let end = self.descend(at, item)?;
        if end.is_none() {
            self.set_capture(index, Capture::Unfinished(begin));
        }
        Ok(end)
    }

    fn set_capture(&mut self, index: usize, capture: Capture) {
        if let Some(place) = self.captures.get_mut(index) {
            *place = capture;
        }
    }

    /// Matches `%b()`. Returns the offset after the closing byte.
    fn balanced(&mut self, at: usize, item: usize) -> Outcome<Option<usize>> {
        let (open, close) = (byte_at(self.pattern, item), byte_at(self.pattern, item + 1));
        if open == 0 || close == 0 {
            return Err("unbalanced pattern");
        }
        if byte_at(self.text, at) != open {
            return Ok(None);
        }
        let mut open_count = 1_usize;
        for (offset, byte) in self.text.iter().enumerate().skip(at + 1) {
            self.spend(1)?;
            if *byte != close {
                open_count += usize::from(*byte == open);
            } else if open_count == 1 {
                return Ok(Some(offset + 1));
            } else {
                open_count -= 1;
            }
        }
        Ok(None)
    }

    /// Matches `%f[set]`. Returns the offset in the pattern after the set.
    fn frontier(&mut self, at: usize, item: usize) -> Outcome<Option<usize>> {
        if byte_at(self.pattern, item) != b'[' {
            return Err("missing '[' after '%f' in pattern");
        }
        let end = self.class_end(item)?;
        let set = self.pattern.get(item + 1..end).unwrap_or_default();
        let [before, here] = [at.wrapping_sub(1), at].map(|at| byte_at(self.text, at));
        Ok((!is_in_set(before, set) && is_in_set(here, set)).then_some(end))
    }

    /// Matches a back reference such as `%1`. Returns the offset after the matched text.
    fn repeated(&mut self, at: usize, digit: u8) -> Outcome<Option<usize>> {
        let captured = match self.captures.get(usize::from(digit.wrapping_sub(b'1'))) {
            None | Some(Capture::Unfinished(_)) => return Err(INVALID_INDEX),
            Some(Capture::Position(_)) => return Ok(None),
            Some(Capture::Text(begin, end)) => self.part(*begin..*end),
        };
        self.spend(captured.len())?;
        let rest = self.text.get(at..).unwrap_or_default();
        Ok(rest.starts_with(captured).then_some(at + captured.len()))
    }
}
