//! `backup --to FOLDER --follow`: runs the recorder, which keeps a history (a continuous backup)
//! and logs to standard error.
//!
//! SIGTERM and Ctrl-C stop the recorder with exit code 0, or 1 if the remote still lacks files. The
//! recorder exits with 1 at startup in three cases: the folder or the store has another recorder;
//! the login is refused or lacks a permission; the servers are too old.
//!
//! A history consists of *bases* (copies of all records) and *increments* (the changes since the
//! previous restore point). A base and the increments that follow it form a *chain*. The recorder
//! logs each new chain, each base and each failure, and otherwise one line an hour.

use std::io::{self, Write as _};
use std::path::Path;
use std::time::{Duration, Instant};

use client::{Client, Config};
use history::{Event, Notice};
use indicatif::{HumanBytes, HumanDuration};
use remote::{Destination, Report, Shipping, Source, last_chain_of_other_key};

use process::units::{Bare, DurationError, YEAR, parse_duration_within};
use terminal::exit_status::{Status, complain};
use terminal::show;
use terminal::signals::Signals;
use transfer::histories::disk_folder::DiskFolder;
use transfer::histories::ending::end_history;
use transfer::histories::recording::{FindCaches, Recording};

use super::remote_backup::RemoteArgs;
use crate::cluster::history_note::databases_of_caches;
use crate::timed_log::TimedLog;

/// The allowed range of `--every`. With a longer interval, the servers could not retain a restore
/// point's records (R130), or the newest restore point would get old enough to raise the alert.
const EVERY_MIN: Duration = Duration::from_secs(1);
const EVERY_MAX: Duration = Duration::from_secs(10);

const KEEP_USUAL: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// Maximum value of `--keep`. A longer time is a mistake.
const KEEP_MAX: Duration = YEAR.saturating_mul(100);

/// How often the log prints a summary of the increments.
const SUMMARY_EVERY: Duration = Duration::from_secs(60 * 60);

/// The options of a recorder.
#[derive(Clone, Debug, Default, clap::Args)]
#[group(multiple = true, conflicts_with_all = ["cluster", "confirm", "end_history", "folder"])]
pub(crate) struct RecordArgs {
    /// Keep a history in the folder of --to, with a restore point every few seconds. Runs until it is stopped.
    #[arg(long, requires = "to", conflicts_with = "no_confirm")]
    pub(crate) follow: bool,
    /// With --follow: the time between two restore points, from 1s to 10s [default: 10s].
    #[arg(long, value_name = "TIME", requires = "follow", value_parser = parse_every)]
    every: Option<Duration>,
    /// With --follow: for how long restore points are kept, such as 12h or 30d [default: 7d].
    #[arg(long, value_name = "TIME", requires = "follow", value_parser = parse_keep)]
    keep: Option<Duration>,
    /// With --follow: also record caches: the databases that are relaxed and may evict any key.
    #[arg(long, requires = "follow")]
    with_caches: bool,
    /// Let the store of the first id take another's place: go on in its history, or replace and delete the backups of the stores that follow. A refusal names the ids.
    #[arg(long = "store", value_name = "ID[,ID...]", value_delimiter = ',', value_parser = parse_store)]
    pub(crate) stores: Vec<u128>,
}

fn parse_store(text: &str) -> Result<u128, &'static str> {
    let store = u128::from_str_radix(text, 16).ok().filter(|_| text.len() == 32);
    store.ok_or("a store's id has 32 hexadecimal digits; the recorder's log names it")
}

fn parse_every(text: &str) -> Result<Duration, DurationError> {
    parse_duration_within(text, Bare::Seconds, EVERY_MIN..=EVERY_MAX)
}

/// Parses `--keep`. It needs a unit, because `7`, meant as days, would keep only seven seconds.
fn parse_keep(text: &str) -> Result<Duration, DurationError> {
    parse_duration_within(text, Bare::Refused, EVERY_MIN..=KEEP_MAX)
}

/// Records a history in `path` until a signal stops the recorder.
pub(crate) fn run(
    servers: Vec<String>,
    config: &Config,
    path: &Path,
    args: &RecordArgs,
    sending: RemoteArgs,
) -> io::Result<Status> {
    if path == Path::new("-") {
        complain(&"a history needs a folder; `backup --to -` without --follow writes one backup");
        return Ok(Status::Usage);
    }
    let every = args.every.unwrap_or(EVERY_MAX);
    let keep = args.keep.unwrap_or(KEEP_USUAL);
    let caches: Option<FindCaches> =
        if args.with_caches { None } else { Some(databases_of_caches) };
    let destination = sending.remote.zip(sending.recipient);
    let destination = destination.map(|(remote, recipient)| Destination {
        remote,
        recipient,
        keep,
        store: args.stores.first().copied(),
    });
    let has_remote = destination.is_some();
    let mut shipping = None;
    let settings = history::Config {
        store: args.stores.first().copied(),
        has_remote,
        ..history::Config::new(servers, every, keep)
    };
    Signals::take_for_good(config.interrupt.clone().unwrap_or_default())?;
    let mut log = Log::new();
    let opened = DiskFolder::lock(path)
        .and_then(|folder| Recording::open(folder, settings, config.clone(), caches));
    let outcome = opened.map_err(|error| error.to_string()).and_then(|recording| {
        if let Some(destination) = destination {
            shipping = Some(
                start_shipping(path, destination, &recording).map_err(|error| error.to_string())?,
            );
        }
        log.write(&format!(
            "recording into {}: a restore point every {}, kept for {}",
            path.display(),
            HumanDuration(every),
            HumanDuration(keep)
        ));
        let report_ready =
            || process::report_ready().map_err(|error| format!("cannot tell systemd: {error}"));
        recording.run(report_ready, |notice| {
            shipping.iter().for_each(|shipping| shipping.tell(&notice));
            log.tell(notice);
        })
    });
    let waiting_count = shipping.map_or(0, Shipping::stop);
    if let Err(why) = outcome {
        complain(&format!("cannot keep a history in {}: {why}", path.display()));
        return Ok(Status::Refused);
    }
    let newest =
        log.newest_ms.map(|it| format!("; the newest restore point is {}", log.lines.show(it)));
    log.write(&format!("stopped{}", newest.unwrap_or_default()));
    if waiting_count > 0 {
        let files = show::count(waiting_count, "file");
        complain(&format!("the remote lacks {files}; the next run sends what is missing"));
        return Ok(Status::Refused);
    }
    Ok(Status::Done)
}

