//! Splits a text into words by the same rule as Redis, because clients escape their values
//! according to that rule.
//!
//! Whitespace and ASCII punctuation, except the underscore, separate words. A backslash makes the
//! next character a part of its word. Words are compared in lower case.
//!
//! Redis drops a line break, and so joins the words around it. Here a text has both the separate
//! words and the [joined](split_joined) one.

use std::borrow::Cow;

use rust_stemmers::Stemmer;

/// The longest word that is stemmed. Longer ones are not words of any language.
const STEMMED_LEN_MAX: usize = 64;

/// A list of words or tags, stored in one buffer. An empty entry separates the values of an array,
/// so that no phrase spans two values.
#[derive(Debug, Default)]
pub(crate) struct Words {
    bytes: Vec<u8>,
    ends: Vec<usize>,
}

impl Words {
    pub(crate) fn push(&mut self, word: &[u8]) {
        self.bytes.extend_from_slice(word);
        self.ends.push(self.bytes.len());
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        let mut start = 0;
        let word = move |end: &usize| self.bytes.get(std::mem::replace(&mut start, *end)..*end);
        self.ends.iter().map(word).map(Option::unwrap_or_default)
    }
}

/// Returns whether a byte can be part of a word without being escaped.
pub(crate) fn is_in_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

/// Returns whether a backslash before a byte is an escape in a query.
pub(crate) fn is_escapable(byte: u8) -> bool {
    byte.is_ascii_punctuation() || matches!(byte, b' ' | b'\t'..=b'\r')
}

/// Removes the backslashes that escape a byte of a query or of a parameter.
pub(crate) fn unescape(text: &[u8]) -> Vec<u8> {
    let mut bytes = text.iter().copied().peekable();
    let next = || {
        let byte = bytes.next()?;
        Some(bytes.next_if(|next| byte == b'\\' && is_escapable(*next)).unwrap_or(byte))
    };
    std::iter::from_fn(next).collect()
}

pub(crate) fn stem_of<'w>(word: &'w [u8], stemmer: &Stemmer) -> Cow<'w, [u8]> {
    match str::from_utf8(word) {
        Ok(text) if word.len() <= STEMMED_LEN_MAX => match stemmer.stem(text) {
            Cow::Borrowed(stem) => stem.as_bytes().into(),
            Cow::Owned(stem) => stem.into_bytes().into(),
        },
        _ => word.into(),
    }
}

/// Returns whether two words are within `edit_count` insertions, deletions or replacements of a
/// character (Levenshtein distance). The work grows with 3 to the power of that count.
pub(crate) fn are_alike(one: &str, other: &str, edit_count: u8) -> bool {
    if one.len().abs_diff(other.len()) > char::MAX_LEN_UTF8 * usize::from(edit_count) {
        return false;
    }
    let common = one.chars().zip(other.chars()).take_while(|(a, b)| a == b);
    let common_len = common.map(|(character, _)| character.len_utf8()).sum();
    let (_, one) = one.split_at(common_len);
    let (_, other) = other.split_at(common_len);
    if one.is_empty() && other.is_empty() {
        return true;
    }
    let Some(left_count) = edit_count.checked_sub(1) else { return false };
    let (_, one_rest) = one.split_at(one.ceil_char_boundary(1));
    let (_, other_rest) = other.split_at(other.ceil_char_boundary(1));
    are_alike(one_rest, other_rest, left_count)
        || are_alike(one_rest, other, left_count)
        || are_alike(one, other_rest, left_count)
}

/// Returns a text in lower case. If the text is not UTF-8, only its ASCII letters change.
pub(crate) fn lowercase(text: &[u8]) -> Vec<u8> {
    match str::from_utf8(text) {
        // Use one form of sigma throughout: a lower-case sigma has another form at the end of a
        // word, which a prefix search would miss.
        Ok(text) => text.to_lowercase().replace('ς', "σ").into_bytes(),
        Err(_) => text.to_ascii_lowercase(),
    }
}

/// Calls `visit` with each word of a text, in lower case.
pub(crate) fn split(text: &[u8], mut visit: impl FnMut(&[u8])) {
    let mut word = Vec::new();
    let mut bytes = text.iter().copied();
    loop {
        let next = bytes.next();
        match next {
            Some(byte) if is_in_word(byte) => word.push(byte.to_ascii_lowercase()),
            Some(b'\\') => word.extend(bytes.next().map(|byte| byte.to_ascii_lowercase())),
            _ if word.is_empty() => {}
            _ => {
                if !word.is_ascii() {
                    word = lowercase(&word);
                }
                visit(&word);
                word.clear();
            }
        }
        if next.is_none() {
            return;
        }
    }
}

/// Calls `visit` with each word that Redis joins from several, because only line breaks or other
/// control characters separate them.
pub(crate) fn split_joined(text: &[u8], mut visit: impl FnMut(&[u8])) {
    let is_dropped = |byte: &u8| byte.is_ascii_control() && *byte != b'\t';
    if !text.iter().any(is_dropped) {
        return;
    }
    for stretch in text.split(|byte| !is_in_word(*byte) && !is_dropped(byte)) {
        let parts = || stretch.split(is_dropped).filter(|part| !part.is_empty());
        if parts().count() > 1 {
            visit(&lowercase(&parts().flatten().copied().collect::<Vec<_>>()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn punctuation_separates_words_unless_it_is_escaped() {
        for (text, expected) in [
            ("Hello, wide_World!", &["hello", "wide_world"][..]),
            (r"users\.Ann-7 3.14", &["users.ann", "7", "3", "14"]),
            ("ÜBER\tÉté\\", &["über", "été"]),
            ("ΚΟΣ ΚΟΣΜΟΣ κοσμος", &["κοσ", "κοσμοσ", "κοσμοσ"]),
            (" .. ", &[]),
        ] {
            let mut words = Vec::new();
            split(text.as_bytes(), |word| words.push(String::from_utf8(word.to_vec()).unwrap()));
            assert_eq!(words, expected, "{text}");
        }
    }
}
