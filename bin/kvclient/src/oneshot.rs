//! One command, given on the command line.
//!
//! Results go to standard output, and errors to standard error. Keys and values are the arguments, byte for byte. `get` also
//! returns the value byte for byte, unless it writes to a terminal.
//!
//! Ctrl-C gives up a waiting request, or an import. The program reports the outcome, and ends by the signal. `export` and the commands
//! for folders end at once.

use std::ffi::OsString;
use std::io::{self, IsTerminal as _, Read as _, Write as _};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};

use client::{Config, Interrupt};

use crate::answer::Answer;
use crate::args::OneShot;
use crate::ask::Ask;
use crate::cluster::{self, Verb};
use crate::exit_status::{Status, complain};
use crate::session::Session;
use crate::signals::{self, Signals};
use crate::whole::{copy_cluster, restore_cluster};
use crate::{bench, export, import, local, offline, passwd};

/// Runs one command.
pub(crate) fn run(
    command: OneShot,
    session: &mut Session,
    config: &Config,
    interrupt: Interrupt,
) -> io::Result<Status> {
    let ask = match command {
        OneShot::Put { key, value, stdin } => {
            let value = if stdin { read_value(config)? } else { joined(value) };
            Ask::Put { key: key.into_vec().into(), value: value.into() }
        }
        OneShot::Get { key } if io::stdout().is_terminal() => Ask::Get(key.into_vec().into()),
        OneShot::Get { key } => {
            return run_interruptibly(interrupt, || get(key.as_bytes(), session));
        }
        OneShot::Delete { key } => Ask::Delete(key.into_vec().into()),
        OneShot::Keyrange => Ask::Keyrange,
        OneShot::KeyrangeRead => Ask::KeyrangeRead,
        OneShot::Info => Ask::Info,
        OneShot::Backup { folder, cluster: false } => Ask::Backup(folder),
        OneShot::Backup { folder, cluster: true } => {
            let work = || {
                let copied = session.client().and_then(|client| copy_cluster::run(client, &folder));
                write(&copied.unwrap_or_else(|answer| answer))
            };
            return run_interruptibly(interrupt, work);
        }
        OneShot::Cluster(args) if args.verb == Verb::Watch => {
            return cluster::watch(&args, session);
        }
        OneShot::Cluster(args) => {
            return run_interruptibly(interrupt, || write(&cluster::answer(&args, session)));
        }
        OneShot::Bench { flags } => {
            let work = || bench::run(&flags, session).or_else(|answer| write(&answer));
            return run_interruptibly(interrupt, work);
        }
        OneShot::Local { words } => return local::run(words),
        OneShot::Passwd { file, name, rights } => {
            return write(&passwd::run(&file, &name, &rights));
        }
        OneShot::Verify { folder } => return offline::verify(&folder, &mut io::stdout().lock()),
        OneShot::Restore { backup, folder: Some(folder), .. } => {
            return offline::restore(&backup, &folder, &mut io::stdout().lock());
        }
        OneShot::Restore { backup, folder: None, from_part, .. } => {
            let work = || match session.client() {
                Ok(client) => restore_cluster::run(client, &backup, from_part),
                Err(answer) => write(&answer),
            };
            return run_interruptibly(interrupt, work);
        }
        OneShot::Import(args) if args.dry_run => return import::show(&args, config),
        OneShot::Import(args) => {
            let work = || match session.client() {
                Ok(client) => import::run(client, &args),
                Err(answer) => write(&answer),
            };
            return run_interruptibly(interrupt, work);
        }
        OneShot::Export(args) => {
            return match session.client() {
                Ok(client) => export::run(client, &args),
                Err(answer) => write(&answer),
            };
        }
    };
    run_interruptibly(interrupt, || write(&ask.answer(session)))
}

/// Runs work that may wait for a server. If Ctrl-C ends the wait, the outcome is reported before the program ends.
fn run_interruptibly(
    interrupt: Interrupt,
    work: impl FnOnce() -> io::Result<Status>,
) -> io::Result<Status> {
    let (outcome, was_interrupted) = Signals::take(interrupt)?.during(work);
    if was_interrupted {
        signals::end_by_interrupt()?;
    }
    outcome
}

/// Writes a value byte for byte.
fn get(key: &[u8], session: &mut Session) -> io::Result<Status> {
    match session.client().and_then(|client| Ok(client.get(key)?)) {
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

/// Writes an answer to the right output.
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

/// Reads a value from standard input. Stops one byte after the allowed length.
fn read_value(config: &Config) -> io::Result<Vec<u8>> {
    let len_max = u64::try_from(config.limits.value_len_max).unwrap_or(u64::MAX);
    let mut value = Vec::new();
    io::stdin().lock().take(len_max.saturating_add(1)).read_to_end(&mut value)?;
    Ok(value)
}

fn joined(words: Vec<OsString>) -> Vec<u8> {
    words.into_iter().map(OsString::into_vec).collect::<Vec<_>>().join(&b' ')
}
