//! The server's cache of scripts.
//!
//! | a script of | stays until | when its part of the cache is full |
//! |---|---|---|
//! | `SCRIPT LOAD` | `SCRIPT FLUSH` | a new one is refused |
//! | `EVAL` | it is evicted | the least recently used ones are evicted |
//!
//! Clients of `EVAL` have the source, and send it again after `NOSCRIPT`. Only `clear` gets slower
//! as the number of scripts grows.
//!
//! The clients without an application share one cache, and each application has its own. All caches
//! share one *space*, with common limits. An application's `SCRIPT LOAD` is refused beyond its
//! quota of that space (R123). An `EVAL` evicts from the largest cache, so an application that
//! writes its arguments into its sources evicts only its own scripts.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use applications::Quota;
use foldhash::HashMap;
use foldhash::fast::RandomState;
use lru::LruCache;

use crate::base::failure::Failure;
use crate::script::owner::{ByOwner, Owner};
use crate::script::sha1_hex;

/// Maximum total size of the scripts of `SCRIPT LOAD`: thousands of times what applications load.
const LOADED_LEN_MAX: usize = 64 << 20;

/// Maximum total size of the scripts of `EVAL`. An application that writes its arguments into the
/// source fills any cache, so this limit is small. The newest script stays even if it is larger.
const EVALUATED_LEN_MAX: usize = 16 << 20;

/// The memory overhead of a script besides its source: its hash, and its entry in a table.
const ENTRY_LEN: usize = 200;

/// The number of digits in a hash.
const SHA_LEN: usize = 40;

/// The error for a hash whose script is not known.
pub(crate) const NO_SCRIPT: &str = "NOSCRIPT No matching script. Please use EVAL.";

/// The number of the cache for clients without an application.
const PLAIN_NUMBER: u64 = 0;

/// A script that the server knows.
#[derive(Debug)]
pub(crate) struct KnownScript {
    pub(crate) sha: String,
    pub(crate) source: Vec<u8>,
    /// Whether this server has forwarded the script before, so that other servers may know its hash
    /// (R107).
    pub(crate) was_forwarded: AtomicBool,
}

impl KnownScript {
    pub(crate) fn new(sha: String, source: &[u8]) -> Self {
        Self { sha, source: source.into(), was_forwarded: false.into() }
    }
}

/// A cache of scripts, by their hashes. Dropping the cache frees its scripts.
#[derive(Debug)]
pub(crate) struct ScriptCache {
    space: Arc<Space>,
    number: u64,
}

/// The scripts of several caches, and their common limits.
#[derive(Debug)]
struct Space {
    caches: Mutex<Caches>,
    last_number: AtomicU64,
    loaded_len_max: usize,
    evaluated_len_max: usize,
}

#[derive(Debug, Default)]
struct Caches {
    by_number: BTreeMap<u64, Known>,
    /// The totals over all caches.
    loaded_len: usize,
    evaluated_len: usize,
}

/// The scripts and libraries that other servers have forwarded. Clients cannot refer to these.
#[derive(Debug)]
pub(crate) struct ForwardedSources(ByOwner<ScriptCache>);

impl Default for ForwardedSources {
    fn default() -> Self {
        Self::within(usize::MAX)
    }
}

impl ForwardedSources {
    /// Creates one cache per owner. Together they get the limit that `EVAL` scripts have in a space
    /// created by [within](ScriptCache::within) with `len`.
    pub(crate) fn within(len: usize) -> Self {
        let first = ScriptCache::within(len);
        Self(ByOwner(std::array::from_fn(|_| first.for_application())))
    }

    pub(crate) fn of(&self, owner: Owner) -> &ScriptCache {
        self.0.get(owner)
    }
}

impl Default for ScriptCache {
    fn default() -> Self {
        Self::within(usize::MAX)
    }
}

/// The number of cached scripts, and their approximate size.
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

impl Caches {
    /// Evicts scripts of `EVAL` until their total size is at most `len_max`, or only the newest
    /// script of the cache `newest_in` is left.
    fn evict(&mut self, len_max: usize, newest_in: u64) {
        while self.evaluated_len > len_max {
            let has_victim = |(number, known): &(&u64, &mut Known)| {
                known.evaluated.len() > usize::from(**number == newest_in)
            };
            let candidates = self.by_number.iter_mut().filter(has_victim);
            let Some((_, largest)) = candidates.max_by_key(|(_, known)| known.evaluated_len) else {
                return;
            };
            let Some((_, old)) = largest.evaluated.pop_lru() else { return };
            largest.evaluated_len -= ENTRY_LEN + old.source.len();
            self.evaluated_len -= ENTRY_LEN + old.source.len();
        }
    }
}

impl ScriptCache {
    /// Creates a new space, and returns its cache for clients without an application. The two parts
    /// of the space get their default limits, or `len` bytes together if that is less.
    pub(crate) fn within(len: usize) -> Self {
        let evaluated_len_max = EVALUATED_LEN_MAX.min(len / 5);
        let space = Space {
            caches: Mutex::default(),
            last_number: PLAIN_NUMBER.into(),
            loaded_len_max: LOADED_LEN_MAX.min(len - evaluated_len_max),
            evaluated_len_max,
        };
        Self { space: Arc::new(space), number: PLAIN_NUMBER }
    }

    /// Returns an empty cache in the same space.
    pub(crate) fn for_application(&self) -> Self {
        let number = self.space.last_number.fetch_add(1, Relaxed) + 1;
        Self { space: Arc::clone(&self.space), number }
    }

