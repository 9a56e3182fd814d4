//! Dialogues: sequences of requests with their expected replies. `redis.txt` and `lines.txt` define
//! them.
//!
//! ```text
//! = counters; every 50 ms; pipelined      a name, the mean time between two turns, and options
//! INCR <key> → :1                         a request and its reply, both as templates
//! CLIENT REPLY SKIP → nothing             it has no reply
//! quit → closed                           the server closes the connection
//! wait 30                                 milliseconds, for a value to expire
//! ```
//!
//! | option | the dialogue |
//! |---|---|
//! | `pipelined` | sends all its requests at once, in every other turn |
//! | `anonymous` | always has a new connection, which has not logged in |
//! | `exclusive` | runs while no other does, and deletes all keys |
//!
//! [`worker`](super::worker) lists the variables. A dialogue deletes its keys or lets them expire, so the data does not grow.

use std::time::Duration;

use super::template::Template;

/// The protocol of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    Redis,
    Lines,
}

/// The expected reaction to a request.
#[derive(Debug)]
pub enum Expected {
    Reply(Template),
    Nothing,
    Closed,
}

/// A request, and its expected reaction.
#[derive(Debug)]
pub struct Request {
    /// The line of the file, with the request and its reply.
    pub text: &'static str,
    pub words: Vec<Template>,
    pub expected: Expected,
}

#[derive(Debug)]
pub enum Step {
    Ask(Request),
    Wait(Duration),
}

/// The steps that one client performs in each turn.
#[derive(Debug)]
pub struct Dialogue {
    pub name: String,
    pub protocol: Protocol,
    pub every: Duration,
    pub is_pipelined: bool,
    pub is_anonymous: bool,
    pub is_exclusive: bool,
    pub steps: Vec<Step>,
}

impl Dialogue {
    /// Parses a dialogue from the text after its `= `.
    pub fn parse(text: &'static str, protocol: Protocol) -> Self {
        let mut lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        let head: Vec<_> = lines.next().unwrap().split("; ").collect();
        let [name, every, options @ ..] = &head[..] else { panic!("{head:?} lacks a pace") };
        let every = every.strip_prefix("every ").and_then(|every| every.strip_suffix(" ms"));
        let known = ["pipelined", "anonymous", "exclusive"];
        assert!(options.iter().all(|option| known.contains(option)), "{head:?}");
        let [is_pipelined, is_anonymous, is_exclusive] = known.map(|one| options.contains(&one));
        Self {
            name: format!("{protocol:?}: {name}").to_lowercase(),
            protocol,
            every: millis(every.unwrap_or_default()),
            is_pipelined,
            is_anonymous,
            is_exclusive,
            steps: lines.map(step).collect(),
        }
    }

    pub fn requests(&self) -> impl Iterator<Item = &Request> {
        self.steps.iter().filter_map(|step| match step {
            Step::Ask(request) => Some(request),
            Step::Wait(_) => None,
        })
    }
}

/// Returns the dialogues of both protocols.
pub fn all() -> Vec<Dialogue> {
    let parse = |(text, protocol): (&'static str, _)| {
        text.split("\n= ").skip(1).map(move |text| Dialogue::parse(text, protocol))
    };
    let files = [
        (include_str!("redis.txt"), Protocol::Redis),
        (include_str!("lines.txt"), Protocol::Lines),
    ];
    files.into_iter().flat_map(parse).collect()
}

fn millis(text: &str) -> Duration {
    Duration::from_millis(text.parse().unwrap_or_else(|_| panic!("`{text}` is no time")))
}

fn step(text: &'static str) -> Step {
    let Some((request, reply)) = text.split_once(" → ") else {
        return Step::Wait(millis(text.strip_prefix("wait ").unwrap_or(text)));
    };
    let words = resp::split_words(request.as_bytes()).expect("quotes are closed");
    let words = words.iter().map(|word| Template::new(&String::from_utf8_lossy(word))).collect();
    let expected = match reply {
        "nothing" => Expected::Nothing,
        "closed" => Expected::Closed,
        reply => Expected::Reply(Template::new(reply)),
    };
    Step::Ask(Request { text, words, expected })
}
