//! Holds the cursors of `FT.AGGREGATE` that were opened at this server.
//!
//! Each page gives its cursor a new id. So a client that lost a reply and resends its command gets
//! an error, instead of silently skipping a page. A server that reads on behalf of a client is
//! treated differently: if its answer was lost, it repeats the nonce of its read, and gets the same
//! page again.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use resp::{Protocol, Writer};
use search::aggregate::{CursorOptions, Row, Table};

use super::rows::write_rows;
use crate::base::failure::Outcome;
use crate::base::memory_limits::{Claim, ClientBudget};

/// Maximum number of cursors per database at one server, the same as Redis allows per index. The
/// limit is needed because small cursors are not counted in any memory budget.
const COUNT_MAX: usize = 128;

/// Maximum memory of a page's rows, unless the page has only one row. Pages are kept small because
/// they may travel on the link that also carries published messages.
pub(super) const PAGE_LEN_MAX: usize = 1 << 20;

/// Ids stay below this, because JavaScript clients store them in doubles.
const ID_END: i64 = 1 << f64::MANTISSA_DIGITS;

/// The id by which a client refers to a cursor at one position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CursorId(pub(crate) i64);

/// Who may use a cursor: the users of one index who may read the same keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Owner {
    /// The stored number of the database.
    pub(crate) database: u8,
    /// The ids of the indexes. A cursor has exactly one. A reader that names an alias lists all
    /// indexes of the database, because the alias may have moved to another index.
    pub(crate) index_ids: Vec<u64>,
    /// The user's permissions as text; `None` if the user may read all keys.
    pub(crate) permissions: Option<String>,
}

/// A request for the next page.
#[derive(Clone, Debug)]
pub(super) struct Read {
    pub(super) owner: Owner,
    pub(super) id: CursorId,
    /// Maximum number of rows, if it overrides the cursor's own count.
    pub(super) count: Option<usize>,
    pub(super) protocol: Protocol,
    /// The reply length for which the reader has claimed memory.
    pub(super) len_max: usize,
    /// A random number that identifies a read from another server, which may repeat the read.
    pub(super) nonce: Option<u64>,
}

/// The whole reply to a read.
#[derive(Clone, Debug)]
pub(super) struct Page {
    pub(super) reply: Vec<u8>,
    pub(super) is_last: bool,
}

/// The result of reading from a cursor.
#[derive(Clone, Debug)]
pub(super) enum Answer {
    Page(Page),
    /// The reply needs this many bytes, which the reader must claim first. The cursor has not
    /// advanced.
    TooLong(usize),
}

#[derive(Debug)]
struct Cursor {
    owner: Owner,
    id: CursorId,
    /// The cursor's id before the last read. It can still be used to delete the cursor.
    previous_id: Option<CursorId>,
    /// The remaining rows, in reverse order, so that the next row is the last.
    table: Table,
    options: CursorOptions,
    used_at: Instant,
    /// The nonce and the page of the last read, if that read came from another server.
    sent: Option<(u64, Page)>,
    claim: Claim,
}

/// The cursors that were opened at this server.
#[derive(Debug, Default)]
pub struct Cursors(Mutex<Vec<Cursor>>);

impl CursorId {
    fn random() -> Self {
        Self(fastrand::i64(1..ID_END))
    }
}

impl Cursor {
    fn is_idle(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.used_at) > Duration::from_millis(self.options.idle_ms)
    }

    fn is_named(&self, owner: &Owner, id: CursorId) -> bool {
        (self.id == id || self.previous_id == Some(id))
            && (self.owner.database, &self.owner.permissions)
                == (owner.database, &owner.permissions)
            && self.owner.index_ids.iter().all(|index_id| owner.index_ids.contains(index_id))
    }

    fn row_len(&self, row: &Row) -> usize {
        self.table.names_len() + row.memory_len()
    }

    /// Returns the next page and advances the cursor, unless the reply would exceed `len_max`
    /// bytes.
    fn next_page(&mut self, protocol: Protocol, len_max: usize) -> Answer {
        let mut len = 0;
        let next_rows = self.table.rows.iter().rev().take(self.options.count);
        let fitting = next_rows.take_while(|row| {
            len += self.row_len(row);
            len <= PAGE_LEN_MAX
        });
        let left_count = self.table.rows.len().saturating_sub(fitting.count().max(1));
        let mut rows = self.table.rows.split_off(left_count);
        rows.reverse();
        let next_id = CursorId::random();

        let is_last = left_count == 0;
        let mut reply = Vec::new();
        let mut out = Writer::new(&mut reply, protocol);
        out.array(2);
        write_rows(&self.table, &rows, &mut out);
        out.integer(if is_last { 0 } else { next_id.0 });
        if reply.len() > len_max {
            self.table.rows.extend(rows.into_iter().rev());
            return Answer::TooLong(reply.len());
        }
        self.previous_id = Some(std::mem::replace(&mut self.id, next_id));
        Answer::Page(Page { reply, is_last })
    }
}

