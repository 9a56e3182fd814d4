//! `restore --cluster`: stores the entries of a cluster's backup through the servers of a new cluster.

use std::io;
use std::path::Path;

use client::Client;

use crate::answer;
use crate::data::Amount;
use crate::data::redis_connection::RedisConnection;
use crate::exit_status::{Status, complain};
use crate::signals::Signals;
use crate::transfer::import;
use crate::{offline, server_info, show};

use super::backup_manifest::{self, Manifest, Slots};
use super::backup_source::{self, BackupSource, Chosen};

/// Checks the backup in `folder` and stores its entries, from part `from_part` on.
pub(crate) fn run(client: &mut Client, folder: &Path, from_part: u64) -> io::Result<Status> {
    let manifest = match Manifest::find(folder) {
        Ok(manifest) => manifest,
        Err(why) => return Ok(refuse(&why)),
    };
    let has_pieces = match server_info::adopt_limits(client) {
        Ok(has_pieces) => has_pieces,
        Err(error) => return Ok(refuse(&answer::explain(&error))),
    };
    let (copies, missing) = choose(folder, &manifest);
    if !missing.is_empty() {
        return Ok(refuse(&format!(
            "nothing was restored: {} are in no copy that is there and whole. Copy the folders of this backup from the servers' machines \
             to {}",
            show::count(missing.len(), "slot"),
            folder.display()
        )));
    }
    if let Some(why) = (from_part <= 1).then(|| check_empty(client, has_pieces).err()).flatten() {
        return Ok(refuse(&why));
    }
    let first_part = first_part(&copies);
    if from_part > 1 && from_part / PART_COUNT_MAX != first_part / PART_COUNT_MAX {
        return Ok(refuse(
            &"nothing was restored: other copies are there, or whole, than in the restore that ended at this part. Restore into a new cluster",
        ));
    }
    let count = copies.iter().map(|chosen| expected_count(&manifest, chosen)).sum();
    let source = Box::new(BackupSource::new(copies, first_part, from_part));
    let signals = Signals::take_all(client.config().interrupt.clone().unwrap_or_default())?;
    let rules = import::Rules { from: from_part, keep_going: false, has_pieces };
    signals.finish(|| import::store(client, source, Amount::Keys(count), folder, rules))
}

/// Checks that the cluster has no key, in any database.
fn check_empty(client: &mut Client, has_databases: bool) -> Result<(), String> {
    let first = client.entries().next().transpose().map_err(|error| answer::explain(&error))?;
    let mut has_data = first.is_some();
    if has_databases && !has_data {
        let counts = RedisConnection::beside(client).and_then(|mut own| own.key_counts());
        has_data = counts.map_err(|error| error.to_string())?.iter().any(|(_, count)| *count > 0);
    }
    let why = "the cluster has data; restore into a new one, or go on with --from-part";
    if has_data { Err(why.to_owned()) } else { Ok(()) }
}

/// More than the parts of a backup.
const PART_COUNT_MAX: u64 = 1_000_000;

/// Returns the number before that of the first part. Its upper digits tell the choice of copies from others, in which the same part may have other
/// entries.
fn first_part(copies: &[Chosen]) -> u64 {
    let numbers = copies.iter().flat_map(|copy| {
        let slots = copy.slots.iter().map(|slot| u64::from(*slot));
        std::iter::once(u64::try_from(copy.index).unwrap_or(u64::MAX)).chain(slots)
    });
    let sum = numbers.fold(7, |sum: u64, number| (sum * 31 + number) % 9_973);
    (sum + 1) * PART_COUNT_MAX
}

/// Chooses copies that are there and whole and have all slots together, as few as possible. Also returns the slots that none has.
fn choose(folder: &Path, manifest: &Manifest) -> (Vec<Chosen>, Slots) {
    let copies = manifest.copies.iter().enumerate();
    let mut there: Vec<Chosen> = copies
        .map(|(index, copy)| Chosen { index, folder: folder.join(&copy.name), slots: copy.slots() })
        .filter(|copy| copy.folder.is_dir())
        .collect();
    let (mut chosen, mut left) = (Vec::new(), backup_manifest::all_slots());
    while !left.is_empty() {
        there.iter_mut().for_each(|copy| copy.slots.retain(|slot| left.contains(slot)));
        // Of several with as many slots the first, so that another run chooses the same.
        there.sort_by_key(|copy| (copy.slots.len(), std::cmp::Reverse(copy.index)));
        let Some(best) = there.pop().filter(|copy| !copy.slots.is_empty()) else { break };
        if is_whole(&best.folder) && is_settled(&best.folder) {
            left.retain(|slot| !best.slots.contains(slot));
            chosen.push(best);
        }
    }
    chosen.sort_by_key(|copy| copy.index);
    (chosen, left)
}

/// Checks every checksum of a copy, and reports damage.
fn is_whole(folder: &Path) -> bool {
    let why = match offline::check(folder) {
        Ok(report) if report.is_clean() => return true,
        Ok(_) => "it is damaged; `kvclient verify` says where".to_owned(),
        Err(error) => error.to_string(),
    };
    complain(&format!("{} is not used: {why}", folder.display()));
    false
}

/// Checks a copy that was not cut (R49) for open votes, and reports what it finds. In a copy that was,
/// the slots with open votes are not listed as complete.
fn is_settled(folder: &Path) -> bool {
    let may_split = backup_manifest::label_of(folder).map(|label| label.may_split_transactions);
    let found =
        if may_split == Some(false) { Ok(false) } else { backup_source::has_open_vote(folder) };
    let shown = folder.display();
    match &found {
        Ok(true) => complain(&format!(
            "{shown} is not used: it has half a transaction, because it was not made by `backup --cluster` of version 0.1.5 or later"
        )),
        Ok(false) if may_split == Some(true) => complain(&format!(
            "{shown} was not made by `backup --cluster` of version 0.1.5 or later: transactions of that moment may be restored in part"
        )),
        Ok(false) => {}
        Err(error) => complain(&format!("{shown} is not used: {error}")),
    }
    matches!(found, Ok(false))
}

/// Returns about how many keys are read from a copy, for the progress bar.
fn expected_count(manifest: &Manifest, chosen: &Chosen) -> u64 {
    let Some(copy) = manifest.copies.get(chosen.index) else { return 0 };
    let part = |count: usize| u64::try_from(count).unwrap_or(u64::MAX);
    let all = part(copy.slots().len()).max(1);
    copy.keys.saturating_mul(part(chosen.slots.len())).checked_div(all).unwrap_or_default()
}

fn refuse(message: &dyn std::fmt::Display) -> Status {
    complain(message);
    Status::Refused
}
