//! Runs a single command that is given on the command line.
//!
//! Results go to standard output, and errors to standard error. Keys and values are the arguments, byte for byte. `get` also
//! returns the value byte for byte, unless it writes to a terminal.
//!
//! Ctrl-C cancels a waiting request. The program reports the outcome, and then terminates with that
//! signal. Commands that write files or can be resumed treat SIGTERM and SIGHUP the same way.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io::{self, IsTerminal as _, Read as _, Write as _};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};

use client::{Client, Interrupt};
use terminal::answer::Answer;
use terminal::exit_status::{Status, complain};
use terminal::signals::Signals;
use transfer::backups::checks;
use transfer::backups::pull::{self, Confirming};
use transfer::backups::remote_source::is_remote;
use transfer::connections::scope::Scope;
use transfer::connections::server_info;
use transfer::histories::disk_folder::is_history;
use transfer::migrations::unfinished::Unfinished;
use transfer::restores::request::Request;

use crate::app;
use crate::args::OneShot;
use crate::ask::{self, Ask};
use crate::bench;
use crate::cluster::{self, Verb};
use crate::data::compare;
use crate::data::copy_cluster;
use crate::data::export;
use crate::data::fetch;
use crate::data::follow;
use crate::data::import;
use crate::data::record;
use crate::data::remote_backup::{self, RemoteArgs};
use crate::data::restore;
use crate::data::verify_cluster;
use crate::data::verify_history::Extent;
use crate::deploy;
use crate::keys;
use crate::local;
use crate::offline;
use crate::passwd;
use crate::session::Session;
use crate::shell::contents;
use crate::standby;

/// Runs one command.
pub(crate) fn run(
    command: OneShot,
    session: &mut Session,
    interrupt: Interrupt,
) -> io::Result<Status> {
    if let Err(answer) = session.admit(command.takes_application()) {
        return write(&answer);
    }
    let ask = match command {
        OneShot::Put { key, value, stdin, ttl } => {
            let value = if stdin { read_value(session)? } else { joined(value) };
            Ask::Put { key: key.into_vec().into(), value: value.into(), ttl }
        }
        OneShot::Get { key } if io::stdout().is_terminal() => Ask::Get(key.into_vec().into()),
        OneShot::Get { key } => {
            return Signals::take(interrupt)?.finish(|| get(key.as_bytes(), session));
        }
        OneShot::Delete { key } => Ask::Delete(key.into_vec().into()),
        OneShot::Ttl { key } => Ask::Ttl(key.into_vec().into()),
        OneShot::Ping => Ask::Ping,
        OneShot::Keyrange => Ask::Keyrange,
        OneShot::KeyrangeRead => Ask::KeyrangeRead,
        OneShot::Info => Ask::Info,
        OneShot::Backup { folder: Some(folder), cluster: false, .. } => Ask::Backup(folder),
        OneShot::Keys { database, prefix } => {
            let prefix = prefix.unwrap_or_default();
            return stream(|out| keys::write(session, database, prefix.as_bytes(), out));
        }
        OneShot::Show { database, key } => {
            return stream(|out| contents::write(session, database, key.as_bytes(), out));
        }
        OneShot::Cluster(args) if args.verb == Verb::Watch => {
            return cluster::watch(&args, session);
        }
        OneShot::Cluster(args) => {
            return Signals::take(interrupt)?.finish(|| write(&cluster::answer(&args, session)));
        }
        OneShot::App(args) => {
            let work = || with_client(session, |client| app::run(client, &args));
            return Signals::take_all(interrupt)?.finish(work);
        }
        OneShot::Bench { flags } => {
            let work = || bench::run(&flags, session).or_else(|answer| write(&answer));
            return Signals::take(interrupt)?.finish(work);
        }
        OneShot::Local { words } => return local::run(words),
        OneShot::Deploy(args) => return write(&deploy::run(&args)),
        OneShot::Passwd { file, name, rights } => {
            return write(&passwd::run(&file, &name, &rights));
        }
        other => return run_with_files(other, session, interrupt),
    };
    Signals::take(interrupt)?.finish(|| write(&ask.answer(session)))
}