impl Cursors {
    fn lock(&self) -> MutexGuard<'_, Vec<Cursor>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Frees the cursors that have not been read within their `MAXIDLE`.
    pub fn drop_idle(&self, now: Instant) {
        let idle: Vec<_> = self.lock().extract_if(.., |cursor| cursor.is_idle(now)).collect();
        // Freeing many rows takes long, so it happens outside the lock.
        drop(idle);
    }

    /// Returns the reply with the first page of a table, and keeps the other rows.
    pub(crate) fn open(
        &self,
        owner: Owner,
        mut table: Table,
        options: CursorOptions,
        protocol: Protocol,
        budget: &Arc<ClientBudget>,
        now: Instant,
    ) -> Outcome<Vec<u8>> {
        table.rows.reverse();
        let mut cursor = Cursor {
            owner,
            id: CursorId::random(),
            previous_id: None,
            table,
            options,
            used_at: now,
            sent: None,
            claim: Claim::default(),
        };
        let Answer::Page(page) = cursor.next_page(protocol, usize::MAX) else {
            unreachable!("no reply is longer")
        };
        if page.is_last {
            return Ok(page.reply);
        }
        self.drop_idle(now);
        cursor.table.rows.shrink_to_fit();
        let len = cursor.table.rows.iter().map(|row| cursor.row_len(row)).sum();
        cursor.claim.grow(len, budget).or(Err(
            "OOM the rows of this cursor need more memory than connections may hold; LOAD less, or end other cursors",
        ))?;
        let mut cursors = self.lock();
        if cursors.iter().filter(|it| it.owner.database == cursor.owner.database).count()
            >= COUNT_MAX
        {
            let advice = "read them to their ends, or use FT.CURSOR DEL";
            return Err(format!("ERR a database has at most {COUNT_MAX} cursors; {advice}").into());
        }
        cursors.push(cursor);
        Ok(page.reply)
    }

    /// Returns the next page, if this server has the cursor at that position.
    pub(super) fn read(&self, read: &Read, now: Instant) -> Option<Answer> {
        let mut cursors = self.lock();
        let (index, cursor) = (cursors.iter_mut().enumerate())
            .find(|(_, cursor)| cursor.is_named(&read.owner, read.id) && !cursor.is_idle(now))?;
        if cursor.id != read.id {
            let (nonce, page) = cursor.sent.as_ref()?;
            return (read.nonce == Some(*nonce)).then(|| Answer::Page(page.clone()));
        }
        cursor.used_at = now;
        cursor.options.count = read.count.unwrap_or(cursor.options.count);
        let page = match cursor.next_page(read.protocol, read.len_max) {
            Answer::Page(page) => page,
            too_long @ Answer::TooLong(_) => return Some(too_long),
        };
        cursor.sent = read.nonce.map(|nonce| (nonce, page.clone()));
        // Delete a finished cursor, unless the reader is another server. That server may repeat its
        // read, and deletes the cursor itself once it has received the last page.
        if page.is_last && read.nonce.is_none() {
            cursors.swap_remove(index);
        }
        Some(Answer::Page(page))
    }

    /// Deletes a cursor, and returns whether this server had it.
    pub(super) fn delete(&self, owner: &Owner, id: CursorId) -> bool {
        let deleted = self.lock().extract_if(.., |cursor| cursor.is_named(owner, id)).next();
        deleted.is_some()
    }
}

#[cfg(test)]
mod tests {
    use search::aggregate::{Aggregation, Resources};
    use search::{Hit, Part, Schema, SortValue};

    use super::*;

    const IDLE_MS: u64 = 50;

    fn owner() -> Owner {
        Owner { database: 0, index_ids: vec![1], permissions: None }
    }

