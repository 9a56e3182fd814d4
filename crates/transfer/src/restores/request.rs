//! Opens the input of a restore: a pulled file, the folders of a cluster's backup, or a history.

use std::fs::File;
use std::io::{self, BufReader, Cursor, Read, Seek as _, SeekFrom};
use std::path::Path;
use std::sync::Arc;

use applications::{Description, RestorePoint, Task};
use client::Client;
use eviction::Databases;
use history::Folder;
use terminal::exit_status::complain;
use terminal::show;

use super::history_point;
use super::selection::Selection;
use crate::backups::checks;
use crate::backups::remote_source::{RemoteSource, is_remote};
use crate::connections::clock::Clock;
use crate::formats::backup_contents::Contents;
use crate::formats::backup_file::BackupReader;
use crate::formats::backup_manifest::{self, Manifest, Slots};
use crate::histories::disk_folder::{DiskFolder, is_history};
use crate::sources::cluster::backup_source::{self, BackupSource, Chosen};
use crate::sources::cluster::saved_applications;
use crate::sources::pipe_copy;
use crate::sources::source::{Amount, Source};

/// What the command line of a restore asks for.
#[derive(Debug)]
pub struct Request<'a> {
    /// The backup or the history.
    pub path: &'a Path,
    /// The file with the key that decrypts a remote's files.
    pub identity: Option<&'a Path>,
    /// The number of the first part to store.
    pub from_part: u64,
    /// If set, only this application is restored.
    pub application: Option<&'a str>,
    /// Which keys are restored, and how.
    pub selection: Selection,
}

impl Request<'_> {
    /// Checks the backup, and opens it. `present` are the target's applications.
    pub(super) fn open(
        &self,
        client: &mut Client,
        present: &[Description],
    ) -> Result<Backup, String> {
        let path = self.path;
        let interrupt = client.config().interrupt.clone().unwrap_or_default();
        let mut remote_backup = None;
        let mut history: Option<Arc<dyn Folder + Send + Sync>> = None;
        if is_remote(path, self.identity) {
            let source =
                RemoteSource::open(path, self.identity, self.application, interrupt.clone());
            match source.map_err(|error| self.unreadable(&error))? {
                RemoteSource::History(folder) => history = Some(Arc::new(folder)),
                RemoteSource::Backup(backup) => remote_backup = Some(backup),
            }
        } else if is_history(path) {
            history = Some(Arc::new(DiskFolder::at(path)));
        }
        if let Some(folder) = history {
            history_point::open(
                self,
                folder,
                self.stored_time_ms(present),
                Clock::beside(client),
                interrupt,
            )
        } else if self.selection.at.is_some() {
            Err(format!(
                "nothing was restored: --at needs the folder of `backup --follow`, and {} has no history",
                path.display()
            ))
        } else if let Some(backup) = remote_backup {
            if backup.is_newest && self.from_part > 1 {
                return Err(format!(
                    "nothing was restored: a newer backup may have arrived, so --from-part needs the backup's name after {}",
                    path.display()
                ));
            }
            backup.fetch().and_then(open_file).map_err(|error| self.unreadable(&error))
        } else if checks::is_file(path) {
            checks::open_input(path).and_then(open_file).map_err(|error| self.unreadable(&error))
        } else {
            open_folder(path, self.from_part)
        }
    }

    /// Returns the time of the restore point that an interrupted run of the same command chose. It
    /// must be reused, because by now an age such as `10m` would select a different restore point
    /// (R160).
    fn stored_time_ms(&self, present: &[Description]) -> Option<u64> {
        let target = self.selection.new_name.as_deref().or(self.application);
        let concerned = present.iter().filter(|it| target.is_none_or(|name| name == it.name));
        let tasks = concerned.filter_map(|it| it.work.as_ref()).map(|(_, work)| &work.task);
        let has_sibling = self.selection.rewind && self.selection.set_aside.is_none();
        let tasks = tasks.filter(|task| matches!(task, Task::Rewind { .. }) == has_sibling);
        let mut restore_points = tasks.filter_map(Task::restore_point);
        restore_points
            .find(|restore_point| restore_point.at == self.selection.at)
            .map(|restore_point| restore_point.time_ms)
    }

    /// Returns the restore point of an open backup, in the form that an application's entry stores.
    pub(super) fn restore_point_of(&self, backup: &Backup) -> RestorePoint {
        let mut options = self.selection.words();
        options.extend(self.application.map(|name| format!("--app {name}")));
        RestorePoint {
            time_ms: backup.time_ms,
            at: self.selection.at.clone(),
            options: options.join(" "),
        }
    }

    pub(super) fn unreadable(&self, error: &io::Error) -> String {
        format!("nothing was restored: {}: {error}", self.path.display())
    }
}

