//! Connects a command's trees to its keyspace, from which they get pages and memory.

use std::cell::{Cell, RefCell};

use record_names::PagesId;

use crate::failure::{Failure, Outcome};
use crate::keys::{CHANGES_LEN_MAX, Keys};
use crate::tree::{RESULT_LEN_MAX, Source};

pub(crate) const DAMAGED: &str =
    "ERR a page of this key is missing or damaged; the key can only be deleted";

/// A command's memory is reported to the keyspace whenever it has changed by this many bytes.
const STEP_LEN: usize = 4096;

/// A command's keyspace, and the memory that the command has taken.
pub(crate) struct Access<'k> {
    pub(crate) keyspace: RefCell<&'k mut dyn Keys>,
    /// The first error of a function that cannot return one.
    failure: RefCell<Option<Failure>>,
    /// The bytes of the command's reply or result.
    result_len: Cell<usize>,
    /// The bytes of the command's open collections.
    open_len: Cell<usize>,
    reserved_len: Cell<usize>,
}

impl<'k> Access<'k> {
    pub(crate) fn new(keyspace: &'k mut dyn Keys) -> Self {
        Self {
            keyspace: keyspace.into(),
            failure: None.into(),
            result_len: 0.into(),
            open_len: 0.into(),
            reserved_len: 0.into(),
        }
    }

    /// Fails the command if `outcome` is an error.
    #[inline]
    pub(crate) fn note(&self, outcome: Outcome<()>) {
        if let Err(failure) = outcome {
            self.failure.borrow_mut().get_or_insert(failure);
        }
    }

    /// Returns the command's first error.
    #[inline]
    pub(crate) fn check(&self) -> Outcome<()> {
        self.failure.borrow().as_ref().map_or(Ok(()), |failure| Err(failure.clone()))
    }

    /// Reports the command's memory to the keyspace, if the amount has changed enough.
    #[inline]
    fn reserve(&self) {
        let len = self.result_len.get() + self.open_len.get();
        if len.abs_diff(self.reserved_len.get()) >= STEP_LEN && !self.has_failed() {
            self.reserved_len.set(len);
            self.note(self.keyspace.borrow_mut().reserve_for_command(len));
        }
    }
}

impl Source for Access<'_> {
    fn read(&self, id: PagesId, number: u64, look: &mut dyn FnMut(&[u8])) {
        let read = self.keyspace.borrow_mut().read_page(&id.page_name(number), look);
        self.note(read);
    }

    fn read_ahead(&self, id: PagesId, numbers: &[u64]) {
        self.keyspace.borrow_mut().read_ahead(id, numbers);
    }

    fn note_damage(&self) {
        self.note(Err(DAMAGED.into()));
    }

    fn has_failed(&self) -> bool {
        self.failure.borrow().is_some()
    }

    fn collect(&self, len: usize) {
        self.result_len.set(self.result_len.get() + len);
        if self.result_len.get() > RESULT_LEN_MAX {
            let text =
                "ERR a reply or a result has at most 512 MiB; ask for fewer elements at once";
            self.note(Err(text.into()));
        }
        self.reserve();
    }

    fn resize(&self, old_len: usize, len: usize, changes_len: usize) {
        if changes_len > CHANGES_LEN_MAX {
            self.note(Err(Failure::TOO_MANY_BYTES));
        }
        self.open_len.set(self.open_len.get() + len - old_len);
        self.reserve();
    }

    fn close(&self, len: usize) {
        self.open_len.set(self.open_len.get() - len);
    }
}
