//! Joins pieces into writes, and decides on which connection and in which order they are sent.
//!
//! Many whole keys are sent as one *bulk transaction*. Other writes are sent as separate, pipelined
//! requests, a *flight* at a time. A *streak* is a long run of consecutive strings in one slot.

use foldhash::HashMap;
use hashring::SlotId;

use crate::keys::entry::{End, Place};
use crate::keys::piece::{LEN_GOAL, Part, Piece, ROW_COUNT_MAX, Row, len_of};

/// The number of connections. While some wait for a sync, the servers work for the others. A write
/// that spans several slots waits for two syncs: one for its votes, and one for its commit.
pub(super) const LANE_COUNT: usize = 8;

/// The maximum number of writes in a batch: enough for several keys in each slot.
const WRITE_COUNT_MAX: usize = 30_000;

/// The memory use at which a batch is full.
pub(super) const MEMORY_LEN_MAX: usize = 16 << 20;

/// About how much memory a word takes besides its bytes.
const WORD_OVERHEAD_LEN: usize = 64;

/// The maximum number of writes that are sent before their replies are read. A server reads this
/// many at once.
const FLIGHT_COUNT_MAX: usize = 128;

/// The minimum and maximum number of keys in a bulk transaction. A transaction has a cost for each
/// slot, so it pays off only with at least as many keys as a connection has slots.
const BULK_COUNT_MIN: usize = hashring::SLOT_COUNT as usize / LANE_COUNT;
const BULK_COUNT_MAX: usize = 8 * BULK_COUNT_MIN;

/// The maximum total size of a bulk transaction's elements. With a hash tag, all of them may be in
/// one slot.
const BULK_LEN_MAX: usize = 4 << 20;

/// Consecutive pieces of one key, which are stored atomically.
#[derive(Debug)]
pub(super) struct Write {
    /// The write's position in the batch.
    pub(super) index: usize,
    pub(super) place: Place,
    pub(super) database: u8,
    pub(super) key: Vec<u8>,
    pub(super) end: Option<End>,
    pub(super) is_first: bool,
    pub(super) is_last: bool,
    pub(super) parts: Vec<(Part, Vec<Row>)>,
    /// Whether the request for a string may check whether its key exists.
    pub(super) may_ask_for_key: bool,
    /// The slot, if the write is a string in a long streak of keys in that slot.
    streak_slot: Option<SlotId>,
    /// How many earlier writes in the batch have the same key. Sorting by this number keeps the
    /// writes of a key in order.
    round: usize,
    row_count: usize,
    len: usize,
}

/// The number of writes for each key, by its [name](record_names).
pub(super) type Names = HashMap<Vec<u8>, usize>;

/// Writes that are not sent yet.
#[derive(Debug, Default)]
pub(super) struct Batch {
    writes: Vec<Write>,
    write_counts: Names,
    memory_len: usize,
    pub(super) has_collection: bool,
}

impl Batch {
    pub(super) fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    pub(super) fn has_name(&self, name: &[u8]) -> bool {
        self.write_counts.contains_key(name)
    }

    /// Removes and returns the key names of a batch that gets no more pieces.
    pub(super) fn take_names(&mut self) -> Names {
        std::mem::take(&mut self.write_counts)
    }

    pub(super) fn has_room(&self, memory_len_max: usize) -> bool {
        self.writes.len() < WRITE_COUNT_MAX && self.memory_len < memory_len_max
    }

    pub(super) fn add(&mut self, place: Place, piece: Piece, streak_slot: Option<SlotId>) {
        let Piece { database, key, end, number, is_last, part, rows } = piece;
        self.has_collection |= part != Part::String;
        let is_first = number == 1;
        let row_count = rows.len();
        let len = rows.iter().map(len_of).sum();
        let word_count: usize = rows.iter().map(Vec::len).sum();
        self.memory_len += key.len() + len + word_count * WORD_OVERHEAD_LEN;
        if let Some(last) = self.writes.last_mut()
            && !is_first
            && (last.database, &last.key) == (database, &key)
            && last.row_count + row_count <= ROW_COUNT_MAX
            && last.len + len <= LEN_GOAL
        {
            last.parts.push((part, rows));
            last.row_count += row_count;
            last.len += len;
            last.end = end;
            last.is_last = is_last;
            return;
        }
        let count =
            self.write_counts.entry(record_names::of_key(database, &key).into()).or_default();
        self.writes.push(Write {
            index: self.writes.len(),
            place,
            database,
            key,
            end,
            is_first,
            is_last,
            parts: vec![(part, rows)],
            may_ask_for_key: database == 0,
            streak_slot,
            round: *count,
            row_count,
            len,
        });
        *count += 1;
    }

