//! Sends many requests without waiting for each answer. Answers come in the order of the requests.
//!
//! ```text
//!   put, get, delete ──▶ [ under way, in order ] ──▶ next
//!                          at most WINDOW_COUNT requests with WINDOW_LEN bytes of keys and values
//! ```
//!
//! The pipeline sends requests in groups, or when the caller waits for an answer. It reads from a
//! connection while it writes to it, so that a server which waits for the client to read cannot
//! cause a deadlock. [`has_room`](Pipeline::has_room) returns false at the limits, and true again
//! at half of them. So a caller that obeys it works in batches, not one request at a time.
//!
//! Each request has its own deadline, and is retried like any other. Requests of one slot keep their order.

use crate::answer::Failure;
use crate::error::PIPELINE;
use crate::op::{Op, OpKind, OpValue};
use crate::run::Run;
use crate::state::ClientState;
use crate::{Error, Outcome, PutOptions, Stored};

/// The most requests that may wait for answers. With this many, the time of a round trip hardly matters.
pub const WINDOW_COUNT: usize = 4096;

/// The bytes of keys and values at which [`Pipeline::has_room`] returns false. The pipeline keeps them until the answer comes,
/// because it may have to send them again.
pub const WINDOW_LEN: usize = 4 * 1024 * 1024;

/// How many requests are collected before they are sent.
const GATHER_COUNT: usize = 64;

/// How many bytes are collected before they are sent: as many as a socket's buffer holds.
const GATHER_LEN: usize = 64 * 1024;

/// The answer to one request of a pipeline.
#[derive(Debug)]
pub enum Answer {
    /// The answer to a put.
    Put(Outcome<Stored>),
    /// The answer to a get: the value, or `None` if the key has none.
    Get(Result<Option<Vec<u8>>, Error>),
    /// The answer to a delete: whether the key had a value.
    Delete(Outcome<bool>),
}

/// Sends many requests without waiting for the answer to each. See [`Client::pipeline`](crate::Client::pipeline).
///
/// ```no_run
/// # fn example(client: &mut client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// # use client::Answer;
/// let mut pipeline = client.pipeline()?;
/// let mut answers = Vec::new();
/// for number in 0..10_000 {
///     while !pipeline.has_room() {
///         answers.extend(pipeline.next());
///     }
///     pipeline.put(format!("key {number}").as_bytes(), b"value")?;
/// }
/// while let Some(answer) = pipeline.next() {
///     answers.push(answer);
/// }
/// for answer in answers {
///     if let Answer::Put(outcome) = answer {
///         outcome.into_result()?;
///     }
/// }
/// # Ok(())
/// # }
/// ```
///
/// Dropping the pipeline before all answers are taken closes the connections with outstanding
/// answers.
#[derive(Debug)]
pub struct Pipeline<'c> {
    run: Run<'c, 'static>,
    /// The kinds of the waiting requests.
    verbs: std::collections::VecDeque<Verb>,
    /// Whether the window was full and has not emptied to half since.
    is_draining: bool,
    /// The number and bytes of the requests that were collected since the last send.
    gathered: (usize, usize),
}

#[derive(Clone, Copy, Debug)]
enum Verb {
    Put,
    Get,
    Delete,
}

impl<'c> Pipeline<'c> {
    pub(crate) fn new(state: &'c mut ClientState) -> Self {
        let verbs = std::collections::VecDeque::new();
        Self { run: Run::new(state), verbs, is_draining: false, gathered: (0, 0) }
    }

    /// Returns whether there is room for another request. If not, take answers with [`next`](Self::next) first.
    pub fn has_room(&mut self) -> bool {
        let is_below =
            |count_max, len_max| self.run.count() < count_max && self.run.len() < len_max;
        self.is_draining = if self.is_draining {
            !is_below(WINDOW_COUNT / 2, WINDOW_LEN / 2)
        } else {
            !is_below(WINDOW_COUNT, WINDOW_LEN)
        };
        !self.is_draining
    }

    /// Returns how many requests wait for their answers.
    #[must_use]
    pub fn waiting_count(&self) -> usize {
        self.run.count()
    }

    /// Submits a put.
    ///
    /// # Errors
    ///
    /// [`Error::Limit`] if the key or the value is too long, or if [`WINDOW_COUNT`] requests wait already: see
    /// [`has_room`](Self::has_room). [`Error::Empty`] if the key is empty. The request is not sent then, and has no answer.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> Result<(), Error> {
        self.put_with(key, value, PutOptions::default())
    }

    /// Submits a put that has a condition, or is for a limited time.
    ///
    /// # Errors
    ///
    /// As [`put`](Self::put).
    pub fn put_with(&mut self, key: &[u8], value: &[u8], options: PutOptions) -> Result<(), Error> {
        self.run.state().check_value(value)?;
        let value = value.to_vec().into();
        self.submit(Verb::Put, key, OpKind::Put { value, options })
    }

    /// Submits a get.
    ///
    /// # Errors
    ///
    /// As [`put`](Self::put).
    pub fn get(&mut self, key: &[u8]) -> Result<(), Error> {
        self.submit(Verb::Get, key, OpKind::Get)
    }

    /// Submits a delete.
    ///
    /// # Errors
    ///
    /// As [`put`](Self::put).
    pub fn delete(&mut self, key: &[u8]) -> Result<(), Error> {
        self.submit(Verb::Delete, key, OpKind::Delete)
    }

    fn submit(&mut self, verb: Verb, key: &[u8], kind: OpKind<'static>) -> Result<(), Error> {
        if self.run.count() >= WINDOW_COUNT {
            let len = self.run.count().saturating_add(1);
            return Err(Error::Limit { part: PIPELINE, len, len_max: WINDOW_COUNT });
        }
        self.run.state().check_key(key)?;
        let state = self.run.state();
        let deadline = state.deadline(state.config.timeout);
        let op = Op::new(key.to_vec().into(), kind, deadline);
        let (count, len) = self.gathered;
        self.gathered = (count.saturating_add(1), len.saturating_add(op.len()));
        self.verbs.push_back(verb);
        self.run.submit(op);
        if self.gathered.0 >= GATHER_COUNT || self.gathered.1 >= GATHER_LEN {
            self.gathered = (0, 0);
            self.run.push();
        }
        Ok(())
    }

    /// Waits for the answer to the oldest request and returns it. Returns `None` if no request is waiting.
    #[expect(
        clippy::should_implement_trait,
        reason = "the end is not final: more may be submitted"
    )]
    pub fn next(&mut self) -> Option<Answer> {
        let verb = self.verbs.pop_front()?;
        Some(match self.run.next()? {
            Ok(OpValue::Stored(stored)) => Answer::Put(Outcome::Done(stored)),
            Ok(OpValue::Deleted(was_there)) => Answer::Delete(Outcome::Done(was_there)),
            Ok(OpValue::Found(value)) => Answer::Get(Ok(value)),
            Ok(OpValue::Read(found)) => Answer::Get(Ok(found.map(|found| found.value))),
            Err(failure) => verb.attempt_failed(failure),
        })
    }
}

impl Verb {
    /// Returns the answer to a request that was not done, or may not have been.
    fn attempt_failed(self, failure: Failure) -> Answer {
        match self {
            Self::Put => Answer::Put(Err(failure).into()),
            Self::Delete => Answer::Delete(Err(failure).into()),
            Self::Get => Answer::Get(Err(failure.error)),
        }
    }
}