/// Starts uploading the history's files, and tells the recorder which restore points have arrived
/// (R167).
fn start_shipping(
    path: &Path,
    destination: Destination,
    recording: &Recording,
) -> io::Result<Shipping> {
    let tell_recorder = recording.remote_listener();
    tell_recorder(Event::RemoteChain(last_chain_of_other_key(path, &destination.recipient)?));
    let mut log = Log::new();
    let source = Source { path: path.to_owned(), folder: Box::new(DiskFolder::at(path)) };
    Shipping::start(source, destination, move |report| {
        match report {
            Report::Restorable(increment) => tell_recorder(Event::Shipped(increment)),
            Report::LaterChain(chain) => tell_recorder(Event::RemoteChain(chain)),
            _ => {}
        }
        log.tell_of_remote(&report);
    })
}

/// Tells all servers to stop monitoring the history, which ends its alert. Fails unless each server
/// confirms.
pub(crate) fn end(client: &mut Client) -> Status {
    let problems = end_history(client);
    if problems.is_empty() {
        let done = "the servers no longer watch a history, until a recorder runs again";
        drop(writeln!(io::stderr(), "{done}"));
        return Status::Done;
    }
    for why in problems {
        complain(&why);
    }
    complain(&"not all servers were told: repeat this command when they answer");
    Status::Refused
}

/// Turns the recorder's notices into log lines. While all is well, it writes one line an hour.
struct Log {
    lines: TimedLog,
    /// The time of this run's newest restore point, and whether a problem has been logged since.
    newest_ms: Option<u64>,
    has_trouble: bool,
    /// The number and total size of the increments since the last summary, and the time of that
    /// summary.
    increment_count: u64,
    increments_len: u64,
    summed_at: Instant,
}

impl Log {
    fn new() -> Self {
        Self {
            lines: TimedLog::new(),
            newest_ms: None,
            has_trouble: false,
            increment_count: 0,
            increments_len: 0,
            summed_at: Instant::now(),
        }
    }

    fn write(&self, line: &str) {
        self.lines.write(line);
    }

    fn tell(&mut self, notice: Notice) {
        match notice {
            Notice::Written(name, len) if name.is_base() => {
                self.write(&format!("the base {name} is complete: {}", HumanBytes(len)));
            }
            Notice::Written(name, len) => {
                if name.number == 0 {
                    self.write(&format!("the chain {:013} begins", name.chain));
                }
                self.increment_count += 1;
                self.increments_len += len;
            }
            Notice::Store(store) => self.write(&format!("the store is {store:032x}")),
            Notice::Restorable(time_ms) => self.log_restore_point(time_ms),
            Notice::BaseBegun => self.write("reading a base: all records, beside the increments"),
            Notice::Deleted(count) => {
                self.write(&format!(
                    "deleted {} that --keep no longer needs",
                    show::count(count, "file")
                ));
            }
            Notice::Trouble(trouble) => self.warn(trouble.to_string()),
        }
    }

    fn log_restore_point(&mut self, time_ms: u64) {
        let time = self.lines.show(time_ms);
        if self.newest_ms.replace(time_ms).is_none() || self.has_trouble {
            self.has_trouble = false;
            self.write(&format!("the restore point {time} can be restored"));
        } else if self.summed_at.elapsed() >= SUMMARY_EVERY {
            let count = show::count(std::mem::take(&mut self.increment_count), "increment");
            let len = HumanBytes(std::mem::take(&mut self.increments_len));
            self.summed_at = Instant::now();
            self.write(&format!(
                "{count} in the last hour, {len}; the newest restore point is {time}"
            ));
        }
    }

    /// Logs a report about the remote. An uploaded restore point is logged only if it is the first
    /// of this run, or the first after a problem.
    fn tell_of_remote(&mut self, report: &Report) {
        match report {
            Report::Restorable(increment) => {
                let time_ms = increment.time_ms();
                if self.newest_ms.replace(time_ms).is_none() || self.has_trouble {
                    self.has_trouble = false;
                    self.write(&format!("the remote has the restore point {}", self.lines.show(time_ms)));
                }
            }
            Report::LaterChain(chain) => self.warn(format!(
                "the remote has files of the chain {chain:013} that this folder lacks, and a restore from there takes them for the newest"
            )),
            Report::Deleted(count) => {
                self.write(&format!("deleted {} at the remote", show::count(*count, "file")))
            }
            Report::NotSent(why) => {
                self.warn(format!("the remote lacks the newest restore points: {why}"))
            }
            Report::NotDeleted(why) => self.warn(format!("old files stay at the remote: {why}")),
            Report::OtherHistory(store) => {
                let step = store.map(|it| {
                    format!(
                        ", or add `--store {it:032x}`, and that history is deleted after --keep"
                    )
                });
                self.warn(format!("nothing is sent, because the remote has a history that may be another store's: name another remote folder{}", step.unwrap_or_default()));
            }
        }
    }

    fn warn(&mut self, text: String) {
        self.has_trouble |= self.lines.warn(text);
    }
}
