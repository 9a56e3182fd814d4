//! `import --dry-run`: reads the whole source as an import would, but stores nothing. It shows the
//! first entries, and reports the lines that cannot be read.

use std::io::{self, Write};

use protocol::Limits;

use terminal::exit_status::{Status, complain};
use terminal::show;
use transfer::connections::scope::Scope;
use transfer::keys::entry::{Entry, Found};
use transfer::keys::piece::{self, Piece};
use transfer::sources::source::Source;

/// How many entries are shown.
const SHOWN_COUNT: u64 = 10;

/// How many bad lines are reported. If there are more, they probably share one cause.
const NAMED_COUNT: u64 = 20;

/// How many bytes of a value are shown.
const VALUE_LEN_MAX: usize = 60;

/// Reads `source` to its end, and shows what an import would store.
pub(crate) fn run(
    source: &mut dyn Source,
    name: &str,
    from_line: u64,
    limits: Limits,
    scope: &Scope,
    has_limits: bool,
) -> io::Result<Status> {
    let mut out = io::stdout().lock();
    let (mut count, mut bad_count, mut read) = (0_u64, 0_u64, Ok(()));
    loop {
        let found = source.next();
        let place = source.place();
        let is_skipped = place.is_before(from_line);
        let why = match found {
            Err(error) => {
                read = Err(error);
                break;
            }
            Ok(Found::End) => break,
            Ok(Found::Hopeless(why)) => {
                complain(&format!("{place}: {why}; the rest cannot be read"));
                bad_count += 1;
                break;
            }
            Ok(Found::Nothing) => continue,
            Ok(_) if is_skipped => continue,
            Ok(Found::Bad(why)) => why,
            Ok(found) => match check(&found, limits, scope) {
                Ok(()) => {
                    let line = entry_line(&found);
                    count += u64::from(line.is_some());
                    if let Some(line) = line.filter(|_| count <= SHOWN_COUNT) {
                        writeln!(out, "{line}")?;
                    }
                    continue;
                }
                Err(why) => why,
            },
        };
        bad_count += 1;
        if bad_count <= NAMED_COUNT {
            complain(&format!("{place}: {why}"));
        }
    }
    if count > SHOWN_COUNT {
        writeln!(out, "… and {} more", show::number(count.saturating_sub(SHOWN_COUNT)))?;
    }
    for note in source.notes() {
        complain(&format!("note: {note}"));
    }
    for library in source.libraries() {
        complain(&format!("note: it has {}", transfer::writer::libraries::describe(&library)));
    }
    for left_out in source.left_out() {
        complain(&format!("cannot be imported: {left_out}"));
    }
    if bad_count > 0 && !has_limits {
        complain(
            &"note: no server answered, so the default limits of keys and values were checked",
        );
    }
    let is_read = read.is_ok();
    if let Err(error) = read {
        complain(&format!("cannot continue reading {name}: {error}"));
    }
    let bad = if bad_count > 0 {
        format!(", and refuse {}", show::number(bad_count))
    } else {
        String::new()
    };
    writeln!(
        out,
        "an import would store {}{bad}; nothing was stored",
        show::count(count, "record")
    )?;
    let is_clean = is_read && bad_count == 0 && source.left_out().is_empty();
    Ok(if is_clean { Status::Done } else { Status::Refused })
}

/// Checks a string entry, or a piece (one part of a key's value), as the client would before
/// sending it. Returns the reason for a refusal.
fn check(found: &Found, limits: Limits, scope: &Scope) -> Result<(), String> {
    match found {
        Found::Entry(entry) => piece::check_lengths(&entry.key, entry.value.len(), limits),
        Found::Piece(piece) if piece.is_last && piece.database >= scope.database_count() => {
            Err(scope.missing_database_message(piece.database.into()))
        }
        Found::Piece(piece) => piece.check(limits),
        _ => Ok(()),
    }
}

/// Returns one line for an entry, or for the last piece of a key.
fn entry_line(found: &Found) -> Option<String> {
    let (text, end) = match found {
        Found::Entry(Entry { key, value, end, .. }) => {
            let begin = value.get(..VALUE_LEN_MAX).unwrap_or(value);
            let dots = if begin.len() < value.len() { "…" } else { "" };
            (format!("{} = {}{dots}", show::key(key), show::value(begin)), end)
        }
        Found::Piece(Piece { database, key, part, end, is_last: true, .. }) => {
            (format!("{}: a {}", piece::shown_key(*database, key), part.type_name()), end)
        }
        _ => return None,
    };
    Some(text + &end.map(|end| format!("   (until {end})")).unwrap_or_default())
}
