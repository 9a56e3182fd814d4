//! Lists, hashes, sets, sorted sets and streams as records: a head, and the pages of two trees (R52).
//!
//! A command opens its collections in the [`Database`], reads and changes their trees, and saves them.
//! If any page could not be read, nothing is saved, and that error is its reply. So it saves only when
//! it has made all its changes.
//!
//! Deleting or replacing a collection touches only the head. The sweep finds the pages (R54).

use std::rc::Rc;

use names::{Cut, FieldExpiry, Name, PagesId, Subtree, is_head, token_of};

use crate::deadlines::Deadlines;
use crate::failure::{Failure, Outcome};
use crate::keys::{Keys, Saved, Settings};
use crate::source::{Access, DAMAGED};
use crate::tree::{Buffers, Meta, Node, NodeCache, Pages, ROOT_NUMBERS, Source as _, Tree};
use crate::value::PresentValue;

pub use crate::tree::{Head, Kind};

/// Most bytes of a leaf, and so of a collection without pages. A change writes the whole leaf.
pub const LEAF_LEN_MAX: usize = 1024;

/// A removal of so many whole pages leaves them to the sweep. Their tombstones would have 100 KB.
pub const CUT_COUNT_MIN: u16 = 1024;

/// A collection that loses its last page leaves its pages to the sweep if they are more than this.
pub const DELETED_COUNT_MAX: usize = 64;

/// What an element takes in a temporary result, besides its bytes.
const ITEM_LEN: usize = 64;

/// The keys of a command's database.
pub struct Database<'k> {
    pub(crate) settings: Settings,
    pub(crate) access: Access<'k>,
}

/// A collection that is open. It is empty if its key has no value.
pub struct Collection<'d> {
    /// Its elements. It is deleted with the last one, unless it is a stream or a string.
    pub main: Tree<'d>,
    /// What else its type needs: the members of a sorted set by name, the groups of a stream, the
    /// deadlines of a hash.
    pub second: Tree<'d>,
    /// A few bytes for its type. A stream or a string exists if it has some.
    pub meta: Meta,
    /// Its type.
    pub kind: Kind,
    pub(crate) deadlines: Deadlines,
    /// The outermost elements of a list. They are empty unless it is open as a [`List`](super::list::List).
    pub(crate) buffers: Buffers,
    /// The event of something that the command has done besides its own work.
    pub side_event: Option<&'static str>,
    pub(crate) pages: Rc<Pages<'d>>,
    name: Name,
    /// The key's own deadline. Its record may expire earlier, with the last field.
    pub(crate) expires_at_ms: Option<u64>,
    id: Option<PagesId>,
    /// What it was when it was opened. `None`: it replaces whatever the key has.
    opened: Option<Opened>,
}

/// What becomes of the elements in a list's buffers when it is opened.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Buffered {
    Stays,
    MovesToTree,
}

struct Opened {
    count: usize,
    meta: Meta,
}

