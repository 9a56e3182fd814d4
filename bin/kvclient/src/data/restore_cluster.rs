//! `restore --cluster`: stores the keys of a backup through running servers.

use std::fs::File;
use std::io::{self, BufReader, Cursor, Read, Seek as _, SeekFrom};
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
use transfer::preflight::admission::{Admission, Intake};
use transfer::sources::pipe_copy;
use transfer::sources::source::Amount;
use transfer::sources::source::Source;
use transfer::writer::libraries::Libraries;
use transfer::writer::pieces::Existing;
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

/// Why a backup is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pass {
    /// To learn whether it fits the target's limits. The other pass follows.
    Measuring,
    Storing,
}

/// Returns the keys of a backup from their beginning.
type Reader = Box<dyn FnMut(Pass) -> io::Result<Box<dyn Source>>>;

/// An open backup.
pub(super) struct Backup {
    pub(super) read: Reader,
    /// How much there is in it.
    pub(super) amount: Amount,
    /// Whose keys it has.
    pub(super) contents: Contents,
}

/// Checks the backup at `path` and stores its selected keys, from part `from_part` on. With an
/// `application`, only that one is restored.
pub(crate) fn run(
    client: &mut Client,
    path: &Path,
    from_part: u64,
    application: Option<&str>,
    selection: Selection,
) -> io::Result<Status> {
    if let Err(why) = server_info::adopt_limits(client) {
        return Ok(refuse(&why));
    }
    let signals = &Signals::take_all(client.config().interrupt.clone().unwrap_or_default())?;
    let restore = Restore { path, from_part, application, selection, signals };
    let Prepared { source, amount, rules, admission } = match restore.prepare(client) {
        Ok(prepared) => prepared,
        Err(why) => return Ok(refuse(&why)),
    };
    // The move may have come with an earlier part of this restore, so it is no reason to refuse.
    for scope in &rules.routes.scopes() {
        let moves = Unfinished::find(client, scope);
        for note in moves.notes("Only its follower should write to its databases") {
            complain(&note);
        }
    }
    signals.finish(|| {
        let status = store(client, source, amount, path, rules)?;
        Ok(status.max(admission.confirm(client)))
    })
}

/// A restore that has been asked for.
struct Restore<'a> {
    path: &'a Path,
    from_part: u64,
    application: Option<&'a str>,
    selection: Selection,
    signals: &'a Signals,
}

/// A restore that has passed its checks, and whose applications are there.
struct Prepared {
    source: Box<dyn Source>,
    amount: Amount,
    rules: Rules,
    admission: Admission,
}

impl Restore<'_> {
    fn open(&self, client: &Client) -> Result<Backup, String> {
        let Self { path, from_part, application, .. } = *self;
        let at = self.selection.at.as_deref();
        if is_history(path) {
            let interrupt = client.config().interrupt.clone().unwrap_or_default();
            restore_history::open(path, at, from_part, application, interrupt)
        } else if at.is_some() {
            Err(format!(
                "nothing was restored: --at needs the folder of `backup --follow`, and {} has no history",
                path.display()
            ))
        } else if verify_file::is_file(path) {
            open_file(path).map_err(|error| self.unreadable(&error))
        } else {
            open_folder(path, from_part)
        }
    }

    fn unreadable(&self, error: &io::Error) -> String {
        format!("nothing was restored: {}: {error}", self.path.display())
    }

    /// Makes all checks, and only then adds the missing applications.
    fn prepare(&self, client: &mut Client) -> Result<Prepared, String> {
        let Self { from_part, application, ref selection, .. } = *self;
        let nothing = |why| format!("nothing was restored: {why}");
        let mut backup = self.open(client)?;
        let present = applications_of(client).map_err(nothing)?;
        let contents = backup.contents.clone();
        let mut plan = Plan::new(contents, application, selection, &present).map_err(nothing)?;
        if selection.needs_empty_cluster() && from_part <= 1 {
            check_targets_are_empty(client, &plan)?;
        }

        // An application that is added gets the limit under which the backup had its keys.
        plan.route_present(selection);
        let mut admission = self.examine(client, &mut backup, &plan)?;
        let forecast = admission.decide(selection.accept_risks)?;
        let source = (backup.read)(Pass::Storing).map_err(|error| self.unreadable(&error))?;
        let libraries = provide_applications(client, &mut plan, selection, &present)?;
        plan.notes.iter().for_each(|note| complain(note));
        let rules = Rules {
            scope: Scope::PLAIN,
            routes: plan.routes.clone(),
            libraries,
            moves: Unfinished::default(),
            from: from_part,
            keep_going: false,
            existing: selection.existing(),
            clock: Clock::beside(client),
            forecast,
        };
        let source = Box::new(Selected::new(source, selection, &plan));
        Ok(Prepared { source, amount: backup.amount, rules, admission })
    }

    /// Compares the backup with the policies and limits of the databases that `plan` leads to.
    fn examine(
        &self,
        client: &mut Client,
        backup: &mut Backup,
        plan: &Plan,
    ) -> Result<Admission, String> {
        let mut admission = Admission::begin(client, &plan.routes);
        admission.compare_with_backup(&backup.contents);
        if admission.needs_sizes() && !self.selection.accept_risks {
            let keeps_existing = self.selection.existing() == Existing::Keep;
            let intake = Intake { from: self.from_part, keeps_existing };
            let source = (backup.read)(Pass::Measuring).map_err(|error| self.unreadable(&error))?;
            // A history's moment is built in temporary stores, which an interruption must remove.
            let measure = || {
                admission.measure(client, &mut Selected::new(source, &self.selection, plan), intake)
            };
            self.signals.finish(measure).map_err(|error| self.unreadable(&error))?;
        }
        Ok(admission)
    }
}

