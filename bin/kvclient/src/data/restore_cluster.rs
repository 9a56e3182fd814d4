//! `restore --cluster`: stores the keys of a backup through running servers.

use std::io::{self, BufReader, Seek as _};
use std::path::Path;

use applications::{Description, Stage};
use client::Client;

use crate::answer;
use crate::offline;
use terminal::exit_status::{Status, complain};
use terminal::show;
use terminal::signals::Signals;
use transfer::connections::clock::Clock;
use transfer::connections::redis_connection::{RedisConnection, unless_refused};
use transfer::connections::scope::{self, Scope};
use transfer::connections::server_info;
use transfer::histories::disk_folder::is_history;
use transfer::moves::unfinished::Unfinished;
use transfer::preflight::forecast::Forecast;
use transfer::sources::source::Amount;
use transfer::sources::source::Source;
use transfer::writer::libraries::Libraries;
use transfer::writer::store::{Rules, store};

use super::restore_applications;
use super::restore_history;
use super::restore_plan::{Plan, Wanted};
use super::selection::{Selected, Selection};
use super::verify_file;
use transfer::formats::backup_contents::Contents;
use transfer::formats::backup_file::BackupReader;
use transfer::formats::backup_manifest::{self, Manifest, Slots};
use transfer::sources::cluster::backup_source::{self, BackupSource, Chosen};
use transfer::sources::cluster::saved_applications;

const WITH_DATA: &str = "--keep-existing restores the keys that it lacks, and --replace also overwrites those that it has";

/// An open backup, how much there is in it, and whose keys they are.
pub(super) type Opened = (Box<dyn Source>, Amount, Contents);

/// Checks the backup at `path` and stores its selected keys, from part `from_part` on. With an
/// `application`, only that one is restored.
pub(crate) fn run(
    client: &mut Client,
    path: &Path,
    from_part: u64,
    application: Option<&str>,
    selection: Selection,
) -> io::Result<Status> {
    let has_pieces = match server_info::adopt_limits(client) {
        Ok(has_pieces) => has_pieces,
        Err(error) => return Ok(refuse(&answer::explain(&error))),
    };
    let at = selection.at.as_deref();
    let opened = if is_history(path) {
        let interrupt = client.config().interrupt.clone().unwrap_or_default();
        restore_history::open(path, at, from_part, application, interrupt)
    } else if at.is_some() {
        Err(format!(
            "nothing was restored: --at needs the folder of `backup --follow`, and {} has no history",
            path.display()
        ))
    } else if verify_file::is_file(path) {
        open_file(path).map_err(|why| format!("nothing was restored: {}: {why}", path.display()))
    } else {
        open_folder(path, from_part)
    };
    let planned = opened.and_then(|(source, amount, contents)| {
        let nothing = |why| format!("nothing was restored: {why}");
        let present =
            if has_pieces { applications_of(client).map_err(nothing)? } else { Vec::new() };
        let mut plan = Plan::new(contents, application, &selection, &present).map_err(nothing)?;
        if selection.needs_empty_cluster() && from_part <= 1 {
            check_targets_are_empty(client, &plan, has_pieces)?;
        }
        let libraries = provide_applications(client, &mut plan, &selection, &present)?;
        Ok((source, amount, plan, libraries))
    });
    let (source, amount, Plan { routes, refusals, is_whole, notes, .. }, libraries) = match planned
    {
        Ok(planned) => planned,
        Err(why) => return Ok(refuse(&why)),
    };
    notes.iter().for_each(|note| complain(note));
    // The move may have come with an earlier part of this restore, so it is no reason to refuse.
    for scope in routes.scopes().iter().filter(|_| has_pieces) {
        let moves = Unfinished::find(client, scope);
        for note in moves.notes("Only its follower should write to its databases") {
            complain(&note);
        }
    }
    let rules = Rules {
        scope: Scope::PLAIN,
        routes: routes.clone(),
        libraries,
        moves: Unfinished::default(),
        from: from_part,
        keep_going: false,
        has_pieces,
        existing: selection.existing(),
        clock: if has_pieces { Clock::beside(client) } else { Clock::LOCAL },
        forecast: if has_pieces { Forecast::read(client, &routes) } else { Forecast::default() },
    };
    let source = Box::new(Selected {
        source,
        selection,
        routes,
        refused: refusals.into_iter().map(|(database, why)| (database, (why, 0))).collect(),
        has_libraries: is_whole,
        moves: Unfinished::default(),
    });
    let signals = Signals::take_all(client.config().interrupt.clone().unwrap_or_default())?;
    signals.finish(|| store(client, source, amount, path, rules))
}

