//! The ring: the owner of each slot, and its ideal members.
//!
//! The ring is a list of *tokens*. Each token ends an arc and names its owner. An arc begins after the previous token
//! and includes its own, `(from, to]`. The first arc begins after the last token and may wrap. Arcs consist of whole
//! slots, so here a token is the **last slot** of its arc.
//! ```text
//! slots     0   1   2   3   4   5   6   7        tokens: 1 -> A, 4 -> B, 6 -> C
//! owner   | A   A | B   B   B | C   C | A |      arcs:   A = 7..1 (wraps), B = 2..4, C = 5..6
//!               ^           ^       ^            ideal members of slot 3, of three: B, C, A
//! ```
//!
//! The *ideal* members of a slot are its owner and the next **distinct** servers clockwise. So when
//! a server leaves, its successor becomes the owner, and already has the data. A ring with zones
//! skips servers whose zone has enough copies (`spread.rs`).
//!
//! Neighbouring arcs of one owner are merged, and a ring of one server has its only token at the
//! last slot. So two rings are equal exactly if each slot has the same owner in both, and their
//! zones are equal. The ring does not know a slot's *actual* members. Those are in the map, and the
//! coordinator changes them to match the ideal members.
//!
//! Source: Karger et al., *Consistent Hashing and Random Trees*, STOC 1997; for successors as replicas, DeCandia
//! et al., *Dynamo*, SOSP 2007, sections 4.2 and 4.3. Tokens are not hashes of addresses: see [`crate::placement`].

use std::collections::{BTreeMap, BTreeSet};

use crate::spread::Spread;
use crate::{Arc, Error, SLOT_COUNT, ServerId, SlotId, Token, Zones};

/// Bits of a token.
const TOKEN_BIT_COUNT: u32 = 128;

/// The ring: which server owns each slot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ring {
    /// A power of two from 1 to [`SLOT_COUNT`].
    slot_count: u16,
    /// In ascending order. Neighbouring tokens have different owners, and so do the last and the
    /// first if there are several.
    tokens: Vec<(SlotId, ServerId)>,
    zoning: Option<Box<Zoning>>,
}

/// The zones of a ring's servers, and the rule that spreads copies over them.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Zoning {
    zones: Zones,
    /// The servers on the ring in ascending order, as `spread` numbers them.
    servers: Vec<ServerId>,
    spread: Spread,
}

impl Ring {
    /// Returns a ring of `slot_count` slots without servers.
    ///
    /// # Panics
    ///
    /// If `slot_count` is not a power of two from 1 to [`SLOT_COUNT`].
    #[must_use]
    pub fn new(slot_count: u16) -> Self {
        assert!(is_slot_count(slot_count), "bad number of slots: {slot_count}");
        Self { slot_count, tokens: Vec::new(), zoning: None }
    }

    /// Returns the ring with these tokens, in any order: the last slot of each arc, and its owner.
    ///
    /// # Errors
    ///
    /// [`Error::SlotCount`] if the number of slots is invalid, [`Error::TokenBeyond`] if a token is not on the ring,
    /// and [`Error::TokenTwice`] if one is given twice.
    pub fn from_tokens(
        slot_count: u16,
        tokens: impl IntoIterator<Item = (SlotId, ServerId)>,
    ) -> Result<Self, Error> {
        if !is_slot_count(slot_count) {
            return Err(Error::SlotCount { found: slot_count });
        }
        let mut by_slot = BTreeMap::new();
        for (slot, owner) in tokens {
            if slot.index() >= slot_count {
                return Err(Error::TokenBeyond { slot, slot_count });
            }
            if by_slot.insert(slot, owner).is_some() {
                return Err(Error::TokenTwice { slot });
            }
        }
        let tokens = without_repeats(slot_count, by_slot.into_iter().collect());
        Ok(Self { slot_count, tokens, zoning: None })
    }

    /// Returns the ring with the same arcs, whose copies are placed by `zones`. Servers that are
    /// not on the ring are removed from `zones`.
    #[must_use]
    pub fn with_zones(self, zones: Option<Zones>) -> Self {
        let zoning = zones.map(|mut zones| {
            let servers = self.servers();
            zones.names.retain(|server, _| servers.contains(server));
            let spread = zones.spread_of(servers.iter().copied());
            Box::new(Zoning { zones, servers: servers.into_iter().collect(), spread })
        });
        Self { zoning, ..self }
    }

