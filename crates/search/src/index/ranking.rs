//! Counts the matches that a search may see, and keeps the best of them. The result is a *part*:
//! the answer for some of the slots.

use std::borrow::Cow;

use super::scoring::Scoring;
use super::tallies::Tallies;
use super::{DocumentId, Index, Place, Row};
use crate::document::{Document, TEXT_START_LEN};
use crate::error::{Error, Result};
use crate::part::{Counts, Hit, Part, SortValue};
use crate::request::{Order, Request};
use crate::schema::{Field, Kind, Schema};

/// The memory of the hits is checked once for this many documents.
const STEP_COUNT: usize = 256;

/// The time is checked after this much work, measured in words or numbers examined. That takes less
/// than a millisecond, but far longer than reading the clock.
const CHECK_WORK_COUNT: usize = 1 << 16;

/// The fixed cost of any document, so that the time is checked at least once for 256 documents.
pub(super) const DOCUMENT_WORK_COUNT: usize = CHECK_WORK_COUNT / 256;

/// At least this many extra hits are collected before the surplus is dropped.
const SPARE_HIT_COUNT_MIN: usize = 16;

/// Tells whether a search sees a key.
type HasKey<'a> = &'a dyn Fn(&[u8]) -> bool;

/// The documents that a search sees.
#[derive(Clone, Copy)]
pub struct View<'a> {
    /// Returns whether a slot is searched.
    pub has_slot: &'a dyn Fn(u16) -> bool,
    /// Returns whether a key is searched. `None` means that all keys are.
    pub has_key: Option<HasKey<'a>>,
    /// The time against which expiry is checked, in milliseconds since 1970-01-01 UTC.
    pub now_ms: u64,
}

/// Whether a view covers all documents of the index.
#[derive(Clone, Copy, Debug)]
pub enum Scope<'a> {
    /// The view covers all documents, so its part is the whole answer.
    Whole,
    /// The view covers some documents. The value holds the counts that scores need, summed over all
    /// views. If it is `None` and the request needs those counts, the answer has only this view's
    /// counts, and no hits.
    Partial(Option<&'a Counts>),
}

/// A request, as one server executes it.
#[derive(Clone, Copy)]
pub struct Search<'a> {
    /// What the client asks for.
    pub request: &'a Request,
    /// The documents that the search sees on this server.
    pub view: View<'a>,
    /// Whether there are other documents outside the view.
    pub scope: Scope<'a>,
    /// Returns whether the search has used up its time.
    pub is_late: &'a dyn Fn() -> bool,
    /// The most bytes that the hits may take.
    pub len_max: usize,
}

/// Checks a search's time after each fixed amount of work, because a single document can take
/// minutes.
pub(super) struct Timer<'a> {
    is_late: &'a dyn Fn() -> bool,
    /// The work since the last check.
    work_count: usize,
}

/// A part whose hits have no content yet.
#[derive(Debug, Default)]
pub(crate) struct Found {
    pub(crate) part: Part,
    /// For each hit, its record and the version that was matched.
    pub(crate) sources: Vec<(Place, u64)>,
    /// The hits that stand for [groups](crate::tally), and need no document.
    pub(crate) groups: Vec<Hit<'static>>,
}

/// Collects the top `count` hits, with some surplus that is dropped in batches.
struct Best<'a> {
    request: &'a Request,
    count: usize,
    hits: Vec<(Hit<'a>, DocumentId)>,
    /// Whether the hit at `count - 1` is the *bar*: the worst hit that can still be among the best.
    has_bar: bool,
    /// The dropped hits whose sort text has the same prefix as the bar's, so that only their
    /// documents can decide the order.
    ties: Vec<(Hit<'a>, DocumentId)>,
}

impl View<'_> {
    #[inline]
    pub(super) fn has(&self, row: &Row) -> bool {
        row.expires_at_ms > self.now_ms
            && (self.has_slot)(row.slot)
            && self.has_key.is_none_or(|has_key| has_key(row.key()))
    }
}

impl Search<'_> {
    pub(crate) fn check_time(&self) -> Result<()> {
        if (self.is_late)() { Err(Error::TimedOut) } else { Ok(()) }
    }

    pub(super) fn timer(&self) -> Timer<'_> {
        Timer { is_late: self.is_late, work_count: 0 }
    }

    pub(crate) fn check_len(&self, len: usize) -> Result<()> {
        if len > self.len_max { Err(Error::TooLarge) } else { Ok(()) }
    }
}

