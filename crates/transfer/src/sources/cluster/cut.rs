//! Has all servers copy their data at a moment without open votes, so that no transaction is split (R49).
//!
//! Each step is taken at all servers before the next begins. A server that fails drops out.
//!
//! A step is a request of the line protocol. It needs `admin`, and its reply is
//! `cut_success <json>` or `error <why>`. The JSON is `null` unless the list says otherwise, and a
//! path is a JSON string. The connection's end, or a step out of order, ends the backup. A server
//! takes part in one cut at a time. The first step and `cut saved` state the client's format level
//! (R191).
//!
//! * `cut prepare <path>` waits for a running merge, and begins no other.
//! * `cut pause` grants no locks and takes no votes, for 2 s at most. It waits up to 1 s for open
//!   votes, and may follow `cut check` again, for another try.
//! * `cut mark` notes the slots without an open vote.
//! * `cut seal` makes this the moment of the server's copy.
//! * `cut check` ends the pause. It returns the noted slots that have had no vote since, or none if
//!   a database was closed or opened meanwhile.
//! * `cut link` makes the folder, and returns its bytes.
//! * `cut verify` checks the next file of that folder, and answers `error` if it is damaged. It
//!   returns whether all files are checked.
//! * `cut rename <path>` moves that folder, because it is no whole backup.
//! * `cut saved` notes the time of the last backup. It needs no step before it.
//!
//! If a slot is not served, or a transaction in it stays undecided, the backup fails after three
//! tries.

use std::thread;
use std::time::Duration;

use client::{Config, Coordinator};
use cluster::history::{Reply, Request};
use serde::de::DeserializeOwned;

use crate::connections::{server_info, stated_requests};
use crate::threads::at_once;
use terminal::advice::explain;
use terminal::show;

use crate::formats::backup_manifest::{self, Slots};

/// How often a moment is looked for.
const TRY_COUNT: usize = 3;

/// How often a cut that is whole, but in no single copy, is repeated for the order of its writes.
const ORDER_TRY_COUNT: usize = 2;

/// Pause between two tries: about the time of a failover.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// How long a server may take for a step. It may have to wait for a merge to end.
pub const STEP_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// The first step of a backup that is pulled.
pub(crate) const PULL: &str = "pull";

/// How a server refuses a step outside a cut.
const NO_CUT: &str = "the first step is prepare";

/// A server's part of the backup.
pub struct Part {
    /// The one connection on which the server takes its steps.
    link: Coordinator,
    /// The request that begins its cut.
    first_step: String,
    /// The slots that are whole in its copy, or why it has dropped out.
    pub slots: Result<Slots, String>,
    /// Whether it has dropped out without an answer, or has forgotten the cut by a restart.
    pub(crate) is_lost: bool,
    /// The slots that it leads, and those that it holds, before the cut.
    led_count: usize,
    held_count: usize,
}

/// Takes the first step, which waits for the servers' merges.
pub(super) fn begin(parts: &mut [Part]) {
    at_once(parts, |part| part.ask::<()>(&part.first_step.clone()));
}

/// Has the servers seal their files at a moment at which each slot is whole at one of them. If
/// possible, all are whole at one server.
pub(super) fn seal(parts: &mut [Part]) -> Result<(), String> {
    let mut failed_count = 0;
    let mut split_count = 0;
    loop {
        for step in ["pause", "mark", "seal"] {
            at_once(parts, |part| part.ask::<()>(step));
        }
        at_once(parts, |part| part.ask("check").map(|slots| part.slots = Ok(slots)));
        let missing = backup_manifest::missing(parts.iter().flat_map(|part| &part.slots));
        if !missing.is_empty() {
            failed_count += 1;
            if failed_count == TRY_COUNT {
                return Err(explain_missing(parts, &missing));
            }
        } else if !is_needlessly_split(parts) || split_count == ORDER_TRY_COUNT {
            return Ok(());
        } else {
            split_count += 1;
        }
        if parts.iter().any(|part| part.slots.is_ok()) {
            thread::sleep(RETRY_AFTER);
        }
    }
}

/// Returns whether no copy has all slots, although one of their servers has held all.
fn is_needlessly_split(parts: &[Part]) -> bool {
    let slot_count: usize = parts.iter().map(|part| part.led_count).sum();
    let holds_all = |part: &Part| part.slots.is_ok() && part.held_count >= slot_count.max(1);
    let mut copies = parts.iter().flat_map(|part| &part.slots);
    parts.iter().any(holds_all) && !copies.any(backup_manifest::are_all)
}

