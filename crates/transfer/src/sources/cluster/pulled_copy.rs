//! Pulls a snapshot (see `snapshot.rs`) of all keys of a cluster or a standalone server over the
//! network (R75, R128).
//!
//! Each slot comes from one server, and all servers are read in parallel. A server keeps its copy
//! for as long as its connection lasts.
//!
//! A pull begins with `cut pull` instead of `cut prepare`, and uses the following steps instead of
//! `cut link`. They also need the permission `read` for all keys and databases. Arguments and JSON
//! strings are encoded in Base64. The keys, commands and replies inside them use Redis's protocol.
//!
//! * `cut hold` keeps the sealed files open, and lets merges resume. It returns the snapshot's
//!   time, in ms since 1970.
//! * `cut system <keys>` reads system keys as of the snapshot. It returns an array with the values
//!   of the first keys, with `null` for a missing key. A user with `db=` gets only the shared
//!   databases' libraries, and settings without applications.
//! * `cut databases <number>` chooses the stored databases whose bits are set in this number. Those
//!   above 15 need a user without `db=`.
//! * `cut choose <bits>` must follow `cut databases`, and chooses the slots whose bits are set,
//!   lowest bit first. It returns the approximate number of keys in those slots.
//! * `cut values` sends about 256 KiB of keys, or nothing after the last key. A string, or a
//!   collection without pages, is sent as one string: the body of its frame in a backup file. Any
//!   other key is an array of slot, database, key, expiry or -1, whether fields expire, and a
//!   string's value or the reply to `TYPE`.
//! * `cut read <commands>` executes arrays of slot, database and a command that reads a key of the
//!   last `cut values`. It returns the replies to the first commands, about 256 KiB.
//! * `cut end` closes the files.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::time::Duration;

use client::{Client, Coordinator, Limits};
use indicatif::ProgressBar;

use crate::connections::readable::Readable;
use crate::connections::scope::Scope;
use crate::connections::server_info;
use crate::formats::backup_contents::Contents;
use crate::formats::backup_file::{BackupWriter, Rows, parse_piece};
use crate::keys::entry::{End, Found, Place};
use crate::sources::source::Source;
use crate::threads::at_once;
use terminal::advice::explain;
use terminal::progress;

use super::bodies::Bodies;
use super::pulled_share::{Delivery, Holder, Share};
use super::saved_applications;
use super::shares::{assign_slots, bits_of};
use super::snapshot::{self, Held, servers_of};
use super::steps::{PULL, Part};
use crate::formats::backup_manifest::Slots;

/// Which keys a pulled copy includes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent<'a> {
    /// The keys of the shared databases and of all applications.
    Everything,
    /// The keys of databases 0 to 15, as clients without an application see them.
    Plain,
    /// The keys of the application with this name.
    Application(&'a str),
}

/// A source that reads a snapshot from running servers. It yields each key exactly once and
/// complete, or else fails.
pub struct PulledCopy {
    /// The servers that still have keys to read. The first server made the most recent *delivery*,
    /// a batch of keys from its reader thread.
    unread: VecDeque<Share>,
    /// The encoded keys that are left of the most recent delivery. `delivered` holds that
    /// delivery's other keys.
    bodies: Bodies,
    delivered: VecDeque<Found>,
    /// Whether the last piece left its key incomplete, so that the next delivery must come from the
    /// same server.
    is_within_key: bool,
    /// The servers that have taken part in the backup, and have no keys left to read.
    released: Vec<Part>,
    /// Only the keys that begin with this are read.
    prefix: Vec<u8>,
    /// The time of the snapshot.
    pub cut_at: End,
    /// The approximate number of keys in the store.
    pub key_count: u64,
    position: u64,
    /// Why servers have not taken part.
    problems: Vec<String>,
    /// The owners of the databases at the snapshot. The keys use the database numbers listed here.
    pub contents: Contents,
    /// The store's format level.
    pub level: cluster::Level,
    /// The function libraries of the shared databases, if all keys are read.
    libraries: Vec<Vec<u8>>,
}

impl PulledCopy {
    /// Makes the servers of `client` hold a snapshot, and prepares to read the keys that begin with
    /// `prefix`. Waits for another backup to end first.
    ///
    /// # Errors
    /// No snapshot of all slots could be taken.
    pub fn open(client: &mut Client, extent: Extent<'_>, prefix: &[u8]) -> Result<Self, String> {
        let held = hold(client, snapshot::TURN_WAIT_MAX)?;
        Self::of(held, client, extent, prefix)
    }

