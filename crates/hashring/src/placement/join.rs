//! Chooses the pieces of other servers' arcs that a joining server takes.
//!
//! ```text
//! before   | A A A A A A | B B B B | C C C C C C | A A |
//! after    | A A A A|J J | B B B B | C C|J J|C C | A A |      slots move to J only
//! ```
//!
//! 1. **Take.** The joiner J takes the best piece from the servers with most to spare, and repeats
//!    this while the ring improves. Pieces are heads, tails, middles or whole runs. Each has about
//!    the load that J still lacks, divided by the number of arcs that J may still take.
//! 2. **Trim.** J's arcs grow and shrink at their ends. What J gives back returns to its former owner.
//! 3. **Retry.** If some server still has too much, J gives one arc back and takes again. This is
//!    needed because the greedy choice may have reached J's limit of arcs before it took anything
//!    from the fullest server.
//!
//! Each step must improve the [`Score`] of the whole ring. J never gets more than [`fair_max`], except for a single
//! larger slot, nor more than `tokens` arcs. No server loses its last slot.

use super::change::Change;
use super::cut;
use super::draft::{Draft, Span};
use super::score::{Best, GAIN_MIN, Score};
use crate::spread::ServerIndex;

/// The number of servers considered for each piece: more than the arcs to take, so that there is a
/// choice.
const DONOR_COUNT: usize = 12;
/// The most steps of trimming. That is enough for each end of an arc to move several times.
const TRIM_COUNT: usize = 50;
/// The most arcs that may be given back to take others.
const RETRY_COUNT: usize = 4;
/// A retry must gain at least this much.
const RETRY_GAIN_MIN: f64 = 1e-3;
/// The penalty for a move that makes servers other than the joiner copy data, per mean share
/// copied.
const SIDE_COST: f64 = 2.0;

/// Gives the server `joiner`, which has no slots yet, its share.
pub(super) fn join(draft: &mut Draft, joiner: ServerIndex, tokens: usize) {
    let score = Score::new(draft, tokens);
    let givers = (0..draft.slot_count()).map(|slot| draft.owner(slot)).collect();
    let join = Join { joiner, score, givers };
    if draft.spread().has_effect() {
        // Take only the first pieces. `equalize` runs afterwards and corrects the rest in far fewer
        // steps.
        join.take(draft, tokens.max(1));
        return;
    }
    join.take(draft, usize::MAX);
    join.trim(draft);
    for _ in 0..RETRY_COUNT {
        if !join.try_elsewhere(draft) {
            break;
        }
        join.trim(draft);
    }
}

/// Returns the most load that a joiner may get for this fair share.
fn fair_max(fair: i64) -> i64 {
    fair.saturating_add(fair / 20)
}

struct Join {
    joiner: ServerIndex,
    score: Score,
    /// The former owner of each slot.
    givers: Vec<ServerIndex>,
}

impl Join {
    /// Takes up to `count` pieces and returns the gain.
    fn take(&self, draft: &mut Draft, count: usize) -> f64 {
        let mut sum = 0.0;
        // Each piece has at least one slot, so the number of slots bounds the loop.
        for _ in 0..count.min(draft.slot_count()) {
            let Some((gain, span)) = self.best_piece(draft) else { break };
            if gain <= GAIN_MIN && draft.holding(self.joiner).own > 0 {
                break;
            }
            draft.give(span, self.joiner);
            sum += gain;
        }
        sum
    }

    /// Returns the best piece to take next. The joiner needs a slot to be on the ring, so its first
    /// piece may be too large if no other piece exists.
    fn best_piece(&self, draft: &Draft) -> Option<(f64, Span)> {
        let holding = draft.holding(self.joiner);
        let lack = (self.score.fair - holding.own).max(0);
        let want = lack / (self.score.tokens - holding.arcs).max(1);
        let donors = self.donors(draft);
        let (mut best, mut too_much) = (Best::default(), Best::default());
        for run in draft.runs().iter().filter(|run| donors.contains(&run.owner)) {
            let excess = (draft.holding(run.owner).own - self.score.fair).clamp(0, lack);
            for span in cut::pieces(draft, *run, &[want, want * 3 / 2, want * 2 / 3, excess]) {
                let load = draft.load_of(span);
                if holding.own + load <= fair_max(self.score.fair) {
                    self.offer(draft, span, &mut best);
                } else if holding.own == 0 && span.count == 1 {
                    self.offer(draft, span, &mut too_much);
                }
            }
        }
        let (gain, span, _) = best.found().or(too_much.found())?;
        Some((gain, span))
    }

    fn offer(&self, draft: &Draft, span: Span, best: &mut Best) {
        let change = Change::of(draft, span, self.joiner);
        if let (true, Some(gain)) =
            (self.has_arcs_for(draft, &change), self.score.gain_of(draft, &change))
        {
            best.offer(gain - self.side_cost(draft, &change), span, self.joiner);
        }
    }

    /// Returns the cost of the copies that servers other than the joiner must make because of
    /// zones.
    fn side_cost(&self, draft: &Draft, change: &Change) -> f64 {
        if !draft.spread().has_effect() {
            return 0.0;
        }
        let others = change.holdings().filter(|(server, _)| *server != self.joiner);
        let copied: i64 = others.map(|(_, delta)| delta.held.max(0)).sum();
        SIDE_COST * copied as f64 / self.score.fair as f64
    }

