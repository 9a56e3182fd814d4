//! Checks whether the servers have enough free space for a copy of an application's data (R186).
//! The copy is built in a *sibling*: a second application, with which the original is then swapped.

use std::time::{Duration, Instant};

use applications::{DISK_FOR_COPY, MEMORY_FOR_COPY};
use cluster::coordinator::QuotaStatus;
use terminal::answer::{Answer, refused};

use super::connection::Admin;
use super::report::size;
use super::worker::Worker;

/// How long to wait for the servers to forecast the copy's size. The forecast takes one round of
/// measurements. The wait is limited because version 0.1.16 never sends a forecast.
const FORECAST_WAIT_MAX: Duration = Duration::from_secs(5);

/// Returns an application's quotas. Each is reported for the server where the application has used
/// the most of it.
fn quotas_of(admin: &mut Admin<'_>, name: &str) -> Result<Vec<QuotaStatus>, Answer> {
    let status = admin.stats()?.items.into_iter().find(|it| it.name == name);
    Ok(status.map(|it| it.quotas).unwrap_or_default())
}

fn is_forecast(quota: &QuotaStatus) -> bool {
    [MEMORY_FOR_COPY, DISK_FOR_COPY].contains(&quota.of.as_str())
}

/// Checks that the copy for a change of placement will fit. `other_remedy` is inserted into the error
/// message as an alternative remedy; it is empty or ends with "or ".
pub fn check_copy(
    admin: &mut Admin<'_>,
    worker: &Worker,
    other_remedy: &str,
) -> Result<(), Answer> {
    let sibling = &worker.target().name;
    let began_at = Instant::now();
    let mut quotas = quotas_of(admin, sibling)?;
    while !quotas.iter().any(is_forecast)
        && began_at.elapsed() < FORECAST_WAIT_MAX
        && admin.may_retry(began_at)
    {
        quotas = quotas_of(admin, sibling)?;
    }
    let Some(quota) = quotas.iter().find(|it| is_forecast(it) && it.used > it.max) else {
        return Ok(());
    };
    Err(refused(format!(
        "a copy of {} needs {} of the {} at {}, where it may take {}; {other_remedy}first delete keys, or give the servers more",
        worker.progress.application.name,
        size(quota.used),
        if quota.of == MEMORY_FOR_COPY { "memory" } else { "disk" },
        quota.server,
        size(quota.max)
    )))
}

/// If a sibling has exceeded a quota, returns a message that names the quota and the server.
pub(crate) fn shortage(admin: &mut Admin<'_>, sibling: &str) -> Option<String> {
    let quotas = quotas_of(admin, sibling).ok()?;
    let QuotaStatus { of, server, max, .. } = quotas.iter().find(|it| it.used > it.max)?;
    Some(format!("the copy may take only {} of the {of} at {server}", size(*max)))
}
