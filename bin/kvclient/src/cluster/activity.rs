//! The tables of `cluster status` that show who uses the cluster: applications and shared
//! databases.
//!
//! The metrics lag while millions of keys expire. `errors/s` omits harmless probes, and errors
//! inside the reply to `EXEC`. If an application has adopted a shared database, all clients of that
//! database count as the application's. Logins count towards database 0.
//!
//! The ECS warns about an application in these cases (R165):
//!
//! * it uses at least 80 % of its data limit, unless its policy evicts;
//! * it uses at least 80 % of a quota at any server, other than the quota for the memory of
//!   replies;
//! * in the last ten seconds a quota refused a login or `SCRIPT LOAD`, or a command was refused
//!   with `OOM`;
//! * in the last ten seconds at least five of its requests failed, and over half of them, not
//!   counting handshakes such as `HELLO` and `PING`;
//! * in the last ten seconds its slow commands took 0.2 s on average, and five seconds in total;
//! * it has a password, and a server has seen it closed for a minute since that server started.
//!
//! The ECS warns about a server that uses at least 80 % of its connection limit, and for ten
//! seconds after the server has refused a connection at that limit.

use cluster::coordinator::{Activity, Status};
use terminal::show::number;
use transfer::admin::report::relaxed_legend;

use super::printable;
use super::table::{bytes, table};

const ACTIVITY_HEADS: [&str; 5] =
    [">connections", ">requests/s", ">errors/s", ">slow/s", ">evictions/s"];

/// Formats a recent count as a rate per second. Low rates get a decimal place, so that a single
/// command is visible.
fn rate(recent_count: u64) -> String {
    if (1..10 * Activity::RECENT_S).contains(&recent_count) {
        format!("{:.1}", Activity::per_second(recent_count))
    } else {
        number(recent_count / Activity::RECENT_S)
    }
}

fn with_activity(mut cells: Vec<String>, connections: u64, recent: &Activity) -> Vec<String> {
    cells.push(number(connections));
    cells
        .extend([recent.requests, recent.errors, recent.slow_commands, recent.evictions].map(rate));
    cells
}

/// Returns a table of the applications, if there are any.
pub(super) fn applications(status: &Status) -> Vec<String> {
    if status.applications.is_empty() {
        return Vec::new();
    }
    let rows = status.applications.iter().map(|application| {
        let data = match application.max_bytes {
            0 => bytes(application.bytes),
            max_bytes => format!("{} of {}", bytes(application.bytes), bytes(max_bytes)),
        };
        let cells = vec![
            printable(&application.name) + if application.is_closed { " (closed)" } else { "" },
            application.placement().to_owned(),
            number(application.keys),
            data,
            policy_cell(&application.policy, application.is_relaxed),
        ];
        with_activity(cells, application.connections, &application.recent)
    });
    table(
        &[["<application", "<placement", ">keys", ">data", "<policy"], ACTIVITY_HEADS].concat(),
        rows,
    )
}

fn policy_cell(policy: &str, is_relaxed: bool) -> String {
    printable(policy) + if is_relaxed { ", relaxed" } else { "" }
}

/// Returns the legend for `relaxed` (asynchronous fsync), if any database is relaxed.
pub(super) fn legend(status: &Status) -> Option<String> {
    let is_cluster = true;
    status.databases.iter().any(|it| it.is_relaxed).then(|| relaxed_legend(is_cluster))
}

/// Returns a table of the databases that are in use and belong to no application, if there are any.
pub(super) fn databases(status: &Status) -> Vec<String> {
    let plain = status.databases.iter().filter(|database| database.application.is_none());
    let rows = plain.map(|database| {
        let cells = vec![
            database.database.to_string()
                + if database.has_unowned_keys() { " (no owner)" } else { "" },
            database.placement().to_owned(),
            number(database.keys),
            bytes(database.bytes),
            policy_cell(&database.policy, database.is_relaxed),
        ];
        with_activity(cells, database.connections, &database.recent)
    });
    let rows: Vec<_> = rows.collect();
    if rows.is_empty() {
        return Vec::new();
    }
    table(
        &[["<database", "<placement", ">keys", ">data", "<policy"], ACTIVITY_HEADS].concat(),
        rows,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_single_command_shows_in_a_rate() {
        assert_eq!([0, 1, 99, 100, 35_000].map(rate), ["0", "0.1", "9.9", "10", "3,500"]);
    }
}
