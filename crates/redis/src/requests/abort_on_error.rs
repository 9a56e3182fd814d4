//! `ABORTONERROR`, an extension to Redis: a transaction that begins with it is refused as a whole
//! if one of its commands fails.
//!
//! A client that has lost the reply to such a transaction needs to know only whether it committed.
//! `kvclient import --follow` relies on that (R74).

use resp::{Reply, read_reply};

use crate::base::failure::Outcome;
use crate::run_state::request::MultiStep;

/// Checks that a request's reply contains no error, if its `first` step is `ABORTONERROR`. The
/// error message numbers the commands from the step after it.
pub(crate) fn check_replies(first: Option<&MultiStep<'_>>, reply: &[u8]) -> Outcome<()> {
    if !matches!(first, Some(MultiStep::AbortOnError)) {
        return Ok(());
    }
    let Ok(Some((Reply::Array(replies), _))) = read_reply(reply) else {
        return Err("EXECABORT the replies are nested too deeply to be checked".into());
    };
    for (number, reply) in replies.iter().enumerate() {
        if let Reply::Error(text) = reply {
            let text = String::from_utf8_lossy(text);
            return Err(format!("EXECABORT command {number} failed: {text}").into());
        }
    }
    Ok(())
}
