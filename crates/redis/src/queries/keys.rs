//! The parts of `SCAN` and `KEYS` that are the same inside a request and outside: parsing the
//! arguments, and walking the keys of all servers.

use std::ops::ControlFlow;

use record_names::cursors::{to_long, to_short};
use resp::{Writer, parse_integer};

use crate::base::failure::{Failure, Outcome};
use crate::call::Call;
use crate::host::{CURSOR_END, KeyPage, KeySearch};
use crate::queries::Inquiry;
use crate::run_state::request::Request;

/// The default number of keys that `SCAN` examines.
const COUNT_DEFAULT: usize = 10;

/// The number of keys that are fetched together. `FLUSHALL` deletes them with one sync.
pub(crate) const PAGE_COUNT: usize = 20_000;

/// The number of keys whose types are requested together.
const TYPED_COUNT_MAX: usize = 256;

/// The arguments of `SCAN`.
pub(crate) struct ScanOptions<'a> {
    pub(crate) cursor: u64,
    pub(crate) count: usize,
    pub(crate) pattern: Option<&'a [u8]>,
    pub(crate) kind: Option<&'a [u8]>,
}

impl<'a> ScanOptions<'a> {
    pub(crate) fn parse(call: &'a Call<'_>) -> Outcome<Self> {
        let cursor = parse_cursor(call.arg(1)).ok_or(Failure::from("ERR invalid cursor"))?;
        // A cursor that carries no scan hash (a position within its slot) restarts at its slot's
        // start. Continuing in the order of the ring instead would need cursors that have no short
        // form.
        let cursor = call.cx.scan_order.adopt(to_long(cursor));
        let mut parsed = Self { cursor, count: COUNT_DEFAULT, pattern: None, kind: None };
        let mut options = call.args_from(2).iter();
        while let Some(option) = options.next() {
            let value = options.next().ok_or(Failure::SYNTAX)?;
            match option.to_ascii_lowercase().as_slice() {
                b"count" => {
                    let number = parse_integer(value).ok_or(Failure::NOT_AN_INTEGER)?;
                    let number = usize::try_from(number).ok().filter(|number| *number > 0);
                    parsed.count = number.ok_or(Failure::SYNTAX)?;
                }
                b"match" => parsed.pattern = Some(value),
                b"type" => parsed.kind = Some(value),
                _ => return Err(Failure::SYNTAX),
            }
        }
        Ok(parsed)
    }
}

/// Writes the cursor with which a client continues a `SCAN`.
pub(crate) fn write_cursor(cursor: u64, out: &mut Writer<'_>) {
    out.bulk(to_short(cursor).to_string());
}

/// Parses a cursor as C's `strtoul` does: an empty text is 0, and a negative number points past the
/// end.
pub(crate) fn parse_cursor(text: &[u8]) -> Option<u64> {
    match text {
        [] => Some(0),
        [b'-', digits @ ..] if digits.iter().all(u8::is_ascii_digit) => Some(CURSOR_END),
        text => std::str::from_utf8(text).ok()?.parse().ok(),
    }
}

/// Passes all keys of a search to `take`, page by page. Keys that the user may not read count as
/// skipped.
pub(crate) fn walk(
    cx: &mut Inquiry<'_>,
    mut search: KeySearch<'_>,
    mut take: impl FnMut(KeyPage) -> ControlFlow<()>,
) -> Outcome<()> {
    cx.check_database(search.database)?;
    while search.cursor < CURSOR_END {
        let mut page = cx.servers.keys_from(search)?;
        search.cursor = if page.next == 0 { CURSOR_END } else { page.next };
        let all_count = page.keys.len();
        page.keys.retain(|key| cx.may_read(key));
        page.skipped_count += all_count - page.keys.len();
        if take(page).is_break() {
            break;
        }
    }
    Ok(())
}

/// Retains the keys of type `kind`. A key whose value cannot be read is retained too, so that its
/// error does not hide the other keys.
pub(crate) fn keep_type(
    keys: &mut Vec<Vec<u8>>,
    kind: &[u8],
    call: &Call<'_>,
    mut execute: impl FnMut(Vec<Request<'_>>) -> Vec<Vec<u8>>,
) -> Outcome<()> {
    let command = call.cx.table.find(b"type").ok_or(Failure::SYNTAX)?;
    // Ask in chunks, because a request takes several times the memory of its key.
    let ask = |keys: &[Vec<u8>]| {
        execute(keys.iter().map(|key| Request::of(Call::of(command, [&**key], call.cx))).collect())
    };
    let replies: Vec<_> = keys.chunks(TYPED_COUNT_MAX).flat_map(ask).collect();
    let mut replies = replies.into_iter();
    keys.retain(|_| replies.next().is_some_and(|reply| !is_other_type(&reply, kind)));
    Ok(())
}

/// Returns whether a reply to `TYPE` names another type than `kind`.
pub(crate) fn is_other_type(reply: &[u8], kind: &[u8]) -> bool {
    reply.strip_prefix(b"+").is_some_and(|name| !name.trim_ascii_end().eq_ignore_ascii_case(kind))
}

pub(crate) fn write_keys(keys: &[impl AsRef<[u8]>], out: &mut Writer<'_>) {
    out.array(keys.len());
    keys.iter().for_each(|key| out.bulk(key));
}
