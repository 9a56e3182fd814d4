//! Computes what a move would change, without making it.
//!
//! A move gives a *span* (some neighbouring slots of one owner) to another server. That changes the
//! shares of two servers and the arcs at the span's two ends. It also changes the *holders* of
//! slots, the servers that have a copy. A slot's holders are its owner and the next distinct
//! servers clockwise, so the move affects the span's slots and the runs before it. The effect
//! reaches back to the first run whose holders all lie before the span:
//!
//! ```text
//!     unaffected |      affected       | span | this decides who holds the affected slots
//!  ...  B    C   |  A A A    D    A A  |  A   |  D D    B B    C   ...
//!       B, C, A     A, D, +  D, A, +               three distinct servers: no effect further left
//! ```
//!
//! So evaluating a move takes a few dozen steps, whatever the size of the ring. With few servers,
//! the walk over the affected runs may go once around the ring. The same code handles this, because
//! pieces are counted clockwise from the span, modulo their number.

use std::iter::once;

use super::draft::{Draft, Holding, Span};
use crate::spread::ServerIndex;

/// The effects of a move.
#[derive(Debug)]
pub(super) struct Change {
    /// The change in each affected server's holding. Each server is listed at most once.
    holdings: Vec<(ServerIndex, Holding)>,
    /// Change in the sum of the squared loads of all runs.
    pub(super) squares: f64,
}

impl Change {
    /// Returns the effects of giving `span` to `to`. The span lies inside one run and is not the whole ring.
    pub(super) fn of(draft: &Draft, span: Span, to: ServerIndex) -> Self {
        let mut change = Self { holdings: Vec::with_capacity(8), squares: 0.0 };
        let (load, ends) = (draft.load_of(span), draft.neighbours(span));
        let ends_at = |server| ends.iter().map(|end| i64::from(*end == server)).sum::<i64>();
        change.add(span.owner, Holding { own: -load, arcs: ends_at(span.owner) - 1, held: 0 });
        change.add(to, Holding { own: load, arcs: 1 - ends_at(to), held: 0 });
        let around = Around::new(draft, span);
        change.squares = around.squares(to);
        if draft.spread().has_effect() {
            change.count_backwards(&around, to);
        } else {
            change.count_forwards(&around, to);
        }
        change
    }

    /// Counts the copies that move, by a walk from each affected piece to its last holder.
    fn count_forwards(&mut self, around: &Around<'_>, to: ServerIndex) {
        let mut holders = around.draft.spread().holders();
        for index in around.affected().chain([0]) {
            let load = around.piece(index).1;
            self.add_held(holders.among(around.owners(index, around.span.owner)), -load);
            self.add_held(holders.among(around.owners(index, to)), load);
        }
    }

    /// Counts the copies that move, with a single backward walk. A forward walk from each piece
    /// could be long, because the next server of a small zone may be far away. Walking backwards
    /// works because a piece's holders are always chosen from its owner and the holders of the next
    /// piece.
    fn count_backwards(&mut self, around: &Around<'_>, to: ServerIndex) {
        let mut holders = around.draft.spread().holders();
        let mut before = holders.among((1..around.count).map(|at| around.piece(at).0)).to_vec();
        let mut after = before.clone();
        let mut step_back = |chosen: &mut Vec<ServerIndex>, owner| {
            holders.among(once(owner).chain(chosen.iter().copied())).clone_into(chosen);
        };
        for index in once(0).chain((1..around.count).rev()) {
            let (owner, load) = around.piece(index);
            step_back(&mut before, owner);
            step_back(&mut after, if index == 0 { to } else { owner });
            if before == after {
                break;
            }
            self.add_held(&before, -load);
            self.add_held(&after, load);
        }
    }

    /// Returns each server whose holding changes, with the change.
    pub(super) fn holdings(&self) -> impl Iterator<Item = (ServerIndex, Holding)> {
        self.holdings.iter().copied()
    }

