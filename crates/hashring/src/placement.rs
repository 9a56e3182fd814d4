//! Placement: which slots a joining server takes, and which servers get the slots of a leaving one.
//!
//! Arcs are chosen by load, not computed from the servers' addresses. A slot's *load* is its stored
//! bytes. A server's *share* is the load of the slots that it owns, and the *fair* share is the
//! mean. Shares are *level* if they are about equal.
//!
//! Each function takes a ring and the load of each slot, and returns another ring. There is no
//! clock, no randomness and no state, so equal input gives equal output.
//!
//! ```text
//!            slots move          so that                               by
//! join       only to the joiner  all shares are level again            pieces of the fullest servers' arcs
//! leave      only from leavers   no server gets more than fits         arcs to successors, or in pieces to others
//! rebalance  between any         all shares are within 5 % of fair     the fewest bytes, also for shares of operations
//!
//! before  | A A A A A A A A | B B B B | C C C C |      A has twice as much as B and C; D joins
//! after   | A A|D D|A A|D D | B B B B | C C C C |      two arcs: when D goes, its slots go to A and to B
//! ```
//!
//! # How it decides
//!
//! Each function is a greedy local search. A *run* is a sequence of neighbouring slots with one
//! owner, and a *move* gives a piece of a run to another server. The search compares moves by the
//! score that the *whole* ring would have afterwards, and makes the best move until none improves
//! the ring. `score.rs` defines the score from four terms: each server's share, the load that it
//! *holds* (as owner or replica), its number of arcs, and the evenness of arcs. Evaluating a move
//! inspects only the nearby runs (`change.rs`), so a join among 1,000 servers takes 2 ms.
//!
//! # Zones
//!
//! If a ring's zones affect where copies go, the score counts the copies there, and each function
//! ends by levelling the servers of each zone (`equalize.rs`). That may move slots between any
//! servers, and give a joiner more arcs. All other rings are placed as if they had no zones.
//!
//! # Invariants
//!
//! | after any step | because |
//! |---|---|
//! | each slot has one owner, and each server on the ring has a slot | a draft has one owner for each slot, and a server's last slot is never moved |
//! | no server has more than `2 × tokens` arcs | a move that exceeds this is forbidden |
//! | a joiner has at most `tokens` arcs and 1.05 of its fair share, or one slot | each piece is checked |
//! | the busiest server has at most 1.10 of the mean, with even loads and at least 64 slots a server | see below |
//!
//! The last invariant holds although a join or leave changes only a few servers. When one of *n*
//! servers joins or leaves, the mean shifts by one part in *n*. Relative to the mean, all other
//! shares therefore drift by that much: up after a join, down after a leave. A joiner takes eight
//! pieces, each an eighth of a share, from the servers that drifted highest. A leaver has about
//! eight arcs too, and they go to the servers that drifted lowest. So each server is corrected by
//! an eighth of a share about every *n* / 8 steps, and in those steps it drifts by an eighth.
//! Shares therefore stay within 1 ± 1/16 of the mean for any order of joins and leaves.
//!
//! Two things could break this argument. First, arcs could become so small that eight of them do
//! not make up a joiner's share. That is why the score penalizes uneven arcs. Second, servers could
//! reach their limit of arcs and be unable to take a piece. But a leaver's arc can always be
//! divided between its two neighbours, which needs no new arc, and the score penalizes every arc
//! above `tokens`. This is an argument, not a proof; the random histories in `tests/placement` are
//! the evidence.
//!
//! # Measured
//!
//! The busiest server's share, relative to the mean, with 4,096 slots of equal load:
//!
//! | 10 servers | busiest |
//! |---|---|
//! | one random token each | 2.95 |
//! | 8 random tokens each | 1.60 |
//! | 128 random tokens each | 1.14 |
//! | 8 tokens each, placed | **1.04** |
//!
//! In random histories of 200 joins and leaves with up to 100 servers, the worst values were 1.08
//! for the largest share, 1.26 for the largest load held as owner or replica, and 15 arcs on one
//! server. The medians of the first two over all steps were 1.04 and 1.11. A join takes 2 ms among
//! 1,000 servers, and some 10 ms where few servers have hundreds of slots each.
//!
//! # Limits
//!
//! A ring can have as many servers as slots. Only whole slots move, so a slot that exceeds a fair
//! share stays as it is. Where a slot is a large part of a share (few slots per server, or
//! Zipf-distributed loads), shares are as level as whole slots allow. A leaver's heavy slot may go
//! to a server that keeps it until the next rebalance. Loads are bytes, except in [`rebalance_at`],
//! which accepts other measures. All servers have the same weight.
//!
//! Sources: bounded loads by moving few keys, Mirrokni, Thorup and Zadimoghaddam, *Consistent Hashing with Bounded Loads*,
//! SODA 2018; equal pieces owned in many arcs, DeCandia et al., *Dynamo*, SOSP 2007, section 6.2, strategy 3.

