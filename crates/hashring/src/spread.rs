//! The rule that spreads a slot's copies over zones.
//!
//! Copies are dealt to the zones in rounds, one copy per zone and round. A zone drops out when each
//! of its servers has a copy. The number of complete rounds is each zone's *quota*. The copies of
//! the last, incomplete round are *spare* copies, and go to the zones that come first on the ring.
//!
//! ```text
//! servers in the zones   quota   spare    clockwise         hold the three copies
//! 2, 2, 2                1       0        a1 a2 b1 b2 c1    a1 b1 c1
//! 2, 2, 1, 1             0       3        a1 a2 d1 b1 c1    a1 d1 b1
//! 3, 2                   1       1        a1 a2 a3 b1 b2    a1 a2 b1
//! 4                      3       0        a1 a2 a3 a4       a1 a2 a3
//! ```

use std::collections::BTreeMap;

/// A server's index among the servers of a ring, from 0.
pub(crate) type ServerIndex = usize;

/// The steps of the bisection in `fair_parts`. Each halves the error.
const BISECTION_COUNT: usize = 40;

/// The rule that chooses which servers hold a slot: the zone of each server, and how many copies
/// each zone gets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Spread {
    /// The number of each server's zone.
    zones: Vec<usize>,
    /// How many servers each zone has.
    sizes: Vec<usize>,
    deal: Deal,
}

/// How a number of copies is divided among the zones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Deal {
    copy_count: usize,
    quota: usize,
    spare_count: usize,
}

impl Deal {
    fn new(sizes: &[usize], copy_count: usize) -> Self {
        let copy_count = copy_count.min(sizes.iter().sum());
        let mut deal = Self { copy_count, quota: 0, spare_count: copy_count };
        while deal.spare_count > 0 {
            let round = sizes.iter().filter(|size| **size > deal.quota).count();
            if round > deal.spare_count {
                break;
            }
            deal.quota += 1;
            deal.spare_count -= round;
        }
        deal
    }
}

impl Spread {
    /// Returns the rule for servers whose zones have these names.
    pub(crate) fn new<T: Ord>(names: impl Iterator<Item = T>, copy_count: usize) -> Self {
        let mut numbers = BTreeMap::new();
        let mut sizes: BTreeMap<usize, usize> = BTreeMap::new();
        let mut zones = Vec::new();
        for name in names {
            let zone = *numbers.entry(name).or_insert(sizes.len());
            *sizes.entry(zone).or_default() += 1;
            zones.push(zone);
        }
        let sizes: Vec<usize> = sizes.into_values().collect();
        Self { deal: Deal::new(&sizes, copy_count), zones, sizes }
    }

    /// Returns whether the rule can choose other servers than the first distinct ones clockwise.
    pub(crate) fn has_effect(&self) -> bool {
        self.deal.copy_count > 1 && (2..self.zones.len()).contains(&self.sizes.len())
    }

    /// Returns how many servers hold each slot.
    pub(crate) fn copy_count(&self) -> usize {
        self.deal.copy_count
    }

    /// Returns the number of a server's zone.
    pub(crate) fn zone(&self, server: ServerIndex) -> usize {
        self.zones.get(server).copied().unwrap_or_default()
    }

    /// Returns a `Holders` that has chosen no server yet.
    pub(crate) fn holders(&self) -> Holders<'_> {
        self.holders_of(self.deal.copy_count)
    }

    /// Like `holders`, but for `copy_count` copies.
    pub(crate) fn holders_of(&self, copy_count: usize) -> Holders<'_> {
        let is_usual = copy_count == self.deal.copy_count;
        let deal = if is_usual { self.deal } else { Deal::new(&self.sizes, copy_count) };
        let chosen = Vec::with_capacity(deal.copy_count);
        Holders { spread: self, deal, spare_count: deal.spare_count, chosen }
    }

    /// Returns the fraction of all slots that each server should hold. It is the same for all
    /// servers, as far as the quotas of their zones allow.
    pub(crate) fn fair_parts(&self) -> Vec<f64> {
        let Deal { copy_count, quota, spare_count } = self.deal;
        let most = quota + usize::from(spare_count > 0);
        let copies = |size: usize, part: f64| {
            (size as f64 * part).clamp(size.min(quota) as f64, size.min(most) as f64)
        };
        let mut parts = 0.0..1.0;
        for _ in 0..BISECTION_COUNT {
            let middle = f64::midpoint(parts.start, parts.end);
            let sum: f64 = self.sizes.iter().map(|size| copies(*size, middle)).sum();
            parts = if sum < copy_count as f64 { middle..parts.end } else { parts.start..middle };
        }
        let sizes = self.zones.iter().filter_map(|zone| self.sizes.get(*zone));
        sizes.map(|size| copies(*size, parts.end) / *size as f64).collect()
    }
}

/// Chooses the servers that hold a slot.
pub(crate) struct Holders<'a> {
    spread: &'a Spread,
    deal: Deal,
    /// The number of spare copies that have not been given to a zone yet.
    spare_count: usize,
    chosen: Vec<ServerIndex>,
}

impl Holders<'_> {
    /// Returns the holders of a slot, given the owners of the arcs from that slot on.
    pub(crate) fn among(&mut self, clockwise: impl Iterator<Item = ServerIndex>) -> &[ServerIndex] {
        self.chosen.clear();
        self.spare_count = self.deal.spare_count;
        for server in clockwise {
            if self.offer(server) {
                break;
            }
        }
        &self.chosen
    }

    /// Chooses `server` if its zone still needs a copy. Returns whether all copies now have a
    /// holder. That result does not depend on the order in which the servers were offered.
    pub(crate) fn offer(&mut self, server: ServerIndex) -> bool {
        if !self.chosen.contains(&server) {
            let zone = self.spread.zone(server);
            let count = self.chosen.iter().filter(|it| self.spread.zone(**it) == zone).count();
            if count < self.deal.quota {
                self.chosen.push(server);
            } else if count == self.deal.quota && self.spare_count > 0 {
                self.spare_count -= 1;
                self.chosen.push(server);
            }
        }
        self.chosen.len() == self.deal.copy_count
    }
}
