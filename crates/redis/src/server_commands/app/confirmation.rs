//! Waits until the servers go by a change of the applications, or of durability (R117).

use std::thread;
use std::time::Duration;

use applications::{Needed, UNCONFIRMED};

use crate::base::failure::Outcome;
use crate::connection::session::Context;

/// How long a change waits. A connection that must end may be in a script. Few scripts take longer,
/// and the operator then repeats the command.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// The first pause before the servers are asked again, and the longest. Clients wait
/// for the confirmations of a closing.
const PAUSE_MIN: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// What an operator can do about servers that do not confirm.
pub(super) const ADVICE: &str =
    "start them, or run `kvclient cluster leave` for each that will never come back";

/// Waits until the needed servers confirm a revision of the settings, or names those that do not.
pub(crate) fn await_servers(revision: u64, needed: Needed, cx: &mut Context<'_>) -> Outcome<()> {
    let Some(addresses) = lacking_servers(revision, needed, cx) else { return Ok(()) };
    Err(format!(
        "{UNCONFIRMED} the change is stored, but these servers have not confirmed it: {addresses}; {ADVICE}"
    )
    .into())
}

/// Waits likewise, and returns the addresses of the servers that do not confirm, if there are any.
pub(super) fn lacking_servers(
    revision: u64,
    needed: Needed,
    cx: &mut Context<'_>,
) -> Option<String> {
    let begun_at = cx.connection.now();
    let mut pause = PAUSE_MIN;
    loop {
        let lacking = cx.servers().caches().unconfirmed(revision, needed);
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
