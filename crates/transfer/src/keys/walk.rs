//! A *walk* reads one collection or JSON document in pieces, using Redis commands. This file does
//! no I/O: the caller executes each request.
//!
//! ```text
//!   request ──▶ a server, or a folder's records ──▶ take ──▶ pop
//! ```
//!
//! A stream's groups are read before its pending entries, and its last id after its entries. So an
//! entry that is delivered during the walk is delivered again rather than lost, and the last id is
//! never lower than an entry's id.
//!
//! Each scan step over a hash is followed by requests for the expiry times of the fields that it
//! found.

use std::collections::VecDeque;

use resp::Reply;

use super::entry::End;
use super::piece::{LEN_GOAL, Part, Piece, ROW_COUNT_MAX, Row, len_of, parse_id, shown_key};
use crate::connections::redis_connection::{error_of, refused};

/// How many elements the first request asks for, while their length is not yet known.
const COUNT_FIRST: usize = 100;

/// The maximum factor by which the requested count grows with each reply. One short element says
/// little about the next.
const COUNT_GROWTH_MAX: usize = 10;

/// The errors that mean that a key or a group was deleted or replaced during the walk.
const GONE: [&str; 4] =
    ["WRONGTYPE", "Existing key has wrong Redis type", "NOGROUP", "ERR no such key"];

/// The error from a server whose hash fields cannot expire, such as Redis before 7.4.
const NO_DEADLINES: &str = "ERR unknown command";

/// The maximum total length of the fields in one request, unless it has only one. A server with a
/// low value limit accepts only 16 KiB.
const FIELDS_LEN_MAX: usize = 8 * 1024;

/// Scanned hash fields whose expiry times are not known yet, and the cursor that follows them.
#[derive(Debug)]
struct Scanned {
    rows: Vec<Row>,
    cursor: u64,
    /// The rows of the same scan step whose expiry times are already known.
    known: Vec<Row>,
}

impl Scanned {
    /// Returns how many rows the next request asks about. That is at least one.
    fn asked_count(&self) -> usize {
        let mut len = 0;
        let fits = |row: &&Row| {
            len += row.first().map_or(0, Vec::len) + "$1234\r\n\r\n".len();
            len <= FIELDS_LEN_MAX
        };
        self.rows.iter().take_while(fits).count().max(1)
    }
}

/// A part of the key that has yet to be read.
#[derive(Debug)]
struct Step {
    part: Part,
    /// The consumer group, if the part belongs to one.
    group: Vec<u8>,
    /// The position at which reading continues: a cursor, an index, or a stream id.
    at: (u64, u64),
}

impl Step {
    fn of(part: Part) -> Self {
        Self { part, group: Vec::new(), at: (0, 0) }
    }
}

/// The state machine that reads one collection.
#[derive(Debug)]
pub struct Walk {
    /// The template for the next piece, without rows. Its `part` is the collection's type.
    next: Piece,
    steps: VecDeque<Step>,
    /// How many elements the next request asks for.
    count: usize,
    /// The finished pieces. The newest is held back until it is known whether it is the last.
    ready: VecDeque<Piece>,
    failure: Option<String>,
    /// Whether the key is a hash whose fields may have expiry times.
    has_deadlines: bool,
    scanned: Option<Scanned>,
}

impl Walk {
    /// Starts a walk over a key whose `TYPE` is `type_name`. Returns `None` for a string, or for a
    /// type that Ringcask lacks.
    pub fn new(database: u8, key: &[u8], type_name: &str, end: Option<End>) -> Option<Self> {
        let types =
            [Part::Document, Part::Hash, Part::List, Part::Set, Part::SortedSet, Part::Stream];
        let part = types.into_iter().find(|part| part.type_name() == type_name)?;
        let parts = match part {
            Part::Stream => vec![Part::Groups, Part::Stream, Part::LastId],
            _ => vec![part],
        };
        Some(Self {
            next: Piece { is_last: false, ..Piece::new(database, key.to_vec(), end, part) },
            steps: parts.into_iter().map(Step::of).collect(),
            count: COUNT_FIRST,
            ready: VecDeque::new(),
            failure: None,
            has_deadlines: part == Part::Hash,
            scanned: None,
        })
    }

    /// Makes the walk also read a sorted set in score order, so that the separate pages that store
    /// this order are read too. The resulting pieces are then unusable.
    pub(crate) fn include_ranks(&mut self) {
        self.steps.extend((self.next.part == Part::SortedSet).then(|| Step::of(Part::List)));
    }

