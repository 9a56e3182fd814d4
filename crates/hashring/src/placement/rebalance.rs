//! Rebalances a ring: brings every server's share into a dead band around the fair share, by moving
//! the fewest bytes.
//!
//! ```text
//!               fair - 5 %      fair      fair + 5 %
//!  too little ------|------ dead band ------|------ too much
//!       taker  >>>>>|                       |<<<<<  donor
//! ```
//!
//! A ring whose shares are all inside the *dead band* stays unchanged, so that small variations of
//! the loads move nothing. The part of a share that lies outside the band is *stray* load. Each
//! move gives a piece of one server to another and reduces the stray load. The best move removes
//! the most stray load with the fewest unnecessary bytes, and the [`Score`] breaks ties. The search
//! ends when there is no stray load, or when no move of whole slots reduces it.
//!
//! Shares need not be in bytes. The cost of a move is measured separately ([`Costs`]), and shares
//! and costs are each relative to their own mean.
//!
//! No slot moves only to improve the distribution of replicas or the number of arcs.

use super::cut;
use super::draft::{Draft, SLOT_LOAD_MAX, SLOT_LOAD_MIN, Span};
use super::score::{Best, Score};
use crate::spread::ServerIndex;

/// Allowed deviation from the fair share: one part in this many.
const DEAD_BAND_PART: i64 = 20;
/// The number of donors, and of takers, that are considered for one move.
const SIDE_COUNT: usize = 4;
/// The weight of a gain in score, relative to the cost of moving one fair share.
const SCORE_COST: f64 = 0.05;

/// The cost of moving slots, in bytes even if shares are in operations.
#[derive(Debug)]
pub(super) struct Costs {
    /// Prefix sums: the cost of all slots before each slot, and the total at the end.
    before: Vec<i64>,
}

impl Costs {
    /// Returns the costs of moving slots with these stored bytes. An empty slot has a cost, too.
    pub(super) fn new(costs: &[u64]) -> Self {
        let mut before = vec![0];
        before.extend(costs.iter().scan(0_i64, |sum, cost| {
            let cost = SLOT_LOAD_MIN + cost.min(&SLOT_LOAD_MAX);
            *sum += i64::try_from(cost).unwrap_or_default();
            Some(*sum)
        }));
        Self { before }
    }

    fn at(&self, slot: usize) -> i64 {
        self.before.get(slot).copied().unwrap_or_default()
    }

    fn total(&self) -> i64 {
        self.at(self.before.len() - 1)
    }

    fn of(&self, span: Span) -> i64 {
        let (slot_count, end) = (self.before.len() - 1, span.first + span.count);
        let wrapped =
            if end > slot_count { self.total() + self.at(end - slot_count) } else { self.at(end) };
        wrapped - self.at(span.first)
    }
}

/// Moves as little as is needed to bring all shares into the dead band.
pub(super) fn rebalance(draft: &mut Draft, costs: &Costs, tokens: usize) {
    assert_eq!(costs.before.len(), draft.slot_count() + 1, "one cost for each slot");
    let score = Score::new(draft, tokens);
    let fair_cost = (costs.total() / i64::try_from(draft.servers().count()).unwrap_or(1)).max(1);
    let price = |span| costs.of(span) as f64 / fair_cost as f64;
    // Each move reduces the stray load by at least a byte, so the loop ends.
    while let Some((_, span, to)) = best_move(draft, &score, &price) {
        draft.give(span, to);
    }
}

/// Returns how much of the share `own` lies outside the dead band.
fn stray(own: i64, fair: i64) -> i64 {
    let band = fair / DEAD_BAND_PART;
    (own - (fair + band)).max(fair - band - own).max(0)
}

fn best_move(
    draft: &Draft,
    score: &Score,
    price: &impl Fn(Span) -> f64,
) -> Option<(f64, Span, ServerIndex)> {
    let mut servers: Vec<ServerIndex> = draft.servers().collect();
    servers.sort_by_key(|server| (draft.holding(*server).own, *server));
    let is_all_in = servers.iter().all(|server| stray(draft.holding(*server).own, score.fair) == 0);
    if is_all_in {
        return None;
    }
    // Try the fullest and the emptiest servers first. There may be no useful move between them,
    // because a single slot can exceed a share. In that case try the next ones.
    let donors: Vec<&[ServerIndex]> = servers.rchunks(SIDE_COUNT).collect();
    let takers: Vec<&[ServerIndex]> = servers.chunks(SIDE_COUNT).collect();
    donors
        .iter()
        .flat_map(|from| takers.iter().map(move |to| (from, to)))
        .find_map(|(from, to)| best_between(draft, (from, to), score, price).found())
}

fn best_between(
    draft: &Draft,
    (donors, takers): (&[ServerIndex], &[ServerIndex]),
    score: &Score,
    price: &impl Fn(Span) -> f64,
) -> Best {
    let mut best = Best::default();
    let can_help = |from: ServerIndex, to: ServerIndex| {
        let (from, to) = (draft.holding(from).own, draft.holding(to).own);
        from > to && stray(from, score.fair) + stray(to, score.fair) > 0
    };
    for run in draft.runs().iter().filter(|run| donors.contains(&run.owner)) {
        for to in takers.iter().filter(|to| can_help(run.owner, **to)) {
            let (from, own) = (draft.holding(run.owner).own, draft.holding(*to).own);
            let needed = stray(from, score.fair).max(stray(own, score.fair));
            let room = (from - own) / 2;
            for span in cut::pieces(draft, *run, &[needed.min(room), room]) {
                offer(draft, (span, *to), score, price, &mut best);
            }
        }
    }
    best
}

fn offer(
    draft: &Draft,
    (span, to): (Span, ServerIndex),
    score: &Score,
    price: &impl Fn(Span) -> f64,
    best: &mut Best,
) {
    let (load, fair) = (draft.load_of(span), score.fair);
    let (from, own) = (draft.holding(span.owner).own, draft.holding(to).own);
    let before = stray(from, fair) + stray(own, fair);
    let settled = before - stray(from - load, fair) - stray(own + load, fair);
    if settled <= 0 {
        return;
    }
    if let Some(gain) = score.gain(draft, span, to) {
        // `settled`, the stray load that the move removes, is counted twice, because a moved byte
        // can bring both servers closer to the band.
        let value = (2 * settled) as f64 / fair as f64 - price(span);
        best.offer(value + SCORE_COST * gain, span, to);
    }
}
