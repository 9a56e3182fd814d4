//! `ABORTONERROR`, an extension to Redis: a transaction that begins with it is refused as a whole
//! if one of its commands fails.
//!
//! A client that has lost the reply to such a transaction needs to know only whether it committed.
//! `kvclient import --follow` relies on that (R74).

use resp::{Reply, read_reply};

use crate::base::failure::Outcome;
use crate::run_state::request::MultiStep;

/// If the transaction's `first` step is `ABORTONERROR`, checks that its reply contains no error.
/// The error message numbers the commands after `ABORTONERROR` from 1.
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