    fn has_arcs_for(&self, draft: &Draft, change: &Change) -> bool {
        let more = change.holdings().find(|(server, _)| *server == self.joiner);
        let arcs = draft.holding(self.joiner).arcs;
        more.is_none_or(|(_, delta)| delta.arcs <= 0 || arcs + delta.arcs <= self.score.tokens)
    }

    /// Returns the servers with most to spare above their fair share. A server's heaviest slot does
    /// not count as spare, because no move can make it lighter.
    fn donors(&self, draft: &Draft) -> Vec<ServerIndex> {
        let mut heaviest = vec![0_i64; draft.servers().count()];
        for slot in 0..draft.slot_count() {
            if let Some(heaviest) = heaviest.get_mut(draft.owner(slot)) {
                *heaviest = (*heaviest).max(draft.load(slot, 1));
            }
        }
        let spare = |(server, heaviest): (ServerIndex, i64)| {
            let own = draft.holding(server).own;
            ((own - self.score.fair).min(own - heaviest), server)
        };
        let mut donors: Vec<(i64, ServerIndex)> =
            heaviest.into_iter().enumerate().map(spare).collect();
        donors.retain(|(_, server)| *server != self.joiner);
        donors.sort_by_key(|(spare, server)| (-spare, *server));
        donors.into_iter().take(DONOR_COUNT).map(|(_, server)| server).collect()
    }

    /// Moves the ends of the joiner's arcs while that improves the ring.
    fn trim(&self, draft: &mut Draft) {
        for _ in 0..TRIM_COUNT {
            let mut best = Best::default();
            for run in self.own_runs(draft) {
                for count in
                    (0..).map(|bits| 1 << bits).take_while(|count| *count <= run.count.max(4))
                {
                    self.offer_ends(draft, run, count, &mut best);
                }
            }
            match best.found() {
                Some((gain, span, to)) if gain > GAIN_MIN => draft.give(span, to),
                Some(_) | None => break,
            }
        }
    }

    /// Offers to take or give back `count` slots at either end of `run`.
    fn offer_ends(&self, draft: &Draft, run: Span, count: usize, best: &mut Best) {
        let slot_count = draft.slot_count();
        if count < slot_count {
            let room = fair_max(self.score.fair) - draft.holding(self.joiner).own;
            for at in [run.first + slot_count - count, run.first + run.count] {
                let first = draft.wrap(at);
                let span = Span { first, count, owner: draft.owner(first) };
                let is_one = draft.is_inside_a_run(first, count);
                if is_one && span.owner != self.joiner && draft.load_of(span) <= room {
                    self.offer(draft, span, best);
                }
            }
        }
        if count < run.count {
            for at in [run.first, run.first + run.count - count] {
                let back = self.givers_of(draft, at, count);
                if let [(span, giver)] = back.as_slice()
                    && let Some(gain) = self.score.gain(draft, *span, *giver)
                {
                    best.offer(gain, *span, *giver);
                }
            }
        }
    }

    /// Gives back one of the joiner's arcs and takes others, if that improves the ring.
    fn try_elsewhere(&self, draft: &mut Draft) -> bool {
        if draft.servers().all(|server| draft.holding(server).own <= fair_max(self.score.fair)) {
            return false;
        }
        let runs = self.own_runs(draft);
        let mut best: Option<(f64, Draft)> = None;
        for run in runs.iter().filter(|_| runs.len() > 1) {
            let mut tried = draft.clone();
            let Some(given) = self.give_back(&mut tried, *run) else { continue };
            let gain = given + self.take(&mut tried, 2);
            if gain > RETRY_GAIN_MIN && best.as_ref().is_none_or(|(most, _)| gain > *most) {
                best = Some((gain, tried));
            }
        }
        let is_found = best.is_some();
        best.into_iter().for_each(|(_, tried)| *draft = tried);
        is_found
    }

    /// Gives back `run` and returns the gain, which is usually negative; `None` if that is not allowed.
    fn give_back(&self, draft: &mut Draft, run: Span) -> Option<f64> {
        let mut sum = 0.0;
        for (span, giver) in self.givers_of(draft, run.first, run.count) {
            sum += self.score.gain(draft, span, giver)?;
            draft.give(span, giver);
        }
        Some(sum)
    }

    fn own_runs(&self, draft: &Draft) -> Vec<Span> {
        draft.runs().iter().filter(|run| run.owner == self.joiner).copied().collect()
    }

    /// Splits the joiner's `count` slots from `first` by their former owners.
    fn givers_of(&self, draft: &Draft, first: usize, count: usize) -> Vec<(Span, ServerIndex)> {
        let mut pieces: Vec<(Span, ServerIndex)> = Vec::new();
        for slot in (first..first + count).map(|at| draft.wrap(at)) {
            let giver = self.givers.get(slot).copied().unwrap_or(self.joiner);
            match pieces.last_mut() {
                Some((span, before)) if *before == giver => span.count += 1,
                Some(_) | None => {
                    pieces.push((Span { first: slot, count: 1, owner: self.joiner }, giver));
                }
            }
        }
        pieces
    }
}
