//! Levels the servers of each zone, both in the load that they own and in the load that they hold
//! (as owner or replica).
//!
//! With zones, a server is a replica of all arcs between the previous server of its zone and
//! itself. These stretches differ widely in size, and a join or a leave in one zone shifts the
//! stretches in other zones. So each placement step ends with this search:
//!
//! 1. Find the server that deviates most from a mean: from the mean share, or from the mean load
//!    that the servers of its zone hold.
//! 2. Pair it with the server that deviates most the other way.
//! 3. Try to move pieces of the runs that the two servers hold. A piece goes to a neighbour or to
//!    the emptier of the two. If no such move helps, a *wide* search tries more servers as
//!    recipients.
//! 4. Make the move that lowers the squared deviations most, relative to the bytes that it copies.
//!
//! This ends when all deviations are within [`BAND`], or no move of whole slots helps.

use std::collections::{BTreeMap, BTreeSet};

use super::change::Change;
use super::cut;
use super::draft::{Draft, Holding, Span};
use super::score::{Best, Score};
use crate::spread::ServerIndex;

/// Allowed deviation from the mean, so that any two servers are within 10 % of each other.
const BAND: f64 = 0.045;
/// The least by which a move must lower the squared deviations.
const GAIN_MIN: f64 = 2e-5;
/// The price of any move, in mean shares, so that few large moves win over many small ones.
const MOVE_PRICE: f64 = 0.03;
/// The price of one more arc, in mean shares.
const ARC_PRICE: f64 = 0.05;
/// The most searches for a move. It is limited because the caller's other decisions wait meanwhile.
const SEARCH_COUNT_MAX: usize = 512;
/// The most wide searches. Each takes as long as several others.
const WIDE_COUNT_MAX: usize = 32;
/// The number of servers that a wide search tries as recipients.
const TAKER_COUNT: usize = 8;

/// The load that is compared between servers: what they own, or what they hold.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Measure {
    Own,
    Held,
}

const MEASURES: [Measure; 2] = [Measure::Own, Measure::Held];

/// Moves slots until the servers of each zone have equal shares.
pub(super) fn equalize(draft: &mut Draft, tokens: usize) {
    let score = Score::new(draft, tokens);
    let mut stuck = BTreeSet::new();
    let mut has_moved = false;
    let mut wide_count = 0;
    for _ in 0..SEARCH_COUNT_MAX {
        let search = Search::new(draft, &score);
        let Some((server, measure)) = search.worst(&stuck) else {
            if !std::mem::take(&mut has_moved) {
                return;
            }
            // A server is *stuck* if no move was found for it. Later moves may have changed that,
            // so try the stuck servers again.
            stuck.clear();
            continue;
        };
        let mut found = search.best_move(server, measure).found();
        if found.is_none() && wide_count < WIDE_COUNT_MAX {
            wide_count += 1;
            found = search.best_wide_move(server).found();
        }
        match found {
            Some((_, span, to)) => {
                draft.give(span, to);
                has_moved = true;
            }
            None => drop(stuck.insert((server, measure))),
        }
    }
}

/// The search for one move.
struct Search<'a> {
    draft: &'a Draft,
    score: &'a Score,
    /// The mean load that a server holds, by zone.
    means: Vec<f64>,
}

impl<'a> Search<'a> {
    fn new(draft: &'a Draft, score: &'a Score) -> Self {
        let mut sums: BTreeMap<usize, (f64, f64)> = BTreeMap::new();
        for server in draft.servers() {
            let (held, count) = sums.entry(draft.spread().zone(server)).or_default();
            *held += draft.holding(server).held as f64;
            *count += 1.0;
        }
        let means = sums.values().map(|(held, count)| (held / count).max(1.0)).collect();
        Self { draft, score, means }
    }

    fn mean(&self, server: ServerIndex, measure: Measure) -> f64 {
        match measure {
            Measure::Own => self.score.fair as f64,
            Measure::Held => *self.means.get(self.draft.spread().zone(server)).unwrap_or(&1.0),
        }
    }

    /// Returns how far `server` would be above the mean after `change`, as a fraction of the mean.
    fn deviation_after(&self, server: ServerIndex, measure: Measure, change: Holding) -> f64 {
        let holding = self.draft.holding(server).plus(change);
        let load = match measure {
            Measure::Own => holding.own,
            Measure::Held => holding.held,
        };
        load as f64 / self.mean(server, measure) - 1.0
    }

    fn deviation(&self, server: ServerIndex, measure: Measure) -> f64 {
        self.deviation_after(server, measure, Holding::default())
    }

