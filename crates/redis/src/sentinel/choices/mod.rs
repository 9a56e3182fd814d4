//! Keeps each name's master until that server fails or stops, and makes all servers name the same
//! master (R72, R125). This is a state machine without I/O: `step` takes the result of a *look-up*,
//! in which a server asks all servers for their state, and returns announcements.
//!
//! go-redis asks for the master whenever its pool grows. If the answer has changed, it closes its
//! connections, even those with commands in flight. So the answer must not move between healthy
//! servers.
//!
//! Nothing is persisted. Each server reports its *choices*, the master that it names for each name,
//! in its answer to a look-up. A server that has restarted thus learns the choices from the other
//! servers, at least from the master itself.
//!
//! | a look-up finds | the server then names |
//! |---|---|
//! | that another server hears from a newer master, which this server has never heard from | none, so clients ask the next Sentinel |
//! | choices whose masters are still ready | the newest of these |
//! | no such choice, and a client that needs one | a new master, in the next *generation* |
//!
//! A server that cannot reach a majority may be the one that is partitioned. Its new choice has
//! generation 0, the lowest rank, so that choice takes no clients from the other servers' master
//! when the partition heals.
//!
//! Once the cluster has had a Sentinel client, each server makes a look-up twice a second.
//!
//! Limits: if a master is chosen before a failover has ended, it may not be the new primary, and
//! writes then take one more hop until that master stops. A choice is forgotten if its server dies
//! within half a second, before another server has made a look-up. A server that reaches a
//! majority, and loses contact only with the master, treats the master as failed.
//!
//! **Owns** this server's choices, and the answers to its last look-up.
//!
//! **May call** the rest of `sentinel/`, to choose a new master.

#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Instant;

use super::address::HostPort;
use super::application_master::choose_for;
use super::master::{Candidate, choose};

/// The key of all `--sentinel-name`s, which share one master. No application has this name.
const COMMON_KEY: &str = "*";

/// A master name that clients can ask for.
#[derive(Clone, Debug)]
pub(crate) struct MasterName {
    pub(crate) text: String,
    /// The stored database 0 of the name's application; `None` for a `--sentinel-name`.
    pub(crate) home: Option<u8>,
}

impl MasterName {
    /// Returns the key under which the name's master is kept. Names that share a master have the
    /// same key.
    pub(crate) fn key(&self) -> &str {
        if self.home.is_some() { &self.text } else { COMMON_KEY }
    }
}

/// Identifies a server for one uninterrupted period of readiness. After a failure or a restart the
/// server has a new tenure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Tenure {
    ready_since_ms: u64,
    run_id: u128,
}

impl Tenure {
    fn of(server: &Candidate) -> Option<Self> {
        Some(Self { ready_since_ms: server.ready_since_ms?, run_id: server.run_id })
    }

    fn find_in(self, answers: &[Candidate]) -> Option<&Candidate> {
        answers.iter().find(|server| Self::of(server) == Some(self))
    }
}

/// The master of a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Choice {
    key: String,
    generation: u64,
    master: Tenure,
}

impl Choice {
    /// Returns `<key>,<generation>,<ready since>,<run id>`.
    pub(super) fn to_word(&self) -> String {
        let Self { key, generation, master: Tenure { ready_since_ms, run_id } } = self;
        format!("{key},{generation},{ready_since_ms},{run_id}")
    }

    pub(super) fn parse(word: &str) -> Option<Self> {
        let mut parts = word.split(',');
        let key = parts.next()?.to_owned();
        let generation = parts.next()?.parse().ok()?;
        let ready_since_ms = parts.next()?.parse().ok()?;
        let run_id = parts.next()?.parse().ok()?;
        Some(Self { key, generation, master: Tenure { ready_since_ms, run_id } })
    }

    /// Returns the choice's rank; the highest wins. Of two choices in the same generation, the one
    /// with the older server ranks higher.
    fn rank(&self) -> (u64, Reverse<Tenure>) {
        (self.generation, Reverse(self.master))
    }
}

/// The result of a look-up.
#[derive(Debug)]
pub(crate) struct LookUp<'a> {
    pub(crate) begun_at: Instant,
    /// The servers that have answered, including this one.
    pub(crate) answers: &'a [Candidate],
    /// The number of servers that have not left, running or not.
    pub(crate) server_count: usize,
    /// All names that exist.
    pub(crate) names: &'a [MasterName],
    /// The names for which a client waits.
    pub(crate) asked: &'a [MasterName],
    /// Whether clients of this server listen for announcements.
    pub(crate) has_listeners: bool,
}

