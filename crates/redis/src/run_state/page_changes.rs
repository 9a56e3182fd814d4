//! Drops unnecessary page changes after a request has run (R64).
//!
//! | pages | what is written |
//! |---|---|
//! | of a collection that the request has created and deleted | nothing |
//! | many pages of a stored collection that was deleted | nothing: the collection's anchor stays, so the sweep finds the pages |
//!
//! Each change of a collection writes its head (R52). So changed pages are garbage unless a changed
//! head refers to them.
//!
//! An *anchor* is the record through which the background sweep finds a collection's pages. A *cut*
//! records removed pages that the sweep has yet to delete.

use std::collections::BTreeMap;

use collections::Written;
use collections::collection::DELETED_COUNT_MAX;
use record_names::{Cut, PagesId};

use crate::run_state::keyspace::Keyspace;

/// The changes to the pages with one id, including their anchor and their cuts.
#[derive(Default)]
struct Changed {
    /// Whether a changed head refers to the id.
    has_owner: bool,
    names: Vec<Vec<u8>>,
    /// The numbers of the deleted pages.
    deleted: Vec<u64>,
}

/// Returns the id of the pages that a change belongs to, if the changed record is a page, an anchor
/// or a cut.
fn id_of(name: &[u8], written: &Written) -> Option<PagesId> {
    let id = PagesId::in_name(name)?;
    let cut = written.as_ref().and_then(|(value, _)| Cut::parse(value));
    Some(cut.filter(|_| *name == id.anchor()).map_or(id, |cut| cut.id))
}

impl Keyspace<'_> {
    /// Drops the changes to pages that no head refers to.
    pub(super) fn reduce_page_changes(&mut self) {
        if self.changes.len() <= DELETED_COUNT_MAX && self.new_ids.is_empty() {
            return;
        }
        for (id, changed) in self.changed_pages() {
            let is_new = self.new_ids.contains(&id);
            if !changed.has_owner && (is_new || changed.names.len() > DELETED_COUNT_MAX) {
                changed.names.iter().for_each(|name| self.forget(name));
            } else if is_new {
                changed.deleted.iter().for_each(|page| self.forget(&id.page(*page)));
            }
        }
    }

    fn changed_pages(&self) -> BTreeMap<PagesId, Changed> {
        let mut all = BTreeMap::<_, Changed>::new();
        for (name, written) in &self.changes {
            if let Some(id) = id_of(name, written) {
                let changed = all.entry(id).or_default();
                changed.names.push(name.to_vec());
                if written.is_none() {
                    changed.deleted.extend(id.number_in(name));
                }
            } else if let Some(id) = written.as_ref().and_then(|(head, _)| PagesId::in_head(head)) {
                all.entry(id).or_default().has_owner = true;
            }
        }
        all
    }
}
