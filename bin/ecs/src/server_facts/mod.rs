//! Parses a server's `info` into the facts that the ECS needs: version, free space, load, and the
//! warnings for `status`.
//!
//! **Owns** no state.
//!
//! **May call** no other folder.

mod connections;
mod memory;
pub(crate) mod pinned;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::str::FromStr;
use std::time::Instant;

use access::CertificateTerms;
use cluster::SKEW_MAX_MS;
use cluster::coordinator::{ApplicationStatus, AsideFolder, DatabaseStatus, HistoryStatus, Space};

use connections::Connections;
use memory::ServerMemory;
pub(crate) use memory::room;

/// A server's `info` fields, by name.
type Info = BTreeMap<String, String>;

/// The facts from a server's latest answer.
#[derive(Clone, Debug)]
pub(crate) struct ServerFacts {
    pub(crate) answered_at: Instant,
    /// The server's version, formatted as by `--version`.
    pub(crate) program: Option<String>,
    pub(crate) free_len: Option<u64>,
    pub(crate) has_full_disk: bool,
    /// `None` until the server has answered.
    pub(crate) memory: Option<ServerMemory>,
    /// Clients' gets, puts and deletes per second since the server's previous answer.
    pub(crate) request_rate: u64,
    request_count: u64,
    /// Whether other machines can use the server without authentication.
    pub(crate) is_open: bool,
    /// Whether the server refuses all clients, during a switch to another site.
    pub(crate) is_site_closed: bool,
    /// Whether the server's copies have lost records through damage.
    pub(crate) lacks_records: bool,
    pub(crate) warnings: Vec<String>,
    pub(crate) aside: Vec<AsideFolder>,
    pub(crate) last_backup_at_s: Option<u64>,
    /// The state of the history (the continuous backup) at the time of the answer.
    pub(crate) history: Option<HistoryStatus>,
    /// The key count of each database in the slots of which the server is the primary. `None`
    /// unless the counts were requested.
    pub(crate) key_counts: Option<Vec<u64>>,
    /// The server's contribution to each database's status, if it answered the request `databases`.
    pub(crate) databases: Option<Vec<DatabaseStatus>>,
    /// The server's contribution to each application's status.
    pub(crate) applications: Vec<ApplicationStatus>,
    pub(crate) connections: Connections,
}

impl ServerFacts {
    /// Parses the `info` of the server at `address`. `before` is the previous answer of the same
    /// process.
    pub(crate) fn new(address: &str, info: &Info, before: Option<&Self>) -> Self {
        let counts = ["gets", "puts", "deletes"].map(|name| number(info, name).unwrap_or(0));
        let request_count = counts.into_iter().fold(0, u64::saturating_add);
        // Without `program`, the server has refused every query so far. There is then no earlier
        // count from which to compute a rate.
        let request_rate = before.filter(|it| it.program.is_some()).map_or(0, |before| {
            let ms = u64::try_from(before.answered_at.elapsed().as_millis()).unwrap_or(u64::MAX);
            request_count.saturating_sub(before.request_count).saturating_mul(1000) / ms.max(1)
        });
        let is_exposed =
            number(info, "address").is_some_and(|own: SocketAddr| !own.ip().is_loopback());
        Self {
            answered_at: Instant::now(),
            program: program(info),
            free_len: number(info, "disk_free_bytes"),
            has_full_disk: is_yes(info, "disk_full"),
            memory: memory(info),
            request_rate,
            request_count,
            is_open: is_exposed && !is_yes(info, "authentication"),
            is_site_closed: is_yes(info, "site_closed"),
            lacks_records: lacks_records(info),
            warnings: warnings(address, info),
            aside: aside_folders(info),
            last_backup_at_s: number(info, "last_backup_at_s"),
            history: HistoryStatus::from_info(|name| number(info, name)),
            key_counts: None,
            databases: None,
            applications: Vec::new(),
            connections: Connections::new(
                info,
                before.map(|it| it.connections).unwrap_or_default(),
            ),
        }
    }

    /// Returns the server's free space, if reported. `copies` is empty, because `info` does not
    /// list them.
    pub(crate) fn space(&self) -> Option<Space> {
        let is_memory_full = self.memory.is_some_and(|memory| memory.is_full);
        Some(Space { free_len: self.free_len?, is_memory_full, copies: Vec::new() })
    }
}

/// Returns a warning if the certificate of `whom`, with this expiry, has expired or soon will.
pub(crate) fn certificate_warning(whom: &str, expires_at_s: Option<u64>) -> Option<String> {
    let warning = CertificateTerms::expiry_warning(expires_at_s?)?;
    Some(format!("the certificate of {whom} {warning}: replace its files"))
}

