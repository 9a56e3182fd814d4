//! `backup --to`: pulls a backup over the network into one file, or to standard output.
//!
//! A backup is a consistent snapshot. If no such snapshot can be taken, the command fails and
//! leaves no file (R154).
//!
//! `backup --confirm` exits with 1 if no server has recorded the backup.

use std::fs::{self, File};
use std::io::{self, BufWriter, IsTerminal as _, Write};
use std::os::fd::AsFd as _;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use client::{Client, Interrupt};
use indicatif::HumanBytes;
use remote::owners::Writer;
use terminal::exit_status::{Status, complain};
use terminal::progress;
use terminal::show;
use terminal::signals::Signals;

use super::local_backups::{name_of, shelf_of_file};
use crate::formats::backup_contents::Contents;
use crate::formats::backup_file::BackupWriter;
use crate::formats::part::Part;
use crate::sources::cluster::pulled_copy::{Extent, PulledCopy, confirm_backup};
use crate::sources::cluster::pulled_share::SERVER_LOST;
use crate::sources::source::Source as _;

/// The size of the write buffer, in bytes.
const WRITE_LEN: usize = 256 * 1024;

/// How many times a backup restarts after a server has failed. Before each restart it pauses for
/// `RETRY_AFTER`, so that other servers can take over the failed server's slots.
const RETRY_COUNT: usize = 2;
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// How often `pause` checks for a signal.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// When the servers are told that a backup is saved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Confirming {
    /// As soon as the backup is written.
    AtOnce,
    /// Later, by another command, because the backup must first be stored elsewhere.
    Later,
}

/// Tells the servers that a backup is saved.
pub fn confirm(client: &mut Client) -> Status {
    match confirm_backup(client) {
        Ok(problems) => {
            for why in problems {
                complain(&format!("{why}; other servers have noted the backup"));
            }
            Status::Done
        }
        Err(why) => {
            complain(&format!("no server has noted the backup: {why}"));
            Status::Refused
        }
    }
}

/// Pulls a backup to `path`, and reports on standard error. An existing file is replaced only when
/// the backup is complete. With an `application`, the backup holds only that application's data.
pub fn run(
    client: &mut Client,
    path: &Path,
    application: Option<&str>,
    confirming: Confirming,
    named_stores: &[u128],
) -> io::Result<Status> {
    let extent = application.map_or(Extent::Everything, Extent::Application);
    if path == Path::new("-") {
        if io::stdout().is_terminal() {
            complain(&"a backup is no text; name a file, or pipe it into a program");
            return Ok(Status::Usage);
        }
        let output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        return Ok(report(pull_to_pipe(client, extent, &output), "standard output", confirming));
    }
    let name = path.display().to_string();
    // Keep the default signal handling: a pipe or a device may block forever, and leaves nothing to
    // clean up after a signal.
    if path.exists() && !path.is_file() {
        let output = File::options().write(true).open(path);
        return Ok(report(
            output.and_then(|output| pull_to_pipe(client, extent, &output)),
            &name,
            confirming,
        ));
    }
    let signals = Signals::take_all(client.config().interrupt.clone().unwrap_or_default())?;
    signals.finish(|| {
        let is_server_lost = |error: &io::Error| error.kind() == SERVER_LOST;
        let pulled = with_retries(client, is_server_lost, |client| {
            let copy = PulledCopy::open(client, extent, b"").map_err(io::Error::other)?;
            replace_file(copy, path, named_stores)
        });
        Ok(report(pulled, &name, confirming))
    })
}

/// A backup that has been written completely.
pub struct Pulled {
    copy: PulledCopy,
    len: u64,
}

/// Runs `attempt`. If its first error is transient according to `is_transient`, retries it up to
/// `RETRY_COUNT` times.
pub fn with_retries<T>(
    client: &mut Client,
    is_transient: impl Fn(&io::Error) -> bool,
    attempt: impl Fn(&mut Client) -> io::Result<T>,
) -> io::Result<T> {
    let mut error = match attempt(client) {
        Err(error) if is_transient(&error) => error,
        pulled => return pulled,
    };
    for _ in 0..RETRY_COUNT {
        if !pause(client.config().interrupt.as_ref()) {
            break;
        }
        complain(&format!("{error}; the command begins again"));
        error = match attempt(client) {
            Err(error) => error,
            pulled => return pulled,
        };
    }
    Err(error)
}

