//! The sizes of a server's caches and buffers. Each comes from its flag, or else is a fraction of
//! the memory limit.
//!
//! These sizes are upper bounds. Caches and buffers shrink when keys need the memory.

use cluster::memory_limit::MemoryLimit;

use super::system::Limit;
use crate::args::Args;

/// The default size of the cache and of each kind of buffer when memory is ample.
const DEFAULT_LEN_MAX: u64 = 256 << 20;

const CACHE_PART: u64 = 8;

/// Each kind of buffer gets the limit divided by this number. The kinds are seldom all full at the
/// same time.
const BUFFER_PART: u64 = 16;

const SCRIPTS_PART: u64 = 32;

/// A server's memory limit, and the sizes derived from it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sizes {
    pub(super) limit: Limit,
    /// Whether the server is standalone. Such a server makes one copy fewer of a large value in
    /// memory.
    pub(super) is_standalone: bool,
    pub(crate) cache_len: usize,
    /// The limit for each kind of buffer.
    pub(crate) buffer_len: usize,
}

pub(super) fn to_usize(len: u64) -> usize {
    usize::try_from(len).unwrap_or(usize::MAX)
}

impl Sizes {
    pub(crate) fn of(args: &Args) -> Self {
        let limit = Limit::find(args.max_memory);
        let size = |flag: Option<u64>, part: u64| {
            to_usize(flag.unwrap_or((limit.len / part).min(DEFAULT_LEN_MAX)))
        };
        Self {
            limit,
            is_standalone: args.bootstrap.is_none(),
            cache_len: size(args.cache_bytes, CACHE_PART),
            buffer_len: size(args.buffer_bytes, BUFFER_PART),
        }
    }

    /// Returns the limit on the memory that connections hold between commands. With the default
    /// buffers, it fits one transaction of the largest size.
    pub(crate) fn clients_len(&self) -> usize {
        self.buffer_len.saturating_mul(2)
    }

    /// Returns the limit on the memory of loaded scripts.
    pub(crate) fn scripts_len(&self) -> usize {
        to_usize(self.limit.len / SCRIPTS_PART)
    }

    /// Returns an estimate of the memory for keys at which the server will be full.
    pub(crate) fn keys_len_max(&self) -> u64 {
        self.new_machine().step(self.limit.read()).keys_len_max
    }

    pub(super) fn new_machine(&self) -> MemoryLimit {
        MemoryLimit::new(self.limit.len, self.cache_len as u64)
    }

    /// Logs the limit, and warns if the system will not allow it.
    pub(crate) fn log(&self) {
        let Limit { len, source, system_len, .. } = self.limit;
        log::info!("memory is limited to {} MiB by {source}", len >> 20);
        if len > system_len {
            log::warn!(
                "--max-memory is above the {} MiB that the system allows, so the server can be killed before it is full",
                system_len >> 20
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_and_the_buffers_are_sized_from_the_limit_unless_their_flags_are_given() {
        for (flags, cache_mib, buffer_mib) in [
            ("--max-memory 256MiB", 32, 16),
            ("--max-memory 64GiB", 256, 256),
            ("--max-memory 256MiB --cache-bytes 0 --buffer-bytes 40MiB", 0, 40),
        ] {
            let argv = ["kvserver"].into_iter().chain(flags.split(' ')).map(Into::into);
            let sizes = Sizes::of(&Args::parse_from_argv(argv).unwrap());
            assert_eq!((sizes.cache_len >> 20, sizes.buffer_len >> 20), (cache_mib, buffer_mib));
        }
    }
}
