//! Has the servers seal their files for one moment (R128, R154).
//!
//! ```text
//! pull, or prepare ─▶ take a moment ─▶ at          each primary has its own slots
//!                       │              or copies   each member has them
//!                       ▲─ a longer pause ─┘
//! ```
//!
//! A server takes part in one backup or export at a time, so a later one waits for its turn. If no
//! try succeeds, the backup fails. These steps may be repeated:
//!
//! * `cut at <moment>` seals the server's files, and returns the slots that it has led at that
//!   moment. The argument is the whole reply that gave the moment, and may exceed the limit of
//!   lines by 16 MiB.
//! * `cut copies <moment>` also returns the slots of which it has had a replica.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use std::{iter, thread};

use client::{Client, Error};
use cluster::history::{MomentId, PAUSE_MAX, PAUSE_USUAL, Reply, Request, Take};
use terminal::advice::explain;
use terminal::exit_status::complain;

use super::linked_copies::path_in;
use super::pulled_share::Holder;
use super::steps::{PULL, Part};
use crate::connections::server_info;
use crate::formats::backup_manifest::missing;
use crate::keys::entry::End;
use crate::threads::at_once;

/// How often a moment is taken. The rests between the tries add up to five seconds, which outlasts a
/// failover.
const TRY_COUNT: usize = 8;

/// The usual limit of the wait for another backup. A job that runs each hour then does not pile up.
pub(super) const TURN_WAIT_MAX: Duration = Duration::from_hours(1);

/// The longest pause between two asks for the turn. It is random, because two backups that each
/// have some of the servers would otherwise meet again.
const TURN_PAUSE_MAX: Duration = Duration::from_secs(1);

/// How a server refuses a backup while it takes part in another.
const BUSY: &str = "another backup of the cluster is under way";

/// What becomes of the sealed files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose<'a> {
    /// The client pulls their keys.
    Pull,
    /// Each server links them into a folder inside this one.
    AllFolders(&'a str),
    /// Only the server that the client talks to takes part, and links them into this folder.
    OneFolder(&'a str),
}

/// The servers that have sealed their files.
#[derive(Default)]
pub(super) struct Sealed {
    /// Those that have answered, and their `info` in the same order.
    pub(super) parts: Vec<Part>,
    pub(super) infos: Vec<Vec<(String, String)>>,
    /// Why the others have not.
    pub(super) problems: Vec<String>,
    /// The id of the store whose moment they have sealed.
    pub(super) store: u128,
}

/// The copies that the servers hold.
pub(super) struct Held {
    pub(super) holders: Vec<Holder>,
    /// Why other servers have not taken part.
    pub(super) problems: Vec<String>,
    /// The id of their store.
    pub(super) store: u128,
}

/// A backup whose servers have not sealed their files yet.
struct Sealing<'a> {
    purpose: Purpose<'a>,
    /// The servers that have been asked to take part.
    asked: BTreeSet<String>,
    servers: Sealed,
}

/// Has the servers of `client` seal their files. Waits up to `wait_max` for another backup's end.
///
/// # Errors
/// Why they have no moment with all slots.
pub(super) fn seal(
    client: &mut Client,
    purpose: Purpose<'_>,
    wait_max: Duration,
) -> Result<Sealed, String> {
    let begun_at = Instant::now();
    let mut has_told = false;
    loop {
        match try_to_seal(client, purpose) {
            Err(why) if why.contains(BUSY) && begun_at.elapsed() < wait_max => {}
            outcome => return outcome,
        }
        if !has_told {
            complain(&"another backup or export is under way; waiting for its end");
            has_told = true;
        }
        thread::sleep(TURN_PAUSE_MAX.mul_f64(fastrand::f64()));
    }
}

fn try_to_seal(client: &mut Client, purpose: Purpose<'_>) -> Result<Sealed, String> {
    let mut sealing = Sealing { purpose, asked: BTreeSet::new(), servers: Sealed::default() };
    sealing.add_new(client).map_err(|error| explain(&error))?;
    if sealing.seal_at_moment(client) {
        Ok(sealing.servers)
    } else {
        Err(sealing.servers.give_up())
    }
}

/// Has the servers of `client` seal their files and hold them.
///
/// # Errors
/// Why they have no moment with all slots.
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
    /// Ends the servers' parts, and returns why there is no moment.
    fn give_up(self) -> String {
        let Self { mut parts, mut problems, .. } = self;
        problems.extend(parts.iter().filter_map(|part| part.slots.clone().err()));
        if parts.iter().any(|part| part.slots.is_ok()) {
            problems.push(format!(
                "{TRY_COUNT} tries found no snapshot of all slots, because a server was slow, changing or out of reach; try again when `kvclient cluster health` exits with 0"
            ));
        }
        // The next backup need not wait until the servers see these connections end.
        at_once(&mut parts, |part| part.ask::<()>("end"));
        problems.join("\n")
    }
}

impl Sealing<'_> {
    /// Takes the first step at each server that holds data, and has not been asked yet.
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
            // A step has minutes, which a server that hangs would take.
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

    /// Takes moments until the servers have sealed all slots of one. Returns whether they have.
    fn seal_at_moment(&mut self, client: &mut Client) -> bool {
        for (try_index, pause) in pauses().enumerate() {
            let step = self.moment_step();
            let parts = &mut self.servers.parts;
            // The server that is asked may be the slow one, so they take turns.
            let mut takers: Vec<_> = parts.iter_mut().filter(|it| it.slots.is_ok()).collect();
            let Some(index) = try_index.checked_rem(takers.len()) else { break };
            match takers.swap_remove(index).ask_history(&take(pause)) {
                Some(Reply::Moment(moment)) if moment.is_exact() => {
                    self.servers.store = moment.source.store;
                    let step = format!("{step} {}", Reply::Moment(moment).to_line());
                    at_once(parts, |it| it.ask(&step).map(|slots| it.slots = Ok(slots)));
                    if missing(parts.iter().flat_map(|part| &part.slots)).is_empty() {
                        return true;
                    }
                }
                _ => {}
            }
            if try_index + 1 < TRY_COUNT {
                // Clients get at least as much time as they may have waited.
                thread::sleep(pause);
                // A server that has just joined may lead slots by now. Without a list, the known ones go on.
                self.add_new(client).unwrap_or_default();
            }
        }
        false
    }

    /// Returns the step that names a moment. A pull reads only primaries while all take part,
    /// because they then share the work.
    fn moment_step(&self) -> &'static str {
        let Sealed { parts, problems, .. } = &self.servers;
        let has_all = problems.is_empty() && parts.iter().all(|part| part.slots.is_ok());
        let needs_replicas = self.purpose != Purpose::Pull || !has_all;
        if needs_replicas { "copies" } else { "at" }
    }
}

/// Returns the longest pause of commits for each try.
fn pauses() -> impl Iterator<Item = Duration> {
    iter::successors(Some(PAUSE_USUAL), |pause| Some((*pause * 2).min(PAUSE_MAX))).take(TRY_COUNT)
}

/// Returns the request for a new moment.
fn take(pause: Duration) -> Request {
    let pause_max_ms = pause.as_millis().try_into().unwrap_or(u64::MAX);
    Request::Take(Take { id: MomentId(fastrand::u64(..)), recorder: None, pause_max_ms })
}

/// Returns the servers that hold data.
pub(super) fn servers_of(client: &mut Client) -> Result<BTreeSet<String>, Error> {
    if server_info::figure::<String>(&client.info()?, "cluster").is_none() {
        // A standalone server may not know the address at which it is reached.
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
