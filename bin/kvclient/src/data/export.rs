//! `export`: writes every entry to a file, for `import`, for other programs, or for people to read. `transfer::formats` has the formats.
//!
//! Entries are fetched in pages. The size of the next page follows from the last one, so that a page has about [`PAGE_LEN_GOAL`]
//! bytes whatever the length of the values. An export is not a snapshot: if an entry is written during the export, its old or its
//! new state may appear. An entry that is not changed always appears, and appears twice only if its slot moved. A file gets its name
//! only when it is complete and synced.
//!
//! A Redis dump is a snapshot, and has its own way: [`export_dump`].
//!
//! A scan returns neither ends nor versions. They are asked for key by key, and the value with them, so that both belong together.
//!
//! A scan has only the strings of database 0. The other keys follow in pieces, over Redis's protocol.
//! A scan reaches no application, so all keys of an application come that way.
//!
//! The databases that the user may not use are left out silently, like the keys that it may not read.
//!
//! Only a whole export gets the file's name (R153):
//!
//! | the export lacks | the file | exit code |
//! |---|---|---|
//! | what `--without` names, or what `--format put` cannot hold | is replaced | 0 |
//! | other data that it cannot hold | stays as it is | 1 |
//! | keys that cannot be read | stays as it is; the rest is kept under a name with `incomplete` | 1 |

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, BufWriter, IsTerminal as _, Write};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use clap::{Parser, ValueEnum as _};
use client::{Client, Error};
use indicatif::ProgressBar;

use super::details::Details;
use super::export_dump;
use crate::announcement::announce;
use crate::answer::{self, Answer};
use terminal::exit_status::{Status, complain};
use terminal::progress;
use terminal::show;
use transfer::connections::redis_connection::{DENIED_DATABASE, RedisConnection};
use transfer::connections::scope::Scope;
use transfer::connections::server_info;
use transfer::formats::format::Format;
use transfer::formats::part::Part;
use transfer::keys::entry::{End, Entry, Found};
use transfer::moves::unfinished::Unfinished;
use transfer::sinks::entry_writer::{EntryWriter, Extras};
use transfer::sinks::omissions::{self, Omission, Omittable};
use transfer::sinks::rdb_sink::Loader;
use transfer::sources::redis_keys::{RedisKeys, Wanted};
use transfer::sources::source::Source as _;

/// The arguments of `export`.
#[derive(Clone, Debug, PartialEq, Eq, Parser)]
pub(crate) struct ExportArgs {
    /// Only entries whose key begins with this. All are read, so it takes as long.
    #[arg(long, value_name = "PREFIX", default_value = "", hide_default_value = true)]
    prefix: OsString,
    /// The format; only jsonl and rdb hold collections and databases 1 to 15. Naming put asks for the strings of database 0 alone, without expiry times [default: by the file's name: .csv, .tsv, .jsonl, .rdb; else put].
    #[arg(long, value_enum)]
    format: Option<Format>,
    /// Leave these parts out. An export that would lack any other is refused.
    #[arg(long, value_enum, value_name = "PART[,PART...]", value_delimiter = ',')]
    without: Vec<Omittable>,
    /// Also write the version of each value. Not in the format put.
    #[arg(long)]
    with_version: bool,
    /// The server that will load a Redis dump. Always name Redis 5 or 6. For other servers, the
    /// export says when it needs this option.
    #[arg(long, value_enum, value_name = "SERVER")]
    load_into: Option<Loader>,
    /// The file, or - for standard output. Replaced when the export is complete.
    file: PathBuf,
}

/// The bytes that a page should have, so that round trips hardly matter.
const PAGE_LEN_GOAL: usize = 4 * 1024 * 1024;

/// The records of the first page. Even if all have the longest value, they fit into memory.
const PAGE_COUNT_FIRST: u32 = 16;

/// The most records of a page: as many as a server returns.
const PAGE_COUNT_MAX: u32 = protocol::SCAN_COUNT_MAX;

/// How many bytes are collected for one write.
const WRITE_LEN: usize = 1024 * 1024;

/// Why a format leaves out other keys.
const ONLY_STRINGS: &str = "this format holds only the strings of database 0";

impl ExportArgs {
    /// Returns whether it writes a plain file, and not to a pipe or a device.
    pub(crate) fn is_to_file(&self) -> bool {
        self.file != Path::new("-") && (self.file.is_file() || !self.file.exists())
    }
}

/// The outcome of an export.
#[derive(Debug, Default)]
pub(crate) struct Exported {
    status: Status,
    /// Errors, and what the user should know.
    remarks: Vec<String>,
    /// The last line, if something was written.
    summary: Option<String>,
}

