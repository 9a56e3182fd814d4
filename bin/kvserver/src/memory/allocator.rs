//! Tunes glibc's allocator for a small memory limit.
//!
//! By default glibc has eight arenas for each processor. Once an arena has held a large value, it
//! keeps up to 64 MiB of freed memory, which no other arena can use. The allocator's settings can
//! be changed only with `unsafe`, or through environment variables that glibc reads when a program
//! starts. So the server re-executes itself with these variables set. Its process id stays the
//! same.
//!
//! Under an rlimit the server always uses one arena, and by default sets
//! `GLIBC_TUNABLES=glibc.pthread.stack_cache_size=0`. Otherwise up to 40 MiB of closed connections'
//! stacks still count against the limit. That also happens with a glibc before 2.34, even with the
//! setting.

use std::env;
use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::process::Command;

use super::sizes::Sizes;

/// The allocator's settings, which the package's service sets too. A variable that is already set
/// is not changed.
const VARIABLES: [(&str, &str); 2] =
    [("MALLOC_ARENA_MAX", "2"), ("MALLOC_MMAP_THRESHOLD_", "131072")];

/// Turns off glibc's cache of exited threads' stacks, which holds 40 MiB by default. An rlimit
/// counts the cached stacks, so closing connections would free no memory for new ones.
const NO_STACK_CACHE: (&str, &str) = ("GLIBC_TUNABLES", "glibc.pthread.stack_cache_size=0");

/// The environment variable that marks the re-executed process, so that it does not re-execute
/// itself again. glibc's own variables cannot serve as this mark, because glibc removes them from a
/// privileged program's environment.
const MARK: &str = "RINGCASK_ALLOCATOR_IS_SET_UP";

/// From this memory limit on, the allocator keeps its defaults. The server's memory reserve then
/// covers what the arenas keep, and their speed matters more.
const AMPLE_LEN: u64 = 4 << 30;

/// Re-executes the program with the command line `argv`, if its memory limit calls for other
/// allocator settings.
///
/// # Errors
/// The program could not be executed. This process can continue without the settings.
pub(crate) fn tune_allocator(sizes: &Sizes, argv: &[OsString]) -> io::Result<()> {
    let mut missing = VARIABLES.to_vec();
    if sizes.limit.counts_mappings() {
        missing.push(NO_STACK_CACHE);
    }
    missing.retain(|(name, _)| env::var_os(name).is_none());
    // An rlimit counts mappings, and only the first arena unmaps what it frees. So use one arena.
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
