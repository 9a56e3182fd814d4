//! Takes a snapshot of a cluster for a backup, by making the servers seal their data files (R128,
//! R154). In the diagram and the steps below, a *moment* is the snapshot.
//!
//! ```text
//! pull, or prepare ─▶ take a moment ─▶ at          each primary has its own slots
//!                       │              or copies   each member has them
//!                       ▲─ a longer pause ─┘
//! ```
//!
//! A server takes part in one backup or export at a time, so a later one waits for its turn. If no
//! attempt yields a snapshot, the backup fails. These steps may be repeated:
//!
//! * `cut at <moment>` seals the server's files, and returns the slots whose primary it was at the
//!   snapshot. The argument is the whole reply that announced the snapshot, and may exceed the line
//!   limit by 16 MiB.
//! * `cut copies <moment>` also returns the slots of which the server was a replica.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use std::{iter, thread};

use client::{Client, Error};
use cluster::history::{PAUSE_MAX, PAUSE_USUAL, Reply, Request, RestorePointId, Take};
use terminal::advice::explain;
use terminal::exit_status::complain;

use super::linked_copies::path_in;
use super::pulled_share::Holder;
use super::steps::{PULL, Part};
use crate::connections::server_info;
use crate::formats::backup_manifest::missing;
use crate::keys::entry::End;
use crate::threads::at_once;

/// The maximum number of attempts to take a snapshot. The waits between them add up to five
/// seconds, which outlasts a failover.
const TRY_COUNT: usize = 8;

/// The default limit on the wait for another backup to end. It keeps hourly jobs from piling up.
pub(super) const TURN_WAIT_MAX: Duration = Duration::from_hours(1);

/// The longest pause before asking for a turn again. The pause is random, because two backups that
/// each hold some of the servers would otherwise collide again.
const TURN_PAUSE_MAX: Duration = Duration::from_secs(1);

/// The error with which a server refuses a backup while it takes part in another.
const BUSY: &str = "another backup of the cluster is under way";

/// What the sealed files are used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose<'a> {
    /// The client pulls their keys.
    Pull,
    /// Each server links its files into a subfolder of this folder.
    AllFolders(&'a str),
    /// Only the client's server takes part, and links its files into this folder.
    OneFolder(&'a str),
}

/// The servers that have sealed their files.
#[derive(Default)]
pub(super) struct Sealed {
    /// The servers that have answered. `infos` holds their `info` replies in the same order.
    pub(super) parts: Vec<Part>,
    pub(super) infos: Vec<Vec<(String, String)>>,
    /// Why the other servers have not answered.
    pub(super) problems: Vec<String>,
    /// The id of the store whose snapshot the servers have sealed.
    pub(super) store: u128,
}

/// The servers that hold their sealed files open for a pull.
pub(super) struct Held {
    pub(super) holders: Vec<Holder>,
    /// Why other servers have not taken part.
    pub(super) problems: Vec<String>,
    /// The id of the servers' store.
    pub(super) store: u128,
}

/// A backup whose servers have not sealed their files yet.
struct Sealing<'a> {
    purpose: Purpose<'a>,
    /// The servers that have been asked to take part.
    asked: BTreeSet<String>,
    servers: Sealed,
}

/// Makes the servers of `client` seal their files. Waits up to `wait_max` for another backup to
/// end.
///
/// # Errors
/// No snapshot of all slots could be taken.
pub(super) fn seal(
    client: &mut Client,
    purpose: Purpose<'_>,
    wait_max: Duration,
) -> Result<Sealed, String> {
    let begun_at = Instant::now();
    let mut has_warned = false;
    loop {
        match try_to_seal(client, purpose) {
            Err(why) if why.contains(BUSY) && begun_at.elapsed() < wait_max => {}
            outcome => return outcome,
        }
        if !has_warned {
            complain(&"another backup or export is under way; waiting for its end");
            has_warned = true;
        }
        thread::sleep(TURN_PAUSE_MAX.mul_f64(fastrand::f64()));
    }
}

fn try_to_seal(client: &mut Client, purpose: Purpose<'_>) -> Result<Sealed, String> {
    let mut sealing = Sealing { purpose, asked: BTreeSet::new(), servers: Sealed::default() };
    sealing.add_new(client).map_err(|error| explain(&error))?;
    if sealing.seal_at_snapshot(client) {
        Ok(sealing.servers)
    } else {
        Err(sealing.servers.give_up())
    }
}

/// Makes the servers of `client` seal their files, and keep them open for a pull.
///
/// # Errors
/// No snapshot of all slots could be taken.
pub(super) fn hold(client: &mut Client, wait_max: Duration) -> Result<Held, String> {
    let Sealed { mut parts, mut problems, store, .. } = seal(client, Purpose::Pull, wait_max)?;
    let times = at_once(&mut parts, |part| part.ask("hold").map(End));
    problems.extend(parts.iter().filter_map(|part| part.slots.clone().err()));
    let holders = parts
        .into_iter()
        .zip(times)
        .filter_map(|(part, time)| Some(Holder { part, cut_at: time? }));
    Ok(Held { holders: holders.collect(), problems, store })
}

