//! An operation on a key: its request, its route, and the meaning of its answers.

use std::borrow::Cow;

use hashring::Token;
use protocol::{Reply, Request, With};

use crate::answer::{self, Attempt, Failure};
use crate::deadline::Deadline;
use crate::router::{Need, Route};
use crate::{Error, PutOptions, Stored, Versioned};

/// The id of an operation. It is unique within one `Run`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OpId(pub(crate) u64);

/// The kind of an operation, with the arguments of a put.
#[derive(Debug)]
pub(crate) enum OpKind<'a> {
    Put { value: Cow<'a, [u8]>, options: PutOptions },
    Delete,
    Get,
    Read,
}

/// The result of a successful operation.
#[derive(Debug)]
pub(crate) enum OpValue {
    Stored(Stored),
    Deleted(bool),
    Found(Option<Vec<u8>>),
    Read(Option<Versioned>),
}

#[derive(Debug)]
pub(crate) struct Op<'a> {
    pub(crate) key: Cow<'a, [u8]>,
    pub(crate) kind: OpKind<'a>,
    pub(crate) deadline: Deadline,
    pub(crate) route: Route,
    /// The number in the operation's request id. Each attempt gets a new one, until an attempt may
    /// have been executed.
    pub(crate) number: u64,
    /// Whether the operation may run, because no earlier operation of its slot blocks it any more.
    pub(crate) is_admitted: bool,
    /// Whether an attempt may have been executed.
    pub(crate) is_doubtful: bool,
    pub(crate) last_error: Option<Error>,
    /// The operation's result, once it has ended.
    pub(crate) result: Option<Attempt<OpValue>>,
}

impl<'a> Op<'a> {
    pub(crate) fn new(key: Cow<'a, [u8]>, kind: OpKind<'a>, deadline: Deadline) -> Self {
        let need = match kind {
            OpKind::Put { .. } | OpKind::Delete => Need::Write,
            OpKind::Get | OpKind::Read => Need::Read,
        };
        let route = Route::new(Token::of_key(&key), need);
        Self {
            key,
            kind,
            deadline,
            route,
            number: 0,
            is_admitted: false,
            is_doubtful: false,
            last_error: None,
            result: None,
        }
    }

    /// Returns whether the operation changes nothing.
    pub(crate) fn is_read(&self) -> bool {
        self.route.need == Need::Read
    }

    /// Returns how many bytes of memory the operation uses.
    pub(crate) fn len(&self) -> usize {
        let value_len = match &self.kind {
            OpKind::Put { value, .. } => value.len(),
            OpKind::Delete | OpKind::Get | OpKind::Read => 0,
        };
        self.key.len().saturating_add(value_len)
    }

    /// Returns the request, with `client` in its id if the server accepts ids.
    pub(crate) fn request(&self, client: Option<u64>) -> Request<'_> {
        let key = Cow::Borrowed(&*self.key);
        let id = client.map(|client| (client, self.number));
        match &self.kind {
            OpKind::Get => Request::Get { key },
            OpKind::Read => Request::Read { key },
            OpKind::Delete if id.is_none() => Request::Delete { key },
            OpKind::Delete => Request::With(With { id, key, ..With::default() }),
            OpKind::Put { value, options } => {
                let value = Cow::Borrowed(&**value);
                if id.is_none() && *options == PutOptions::default() {
                    Request::Put { key, value }
                } else {
                    let condition = options.condition;
                    let ttl_ms = options.ttl.map(ttl_ms);
                    Request::With(With { id, condition, ttl_ms, key, value: Some(value) })
                }
            }
        }
    }

    pub(crate) fn read(&self, server: &str, reply: &mut Reply<'_>) -> Attempt<OpValue> {
        match &self.kind {
            OpKind::Put { .. } => answer::put(server, &self.key, reply).map(OpValue::Stored),
            OpKind::Delete => answer::delete(server, &self.key, reply).map(OpValue::Deleted),
            OpKind::Get => answer::get(server, &self.key, reply).map(OpValue::Found),
            OpKind::Read => answer::read(server, &self.key, reply).map(OpValue::Read),
        }
    }

    /// Returns the operation's outcome after an attempt, taking earlier attempts into account.
    ///
    /// An earlier attempt may still be waiting in a slow server's socket, and be executed later. A
    /// successful write prevents that, because the server remembers its request id. Servers do not
    /// remember a refusal, or a delete that found nothing. So after those the outcome stays
    /// unknown.
    pub(crate) fn settle(&self, server: &str, attempt: Attempt<OpValue>) -> Attempt<OpValue> {
        match attempt {
            Ok(OpValue::Deleted(false)) if self.is_doubtful => {
                let reason = "it was not there when asked again".to_owned();
                Err(Failure::doubtful(Error::Doubt { server: server.to_owned(), reason }))
            }
            Ok(value) => Ok(value),
            Err(failure) => {
                let is_definite = failure.is_definite && !self.is_doubtful;
                Err(Failure { error: failure.error, is_definite })
            }
        }
    }
}

/// Returns a time to live in milliseconds, rounded up, and at least one.
pub(crate) fn ttl_ms(ttl: std::time::Duration) -> u64 {
    let ms = ttl.as_nanos().div_ceil(1_000_000);
    u64::try_from(ms).unwrap_or(u64::MAX).max(1)
}
