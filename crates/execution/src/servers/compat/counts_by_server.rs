//! Counts the keys of a cluster whose servers cannot count by slot.

use crate::servers::handle::ServerHandle;
use crate::servers::questions::{about, ask, read_key_count};
use crate::wire::errors::CHANGING;

/// How often servers count before it is given up, because each time one was replaced meanwhile.
const SUM_TRY_COUNT: usize = 5;

/// Adds up what each primary has, for servers that cannot count by slot. That is exact only if all
/// have this server's map.
pub(crate) fn count_by_server(server: &ServerHandle, database: u8) -> redis::Outcome<usize> {
    for _ in 0..SUM_TRY_COUNT {
        let primaries = server.node.all_primaries();
        let words = about(database, b"dbsize", &[]);
        let mut sum = 0;
        for answer in ask(server, primaries.values().copied(), &words) {
            sum += read_key_count(&answer?)?;
        }
        // After a failover, a successor may have answered twice, or before it had the slots.
        if server.node.all_primaries() == primaries {
            return Ok(sum);
        }
    }
    Err(CHANGING.into())
}
