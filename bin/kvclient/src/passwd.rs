//! `passwd`: sets a user's password in a file of users.
//!
//! The file is replaced as a whole, so a server never reads half of it. It keeps its owner and mode; a new one is for its owner only.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::Path;

use access::NewPassword;

use crate::answer::Answer;
use terminal::exit_status::Status;
use transfer::formats::part::Part;

/// Asks for the password, and writes the file.
pub(crate) fn run(path: &Path, name: &str, rights: &[String]) -> Answer {
    // A link stays a link.
    let target = path.canonicalize().or_else(|_| std::path::absolute(path)).unwrap_or(path.into());
    let cannot = |error| format!("cannot write {}: {error}", path.display());
    let set = || {
        let new = NewPassword::ask(name, rights).map_err(|error| error.to_string())?;
        // Of two commands at the same time, neither may lose the other's user.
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
    // With another owner, the server might no longer be able to read it.
    if let Ok(old) = fs::metadata(path) {
        fchown(&file, Some(old.uid()), Some(old.gid()))?;
    }
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    part.finish()
}
