//! Decides which slots are read from which server. This file does no I/O.
//!
//! Servers always report 4,096 slots. If the ring has fewer, several reported slots stand for one
//! slot of the ring, which a server sends either whole or not at all. So slots are assigned in
//! *blocks* that never split a slot of the ring.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use hashring::SLOT_COUNT;

use crate::formats::backup_manifest::Slots;

/// Assigns each block to the copy with the fewest blocks so far, among the copies that hold it.
/// Returns `None` if a slot is in no copy.
pub(super) fn assign_slots(whole: &[&Slots]) -> Option<Vec<Slots>> {
    let mut shares = vec![Slots::new(); whole.len()];
    let block_len = block_len(whole);
    for first in (0..SLOT_COUNT).step_by(block_len.into()) {
        let holders = shares.iter_mut().zip(whole).filter(|(_, slots)| slots.contains(&first));
        let (share, _) = holders.min_by_key(|(share, _)| share.len())?;
        share.extend(first..first + block_len);
    }
    Some(shares)
}

/// Returns the largest power of two such that each copy holds every block of that size either whole
/// or not at all. A ring's number of slots is a power of two as well, so a block consists of whole
/// slots of the ring.
fn block_len(whole: &[&Slots]) -> u16 {
    let is_border =
        |slot: &u16| whole.iter().any(|it| it.contains(slot) != it.contains(&(slot - 1)));
    let borders = (1..SLOT_COUNT).filter(is_border);
    1 << borders.fold(SLOT_COUNT, |bits, border| bits | border).trailing_zeros()
}

/// Encodes `slots` as a Base64 bitmap, lowest slot first.
pub(super) fn bits_of(slots: &Slots) -> String {
    let byte = |first: u16| (0..8).map(|bit| u8::from(slots.contains(&(first + bit))) << bit).sum();
    BASE64.encode((0..SLOT_COUNT).step_by(8).map(byte).collect::<Vec<u8>>())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::backup_manifest::all_slots;

    #[test]
    fn each_slot_is_read_once_and_all_servers_share_the_work() {
        let [low, middle, high] = [0..3000, 1000..3500, 2000..SLOT_COUNT].map(Slots::from_iter);
        let whole = [&low, &middle, &high];
        let shares = assign_slots(&whole).unwrap();
        assert!(shares.iter().zip(whole).all(|(share, slots)| share.is_subset(slots)));
        assert_eq!(shares.iter().map(Slots::len).sum::<usize>(), usize::from(SLOT_COUNT));
        assert_eq!(shares.into_iter().flatten().collect::<Slots>(), all_slots());
        assert!(shares_len(&whole).iter().all(|len| (1000..2000).contains(len)));
        assert_eq!(assign_slots(&[&low, &middle]), None);
        assert_eq!(assign_slots(&[]), None);
    }

    #[test]
    fn on_a_ring_of_16_slots_all_servers_share_the_work_in_any_order() {
        let of_ring = |runs: [std::ops::Range<u16>; 2]| -> Slots {
            runs.into_iter().flat_map(|run| run.start * 256..run.end * 256).collect()
        };
        let [a, b, c] = [[6..13, 13..16], [0..8, 13..16], [0..6, 8..13]].map(of_ring);
        for whole in [[&a, &b, &c], [&b, &a, &c], [&c, &a, &b], [&a, &c, &b]] {
            for share in assign_slots(&whole).unwrap() {
                // A server checks only the first of the bits that stand for a slot of the ring.
                let read_count = share.iter().filter(|slot| *slot % 256 == 0).count();
                assert!((4..=6).contains(&read_count), "{read_count}");
                assert_eq!(share.len(), read_count * 256);
            }
        }
    }

    fn shares_len(whole: &[&Slots]) -> Vec<usize> {
        assign_slots(whole).unwrap().iter().map(Slots::len).collect()
    }
}
