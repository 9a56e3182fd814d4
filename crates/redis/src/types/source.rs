//! What the trees of a command get from its keyspace: pages and memory.

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use names::PagesId;

use crate::call::{Failure, Outcome};
use crate::execution::change::Change;
use crate::execution::keyspace::{CHANGES_LEN_MAX, Keyspace, Use};
use crate::types::tree::{Node, NodeCache, RESULT_LEN_MAX, Source};

pub(super) const DAMAGED: &str =
    "ERR a page of this key is missing or damaged; the key can only be deleted";

/// The keyspace hears of a command's memory when that has changed by so much.
const STEP_LEN: usize = 4096;

/// A command's keyspace, and the memory that the command has taken.
pub(super) struct Access<'k> {
    pub(super) keyspace: RefCell<&'k mut dyn Keyspace>,
    /// The first error of a function that cannot return one.
    failure: RefCell<Option<Failure>>,
    /// Bytes of its reply or its result.
    result_len: Cell<usize>,
    /// Bytes of its open collections.
    open_len: Cell<usize>,
    reserved_len: Cell<usize>,
}

/// The stored pages of one collection.
pub(super) struct Stored<'d, 'k> {
    access: &'d Access<'k>,
    id: Option<PagesId>,
    /// Its part of the bytes of open collections.
    len: Cell<usize>,
}

impl<'k> Access<'k> {
    pub(super) fn new(keyspace: &'k mut dyn Keyspace) -> Self {
        Self {
            keyspace: keyspace.into(),
            failure: None.into(),
            result_len: 0.into(),
            open_len: 0.into(),
            reserved_len: 0.into(),
        }
    }

    pub(super) fn source(&self, id: Option<PagesId>) -> Stored<'_, 'k> {
        Stored { access: self, id, len: 0.into() }
    }

    /// Fails the command if this is an error.
    pub(super) fn note(&self, outcome: Outcome<()>) {
        if let Err(failure) = outcome {
            self.failure.borrow_mut().get_or_insert(failure);
        }
    }

    /// Returns the command's first error.
    pub(super) fn check(&self) -> Outcome<()> {
        self.failure.borrow().clone().map_or(Ok(()), Err)
    }

    /// Counts bytes that the command adds to its reply or its result.
    pub(super) fn collect(&self, len: usize) {
        self.result_len.set(self.result_len.get() + len);
        if self.result_len.get() > RESULT_LEN_MAX {
            let text =
                "ERR a reply or a result has at most 512 MiB; ask for fewer elements at once";
            self.note(Err(text.into()));
        }
        self.reserve();
    }

    fn reserve(&self) {
        let len = self.result_len.get() + self.open_len.get();
        if len.abs_diff(self.reserved_len.get()) >= STEP_LEN && self.check().is_ok() {
            self.reserved_len.set(len);
            self.note(self.keyspace.borrow_mut().reserve(Use::Command, len));
        }
    }
}

impl Source for Stored<'_, '_> {
    fn read(&self, number: u64) -> Option<Arc<Node>> {
        let id = self.id?;
        let mut node = None;
        let read = self.access.keyspace.borrow_mut().look_at(&id.page_name(number), &mut |page| {
            node = page.and_then(|page| NodeCache::parse(id, number, page.value));
            Change::Same
        });
        self.access.note(read);
        node
    }

    fn release(&self, number: u64) {
        if let Some(id) = self.id {
            NodeCache::release(id, number);
        }
    }

    fn read_ahead(&self, numbers: &[u64]) {
        if let Some(id) = self.id {
            self.access.keyspace.borrow_mut().read_ahead(id, numbers);
        }
    }

    fn note_damage(&self) {
        self.access.note(Err(DAMAGED.into()));
    }

    fn has_failed(&self) -> bool {
        self.access.failure.borrow().is_some()
    }

    fn collect(&self, len: usize) {
        self.access.collect(len);
    }

    fn resize(&self, changes_len: usize, other_len: usize) {
        if changes_len > CHANGES_LEN_MAX {
            self.access.note(Err(Failure::TOO_MANY_BYTES));
        }
        let len = changes_len + other_len;
        self.access.open_len.set(self.access.open_len.get() + len - self.len.replace(len));
        self.access.reserve();
    }
}

impl Drop for Stored<'_, '_> {
    fn drop(&mut self) {
        self.access.open_len.set(self.access.open_len.get() - self.len.get());
    }
}
