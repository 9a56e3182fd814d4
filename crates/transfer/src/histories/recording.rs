//! Runs a [`Recorder`]: it steps the state machine, and sends each request on a thread of its own.
//!
//! A request is the line `history <request>`, and its reply is `history_success <reply>` or
//! `error <why>`. Both are binary, in Base64 (`cluster/history/messages.rs`). The moment of a
//! backup needs `admin`. Other requests also need `read` for all keys, without `db=`. With
//! `history end` a server stops watching the history. Each request states the client's format level
//! (R191).
//!
//! A request with all 4,096 slots has about 100 KB. So a server whose limit of values is below
//! 32 KiB may refuse it as too long.

use std::collections::BTreeMap;
use std::io;
use std::thread;
use std::time::{Duration, Instant};

use client::{Config, Coordinator, Interrupt};
use cluster::Time;
use cluster::history::{Refusal, Reply, Request};
use crossbeam_channel::{Receiver, Sender, unbounded};
use history::{Action, Event, Notice, Recorder, Ticket};
use terminal::advice::{explain, is_turned_away};

use super::disk_folder::DiskFolder;
use super::start::{Start, Verdict};
use crate::connections::redis_connection::RedisConnection;
use crate::connections::stated_requests;

/// How often the host looks for a signal.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// How long a moment waits for the list of caches. Without it the last list holds.
const LIST_TIMEOUT: Duration = Duration::from_secs(2);

/// Asks a server for the databases that a history leaves out, and returns a bit for each.
pub type FindCaches = fn(&mut RedisConnection) -> io::Result<u64>;

/// What a request's thread hands back.
struct Answered {
    ticket: Ticket,
    reply: Result<Reply, String>,
    /// Why asking again is of no use, unless an operator changes something.
    refusal: Option<String>,
    /// After a moment: a bit for each database that is to be left out, if that is known.
    left_out: Option<u64>,
    link: Coordinator,
}

/// A recorder with its folder and its connections.
pub struct Recording {
    recorder: Recorder,
    folder: DiskFolder,
    config: Config,
    /// `None` if caches are recorded too.
    find_caches: Option<FindCaches>,
    started_at: Instant,
    /// The idle connections to each server.
    links: BTreeMap<String, Vec<Coordinator>>,
    /// The recorder has a few requests for each server at most, which limits this queue.
    answers: (Sender<Answered>, Receiver<Answered>),
    /// What has happened at a remote. Each of the recorder's files leads to one event at most.
    remote_events: (Sender<Event>, Receiver<Event>),
    /// `None` from the first moment on.
    start: Option<Start>,
}

impl Recording {
    /// Prepares to go on with the history in `folder`, or to begin one.
    pub fn open(
        folder: DiskFolder,
        settings: history::Config,
        config: Config,
        find_caches: Option<FindCaches>,
    ) -> io::Result<Self> {
        // A request ends by its own time-out first, with a better message.
        let timeout = config.timeout + LIST_TIMEOUT * 2;
        let settings = history::Config { timeout, ..settings };
        Ok(Self {
            start: Some(Start::new(settings.servers.len())),
            recorder: Recorder::open(settings, fastrand::u64(..), &folder)?,
            folder,
            config,
            find_caches,
            started_at: Instant::now(),
            links: BTreeMap::new(),
            answers: unbounded(),
            remote_events: unbounded(),
        })
    }

