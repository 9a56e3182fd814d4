//! `APP SITE CLOSE` and `APP SITE OPEN`, which `kvclient cluster close` and `open` send (R213).

use applications::site::{begin_closing, finish_closing};
use applications::{Needed, Site};
use resp::Writer;

use super::commands::refused;
use super::confirmation::await_servers;
use crate::base::failure::{Failure, Outcome};
use crate::cache::stored;
use crate::call::Call;
use crate::connection::session::Context;

/// Maximum number of tries to close the site, if other changes of the settings intervene. No client
/// can change the settings after the first try.
const TRY_COUNT_MAX: usize = 3;

const LEVEL_TOO_LOW: &str =
    "ERR closing a site needs format level 10; `kvclient cluster status` says what is missing";

/// `APP SITE CLOSE|OPEN`.
pub(super) fn site(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    match &*call.arg(1).to_ascii_lowercase() {
        b"close" => close(cx)?,
        b"open" => open(cx)?,
        _ => return Err(Failure::SYNTAX),
    }
    out.simple("OK");
    Ok(())
}

fn close(cx: &mut Context<'_>) -> Outcome<()> {
    if !cx.servers().tenancy().allows_closing_the_site() {
        return Err(LEVEL_TOO_LOW.into());
    }
    // Give up this connection's permission to use the data. Otherwise the closing would wait for
    // the operator's own connection.
    cx.session.visit = None;
    cx.session.log_change(format_args!("the site is being closed"));
    for _ in 0..TRY_COUNT_MAX {
        let closing = stored::try_change(cx, |settings, _| {
            begin_closing(settings);
            Ok(())
        })?;
        if closing.site == Site::Closed {
            return Ok(());
        }
        await_servers(closing.revision, Needed::Running, cx)?;
        let finished = stored::try_change(cx, |settings, _| {
            finish_closing(settings, closing.revision).map_err(refused)
        })?;
        if finished.site == Site::Closed {
            return Ok(());
        }
    }
    Err("TRYAGAIN other changes of the settings have come between".into())
}

fn open(cx: &mut Context<'_>) -> Outcome<()> {
    let opened = stored::try_change(cx, |settings, _| {
        settings.site = Site::Open;
        Ok(())
    })?;
    cx.session.log_change(format_args!("the site is open"));
    await_servers(opened.revision, Needed::Serving, cx)
}
