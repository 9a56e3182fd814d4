//! `APP REMOVE`: executes the steps of a [`Removal`] on the operator's connection (R126).

use std::thread;
use std::time::Duration;

use applications::{Needed, Removal, RemovalStep};
use eviction::Databases;
use record_names::Numbering;
use resp::Writer;

use super::commands::{change, log_change, name_in};
use super::confirmation::await_servers;
use crate::applications::Membership;
use crate::base::failure::{Failure, Outcome};
use crate::call::{Call, CallContext};
use crate::connection::session::Context;
use crate::functions;
use crate::server_commands::all_keys::delete_or_clear;

const TAKEN_OVER: &str = "ERR another APP REMOVE has taken over";

/// If a database has more keys than this, its slots are cleared instead of deleting each key, so
/// that no tombstones keep using memory. A clearing leaves a permanent record in each slot, and
/// these records take about as much memory as this many tombstones.
const DELETED_COUNT_MAX: usize = 1000;

/// How long a removal waits for full servers to regain space. The wait is limited because they may
/// be full of other data. Servers forget a tombstone within about 10 s.
const SPACE_WAIT_MAX: Duration = Duration::from_secs(15);

/// The pause between two checks for full servers. Servers measure their memory at least this often.
const SPACE_PAUSE: Duration = Duration::from_millis(250);

/// `APP REMOVE name`.
pub(super) fn remove(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let name = name_in(call)?;
    let mut begun = None;
    let marked = change(cx, |settings, facts| {
        begun = Some(Removal::begin(settings, name, facts.new_id)?);
        Ok(())
    })?;
    let removal = begun.ok_or(Failure::SYNTAX)?;
    log_change(name, "is being removed", cx);

    let mut membership = None;
    let mut has_freed_space = false;
    for step in removal.steps() {
        match step {
            RemovalStep::AwaitServers(needed) => await_servers(marked.revision, needed, cx)?,
            RemovalStep::Enter(grant) => {
                let opened =
                    Membership::open(&cx.session.shared, cx.session.connection_id(), grant);
                membership = Some(opened.ok_or(TAKEN_OVER)?);
            }
            RemovalStep::DeleteKeys(database) => {
                // Send the deletes with a database numbering and a revision, so that a delete that
                // arrives late is refused instead of hitting the next owner's keys.
                let call_cx = CallContext {
                    pinned: cx.servers().pinned(),
                    numbering: Numbering::of_application(&[database]).unwrap_or_default(),
                    settings_revision: marked.revision,
                    ..call.cx
                };
                has_freed_space |= cx.servers().key_count(database)? > 0;
                delete_or_clear(Databases(1 << database), DELETED_COUNT_MAX, call_cx, cx)?;
            }
            RemovalStep::DeleteLibraries(stored_name) => functions::delete(&stored_name, cx)?,
            RemovalStep::Finish => {
                drop(membership.take());
                let finished = change(cx, |settings, _| removal.finish(settings))?;
                log_change(name, "is removed", cx);
                // Wait for the servers, because the databases that the application had adopted now
                // share their channels again.
                await_servers(finished.revision, Needed::Serving, cx)?;
            }
        }
    }
    if has_freed_space {
        await_space(cx);
    }
    out.simple("OK");
    Ok(())
}

/// Waits while any server is full. Operators remove an application to free space for another, but
/// the servers reclaim pages and disk space only in the background.
fn await_space(cx: &mut Context<'_>) {
    let begun_at = cx.connection.now();
    while cx.servers().tenancy().knows_of_full_server()
        && cx.connection.now() - begun_at < SPACE_WAIT_MAX
    {
        cx.connection.wait(&mut || thread::sleep(SPACE_PAUSE));
    }
}
