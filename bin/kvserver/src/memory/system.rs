//! Finds the system's limits on the process's memory, and measures the process in the way that each
//! limit counts it.
//!
//! | limit | counts |
//! |---|---|
//! | the machine, a cgroup, `--max-memory` | the pages in use |
//! | `RLIMIT_DATA` | all writable mappings, so each thread's whole stack |
//! | `RLIMIT_AS` | all mappings |
//!
//! An rlimit may be higher than the server's own limit. The difference (the *slack*) is then
//! subtracted from the size that the rlimit counts.
//!
//! The limits are read at startup: the machine's memory, `memory.max` and `memory.high` of the
//! cgroup and its parents (version 1: `memory.limit_in_bytes`), `RLIMIT_DATA` and `RLIMIT_AS`.

use std::fs;
use std::sync::LazyLock;

use client_memory::ProcessGauge;
use cluster::memory_limit::Reading;
use process::memory::{cgroup_limit, figure, just_below, machine_len};
use rustix::process::{Resource, getrlimit};

/// Stack size of a thread. Only the used part takes memory, but rlimits count the whole stack.
pub(crate) const THREAD_STACK_LEN: usize = 2 << 20;

/// The memory that a server uses without keys and requests: its code, the slots and the map.
const PROGRAM_LEN: u64 = 32 << 20;

/// The memory allowed for one connection: the used pages of its stack, its input, and its small
/// replies.
pub(super) const CONNECTION_LEN: u64 = 96 << 10;

/// [`PROGRAM_LEN`] includes the memory for this many connections.
pub(super) const OWN_CONNECTION_COUNT: u64 = 128;

/// The limit that is assumed if the system reports none.
const NO_LIMIT: u64 = 1 << 50;

/// The machine's memory in bytes, if the system reports it.
pub(crate) static MACHINE_LEN: LazyLock<Option<u64>> = LazyLock::new(machine_len);

/// The limit of the process's memory.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limit {
    pub(super) len: u64,
    /// Where the limit comes from, for the log.
    pub(super) source: &'static str,
    /// The lowest of the system's limits.
    pub(super) system_len: u64,
    data_len: Option<u64>,
    address_space_len: Option<u64>,
}

impl Limit {
    /// Returns the limit of `--max-memory`, or else a limit just below the lowest of the system's
    /// limits.
    pub(super) fn find(given_len: Option<u64>) -> Self {
        let data_len = getrlimit(Resource::Data).current;
        let address_space_len = getrlimit(Resource::As).current;
        let limits = [
            (*MACHINE_LEN, "the machine's memory"),
            (cgroup_limit(), "the cgroup"),
            (data_len, "RLIMIT_DATA"),
            (address_space_len, "RLIMIT_AS"),
        ];
        let known = limits.into_iter().filter_map(|(len, source)| Some((len?, source)));
        let (system_len, source) = known.min().unwrap_or((NO_LIMIT, "nothing"));
        Self {
            len: given_len.unwrap_or(just_below(system_len)),
            source: if given_len.is_some() { "--max-memory" } else { source },
            system_len,
            data_len,
            address_space_len,
        }
    }

    /// Returns by how much an rlimit exceeds this limit.
    fn slack_len(&self, rlimit_len: Option<u64>) -> u64 {
        rlimit_len.map_or(u64::MAX, |len| just_below(len).saturating_sub(self.len))
    }

    /// Measures the process's memory. The caller fills in the sizes of keys and cache.
    pub(super) fn read(&self) -> Reading {
        self.reading_of(&fs::read_to_string("/proc/self/status").unwrap_or_default())
    }

    fn reading_of(&self, status: &str) -> Reading {
        // Filter the lines first: searching the whole text for each field would be a fifth of an
        // idle server's work.
        let is_needed =
            |line: &&str| ["Vm", "RssAnon", "Threads"].iter().any(|it| line.starts_with(it));
        let lines: Vec<&str> = status.lines().filter(is_needed).collect();
        let figure = |name| figure(lines.iter().copied(), name).unwrap_or(0);
        let data_len = figure("VmData:");
        // Estimate the untouched part of the threads' stacks in two ways, and take the lower
        // result. Both estimates are too high: some stacks are smaller, and free heap can be
        // untouched too.
        let untouched_len = data_len.saturating_sub(figure("RssAnon:") + figure("VmSwap:"));
        let stacks_len = untouched_len.min(figure("Threads:") * THREAD_STACK_LEN as u64);
        let mut unused_len = 0;
        let mut process_len = figure("VmRSS:") + figure("VmSwap:");
        for (rlimit_len, mapped_len) in
            [(self.data_len, data_len), (self.address_space_len, figure("VmSize:"))]
        {
            let slack_len = self.slack_len(rlimit_len);
            let overhead_len = stacks_len + mapped_len.saturating_sub(data_len);
            unused_len = unused_len.max(overhead_len.saturating_sub(slack_len));
            process_len = process_len.max(mapped_len.saturating_sub(slack_len));
        }
        Reading { program_len: PROGRAM_LEN + unused_len, process_len, ..Reading::default() }
    }

    /// Returns what a new connection adds to the size of the process.
    pub(super) fn connection_len(&self) -> u64 {
        CONNECTION_LEN + if self.counts_mappings() { THREAD_STACK_LEN as u64 } else { 0 }
    }

    /// Returns whether an rlimit is close enough to this limit to matter.
    pub(super) fn counts_mappings(&self) -> bool {
        self.slack_len(self.data_len).min(self.slack_len(self.address_space_len)) < self.len
    }
}

impl ProcessGauge for Limit {
    fn unused_len(&self) -> usize {
        usize::try_from(self.len.saturating_sub(self.read().process_len)).unwrap_or(usize::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stacks_and_mappings_count_only_where_they_exceed_an_rlimits_slack() {
        let status = "VmSize:\t 204800 kB\nVmRSS:\t 30720 kB\nVmData:\t 102400 kB\nThreads:\t20\n";
        for (data_mib, address_space_mib, program_mib, process_mib) in [
            (None, None, 32, 30),
            (Some(256), None, 72, 100),
            (Some(288), None, 42, 70),
            (Some(1024), None, 32, 30),
            (None, Some(256), 172, 200),
        ] {
            let limit = Limit {
                len: 240 << 20,
                data_len: data_mib.map(|mib| mib << 20),
                address_space_len: address_space_mib.map(|mib| mib << 20),
                ..Limit::find(None)
            };
            let reading = limit.reading_of(status);
            let found = (reading.program_len >> 20, reading.process_len >> 20);
            assert_eq!(found, (program_mib, process_mib), "{data_mib:?} {address_space_mib:?}");
        }
    }
}
