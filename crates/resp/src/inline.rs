//! Inline commands: words on a line, with quotes and escapes as people type them.

/// Splits a line into words as Redis does.
///
/// Double quotes allow the escapes `\n \r \t \b \a \xHH`, and `\` before any other byte means that
/// byte. In single quotes the only escape is `\'`. A closing quote must be followed by a space or
/// the end of the line. Returns `None` if the quotes are not balanced.
#[must_use]
pub fn split_words(line: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut words = Vec::new();
    let mut rest = line;
    loop {
        while let [first, tail @ ..] = rest
            && is_space(*first)
        {
            rest = tail;
        }
        if matches!(rest, [] | [0, ..]) {
            return Some(words);
        }
        let (word, tail) = take_word(rest)?;
        words.push(word);
        rest = tail;
    }
}

fn take_word(line: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let (mut word, mut rest) = (Vec::new(), line);
    loop {
        match rest {
            [] | [0, ..] => return Some((word, rest)),
            [first, ..] if is_space(*first) => return Some((word, rest)),
            [quote @ (b'"' | b'\''), tail @ ..] => {
                let tail = take_quoted(*quote, tail, &mut word)?;
                return match tail {
                    [next, ..] if !is_space(*next) => None,
                    _ => Some((word, tail)),
                };
            }
            [byte, tail @ ..] => {
                word.push(*byte);
                rest = tail;
            }
        }
    }
}

/// Appends the unescaped text before the closing quote to `word`, and returns the rest of the line.
fn take_quoted<'a>(quote: u8, line: &'a [u8], word: &mut Vec<u8>) -> Option<&'a [u8]> {
    let mut rest = line;
    loop {
        let (byte, tail) = match rest {
            [] => return None,
            [b'\\', b'\'', tail @ ..] if quote == b'\'' => (b'\'', tail),
            [b'\\', b'x', high, low, tail @ ..] if quote == b'"' && is_hex(*high, *low) => {
                (hex_digit(*high) << 4 | hex_digit(*low), tail)
            }
            [b'\\', escaped, tail @ ..] if quote == b'"' => (unescape(*escaped), tail),
            [byte, tail @ ..] if *byte == quote => return Some(tail),
            [byte, tail @ ..] => (*byte, tail),
        };
        word.push(byte);
        rest = tail;
    }
}

fn unescape(byte: u8) -> u8 {
    match byte {
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'b' => 0x08,
        b'a' => 0x07,
        other => other,
    }
}

fn is_hex(high: u8, low: u8) -> bool {
    high.is_ascii_hexdigit() && low.is_ascii_hexdigit()
}

fn hex_digit(digit: u8) -> u8 {
    match digit {
        b'0'..=b'9' => digit - b'0',
        _ => (digit | 0x20) - b'a' + 10,
    }
}

/// Returns whether a byte is whitespace, as C's `isspace` does.
fn is_space(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t'..=b'\r')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_split_with_quotes_and_escapes() {
        for (line, words) in [
            (&b""[..], &[][..]),
            (b"  get  k\t", &[&b"get"[..], b"k"]),
            (br#"set "a b" 'c d'"#, &[b"set", b"a b", b"c d"]),
            (br#""\x41\n\q\"" '\'\n'"#, &[b"A\nq\"", b"'\\n"]),
            (br#"a"b""#, &[b"ab"]),
            (br#""" x"#, &[b"", b"x"]),
            (br#""\xzz""#, &[b"xzz"]),
        ] {
            let found = split_words(line).unwrap();
            assert_eq!(found, words, "{}", line.escape_ascii());
        }
        for line in [&br#""a"#[..], b"'a", br#""a"b"#, br#"'a'b"#, br#"a ""#] {
            assert_eq!(split_words(line), None, "{}", line.escape_ascii());
        }
    }
}
