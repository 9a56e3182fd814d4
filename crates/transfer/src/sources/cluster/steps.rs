//! The connection on which one server executes the steps of a backup.
//!
//! Each step is executed at all servers before the next begins. A server that fails drops out of
//! the backup.
//!
//! A step is a line protocol request that begins with `cut`. It needs the permission `admin`, and
//! its reply is `cut_success <json>` or `error <why>`. The JSON is `null` unless the step's
//! description says otherwise. Closing the connection, or sending a step out of order, ends the
//! backup. A server takes part in one backup at a time. The first step and `cut saved` state the
//! client's format level (R191).
//!
//! | steps | described in |
//! |---|---|
//! | `at`, `copies` | `snapshot` |
//! | `pull`, `hold` and those that read | `pulled_copy` |
//! | `prepare`, `link`, `verify`, `discard` | `linked_copies` |
//!
//! `cut saved` records the time of the last backup, and `cut end` ends the server's participation.
//! Neither needs an earlier step.

use std::time::Duration;

use client::{Config, Coordinator};
use cluster::history::{Reply, Request};
use serde::de::DeserializeOwned;

use crate::connections::stated_requests;
use terminal::advice::explain;

use crate::formats::backup_manifest::Slots;

/// The timeout for a step. A server may have to wait for a merge to end.
const STEP_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// The first step of a backup that is pulled.
pub(super) const PULL: &str = "pull";

/// The error with which a server refuses a step outside a backup.
const NOT_BEGUN: &str = "the first step is prepare";

/// One server's participation in a backup.
pub(super) struct Part {
    /// The single connection that carries all of the server's steps.
    link: Coordinator,
    /// The step that begins the backup at this server.
    first_step: String,
    /// The slots that are complete in the server's copy, or why the server has dropped out.
    pub(super) slots: Result<Slots, String>,
    /// Whether the server has failed to answer, or has forgotten the backup because it restarted.
    pub(super) is_lost: bool,
}

fn is_outside_backup(answer: &str) -> bool {
    !answer.starts_with("cut_success ") && answer.contains(NOT_BEGUN)
}

impl Part {
    /// Creates the `Part` for a server. Nothing is sent yet.
    pub(super) fn new(server: &str, first_step: String, config: &Config) -> Self {
        let config = Config { timeout: STEP_TIMEOUT, ..config.clone() };
        let link = Coordinator::new(server.to_owned(), config);
        Self { link, first_step, slots: Ok(Slots::new()), is_lost: false }
    }

    /// Executes the first step, which waits for the server's merges.
    pub(super) fn begin(&mut self) {
        self.ask::<()>(&self.first_step.clone());
    }

    /// Returns the server's address.
    pub(super) fn address(&self) -> &str {
        self.link.address()
    }

    /// Executes a step, and returns its result or why the server has dropped out.
    pub(super) fn demand<T: DeserializeOwned>(&mut self, step: &str) -> Result<T, String> {
        self.ask(step).ok_or_else(|| self.slots.clone().err().unwrap_or_default())
    }

    /// Keeps the server from closing the connection as idle. The next step notices a failure.
    pub(super) fn keep_alive(&mut self) {
        drop(self.link.ask("ping"));
    }

    /// Sends a request for a snapshot, and returns the reply. A server that does not answer drops
    /// out.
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

    /// Executes a step, unless the server has dropped out. Returns the step's result if it
    /// succeeds.
    pub(super) fn ask<T: DeserializeOwned>(&mut self, step: &str) -> Option<T> {
        self.slots.as_ref().ok()?;
        self.send(step).map_err(|why| self.slots = Err(why)).ok()
    }

    /// Tells the server to delete the folder that it has created, even if it has dropped out since.
    pub(super) fn discard(&mut self) -> Result<(), String> {
        self.send("discard")
    }

    fn send<T: DeserializeOwned>(&mut self, step: &str) -> Result<T, String> {
        let request = format!("cut {step}");
        let answer = if step == self.first_step || step == "saved" {
            stated_requests::ask(&mut self.link, &request)
        } else {
            self.link.ask(&request)
        };
        let answer = answer.map_err(|error| explain(&error));
        self.is_lost = answer.as_ref().map_or(true, |answer| is_outside_backup(answer));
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
        if self.first_step != PULL || !is_outside_backup(why) {
            format!("{server} refused: {why}")
        } else {
            format!("{server} has restarted or lost its connection meanwhile")
        }
    }
}