impl Exported {
    /// Reports it on standard error, because standard output may contain the export itself.
    pub(crate) fn tell(self) -> Status {
        self.remarks.iter().for_each(|remark| complain(remark));
        self.summary.iter().for_each(|summary| drop(writeln!(io::stderr(), "{summary}")));
        self.status
    }

    fn failed(status: Status, why: String) -> Self {
        Self { status, remarks: vec![why], summary: None }
    }
}

/// Parses the words after `export` at the prompt. Returns `None` if they are wrong.
pub(crate) fn parse(words: &[String]) -> Option<ExportArgs> {
    let words = std::iter::once("export").chain(words.iter().map(String::as_str));
    ExportArgs::try_parse_from(words).ok().filter(|args| args.file != Path::new("-"))
}

/// Exports, and returns the outcome for the prompt or a pipe.
pub(crate) fn answer(client: &mut Client, args: &ExportArgs, application: Option<&str>) -> Answer {
    let exported = run(client, args, application);
    let lines: Vec<String> = exported.summary.into_iter().chain(exported.remarks).collect();
    let (short, status) = (Some(lines.join("; ")), exported.status);
    Answer { status, is_error: status != Status::Done, ..Answer::table(lines, short) }
}

/// Writes every entry to a file, or to standard output.
pub(crate) fn run(client: &mut Client, args: &ExportArgs, application: Option<&str>) -> Exported {
    let scope = match Scope::of(client, application) {
        Ok(scope) => scope,
        Err(why) => return Exported::failed(Status::Refused, why),
    };
    let path = args.file.as_path();
    let form = Form::of(args, &scope);
    if let Some(why) = misuse(args, form) {
        return Exported::failed(Status::Usage, why.to_owned());
    }
    if let Err(why) = server_info::fetch(client) {
        return Exported::failed(Status::Refused, format!("{why}; nothing was exported"));
    }
    announce(client, "export", application);
    let is_stdout = path == Path::new("-");
    let name = if is_stdout { "standard output".into() } else { path.display().to_string() };
    let written = foresee(client, form).and_then(|foreseen| {
        if !foreseen.omissions.is_empty() {
            Ok(Written { outcome: Outcome::Withheld, ..foreseen })
        } else if is_stdout {
            Ok(export(client, io::stdout().lock(), form)?.after(foreseen))
        } else {
            to_file(client, path, form, foreseen)
        }
    });
    match written {
        Ok(written) => written.report(&name, form),
        // The reader may have had enough, as `head` has, or may have failed.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {
            Exported { status: Status::Refused, ..Exported::default() }
        }
        Err(error) => {
            let why = match error.downcast::<Error>() {
                Ok(error) => format!("{}; nothing was exported", answer::explain(&error)),
                Err(error) => format!("cannot write {name}: {error}"),
            };
            Exported::failed(Status::Refused, why)
        }
    }
}

/// Returns why the options do not fit together.
fn misuse(args: &ExportArgs, form: Form<'_>) -> Option<&'static str> {
    match form.format {
        _ if args.format.is_none() && Format::is_foreign(&args.file) => Some(
            "the file's name promises a format that `export` does not write; name it .jsonl, .csv, .tsv or .rdb. To compress it, pipe `export --format jsonl -` into a program",
        ),
        Format::Put if args.with_version => {
            Some("`put` lines have no place for versions; choose --format csv, tsv or jsonl")
        }
        _ if args.with_version && form.scope.name().is_some() => {
            Some("the keys of an application show no versions; leave out --with-version")
        }
        Format::Rdb if args.with_version => Some("a Redis dump has no place for versions"),
        Format::Rdb if args.file == Path::new("-") && io::stdout().is_terminal() => {
            Some("a Redis dump is no text; name a file, or pipe it into a program")
        }
        _ => None,
    }
}

/// Returns what an export is known to lack before any key is read.
fn foresee(client: &mut Client, form: Form<'_>) -> io::Result<Written> {
    let mut foreseen = Written::default();
    // A cluster that has lost slots may not tell, and must still give the keys that it has.
    let mut add = |what: &str, found: io::Result<Vec<Omission>>| match found {
        Ok(omissions) => foreseen.omissions.extend(omissions),
        Err(error) => foreseen.unread.push(format!("{what}, if there are any: {error}")),
    };
    if form.wants(Omittable::Applications) && form.scope.name().is_none() {
        add("applications", omissions::applications(client, form.prefix));
    }
    if form.wants_functions() && form.format != Format::Rdb {
        add("libraries of functions", omissions::functions(client, form.scope));
    }
    if form.wants_indexes() && form.format != Format::Jsonl {
        let indexes = omissions::indexes_in(client, form.scope);
        add("indexes", indexes.map(|indexes| indexes.iter().map(omissions::of_index).collect()));
    }
    Ok(foreseen)
}

/// What is written.
#[derive(Clone, Copy, Debug)]
pub(super) struct Form<'a> {
    pub(super) scope: &'a Scope,
    pub(super) prefix: &'a [u8],
    pub(super) loader: Option<Loader>,
    format: Format,
    has_versions: bool,
    /// The parts that the user has asked to leave out.
    without: &'a [Omittable],
}

