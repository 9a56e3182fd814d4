//! The `cjson` library for scripts, and its JSON parser. The extensions to JSON and the error texts
//! match Redis.
//!
//! The available JSON crates refuse input that scripts rely on: strings that are not UTF-8, `NaN`,
//! `Infinity`, and numbers such as `0x1f` and `007`. The parser keeps nested values on an explicit
//! stack, because a script can allow any depth.

use std::borrow::Cow;

use mlua::{Lua, MultiValue, Table, Value};

use super::arguments::{Arguments, function};
use super::errors::error_at_caller;
use super::json_settings::{self, Choice, Settings, Shared};
use super::limits::{self, CHECK_EVERY_LEN, TOO_LONG};
use super::{deadline, json_encode, values};

/// A token of a JSON text.
#[derive(Debug, PartialEq)]
enum Token<'a> {
    ObjectBegin,
    ObjectEnd,
    ArrayBegin,
    ArrayEnd,
    Text(Cow<'a, [u8]>),
    Number(f64),
    Boolean(bool),
    Null,
    Colon,
    Comma,
    End,
    Invalid(&'static str),
}

impl Token<'_> {
    /// Returns the token's name in error messages.
    fn name(&self) -> &'static str {
        match self {
            Token::ObjectBegin => "T_OBJ_BEGIN",
            Token::ObjectEnd => "T_OBJ_END",
            Token::ArrayBegin => "T_ARR_BEGIN",
            Token::ArrayEnd => "T_ARR_END",
            Token::Text(_) => "T_STRING",
            Token::Number(_) => "T_NUMBER",
            Token::Boolean(_) => "T_BOOLEAN",
            Token::Null => "T_NULL",
            Token::Colon => "T_COLON",
            Token::Comma => "T_COMMA",
            Token::End => "T_END",
            Token::Invalid(reason) => reason,
        }
    }
}

/// Splits a JSON text into tokens.
struct Tokens<'a> {
    text: &'a [u8],
    offset: usize,
    /// Where the last token began, or where its error is.
    begin: usize,
    /// Whether numbers may be written as in C.
    has_all_numbers: bool,
}

impl<'a> Tokens<'a> {
    fn rest(&self) -> &'a [u8] {
        self.text.get(self.offset..).unwrap_or_default()
    }

    fn next(&mut self) -> Token<'a> {
        let is_space = |byte: &&u8| b" \t\n\r".contains(byte);
        self.offset += self.rest().iter().take_while(is_space).count();
        self.begin = self.offset;
        let rest = self.rest();
        let word = match rest {
            // As in C, a text ends at a zero byte.
            [] | [0, ..] => return Token::End,
            [b'"', ..] => return self.quoted(),
            [b'-' | b'0'..=b'9', ..] => return self.number("invalid number"),
            [b'{', ..] => Some((Token::ObjectBegin, 1)),
            [b'}', ..] => Some((Token::ObjectEnd, 1)),
            [b'[', ..] => Some((Token::ArrayBegin, 1)),
            [b']', ..] => Some((Token::ArrayEnd, 1)),
            [b',', ..] => Some((Token::Comma, 1)),
            [b':', ..] => Some((Token::Colon, 1)),
            _ if rest.starts_with(b"true") => Some((Token::Boolean(true), "true".len())),
            _ if rest.starts_with(b"false") => Some((Token::Boolean(false), "false".len())),
            _ if rest.starts_with(b"null") => Some((Token::Null, "null".len())),
            _ => None,
        };
        if let Some((token, len)) = word {
            self.offset += len;
            return token;
        }
        match self.has_all_numbers && is_c_only_number(rest) {
            true => self.number("invalid number"),
            false => Token::Invalid("invalid token"),
        }
    }

    fn number(&mut self, refusal: &'static str) -> Token<'a> {
        let rest = self.rest();
        match read_number(rest) {
            Some((number, len)) if self.has_all_numbers || !is_c_only_number(rest) => {
                self.offset += len;
                Token::Number(number)
            }
            _ => Token::Invalid(refusal),
        }
    }

    fn quoted(&mut self) -> Token<'a> {
        self.offset += 1;
        let mut text = Cow::Borrowed(&[][..]);
        loop {
            let rest = self.rest();
            let len = memchr::memchr3(b'"', b'\\', 0, rest).unwrap_or(rest.len());
            let (plain, rest) = rest.split_at(len);
            if text.is_empty() {
                text = Cow::Borrowed(plain);
            } else {
                text.to_mut().extend_from_slice(plain);
            }
            self.offset += len;
            let escaped = match rest {
                [b'"', ..] => {
                    self.offset += 1;
                    return Token::Text(text);
                }
                _ if deadline::is_over() => return self.invalid(TOO_LONG),
                [b'\\', escaped @ ..] => escaped,
                _ => return self.invalid("unexpected end of string"),
            };
            let (byte, _) = escaped.split_first().unwrap_or((&0, &[]));
            let byte = match byte {
                b'"' | b'\\' | b'/' => *byte,
                b'b' => 0x08,
                b't' => b'\t',
                b'n' => b'\n',
                b'f' => 0x0c,
                b'r' => b'\r',
                b'u' => {
                    let Some((found, len)) = read_unicode(rest) else {
                        return self.invalid("invalid unicode escape code");
                    };
                    text.to_mut().extend_from_slice(found.encode_utf8(&mut [0; 4]).as_bytes());
                    self.offset += len;
                    continue;
                }
                _ => return self.invalid("invalid escape code"),
            };
            text.to_mut().push(byte);
            self.offset += 2;
        }
    }

    fn invalid(&mut self, reason: &'static str) -> Token<'a> {
        self.begin = self.offset;
        Token::Invalid(reason)
    }
}

