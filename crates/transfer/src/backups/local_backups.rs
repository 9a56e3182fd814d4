//! Finds the backups in a local folder, and identifies the stores that wrote them (R194). A `Shelf`
//! is the list of these files and their owners.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use remote::Listed;
use remote::backups::{PLAIN_ENDING, stem_of};
use remote::owners::{Shelf, UNKNOWN_STORE};

use crate::formats::backup_file::{BackupReader, is_backup};

/// Returns the folder of a file.
pub fn folder_of(path: &Path) -> &Path {
    path.parent().filter(|it| !it.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Returns the name of a file in its folder.
pub fn name_of(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// Returns a shelf that lists only the file at `path`, if that file exists.
pub(super) fn shelf_of_file(path: &Path) -> Shelf {
    let mut shelf = Shelf::default();
    add(&mut shelf, path, path);
    shelf
}

/// Returns a shelf that lists the files whose names begin with `prefix`, in the folder of the `new`
/// backup.
pub fn shelf_beside(new: &Path, prefix: &str) -> io::Result<Shelf> {
    let mut shelf = Shelf::default();
    for entry in fs::read_dir(folder_of(new))? {
        let path = entry?.path();
        if name_of(&path).starts_with(prefix) {
            add(&mut shelf, &path, new);
        }
    }
    Ok(shelf)
}

/// Returns whether a file is named like a backup that was compressed or encrypted.
pub fn is_packed(path: &Path) -> bool {
    path.is_file() && name_of(path).contains(&format!("{PLAIN_ENDING}."))
}

/// Returns a file's extension with its digits removed, because they may belong to a date.
fn extension_of(path: &Path) -> String {
    path.extension()
        .unwrap_or_default()
        .to_string_lossy()
        .replace(|it: char| it.is_ascii_digit(), "")
}

/// Adds a file to the shelf. The file counts as a backup in three cases: the `new` backup would
/// replace it; its name has the usual extension; or it starts with a backup's header and has the
/// same extension as `new`. So a copy such as `job-1.backup.keep` does not count, and is never
/// deleted.
fn add(shelf: &mut Shelf, path: &Path, new: &Path) {
    let Some(metadata) = fs::metadata(path).ok().filter(fs::Metadata::is_file) else { return };
    let file = Listed { name: name_of(path), len: metadata.len() };
    let opened = File::open(path);
    // Assume that an unreadable file, such as another user's or one from a later version, may be a
    // backup of any store.
    let may_be_backup = opened.is_err() || is_backup(path) || (path == new && is_packed(path));
    match opened.and_then(BackupReader::open) {
        Ok(BackupReader { contents, .. }) => {
            if let Some(store) = contents.store {
                shelf.add_owner(&file.name, store, contents.only_application());
            }
        }
        Err(_) if may_be_backup => shelf.add_owner(&file.name, UNKNOWN_STORE, None),
        Err(_) => {}
    }
    let is_alike = may_be_backup && extension_of(path) == extension_of(new);
    if is_alike || path == new || stem_of(&file.name).is_some() {
        shelf.backups.push(file.clone());
    }
    shelf.files.push(file);
}
