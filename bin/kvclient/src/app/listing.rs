//! `app list` and `app show`: the settings of applications, and their current activity (R124).
//!
//! In the table of common errors, unknown commands appear without a name, and a module's commands
//! share one row, such as `BF.*`. Search commands keep their names.

use std::time::UNIX_EPOCH;

use applications::{Description, Durability, Stage};
use cluster::coordinator::{
    Activity, ApplicationStats, ApplicationStatus, CommonError, Gathered, IndexStatus,
    LargeCollection, QuotaStatus, SlowCommand, UnownedDatabase,
};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use terminal::answer::{Answer, printable};
use terminal::show::{self, number};
use transfer::admin::connection::{Admin, unfinished};
use transfer::admin::ecs::is_cluster;
use transfer::admin::report::{Report, extend, fields, relaxed_legend, settings, size};

use crate::cluster::table::{add_part, table};

/// Maximum number of slow commands in the text output of `show`. The JSON lists all of them.
const SLOW_SHOWN_MAX: usize = 10;

/// Maximum number of characters that `show` prints of one argument of a slow command, and of the
/// whole command.
const ARG_SHOWN_MAX: usize = 40;
const COMMAND_SHOWN_MAX: usize = 80;

/// Sends an `APP` subcommand that gathers items from all servers. Returns `None` if it fails. Adds
/// a note to `notes` if any items are missing.
fn items<T: DeserializeOwned>(
    admin: &mut Admin<'_>,
    words: &[&str],
    notes: &mut Vec<String>,
) -> Option<Vec<T>> {
    items_of(admin.json(words), notes)
}

fn items_of<T>(reply: Result<Gathered<T>, Answer>, notes: &mut Vec<String>) -> Option<Vec<T>> {
    let (items, missing) = match reply {
        Ok(all) if all.silent_servers.is_empty() => return Some(all.items),
        Ok(all) => {
            let servers = all.silent_servers.join(", ");
            (Some(all.items), format!("no answer from {servers}, so the counts are too low"))
        }
        // Only add a note, because the settings are useful even without the counts.
        Err(answer) => (None, format!("the counts are missing: {}", answer.lines.concat())),
    };
    if !notes.contains(&missing) {
        notes.push(missing);
    }
    items
}

/// Runs `app list`.
pub(super) fn list(admin: &mut Admin<'_>) -> Result<Report, Answer> {
    let all = admin.list()?;
    let stats = admin.json::<ApplicationStats>(&["STATS"]);
    let unowned = stats.iter().flat_map(|stats| &stats.unowned_databases);
    let mut notes: Vec<_> = unowned.map(UnownedDatabase::warning).collect();
    if all.is_empty() {
        let line = "no applications; `kvclient app add NAME --queue` adds one";
        return Ok(Report { notes, ..Report::new(vec![line.to_owned()], json!([])) });
    }
    let statuses = items_of(stats.map(|stats| stats.applications), &mut notes).unwrap_or_default();
    let status_of = |it: &Description| statuses.iter().find(|status| status.name == it.name);
    let mut lines = overview(all.iter().map(|it| (it, status_of(it))));
    add_part(&mut lines, all.iter().flat_map(|it| warnings(it, status_of(it))));
    add_part(&mut lines, legend(admin, &all)?);
    let json = all.iter().map(|it| to_json(it, status_of(it))).collect();
    Ok(Report { notes, ..Report::new(lines, json) })
}

/// Runs `app show`.
pub(super) fn show(admin: &mut Admin<'_>, name: &str) -> Result<Report, Answer> {
    let application = admin.get(name)?;
    let mut notes = Vec::new();
    let statuses: Vec<ApplicationStatus> = items(admin, &["STATS"], &mut notes).unwrap_or_default();
    let status = statuses.iter().find(|status| status.name == name);
    let (mut slow, mut largest) = (None, None);
    if application.stage == Stage::Ready {
        slow = items::<SlowCommand>(admin, &["SLOWLOG", name], &mut notes);
        largest = items::<LargeCollection>(admin, &["LARGEST", name], &mut notes);
    }

    let mut lines = overview([(&application, status)].into_iter());
    add_part(&mut lines, details(&application, status));
    add_part(&mut lines, warnings(&application, status));
    add_part(&mut lines, legend(admin, std::slice::from_ref(&application))?);
    add_part(&mut lines, status.map(|status| quota_lines(&status.quotas)).unwrap_or_default());
    add_part(&mut lines, status.map(|it| index_lines(&it.indexes)).unwrap_or_default());
    add_part(&mut lines, status.map(|it| error_lines(&it.common_errors)).unwrap_or_default());
    add_part(&mut lines, slow.as_deref().map(slow_lines).unwrap_or_default());
    add_part(&mut lines, largest.as_deref().map(largest_lines).unwrap_or_default());
    let mut json = to_json(&application, status);
    extend(&mut json, json!({ "slow_log": slow, "largest": largest }));
    Ok(Report { notes, ..Report::new(lines, json) })
}

