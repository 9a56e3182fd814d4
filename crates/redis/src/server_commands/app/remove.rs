//! `APP REMOVE`: takes the steps of a [`Removal`] on the operator's connection (R126).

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

/// The slots of a database with more keys are cleared, so that no tombstones keep their memory. A
/// clearing is a lasting record in each slot, which takes about as much as so many tombstones.
const DELETED_COUNT_MAX: usize = 1000;

/// How long a removal waits for full servers, which may be full of other data. They forget a
/// tombstone within about 10 s.
const SPACE_WAIT_MAX: Duration = Duration::from_secs(15);

/// The pause between two looks at that. Servers measure their memory at least so often.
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
                // With a numbering, a delete that arrives late spares the next owner's keys.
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
                // Adopted databases share their channels again.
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

/// Waits while any server is full. Operators remove an application to make room for another, and
/// the servers win back pages, and the space on their disks, only in the background.
fn await_space(cx: &mut Context<'_>) {
    let begun_at = cx.connection.now();
    while cx.servers().tenancy().knows_of_full_server()
        && cx.connection.now() - begun_at < SPACE_WAIT_MAX
    {
        cx.connection.wait(&mut || thread::sleep(SPACE_PAUSE));
    }
}
