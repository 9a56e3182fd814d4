//! Answers a recorder's requests, and takes restore points for the recorder and for backups (R128
//! to R133). A restore point consists of the commit points of all slots at
//! one instant. A *recorder* takes a restore point every few seconds, and saves the records written
//! since the previous one. The state machines of `cluster` make the decisions.
//!
//! | file | what it does |
//! |---|---|
//! | this one | gives each request to its state machine |
//! | `jobs` | reads pages and votes from the storage engine |
//! | `restore_points` | runs the state machine that takes a restore point |
//!
//! **Owns** nothing that outlasts a request.
//!
//! **May call** `host/` to step the state machine, `peer/` for the links to the primaries, and
//! `storage/` for its conversions.

pub(crate) mod jobs;
mod restore_points;

use std::sync::Arc;

use cluster::history::{Answer, Limits, RecorderId, Refusal, Reply, Request, Status};

use crate::node::Node;
use jobs::Prepared;

impl Node {
    /// Executes the part of a request that takes locks. `finish_history` then reads the records.
    pub fn prepare_history(self: &Arc<Self>, request: Request) -> Prepared {
        if let Request::Take(take) = request {
            return self.take_restore_point(take).into();
        }
        match self.answer_history(request) {
            Answer::Now(reply) => reply.into(),
            Answer::Later(job) => Prepared::new(&self.store, job),
        }
    }

    /// Reads the records of a prepared request, and returns its reply.
    pub fn finish_history(&self, prepared: Prepared) -> Reply {
        prepared.finish(&self.store)
    }

    /// Sets the limits on what this server keeps for a recorder, and for how long.
    pub fn limit_history(&self, limits: Limits) {
        self.with_core(|core| core.limit_history(limits));
    }

    /// Notes the end of a connection on which a recorder has reported.
    pub fn note_recorder_hung_up(&self, id: RecorderId) {
        self.with_core(|core| core.note_recorder_hung_up(id));
    }

    /// Stops keeping tombstones for a recorder, until it reports again.
    pub fn forget_recorder_positions(&self) {
        self.with_core(|core| core.forget_recorder_positions());
    }

    /// Returns the status that a recorder last reported to this server.
    pub fn history_status(&self) -> Status {
        self.inspect(|core| core.machine().history_status())
    }

    /// Executes a request from the server that is taking a restore point.
    pub(crate) fn answer_taker(self: &Arc<Self>, request: Request) -> Reply {
        match self.answer_history(request) {
            Answer::Now(reply) => reply,
            Answer::Later(_) => Reply::Refused(Refusal::Unavailable),
        }
    }

    fn answer_history(self: &Arc<Self>, request: Request) -> Answer {
        let mut answer = Answer::Now(Reply::Done);
        // A sync on this thread would delay the release of the restore point's pause, for which all
        // primaries are waiting.
        self.run_without_sync(|core| answer = core.answer_history(request, self.welcome.cluster));
        answer
    }
}
