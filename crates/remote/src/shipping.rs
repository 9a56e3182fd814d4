//! Runs a [`Shipper`] on its own thread, and each of its jobs on another thread. So the remote can
//! never block the recorder (R132).

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufWriter};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::{self, JoinHandle, Scope};
use std::time::{Duration, Instant};

use client::Interrupt;
use crossbeam_channel::{Receiver, Sender, unbounded};
use history::{FileName, Folder, News, Notice};

use crate::encryption::Recipient;
use crate::markers::Marker;
use crate::remote_folder::remote_name;
use crate::shipper::{Action, Event, Job, Report, Shipper, order_of};
use crate::transport::{Order, Remote};

/// How often the shipper gets a tick, which ends its pauses.
const TICK_EVERY: Duration = Duration::from_millis(250);

/// How long a stopping recorder keeps sending its last files.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// The maximum number of bytes spooled in `TMPDIR` for one call of `rclone`. A larger file is
/// streamed.
const SPOOL_LEN_MAX: u64 = 64 << 20;

/// The history that is sent.
pub struct Source {
    /// The path of the history's folder.
    pub path: PathBuf,
    /// The same folder, for reading the heads of files.
    pub folder: Box<dyn Folder + Send>,
}

/// Where a history is sent, and how.
#[derive(Clone, Debug)]
pub struct Destination {
    /// The remote's name.
    pub remote: String,
    /// The key for which files are encrypted.
    pub recipient: Recipient,
    /// How long restore points are kept at the remote.
    pub keep: Duration,
    /// The store whose history may be sent even if the remote holds another history.
    pub store: Option<u128>,
}

enum Message {
    Event(Event),
    /// The recorder has deleted files.
    FolderChanged,
    Stop,
}

/// A handle to the thread that ships a history while its recorder runs.
#[derive(Debug)]
pub struct Shipping {
    /// The channel to the shipping thread. It carries a message for each file, which the thread
    /// takes without waiting for the remote.
    messages: Sender<Message>,
    host: JoinHandle<usize>,
}

impl Shipping {
    /// Starts sending the folder that this process records into.
    ///
    /// # Errors
    /// `rclone` cannot be run, or the folder cannot be read. An unreachable remote is not an error.
    pub fn start(
        source: Source,
        destination: Destination,
        report: impl FnMut(Report) + Send + 'static,
    ) -> io::Result<Self> {
        let host = Host::new(source, destination)?;
        let messages = host.sender.clone();
        let host = thread::Builder::new().name("ship".to_owned()).spawn(|| host.run(report))?;
        Ok(Self { messages, host })
    }

    /// Passes a notice from the recorder to the shipper. This never blocks.
    pub fn tell(&self, notice: &Notice) {
        let message = match notice {
            Notice::Written(name, _) => Message::Event(Event::Written(*name)),
            Notice::Deleted(_) => Message::FolderChanged,
            _ => return,
        };
        drop(self.messages.send(message));
    }

    /// Sends the last files, for a few seconds at most. Returns how many files the remote still
    /// lacks.
    #[must_use]
    pub fn stop(self) -> usize {
        drop(self.messages.send(Message::Stop));
        self.host.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

struct Host {
    shipper: Shipper,
    source: Source,
    worker: Arc<Worker>,
    /// Cancels the jobs that are still running when shipping ends.
    given_up: Interrupt,
    sender: Sender<Message>,
    messages: Receiver<Message>,
    /// The last chain whose store has been reported to the shipper.
    known_chain: Option<u64>,
}

impl Host {
    fn new(source: Source, to: Destination) -> io::Result<Self> {
        fs::read_dir(&source.path)?;
        let given_up = Interrupt::default();
        let remote = Remote::new(&to.remote, given_up.clone());
        remote.check_program()?;
        let worker =
            Arc::new(Worker { remote, recipient: to.recipient, folder: source.path.clone() });
        let (sender, messages) = unbounded();
        Ok(Self {
            shipper: Shipper::new(to.keep, to.store),
            source,
            worker,
            given_up,
            sender,
            messages,
            known_chain: None,
        })
    }

    /// Runs until stopped, and waits for all jobs. Returns how many files the remote lacks.
    fn run(mut self, mut report: impl FnMut(Report)) -> usize {
        thread::scope(|scope| {
            self.serve(scope, &mut report);
            self.given_up.raise();
        });
        self.shipper.waiting_count()
    }

    fn serve<'s>(&mut self, scope: &'s Scope<'s, '_>, report: &mut impl FnMut(Report)) {
        let started_at = Instant::now();
        let mut stopped_at: Option<Instant> = None;
        let mut events = self.read_folder(report);
        loop {
            for event in events {
                for action in self.shipper.step(started_at.elapsed(), event) {
                    match action {
                        Action::Start(job) => self.start(scope, job),
                        Action::Tell(shipper_report) => report(shipper_report),
                    }
                }
            }
            let is_done = self.shipper.waiting_count() == 0 && !self.shipper.is_busy();
            if stopped_at.is_some_and(|at| is_done || at.elapsed() >= STOP_TIMEOUT) {
                return;
            }
            events = match self.messages.recv_timeout(TICK_EVERY) {
                Ok(Message::Event(event)) => self.complete(event, report),
                Ok(Message::FolderChanged) => self.read_folder(report),
                Ok(Message::Stop) => {
                    stopped_at = Some(Instant::now());
                    Vec::new()
                }
                Err(_) => vec![Event::Tick],
            };
        }
    }

    /// Returns `event`, preceded by any events that the shipper must see first.
    fn complete(&mut self, event: Event, report: &mut impl FnMut(Report)) -> Vec<Event> {
        let mut events = match &event {
            Event::Written(name) => Vec::from_iter(self.store_of(*name)),
            // Read the folder again: the file may have been deleted from it.
            Event::Failed(Job::Send(_), _) => self.read_folder(report),
            // Read the folder again: otherwise a new file that the shipper does not know yet would
            // look as if it came from another folder.
            Event::Listed { .. } => self.read_folder(report),
            _ => Vec::new(),
        };
        events.push(event);
        events
    }

    fn start<'s>(&self, scope: &'s Scope<'s, '_>, job: Job) {
        let worker = Arc::clone(&self.worker);
        let sender = self.sender.clone();
        let own_job = job.clone();
        let work = move || drop(sender.send(Message::Event(worker.execute(own_job))));
        if let Err(error) = thread::Builder::new().spawn_scoped(scope, work) {
            drop(self.sender.send(Message::Event(Event::Failed(job, error.to_string()))));
        }
    }