/// Returns the target's applications. An older server has none, and a user without `admin` is a
/// plain client like any other.
fn applications_of(client: &mut Client) -> Result<Vec<Description>, String> {
    let listed = RedisConnection::beside(client).and_then(|mut own| scope::applications(&mut own));
    let listed = unless_refused(listed).map(Option::unwrap_or_default);
    listed.map_err(|error| format!("cannot read the list of applications: {error}"))
}

/// Adds the wanted applications that are missing, and gives each its routes. Returns their libraries.
fn provide_applications(
    client: &mut Client,
    plan: &mut Plan,
    selection: &Selection,
    present: &[Description],
) -> Result<Vec<Libraries>, String> {
    // Only a whole restore speaks for the plain databases. Otherwise an empty one may be a queue's.
    let mut free = Vec::new();
    if plan.is_whole && !plan.wanted.is_empty() {
        free = restore_applications::free_databases(client, present)
            .map_err(|error| format!("nothing was restored: {error}"))?;
    }
    let mut libraries = Vec::new();
    for wanted in std::mem::take(&mut plan.wanted) {
        let scope = restore_applications::provide(client, &wanted, &free)
            .map_err(|why| format!("no key was restored: {why}"))?;
        plan.route(&wanted.saved, &scope, selection);
        if !selection.is_partial() {
            libraries.push(Libraries { scope, sources: wanted.saved.libraries });
        }
    }
    Ok(libraries)
}

/// Checks that the plain databases and the applications that get keys have none.
fn check_targets_are_empty(
    client: &mut Client,
    plan: &Plan,
    has_pieces: bool,
) -> Result<(), String> {
    if plan.is_whole {
        check_empty(client, has_pieces)?;
    }
    for Wanted { name, present, .. } in &plan.wanted {
        let Some(present) = present.clone().filter(|it| it.stage == Stage::Ready) else { continue };
        let counts = Scope::from(present).beside(client).and_then(|mut own| own.key_counts());
        if counts.map_err(|error| error.to_string())?.iter().any(|(_, count)| *count > 0) {
            return Err(format!("the application {name} has data; {WITH_DATA}"));
        }
    }
    Ok(())
}

/// Opens a pulled backup. A plain file is checked first; a pipe can be read only once.
fn open_file(path: &Path) -> io::Result<Opened> {
    let mut file = verify_file::open(path)?;
    let metadata = file.metadata()?;
    let mut amount = Amount::Unknown;
    if metadata.is_file() {
        verify_file::check(&file)?;
        file.rewind()?;
        amount = Amount::Bytes(metadata.len());
    }
    let reader = BackupReader::open(BufReader::new(file))?;
    let contents = reader.contents.clone();
    Ok((Box::new(reader), amount, contents))
}

/// Checks the servers' copies in `folder`, and opens those that are needed.
fn open_folder(folder: &Path, from_part: u64) -> Result<Opened, String> {
    let manifest = Manifest::find(folder)?;
    let (copies, missing) = choose(folder, &manifest);
    if !missing.is_empty() {
        return Err(format!(
            "nothing was restored: {} are in no copy that is there and whole. Copy the folders of this backup from the servers' machines \
             to {}",
            show::count(missing.len(), "slot"),
            folder.display()
        ));
    }
    let first_part = first_part(&copies);
    if from_part > 1 && from_part / PART_COUNT_MAX != first_part / PART_COUNT_MAX {
        return Err(
            "nothing was restored: other copies are there, or whole, than in the restore that ended at this part. Begin again without --from-part. --keep-existing overwrites nothing, and so keeps a collection that a restore without it has cut short; --replace overwrites all keys that the backup has".into(),
        );
    }
    let count = copies.iter().map(|chosen| expected_count(&manifest, chosen)).sum();
    let folders: Vec<_> = copies.iter().map(|copy| (copy.folder.as_path(), &copy.slots)).collect();
    let contents = saved_applications::of_folders(&folders);
    let contents = contents.map_err(|why| format!("nothing was restored: {why}"))?;
    Ok((Box::new(BackupSource::new(copies, first_part, from_part)), Amount::Keys(count), contents))
}