/// Returns the legend for `relaxed` (asynchronous fsync), if any of the applications is relaxed.
fn legend(admin: &mut Admin<'_>, all: &[Description]) -> Result<Option<String>, Answer> {
    if all.iter().all(|application| application.durability == Durability::Synced) {
        return Ok(None);
    }
    Ok(Some(relaxed_legend(is_cluster(admin.client)?)))
}

fn to_json(application: &Description, status: Option<&ApplicationStatus>) -> Value {
    let mut json = status.map_or(json!({}), |status| json!(status));
    extend(&mut json, json!({ "form": status.map(ApplicationStatus::placement) }));
    extend(&mut json, fields(application));
    json
}

fn overview<'a>(
    all: impl Iterator<Item = (&'a Description, Option<&'a ApplicationStatus>)>,
) -> Vec<String> {
    let rows = all.map(|(application, status)| {
        let cell = |of: fn(&ApplicationStatus) -> String| status.map_or("-".to_owned(), of);
        let limit = match application.rule.len_max {
            0 => String::new(),
            len => format!(" of {}", size(len)),
        };
        vec![
            printable(&application.name),
            application.kind.name().to_owned(),
            cell(|it| it.placement().to_owned()),
            application.rule.policy.name().to_owned(),
            application.durability.name().to_owned(),
            cell(|it| size(it.bytes)) + &limit,
            cell(|it| number(it.connections)),
            cell(|it| rate(it.recent.requests)),
            cell(|it| rate(it.recent.errors)),
            cell(|it| rate(it.recent.slow_commands)),
        ]
    });
    let heads = "<name <kind <placement <policy <durability <data >connections >requests/s >errors/s >slow/s";
    table(&heads.split(' ').collect::<Vec<_>>(), rows)
}

/// Formats a recent count as a rate per second. Small rates get a decimal place, so that a single
/// event is visible.
fn rate(count: u64) -> String {
    match count.saturating_mul(10).div_ceil(Activity::RECENT_S) {
        tenths @ 1..100 => format!("{}.{}", tenths / 10, tenths % 10),
        tenths => number(tenths / 10),
    }
}

fn warnings(application: &Description, status: Option<&ApplicationStatus>) -> Vec<String> {
    let of_servers = status.into_iter().flat_map(|status| &status.warnings).map(|it| printable(it));
    unfinished(application).into_iter().chain(states(application)).chain(of_servers).collect()
}

/// Returns a line for each unusual state of an application, with advice for the operator.
fn states(application: &Description) -> Vec<String> {
    let name = &application.name;
    let mut lines = Vec::new();
    match (&application.work, &application.sibling_of) {
        _ if application.stage == Stage::Removing => {}
        (Some((owner, _)), _) if owner != name => {}
        (Some(_), _) => lines.extend(application.busy().map(|why| why.to_string())),
        (None, Some(owner)) => lines.push(format!(
            "{name} is closed, and has what {owner} had; `app swap {owner} {name}` brings that back, and `app remove {name}` deletes it"
        )),
        (None, None) if application.is_closed => {
            lines.push(format!("{name} is closed; `app open {name}` lets its clients in"));
        }
        (None, None) => {}
    }
    if !application.has_own_rule {
        lines.push(format!(
            "the databases of {name} have different policies, which `kvclient cache` shows; `app set {name} --policy` gives them one"
        ));
    }
    lines
}

