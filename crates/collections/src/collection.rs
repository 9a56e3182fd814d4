//! Stores lists, hashes, sets, sorted sets and streams as records (R52). Each collection has a
//! *head*, which is the record under its key, and the *pages* of two trees.
//!
//! A command opens its collections in the [`Database`], reads and changes their trees, and saves
//! them. If any page could not be read, nothing is saved, and the command replies with that error.
//! So a command saves only after it has made all its changes.
//!
//! Deleting or replacing a collection touches only the head. The *sweep*, a background task, later
//! finds and deletes the pages (R54). It finds them through the collection's *anchor*, a record
//! that names the key that owns the pages.

use record_names::{Cut, FieldExpiry, Name, NameBuffer, PagesId, Subtree, is_head, token_of};

use crate::deadlines::Deadlines;
use crate::failure::{Failure, Outcome};
use crate::keys::{Keys, Saved, Settings};
use crate::source::{Access, DAMAGED};
use crate::tree::{
    Buffers, HeadParts, Meta, NodeCache, Pages, ROOT_NUMBERS, Source as _, StoredHead, Tree,
};
use crate::value::PresentValue;

pub use crate::tree::{Head, Kind};

/// The maximum size of a leaf in bytes, and so of a collection without pages. A change writes the
/// whole leaf.
pub const LEAF_LEN_MAX: usize = 1024;

/// A removal of at least this many whole pages leaves their deletion to the sweep, because their
/// tombstones would take 100 KB.
pub const CUT_COUNT_MIN: u16 = 1024;

/// When a collection loses its last page, it leaves its old pages to the sweep if there are more
/// than this many.
pub const DELETED_COUNT_MAX: usize = 64;

/// The memory overhead of an element in a temporary result, besides its own bytes.
const ITEM_LEN: usize = 64;

/// A command's access to the keys of its database.
pub struct Database<'k> {
    pub(crate) settings: Settings,
    pub(crate) access: Access<'k>,
}

/// An open collection. It is empty if its key has no value.
pub struct Collection<'d> {
    /// The tree of elements. The collection is deleted with its last element, unless it is a stream
    /// or a string.
    pub main: Tree<'d>,
    /// The auxiliary tree: the members of a sorted set by name, the groups of a stream, or the
    /// deadlines of a hash's fields.
    pub second: Tree<'d>,
    meta: Meta,
    has_new_meta: bool,
    /// The collection's type.
    pub kind: Kind,
    pub(crate) deadlines: Deadlines,
    /// The outermost elements of a list. The buffers are empty unless the collection is open as a
    /// [`List`](super::list::List).
    pub(crate) buffers: Buffers,
    /// The keyspace event for a side effect of the command, if it has one.
    pub side_event: Option<&'static str>,
    pub(crate) pages: Pages<'d>,
    name: Name,
    /// The key's own deadline. The key's record may expire earlier, together with the last field.
    pub(crate) expires_at_ms: Option<u64>,
    id: Option<PagesId>,
    /// How many elements the collection had when it was opened. `None` if it replaces the key's
    /// current value.
    opened_count: Option<usize>,
}

/// What happens to the elements in a list's buffers when the list is opened.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Buffered {
    Stays,
    MovesToTree,
}

/// Records detached subtrees of the pages `id`, so that the sweep deletes them (R64).
fn put_cuts(keyspace: &mut dyn Keys, id: PagesId, subtrees: &[Subtree]) -> Outcome<()> {
    if mutant!("a trim that records no cut") {
        return Ok(());
    }
    subtrees.chunks(Cut::SUBTREE_COUNT_MAX).try_for_each(|subtrees| {
        let anchor = PagesId::new(&id.anchor(), fastrand::u128(..) | 1).anchor();
        keyspace.put(&anchor, Some((Cut { id, subtrees: subtrees.to_vec() }.to_bytes(), None)))
    })
}

