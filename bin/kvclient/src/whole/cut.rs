//! Has all servers copy their data at a moment without open votes, so that no transaction is split (R49).
//!
//! Each step is taken at all servers before the next begins. A server that fails drops out.

use std::panic::resume_unwind;
use std::thread;
use std::time::Duration;

use client::{Config, Coordinator};
use serde::de::DeserializeOwned;

use crate::answer::explain;
use crate::show;

use super::backup_manifest::{self, Slots};

/// How often a moment is looked for.
const TRY_COUNT: usize = 3;

/// Pause between two tries: about the time of a failover.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// A server's part of the backup.
pub(super) struct Part {
    /// The one connection on which the server takes its steps.
    link: Coordinator,
    path: String,
    /// The slots that are whole in its copy, or why it has dropped out.
    slots: Result<Slots, String>,
}

/// The bytes of a server's copy and the slots that are whole in it, or why it has made none.
pub(super) type Made = Result<(u64, Slots), String>;

/// Has each server copy its data to its folder.
///
/// # Errors
/// Why no server has made a copy.
pub(super) fn run(mut parts: Vec<Part>) -> Result<Vec<Made>, String> {
    at_once(&mut parts, |part| {
        part.ask::<()>(&format!("prepare {}", serde_json::Value::from(part.path.as_str())))
    });
    let mut missing = Slots::new();
    for number in 0..TRY_COUNT {
        if number > 0 && parts.iter().any(|part| part.slots.is_ok()) {
            thread::sleep(RETRY_AFTER);
        }
        for step in ["pause", "mark", "seal"] {
            at_once(&mut parts, |part| part.ask::<()>(step));
        }
        at_once(&mut parts, |part| part.ask("check").map(|slots| part.slots = Ok(slots)));
        missing = backup_manifest::missing(parts.iter().flat_map(|part| &part.slots));
        if missing.is_empty() {
            let link = |part: &mut Part| (part.ask("link").unwrap_or_default(), part.slots.clone());
            let made = at_once(&mut parts, link).into_iter();
            return Ok(made.map(|(len, slots)| slots.map(|slots| (len, slots))).collect());
        }
    }
    let mut lines: Vec<String> = parts.into_iter().filter_map(|part| part.slots.err()).collect();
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
    Err(lines.join("\n"))
}

/// Does the work for all items at the same time.
pub(super) fn at_once<I: Send, T: Send>(
    items: &mut [I],
    work: impl Fn(&mut I) -> T + Sync,
) -> Vec<T> {
    thread::scope(|scope| {
        let threads: Vec<_> = items.iter_mut().map(|item| scope.spawn(|| work(item))).collect();
        threads
            .into_iter()
            .map(|it| it.join().unwrap_or_else(|panic| resume_unwind(panic)))
            .collect()
    })
}

impl Part {
    pub(super) fn new(server: &str, path: &str, config: Config) -> Self {
        let link = Coordinator::new(server.to_owned(), config);
        Self { link, path: path.to_owned(), slots: Ok(Slots::new()) }
    }

    /// Takes a step, unless the server has dropped out. Returns its result if it succeeds.
    fn ask<T: DeserializeOwned>(&mut self, step: &str) -> Option<T> {
        self.slots.as_ref().ok()?;
        let answer = self.link.ask(&format!("cut {step}")).map_err(|error| explain(&error));
        let result = answer.and_then(|answer| {
            let json = answer.strip_prefix("cut_success ");
            json.and_then(|json| serde_json::from_str(json).ok()).ok_or_else(|| {
                let why = answer.split_once(' ').map_or(answer.as_str(), |(_, why)| why);
                let why: String = why.chars().filter(|c| !c.is_control()).take(5000).collect();
                format!("{} refused: {why}", self.link.address())
            })
        });
        result.map_err(|why| self.slots = Err(why)).ok()
    }
}
