//! `export`: writes every entry to a file, for `import`, for other programs, or for people to read. `transfer::formats` has the formats.
//!
//! Entries are fetched in pages. The size of the next page follows from the last one, so that a page has about [`PAGE_LEN_GOAL`]
//! bytes whatever the length of the values. An export is not a snapshot: if an entry is written during the export, its old or its
//! new state may appear. An entry that is not changed always appears, and appears twice only if its slot moved. A file gets its name
//! only when it is complete and synced.
//!
//! A Redis dump is a snapshot, and has its own way: [`export_dump`].
//!
//! A scan returns neither ends nor versions. On request they are asked for key by key, and the value with them, so that both belong
//! together.
//!
//! A scan has only the strings of database 0. The other keys follow in pieces, over Redis's protocol.
//! A scan reaches no application, so all keys of an application come that way.
//!
//! The databases that the user may not use are left out silently, like the keys that it may not read.
//!
//! Keys that cannot be read, or that the format cannot hold, are left out and listed on standard error, and the exit code reports this.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, BufWriter, IsTerminal as _, Write};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

use clap::Parser;
use client::{Client, Error};
use indicatif::ProgressBar;

use super::details::Details;
use super::export_dump;
use crate::answer::{self, Answer};
use terminal::exit_status::{Status, complain};
use terminal::progress;
use terminal::show;
use transfer::connections::redis_connection::RedisConnection;
use transfer::connections::scope::Scope;
use transfer::connections::server_info;
use transfer::formats::format::Format;
use transfer::formats::part::Part;
use transfer::keys::entry::{Entry, Found};
use transfer::moves::unfinished::Unfinished;
use transfer::sinks::entry_writer::{EntryWriter, Extras};
use transfer::sinks::rdb_sink::Loader;
use transfer::sources::redis_keys::{RedisKeys, Wanted};
use transfer::sources::source::Source as _;
use transfer::writer::libraries;

/// The arguments of `export`.
#[derive(Clone, Debug, PartialEq, Eq, Parser)]
pub(crate) struct ExportArgs {
    /// Only entries whose key begins with this. All are read, so it takes as long.
    #[arg(long, value_name = "PREFIX", default_value = "", hide_default_value = true)]
    prefix: OsString,
    /// The format; only jsonl and rdb hold collections and databases 1 to 15 [default: rdb for .rdb, else put; with --with-ttl or --with-version by the file's name: .csv, .tsv, .jsonl].
    #[arg(long, value_enum)]
    format: Option<Format>,
    /// Also write when each value with a time to live expires. Not in the format put.
    #[arg(long)]
    with_ttl: bool,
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

/// A part of the server's refusal of a database.
const DENIED_DATABASE: &str = "no permissions to access database";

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
    let exported = run(client, args, application)
        .unwrap_or_else(|error| Exported::failed(Status::Refused, error.to_string()));
    let lines: Vec<String> = exported.summary.into_iter().chain(exported.remarks).collect();
    let (short, status) = (Some(lines.join("; ")), exported.status);
    Answer { status, is_error: status != Status::Done, ..Answer::table(lines, short) }
}

