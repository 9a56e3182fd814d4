//! Encodes a piece of a key as the body of a frame in a backup file. A large key is split into
//! several pieces, and each *row* of a piece is one element.
//!
//! Servers encode the keys that fit into one piece, so that the client only adds a checksum to
//! each. A body is a sequence of MessagePack values:
//!
//! ```text
//! the name of its part; database; key; expiry or 0; its number; whether it is its key's last; rows, as arrays of bytes
//! ```

use rmp::encode::{self, ByteBuf};

use crate::copies::pieces::Part;

/// The fields of a body that precede its rows.
#[derive(Clone, Copy, Debug)]
pub struct PieceHead<'k> {
    /// The key's database.
    pub database: u8,
    /// The key, as clients name it.
    pub key: &'k [u8],
    /// When the key expires, in Unix milliseconds.
    pub end_ms: Option<u64>,
    /// The piece's number among the pieces of its key, counted from 1.
    pub number: u64,
    /// Whether this is the key's last piece.
    pub is_last: bool,
}

/// A buffer for one body at a time.
#[derive(Debug, Default)]
pub struct PieceBody(ByteBuf);

impl PieceBody {
    /// Clears the buffer, and begins a new body.
    pub fn begin(&mut self, head: PieceHead<'_>, part: Part) {
        let out = &mut self.0;
        out.as_mut_vec().clear();
        let Ok(()) = encode::write_bin(out, part.name().as_bytes());
        let Ok(_) = encode::write_uint(out, head.database.into());
        let Ok(()) = encode::write_bin(out, head.key);
        let Ok(_) = encode::write_uint(out, head.end_ms.unwrap_or(0));
        let Ok(_) = encode::write_uint(out, head.number);
        let Ok(()) = encode::write_bool(out, head.is_last);
    }

    /// Adds a row.
    pub fn add_row(&mut self, words: &[impl AsRef<[u8]>]) {
        // Saturating is safe: a row with more words would exceed the size limit of a body, and be
        // refused for that.
        let word_count = u32::try_from(words.len()).unwrap_or(u32::MAX);
        let Ok(_) = encode::write_array_len(&mut self.0, word_count);
        for word in words {
            let Ok(()) = encode::write_bin(&mut self.0, word.as_ref());
        }
    }

    /// Returns the body.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        self.0.as_slice()
    }
}
