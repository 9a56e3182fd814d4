//! Lists, hashes, sets, sorted sets and streams as records: a head, and the pages of two trees (R52).
//!
//! A command opens its collections in the [`Database`], reads and changes their trees, and saves them.
//! If any page could not be read, nothing is saved, and that error is its reply. So it saves only when
//! it has made all its changes.
//!
//! Deleting or replacing a collection touches only the head. The sweep finds the pages (R54).

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use names::{PagesId, is_head, token_of};

use crate::call::{CallContext, Failure, Outcome};
use crate::execution::change::{Change, Current};
use crate::execution::keyspace::{Keyspace, REPLY_LEN_MAX};
use crate::pubsub::envelope::Notice;
pub(crate) use crate::types::tree::{Head, Kind};
use crate::types::tree::{Node, Pages, Source, Tree};

/// Most bytes of a leaf, and so of a collection without pages. A change writes the whole leaf.
pub(crate) const LEAF_LEN_MAX: usize = 1024;

/// A collection that loses its last element leaves its pages to the sweep if they are more than this.
const DELETED_COUNT_MAX: usize = 64;

const DAMAGED: &str = "ERR a page of this key is missing or damaged; the key can only be deleted";

/// The keys of a command's database.
pub(crate) struct Database<'k> {
    cx: CallContext,
    keyspace: RefCell<&'k mut dyn Keyspace>,
    /// Why the first page that was missed could not be read.
    failure: RefCell<Option<Failure>>,
    /// Bytes of the pages that were read.
    read_len: Cell<usize>,
}

/// A collection that is open. It is empty if its key has no value.
pub(crate) struct Collection<'d> {
    /// Its elements. It is deleted with the last one, unless it is a stream.
    pub(crate) main: Tree<'d>,
    /// What else its type needs: the members of a sorted set by name, the groups of a stream.
    pub(crate) second: Tree<'d>,
    /// A few bytes for its type. A stream exists if it has some.
    pub(crate) meta: Vec<u8>,
    pub(crate) kind: Kind,
    pages: Rc<Pages<'d>>,
    name: Vec<u8>,
    expires_at_ms: Option<u64>,
    id: Option<PagesId>,
    /// What it was when it was opened. `None`: it replaces whatever the key has.
    opened: Option<Opened>,
}

struct Opened {
    count: usize,
    meta: Vec<u8>,
}

/// The stored pages of one collection.
struct Stored<'d, 'k>(&'d Database<'k>, Option<PagesId>);

impl Source for Stored<'_, '_> {
    fn read(&self, number: u64) -> Option<Node> {
        let (Self(database, id), mut node) = (self, None);
        if database.read_len.get() > REPLY_LEN_MAX {
            database.fail(format!("ERR a command reads at most {REPLY_LEN_MAX} bytes").into());
            return None;
        }
        let read = database.look(&id.as_ref()?.page(number), &mut |current| {
            database.read_len.set(database.read_len.get() + current.value.len());
            node = Node::parse(current.value);
        });
        read.map_err(|failure| database.fail(failure)).ok().and(node)
    }

    fn note_damage(&self) {
        self.0.fail(DAMAGED.into());
    }
}

impl Collection<'_> {
    /// Returns the number of its elements.
    pub(crate) fn len(&self) -> usize {
        self.main.len()
    }

    /// Returns whether its key has a value, or will have one when it is saved.
    pub(crate) fn exists(&self) -> bool {
        self.len() > 0 || self.kind == Kind::Stream && !self.meta.is_empty()
    }

    /// Returns whether a blocked client may find something now that it has not found before.
    fn is_ready(&self) -> bool {
        let count = self.opened.as_ref().map_or(0, |opened| opened.count);
        match self.kind {
            Kind::List | Kind::SortedSet => count == 0,
            Kind::Stream => self.opened.as_ref().is_none_or(|opened| opened.meta != self.meta),
            Kind::Hash | Kind::Set => false,
        }
    }
}

impl<'k> Database<'k> {
    /// Calls `run` with a database, and returns its result unless a page could not be read.
    pub(crate) fn with(
        cx: CallContext,
        keyspace: &'k mut dyn Keyspace,
        run: impl FnOnce(&Self) -> Outcome<()>,
    ) -> Outcome<()> {
        let (keyspace, failure, read_len) = (keyspace.into(), None.into(), 0.into());
        let database = Self { cx, keyspace, failure, read_len };
        let ran = run(&database);
        database.check().and(ran)
    }

    fn fail(&self, failure: Failure) {
        self.failure.borrow_mut().get_or_insert(failure);
    }

    fn check(&self) -> Outcome<()> {
        self.failure.borrow().clone().map_or(Ok(()), Err)
    }

    /// Gives a record's value to `look`, if it has one.
    fn look(&self, name: &[u8], look: &mut dyn FnMut(Current<'_>)) -> Outcome<()> {
        self.keyspace.borrow_mut().look_at(name, &mut |current| {
            self.cx.alive(current).into_iter().for_each(&mut *look);
            Change::Same
        })
    }

    /// Returns a key's value if that is a string.
    pub(crate) fn string(&self, key: &[u8]) -> Outcome<Option<Vec<u8>>> {
        let mut found = None;
        self.look(&self.cx.name(key), &mut |current| {
            found = (!is_head(current.value)).then(|| current.value.to_vec());
        })?;
        Ok(found)
    }

    /// Opens a key's collection.
    ///
    /// # Errors
    /// `WRONGTYPE`, if it has another type.
    pub(crate) fn open(&self, key: &[u8], kind: Kind) -> Outcome<Collection<'_>> {
        self.open_any(key, &[kind])
    }

