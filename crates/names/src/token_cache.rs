//! Remembers the tokens of a run's keys. A script needs a key's slot for each read and for the write,
//! and each token costs one or two MD5s.

use std::cell::RefCell;

use hashring::Token;

use crate::{is_page, token_of};

/// Most keys that are remembered. The scripts of job queues use about so many.
const KEY_COUNT_MAX: usize = 12;

/// The tokens of the first keys that it was asked for.
#[derive(Debug, Default)]
pub struct TokenCache(RefCell<Vec<(Box<[u8]>, Token)>>);

impl TokenCache {
    /// Returns the same as [`token_of`].
    #[must_use]
    pub fn token_of(&self, name: &[u8]) -> Token {
        // A page's name contains its token.
        if is_page(name) {
            return token_of(name);
        }
        let mut known = self.0.borrow_mut();
        if let Some((_, token)) = known.iter().find(|(other, _)| **other == *name) {
            return *token;
        }
        let token = token_of(name);
        if known.len() < KEY_COUNT_MAX {
            known.push((name.into(), token));
        }
        token
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_past_the_limit_get_their_tokens_and_take_no_memory() {
        let cache = TokenCache::default();
        for number in (0..=KEY_COUNT_MAX).chain(0..=KEY_COUNT_MAX) {
            let name = number.to_be_bytes();
            assert_eq!(cache.token_of(&name), token_of(&name));
        }
        assert_eq!(cache.0.borrow().len(), KEY_COUNT_MAX);
    }
}
