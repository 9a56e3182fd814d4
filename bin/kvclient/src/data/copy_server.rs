//! `backup FOLDER`: makes one server copy its data to its own disk. The server must hold all slots
//! (R154).

use std::collections::BTreeSet;
use std::time::Duration;

use client::{Client, Error};
use indicatif::HumanBytes;
use terminal::answer::Answer;
use terminal::progress;
use terminal::show;
use transfer::formats::backup_manifest::{are_all, held};
use transfer::sources::cluster::linked_copies::LinkedCopies;

use super::copy_cluster::no_backup;
use crate::ask::done;

/// Timeout of the `backup` request. It is long because a standalone server reads all its files.
const BACKUP_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);

/// Makes the connected server copy its data to `folder` on its own machine.
pub(crate) fn run(client: &mut Client, folder: &str) -> Result<Answer, Answer> {
    let sign = progress::bar(progress::WAIT, "the server is copying its data", None);
    sign.enable_steady_tick(Duration::from_millis(100));
    match client.ecs() {
        Ok(_) => copy_member(client, folder),
        Err(Error::Rejected { .. }) => copy_from_standalone(client, folder).map(Answer::done),
        Err(error) => Err(error.into()),
    }
}

/// Makes a cluster member copy a snapshot of its data.
fn copy_member(client: &mut Client, folder: &str) -> Result<Answer, Answer> {
    let failed = |why: &str| {
        let advice = "`backup --cluster` and `backup --to` make a backup of all servers";
        no_backup(folder, &format!("{why}\n{advice}"))
    };
    let ranges = client.keyrange_read()?;
    let servers: BTreeSet<String> = ranges.iter().map(|range| range.server.to_string()).collect();
    // The map may list this server under another address than the client uses, so the server cannot
    // be looked up. Try the copy if any server holds all slots.
    if !servers.iter().any(|server| are_all(&held(&ranges, server))) {
        return Err(failed("no server of this cluster holds all slots"));
    }
    let mut copies = LinkedCopies::of_one(client, folder).map_err(|why| failed(&why))?;
    copies.confirm();
    let len = HumanBytes(copies.list().iter().map(|copy| copy.bytes).sum());
    Ok(Answer::done(format!("copied to {folder} on the server's machine: all slots, {len}")))
}

/// Sends the request `backup`.
pub(super) fn backup(client: &mut Client, folder: &str) -> Result<client::Backup, Answer> {
    let advice = "`kvclient verify` on the server's machine shows whether it is complete";
    done(client.backup(folder.as_bytes(), BACKUP_TIMEOUT), advice)
}

/// Makes a standalone server copy its data, and returns a summary.
fn copy_from_standalone(client: &mut Client, folder: &str) -> Result<String, Answer> {
    let backup = backup(client, folder)?;
    let files = show::count(backup.file_count, "file");
    Ok(format!("copied to {folder} on the server's machine: {files}, {}", HumanBytes(backup.len)))
}
