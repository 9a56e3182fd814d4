//! Writes a file or folder under a temporary name, and gives it its final name only when it is
//! complete and synced.
//!
//! The temporary name is `.<name>.part-<process>`, in the same folder. Until the rename, an older
//! file with the final name stays unchanged.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::{Path, PathBuf};

/// A file or folder under its temporary name. It is removed if this value is dropped before
/// [`finish`](Self::finish).
#[derive(Debug)]
pub struct Part {
    /// The temporary path, under which the file or folder is written.
    pub path: PathBuf,
    target: PathBuf,
}

impl Part {
    /// Calls `create` with a temporary path, to create a file or folder that will be renamed to
    /// `target`. Also returns the result of `create`.
    pub fn create<T>(
        target: &Path,
        create: impl FnOnce(&Path) -> io::Result<T>,
    ) -> io::Result<(Self, T)> {
        let mut name = OsString::from(".");
        name.push(target.file_name().ok_or(io::ErrorKind::InvalidFilename)?);
        name.push(format!(".part-{}", std::process::id()));
        let path = target.with_file_name(name);
        let created = create(&path)?;
        Ok((Self { path, target: target.to_owned() }, created))
    }

    /// Creates a temporary file for `target`. If `target` exists, the new file gets its mode, and
    /// its owner and group as far as permitted. Otherwise the new file gets `mode`.
    pub fn create_file(target: &Path, mode: u32) -> io::Result<(Self, File)> {
        let old = fs::metadata(target).ok();
        let mode = if old.is_some() { 0o600 } else { mode };
        let create =
            |part: &Path| File::options().write(true).create_new(true).mode(mode).open(part);
        let (part, file) = Self::create(target, create)?;
        if let Some(old) = old {
            let owned = fchown(&file, Some(old.uid()), Some(old.gid()));
            let has_group = owned.or_else(|_| fchown(&file, None, Some(old.gid()))).is_ok();
            // If the group could not be kept, the new group must not get the old group's
            // permissions.
            let kept = if has_group { 0o7777 } else { 0o707 };
            file.set_permissions(std::os::unix::fs::PermissionsExt::from_mode(old.mode() & kept))?;
        }
        Ok((part, file))
    }

    /// Renames the file or folder to its final name, and syncs the parent folder.
    pub fn finish(self) -> io::Result<()> {
        fs::rename(&self.path, &self.target)?;
        let folder = self.target.parent().filter(|folder| !folder.as_os_str().is_empty());
        File::open(folder.unwrap_or(Path::new(".")))?.sync_all()
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        // Ignore errors. After the rename the path no longer exists, and otherwise an earlier error
        // is the one to report.
        drop(fs::remove_file(&self.path).or_else(|_| fs::remove_dir_all(&self.path)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unfinished_file_is_removed_and_the_old_file_is_kept() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("out");
        fs::write(&path, "old").unwrap();
        let (part, ()) = Part::create(&path, |part| fs::write(part, "new")).unwrap();
        assert_eq!(fs::read(&part.path).unwrap(), b"new");
        drop(part);
        assert_eq!(fs::read(&path).unwrap(), b"old");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }
}
