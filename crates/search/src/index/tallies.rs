//! Groups the matches of a search by the values in the index, without reading the documents
//! ([`crate::tally`]).

use foldhash::HashMap;

use super::{DocumentId, Index};
use crate::document::TEXT_START_LEN;
use crate::part::{Hit, SortValue};
use crate::request::Request;
use crate::schema::Kind;
use crate::tally::{TALLY, TalliedFields, Tally};

/// The groups so far.
pub(super) struct Tallies<'a> {
    index: &'a Index,
    request: &'a Request,
    fields: &'a TalliedFields,
    /// The first hit and the tally of each group, by the group's encoded keys.
    groups: HashMap<Vec<u8>, (Hit<'a>, Tally)>,
    /// The encoded keys of the current document.
    key: Vec<u8>,
    /// The memory of the groups, and of the hits that they become.
    pub(super) memory_len: usize,
}

impl<'a> Tallies<'a> {
    /// Returns `None` unless the request asks for tallies.
    pub(super) fn new(index: &'a Index, request: &'a Request) -> Option<Self> {
        let fields = request.tallied.as_ref()?;
        let groups = HashMap::default();
        Some(Self { index, request, fields, groups, key: Vec::new(), memory_len: 0 })
    }

    /// Returns the work of adding a document, in words or numbers.
    pub(super) fn work_count(&self) -> usize {
        self.key.len() + self.fields.keys.len() + self.fields.measures.len()
    }

    /// Adds a match to its group. Returns `false` if the index lacks a needed value, so that the
    /// document must be read.
    pub(super) fn try_add(&mut self, hit: &Hit<'a>, id: DocumentId) -> bool {
        let Self { index, fields, .. } = *self;
        if fields.all().any(|field| index.irregular.get(field).is_some_and(|it| it.contains(id))) {
            return false;
        }
        self.key.clear();
        for field in &fields.keys {
            let value = index.sort_value(*field, id).unwrap_or(SortValue::Missing);
            if self.may_be_cut(*field, &value) {
                return false;
            }
            value.put(&mut self.key);
        }

        let numbers = fields.measures.iter().map(|field| match index.sort_value(*field, id) {
            Some(SortValue::Number(number)) => Some(number),
            _ => None,
        });
        if let Some((first, tally)) = self.groups.get_mut(&self.key) {
            tally.add(numbers);
            if self.request.compare_to_keep(hit, first).is_lt() {
                first.clone_from(hit);
            }
        } else {
            let mut tally = Tally::new(fields.measures.len());
            tally.add(numbers);
            self.memory_len += 3 * (self.key.len() + hit.memory_len() + tally.memory_len());
            self.groups.insert(self.key.clone(), (hit.clone(), tally));
        }
        true
    }

    fn may_be_cut(&self, field: usize, value: &SortValue<'_>) -> bool {
        matches!(value, SortValue::Text(text) if text.len() == TEXT_START_LEN)
            && (self.index.schema.fields.get(field))
                .is_some_and(|it| matches!(it.kind, Kind::Text { .. }) && !it.is_sortable)
    }

    /// Returns a hit for each group, in no order.
    pub(super) fn into_hits(self) -> Vec<Hit<'static>> {
        let hits = self.groups.into_iter().map(|(mut bytes, (first, tally))| {
            tally.put(&mut bytes);
            Hit { content: vec![(TALLY.into(), Some(bytes))], ..first.into_owned() }
        });
        hits.collect()
    }
}