    /// Opens a cursor with one key in each page, and returns its id.
    fn open(cursors: &Cursors, keys: &[&str], budget: usize, now: Instant) -> Outcome<CursorId> {
        let schema = &Schema::parse(&["SCHEMA", "f", "TAG"].map(str::as_bytes)).unwrap();
        let args = ["*", "LOAD", "1", "__key"].map(str::as_bytes);
        let hit_of = |key: &&str| Hit {
            key: key.as_bytes().to_vec().into(),
            score: 1.0,
            distance: None,
            sort_value: SortValue::Missing,
            content: Vec::new(),
        };
        let answer = Part { hits: keys.iter().map(hit_of).collect(), ..Part::default() };
        let resources = Resources { is_late: &|| false, claim: &mut |_| true };
        let table =
            Aggregation::parse(&args, schema).unwrap().run(vec![answer], schema, 0, resources);
        let options = CursorOptions { count: 1, idle_ms: IDLE_MS };
        let budget = &Arc::new(ClientBudget::new(budget));
        cursors.open(owner(), table.unwrap(), options, Protocol::Resp2, budget, now)?;
        Ok(cursors.lock().last().unwrap().id)
    }

    fn read_of(id: CursorId, nonce: Option<u64>) -> Read {
        Read {
            owner: owner(),
            id,
            count: None,
            protocol: Protocol::Resp2,
            len_max: usize::MAX,
            nonce,
        }
    }

    fn page_in(answer: Option<Answer>) -> Page {
        let Some(Answer::Page(page)) = answer else { panic!("{answer:?}") };
        page
    }

    #[test]
    fn a_cursor_advances_only_if_its_reader_has_claimed_memory_for_the_page_r195() {
        let cursors = Cursors::default();
        let now = Instant::now();
        let id = open(&cursors, &["a", "b", "c"], 0, now).unwrap();
        let read =
            |len_max| cursors.read(&Read { len_max, count: Some(2), ..read_of(id, None) }, now);
        let Some(Answer::TooLong(len)) = read(0) else { panic!("the page was given") };
        assert!(matches!(read(len - 1), Some(Answer::TooLong(_))));
        let reply = String::from_utf8(page_in(read(len)).reply).unwrap().replace("\r\n", " ");
        assert!(reply.ends_with("$1 b *2 $5 __key $1 c :0 "), "{reply}");
    }

    #[test]
    fn a_page_is_sent_again_only_for_a_read_with_the_same_nonce_r195() {
        let cursors = Cursors::default();
        let now = Instant::now();
        let id = open(&cursors, &["a", "b"], 0, now).unwrap();
        let page = page_in(cursors.read(&read_of(id, Some(7)), now));
        assert!(page.is_last && page.reply.ends_with(b"$1\r\nb\r\n:0\r\n"));
        assert_eq!(page_in(cursors.read(&read_of(id, Some(7)), now)).reply, page.reply);
        assert!(cursors.read(&read_of(id, Some(8)), now).is_none());
        assert!(cursors.read(&read_of(id, None), now).is_none());
        assert!(cursors.delete(&owner(), id));
        assert!(cursors.lock().is_empty());
    }

    #[test]
    fn a_cursor_ends_when_it_is_idle_for_longer_than_its_limit() {
        let cursors = Cursors::default();
        let begin = Instant::now();
        let at = |ms| begin + Duration::from_millis(ms);
        let id = open(&cursors, &["a", "b", "c"], 0, begin).unwrap();
        assert!(cursors.read(&read_of(id, None), at(IDLE_MS + 1)).is_none());
        assert!(cursors.read(&read_of(id, None), at(IDLE_MS)).is_some());
        cursors.drop_idle(at(2 * IDLE_MS));
        assert_eq!(cursors.lock().len(), 1);
        cursors.drop_idle(at(2 * IDLE_MS + 1));
        assert!(cursors.lock().is_empty());
    }

    #[test]
    fn cursors_are_limited_by_their_count_and_by_the_budget_of_connections() {
        let cursors = Cursors::default();
        let now = Instant::now();
        let long = "k".repeat(100_000);
        assert!(open(&cursors, &["a", &long], 50_000, now).unwrap_err().0.starts_with("OOM"));
        assert!(open(&cursors, &["a", &long], 100_000, now).is_ok());
        for _ in 1..COUNT_MAX {
            assert!(open(&cursors, &["a", "b"], 0, now).is_ok());
        }
        assert!(open(&cursors, &["a", "b"], 0, now).unwrap_err().0.contains("at most 128"));
    }
}