impl Timer<'_> {
    /// Counts some work, and fails if the search has used up its time.
    #[inline]
    pub(super) fn spend(&mut self, work_count: usize) -> Result<()> {
        self.work_count += work_count;
        if self.work_count < CHECK_WORK_COUNT {
            return Ok(());
        }
        self.work_count = 0;
        if (self.is_late)() { Err(Error::TimedOut) } else { Ok(()) }
    }
}

/// Returns whether a hit's sort value is a prefix of a text that may be longer.
fn has_cut_text(hit: &Hit<'_>, request: &Request) -> bool {
    request.is_sorted_by_start
        && matches!(&hit.sort_value, SortValue::Text(text) if text.len() == TEXT_START_LEN)
}

impl<'a> Best<'a> {
    /// Returns whether a hit that seems worse than the bar may turn out better, once their whole
    /// texts are compared.
    fn is_tied(&self, hit: &Hit<'_>) -> bool {
        has_cut_text(hit, self.request)
            && self.request.query.neighbour_count.is_none()
            && self
                .hits
                .get(self.count - 1)
                .is_some_and(|(bar, _)| bar.sort_value == hit.sort_value)
    }

    fn offer(&mut self, hit: Hit<'a>, id: DocumentId) {
        let bar = if self.has_bar { self.hits.get(self.count - 1) } else { None };
        if bar.is_some_and(|(bar, _)| self.request.compare_to_keep(&hit, bar).is_gt()) {
            if self.is_tied(&hit) {
                self.ties.push((hit, id));
            }
            return;
        }
        self.hits.push((hit, id));
        if self.hits.len() >= self.count + self.count.max(SPARE_HIT_COUNT_MIN) {
            self.drop_others();
        }
    }

    fn drop_others(&mut self) {
        if self.hits.len() > self.count {
            let request = self.request;
            self.hits.select_nth_unstable_by(self.count - 1, |(one, _), (other, _)| {
                request.compare_to_keep(one, other)
            });
            if self.ties.first().is_some_and(|(hit, _)| !self.is_tied(hit)) {
                self.ties.clear();
            }
            while self.hits.len() > self.count {
                let dropped = self.hits.pop();
                let tied = dropped.filter(|(hit, _)| self.is_tied(hit));
                self.ties.extend(tied);
            }
            self.has_bar = true;
        }
    }
}

impl Index {
    /// Executes a search, except for the work that [needs the documents](Found::with_content) of
    /// its hits.
    pub(crate) fn find(&self, search: &Search<'_>) -> Result<Found> {
        let request = search.request;
        let counts = match search.scope {
            _ if !request.needs_counts() => None,
            Scope::Whole => Some(&self.counts(search)?),
            Scope::Partial(Some(counts)) => Some(counts),
            Scope::Partial(None) => {
                let part = Part { counts: self.counts(search)?, ..Part::default() };
                return Ok(Found { part, ..Found::default() });
            }
        };
        let mut tallies = Tallies::new(self, request);
        let (mut total, mut hits) = self.best_hits(search, counts, tallies.as_mut())?;
        // Leave the hits unsorted unless this part is the whole answer. Otherwise groups and hits
        // are put in order when the parts are merged.
        let is_whole = matches!(search.scope, Scope::Whole) && tallies.is_none();
        if is_whole && !request.is_sorted_by_start {
            total = request.cut_page(&mut hits, total, |(hit, _)| hit);
        }
        // Count each hit twice, because its key is in both the hit and its place.
        search.check_len(hits.iter().map(|(hit, _)| 2 * hit.memory_len()).sum())?;
        let source_of = |id| (self.row(id).place(), self.row(id).version);
        let (hits, sources) =
            hits.into_iter().map(|(hit, id)| (hit.into_owned(), source_of(id))).unzip();
        let part = Part { counts: Counts::default(), total, hits, is_whole };
        Ok(Found { part, sources, groups: tallies.map_or_default(Tallies::into_hits) })
    }

