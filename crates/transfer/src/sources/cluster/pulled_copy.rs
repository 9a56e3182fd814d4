//! Reads all keys of a cluster or a standalone server as they were at one [`moment`] (R75, R128).
//!
//! Each slot comes from one server, and all are read at the same time. A server holds its copy for
//! as long as its connection lasts.
//!
//! A pull begins with `cut pull` in place of `cut prepare`, and takes these steps in place of
//! `cut link`. They also need `read` for all keys and databases. Arguments and JSON strings are in
//! Base64. Keys, commands and replies in them are in Redis's protocol.
//!
//! * `cut hold` keeps the sealed files open, and lets merges go on. It returns the moment's time,
//!   in ms since 1970.
//! * `cut system <keys>` reads system keys as they were at the moment. It returns an array with the
//!   first keys' values, or `null` for a missing one. A user with `db=` gets only the plain
//!   clients' libraries, and settings without applications.
//! * `cut databases <number>` chooses the stored databases whose bits are set in this number. Those
//!   above 15 need a user without `db=`.
//! * `cut choose <bits>` must follow that, and chooses the slots whose bits are set, the lowest bit
//!   first. It returns about how many keys they have.
//! * `cut values` sends about 256 KiB of keys, and none after the last. A string, or a collection
//!   without pages, is one string: the body of its frame in a backup's file. Any other key is an
//!   array of slot, database, key, expiry or -1, whether fields expire, and a string's value or the
//!   reply to `TYPE`.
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
use super::moment::{self, Held, servers_of};
use super::pulled_share::{Delivery, Holder, Share};
use super::saved_applications;
use super::shares::{bits_of, share_out};
use super::steps::{PULL, Part};
use crate::formats::backup_manifest::Slots;

/// Whose keys a copy has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent<'a> {
    /// Those of the plain databases and of all applications.
    Everything,
    /// Those of databases 0 to 15, as plain clients see them.
    Plain,
    /// Those of the application with this name.
    Application(&'a str),
}

/// A consistent copy of data. Each key comes once, and whole; otherwise reading fails.
pub struct PulledCopy {
    /// The servers that are still to be read. The first has made the last delivery.
    unread: VecDeque<Share>,
    /// What is left of that delivery.
    bodies: Bodies,
    delivered: VecDeque<Found>,
    /// Whether the last piece was not its key's last, so that the same server must deliver again.
    is_within_key: bool,
    /// The other servers that have taken part in the backup.
    released: Vec<Part>,
    /// Only the keys that begin with this are read.
    prefix: Vec<u8>,
    /// The time of the moment.
    pub cut_at: End,
    /// About how many keys the store has.
    pub key_count: u64,
    position: u64,
    /// Why servers have not taken part.
    problems: Vec<String>,
    /// The owners of its databases at the moment. The keys have the numbers that it names.
    pub contents: Contents,
    /// The store's format level.
    pub level: cluster::Level,
    /// The plain clients' libraries of functions, if all keys are read.
    libraries: Vec<Vec<u8>>,
}

impl PulledCopy {
    /// Has the servers of `client` hold a moment, to read the keys that begin with `prefix`.
    /// Waits for the end of another backup.
    ///
    /// # Errors
    /// Why there is no copy of all slots, or none of one moment.
    pub fn open(client: &mut Client, extent: Extent<'_>, prefix: &[u8]) -> Result<Self, String> {
        let held = hold(client, moment::TURN_WAIT_MAX)?;
        Self::of(held, client, extent, prefix)
    }

    /// Has them hold a moment with all keys of `extent`, whose clients wait meanwhile.
    ///
    /// # Errors
    /// The same, or another backup is under way.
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
        let shares = share_out(&whole).ok_or_else(|| problems.join("\n"))?;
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

    /// Begins to read each server's slots, and releases those without any.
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

    /// Tells the servers that the backup is saved, for their time of the last backup.
    pub fn confirm(&mut self) {
        at_once(&mut self.released, |part| part.ask::<()>("saved"));
    }

    /// Writes all keys into a backup. Those that the servers have encoded are not decoded.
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

    /// Returns the next key or piece of the last delivery that is not encoded.
    fn take_delivered(&mut self) -> Option<Found> {
        let found = self.delivered.pop_front()?;
        self.is_within_key = matches!(&found, Found::Piece(piece) if !piece.is_last);
        self.position += u64::from(!self.is_within_key);
        Some(found)
    }

    /// Waits for the next delivery, from the servers in turn. Returns `false` after the last.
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
    // This step needs the other permissions of a backup, and does nothing outside of one.
    let server = client.server().unwrap_or_default().to_owned();
    let answer = Coordinator::new(server, client.config().clone()).ask("cut end");
    Ok(!answer.map_err(io::Error::other)?.starts_with("error permission denied"))
}

/// Has the servers hold their copies, and shows meanwhile that it waits.
fn hold(client: &mut Client, wait_max: Duration) -> Result<Held, String> {
    let sign = progress::bar(progress::WAIT, "the servers are choosing a moment", None);
    sign.enable_steady_tick(Duration::from_millis(100));
    server_info::adopt_limits(client)?;
    moment::hold(client, wait_max)
}

/// Reads whose keys the copy has, as far as they are wanted.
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

/// Reads the plain clients' libraries of functions.
fn read_libraries(holders: &mut [Holder], shares: &[Slots]) -> Result<Vec<Vec<u8>>, String> {
    let mut parts: Vec<_> = holders.iter_mut().map(|holder| &mut holder.part).zip(shares).collect();
    saved_applications::plain_libraries(&mut parts)
}

/// Reads the indexes of the plain databases.
fn read_indexes(
    holders: &mut [Holder],
    shares: &[Slots],
    plain: &[u8],
) -> Result<Vec<Vec<u8>>, String> {
    let mut parts: Vec<_> = holders.iter_mut().map(|holder| &mut holder.part).zip(shares).collect();
    saved_applications::plain_indexes(&mut parts, plain)
}

/// Tells all servers that a backup is saved, after it was pulled without that. Returns why some
/// have not noted it.
///
/// # Errors
/// Why none has.
pub fn confirm_backup(client: &mut Client) -> Result<Vec<String>, String> {
    let servers = servers_of(client).map_err(|error| explain(&error))?;
    let config = client.config();
    let confirm = |server: &mut String| {
        // A step has minutes, which a server that hangs would take.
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
