//! `verify` for the backup of a cluster: checks each copy that is there, and that the whole ones have all slots.

use std::io::{self, Write};
use std::path::Path;

use crate::exit_status::{Status, complain};
use crate::offline;
use crate::show::count;

use super::backup_manifest::{self, Manifest, NAME, copy_names, is_store};

/// Returns whether `folder` is the backup of a cluster, and not of one server.
pub(crate) fn is_meant(folder: &Path) -> bool {
    let has_copies = || copy_names(folder).is_ok_and(|names| !names.is_empty());
    !is_store(folder) && (folder.join(NAME).exists() || has_copies())
}

/// Checks the backup, and reports the result.
pub(crate) fn run(folder: &Path, out: &mut impl Write) -> io::Result<Status> {
    let Ok(manifest) = Manifest::find(folder).inspect_err(|why| complain(why)) else {
        return Ok(Status::Refused);
    };
    let (mut whole, mut damaged_count) = (Vec::new(), 0);
    for copy in &manifest.copies {
        let path = folder.join(&copy.name);
        let (text, is_whole) = match offline::check(&path) {
            _ if !path.exists() => {
                writeln!(
                    out,
                    "{}: not here; it was made at {} on the machine of {}",
                    copy.name, copy.path, copy.server
                )?;
                continue;
            }
            Ok(report) => (offline::shown(&report), report.is_clean()),
            Err(error) => (error.to_string(), false),
        };
        writeln!(out, "{}: {text}", copy.name)?;
        whole.extend(is_whole.then(|| copy.slots()));
        damaged_count += usize::from(!is_whole);
    }
    let missing = backup_manifest::missing(whole.iter());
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
