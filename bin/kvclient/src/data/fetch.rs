//! `fetch`: copies a history from a remote into a folder, without a server.
//!
//! If a file fails, the command reports it, fetches the other files, and then exits with 1.

use std::io::{self, Write as _};
use std::path::PathBuf;

use clap::builder::NonEmptyStringValueParser;
use client::Interrupt;
use remote::{Identities, Remote, RemoteFolder};

use terminal::exit_status::{Status, complain};
use terminal::show;
use terminal::signals::Signals;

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

/// Fetches the files of a history that a folder lacks.
pub(crate) fn run(args: &FetchArgs, interrupt: Interrupt) -> io::Result<Status> {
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