    /// Lets the strings of all databases check whether their keys exist.
    pub(super) fn ask_for_all_keys(&mut self) {
        for write in &mut self.writes {
            write.may_ask_for_key = true;
        }
    }

    /// Splits the writes by connection, each list in sending order. A slot always gets the same
    /// connection.
    pub(super) fn into_shares(self, lane_count: usize) -> Vec<Vec<Write>> {
        let mut shares: Vec<Vec<Write>> = (0..lane_count).map(|_| Vec::new()).collect();
        for write in self.writes {
            let lane = usize::from(write.slot().index()) % lane_count;
            let Some(share) = shares.get_mut(lane) else { unreachable!("it is a remainder") };
            share.push(write);
        }
        for share in &mut shares {
            // A transaction has a cost for each slot, so keep the writes of a slot together.
            share.sort_by_cached_key(|it| {
                (it.round, it.database, !it.is_whole_key(), it.streak_slot.is_none(), it.slot())
            });
        }
        shares
    }
}

impl Write {
    pub(super) fn is_whole_key(&self) -> bool {
        self.is_first && self.is_last
    }

    fn slot(&self) -> SlotId {
        record_names::token_of(&record_names::of_key(self.database, &self.key)).slot()
    }
}

/// Returns how many of a connection's next writes form a bulk transaction, or `None` if there are
/// too few. The writes must be distinct, whole keys of one database. A streak gets a transaction of
/// its own, however short it is.
pub(super) fn bulk_count(writes: &[Write]) -> Option<usize> {
    let first = writes.first()?;
    let mut len = 0;
    let fits = |write: &&Write| {
        len += write.len;
        let is_alike = (write.round, write.database) == (first.round, first.database);
        let is_in_streak = first.streak_slot.is_none_or(|slot| write.streak_slot == Some(slot));
        is_alike && is_in_streak && write.is_whole_key() && len <= BULK_LEN_MAX
    };
    let count = writes.iter().take(BULK_COUNT_MAX).take_while(fits).count();
    if first.streak_slot.is_some() {
        // A string above the size limit is sent alone.
        return Some(count.max(1));
    }
    (count >= BULK_COUNT_MIN).then_some(count)
}

/// Returns the size of the next bulk transaction of a restore that keeps existing keys. Such a
/// restore runs alongside clients, so it locks few keys at a time, and uses bulk transactions only
/// for a streak.
pub(super) fn keeping_bulk_count(writes: &[Write]) -> Option<usize> {
    writes.first()?.streak_slot?;
    Some(bulk_count(writes)?.min(flight_count(writes)))
}

