//! Reduces the changes of pages when a request has run (R64).
//!
//! | pages | what is written |
//! |---|---|
//! | of a collection that the request has made and deleted | nothing |
//! | many of a stored collection that is gone | nothing: its anchor stays, so the sweep finds them |
//! | too many for one slot, mostly tombstones | cuts in place of the tombstones |
//! | too many for one slot otherwise | the whole collection under a new id, which can be staged |
//!
//! Each change of a collection writes its head (R52). So changed pages are garbage unless a changed
//! head names them.

use std::collections::BTreeMap;

use collections::Written;
use collections::collection::{DELETED_COUNT_MAX, Database, put_cuts};
use names::{Cut, PagesId, Subtree};

use crate::base::failure::{Failure, Outcome, TOO_MANY_BYTES_IN_SLOT};
use crate::call::CallContext;
use crate::execution::keyspace::{Keyspace, change_len};

/// A page takes at most so many bytes in cuts, and the last cut so many more.
const CUT_PAGE_LEN: usize = 11;
const CUT_HEAD_LEN: usize = 128;

/// The changes of the pages with one id, with their anchor and their cuts.
#[derive(Default)]
struct Changed {
    /// The key whose head has the id.
    owner: Option<Vec<u8>>,
    names: Vec<Vec<u8>>,
    len: usize,
    /// The numbers of the deleted pages, and the bytes of their tombstones.
    deleted: Vec<u64>,
    deleted_len: usize,
}

/// Returns the id of the pages that a change is about, if it is one of a page, an anchor or a cut.
fn id_of(name: &[u8], written: &Written) -> Option<PagesId> {
    let id = PagesId::in_name(name)?;
    let cut = written.as_ref().and_then(|(value, _)| Cut::parse(value));
    Some(cut.filter(|_| *name == id.anchor()).map_or(id, |cut| cut.id))
}

impl Keyspace<'_> {
    /// Drops the changes of pages that no head reaches, and makes the others fit into their slots.
    pub(super) fn reduce_page_changes(&mut self, cx: CallContext) -> Outcome<()> {
        let is_small = self.changes.len() <= DELETED_COUNT_MAX && self.len <= self.slot_len_max;
        if is_small && self.new_ids.is_empty() {
            return Ok(());
        }
        let mut in_place = Vec::new();
        for (id, changed) in self.changed_pages() {
            if changed.owner.is_none() {
                if self.new_ids.contains(&id)
                    || changed.names.len() > DELETED_COUNT_MAX
                    || self.len > self.slot_len_max
                {
                    changed.names.iter().for_each(|name| self.forget(name));
                }
            } else if self.new_ids.contains(&id) {
                changed.deleted.iter().for_each(|page| self.forget(&id.page(*page)));
            } else {
                in_place.push((id, changed));
            }
        }
        if self.len > self.slot_len_max { self.fit_slots(in_place, cx) } else { Ok(()) }
    }

    fn changed_pages(&self) -> BTreeMap<PagesId, Changed> {
        let mut all = BTreeMap::<_, Changed>::new();
        for (name, written) in &self.changes {
            if let Some(id) = id_of(name, written) {
                let changed = all.entry(id).or_default();
                changed.names.push(name.to_vec());
                changed.len += change_len(name, written);
                if written.is_none() {
                    changed.deleted.extend(id.number_in(name));
                    changed.deleted_len += change_len(name, written);
                }
            } else if let Some(id) = written.as_ref().and_then(|(head, _)| PagesId::in_head(head)) {
                all.entry(id).or_default().owner = Some(name.to_vec());
            }
        }
        all
    }

    /// Takes changes of stored collections out of each slot that has too many, the largest first.
    fn fit_slots(&mut self, mut in_place: Vec<(PagesId, Changed)>, cx: CallContext) -> Outcome<()> {
        let mut lens = BTreeMap::<_, usize>::new();
        for (name, written) in &self.changes {
            if PagesId::in_name(name).is_none_or(|id| !self.new_ids.contains(&id)) {
                *lens.entry(self.source.records.stored.slot_of(name)).or_default() +=
                    change_len(name, written);
            }
        }
        in_place.sort_by_key(|(_, changed)| changed.len);
        for (id, changed) in in_place.into_iter().rev() {
            let len = lens.entry(self.source.records.stored.slot_of(&id.anchor())).or_default();
            if *len <= self.slot_len_max || changed.names.is_empty() {
                continue;
            }
            let cuts_len = CUT_HEAD_LEN + CUT_PAGE_LEN * changed.deleted.len();
            let len_with_cuts = *len - changed.deleted_len + cuts_len;
            if len_with_cuts <= self.slot_len_max {
                self.cut_deleted(id, &changed.deleted)?;
                *len = len_with_cuts;
            } else {
                self.rebuild(&changed, cx)?;
                *len -= changed.len;
            }
        }
        Ok(())
    }

    /// Leaves deleted pages to the sweep. Each stands for itself, since its children may live on.
    fn cut_deleted(&mut self, id: PagesId, pages: &[u64]) -> Outcome<()> {
        pages.iter().for_each(|page| self.forget(&id.page(*page)));
        let subtrees: Vec<_> = pages.iter().map(|&page| Subtree { level: 0, page }).collect();
        put_cuts(self, id, &subtrees)
    }

    /// Copies a collection to a new id, and leaves its stored pages to the sweep.
    fn rebuild(&mut self, changed: &Changed, cx: CallContext) -> Outcome<()> {
        let Some(owner) = &changed.owner else { return Ok(()) };
        // A head that has just expired is written too, and a slower clock needs its pages.
        let cx = CallContext { now_ms: 0, ..cx };
        self.len_max += changed.len;
        let copied = Database::with(cx.for_collections(), self, |database| {
            database.copy(owner, owner, false)
        });
        self.len_max -= changed.len;
        changed.names.iter().for_each(|name| self.forget(name));
        if copied == Err(Failure::TOO_MANY_BYTES) {
            return Err(TOO_MANY_BYTES_IN_SLOT);
        }
        copied
    }
}