/// A change of a master, to be announced.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Switch {
    pub(crate) key: String,
    pub(crate) old: HostPort,
    pub(crate) new: HostPort,
}

/// This server's latest choice for a name.
#[derive(Debug)]
struct Held {
    choice: Choice,
    address: HostPort,
    /// Whether the last look-up has confirmed the choice. Only then is it given to clients and
    /// reported to other servers.
    is_confirmed: bool,
}

/// The masters of all names, as one server knows them.
#[derive(Debug, Default)]
pub(crate) struct Choices {
    held: BTreeMap<String, Held>,
    /// The answers to the most recently started look-up, and its start time.
    answers: Vec<Candidate>,
    begun_at: Option<Instant>,
}

impl Choices {
    /// Processes a look-up, and returns the masters that have changed.
    pub(crate) fn step(&mut self, look_up: &LookUp<'_>) -> Vec<Switch> {
        // Ignore the answers of a look-up that began before the last one. Look-ups overlap, and a
        // slow one must not bring back a master that has failed.
        if self.begun_at <= Some(look_up.begun_at) {
            self.begun_at = Some(look_up.begun_at);
            self.answers = look_up.answers.to_vec();
        }
        self.held.retain(|key, _| look_up.names.iter().any(|name| name.key() == key));

        let mut switches = Vec::new();
        for name in look_up.names {
            let key = name.key();
            let Some(new) = self.decide(name, look_up) else {
                if let Some(held) = self.held.get_mut(key) {
                    held.is_confirmed = false;
                }
                continue;
            };
            let address = new.address.clone();
            if let Some(old) = self.held.insert(key.to_owned(), new)
                && old.address != address
            {
                switches.push(Switch { key: key.to_owned(), old: old.address, new: address });
            }
        }
        switches
    }

    /// Returns the master of a name, if this server can name one.
    pub(crate) fn master_of(&self, name: &MasterName) -> Option<&Candidate> {
        let held = self.held.get(name.key()).filter(|held| held.is_confirmed)?;
        held.choice.master.find_in(&self.answers)
    }

    /// Returns the choices that this server reports to the others.
    pub(crate) fn confirmed(&self) -> Vec<Choice> {
        self.held.values().filter(|it| it.is_confirmed).map(|it| it.choice.clone()).collect()
    }

    /// Returns the choice that holds for a name now.
    fn decide(&self, name: &MasterName, look_up: &LookUp<'_>) -> Option<Held> {
        let key = name.key();
        let answers = &self.answers;
        let own = self.held.get(key).map(|held| &held.choice);
        let reported = answers.iter().flat_map(|it| &it.choices).filter(|choice| choice.key == key);
        let known = reported.chain(own);
        let alive = known.clone().filter(|choice| choice.master.find_in(answers).is_some());
        let best = alive.max_by_key(|choice| choice.rank());

        // Name no master if a higher-ranked choice has a master that this server has never heard
        // from: that master's silence is no sign that it has failed.
        let is_out_of_reach = |choice: &Choice| {
            answers.iter().all(|server| server.run_id != choice.master.run_id)
                && own.is_none_or(|own| own.master != choice.master)
                && best.is_none_or(|best| best.rank() < choice.rank())
        };
        if known.clone().any(is_out_of_reach) {
            return None;
        }

        let server = match (best, name.home) {
            (Some(best), _) => best.master.find_in(answers)?,
            (None, _) if !self.is_needed(key, look_up) => return None,
            (None, Some(home)) => choose_for(home, answers)?,
            (None, None) => choose(answers.iter())?,
        };
        let newest = known.map(|choice| choice.generation).max().unwrap_or(0);
        let mut generation = best.map_or(0, |best| best.generation);
        let has_majority = 2 * answers.len() > look_up.server_count;
        if has_majority && (generation == 0 || generation < newest) {
            generation = newest.saturating_add(1);
        }
        Some(Held {
            choice: Choice { key: key.to_owned(), generation, master: Tenure::of(server)? },
            address: server.addresses.server.clone(),
            is_confirmed: true,
        })
    }

    /// Returns whether a client needs a master now. Choosing later is better, because a pinned
    /// database may have its next primary by then.
    fn is_needed(&self, key: &str, look_up: &LookUp<'_>) -> bool {
        let is_in_use = self.held.contains_key(key);
        look_up.asked.iter().any(|name| name.key() == key) || look_up.has_listeners && is_in_use
    }
}