fn number<T: FromStr>(info: &Info, name: &str) -> Option<T> {
    info.get(name)?.parse().ok()
}

fn is_yes(info: &Info, name: &str) -> bool {
    info.get(name).is_some_and(|answer| answer == "yes")
}

fn memory(info: &Info) -> Option<ServerMemory> {
    Some(ServerMemory {
        keys_len: number(info, "key_memory_bytes")?,
        keys_len_max: number(info, "key_memory_max_bytes")?,
        records_len: number(info, "live_bytes")?,
        is_full: is_yes(info, "memory_full"),
    })
}

/// Returns the folders in which a server keeps the files of copies that it has replaced.
fn aside_folders(info: &Info) -> Vec<AsideFolder> {
    let folder = |item: &str| {
        let (name, bytes) = item.split_once(':')?;
        Some(AsideFolder { name: name.to_owned(), bytes: bytes.parse().ok()? })
    };
    let items = info.get("aside_folders").into_iter().flat_map(|list| list.split(','));
    items.filter_map(folder).collect()
}

fn program(info: &Info) -> Option<String> {
    let commit = info.get("commit").filter(|commit| *commit != "unknown");
    let version = info.get("version")?;
    Some(commit.map_or_else(|| version.clone(), |commit| format!("{version} ({commit})")))
}

/// Returns the warnings about a server's disk, memory, damage, clock, certificate, stuck
/// transaction votes and folders of replaced copies.
fn warnings(address: &str, info: &Info) -> Vec<String> {
    let ms = |name: &str| number(info, name).unwrap_or(0_i64) / 1000;
    let slow = is_yes(info, "disk_slow").then(|| {
        let ms = ms("slowest_sync_us");
        format!("the disk of {address} is slow: a sync takes up to {ms} ms, and writes wait for it")
    });
    let skew = Some(ms("clock_skew_us")).filter(|ms| ms.unsigned_abs() > SKEW_MAX_MS).map(|ms| {
        let (seconds, side) = (ms.unsigned_abs() / 1000, if ms > 0 { "ahead" } else { "behind" });
        format!("the clock of {address} is {seconds} s {side}: synchronize the clocks (NTP)")
    });
    let certificate = certificate_warning(address, number(info, "certificate_expires_at_s"));
    let memory = memory(info).and_then(|memory| memory.warning(address));
    let aside = aside_folders(info).into_iter().map(|AsideFolder { name, bytes }| {
        format!(
            "{address} has replaced copies, and keeps their files in {name} ({bytes} bytes) in its data folder. They may have writes that the cluster lacks: save what you need, and delete the folder"
        )
    });
    let indexes = number(info, "indexes_freed").filter(|count: &u64| *count > 0).map(|count| {
        format!(
            "{address} lacks the memory for {count} of its search indexes, whose searches get OOM: its log names them. Raise its --max-memory, or drop an index"
        )
    });
    [slow, memory, indexes, skew, certificate, damage(address, info), stuck_votes(address, info)]
        .into_iter()
        .flatten()
        .chain(aside)
        .collect()
}

/// Returns whether a server's copies may lack records.
fn lacks_records(info: &Info) -> bool {
    number(info, "damaged_records").unwrap_or(0_u64) > 0 || is_yes(info, "damage_unnamed")
}

/// Returns a warning if the server has damaged data, or has found any since it started.
fn damage(address: &str, info: &Info) -> Option<String> {
    let count = |name| number(info, name).unwrap_or(0_u64);
    let files = count("damaged_files");
    if is_yes(info, "damage_unnamed") {
        Some(format!(
            "{address} has damage that may hide any record, and serves a slot only when it has compared it with another member"
        ))
    } else if lacks_records(info) || files > 0 {
        let records = count("damaged_records");
        Some(format!(
            "{address} has damage that is not repaired yet (records: {records}, files: {files}): its log names the keys"
        ))
    } else if count("damage_found") > 0 {
        let found = count("damage_found");
        Some(format!(
            "the disk of {address} has damaged files since the server's start ({found}). All is repaired, but check the disk"
        ))
    } else {
        None
    }
}

/// Returns a warning if the server has transaction votes that have waited too long for their
/// outcome.
fn stuck_votes(address: &str, info: &Info) -> Option<String> {
    let count: u64 = number(info, "votes_stuck")?;
    let mut oldest = info.get("oldest_stuck_vote")?.split(':').map(|it| it.parse::<u64>().ok());
    let (slot, home, seconds) = (oldest.next()??, oldest.next()??, oldest.next()??);
    Some(format!(
        "votes of transactions stay open at {address} and keep their keys locked ({count}): that of slot {slot} has waited {seconds} s for slot {home}. They end when all slots are served"
    ))
}
