//! Splits a query into tokens. As in Redis, the longest match wins, so `covid-19` is a word and a
//! negative number. Bytes that begin no token act as separators.

use super::{Dialect, Fit};
use crate::words::{is_escapable, is_in_word};

/// The bytes that are tokens on their own. A quote is such a token only if it is not closed.
const SIGNS: &[u8] = b"\"|(){}[]:-~*%";

/// A piece of a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Token<'a> {
    Term(Term<'a>),
    /// One of [`SIGNS`], or the `@` before a name.
    Sign(u8),
    /// `ismissing(@name)`, with that name.
    IsMissing(&'a [u8]),
    /// `=>`.
    Arrow,
    End,
}

/// A search term, with any stars around it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Term<'a> {
    pub(super) form: Form,
    /// The term's text, with backslashes but without quotes, stars and `$`.
    pub(super) text: &'a [u8],
    pub(super) fit: Fit,
}

/// How a term is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    Word,
    Number,
    Parameter,
    Quoted,
}

impl Fit {
    /// Returns the kind of match that the stars before and after a text ask for.
    pub(super) fn by_stars(has_star_before: bool, has_star_behind: bool) -> Self {
        match (has_star_before, has_star_behind) {
            (false, false) => Self::Whole,
            (false, true) => Self::Prefix,
            (true, false) => Self::Suffix,
            (true, true) => Self::Infix,
        }
    }
}

impl<'a> Token<'a> {
    /// Returns the token at the start of `text`, and its length. Returns `None` at a separator.
    pub(super) fn at(text: &'a [u8], dialect: Dialect) -> Option<(Self, usize)> {
        if let Some((name, len)) = missing_name(text) {
            return Some((Self::IsMissing(name), len));
        }
        if let Some((term, len)) = Term::at(text, dialect) {
            return Some((Self::Term(term), len));
        }
        match text {
            [] => Some((Self::End, 0)),
            [b'=', b'>', ..] => Some((Self::Arrow, 2)),
            [b'@', name @ ..] if word_len(name) > 0 => Some((Self::Sign(b'@'), 1)),
            [sign, ..] => SIGNS.contains(sign).then_some((Self::Sign(*sign), 1)),
        }
    }

    /// Returns the form of a term that has no stars.
    pub(super) fn plain_form(self) -> Option<Form> {
        if let Self::Term(Term { form, fit: Fit::Whole, .. }) = self { Some(form) } else { None }
    }
}

impl<'a> Term<'a> {
    fn at(text: &'a [u8], dialect: Dialect) -> Option<(Self, usize)> {
        let has_star_before = text.starts_with(b"*");
        let rest = text.strip_prefix(b"*").unwrap_or(text);
        let (form, inner, len) = match rest {
            [b'$', name @ ..] if word_len(name) > 0 => {
                let len = word_len(name);
                (Form::Parameter, name.get(..len)?, 1 + len)
            }
            [b'\'', ..] if dialect == Dialect::One => return None,
            [quote @ (b'"' | b'\''), inner @ ..] => {
                let len = escaped_len(inner, |byte| byte != *quote);
                inner.get(len)?;
                (Form::Quoted, inner.get(..len)?, 2 + len)
            }
            _ => match (number_len(rest, dialect), word_len(rest)) {
                (0, 0) => return None,
                (len, word_len) if len >= word_len => (Form::Number, rest.get(..len)?, len),
                (_, len) => (Form::Word, rest.get(..len)?, len),
            },
        };
        let has_star_behind = rest.get(len) == Some(&b'*');
        let fit = Fit::by_stars(has_star_before, has_star_behind);
        let star_count = usize::from(has_star_before) + usize::from(has_star_behind);
        Some((Self { form, text: inner, fit }, len + star_count))
    }
}

/// If `text` begins with `ismissing(@name)`, returns the name and the length of the whole token.
fn missing_name(text: &[u8]) -> Option<(&[u8], usize)> {
    const KEYWORD: &[u8] = b"ismissing";
    let (keyword, rest) = text.split_at_checked(KEYWORD.len())?;
    if !keyword.eq_ignore_ascii_case(KEYWORD) {
        return None;
    }
    let rest = rest.trim_ascii_start().strip_prefix(b"(")?.trim_ascii_start().strip_prefix(b"@")?;
    let (name, rest) = rest.split_at(word_len(rest));
    let rest = rest.trim_ascii_start().strip_prefix(b")")?;
    Some((name, text.len() - rest.len()))
}

/// Returns the length of the longest prefix in which each byte is wanted or follows a backslash.
pub(super) fn escaped_len(text: &[u8], is_wanted: impl Fn(u8) -> bool) -> usize {
    let mut len = 0;
    loop {
        match text.get(len..) {
            Some([b'\\', _, ..]) => len += 2,
            Some([byte, ..]) if is_wanted(*byte) => len += 1,
            _ => return len,
        }
    }
}

/// Returns the length of the word with which `text` begins.
pub(super) fn word_len(text: &[u8]) -> usize {
    let mut len = 0;
    loop {
        match text.get(len..) {
            Some([b'\\', byte, ..]) if is_escapable(*byte) => len += 2,
            Some([byte, ..]) if is_in_word(*byte) => len += 1,
            _ => return len,
        }
    }
}

/// Returns the length of the number with which `text` begins, such as `-1.5e3` or `inf`.
fn number_len(text: &[u8], dialect: Dialect) -> usize {
    let signs: &[u8] = if dialect == Dialect::One { b"-" } else { b"-+" };
    let is_at = |offset, bytes: &[u8]| text.get(offset).is_some_and(|byte| bytes.contains(byte));
    let past_sign = |offset| offset + usize::from(is_at(offset, signs));
    let past_digits = |offset| {
        let count = text.iter().skip(offset).take_while(|byte| byte.is_ascii_digit()).count();
        (count > 0).then_some(offset + count)
    };
    let start = past_sign(0);
    let Some(mut len) = past_digits(start) else {
        // Accept `inf` only as a whole word. So, unlike in Redis, `-info` negates a word.
        let rest = text.get(start..).unwrap_or_default();
        return if rest.starts_with(b"inf") && word_len(rest) == 3 { start + 3 } else { 0 };
    };
    if is_at(len, b".") {
        len = past_digits(len + 1).unwrap_or(len);
    }
    if is_at(len, b"eE") {
        len = past_digits(past_sign(len + 1)).unwrap_or(len);
    }
    len
}
