//! Runs a [`Recorder`], the state machine that writes a history (continuous backup): steps it, and
//! sends each of its requests on a separate thread.
//!
//! A request is the line `history <request>`, and its reply is `history_success <reply>` or
//! `error <why>`. Requests and replies are binary, encoded in Base64
//! (`cluster/history/messages.rs`). The request for a backup's snapshot needs the permission
//! `admin`. Other requests also need `read` for all keys, without `db=`. `history end` makes a
//! server stop monitoring the history. Each request states the client's format level (R191).
//!
//! A request that covers all 4,096 slots is about 100 KB long. So a server whose value limit is
//! below 32 KiB may refuse it as too long.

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

/// How often the loop checks for a signal.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// How long a restore point waits for the list of the cache databases, which the history omits.
/// After a timeout, the previous list stays in effect.
const LIST_TIMEOUT: Duration = Duration::from_secs(2);

/// Asks a server which databases a history omits, and returns them as a bit mask.
pub type FindCaches = fn(&mut RedisConnection) -> io::Result<u64>;

/// The result that a request's thread sends back.
struct Answered {
    ticket: Ticket,
    reply: Result<Reply, String>,
    /// The reason for a permanent refusal: a retry is useless unless an operator changes something.
    refusal: Option<String>,
    /// After a reply with a restore point: the bit mask of the databases to omit, if it is known.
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
    /// The queue of results. The channel needs no bound, because the recorder has only a few
    /// requests in flight for each server.
    answers: (Sender<Answered>, Receiver<Answered>),
    /// The queue of events from a remote (object storage). The channel needs no bound, because each
    /// of the recorder's files causes at most one event.
    remote_events: (Sender<Event>, Receiver<Event>),
    /// Tracks whether the recorder can start. `None` once it has its first restore point.
    start: Option<Start>,
}

impl Recording {
    /// Prepares to continue the history in `folder`, or to begin a new one.
    pub fn open(
        folder: DiskFolder,
        settings: history::Config,
        config: Config,
        find_caches: Option<FindCaches>,
    ) -> io::Result<Self> {
        // Make the recorder's timeout longer than the connections' timeouts, so that a request
        // fails first with its own, better message.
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

    /// Returns a function with which any thread can report a remote's events to the recorder.
    pub fn remote_listener(&self) -> impl Fn(Event) + Send + 'static {
        let events = self.remote_events.0.clone();
        // The send fails only after the recording has stopped.
        move |event| drop(events.send(event))
    }

    /// Records until the interrupt is raised, and passes each notice to `tell`. Calls
    /// `report_ready` once: when the recorder has its first restore point, or has found that no
    /// server refuses it.
    ///
    /// # Errors
    /// The servers will never give this recorder its first restore point. Once it has one,
    /// recording continues through all failures.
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
        let pause = self.recorder.deadline().since(self.now()).min(CHECK_INTERVAL);
        self.answers.1.recv_timeout(pause).ok()
    }

    /// Returns the next events. An available answer takes precedence over a tick, which might time
    /// out its request.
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
            if let (Ok(Reply::RestorePoint(_)), Some(find)) = (&answered.reply, find_caches) {
                let config = Config { timeout: LIST_TIMEOUT, ..config };
                let connection = RedisConnection::to(&server, &config);
                answered.left_out = connection.and_then(|mut it| find(&mut it)).ok();
            }
            // The send fails only after the recording has stopped.
            drop(answers.send(answered));
        };
        // If the thread cannot be spawned, the request simply times out.
        drop(thread::Builder::new().name("record".to_owned()).spawn(work));
    }
}

fn ask(ticket: Ticket, mut link: Coordinator, request: &Request) -> Answered {
    let (reply, is_permanent) = match stated_requests::ask(&mut link, &request.to_line()) {
        Ok(answer) => match Reply::from_line(answer.as_bytes()) {
            Some(reply) => (Ok(reply), false),
            None => (Err(explain_answer(link.address(), &answer)), answer.starts_with("error")),
        },
        Err(error) if is_turned_away(&error) => (Err(explain(&error)), true),
        // Report the error without the usual advice, which is meant for a one-off command. The
        // recorder retries by itself.
        Err(error) => (Err(error.to_string()), false),
    };
    let refusal = match &reply {
        Ok(Reply::Refused(refusal @ Refusal::OtherRecorder)) => Some(refusal.to_string()),
        Err(why) if is_permanent => Some(why.clone()),
        _ => None,
    };
    Answered { ticket, reply, refusal, left_out: None, link }
}

/// Explains a server's answer that is not a valid reply to a recorder's request.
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
