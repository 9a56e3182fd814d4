//! Runs a request until it lacks no answer.

use std::sync::Arc;

use super::answers::Survey;
use crate::call::Outcome;
use crate::connection::session::Context;
use crate::execution::request::Request;

/// Most runs that lack answers. Only questions that depend on earlier answers need more than one.
const ROUND_COUNT_MAX: usize = 64;

/// The reply of a run that lacked answers. No client gets it.
pub(super) const UNANSWERED: &str = "ERR the servers have not been asked yet";

/// Executes a request that needs a survey, and returns its reply. After an error nothing is done.
pub(crate) fn execute(mut request: Request<'_>, cx: &mut Context<'_>) -> Outcome<Vec<u8>> {
    let mut survey = Arc::new(Survey::new(cx.session.login.clone()));
    for _ in 0..=ROUND_COUNT_MAX {
        let mut surveyed = request.clone();
        surveyed.survey = Some(Arc::clone(&survey));
        let reply = cx.server.execute(vec![surveyed]).pop().unwrap_or_default();
        let (questions, channels) = survey.take_questions();
        // Any other reply may follow a commit, whatever a later try of the same request has lacked.
        let is_unanswered =
            reply.trim_ascii_end().strip_prefix(b"-") == Some(UNANSWERED.as_bytes());
        if !is_unanswered || questions.is_empty() && channels.is_empty() {
            return Ok(reply);
        }
        if !channels.is_empty() {
            Arc::make_mut(&mut survey).fetch_counts(channels, cx)?;
        }
        for (question, call) in questions {
            Arc::make_mut(&mut survey).fetch(question, &call, cx)?;
        }
        request.set_time(cx.server.wait(&mut || {}));
    }
    Err(format!(
        "ERR at most {ROUND_COUNT_MAX} calls of SCAN, KEYS, INFO or PUBSUB may depend on each other; \
         split the script"
    )
    .into())
}