/// Writes every entry to a file, or to standard output. The only error is a closed pipe.
pub(crate) fn run(
    client: &mut Client,
    args: &ExportArgs,
    application: Option<&str>,
) -> io::Result<Exported> {
    let scope = match Scope::of(client, application) {
        Ok(scope) => scope,
        Err(why) => return Ok(Exported::failed(Status::Refused, why)),
    };
    let path = args.file.as_path();
    let extras = Extras { has_ends: args.with_ttl, has_versions: args.with_version };
    let named = Format::of(path);
    // Version 0.1.0 wrote `put` lines into every file, and scripts rely on that. It had no extras.
    let is_plain = extras == Extras::default() && named != Format::Rdb;
    let usual = if is_plain { Format::Put } else { named };
    let form = Form {
        scope: &scope,
        prefix: args.prefix.as_bytes(),
        loader: args.load_into,
        format: args.format.unwrap_or(usual),
        extras,
    };
    if let Some(why) = misuse(form, path) {
        return Ok(Exported::failed(Status::Usage, why.to_owned()));
    }
    let is_stdout = path == Path::new("-");
    let name = if is_stdout { "standard output".into() } else { path.display().to_string() };
    let written = if is_stdout {
        export(client, io::stdout().lock(), form)
    } else {
        to_file(client, path, form)
    };
    let Written { count, left_out, notes, has_expiring_keys } = match written {
        Ok(written) => written,
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Err(error),
        Err(error) => {
            let why = match error.downcast::<Error>() {
                Ok(error) => format!("{}; nothing was exported", answer::explain(&error)),
                Err(error) => format!("cannot write {name}: {error}"),
            };
            return Ok(Exported::failed(Status::Refused, why));
        }
    };
    let is_misnamed = args.format.is_none() && usual != named;
    let misnamed =
        format!("{name} gets `put` lines; add --format {} for what its name says", named.word());
    let mut remarks: Vec<String> = is_misnamed.then_some(misnamed).into_iter().collect();
    remarks.extend(notes);
    if !args.with_ttl && form.format != Format::Rdb {
        let has_any = match application {
            Some(_) => Some(has_expiring_keys),
            None => server_info::has_expiring_values(client),
        };
        remarks.extend(note_of_ttls(has_any));
    }
    if application.is_none() {
        remarks.extend(note_of_applications(client));
    }
    remarks.extend(left_out.iter().map(|part| format!("not exported: {part}")));
    if left_out.iter().any(|part| part.ends_with(ONLY_STRINGS)) {
        remarks.push(
            "to get all keys, add --format jsonl --with-ttl, or export to dump.rdb".to_owned(),
        );
    }
    let status = if left_out.is_empty() { Status::Done } else { Status::Refused };
    let summary = Some(format!("exported {} to {name}", show::count(count, "record")));
    Ok(Exported { status, remarks, summary })
}

/// Returns why the options do not fit together.
fn misuse(form: Form<'_>, path: &Path) -> Option<&'static str> {
    match form.format {
        Format::Put if form.extras != Extras::default() => Some(
            "`put` lines have no place for expiry times and versions; choose --format csv, tsv or jsonl",
        ),
        _ if form.extras.has_versions && form.scope.name().is_some() => {
            Some("the keys of an application show no versions; leave out --with-version")
        }
        Format::Rdb if form.extras.has_versions => Some("a Redis dump has no place for versions"),
        Format::Rdb if path == Path::new("-") && io::stdout().is_terminal() => {
            Some("a Redis dump is no text; name a file, or pipe it into a program")
        }
        _ => None,
    }
}

/// Returns a note if there are applications with databases that plain clients cannot select.
fn note_of_applications(client: &mut Client) -> Option<String> {
    let scopes = Scope::of_all_applications(client);
    let applications = scopes.iter().filter_map(Scope::application);
    let unseen =
        applications.filter(|it| it.databases.iter().any(|it| *it >= names::DATABASE_COUNT));
    let names: Vec<&str> = unseen.map(|application| application.name.as_str()).collect();
    (!names.is_empty()).then(|| {
        format!(
            "note: this export has only databases 0 to 15, and leaves out these applications: {}. --app NAME exports one, and `backup` saves all",
            names.join(", ")
        )
    })
}

/// Returns a note if an export without times to live drops any, or if that is unknown.
fn note_of_ttls(has_any: Option<bool>) -> Option<String> {
    let has = match has_any {
        Some(false) => return None,
        Some(true) => "has",
        None => "may have",
    };
    Some(format!(
        "note: the store {has} values with a time to live. In this export they never expire; --with-ttl keeps their times, in csv, tsv or jsonl"
    ))
}

/// What is written.
#[derive(Clone, Copy, Debug)]
pub(super) struct Form<'a> {
    pub(super) scope: &'a Scope,
    pub(super) prefix: &'a [u8],
    pub(super) loader: Option<Loader>,
    format: Format,
    extras: Extras,
}

