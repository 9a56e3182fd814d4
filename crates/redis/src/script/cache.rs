//! The scripts that a server knows.
//!
//! | a script of | stays until | when its part of the cache is full |
//! |---|---|---|
//! | `SCRIPT LOAD` | `SCRIPT FLUSH` | a new one is refused |
//! | `EVAL` | it is evicted | the least recently used ones are evicted |
//!
//! Clients of `EVAL` have the source, and send it again after `NOSCRIPT`. No operation but `clear`
//! takes longer when more scripts are known.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use foldhash::HashMap;
use foldhash::fast::RandomState;
use lru::LruCache;

use crate::call::{Call, Failure, KnownScript, Outcome};
use crate::flag::Flag;
use crate::script::sha1_hex;

/// Most bytes of the scripts of `SCRIPT LOAD`: thousands of times what applications load.
const LOADED_LEN_MAX: usize = 64 << 20;

/// Most bytes of the scripts of `EVAL`. An application that writes its arguments into the source
/// fills any cache, so this one is small. The newest script stays even if it is larger.
const EVALUATED_LEN_MAX: usize = 16 << 20;

/// What a script takes besides its source: its hash, and its place in a table.
const ENTRY_LEN: usize = 200;

/// The digits of a hash.
const SHA_LEN: usize = 40;

/// The error for a hash whose script is not known.
pub(crate) const NO_SCRIPT: &str = "NOSCRIPT No matching script. Please use EVAL.";

/// Known scripts, by their hashes.
#[derive(Debug)]
pub(crate) struct ScriptCache {
    known: Mutex<Known>,
    pub(crate) loaded_len_max: usize,
    evaluated_len_max: usize,
}

impl Default for ScriptCache {
    fn default() -> Self {
        Self::within(usize::MAX)
    }
}

/// The number of known scripts, and about their bytes.
pub(crate) struct CacheSize {
    pub(crate) count: usize,
    pub(crate) len: usize,
}

#[derive(Debug)]
struct Known {
    loaded: HashMap<String, Arc<KnownScript>>,
    loaded_len: usize,
    evaluated: LruCache<String, Arc<KnownScript>, RandomState>,
    evaluated_len: usize,
}

impl Default for Known {
    fn default() -> Self {
        let evaluated = LruCache::unbounded_with_hasher(RandomState::default());
        Self { loaded: HashMap::default(), loaded_len: 0, evaluated, evaluated_len: 0 }
    }
}

impl Known {
    fn get(&mut self, sha: &str) -> Option<&Arc<KnownScript>> {
        self.loaded.get(sha).or_else(|| self.evaluated.get(sha))
    }
}

impl ScriptCache {
    /// Returns an empty cache whose parts have their usual sizes, or `len` bytes together if that is less.
    pub(crate) fn within(len: usize) -> Self {
        let evaluated_len_max = EVALUATED_LEN_MAX.min(len / 5);
        let loaded_len_max = LOADED_LEN_MAX.min(len - evaluated_len_max);
        Self { known: Mutex::default(), loaded_len_max, evaluated_len_max }
    }

    fn lock(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Keeps a script of `SCRIPT LOAD` and returns its hash; `None` if there is no space for it.
    pub(crate) fn add(&self, source: &[u8]) -> Option<String> {
        let (sha, len) = (sha1_hex(source), ENTRY_LEN + source.len());
        let mut known = self.lock();
        if !known.loaded.contains_key(&sha) {
            if known.loaded_len + len > self.loaded_len_max {
                return None;
            }
            if known.evaluated.pop(&sha).is_some() {
                known.evaluated_len -= len;
            }
            known.loaded_len += len;
            known.loaded.insert(sha.clone(), Arc::new(KnownScript::new(sha.clone(), source)));
        }
        Some(sha)
    }

    /// Keeps a script of `EVAL` for as long as there is space.
    pub(crate) fn add_evaluated(&self, source: &[u8]) -> Arc<KnownScript> {
        let sha = sha1_hex(source);
        let mut known = self.lock();
        if let Some(script) = known.get(&sha) {
            return Arc::clone(script);
        }
        known.evaluated_len += ENTRY_LEN + source.len();
        while known.evaluated_len > self.evaluated_len_max
            && let Some((_, old)) = known.evaluated.pop_lru()
        {
            known.evaluated_len -= ENTRY_LEN + old.source.len();
        }
        let script = Arc::new(KnownScript::new(sha.clone(), source));
        known.evaluated.put(sha, Arc::clone(&script));
        script
    }

    /// Gives a call its script, if it runs one.
    pub(crate) fn attach(&self, call: &mut Call<'_>) -> Outcome<()> {
        let unknown = || Failure::from(NO_SCRIPT);
        if call.command.is(Flag::Hashed) {
            call.script = Some(self.get(call.arg(1)).ok_or_else(unknown)?);
        } else if call.runs_script() {
            call.script = Some(self.add_evaluated(call.arg(1)));
        }
        Ok(())
    }

    /// Returns a script. This counts as a use.
    pub(crate) fn get(&self, sha: &[u8]) -> Option<Arc<KnownScript>> {
        let mut sha: [u8; SHA_LEN] = sha.try_into().ok()?;
        sha.make_ascii_lowercase();
        self.lock().get(str::from_utf8(&sha).ok()?).cloned()
    }

    /// Returns how much it holds.
    pub(crate) fn size(&self) -> CacheSize {
        let known = self.lock();
        let count = known.loaded.len() + known.evaluated.len();
        CacheSize { count, len: known.loaded_len + known.evaluated_len }
    }

    pub(crate) fn clear(&self) {
        // The scripts are freed after the lock is released.
        let _old = std::mem::take(&mut *self.lock());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a source that takes `len` bytes of the cache.
    fn source(number: usize, len: usize) -> Vec<u8> {
        let mut source = number.to_string().into_bytes();
        source.resize(len - ENTRY_LEN, b' ');
        source
    }

    fn is_known(scripts: &ScriptCache, source: &[u8]) -> bool {
        scripts.get(sha1_hex(source).as_bytes()).is_some()
    }

    #[test]
    fn a_new_script_of_eval_evicts_the_least_recently_used_one_and_no_other() {
        const LEN: usize = EVALUATED_LEN_MAX / 8;
        let scripts = ScriptCache::default();
        // It begins as the oldest script of `EVAL`.
        scripts.add_evaluated(b"loaded");
        scripts.add(b"loaded").unwrap();
        (0..8).for_each(|number| drop(scripts.add_evaluated(&source(number, LEN))));
        assert_eq!(scripts.lock().evaluated.len(), 8);
        assert!(is_known(&scripts, &source(0, LEN)));
        scripts.add_evaluated(&source(1, LEN));
        scripts.add_evaluated(b"one more");
        let evicted: Vec<_> = (0..8).filter(|n| !is_known(&scripts, &source(*n, LEN))).collect();
        assert_eq!(evicted, [2]);
        let large = source(9, EVALUATED_LEN_MAX + 1);
        scripts.add_evaluated(&large);
        assert!(is_known(&scripts, &large) && is_known(&scripts, b"loaded"));
        assert_eq!(scripts.lock().evaluated_len, EVALUATED_LEN_MAX + 1);
    }
}
