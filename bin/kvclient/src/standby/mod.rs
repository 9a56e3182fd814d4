//! `restore HISTORY FOLDER`: builds a server's folder from a history (a continuous backup). With
//! `--follow`, a *follower* keeps the folder at the newest restore point. `--finish` *promotes* the
//! folder, so that a server can start on it. The crates `history` and `transfer` do the work.
//!
//! | file | what it does |
//! |---|---|
//! | `flags` | the options |
//! | `follow` | `--follow`, and its log |
//! | `metrics` | a follower's endpoints for monitors |
//! | `promote` | `--finish`, and a folder that is built in one pass |
//!
//! **Owns** these options, and the port for monitors.
//!
//! **May call** `data/` to find a history and its restore point.

mod flags;
mod follow;
mod metrics;
mod promote;

use std::io;
use std::path::Path;

use client::Interrupt;
use history::follower::Refusal;
use remote::{FollowedRemote, Remote};
use terminal::exit_status::{Status, complain};
use transfer::histories::standby::Origin;
use transfer::histories::times::Now;

pub(crate) use flags::{StandbyArgs, parse_delay};
use transfer::backups::remote_source::is_remote;

/// What the command line asks for.
#[derive(Debug)]
pub(crate) struct Request<'a> {
    /// The history's folder or remote.
    pub(crate) history: &'a Path,
    /// The file with the secret key that decrypts a remote.
    pub(crate) identity: Option<&'a Path>,
    /// The data folder.
    pub(crate) dir: &'a Path,
    /// The time of `--at`, as it was typed.
    pub(crate) at: Option<&'a str>,
    pub(crate) args: &'a StandbyArgs,
}

/// Runs the command.
pub(crate) fn run(request: &Request<'_>, interrupt: Interrupt) -> Status {
    let (outcome, verb) = if request.args.follow {
        (follow::run(request, interrupt), "follow the history in")
    } else if request.args.finish {
        (promote::finish(request, interrupt), "promote")
    } else {
        (promote::build_once(request, interrupt), "restore to")
    };
    outcome.map_or_else(
        |error| {
            complain(&format!("cannot {verb} {}: {error}", request.dir.display()));
            Status::Refused
        },
        |()| Status::Done,
    )
}

impl Request<'_> {
    /// Returns the source of the history, without contacting a remote. Calls to the source are
    /// aborted when `given_up` is raised.
    fn origin(&self, given_up: &Interrupt) -> io::Result<Origin> {
        if !is_remote(self.history, self.identity) {
            if self.history.is_file() {
                return Err(io::Error::other("a backup in one file is no history"));
            }
            return Ok(Origin::Folder(self.history.to_owned()));
        }
        let why = "a history at a remote is encrypted; name the file with its key by --identity";
        let identity = self.identity.ok_or_else(|| io::Error::other(why))?;
        let remote = Remote::new(&self.history.to_string_lossy(), given_up.clone());
        FollowedRemote::open(remote, identity).map(Origin::Remote)
    }
}

/// Returns the error for a follower that has ended without reaching a restore point.
fn refused(refusal: Refusal) -> io::Error {
    io::Error::other(match refusal {
        Refusal::NoRestorePoint => {
            "no complete restore point until that time has arrived. No follower runs now".to_owned()
        }
        Refusal::Torn(time_ms) => format!(
            "the restore point {} is applied in part, and a file of it is lost; repeat this when the history answers",
            Now::local().show(time_ms)
        ),
        Refusal::Behind(time_ms) => format!(
            "the restore point {} has arrived, and the history may have later writes. Repeat this when the history can be read, or give those writes up with --accept-loss. No follower runs now",
            Now::local().show(time_ms)
        ),
        Refusal::Step(error) => error.to_string(),
    })
}