    fn read_folder(&mut self, report: &mut impl FnMut(Report)) -> Vec<Event> {
        match files_in(&self.source.path) {
            Ok(files) => {
                let store = files.last().and_then(|newest| self.store_of(*newest));
                store.into_iter().chain([Event::Folder(files)]).collect()
            }
            Err(error) => {
                report(Report::NotSent(format!("{}: {error}", self.source.path.display())));
                vec![Event::Tick]
            }
        }
    }

    /// Returns a `Store` event for a file, if the file belongs to a new chain.
    fn store_of(&mut self, name: FileName) -> Option<Event> {
        if self.known_chain == Some(name.chain) {
            return None;
        }
        let store = history::store_of(&*self.source.folder, name)?;
        self.known_chain = Some(name.chain);
        Some(Event::Store(store))
    }
}

/// Lists a folder's files by name only, which is cheap even for a week's worth of files.
pub(crate) fn files_in(folder: &Path) -> io::Result<BTreeSet<FileName>> {
    let mut files = BTreeSet::new();
    for entry in fs::read_dir(folder)? {
        files.extend(entry?.file_name().to_str().and_then(FileName::parse));
    }
    Ok(files)
}

/// Executes the shipper's jobs.
struct Worker {
    remote: Remote,
    recipient: Recipient,
    folder: PathBuf,
}

impl Worker {
    fn execute(&self, job: Job) -> Event {
        let outcome = match &job {
            Job::List => match self.remote.list_or_create() {
                Ok(files) => {
                    let names = files.iter().map(|it| &it.name);
                    let abandoned = names.filter(|name| self.remote.is_abandoned_folder(name));
                    return Event::Listed { abandoned: abandoned.cloned().collect(), files };
                }
                Err(error) => Err(error),
            },
            Job::Mark(marker) => self.mark(*marker),
            Job::Send(files) => self.send(files),
            Job::Announce(news, _) => self.remote.store_hint(News::NAME, news.to_text()),
            Job::Delete(names) => self.remote.delete(names),
        };
        match outcome {
            Ok(()) => Event::Done(job),
            Err(error) => Event::Failed(job, error.to_string()),
        }
    }

    fn mark(&self, marker: Marker) -> io::Result<()> {
        let mut spool = Spool::new()?;
        let text =
            format!("This folder has the history of the Ringcask store {:032x}.\n", marker.store);
        fs::write(spool.add(marker.name()), text)?;
        spool.store_at(&self.remote, Order::Any)
    }

    fn send(&self, files: &[FileName]) -> io::Result<()> {
        let order = order_of(files);
        let mut spool = Spool::new()?;
        for &name in files {
            let named = |error: io::Error| io::Error::other(format!("{name}: {error}"));
            let mut file = File::open(self.folder.join(name.to_string())).map_err(named)?;
            let len = file.metadata()?.len();
            if spool.len + len > SPOOL_LEN_MAX {
                std::mem::replace(&mut spool, Spool::new()?).store_at(&self.remote, order)?;
            }
            let copy = |out: &mut dyn io::Write| io::copy(&mut file, out);
            if len > SPOOL_LEN_MAX {
                // Allow twice the file's length, because data that does not compress grows a
                // little.
                let mut upload = self.remote.upload(&remote_name(name), len.saturating_mul(2))?;
                self.recipient.encrypt(&mut upload, copy).map_err(named)?;
                upload.finish()?;
            } else {
                let mut out = BufWriter::new(File::create(spool.add(remote_name(name)))?);
                spool.len += self.recipient.encrypt(&mut out, copy).map_err(named)?;
            }
        }
        spool.store_at(&self.remote, order)
    }
}

/// Encrypted files that wait in `TMPDIR` for one call of `rclone`.
struct Spool {
    folder: tempfile::TempDir,
    names: Vec<String>,
    /// The files' total size before compression.
    len: u64,
}

impl Spool {
    fn new() -> io::Result<Self> {
        let folder = tempfile::Builder::new().prefix("ringcask-ship-").tempdir();
        let folder = folder.map_err(|error| {
            // Show only the error's kind. Its text includes a random name, so the log would repeat
            // it at each attempt.
            io::Error::other(format!("cannot write to TMPDIR: {}", error.kind()))
        })?;
        Ok(Self { folder, names: Vec::new(), len: 0 })
    }

    /// Adds a file name to the spool, and returns the path at which to write the file.
    fn add(&mut self, name: String) -> PathBuf {
        let path = self.folder.path().join(&name);
        self.names.push(name);
        path
    }

    fn store_at(self, remote: &Remote, order: Order) -> io::Result<()> {
        if self.names.is_empty() {
            return Ok(());
        }
        remote.store_all(self.folder.path(), &self.names, order)
    }
}