    /// Makes the first request ask for only one element, because a hundred may be very long.
    pub(crate) fn begin_slowly(&mut self) {
        self.count = 1;
    }

    pub(crate) fn key(&self) -> &[u8] {
        &self.next.key
    }

    /// Declares that no field has an expiry time, which saves the requests for them.
    pub(crate) fn skip_deadlines(&mut self) {
        self.has_deadlines = false;
    }

    /// Returns the next request to execute, or `None` if a piece is ready or the walk has ended.
    pub fn request(&self) -> Option<Vec<Vec<u8>>> {
        let Step { part, group, at } = self.steps.front().filter(|_| self.ready.len() < 2)?;
        if let Some(scanned) = &self.scanned {
            let rows = scanned.rows.iter().take(scanned.asked_count());
            let count = rows.len().to_string();
            let start =
                ["HPEXPIRETIME".into(), self.next.key.clone(), "FIELDS".into(), count.into()];
            let fields = rows.filter_map(|row| row.first().cloned());
            return Some(start.into_iter().chain(fields).collect());
        }
        let (key, count) = (&*self.next.key, self.count.to_string().into_bytes());
        let last = at.0.saturating_add(self.count as u64 - 1);
        let [from, last] = [at.0, last].map(|number| number.to_string().into_bytes());
        let id = format!("{}-{}", at.0, at.1).into_bytes();
        let words: &[&[u8]] = match part {
            Part::Document => &[b"JSON.GET", key],
            Part::Hash => &[b"HSCAN", key, &from, b"COUNT", &count],
            Part::Set => &[b"SSCAN", key, &from, b"COUNT", &count],
            Part::SortedSet => &[b"ZSCAN", key, &from, b"COUNT", &count],
            Part::List if self.next.part == Part::SortedSet => &[b"ZRANGE", key, &from, &last],
            Part::List | Part::String => &[b"LRANGE", key, &from, &last],
            Part::Groups => &[b"XINFO", b"GROUPS", key],
            Part::Consumers => &[b"XINFO", b"CONSUMERS", key, group],
            Part::Pending => &[b"XPENDING", key, group, &id, b"+", &count],
            Part::Stream => &[b"XRANGE", key, &id, b"+", b"COUNT", &count],
            Part::LastId => &[b"XINFO", b"STREAM", key],
        };
        Some(words.iter().map(|word| word.to_vec()).collect())
    }

    /// Processes the reply to the last request. `now` is the time of the reply.
    pub fn take(&mut self, reply: &Reply<'_>, now: End) {
        let Some(step) = self.steps.pop_front() else { return };
        let why = error_of(reply);
        if why.as_ref().is_some_and(|why| GONE.iter().any(|gone| why.starts_with(gone))) {
            return;
        }
        let scanned = self.scanned.take();
        let needs_deadlines = self.has_deadlines && scanned.is_none();
        let is_too_old = |why: &String| why.starts_with(NO_DEADLINES);
        let found = match scanned {
            None => rows_of(&step, reply, now),
            Some(Scanned { rows, cursor, known }) if why.as_ref().is_some_and(is_too_old) => {
                self.skip_deadlines();
                Some(([known, rows].concat(), cursor))
            }
            Some(mut scanned) => {
                let asked = scanned.rows.drain(..scanned.asked_count()).collect();
                if let Some(rows) = with_deadlines(asked, reply) {
                    scanned.known.extend(rows);
                    if !scanned.rows.is_empty() {
                        self.scanned = Some(scanned);
                        return self.steps.push_front(step);
                    }
                    Some((scanned.known, scanned.cursor))
                } else {
                    None
                }
            }
        };
        match found {
            Some((rows, cursor)) if needs_deadlines && !rows.is_empty() => {
                self.scanned = Some(Scanned { rows, cursor, known: Vec::new() });
                self.steps.push_front(step);
            }
            Some((rows, cursor)) => self.advance(step, rows, cursor),
            // The elements may be too long for one reply, so retry with fewer.
            None if why.is_some() && self.count > 1 => {
                self.count = self.count.div_ceil(10);
                self.steps.push_front(step);
            }
            None => {
                let key = shown_key(self.next.database, &self.next.key);
                self.failure = Some(format!("key {key} cannot be read whole: {}", refused(why)));
                self.steps.clear();
                self.ready.clear();
            }
        }
    }

