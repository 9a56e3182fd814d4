//! A per-thread cache for the MD5s of recently used keys and tags.
//!
//! A script or a transaction needs a key's slot several times: for routing, for each read and for
//! the write. The next request often uses the same queue or hash. The cache is set-associative, and
//! replaces the least recently used entry of a set, so the keys of single jobs do not push a
//! queue's keys out.

use std::cell::RefCell;
use std::hash::BuildHasher as _;

use foldhash::fast::FixedState;
use hashring::Token;

use crate::{slot_token_with, token_with};

/// The number of sets in the cache. The scripts of a job queue use about two dozen keys.
const SET_COUNT: usize = 16;
const WAY_COUNT: usize = 4;

/// Longer names are not cached, so a thread's cache takes 20 KiB at most.
const NAME_LEN_MAX: usize = 256;

#[derive(Default)]
struct Entry {
    /// A quick hash of the name, which is compared first.
    hash: u64,
    name: Vec<u8>,
    md5: u128,
    /// The number of the last look-up that used this entry, or 0 if the entry is free.
    used_at: u64,
}

struct Cache {
    sets: Vec<[Entry; WAY_COUNT]>,
    look_up_count: u64,
}

thread_local! {
    static CACHE: RefCell<Cache> = const { RefCell::new(Cache { sets: Vec::new(), look_up_count: 0 }) };
}

/// Like [`token_of`](crate::token_of), but uses the cache.
#[must_use]
#[inline]
pub fn cached_token_of(name: &[u8]) -> Token {
    token_with(name, cached_md5_of)
}

/// Returns some token in the slot of a name. Computes no MD5 in a pinned database, and hashes only
/// the tag if the name has one.
#[must_use]
#[inline]
pub fn slot_token_of(name: &[u8]) -> Token {
    slot_token_with(name, cached_md5_of)
}

fn cached_md5_of(name: &[u8]) -> Token {
    if name.len() > NAME_LEN_MAX {
        return Token::of_key(name);
    }
    let hash = FixedState::default().hash_one(name);
    CACHE.with_borrow_mut(|Cache { sets, look_up_count }| {
        if sets.is_empty() {
            sets.resize_with(SET_COUNT, Default::default);
        }
        *look_up_count += 1;
        let [.., index] = hash.to_be_bytes();
        let Some(set) = sets.get_mut(usize::from(index) % SET_COUNT) else {
            unreachable!("it is a remainder")
        };
        let is_known = |it: &&mut Entry| it.hash == hash && it.used_at > 0 && it.name == name;
        if let Some(entry) = set.iter_mut().find(is_known) {
            entry.used_at = *look_up_count;
            return Token(entry.md5);
        }
        let token = Token::of_key(name);
        if let Some(oldest) = set.iter_mut().min_by_key(|entry| entry.used_at) {
            name.clone_into(&mut oldest.name);
            oldest.hash = hash;
            oldest.md5 = token.0;
            oldest.used_at = *look_up_count;
        }
        token
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{PagesId, Pinned, SYSTEM_DATABASE, of_key, token_of};

    fn is_kept(name: &[u8]) -> bool {
        CACHE.with_borrow(|cache| cache.sets.iter().flatten().any(|entry| entry.name == name))
    }

    #[test]
    fn keys_that_share_a_set_get_their_own_tokens_and_slots() {
        let count = 4 * SET_COUNT * WAY_COUNT;
        let keys = (0..count).flat_map(|it| [format!("{it}"), format!("{{{}}}{it}", it % 5)]);
        let keys = keys.chain([String::new()]);
        for (number, key) in (0..).zip(keys.clone().chain(keys)) {
            let key = key.as_bytes();
            let id = PagesId::new(key, u128::MAX);
            for name in [
                of_key(0, key),
                of_key(1, key),
                of_key(SYSTEM_DATABASE, key),
                Pinned(1).name(0, key),
                id.page(number).into(),
                id.anchor().into(),
            ] {
                assert_eq!([cached_token_of(&name), cached_token_of(&name)], [token_of(&name); 2]);
                assert_eq!(slot_token_of(&name).slot(), token_of(&name).slot());
            }
        }
    }

    #[test]
    fn the_keys_of_a_queue_stay_while_those_of_its_jobs_come_and_go() {
        let queue = [&b"q:id"[..], b"q:waiting", b"q:events"];
        queue.iter().for_each(|name| _ = slot_token_of(name));
        for job in 0..1000 {
            _ = slot_token_of(format!("q:{job}").as_bytes());
            assert!(queue.iter().all(|name| is_kept(name)));
            queue.iter().for_each(|name| _ = slot_token_of(name));
        }
    }

    #[test]
    fn a_name_at_the_limit_is_kept_and_a_longer_one_is_not() {
        for len in [NAME_LEN_MAX + 1, NAME_LEN_MAX] {
            let name = vec![b'k'; len];
            assert_eq!(cached_token_of(&name), token_of(&name));
            assert_eq!(is_kept(&name), len == NAME_LEN_MAX);
        }
    }
}