/// Runs a command that reads or writes data files.
fn run_with_files(
    mut command: OneShot,
    session: &mut Session,
    interrupt: Interrupt,
) -> io::Result<Status> {
    let application = session.application().map(str::to_owned);
    let application = application.as_deref();
    if let Some(options) = command.redis_options().filter(|_| session.is_inside()) {
        match session.client().map(|client| Scope::of(client, application)) {
            Ok(Ok(scope)) => options.scope = scope,
            Ok(Err(why)) => return write(&Answer::failed(Status::Refused, why)),
            Err(answer) => return write(&answer),
        }
    }
    match command {
        OneShot::Backup { .. } => back_up(command, session, application, interrupt),
        OneShot::Verify { .. } | OneShot::Restore { .. } => {
            read_backup(command, session, application, interrupt)
        }
        OneShot::Fetch(args) => fetch::run(&args, interrupt),
        OneShot::Import(args) if args.dry_run => {
            let is_known =
                session.client().is_ok_and(|client| server_info::adopt_limits(client).is_ok());
            let config = session.config().clone();
            import::show(&args, &config, session.connected().filter(|_| is_known))
        }
        OneShot::Import(args) if args.moving.is_given() => with_client(session, |client| {
            Ok(follow::run(client, &args.file, &args.redis, &args.moving, &args.without))
        }),
        OneShot::Import(args) => Signals::take_all(interrupt)?
            .finish(|| with_client(session, |client| import::run(client, &args))),
        OneShot::Cache(args) => {
            with_client(session, |client| write(&cluster::cache::answer(client, &args)))
        }
        OneShot::Compare(args) => with_client(session, |client| Ok(compare::run(client, &args))),
        OneShot::Export(args) => {
            let mut work = || {
                with_client(session, |client| Ok(export::run(client, &args, application).tell()))
            };
            // Handle signals only when exporting to a file. A write to a pipe may block forever,
            // and a pipe leaves nothing to clean up.
            if args.is_to_file() { Signals::take_all(interrupt)?.finish(work) } else { work() }
        }
        other => unreachable!("{other:?} is run by the caller"),
    }
}

/// Runs a command that makes a backup or a history.
fn back_up(
    command: OneShot,
    session: &mut Session,
    application: Option<&str>,
    interrupt: Interrupt,
) -> io::Result<Status> {
    match command {
        OneShot::Backup { confirm: true, .. } => {
            with_client(session, |client| Ok(pull::confirm(client)))
        }
        OneShot::Backup { end_history: true, .. } => {
            with_client(session, |client| Ok(record::end(client)))
        }
        OneShot::Backup { to: Some(folder), recording, sending, .. } if recording.follow => {
            record::run(session.servers.clone(), session.config(), &folder, &recording, sending)
        }
        OneShot::Backup {
            to,
            sending: ref sending @ RemoteArgs { remote: Some(ref folder), .. },
            keeping,
            recording,
            ..
        } => {
            if to.is_some() {
                complain(&"a backup goes either to --to or to --remote; only --follow takes both");
                return Ok(Status::Usage);
            }
            let send = |client: &mut Client| {
                remote_backup::run(
                    client,
                    folder,
                    application,
                    sending,
                    &keeping,
                    &recording.stores,
                )
            };
            let status = with_client(session, send)?;
            Ok(note_migrations(session, status))
        }
        OneShot::Backup { to: Some(file), no_confirm, keeping, recording, .. } => {
            let confirming = if no_confirm { Confirming::Later } else { Confirming::AtOnce };
            let pull = |client: &mut Client| {
                pull::run(client, &file, application, confirming, &recording.stores)
            };
            let status = keeping.around(&file, &recording.stores, || with_client(session, pull))?;
            Ok(note_migrations(session, status))
        }
        OneShot::Backup { folder: Some(folder), .. } => {
            Signals::take_all(interrupt)?.finish(|| {
                let copied = session.client().and_then(|client| copy_cluster::run(client, &folder));
                let status = write(&copied.unwrap_or_else(|answer| answer))?;
                Ok(note_migrations(session, status))
            })
        }
        other => unreachable!("{other:?} is run by the caller"),
    }
}

