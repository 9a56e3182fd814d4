//! Reads a history at a remote for a standby site's follower. The cost of a listing grows with the
//! number of the history's files, but that of the other operations does not (R206).

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use history::follower::Fetched;
use history::{FileName, News};

use crate::encryption::{Identities, WRONG_KEY};
use crate::remote_folder::{file_of, remote_name};
use crate::transport::Remote;

/// A history at a remote that is being followed.
#[derive(Debug)]
pub struct FollowedRemote {
    remote: Remote,
    /// The file with the keys. It is read for each fetch, so a new key needs no restart.
    identity: PathBuf,
}

impl FollowedRemote {
    /// Opens the history at a remote. The remote need not be reachable yet.
    ///
    /// # Errors
    /// `rclone` cannot be run, or `identity` has no key.
    pub fn open(remote: Remote, identity: &Path) -> io::Result<Self> {
        remote.check_program()?;
        Identities::read(identity)?;
        Ok(Self { remote, identity: identity.to_owned() })
    }

    /// Returns the history's `News`, or `None` if that file is missing or incomplete.
    pub fn news(&self) -> io::Result<Option<News>> {
        Ok(News::parse(self.remote.read_hint(News::NAME)?.as_bytes()))
    }

    /// Returns all files of the history. Empty objects are skipped: they are left over from failed
    /// uploads.
    pub fn list(&self) -> io::Result<Vec<FileName>> {
        let listed = self.remote.list()?;
        Ok(listed.iter().filter(|it| it.len > 0).filter_map(|it| file_of(&it.name)).collect())
    }

    /// Returns the compressed size of a file, or 0 if it is missing.
    pub fn len_of(&self, name: FileName) -> io::Result<u64> {
        self.remote.len_of(&remote_name(name))
    }

    /// Downloads and decrypts files into the local folder `work`. Returns the outcome for each file
    /// that failed.
    pub fn copy(&self, names: &[FileName], work: &Path) -> io::Result<Vec<(FileName, Fetched)>> {
        let keys = Identities::read(&self.identity)?;
        let remote_names: Vec<_> = names.iter().copied().map(remote_name).collect();
        let transport = self.remote.download_all(&remote_names, work).err();
        let mut failures = Vec::new();
        for &name in names {
            let Err(error) = keys.decrypt_in(work, name) else { continue };
            drop(fs::remove_file(work.join(name.to_string())));
            let outcome = match &transport {
                Some(cause) => Fetched::Failed(cause.to_string()),
                None if error.kind() == io::ErrorKind::NotFound => Fetched::Missing,
                None if error.kind() == WRONG_KEY || error.raw_os_error().is_some() => {
                    Fetched::Failed(format!("the chain {:013}: {error}", name.chain))
                }
                None => Fetched::Damaged(format!("cannot be read: {error}")),
            };
            failures.push((name, outcome));
        }
        Ok(failures)
    }
}

impl Identities {
    /// Replaces the encrypted copy of a history's file in the folder `work` with the decrypted
    /// file.
    pub(crate) fn decrypt_in(&self, work: &Path, name: FileName) -> io::Result<()> {
        let copy = work.join(remote_name(name));
        let mut plain = self.decrypt(File::open(&copy)?)?;
        io::copy(&mut plain, &mut File::create(work.join(name.to_string()))?)?;
        fs::remove_file(copy)
    }
}
