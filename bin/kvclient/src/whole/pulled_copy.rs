//! Reads all keys of a cluster or a standalone server as they were at a cut (R49, R75).
//!
//! Each slot comes from one server, and as few servers as possible are read, one after the other. A
//! server holds its copy for as long as its connection lasts.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use client::{Client, Error};
use hashring::SLOT_COUNT;

use crate::answer::explain;
use crate::data::entry::{End, Found, Place};
use crate::data::redis_connection::RedisConnection;
use crate::data::source::Source;
use crate::threads::at_once;
use crate::{progress, server_info};

use super::backup_manifest::{Slots, all_slots};
use super::cut::{self, Part};
use super::pulled_keys::{Next, PulledKeys};

/// How often the servers that wait for their turn get a request. They wait eleven minutes for one.
const KEEP_ALIVE_EVERY: Duration = Duration::from_secs(60);

/// The kind of error when a server has failed while it was read.
pub(super) const SERVER_LOST: io::ErrorKind = io::ErrorKind::ConnectionAborted;

/// A consistent copy of all data. Each key comes once, and whole; otherwise reading fails.
pub(crate) struct PulledCopy {
    /// The servers that are still to be read, each with the time of its cut.
    unread: VecDeque<(Part, End)>,
    /// The other servers that have taken part in the cut.
    released: Vec<Part>,
    keys: PulledKeys,
    prefix: Vec<u8>,
    kept_alive_at: Instant,
    /// The time of the cut.
    pub(crate) cut_at: End,
    /// About how many keys the store has.
    pub(crate) key_count: u64,
    position: u64,
    /// Why servers have not taken part.
    problems: Vec<String>,
    /// The libraries of functions just after the cut, if all keys are read.
    libraries: Vec<Vec<u8>>,
}

impl PulledCopy {
    /// Has the servers of `client` make a cut, to read the keys that begin with `prefix`.
    pub(crate) fn open(client: &mut Client, prefix: &[u8]) -> Result<Self, String> {
        let sign = progress::bar(progress::WAIT, "the servers are choosing a moment", None);
        sign.enable_steady_tick(Duration::from_millis(100));
        server_info::adopt_limits(client).map_err(|error| explain(&error))?;
        let mut parts = Vec::new();
        let mut problems = Vec::new();
        for server in servers_of(client).map_err(|error| explain(&error))? {
            // A step has minutes, which a server that hangs would take.
            match Client::new(vec![server.clone()], client.config().clone()).ping() {
                Ok(()) => parts.push(Part::new(&server, cut::PULL.to_owned(), client.config())),
                Err(error) => problems.push(explain(&error)),
            }
        }
        if let Err(why) = cut::find_moment(&mut parts) {
            problems.push(why);
            return Err(problems.join("\n"));
        }
        let times = at_once(&mut parts, |part| part.ask("hold").map(End));
        problems.extend(parts.iter().filter_map(|part| part.slots.clone().err()));
        let held = parts.into_iter().zip(times).filter_map(|(part, time)| Some((part, time?)));
        let held: Vec<_> = held.collect();
        let mut copy = Self {
            unread: VecDeque::new(),
            released: Vec::new(),
            keys: PulledKeys::new(client.config().limits),
            prefix: prefix.to_vec(),
            kept_alive_at: Instant::now(),
            cut_at: held.first().map_or(End(0), |(_, time)| *time),
            key_count: 0,
            position: 0,
            problems,
            libraries: Vec::new(),
        };
        copy.assign(held)?;
        if prefix.is_empty() {
            copy.libraries = copy.read_libraries(client)?;
        }
        Ok(copy)
    }

    /// Reads the libraries at a server that has taken part in the cut, and so is known to answer.
    fn read_libraries(&self, client: &Client) -> Result<Vec<Vec<u8>>, String> {
        let Some((part, _)) = self.unread.front() else { return Ok(Vec::new()) };
        let read =
            RedisConnection::to(part.address(), client.config()).and_then(|mut it| it.libraries());
        read.map_err(|error| format!("cannot read the libraries of functions: {error}"))
    }

