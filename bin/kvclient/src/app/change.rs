//! `app set` and `app remove`: change an application's settings, or delete it with its keys.

use applications::{Description, Options};
use terminal::answer::Answer;
use terminal::confirmation::confirm;
use terminal::show;
use transfer::admin::connection::{Admin, Unconfirmed};
use transfer::admin::ecs::is_cluster;
use transfer::admin::placements;
use transfer::admin::removal::{release, remove_now};
use transfer::admin::report::{Report, joined, size};

use super::args::Copying;
use super::reshape;

/// Runs `app set`.
pub(super) fn set(
    admin: &mut Admin<'_>,
    name: &str,
    options: &Options,
    copying: Copying,
) -> Result<Report, Answer> {
    let present = admin.get_ready(name)?;
    let failure = apply(admin, &present, options, copying)?;
    let report = Report::of(&admin.get(name)?, "is set", is_cluster(admin.client)?);
    Ok(Report { failure, ..report })
}

/// Applies the settings in `options` to an application that is ready.
pub(super) fn apply(
    admin: &mut Admin<'_>,
    present: &Description,
    options: &Options,
    copying: Copying,
) -> Result<Unconfirmed, Answer> {
    let present = &reshape::run_if_needed(admin, present, options, copying)?;
    placements::prepare(admin, &present.name, options, Some(present))?;
    let failure = admin.change(&["SET", &present.name, &placements::to_json(options)])?;
    let held_count = present.databases.len() + present.reserved.len();
    if options.database_count.is_some_and(|it| usize::from(it) < held_count) {
        release(admin, present);
    }
    Ok(failure)
}

/// Runs `app remove`.
pub(super) fn remove(admin: &mut Admin<'_>, name: &str, is_agreed: bool) -> Result<Report, Answer> {
    let present = admin.get(name)?;
    if !is_agreed {
        confirm(&losses(admin, &present), &format!("This deletes all keys of {name} for good."))?;
    }
    remove_now(admin, &present)?;
    let lines = vec![format!("{name} is removed, and its keys are deleted")];
    Ok(Report::new(lines, serde_json::json!({ "name": name, "stage": "removed" })))
}

/// Describes the keys and connections that a removal would destroy.
fn losses(admin: &mut Admin<'_>, present: &Description) -> Vec<String> {
    let name = &present.name;
    let counted = admin.stats().into_iter().flat_map(|all| all.items);
    let mut lines = vec![match counted.into_iter().find(|it| it.name == *name) {
        Some(it) => format!(
            "{name} has {} with {}, and {}",
            show::count(it.keys, "key"),
            size(it.bytes),
            show::count(it.connections, "connection")
        ),
        None => format!("the keys of {name} could not be counted"),
    }];
    let adopted: Vec<_> =
        present.adopted().iter().map(|database| format!("database {database}")).collect();
    if !adopted.is_empty() {
        lines.push(format!(
            "the keys of {} go too, also for clients without an application",
            joined(&adopted)
        ));
    }
    lines
}
