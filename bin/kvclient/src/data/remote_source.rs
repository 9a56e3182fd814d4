//! Finds what `restore` and `verify` read at a remote: a history, or a backup (R169).

use std::fs::File;
use std::io::{self, Read, Seek as _, Write as _};
use std::path::Path;

use client::Interrupt;
use remote::backups::{Series, stem_of};
use remote::{ENDING, Identities, Remote, RemoteFolder};

/// The most names of backups in a message.
const SHOWN_COUNT_MAX: usize = 5;

/// What a remote's name leads to.
pub(super) enum RemoteSource {
    History(RemoteFolder),
    Backup(RemoteBackup),
}

/// A backup in one file at a remote.
pub(super) struct RemoteBackup {
    remote: Remote,
    keys: Identities,
    pub(super) name: String,
    /// Whether the user has named only its folder.
    pub(super) is_newest: bool,
}

/// Returns whether `path` is read through rclone: it has a key, or it is no local file and begins
/// like `s3:`.
pub(crate) fn is_remote(path: &Path, identity: Option<&Path>) -> bool {
    let has_colon = path.to_string_lossy().split('/').next().is_some_and(|it| it.contains(':'));
    identity.is_some() || (has_colon && !path.exists())
}

impl RemoteSource {
    /// Opens the backup that `path` names. Of a folder it opens the history, or else the newest backup.
    pub(super) fn open(
        path: &Path,
        identity: Option<&Path>,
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
        let newest_first = listed.iter().rev().map(|it| it.name.as_str());
        let backups: Vec<_> = newest_first.filter(|name| stem_of(name).is_some()).collect();
        // Only names that are times say which backup is the newest.
        match backups.first() {
            None => Err(io::Error::other("found no history and no backup there")),
            Some(&name) if backups.iter().all(|name| Series::Timed.has(name)) => {
                Ok(Self::Backup(RemoteBackup { remote, keys, name: name.into(), is_newest: true }))
            }
            Some(_) => {
                let shown =
                    backups.into_iter().take(SHOWN_COUNT_MAX).collect::<Vec<_>>().join(", ");
                Err(io::Error::other(format!(
                    "add the name of one of its backups, such as {shown}"
                )))
            }
        }
    }
}

impl RemoteBackup {
    /// Returns the backup's plain bytes, and says which backup that is.
    pub(super) fn read(&self) -> io::Result<Box<dyn Read>> {
        if self.is_newest {
            drop(writeln!(io::stderr(), "reading the newest backup, {}", self.name));
        }
        let download = self.remote.download(&self.name)?;
        if self.name.ends_with(ENDING) {
            self.keys.decrypt(download)
        } else {
            Ok(Box::new(download))
        }
    }

    /// Returns the backup as a file in `TMPDIR` that has no name, so it is checked before it is stored.
    pub(super) fn fetch(&self) -> io::Result<File> {
        let mut input = self.read()?;
        let mut fetch = || {
            let mut file = tempfile::tempfile()?;
            io::copy(&mut input, &mut file)?;
            file.rewind().map(|()| file)
        };
        fetch().map_err(|error| io::Error::other(format!("cannot fetch it into TMPDIR: {error}")))
    }
}