impl<'a> Form<'a> {
    fn of(args: &'a ExportArgs, scope: &'a Scope) -> Self {
        Self {
            scope,
            prefix: args.prefix.as_bytes(),
            loader: args.load_into,
            format: args.format.unwrap_or(Format::of(&args.file)),
            has_versions: args.with_version,
            without: match args.format {
                Some(Format::Put) => Omittable::value_variants(),
                _ => &args.without,
            },
        }
    }

    pub(super) fn wants(self, part: Omittable) -> bool {
        !self.without.contains(&part)
    }

    /// Returns whether libraries of functions belong to the export. A prefix asks only for keys.
    pub(super) fn wants_functions(self) -> bool {
        self.wants(Omittable::Functions) && self.prefix.is_empty()
    }

    /// Returns whether the definitions of indexes belong to the export.
    fn wants_indexes(self) -> bool {
        self.wants(Omittable::Indexes) && self.prefix.is_empty()
    }

    fn extras(self) -> Extras {
        Extras { has_ends: self.wants(Omittable::Expiry), has_versions: self.has_versions }
    }
}

/// How many keys were written, and what was left out.
#[derive(Debug, Default)]
pub(super) struct Written {
    pub(super) count: u64,
    /// What the export cannot hold, and the user has not asked to leave out.
    pub(super) omissions: Vec<Omission>,
    /// What could not be read.
    pub(super) unread: Vec<String>,
    pub(super) notes: Vec<String>,
    /// How many of the keys expire.
    pub(super) expiring_count: u64,
    pub(super) outcome: Outcome,
}

/// Where the written keys are.
#[derive(Debug, Default)]
pub(super) enum Outcome {
    /// In the file or pipe that the user has named.
    #[default]
    Delivered,
    /// In this file, because the export is not complete.
    SetAside(PathBuf),
    Withheld,
}

impl Written {
    fn add(&mut self, end: Option<End>) {
        self.count += 1;
        self.expiring_count += u64::from(end.is_some());
    }

    /// Adds what could not be read before the first key.
    fn after(self, foreseen: Self) -> Self {
        Self { unread: [foreseen.unread, self.unread].concat(), ..self }
    }

    /// Returns what the user is told of an export to `name`.
    fn report(self, name: &str, form: Form<'_>) -> Exported {
        let omitted = self.omissions.iter().map(|omission| &omission.what);
        let lacking: Vec<_> =
            omitted.chain(&self.unread).map(|what| format!("not exported: {what}")).collect();
        let status = if lacking.is_empty() { Status::Done } else { Status::Refused };
        let mut remarks = [self.notes, lacking].concat();
        if !self.omissions.is_empty() {
            remarks.push(omissions::advice(&self.omissions, form.without));
        }
        let records = show::count(self.count, "record");
        let summary = match self.outcome {
            Outcome::Delivered if status == Status::Done => format!("exported {records} to {name}"),
            Outcome::Delivered => format!("exported {records} to {name}, which is not all"),
            Outcome::SetAside(path) => {
                format!("exported {records} to {}, and nothing to {name}", path.display())
            }
            Outcome::Withheld => format!("nothing was written to {name}"),
        };
        Exported { status, remarks, summary: Some(summary) }
    }
}

