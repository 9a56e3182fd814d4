//! `backup --remote`: streams a backup to a remote (a folder in object storage), and deletes old
//! backups there (R166, R168).
//!
//! A failed backup is retried twice, each time after five seconds. The servers are told about a
//! backup once it appears in the remote's listing.
//!
//! A *label* is an empty file beside a backup. It records which store (cluster or standalone
//! server) owns the backup's name.

use std::io::{self, Write};
use std::thread;
use std::time::Duration;

use client::Client;
use remote::backups::{PLAIN_ENDING, Series};
use remote::owners::{REFUSED, Shelf, Writer};
use remote::{ENDING, Listed, Recipient, Remote};
use terminal::exit_status::{Status, complain};
use terminal::signals::Signals;
use transfer::backups::pull::{self, Confirming, Pulled};
use transfer::connections::clock::Clock;
use transfer::formats::backup_contents::Contents;
use transfer::histories::times::Now;
use transfer::sources::cluster::pulled_copy::{Extent, PulledCopy};

use super::retention::KeepArgs;

/// An upload's chunk size is chosen to fit a file of this size, or of four times the largest backup
/// so far, whichever is more.
const EXPECTED_LEN_MIN: u64 = 625 << 30;

/// How many times a backup tries to reserve a timestamp as its name, and the longest pause between
/// two tries. The pause is random, so that jobs with the same schedule drift apart.
const NAME_TRY_COUNT: usize = 16;
const NAME_PAUSE_MAX: Duration = Duration::from_secs(4);

/// The options that send a backup or a history to a remote.
#[derive(Clone, Debug, Default, clap::Args)]
#[group(multiple = true, conflicts_with_all = ["cluster", "no_confirm", "confirm", "end_history", "folder"])]
pub(crate) struct RemoteArgs {
    /// Send the backup, or with --follow the history, to this folder as rclone names it, such as s3:bucket/ringcask. It counts for the alerts only when it is there.
    #[arg(long, value_name = "REMOTE", requires = "encryption", value_parser = parse_remote)]
    pub(crate) remote: Option<String>,
    /// With --remote: compress each file, and encrypt it for this public key from age-keygen.
    #[arg(long, value_name = "PUBLIC_KEY", requires = "remote", group = "encryption")]
    pub(crate) recipient: Option<Recipient>,
    /// With --remote: send the backup as it is, for a remote that encrypts by itself.
    #[arg(long, requires = "remote", group = "encryption", conflicts_with = "follow")]
    no_encryption: bool,
    /// With --remote: the backup's name, without its ending [default: the time in UTC].
    #[arg(long, value_name = "NAME", requires = "remote", conflicts_with = "follow", value_parser = parse_name)]
    name: Option<String>,
}

/// Parses a remote's name. It needs a colon, or rclone would take it for a local folder.
pub(super) fn parse_remote(text: &str) -> Result<String, &'static str> {
    let first_part = text.split('/').next().unwrap_or_default();
    let is_local = text.starts_with('/') || matches!(first_part, "." | "..");
    if !is_local && !first_part.contains(':') {
        return Err(
            "a remote has a colon, as in s3:bucket/folder; a local folder begins with / or ./",
        );
    }
    Ok(text.to_owned())
}

fn parse_name(text: &str) -> Result<String, &'static str> {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "-_.".contains(it);
    if text.is_empty() || !text.chars().all(is_plain) {
        return Err("a name has only letters, digits, and the signs - _ .");
    }
    Ok(text.to_owned())
}

/// Sends a backup to the remote `folder`. With an `application`, the backup holds only that
/// application's data.
pub(crate) fn run(
    client: &mut Client,
    folder: &str,
    application: Option<&str>,
    args: &RemoteArgs,
    keeping: &KeepArgs,
    named_stores: &[u128],
) -> io::Result<Status> {
    // Put the application's name before the timestamp, because a backup of one application must not
    // be mistaken for a full backup, nor replace one.
    let own_prefix = application.map(|name| format!("{name}-")).unwrap_or_default();
    let series = match &keeping.series {
        Some(prefix) => Series::Prefixed(prefix),
        None if args.name.is_some() && keeping.keep_count.is_some() => {
            complain(&"--keep-count with --name needs --series, which says what may be deleted");
            return Ok(Status::Usage);
        }
        None => Series::Timed(&own_prefix),
    };
    let interrupt = client.config().interrupt.clone().unwrap_or_default();
    let remote = Remote::new(folder, interrupt.clone());
    let target = Target { remote: &remote, args, own_prefix: &own_prefix, named_stores };
    let extent = application.map_or(Extent::Everything, Extent::Application);
    Signals::take_all(interrupt)?.finish(|| {
        let stored = remote.check_program().and_then(|()| {
            let is_transient = |error: &io::Error| error.kind() != REFUSED;
            pull::with_retries(client, is_transient, |client| target.store(client, extent))
        });
        let Stored { pulled, contents, shelf, new } = match stored {
            Ok(stored) => stored,
            Err(error) => {
                return Ok(pull::report(Err(error), &remote.to_string(), Confirming::AtOnce));
            }
        };
        let shown = format!("{remote}/{}", new.name);
        let status = pull::report(Ok(pulled), &shown, Confirming::AtOnce);
        let writer = pull::writer_of(&contents, named_stores);
        let mut labels = keeping.apply(&shelf, &new, writer, series, |names| remote.delete(names));
        let own_label = writer.label_of(&new.name);
        labels.extend(shelf.labels_of(&new.name).into_iter().filter(|it| *it != own_label));
        // Ignore errors: a leftover label is only an empty file, and the next backup tries to
        // delete it again.
        drop(remote.delete(&labels));
        Ok(status)
    })
}