    /// Opens a collection of one of these types. A key without a value gets the first.
    pub(crate) fn open_any(&self, key: &[u8], kinds: &[Kind]) -> Outcome<Collection<'_>> {
        let name = self.cx.name(key).into_owned();
        let empty = kinds.first().map(|kind| (Head::new(*kind), None));
        let found = self.head(&name)?.or(empty).filter(|(head, _)| kinds.contains(&head.kind));
        let (head, expires_at_ms) = found.ok_or(Failure::WRONG_TYPE)?;
        let collection = self.collection(name, head, expires_at_ms);
        let opened = Some(Opened { count: collection.len(), meta: collection.meta.clone() });
        Ok(Collection { opened, ..collection })
    }

    /// Returns an empty collection that replaces a key's value and expiry when it is saved.
    pub(crate) fn create(&self, key: &[u8], kind: Kind) -> Collection<'_> {
        self.collection(self.cx.name(key).into_owned(), Head::new(kind), None)
    }

    fn head(&self, name: &[u8]) -> Outcome<Option<(Head, Option<u64>)>> {
        let mut found = Ok(None);
        self.look(name, &mut |Current { value, expires_at_ms }| {
            let failure = if is_head(value) { DAMAGED.into() } else { Failure::WRONG_TYPE };
            found = Head::parse(value).map(|head| Some((head, expires_at_ms))).ok_or(failure);
        })?;
        found
    }

    fn collection(&self, name: Vec<u8>, head: Head, expires_at_ms: Option<u64>) -> Collection<'_> {
        let Head { kind, id, last_page, page_count, meta, roots } = head;
        // A new score changes three leaves.
        let leaves = (self.cx.leaf_len_max, kind == Kind::SortedSet);
        let pages = Rc::new(Pages::new(Stored(self, id), (last_page, page_count), leaves));
        let [main, second] = roots.map(|root| Tree::new(root, &pages));
        Collection { main, second, meta, kind, pages, name, expires_at_ms, id, opened: None }
    }

    /// Stores the changes of a collection, if it has any. Each change writes the head, so the head's
    /// version stands for all pages.
    pub(crate) fn save(&self, collection: Collection<'_>) -> Outcome<()> {
        self.check()?;
        let is_same = |opened: &Opened| opened.meta == collection.meta;
        if !collection.pages.has_changed.get() && collection.opened.as_ref().is_some_and(is_same) {
            return Ok(());
        }
        self.cx.check_level()?;
        let (exists, is_ready) = (collection.exists(), collection.is_ready());
        let Collection { main, second, meta, kind, pages, name, expires_at_ms, id: old_id, .. } =
            collection;
        let (mut keyspace, changes) = (self.keyspace.borrow_mut(), pages.changes.take());
        if !exists
            && (changes.len() > DELETED_COUNT_MAX || pages.count.get() > 0 || old_id.is_none())
        {
            let has_value = keyspace.has_value(&name, self.cx.now_ms)?;
            return if has_value { keyspace.put(&name, None) } else { Ok(()) };
        }
        let page_count = pages.count.get();
        let new_id = || PagesId::new(&name, fastrand::u128(..) | 1);
        let id = (page_count > 0).then(|| old_id.unwrap_or_else(new_id));
        if let Some(used) = id.or(old_id) {
            for (number, node) in changes {
                keyspace.put(&used.page(number), node.map(|node| (node.to_bytes(), None)))?;
            }
            if id != old_id {
                keyspace.put(&used.anchor(), id.map(|_| (name.clone(), None)))?;
            }
        }
        let last_page = if id.is_some() { pages.last.get() } else { 0 };
        let head = Head { kind, id, last_page, page_count, meta, roots: [main.root, second.root] };
        keyspace.put(&name, exists.then(|| (head.to_bytes(), expires_at_ms)))?;
        if exists && is_ready && !mutant!("a push without a hint") {
            keyspace.emit(Notice::Ready(name));
        }
        Ok(())
    }

    /// Gives the collection of the name `from` to the name `to` as well. If it `is_moved`, the caller
    /// deletes `from`, and pages stay where they are unless the slot changes.
    pub(crate) fn copy(&self, from: &[u8], to: &[u8], is_moved: bool) -> Outcome<()> {
        let Some((head, expires_at_ms)) = self.head(from)? else { return Ok(()) };
        let mut collection = self.collection(to.to_vec(), head, expires_at_ms);
        let is_there = |id: &PagesId| {
            id.slot() == token_of(to).slot() || mutant!("pages left in another slot")
        };
        match collection.id.filter(|id| is_moved && is_there(id)) {
            Some(id) => self.keyspace.borrow_mut().put(&id.anchor(), Some((to.to_vec(), None)))?,
            None => {
                [&collection.main, &collection.second].into_iter().for_each(Tree::copy_pages);
                collection.id = None;
            }
        }
        self.save(collection)
    }
}
