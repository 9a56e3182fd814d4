//! Computes the hashes by which members are ordered: the first bytes of their MD5.
//!
//! Small Redis hashes usually hold objects such as jobs and sessions, which all have the same few
//! field names. So each thread caches the MD5 of short members, if their collection is small.

use std::cell::Cell;
use std::hash::BuildHasher as _;

use foldhash::fast::FixedState;
use hashring::Token;

use crate::members::ORDER_LEN;

/// The size of the cache; a job has about a dozen fields. The cache is direct-mapped: each member
/// has one place, and replaces the member that was there.
const PLACE_COUNT: usize = 64;

/// Longer members are not cached, so a thread's cache takes 2 KiB.
const MEMBER_LEN_MAX: usize = 25;

/// A member's length plus one, then its bytes, padded with zeros. All zeros mark an empty place.
type Padded = [u8; 1 + MEMBER_LEN_MAX];

type Place = Cell<(Padded, [u8; ORDER_LEN])>;

thread_local! {
    static PLACES: [Place; PLACE_COUNT] = const { [const { Cell::new(([0; _], [0; _])) }; _] };
}

/// Returns the hash of a member.
#[inline]
pub(crate) fn hash_of(member: &[u8]) -> [u8; ORDER_LEN] {
    let [a, b, c, d, e, f, ..] = Token::of_key(member).0.to_be_bytes();
    [a, b, c, d, e, f]
}

/// Like `hash_of`, but caches the result, for a member that will probably be hashed again.
pub(crate) fn cached_hash_of(member: &[u8]) -> [u8; ORDER_LEN] {
    let mut padded = Padded::default();
    let [len, bytes @ ..] = &mut padded;
    let Some(bytes) = bytes.get_mut(..member.len()) else { return hash_of(member) };
    bytes.copy_from_slice(member);
    *len = (1 + member.len()).to_le_bytes()[0];
    let [index, ..] = FixedState::default().hash_one(member).to_le_bytes();
    PLACES.with(|places| {
        let Some(place) = places.get(usize::from(index) % PLACE_COUNT) else {
            unreachable!("it is a remainder")
        };
        if place.get().0 != padded {
            place.set((padded, hash_of(member)));
        }
        place.get().1
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_that_share_a_place_or_differ_only_in_length_get_their_own_hashes() {
        let numbers = (0..4 * PLACE_COUNT).map(|number| number.to_string().into_bytes());
        let zeros = (0..=MEMBER_LEN_MAX + 1).map(|len| vec![0; len]);
        let members: Vec<_> = zeros.chain(numbers).collect();
        for member in members.iter().chain(&members) {
            assert_eq!([cached_hash_of(member), cached_hash_of(member)], [hash_of(member); 2]);
        }
    }
}
