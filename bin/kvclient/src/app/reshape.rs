//! Changes the placement (pinned or spread) of an application that holds keys. The command creates
//! a *sibling*: a second application with the new placement. While the application is closed, its
//! keys are copied into the sibling, and the two are swapped (R159).

use std::io;
use std::path::Path;
use std::time::Duration;

use applications::{Description, Options, Task};
use client::Client;
use cluster::coordinator::ApplicationStatus;
use indicatif::HumanDuration;
use terminal::answer::{Answer, refused};
use terminal::confirmation::confirm;
use terminal::exit_status::complain;
use terminal::show;
use transfer::admin::connection::Admin;
use transfer::admin::report::size;
use transfer::admin::worker::{Worker, check_exchangeable, has_swapped, remove_leftovers};
use transfer::admin::{free_space, placements};
use transfer::compare::copies;
use transfer::connections::routes::Routes;
use transfer::connections::scope::Scope;
use transfer::connections::server_info;
use transfer::sources::redis_keys::RedisKeys;
use transfer::sources::source::Amount;
use transfer::writer::store::{Rules, store_all};

use super::args::Copying;

/// Rough rates at which keys and bytes are copied and compared, per second.
const KEY_COUNT_PER_S: u64 = 20_000;
const LEN_PER_S: u64 = 10 << 20;

/// How far a busy cache usually exceeds its limit: by less than a quarter, or by less than 8 MiB.
const SLACK_DIVISOR: u64 = 4;
const SLACK_LEN_MIN: u64 = 8 << 20;

/// If the application holds keys and `options` ask for the other placement, copies it into that
/// placement. Returns the application's new description.
pub(super) fn run_if_needed(
    admin: &mut Admin<'_>,
    present: &Description,
    options: &Options,
    copying: Copying,
) -> Result<Description, Answer> {
    let name = &present.name;
    let Some(is_pinned) = placements::wanted_placement(Some(present), options) else {
        return Ok(present.clone());
    };
    let task = Task::Reshape { is_pinned };
    let is_begun = present.work.as_ref().is_some_and(|(_, work)| work.task == task);
    if let Some(why) = present.busy().filter(|_| !is_begun) {
        return Err(refused(why.to_string()));
    }
    if !is_begun && placements::placement_of_copy(admin, present, options)?.is_none() {
        remove_leftovers(admin, name)?;
        return Ok(present.clone());
    }
    let was_swapped = has_swapped(present, &task);
    if !was_swapped {
        ask(admin, present, &task, copying)?;
    }

    // Begin the task before checking the free space, because the servers that will hold the copy
    // are known only once the sibling has its databases. Clients notice nothing yet.
    let worker = Worker::begin(admin, name, &task)?;
    if !was_swapped && !copying.empty {
        free_space::check_copy(admin, &worker, empty_flag_advice(present))
            .map_err(|answer| worker.give_up(admin, answer))?;
    }
    let fill = |client: &mut Client, worker: &Worker| copy(client, worker, copying);
    let worker = worker.swap(admin, fill)?;
    let aligned = worker.align_placements(admin);
    worker.end(admin)?;
    aligned?;
    let sibling = worker.target();
    if !sibling.adopted().is_empty() {
        complain(&format!(
            "note: {0} keeps the adopted databases with their keys, until `kvclient app remove {0}`",
            sibling.name
        ));
    }
    admin.get(name)
}

fn may_begin_empty(present: &Description) -> bool {
    present.has_own_rule && present.rule.policy.evicts_any_key()
}

/// Returns the start of the advice for an application whose copy does not fit. It suggests
/// `--empty` if the application may use that flag.
fn empty_flag_advice(present: &Description) -> &'static str {
    if may_begin_empty(present) { "add --empty, or " } else { "" }
}