/// Returns the target's applications. A user without `admin` is a plain client like any other.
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
fn check_targets_are_empty(client: &mut Client, plan: &Plan) -> Result<(), String> {
    if plan.is_whole {
        check_empty(client)?;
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

/// Opens a pulled backup. A plain file is checked first. A pipe can be read only once, so it waits in
/// a temporary file if it must be measured.
fn open_file(path: &Path) -> io::Result<Backup> {
    let mut file = verify_file::open(path)?;
    let metadata = file.metadata()?;
    let mut is_pipe = !metadata.is_file();
    let mut amount = Amount::Unknown;
    if !is_pipe {
        verify_file::check(&file)?;
        file.rewind()?;
        amount = Amount::Bytes(metadata.len());
    }
    let mut recorder = Recorder { file: &file, bytes: Vec::new() };
    let contents = BackupReader::open(&mut recorder)?.contents;
    let head = recorder.bytes;
    let read = Box::new(move |pass| -> io::Result<Box<dyn Source>> {
        if is_pipe && pass == Pass::Measuring {
            file = pipe_copy::copy(head.as_slice().chain(&file))?;
            is_pipe = false;
        }
        if !is_pipe {
            file.seek(SeekFrom::Start(head.len() as u64))?;
        }
        let input = Cursor::new(head.clone()).chain(file.try_clone()?);
        Ok(Box::new(BackupReader::open(BufReader::new(input))?))
    });
    Ok(Backup { read, amount, contents })
}

/// Keeps what is read of a file, because a pipe cannot give it again.
struct Recorder<'f> {
    file: &'f File,
    bytes: Vec<u8>,
}

impl Read for Recorder<'_> {
    fn read(&mut self, target: &mut [u8]) -> io::Result<usize> {
        let len = self.file.read(target)?;
        self.bytes.extend_from_slice(target.split_at(len).0);
        Ok(len)
    }
}

/// Checks the servers' copies in `folder`, and opens those that are needed.
fn open_folder(folder: &Path, from_part: u64) -> Result<Backup, String> {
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
    let read = Box::new(move |_| -> io::Result<Box<dyn Source>> {
        let same =
            |it: &Chosen| Chosen { folder: it.folder.clone(), slots: it.slots.clone(), ..*it };
        Ok(Box::new(BackupSource::new(copies.iter().map(same).collect(), first_part, from_part)))
    });
    Ok(Backup { read, amount: Amount::Keys(count), contents })
}

/// Checks that databases 0 to 15 have no key.
fn check_empty(client: &mut Client) -> Result<(), String> {
    let first = client.entries().next().transpose().map_err(|error| answer::explain(&error))?;
    let mut has_data = first.is_some();
    if !has_data {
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
