//! A server's metrics by application, and by database for clients without an application (R124).
//!
//! There are 64 stored databases, and each application has at least one. So a metric has at most 64
//! series. The quota metrics are the exception: they have one series for each application and each
//! resource with a quota.

use cluster::coordinator::{Activity, ApplicationStatus};
use execution::{ServerContext, activity};
use net::MetricsText;
use node::Node;

/// A counter: its metric names for an application and for a database, its value, and its help text.
type Counter = ([&'static str; 2], fn(&Activity) -> f64, &'static str);

const COUNTERS: [Counter; 7] = [
    (
        ["ringcask_application_requests_total", "ringcask_database_requests_total"],
        |it| it.requests as f64,
        "Commands that Redis's clients have sent to this server.",
    ),
    (
        ["ringcask_application_request_seconds_total", "ringcask_database_request_seconds_total"],
        |it| it.request_us as f64 / 1e6,
        "Time that connections have waited for their commands.",
    ),
    (
        ["ringcask_application_errors_total", "ringcask_database_errors_total"],
        |it| it.errors as f64,
        "Replies that were errors, except those to harmless probes.",
    ),
    (
        ["ringcask_application_slow_commands_total", "ringcask_database_slow_commands_total"],
        |it| it.slow_commands as f64,
        "Entries that the slow log has got.",
    ),
    (
        ["ringcask_application_slow_seconds_total", "ringcask_database_slow_seconds_total"],
        |it| it.slow_us as f64 / 1e6,
        "Time that the slow log's commands have taken.",
    ),
    (
        ["ringcask_application_refusals_total", "ringcask_database_refusals_total"],
        |it| it.refusals as f64,
        "Commands and logins that were refused at a limit or a quota.",
    ),
    (
        ["ringcask_application_evicted_keys_total", "ringcask_database_evicted_keys_total"],
        |it| it.evictions as f64,
        "Keys that this server has evicted.",
    ),
];

/// A gauge about this server's part of an application: its name, value and help text.
type Gauge = (&'static str, fn(&ApplicationStatus) -> u64, &'static str);

const GAUGES: [Gauge; 6] = [
    (
        "ringcask_application_closed_seconds",
        |it| it.closed_s,
        "How long this server has seen the application closed, or 0 if it is open or has no password.",
    ),
    (
        "ringcask_application_connections",
        |it| it.connections,
        "Connections that have logged in to the application.",
    ),
    (
        "ringcask_application_keys",
        |it| it.keys,
        "The application's keys in the slots that this server leads.",
    ),
    (
        "ringcask_application_bytes",
        |it| it.bytes,
        "The application's data in the slots that this server leads. The sum of all servers counts for its limit.",
    ),
    (
        "ringcask_application_max_bytes",
        |it| it.max_bytes,
        "The application's limit of data, or 0 if it has none of its own.",
    ),
    (
        "ringcask_application_largest_collection_bytes",
        |it| it.largest_bytes,
        "About the size of the application's largest collection in the slots that this server leads.",
    ),
];

/// Adds the metrics of all applications, and of the other databases that clients have used.
pub(crate) fn add_activity(text: &mut MetricsText, context: &ServerContext, node: &Node) {
    let mut applications = activity::own_applications(context, node);
    let mut databases = activity::database_activities(context);
    databases.retain(|it| it.application.is_none() && it.total != Activity::default());
    for ([of_application, of_database], count, help) in COUNTERS {
        text.metric(of_application, help);
        for application in &applications {
            text.sample(&[("application", &application.name)], count(&application.total));
        }
        text.metric(of_database, help);
        for database in &databases {
            text.sample(&[("database", &database.database.to_string())], count(&database.total));
        }
    }
    text.metric("ringcask_database_connections", "Connections that have selected the database.");
    for database in &databases {
        text.sample(&[("database", &database.database.to_string())], database.connections);
    }
    for (name, figure, help) in GAUGES {
        text.metric(name, help);
        for application in &applications {
            text.sample(&[("application", &application.name)], figure(application));
        }
    }
    // Skip closed applications: they have no clients that a limit could refuse.
    applications.retain(|it| !it.is_closed);
    add_ratios(text, context, &applications);
}

/// Adds how much of its data limit and of its quotas each application has used.
fn add_ratios(text: &mut MetricsText, context: &ServerContext, applications: &[ApplicationStatus]) {
    text.metric(
        "ringcask_application_limit_used_ratio",
        "The application's data in the whole cluster, as a part of its limit.",
    );
    for application in applications.iter().filter(|it| it.max_bytes > 0) {
        let Some(len) = context.redis.cache.total_len(&application.databases) else { continue };
        let labels = [("application", &*application.name), ("policy", &application.policy)];
        text.sample(&labels, len as f64 / application.max_bytes as f64);
    }
    text.metric(
        "ringcask_application_share_used_ratio",
        "What the application holds at this server, as a part of its quota.",
    );
    for application in applications {
        for quota in &application.quotas {
            let labels = [("application", &*application.name), ("share", &quota.of)];
            text.sample(&labels, quota.percent() as f64 / 100.0);
        }
    }
}