    /// Tells each server which slots are read from it, and releases those without any.
    fn assign(&mut self, held: Vec<(Part, End)>) -> Result<(), String> {
        let whole: Vec<&Slots> = held.iter().flat_map(|(part, _)| &part.slots).collect();
        let shares = share_out(&whole).ok_or_else(|| self.problems.join("\n"))?;
        for ((mut part, cut_at), slots) in held.into_iter().zip(shares) {
            if slots.is_empty() {
                self.release(part);
            } else {
                self.key_count += part.demand::<u64>(&format!("choose {}", bits_of(&slots)))?;
                self.unread.push_back((part, cut_at));
            }
        }
        Ok(())
    }

    fn release(&mut self, mut part: Part) {
        part.ask::<()>("end");
        self.released.push(part);
    }

    /// Tells the servers that the backup is saved, for their time of the last backup.
    pub(super) fn confirm(&mut self) {
        at_once(&mut self.released, |part| part.ask::<()>("saved"));
    }

    fn find(&mut self) -> Result<Found, String> {
        loop {
            let Some((part, cut_at)) = self.unread.front_mut() else { return Ok(Found::End) };
            match self.keys.next()? {
                Next::Found(found) => return Ok(found),
                Next::Read(request) => {
                    let answer = fetch(part, &format!("read {}", BASE64.encode(request)))?;
                    self.keys.take_replies(&answer, *cut_at)?;
                }
                Next::Keys => {
                    let answer = fetch(part, "keys")?;
                    self.keys.take_keys(&answer, &self.prefix)?;
                    if answer.is_empty()
                        && let Some((part, _)) = self.unread.pop_front()
                    {
                        self.release(part);
                    }
                }
            }
            if self.kept_alive_at.elapsed() >= KEEP_ALIVE_EVERY {
                self.kept_alive_at = Instant::now();
                for (part, _) in &mut self.unread {
                    part.keep_alive();
                }
            }
        }
    }
}

impl Source for PulledCopy {
    fn next(&mut self) -> io::Result<Found> {
        let found = self.find().map_err(|why| {
            let is_lost = self.unread.front().is_some_and(|(part, _)| part.is_lost);
            io::Error::new(if is_lost { SERVER_LOST } else { io::ErrorKind::Other }, why)
        })?;
        self.position += match &found {
            Found::Entry(_) => 1,
            Found::Piece(piece) => piece.is_last.into(),
            _ => 0,
        };
        Ok(found)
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

/// Returns the servers that hold data.
fn servers_of(client: &mut Client) -> Result<BTreeSet<String>, Error> {
    if server_info::figure::<String>(&client.info()?, "cluster").is_none() {
        // A standalone server may not know the address at which it is reached.
        return Ok(client.server().into_iter().map(str::to_owned).collect());
    }
    Ok(client.keyrange_read()?.iter().map(|range| range.server.to_string()).collect())
}

/// Takes a step whose answer is in Base64.
fn fetch(part: &mut Part, step: &str) -> Result<Vec<u8>, String> {
    BASE64.decode(part.demand::<String>(step)?).map_err(|error| error.to_string())
}

/// Gives each slot to one of the copies that have it whole, and uses few copies (greedy set cover).
/// Returns `None` if a slot is in none.
fn share_out(whole: &[&Slots]) -> Option<Vec<Slots>> {
    let mut shares = vec![Slots::new(); whole.len()];
    let mut left = all_slots();
    while !left.is_empty() {
        let offers = whole.iter().map(|slots| *slots & &left).zip(&mut shares);
        let (best, share) = offers.max_by_key(|(slots, _)| slots.len())?;
        if best.is_empty() {
            return None;
        }
        left = &left - &best;
        *share = best;
    }
    Some(shares)
}

/// Returns a bit for each slot, the lowest first, in Base64.
fn bits_of(slots: &Slots) -> String {
    let byte = |first: u16| (0..8).map(|bit| u8::from(slots.contains(&(first + bit))) << bit).sum();
    BASE64.encode((0..SLOT_COUNT).step_by(8).map(byte).collect::<Vec<u8>>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_slot_is_read_once_and_from_few_servers() {
        let [low, middle, high] = [0..3000, 1000..3500, 2000..SLOT_COUNT].map(Slots::from_iter);
        let shares = vec![low.clone(), Slots::new(), (3000..SLOT_COUNT).collect()];
        assert_eq!(share_out(&[&low, &middle, &high]), Some(shares));
        assert_eq!(share_out(&[&low, &middle]), None);
        assert_eq!(share_out(&[]), None);
    }
}
