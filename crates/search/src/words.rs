//! Splits a text into words as Redis does, because clients escape their values for that rule.
//!
//! Blanks and ASCII punctuation separate words, except the underscore. A backslash makes the next
//! character a part of its word. Words are compared in small letters.

/// Words or tags, one behind the other. An empty one separates the values of an array, so that no
/// phrase spans two.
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

/// Returns whether a byte belongs to a word without a backslash.
pub(crate) fn is_in_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

/// Returns a text in small letters. Of one that is not UTF-8, only the ASCII letters change.
pub(crate) fn lowercase(text: &[u8]) -> Vec<u8> {
    match str::from_utf8(text) {
        // A small sigma has another form at the end of a word, which a prefix would miss.
        Ok(text) => text.to_lowercase().replace('ς', "σ").into_bytes(),
        Err(_) => text.to_ascii_lowercase(),
    }
}

/// Gives each word of a text to `visit`, in small letters.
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
