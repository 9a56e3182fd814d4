//! `verify HISTORY`: checks all files of a history (a continuous backup), builds restore points,
//! and lists their times (R135).
//!
//! A history's files are *bases* (copies of all records) and *increments* (changes). A base and the
//! increments that follow it form a *chain*.

use std::io::{self, Write};
use std::path::Path;

use client::Interrupt;
use eviction::Databases;
use history::{Audit, Catalog, Fault, FileName, Flaw, Folder, RestorePoint, Search};
use indicatif::HumanBytes;
use terminal::exit_status::{Status, complain};
use terminal::signals::Signals;
use terminal::{progress, show};
use transfer::backups::checks::shown_application;
use transfer::histories::proof;
use transfer::histories::restore_point_store::Survey;
use transfer::histories::times::Now;
use transfer::restores::history_point::{
    foreign_files, lacking, left_out_caches, shown_span, shown_store,
};

/// Maximum number of attempts at a check. A check is repeated if the recorder deleted old files
/// meanwhile.
const TRY_COUNT: usize = 3;

/// Which files of a history are checked.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Extent {
    All,
    /// The files of the newest restore point. No others are fetched from a remote (R169).
    Newest,
}

/// The history to check.
pub(super) struct History<'a, F> {
    pub(super) folder: F,
    /// Lists the history's files again, if possible.
    pub(super) reopen: &'a dyn Fn() -> Option<F>,
    /// Whether the history is at a remote, where a base arrives later than the increments that
    /// refer to it.
    pub(super) is_remote: bool,
}

/// Checks a history, and reports the result.
pub(super) fn run(
    history: History<'_, impl Folder>,
    path: &Path,
    extent: Extent,
    interrupt: &Interrupt,
    out: &mut impl Write,
) -> io::Result<Status> {
    let oldest = |folder: &dyn Folder| Catalog::read(folder).ok()?.files.into_keys().next();
    // The folder must be dropped before a signal ends the program, because that deletes the local
    // copies of a remote's files.
    Signals::take_all(interrupt.clone())?.finish(move || {
        let History { mut folder, reopen, is_remote } = history;
        let mut try_count = 0;
        loop {
            let oldest_before = oldest(&folder);
            let (lines, problems) = Check::begin(&folder, is_remote, interrupt)
                .and_then(|check| match extent {
                    Extent::All => check.run(),
                    Extent::Newest => check.run_for_newest(),
                })
                .unwrap_or_else(|error| (Vec::new(), vec![error.to_string()]));
            try_count += 1;
            if !problems.is_empty()
                && try_count < TRY_COUNT
                && let Some(listed) = reopen()
                && oldest(&listed) != oldest_before
            {
                folder = listed;
                continue;
            }
            return report(&lines, &problems, path, out);
        }
    })
}

fn report(
    lines: &[String],
    problems: &[String],
    path: &Path,
    out: &mut impl Write,
) -> io::Result<Status> {
    lines.iter().try_for_each(|line| writeln!(out, "{line}"))?;
    problems.iter().for_each(|problem| complain(&format!("{}: {problem}", path.display())));
    Ok(if problems.is_empty() { Status::Done } else { Status::Refused })
}

/// A check in progress.
struct Check<'f> {
    folder: &'f dyn Folder,
    is_remote: bool,
    audit: Audit<'f>,
    now: Now,
    interrupt: &'f Interrupt,
    lines: Vec<String>,
    problems: Vec<String>,
    /// Whether any of the problems is a bad file.
    has_bad_files: bool,
}

impl<'f> Check<'f> {
    fn begin(
        folder: &'f dyn Folder,
        is_remote: bool,
        interrupt: &'f Interrupt,
    ) -> io::Result<Self> {
        let audit = Audit::begin(folder)?;
        let now = Now::local();
        Ok(Self {
            folder,
            is_remote,
            audit,
            now,
            interrupt,
            lines: Vec::new(),
            problems: Vec::new(),
            has_bad_files: false,
        })
    }

    /// Checks the files of the newest restore point. Returns the report's lines, and the problems.
    fn run_for_newest(mut self) -> io::Result<(Vec<String>, Vec<String>)> {
        // Count as problems only the faults that prevent restoring the newest point. Old files may
        // have been archived.
        let (newest, files) = if let Search::Found(plan) = self.audit.search(None) {
            let unneeded = |fault| format!("{fault}. The newest restore point does not need it");
            self.lines.extend(self.audit.faults().into_iter().map(unneeded));
            self.lines.extend(foreign_files(&self.audit.catalog));
            (Some(plan.restore_point), plan.files)
        } else {
            self.report_files();
            (self.audit.catalog.newest_restore_points().last().copied(), Vec::new())
        };
        if let Some(restore_point) = newest {
            self.examine(restore_point)?;
        }
        let len = files.iter().filter_map(|name| self.audit.catalog.files.get(name)).sum();
        let files = show::count(files.len(), "file");
        Ok(self
            .conclude(&format!("the newest restore point, {files}, {}", HumanBytes(len)), newest))
    }

