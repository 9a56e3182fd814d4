//! `export`: writes keys to a file, for `import`, for other programs, or for people to read. The
//! formats are implemented in `transfer::formats`.
//!
//! ```text
//!   snapshot   used if the user may make backups ─────────┬─▶ dump
//!                                                         └─▶ text ◀── versions
//!   live       otherwise reads key by key, with `expiries` ─▶ text
//! ```
//!
//! The module `form` holds the export's options, and `report` describes the result. The output file
//! gets its final name only when it is complete and synced.
//!
//! An incomplete export never replaces the file (R153):
//!
//! | the export lacks | the file | exit code |
//! |---|---|---|
//! | what `--without` names, or what `--format put` cannot hold | is replaced | 0 |
//! | other data that the format cannot hold, data that the user may not read, or a snapshot | stays as it is | 1 |
//! | keys that cannot be read | stays as it is; the rest is kept under a name with `incomplete` | 1 |
//!
//! **Owns** the flags of `export`, and its file.
//!
//! **May call** the crate `transfer`.

mod dump;
mod expiries;
mod form;
mod live;
mod report;
mod snapshot;
mod text;
mod versions;

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, IsTerminal as _, Write};
use std::path::{Path, PathBuf};

use clap::Parser;
use client::{Client, Error};
use terminal::answer::{self, Answer};
use terminal::exit_status::Status;
use transfer::backups::local_backups::is_packed;
use transfer::backups::pull::with_retries;
use transfer::connections::scope::Scope;
use transfer::connections::server_info;
use transfer::formats::backup_file::is_backup;
use transfer::formats::format::Format;
use transfer::formats::part::Part;
use transfer::inventory::gaps::{Kind, parser_of};
use transfer::inventory::own::Foreseen;
use transfer::sinks::rdb_sink::Loader;
use transfer::sources::cluster::pulled_share::SERVER_LOST;

use self::form::Form;
use self::report::{Exported, Outcome, Written};
use self::snapshot::NoSnapshot;
use crate::announcement::announce;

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
    #[arg(long, value_parser = parser_of(Kind::OF_EXPORTS), value_name = "PART[,PART...]", value_delimiter = ',')]
    without: Vec<Kind>,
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

impl ExportArgs {
    /// Returns whether the export goes to a regular file, and not to a pipe or a device.
    pub(crate) fn is_to_file(&self) -> bool {
        self.file != Path::new("-") && (self.file.is_file() || !self.file.exists())
    }
}

/// Parses the words after `export` at the prompt. Returns `None` if they are invalid.
pub(crate) fn parse(words: &[String]) -> Option<ExportArgs> {
    let words = std::iter::once("export").chain(words.iter().map(String::as_str));
    ExportArgs::try_parse_from(words).ok().filter(|args| args.file != Path::new("-"))
}

/// Runs an export, and returns the outcome as an answer for the prompt or a pipe.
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
    let foreseen = form.selection().foresee(client);
    let written = if !foreseen.gaps.is_empty() {
        let Foreseen { gaps, unread } = foreseen;
        Ok(Written { gaps, unread, outcome: Outcome::Withheld, ..Written::default() })
    } else if is_stdout {
        to_pipe(client, io::stdout().lock(), form).map(|written| written.after(&foreseen))
    } else {
        to_path(client, path, form, &foreseen)
    };
    match written {
        Ok(written) => written.report(&name, form),
        // Fail without a message: the reader may have stopped on purpose, as `head` does, or may
        // have failed.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {
            Exported { status: Status::Refused, ..Exported::default() }
        }
        Err(error) => Exported::failed(Status::Refused, explain(error, &name)),
    }
}

/// Returns the message for a failed export to `name`.
fn explain(error: io::Error, name: &str) -> String {
    let error = match error.downcast::<Error>() {
        Ok(error) => return format!("{}; nothing was exported", answer::explain(&error)),
        Err(error) => error,
    };
    match error.downcast::<NoSnapshot>() {
        Ok(why) => format!(
            "no snapshot was exported to {name}: {why}\nwith --without snapshot, an export as text reads key by key, and keeps all that can be read"
        ),
        Err(error) => format!("cannot write {name}: {error}"),
    }
}

/// Returns why the options conflict, if they do.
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
        Format::Rdb if !form.wants(Kind::Snapshot) => {
            Some("a Redis dump is always a snapshot; choose another format, such as jsonl")
        }
        Format::Rdb if args.file == Path::new("-") && io::stdout().is_terminal() => {
            Some("a Redis dump is no text; name a file, or pipe it into a program")
        }
        _ => None,
    }
}

fn to_path(
    client: &mut Client,
    named: &Path,
    form: Form<'_>,
    foreseen: &Foreseen,
) -> io::Result<Written> {
    // If the path is a symbolic link, keep the link and replace its target.
    let path = fs::canonicalize(named).unwrap_or_else(|_| named.to_owned());
    if path.is_dir() {
        return Err(io::ErrorKind::IsADirectory.into());
    }
    if is_backup(&path) || is_packed(&path) {
        return Err(io::Error::other("it is a backup, which an export never replaces"));
    }
    // A device or a pipe cannot be replaced, so it is written directly.
    if path.exists() && !path.is_file() {
        return Ok(to_pipe(client, File::options().write(true).open(&path)?, form)?.after(foreseen));
    }
    let is_server_lost = |error: &io::Error| error.kind() == SERVER_LOST;
    with_retries(client, is_server_lost, |client| replace_file(client, &path, form, foreseen))
}

fn replace_file(
    client: &mut Client,
    path: &Path,
    form: Form<'_>,
    foreseen: &Foreseen,
) -> io::Result<Written> {
    let (part, file) = Part::create_file(path, 0o600)?;
    let written = match form.format {
        Format::Rdb => dump::to_file(client, &file, form)?,
        _ => text::export(client, &file, form)?,
    };
    let mut written = written.after(foreseen);
    if !written.gaps.is_empty() {
        written.notes.clear();
        written.outcome = Outcome::Withheld;
        return Ok(written);
    }
    file.sync_all()?;
    if written.unread.is_empty() {
        part.finish()?;
    } else {
        // Keep the keys that could be read: they may be the last copy that anyone can get.
        let aside = incomplete_name(path);
        fs::rename(&part.path, &aside)?;
        written.outcome = Outcome::SetAside(aside);
    }
    Ok(written)
}

/// Returns `all.incomplete.jsonl` for `all.jsonl`, so that the extension still names the format.
fn incomplete_name(path: &Path) -> PathBuf {
    let mut extension = OsString::from("incomplete");
    if let Some(own) = path.extension() {
        extension.extend([".".as_ref(), own]);
    }
    path.with_extension(extension)
}

/// Writes the keys to a pipe or a device.
fn to_pipe(client: &mut Client, output: impl Write, form: Form<'_>) -> io::Result<Written> {
    match form.format {
        Format::Rdb => dump::to_pipe(client, output, form),
        _ => text::export(client, output, form),
    }
}