    /// Returns the server and measure with the largest deviation, leaving out those in `stuck`.
    /// Only deviations that exceed both `BAND` and the mean load of a slot count.
    fn worst(&self, stuck: &BTreeSet<(ServerIndex, Measure)>) -> Option<(ServerIndex, Measure)> {
        let slot = self.draft.total() as f64 / self.draft.slot_count() as f64;
        let size = |(server, measure)| self.deviation(server, measure).abs();
        let allowed = |(server, measure)| BAND.max(slot / self.mean(server, measure));
        let all = self.draft.servers().flat_map(|server| MEASURES.map(|measure| (server, measure)));
        all.filter(|it| size(*it) > allowed(*it) && !stuck.contains(it))
            .max_by(|a, b| size(*a).total_cmp(&size(*b)))
    }

    /// Returns the server that deviates most in the opposite direction from `server`.
    fn opposite(&self, server: ServerIndex, measure: Measure) -> ServerIndex {
        let spread = self.draft.spread();
        let is_compared = |other: &ServerIndex| {
            measure == Measure::Own || spread.zone(*other) == spread.zone(server)
        };
        let likeness = |other| self.deviation(other, measure) * self.deviation(server, measure);
        let others = self.draft.servers().filter(is_compared);
        others.min_by(|a, b| likeness(*a).total_cmp(&likeness(*b))).unwrap_or(server)
    }

    fn best_move(&self, server: ServerIndex, measure: Measure) -> Best {
        let draft = self.draft;
        let deviation = self.deviation(server, measure);
        let opposite = self.opposite(server, measure);
        let (fuller, emptier) =
            if deviation > 0.0 { (server, opposite) } else { (opposite, server) };
        #[expect(clippy::cast_possible_truncation, reason = "it is a difference of two loads")]
        let gap = (deviation.abs() * self.mean(server, measure)) as i64;
        let wants = [gap, gap / 2, gap / 5];
        let mut best = Best::default();
        let mut holders = draft.spread().holders();
        for (index, run) in draft.runs().iter().enumerate() {
            let held_by = holders.among(draft.owners_from(index));
            let [left, right] = draft.neighbours(*run);
            if held_by.contains(&server) || left == server {
                for want in wants {
                    self.offer(cut::head(draft, *run, want), left, &mut best);
                    self.offer(cut::tail(draft, *run, want), right, &mut best);
                }
            }
            if run.owner == fuller || measure == Measure::Held && held_by.contains(&fuller) {
                for span in cut::pieces(draft, *run, &wants) {
                    self.offer(span, emptier, &mut best);
                }
            }
        }
        best
    }

    /// Tries giving single slots and whole runs to more recipients. That changes the order of the
    /// servers on the ring. It helps if `server` is at its limit of arcs, or would remain a replica
    /// of any piece that it gives away.
    fn best_wide_move(&self, server: ServerIndex) -> Best {
        let draft = self.draft;
        let mut takers: Vec<ServerIndex> = draft.servers().collect();
        let is_elsewhere = |other| draft.spread().zone(other) != draft.spread().zone(server);
        takers.sort_by_key(|other| (is_elsewhere(*other), draft.holding(*other).held));
        takers.truncate(TAKER_COUNT);
        let opposite = self.opposite(server, Measure::Held);
        let mut best = Best::default();
        let mut holders = draft.spread().holders();
        for (index, run) in draft.runs().iter().enumerate() {
            let held_by = holders.among(draft.owners_from(index));
            if !held_by.contains(&server) && !held_by.contains(&opposite) {
                continue;
            }
            for span in cut::pieces(draft, *run, &[0]) {
                for to in takers.iter().chain(&draft.neighbours(*run)) {
                    self.offer(span, *to, &mut best);
                }
            }
        }
        best
    }

    fn offer(&self, span: Span, to: ServerIndex, best: &mut Best) {
        if span.owner == to || span.count == self.draft.slot_count() {
            return;
        }
        let change = Change::of(self.draft, span, to);
        let mut gain = 0.0;
        let mut price = MOVE_PRICE;
        let mut arc_count = 0;
        for (server, delta) in change.holdings() {
            for measure in MEASURES {
                let before = self.deviation(server, measure);
                let after = self.deviation_after(server, measure, delta);
                gain += before * before - after * after;
            }
            price += delta.held.max(0) as f64 / self.score.fair as f64;
            arc_count += delta.arcs;
        }
        price += ARC_PRICE * arc_count.max(0) as f64;
        // Ask the score only whether the move is allowed: it must not take a server's last slot or
        // give a server too many arcs.
        if gain > GAIN_MIN && self.score.gain_of(self.draft, &change).is_some() {
            best.offer(gain / price, span, to);
        }
    }
}
