//! Waits until the servers go by a change of the applications, or of durability (R117).

use std::thread;
use std::time::Duration;

use applications::UNCONFIRMED;

use crate::base::failure::Outcome;
use crate::connection::session::Context;

/// How long a change waits. A connection that must end may be in a script, which has 5 s by default.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// The first pause before the servers are asked again, and the longest.
const PAUSE_MIN: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// The servers that must confirm a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Needed {
    /// Every server that has not left. One that seems to be down may still have connections.
    All,
    /// Those that answer or lead a slot. That is enough for a change that takes nothing away.
    Serving,
}

/// Waits until the needed servers confirm a revision of the settings, or names those that do not.
pub(crate) fn await_servers(revision: u64, needed: Needed, cx: &mut Context<'_>) -> Outcome<()> {
    let begun_at = cx.connection.now();
    let mut pause = PAUSE_MIN;
    loop {
        let mut lacking = cx.servers().caches().unconfirmed(revision);
        lacking.retain(|server| needed == Needed::All || server.is_serving);
        if lacking.is_empty() {
            return Ok(());
        }
        if cx.connection.now() - begun_at >= WAIT_MAX {
            let addresses: Vec<_> = lacking.into_iter().map(|server| server.address).collect();
            let addresses = addresses.join(", ");
            return Err(format!(
                "{UNCONFIRMED} the change is stored, but these servers have not confirmed it: {addresses}; start them, or run `kvclient cluster leave` for each that will never come back"
            )
            .into());
        }
        cx.connection.wait(&mut || thread::sleep(pause));
        pause = PAUSE_MAX.min(2 * pause);
    }
}
