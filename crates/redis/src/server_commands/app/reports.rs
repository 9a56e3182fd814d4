//! `APP STATS`, `SLOWLOG` and `LARGEST`: reports on the applications' activity at all servers, as
//! JSON (R124).
//!
//! These commands use the applications as this server last read them. So they need neither the ECS
//! nor the slot of the stored settings, and keep working during most outages.

use applications::Error;
use resp::Writer;

use super::commands::{name_in, refused};
use crate::base::failure::Outcome;
use crate::call::Call;
use crate::connection::session::Context;
use crate::host::Report;

/// Parses the name in argument 1, and checks that such an application exists.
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