    fn lock(&self) -> MutexGuard<'_, Caches> {
        self.space.caches.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns this cache's usage and quota for the scripts of `SCRIPT LOAD`.
    pub(crate) fn loaded_quota(&self) -> Quota {
        self.quota_in(&self.lock())
    }

    fn quota_in(&self, caches: &Caches) -> Quota {
        let held = caches.by_number.get(&self.number).map_or(0, |known| known.loaded_len) as u64;
        let whole = self.space.loaded_len_max as u64;
        let all_held = caches.loaded_len as u64;
        if self.number == PLAIN_NUMBER {
            return Quota { held, limit: whole - (all_held - held) };
        }
        Quota::of(whole, all_held, held)
    }

    /// Returns the error of a `SCRIPT LOAD` for which there is no space.
    pub(crate) fn no_space(&self) -> Failure {
        let len_max = self.loaded_quota().limit;
        let whose = if self.number == PLAIN_NUMBER { "" } else { " (this application's share)" };
        let text = format!(
            "ERR the scripts of SCRIPT LOAD have at most {len_max} bytes together{whose}; \
             SCRIPT FLUSH removes them"
        );
        text.into()
    }

    /// Stores a script of `SCRIPT LOAD` and returns its hash; `None` if there is no space for it.
    pub(crate) fn add(&self, source: &[u8]) -> Option<String> {
        let sha = sha1_hex(source);
        let len = ENTRY_LEN + source.len();
        let caches = &mut *self.lock();
        let has_space = self.quota_in(caches).admits(len as u64);
        let known = caches.by_number.entry(self.number).or_default();
        if !known.loaded.contains_key(&sha) {
            if !has_space {
                return None;
            }
            if known.evaluated.pop(&sha).is_some() {
                known.evaluated_len -= len;
                caches.evaluated_len -= len;
            }
            known.loaded_len += len;
            caches.loaded_len += len;
            known.loaded.insert(sha.clone(), Arc::new(KnownScript::new(sha.clone(), source)));
        }
        Some(sha)
    }

    /// Stores a script of `EVAL`, until it is evicted.
    pub(crate) fn add_evaluated(&self, source: &[u8]) -> Arc<KnownScript> {
        let sha = sha1_hex(source);
        let caches = &mut *self.lock();
        let known = caches.by_number.entry(self.number).or_default();
        if let Some(script) = known.get(&sha) {
            return Arc::clone(script);
        }
        let script = Arc::new(KnownScript::new(sha.clone(), source));
        known.evaluated.put(sha, Arc::clone(&script));
        known.evaluated_len += ENTRY_LEN + source.len();
        caches.evaluated_len += ENTRY_LEN + source.len();
        caches.evict(self.space.evaluated_len_max, self.number);
        script
    }

    /// Returns a script, and marks it as recently used.
    pub(crate) fn get(&self, sha: &[u8]) -> Option<Arc<KnownScript>> {
        let mut sha: [u8; SHA_LEN] = sha.try_into().ok()?;
        sha.make_ascii_lowercase();
        self.lock().by_number.get_mut(&self.number)?.get(str::from_utf8(&sha).ok()?).cloned()
    }

    /// Returns the number and size of the cached scripts.
    pub(crate) fn size(&self) -> CacheSize {
        let caches = self.lock();
        let Some(known) = caches.by_number.get(&self.number) else {
            return CacheSize { count: 0, len: 0 };
        };
        let count = known.loaded.len() + known.evaluated.len();
        CacheSize { count, len: known.loaded_len + known.evaluated_len }
    }

    pub(crate) fn clear(&self) {
        let mut caches = self.lock();
        let Some(old) = caches.by_number.remove(&self.number) else { return };
        caches.loaded_len -= old.loaded_len;
        caches.evaluated_len -= old.evaluated_len;
        // The scripts are freed after the lock is released.
        drop(caches);
    }
}

impl Drop for ScriptCache {
    fn drop(&mut self) {
        self.clear();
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
        // This script begins as the oldest script of `EVAL`, and is then protected by
        // `SCRIPT LOAD`.
        scripts.add_evaluated(b"loaded");
        scripts.add(b"loaded").unwrap();
        (0..8).for_each(|number| drop(scripts.add_evaluated(&source(number, LEN))));
        assert_eq!(scripts.size().count, 9);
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

    #[test]
    fn script_load_limits_an_application_to_its_quota_and_leaves_others_the_rest_r123() {
        // A space of 20,000 bytes leaves 16,000 bytes for `SCRIPT LOAD`.
        let plain = ScriptCache::within(20_000);
        let [first, second] = [(); 2].map(|()| plain.for_application());
        for (cache, len_max) in [(&first, 12_000), (&second, 3000), (&plain, 1000)] {
            assert!(cache.add(&source(0, len_max + 1)).is_none());
            assert!(cache.add(&source(0, len_max)).is_some());
        }
        drop(first);
        assert_eq!(second.loaded_quota(), Quota { held: 3000, limit: 11_250 });
    }

    #[test]
    fn a_flood_of_scripts_evicts_only_scripts_of_the_same_application_r123() {
        let sources = ForwardedSources::within(20_000);
        let [quiet, noisy] = [16, 17].map(|number| sources.of(Owner::of_home(number).unwrap()));
        quiet.add_evaluated(&source(0, 1000));
        (1..100).for_each(|number| drop(noisy.add_evaluated(&source(number, 500))));
        assert!(is_known(quiet, &source(0, 1000)) && !is_known(noisy, &source(0, 1000)));
        assert_eq!((quiet.size().len, noisy.size().len), (1000, 3000));
    }
}