    fn advance(&mut self, step: Step, rows: Vec<Row>, cursor: u64) {
        let part = step.part;
        let after = |column: usize| {
            let (ms, sequence) = parse_id(rows.last()?.get(column)?)?;
            sequence.checked_add(1).map(|it| (ms, it)).or(ms.checked_add(1).map(|ms| (ms, 0)))
        };
        let at = match part {
            Part::Hash | Part::Set | Part::SortedSet => (cursor != 0).then_some((cursor, 0)),
            _ if rows.len() < self.count => None,
            Part::List => Some((step.at.0 + rows.len() as u64, 0)),
            Part::Stream => after(0),
            Part::Pending => after(1),
            _ => None,
        };
        at.into_iter()
            .for_each(|at| self.steps.push_front(Step { at, group: step.group.clone(), part }));
        for later in [Part::Pending, Part::Consumers].into_iter().filter(|_| part == Part::Groups) {
            for group in rows.iter().rev().filter_map(|row| row.first().cloned()) {
                self.steps.push_front(Step { group, ..Step::of(later) });
            }
        }
        if rows.is_empty() {
            return;
        }
        if at.is_some() {
            let mean_len = rows.iter().map(len_of).sum::<usize>().div_ceil(rows.len()).max(1);
            let count_max = ROW_COUNT_MAX.min(COUNT_GROWTH_MAX * self.count);
            self.count = (LEN_GOAL / mean_len).clamp(1, count_max);
        }
        let pieces = Piece { part, rows, ..self.next.clone() }.split();
        self.next.number += pieces.len() as u64;
        self.ready.extend(pieces);
    }

    /// Returns the next piece, or why the key cannot be read. Call this only when there is no
    /// [`request`](Self::request); `None` then means the end of the key.
    pub fn pop(&mut self) -> Option<Result<Piece, String>> {
        let Some(piece) = self.ready.pop_front() else { return self.failure.take().map(Err) };
        Some(Ok(Piece { is_last: self.ready.is_empty(), ..piece }))
    }
}

/// Appends the expiry times in a reply to `HPEXPIRETIME` to the rows of the corresponding fields.
fn with_deadlines(rows: Vec<Row>, reply: &Reply<'_>) -> Option<Vec<Row>> {
    let deadlines = items(reply).filter(|all| all.len() == rows.len())?;
    let mut live = Vec::with_capacity(rows.len());
    for (mut row, deadline) in rows.into_iter().zip(deadlines) {
        match deadline {
            // The field has expired since the scan. Drop it, so that it is not stored without an
            // expiry time.
            Reply::Integer(-2) => continue,
            Reply::Integer(-1) => {}
            Reply::Integer(at_ms @ 0..) => row.push(at_ms.to_string().into()),
            _ => return None,
        }
        live.push(row);
    }
    Some(live)
}

/// Returns the rows in the reply to a step, and the cursor of a scan.
fn rows_of(step: &Step, reply: &Reply<'_>, now: End) -> Option<(Vec<Row>, u64)> {
    match (step.part, reply) {
        (Part::Document, Reply::Bulk(text)) => return Some((vec![vec![text.to_vec()]], 0)),
        (Part::Document, Reply::Null) => return Some((Vec::new(), 0)),
        _ => {}
    }
    let all = items(reply)?;
    let rows: Option<Vec<Row>> = match step.part {
        Part::Hash | Part::Set | Part::SortedSet => {
            let [cursor, found] = all else { return None };
            let rows = items(found)?.chunks(step.part.layout().1.len());
            let rows: Option<_> = rows.map(|row| row.iter().map(word).collect()).collect();
            return rows.zip(number(cursor));
        }
        Part::LastId => row_of(step, reply, now).map(|row| vec![row]),
        _ => all.iter().map(|item| row_of(step, item, now)).collect(),
    };
    Some((rows?, 0))
}

fn row_of(step: &Step, item: &Reply<'_>, now: End) -> Option<Row> {
    // Redis before 7.0 lacks the fields that have a default here.
    let field = |name: &str| {
        let (pairs, _) = items(item)?.as_chunks();
        let [_, value] = pairs.iter().find(|[key, _]| *key == Reply::Bulk(name.as_bytes()))?;
        word(value)
    };
    Some(match step.part {
        Part::Groups => {
            let read_count = field("entries-read").unwrap_or_default();
            vec![field("name")?, field("last-delivered-id")?, read_count]
        }
        Part::Consumers => vec![step.group.clone(), field("name")?],
        Part::Pending => {
            let [id, consumer, idle_ms, count] = items(item)? else { return None };
            let at_ms = now.0.saturating_sub(number(idle_ms)?);
            vec![
                step.group.clone(),
                word(id)?,
                word(consumer)?,
                at_ms.to_string().into(),
                word(count)?,
            ]
        }
        Part::Stream => {
            let [id, fields] = items(item)? else { return None };
            std::iter::once(id).chain(items(fields)?).map(word).collect::<Option<_>>()?
        }
        Part::LastId => {
            let deleted = field("max-deleted-entry-id").unwrap_or_else(|| b"0-0".into());
            vec![field("last-generated-id")?, field("entries-added").unwrap_or_default(), deleted]
        }
        _ => vec![word(item)?],
    })
}

