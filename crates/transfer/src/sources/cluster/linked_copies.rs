//! Makes servers hard-link their data files into backup folders on their own disks, as one snapshot
//! (see `snapshot.rs`, R154). The servers execute these steps:
//!
//! ```text
//! prepare ─▶ moment ─▶ link ─▶ verify, file by file ─┬─▶ saved     the backup is whole
//!                                                    └─▶ discard   otherwise
//! ```
//!
//! * `cut prepare <path>` waits for a running merge to end, and prevents new ones. The path is a
//!   JSON string.
//! * `cut link` creates the folder, and returns its size in bytes.
//! * `cut verify` checks the next file of that folder, and answers `error` if it is damaged. It
//!   returns whether all files are checked.
//! * `cut discard` deletes that folder. A server of 0.1.16 refuses it, and the user is then told
//!   which folder to delete.

use client::Client;
use terminal::show;

use super::snapshot::{self, Purpose, Sealed};
use super::steps::Part;
use crate::connections::server_info;
use crate::formats::backup_manifest::{ServerCopy, missing, runs};
use crate::threads::at_once;

/// The folders that servers have created for one backup. They are undamaged, and together cover all
/// slots.
pub struct LinkedCopies {
    copies: Vec<LinkedCopy>,
    /// Why other servers made no copy, or a damaged one.
    pub problems: Vec<String>,
}

struct LinkedCopy {
    /// The connection to the server. The server is marked as dropped out if its copy is damaged.
    part: Part,
    path: String,
    len: u64,
    key_count: u64,
}

/// Returns the name of a server's subfolder in a cluster's backup folder.
#[must_use]
pub fn name_of(server: &str) -> String {
    server.replace(['[', ']'], "").replace(':', "-")
}

/// Returns the path of a server's subfolder in a cluster's backup `folder`.
#[must_use]
pub fn path_in(folder: &str, server: &str) -> String {
    format!("{}/{}", folder.trim_end_matches('/'), name_of(server))
}

impl LinkedCopies {
    /// Makes every server create its copy inside `folder`.
    ///
    /// # Errors
    /// Some slot is in no undamaged copy. All copies are then deleted.
    pub fn of_all(client: &mut Client, folder: &str) -> Result<Self, String> {
        let sealed = snapshot::seal(client, Purpose::AllFolders(folder), snapshot::TURN_WAIT_MAX)?;
        Self::link(sealed, |server| path_in(folder, server)).keep_if_complete()
    }

    /// Makes only the client's server create its copy in `folder`.
    ///
    /// # Errors
    /// That server cannot copy all slots. Its copy is then deleted.
    pub fn of_one(client: &mut Client, folder: &str) -> Result<Self, String> {
        let sealed = snapshot::seal(client, Purpose::OneFolder(folder), snapshot::TURN_WAIT_MAX)?;
        Self::link(sealed, |_| folder.to_owned()).keep_if_complete()
    }

    fn link(sealed: Sealed, path_of: impl Fn(&str) -> String) -> Self {
        let Sealed { mut parts, infos, mut problems, .. } = sealed;
        let lens = at_once(&mut parts, |part| part.ask::<u64>("link"));
        // Ask all servers in each round, so that no connection is closed as idle.
        let mut is_done = false;
        while !is_done {
            is_done = !at_once(&mut parts, |part| part.ask("verify")).contains(&Some(false));
        }
        problems.extend(parts.iter().filter_map(|part| part.slots.clone().err()));
        let copies = parts.into_iter().zip(lens).zip(infos).filter_map(|((part, len), info)| {
            let key_count = server_info::figure(&info, "keys").unwrap_or_default();
            Some(LinkedCopy { path: path_of(part.address()), part, len: len?, key_count })
        });
        Self { copies: copies.collect(), problems }
    }

    /// Deletes the damaged copies. If the remaining copies lack a slot, deletes those too.
    fn keep_if_complete(mut self) -> Result<Self, String> {
        let missing_count = missing(self.copies.iter().flat_map(|copy| &copy.part.slots)).len();
        let is_useless = |copy: &mut LinkedCopy| missing_count > 0 || copy.part.slots.is_err();
        for LinkedCopy { mut part, path, .. } in self.copies.extract_if(.., is_useless) {
            if let Err(why) = part.discard() {
                let server = part.address();
                self.problems.push(format!("delete {path} on the machine of {server} ({why})"));
            }
        }
        if missing_count == 0 {
            return Ok(self);
        }
        let slots = show::count(missing_count, "slot");
        self.problems.push(format!("no complete copy was made of {slots}"));
        Err(self.problems.join("\n"))
    }

    /// Describes the copies.
    #[must_use]
    pub fn list(&self) -> Vec<ServerCopy> {
        let describe = |copy: &LinkedCopy| {
            Some(ServerCopy {
                server: copy.part.address().to_owned(),
                path: copy.path.clone(),
                name: name_of(copy.part.address()),
                bytes: copy.len,
                keys: copy.key_count,
                slots: runs(copy.part.slots.as_ref().ok()?),
            })
        };
        self.copies.iter().filter_map(describe).collect()
    }

    /// Tells the servers that the backup is saved, so that they update the time of their last
    /// backup.
    pub fn confirm(&mut self) {
        at_once(&mut self.copies, |copy| copy.part.ask::<()>("saved"));
    }
}
