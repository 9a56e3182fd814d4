//! Detects that a history is being sent with a different public key than before (R167).
//!
//! A restore point needs all files of its chain. If the chain continued under the new key, that key
//! alone could restore nothing. So the history's folder holds a hidden file with one line: the key,
//! and the last chain that used another key, or 0.
//!
//! That file is called `.recipient`.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use crate::encryption::Recipient;
use crate::shipping::files_in;

const NAME: &str = ".recipient";
const DRAFT_NAME: &str = ".recipient.part";

/// Records `recipient` in a history's locked `folder`. Returns the last chain that was sent with
/// another key, or 0. The recorder must not continue that chain.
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