    /// Returns the zones by which copies are placed, if the ring has any.
    #[must_use]
    pub fn zones(&self) -> Option<&Zones> {
        self.zoning.as_ref().map(|zoning| &zoning.zones)
    }

    /// Returns the ring restricted to `servers`. The arcs of all other servers go to their
    /// successors.
    #[must_use]
    pub fn restricted_to(&self, servers: &[ServerId]) -> Self {
        let kept = self.tokens().filter(|(_, owner)| servers.contains(owner));
        let tokens = without_repeats(self.slot_count, kept.collect());
        Self { slot_count: self.slot_count, tokens, zoning: None }.with_zones(self.zones().cloned())
    }

    /// Returns the tokens in ring order: the last slot of each arc, and its owner.
    pub fn tokens(&self) -> impl Iterator<Item = (SlotId, ServerId)> {
        self.tokens.iter().copied()
    }

    /// Returns the number of slots.
    #[must_use]
    pub fn slot_count(&self) -> u16 {
        self.slot_count
    }

    /// Returns every slot of this ring, from 0 up.
    pub fn slots(&self) -> impl Iterator<Item = SlotId> + use<> {
        SlotId::all().take(usize::from(self.slot_count))
    }

    /// Returns the slot of `token` in this ring.
    #[must_use]
    pub fn slot_of(&self, token: Token) -> SlotId {
        slot_of(self.slot_count, token)
    }

    /// Returns the owner of `slot`, or `None` if the ring has no servers.
    ///
    /// # Panics
    ///
    /// If the ring has no such slot.
    #[must_use]
    pub fn owner(&self, slot: SlotId) -> Option<ServerId> {
        self.clockwise(slot).next()
    }

    /// Returns the owner of `slot` and the next distinct servers clockwise: `replicas` in total, or
    /// fewer if the ring has fewer. If the ring has zones, servers are skipped so that the result
    /// is spread evenly over the zones.
    ///
    /// # Panics
    ///
    /// If the ring has no such slot.
    #[must_use]
    pub fn ideal(&self, slot: SlotId, replicas: usize) -> Vec<ServerId> {
        if let Some(Zoning { servers, spread, .. }) = self.zoning.as_deref() {
            let clockwise = self.clockwise(slot).filter_map(|id| servers.binary_search(&id).ok());
            let mut holders = spread.holders_of(replicas);
            let chosen = holders.among(clockwise).iter();
            return chosen.filter_map(|index| servers.get(*index).copied()).collect();
        }
        let mut members = Vec::with_capacity(replicas.min(self.tokens.len()));
        for server in self.clockwise(slot) {
            if members.len() == replicas {
                break;
            }
            if !members.contains(&server) {
                members.push(server);
            }
        }
        members
    }

    /// Returns the servers on the ring.
    #[must_use]
    pub fn servers(&self) -> BTreeSet<ServerId> {
        self.tokens().map(|(_, owner)| owner).collect()
    }

    /// Returns whether `server` owns a slot.
    #[must_use]
    pub fn contains(&self, server: ServerId) -> bool {
        self.tokens().any(|(_, owner)| owner == server)
    }

    /// Returns every arc and its owner, in ring order. The arc that ends first comes first.
    pub fn arcs(&self) -> impl Iterator<Item = (Arc, ServerId)> {
        let last = self.tokens.last().copied();
        let ends_before = last.into_iter().chain(self.tokens()).map(|(slot, _)| slot);
        ends_before.zip(self.tokens()).map(|(before, (slot, owner))| {
            let first = Token(last_token(self.slot_count, before).0.wrapping_add(1));
            (Arc { first, last: last_token(self.slot_count, slot) }, owner)
        })
    }