    /// Returns the number of matches, and the best of the matches that are not added to `tallies`,
    /// unsorted.
    fn best_hits<'a>(
        &'a self,
        search: &Search<'a>,
        counts: Option<&Counts>,
        mut tallies: Option<&mut Tallies<'a>>,
    ) -> Result<(u64, Vec<(Hit<'a>, DocumentId)>)> {
        let request = search.request;
        let query = &request.query;
        let origin = query.distance.as_ref().map(|distance| &distance.origin);
        let count = request.kept_count();
        let mut best = Best { request, count, hits: Vec::new(), has_bar: false, ties: Vec::new() };
        let mut total = 0;
        let timer = &mut search.timer();
        let matches = self.matching(&query.filter, &self.all, search)?;
        let mut scoring = Scoring::new(self, search, counts, &matches)?;
        for (step, id) in matches.iter().enumerate() {
            timer.spend(DOCUMENT_WORK_COUNT)?;
            if step.is_multiple_of(STEP_COUNT) {
                search.check_len(size_of_val(&*best.hits) + size_of_val(&*best.ties))?;
            }
            let row = self.row(id);
            if !search.view.has(row) {
                continue;
            }
            let distance = match origin {
                Some(it) => self.distance(it.field, id, &it.vector, timer)?,
                None => None,
            };
            if query.neighbour_count.is_some() && distance.is_none() {
                continue;
            }
            total += 1;
            if count == 0 {
                continue;
            }
            let score = scoring.score(id, timer)?;
            let sort_value = match request.order {
                Order::Score => Some(SortValue::Number(score)),
                Order::Distance => distance.map(SortValue::Number),
                Order::Field(field) => self.sort_value(field, id),
            };
            let sort_value = sort_value.unwrap_or(SortValue::Missing);
            let key = Cow::Borrowed(row.key());
            let hit = Hit { key, score, distance, sort_value, content: Vec::new() };
            if let Some(tallies) = &mut tallies
                && tallies.try_add(&hit, id)
            {
                timer.spend(tallies.work_count())?;
                search.check_len(tallies.memory_len)?;
            } else {
                best.offer(hit, id);
            }
        }
        best.drop_others();
        best.hits.append(&mut best.ties);
        Ok((total, best.hits))
    }

    /// Returns the first value that a document has in a field.
    pub(super) fn sort_value(&self, field: usize, id: DocumentId) -> Option<SortValue<'_>> {
        let text = match self.schema.fields.get(field)?.kind {
            Kind::Numeric => return self.numbers(field).first(id).map(SortValue::Number),
            Kind::Tag { .. } => {
                self.terms(field).sort_text(id).or_else(|| self.terms(field).first_term(id))
            }
            Kind::Text { .. } => self.terms(field).sort_text(id),
            Kind::Geo | Kind::Vector(_) => None,
        };
        text.map(|text| SortValue::Text(text.into()))
    }
}

impl Found {
    /// Returns the part, with its groups among the hits.
    pub(crate) fn into_part(mut self) -> Part {
        self.part.hits.append(&mut self.groups);
        self.part
    }

    /// Replaces the hits' sort prefixes with the whole texts, and drops the hits that then fall out
    /// of the best.
    fn sort_by_whole_texts<'d>(
        &mut self,
        search: &Search<'_>,
        field: &Field,
        document_at: impl Fn(&Place) -> Option<&'d Document>,
    ) -> Result<()> {
        let request = search.request;
        let mut hits: Vec<_> = self.part.hits.drain(..).zip(self.sources.drain(..)).collect();
        let mut len = 0;
        for (hit, (place, _)) in &mut hits {
            search.check_time()?;
            if has_cut_text(hit, request)
                && let Some(document) = document_at(place)
                && let Some(text) = document.first_text(field, search.len_max)?
            {
                hit.sort_value = SortValue::Text(text.into());
            }
            len += hit.memory_len();
            search.check_len(len)?;
        }
        if self.part.is_whole {
            self.part.total = request.cut_page(&mut hits, self.part.total, |(hit, _)| hit);
        } else {
            hits.sort_unstable_by(|(one, _), (other, _)| request.compare_to_keep(one, other));
            hits.truncate(request.kept_count());
        }
        (self.part.hits, self.sources) = hits.into_iter().unzip();
        Ok(())
    }

    /// Returns the part with the content of its hits, and in their final order.
    pub(crate) fn with_content<'d>(
        mut self,
        search: &Search<'_>,
        schema: &Schema,
        document_at: impl Fn(&Place) -> Option<&'d Document>,
    ) -> Result<Part> {
        if search.request.is_sorted_by_start
            && let Order::Field(position) = search.request.order
            && let Some(field) = schema.fields.get(position)
        {
            self.sort_by_whole_texts(search, field, &document_at)?;
        }
        if !search.request.has_content {
            return Ok(self.into_part());
        }
        let mut len = 0;
        for (hit, (place, _)) in self.part.hits.iter_mut().zip(&self.sources) {
            search.check_time()?;
            if let Some(document) = document_at(place) {
                let len_max = search.len_max.saturating_sub(len);
                hit.content = document.content(search.request, schema, hit, len_max)?;
            }
            len += hit.memory_len();
            search.check_len(len)?;
        }
        Ok(self.into_part())
    }
}
