//! `restore HISTORY FOLDER --follow`: runs a *follower*, which keeps a standby folder up to date
//! with a history (a continuous backup) and logs to standard error.
//!
//! SIGTERM, Ctrl-C and a promotion end the follower with exit code 0. Once started, it fails only
//! if the first base (a copy of all records) does not fit on the machine. It logs each base, each
//! failure, and the first restore point after a base or a failure.

use std::io::{self, Write as _};
use std::sync::Arc;

use client::Interrupt;
use history::follower::{Goal, Report};
use net::HttpServer;
use terminal::signals::Signals;
use transfer::histories::standby::{Following, Observation, StandbyFolder, StandbyStore};

use super::metrics::Metrics;
use super::{Request, refused};
use crate::timed_log::TimedLog;

/// Follows a history until a signal arrives or the folder is promoted.
pub(super) fn run(request: &Request<'_>, interrupt: Interrupt) -> io::Result<()> {
    let delay = request.args.delay.unwrap_or_default();
    Signals::take_for_good(interrupt.clone())?;
    let given_up = Interrupt::default();
    let origin = request.origin(&given_up)?;
    let standby =
        StandbyStore::new(StandbyFolder::create(request.dir)?, request.args.memory_len())?;
    if standby.state().promotion.is_some() {
        return Err(io::Error::other("its promotion has begun; end that with --finish"));
    }
    let following = Following::new(standby, origin, given_up);
    let metrics = Arc::new(Metrics::new(delay));
    let _server = serve_metrics(request, &metrics)?;
    process::report_ready()?;

    let mut log = TimedLog::new();
    log.write(&format!("following the history into {}", request.dir.display()));
    let mut is_restore_point_news = true;
    let outcome = following.run(Goal::Follow { delay }, &interrupt, |observation| {
        metrics.note(&observation);
        match observation {
            Observation::Report(Report::Base(base)) => {
                log.write(&format!("fetching the base {base}"));
                is_restore_point_news = true;
            }
            Observation::Report(Report::Trouble(text)) => is_restore_point_news |= log.warn(text),
            Observation::Report(Report::RestorePoint(time_ms)) if is_restore_point_news => {
                log.write(&format!("the folder is at the restore point {}", log.show(time_ms)));
                is_restore_point_news = false;
            }
            Observation::Report(Report::RestorePoint(_)) | Observation::StandbyMetrics(..) => {}
        }
    })?;
    outcome.map_err(refused)?;
    log.write(if interrupt.is_raised() { "stopped" } else { "stopped for a promotion" });
    Ok(())
}

/// Opens the port for monitors, if one is configured.
fn serve_metrics(request: &Request<'_>, metrics: &Arc<Metrics>) -> io::Result<Option<HttpServer>> {
    let Some(port) = request.args.metrics_port else { return Ok(None) };
    let host = request.args.metrics_address.as_deref().unwrap_or("127.0.0.1");
    let site = Arc::clone(metrics);
    let server = HttpServer::start(host, port, None, site).map_err(io::Error::other)?;
    writeln!(io::stdout(), "metrics {}", server.address())?;
    Ok(Some(server))
}