/// The destination of a backup at a remote.
struct Target<'a> {
    remote: &'a Remote,
    args: &'a RemoteArgs,
    /// The prefix before the timestamp in the backup's name.
    own_prefix: &'a str,
    /// The store ids that the operator has given with `--store`.
    named_stores: &'a [u128],
}

/// An uploaded backup, with the listing of all files at the remote.
struct Stored {
    pulled: Pulled,
    contents: Contents,
    new: Listed,
    shelf: Shelf,
}

impl Target<'_> {
    fn store(&self, client: &mut Client, extent: Extent<'_>) -> io::Result<Stored> {
        let shelf = Shelf::at_remote(self.remote.list_or_create()?);
        let largest_len = shelf.files.iter().map(|it| it.len).max();
        let len_max = largest_len.unwrap_or_default().saturating_mul(4).max(EXPECTED_LEN_MIN);
        let copy = PulledCopy::open(client, extent, b"").map_err(io::Error::other)?;
        let contents = copy.contents.clone();
        let writer = pull::writer_of(&contents, self.named_stores);
        let name = self.choose_name(client, &shelf, writer)?;
        let mut upload = self.remote.upload(&name, len_max)?;
        let write = |output: &mut dyn Write| pull::write(copy, output);
        let pulled = match &self.args.recipient {
            Some(recipient) => recipient.encrypt(&mut upload, write)?,
            None => write(&mut upload)?,
        };
        // Claim an existing backup's name for this store only after checking that the new backup
        // may replace it.
        if shelf.find(&name).is_some() {
            writer.check_len(&shelf, &name, upload.written_len())?;
            self.claim(&shelf, &name, writer)?;
        }
        upload.finish()?;
        let shelf = Shelf::at_remote(self.remote.list()?);
        let new = shelf.find(&name).cloned();
        let new = new.ok_or_else(|| io::Error::other("the remote does not list it"))?;
        Ok(Stored { pulled, contents, new, shelf })
    }

    /// Reserves the backup's name. If another store has taken the current timestamp, uses a later
    /// one.
    fn choose_name(
        &self,
        client: &mut Client,
        shelf: &Shelf,
        writer: Writer<'_>,
    ) -> io::Result<String> {
        if let Some(stem) = &self.args.name {
            return self.reserve(shelf, stem, writer);
        }
        // The names decide which backup is the newest, so their timestamps come from the store's
        // clock.
        let clock = Clock::beside(client);
        let reserve_now = || {
            let stem = format!("{}{}", self.own_prefix, Now::local().by(clock).basic_utc());
            self.reserve(shelf, &stem, writer)
        };
        for _ in 1..NAME_TRY_COUNT {
            match reserve_now() {
                Err(error) if error.kind() == REFUSED => {}
                outcome => return outcome,
            }
            thread::sleep(NAME_PAUSE_MAX.mul_f64(fastrand::f64()));
        }
        reserve_now()
    }

    /// Returns the file name for `stem`, if the writer may use it. A new name is labelled as this
    /// store's at once, so that no other store takes the name or deletes the partial upload.
    fn reserve(&self, shelf: &Shelf, stem: &str, writer: Writer<'_>) -> io::Result<String> {
        let ending = if self.args.recipient.is_some() { ENDING } else { "" };
        let name = format!("{stem}{PLAIN_ENDING}{ending}");
        writer.check_name(shelf, &name)?;
        if shelf.find(&name).is_none() {
            self.claim(shelf, &name, writer)?;
        }
        Ok(name)
    }

    /// Labels a name as belonging to this store. Fails if another store claims it too.
    fn claim(&self, shelf: &Shelf, name: &str, writer: Writer<'_>) -> io::Result<()> {
        let label = writer.label_of(name);
        if shelf.find(name).is_some() && shelf.labels_of(name).contains(&label) {
            return Ok(());
        }
        self.remote.touch(&label)?;
        let claimed = writer.check_claim(&Shelf::at_remote(self.remote.list()?), name);
        claimed.inspect_err(|_| drop(self.remote.delete(&[label])))
    }
}