fn to_file(
    client: &mut Client,
    named: &Path,
    form: Form<'_>,
    foreseen: Written,
) -> io::Result<Written> {
    // A symbolic link stays, and its target is replaced.
    let path = fs::canonicalize(named).unwrap_or_else(|_| named.to_owned());
    if path.is_dir() {
        return Err(io::ErrorKind::IsADirectory.into());
    }
    // A device or a pipe cannot be replaced, so it is written directly.
    if path.exists() && !path.is_file() {
        return Ok(export(client, File::options().write(true).open(&path)?, form)?.after(foreseen));
    }
    let (part, file) = Part::create_file(&path, 0o600)?;
    let written = match form.format {
        Format::Rdb => export_dump::to_file(client, &file, form)?,
        _ => export(client, &file, form)?,
    };
    let mut written = written.after(foreseen);
    if !written.omissions.is_empty() {
        written.notes.clear();
        written.outcome = Outcome::Withheld;
        return Ok(written);
    }
    file.sync_all()?;
    if written.unread.is_empty() {
        part.finish()?;
    } else {
        // The keys that could be read may be the last copy that anybody gets.
        let aside = incomplete_name(&path);
        fs::rename(&part.path, &aside)?;
        written.outcome = Outcome::SetAside(aside);
    }
    Ok(written)
}

/// Returns `all.incomplete.jsonl` for `all.jsonl`, so that the name still says the format.
fn incomplete_name(path: &Path) -> PathBuf {
    let mut extension = OsString::from("incomplete");
    if let Some(own) = path.extension() {
        extension.extend([".".as_ref(), own]);
    }
    path.with_extension(extension)
}

/// Writes every record that can be read to `output`. The error is that of the output, or
/// has the client's [`Error`] inside.
fn export(client: &mut Client, output: impl Write, form: Form<'_>) -> io::Result<Written> {
    if form.format == Format::Rdb {
        return export_dump::to_pipe(client, output, form);
    }
    // The server's number of keys is good enough for the length of the progress bar.
    let info = client.info().map_err(io::Error::other)?;
    // The limits may have been lowered since a key was stored.
    client.set_limits(server_info::CEILINGS);
    let mut moves = Unfinished::find(client, form.scope);
    let output = BufWriter::with_capacity(WRITE_LEN, output);
    let mut output = EntryWriter::new(output, form.format, form.extras())?;
    let is_plain = form.scope.name().is_none();
    let key_count = if is_plain {
        server_info::figure(&info, "keys").unwrap_or_default()
    } else {
        let counts = form.scope.beside(client).and_then(|mut own| own.key_counts());
        counts.unwrap_or_default().iter().map(|(_, count)| count).sum()
    };
    let progress = progress::bar(progress::RECORDS, "exporting", Some(key_count));
    let mut written = Written::default();
    if is_plain && !is_denied_database_0(client) {
        let details = Details::open(client, form.extras())?;
        written = export_strings(client, &mut output, form, details, &mut moves, &progress)?;
    }
    if !is_plain || form.wants(Omittable::OtherKeys) {
        export_pieces(client, &mut output, form, &mut moves, &mut written, &progress)?;
    }
    written.notes = moves.notes_of_export();
    if form.wants_indexes() && form.format == Format::Jsonl {
        match omissions::indexes_in(client, form.scope) {
            Ok(indexes) => indexes.iter().try_for_each(|index| output.write_index(index))?,
            Err(error) => written.unread.push(format!("indexes, if there are any: {error}")),
        }
    }
    if form.format == Format::Put && form.wants(Omittable::Expiry) && written.expiring_count > 0 {
        let what = format!("the expiry of {}", show::count(written.expiring_count, "key"));
        written.omissions.push(Omission { part: Omittable::Expiry, what });
    }
    output.finish()?;
    Ok(written)
}

/// Returns whether the server says that the user may not use database 0.
fn is_denied_database_0(client: &mut Client) -> bool {
    let counted = RedisConnection::beside(client).and_then(|mut own| own.key_count());
    counted.is_err_and(|error| error.to_string().contains(DENIED_DATABASE))
}