/// Parses `\u00e9`, or `\ud83d\ude00` for a character above 65,535. Returns the character and the
/// length of the escape.
fn read_unicode(text: &[u8]) -> Option<(char, usize)> {
    let unit = |at: usize| {
        let digits = text.get(at..at + 6)?.strip_prefix(b"\\u")?;
        let digits = std::str::from_utf8(digits).ok().filter(|_| !digits.contains(&b'+'))?;
        u16::from_str_radix(digits, 16).ok()
    };
    let first = unit(0)?;
    if let Some(found) = char::from_u32(first.into()) {
        return Some((found, 6));
    }
    let found = char::decode_utf16([first, unit(6)?]).next()?.ok()?;
    Some((found, 12))
}

/// Returns whether a text begins with a number that is valid in C but not in JSON.
fn is_c_only_number(text: &[u8]) -> bool {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    let word = digits.get(..3).unwrap_or_default();
    matches!(digits, [b'0', b'0'..=b'9' | b'x' | b'X', ..])
        || text.starts_with(b"+")
        || word.eq_ignore_ascii_case(b"inf")
        || word.eq_ignore_ascii_case(b"nan")
}

/// Parses the longest number at the beginning of a text, as C does. Returns the number and its
/// length.
fn read_number(text: &[u8]) -> Option<(f64, usize)> {
    let sign_len = usize::from(matches!(text, [b'-' | b'+', ..]));
    let digits = text.get(sign_len..).unwrap_or_default();
    let count = |from: usize, is_digit: fn(&u8) -> bool| {
        digits.get(from..).unwrap_or_default().iter().take_while(|byte| is_digit(byte)).count()
    };
    if let [b'0', b'x' | b'X', first, ..] = digits
        && first.is_ascii_hexdigit()
    {
        let len = 2 + count(2, u8::is_ascii_hexdigit);
        let value = digits.get(2..len)?.iter().fold(0.0, |all, digit| {
            all * 16.0 + f64::from(char::from(*digit).to_digit(16).unwrap_or_default())
        });
        return Some((if text.starts_with(b"-") { -value } else { value }, sign_len + len));
    }
    let words = [&b"infinity"[..], b"inf", b"nan"];
    let is_at_begin = |word: &&&[u8]| {
        digits.get(..word.len()).is_some_and(|begin| begin.eq_ignore_ascii_case(word))
    };
    let len = match words.iter().find(is_at_begin) {
        Some(word) => word.len(),
        None => {
            let mut len = count(0, u8::is_ascii_digit);
            if digits.get(len) == Some(&b'.') {
                len += 1 + count(len + 1, u8::is_ascii_digit);
            }
            if let Some(b'e' | b'E') = digits.get(len) {
                let sign_len = usize::from(matches!(digits.get(len + 1), Some(b'-' | b'+')));
                let exponent_len = count(len + 1 + sign_len, u8::is_ascii_digit);
                len += if exponent_len > 0 { 1 + sign_len + exponent_len } else { 0 };
            }
            len
        }
    };
    let len = sign_len + len;
    let number = std::str::from_utf8(text.get(..len)?).ok()?.parse().ok()?;
    Some((number, len))
}

