//! `import --dry-run`: reads everything as an import would, shows the first entries, and names every line that cannot be read.

use std::io::{self, Write};

use protocol::Limits;

use crate::data::entry::{Entry, Found};
use crate::data::source::Source;
use crate::exit_status::{Status, complain};
use crate::show;

/// How many entries are shown.
const SHOWN_COUNT: u64 = 10;

/// How many bad lines are named. More than these probably have one cause.
const NAMED_COUNT: u64 = 20;

/// How many bytes of a value are shown.
const VALUE_LEN_MAX: usize = 60;

/// Reads `source` to its end, and shows what an import would store.
pub(crate) fn run(
    source: &mut dyn Source,
    name: &str,
    from_line: u64,
    limits: Limits,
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
            Ok(Found::Entry(entry)) => match check(&entry, limits) {
                Ok(()) => {
                    count += 1;
                    if count <= SHOWN_COUNT {
                        writeln!(out, "{}", shown(&entry))?;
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

/// Returns why the client would not send an entry.
fn check(entry: &Entry, limits: Limits) -> Result<(), String> {
    let Limits { key_len_max, value_len_max } = limits;
    let is_over = |part: &str, len: usize, len_max: usize| {
        (len > len_max).then(|| format!("the {part} has {len} bytes; {len_max} are allowed"))
    };
    let empty = entry.key.is_empty().then(|| "the key is empty".to_owned());
    let why = empty
        .or_else(|| is_over("key", entry.key.len(), key_len_max))
        .or_else(|| is_over("value", entry.value.len(), value_len_max));
    why.map_or(Ok(()), Err)
}

/// Returns one line for an entry.
fn shown(entry: &Entry) -> String {
    let begin = entry.value.get(..VALUE_LEN_MAX).unwrap_or(&entry.value);
    let dots = if begin.len() < entry.value.len() { "…" } else { "" };
    let end = entry.end.map(|end| format!("   (until {end})")).unwrap_or_default();
    format!("{} = {}{dots}{end}", show::key(&entry.key), show::value(begin))
}