/// The purpose of a pass over a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pass {
    /// To measure whether the backup fits the target's limits. The storing pass follows.
    Measuring,
    Storing,
}

/// Opens a new pass over a backup's keys.
type Reader = Box<dyn FnMut(Pass) -> io::Result<Box<dyn Source>>>;

/// An open backup.
pub(super) struct Backup {
    pub(super) read: Reader,
    /// The backup's size, in bytes or in keys.
    pub(super) amount: Amount,
    /// The applications and databases in the backup.
    pub(super) contents: Contents,
    /// The time of the snapshot, in milliseconds since 1970.
    pub(super) time_ms: u64,
    /// The databases whose keys a history has left out.
    pub(super) left_out: Databases,
}

/// Opens a pulled backup. A regular file is checked first. A pipe can be read only once, so it is
/// copied to a temporary file if it must be measured.
fn open_file(mut file: File) -> io::Result<Backup> {
    let metadata = file.metadata()?;
    let mut is_pipe = !metadata.is_file();
    let mut amount = Amount::Unknown;
    if !is_pipe {
        checks::check_file(&file)?;
        file.rewind()?;
        amount = Amount::Bytes(metadata.len());
    }
    let mut recorder = Recorder { file: &file, bytes: Vec::new() };
    let BackupReader { contents, cut_at, .. } = BackupReader::open(&mut recorder)?;
    let head = recorder.bytes;
    let read = Box::new(move |pass| -> io::Result<Box<dyn Source>> {
        if is_pipe && pass == Pass::Measuring {
            file = pipe_copy::copy(head.as_slice().chain(&file))?;
            is_pipe = false;
        }
        if !is_pipe {
            file.seek(SeekFrom::Start(head.len() as u64))?;
        }
        let input = Cursor::new(head.clone()).chain(file.try_clone()?);
        Ok(Box::new(BackupReader::open(BufReader::new(input))?))
    });
    Ok(Backup { read, amount, contents, time_ms: cut_at.0, left_out: Databases::default() })
}

/// A reader that keeps the bytes it has read, because a pipe cannot be rewound.
struct Recorder<'f> {
    file: &'f File,
    bytes: Vec<u8>,
}

impl Read for Recorder<'_> {
    fn read(&mut self, target: &mut [u8]) -> io::Result<usize> {
        let len = self.file.read(target)?;
        self.bytes.extend_from_slice(target.split_at(len).0);
        Ok(len)
    }
}

/// Checks the servers' copies in `folder`, and opens those that are needed.
fn open_folder(folder: &Path, from_part: u64) -> Result<Backup, String> {
    let manifest = Manifest::find(folder)?;
    let (copies, missing) = choose(folder, &manifest);
    if !missing.is_empty() {
        return Err(format!(
            "nothing was restored: {} are in no copy that is there and whole. Copy the folders of this backup from the servers' machines \
             to {}",
            show::count(missing.len(), "slot"),
            folder.display()
        ));
    }
    let first_part = first_part(&copies);
    if from_part > 1 && from_part / PART_COUNT_MAX != first_part / PART_COUNT_MAX {
        return Err(
            "nothing was restored: other copies are there, or whole, than in the restore that ended at this part. Begin again without --from-part. --keep-existing overwrites nothing, and so keeps a collection that a restore without it has cut short; --replace overwrites all keys that the backup has".into(),
        );
    }
    let count = copies.iter().map(|chosen| expected_count(&manifest, chosen)).sum();
    let folders: Vec<_> = copies.iter().map(|copy| (copy.folder.as_path(), &copy.slots)).collect();
    let labels = copies.iter().filter_map(|copy| backup_manifest::label_of(&copy.folder));
    let time_ms = labels.map(|label| label.began_at_ms).min().unwrap_or_default();
    let contents = saved_applications::of_folders(&folders);
    let contents = contents.map_err(|why| format!("nothing was restored: {why}"))?;
    let read = Box::new(move |_| -> io::Result<Box<dyn Source>> {
        let same =
            |it: &Chosen| Chosen { folder: it.folder.clone(), slots: it.slots.clone(), ..*it };
        Ok(Box::new(BackupSource::new(copies.iter().map(same).collect(), first_part)))
    });
    Ok(Backup {
        read,
        amount: Amount::Keys(count),
        contents,
        time_ms,
        left_out: Databases::default(),
    })
}