impl Collection<'_> {
    /// Counts an item of `len` bytes that the command keeps in memory while the collection is open.
    #[inline]
    pub fn hold_item(&self, len: usize) {
        self.pages.hold(ITEM_LEN + len);
    }

    /// Counts bytes that the command adds to its reply or its result.
    #[inline]
    pub fn collect(&self, len: usize) {
        self.pages.source.collect(len);
    }

    /// Returns the number of elements, without expired fields.
    #[inline]
    pub fn len(&self) -> usize {
        self.main.len().saturating_sub(self.expired_count()) + self.buffers.count()
    }

    /// Returns whether the collection's key has a value, or will have one when the collection is
    /// saved.
    #[inline]
    pub fn exists(&self) -> bool {
        self.len() > 0 || matches!(self.kind, Kind::Stream | Kind::String) && !self.meta.is_empty()
    }

    /// Returns the few bytes of metadata that the collection's type keeps in the head. A stream or
    /// a string exists if they are not empty.
    #[inline]
    pub fn meta(&self) -> &[u8] {
        &self.meta
    }

    /// Replaces the metadata in the head.
    #[inline]
    pub(crate) fn set_meta(&mut self, meta: &[u8]) {
        if *self.meta != *meta {
            self.meta = Meta::from(meta);
            self.has_new_meta = true;
        }
    }

    /// Remembers the collection's state at opening, so that saving can tell what has changed.
    #[inline]
    fn note_opened(&mut self) {
        self.count_expired();
        self.opened_count = Some(self.len());
    }

    /// Returns whether the change may give a blocked client something that it could not find
    /// before.
    fn is_ready(&self) -> bool {
        match self.kind {
            Kind::List | Kind::SortedSet => self.opened_count.unwrap_or(0) == 0,
            Kind::Stream => self.opened_count.is_none() || self.has_new_meta,
            Kind::Hash | Kind::Set | Kind::String => false,
        }
    }
}

impl<'k> Database<'k> {
    /// Calls `run` with a database, and returns its result unless a page could not be read.
    pub fn with(
        settings: Settings,
        keyspace: &'k mut dyn Keys,
        run: impl FnOnce(&Self) -> Outcome<()>,
    ) -> Outcome<()> {
        let database = Self { settings, access: Access::new(keyspace) };
        let ran = run(&database);
        database.access.check().and(ran)
    }

    /// Counts bytes that the command adds to its reply or its result.
    ///
    /// # Errors
    /// The bytes exceed the limit, or the command has already failed.
    #[inline]
    pub fn collect(&self, len: usize) -> Outcome<()> {
        self.access.collect(len);
        self.access.check()
    }

    /// Returns the error if a page could not be read, or memory was refused.
    #[inline]
    pub fn check(&self) -> Outcome<()> {
        self.access.check()
    }

    /// Calls `look` with a record's value, if the record has a live value.
    #[inline]
    pub(crate) fn look(&self, name: &[u8], mut look: impl FnMut(PresentValue<'_>)) -> Outcome<()> {
        self.access.keyspace.borrow_mut().read(name, &mut |current| {
            let live = current.filter(|it| it.is_live_at(self.settings.now_ms));
            if let Some(note_hit) = self.settings.note_hit {
                note_hit(live.is_some());
            }
            if let Some(live) = live {
                look(live);
            }
        })
    }

    /// Returns the text of a key's JSON document, if it has one. The read counts as neither a hit
    /// nor a miss.
    pub(crate) fn document_text(&self, key: &[u8]) -> Outcome<Option<Vec<u8>>> {
        let mut text = None;
        self.access.keyspace.borrow_mut().read(&self.settings.name(key), &mut |current| {
            let live = current.filter(|it| it.is_live_at(self.settings.now_ms));
            text =
                live.and_then(|it| record_names::document::text_in(it.value)).map(<[u8]>::to_vec);
        })?;
        Ok(text)
    }

    /// Opens a key's collection.
    ///
    /// # Errors
    /// `WRONGTYPE`, if the key has another type.
    #[inline]
    pub fn open(&self, key: &[u8], kind: Kind) -> Outcome<Collection<'_>> {
        self.open_any(key, &[kind])
    }

