//! Reads and deletes a cursor at whichever server holds it, and answers such requests from other
//! servers.
//!
//! ```text
//! cursor-read   <database> <index,…> <rights> <id> <nonce> <count> <protocol> <length>
//! cursor-delete <database> <index,…> <rights> <id>
//! ```
//!
//! `<rights>` is `*` for all keys, and otherwise `=` followed by the text of the user's
//! permissions. A count of 0 means the cursor's own count. The answer to a read is either empty, or
//! holds a flag (1 for the last page) and the client's whole reply. If the reply exceeds
//! `<length>`, for which the reader has claimed memory, the answer holds only the reply's length.

use std::str::FromStr;
use std::time::{Duration, Instant};

use records::questions::ClientsQuestion;
use resp::{Arg, Protocol, Reply, Writer};

use super::kept::{Answer, CursorId, Cursors, Owner, PAGE_LEN_MAX, Page, Read};
use crate::base::failure::Outcome;
use crate::connection::session::Context;
use crate::peers::exchange::items_of;
use crate::waiters::clients::Alarm;

/// Maximum number of tries while a server does not answer. Together they take about as long as a
/// search waits.
const TRY_COUNT_MAX: usize = 20;

/// The pause between two tries, during which an unresponsive server is probed again.
const TRY_PAUSE: Duration = Duration::from_millis(200);

/// The memory to claim for a page, as a multiple of its length. A page is in memory twice: once as
/// fetched, and once in the reply.
const PAGE_FACTOR: usize = 2;

/// The error for an unknown cursor. Clients match on Redis's exact message, which has no `ERR`
/// prefix.
pub(crate) const NOT_FOUND: &str = "Cursor not found";

fn word(number: impl ToString) -> Arg<'static> {
    number.to_string().into_bytes().into()
}

fn parse<T: FromStr>(word: &[u8]) -> Option<T> {
    str::from_utf8(word).ok()?.parse().ok()
}

fn words_of(owner: &Owner, id: CursorId) -> Vec<Arg<'static>> {
    let permissions = owner.permissions.as_ref().map_or("*".to_owned(), |text| format!("={text}"));
    let index_ids = Vec::from_iter(owner.index_ids.iter().map(u64::to_string)).join(",");
    vec![word(owner.database), word(index_ids), word(permissions), word(id.0)]
}

fn cursor_in([database, index_ids, permissions, id]: &[Arg<'_>; 4]) -> Option<(Owner, CursorId)> {
    let permissions = str::from_utf8(permissions).ok()?.strip_prefix('=').map(str::to_owned);
    let index_ids = index_ids.split(|byte| *byte == b',').map(parse).collect::<Option<_>>()?;
    let owner = Owner { database: parse(database)?, index_ids, permissions };
    Some((owner, CursorId(parse(id)?)))
}

fn answer_in(bytes: &[u8]) -> Option<Answer> {
    match items_of(bytes)[..] {
        [Reply::Integer(is_last), Reply::Bulk(reply)] => {
            Some(Answer::Page(Page { reply: reply.to_vec(), is_last: is_last == 1 }))
        }
        [Reply::Integer(len)] => len.try_into().ok().map(Answer::TooLong),
        _ => None,
    }
}

/// Returns the reply with a cursor's next page.
pub(crate) fn read(
    owner: Owner,
    id: CursorId,
    count: Option<usize>,
    protocol: Protocol,
    cx: &mut Context<'_>,
) -> Outcome<Vec<u8>> {
    let mut read = Read { owner, id, count, protocol, len_max: PAGE_LEN_MAX, nonce: None };
    loop {
        // A command that lacks memory is run again, so claim the memory before advancing the
        // cursor.
        cx.reserve(PAGE_FACTOR * read.len_max)?;
        match fetch(&read, cx)? {
            Answer::Page(page) => return Ok(page.reply),
            Answer::TooLong(len) => read.len_max = len,
        }
    }
}

/// Returns the answer of the server that holds the cursor.
fn fetch(read: &Read, cx: &mut Context<'_>) -> Outcome<Answer> {
    if let Some(answer) = cx.session.shared.cursors.read(read, Instant::now()) {
        return Ok(answer);
    }
    let mut words = words_of(&read.owner, read.id);
    let version = if read.protocol == Protocol::Resp2 { 2 } else { 3 };
    words.push(word(fastrand::u64(..)));
    words.extend([read.count.unwrap_or(0), version, read.len_max].map(word));
    for _ in 0..TRY_COUNT_MAX {
        let answers = cx.servers().exchange().ask_peers(ClientsQuestion::CursorRead, &words);
        if let Some(answer) = answers.iter().find_map(|bytes| answer_in(bytes)) {
            if matches!(answer, Answer::Page(Page { is_last: true, .. })) {
                delete(&read.owner, read.id, cx);
            }
            return Ok(answer);
        }
        if answers.len() >= cx.servers().status().peer_count() {
            return Err(NOT_FOUND.into());
        }
        cx.connection.await_alarm(&Alarm::default(), TRY_PAUSE);
    }
    Err(format!("{NOT_FOUND}, and a server that may have it does not answer").into())
}

/// Deletes a cursor, and returns whether any responding server held it.
pub(crate) fn delete(owner: &Owner, id: CursorId, cx: &Context<'_>) -> bool {
    cx.session.shared.cursors.delete(owner, id)
        || cx.servers().exchange().sum_of_peers(ClientsQuestion::CursorDelete, &words_of(owner, id))
            > 0
}

impl Cursors {
    /// Answers `cursor-read`. Writes nothing and returns `None` if this server lacks the page.
    pub(crate) fn read_for_peer(&self, args: &[Arg<'_>], out: &mut Writer<'_>) -> Option<()> {
        let (cursor, [nonce, count, version, len_max]) = args.split_first_chunk()? else {
            return None;
        };
        let (owner, id) = cursor_in(cursor)?;
        let read = Read {
            owner,
            id,
            count: Some(parse(count)?).filter(|count| *count > 0),
            protocol: if **version == *b"2" { Protocol::Resp2 } else { Protocol::Resp3 },
            len_max: parse(len_max)?,
            nonce: Some(parse(nonce)?),
        };
        match self.read(&read, Instant::now())? {
            Answer::Page(page) => {
                out.array(2);
                out.integer(page.is_last.into());
                out.bulk(page.reply);
            }
            Answer::TooLong(len) => {
                out.array(1);
                out.integer(len.try_into().unwrap_or(i64::MAX));
            }
        }
        Some(())
    }

    /// Executes `cursor-delete`, and returns whether this server had the cursor.
    pub(crate) fn delete_for_peer(&self, args: &[Arg<'_>]) -> Option<bool> {
        let (owner, id) = cursor_in(args.try_into().ok()?)?;
        Some(self.delete(&owner, id))
    }
}