fn items<'r, 'a>(reply: &'r Reply<'a>) -> Option<&'r [Reply<'a>]> {
    if let Reply::Array(items) = reply { Some(items) } else { None }
}

fn word(reply: &Reply<'_>) -> Option<Vec<u8>> {
    match reply {
        Reply::Bulk(bytes) | Reply::Simple(bytes) => Some(bytes.to_vec()),
        Reply::Integer(number) => Some(number.to_string().into()),
        _ => None,
    }
}

fn number(reply: &Reply<'_>) -> Option<u64> {
    String::from_utf8(word(reply)?).ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads a list whose server answers `LRANGE first last` by `answer`. Returns the rows of each piece.
    fn read(answer: impl Fn(usize, usize) -> Reply<'static>) -> Vec<Result<(usize, bool), String>> {
        let (mut walk, mut found) = (Walk::new(2, b"k", "list", None).unwrap(), Vec::new());
        loop {
            while let Some(words) = walk.request() {
                let index = |at: usize| str::from_utf8(&words[at]).unwrap().parse().unwrap();
                walk.take(&answer(index(2), index(3)), End(0));
            }
            let Some(piece) = walk.pop() else { return found };
            found.push(piece.map(|piece| (piece.rows.len(), piece.is_last)));
        }
    }

    fn range(first: usize, last: usize, len: usize) -> Reply<'static> {
        Reply::Array((first..len.min(last + 1)).map(|_| Reply::Bulk(b"e")).collect())
    }

    #[test]
    fn only_the_last_piece_is_marked_last_even_if_the_list_exactly_fills_a_reply() {
        assert_eq!(read(|first, last| range(first, last, 0)), []);
        assert_eq!(read(|first, last| range(first, last, 100)), [Ok((100, true))]);
        let pieces = [Ok((100, false)), Ok((1000, false)), Ok((1, true))];
        assert_eq!(read(|first, last| range(first, last, 1101)), pieces);
    }

    #[test]
    fn field_expiry_times_are_skipped_only_if_the_server_lacks_the_command() {
        let scan = Reply::Array(b"a1b2c3".chunks(1).map(Reply::Bulk).collect());
        let scan = Reply::Array(vec![Reply::Bulk(b"0"), scan]);
        for (deadlines, expected) in [
            (Reply::Array([-1, -2, 77].map(Reply::Integer).into()), Some("a1c377")),
            (Reply::Error(b"ERR unknown command 'HPEXPIRETIME'"), Some("a1b2c3")),
            (Reply::Error(b"NOPERM not for this user"), None),
            (Reply::Array(vec![Reply::Integer(-1)]), None),
        ] {
            let mut walk = Walk::new(0, b"k", "hash", None).unwrap();
            while let Some(words) = walk.request() {
                walk.take(if words[0] == b"HSCAN" { &scan } else { &deadlines }, End(0));
            }
            let found = walk.pop().unwrap().ok().map(|piece| piece.rows.concat().concat());
            assert_eq!(found, expected.map(Vec::from), "{deadlines:?}");
        }
    }

    #[test]
    fn a_refused_request_is_repeated_for_fewer_elements_and_then_fails_the_key() {
        let refuse = || Reply::Error(b"ERR no");
        let few = |first, last| if last - first < 10 { range(first, last, 7) } else { refuse() };
        assert_eq!(read(few), [Ok((7, true))]);
        let damaged = |first, last| if last < 1500 { range(first, last, 2000) } else { refuse() };
        let found = read(damaged);
        let why = "key k in database 2 cannot be read whole: ERR no";
        assert_eq!(found.last(), Some(&Err(why.to_owned())));
        assert!(found.iter().flatten().all(|(_, is_last)| !is_last));
        assert_eq!(read(|_, _| Reply::Error(b"WRONGTYPE it was replaced")), []);
    }
}
