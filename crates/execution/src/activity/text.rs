//! Turns a client's bytes into text for operators.

/// Returns a client's bytes as text for JSON. Escapes each byte that is not valid UTF-8, as in
/// `\xff`.
pub(super) fn text_of(bytes: &[u8]) -> String {
    bytes.utf8_chunks().map(|it| format!("{}{}", it.valid(), it.invalid().escape_ascii())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_bytes_that_are_not_utf8_are_escaped() {
        assert_eq!(text_of(b"caf\xc3\xa9 \xff\"\n\xc3"), "caf\u{e9} \\xff\"\n\\xc3");
    }
}
