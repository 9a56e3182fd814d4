//! Runs a [`Recorder`]: it steps the state machine, and sends each request on a thread of its own.

use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;
use std::thread;
use std::time::{Duration, Instant};

use applications::Stage;
use client::{Config, Coordinator, Interrupt};
use cluster::Time;
use cluster::history::{Refusal, Reply, Request};
use crossbeam_channel::{Receiver, Sender, unbounded};
use history::{Action, Draft, Event, Folder as _, Notice, Recorder, Ticket};
use terminal::advice::{explain, is_turned_away};

use super::disk_folder::DiskFolder;
use crate::connections::redis_connection::RedisConnection;
use crate::connections::scope;

/// How often the host looks for a signal.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// How long a moment waits for the list of applications. Without it the last list holds.
const LIST_TIMEOUT: Duration = Duration::from_secs(2);

/// Whether a history has the keys of applications that are caches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caches {
    /// The history has the keys of caches.
    Recorded,
    /// The history leaves the keys of caches out.
    LeftOut,
}

/// What a request's thread hands back.
struct Answered {
    ticket: Ticket,
    reply: Result<Reply, String>,
    /// Whether asking again is of no use, unless an operator changes something.
    is_hopeless: bool,
    /// After a moment: a bit for each database that is to be left out, if that is known.
    left_out: Option<u64>,
    link: Coordinator,
}

/// A recorder with its folder and its connections.
pub struct Recording {
    recorder: Recorder,
    folder: DiskFolder,
    config: Config,
    caches: Caches,
    started_at: Instant,
    /// The idle connections to each server.
    links: BTreeMap<String, Vec<Coordinator>>,
    /// The recorder has a few requests for each server at most, which limits this queue.
    answers: (Sender<Answered>, Receiver<Answered>),
    has_moment: bool,
}

impl Recording {
    /// Prepares to go on with the history in `folder`, or to begin one.
    pub fn open(
        mut folder: DiskFolder,
        settings: history::Config,
        config: Config,
        caches: Caches,
    ) -> io::Result<Self> {
        // A request ends by its own time-out first, with a better message.
        let timeout = config.timeout + LIST_TIMEOUT * 2;
        let settings = history::Config { timeout, ..settings };
        Ok(Self {
            recorder: Recorder::open(settings, fastrand::u64(..), &mut folder)?,
            folder,
            config,
            caches,
            started_at: Instant::now(),
            links: BTreeMap::new(),
            answers: unbounded(),
            has_moment: false,
        })
    }

    /// Records until the interrupt is raised, and shows `tell` what happens.
    ///
    /// # Errors
    /// Why the servers will never give this recorder its first moment. After that one, it goes on
    /// through all failures.
    pub fn run(mut self, mut tell: impl FnMut(Notice)) -> Result<(), String> {
        let mut outcome = Ok(());
        let mut actions = Vec::new();
        while !self.config.interrupt.as_ref().is_some_and(Interrupt::is_raised) {
            let events = match self.wait() {
                ControlFlow::Continue(events) => events,
                ControlFlow::Break(why) => {
                    outcome = Err(why);
                    break;
                }
            };
            for event in events {
                let now = self.now();
                self.recorder.step(now, event, &mut self.folder, &mut actions);
            }
            for action in actions.drain(..) {
                match action {
                    Action::Ask { ticket, server, request } => self.send(ticket, server, request),
                    Action::Tell(notice) => tell(notice),
                }
            }
        }
        self.folder.discard(Draft::Increment);
        self.folder.discard(Draft::Base);
        outcome
    }

    fn now(&self) -> Time {
        Time::default() + self.started_at.elapsed()
    }

    /// Waits for the next events. An answer that is there comes before a tick, which may end its request.
    fn wait(&mut self) -> ControlFlow<String, Vec<Event>> {
        let pause = self.recorder.deadline().since(self.now()).min(LOOK_EVERY);
        let Ok(answered) = self.answers.1.recv_timeout(pause) else {
            let is_due = self.now() >= self.recorder.deadline();
            return ControlFlow::Continue(if is_due { vec![Event::Tick] } else { Vec::new() });
        };
        let Answered { ticket, reply, is_hopeless, left_out, link } = answered;
        if self.config.interrupt.as_ref().is_some_and(Interrupt::is_raised) {
            return ControlFlow::Continue(Vec::new());
        }
        match &reply {
            Ok(Reply::Moment(_)) => self.has_moment = true,
            _ if self.has_moment => {}
            Ok(Reply::Refused(refusal @ Refusal::OtherRecorder)) => {
                return ControlFlow::Break(refusal.to_string());
            }
            Err(why) if is_hopeless => return ControlFlow::Break(why.clone()),
            _ => {}
        }
        if reply.is_ok() {
            self.links.entry(link.address().to_owned()).or_default().push(link);
        }
        let mut events: Vec<Event> = left_out.map(Event::LeaveOut).into_iter().collect();
        events.push(Event::Answer(ticket, reply));
        ControlFlow::Continue(events)
    }

    fn send(&mut self, ticket: Ticket, server: String, request: Request) {
        let config = self.config.clone();
        let idle = self.links.get_mut(&server).and_then(Vec::pop);
        let link = idle.unwrap_or_else(|| Coordinator::new(server.clone(), config.clone()));
        let caches = self.caches;
        let answers = self.answers.0.clone();
        let work = move || {
            let mut answered = ask(ticket, link, &request);
            if matches!(answered.reply, Ok(Reply::Moment(_))) {
                answered.left_out = match caches {
                    Caches::Recorded => Some(0),
                    Caches::LeftOut => databases_of_caches(&server, config).ok(),
                };
            }
            // Nobody listens after a stop.
            drop(answers.send(answered));
        };
        // Without a thread the request ends by its time-out.
        drop(thread::Builder::new().name("record".to_owned()).spawn(work));
    }
}

fn ask(ticket: Ticket, mut link: Coordinator, request: &Request) -> Answered {
    let (reply, is_hopeless) = match link.ask(&request.to_line()) {
        Ok(answer) => match Reply::from_line(answer.as_bytes()) {
            Some(reply) => (Ok(reply), false),
            None => (Err(explain_answer(link.address(), &answer)), answer.starts_with("error")),
        },
        Err(error) if is_turned_away(&error) => (Err(explain(&error)), true),
        // The recorder tries again by itself, so advice for a single command would mislead.
        Err(error) => (Err(error.to_string()), false),
    };
    Answered { ticket, reply, is_hopeless, left_out: None, link }
}

/// Explains an answer that is no reply to a recorder.
pub(super) fn explain_answer(server: &str, answer: &str) -> String {
    if answer.contains("unknown request") || answer.contains("unknown command") {
        return format!(
            "{server} is too old, or no server: a history needs version 0.1.15 or later"
        );
    }
    let why = answer.strip_prefix("error ").unwrap_or(answer);
    let why: String = why.chars().filter(|c| !c.is_control()).take(500).collect();
    format!("{server} refused: {why}")
}

/// Returns a bit for each database of an application that is only a cache.
fn databases_of_caches(server: &str, config: Config) -> io::Result<u64> {
    let config = Config { timeout: LIST_TIMEOUT, ..config };
    let applications = scope::applications(&mut RedisConnection::to(server, &config)?)?;
    let caches = applications.iter().filter(|it| it.is_disposable() && it.stage == Stage::Ready);
    let bits = caches.flat_map(|it| &it.databases).filter_map(|it| 1_u64.checked_shl((*it).into()));
    Ok(bits.fold(0, |mask, bit| mask | bit))
}
