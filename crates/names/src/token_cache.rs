//! Remembers the tokens of the keys that a thread has used last.
//!
//! A script or a transaction needs a key's slot to be routed, for each read and for the write, and
//! the next request often has the same queue or hash. Each token costs one or two MD5s.

use std::cell::RefCell;
use std::hash::BuildHasher as _;

use foldhash::fast::FixedState;
use hashring::Token;

use crate::{PagesId, token_of};

/// The scripts of job queues use about a dozen keys. Each key has one place, which it takes from
/// whatever was there.
const PLACE_COUNT: usize = 32;

/// Longer names are not kept, so a thread has 10 KiB at most.
const NAME_LEN_MAX: usize = 256;

type Place = Option<(Vec<u8>, Token)>;

thread_local! {
    static PLACES: RefCell<Vec<Place>> = const { RefCell::new(Vec::new()) };
}

/// Returns the same as [`token_of`].
#[must_use]
#[inline]
pub fn cached_token_of(name: &[u8]) -> Token {
    // A page's name contains its token.
    PagesId::in_name(name).map_or_else(|| token_of_key(name), |id| Token(id.0))
}

fn token_of_key(name: &[u8]) -> Token {
    if name.len() > NAME_LEN_MAX {
        return token_of(name);
    }
    let [index, ..] = FixedState::default().hash_one(name).to_le_bytes();
    PLACES.with_borrow_mut(|places| {
        if places.is_empty() {
            places.resize(PLACE_COUNT, None);
        }
        let Some(place) = places.get_mut(usize::from(index) % PLACE_COUNT) else {
            unreachable!("it is a remainder")
        };
        match place {
            Some((known, token)) if known == name => *token,
            Some((known, token)) => {
                name.clone_into(known);
                *token = token_of(name);
                *token
            }
            None => place.insert((name.to_vec(), token_of(name))).1,
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_share_a_place_get_their_own_tokens() {
        for number in (0..4 * PLACE_COUNT).chain(0..4 * PLACE_COUNT) {
            let key = number.to_string().into_bytes();
            for name in [crate::of_key(1, &key).into(), PagesId(7).page(number as u64), key] {
                assert_eq!([cached_token_of(&name), cached_token_of(&name)], [token_of(&name); 2]);
            }
        }
    }

    #[test]
    fn a_name_at_the_limit_is_kept_and_a_longer_one_is_not() {
        for (len, kept_count) in [(NAME_LEN_MAX + 1, 0), (NAME_LEN_MAX, 1)] {
            let name = vec![b'k'; len];
            assert_eq!(cached_token_of(&name), token_of(&name));
            assert_eq!(PLACES.with_borrow(|places| places.iter().flatten().count()), kept_count);
        }
    }
}