/// An array or object that is still being parsed.
enum Open<'a> {
    Array(Table, usize),
    /// An object, and the key whose value comes next.
    Object(Table, Cow<'a, [u8]>),
}

/// Why a text cannot be parsed.
enum Failure {
    /// Invalid JSON, with the error text for the script.
    Invalid(String),
    Lua(mlua::Error),
}

impl From<mlua::Error> for Failure {
    fn from(error: mlua::Error) -> Self {
        Self::Lua(error)
    }
}

struct Decoder<'a, 'l> {
    lua: &'l Lua,
    tokens: Tokens<'a>,
    open: Vec<Open<'a>>,
    depth_max: usize,
}

impl<'a> Decoder<'a, '_> {
    fn unexpected(&self, expected: &str, found: &Token<'_>) -> Failure {
        let (found, position) = (found.name(), self.tokens.begin + 1);
        Failure::Invalid(format!("Expected {expected} but found {found} at character {position}"))
    }

    fn decode(&mut self) -> Result<Value, Failure> {
        limits::check(self.lua)?;
        let mut token = self.tokens.next();
        let mut checked_offset = 0;
        loop {
            if self.tokens.offset - checked_offset >= CHECK_EVERY_LEN {
                checked_offset = self.tokens.offset;
                limits::check(self.lua)?;
            }
            let value = match token {
                Token::Text(text) => Value::String(self.lua.create_string(text)?),
                Token::Number(number) => Value::Number(number),
                Token::Boolean(is_true) => Value::Boolean(is_true),
                Token::Null => Value::NULL,
                Token::ArrayBegin | Token::ObjectBegin => {
                    match self.begin(token == Token::ArrayBegin)? {
                        Ok(first) => {
                            token = first;
                            continue;
                        }
                        Err(empty) => Value::Table(empty),
                    }
                }
                other => return Err(self.unexpected("value", &other)),
            };
            match self.end(value)? {
                Ok(next) => token = next,
                Err(whole) => return Ok(whole),
            }
        }
    }

    /// Begins an array or an object. Returns the first token of its first value, or the table if it
    /// is empty.
    fn begin(&mut self, is_array: bool) -> Result<Result<Token<'a>, Table>, Failure> {
        let depth = self.open.len() + 1;
        if depth > self.depth_max {
            let offset = self.tokens.offset;
            return Err(Failure::Invalid(format!(
                "Found too many nested data structures ({depth}) at character {offset}"
            )));
        }
        let table = self.lua.create_table()?;
        let first = self.tokens.next();
        Ok(match first {
            Token::ArrayEnd if is_array => Err(table),
            Token::ObjectEnd if !is_array => Err(table),
            first if is_array => {
                self.open.push(Open::Array(table, 0));
                Ok(first)
            }
            first => Ok(self.begin_pair(table, first)?),
        })
    }

    /// Parses a key, and returns the first token of its value.
    fn begin_pair(&mut self, table: Table, token: Token<'a>) -> Result<Token<'a>, Failure> {
        let Token::Text(key) = token else {
            return Err(self.unexpected("object key string", &token));
        };
        match self.tokens.next() {
            Token::Colon => {}
            other => return Err(self.unexpected("colon", &other)),
        }
        self.open.push(Open::Object(table, key));
        Ok(self.tokens.next())
    }

    /// Adds a value to its container, and closes the containers that end after it. Returns the
    /// first token of the next value, or the root value once it is complete.
    fn end(&mut self, mut value: Value) -> Result<Result<Token<'a>, Value>, Failure> {
        loop {
            let next = match self.open.pop() {
                None => {
                    return match self.tokens.next() {
                        Token::End => Ok(Err(value)),
                        other => Err(self.unexpected("the end", &other)),
                    };
                }
                Some(Open::Array(table, count)) => {
                    table.raw_set(count + 1, value)?;
                    match self.tokens.next() {
                        Token::ArrayEnd => table,
                        Token::Comma => {
                            self.open.push(Open::Array(table, count + 1));
                            return Ok(Ok(self.tokens.next()));
                        }
                        other => return Err(self.unexpected("comma or array end", &other)),
                    }
                }
                Some(Open::Object(table, key)) => {
                    table.raw_set(values::text(&key), value)?;
                    match self.tokens.next() {
                        Token::ObjectEnd => table,
                        Token::Comma => {
                            let key = self.tokens.next();
                            return Ok(Ok(self.begin_pair(table, key)?));
                        }
                        other => return Err(self.unexpected("comma or object end", &other)),
                    }
                }
            };
            value = Value::Table(next);
        }
    }
}

