//! Encodes the length that follows each word of a listpack. Server versions disagree on this
//! encoding.
//!
//! The length has 7 bits per byte. For the largest length that fits into two, three or four bytes,
//! older servers add a leading zero byte, and newer servers do not. A file's version does not show
//! which form it uses, and a server can crash when it reads the other form. The writers need
//! listpacks only for streams.

const DISPUTED_LENS: [usize; 3] = [0x3fff, 0x1f_ffff, 0xfff_ffff];

/// The length of the tag before a string that has one of the disputed lengths.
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
    /// Returns whether the two forms encode this field or value differently.
    pub fn matters_for(word: &[u8]) -> bool {
        DISPUTED_LENS.contains(&(TAG_LEN + word.len()))
    }

    /// Appends `len`, the length of a word including its tag.
    pub(super) fn write(self, len: usize, out: &mut Vec<u8>) {
        let is_padded = self == Self::Padded && DISPUTED_LENS.contains(&len);
        let highest = len.ilog2() / 7 + u32::from(is_padded);
        for index in (0..=highest).rev() {
            let [bits, ..] = (len >> (7 * index)).to_le_bytes();
            out.push(if index == highest { bits } else { bits | 0x80 });
        }
    }
}
