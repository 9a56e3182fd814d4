//! A working copy of a ring on which placement tries moves: the owner of each slot, and the load of
//! each server.
//!
//! Servers and slots are numbered from 0, slots clockwise. Neighbouring slots of one owner form a
//! *run*, stored as a [`Span`], and the ring is a circle of such runs. A *move* gives a span that
//! lies inside one run to another server:
//!
//! ```text
//! runs      | 2   2   2 | 0   0   0   0   0 | 1   1 |          a circle: the run of 2 may wrap
//!                             [span ]  give to 1
//! after     | 2   2   2 | 0 | 1   1 | 0   0 | 1   1 |          server 0 has two arcs now, and so has server 1
//! ```
//!
//! Each move updates the [`Holding`] of the servers. Loads are in bytes: a slot counts as its
//! stored bytes plus [`SLOT_LOAD_MIN`]. *Arcs* are counted by their ends, so a server that owns the
//! whole ring has none.

#![expect(
    clippy::indexing_slicing,
    reason = "the draft itself gives out the numbers of servers, slots and runs; one beyond its vectors is a bug"
)]

use super::FixedSlot;
use crate::spread::{ServerIndex, Spread};
use crate::{Ring, ServerId, SlotId, Zones};

/// Bytes added to each slot's load, so that empty slots count. While there is little data, servers
/// therefore get equal numbers of slots.
pub(super) const SLOT_LOAD_MIN: u64 = 64 * 1024;
/// Largest load of a slot, 256 TiB, so that sums over all slots and their copies fit into 63 bits.
pub(super) const SLOT_LOAD_MAX: u64 = 1 << 48;

/// The number of copies per slot that is assumed where zones have no effect.
const COPY_COUNT: usize = 3;

/// A run of slots of one owner; it may wrap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Span {
    /// The first slot.
    pub(super) first: usize,
    /// Number of slots, at least 1.
    pub(super) count: usize,
    /// The owner of the slots.
    pub(super) owner: ServerIndex,
}

/// What a server holds, or a change of it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Holding {
    /// Load of the slots that the server owns.
    pub(super) own: i64,
    /// Load of the slots of which the server is an ideal member, as owner or not.
    pub(super) held: i64,
    /// Number of the server's arcs.
    pub(super) arcs: i64,
}

impl Holding {
    /// Returns this holding with `change` added.
    pub(super) fn plus(self, change: Self) -> Self {
        Self {
            own: self.own + change.own,
            held: self.held + change.held,
            arcs: self.arcs + change.arcs,
        }
    }
}

/// The owner of each slot, with values derived from that.
#[derive(Clone, Debug)]
pub(super) struct Draft {
    servers: Vec<ServerId>,
    spread: Spread,
    /// The owner of each slot.
    owners: Vec<ServerIndex>,
    /// Prefix sums of the loads: the load of all slots before each slot, and the total at the end.
    before: Vec<i64>,
    /// The holding of each server.
    holdings: Vec<Holding>,
    /// The runs, clockwise. Neighbours have different owners unless there is only one run.
    runs: Vec<Span>,
    /// The index in `runs` of each slot's run.
    run_of: Vec<usize>,
    /// The load of the [fixed](Self::fix) slots, which `before` leaves out.
    fixed_load: i64,
    /// The spans that must not move, because their owners decide who holds a fixed slot.
    frozen: Vec<Span>,
}

impl Draft {
    /// Returns a draft for `servers` in which each slot keeps its owner in `ring`. If that owner is
    /// not among `servers`, `heir` chooses the new owner.
    pub(super) fn new(
        ring: &Ring,
        servers: Vec<ServerId>,
        zones: Option<&Zones>,
        loads: &[u64],
        heir: impl Fn(SlotId) -> ServerIndex,
    ) -> Self {
        assert_eq!(loads.len(), usize::from(ring.slot_count()), "one load for each slot");
        let index_of = |server| servers.binary_search(&server).ok();
        let owner = |slot| ring.owner(slot).and_then(index_of).unwrap_or_else(|| heir(slot));
        let owners: Vec<ServerIndex> = ring.slots().map(owner).collect();
        let mut before = vec![0];
        before.extend(loads.iter().scan(0, |sum, stored| {
            *sum += SLOT_LOAD_MIN + stored.min(&SLOT_LOAD_MAX);
            i64::try_from(*sum).ok()
        }));
        let holdings = vec![Holding::default(); servers.len()];
        let run_of = vec![0; owners.len()];
        let spread = match zones.map(|zones| zones.spread_of(servers.iter().copied())) {
            Some(spread) if spread.has_effect() => spread,
            Some(_) | None => Spread::new(servers.iter().map(|_| ()), COPY_COUNT),
        };
        let mut draft = Self {
            servers,
            spread,
            owners,
            before,
            holdings,
            runs: Vec::new(),
            run_of,
            fixed_load: 0,
            frozen: Vec::new(),
        };
        draft.find_runs();
        draft.count_holdings();
        draft
    }

