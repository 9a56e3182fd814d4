//! `cluster close` and `cluster open`: close a site for a planned switch to a standby site, and
//! reopen it (R213, R215).
//!
//! ```text
//! await a new restore point ─▶ APP SITE CLOSE ─▶ await a restore point from after the closing
//! ```
//!
//! The *recorder* is the process that writes the history (continuous backup), from which the
//! standby site gets its data. The first wait detects a broken recorder before any client is
//! disturbed. The servers learn of a restore point only after it has been uploaded to the
//! recorder's remote (R167).

use std::thread::sleep;
use std::time::{Duration, Instant};

use client::{Client, Config, Interrupt};
use terminal::exit_status::Status;
use terminal::progress;
use transfer::connections::server_info::figure;
use transfer::threads::at_once;

use super::{ClusterArgs, servers};
use crate::session::Session;
use terminal::answer::Answer;
use transfer::admin::connection::Admin;

/// Interval for polling the servers.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// How long a server may take to answer. It is short, because a server that is down must not
/// prolong the outage.
const ANSWER_WAIT_MAX: Duration = Duration::from_secs(2);

const NO_HISTORY: &str = "no recorder keeps a history, so no standby site has this site's data. \
    Start the recorder, or add --no-wait to close a site without one";
const CHECK_RECORDER: &str = "read the recorder's log";
const REOPEN: &str = "`kvclient cluster open` lets the clients in again";

/// The state of the history and of the site's closing, according to the servers that answered.
#[derive(Debug, Default)]
struct Progress {
    has_history: bool,
    /// The time of the newest restore point.
    restorable_at_ms: Option<u64>,
    /// For each server, the time on its own clock at which it learned that no client is left.
    closed_at_ms: Vec<Option<u64>>,
}

impl Progress {
    fn is_closed(&self) -> bool {
        self.closed_at_ms.iter().any(Option::is_some)
    }

    /// Returns whether the newest restore point is later than the closing time at every server.
    /// Every server's time is compared, because the restore point's time may come from any server's
    /// clock.
    fn has_last_write(&self) -> bool {
        let is_earlier =
            |closed_at: &Option<u64>| closed_at.is_some() && *closed_at < self.restorable_at_ms;
        self.is_closed() && self.closed_at_ms.iter().all(is_earlier)
    }
}

/// Asks all servers for their [`Progress`].
struct Watch {
    servers: Vec<Client>,
    interrupt: Interrupt,
}

impl Watch {
    fn new(addresses: &[String], config: &Config) -> Self {
        let config = Config { timeout: config.timeout.min(ANSWER_WAIT_MAX), ..config.clone() };
        let connect = |address: &String| Client::new(vec![address.clone()], config.clone());
        let servers = addresses.iter().map(connect).collect();
        Self { servers, interrupt: config.interrupt.unwrap_or_default() }
    }

    fn look(&mut self) -> Progress {
        let mut progress = Progress::default();
        for info in at_once(&mut self.servers, |server| server.info().ok()).into_iter().flatten() {
            progress.has_history |= figure::<u64>(&info, "history_age_s").is_some();
            let restorable_at_ms = figure(&info, "history_restorable_at_ms");
            progress.restorable_at_ms = progress.restorable_at_ms.max(restorable_at_ms);
            progress.closed_at_ms.push(figure(&info, "site_closed_at_ms"));
        }
        progress
    }

    /// Polls until `is_done` holds. Returns `false` if `limit` passes or the user presses Ctrl-C
    /// first.
    fn awaits(
        &mut self,
        what: &'static str,
        limit: Duration,
        is_done: impl Fn(&Progress) -> bool,
    ) -> bool {
        let _bar = progress::bar(progress::WAIT, what, None);
        let begun_at = Instant::now();
        while !is_done(&self.look()) {
            if begun_at.elapsed() >= limit || self.interrupt.is_raised() {
                return false;
            }
            sleep(CHECK_INTERVAL);
        }
        true
    }
}

/// Runs `cluster close`. Each wait for the history takes up to `limit`.
pub(super) fn close(
    args: &ClusterArgs,
    limit: Duration,
    session: &mut Session,
) -> Result<Answer, Answer> {
    let mut watch = Watch::new(&servers(args, session)?, session.config());
    let before = watch.look();
    if !before.has_history {
        let state = if before.is_closed() { "the site is closed" } else { "nothing was closed" };
        return Err(Answer::failed(Status::Refused, format!("{state}: {NO_HISTORY}")));
    }
    let is_newer = |progress: &Progress| progress.restorable_at_ms > before.restorable_at_ms;
    if !before.is_closed() && !watch.awaits("checking the history", limit, is_newer) {
        let why = format!("the history has got no new restore point; {CHECK_RECORDER}");
        return Err(Answer::failed(Status::Refused, format!("nothing was closed: {why}")));
    }

    close_to_clients(limit, session)?;
    if !watch.awaits("waiting for the last restore point", limit, Progress::has_last_write) {
        let why = format!(
            "the site is closed, but the history may lack its last writes; {CHECK_RECORDER}, and repeat this command. {REOPEN}"
        );
        return Err(Answer::failed(Status::Refused, why));
    }
    Ok(Answer::done(format!(
        "the site is closed, and its history has the last write, apart from caches that it leaves out. Promote the standby site now; or else {REOPEN}"
    )))
}

/// Runs `cluster close --no-wait`.
pub(super) fn close_at_once(session: &mut Session) -> Result<Answer, Answer> {
    close_to_clients(Duration::ZERO, session)?;
    Ok(Answer::done(format!("the site is closed; {REOPEN}")))
}

/// Runs `cluster open`.
pub(super) fn open(session: &mut Session) -> Result<Answer, Answer> {
    let unconfirmed = Admin::new(session.client()?).change(&["SITE", "OPEN"])?;
    unconfirmed.map_or_else(|| Ok(Answer::done("the site is open")), Err)
}

/// Closes the site. A server confirms the closing only after it has sent its last replies, so the
/// request is repeated for up to `limit`.
fn close_to_clients(limit: Duration, session: &mut Session) -> Result<(), Answer> {
    let begun_at = Instant::now();
    while let Some(mut unconfirmed) = Admin::new(session.client()?).change(&["SITE", "CLOSE"])? {
        if unconfirmed.status == Status::Unknown {
            unconfirmed.lines.push("the site may be closed; repeat this command".to_owned());
            return Err(unconfirmed);
        }
        if begun_at.elapsed() >= limit {
            unconfirmed.lines.push(format!(
                "the site admits no new clients, but a server that runs may still be executing a long script, or sending replies to a slow client. Repeat this command, or else {REOPEN}"
            ));
            return Err(unconfirmed);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_restore_point_is_later_than_the_closing_on_every_servers_clock_r215() {
        for (closed_at_ms, restorable_at_ms, has_last_write) in [
            (vec![Some(10), Some(20)], Some(21), true),
            (vec![Some(10), Some(20)], Some(20), false),
            (vec![Some(10), None], Some(21), false),
            (vec![Some(10)], None, false),
            (vec![], Some(21), false),
        ] {
            let progress = Progress { has_history: true, restorable_at_ms, closed_at_ms };
            assert_eq!(progress.has_last_write(), has_last_write, "{progress:?}");
        }
    }
}
