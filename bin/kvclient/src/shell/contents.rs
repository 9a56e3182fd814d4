//! `show`: the type, the time to live and the elements of a key of any type and database.

use std::io::{self, Write};

use resp::Reply;
use terminal::answer::Answer;
use terminal::exit_status::Status;
use terminal::show;
use transfer::connections::clock::Clock;
use transfer::keys::entry::End;
use transfer::keys::piece::{Part, Row, shown_key};
use transfer::keys::walk::Walk;

use crate::session::Session;

/// Maximum number of elements that the prompt and a pipe show.
const SHOWN_COUNT_MAX: usize = 1000;

/// Writes all lines that describe a key, as they arrive. Returns an answer only on failure.
pub(crate) fn write(
    session: &mut Session,
    database: u8,
    key: &[u8],
    out: &mut dyn Write,
) -> io::Result<Option<Answer>> {
    let mut written = Ok(());
    let read = read(session, database, key, &mut |line| {
        written = writeln!(out, "{line}");
        written.is_ok()
    });
    written.and_then(|()| out.flush())?;
    Ok(read.err().map(|error| failed(&error)))
}

/// Returns the first lines that describe a key.
pub(crate) fn answer(session: &mut Session, database: u8, key: &[u8]) -> Result<Answer, Answer> {
    const MORE: &str = "and more; from a shell, `kvclient show` shows all";
    let mut lines = Vec::new();
    let mut add = |line| {
        let has_room = lines.len() <= SHOWN_COUNT_MAX;
        lines.push(if has_room { line } else { MORE.to_owned() });
        has_room
    };
    read(session, database, key, &mut add).map_err(|error| failed(&error))?;
    let short = Some(lines.join("; "));
    Ok(Answer::table(lines, short))
}

fn failed(error: &io::Error) -> Answer {
    // As with `get`, a missing key is a result and not an error.
    let is_error = error.kind() != io::ErrorKind::NotFound;
    Answer { is_error, ..Answer::failed(Status::Refused, error.to_string()) }
}

/// Calls `take` for each line that describes a key, until `take` returns `false`.
fn read(
    session: &mut Session,
    database: u8,
    key: &[u8],
    take: &mut dyn FnMut(String) -> bool,
) -> io::Result<()> {
    let mut connection = session.redis()?;
    connection.select(database.into())?;
    let not_found = || {
        io::Error::new(io::ErrorKind::NotFound, format!("not found: {}", shown_key(database, key)))
    };
    let text = |reply: &Reply<'_>| match reply {
        Reply::Simple(bytes) | Reply::Bulk(bytes) => Some(Some(show::value(bytes))),
        Reply::Null => Some(None),
        _ => None,
    };
    let number = |reply: &Reply<'_>| if let Reply::Integer(it) = reply { Some(*it) } else { None };
    let type_name = connection.call(&[b"TYPE", key], text)?.filter(|name| name != "none");
    let type_name = type_name.ok_or_else(not_found)?;
    let title = match connection.call(&[b"PTTL", key], number)? {
        -1 => format!("{type_name}, never expires"),
        ..0 => return Err(not_found()),
        ms => format!("{type_name}, expires in {} s", ms.unsigned_abs().div_ceil(1000)),
    };
    if !take(title) {
        return Ok(());
    }
    let Some(mut walk) = Walk::new(database, key, &type_name, None) else {
        take(connection.call(&[b"GET", key], text)?.ok_or_else(not_found)?);
        return Ok(());
    };
    let clock = Clock::of(&mut connection)?.unwrap_or(Clock::LOCAL);
    loop {
        while let Some(words) = walk.request() {
            connection.add(&words.iter().map(Vec::as_slice).collect::<Vec<_>>());
            connection.send()?;
            connection.reply(|reply| walk.take(reply, End::now_on(clock)))?;
        }
        let Some(piece) = walk.pop().transpose().map_err(io::Error::other)? else { return Ok(()) };
        if !piece.rows.iter().all(|row| take(line_of(piece.part, row))) {
            return Ok(());
        }
    }
}

/// Formats an element as a line. Labels each value that describes a stream's groups or its last id.
fn line_of(part: Part, row: &Row) -> String {
    let words = row.iter().map(|word| show::key(word));
    match (part, row.as_slice()) {
        (Part::Groups | Part::Consumers | Part::Pending | Part::LastId, _) => {
            let named = part.layout().1.iter().zip(words);
            named.map(|((name, _), word)| format!("{name}: {word}")).collect::<Vec<_>>().join(", ")
        }
        (Part::Hash, [field, value, deadline]) => {
            let end = End(resp::parse_integer(deadline).unwrap_or_default().unsigned_abs());
            format!("{} {} (expires at {end})", show::key(field), show::key(value))
        }
        (_, [element]) => show::value(element),
        _ => words.collect::<Vec<_>>().join(" "),
    }
}
