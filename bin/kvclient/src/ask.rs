//! The requests to servers, with their answers as text.

use std::borrow::Cow;
use std::time::{Duration, Instant};

use client::{Client, Outcome, PutOptions, Range, Stored};
use indicatif::HumanBytes;

use crate::answer::Answer;
use crate::keys;
use crate::session::Session;
use crate::shell::contents;
use terminal::progress;
use terminal::show;
use transfer::connections::server_info;

/// A request from the prompt, a pipe or the command line.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Ask<'l> {
    /// Store a value.
    Put {
        /// The key.
        key: Cow<'l, [u8]>,
        /// The value.
        value: Cow<'l, [u8]>,
        /// Its time to live.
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
    /// Show how long a key's value has left.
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

/// How long a server may take for a backup. It links files, which is quick, but may have to wait for a merge to end.
const BACKUP_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// How to find out the outcome of a write.
const LOOK: &str = "`get` shows whether it did";

/// A note about the backup of a server in a cluster.
const PART: &str =
    "; other servers may have records that it lacks, and `backup --cluster` copies those of all";

impl Ask<'_> {
    /// Sends the request, and returns the answer as text.
    pub(crate) fn answer(&self, session: &mut Session) -> Answer {
        session.client().and_then(|client| self.send(client)).unwrap_or_else(|answer| answer)
    }

    /// Returns the result, or the message of a failure.
    fn send(&self, client: &mut Client) -> Result<Answer, Answer> {
        match self {
            Self::Put { key, value, .. } => server_info::fit(client, key, value)?,
            Self::Get(key) | Self::Delete(key) => server_info::fit(client, key, b"")?,
            _ => {}
        }
        Ok(match self {
            Self::Put { key, value, ttl } => match done(
                client.put_with(key, value, PutOptions { ttl: *ttl, condition: None }),
                LOOK,
            )? {
                Stored::New => Answer::done(format!("stored {}", show::key(key))),
                Stored::Replaced => Answer::done(format!("replaced {}", show::key(key))),
            },
            Self::Delete(key) => match done(client.delete(key), LOOK)? {
                true => Answer::done(format!("deleted {}", show::key(key))),
                false => Answer::not_found(key),
            },
            Self::Get(key) => match client.get(key)? {
                Some(value) => Answer::done(show::value(&value)),
                None => Answer::not_found(key),
            },
            Self::Keys { database, prefix } => keys::answer(client, *database, prefix)?,
            Self::Show { database, key } => contents::answer(client, *database, key)?,
            Self::Ttl(key) => keys::ttl(client, key)?,
            Self::Ping => ping(client)?,
            Self::Keyrange => ranges(&client.keyrange()?),
            Self::KeyrangeRead => ranges(&client.keyrange_read()?),
            Self::Info => info(&client.info()?),
            Self::Backup(folder) => backup(client, folder)?,
        })
    }
}

/// Returns the result of a write. `advice` says how to find out an unknown outcome.
fn done<T>(outcome: Outcome<T>, advice: &str) -> Result<T, Answer> {
    match outcome {
        Outcome::Done(result) => Ok(result),
        Outcome::Refused(error) => Err(error.into()),
        Outcome::Unknown(error) => Err(Answer::unknown(&error, advice)),
    }
}

fn ping(client: &mut Client) -> Result<Answer, Answer> {
    let began_at = Instant::now();
    client.ping()?;
    let ms = began_at.elapsed().as_secs_f64() * 1e3;
    Ok(Answer::done(format!("pong from {} in {ms:.1} ms", client.server().unwrap_or_default())))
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
        // Text from a server is shown on a terminal only without control characters.
        let (name, value) = (show::value(name.as_bytes()), show::value(value.as_bytes()));
        format!("{name:<width$}  {value}")
    };
    let words = pairs.iter().map(|(name, value)| format!("{name} {value}"));
    let short = words.collect::<Vec<_>>().join(" ");
    Answer::table(pairs.iter().map(line).collect(), Some(short))
}

fn backup(client: &mut Client, folder: &str) -> Result<Answer, Answer> {
    let sign = progress::bar(progress::WAIT, "the server is copying its data", None);
    sign.enable_steady_tick(Duration::from_millis(100));
    let outcome = client.backup(folder.as_bytes(), BACKUP_TIMEOUT);
    sign.finish_and_clear();
    let advice = "`kvclient verify` on the server's machine shows whether it is complete";
    let backup = done(outcome, advice)?;
    Ok(Answer::done(format!(
        "copied to {folder} on the server's machine: {}, {}{}",
        show::count(backup.file_count, "file"),
        HumanBytes(backup.len),
        if client.ecs().is_ok() { PART } else { "" }
    )))
}
