//! Sends line protocol requests prefixed with this program's format level, so that a newer store
//! can refuse them (R191).

use client::{Coordinator, Error};
use cluster::Level;

/// Sends `request` prefixed with the format level, and returns the answer.
pub(crate) fn ask(link: &mut Coordinator, request: &str) -> Result<String, Error> {
    let answer = link.ask(&format!("{} {request}", Level::OWN.statement()))?;
    if is_unknown_request(&answer) {
        // A 0.1.16 server does not know the prefix and has executed nothing, so resend without it.
        return link.ask(request);
    }
    Ok(answer)
}

/// Returns whether a server of any dialect says that it does not know a request.
pub(crate) fn is_unknown_request(answer: &str) -> bool {
    answer.contains("unknown request") || answer.contains("unknown command")
}
