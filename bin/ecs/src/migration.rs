//! Converts the folder of an ECS older than version 0.1.4 into the folder of a Raft group with a
//! single node. The old format is:
//!
//! ```text
//! snapshot   {"cluster":"<32 hexadecimal digits>"}, then the coordinator's snapshot (two lines)
//! log        one decision each
//! ```
//!
//! The old log is first folded into a snapshot of the old format. A single rename then replaces
//! that snapshot with one of the new format. So after a crash the folder is valid in one of the two
//! formats.

use cluster::Map;
use cluster::coordinator::{Coordinator, Entry, Settings, snapshot_of};
use serde::Deserialize;

use crate::error::Error;
use crate::folder::{Folder, JOURNAL, damaged};

/// The snapshot's first line.
#[derive(Deserialize)]
struct Head {
    cluster: String,
}

/// The fields that are needed from the snapshot's second line.
#[derive(Deserialize)]
struct Fixed {
    slot_count: u16,
    replica_count: usize,
}

/// Migrates the folder if it has the old format, and `check` accepts its map.
///
/// # Errors
/// [`Error::Damaged`], [`Error::Io`], or the error that `check` returns.
pub(crate) fn migrate(
    folder: &Folder,
    check: impl FnOnce(&Map) -> Result<(), Error>,
) -> Result<(), Error> {
    let path = folder.path(JOURNAL.snapshot);
    let texts = journal::read_snapshot(&path)?;
    let [head, fixed, map] = texts.as_slice() else { return Ok(()) };
    let Ok(Head { cluster }) = serde_json::from_str(head) else { return Ok(()) };
    let at = |line, what: &dyn ToString| damaged(path.clone(), line, what);
    let cluster = u128::from_str_radix(&cluster, 16).map_err(|error| at(1, &error))?;
    let Fixed { slot_count, replica_count } =
        serde_json::from_str(fixed).map_err(|error| at(2, &error))?;
    if !slot_count.is_power_of_two() || slot_count > hashring::SLOT_COUNT {
        return Err(at(2, &"no ring has so many slots"));
    }
    let settings = Settings { slot_count, replica_count, ..Settings::default() };
    let restored =
        Coordinator::restore(settings, Some(&format!("{fixed}\n{map}\n")), [].into_iter());
    let mut map = restored.map_err(|error| at(2, &error))?.map().clone();
    let log_len = replay(folder, &mut map)?;
    check(&map)?;
    folder.open_log(log_len)?.replace(&format!("{head}\n{}", snapshot_of(&map)))?;
    folder.found(Some((cluster, 0, map)))?;
    log::info!("migrated the folder to the format RCECS2, which versions before 0.1.4 cannot read");
    Ok(())
}

/// Applies the logged decisions that are missing from `map`. Returns the length of the log's
/// complete lines.
fn replay(folder: &Folder, map: &mut Map) -> Result<u64, Error> {
    let path = folder.path(journal::LOG);
    let (log, included) = (journal::read_log(&path, false)?, map.version());
    for (text, line) in log.texts.iter().zip(1..) {
        let applied = Entry::from_line(text).and_then(|entry| match entry.delta.to > included {
            true => entry.apply(map),
            false => Ok(()),
        });
        applied.map_err(|error| damaged(path.clone(), line, &error))?;
    }
    Ok(log.len)
}
