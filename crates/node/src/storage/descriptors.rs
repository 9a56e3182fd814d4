//! Limits the connections of clients, so that the process keeps enough file descriptors for itself.
//!
//! Every connection and every data file needs a descriptor, and so do merges and the connections to
//! other servers and the ECS. If clients could use them all, the next data file could not be
//! created. So some are reserved, depending on the limit of open files and the number of files at
//! the start. Further clients are refused with a message, as at `--max-connections`.

use std::fs;
use std::path::Path;

use rustix::process::{Resource, getrlimit};

/// The number of new data files for which descriptors are reserved until the next start: 32 GiB of
/// data by default.
const NEW_FILE_COUNT: u64 = 256;

/// Other files that may be open at the same time: the log, the map, and those of merges and
/// backups.
const OTHER_FILE_COUNT: u64 = 64;

/// The maximum number of connections beyond the limit that a standalone server keeps open until it
/// knows in which protocol to refuse them.
const REFUSAL_COUNT_MAX: u64 = 256;

/// The connections that wait to be refused take at most one in this many descriptors.
const REFUSAL_SHARE: u64 = 64;

/// Returns how many connections beyond the limit a standalone server keeps open briefly, in order
/// to refuse them.
#[must_use]
pub fn refusal_count() -> usize {
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    usize::try_from((limit / REFUSAL_SHARE).clamp(1, REFUSAL_COUNT_MAX)).unwrap_or(1)
}

/// Returns how many connections clients may have: `wanted`, or fewer if descriptors are short. Some
/// are reserved for the files in `dir`, for new files, and for `peer_count` connections that do not
/// count against the clients' limit.
#[must_use]
pub fn connection_count_max(wanted: usize, dir: &Path, peer_count: usize) -> usize {
    let Some(limit) = getrlimit(Resource::Nofile).current else { return wanted };
    let file_count = fs::read_dir(dir).map_or(0, Iterator::count) as u64;
    let left = usize::try_from(left(limit, file_count, peer_count as u64)).unwrap_or(usize::MAX);
    if left < wanted {
        log::warn!(
            "at most {left} connections at a time, not {wanted}: this process may open {limit} files, and needs the others itself; raise `ulimit -n`"
        );
    }
    wanted.min(left)
}

/// Returns how many of `limit` descriptors remain for clients: at least a quarter.
fn left(limit: u64, file_count: u64, peer_count: u64) -> u64 {
    // A store with many files will get more, so reserve descriptors for 50 % more files.
    let growing_count = (file_count / 2).max(NEW_FILE_COUNT);
    let own_count = file_count + growing_count + OTHER_FILE_COUNT + peer_count;
    limit.saturating_sub(own_count).max(limit / 4).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_and_peers_get_descriptors_first_but_clients_keep_a_quarter() {
        for (limit, file_count, peer_count, expected) in [
            (4096, 0, 0, 3776),
            (4096, 10, 256, 3510),
            (4096, 2000, 256, 1024),
            (100, 10, 0, 25),
            (1, 0, 0, 1),
            (1 << 20, 10_000, 256, 1_033_256),
        ] {
            assert_eq!(left(limit, file_count, peer_count), expected, "{limit} {file_count}");
        }
    }
}