/// How many keys were written, and which were left out.
#[derive(Debug, Default)]
pub(super) struct Written {
    pub(super) count: u64,
    pub(super) left_out: Vec<String>,
    pub(super) notes: Vec<String>,
    /// Whether a key that came over Redis's protocol has a time to live.
    pub(super) has_expiring_keys: bool,
}

fn to_file(client: &mut Client, path: &Path, form: Form<'_>) -> io::Result<Written> {
    // A symbolic link stays, and its target is replaced.
    let path = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    if path.is_dir() {
        return Err(io::ErrorKind::IsADirectory.into());
    }
    // A device or a pipe cannot be replaced, so it is written directly.
    if path.exists() && !path.is_file() {
        return export(client, File::options().write(true).open(&path)?, form);
    }
    let (part, file) = Part::create_file(&path, 0o666)?;
    let exported = match form.format {
        Format::Rdb => export_dump::to_file(client, &file, form)?,
        _ => export(client, &file, form)?,
    };
    file.sync_all()?;
    part.finish()?;
    Ok(exported)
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
    let has_pieces = server_info::knows_collections(&info);
    let mut moves =
        if has_pieces { Unfinished::find(client, form.scope) } else { Unfinished::default() };
    let output = BufWriter::with_capacity(WRITE_LEN, output);
    let mut output = EntryWriter::new(output, form.format, form.extras)?;
    let is_plain = form.scope.name().is_none();
    let key_count = if is_plain {
        server_info::figure(&info, "keys").unwrap_or_default()
    } else {
        let counts = form.scope.beside(client).and_then(|mut own| own.key_counts());
        counts.unwrap_or_default().iter().map(|(_, count)| count).sum()
    };
    let progress = progress::bar(progress::RECORDS, "exporting", Some(key_count));
    let mut written = Written::default();
    if is_plain && (!has_pieces || !is_denied_database_0(client)) {
        written = export_strings(client, &mut output, form, &mut moves, &progress)?;
    }
    if has_pieces {
        export_pieces(client, &mut output, form, &mut moves, &mut written, &progress)?;
    }
    written.notes = moves.notes_of_export();
    if form.prefix.is_empty() && libraries::are_any(client, form.scope) {
        written
            .notes
            .push("note: only --format rdb and `backup` save libraries of functions".into());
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
            // A cluster at a low format level has only database 0.
            Err(error) if error.kind() == io::ErrorKind::Other => break,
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
    moves: &mut Unfinished,
    progress: &ProgressBar,
) -> io::Result<Written> {
    let mut details = Details::open(client, form.extras)?;
    let (mut count, mut page_count) = (0_u64, PAGE_COUNT_FIRST);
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
                count = count.saturating_add(1);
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
    let left_out = left_out.iter().map(ToString::to_string).collect();
    Ok(Written { count, left_out, ..Written::default() })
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
        Format::Jsonl => Wanted::Pieces,
        _ => Wanted::Types(ONLY_STRINGS),
    };
    let opened = form.scope.beside(client).and_then(|mut own| {
        let databases = usable_databases(&mut own, form.scope)?;
        let keys = RedisKeys::of_own_databases(own, &databases, wanted, form.prefix);
        Ok(if is_plain { keys } else { keys.with_entries() })
    });
    let mut keys = match opened {
        Ok(keys) => keys,
        // An earlier export must not be replaced by one without any key.
        Err(error) if !is_plain => return Err(error),
        Err(error) => {
            written.left_out.push(format!("{rest}, if there are any: {error}"));
            return Ok(());
        }
    };
    let interrupt = client.config().interrupt.clone().unwrap_or_default();
    while !interrupt.is_raised() {
        match keys.next().map(|found| moves.as_finished(found)) {
            Ok(Found::Piece(piece)) => {
                output.write_piece(&piece)?;
                written.has_expiring_keys |= piece.end.is_some();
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
                written.has_expiring_keys |= entry.end.is_some();
                written.count += 1;
                progress.inc(1);
            }
            Ok(Found::Nothing) => {}
            ended => {
                written.left_out.extend(keys.left_out());
                written
                    .left_out
                    .extend(ended.err().map(|why| format!("the rest of the {rest}: {why}")));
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
