//! The status of each application, and the replies to `APP STATS`, `SLOWLOG` and `LARGEST`.
//!
//! Each server reports its own part of an application as an `ApplicationStatus`, and
//! [`ApplicationStatus::add_up`] sums the parts. The ECS sums them for the cluster's status, and
//! any server sums them for `APP STATS` (R124).
//!
//! The status warns of an application in these cases: it uses 80 % of a quota; it uses 80 % of its
//! data limit, and its policy does not evict; its requests are refused; or its slow commands take
//! 0.2 s on average, and together take half of the time. The status also warns of a server that
//! uses 80 % of its connections or refuses some. No warning changes the exit code of
//! `cluster health`.
//!
//! If a server does not answer, its part is missing from the sums, and `APP STATS` names that
//! server.
//!
//! The status warns of an application that has a password and has been closed for a minute. A
//! closed application gets no other warning. So a *sibling*, the closed copy that is prepared for a
//! swap, raises no alert for its limit.
//!
//! A database numbered 16 or higher has *no owner* if every server that reports it has read the
//! settings, and finds no application that has or reserves it (R165).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Status;
use super::activity::{Activity, WARNING_PERCENT, percent_of};
use super::common_errors::CommonError;
use super::databases::UnownedDatabase;
use super::indexes::IndexStatus;

/// The status warns of an application whose slow commands take this long on average, if together
/// they take half of the time. A slow disk alone makes many commands slow, but not this slow.
const WARNING_SLOW_US: u64 = 200_000;

/// The status warns of an application whose requests mostly fail, once it has this many recent
/// errors. A few typing mistakes stay below this count, but a client that retries once a second
/// reaches it.
const WARNING_ERROR_COUNT: u64 = 5;

/// The status warns of an application that has been closed for this many seconds. A swap takes only
/// a few seconds.
const WARNING_CLOSED_S: u64 = 60;

/// The status of an application, or one server's part of that status.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ApplicationStatus {
    /// The application's name.
    pub name: String,
    /// The stored numbers of the databases that the application calls 0, 1, and so on.
    pub databases: Vec<u8>,
    /// Whether the application's database 0 is pinned.
    pub is_pinned: bool,
    /// Whether any server acknowledges the application's writes before they are synced.
    pub is_relaxed: bool,
    /// Whether any server refuses the application's clients (R157).
    pub is_closed: bool,
    /// For how many seconds a server has seen the application closed. Zero if the application has
    /// no password, as a sibling has none.
    pub closed_s: u64,
    /// The eviction policy.
    pub policy: String,
    /// Whether the policy evicts. Such an application normally runs at its limit.
    pub is_cache: bool,
    /// The keys in all the application's databases.
    pub keys: u64,
    /// The bytes of one copy of the application's data, as its limit counts them.
    pub bytes: u64,
    /// The data limit, or zero if the application has no limit of its own.
    pub max_bytes: u64,
    /// The approximate size of the largest collection, in bytes.
    pub largest_bytes: u64,
    /// The connections that have logged in to the application.
    pub connections: u64,
    /// The activity in the application's databases since the servers started.
    pub total: Activity,
    /// The activity in the last [ten seconds](Activity::RECENT_S).
    pub recent: Activity,
    /// The application's [commonest](CommonError::commonest) errors.
    pub common_errors: Vec<CommonError>,
    /// The application's search indexes.
    pub indexes: Vec<IndexStatus>,
    /// The use of each quota, taken from the server where that use is highest.
    #[serde(rename = "shares")]
    pub quotas: Vec<QuotaStatus>,
    /// Warnings for the operator. Empty in a single server's part.
    pub warnings: Vec<String>,
}

/// An application's use of one quota: its part of a resource that a server divides among all
/// applications (R123).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct QuotaStatus {
    /// The resource, such as `connections` or `loaded scripts`.
    pub of: String,
    /// The server's address.
    pub server: String,
    /// How much the application uses: a number of connections, or else bytes.
    pub used: u64,
    /// The most that the application may use now.
    pub max: u64,
}

impl QuotaStatus {
    /// Returns the percentage of the quota that is used.
    #[must_use]
    pub fn percent(&self) -> u64 {
        percent_of(self.used, self.max)
    }
}

/// The answers of all servers to a subcommand of `APP`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gathered<T> {
    /// The combined answers.
    pub items: Vec<T>,
    /// The addresses of the servers that have not answered. Their parts are missing.
    #[serde(default)]
    pub silent_servers: Vec<String>,
}

/// The reply to `APP STATS`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApplicationStats {
    /// All applications, by name.
    #[serde(flatten)]
    pub applications: Gathered<ApplicationStatus>,
    /// The databases whose applications are lost.
    #[serde(default)]
    pub unowned_databases: Vec<UnownedDatabase>,
}