    /// Checks all files. Returns the lines of the report, and the problems.
    fn run(mut self) -> io::Result<(Vec<String>, Vec<String>)> {
        let files = self.audit.catalog.files.clone();
        let len = files.values().sum();
        let progress = progress::bar(progress::BYTES, "checking", Some(len));
        self.folder.prefetch(&Vec::from_iter(files.keys().copied()));
        for (name, len) in &files {
            if self.interrupt.is_raised() {
                return Err(io::Error::other("interrupted"));
            }
            self.audit.check(*name);
            progress.inc(*len);
        }
        progress.finish_and_clear();
        self.report_files();
        let restore_points = self.audit.catalog.restore_points();
        let newest = restore_points.last().copied();
        if let Some(restore_point) = newest {
            self.examine(restore_point)?;
        }
        let is_pair =
            |pair: &&[RestorePoint]| matches!(pair, [old, new] if old.increment == new.increment);
        if let Some(&[old, new]) = restore_points.windows(2).rfind(is_pair) {
            self.compare([old, new])?;
        }
        let spans = self.audit.catalog.spans();
        self.lines.extend(spans.iter().map(|span| shown_span(span, &self.now)));
        let files = show::count(files.len(), "file");
        Ok(self.conclude(&format!("the history, {files}, {}", HumanBytes(len)), newest))
    }

    /// Adds the list of stores and the verdict to the report. `checked` describes the checked
    /// files, for the verdict's text.
    fn conclude(
        mut self,
        checked: &str,
        newest: Option<RestorePoint>,
    ) -> (Vec<String>, Vec<String>) {
        let stores = self.audit.stores();
        if stores.len() > 1 {
            self.lines.extend(stores.iter().map(|store| shown_store(store, &self.now)));
        }
        let verdict = match self.problems.len() {
            0 => "no damage".to_owned(),
            count => show::count(count, "problem"),
        };
        self.lines.push(format!("checked {checked}: {verdict}"));
        match newest.map(|restore_point| self.now.show(restore_point.time_ms())) {
            None => self.problems.push(
                "there is no restore point yet; the first one follows when a base is complete"
                    .to_owned(),
            ),
            Some(last) if self.has_bad_files => {
                self.problems.push(format!("the last usable restore point is {last}"));
            }
            Some(_) => {}
        }
        (self.lines, self.problems)
    }

    /// Reports the bad files, and the chains without a restore point.
    fn report_files(&mut self) {
        let faults = self.audit.faults();
        let is_newest_whole = matches!(self.audit.search(None), Search::Found(_));
        for fault in faults {
            if is_newest_whole && self.is_under_way(&fault) {
                self.lines.push(format!(
                    "{fault}. It may be under way, and no restore point needs it yet"
                ));
            } else {
                self.problems.push(fault.to_string());
            }
        }
        let catalog = &self.audit.catalog;
        self.problems.extend(foreign_files(catalog));
        self.has_bad_files = !self.problems.is_empty();
        let restore_points = catalog.newest_restore_points();
        let names: Vec<FileName> = catalog.files.keys().copied().collect();
        for chain in names.chunk_by(|one, next| one.chain == next.chain) {
            let Some(first) = chain.first() else { continue };
            if restore_points.iter().all(|restore_point| restore_point.base.chain != first.chain) {
                self.lines.push(format!("the chain that begins with {first} has no restore point"));
            }
        }
    }

    /// Returns whether a fault only means that the newest base has not been uploaded to the remote
    /// yet.
    fn is_under_way(&self, Fault { file, flaw }: &Fault) -> bool {
        let mut later = self.audit.catalog.files.range(file..).map(|(name, _)| name);
        self.is_remote
            && file.is_base()
            && matches!(flaw, Flaw::Missing { .. })
            && !later.any(|name| name.is_base())
    }

    /// Builds a restore point, and reports what it holds.
    fn examine(&mut self, restore_point: RestorePoint) -> io::Result<()> {
        let Some(plan) = self.audit.plan(restore_point) else { return Ok(()) };
        let survey = Survey::of(self.folder, &plan)?;
        let examined = proof::examine(self.folder, &plan, &survey, self.interrupt)?;
        let key_count =
            |database: &u8| examined.key_counts.get(usize::from(*database)).map_or(0, |it| *it);
        for database in survey.contents.plain.iter().filter(|database| key_count(database) > 0) {
            self.lines
                .push(format!("database {database}: {}", show::count(key_count(database), "key")));
        }
        for application in &survey.contents.applications {
            let keys = show::count(application.databases.iter().map(key_count).sum::<u64>(), "key");
            self.lines.push(format!("{}, {keys}", shown_application(application)));
        }
        let left_out = Databases(plan.left_out);
        self.lines.extend(left_out_caches(&survey.contents, left_out, None));
        self.problems.extend(lacking(&survey.contents, left_out, |_| true));
        let time = self.now.show(restore_point.time_ms());
        self.lines
            .push(format!("built the newest restore point, {time}, and read its collections"));
        self.problems.extend(examined.broken.iter().map(|why| format!("at {time}, {why}")));
        Ok(())
    }

    /// Builds the same restore point from two different bases, and reports whether the results
    /// agree.
    fn compare(&mut self, restore_points: [RestorePoint; 2]) -> io::Result<()> {
        let [Some(old), Some(new)] =
            restore_points.map(|restore_point| self.audit.plan(restore_point))
        else {
            return Ok(());
        };
        let time = self.now.show(new.restore_point.time_ms());
        let bases = format!("{} and from {}", old.restore_point.base, new.restore_point.base);
        let differences = proof::compare(self.folder, [old, new], self.interrupt)?;
        if differences.count == 0 {
            self.lines.push(format!("the restore point {time} is the same from {bases}"));
        } else {
            self.problems.push(format!(
                "the restore point {time} differs from {bases} in {}, such as {}. The restore points before the second base may be wrong",
                show::count(differences.count, "record"),
                differences.named.join(", ")
            ));
        }
        Ok(())
    }
}