mod change;
mod cut;
mod draft;
mod equalize;
mod join;
mod leave;
mod rebalance;
mod score;

use std::collections::{BTreeMap, BTreeSet};

use crate::{Ring, ServerId, SlotId, Zones};
use draft::{Draft, Span};

/// Settings for placement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The most arcs that a joining server takes, at least 1. No server ever has more than twice as
    /// many.
    pub tokens: usize,
}

impl Default for Settings {
    fn default() -> Self {
        Self { tokens: 8 }
    }
}

/// Returns the ring after `server` has joined it. `loads` are the stored bytes of each slot.
///
/// Slots move only to `server`. The ring is unchanged if `server` is on it already, or if every
/// server has only one slot.
///
/// # Panics
///
/// If there is not one load for each slot of the ring.
#[must_use]
pub fn join(ring: &Ring, server: ServerId, loads: &[u64], settings: Settings) -> Ring {
    join_in_zone(ring, server, "", loads, settings)
}

/// Like [`join()`], for a server in `zone`. A ring without zones ignores `zone`.
#[must_use]
pub fn join_in_zone(
    ring: &Ring,
    server: ServerId,
    zone: &str,
    loads: &[u64],
    settings: Settings,
) -> Ring {
    let mut servers = ring.servers();
    if !servers.insert(server) {
        return ring.clone();
    }
    let mut zones = ring.zones().cloned();
    if let Some(zones) = &mut zones {
        zones.names.insert(server, zone.to_owned());
    }
    let mut draft = draft(ring, &servers, zones.as_ref(), loads);
    if servers.len() > 1 {
        let joiner = servers.iter().take_while(|other| **other != server).count();
        join::join(&mut draft, joiner, settings.tokens);
    }
    finish(draft, ring, settings).with_zones(zones)
}

/// Returns the ring after `server` has left it. `loads` are the stored bytes of each slot.
///
/// Slots move only from `server`. The ring is unchanged if `server` is not on it.
///
/// # Panics
///
/// If there is not one load for each slot of the ring.
#[must_use]
pub fn leave(ring: &Ring, server: ServerId, loads: &[u64], settings: Settings) -> Ring {
    if !ring.contains(server) {
        return ring.clone();
    }
    let mut servers = ring.servers();
    let before = draft(ring, &servers, None, loads);
    let leaver = servers.iter().take_while(|other| **other != server).count();
    let arcs: Vec<Span> = before.runs().iter().filter(|run| run.owner == leaver).copied().collect();
    servers.remove(&server);
    if servers.is_empty() {
        return Ring::new(ring.slot_count()).with_zones(ring.zones().cloned());
    }
    let mut draft = draft(ring, &servers, ring.zones(), loads);
    leave::leave(&mut draft, &arcs, settings.tokens);
    finish(draft, ring, settings).with_zones(ring.zones().cloned())
}

/// Returns the ring with levelled shares. `loads` are the stored bytes of each slot.
///
/// Slots move between any servers, with as few bytes as possible. No server joins or leaves. A ring whose shares are
/// within 5 % of fair is unchanged.
///
/// # Panics
///
/// If there is not one load for each slot of the ring.
#[must_use]
pub fn rebalance(ring: &Ring, loads: &[u64], settings: Settings) -> Ring {
    rebalance_at(ring, loads, loads, settings)
}

/// Returns the ring with levelled shares of `loads`, where moving a slot costs its entry in
/// `costs`. For example, this can level the shares of operations while moving the fewest bytes.
/// Otherwise like [`rebalance()`].
///
/// # Panics
///
/// If there is not one load and one cost for each slot of the ring.
#[must_use]
pub fn rebalance_at(ring: &Ring, loads: &[u64], costs: &[u64], settings: Settings) -> Ring {
    let servers = ring.servers();
    if servers.len() < 2 {
        return ring.clone();
    }
    let mut draft = draft(ring, &servers, ring.zones(), loads);
    rebalance::rebalance(&mut draft, &rebalance::Costs::new(costs), settings.tokens);
    finish(draft, ring, settings).with_zones(ring.zones().cloned())
}

