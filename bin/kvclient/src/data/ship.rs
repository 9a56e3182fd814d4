//! `ship` and `fetch`: copy a history between a folder and a remote, without a server.
//!
//! `ship --once` exits with 1 at a failure. `fetch` names each file that fails, gets the others,
//! and exits with 1.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use client::Interrupt;
use remote::{Destination, Identities, Recipient, Remote, RemoteFolder, Report, Shipping, Source};

use terminal::exit_status::{Status, complain};
use terminal::show;
use terminal::signals::Signals;
use transfer::histories::disk_folder::DiskFolder;

use super::record::{Log, parse_keep, parse_store};
use super::remote_backup::parse_remote;

/// The arguments of `ship`.
#[derive(Debug, clap::Args)]
pub(crate) struct ShipArgs {
    /// The folder of the history.
    folder: PathBuf,
    /// The folder as rclone names it, such as s3:bucket/history.
    #[arg(long, value_name = "REMOTE", value_parser = parse_remote)]
    remote: String,
    /// Compress each file, and encrypt it for this public key from age-keygen.
    #[arg(long, value_name = "PUBLIC_KEY")]
    recipient: Recipient,
    /// For how long moments stay at the remote. A file that the folder has stays in any case.
    #[arg(long, value_name = "TIME", default_value = "7d", value_parser = parse_keep)]
    keep: Duration,
    /// Send this store's history although the remote has another one.
    #[arg(long, value_name = "ID", value_parser = parse_store)]
    store: Option<u128>,
    /// Send the files that are there now, and end.
    #[arg(long)]
    once: bool,
}

/// The arguments of `fetch`.
#[derive(Debug, clap::Args)]
pub(crate) struct FetchArgs {
    /// The history's folder as rclone names it, such as s3:bucket/history.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    remote: String,
    /// The local folder; created if it does not exist.
    folder: PathBuf,
    /// The file from age-keygen with the secret key.
    #[arg(long, value_name = "KEY_FILE")]
    identity: PathBuf,
}

/// Returns the history in `path`, for sending it.
pub(super) fn source_at(path: &Path) -> Source {
    Source { path: path.to_owned(), folder: Box::new(DiskFolder::at(path)) }
}

/// Returns the exit code of a shipping that has ended, and says what the remote lacks.
pub(super) fn conclude(waiting_count: usize) -> Status {
    if waiting_count == 0 {
        return Status::Done;
    }
    let files = show::count(waiting_count, "file");
    complain(&format!("the remote lacks {files}; the next run sends what is missing"));
    Status::Refused
}

/// Sends a history, once or until a signal comes.
pub(crate) fn ship(args: ShipArgs, interrupt: Interrupt) -> io::Result<Status> {
    let ShipArgs { folder, remote, recipient, keep, store, once } = args;
    let destination = Destination { remote, recipient, keep, store };
    Signals::take_for_good(interrupt.clone())?;
    let mut log = Log::new();
    let mut has_failed = false;
    let tell = |report: Report| {
        has_failed |=
            matches!(report, Report::NotSent(_) | Report::OtherHistory(_) | Report::LaterChain(_));
        log.tell_of_remote(&report);
    };
    let run = if once { Shipping::once } else { Shipping::watch };
    match run(source_at(&folder), destination, interrupt, tell) {
        Ok(0) if once && has_failed => Ok(Status::Refused),
        Ok(waiting_count) => Ok(conclude(waiting_count)),
        Err(error) => {
            complain(&format!("cannot send {}: {error}", folder.display()));
            Ok(Status::Refused)
        }
    }
}

/// Fetches the files of a history that a folder lacks.
pub(crate) fn fetch(args: &FetchArgs, interrupt: Interrupt) -> io::Result<Status> {
    let remote = Remote::new(&args.remote, interrupt.clone());
    Signals::take_all(interrupt)?.finish(|| {
        let fetched = Identities::read(&args.identity).and_then(|keys| {
            let listed = match remote.list() {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
                listed => listed?,
            };
            if !RemoteFolder::is_among(&listed) {
                return Err(io::Error::other("found no history there"));
            }
            RemoteFolder::new(remote.clone(), &listed, keys).fetch_into(&args.folder)
        });
        let (count, failures) = match fetched {
            Ok(fetched) => fetched,
            Err(error) => {
                complain(&format!("cannot fetch {remote}: {error}"));
                return Ok(Status::Refused);
            }
        };
        failures.iter().for_each(|failure| complain(failure));
        let files = show::count(count, "file");
        drop(writeln!(io::stderr(), "fetched {files} into {}", args.folder.display()));
        Ok(if failures.is_empty() { Status::Done } else { Status::Refused })
    })
}