    /// Opens a collection of one of these types. A key without a value gets the first type.
    #[inline]
    pub fn open_any(&self, key: &[u8], kinds: &[Kind]) -> Outcome<Collection<'_>> {
        self.open_with(key, kinds, Buffered::MovesToTree)
    }

    pub(crate) fn open_with(
        &self,
        key: &[u8],
        kinds: &[Kind],
        buffered: Buffered,
    ) -> Outcome<Collection<'_>> {
        let buffer = &mut NameBuffer::new();
        let name = self.settings.name_in(key, buffer);
        let mut found = None;
        self.read_head(name, &mut found)?;
        let collection = match (&mut found, kinds) {
            (Some(collection), _) if kinds.contains(&collection.kind) => collection,
            (found @ None, [kind, ..]) => found.insert(self.empty(name, *kind)),
            _ => return Err(Failure::WRONG_TYPE),
        };
        collection.note_opened();
        if buffered == Buffered::MovesToTree && collection.buffers.count() > 0 {
            collection.flush_buffers();
        }
        found.ok_or(Failure::WRONG_TYPE)
    }

    /// Opens a key's list with its buffers, if the key has a list. A key without a value costs only
    /// the look-up.
    pub(crate) fn open_if_present(&self, key: &[u8]) -> Outcome<Option<Collection<'_>>> {
        let mut found = None;
        self.read_head(self.settings.name_in(key, &mut NameBuffer::new()), &mut found)?;
        match &mut found {
            Some(list) if list.kind == Kind::List => list.note_opened(),
            Some(_) => return Err(Failure::WRONG_TYPE),
            None => {}
        }
        Ok(found)
    }

    /// Returns an empty collection that replaces a key's value and expiry when it is saved.
    #[inline]
    pub fn create(&self, key: &[u8], kind: Kind) -> Collection<'_> {
        self.empty(&self.settings.name(key), kind)
    }

    fn empty(&self, name: &[u8], kind: Kind) -> Collection<'_> {
        let empty = self.collection(name, &StoredHead::new(kind), None);
        empty.unwrap_or_else(|| unreachable!("an empty head is whole"))
    }

    /// Puts a key's collection into `found`, if the key has one. This uses an out parameter because
    /// a `Collection` is large, and each `Result` that wrapped it would copy it.
    #[inline(always)]
    fn read_head<'d>(&'d self, name: &[u8], found: &mut Option<Collection<'d>>) -> Outcome<()> {
        let mut failure = None;
        self.look(name, |PresentValue { value, expires_at_ms }| {
            *found = StoredHead::parse(value)
                .and_then(|head| self.collection(name, &head, expires_at_ms));
            if found.is_none() {
                let is_damaged = is_head(value) && record_names::document::text_in(value).is_none();
                failure = Some(if is_damaged { DAMAGED.into() } else { Failure::WRONG_TYPE });
            }
        })?;
        failure.map_or(Ok(()), Err)
    }

    /// Builds the collection from a head whose record expires at `expires_at_ms`. Returns `None` if
    /// the head is damaged. Does not use the keyspace.
    #[inline(always)]
    pub(crate) fn collection(
        &self,
        name: &[u8],
        head: &StoredHead<'_>,
        expires_at_ms: Option<u64>,
    ) -> Option<Collection<'_>> {
        let StoredHead { kind, id, last_page, page_count, expiry, .. } = *head;
        let [main, second] = head.decode_roots()?;
        let buffers = head.decode_buffers()?;
        // A sorted set gets short leaves, because a new score changes three leaves.
        let leaves = (self.settings.leaf_len_max, kind == Kind::SortedSet);
        let pages = Pages::new(&self.access, id, (last_page, page_count), leaves);
        if id.is_some() {
            pages.cut_count_min.set(self.settings.cut_count_min.into());
        }
        Some(Collection {
            main: Tree::new(main, ROOT_NUMBERS[0], &pages),
            second: Tree::new(second, ROOT_NUMBERS[1], &pages),
            meta: Meta::from(head.meta),
            has_new_meta: false,
            kind,
            deadlines: Deadlines::at(self.settings.now_ms, expiry),
            buffers,
            pages,
            name: Name::from(name),
            expires_at_ms: expiry.map_or(expires_at_ms, |expiry| expiry.key_ms),
            id,
            opened_count: None,
            side_event: None,
        })
    }

    /// Stores the changes of a collection, if it has any. Each change writes the head, so the
    /// head's version covers all pages.
    #[inline]
    pub fn save(&self, mut collection: Collection<'_>) -> Outcome<()> {
        self.save_in_place(&mut collection)
    }

    /// Like `save`, without moving the collection. The collection must not be used afterwards.
    pub(crate) fn save_in_place(&self, collection: &mut Collection<'_>) -> Outcome<()> {
        self.access.check()?;
        // Skip this for a copied collection, which has no `opened_count`: it has stored its pages
        // already, and must not change them.
        if collection.opened_count.is_some() {
            if !collection.pages.has_changed.get() && !collection.has_new_meta {
                return Ok(());
            }
            collection.remove_some_expired();
        }
        let expiry = collection.field_expiry(collection.expires_at_ms);
        self.access.check()?;
        let exists = collection.exists();
        let Collection { main, second, pages, name, .. } = &*collection;
        let id = if exists || pages.count.get() == 0 {
            // The sweep finds expired fields by their hash's anchor (R73).
            let needs_anchor = pages.count.get() > 0 || exists && expiry.is_some();
            self.save_pages(name, collection.id, pages, needs_anchor)?
        } else {
            None
        };
        let mut keyspace = self.access.keyspace.borrow_mut();
        let had_elements = collection.opened_count.is_some_and(|count| count > 0);
        if !exists && !had_elements && !keyspace.has_value(name, self.settings.now_ms)? {
            return Ok(());
        }
        let head = HeadParts {
            kind: collection.kind,
            id,
            last_page: if id.is_some() { pages.last.get() } else { 0 },
            page_count: pages.count.get(),
            meta: &collection.meta,
            roots: [&main.root, &second.root],
            expiry,
            buffers: &collection.buffers,
        };
        if let Some(id) = id {
            for (number, root) in ROOT_NUMBERS.into_iter().zip(head.roots) {
                NodeCache::keep(id, number, root);
            }
        }
        let expires_at_ms = expiry.map_or(collection.expires_at_ms, FieldExpiry::record_ms);
        keyspace.put(name, exists.then(|| (head.to_bytes(), expires_at_ms)))?;
        keyspace.note_saved(Saved {
            is_ready: exists && collection.is_ready() && !mutant!("a push without a hint"),
            side_event: collection.side_event,
            has_expired_fields: collection.deadlines.has_removed_expired,
            name: std::mem::take(&mut collection.name),
        });
        Ok(())
    }

    /// Stores the changed pages of the collection `name`. Returns the pages' id if the collection
    /// needs an anchor.
    fn save_pages(
        &self,
        name: &[u8],
        old_id: Option<PagesId>,
        pages: &Pages<'_>,
        needs_anchor: bool,
    ) -> Outcome<Option<PagesId>> {
        if old_id.is_none() && !needs_anchor {
            return Ok(None);
        }
        let cut_off = pages.cut_off.take();
        let is_large = || pages.changed_count() > DELETED_COUNT_MAX || !cut_off.is_empty();
        if !needs_anchor && is_large() {
            return Ok(None);
        }
        let mut changes = pages.take_changes();
        let keyspace = &mut **self.access.keyspace.borrow_mut();
        let id = old_id.unwrap_or_else(|| keyspace.new_pages_id(name));
        for (number, node) in changes.drain() {
            if let Some(node) = &node {
                NodeCache::keep(id, number, node);
            }
            keyspace.put(&id.page_name(number), node.map(|node| (node.into_bytes(), None)))?;
        }
        put_cuts(keyspace, id, &cut_off)?;
        if !needs_anchor {
            keyspace.put(&id.anchor(), None)?;
            return Ok(None);
        }
        if old_id.is_none() {
            keyspace.put(&id.anchor(), Some((name.to_vec(), None)))?;
        }
        Ok(Some(id))
    }

    /// Copies the collection named `from` to the name `to`. If `is_moved` is set, the caller
    /// deletes `from`, and the pages are reused unless the slot changes or they leave a cache
    /// database.
    pub fn copy(&self, from: &[u8], to: &[u8], is_moved: bool) -> Outcome<()> {
        let mut found = None;
        self.read_head(from, &mut found)?;
        let Some(mut collection) = found else { return Ok(()) };
        collection.name = Name::from(to);
        collection.count_expired();
        let database = record_names::key_in(to).map(|(database, _)| database);
        let is_there = |id: &PagesId| {
            let is_in_slot = id.slot() == token_of(to).slot();
            // A history omits the pages of a cache, so the collection needs new pages in another
            // database (R131).
            let leaves_cache = id.cache_database().is_some_and(|cache| Some(cache) != database);
            (is_in_slot || mutant!("pages left in another slot")) && !leaves_cache
        };
        let Some(old_id) = collection.id else { return self.save(collection) };
        let id = if is_moved && is_there(&old_id) { old_id } else { self.copy_pages(&collection)? };
        collection.id = Some(id);
        // Save the head first, because a script may lack the permission for the new key. The anchor
        // must then keep its owner.
        self.save(collection)?;
        self.access.keyspace.borrow_mut().put(&id.anchor(), Some((to.to_vec(), None)))
    }

    /// Stores all pages of a collection under a new id, and returns that id. The pages keep their
    /// numbers.
    fn copy_pages(&self, collection: &Collection<'_>) -> Outcome<PagesId> {
        let keyspace = &self.access.keyspace;
        let id = keyspace.borrow_mut().new_pages_id(&collection.name);
        for tree in [&collection.main, &collection.second] {
            tree.each_page(&mut |number, node| {
                let written = Some((node.to_bytes(), None));
                self.access.note(keyspace.borrow_mut().put(&id.page_name(number), written));
            });
        }
        self.access.check().map(|()| id)
    }
}