/// Tells the operator how long the clients will wait, and asks for confirmation.
fn ask(
    admin: &mut Admin<'_>,
    present: &Description,
    task: &Task,
    copying: Copying,
) -> Result<(), Answer> {
    let name = &present.name;
    if copying.empty && !may_begin_empty(present) {
        return Err(refused(format!(
            "--empty is for a cache, and the policy of {name} keeps keys"
        )));
    }
    let mut lines = Vec::from_iter(check_exchangeable(admin.client, present, task)?);
    let counted = admin.stats()?.items.into_iter().find(|it| it.name == *name);
    if !copying.empty && counted.as_ref().is_some_and(ApplicationStatus::evicts_for_room) {
        let empty_flag_advice = empty_flag_advice(present);
        return Err(refused(format!(
            "{name} evicts keys for lack of space, so a copy of it would fill its servers; {empty_flag_advice}first give them more memory or disk"
        )));
    }
    if !copying.empty && counted.as_ref().is_some_and(is_shrinking) {
        return Err(refused(format!(
            "{name} is still evicting keys down to its limit; run this again when it has done that"
        )));
    }
    let (key_count, len) = counted.map_or((0, 0), |it| (it.keys, it.bytes));
    let data = format!("{} with {}", show::count(key_count, "key"), size(len));
    let wait = Duration::from_secs(1 + key_count / KEY_COUNT_PER_S + len / LEN_PER_S);
    lines.push(if copying.empty {
        format!("{name} loses its {data}, and its clients connect again")
    } else {
        format!(
            "{name} has {data}. Its clients wait for about {} while these are copied, and get errors after 4 s",
            HumanDuration(wait)
        )
    });
    if copying.yes {
        lines.iter().for_each(|line| complain(&format!("note: {line}")));
        return Ok(());
    }
    confirm(&lines, &format!("This changes the placement of {name}."))
}

/// Returns whether a cache is still evicting down to a lowered limit: it exceeds the limit by more
/// than its writes explain. The copy must wait until then, because copying stops eviction, and the
/// lower limit would free no space.
fn is_shrinking(cache: &ApplicationStatus) -> bool {
    let slack_len = (cache.max_bytes / SLACK_DIVISOR).max(SLACK_LEN_MIN);
    let is_far_over = cache.bytes.saturating_sub(cache.max_bytes) > slack_len;
    cache.recent.evictions > 0 && cache.max_bytes > 0 && is_far_over
}

/// Copies the keys, libraries and indexes of a closed application to its sibling, and then verifies
/// the copied keys.
fn copy(client: &mut Client, worker: &Worker, copying: Copying) -> Result<(), Answer> {
    let failed = |error: io::Error| refused(format!("cannot copy the keys: {error}"));
    server_info::adopt_limits(client).map_err(refused)?;
    let original = worker.own_scope();
    let sibling = Scope::from(worker.target().clone());
    let mut connection = original.beside(client).map_err(failed)?;
    let mut sources = connection.libraries().map_err(failed)?;
    // Copy only as many databases as the sibling has. The application keeps any further ones
    // (R185).
    for database in 0..sibling.database_count() {
        let indexes = connection.indexes_of(database).map_err(failed)?;
        sources.extend(indexes.iter().map(|index| index.to_source()));
    }
    let database_count = if copying.empty { 0 } else { sibling.database_count() };
    let databases: Vec<u8> = (0..database_count).collect();
    let keys = RedisKeys::of_own_databases(connection, &databases).map_err(failed)?;
    let rules = Rules::for_sibling(client, &sibling, Routes::within(&sibling), sources);
    let source_name = Path::new(&worker.progress.application.name);
    match store_all(client, Box::new(keys), Amount::Unknown, source_name, rules) {
        Err(it) if !it.is_all_stored => {
            return Err(Answer::failed(it.status, "not all keys and indexes could be copied"));
        }
        // Ignore a failure after all keys are stored: there may be no memory for a second copy of
        // an index, and the original's index is about to be removed.
        _ => {}
    }
    if copying.empty {
        return Ok(());
    }
    copies::check(client, &original, &sibling).map_err(failed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cache_is_shrinking_only_while_it_evicts_and_is_past_its_slack() {
        const MIB: u64 = 1 << 20;
        for (max_bytes, bytes, evictions, expected) in [
            (100 * MIB, 125 * MIB, 1, false),
            (100 * MIB, 125 * MIB + 1, 1, true),
            (MIB, 9 * MIB, 1, false),
            (MIB, 9 * MIB + 1, 1, true),
            (MIB, 900 * MIB, 0, false),
            (0, 900 * MIB, 1, false),
        ] {
            let mut cache = ApplicationStatus { max_bytes, bytes, ..ApplicationStatus::default() };
            cache.recent.evictions = evictions;
            assert_eq!(is_shrinking(&cache), expected, "{max_bytes} {bytes} {evictions}");
        }
    }
}