    fn add(&mut self, server: ServerIndex, change: Holding) {
        match self.holdings.iter_mut().find(|(other, _)| *other == server) {
            Some((_, holding)) => *holding = holding.plus(change),
            None => self.holdings.push((server, change)),
        }
    }

    fn add_held(&mut self, holders: &[ServerIndex], held: i64) {
        for server in holders {
            self.add(*server, Holding { held, ..Holding::default() });
        }
    }
}

impl Draft {
    /// Gives `span` to `to`.
    pub(super) fn give(&mut self, span: Span, to: ServerIndex) {
        let change = Change::of(self, span, to);
        self.apply(span, to, change.holdings());
    }
}

/// The ring as a list of pieces, clockwise from a span. Piece 0 is the span. The others are the
/// remaining parts of the span's run, and all other runs.
struct Around<'a> {
    draft: &'a Draft,
    span: Span,
    /// Index of the span's run.
    run: usize,
    /// The parts of that run before and after the span, possibly empty.
    rest: [Span; 2],
    /// Number of pieces.
    count: usize,
}

impl<'a> Around<'a> {
    fn new(draft: &'a Draft, span: Span) -> Self {
        let index = draft.run_of(span.first);
        let run = draft.runs().get(index).copied().unwrap_or(span);
        let before = draft.wrap(span.first + draft.slot_count() - run.first);
        let behind = run.count.saturating_sub(before + span.count);
        let first = draft.wrap(span.first + span.count);
        let rest = [Span { count: before, ..run }, Span { first, count: behind, ..run }];
        let rest_count = rest.iter().filter(|rest| rest.count > 0).count();
        Self { draft, span, run: index, rest, count: draft.runs().len() + rest_count }
    }

    /// Returns the owner and the load of piece `index`, which must be below `count`.
    fn piece(&self, index: usize) -> (ServerIndex, i64) {
        let [before, behind] = self.rest;
        let span = if index == 0 {
            self.span
        } else if index == 1 && behind.count > 0 {
            behind
        } else if index == self.count - 1 && before.count > 0 {
            before
        } else {
            self.run(index - usize::from(behind.count > 0))
        };
        (span.owner, self.draft.load_of(span))
    }

    /// Returns the run that lies `ahead` places clockwise of the span's run.
    fn run(&self, ahead: usize) -> Span {
        let runs = self.draft.runs();
        runs.get((self.run + ahead) % runs.len()).copied().unwrap_or(self.span)
    }

    /// Returns the pieces before the span whose holders may change.
    fn affected(&self) -> std::ops::Range<usize> {
        let mut holders = self.draft.spread().holders();
        let mut begin = self.count;
        while begin > 1 && !holders.offer(self.piece(begin - 1).0) {
            begin -= 1;
        }
        begin..self.count
    }

    /// Returns the owners clockwise from piece `index`, assuming that `owner` owns the span.
    fn owners(&self, index: usize, owner: ServerIndex) -> impl Iterator<Item = ServerIndex> {
        let owner_of = move |at: usize| if at == 0 { owner } else { self.piece(at).0 };
        (index..self.count).chain(0..index).map(owner_of)
    }

    /// Returns the change in the sum of the squared loads of all runs when `to` gets the span.
    fn squares(&self, to: ServerIndex) -> f64 {
        let square = |load: i64| load as f64 * load as f64;
        let rest = self.rest.map(|rest| self.draft.load_of(rest));
        let mut merged = self.draft.load_of(self.span);
        let whole = merged + rest.iter().sum::<i64>();
        if self.draft.runs().len() == 1 {
            return square(merged) + square(whole - merged) - square(whole);
        }
        let mut added = rest.map(square).iter().sum::<f64>() - square(whole);
        let [before, behind] = self.rest.map(|rest| rest.count == 0);
        let (left, right) = (self.run(self.draft.runs().len() - 1), self.run(1));
        let neighbours = [(before, left), (behind && !(before && left == right), right)];
        for (is_open, run) in neighbours {
            if is_open && run.owner == to {
                let load = self.draft.load_of(run);
                merged += load;
                added -= square(load);
            }
        }
        added + square(merged)
    }
}