    /// Pins a slot to its current members. Its load is charged to the members in equal parts. The
    /// members are determined by the owners of the following slots, so all slots from this one to
    /// the first slot of its last member are frozen. The draft must have been created without this
    /// slot's load.
    pub(super) fn fix(&mut self, fixed: &FixedSlot) {
        let first = usize::from(fixed.slot.index());
        let load = i64::try_from(fixed.load.min(SLOT_LOAD_MAX)).unwrap_or_default();
        let part = load / i64::try_from(fixed.members.len().max(1)).unwrap_or(1);
        let copy_count = i64::try_from(self.spread.copy_count()).unwrap_or(1);
        let mut count = 1;
        for member in &fixed.members {
            let Ok(server) = self.servers.binary_search(member) else { continue };
            self.holdings[server].own += part;
            self.holdings[server].held += part * copy_count;
            let distance = (0..self.slot_count()).find(|step| self.owner(first + step) == server);
            count = count.max(distance.unwrap_or(0) + 1);
        }
        self.fixed_load += load;
        self.frozen.push(Span { first, count, owner: self.owner(first) });
    }

    /// Returns whether a move of `span` could change the members of a fixed slot.
    pub(super) fn is_frozen(&self, span: Span) -> bool {
        let begins_in = |inner: Span, outer: Span| {
            self.wrap(inner.first + self.slot_count() - outer.first) < outer.count
        };
        self.frozen.iter().any(|frozen| begins_in(span, *frozen) || begins_in(*frozen, span))
    }

    /// Returns the load that the servers share: that of all slots, including the fixed ones.
    pub(super) fn shared_load(&self) -> i64 {
        self.total() + self.fixed_load
    }

    /// Returns the draft as a ring.
    pub(super) fn ring(&self, like: &Ring) -> Ring {
        let owners = self.owners.iter().map(|server| self.servers[*server]);
        let ring = Ring::from_tokens(like.slot_count(), like.slots().zip(owners));
        debug_assert!(ring.is_ok(), "every slot has one owner");
        ring.unwrap_or_else(|_| like.clone())
    }

    /// Returns the numbers of all servers.
    pub(super) fn servers(&self) -> impl Iterator<Item = ServerIndex> + use<> {
        0..self.servers.len()
    }

    /// Returns the rule that chooses a slot's holders.
    pub(super) fn spread(&self) -> &Spread {
        &self.spread
    }

    /// Returns what `server` holds.
    pub(super) fn holding(&self, server: ServerIndex) -> Holding {
        self.holdings[server]
    }

    /// Returns the runs clockwise.
    pub(super) fn runs(&self) -> &[Span] {
        &self.runs
    }

    /// Returns the owners of all runs, clockwise from the run at `index`.
    pub(super) fn owners_from(&self, index: usize) -> impl Iterator<Item = ServerIndex> {
        let (before, after) = self.runs.split_at(index);
        after.iter().chain(before).map(|run| run.owner)
    }

    /// Returns the run of `slot`.
    pub(super) fn run_of(&self, slot: usize) -> usize {
        self.run_of[slot]
    }

    /// Returns how many slots there are.
    pub(super) fn slot_count(&self) -> usize {
        self.owners.len()
    }

    /// Wraps a slot number past the end of the ring. The number of slots is a power of two.
    pub(super) fn wrap(&self, at: usize) -> usize {
        at & (self.owners.len() - 1)
    }

    /// Returns the owner of the slot at `at`, which may be past the end of the ring.
    pub(super) fn owner(&self, at: usize) -> ServerIndex {
        self.owners[self.wrap(at)]
    }

    /// Returns the owners of the slots before and after `span`.
    pub(super) fn neighbours(&self, span: Span) -> [ServerIndex; 2] {
        [self.owner(span.first + self.owners.len() - 1), self.owner(span.first + span.count)]
    }

    /// Returns the load of all slots.
    pub(super) fn total(&self) -> i64 {
        self.load(0, self.owners.len())
    }

    /// Returns the load of `count` slots from `first`.
    pub(super) fn load(&self, first: usize, count: usize) -> i64 {
        let (slot_count, end) = (self.owners.len(), first + count);
        if end <= slot_count {
            self.before[end] - self.before[first]
        } else {
            self.total() - self.before[first] + self.before[end - slot_count]
        }
    }

    /// Returns the load of `span`.
    pub(super) fn load_of(&self, span: Span) -> i64 {
        self.load(span.first, span.count)
    }

    /// Returns whether `count` slots from `first` lie in one run.
    pub(super) fn is_inside_a_run(&self, first: usize, count: usize) -> bool {
        let run = self.runs[self.run_of[first]];
        self.wrap(first + self.owners.len() - run.first) + count <= run.count
    }

