//! The memory that the system allows a process: the machine's, and its control group's.
//!
//! **Owns** nothing.
//!
//! **May call** no other folder.

mod cgroups;

use std::fs;

pub use cgroups::own_limit as cgroup_limit;

/// A sixteenth of a limit is left to the kernel, which also counts sockets and page tables against
/// it.
const KERNEL_PART: u64 = 16;

/// Returns the machine's memory in bytes, if the system reports it.
#[must_use]
pub fn machine_len() -> Option<u64> {
    figure(fs::read_to_string("/proc/meminfo").ok()?.lines(), "MemTotal:")
}

/// Returns how many bytes a program may use under a system limit of `len` bytes.
#[must_use]
pub fn just_below(len: u64) -> u64 {
    len - len / KERNEL_PART
}

/// Finds the line that starts with `name`, such as `VmRSS: 1024 kB`, and returns its value in
/// bytes, or its plain number if it has no unit.
pub fn figure<'t>(mut lines: impl Iterator<Item = &'t str>, name: &str) -> Option<u64> {
    let mut words = lines.find_map(|line| line.strip_prefix(name))?.split_whitespace();
    let number: u64 = words.next()?.parse().ok()?;
    Some(if words.next() == Some("kB") { number << 10 } else { number })
}
