//! Limits for the parts of a line.
//!
//! Keys and values are measured after unescaping: `\x41` is one byte. Their limits determine the
//! limit of the whole line, and so the memory of a connection.

/// Default limit of a key in bytes. Keys are kept in memory.
pub const KEY_LEN_MAX: usize = 1024;

/// Default limit of a value in bytes. A value is read and written in one piece.
pub const VALUE_LEN_MAX: usize = 16 << 20;

/// Longest path of a backup, in bytes: the limit of Linux.
pub const PATH_LEN_MAX: usize = 4096;

/// Most entries in the answer to one `scan`, so that the reply can be written in one piece.
pub const SCAN_COUNT_MAX: u32 = 10_000;

/// Longest way to write one byte: `\xHH`.
const ESCAPE_LEN_MAX: usize = 4;

/// Bytes of a line besides key and value: the longest command with all its options and spaces,
/// rounded up.
const VERB_ROOM_LEN: usize = 128;

/// The limits of a server. They are checked before memory is allocated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Longest key in bytes. A key has at least one byte.
    pub key_len_max: usize,
    /// Longest value in bytes; a value may be empty.
    pub value_len_max: usize,
}

impl Limits {
    /// Returns the longest line in bytes, without its end: the longest key with the longest value (or the longest
    /// path), with every byte written as `\xHH`.
    #[must_use]
    pub const fn line_len_max(&self) -> usize {
        let put_len = self.key_len_max.saturating_add(self.value_len_max);
        let content_len = if put_len > PATH_LEN_MAX { put_len } else { PATH_LEN_MAX };
        content_len.saturating_mul(ESCAPE_LEN_MAX).saturating_add(VERB_ROOM_LEN)
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self { key_len_max: KEY_LEN_MAX, value_len_max: VALUE_LEN_MAX }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_limit_fits_the_longest_fully_escaped_request() {
        let limits = Limits { key_len_max: 1024, value_len_max: 1 << 20 };
        let longest = "put ".len() + 4 * 1024 + " ".len() + (4 << 20);
        assert!(limits.line_len_max() >= longest);
        let number = u64::MAX;
        let options = format!("with id={number}:{number} if={number} ttl={number} ");
        assert!(limits.line_len_max() >= options.len() + longest);
        let tiny = Limits { key_len_max: 1, value_len_max: 0 };
        assert!(tiny.line_len_max() >= "backup ".len() + 4 * PATH_LEN_MAX);
        let huge = Limits { key_len_max: usize::MAX, value_len_max: usize::MAX };
        assert_eq!(huge.line_len_max(), usize::MAX);
    }
}