fn details(application: &Description, status: Option<&ApplicationStatus>) -> Vec<String> {
    let stored: Vec<_> = application.databases.iter().map(u8::to_string).collect();
    let mut lines = vec![format!(
        "settings: {} (stored as {}), {}",
        settings(application),
        stored.join(", "),
        show::count(application.password_count, "password")
    )];
    if application.has_read_only_password {
        lines.push("a further password only reads".to_owned());
    }
    if let Some(ApplicationStatus { keys, total, .. }) = status {
        lines.push(format!("keys: {}", number(*keys)));
        lines.push(format!(
            "since the servers started: {}, {}, {}, {}, {}",
            show::count(total.requests, "request"),
            show::count(total.errors, "error"),
            show::count(total.slow_commands, "slow command"),
            show::count(total.refusals, "refusal"),
            show::count(total.evictions, "eviction"),
        ));
    }
    lines
}

fn quota_lines(quotas: &[QuotaStatus]) -> Vec<String> {
    if quotas.is_empty() {
        return Vec::new();
    }
    let rows = quotas.iter().map(|quota| {
        let amount = |count| if quota.of == "connections" { number(count) } else { size(count) };
        vec![printable(&quota.of), amount(quota.used), amount(quota.max), printable(&quota.server)]
    });
    let mut lines = table(&["<quota", ">used", ">of", "<at"], rows);
    if quotas.iter().any(|quota| quota.of == "disk") {
        lines.push(
            "keys that can be evicted do not count towards the quotas of disk and memory"
                .to_owned(),
        );
    }
    lines
}

fn index_lines(indexes: &[IndexStatus]) -> Vec<String> {
    if indexes.is_empty() {
        return Vec::new();
    }
    let rows = indexes.iter().map(|index| {
        let remark = match &index.cause {
            _ if index.is_unloaded => "unloaded: its searches fail".to_owned(),
            Some(why) => format!("{}; FT.INFO names a key", printable(why)),
            None => String::new(),
        };
        vec![
            show::key(index.name.as_bytes()),
            index.database.to_string(),
            number(index.documents),
            size(index.memory_bytes),
            number(index.left_out),
            remark,
        ]
    });
    let heads = ["<index", ">database", ">documents", ">memory", ">left out", "<remark"];
    let title = "the search indexes, with their memory at all servers together:";
    [vec![title.to_owned()], table(&heads, rows)].concat()
}

fn error_lines(errors: &[CommonError]) -> Vec<String> {
    if errors.is_empty() {
        return Vec::new();
    }
    let rows = errors.iter().map(|error| {
        let remark = if error.is_probe { " (a harmless probe)" } else { "" };
        let command = printable(&error.command_in_words()) + remark;
        vec![number(error.total), rate(error.recent), printable(&error.code), command]
    });
    let heads = [">count", ">errors/s", "<code", "<command"];
    [vec!["the commonest errors:".to_owned()], table(&heads, rows)].concat()
}

fn slow_lines(commands: &[SlowCommand]) -> Vec<String> {
    if commands.is_empty() {
        return vec!["no slow commands".to_owned()];
    }
    let now_s = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    let rows = commands.iter().take(SLOW_SHOWN_MAX).map(|command| {
        let shown = |arg: &String| shortened(&show::key(arg.as_bytes()), ARG_SHOWN_MAX);
        let words: Vec<_> = command.args.iter().map(shown).collect();
        let client = format!("{} {}", command.client, command.client_name);
        vec![
            format!("{} s ago", number(now_s.saturating_sub(command.at_ms / 1000))),
            format!("{} ms", number(command.took_us / 1000)),
            printable(&command.server),
            show::value(client.trim_end().as_bytes()),
            command.database.to_string(),
            shortened(&words.join(" "), COMMAND_SHOWN_MAX),
        ]
    });
    let heads = [">when", ">took", "<server", "<client", ">database", "<command"];
    [vec!["the newest slow commands:".to_owned()], table(&heads, rows)].concat()
}

fn shortened(text: &str, count_max: usize) -> String {
    let mut letters = text.chars();
    let start: String = letters.by_ref().take(count_max).collect();
    if letters.next().is_some() { start + "…" } else { start }
}

fn largest_lines(collections: &[LargeCollection]) -> Vec<String> {
    if collections.is_empty() {
        return vec!["no large collections".to_owned()];
    }
    let rows = collections
        .iter()
        .map(|it| vec![size(it.bytes), it.database.to_string(), show::key(it.key.as_bytes())]);
    let heads = [">about", ">database", "<key"];
    [vec!["the largest collections:".to_owned()], table(&heads, rows)].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_single_event_shows_in_a_rate() {
        assert_eq!([0, 1, 99, 100, 35_000].map(rate), ["0", "0.1", "9.9", "10", "3,500"]);
    }
}
