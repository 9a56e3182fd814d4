//! Filters out the keys that have expired by the target's clock, and counts them.
//!
//! Storing a key's first piece deletes the target's existing value. A hash expires with its last
//! field, so its first piece is sent only once a live field has been found.

use crate::keys::entry::End;
use crate::keys::piece::{Part, Piece, Row};

/// Counts the expired keys and fields so far.
#[derive(Debug, Default)]
pub(super) struct Expired {
    /// The number of keys that are omitted entirely.
    pub(super) key_count: u64,
    /// The number of expired fields in hashes that also have live ones.
    pub(super) field_count: u64,
    present: Present,
}

/// What is known about the current key.
#[derive(Clone, Copy, Debug, Default)]
enum Present {
    /// The key's pieces so far had only expired fields, and were not sent.
    Undecided {
        field_count: u64,
    },
    #[default]
    Live,
    Expired,
}

impl Expired {
    /// Returns the piece that is to be sent, if any. `now` is the time on the target's clock.
    pub(super) fn sift(&mut self, mut piece: Piece, now: End) -> Option<Piece> {
        if piece.number == 1 {
            self.present = Present::Undecided { field_count: 0 };
            if piece.end.is_some_and(|end| end <= now) {
                self.leave_key_out();
            }
        }
        let fields = if piece.part == Part::Hash { piece.rows.as_slice() } else { &[] };
        let expired_count = fields.iter().filter(|row| has_expired(row, now)).count();
        let has_all_expired = !fields.is_empty() && expired_count == fields.len();
        match self.present {
            Present::Expired => return None,
            Present::Undecided { .. } if has_all_expired && piece.is_last => {
                self.leave_key_out();
                return None;
            }
            Present::Undecided { field_count } if has_all_expired => {
                let field_count = field_count + expired_count as u64;
                self.present = Present::Undecided { field_count };
                return None;
            }
            Present::Undecided { field_count } => {
                self.field_count += field_count;
                self.present = Present::Live;
                piece.number = 1;
            }
            Present::Live => {}
        }
        // Send these fields anyway, and let their expiry times delete them: a field may occur
        // twice, and its last row wins.
        self.field_count += expired_count as u64;
        Some(piece)
    }

    fn leave_key_out(&mut self) {
        self.key_count += 1;
        self.present = Present::Expired;
    }
}

fn has_expired(field: &Row, now: End) -> bool {
    let at_ms = field.get(2).and_then(|word| str::from_utf8(word).ok()?.parse().ok());
    at_ms.is_some_and(|at_ms| End(at_ms) <= now)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hash_begins_with_its_first_piece_that_has_a_live_field() {
        for (end, deadlines, numbers, key_count, field_count) in [
            (None, ["9", "10", "10"], &[][..], 1, 0),
            (None, ["9", "10", "11"], &[1], 0, 2),
            (None, ["9", "", "10"], &[1, 3], 0, 2),
            (Some(End(11)), ["11", "9", ""], &[1, 2, 3], 0, 1),
            (Some(End(10)), ["11", "9", ""], &[], 1, 0),
        ] {
            let mut expired = Expired::default();
            let pieces = deadlines.into_iter().zip(1..).map(|(at_ms, number)| Piece {
                number,
                is_last: number == 3,
                rows: vec![vec![b"f".into(), b"v".into(), at_ms.into()]],
                ..Piece::new(0, b"k".into(), end, Part::Hash)
            });
            let sent = pieces.filter_map(|piece| expired.sift(piece, End(10)));
            assert_eq!(sent.map(|piece| piece.number).collect::<Vec<_>>(), numbers);
            assert_eq!((expired.key_count, expired.field_count), (key_count, field_count));
        }
    }
}
