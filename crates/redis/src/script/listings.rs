//! `KEYS` in scripts.
//!
//! A script cannot ask all servers while it runs. So a run that calls `KEYS` with a new pattern counts
//! for nothing. The client's server lists those keys, and runs the script again. The list is therefore
//! from a moment before the script, and lacks the script's own changes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use resp::Writer;

use crate::call::{Call, Failure, KnownScript, Outcome};
use crate::command::Run;
use crate::connection::session::Context;

/// Most patterns of one script. Each costs a walk over all keys.
const PATTERN_COUNT_MAX: usize = 16;

/// The replies to `KEYS` that one execution of a script has asked for.
#[derive(Debug, Default)]
pub(crate) struct Listings(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// By database and pattern.
    replies: BTreeMap<(u8, Vec<u8>), Vec<u8>>,
    /// The first call that the last run has made in vain.
    wanted: Option<Call<'static>>,
}

/// Returns whether a script names the command `KEYS`.
pub(crate) fn are_needed_by(source: &[u8]) -> bool {
    let is_name =
        |text: &[u8]| [b"'keys'", b"\"keys\""].iter().any(|it| text.eq_ignore_ascii_case(*it));
    memchr::memchr2_iter(b'\'', b'"', source).any(|at| source.get(at..at + 6).is_some_and(is_name))
}

impl Listings {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn begin_run(&self) {
        self.lock().wanted = None;
    }

    /// Returns whether the run counts for nothing.
    pub(crate) fn is_missing_one(&self) -> bool {
        self.lock().wanted.is_some()
    }

    /// Returns the reply to a call of `KEYS`, if it is known.
    pub(crate) fn reply(&self, call: &Call<'_>) -> Option<Vec<u8>> {
        let mut state = self.lock();
        let reply = state.replies.get(&(call.cx.database, call.arg(1).to_vec())).cloned();
        if reply.is_none() {
            state.wanted.get_or_insert_with(|| call.to_owned());
        }
        reply
    }
}

impl Call<'_> {
    pub(crate) fn listings(&self) -> Option<&Listings> {
        self.script.as_ref()?.listings.as_ref()
    }
}

/// Executes a script that may call `KEYS`, and returns its reply.
pub(crate) fn execute(call: &Call<'_>, cx: &mut Context<'_>) -> Outcome<Vec<u8>> {
    let own = |known: &KnownScript| {
        let listings = Some(Listings::default());
        Arc::new(KnownScript { listings, ..KnownScript::new(known.sha.clone(), &known.source) })
    };
    let mut call = Call { script: call.script.as_deref().map(own), ..call.clone() };
    for _ in 0..=PATTERN_COUNT_MAX {
        let reply = cx.server.execute(vec![cx.session.request_of(call.clone(), None)]).concat();
        let Some(keys) = call.listings().and_then(|it| it.lock().wanted.take()) else {
            return Ok(reply);
        };
        let (Run::Session(list), mut reply) = (keys.command.run, Vec::new()) else { break };
        list(&keys, cx, &mut Writer::new(&mut reply, keys.cx.protocol))?;
        let asked = (keys.cx.database, keys.arg(1).to_vec());
        call.listings().map(|listings| listings.lock().replies.insert(asked, reply));
        call.cx.now_ms = cx.server.wait(&mut || {});
    }
    Err(Failure::from(format!("ERR a script calls KEYS with at most {PATTERN_COUNT_MAX} patterns")))
}
