//! Reads and changes the eviction settings, which are stored in a system key.

use std::thread;

use applications::{LEASE, Settings};

use crate::base::failure::Outcome;
use crate::call::CallContext;
use crate::connection::session::Context;
use crate::host::{Connection, Servers};
use crate::system_keys::{self, EVICTION_KEY};

fn parse(value: Option<&[u8]>) -> Outcome<Settings> {
    let unreadable = |why| format!("ERR the stored settings of eviction cannot be read: {why}");
    Ok(Settings::from_stored(value).map_err(unreadable)?)
}

/// Returns the cluster's current settings.
pub(crate) fn read(connection: &mut dyn Connection, cx: CallContext) -> Outcome<Settings> {
    parse(system_keys::read(connection, cx, EVICTION_KEY)?.as_deref())
}

/// Changes the settings. Once this function returns, no server evicts a key that the new settings
/// protect (R93).
pub(crate) fn change(cx: &mut Context<'_>, change: impl Fn(&mut Settings)) -> Outcome<()> {
    let infallible = |settings: &mut Settings, _: &dyn Servers| {
        change(settings);
        Ok(())
    };
    try_change(cx, infallible).map(drop)
}

/// Changes the settings like [`change`], unless `change` fails. Returns the new settings.
pub(crate) fn try_change(
    cx: &mut Context<'_>,
    mut change: impl FnMut(&mut Settings, &dyn Servers) -> Outcome<()>,
) -> Outcome<Settings> {
    let call_cx = cx.session.cx;
    // The new revision must be above the highest that this server has seen, even if the stored
    // settings were lost. Otherwise a partitioned server would seem to have confirmed later changes
    // (R177).
    let revision_min = cx.session.shared.applications.highest_revision();
    let (old, new) = system_keys::until_written(|| {
        let stored = system_keys::read(cx.connection, call_cx, EVICTION_KEY)?;
        let old = parse(stored.as_deref())?;
        let mut new = Settings { revision: old.revision.max(revision_min), ..old.clone() };
        // First give each application its own copy of the rules, because a change to the shared
        // databases' rules must not affect any application (R156).
        new.give_own_rules();
        change(&mut new, cx.servers())?;
        let revision = std::mem::replace(&mut new.revision, old.revision);
        if new == old {
            return Ok(Some((old, new)));
        }
        new.revision = revision + 1;
        // A change that protects more keys, or that changes the channels, must wait for one
        // `LEASE`. Within that time all servers read the settings again.
        new.is_lease_open |=
            new.protects_more_than(&old, call_cx.now_ms) || new.own_channels != old.own_channels;
        let pair = [EVICTION_KEY, &new.to_stored()];
        let is_written = system_keys::write_if(cx.connection, call_cx, stored.as_deref(), &[pair])?;
        Ok(is_written.then_some((old, new)))
    })?;
    if new != old {
        cx.servers().caches().reread_settings();
    }
    let stats = &cx.session.shared.cache;
    // Wait out the lease. A repeated request that changed nothing waits too, if the previous change
    // has not finished its wait.
    cx.connection.wait(&mut || {
        if new.is_lease_open {
            thread::sleep(LEASE);
        }
        if new != old {
            stats.await_revision(new.revision);
        }
    });
    if new.is_lease_open {
        let stored = new.to_stored();
        let pair = [EVICTION_KEY, &Settings { is_lease_open: false, ..new.clone() }.to_stored()];
        // Record that the lease has passed. A failure is harmless: the next change merely waits
        // again.
        drop(system_keys::write_if(cx.connection, call_cx, Some(&stored), &[pair]));
    }
    Ok(new)
}
