//! Records in memory, with an index that follows them.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use search::{
    Body, Document, Error, LiveIndex, Part, Place, Progress, Request, Result, Schema, Scope,
    Search, Source, View,
};

pub(crate) const SLOT_COUNT: u16 = 8;

/// The number of names in one step of a listing, and of documents in one read.
const PAGE_COUNT: usize = 5;

pub(crate) fn place_of(key: &str) -> Place {
    Place { slot: key.bytes().map(u16::from).sum::<u16>() % SLOT_COUNT, name: key.into() }
}

pub(crate) fn slices(words: &[Vec<u8>]) -> Vec<&[u8]> {
    words.iter().map(Vec::as_slice).collect()
}

pub(crate) struct Records {
    pub(crate) schema: Arc<Schema>,
    pub(crate) index: LiveIndex,
    pub(crate) documents: RefCell<BTreeMap<Place, Document>>,
    pub(crate) damaged: RefCell<BTreeSet<Place>>,
    /// The key that changes too fast to be read.
    pub(crate) busy: Option<Place>,
    /// The key that is written again before each read.
    pub(crate) hot: Option<Place>,
    pub(crate) read_count: Cell<usize>,
    pub(crate) now_ms: u64,
    pub(crate) has_room: bool,
    last_version: Cell<u64>,
}

impl Records {
    pub(crate) fn new(schema: &[Vec<u8>]) -> Self {
        let schema = Arc::new(Schema::parse(&slices(schema)).unwrap());
        Self {
            index: LiveIndex::new(&schema, 0, SLOT_COUNT),
            schema,
            documents: RefCell::default(),
            damaged: RefCell::default(),
            busy: None,
            hot: None,
            read_count: Cell::new(0),
            now_ms: 100,
            has_room: true,
            last_version: Cell::new(0),
        }
    }

    fn next_version(&self) -> u64 {
        self.last_version.update(|version| version + 1);
        self.last_version.get()
    }

    pub(crate) fn put(&self, key: &str, body: Body, expires_at_ms: Option<u64>) {
        let document =
            Document { version: self.next_version(), expires_at_ms, changes_at_ms: None, body };
        self.documents.borrow_mut().insert(place_of(key), document);
        self.index.note(place_of(key).slot, key.as_bytes());
    }

    pub(crate) fn delete(&self, key: &str) {
        self.documents.borrow_mut().remove(&place_of(key));
        self.index.note(place_of(key).slot, key.as_bytes());
    }

    pub(crate) fn request(&self, args: &[Vec<u8>]) -> Result<Request> {
        Request::parse(&slices(args), &self.schema)
    }

    pub(crate) fn view(&self) -> View<'static> {
        View { has_slot: &|_| true, has_key: None, now_ms: self.now_ms }
    }

    pub(crate) fn whole<'a>(&self, request: &'a Request) -> Search<'a> {
        let view = self.view();
        Search { request, view, scope: Scope::Whole, is_late: &|| false, len_max: usize::MAX }
    }

    pub(crate) fn catch_up(&self, view: &View<'_>) -> Result<()> {
        self.index.catch_up(view, self, &|| false).map(|it| assert_eq!(it, Progress::Done))
    }

    pub(crate) fn search(&self, search: &Search<'_>) -> Result<Part> {
        self.catch_up(&search.view)?;
        self.index.search(search, self)
    }

    fn is_kept(&self, document: &Document) -> bool {
        document.expires_at_ms.is_none_or(|at_ms| at_ms > self.forgotten_ms())
    }
}

impl Source for Records {
    fn list(&self, slot: u16, cursor: u32) -> (Vec<Vec<u8>>, Option<u32>) {
        // As in a server, a key keeps its place in the listing whatever is written meanwhile.
        let stretch_of = |name: &[u8]| u32::from(*name.last().unwrap()) % 3;
        let documents = self.documents.borrow();
        let places = documents.iter().filter(|(_, it)| self.is_kept(it)).map(|(place, _)| place);
        let own = places.filter(|place| place.slot == slot && stretch_of(&place.name) == cursor);
        (own.map(|place| place.name.clone()).collect(), (cursor < 2).then_some(cursor + 1))
    }

    fn read(&self, places: &[Place], _: Option<&[&[u8]]>) -> Vec<Result<Option<Document>>> {
        self.read_count.update(|count| count + 1);
        let mut documents = self.documents.borrow_mut();
        if let Some(document) = self.hot.as_ref().and_then(|place| documents.get_mut(place)) {
            document.version = self.next_version();
        }
        let read = |place| match self.damaged.borrow().contains(place) {
            true => Err(Error::Unreadable("damaged".into())),
            false if self.busy.as_ref() == Some(place) => Err(Error::Busy),
            false => Ok(documents.get(place).filter(|it| self.is_kept(it)).cloned()),
        };
        places.iter().take(PAGE_COUNT).map(read).collect()
    }

    fn now_ms(&self) -> u64 {
        self.now_ms
    }

    fn forgotten_ms(&self) -> u64 {
        self.now_ms - 5
    }

    fn has_room(&self) -> bool {
        self.has_room
    }
}