/// Waits before a retry. Returns `false` if a signal comes first.
fn pause(interrupt: Option<&Interrupt>) -> bool {
    let begun_at = Instant::now();
    while !interrupt.is_some_and(Interrupt::is_raised) {
        if begun_at.elapsed() >= RETRY_AFTER {
            return true;
        }
        thread::sleep(CHECK_INTERVAL);
    }
    false
}

/// Pulls a backup to a file, which is renamed to `path` when it is complete and synced. It replaces
/// another store's backup only if the ids of both stores are in `named_stores` (R194).
pub(crate) fn replace_file(
    copy: PulledCopy,
    path: &Path,
    named_stores: &[u128],
) -> io::Result<Pulled> {
    // If `path` is a symbolic link, keep the link and replace its target.
    let path = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    let name = name_of(&path);
    let shelf = shelf_of_file(&path);
    let contents = copy.contents.clone();
    let writer = writer_of(&contents, named_stores);
    writer.check_name(&shelf, &name)?;
    let (part, file) = Part::create_file(&path, 0o600)?;
    let pulled = pull(copy, &file)?;
    writer.check_len(&shelf, &name, pulled.len)?;
    part.finish()?;
    Ok(pulled)
}

/// Returns the store and the application that own a backup with these contents.
pub fn writer_of<'a>(contents: &'a Contents, named_stores: &'a [u128]) -> Writer<'a> {
    Writer::new(contents.store.unwrap_or_default(), contents.only_application(), named_stores)
}

fn pull_to_pipe(client: &mut Client, extent: Extent<'_>, output: &File) -> io::Result<Pulled> {
    pull(PulledCopy::open(client, extent, b"").map_err(io::Error::other)?, output)
}

fn pull(copy: PulledCopy, mut output: &File) -> io::Result<Pulled> {
    let pulled = write(copy, &mut output)?;
    if output.metadata()?.is_file() {
        output.sync_all()?;
    }
    Ok(pulled)
}

/// Reads `copy` from the servers, and writes it to `output` as a backup.
pub fn write(mut copy: PulledCopy, output: &mut dyn Write) -> io::Result<Pulled> {
    let progress = progress::bar(progress::RECORDS, "pulling", Some(copy.key_count));
    let buffered = BufWriter::with_capacity(WRITE_LEN, output);
    let mut writer =
        BackupWriter::new(buffered, copy.cut_at, &copy.contents, &copy.libraries(), copy.level)?;
    copy.save(&mut writer, &progress)?;
    let len = writer.finish()?;
    Ok(Pulled { copy, len })
}

/// Reports the outcome to the servers and the user. A pipe that was closed early counts as a
/// failure.
pub fn report(pulled: io::Result<Pulled>, name: &str, confirming: Confirming) -> Status {
    let Pulled { mut copy, len } = match pulled {
        Ok(pulled) => pulled,
        Err(error) => {
            complain(&format!("no backup was saved to {name}: {error}"));
            return Status::Refused;
        }
    };
    // Confirm only full backups: a backup of one application must not silence the alert about an
    // outdated full backup.
    if confirming == Confirming::AtOnce && !copy.contents.is_partial {
        copy.confirm();
    }
    for note in copy.notes() {
        complain(&note);
    }
    let mut keys = show::count(copy.position(), "key");
    match copy.contents.applications.as_slice() {
        [] => {}
        [only] if copy.contents.is_partial => {
            keys = format!("the application {} with {keys}", only.name)
        }
        all => keys += &format!(" and {}", show::count(all.len(), "application")),
    }
    let len = HumanBytes(len);
    drop(writeln!(io::stderr(), "saved {keys} of {} to {name}: {len}", copy.cut_at));
    Status::Done
}