    /// Like `open`, but reads all keys of `extent`, and fails instead of waiting for another
    /// backup. It is for callers that keep the clients of `extent` waiting.
    ///
    /// # Errors
    /// No snapshot of all slots could be taken, or another backup is running.
    pub fn open_at_once(client: &mut Client, extent: Extent<'_>) -> Result<Self, String> {
        let held = hold(client, Duration::ZERO)?;
        Self::of(held, client, extent, b"")
    }

    fn of(
        held: Held,
        client: &mut Client,
        extent: Extent<'_>,
        prefix: &[u8],
    ) -> Result<Self, String> {
        let Held { mut holders, problems, store } = held;
        let whole: Vec<&Slots> = holders.iter().flat_map(|holder| &holder.part.slots).collect();
        let shares = assign_slots(&whole).ok_or_else(|| problems.join("\n"))?;
        let mut contents = read_contents(&mut holders, &shares, extent)?;
        contents.store = Some(store);
        let mut libraries = Vec::new();
        if prefix.is_empty() && !matches!(extent, Extent::Application(_)) {
            libraries = read_libraries(&mut holders, &shares)
                .map_err(|why| format!("cannot read the libraries of functions: {why}"))?;
            libraries.extend(read_indexes(&mut holders, &shares, &contents.plain)?);
        }
        let mut copy = Self {
            unread: VecDeque::new(),
            bodies: Bodies::default(),
            delivered: VecDeque::new(),
            prefix: prefix.to_vec(),
            is_within_key: false,
            released: Vec::new(),
            cut_at: End(0),
            key_count: 0,
            position: 0,
            problems,
            contents,
            libraries,
            level: server_info::format_level(client),
        };
        copy.assign(holders, shares, client.config().limits)?;
        Ok(copy)
    }

    /// Starts reading each server's assigned slots, and releases the servers that have none.
    fn assign(
        &mut self,
        holders: Vec<Holder>,
        shares: Vec<Slots>,
        limits: Limits,
    ) -> Result<(), String> {
        for (mut holder, slots) in holders.into_iter().zip(shares) {
            if slots.is_empty() {
                self.release(holder.part);
                continue;
            }
            self.cut_at = End(self.cut_at.0.max(holder.cut_at.0));
            holder.part.demand::<()>(&format!("databases {}", self.contents.mask()))?;
            self.key_count += holder.part.demand::<u64>(&format!("choose {}", bits_of(&slots)))?;
            let share = Share::start(holder, limits, self.prefix.clone());
            self.unread.push_back(share.map_err(|error| error.to_string())?);
        }
        Ok(())
    }

    fn release(&mut self, mut part: Part) {
        part.ask::<()>("end");
        self.released.push(part);
    }

    /// Tells the servers that the backup is saved, so that they update the time of their last
    /// backup.
    pub fn confirm(&mut self) {
        at_once(&mut self.released, |part| part.ask::<()>("saved"));
    }

    /// Writes all keys to a backup file. Keys that the servers have already encoded are copied
    /// without decoding.
    pub fn save(
        &mut self,
        writer: &mut BackupWriter<impl Write>,
        progress: &ProgressBar,
    ) -> io::Result<()> {
        assert!(self.prefix.is_empty(), "a backup has all keys");
        loop {
            while let Some(body) = self.bodies.pop() {
                writer.write_frame(body)?;
                self.position += 1;
            }
            while let Some(found) = self.take_delivered() {
                match found {
                    Found::Entry(entry) => writer.write(entry.into())?,
                    Found::Piece(piece) => writer.write(piece)?,
                    _ => unreachable!("only keys are delivered"),
                }
            }
            progress.set_position(self.position);
            if !self.receive()? {
                return Ok(());
            }
        }
    }

    /// Returns the next decoded entry or piece of the last delivery.
    fn take_delivered(&mut self) -> Option<Found> {
        let found = self.delivered.pop_front()?;
        self.is_within_key = matches!(&found, Found::Piece(piece) if !piece.is_last);
        self.position += u64::from(!self.is_within_key);
        Some(found)
    }

    /// Waits for the next delivery, taking the servers in turn. Returns `false` after the last
    /// delivery.
    fn receive(&mut self) -> io::Result<bool> {
        if !self.is_within_key && self.unread.len() > 1 {
            self.unread.rotate_left(1);
        }
        let Some(share) = self.unread.front() else { return Ok(false) };
        match share.next()? {
            Delivery::Keys(bodies, delivered) => {
                self.bodies = bodies;
                self.delivered = delivered;
            }
            Delivery::End(part) => {
                self.unread.pop_front();
                self.release(*part);
            }
        }
        Ok(true)
    }
}

