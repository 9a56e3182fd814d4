//! Decides how many databases a sibling gets, and which of them a swap exchanges (R185). A
//! *sibling* is the closed application that a rewind or a change of placement fills, and then swaps
//! with the original.
//!
//! A sibling usually has as many databases as its application. While free databases are scarce, the
//! sibling is *short*: it ends with the last database that the application or the restore point
//! uses. The application keeps its remaining databases through the swap, and through a swap back:
//!
//! ```text
//!                 before the swap       after it
//! shop            16 17 18 19 20        40 41 18 19 20
//! shop-before     40 41                 16 17
//! ```
//!
//! Clients may begin to use one of the remaining databases before the swap. A rewind or a swap must
//! not leave that data in the application, so the sibling first gets more databases, which are
//! empty. A change of placement has not copied that data, and leaves it where it is.

use record_names::{DATABASE_COUNT, STORED_DATABASE_COUNT};

use crate::changes::{Facts, entry_mut, take_free_databases};
use crate::error::Error;
use crate::settings::{Application, Settings, Task};

/// Returns whether a sibling with `count` databases would leave too few for the sibling of any
/// other application. `held` are the stored databases that applications own or have reserved.
pub fn is_scarce(held: impl Iterator<Item = u8>, count: usize) -> bool {
    let held_count = held.filter(|database| *database >= DATABASE_COUNT).count();
    let all_count = usize::from(STORED_DATABASE_COUNT - DATABASE_COUNT);
    held_count + count + usize::from(DATABASE_COUNT) > all_count
}

/// Returns how many databases the sibling of `entry` gets, if its new keys need `needed_count`.
pub(crate) fn database_count(
    settings: &Settings,
    entry: &Application,
    needed_count: usize,
    facts: &mut Facts<'_>,
) -> usize {
    let full_count = entry.databases.len().max(needed_count);
    let held = settings.applications.values().flat_map(|it| [&it.databases, &it.reserved]);
    if !facts.allows_short_siblings || !is_scarce(held.flatten().copied(), full_count) {
        return full_count;
    }
    used_count(&entry.databases, needed_count.max(1), facts)
}

/// Returns the number of `databases` up to the last one that has keys or indexes, but at least
/// `count_min`.
fn used_count(databases: &[u8], count_min: usize, facts: &mut Facts<'_>) -> usize {
    let further = databases.get(count_min..).unwrap_or_default();
    let last_index = further.iter().rposition(|database| !facts.is_unused(*database));
    count_min + last_index.map_or(0, |index| index + 1)
}

/// Exchanges the databases of two closed applications for `task`. An application without a password
/// has no clients that need databases, so the other application keeps any extra databases that it
/// has.
///
/// # Errors
/// Too few databases are free.
pub(crate) fn exchange_databases(
    settings: &mut Settings,
    name: &str,
    partner_name: &str,
    task: &Task,
    facts: &mut Facts<'_>,
) -> Result<(), Error> {
    let mut long_name = name;
    let mut short_name = partner_name;
    let mut long = entry_mut(settings, long_name)?.databases.clone();
    let mut short = entry_mut(settings, short_name)?.databases.clone();
    if long.len() < short.len() {
        std::mem::swap(&mut long_name, &mut short_name);
        std::mem::swap(&mut long, &mut short);
    }

    // The sibling of a rewind may have more databases than its application, and the application
    // then needs all of them.
    let may_keep = long_name == name || matches!(task, Task::Swap(_));
    let has_no_clients = entry_mut(settings, short_name)?.passwords.is_empty();
    if facts.allows_short_siblings && may_keep && has_no_clients {
        if !matches!(task, Task::Reshape { .. }) {
            let lacking_count = used_count(&long, short.len(), facts) - short.len();
            short.extend(take_free_databases(settings, lacking_count, facts)?);
        }
        let kept = long.split_off(short.len());
        short.extend(kept);
    }
    entry_mut(settings, long_name)?.databases = short;
    entry_mut(settings, short_name)?.databases = long;
    Ok(())
}
