//! Finds where to cut a run to get a piece with a given load.
//!
//! ```text
//! run        | ................................. |
//! head       |[piece] .......................... |     the owner keeps one arc
//! tail       | ..........................[piece] |     likewise, and the next server loses a neighbour
//! middle     | .............[piece]............. |     the owner has one arc more
//! ```
//!
//! A piece consists of one or more whole slots, with a load as near as possible to the wanted one.

use super::draft::{Draft, Span};

/// Returns the whole run and, for each load in `wants`, the pieces of `run` worth trying, without repeats.
pub(super) fn pieces(draft: &Draft, run: Span, wants: &[i64]) -> Vec<Span> {
    let mut pieces = vec![run];
    for want in wants {
        let middle = tail(draft, run, (draft.load_of(run) + want) / 2);
        for piece in [head(draft, run, *want), tail(draft, run, *want), head(draft, middle, *want)]
        {
            if !pieces.contains(&piece) {
                pieces.push(piece);
            }
        }
    }
    pieces
}

/// Returns a piece from the front of `run` with a load nearest to `want`.
pub(super) fn head(draft: &Draft, run: Span, want: i64) -> Span {
    let count = nearest(run.count, want, |count| draft.load(run.first, count));
    Span { count, ..run }
}

/// Returns a piece from the end of `run` with a load nearest to `want`.
pub(super) fn tail(draft: &Draft, run: Span, want: i64) -> Span {
    let first = |count| draft.wrap(run.first + run.count - count);
    let count = nearest(run.count, want, |count| draft.load(first(count), count));
    Span { first: first(count), count, ..run }
}

/// Returns the number from 1 to `count_max` whose `load` is nearest to `want`. `load` must be increasing.
fn nearest(count_max: usize, want: i64, load: impl Fn(usize) -> i64) -> usize {
    let (mut low, mut high) = (1, count_max);
    while low < high {
        let middle = low.midpoint(high);
        // One more slot is at least as near if `want` is not below the midpoint of the two loads.
        if load(middle) + load(middle + 1) <= 2 * want {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    low
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_number_of_slots_is_found_and_never_none() {
        let loads = [0, 5, 6, 7, 20, 30];
        for (want, count) in [(-9, 1), (0, 1), (5, 1), (7, 3), (13, 3), (14, 4), (24, 4), (99, 5)] {
            assert_eq!(nearest(5, want, |count| loads[count]), count, "{want}");
        }
        assert_eq!(nearest(1, 99, |count| loads[count]), 1);
    }
}
