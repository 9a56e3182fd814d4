//! The length behind a word of a listpack, on which servers disagree.
//!
//! It has 7 bits to a byte. Older servers put a zero before the highest length that two, three or
//! four bytes hold, and newer ones do not. The version of a file does not tell which form it has,
//! and a server can crash when it reads the other one. Only streams need listpacks.

const DISPUTED_LENS: [usize; 3] = [0x3fff, 0x1f_ffff, 0xfff_ffff];

/// The bytes before a string of such a length.
const TAG_LEN: usize = 5;

/// How a stream's fields and values of 16,378, 2,097,146 or 268,435,450 bytes are written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LengthForm {
    /// As Redis 8.6, Valkey 9.0 and older ones do.
    #[default]
    Padded,
    /// As Redis 8.8 and Valkey 9.1 do.
    Shortest,
}

impl LengthForm {
    /// Returns whether the forms differ for a field or a value.
    pub fn matters_for(word: &[u8]) -> bool {
        DISPUTED_LENS.contains(&(TAG_LEN + word.len()))
    }

    /// Appends the length of a word with its tag.
    pub(super) fn write(self, len: usize, out: &mut Vec<u8>) {
        let is_padded = self == Self::Padded && DISPUTED_LENS.contains(&len);
        let highest = len.ilog2() / 7 + u32::from(is_padded);
        for index in (0..=highest).rev() {
            let [bits, ..] = (len >> (7 * index)).to_le_bytes();
            out.push(if index == highest { bits } else { bits | 0x80 });
        }
    }
}