/// A slot that is too large to be moved when shares are levelled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FixedSlot {
    /// The slot.
    pub slot: SlotId,
    /// The slot's stored bytes.
    pub load: u64,
    /// The servers that hold the slot.
    pub members: Vec<ServerId>,
}

/// Like [`rebalance()`], but the `fixed` slots keep their members. A fixed slot's load counts for
/// all of its members, so other slots move away from those servers. The servers of a zone are not
/// levelled afterwards, because that would undo the effect.
///
/// # Panics
///
/// If there is not one load for each slot of the ring.
#[must_use]
pub fn rebalance_around(
    ring: &Ring,
    loads: &[u64],
    fixed: &[FixedSlot],
    settings: Settings,
) -> Ring {
    let servers = ring.servers();
    if servers.len() < 2 {
        return ring.clone();
    }
    let mut loads = loads.to_vec();
    for (slot, load) in ring.slots().zip(&mut loads) {
        if fixed.iter().any(|it| it.slot == slot) {
            *load = 0;
        }
    }
    let mut draft = draft(ring, &servers, ring.zones(), &loads);
    fixed.iter().for_each(|slot| draft.fix(slot));
    rebalance::rebalance(&mut draft, &rebalance::Costs::new(&loads), settings.tokens);
    draft.ring(ring).with_zones(ring.zones().cloned())
}

/// Moves `slot` to other members. A slot's members are its owner and the owners of the following
/// slots. So this gives `slot` and the slots after it to `count` of `servers`, one slot each. It
/// prefers the earlier entries of `servers`, and skips servers with too many arcs.
#[must_use]
pub fn relocate(
    ring: &Ring,
    slot: SlotId,
    servers: &[ServerId],
    count: usize,
    settings: Settings,
) -> Ring {
    let seated = ring.servers();
    let loads = vec![0; usize::from(ring.slot_count())];
    let mut draft = draft(ring, &seated, ring.zones(), &loads);
    let score = score::Score::new(&draft, settings.tokens);
    let mut chosen_count = 0;
    for to in servers.iter().filter_map(|server| seated.iter().position(|it| it == server)) {
        if chosen_count == count {
            break;
        }
        let first = draft.wrap(usize::from(slot.index()) + chosen_count);
        let span = Span { first, count: 1, owner: draft.owner(first) };
        if score.gain(&draft, span, to).is_some() {
            draft.give(span, to);
        }
        chosen_count += usize::from(draft.owner(first) == to);
    }
    draft.ring(ring).with_zones(ring.zones().cloned())
}

/// Returns the load that each server on the ring owns: the bytes of its slots, plus a little for
/// each slot, so that empty slots count.
///
/// # Panics
///
/// If there is not one load for each slot of the ring.
#[must_use]
pub fn shares(ring: &Ring, loads: &[u64]) -> BTreeMap<ServerId, u64> {
    let servers = ring.servers();
    if servers.is_empty() {
        return BTreeMap::new();
    }
    let draft = draft(ring, &servers, None, loads);
    let own = |server| u64::try_from(draft.holding(server).own).unwrap_or_default();
    servers.iter().copied().zip(draft.servers().map(own)).collect()
}

/// Levels the servers of each zone, if zones have an effect, and returns `draft` as a ring.
fn finish(mut draft: Draft, like: &Ring, settings: Settings) -> Ring {
    if draft.spread().has_effect() {
        equalize::equalize(&mut draft, settings.tokens);
    }
    draft.ring(like)
}

/// Returns the draft for `servers`. Slots of other servers go to their successors.
fn draft(ring: &Ring, servers: &BTreeSet<ServerId>, zones: Option<&Zones>, loads: &[u64]) -> Draft {
    let seated: Vec<ServerId> = servers.iter().copied().collect();
    let heir = |slot: SlotId| {
        let next = ring.clockwise(slot).find_map(|id| seated.binary_search(&id).ok());
        next.unwrap_or(0)
    };
    Draft::new(ring, seated.clone(), zones, loads, heir)
}