/// An entry of a server's slow log. In the text fields, a byte that is not UTF-8 is escaped like
/// `\xff`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SlowCommand {
    /// The address of the server to which the command was sent.
    pub server: String,
    /// When the command arrived, in milliseconds since 1970.
    pub at_ms: u64,
    /// How long the connection waited for the command.
    pub took_us: u64,
    /// The command's database, as the application numbers it.
    pub database: u8,
    /// The user that the connection is logged in as.
    pub user: String,
    /// The client's address.
    pub client: String,
    /// The name that the client has given itself.
    pub client_name: String,
    /// The command with its arguments, shortened as in `SLOWLOG GET`.
    pub args: Vec<String>,
}

/// One of an application's largest collections or strings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LargeCollection {
    /// The database, as the application numbers it.
    pub database: u8,
    /// The key. A byte that is not UTF-8 is escaped like `\xff`.
    pub key: String,
    /// The approximate size of the value's pages, in bytes.
    pub bytes: u64,
}

impl ApplicationStatus {
    /// Sums the servers' `parts` into one status for each application, sorted by name.
    #[must_use]
    pub fn add_up<'p>(parts: impl Iterator<Item = &'p Self>) -> Vec<Self> {
        let mut by_name = BTreeMap::<&str, Self>::new();
        for part in parts {
            by_name
                .entry(&part.name)
                .and_modify(|sum| sum.add(part))
                .or_insert_with(|| part.clone());
        }
        by_name.into_values().map(|sum| Self { warnings: sum.find_warnings(), ..sum }).collect()
    }

    /// Returns the name of the application's placement.
    #[must_use]
    pub fn placement(&self) -> &'static str {
        if self.is_pinned { "pinned" } else { "spread" }
    }

    /// Returns whether the application has recently evicted keys while well below its limit, which
    /// means that its servers lack free space.
    #[must_use]
    pub fn evicts_for_room(&self) -> bool {
        let is_at_limit =
            self.max_bytes > 0 && percent_of(self.bytes, self.max_bytes) >= WARNING_PERCENT;
        self.recent.evictions > 0 && !is_at_limit
    }

    fn add(&mut self, part: &Self) {
        self.keys = self.keys.saturating_add(part.keys);
        self.bytes = self.bytes.saturating_add(part.bytes);
        self.largest_bytes = self.largest_bytes.max(part.largest_bytes);
        self.connections = self.connections.saturating_add(part.connections);
        self.total.add(&part.total);
        self.recent.add(&part.recent);
        self.is_closed |= part.is_closed;
        self.closed_s = self.closed_s.max(part.closed_s);
        let errors = self.common_errors.iter().chain(&part.common_errors);
        self.common_errors = CommonError::commonest(errors.cloned());
        IndexStatus::add_all(&mut self.indexes, &part.indexes);
        for quota in &part.quotas {
            match self.quotas.iter_mut().find(|known| known.of == quota.of) {
                Some(known) if known.percent() < quota.percent() => known.clone_from(quota),
                Some(_) => {}
                None => self.quotas.push(quota.clone()),
            }
        }
    }

    fn find_warnings(&self) -> Vec<String> {
        let Self { name, recent, .. } = self;
        // A closed application has no clients, so its limits need no warning.
        if self.is_closed {
            return self.closing_warning().into_iter().collect();
        }
        let mut warnings = Vec::new();
        let percent = percent_of(self.bytes, self.max_bytes);
        if self.max_bytes > 0 && !self.is_cache && percent >= WARNING_PERCENT {
            warnings.push(format!(
                "application {name} has {percent} % of its limit of data, at which its writes are refused: delete keys, or raise the limit with `kvclient app set {name} --maxmemory`"
            ));
        }
        for quota in self.quotas.iter().filter(|quota| quota.percent() >= WARNING_PERCENT) {
            warnings.push(self.quota_warning(quota));
        }
        if recent.refusals > 0 {
            warnings.push(format!(
                "application {name} is refused at a limit or a quota ({} times in {} s): `kvclient app show {name}` tells which",
                recent.refusals,
                Activity::RECENT_S
            ));
        }
        warnings.extend(self.failure_warning());
        let mean_slow_us = recent.slow_us.checked_div(recent.slow_commands).unwrap_or(0);
        if mean_slow_us >= WARNING_SLOW_US && recent.slow_us >= Activity::RECENT_S * 500_000 {
            warnings.push(format!(
                "application {name} has slow commands that take {} ms on average: `kvclient app show {name}` lists them",
                mean_slow_us / 1000
            ));
        }
        warnings
    }

    fn closing_warning(&self) -> Option<String> {
        let Self { name, closed_s, .. } = self;
        (*closed_s >= WARNING_CLOSED_S).then(|| {
            format!(
                "application {name} has been closed for {} min, and its clients get LOADING: `kvclient app show {name}` says why, and `kvclient app open {name}` lets them in",
                closed_s / 60
            )
        })
    }

    fn failure_warning(&self) -> Option<String> {
        let Self { name, recent, .. } = self;
        if recent.errors < WARNING_ERROR_COUNT || !recent.has_mostly_failed() {
            return None;
        }
        let commonest = self.common_errors.first().filter(|it| !it.is_probe && it.recent > 0)?;
        Some(format!(
            "most requests of application {name} fail ({} in {} s), most often with {commonest}: `kvclient app show {name}` lists the errors",
            recent.errors,
            Activity::RECENT_S
        ))
    }

    fn quota_warning(&self, quota: &QuotaStatus) -> String {
        let advice = match &*quota.of {
            "connections" => "look for a leak, or raise the server's limit",
            "loaded scripts" => "pass values to scripts as arguments, not in their text",
            "disk" | "memory for keys" => "delete keys, or give the servers more",
            _ => {
                "look for transactions that stay open, for unread cursors, and for many subscriptions"
            }
        };
        format!(
            "application {} has {} % of its quota of the {} at {}: {advice}",
            self.name,
            quota.percent(),
            quota.of,
            quota.server
        )
    }
}

