//! Slot ids, and the generations that distinguish a slot's incarnations.

/// Number of slots a store can hold.
pub const SLOT_COUNT: u16 = 4096;

/// The number of a slot: one of the store's separate key spaces, always below [`SLOT_COUNT`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SlotId(u16);

impl SlotId {
    /// Returns the slot numbered `index`, or `None` at [`SLOT_COUNT`] and above.
    #[must_use]
    pub fn new(index: u16) -> Option<Self> {
        (index < SLOT_COUNT).then_some(Self(index))
    }

    /// Returns the slot's number.
    #[must_use]
    pub fn index(self) -> u16 {
        self.0
    }

    /// Returns every slot, from 0 up.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..SLOT_COUNT).map(Self)
    }
}

/// Identifies one incarnation of a slot. The high 12 bits are the slot's number, and the low 20
/// count its incarnations from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Generation(pub(crate) u32);

impl Generation {
    const LIFE_BITS: u32 = 20;
    /// The highest incarnation number, which allows a slot to be dropped a million times.
    pub(crate) const LIFE_MAX: u32 = (1 << Self::LIFE_BITS) - 1;

    pub(crate) fn new(slot: SlotId, life: u32) -> Self {
        assert!(life <= Self::LIFE_MAX, "a slot's lives are used up");
        Self((u32::from(slot.index()) << Self::LIFE_BITS) | life)
    }

    pub(crate) fn slot(self) -> SlotId {
        let index = u16::try_from(self.0 >> Self::LIFE_BITS).unwrap_or_default();
        let slot = SlotId::new(index % SLOT_COUNT);
        assert!(slot.is_some(), "12 bits are a slot");
        slot.unwrap_or_else(|| unreachable!("just asserted"))
    }

    pub(crate) fn life(self) -> u32 {
        self.0 & Self::LIFE_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_generation_holds_its_slot_and_its_incarnation() {
        let slot = SlotId::new(SLOT_COUNT - 1).unwrap();
        let generation = Generation::new(slot, Generation::LIFE_MAX);
        assert_eq!((generation.slot(), generation.life()), (slot, Generation::LIFE_MAX));
    }
}
