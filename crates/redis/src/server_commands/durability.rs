//! Makes shared databases relaxed (asynchronous fsync) or synced (R137). An application has its own
//! setting in its entry.

use std::collections::BTreeSet;

use applications::{Needed, Settings};

use super::app::confirmation::await_servers;
use crate::base::failure::Outcome;
use crate::cache::stored;
use crate::connection::session::Context;
use crate::host::Servers;

/// Changes the set of relaxed databases, and waits until the servers have applied the change.
pub(super) fn change(cx: &mut Context<'_>, change: impl Fn(&mut BTreeSet<u8>)) -> Outcome<()> {
    let mut needed = Needed::All;
    let change_settings = |settings: &mut Settings, _: &dyn Servers| {
        let old = settings.relaxed.clone();
        change(&mut settings.relaxed);
        for added in settings.relaxed.difference(&old) {
            check_plain(*added, settings)?;
        }
        // A change that only relaxes databases need not wait for all servers, because a server that
        // misses it breaks no promise. A call that changes nothing still waits for all servers,
        // because it may repeat a change that was not confirmed.
        let is_only_relaxing = settings.relaxed.is_superset(&old) && settings.relaxed != old;
        needed = if is_only_relaxing { Needed::Serving } else { Needed::All };
        Ok(())
    };
    let new = stored::try_change(cx, change_settings)?;
    cx.session.log_change(format_args!("the databases {:?} are relaxed", new.relaxed));
    await_servers(new.revision, needed, cx)
}

/// Checks that no application has adopted a database.
pub(super) fn check_plain(database: u8, settings: &Settings) -> Outcome<()> {
    let Some((name, _)) = settings.application_of(database) else { return Ok(()) };
    let advice = format!("use `kvclient app set {name} --durability`");
    Err(format!("ERR database {database} has the durability of {name}; {advice}").into())
}
