//! `APP REMOVE`: takes the steps of a [`Removal`] on the operator's connection (R126).

use applications::{Needed, Removal, RemovalStep};
use eviction::Databases;
use names::Numbering;
use resp::Writer;

use super::commands::{change, log_change, name_in};
use super::confirmation::await_servers;
use crate::applications::Membership;
use crate::base::failure::{Failure, Outcome};
use crate::call::{Call, CallContext};
use crate::connection::session::Context;
use crate::functions;
use crate::server_commands::all_keys::delete_all_keys;

const TAKEN_OVER: &str = "ERR another APP REMOVE has taken over";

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
                delete_all_keys(Databases(1 << database), call_cx, cx)?;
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
    out.simple("OK");
    Ok(())
}
