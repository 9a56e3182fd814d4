//! Scores a placement: one number that says how far a ring is from the ideal.
//!
//! Each server has costs, in units of the mean. A move is good if it lowers the sum over all servers.
//!
//! | cost of | why | how |
//! |---|---|---|
//! | its share | shares should be level | x², and steeply above [`SHARE_SOFT_MAX`] |
//! | what it holds, as owner or replica | every write is on three servers | x² / 2, and steeply above [`HELD_SOFT_MAX`] |
//! | arcs above `tokens` | keeps lists short and leaves room below the limit | the excess squared |
//! | long runs | when a server leaves, a run goes to one heir: many even runs spread the load | each run squared |
//!
//! Two moves are never allowed: one that takes a server's last slot, and one that gives a server more than `2 × tokens` arcs.
//!
//! The squares pull every share towards the mean. The steep parts outweigh everything else as soon
//! as one server has too much, so they limit the maximum and not only the average. The cost of long
//! runs also levels what servers hold. A server is a replica of the runs before its own. So if all
//! runs are equally long, and all servers have about the same number of runs, all servers hold the
//! same load.
//!
//! Sums of `f64` use only additions and multiplications, in a fixed order, so every machine gets the same result.

use super::change::Change;
use super::draft::{Draft, Holding, Span};
use crate::spread::ServerIndex;

/// The share, relative to the mean, above which the cost rises steeply. It is below the promised
/// 1.10, to leave a margin for later steps.
const SHARE_SOFT_MAX: f64 = 1.04;
/// Factor for the squared excess above `SHARE_SOFT_MAX`.
const SHARE_STEEP: f64 = 200.0;
/// Weight of what a server holds, relative to what it owns.
const HELD_COST: f64 = 0.5;
/// Replaces `HELD_COST` where zones have an effect, because any unevenness that remains there must
/// be levelled by further copying.
const ZONED_HELD_COST: f64 = 4.0;
/// Held load, relative to the mean, above which the cost rises steeply.
const HELD_SOFT_MAX: f64 = 1.15;
/// Factor for the squared excess above `HELD_SOFT_MAX`.
const HELD_STEEP: f64 = 10.0;
/// Factor for the squared number of arcs above `tokens`.
const ARC_COST: f64 = 0.02;
/// The cost of a run as long as a whole mean share. If the share is split into the default of 8
/// even runs, each costs 1/64 of this.
const RUN_COST: f64 = 3.0;
/// A move must gain at least this much.
pub(super) const GAIN_MIN: f64 = 1e-6;

/// Computes the costs of the servers in a draft.
#[derive(Clone, Debug)]
pub(super) struct Score {
    /// The fair share of each server, in bytes.
    pub(super) fair: i64,
    /// The fair load that each server holds.
    fair_held: Vec<f64>,
    /// Weight of what a server holds.
    held_cost: f64,
    /// Number of arcs that a server should have.
    pub(super) tokens: i64,
}

impl Score {
    /// Returns the score for all servers of `draft`, which should have about `tokens` arcs each.
    pub(super) fn new(draft: &Draft, tokens: usize) -> Self {
        let server_count = draft.servers().count();
        let part = |of: usize| i64::try_from(of).unwrap_or(i64::MAX);
        let spread = draft.spread();
        let (fair_held, held_cost) = if spread.has_effect() {
            let parts = spread.fair_parts().into_iter();
            (parts.map(|part| part * draft.shared_load() as f64).collect(), ZONED_HELD_COST)
        } else {
            let copies = draft.shared_load() * part(spread.copy_count());
            (vec![(copies / part(server_count)).max(1) as f64; server_count], HELD_COST)
        };
        Self {
            fair: (draft.shared_load() / part(server_count)).max(1),
            fair_held,
            held_cost,
            tokens: part(tokens.max(1)),
        }
    }

    /// Returns the gain of giving `span` to `to`, or `None` if that is not allowed.
    pub(super) fn gain(&self, draft: &Draft, span: Span, to: ServerIndex) -> Option<f64> {
        if span.owner == to || draft.is_frozen(span) {
            return None;
        }
        self.gain_of(draft, &Change::of(draft, span, to))
    }

    /// Returns the gain of a change, or `None` if it is not allowed.
    pub(super) fn gain_of(&self, draft: &Draft, change: &Change) -> Option<f64> {
        let fair = self.fair as f64;
        let mut gain = -RUN_COST * change.squares / (fair * fair);
        for (server, delta) in change.holdings() {
            let before = draft.holding(server);
            let after = before.plus(delta);
            let is_last_slot = before.own > 0 && after.own <= 0;
            if is_last_slot || (delta.arcs > 0 && after.arcs > 2 * self.tokens) {
                return None;
            }
            gain += self.cost(server, before) - self.cost(server, after);
        }
        Some(gain)
    }

    fn cost(&self, server: ServerIndex, holding: Holding) -> f64 {
        let own = holding.own as f64 / self.fair as f64;
        let held = holding.held as f64 / self.fair_held.get(server).unwrap_or(&1.0);
        let arcs = (holding.arcs - self.tokens).max(0) as f64;
        let above = |value: f64, soft_max: f64| {
            let over = (value - soft_max).max(0.0);
            over * over
        };
        own * own
            + SHARE_STEEP * above(own, SHARE_SOFT_MAX)
            + self.held_cost * held * held
            + HELD_STEEP * above(held, HELD_SOFT_MAX)
            + ARC_COST * arcs * arcs
    }
}

/// The best move offered so far. Among equal moves, the first one wins.
#[derive(Debug, Default)]
pub(super) struct Best(Option<(f64, Span, ServerIndex)>);

impl Best {
    /// Keeps this move if it is better than all earlier ones.
    pub(super) fn offer(&mut self, gain: f64, span: Span, to: ServerIndex) {
        if self.0.is_none_or(|(best, ..)| gain > best) {
            self.0 = Some((gain, span, to));
        }
    }

    /// Returns the best move and its gain, if any was offered.
    pub(super) fn found(self) -> Option<(f64, Span, ServerIndex)> {
        self.0
    }
}
