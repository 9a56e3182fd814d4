//! `backup FOLDER`: has one server copy its data to its own disk. That is a backup only if the server
//! holds all slots (R154).

use std::collections::BTreeSet;
use std::time::Duration;

use client::{Client, Error};
use indicatif::HumanBytes;

use super::copy_cluster::{failure, refused};
use crate::answer::Answer;
use crate::ask::done;
use terminal::progress;
use terminal::show;
use transfer::formats::backup_manifest::{are_all, held};
use transfer::sources::cluster::flaw::Flaw;
use transfer::sources::cluster::linked_copies::LinkedCopies;

/// How long a server may take for the request `backup`. A standalone one reads all its files.
const BACKUP_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);

/// Has the server that the client talks to copy its data to `folder` on its machine.
pub(crate) fn run(client: &mut Client, folder: &str) -> Result<Answer, Answer> {
    let sign = progress::bar(progress::WAIT, "the server is copying its data", None);
    sign.enable_steady_tick(Duration::from_millis(100));
    match client.ecs() {
        Ok(_) => copy_member(client, folder),
        Err(Error::Rejected { .. }) => copy_alone(client, folder).map(Answer::done),
        Err(error) => Err(error.into()),
    }
}

/// Has a server of a cluster make its copy: at a moment if it can have all slots, and otherwise by
/// itself, under another name.
fn copy_member(client: &mut Client, folder: &str) -> Result<Answer, Answer> {
    let ranges = client.keyrange_read()?;
    let servers: BTreeSet<String> = ranges.iter().map(|range| range.server.to_string()).collect();
    // The map may know this server by another address. If another one holds all slots, it is tried.
    let why = if servers.iter().any(|server| are_all(&held(&ranges, server))) {
        match LinkedCopies::of_one(client, folder) {
            Ok(copies) => return finish(copies, folder),
            Err(why) => why,
        }
    } else {
        "there is no backup: no server of this cluster holds all slots".to_owned()
    };
    let copied = copy_alone(client, &Flaw::Partial(0).folder_for(folder))?;
    Err(refused(format!(
        "{why}\nthis server's part was {copied}\n`backup --cluster` and `backup --to` make a backup of all servers"
    )))
}

/// Reports a copy that should have all slots. The server notes it if it has.
fn finish(mut copies: LinkedCopies, folder: &str) -> Result<Answer, Answer> {
    if let Some(flaw) = copies.flaw() {
        let lesser = copies.set_lesser_aside(|_| flaw.folder_for(folder));
        return Err(failure(copies.problems, flaw, &lesser));
    }
    copies.confirm();
    let len = HumanBytes(copies.undamaged().iter().map(|copy| copy.bytes).sum());
    Ok(Answer::done(format!("copied to {folder} on the server's machine: all slots, {len}")))
}

/// Sends the request `backup`.
pub(super) fn backup(client: &mut Client, folder: &str) -> Result<client::Backup, Answer> {
    let advice = "`kvclient verify` on the server's machine shows whether it is complete";
    done(client.backup(folder.as_bytes(), BACKUP_TIMEOUT), advice)
}

/// Has the server copy its data by itself, and returns what was copied, in words.
fn copy_alone(client: &mut Client, folder: &str) -> Result<String, Answer> {
    let backup = backup(client, folder)?;
    let files = show::count(backup.file_count, "file");
    Ok(format!("copied to {folder} on the server's machine: {files}, {}", HumanBytes(backup.len)))
}
