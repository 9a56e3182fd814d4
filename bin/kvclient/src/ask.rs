//! Sends the user's requests to servers, and formats the answers as text.

use std::borrow::Cow;
use std::time::{Duration, Instant};

use client::{Outcome, PutOptions, Range, Stored};
use terminal::answer::Answer;
use terminal::show;
use transfer::connections::server_info;

use crate::data::copy_server;
use crate::inside::strings;
use crate::keys;
use crate::session::Session;
use crate::shell::contents;

/// A request from the prompt, a pipe or the command line.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Ask<'l> {
    /// Store a value.
    Put {
        /// The key.
        key: Cow<'l, [u8]>,
        /// The value.
        value: Cow<'l, [u8]>,
        /// The value's time to live.
        ttl: Option<Duration>,
    },
    /// Fetch a key's value.
    Get(Cow<'l, [u8]>),
    /// Delete a key.
    Delete(Cow<'l, [u8]>),
    /// List the keys with this prefix.
    Keys { database: u8, prefix: Cow<'l, [u8]> },
    /// Show a key of any type.
    Show { database: u8, key: Cow<'l, [u8]> },
    /// Show a key's remaining time to live.
    Ttl(Cow<'l, [u8]>),
    /// Check that the server answers.
    Ping,
    /// Show which server is responsible for each arc.
    Keyrange,
    /// Show which servers answer reads for each arc.
    KeyrangeRead,
    /// Show the server's statistics.
    Info,
    /// Make the server copy its data to a folder on its own machine.
    Backup(String),
}

/// Advice for a write whose outcome is unknown.
const LOOK: &str = "`get` shows whether it did";

impl Ask<'_> {
    /// Returns whether the request can run inside an application.
    pub(crate) fn takes_application(&self) -> bool {
        !matches!(self, Self::Keyrange | Self::KeyrangeRead | Self::Info | Self::Backup(_))
    }

    /// Sends the request, and returns the answer as text.
    pub(crate) fn answer(&self, session: &mut Session) -> Answer {
        self.send(session).unwrap_or_else(|answer| answer)
    }

    /// Sends the request. Returns the formatted result, or the failure's message as `Err`.
    fn send(&self, session: &mut Session) -> Result<Answer, Answer> {
        Ok(match self {
            Self::Put { key, value, ttl } => match put(session, key, value, *ttl)? {
                Stored::New => Answer::done(format!("stored {}", show::key(key))),
                Stored::Replaced => Answer::done(format!("replaced {}", show::key(key))),
            },
            Self::Delete(key) => match delete(session, key)? {
                true => Answer::done(format!("deleted {}", show::key(key))),
                false => Answer::not_found(key),
            },
            Self::Get(key) => match get(session, key)? {
                Some(value) => Answer::done(show::value(&value)),
                None => Answer::not_found(key),
            },
            Self::Keys { database, prefix } => keys::answer(session, *database, prefix)?,
            Self::Show { database, key } => contents::answer(session, *database, key)?,
            Self::Ttl(key) => keys::ttl(session, key)?,
            Self::Ping => ping(session)?,
            Self::Keyrange => ranges(&session.client()?.keyrange()?),
            Self::KeyrangeRead => ranges(&session.client()?.keyrange_read()?),
            Self::Info => info(&session.client()?.info()?),
            Self::Backup(folder) => copy_server::run(session.client()?, folder)?,
        })
    }
}

fn put(
    session: &mut Session,
    key: &[u8],
    value: &[u8],
    ttl: Option<Duration>,
) -> Result<Stored, Answer> {
    if session.is_inside() {
        let existed = session.inside(|own| strings::change(own, key, Some((value, ttl))))?;
        return Ok(if existed { Stored::Replaced } else { Stored::New });
    }
    let client = session.client()?;
    server_info::fit(client, key, value)?;
    done(client.put_with(key, value, PutOptions { ttl, condition: None }), LOOK)
}

/// Deletes a key, and returns whether it existed.
fn delete(session: &mut Session, key: &[u8]) -> Result<bool, Answer> {
    if session.is_inside() {
        return session.inside(|own| strings::change(own, key, None));
    }
    let client = session.client()?;
    server_info::fit(client, key, b"")?;
    done(client.delete(key), LOOK)
}

/// Returns a key's value.
pub(crate) fn get(session: &mut Session, key: &[u8]) -> Result<Option<Vec<u8>>, Answer> {
    if session.is_inside() {
        return session.inside(|own| strings::get(own, key));
    }
    let client = session.client()?;
    server_info::fit(client, key, b"")?;
    Ok(client.get(key)?)
}

/// Converts a write's outcome into a result. If the outcome is unknown, `advice` tells the user how
/// to find it out.
pub(crate) fn done<T>(outcome: Outcome<T>, advice: &str) -> Result<T, Answer> {
    match outcome {
        Outcome::Done(result) => Ok(result),
        Outcome::Refused(error) => Err(error.into()),
        Outcome::Unknown(error) => Err(Answer::unknown(&error, advice)),
    }
}

fn ping(session: &mut Session) -> Result<Answer, Answer> {
    let took = if session.is_inside() {
        session.inside(|own| {
            let began_at = Instant::now();
            own.call(&[b"PING"], |_| Some(()))?;
            Ok(began_at.elapsed())
        })?
    } else {
        let client = session.client()?;
        let began_at = Instant::now();
        client.ping()?;
        began_at.elapsed()
    };
    let ms = took.as_secs_f64() * 1e3;
    Ok(Answer::done(format!("pong from {} in {ms:.1} ms", session.server().unwrap_or_default())))
}

fn ranges(ranges: &[Range]) -> Answer {
    if ranges.is_empty() {
        return Answer::done("no server is responsible for any key");
    }
    let line = |range: &Range| format!("{}-{} {}", range.arc.first, range.arc.last, range.server);
    Answer::table(ranges.iter().map(line).collect(), Some(protocol::write_ranges(ranges)))
}

fn info(pairs: &[(String, String)]) -> Answer {
    let width = pairs.iter().map(|(name, _)| name.len()).max().unwrap_or_default();
    let line = |(name, value): &(String, String)| {
        // Escape control characters in a server's text before it reaches a terminal.
        let (name, value) = (show::value(name.as_bytes()), show::value(value.as_bytes()));
        format!("{name:<width$}  {value}")
    };
    let words = pairs.iter().map(|(name, value)| format!("{name} {value}"));
    let short = words.collect::<Vec<_>>().join(" ");
    Answer::table(pairs.iter().map(line).collect(), Some(short))
}
