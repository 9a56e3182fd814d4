//! `verify`: checks a backup, a history or a server's folder. For a cluster's backup, it checks
//! each copy that is present, and that the intact copies cover all slots.
//!
//! Collections are read only in the slots that a copy holds completely. In other slots, some of a
//! collection's pages (the records that hold its elements) may be missing.
//!
//! The command reports each key with a missing or inconsistent page. In a stopped server's folder,
//! it may also report the collections of a slot that the server was still receiving.

use std::io::{self, Write};
use std::path::Path;

use client::Interrupt;
use terminal::exit_status::{Status, complain};
use terminal::show::count;
use transfer::backups::checks;
use transfer::backups::remote_source::{RemoteSource, is_remote};
use transfer::formats::backup_manifest::{
    self, Manifest, NAME, Slots, copy_names, is_store, label_of, slot_of,
};
use transfer::histories::disk_folder::{DiskFolder, is_history};
use transfer::sources::cluster::saved_applications;

use super::verify_file;
use super::verify_history::{self, Extent, History};
use crate::offline;

/// Checks a server's folder or any backup, and reports the result.
pub(crate) fn run(
    folder: &Path,
    identity: Option<&Path>,
    extent: Extent,
    out: &mut impl Write,
) -> io::Result<Status> {
    if is_remote(folder, identity) {
        return run_for_remote(folder, identity, extent, out);
    }
    if checks::is_file(folder) {
        return verify_file::run(folder, out);
    }
    if is_history(folder) {
        let reopen = &|| Some(DiskFolder::at(folder));
        let history = History { folder: DiskFolder::at(folder), reopen, is_remote: false };
        return verify_history::run(history, folder, extent, &Interrupt::default(), out);
    }
    if is_of_cluster(folder) {
        return run_for_cluster(folder, out);
    }
    let slots: Option<Slots> = label_of(folder).map(|label| label.slots.into_iter().collect());
    let is_wanted = |name: &[u8]| slots.as_ref().is_none_or(|it| it.contains(&slot_of(name)));
    let Ok((text, is_whole)) = offline::examine(folder, is_wanted).inspect_err(|why| complain(why))
    else {
        return Ok(Status::Refused);
    };
    if is_whole {
        list_applications(&[(folder, &slots.unwrap_or_else(backup_manifest::all_slots))], out)?;
    }
    if let Some(missing) = offline::missing_keys_message(folder) {
        writeln!(out, "{missing}")?;
    }
    writeln!(out, "{text}")?;
    Ok(if is_whole { Status::Done } else { Status::Refused })
}

fn run_for_remote(
    path: &Path,
    identity: Option<&Path>,
    extent: Extent,
    out: &mut impl Write,
) -> io::Result<Status> {
    let interrupt = Interrupt::default();
    let open = || RemoteSource::open(path, identity, None, interrupt.clone());
    let reopen = &|| match open() {
        Ok(RemoteSource::History(folder)) => Some(folder),
        _ => None,
    };
    match open() {
        Ok(RemoteSource::History(folder)) => {
            let history = History { folder, reopen, is_remote: true };
            verify_history::run(history, path, extent, &interrupt, out)
        }
        Ok(RemoteSource::Backup(backup)) => verify_file::run_remote(&backup, path, out),
        Err(error) => {
            complain(&format!("{}: {error}", path.display()));
            Ok(Status::Refused)
        }
    }
}

/// Writes a line for each application that is stored in the complete slots of these copies.
fn list_applications(copies: &[(&Path, &Slots)], out: &mut impl Write) -> io::Result<()> {
    let contents = saved_applications::of_folders(copies).map_err(io::Error::other)?;
    let mut lines = contents.applications.iter().map(checks::shown_application);
    lines.try_for_each(|line| writeln!(out, "{line}"))
}

/// Returns whether `folder` is the backup of a cluster, and not of one server.
fn is_of_cluster(folder: &Path) -> bool {
    let has_copies = || copy_names(folder).is_ok_and(|names| !names.is_empty());
    !is_store(folder) && (folder.join(NAME).exists() || has_copies())
}

fn run_for_cluster(folder: &Path, out: &mut impl Write) -> io::Result<Status> {
    let Ok(manifest) = Manifest::find(folder).inspect_err(|why| complain(why)) else {
        return Ok(Status::Refused);
    };
    let (mut whole, mut damaged_count) = (Vec::new(), 0);
    for copy in &manifest.copies {
        let path = folder.join(&copy.name);
        let slots = copy.slots();
        let (text, is_whole) = match offline::examine(&path, |it| slots.contains(&slot_of(it))) {
            _ if !path.exists() => {
                writeln!(
                    out,
                    "{}: not here; it was made at {} on the machine of {}",
                    copy.name, copy.path, copy.server
                )?;
                continue;
            }
            examined => examined.unwrap_or_else(|why| (why, false)),
        };
        writeln!(out, "{}: {text}", copy.name)?;
        whole.extend(is_whole.then_some((path, slots)));
        damaged_count += usize::from(!is_whole);
    }
    let whole: Vec<_> = whole.iter().map(|(path, slots)| (path.as_path(), slots)).collect();
    list_applications(&whole, out)?;
    let missing = backup_manifest::missing(whole.iter().map(|(_, slots)| *slots));
    let verdict = match (missing.len(), damaged_count) {
        (0, 0) => "every slot is in a whole copy".to_owned(),
        (0, _) => {
            "it has damage, but every slot is in a whole copy, so it can be restored".to_owned()
        }
        (missing, _) => {
            format!("it cannot be restored: no whole copy here has {}", count(missing, "slot"))
        }
    };
    writeln!(out, "the cluster's backup of {}: {verdict}", manifest.began_at)?;
    Ok(if missing.is_empty() && damaged_count == 0 { Status::Done } else { Status::Refused })
}
