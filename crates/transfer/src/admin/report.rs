//! The result of a command about applications, as text and as JSON.
//!
//! The fields of `--json`:
//!
//! * `add`, `apply`, `set`, `list` and `show` have `name`, `stage`, `kind`, `form`, `policy`,
//!   `durability`, `max_bytes`, `databases` (the stored numbers), `password_count`,
//!   `has_read_only_password`, `denied`, `has_cluster_clients`, `is_closed`, `sibling_of` and
//!   `work`.
//! * `add`, `apply` and `password` have `address`, `sentinels`, and `password` if it is new.
//! * `list` (an array) and `show` have an application's fields in the ECS's status.
//! * `show` has `slow_log` (of all servers), `largest` and `common_errors`.
//! * `close` and `open` have `name` and `is_closed`. `swap` has `name`, `other` and
//!   `was_swapped_before`. A rewind has `name`, `sibling`, `moment` and `moment_ms`.

use applications::{Description, Durability};
use serde_json::{Value, json};
use terminal::answer::{Answer, printable};
use terminal::show;

use super::addresses::Addresses;
use super::worker::Worker;

/// Replaces the password in a printed address when the operator already knows it.
const PLACEHOLDER: &str = "PASSWORD";

/// The output of a command.
#[derive(Debug)]
pub struct Report {
    /// The result as text.
    pub lines: Vec<String>,
    /// The result for `--json`.
    pub json: Value,
    /// Remarks for standard error.
    pub notes: Vec<String>,
    /// An error that makes the command fail even though it has a result.
    pub failure: Option<Answer>,
    /// The task to end once the result is printed.
    pub worker: Option<Worker>,
}

impl Report {
    /// Returns a report without notes or failure.
    pub fn new(lines: Vec<String>, json: Value) -> Self {
        Self { lines, json, notes: Vec::new(), failure: None, worker: None }
    }

    /// Returns a report that names the application's `state` and settings.
    pub fn of(application: &Description, state: &str, is_cluster: bool) -> Self {
        let is_pinned = is_cluster && application.is_pinned();
        let placement = if is_pinned { "pinned" } else { "spread" };
        let shown_placement = if is_cluster { format!("{placement}, ") } else { String::new() };
        let line =
            format!("{} {state}: {shown_placement}{}", application.name, settings(application));
        let mut json = fields(application);
        extend(&mut json, json!({ "form": placement }));
        let mut report = Self::new(vec![line], json);
        if application.durability == Durability::Relaxed {
            report.notes.push(relaxed_note(&application.name, is_cluster));
        }
        report
    }

    /// Adds an application's address to the report, including the password if it is new.
    pub fn add_address(&mut self, name: &str, at: &Addresses, password: Option<&str>) {
        if let Some(line) = self.lines.last_mut() {
            line.push_str(if password.is_some() {
                ". Its password is shown only now:"
            } else {
                ":"
            });
        }
        let address = at.url(name, password.unwrap_or(PLACEHOLDER));
        self.lines.push(format!("  {address}"));
        self.lines.push(format!("  by Sentinel: the name {name}, at {}", joined(&at.sentinels)));
        let more = json!({ "address": address, "password": password, "sentinels": at.sentinels });
        extend(&mut self.json, more);
        self.notes.extend_from_slice(&at.notes);
    }
}

/// Explains relaxed durability, as the end of a sentence.
fn meaning_of_relaxed(is_cluster: bool) -> String {
    if is_cluster {
        format!("waits for no disk, and {}", Durability::RISK)
    } else {
        "has no effect on a standalone server, which goes by its --sync".to_owned()
    }
}

/// Returns the line that explains the word `relaxed` in a table.
pub fn relaxed_legend(is_cluster: bool) -> String {
    format!("relaxed: {}", meaning_of_relaxed(is_cluster))
}

/// Returns the remark for an application that is relaxed.
fn relaxed_note(name: &str, is_cluster: bool) -> String {
    let subject = if is_cluster { "it" } else { "that" };
    let meaning = meaning_of_relaxed(is_cluster);
    format!(
        "{name} is relaxed: {subject} {meaning}; `kvclient app set {name} --durability synced` ends that"
    )
}

/// Returns an application's settings in words.
pub fn settings(application: &Description) -> String {
    let limit = match application.rule.len_max {
        0 => "no limit".to_owned(),
        len => format!("at most {}", size(len)),
    };
    let databases = show::count(application.databases.len(), "database");
    let clients = if application.has_cluster_clients { ", for cluster clients" } else { "" };
    let relaxed = if application.durability == Durability::Relaxed { ", relaxed" } else { "" };
    let denied = match application.denied.as_slice() {
        [] => String::new(),
        names => format!(", without {}", printable(&joined(names))),
    };
    format!("{}{relaxed}, {limit}, {databases}{clients}{denied}", application.rule.policy.name())
}

/// Returns an application's settings as JSON, with the field names of the cluster's status.
pub fn fields(application: &Description) -> Value {
    let Description {
        name,
        stage,
        kind,
        databases,
        reserved: _,
        rule,
        has_own_rule: _,
        password_count,
        event_letters: _,
        has_cluster_clients,
        durability,
        id: _,
        pinning: _,
        has_read_only_password,
        denied,
        is_closed,
        sibling_of,
        work,
    } = application;
    json!({
        "name": name,
        "stage": stage,
        "kind": kind,
        "policy": rule.policy.name(),
        "durability": durability,
        "max_bytes": rule.len_max,
        "databases": databases,
        "password_count": password_count,
        "has_cluster_clients": has_cluster_clients,
        "has_read_only_password": has_read_only_password,
        "denied": denied,
        "is_closed": is_closed,
        "sibling_of": sibling_of,
        "work": work.as_ref().map(|(_, work)| work.task.json_name()),
    })
}

/// Adds the fields of the JSON object `more` to `object`.
pub fn extend(object: &mut Value, more: Value) {
    if let (Value::Object(object), Value::Object(more)) = (object, more) {
        object.extend(more);
    }
}

/// Formats a length in bytes, with one decimal where that matters: 21 MiB, 1.9 GiB, 2 GiB.
pub fn size(len: u64) -> String {
    let units = [("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10)];
    let (unit, shift) = units.into_iter().find(|(_, shift)| len >> shift > 0).unwrap_or(("B", 0));
    // Round down, so that a limit never appears to be reached before it is.
    match (u128::from(len) * 10) >> shift {
        tenths if tenths < 100 && tenths % 10 != 0 => {
            format!("{}.{} {unit}", tenths / 10, tenths % 10)
        }
        tenths => format!("{} {unit}", tenths / 10),
    }
}

/// Joins `items` as in `a, b and c`.
pub fn joined(items: &[String]) -> String {
    match items {
        [first @ .., last] if !first.is_empty() => format!("{} and {last}", first.join(", ")),
        _ => items.concat(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_short_and_never_rounded_up() {
        let lens = [0, 1023, 1536, 21 << 20, (2 << 30) - 1, 2 << 30, u64::MAX];
        let expected = ["0 B", "1023 B", "1.5 KiB", "21 MiB", "1.9 GiB", "2 GiB", "16777215 TiB"];
        assert_eq!(lens.map(size), expected);
    }
}
