//! Chooses the servers that get the arcs of a leaving server.
//!
//! ```text
//! before   | A A A | L L L L | B B B | C C | L L L | D D D |
//! heirs    | A A A | B B B B   B B B | C C | D D D   D D D |      the successor: it has the data already
//! after    | A A A   A|B B B   B B B | C C | E E E | D D D |      only slots that were L's move
//! ```
//!
//! At first every arc goes to its successor. Then, for each former arc, a piece may go to a
//! neighbour on either side, which needs no new arc, or to one of the least loaded servers, which
//! gets one more arc. The best of these moves is made as long as it improves the [`Score`] of the
//! whole ring. This is repeated for all arcs until nothing changes.
//!
//! The choice does not affect how much is copied: each slot that the leaver held needs one new copy, at the new owner
//! or at the next distinct server.

use super::cut;
use super::draft::{Draft, Span};
use super::score::{Best, GAIN_MIN, Score};
use crate::spread::ServerIndex;

/// The number of least loaded servers that are considered for one piece.
const TAKER_COUNT: usize = 8;
/// The most moves in one arc before the next arc's turn, so that the pieces of one arc do not fill
/// all underloaded servers.
const MOVE_COUNT: usize = 4;
/// The most passes over all arcs.
const PASS_COUNT: usize = 6;

/// Distributes the slots of `arcs`, which belong to the successors for now.
pub(super) fn leave(draft: &mut Draft, arcs: &[Span], tokens: usize) {
    let score = Score::new(draft, tokens);
    for _ in 0..PASS_COUNT {
        let mut is_changed = false;
        for arc in arcs {
            is_changed |= assign_slots(draft, *arc, &score);
        }
        if !is_changed {
            break;
        }
    }
}

fn assign_slots(draft: &mut Draft, arc: Span, score: &Score) -> bool {
    let mut is_changed = false;
    for _ in 0..MOVE_COUNT {
        match best_move(draft, arc, score).found() {
            Some((gain, span, to)) if gain > GAIN_MIN => draft.give(span, to),
            Some(_) | None => break,
        }
        is_changed = true;
    }
    is_changed
}

fn best_move(draft: &Draft, arc: Span, score: &Score) -> Best {
    let mut takers: Vec<ServerIndex> = draft.servers().collect();
    takers.sort_by_key(|server| (draft.holding(*server).own, *server));
    takers.truncate(TAKER_COUNT);
    let mut best = Best::default();
    for piece in draft.pieces(arc.first, arc.count) {
        let half = draft.load_of(piece) / 2;
        let [left, right] = draft.neighbours(piece);
        let others = takers.iter().copied().filter(|server| ![left, right].contains(server));
        let ends = [left, right].into_iter().take(if left == right { 1 } else { 2 });
        for to in ends.chain(others).filter(|server| *server != piece.owner) {
            let room = score.fair - draft.holding(to).own;
            offer(draft, piece, to, &[room, half], score, &mut best);
        }
    }
    best
}

/// Offers to give `to` the whole `piece`, or a part from either end: one slot, two slots, or a load
/// in `wants`.
fn offer(
    draft: &Draft,
    piece: Span,
    to: ServerIndex,
    wants: &[i64],
    score: &Score,
    best: &mut Best,
) {
    let slot = draft.load(piece.first, 1);
    let mut tried = vec![];
    for want in wants.iter().chain(&[0, 2 * slot, i64::MAX / 4]) {
        for span in [cut::head(draft, piece, *want), cut::tail(draft, piece, *want)] {
            if tried.contains(&span) {
                continue;
            }
            tried.push(span);
            if let Some(gain) = score.gain(draft, span, to) {
                best.offer(gain, span, to);
            }
        }
    }
}