/// Returns why no try has found a whole copy of some slots.
fn explain_missing(parts: &[Part], missing: &Slots) -> String {
    let mut lines: Vec<String> = parts.iter().filter_map(|part| part.slots.clone().err()).collect();
    let cause = match lines.is_empty() {
        true => {
            "because they were not served, moved, or had open votes of transactions; `kvclient cluster status` says more"
        }
        false => "perhaps because of these errors",
    };
    let slots = show::count(missing.len(), "slot");
    lines.push(format!(
        "there is no backup: {TRY_COUNT} tries found no whole copy of {slots}, {cause}"
    ));
    lines.join("\n")
}

fn is_outside_cut(answer: &str) -> bool {
    !answer.starts_with("cut_success ") && answer.contains(NO_CUT)
}

impl Part {
    /// Returns the part of the server that has replied `info`.
    pub fn new(
        server: &str,
        first_step: String,
        config: &Config,
        info: &[(String, String)],
    ) -> Self {
        let count = |name| server_info::figure::<usize>(info, name).unwrap_or(0);
        let led_count = count("slots_primary");
        let held_count = led_count + count("slots_backup");
        let config = Config { timeout: STEP_TIMEOUT, ..config.clone() };
        let link = Coordinator::new(server.to_owned(), config);
        Self { link, first_step, slots: Ok(Slots::new()), is_lost: false, led_count, held_count }
    }

    /// Returns the server's address.
    pub fn address(&self) -> &str {
        self.link.address()
    }

    /// Takes a step, and returns its result or why the server has dropped out.
    pub(crate) fn demand<T: DeserializeOwned>(&mut self, step: &str) -> Result<T, String> {
        self.ask(step).ok_or_else(|| self.slots.clone().err().unwrap_or_default())
    }

    /// Keeps the server from closing the connection as idle. The next step notices a failure.
    pub(crate) fn keep_alive(&mut self) {
        drop(self.link.ask("ping"));
    }

    /// Sends a request for a moment, and returns the reply. A server without an answer drops out.
    pub(super) fn ask_history(&mut self, request: &Request) -> Option<Reply> {
        match stated_requests::ask(&mut self.link, &request.to_line()) {
            Ok(answer) => Reply::from_line(answer.as_bytes()),
            Err(error) => {
                self.is_lost = true;
                self.slots = Err(explain(&error));
                None
            }
        }
    }

    /// Takes a step, unless the server has dropped out. Returns its result if it succeeds.
    pub fn ask<T: DeserializeOwned>(&mut self, step: &str) -> Option<T> {
        self.slots.as_ref().ok()?;
        self.send(step).map_err(|why| self.slots = Err(why)).ok()
    }

    /// Has the server move the folder that it has made, also if it has dropped out since.
    pub(super) fn rename(&mut self, path: &str) -> Result<(), String> {
        self.send(&format!("rename {}", serde_json::Value::from(path)))
    }

    fn send<T: DeserializeOwned>(&mut self, step: &str) -> Result<T, String> {
        let request = format!("cut {step}");
        let answer = if step == self.first_step || step == "saved" {
            stated_requests::ask(&mut self.link, &request)
        } else {
            self.link.ask(&request)
        };
        let answer = answer.map_err(|error| explain(&error));
        self.is_lost = answer.as_ref().map_or(true, |answer| is_outside_cut(answer));
        let answer = answer?;
        let json = answer.strip_prefix("cut_success ");
        json.and_then(|json| serde_json::from_str(json).ok()).ok_or_else(|| {
            let why = answer.split_once(' ').map_or(answer.as_str(), |(_, why)| why);
            let why: String = why.chars().filter(|c| !c.is_control()).take(5000).collect();
            self.explain_refusal(&why)
        })
    }

    fn explain_refusal(&self, why: &str) -> String {
        let server = self.link.address();
        if self.first_step != PULL || !is_outside_cut(why) {
            format!("{server} refused: {why}")
        } else {
            format!("{server} has restarted or lost its connection meanwhile")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cut_is_repeated_for_its_order_only_if_a_server_holds_all_slots_r49() {
        let part = |held_count, slots: Result<Slots, String>| {
            let new = Part::new("127.0.0.1:1", PULL.to_owned(), &Config::default(), &[]);
            Part { slots, led_count: 8, held_count, ..new }
        };
        let [all, low, high] = [0..4096, 0..3000, 1000..4096].map(|it| Ok(Slots::from_iter(it)));
        for (parts, is_split) in [
            ([part(16, low.clone()), part(16, high.clone())], true),
            ([part(16, low.clone()), part(16, all)], false),
            ([part(12, low.clone()), part(12, high)], false),
            ([part(12, low), part(16, Err("it has dropped out".to_owned()))], false),
        ] {
            assert_eq!(is_needlessly_split(&parts), is_split);
        }
    }
}
