//! Sets up glibc's allocator for a small limit.
//!
//! By default glibc has eight arenas for each processor. Each keeps up to 64 MiB of freed memory once
//! it has had a large value, and no other arena can use that. Its settings can be changed only with
//! `unsafe`, or by variables that it reads when a program starts. So the server replaces itself by a
//! process that has these variables. Its process id stays.
//!
//! Under an rlimit the server always uses one arena, and by default sets
//! `GLIBC_TUNABLES=glibc.pthread.stack_cache_size=0`. Without that, and before glibc 2.34, up to
//! 40 MiB of closed connections' stacks still count.

use std::env;
use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use super::sizes::Sizes;

/// The settings, which the package's service has too. Those that are given stay as they are.
const VARIABLES: [(&str, &str); 2] =
    [("MALLOC_ARENA_MAX", "2"), ("MALLOC_MMAP_THRESHOLD_", "131072")];

/// By default glibc keeps 40 MiB of the stacks of ended threads. An rlimit counts them, so
/// connections that end would make no room for new ones.
const NO_STACK_CACHE: (&str, &str) = ("GLIBC_TUNABLES", "glibc.pthread.stack_cache_size=0");

/// Marks the second start. glibc removes its own variables from a privileged program's environment.
const MARK: &str = "RINGCASK_ALLOCATOR_IS_SET_UP";

/// From this limit on, the reserve has room for what the arenas keep, and their speed matters more.
const AMPLE_LEN: u64 = 4 << 30;

/// Starts the program again with the command line `argv`, if its limit needs other settings.
///
/// # Errors
/// The program could not be started. This process can go on without the settings.
pub(crate) fn tune_allocator(sizes: &Sizes, argv: &[OsString]) -> io::Result<()> {
    let mut missing = VARIABLES.to_vec();
    if sizes.limit.counts_mappings() {
        missing.push(NO_STACK_CACHE);
    }
    missing.retain(|(name, _)| env::var_os(name).is_none());
    // Only the first arena unmaps what it frees.
    if sizes.limit.counts_mappings() {
        missing.push(("MALLOC_ARENA_MAX", "1"));
    }
    let is_needed = cfg!(target_env = "gnu") && sizes.limit.len < AMPLE_LEN && !missing.is_empty();
    let Some((name, flags)) = argv.split_first() else { return Ok(()) };
    if !is_needed || env::var_os(MARK).is_some() {
        return Ok(());
    }
    Err(Command::new(env::current_exe()?)
        .arg0(name)
        .args(flags)
        .envs(missing)
        .env(MARK, "1")
        .exec())
}