impl Status {
    /// Adds up the servers' parts of all applications, and warns of the applications that need
    /// attention.
    pub fn add_applications<'p>(&mut self, parts: impl Iterator<Item = &'p ApplicationStatus>) {
        self.applications = ApplicationStatus::add_up(parts);
        self.hints.extend(self.applications.iter().flat_map(|it| &it.warnings).cloned());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shop() -> ApplicationStatus {
        ApplicationStatus { name: "shop".into(), ..ApplicationStatus::default() }
    }

    fn quota(server: &str, used: u64) -> Vec<QuotaStatus> {
        vec![QuotaStatus { of: "connections".into(), server: server.into(), used, max: 100 }]
    }

    #[test]
    fn parts_are_summed_by_name_and_the_highest_quota_use_is_reported() {
        let total = Activity { requests: 5, ..Activity::default() };
        let parts = [
            ApplicationStatus { bytes: 1, max_bytes: 9, total, quotas: quota("a", 7), ..shop() },
            ApplicationStatus { name: "pages".into(), keys: 3, ..shop() },
            ApplicationStatus { bytes: 2, max_bytes: 9, total, quotas: quota("b", 8), ..shop() },
            ApplicationStatus { max_bytes: 9, quotas: quota("c", 2), ..shop() },
        ];
        let total = Activity { requests: 10, ..total };
        let sum =
            ApplicationStatus { bytes: 3, max_bytes: 9, total, quotas: quota("b", 8), ..shop() };
        assert_eq!(ApplicationStatus::add_up(parts.iter()), [parts[1].clone(), sum]);
    }

    #[test]
    fn each_warning_begins_at_its_threshold_r124() {
        let data =
            |bytes, max_bytes, is_cache| ApplicationStatus { bytes, max_bytes, is_cache, ..shop() };
        let lately = |refusals, slow_commands, slow_us| {
            let recent = Activity { refusals, slow_commands, slow_us, ..Activity::default() };
            ApplicationStatus { recent, ..shop() }
        };
        let failing = |requests, handshakes, errors| {
            let recent = Activity { requests, handshakes, errors, ..Activity::default() };
            let error = CommonError { code: "ERR".into(), recent: errors, ..Default::default() };
            ApplicationStatus { recent, common_errors: vec![error], ..shop() }
        };
        let closed =
            |closed_s| ApplicationStatus { is_closed: true, closed_s, ..data(100, 100, false) };
        for (application, expected) in [
            (data(79, 100, false), None),
            (data(80, 100, false), Some("has 80 % of its limit of data")),
            (data(100, 100, true), None),
            (data(100, 0, false), None),
            (ApplicationStatus { quotas: quota("a:1", 79), ..shop() }, None),
            (
                ApplicationStatus { quotas: quota("a:1", 80), ..shop() },
                Some("has 80 % of its quota of the connections at a:1"),
            ),
            (lately(1, 0, 0), Some("is refused at a limit")),
            (lately(0, 25, 5_000_000), Some("take 200 ms on average")),
            (lately(0, 26, 5_000_000), None),
            (lately(0, 1, 4_999_999), None),
            (failing(4, 0, 4), None),
            (failing(5, 0, 5), Some("(5 in 10 s), most often with ERR for an unknown command")),
            (failing(100, 0, 50), None),
            (failing(100, 1, 50), Some("most requests of application shop fail")),
            (closed(59), None),
            (closed(60), Some("has been closed for 1 min")),
        ] {
            let warnings = application.find_warnings();
            assert_eq!(warnings.len(), expected.iter().len(), "{application:?}");
            assert!(expected.is_none_or(|text| warnings[0].contains(text)), "{warnings:?}");
        }
    }
}
