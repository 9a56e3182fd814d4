//! Keeps commands within the length that a Ringcask server accepts. A server closes the connection
//! after a longer command.

use protocol::Limits;

use redis::pieces::Row;

/// The maximum number of bytes that the protocol's framing adds to a word.
const FRAMING_LEN: usize = 16;

/// The maximum number of words that a server reads for one command.
const WORD_COUNT_MAX: usize = 1024 * 1024;

/// Checks that a server would accept a command of this size.
pub(crate) fn check(words: &[Vec<u8>], limits: Limits) -> Result<(), String> {
    let word_len_max = limits.value_len_max.max(limits.key_len_max);
    let len_max = limits.line_len_max();
    if words.len() > WORD_COUNT_MAX {
        return Err(format!("it has more than {WORD_COUNT_MAX} words"));
    }
    if words.iter().any(|word| word.len() > word_len_max) {
        return Err(format!("a value has more than {word_len_max} bytes; see --max-value-bytes"));
    }
    // Only a command near the limit is worth measuring exactly.
    if encoded_len(words) > command_len_goal(limits) {
        let mut request = Vec::new();
        resp::write_request(&mut request, words.iter().map(Vec::as_slice));
        if request.len() > len_max {
            return Err(format!("it has more than {len_max} bytes; see --max-value-bytes"));
        }
    }
    Ok(())
}

/// Returns the target length for a command. A server accepts no command that is longer than its
/// line limit, and half of that limit leaves space for the key.
pub(crate) fn command_len_goal(limits: Limits) -> usize {
    limits.line_len_max() / 2
}

/// Returns an upper bound on the length of `words` in a request.
pub(crate) fn encoded_len(words: &[impl AsRef<[u8]>]) -> usize {
    words.iter().map(|word| word.as_ref().len() + FRAMING_LEN).sum()
}

/// Splits rows into one or more chunks of at most `len_max` bytes. Only a chunk with a single row
/// may be longer.
pub(crate) fn split(rows: &[Row], len_max: usize) -> Vec<&[Row]> {
    let mut chunks = Vec::new();
    let mut start = 0;
    let mut len = 0;
    for (index, row) in rows.iter().enumerate() {
        if index > start && len + encoded_len(row) > len_max {
            chunks.extend(rows.get(start..index));
            start = index;
            len = 0;
        }
        len += encoded_len(row);
    }
    chunks.extend(rows.get(start..));
    chunks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_has_limits_for_its_words_and_its_bytes() {
        let small = Limits { key_len_max: 9, value_len_max: 9_999 };
        let framing_len = "*5\r\n".len() + 5 * "$9000\r\n\r\n".len();
        let last_len = small.line_len_max() - 4 * 9_000 - framing_len;
        for (excess, fits) in [(0, true), (1, false)] {
            let many = vec![Vec::new(); WORD_COUNT_MAX + excess];
            assert_eq!(check(&many, Limits::default()).is_ok(), fits);
            assert_eq!(check(&[vec![0; small.value_len_max + excess]], small).is_ok(), fits);
            let long = [9_000, 9_000, 9_000, 9_000, last_len + excess].map(|len| vec![0; len]);
            assert_eq!(check(&long, small).is_ok(), fits);
        }
    }
}