    /// Returns the owners in clockwise order, from the owner of `slot` once around the ring.
    pub(crate) fn clockwise(&self, slot: SlotId) -> impl Iterator<Item = ServerId> {
        assert!(slot.index() < self.slot_count, "no slot {} here", slot.index());
        let begin = self.tokens.partition_point(|(last, _)| *last < slot);
        let (before, after) = self.tokens.split_at(begin);
        after.iter().chain(before).map(|(_, owner)| *owner)
    }
}

impl Default for Ring {
    /// Returns a ring of [`SLOT_COUNT`] slots without servers.
    fn default() -> Self {
        Self::new(SLOT_COUNT)
    }
}

/// Returns the runs of neighbouring slots with equal `value`s, as arcs in ring order.
///
/// This produces the lists of ranges for clients: by owner for writes, and by all members for
/// reads. The arc that wraps comes first. If all values are equal, the only arc is [`Arc::WHOLE`].
///
/// # Panics
///
/// If `slot_count` is not a power of two from 1 to [`SLOT_COUNT`].
pub fn arcs_by<T: PartialEq>(slot_count: u16, value: impl Fn(SlotId) -> T) -> Vec<(Arc, T)> {
    assert!(is_slot_count(slot_count), "bad number of slots: {slot_count}");
    let mut arcs: Vec<(Arc, T)> = Vec::new();
    for slot in SlotId::all().take(usize::from(slot_count)) {
        let (first, last) = (first_token(slot_count, slot), last_token(slot_count, slot));
        let value = value(slot);
        match arcs.last_mut() {
            Some((arc, before)) if *before == value => arc.last = last,
            Some(_) | None => arcs.push((Arc { first, last }, value)),
        }
    }
    join_ends(&mut arcs);
    arcs
}

/// Joins the last arc and the first into one that wraps, if their values are equal.
fn join_ends<T: PartialEq>(arcs: &mut Vec<(Arc, T)>) {
    let [(first, of_first), .., (last, of_last)] = arcs.as_mut_slice() else { return };
    if of_first == of_last {
        first.first = last.first;
        arcs.pop();
    }
}

fn is_slot_count(slot_count: u16) -> bool {
    slot_count.is_power_of_two() && slot_count <= SLOT_COUNT
}

/// Keeps only the last token of each run of one owner. A single owner gets one token, at the last slot.
fn without_repeats(
    slot_count: u16,
    mut tokens: Vec<(SlotId, ServerId)>,
) -> Vec<(SlotId, ServerId)> {
    // Iterate backwards, because the last token of each run is the one to keep. The ring is a
    // circle, so its last token is compared with its first.
    let mut after = tokens.first().map(|(_, owner)| *owner);
    tokens.reverse();
    let only = tokens.iter().all(|(_, owner)| Some(*owner) == after);
    if only {
        let last = SlotId::new(slot_count - 1);
        return last.zip(after).into_iter().collect();
    }
    tokens.retain(|(_, owner)| after.replace(*owner) != Some(*owner));
    tokens.reverse();
    tokens
}

/// Returns the number of low bits that give a token's position in its slot: 128 if there is only one slot.
fn bits_inside(slot_count: u16) -> u32 {
    TOKEN_BIT_COUNT - slot_count.trailing_zeros()
}

fn slot_of(slot_count: u16, token: Token) -> SlotId {
    let narrow = token.slot().index();
    SlotId::new(narrow / (SLOT_COUNT / slot_count)).unwrap_or(SlotId::FIRST)
}

fn first_token(slot_count: u16, slot: SlotId) -> Token {
    Token(u128::from(slot.index()).checked_shl(bits_inside(slot_count)).unwrap_or(0))
}

