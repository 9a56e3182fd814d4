//! The commands `keys` and `ttl`. Both use Redis's protocol on the server's usual port, because
//! that protocol can answer them without sending values.

use std::io::{self, Write};

use resp::Reply;
use terminal::answer::Answer;
use terminal::exit_status::Status;
use terminal::show;
use transfer::connections::redis_connection::prefix_pattern;

use crate::session::Session;

/// Maximum number of keys that the prompt and a pipe show.
const SHOWN_COUNT_MAX: usize = 10_000;

/// Writes the keys that begin with `prefix`, one per line, as they arrive.
pub(crate) fn write(
    session: &mut Session,
    database: u8,
    prefix: &[u8],
    out: &mut dyn Write,
) -> io::Result<Option<Answer>> {
    let mut written = Ok(());
    let scanned = scan(session, database, prefix, &mut |key| {
        written = writeln!(out, "{}", show::key(&key));
        written.is_ok()
    });
    written.and_then(|()| out.flush())?;
    Ok(scanned.err().map(|error| failed(&error)))
}

/// Returns the keys that begin with `prefix`, in order.
pub(crate) fn answer(session: &mut Session, database: u8, prefix: &[u8]) -> Result<Answer, Answer> {
    let mut keys = std::collections::BTreeSet::new();
    let mut add = |key| {
        keys.insert(key);
        keys.len() <= SHOWN_COUNT_MAX
    };
    scan(session, database, prefix, &mut add).map_err(|error| failed(&error))?;
    if keys.len() > SHOWN_COUNT_MAX {
        let count = show::number(SHOWN_COUNT_MAX);
        let message = format!(
            "there are more than {count} such keys; give a longer prefix, or run `kvclient keys` from a shell"
        );
        return Err(Answer::failed(Status::Refused, message));
    }
    let lines: Vec<String> = keys.iter().map(|key| show::key(key)).collect();
    let short = Some(lines.join(" "));
    Ok(Answer::table(if lines.is_empty() { vec!["no such keys".to_owned()] } else { lines }, short))
}

/// Returns a key's remaining time to live in seconds, rounded up.
pub(crate) fn ttl(session: &mut Session, key: &[u8]) -> Result<Answer, Answer> {
    let number = |reply: &Reply<'_>| if let Reply::Integer(ms) = reply { Some(*ms) } else { None };
    let asked = session.redis().and_then(|mut own| own.call(&[b"PTTL", key], number));
    Ok(match asked.map_err(|error| failed(&error))? {
        -1 => Answer::done("never expires"),
        ..0 => Answer::not_found(key),
        ms => Answer::done(ms.unsigned_abs().div_ceil(1000).to_string()),
    })
}

/// Calls `take` for each key that begins with `prefix`, until `take` returns `false`.
fn scan(
    session: &mut Session,
    database: u8,
    prefix: &[u8],
    take: &mut dyn FnMut(Vec<u8>) -> bool,
) -> io::Result<()> {
    let pattern = prefix_pattern(prefix);
    let interrupt = session.config().interrupt.clone().unwrap_or_default();
    let (mut connection, mut cursor) = (session.redis()?, Some(b"0".to_vec()));
    connection.select(database.into())?;
    while let Some(at) = cursor {
        if interrupt.is_raised() {
            return Err(io::Error::other("interrupted"));
        }
        let (next, keys) = connection.scan(&at, &pattern)?;
        let wants_more = keys.into_iter().all(&mut *take);
        cursor = next.filter(|_| wants_more);
    }
    Ok(())
}

fn failed(error: &io::Error) -> Answer {
    Answer::failed(Status::Refused, error.to_string())
}
