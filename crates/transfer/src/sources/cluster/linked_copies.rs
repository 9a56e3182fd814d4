//! Has servers link their files into folders on their own disks, at one [`moment`] (R154).
//!
//! ```text
//! seal ─▶ link ─▶ verify, file by file ─┬─▶ saved     the backup is whole and of one moment
//!                                       └─▶ rename    otherwise
//! ```

use client::Client;

use super::cut::Part;
use super::flaw::{Flaw, NoMoment};
use super::moment::{self, Purpose, Sealed};
use crate::connections::server_info;
use crate::formats::backup_manifest::{ServerCopy, runs};
use crate::threads::at_once;

/// The folders that servers have made for one backup.
pub struct LinkedCopies {
    copies: Vec<LinkedCopy>,
    /// Why other servers have made no copy, or a damaged one.
    pub problems: Vec<String>,
    no_moment: Option<NoMoment>,
}

struct LinkedCopy {
    /// The server. It has dropped out if its copy is damaged.
    part: Part,
    path: String,
    len: u64,
    key_count: u64,
}

/// Returns the name of a server's folder inside that of a cluster's backup.
#[must_use]
pub fn name_of(server: &str) -> String {
    server.replace(['[', ']'], "").replace(':', "-")
}

/// Returns the path of a server's folder inside that of a cluster's backup.
#[must_use]
pub fn path_in(folder: &str, server: &str) -> String {
    format!("{}/{}", folder.trim_end_matches('/'), name_of(server))
}

impl LinkedCopies {
    /// Has every server make its copy inside `folder`.
    ///
    /// # Errors
    /// Why some slot can be in no copy. No folder is made then.
    pub fn of_all(client: &mut Client, folder: &str) -> Result<Self, String> {
        let sealed = moment::seal(client, Purpose::AllFolders(folder))?;
        Ok(Self::link(sealed, |server| path_in(folder, server)))
    }

    /// Has the server that the client talks to make its copy in `folder`.
    ///
    /// # Errors
    /// Why it cannot copy all slots. No folder is made then.
    pub fn of_one(client: &mut Client, folder: &str) -> Result<Self, String> {
        let sealed = moment::seal(client, Purpose::OneFolder(folder))?;
        Ok(Self::link(sealed, |_| folder.to_owned()))
    }

    fn link(sealed: Sealed, path_of: impl Fn(&str) -> String) -> Self {
        let Sealed { mut parts, infos, mut problems, no_moment } = sealed;
        let lens = at_once(&mut parts, |part| part.ask::<u64>("link"));
        // All servers are asked in each round, so that no connection ends as idle.
        let mut is_done = false;
        while !is_done {
            is_done = !at_once(&mut parts, |part| part.ask("verify")).contains(&Some(false));
        }
        problems.extend(parts.iter().filter_map(|part| part.slots.clone().err()));
        let copies = parts.into_iter().zip(lens).zip(infos).filter_map(|((part, len), info)| {
            let key_count = server_info::figure(&info, "keys").unwrap_or_default();
            Some(LinkedCopy { path: path_of(part.address()), part, len: len?, key_count })
        });
        Self { copies: copies.collect(), problems, no_moment }
    }

    /// Returns what keeps the copies from being a whole backup of one moment.
    #[must_use]
    pub fn flaw(&self) -> Option<Flaw> {
        Flaw::of(self.copies.iter().flat_map(|copy| &copy.part.slots), self.no_moment)
    }

    /// Returns the copies that have no damage.
    #[must_use]
    pub fn undamaged(&self) -> Vec<ServerCopy> {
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

    /// Moves all copies of a backup with a flaw, and the damaged ones of any other, to the path that
    /// `path_of` gives for their server. Returns where each of them is then.
    pub fn set_lesser_aside(&mut self, path_of: impl Fn(&str) -> String) -> Vec<String> {
        let has_flaw = self.flaw().is_some();
        let lesser = self.copies.iter_mut().filter(|copy| has_flaw || copy.part.slots.is_err());
        let set_aside = |copy: &mut LinkedCopy| {
            let path = path_of(copy.part.address());
            let server = copy.part.address().to_owned();
            match copy.part.rename(&path) {
                Ok(()) => format!("{path} on the machine of {server}"),
                Err(why) => {
                    format!("{} on the machine of {server} (not renamed: {why})", copy.path)
                }
            }
        };
        lesser.map(set_aside).collect()
    }

    /// Tells the servers that the backup is saved, for their time of the last backup.
    pub fn confirm(&mut self) {
        at_once(&mut self.copies, |copy| copy.part.ask::<()>("saved"));
    }
}
