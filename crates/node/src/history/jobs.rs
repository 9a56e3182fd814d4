//! Reads records from the storage engine for a recorder, which writes a continuous backup (R129,
//! R130, R132). It asks for *pages* of a slot's records, and for the changes of open votes. The
//! state machine leaves these jobs to its host, because disk reads must not hold its lock.

use bitcask::{Chosen, Store, Wanted};
use cluster::history::{
    ChainEnd, Job, Page, Range, Read, Refusal, Reply, Settle, SlotPage, is_below_floor,
    is_recorded, settled_edits,
};
use cluster::{Record, SlotSet};

use crate::storage::conversions::{engine_slot, record};

/// The maximum bytes of records that a reader may ask for at once. The reply may hold twice as
/// many, plus one atomic batch.
const PAGE_LEN_MAX: usize = 4 << 20;

/// A history request for which everything that needs a lock is done. At most the disk reads remain.
#[derive(Debug)]
pub struct Prepared(Rest);

#[derive(Debug)]
enum Rest {
    Reply(Reply),
    Page {
        /// The leading ranges of the request, each with its chosen entries, or `None` if the slot
        /// is unreadable.
        slots: Vec<(Range, Option<Vec<Chosen>>)>,
        left_out: u64,
        rest_ms: u64,
    },
}

impl From<Reply> for Prepared {
    fn from(reply: Reply) -> Self {
        Self(Rest::Reply(reply))
    }
}

impl Prepared {
    /// Does the part of a job that takes slots' locks.
    #[must_use]
    pub fn new(store: &Store, job: Job) -> Self {
        match job {
            Job::Read { read, unreadable, base_rate } => {
                choose(store, &read, &unreadable, base_rate)
                    .unwrap_or_else(|end| Reply::Refused(Refusal::ChainEnded(end)).into())
            }
            Job::Settle(settle) => read_votes(store, &settle).into(),
            Job::Follow(positions) => {
                for (slot, position) in bitcask::SlotId::all().zip(positions) {
                    store.follow_changes(slot, Some(position));
                }
                Reply::Done.into()
            }
        }
    }

    /// Returns whether [`finish`](Self::finish) reads the disk.
    #[must_use]
    pub fn has_reads(&self) -> bool {
        matches!(self.0, Rest::Page { .. })
    }

    /// Reads the records, and returns the reply. Takes no lock, unless it finds a damaged record.
    #[must_use]
    pub fn finish(self, store: &Store) -> Reply {
        match self.0 {
            Rest::Reply(reply) => reply,
            Rest::Page { slots, left_out, rest_ms } => {
                let page_of = |(range, chosen): (Range, Option<Vec<Chosen>>)| {
                    let page = chosen.and_then(|chosen| read_slot(store, range, &chosen, left_out));
                    page.unwrap_or(SlotPage {
                        slot: range.slot,
                        records: Vec::new(),
                        upto: range.above,
                        is_readable: false,
                        is_exact: false,
                    })
                };
                Reply::Page(Page { slots: slots.into_iter().map(page_of).collect(), rest_ms })
            }
        }
    }
}

/// Chooses entries from the request's ranges, in order, until they fill a page.
fn choose(
    store: &Store,
    read: &Read,
    unreadable: &SlotSet,
    base_rate: u64,
) -> Result<Prepared, ChainEnd> {
    let len_max = usize::try_from(read.len_max).unwrap_or(usize::MAX).clamp(1, PAGE_LEN_MAX);
    let moment = read.restore_point.map(|id| id.0);
    let mut slots = Vec::new();
    let mut len = 0;
    for &range in &read.ranges {
        // Choose the range's entries piece by piece, until the range ends or the page is full.
        let Range { slot, mut above, upto, .. } = range;
        let mut parts = if unreadable.contains(slot) { None } else { Some(Vec::new()) };
        while let Some(chosen_parts) = parts.as_mut().filter(|_| above < upto && len < len_max) {
            let wanted =
                Wanted { slot: engine_slot(slot), above, upto, moment, len_max: len_max - len };
            let Ok(chosen) = store.choose(&wanted) else {
                parts = None;
                break;
            };
            // An increment (the changes up to a restore point) is unusable if tombstones that it
            // needs are already forgotten. A base (a full copy) needs no tombstones, because the
            // increments contain every delete since the base began.
            if moment.is_some() && is_below_floor(above, chosen.tombstone_floor) {
                return Err(ChainEnd::BelowFloor(slot));
            }
            above = chosen.upto;
            len += chosen.len;
            chosen_parts.push(chosen);
        }
        slots.push((range, parts));
        if len >= len_max {
            break;
        }
    }
    // Bases are rate-limited, so tell the reader how long to pause after this page.
    let rest_ms = match moment {
        Some(_) => 0,
        None => (len as u64 * 1000).checked_div(base_rate).unwrap_or(0),
    };
    Ok(Prepared(Rest::Page { slots, left_out: read.left_out, rest_ms }))
}

/// Reads the chosen records of a range. Returns `None` if a record cannot be read. If that record
/// is damaged, the store requests its repair.
fn read_slot(store: &Store, range: Range, chosen: &[Chosen], left_out: u64) -> Option<SlotPage> {
    let mut records = Vec::new();
    for part in chosen {
        let read = store.read_chosen(part, |name| is_recorded(name, left_out));
        let read =
            read.inspect_err(|error| log::debug!("a recorder's page fails: {error}")).ok()?;
        records.extend(read.into_iter().map(|it| Record { request: None, ..record(it) }));
    }
    Some(SlotPage {
        slot: range.slot,
        records,
        upto: chosen.last().map_or(range.upto, |last| last.upto),
        is_readable: true,
        is_exact: chosen.iter().all(|part| part.is_exact),
    })
}

/// Returns the changes of the votes that were still open at a restore point, although their
/// transactions had committed. Without these changes a restore would contain half a transaction
/// (R129).
fn read_votes(store: &Store, settle: &Settle) -> Reply {
    let mut all = Vec::new();
    for &slot in &settle.slots {
        let read =
            |key: &[u8]| store.internal_value_at(settle.restore_point.0, engine_slot(slot), key);
        let Ok(edits) = settled_edits(&settle.committed, read) else {
            return Reply::Refused(Refusal::Incomplete);
        };
        let recorded = edits.into_iter().filter(|edit| is_recorded(&edit.key, settle.left_out));
        all.extend(recorded.map(|edit| (slot, edit)));
    }
    Reply::Settled(all)
}
