//! Notices that a history is sent with another public key than before (R167).
//!
//! A moment needs all files of its chain. If the chain went on, the new key alone would restore
//! nothing. So the history's folder has a hidden file with one line: the key, and the last chain
//! that had another key, or 0.
//!
//! That file is called `.recipient`.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use crate::encryption::Recipient;
use crate::shipping::files_in;

const NAME: &str = ".recipient";
const DRAFT_NAME: &str = ".recipient.part";

/// Notes `recipient` in a history's locked `folder`. Returns the last chain that was sent with
/// another key, or 0. The recorder must not go on with that chain.
///
/// # Errors
/// The folder cannot be read or written.
pub fn last_chain_of_other_key(folder: &Path, recipient: &Recipient) -> io::Result<u64> {
    let chain = match fs::read_to_string(folder.join(NAME)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
        noted => {
            let noted = noted?;
            let own = noted.trim().split_once(' ').filter(|(key, _)| *key == recipient.text);
            if let Some(chain) = own.and_then(|(_, chain)| chain.parse().ok()) {
                return Ok(chain);
            }
            files_in(folder)?.last().map_or(0, |name| name.chain)
        }
    };
    let mut draft = File::create(folder.join(DRAFT_NAME))?;
    writeln!(draft, "{} {chain}", recipient.text)?;
    draft.sync_all()?;
    fs::rename(folder.join(DRAFT_NAME), folder.join(NAME))?;
    Ok(chain)
}