fn last_token(slot_count: u16, slot: SlotId) -> Token {
    let inside = u128::MAX.checked_shr(slot_count.trailing_zeros()).unwrap_or(u128::MAX);
    Token(first_token(slot_count, slot).0 | inside)
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: ServerId = ServerId(1);
    const B: ServerId = ServerId(2);
    const C: ServerId = ServerId(3);

    fn slot(index: u16) -> SlotId {
        SlotId::new(index).unwrap()
    }

    fn ring(slot_count: u16, tokens: &[(u16, ServerId)]) -> Ring {
        let tokens = tokens.iter().map(|(index, owner)| (slot(*index), *owner));
        Ring::from_tokens(slot_count, tokens).unwrap()
    }

    /// The ring in the module's picture.
    fn pictured() -> Ring {
        ring(8, &[(1, A), (4, B), (6, C)])
    }

    fn owners(ring: &Ring) -> Vec<ServerId> {
        ring.slots().map(|slot| ring.owner(slot).unwrap()).collect()
    }

    #[test]
    fn an_arc_ends_at_its_token_and_begins_behind_the_one_before() {
        assert_eq!(owners(&pictured()), [A, A, B, B, B, C, C, A]);
    }

    #[test]
    fn ideal_members_are_the_owner_and_the_next_distinct_servers_clockwise() {
        let ring = ring(8, &[(0, A), (1, B), (3, A), (5, B), (6, C)]);
        for (index, members) in [(0, [A, B, C]), (1, [B, A, C]), (4, [B, C, A]), (7, [A, B, C])] {
            assert_eq!(ring.ideal(slot(index), 3), members, "{index}");
        }
        assert_eq!(ring.ideal(slot(2), 0), []);
        assert_eq!(ring.ideal(slot(2), 1), [A]);
        assert_eq!(ring.ideal(slot(2), 9), [A, B, C], "no more than there are");
    }

    #[test]
    fn a_ring_without_servers_has_no_owners() {
        let ring = Ring::default();
        assert_eq!(ring.slot_count(), SLOT_COUNT);
        assert_eq!(ring.owner(slot(0)), None);
        assert_eq!(ring.ideal(slot(0), 3), []);
        assert_eq!(ring.arcs().count() + ring.servers().len(), 0);
        assert_eq!(Ring::from_tokens(SLOT_COUNT, []), Ok(ring));
    }

    #[test]
    fn rings_are_equal_if_each_slot_has_the_same_owner() {
        let tokens = [(0, A), (1, A), (2, B), (4, B), (6, C), (7, A)];
        assert_eq!(ring(8, &tokens), pictured());
        let whole = ring(8, &[(3, A)]);
        assert_eq!(whole, ring(8, &[(0, A), (5, A)]));
        assert_eq!(whole.tokens().collect::<Vec<_>>(), [(slot(7), A)]);
        assert_eq!(whole.arcs().collect::<Vec<_>>(), [(Arc::WHOLE, A)]);
    }

    #[test]
    fn an_invalid_list_of_tokens_is_refused_with_the_exact_error() {
        for found in [0, 3, 4095, 8192] {
            assert_eq!(Ring::from_tokens(found, []), Err(Error::SlotCount { found }));
        }
        let beyond = Error::TokenBeyond { slot: slot(8), slot_count: 8 };
        assert_eq!(Ring::from_tokens(8, [(slot(7), A), (slot(8), B)]), Err(beyond));
        let twice = Error::TokenTwice { slot: slot(7) };
        assert_eq!(Ring::from_tokens(8, [(slot(7), A), (slot(7), A)]), Err(twice));
    }

    #[test]
    fn slots_of_a_ring_of_any_size_tile_the_tokens() {
        for bits in 0..=12 {
            let ring = Ring::new(1 << bits);
            let mut next = 0_u128;
            for slot in ring.slots() {
                let (first, last) =
                    (first_token(ring.slot_count, slot), last_token(ring.slot_count, slot));
                assert_eq!(first.0, next);
                assert_eq!((ring.slot_of(first), ring.slot_of(last)), (slot, slot));
                next = last.0.wrapping_add(1);
            }
            assert_eq!(next, 0, "the last slot ends at the largest token");
        }
    }

    #[test]
    fn arcs_grouped_by_owner_equal_the_rings_arcs() {
        let ring = pictured();
        let by_owner = arcs_by(8, |slot| ring.owner(slot).unwrap());
        assert_eq!(by_owner, ring.arcs().collect::<Vec<_>>());
        assert_eq!(arcs_by(8, |_| ()), [(Arc::WHOLE, ())]);
        assert_eq!(arcs_by(1, |_| ()), [(Arc::WHOLE, ())]);
        assert_eq!(arcs_by(2, |slot| slot.index()).len(), 2);
    }
}