/// An upper bound on the number of a backup's parts.
const PART_COUNT_MAX: u64 = 1_000_000;

/// Returns the number from which a restore counts its *parts*, the positions at which `--from-part`
/// can resume. The upper digits are a checksum of the chosen copies, because with another choice of
/// copies the same part may hold other entries.
fn first_part(copies: &[Chosen]) -> u64 {
    let numbers = copies.iter().flat_map(|copy| {
        let slots = copy.slots.iter().map(|slot| u64::from(*slot));
        std::iter::once(u64::try_from(copy.index).unwrap_or(u64::MAX)).chain(slots)
    });
    let sum = numbers.fold(7, |sum: u64, number| (sum * 31 + number) % 9_973);
    (sum + 1) * PART_COUNT_MAX
}

/// Chooses as few intact copies as possible that together cover all slots. Also returns the slots
/// that no copy covers.
fn choose(folder: &Path, manifest: &Manifest) -> (Vec<Chosen>, Slots) {
    let copies = manifest.copies.iter().enumerate();
    let mut candidates: Vec<Chosen> = copies
        .map(|(index, copy)| Chosen { index, folder: folder.join(&copy.name), slots: copy.slots() })
        .filter(|copy| copy.folder.is_dir())
        .collect();
    let (mut chosen, mut left) = (Vec::new(), backup_manifest::all_slots());
    while !left.is_empty() {
        candidates.iter_mut().for_each(|copy| copy.slots.retain(|slot| left.contains(slot)));
        // Break ties by index, so that another run chooses the same copies.
        candidates.sort_by_key(|copy| (copy.slots.len(), std::cmp::Reverse(copy.index)));
        let Some(best) = candidates.pop().filter(|copy| !copy.slots.is_empty()) else { break };
        if is_intact(&best.folder) && has_no_open_votes(&best.folder) {
            left.retain(|slot| !best.slots.contains(slot));
            chosen.push(best);
        }
    }
    chosen.sort_by_key(|copy| copy.index);
    (chosen, left)
}

/// Checks every checksum of a copy, and reports damage.
fn is_intact(folder: &Path) -> bool {
    let why = match checks::check_folder(folder) {
        Ok(report) if report.is_clean() => return true,
        Ok(_) => "it is damaged; `kvclient verify` says where".to_owned(),
        Err(error) => error.to_string(),
    };
    complain(&format!("{} is not used: {why}", folder.display()));
    false
}

/// Returns whether a copy is free of open votes, and reports what it finds. A copy made with a
/// consistent cut (R49) needs no check, because it does not list slots with open votes as complete.
fn has_no_open_votes(folder: &Path) -> bool {
    let may_split = backup_manifest::label_of(folder).map(|label| label.may_split_transactions);
    let found =
        if may_split == Some(false) { Ok(false) } else { backup_source::has_open_vote(folder) };
    let shown = folder.display();
    match &found {
        Ok(true) => complain(&format!(
            "{shown} is not used: it has half a transaction, because it was not made by `backup --cluster` of version 0.1.5 or later"
        )),
        Ok(false) if may_split == Some(true) => complain(&format!(
            "{shown} was not made by `backup --cluster` of version 0.1.5 or later: transactions that were under way may be restored in part"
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
