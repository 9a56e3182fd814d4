//! `passwd`: sets a user's password in a file of users.
//!
//! The file is replaced atomically, so a server never reads half of it. An existing file keeps its
//! owner and mode. A new file is accessible only to its owner.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::Path;

use access::NewPassword;
use terminal::answer::Answer;
use terminal::exit_status::Status;
use transfer::formats::part::Part;

/// Asks for the password, and writes the file.
pub(crate) fn run(path: &Path, name: &str, rights: &[String]) -> Answer {
    // Replace a symbolic link's target, not the link.
    let target = path.canonicalize().or_else(|_| std::path::absolute(path)).unwrap_or(path.into());
    let cannot = |error| format!("cannot write {}: {error}", path.display());
    let set = || {
        let new = NewPassword::ask(name, rights).map_err(|error| error.to_string())?;
        // Lock the folder, so that two concurrent commands cannot lose each other's change.
        let folder = File::open(target.parent().unwrap_or(&target)).map_err(cannot)?;
        folder.lock().map_err(cannot)?;
        replace(&target, &new.apply_to(path).map_err(|error| error.to_string())?).map_err(cannot)
    };
    match set() {
        Ok(()) => Answer::done(format!("set the password of {name} in {}", path.display())),
        Err(why) => Answer::failed(Status::Refused, why),
    }
}

fn replace(path: &Path, text: &str) -> io::Result<()> {
    let (part, mut file) = Part::create_file(path, 0o600)?;
    // Keep the owner, or the server might no longer be able to read the file.
    if let Ok(old) = fs::metadata(path) {
        fchown(&file, Some(old.uid()), Some(old.gid()))?;
    }
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    part.finish()
}