    /// Returns a function by which any thread tells the recorder what has happened at a remote.
    pub fn remote_listener(&self) -> impl Fn(Event) + Send + 'static {
        let events = self.remote_events.0.clone();
        // Nobody listens after a stop.
        move |event| drop(events.send(event))
    }

    /// Records until the interrupt is raised, and shows `tell` what happens. It calls `report_ready`
    /// once: when it has a moment, or has found that no server refuses it.
    ///
    /// # Errors
    /// Why the servers will never give this recorder its first moment. After that one, it goes on
    /// through all failures.
    pub fn run(
        mut self,
        report_ready: impl FnOnce() -> Result<(), String>,
        tell: impl FnMut(Notice),
    ) -> Result<(), String> {
        let outcome = self.record(report_ready, tell);
        self.recorder.close(&mut self.folder);
        outcome
    }

    fn record(
        &mut self,
        report_ready: impl FnOnce() -> Result<(), String>,
        mut tell: impl FnMut(Notice),
    ) -> Result<(), String> {
        let mut report_ready = Some(report_ready);
        loop {
            let mut answered = self.wait();
            if self.config.interrupt.as_ref().is_some_and(Interrupt::is_raised) {
                return Ok(());
            }
            let refusal = answered.as_mut().map(|it| it.refusal.take());
            let remote_events: Vec<Event> = self.remote_events.1.try_iter().collect();
            for event in remote_events.into_iter().chain(self.events_of(answered)) {
                self.step(event, &mut tell);
            }
            let has_started = match (&mut self.start, refusal) {
                (None, _) => true,
                (Some(_), None) => false,
                (Some(start), Some(refusal)) => match start.note_failure(refusal) {
                    Some(Verdict::GiveUp(why)) => return Err(why),
                    verdict => verdict == Some(Verdict::Wait),
                },
            };
            if let Some(report) = report_ready.take_if(|_| has_started) {
                report()?;
            }
        }
    }

    /// Steps the recorder, and executes its actions.
    fn step(&mut self, event: Event, tell: &mut impl FnMut(Notice)) {
        let mut actions = Vec::new();
        let now = self.now();
        self.recorder.step(now, event, &mut self.folder, &mut actions);
        for action in actions {
            match action {
                Action::Ask { ticket, server, request } => self.send(ticket, server, request),
                Action::Tell(notice) => {
                    if matches!(notice, Notice::Store(_)) {
                        self.start = None;
                    }
                    tell(notice);
                }
            }
        }
    }

    fn now(&self) -> Time {
        Time::default() + self.started_at.elapsed()
    }

    /// Waits for an answer, but not beyond the recorder's deadline.
    fn wait(&self) -> Option<Answered> {
        let pause = self.recorder.deadline().since(self.now()).min(LOOK_EVERY);
        self.answers.1.recv_timeout(pause).ok()
    }

    /// Returns the next events. An answer that is there comes before a tick, which may end its request.
    fn events_of(&mut self, answered: Option<Answered>) -> Vec<Event> {
        let Some(Answered { ticket, reply, left_out, link, .. }) = answered else {
            let is_due = self.now() >= self.recorder.deadline();
            return if is_due { vec![Event::Tick] } else { Vec::new() };
        };
        if reply.is_ok() {
            self.links.entry(link.address().to_owned()).or_default().push(link);
        }
        let mut events: Vec<Event> = left_out.map(Event::LeaveOut).into_iter().collect();
        events.push(Event::Answer(ticket, reply));
        events
    }

    fn send(&mut self, ticket: Ticket, server: String, request: Request) {
        let config = self.config.clone();
        let idle = self.links.get_mut(&server).and_then(Vec::pop);
        let link = idle.unwrap_or_else(|| Coordinator::new(server.clone(), config.clone()));
        let find_caches = self.find_caches;
        let answers = self.answers.0.clone();
        let work = move || {
            let mut answered = ask(ticket, link, &request);
            if let (Ok(Reply::Moment(_)), Some(find)) = (&answered.reply, find_caches) {
                let config = Config { timeout: LIST_TIMEOUT, ..config };
                let connection = RedisConnection::to(&server, &config);
                answered.left_out = connection.and_then(|mut it| find(&mut it)).ok();
            }
            // Nobody listens after a stop.
            drop(answers.send(answered));
        };
        // Without a thread the request ends by its time-out.
        drop(thread::Builder::new().name("record".to_owned()).spawn(work));
    }
}

fn ask(ticket: Ticket, mut link: Coordinator, request: &Request) -> Answered {
    let (reply, is_hopeless) = match stated_requests::ask(&mut link, &request.to_line()) {
        Ok(answer) => match Reply::from_line(answer.as_bytes()) {
            Some(reply) => (Ok(reply), false),
            None => (Err(explain_answer(link.address(), &answer)), answer.starts_with("error")),
        },
        Err(error) if is_turned_away(&error) => (Err(explain(&error)), true),
        // The recorder tries again by itself, so advice for a single command would mislead.
        Err(error) => (Err(error.to_string()), false),
    };
    let refusal = match &reply {
        Ok(Reply::Refused(refusal @ Refusal::OtherRecorder)) => Some(refusal.to_string()),
        Err(why) if is_hopeless => Some(why.clone()),
        _ => None,
    };
    Answered { ticket, reply, refusal, left_out: None, link }
}

/// Explains an answer that is no reply to a recorder.
pub(super) fn explain_answer(server: &str, answer: &str) -> String {
    if stated_requests::is_unknown_request(answer) {
        return format!(
            "{server} is too old, or no server: a history needs version 0.1.15 or later"
        );
    }
    let why = answer.strip_prefix("error ").unwrap_or(answer);
    let why: String = why.chars().filter(|c| !c.is_control()).take(500).collect();
    format!("{server} refused: {why}")
}