/// Returns whether the client's user may pull a backup.
pub fn may_pull(client: &mut Client) -> io::Result<bool> {
    if !Readable::of(client, &Scope::PLAIN, b"")?.is_all() {
        return Ok(false);
    }
    // Probe with `cut end`, which needs a backup's other permissions and does nothing outside a
    // backup.
    let server = client.server().unwrap_or_default().to_owned();
    let answer = Coordinator::new(server, client.config().clone()).ask("cut end");
    Ok(!answer.map_err(io::Error::other)?.starts_with("error permission denied"))
}

/// Makes the servers hold a snapshot, and shows a progress indicator while waiting.
fn hold(client: &mut Client, wait_max: Duration) -> Result<Held, String> {
    let sign = progress::bar(progress::WAIT, "the servers are taking a snapshot", None);
    sign.enable_steady_tick(Duration::from_millis(100));
    server_info::adopt_limits(client)?;
    snapshot::hold(client, wait_max)
}

/// Reads the owners of the snapshot's databases, limited to `extent`.
fn read_contents(
    holders: &mut [Holder],
    shares: &[Slots],
    extent: Extent<'_>,
) -> Result<Contents, String> {
    let only = match extent {
        Extent::Everything => None,
        Extent::Application(name) => Some(name),
        Extent::Plain => return Ok(Contents::default()),
    };
    let mut parts: Vec<_> = holders.iter_mut().map(|holder| &mut holder.part).zip(shares).collect();
    saved_applications::of_cut(&mut parts, only)
}

/// Reads the function libraries of the shared databases.
fn read_libraries(holders: &mut [Holder], shares: &[Slots]) -> Result<Vec<Vec<u8>>, String> {
    let mut parts: Vec<_> = holders.iter_mut().map(|holder| &mut holder.part).zip(shares).collect();
    saved_applications::shared_libraries(&mut parts)
}

/// Reads the indexes of the shared databases.
fn read_indexes(
    holders: &mut [Holder],
    shares: &[Slots],
    plain: &[u8],
) -> Result<Vec<Vec<u8>>, String> {
    let mut parts: Vec<_> = holders.iter_mut().map(|holder| &mut holder.part).zip(shares).collect();
    saved_applications::shared_indexes(&mut parts, plain)
}

/// Tells all servers that a backup is saved, after it was pulled without confirmation. Returns an
/// error message for each server that has not recorded the backup.
///
/// # Errors
/// No server has recorded the backup.
pub fn confirm_backup(client: &mut Client) -> Result<Vec<String>, String> {
    let servers = servers_of(client).map_err(|error| explain(&error))?;
    let config = client.config();
    let confirm = |server: &mut String| {
        // Probe with `info` first: a step's timeout is minutes long, and a hung server would use
        // all of it.
        Client::new(vec![server.clone()], config.clone())
            .info()
            .map_err(|error| explain(&error))?;
        Part::new(server, PULL.to_owned(), config).demand::<()>("saved")
    };
    let outcomes = at_once(&mut Vec::from_iter(servers), confirm);
    let problems: Vec<String> = outcomes.iter().filter_map(|it| it.clone().err()).collect();
    if problems.len() == outcomes.len() { Err(problems.join("\n")) } else { Ok(problems) }
}

impl Source for PulledCopy {
    fn next(&mut self) -> io::Result<Found> {
        loop {
            while let Some(body) = self.bodies.pop() {
                let piece = parse_piece(body, Rows::Copied);
                let piece = piece.ok_or_else(|| io::Error::other("a server's key is malformed"))?;
                if piece.key.starts_with(&self.prefix) {
                    self.position += 1;
                    return Ok(piece.into());
                }
            }
            if let Some(found) = self.take_delivered() {
                return Ok(found);
            }
            if !self.receive()? {
                return Ok(Found::End);
            }
        }
    }

    fn place(&self) -> Place {
        Place::Part(self.position)
    }

    fn libraries(&self) -> Vec<Vec<u8>> {
        self.libraries.clone()
    }

    fn position(&self) -> u64 {
        self.position
    }

    fn notes(&self) -> Vec<String> {
        let note = |why| format!("{why}; other servers have copies of all its slots");
        self.problems.iter().map(note).collect()
    }
}