/// Returns how many of a connection's next writes are sent together. They have the same database
/// and distinct keys. They are few enough that their replies fit into the socket buffers, and
/// arrive within the timeout.
pub(super) fn flight_count(writes: &[Write]) -> usize {
    let Some(first) = writes.first() else { return 0 };
    let mut row_count = 0;
    let mut len = 0;
    let fits = |write: &&Write| {
        let has_room = row_count < ROW_COUNT_MAX && len < LEN_GOAL;
        row_count += write.row_count;
        len += write.len;
        has_room && (write.round, write.database) == (first.round, first.database)
    };
    writes.iter().take(FLIGHT_COUNT_MAX).take_while(fits).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn piece(key: &str, part: Part, row_count: usize) -> Piece {
        Piece { rows: vec![vec![vec![0]]; row_count], ..Piece::new(0, key.into(), None, part) }
    }

    fn batch_of(pieces: impl IntoIterator<Item = Piece>) -> Batch {
        let mut batch = Batch::default();
        for piece in pieces {
            batch.add(Place::Line(1), piece, None);
        }
        batch
    }

    #[test]
    fn writes_are_sorted_by_slot_but_those_of_one_key_keep_their_order() {
        let keys = ["{a}1", "{b}1", "{a}1", "{a}2", "{b}2"];
        // Tags choose the slot only above database 0.
        let pieces = keys.map(|key| Piece { database: 1, ..piece(key, Part::Set, 1) });
        let shares = batch_of(pieces).into_shares(1);
        let order: Vec<_> = shares[0].iter().map(|write| write.index).collect();
        assert!(order == [0, 3, 1, 4, 2] || order == [1, 4, 0, 3, 2], "{order:?}");
        assert_eq!(flight_count(&shares[0]), 4);
    }

    #[test]
    fn the_pieces_of_a_key_are_joined_up_to_the_limit_of_rows() {
        for (row_count, write_count) in [(ROW_COUNT_MAX - 1, 1), (ROW_COUNT_MAX, 2)] {
            let first = Piece { is_last: false, ..piece("s", Part::Stream, row_count) };
            let batch = batch_of([first, Piece { number: 2, ..piece("s", Part::LastId, 1) }]);
            assert_eq!(batch.writes.len(), write_count);
            assert!(batch.writes[write_count - 1].is_last);
        }
    }

    #[test]
    fn a_bulk_transaction_has_whole_keys_within_its_limits() {
        let pieces = (0..=BULK_COUNT_MAX).map(|n| piece(&n.to_string(), Part::Set, 1));
        let mut writes = batch_of(pieces).writes;
        assert_eq!(bulk_count(&writes), Some(BULK_COUNT_MAX));
        writes[BULK_COUNT_MIN].is_last = false;
        for (excess_len, count) in [(0, Some(BULK_COUNT_MIN)), (1, None)] {
            writes[0].len = BULK_LEN_MAX - (BULK_COUNT_MIN - 1) + excess_len;
            assert_eq!(bulk_count(&writes), count);
        }
    }

    #[test]
    fn each_streak_gets_its_own_bulk_transactions() {
        let mut batch = Batch::default();
        for (key, slot_key) in [("a", b"1"), ("b", b"1"), ("c", b"2")] {
            batch.add(Place::Line(1), piece(key, Part::String, 1), Some(SlotId::of_key(slot_key)));
        }
        assert_eq!(bulk_count(&batch.writes[2..]), Some(1));
        for (len, count) in [(BULK_LEN_MAX - 1, 2), (BULK_LEN_MAX, 1), (BULK_LEN_MAX + 1, 1)] {
            batch.writes[0].len = len;
            assert_eq!(bulk_count(&batch.writes), Some(count));
        }
    }

    #[test]
    fn with_keep_existing_only_a_streak_gets_bulk_transactions_and_they_are_small() {
        let pieces = (0..BULK_COUNT_MIN).map(|n| piece(&n.to_string(), Part::String, 1));
        let mut writes = batch_of(pieces).writes;
        assert_eq!(keeping_bulk_count(&writes), None);
        for write in &mut writes {
            write.streak_slot = Some(SlotId::of_key(b"1"));
        }
        assert_eq!(keeping_bulk_count(&writes), Some(FLIGHT_COUNT_MAX));
    }

    #[test]
    fn a_batch_and_a_flight_end_at_their_limits() {
        let mut batch = batch_of((1..WRITE_COUNT_MAX).map(|n| piece(&n.to_string(), Part::Set, 1)));
        assert!(batch.has_room(MEMORY_LEN_MAX));
        batch.add(Place::Line(1), piece("last", Part::Set, 1), None);
        assert!(!batch.has_room(MEMORY_LEN_MAX));
        assert_eq!(flight_count(&batch.writes), FLIGHT_COUNT_MAX);
        for (spare_len, has_room) in [(1, true), (0, false)] {
            let rows = vec![vec![vec![0; MEMORY_LEN_MAX - WORD_OVERHEAD_LEN - 1 - spare_len]]];
            assert_eq!(
                batch_of([Piece { rows, ..piece("k", Part::Set, 0) }]).has_room(MEMORY_LEN_MAX),
                has_room
            );
        }
    }
}