    /// Splits `count` slots from `first` into pieces with one owner each.
    pub(super) fn pieces(&self, first: usize, count: usize) -> Vec<Span> {
        let mut pieces: Vec<Span> = Vec::new();
        for at in first..first + count {
            let owner = self.owner(at);
            match pieces.last_mut() {
                Some(piece) if piece.owner == owner => piece.count += 1,
                Some(_) | None => pieces.push(Span { first: self.wrap(at), count: 1, owner }),
            }
        }
        pieces
    }

    /// Makes `to` the owner of `span`, and applies the resulting `changes` to the holdings.
    pub(super) fn apply(
        &mut self,
        span: Span,
        to: ServerIndex,
        changes: impl Iterator<Item = (ServerIndex, Holding)>,
    ) {
        for (server, change) in changes {
            self.holdings[server] = self.holdings[server].plus(change);
        }
        for at in span.first..span.first + span.count {
            let slot = self.wrap(at);
            self.owners[slot] = to;
        }
        self.find_runs();
    }

    fn find_runs(&mut self) {
        let count = self.owners.len();
        let is_begin = |at: &usize| self.owner(at + count - 1) != self.owner(*at);
        let begin = (0..count).find(is_begin).unwrap_or(0);
        self.runs = self.pieces(begin, count);
        for (index, run) in self.runs.iter().enumerate() {
            for at in run.first..run.first + run.count {
                self.run_of[at & (count - 1)] = index;
            }
        }
    }

    /// Computes each server's holding from the runs.
    fn count_holdings(&mut self) {
        let mut holders = self.spread.holders();
        for (index, run) in self.runs.iter().enumerate() {
            let load = self.load_of(*run);
            let holding = &mut self.holdings[run.owner];
            holding.own += load;
            holding.arcs += i64::from(self.runs.len() > 1);
            for server in holders.among(self.owners_from(index)) {
                self.holdings[*server].held += load;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a draft with one slot for each character, which names its owner, and a load of one unit for each slot.
    fn draft(owners: &str, zone_count: u128) -> Draft {
        let slot_count = u16::try_from(owners.len()).unwrap();
        let ids = owners.bytes().map(|name| ServerId(u128::from(name)));
        let ring =
            Ring::from_tokens(slot_count, SlotId::all().take(owners.len()).zip(ids)).unwrap();
        let servers = ring.servers().into_iter().collect();
        let names = ring.servers().into_iter().map(|id| (id, (id.0 % zone_count).to_string()));
        let zones = Zones { copy_count: 3, names: names.collect() };
        Draft::new(&ring, servers, Some(&zones), &vec![0; owners.len()], |_| 0)
    }

    #[test]
    fn holdings_updated_move_by_move_equal_holdings_computed_from_scratch() {
        let mut random = 1_u64;
        let mut draw = |below: usize| {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            usize::try_from(random >> 33).unwrap() % below
        };
        let rings = ["ab", "abcdabcd", "aaaabbbb", "abcabdaaefgabcde", &"abcdefgh".repeat(8)];
        for (owners, zone_count) in (1..=4).flat_map(|count| rings.map(|ring| (ring, count))) {
            let mut draft = draft(owners, zone_count);
            for _ in 0..400 {
                let run = draft.runs()[draw(draft.runs().len())];
                // Never move the whole ring, because that would take a server's last slot.
                let count = draw(run.count.min(owners.len() - 1)) + 1;
                let first = draft.wrap(run.first + draw(run.count - count + 1));
                draft.give(Span { first, count, owner: run.owner }, draw(draft.holdings.len()));
                let mut anew = draft.clone();
                anew.holdings.fill(Holding::default());
                anew.count_holdings();
                assert_eq!(draft.holdings, anew.holdings, "{owners}: {:?}", draft.owners);
            }
        }
    }

    #[test]
    fn loads_wrap_and_every_slot_counts_something() {
        let draft = draft("aabbaaaa", 1);
        let unit = i64::try_from(SLOT_LOAD_MIN).unwrap();
        assert_eq!(draft.runs().len(), 2, "the run that wraps is one");
        assert_eq!((draft.load(6, 4), draft.total()), (4 * unit, 8 * unit));
        assert_eq!(draft.holding(0), Holding { own: 6 * unit, held: 8 * unit, arcs: 1 });
    }

    #[test]
    fn a_load_beyond_all_bounds_does_not_overflow() {
        let ring = Ring::from_tokens(4096, [(SlotId::FIRST, ServerId(1))]).unwrap();
        let draft = Draft::new(&ring, vec![ServerId(1)], None, &[u64::MAX; 4096], |_| 0);
        assert!(draft.total() > 0 && draft.total().checked_mul(3).is_some());
    }
}