/// Returns the databases that have keys, and that the user may use.
fn usable_databases(connection: &mut RedisConnection, scope: &Scope) -> io::Result<Vec<u8>> {
    let mut databases = Vec::new();
    for database in 0..scope.database_count() {
        match connection.select(database.into()) {
            Err(error) if error.to_string().starts_with("NOPERM") => continue,
            selected => selected?,
        }
        match connection.key_count() {
            Ok(0) => {}
            Ok(_) => databases.push(database),
            // A connection begins in database 0 without selecting it.
            Err(error) if error.to_string().contains(DENIED_DATABASE) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(databases)
}

/// Writes the strings of database 0.
fn export_strings(
    client: &mut Client,
    output: &mut EntryWriter<impl Write>,
    form: Form<'_>,
    mut details: Details,
    moves: &mut Unfinished,
    progress: &ProgressBar,
) -> io::Result<Written> {
    let mut written = Written::default();
    let mut page_count = PAGE_COUNT_FIRST;
    let (mut cursor, mut left_out) = (None, Vec::new());
    loop {
        let page = client.salvage(cursor.as_ref(), page_count, &mut left_out);
        let mut page = page.map_err(io::Error::other)?;
        let page_len = page.entries.iter().map(|(key, value)| key.len() + value.len()).sum();
        let entry_count = page.entries.len();
        page.entries.retain(|(key, _)| key.starts_with(form.prefix));
        let mut write = |entry: Entry| {
            if let Found::Entry(entry) = moves.as_finished(Found::Entry(entry)) {
                output.write(&entry)?;
                written.add(entry.end);
            }
            Ok(())
        };
        details.add(client, std::mem::take(&mut page.entries), &mut write)?;
        progress.inc(entry_count as u64);
        page_count = next_count(page_count, entry_count, page_len);
        match page.next {
            Some(next) => cursor = Some(next),
            None => break,
        }
    }
    written.unread = left_out.iter().map(ToString::to_string).collect();
    Ok(written)
}

/// Writes the collections and databases 1 to 15, or counts their keys if the format cannot hold them.
/// For an application it also writes the strings of database 0.
fn export_pieces(
    client: &mut Client,
    output: &mut EntryWriter<impl Write>,
    form: Form<'_>,
    moves: &mut Unfinished,
    written: &mut Written,
    progress: &ProgressBar,
) -> io::Result<()> {
    let is_plain = form.scope.name().is_none();
    let rest = if is_plain { "collections and databases 1 to 15" } else { "keys" };
    let wanted = match form.format {
        Format::Jsonl if form.wants(Omittable::OtherKeys) => Wanted::Pieces,
        _ => Wanted::Types(ONLY_STRINGS),
    };
    let opened = form.scope.beside(client).and_then(|mut own| {
        let databases = usable_databases(&mut own, form.scope)?;
        let keys = RedisKeys::of_own_databases(own, &databases, wanted, form.prefix)?;
        Ok(if is_plain { keys } else { keys.with_entries() })
    });
    let mut keys = match opened {
        Ok(keys) => keys,
        // An earlier export must not be replaced by one without any key.
        Err(error) if !is_plain => return Err(error),
        Err(error) => {
            written.unread.push(format!("{rest}, if there are any: {error}"));
            return Ok(());
        }
    };
    let interrupt = client.config().interrupt.clone().unwrap_or_default();
    while !interrupt.is_raised() {
        match keys.next().map(|found| moves.as_finished(found)) {
            Ok(Found::Piece(piece)) => {
                output.write_piece(&piece)?;
                written.count += u64::from(piece.is_last);
                progress.inc(piece.is_last.into());
            }
            Ok(Found::Entry(entry)) if entry.key.is_empty() => {
                output.write_piece(&entry.into())?;
                written.count += 1;
            }
            // A string of an application, or a collection that has become one since the scan.
            Ok(Found::Entry(entry)) => {
                output.write(&entry)?;
                written.add(entry.end);
                progress.inc(1);
            }
            Ok(Found::Nothing) => {}
            ended => {
                for what in keys.left_out() {
                    if !what.ends_with(ONLY_STRINGS) {
                        written.unread.push(what);
                    } else if form.wants(Omittable::OtherKeys) {
                        written.omissions.push(Omission { part: Omittable::OtherKeys, what });
                    }
                }
                let failure = ended.err().map(|why| format!("the rest of the {rest}: {why}"));
                written.unread.extend(failure);
                return Ok(());
            }
        }
    }
    let server = client.server().unwrap_or_default().to_owned();
    Err(io::Error::other(Error::Interrupted { server }))
}

/// Returns how many records the next page should have, to reach the goal at this page's mean length.
fn next_count(count: u32, entry_count: usize, page_len: usize) -> u32 {
    if entry_count == 0 {
        return count;
    }
    let mean_len = page_len.div_ceil(entry_count).max(1);
    let goal = u32::try_from(PAGE_LEN_GOAL.div_ceil(mean_len)).unwrap_or(u32::MAX);
    // The number grows in steps, because short records may be followed by long ones.
    goal.min(count.saturating_mul(4)).clamp(1, PAGE_COUNT_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_grow_step_by_step_to_the_goal_and_shrink_at_once() {
        assert_eq!(next_count(16, 16, 16 * 100), 64);
        assert_eq!(next_count(10_000, 10_000, 10_000 * 10), PAGE_COUNT_MAX);
        assert_eq!(next_count(10_000, 100, 100 * PAGE_LEN_GOAL), 1);
        assert_eq!(next_count(64, 0, 0), 64);
    }
}