/// Checks that databases 0 to 15 have no key.
fn check_empty(client: &mut Client, has_databases: bool) -> Result<(), String> {
    let first = client.entries().next().transpose().map_err(|error| answer::explain(&error))?;
    let mut has_data = first.is_some();
    if has_databases && !has_data {
        let counts = RedisConnection::beside(client).and_then(|mut own| own.key_counts());
        has_data = counts.map_err(|error| error.to_string())?.iter().any(|(_, count)| *count > 0);
    }
    if has_data { Err(format!("the cluster has data; {WITH_DATA}")) } else { Ok(()) }
}

/// More than the parts of a backup.
const PART_COUNT_MAX: u64 = 1_000_000;

/// Returns the number before that of the first part. Its upper digits tell the choice of copies from others, in which the same part may have other
/// entries.
fn first_part(copies: &[Chosen]) -> u64 {
    let numbers = copies.iter().flat_map(|copy| {
        let slots = copy.slots.iter().map(|slot| u64::from(*slot));
        std::iter::once(u64::try_from(copy.index).unwrap_or(u64::MAX)).chain(slots)
    });
    let sum = numbers.fold(7, |sum: u64, number| (sum * 31 + number) % 9_973);
    (sum + 1) * PART_COUNT_MAX
}

/// Chooses copies that are there and whole and have all slots together, as few as possible. Also returns the slots that none has.
fn choose(folder: &Path, manifest: &Manifest) -> (Vec<Chosen>, Slots) {
    let copies = manifest.copies.iter().enumerate();
    let mut there: Vec<Chosen> = copies
        .map(|(index, copy)| Chosen { index, folder: folder.join(&copy.name), slots: copy.slots() })
        .filter(|copy| copy.folder.is_dir())
        .collect();
    let (mut chosen, mut left) = (Vec::new(), backup_manifest::all_slots());
    while !left.is_empty() {
        there.iter_mut().for_each(|copy| copy.slots.retain(|slot| left.contains(slot)));
        // Of several with as many slots the first, so that another run chooses the same.
        there.sort_by_key(|copy| (copy.slots.len(), std::cmp::Reverse(copy.index)));
        let Some(best) = there.pop().filter(|copy| !copy.slots.is_empty()) else { break };
        if is_whole(&best.folder) && is_settled(&best.folder) {
            left.retain(|slot| !best.slots.contains(slot));
            chosen.push(best);
        }
    }
    chosen.sort_by_key(|copy| copy.index);
    (chosen, left)
}

/// Checks every checksum of a copy, and reports damage.
fn is_whole(folder: &Path) -> bool {
    let why = match offline::check(folder) {
        Ok(report) if report.is_clean() => return true,
        Ok(_) => "it is damaged; `kvclient verify` says where".to_owned(),
        Err(error) => error.to_string(),
    };
    complain(&format!("{} is not used: {why}", folder.display()));
    false
}

/// Checks a copy that was not cut (R49) for open votes, and reports what it finds. In a copy that was,
/// the slots with open votes are not listed as complete.
fn is_settled(folder: &Path) -> bool {
    let may_split = backup_manifest::label_of(folder).map(|label| label.may_split_transactions);
    let found =
        if may_split == Some(false) { Ok(false) } else { backup_source::has_open_vote(folder) };
    let shown = folder.display();
    match &found {
        Ok(true) => complain(&format!(
            "{shown} is not used: it has half a transaction, because it was not made by `backup --cluster` of version 0.1.5 or later"
        )),
        Ok(false) if may_split == Some(true) => complain(&format!(
            "{shown} was not made by `backup --cluster` of version 0.1.5 or later: transactions of that moment may be restored in part"
        )),
        Ok(false) => {}
        Err(error) => complain(&format!("{shown} is not used: {error}")),
    }
    matches!(found, Ok(false))
}

/// Returns about how many keys are read from a copy, for the progress bar.
fn expected_count(manifest: &Manifest, chosen: &Chosen) -> u64 {
    let Some(copy) = manifest.copies.get(chosen.index) else { return 0 };
    let part = |count: usize| u64::try_from(count).unwrap_or(u64::MAX);
    let all = part(copy.slots().len()).max(1);
    copy.keys.saturating_mul(part(chosen.slots.len())).checked_div(all).unwrap_or_default()
}

fn refuse(message: &dyn std::fmt::Display) -> Status {
    complain(message);
    Status::Refused
}