/// Records subtrees of the pages `id` for the sweep (R64).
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

    /// Returns the number of its elements, without expired fields.
    #[inline]
    pub fn len(&self) -> usize {
        self.main.len().saturating_sub(self.expired_count()) + self.buffers.count()
    }

    /// Returns whether its key has a value, or will have one when it is saved.
    #[inline]
    pub fn exists(&self) -> bool {
        self.len() > 0 || matches!(self.kind, Kind::Stream | Kind::String) && !self.meta.is_empty()
    }

    /// Remembers what it is now, so that saving it can tell what has changed.
    #[inline]
    fn note_opened(&mut self) {
        self.opened = Some(Opened { count: self.len(), meta: Meta::from(self.meta.as_slice()) });
    }

    /// Returns whether a blocked client may find something now that it has not found before.
    fn is_ready(&self) -> bool {
        let count = self.opened.as_ref().map_or(0, |opened| opened.count);
        match self.kind {
            Kind::List | Kind::SortedSet => count == 0,
            Kind::Stream => self.opened.as_ref().is_none_or(|opened| opened.meta != self.meta),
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
    /// They are too many, or the command has failed before.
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

    /// Gives a record's value to `look`, if it has one.
    pub(crate) fn look(&self, name: &[u8], look: &mut dyn FnMut(PresentValue<'_>)) -> Outcome<()> {
        self.access.keyspace.borrow_mut().read(name, &mut |current| {
            let live = current.filter(|it| it.is_live_at(self.settings.now_ms));
            if let Some(note_hit) = self.settings.note_hit {
                note_hit(live.is_some());
            }
            live.into_iter().for_each(&mut *look);
        })
    }

    /// Returns the text of a key's JSON document, if it has one. The look counts as no hit or miss.
    pub(crate) fn document_text(&self, key: &[u8]) -> Outcome<Option<Vec<u8>>> {
        let mut text = None;
        self.access.keyspace.borrow_mut().read(&self.settings.name(key), &mut |current| {
            let live = current.filter(|it| it.is_live_at(self.settings.now_ms));
            text = live.and_then(|it| names::document::text_in(it.value)).map(<[u8]>::to_vec);
        })?;
        Ok(text)
    }

    /// Opens a key's collection.
    ///
    /// # Errors
    /// `WRONGTYPE`, if it has another type.
    #[inline]
    pub fn open(&self, key: &[u8], kind: Kind) -> Outcome<Collection<'_>> {
        self.open_any(key, &[kind])
    }

    /// Opens a collection of one of these types. A key without a value gets the first.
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
        let name = self.settings.name(key);
        let mut found = None;
        let expires_at_ms = self.read_head(&name, &mut found)?;
        let head = match (found, kinds) {
            (Some(head), _) if kinds.contains(&head.kind) => head,
            (None, [kind, ..]) => Head::new(*kind),
            _ => return Err(Failure::WRONG_TYPE),
        };
        let mut collection = self.collection(&name, head, expires_at_ms);
        collection.note_opened();
        if buffered == Buffered::MovesToTree && collection.buffers.count() > 0 {
            collection.flush_buffers();
        }
        Ok(collection)
    }

    /// Opens a key's list with its buffers, if it has one. A key without a value costs only the look.
    pub(crate) fn open_if_present(&self, key: &[u8]) -> Outcome<Option<Collection<'_>>> {
        let name = self.settings.name(key);
        let Some((head, expires_at_ms)) = self.head(&name)? else { return Ok(None) };
        if head.kind != Kind::List {
            return Err(Failure::WRONG_TYPE);
        }
        let mut collection = self.collection(&name, head, expires_at_ms);
        collection.note_opened();
        Ok(Some(collection))
    }

    /// Returns an empty collection that replaces a key's value and expiry when it is saved.
    #[inline]
    pub fn create(&self, key: &[u8], kind: Kind) -> Collection<'_> {
        self.collection(&self.settings.name(key), Head::new(kind), None)
    }

    #[inline(always)]
    fn head(&self, name: &[u8]) -> Outcome<Option<(Head, Option<u64>)>> {
        let mut found = None;
        let expires_at_ms = self.read_head(name, &mut found)?;
        Ok(found.map(|head| (head, expires_at_ms)))
    }

    /// Reads a key's head into `found`, and returns when it expires. A head is large, and each result
    /// that wrapped it would copy it.
    #[inline(always)]
    fn read_head(&self, name: &[u8], found: &mut Option<Head>) -> Outcome<Option<u64>> {
        let mut outcome = Ok(None);
        self.look(name, &mut |PresentValue { value, expires_at_ms }| {
            *found = Head::parse(value);
            outcome = match found {
                Some(_) => Ok(expires_at_ms),
                None if is_head(value) && names::document::text_in(value).is_none() => {
                    Err(DAMAGED.into())
                }
                None => Err(Failure::WRONG_TYPE),
            };
        })?;
        outcome
    }

    #[inline(always)]
    pub(crate) fn collection(
        &self,
        name: &[u8],
        head: Head,
        expires_at_ms: Option<u64>,
    ) -> Collection<'_> {
        let Head { kind, id, last_page, page_count, meta, roots, expiry, buffers } = head;
        let expires_at_ms = expiry.map_or(expires_at_ms, |expiry| expiry.key_ms);
        // A new score changes three leaves.
        let leaves = (self.settings.leaf_len_max, kind == Kind::SortedSet);
        let pages = Rc::new(Pages::new(&self.access, id, (last_page, page_count), leaves));
        if id.is_some() {
            pages.cut_count_min.set(self.settings.cut_count_min.into());
        }
        let [main, second] = roots;
        let main = Tree::new(main, ROOT_NUMBERS[0], &pages);
        let second = Tree::new(second, ROOT_NUMBERS[1], &pages);
        let deadlines = Deadlines::at(self.settings.now_ms, expiry, &second);
        Collection {
            main,
            second,
            meta,
            kind,
            deadlines,
            buffers,
            pages,
            name: Name::from(name),
            expires_at_ms,
            id,
            opened: None,
            side_event: None,
        }
    }

    /// Stores the changes of a collection, if it has any. Each change writes the head, so the head's
    /// version stands for all pages.
    pub fn save(&self, mut collection: Collection<'_>) -> Outcome<()> {
        self.access.check()?;
        let is_same = |opened: &Opened| opened.meta == collection.meta;
        if !collection.pages.has_changed.get() && collection.opened.as_ref().is_some_and(is_same) {
            return Ok(());
        }
        // A copy has stored its pages already, and must not change them.
        if collection.opened.is_some() {
            collection.remove_share_of_expired();
        }
        let expiry = collection.field_expiry(collection.expires_at_ms);
        self.access.check()?;
        let side_event = collection.side_event;
        let has_expired_fields = collection.deadlines.has_removed_expired;
        let (exists, is_ready) = (collection.exists(), collection.is_ready());
        let old_id = collection.id;
        let had_elements = collection.opened.as_ref().is_some_and(|opened| opened.count > 0);
        let Collection { main, second, meta, kind, buffers, pages, name, expires_at_ms, .. } =
            collection;
        let id = if exists || pages.count.get() == 0 {
            // The sweep finds expired fields by their hash's anchor (R73).
            let needs_anchor = pages.count.get() > 0 || exists && expiry.is_some();
            self.save_pages(&name, old_id, &pages, needs_anchor)?
        } else {
            None
        };
        let mut keyspace = self.access.keyspace.borrow_mut();
        if !exists && !had_elements && !keyspace.has_value(&name, self.settings.now_ms)? {
            return Ok(());
        }
        let page_count = pages.count.get();
        let last_page = if id.is_some() { pages.last.get() } else { 0 };
        let roots = [main.root, second.root];
        let head = Head { kind, id, last_page, page_count, meta, roots, expiry, buffers };
        if let Some(id) = id {
            for (number, root) in ROOT_NUMBERS.into_iter().zip(&head.roots) {
                NodeCache::keep(id, number, root);
            }
        }
        let expires_at_ms = expiry.map_or(expires_at_ms, FieldExpiry::record_ms);
        keyspace.put(&name, exists.then(|| (head.to_bytes(), expires_at_ms)))?;
        let is_ready = exists && is_ready && !mutant!("a push without a hint");
        keyspace.note_saved(Saved { name, side_event, has_expired_fields, is_ready });
        Ok(())
    }

    /// Stores the changed pages of the collection `name`. Returns their id, if it needs an anchor.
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
        let changes = pages.take_changes();
        let cut_off = pages.cut_off.take();
        let is_large = changes.len() > DELETED_COUNT_MAX || !cut_off.is_empty();
        if !needs_anchor && is_large {
            return Ok(None);
        }
        let keyspace = &mut **self.access.keyspace.borrow_mut();
        let id = old_id.unwrap_or_else(|| keyspace.new_pages_id(name));
        for (number, node) in changes {
            if let Some(node) = &node {
                NodeCache::keep(id, number, node);
            }
            keyspace.put(&id.page_name(number), node.map(|node| (Node::into_bytes(node), None)))?;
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

    /// Gives the collection of the name `from` to the name `to` as well. If it `is_moved`, the caller
    /// deletes `from`, and pages stay where they are unless the slot changes, or they leave a cache.
    pub fn copy(&self, from: &[u8], to: &[u8], is_moved: bool) -> Outcome<()> {
        let Some((head, expires_at_ms)) = self.head(from)? else { return Ok(()) };
        let mut collection = self.collection(to, head, expires_at_ms);
        let database = names::key_in(to).map(|(database, _)| database);
        let is_there = |id: &PagesId| {
            let is_in_slot = id.slot() == token_of(to).slot();
            // A history lacks the pages of a cache, so another database needs new ones (R131).
            let leaves_cache = id.cache_database().is_some_and(|cache| Some(cache) != database);
            (is_in_slot || mutant!("pages left in another slot")) && !leaves_cache
        };
        let Some(old_id) = collection.id else { return self.save(collection) };
        let id = if is_moved && is_there(&old_id) { old_id } else { self.copy_pages(&collection)? };
        collection.id = Some(id);
        // A script may lack the permission for the new key. The anchor must then keep its owner.
        self.save(collection)?;
        self.access.keyspace.borrow_mut().put(&id.anchor(), Some((to.to_vec(), None)))
    }

    /// Stores all pages of a collection under a new id, which it returns. They keep their numbers.
    fn copy_pages(&self, collection: &Collection<'_>) -> Outcome<PagesId> {
        let keyspace = &self.access.keyspace;
        let id = keyspace.borrow_mut().new_pages_id(&collection.name);
        for tree in [&collection.main, &collection.second] {
            tree.each_page(&mut |number, node| {
                let written = Some((node.to_bytes(), None));
                self.access.note(keyspace.borrow_mut().put(&id.page(number), written));
            });
        }
        self.access.check().map(|()| id)
    }
}
