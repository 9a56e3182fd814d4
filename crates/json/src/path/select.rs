//! Finds the values that a path matches, segment by segment.
//!
//! Each visited value is recorded with its parent, so its location can be reconstructed afterwards.
//! Only filters recurse, so the stack does not grow with a document's depth.

use std::ops::Range;

use super::filter::Test;
use super::syntax::{Segment, Selector, Slice};
use crate::cost::{Cost, Meter, STEP_LEN};
use crate::edit::Location;
use crate::error::Error;
use crate::value::Value;

/// A value that a path has reached.
#[derive(Clone, Copy)]
struct Visit<'v, 't> {
    value: &'v Value<'t>,
    /// The index of the parent's visit. The first visit has no parent.
    parent_index: usize,
    /// The value's index among its parent's children.
    child_index: usize,
}

/// The values that some segments match.
pub(super) struct Matches<'v, 't> {
    visits: Vec<Visit<'v, 't>>,
    /// The indexes of the visits that match.
    matched: Vec<usize>,
}

/// The memory of a visit and its index, in vectors with spare capacity.
const VISIT_LEN: usize = 2 * (size_of::<Visit<'_, '_>>() + size_of::<usize>());

/// Returns what the segments match, beginning at `start`.
pub(super) fn matches<'v, 't>(
    segments: &[Segment],
    start: &'v Value<'t>,
    root: &Value<'_>,
    meter: &mut dyn Meter,
) -> Result<Matches<'v, 't>, Error> {
    let first = Visit { value: start, parent_index: 0, child_index: 0 };
    let mut matches = Matches { visits: vec![first], matched: vec![0] };
    for segment in segments {
        meter.spend(Cost::steps(1))?;
        // `pending` is a stack, so a value's children are visited before its later siblings.
        let mut pending = std::mem::take(&mut matches.matched);
        pending.reverse();
        while let Some(parent_index) = pending.pop() {
            for selector in &segment.selectors {
                matches.select(parent_index, selector, root, meter)?;
            }
            if segment.is_descendant {
                pending.extend(matches.visit_containers(parent_index, meter)?.rev());
            }
        }
    }
    Ok(matches)
}

impl<'v, 't> Matches<'v, 't> {
    pub(super) fn values(&self) -> impl Iterator<Item = &'v Value<'t>> {
        self.matched.iter().map(|index| self.visit(*index).value)
    }

    pub(super) fn locations(&self, meter: &mut dyn Meter) -> Result<Vec<Location>, Error> {
        let mut locations = Vec::with_capacity(self.matched.len());
        for mut index in self.matched.iter().copied() {
            let mut child_indexes = Vec::new();
            while index > 0 {
                child_indexes.push(self.visit(index).child_index);
                index = self.visit(index).parent_index;
            }
            child_indexes.reverse();
            // Charge more than the location's own size, because an edit also sorts the locations,
            // and keeps a result for each.
            let memory_len = 2 * (VISIT_LEN + size_of_val(&*child_indexes));
            meter.spend(Cost::allocation(memory_len))?;
            locations.push(Location(child_indexes));
        }
        Ok(locations)
    }

    fn visit(&self, index: usize) -> Visit<'v, 't> {
        self.visits.get(index).copied().unwrap_or_else(|| unreachable!("no visit is removed"))
    }

    /// Visits those children of a value that have children themselves, and returns the indexes of
    /// the new visits.
    fn visit_containers(
        &mut self,
        parent_index: usize,
        meter: &mut dyn Meter,
    ) -> Result<Range<usize>, Error> {
        let start = self.visits.len();
        let parent = self.visit(parent_index).value;
        meter.spend(Cost::steps(parent.child_count()))?;
        for (child_index, value) in parent.children().enumerate() {
            if value.child_count() > 0 {
                meter.spend(Cost { step_count: 1, memory_len: VISIT_LEN })?;
                self.visits.push(Visit { value, parent_index, child_index });
            }
        }
        Ok(start..self.visits.len())
    }

    /// Adds the children of a value that a selector chooses.
    fn select(
        &mut self,
        parent_index: usize,
        selector: &Selector,
        root: &Value<'_>,
        meter: &mut dyn Meter,
    ) -> Result<(), Error> {
        meter.spend(Cost::steps(1))?;
        let parent = self.visit(parent_index).value;
        let count = parent.child_count();
        let mut add = |child_index, meter: &mut dyn Meter| {
            let Some(value) = parent.child(child_index) else { return Ok(()) };
            self.matched.push(self.visits.len());
            self.visits.push(Visit { value, parent_index, child_index });
            meter.spend(Cost { step_count: 1, memory_len: VISIT_LEN })
        };
        match (selector, parent) {
            (Selector::Name(_) | Selector::Index(_), _) => {
                selector.child_index(parent, meter)?.map_or(Ok(()), |index| add(index, meter))
            }
            (Selector::Slice(slice), Value::Array(_)) => {
                slice.indexes(count).try_for_each(|index| add(index, meter))
            }
            (Selector::Wildcard, _) => (0..count).try_for_each(|index| add(index, meter)),
            (Selector::Filter(filter), _) => {
                for (index, current) in parent.children().enumerate() {
                    if (Test { root, current, meter }).passes(filter)? {
                        add(index, meter)?;
                    }
                }
                Ok(())
            }
            (Selector::Slice(_), _) => Ok(()),
        }
    }
}

impl Selector {
    /// Returns the index of the child that a name or index selector chooses. The index may lie
    /// outside the array.
    fn child_index(
        &self,
        parent: &Value<'_>,
        meter: &mut dyn Meter,
    ) -> Result<Option<usize>, Error> {
        Ok(match (self, parent) {
            (Self::Name(name), Value::Object(members)) => {
                meter.spend(Cost::steps(name.len() / STEP_LEN))?;
                members.get_index_of(name.as_str())
            }
            (Self::Index(index), Value::Array(elements)) => {
                from_start(*index, elements.len()).try_into().ok()
            }
            _ => None,
        })
    }
}

impl Segment {
    /// Returns the index of the child that a [singular](Self::is_singular) segment chooses.
    pub(super) fn child_index(
        &self,
        parent: &Value<'_>,
        meter: &mut dyn Meter,
    ) -> Result<Option<usize>, Error> {
        let [selector] = &*self.selectors else { unreachable!("the segment is singular") };
        meter.spend(Cost::steps(1))?;
        selector.child_index(parent, meter)
    }
}

/// Converts a possibly negative index to one counted from the array's start. The result may lie
/// outside the array.
fn from_start(index: i64, count: usize) -> i128 {
    i128::from(index) + if index < 0 { count as i128 } else { 0 }
}

impl Slice {
    /// Returns the indexes that the slice selects among `count` elements (RFC 9535, 2.3.4.2.2).
    fn indexes(self, count: usize) -> impl Iterator<Item = usize> {
        let step = i128::from(self.step);
        let end = count as i128;
        // The default bounds: the first index that a slice can have, and the one past its last.
        let (first, stop) = if step < 0 { (end - 1, -1) } else { (0, end) };
        let bound = |index| from_start(index, count).clamp(first.min(stop), first.max(stop));
        let start = self.start.map_or(first, bound);
        let stop = self.end.map_or(stop, bound);
        std::iter::successors(Some(start), move |index| Some(index + step))
            .take_while(move |index| (stop - index) * step.signum() > 0)
            .filter_map(|index| index.try_into().ok())
    }
}