/// Parses a JSON text.
fn decode(lua: &Lua, text: &[u8], settings: Settings) -> mlua::Result<Value> {
    if let [0, _, ..] | [_, 0, ..] = text {
        return Err(error_at_caller(lua, "JSON parser does not support UTF-16 or UTF-32"));
    }
    let has_all_numbers = settings.decode_invalid != Choice::Off;
    let tokens = Tokens { text, offset: 0, begin: 0, has_all_numbers };
    let depth_max = usize::try_from(settings.decode_depth_max).unwrap_or(usize::MAX);
    let mut decoder = Decoder { lua, tokens, open: Vec::new(), depth_max };
    limits::making_values(lua, text.len(), || {
        decoder.decode().map_err(|failure| match failure {
            Failure::Invalid(text) => error_at_caller(lua, &text),
            Failure::Lua(error) => error,
        })
    })
}

/// Returns the library.
pub(super) fn library(lua: &Lua, settings: &Shared) -> mlua::Result<Table> {
    let library = lua.create_table()?;
    json_settings::add_to(&library, lua, settings)?;
    let own = settings.clone();
    let encode = move |lua: &Lua, args: MultiValue| {
        let args = Arguments::new(lua, args)?;
        let value = args.get(1).filter(|_| args.count() == 1);
        let value = value.ok_or_else(|| args.error(1, "expected 1 argument"))?;
        // The length is 0 because the encoder creates no Lua values except keys, which already
        // exist.
        let encode = || json_encode::encode(lua, value.clone(), *own.lock());
        lua.create_string(limits::making_values(lua, 0, encode)?)
    };
    let own = settings.clone();
    let decode = move |lua: &Lua, args: MultiValue| {
        let args = Arguments::new(lua, args)?;
        if args.count() != 1 {
            return Err(args.error(1, "expected 1 argument"));
        }
        decode(lua, &args.text(1)?.as_bytes(), *own.lock())
    };
    library.set("encode", lua.create_function(encode)?)?;
    library.set("decode", lua.create_function(decode)?)?;
    library.set("new", function(lua, |lua, _| self::library(lua, &Shared::default()))?)?;
    library.set("null", Value::NULL)?;
    library.set("_NAME", "cjson")?;
    library.set("_VERSION", "2.1.0")?;
    Ok(library)
}
