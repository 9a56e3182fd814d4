//! `APP STATS`, `SLOWLOG` and `LARGEST`: what applications do at all servers, as JSON (R124).
//!
//! These go by the applications as this server has last read them. So they need neither the ECS nor
//! the slot of the stored settings, and work when much else does not.

use applications::Error;
use resp::Writer;

use super::commands::{name_in, refused};
use crate::base::failure::Outcome;
use crate::call::Call;
use crate::connection::session::Context;
use crate::host::Report;

/// Returns the name in argument 1, if it is that of an application.
fn known_name_in<'c>(call: &'c Call<'_>, cx: &Context<'_>) -> Outcome<&'c str> {
    let name = name_in(call)?;
    let application = cx.session.shared.applications.by_name(name);
    application.ok_or_else(|| refused(Error::Unknown(name.to_owned())))?;
    Ok(name)
}

/// `APP STATS`.
pub(super) fn stats(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    out.bulk(cx.servers().tenancy().report(Report::Stats));
    Ok(())
}

/// `APP SLOWLOG name`.
pub(super) fn slow_log(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    out.bulk(cx.servers().tenancy().report(Report::SlowCommands(known_name_in(call, cx)?)));
    Ok(())
}

/// `APP LARGEST name`.
pub(super) fn largest(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    out.bulk(cx.servers().tenancy().report(Report::Largest(known_name_in(call, cx)?)));
    Ok(())
}
