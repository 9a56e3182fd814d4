//! Finds the history or the backup that `restore` and `verify` read from a remote (R169).

use std::fs::File;
use std::io::{self, Read, Seek as _, Write as _};
use std::path::Path;

use client::Interrupt;
use remote::backups::{Series, stem_of};
use remote::owners::Shelf;
use remote::{ENDING, Identities, Listed, Remote, RemoteFolder};

use crate::histories::times::Now;

/// The maximum number of backups that a message lists by name.
const SHOWN_COUNT_MAX: usize = 5;

/// What a remote path refers to.
pub enum RemoteSource {
    /// A history.
    History(RemoteFolder),
    /// A backup in one file.
    Backup(RemoteBackup),
}

/// A backup in one file at a remote.
pub struct RemoteBackup {
    remote: Remote,
    keys: Identities,
    pub(crate) name: String,
    /// Whether the user named only the folder, so that the newest backup was chosen.
    pub(crate) is_newest: bool,
    /// A reason to suspect that the user meant an older backup.
    doubt: Option<String>,
}

/// Returns whether `path` is read through rclone: an `identity` is given, or the path is no local
/// file and starts like `s3:`.
pub fn is_remote(path: &Path, identity: Option<&Path>) -> bool {
    let has_colon = path.to_string_lossy().split('/').next().is_some_and(|it| it.contains(':'));
    identity.is_some() || (has_colon && !path.exists())
}

impl RemoteSource {
    /// Opens the backup that `path` names. If `path` is a folder, opens the history in it, or else
    /// the newest backup. A backup of a single application is considered only if it is the backup
    /// of `application`.
    pub fn open(
        path: &Path,
        identity: Option<&Path>,
        application: Option<&str>,
        interrupt: Interrupt,
    ) -> io::Result<Self> {
        let keys = identity.map(Identities::read).transpose()?.unwrap_or_default();
        let path = path.to_string_lossy();
        let (folder, name) = path.split_at(path.rfind(['/', ':']).map_or(0, |offset| offset + 1));
        if stem_of(name).is_some() {
            let remote = Remote::new(if folder.is_empty() { "." } else { folder }, interrupt);
            if !remote.list()?.iter().any(|it| it.name == name) {
                return Err(io::Error::other("the remote has no such backup"));
            }
            return Ok(Self::Backup(RemoteBackup {
                remote,
                keys,
                name: name.into(),
                is_newest: false,
                doubt: None,
            }));
        }
        let remote = Remote::new(&path, interrupt);
        let listed = remote.list()?;
        if RemoteFolder::is_among(&listed) {
            if identity.is_none() {
                return Err(io::Error::other(
                    "it is encrypted; name the file with its key by --identity",
                ));
            }
            return Ok(Self::History(RemoteFolder::new(remote, &listed, keys)));
        }
        let shelf = Shelf::at_remote(listed);
        let mut backups: Vec<_> = shelf.backups.iter().rev().collect();
        let is_unwanted = |backup: &&Listed| {
            shelf.applications.get(&backup.name).is_some_and(|it| Some(it.as_str()) != application)
        };
        if !backups.iter().all(is_unwanted) {
            backups.retain(|backup| !is_unwanted(backup));
        }
        // The newest backup can be identified only if all names are timestamps.
        match &backups[..] {
            [] => Err(io::Error::other("found no history and no backup there")),
            [newest, older @ ..] if backups.iter().all(|it| Series::Timed("").has(&it.name)) => {
                let name = newest.name.clone();
                let is_foreign =
                    |it: &&&Listed| shelf.owners_of(&it.name) != shelf.owners_of(&name);
                let doubt = match older.iter().find(is_foreign) {
                    Some(other) => {
                        Some(format!("{} and {name} are of different stores", other.name))
                    }
                    None => doubt_about(newest, older, &Now::local().basic_utc()),
                };
                Ok(Self::Backup(RemoteBackup { remote, keys, name, is_newest: true, doubt }))
            }
            _ => {
                let names = backups.iter().take(SHOWN_COUNT_MAX).map(|it| it.name.as_str());
                let shown = names.collect::<Vec<_>>().join(", ");
                Err(io::Error::other(format!(
                    "add the name of one of its backups, such as {shown}"
                )))
            }
        }
    }
}

/// Returns a reason why the backup whose name sorts last may not be the one that the user wants.
/// For example, after a data loss the daily job may have backed up the new, empty store.
fn doubt_about(newest: &Listed, older: &[&Listed], now: &str) -> Option<String> {
    let name = &newest.name;
    if let Some(larger) = older.iter().find(|old| old.len > newest.len.saturating_mul(2)) {
        return Some(format!(
            "{} is over twice as large as the newest backup, {name}",
            larger.name
        ));
    }
    let is_past = |backup: &Listed| stem_of(&backup.name) <= Some(now);
    let past = older.iter().find(|old| !is_past(newest) && is_past(old))?;
    Some(format!("{name} is later than this machine's clock, and {} is not", past.name))
}

impl RemoteBackup {
    /// Returns a reader of the decrypted backup. If the newest backup was chosen, prints its name.
    pub fn read(&self) -> io::Result<Box<dyn Read>> {
        if self.is_newest {
            let doubt = self.doubt.as_ref().map(|it| format!("; but {it}")).unwrap_or_default();
            drop(writeln!(io::stderr(), "reading the newest backup, {}{doubt}", self.name));
        }
        let download = self.remote.download(&self.name)?;
        if self.name.ends_with(ENDING) {
            self.keys.decrypt(download)
        } else {
            Ok(Box::new(download))
        }
    }

    /// Downloads the backup to an unnamed file in `TMPDIR`, so that it can be checked before it is
    /// restored.
    pub(crate) fn fetch(&self) -> io::Result<File> {
        if let Some(doubt) = &self.doubt {
            return Err(io::Error::other(format!("{doubt}; add the name of the one to restore")));
        }
        let mut input = self.read()?;
        let mut fetch = || {
            let mut file = tempfile::tempfile()?;
            io::copy(&mut input, &mut file)?;
            file.rewind().map(|()| file)
        };
        fetch().map_err(|error| io::Error::other(format!("cannot fetch it into TMPDIR: {error}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_backup_is_suspect_if_it_is_much_smaller_or_dated_in_the_future() {
        let backup = |day: u8, len| Listed { name: format!("2027010{day}T030000Z.backup"), len };
        let older = [&backup(3, 10), &backup(2, 20)];
        for (newest, cause) in [
            (backup(4, 10), None),
            (backup(4, 9), Some("20270102T030000Z.backup is over twice as large")),
            (backup(5, 10), Some("20270105T030000Z.backup is later than")),
        ] {
            let doubt = doubt_about(&newest, &older, "20270104T030000Z");
            assert_eq!(doubt.is_some(), cause.is_some(), "{doubt:?}");
            assert!(doubt.unwrap_or_default().starts_with(cause.unwrap_or_default()));
        }
    }
}