impl Sealed {
    /// Ends the backup at each server, and returns a message that says why there is no snapshot.
    fn give_up(self) -> String {
        let Self { mut parts, mut problems, .. } = self;
        problems.extend(parts.iter().filter_map(|part| part.slots.clone().err()));
        if parts.iter().any(|part| part.slots.is_ok()) {
            problems.push(format!(
                "{TRY_COUNT} tries found no snapshot of all slots, because a server was slow, changing or out of reach; try again when `kvclient cluster health` exits with 0"
            ));
        }
        // End explicitly, so that the next backup need not wait until the servers notice the closed
        // connections.
        at_once(&mut parts, |part| part.ask::<()>("end"));
        problems.join("\n")
    }
}

impl Sealing<'_> {
    /// Sends the first step to each server that holds data and has not been asked yet.
    fn add_new(&mut self, client: &mut Client) -> Result<(), Error> {
        let servers = match self.purpose {
            Purpose::OneFolder(_) if !self.asked.is_empty() => return Ok(()),
            Purpose::OneFolder(_) => client.server().into_iter().map(str::to_owned).collect(),
            Purpose::Pull | Purpose::AllFolders(_) => servers_of(client)?,
        };
        let mut parts = Vec::new();
        for server in servers {
            if !self.asked.insert(server.clone()) {
                continue;
            }
            // Probe with `info` first: a step's timeout is minutes long, and a hung server would
            // use all of it.
            match server_info::fetch(&mut Client::new(
                vec![server.clone()],
                client.config().clone(),
            )) {
                Ok(info) => {
                    parts.push(Part::new(&server, self.first_step(&server), client.config()));
                    self.servers.infos.push(info);
                }
                Err(why) => self.servers.problems.push(why),
            }
        }
        at_once(&mut parts, Part::begin);
        self.servers.parts.append(&mut parts);
        Ok(())
    }

    fn first_step(&self, server: &str) -> String {
        let path = match self.purpose {
            Purpose::Pull => return PULL.to_owned(),
            Purpose::AllFolders(folder) => path_in(folder, server),
            Purpose::OneFolder(folder) => folder.to_owned(),
        };
        format!("prepare {}", serde_json::Value::from(path))
    }

    /// Takes snapshots until the servers have sealed all slots of one. Returns `false` if all
    /// attempts fail.
    fn seal_at_snapshot(&mut self, client: &mut Client) -> bool {
        for (try_index, pause) in pauses().enumerate() {
            let step = self.sealing_step();
            let parts = &mut self.servers.parts;
            // Ask a different server each time, because the one that is asked may be the slow one.
            let mut takers: Vec<_> = parts.iter_mut().filter(|it| it.slots.is_ok()).collect();
            let Some(index) = try_index.checked_rem(takers.len()) else { break };
            match takers.swap_remove(index).ask_history(&take(pause)) {
                Some(Reply::RestorePoint(snapshot)) if snapshot.is_exact() => {
                    self.servers.store = snapshot.source.store;
                    let step = format!("{step} {}", Reply::RestorePoint(snapshot).to_line());
                    at_once(parts, |it| it.ask(&step).map(|slots| it.slots = Ok(slots)));
                    if missing(parts.iter().flat_map(|part| &part.slots)).is_empty() {
                        return true;
                    }
                }
                _ => {}
            }
            if try_index + 1 < TRY_COUNT {
                // Let clients run for at least as long as they may have been paused.
                thread::sleep(pause);
                // A server that has just joined may be a primary by now. If the servers cannot be
                // listed, continue with the known ones.
                self.add_new(client).unwrap_or_default();
            }
        }
        false
    }

    /// Returns the name of the step that seals a snapshot. If all servers take part, a pull uses
    /// `at` and reads only from primaries, so that they share the work. Otherwise it uses `copies`,
    /// which includes the replicas.
    fn sealing_step(&self) -> &'static str {
        let Sealed { parts, problems, .. } = &self.servers;
        let has_all = problems.is_empty() && parts.iter().all(|part| part.slots.is_ok());
        let needs_replicas = self.purpose != Purpose::Pull || !has_all;
        if needs_replicas { "copies" } else { "at" }
    }
}

/// Returns, for each attempt, the longest time for which commits may be paused.
fn pauses() -> impl Iterator<Item = Duration> {
    iter::successors(Some(PAUSE_USUAL), |pause| Some((*pause * 2).min(PAUSE_MAX))).take(TRY_COUNT)
}

/// Returns the request for a new snapshot.
fn take(pause: Duration) -> Request {
    let pause_max_ms = pause.as_millis().try_into().unwrap_or(u64::MAX);
    Request::Take(Take { id: RestorePointId(fastrand::u64(..)), recorder: None, pause_max_ms })
}

/// Returns the servers that hold data.
pub(super) fn servers_of(client: &mut Client) -> Result<BTreeSet<String>, Error> {
    if server_info::figure::<String>(&client.info()?, "cluster").is_none() {
        // A standalone server may not know the address at which clients reach it.
        return Ok(client.server().into_iter().map(str::to_owned).collect());
    }
    Ok(client.keyrange_read()?.iter().map(|range| range.server.to_string()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_doubles_with_each_try_up_to_two_seconds_r128() {
        let pauses_ms: Vec<_> = pauses().map(|pause| pause.as_millis()).collect();
        assert_eq!(pauses_ms, [50, 100, 200, 400, 800, 1_600, 2_000, 2_000]);
    }
}
