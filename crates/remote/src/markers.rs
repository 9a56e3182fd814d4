//! The marker files `.store-ID-N`, which record which store's history a remote holds (R167).
//!
//! A store claims a remote by writing a marker with a higher number than all others. So the owner
//! is known without deleting anything. Two stores that claim a remote at once get the same number,
//! and neither owns it.
//!
//! Another store takes over a remote only if an operator names that store, or if its folder has the
//! remote's last chain. A store that was replaced never takes the remote back, and no longer sends
//! or deletes anything. Ownership is decided at each listing, and a listing follows each new
//! marker.

use std::collections::BTreeSet;

const PREFIX: &str = ".store-";

/// A store's claim to a remote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Marker {
    pub(crate) number: u32,
    pub(crate) store: u128,
}

impl Marker {
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let (store, number) = name.strip_prefix(PREFIX)?.split_once('-')?;
        Some(Self { number: number.parse().ok()?, store: u128::from_str_radix(store, 16).ok()? })
    }

    pub(crate) fn name(self) -> String {
        format!("{PREFIX}{:032x}-{}", self.store, self.number)
    }
}

/// All markers that have been seen at a remote.
#[derive(Debug, Default)]
pub(crate) struct Markers(pub(crate) BTreeSet<Marker>);

impl Markers {
    fn highest_number(&self) -> u32 {
        self.0.last().map_or(0, |marker| marker.number)
    }

    /// Returns the stores whose markers have the highest number.
    fn claimants(&self) -> Vec<u128> {
        let highest = self.0.iter().filter(|marker| marker.number == self.highest_number());
        highest.map(|marker| marker.store).collect()
    }

    pub(crate) fn is_owner(&self, store: u128) -> bool {
        self.claimants() == [store]
    }

    /// Returns whether another store has taken the remote over from `store`.
    pub(crate) fn was_replaced(&self, store: u128) -> bool {
        self.0.iter().any(|marker| marker.store == store) && !self.claimants().contains(&store)
    }

    /// Returns the marker with which `store` would claim the remote.
    pub(crate) fn next(&self, store: u128) -> Marker {
        Marker { number: self.highest_number().saturating_add(1), store }
    }
}