/// Runs a command that checks or restores a backup or a history.
fn read_backup(
    command: OneShot,
    session: &mut Session,
    application: Option<&str>,
    interrupt: Interrupt,
) -> io::Result<Status> {
    match command {
        OneShot::Verify { folder, identity, newest } => {
            let extent = if newest { Extent::Newest } else { Extent::All };
            verify_cluster::run(&folder, identity.as_deref(), extent, &mut io::stdout().lock())
        }
        OneShot::Restore { backup, folder: Some(dir), selection, standby, identity, .. }
            if standby.is_standby()
                || is_remote(&backup, identity.as_deref())
                || is_history(&backup) =>
        {
            let request = standby::Request {
                history: &backup,
                identity: identity.as_deref(),
                dir: &dir,
                at: selection.at.as_deref(),
                args: &standby,
            };
            Ok(standby::run(&request, interrupt))
        }
        OneShot::Restore { backup, folder: Some(_), .. } if checks::is_file(&backup) => {
            complain(&"a file is restored into running servers: `kvclient restore FILE`");
            Ok(Status::Refused)
        }
        OneShot::Restore { folder: Some(_), selection, .. } if selection.at.is_some() => {
            complain(&"--at needs a history: the folder of `backup --follow`, or its remote");
            Ok(Status::Usage)
        }
        OneShot::Restore { backup, folder: Some(folder), .. } => {
            offline::restore(&backup, &folder, &mut io::stdout().lock())
        }
        OneShot::Restore { backup, folder: None, from_part, selection, identity, .. } => {
            let identity = identity.as_deref();
            let request = Request { path: &backup, identity, from_part, application, selection };
            with_client(session, |client| restore::run(client, &request))
        }
        other => unreachable!("{other:?} is run by the caller"),
    }
}

/// Warns if a successful backup includes the keys of an unfinished migration.
fn note_migrations(session: &mut Session, status: Status) -> Status {
    const EFFECT: &str =
        "A restore into running servers sets the expiry times that --finish will set";
    let application = session.application().map(str::to_owned);
    if status == Status::Done
        && let Ok(client) = session.client()
    {
        let mut scopes = [vec![Scope::PLAIN], Scope::of_all_applications(client)].concat();
        scopes.retain(|scope| application.is_none() || scope.name() == application.as_deref());
        let notes = scopes.iter().flat_map(|scope| Unfinished::find(client, scope).notes(EFFECT));
        // Deduplicate, because a migration into an adopted database is found twice.
        for note in notes.collect::<BTreeSet<_>>() {
            complain(&note);
        }
    }
    status
}

fn with_client(
    session: &mut Session,
    work: impl FnOnce(&mut Client) -> io::Result<Status>,
) -> io::Result<Status> {
    session.client().map_or_else(|answer| write(&answer), work)
}

/// Runs `work`, which writes any number of lines to standard output, and may return a failure.
fn stream(
    work: impl FnOnce(&mut dyn io::Write) -> io::Result<Option<Answer>>,
) -> io::Result<Status> {
    let mut out = io::BufWriter::new(io::stdout().lock());
    work(&mut out)?.map_or(Ok(Status::Done), |it| write(&it))
}

/// Writes a value byte for byte.
fn get(key: &[u8], session: &mut Session) -> io::Result<Status> {
    match ask::get(session, key) {
        Ok(Some(value)) => {
            let mut out = io::stdout().lock();
            out.write_all(&value)?;
            out.flush()?;
            Ok(Status::Done)
        }
        Ok(None) => write(&Answer::not_found(key)),
        Err(answer) => write(&answer),
    }
}

/// Writes a result to standard output, or an error to standard error.
fn write(answer: &Answer) -> io::Result<Status> {
    let text = answer.lines.join("\n");
    answer.complaint.iter().for_each(|complaint| complain(complaint));
    if answer.status == Status::Done || answer.complaint.is_some() {
        let mut out = io::stdout().lock();
        writeln!(out, "{text}")?;
        out.flush()?;
    } else {
        complain(&text);
    }
    Ok(answer.status)
}

/// Reads a value from standard input. Stops one byte past the maximum length.
fn read_value(session: &mut Session) -> io::Result<Vec<u8>> {
    let mut value = Vec::new();
    let read = |value: &mut Vec<u8>, len_max: usize| {
        let left = (len_max + 1).saturating_sub(value.len());
        io::stdin().lock().take(left as u64).read_to_end(value)
    };
    let len_max = session.config().limits.value_len_max;
    if read(&mut value, len_max)? > len_max {
        // The value exceeds the default limit, so ask the server for its own. If that stays
        // unknown, read up to the highest possible limit, because truncated input must never be
        // stored.
        let is_known = !session.is_inside()
            && session.client().is_ok_and(|client| server_info::adopt_limits(client).is_ok());
        let limits = if is_known { session.config().limits } else { server_info::CEILINGS };
        read(&mut value, limits.value_len_max)?;
    }
    Ok(value)
}

fn joined(words: Vec<OsString>) -> Vec<u8> {
    words.into_iter().map(OsString::into_vec).collect::<Vec<_>>().join(&b' ')
}
