//! Has the servers hold copies of one moment, for a client that pulls them (R128).
//!
//! ```text
//! pull ─▶ take a moment ─▶ at ─▶ hold          each primary has its own slots
//!           ▲─ a longer pause ─┘
//! ```
//!
//! Below format level 8, and if no try succeeds, the servers make a [`cut`] instead (R49). A cut can
//! read replicas, but is of one moment only if a single copy has all slots.

use std::collections::BTreeSet;
use std::time::Duration;
use std::{fmt, iter, thread};

use client::{Client, Error};
use cluster::history::{MomentId, PAUSE_MAX, PAUSE_USUAL, Refusal, Reply, Request, Take};
use terminal::advice::explain;

use super::cut::{self, Part};
use super::pulled_share::Holder;
use crate::connections::server_info;
use crate::formats::backup_manifest::{are_all, missing};
use crate::keys::entry::End;
use crate::threads::at_once;

/// How often a moment is taken. The rests between the tries add up to five seconds, which outlasts a
/// failover.
const TRY_COUNT: usize = 8;

/// The copies that the servers hold.
pub(super) struct Held {
    pub(super) holders: Vec<Holder>,
    /// Why other servers have not taken part.
    pub(super) problems: Vec<String>,
    /// A note for the user, if the copies are not of one moment.
    pub(super) order_note: Option<String>,
}

/// Why the servers make a cut instead of a moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NoMoment {
    LowLevel,
    TriesFailed,
}

/// The servers that have been asked to take part.
#[derive(Default)]
struct Servers {
    asked: BTreeSet<String>,
    /// Those that have answered, and their `info` in the same order.
    parts: Vec<Part>,
    infos: Vec<Vec<(String, String)>>,
    /// Why the others have not.
    problems: Vec<String>,
}

/// Has the servers of `client` seal their files and hold them.
///
/// # Errors
/// Why some slot is in no copy.
pub(super) fn hold(client: &mut Client) -> Result<Held, String> {
    let mut servers = Servers::default();
    servers.add_new(client).map_err(|error| explain(&error))?;
    let no_moment = servers.seal_at_moment(client).err();
    let Servers { mut parts, infos, mut problems, .. } = servers;
    if no_moment == Some(NoMoment::TriesFailed) {
        // A server that has sealed for a moment takes no step of a cut.
        at_once(&mut parts, |part| part.ask::<()>("end"));
        cut::begin(&mut parts);
    }
    if no_moment.is_some()
        && let Err(why) = cut::seal(&mut parts)
    {
        problems.push(why);
        return Err(problems.join("\n"));
    }

    let times = at_once(&mut parts, |part| part.ask("hold").map(End));
    problems.extend(parts.iter().filter_map(|part| part.slots.clone().err()));
    let is_in_one_copy = parts.iter().flat_map(|part| &part.slots).any(are_all);
    let order_note = no_moment.filter(|_| !is_in_one_copy).map(|why| {
        format!(
            "note: the data is not of one moment, because {why}, and no server could read all slots. Of the writes of that time it may have one, and lack an earlier one"
        )
    });
    let holders = parts.into_iter().zip(times).zip(infos).filter_map(|((part, time), info)| {
        Some(Holder {
            part,
            cut_at: time?,
            is_new: server_info::is_at_least(&info, [0, 1, 14]),
            knows_applications: server_info::is_at_least(&info, [0, 1, 15]),
        })
    });
    Ok(Held { holders: holders.collect(), problems, order_note })
}

impl Servers {
    /// Takes the first step at each server that holds data, and has not been asked yet.
    fn add_new(&mut self, client: &mut Client) -> Result<(), Error> {
        let mut parts = Vec::new();
        for server in servers_of(client)? {
            if !self.asked.insert(server.clone()) {
                continue;
            }
            // A step has minutes, which a server that hangs would take.
            match Client::new(vec![server.clone()], client.config().clone()).info() {
                Ok(info) => {
                    parts.push(Part::new(&server, cut::PULL.to_owned(), client.config(), &info));
                    self.infos.push(info);
                }
                Err(error) => self.problems.push(explain(&error)),
            }
        }
        cut::begin(&mut parts);
        self.parts.append(&mut parts);
        Ok(())
    }

    /// Takes moments until the primaries have sealed all slots of one.
    fn seal_at_moment(&mut self, client: &mut Client) -> Result<(), NoMoment> {
        if !self.infos.iter().all(|info| server_info::is_at_least(info, [0, 1, 15])) {
            return Err(NoMoment::LowLevel);
        }
        for (try_index, pause) in pauses().enumerate() {
            // The server that is asked may be the slow one, so they take turns.
            let mut takers: Vec<_> = self.parts.iter_mut().filter(|it| it.slots.is_ok()).collect();
            let index = try_index.checked_rem(takers.len()).ok_or(NoMoment::TriesFailed)?;
            match takers.swap_remove(index).ask_history(&take(pause)) {
                Some(Reply::Refused(Refusal::LowLevel)) => return Err(NoMoment::LowLevel),
                Some(Reply::Moment(moment)) if moment.is_exact() => {
                    let step = format!("at {}", Reply::Moment(moment).to_line());
                    at_once(&mut self.parts, |it| it.ask(&step).map(|slots| it.slots = Ok(slots)));
                    if missing(self.parts.iter().flat_map(|part| &part.slots)).is_empty() {
                        return Ok(());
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
        Err(NoMoment::TriesFailed)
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

impl fmt::Display for NoMoment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LowLevel => f.write_str("the cluster is below format level 8"),
            Self::TriesFailed => {
                write!(f, "some primary was slow, changing or out of reach in {TRY_COUNT} tries")
            }
        }
    }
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
