//! Waits until the servers have applied a change of the applications, or of durability (R117).

use std::thread;
use std::time::Duration;

use applications::{Confirmation, Needed, UNCONFIRMED, raise_fence};

use crate::base::failure::Outcome;
use crate::cache::stored;
use crate::connection::session::Context;

/// How long a change waits for the servers to confirm it. A server may first have to close a
/// connection that is running a script. Few scripts take longer than this, and the operator then
/// repeats the command.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// The first and the longest pause before the servers are asked again. They are short, because
/// clients wait while a closing is confirmed.
const PAUSE_MIN: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// What an operator can do about servers that do not confirm.
pub(super) const ADVICE: &str =
    "start them, or run `kvclient cluster leave` for each that will never come back";

/// Waits until the needed servers confirm a revision of the settings. The error names the servers
/// that do not. Servers that are not needed are fenced: their clients reach no keys until they have
/// read the revision (R177).
pub(crate) fn await_servers(revision: u64, needed: Needed, cx: &mut Context<'_>) -> Outcome<()> {
    let steps = needed.steps(cx.servers().tenancy().has_fences());
    let why = match confirm(revision, &steps, cx) {
        Ok(None) => return Ok(()),
        Ok(Some(addresses)) => {
            format!("these servers have not confirmed it: {addresses}; {ADVICE}")
        }
        Err(failure) => format!("the servers have not confirmed it ({}); repeat it", failure.0),
    };
    Err(format!("{UNCONFIRMED} the change is stored, but {why}").into())
}

/// Executes the steps that confirm a revision. Returns the addresses of the servers that do not
/// confirm, if there are any.
///
/// # Errors
/// The fence cannot be stored.
pub(super) fn confirm(
    mut revision: u64,
    steps: &[Confirmation],
    cx: &mut Context<'_>,
) -> Outcome<Option<String>> {
    for step in steps {
        match *step {
            Confirmation::Await(needed) => {
                if let Some(addresses) = unconfirmed_servers(revision, needed, cx) {
                    return Ok(Some(addresses));
                }
            }
            Confirmation::RaiseFence => {
                let fence = revision;
                let raised = stored::try_change(cx, |settings, _| {
                    raise_fence(settings, fence);
                    Ok(())
                });
                revision = raised?.revision;
            }
        }
    }
    Ok(None)
}

/// Waits until the needed servers confirm a revision. Returns the addresses of those that do not.
fn unconfirmed_servers(revision: u64, needed: Needed, cx: &mut Context<'_>) -> Option<String> {
    let begun_at = cx.connection.now();
    let mut pause = PAUSE_MIN;
    loop {
        let lacking = cx.servers().tenancy().unconfirmed(revision, needed);
        if lacking.is_empty() {
            return None;
        }
        if cx.connection.now() - begun_at >= WAIT_MAX {
            return Some(lacking.join(", "));
        }
        cx.connection.wait(&mut || thread::sleep(pause));
        pause = PAUSE_MAX.min(2 * pause);
    }
}
