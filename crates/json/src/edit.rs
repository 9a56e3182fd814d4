//! Changes the values at some locations of a document.
//!
//! A path may match a value and also something inside it. So edits run from the last location to
//! the first, which ensures that no edit moves a value that is still to be edited. Only merges run
//! in the path's order, because their result depends on that order.

use std::cmp::Reverse;

use crate::cost::{Cost, Meter};
use crate::error::Error;
use crate::unparsed::Detail;
use crate::value::{MEMBER_LEN, Value};

/// The place of a value in a document: the index of each child on the way from the root.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Location(pub(crate) Vec<usize>);

impl Location {
    /// Sorts the locations, and drops each that repeats another or lies inside it.
    pub fn keep_outermost(locations: &mut Vec<Self>) {
        locations.sort_unstable();
        locations.dedup_by(|later, kept| later.0.starts_with(&kept.0));
    }

    /// Returns how many arrays and objects enclose the value.
    #[must_use]
    pub fn depth(&self) -> usize {
        self.0.len()
    }

    fn parent(&self) -> Option<&[usize]> {
        self.0.split_last().map(|(_, parent)| parent)
    }
}

/// One step from a value to a child. Unlike an index, a name stays valid when other members are
/// removed.
enum Step {
    Member(String),
    Element(usize),
}

impl<'t> Value<'t> {
    /// Calls `edit` for the value at each location. Returns the results in the order of `locations`.
    ///
    /// # Errors
    /// The first error of `edit`. The document is then partly changed.
    ///
    /// # Panics
    /// If a location is not in this document.
    pub fn edit_each<T, E>(
        &mut self,
        locations: &[Location],
        mut edit: impl FnMut(&mut Self) -> Result<T, E>,
    ) -> Result<Vec<T>, E> {
        let mut order: Vec<_> = locations.iter().enumerate().collect();
        order.sort_by_key(|(_, location)| Reverse(*location));
        let mut results = Vec::with_capacity(order.len());
        for (index, location) in order {
            results.push((index, edit(self.at(&location.0))?));
        }
        results.sort_unstable_by_key(|(index, _)| *index);
        Ok(results.into_iter().map(|(_, result)| result).collect())
    }

    /// Removes the values at these locations, except the root. Returns how many it removed, not
    /// counting those inside another removed value.
    ///
    /// # Panics
    /// If a location is not in this document.
    pub fn remove_each(&mut self, mut locations: Vec<Location>) -> usize {
        locations.retain(|location| location.parent().is_some());
        Location::keep_outermost(&mut locations);
        // Remove all of a parent's selected children in one pass, so that the work stays linear.
        locations.sort_by(|a, b| b.parent().cmp(&a.parent()));
        for siblings in locations.chunk_by(|a, b| a.parent() == b.parent()) {
            let parent = siblings.first().and_then(Location::parent).unwrap_or_default();
            let mut removed = siblings.iter().filter_map(|it| it.0.last().copied()).peekable();
            let mut indexes = 0..;
            let mut stays = || indexes.next().is_some_and(|it| removed.next_if_eq(&it).is_none());
            match self.at(parent) {
                Self::Array(elements) => elements.retain(|_| stays()),
                Self::Object(members) => members.retain(|_, _| stays()),
                _ => unreachable!("a parent has children"),
            }
        }
        locations.len()
    }

    /// Applies a merge patch at each location in turn. As in Redis, a location whose value an earlier
    /// merge has removed is skipped.
    ///
    /// # Errors
    /// The meter has stopped the work. The document is then partly changed.
    pub fn merge_each(
        &mut self,
        locations: &[Location],
        patch: &Value<'_>,
        meter: &mut dyn Meter,
    ) -> Result<(), Error> {
        let routes: Vec<_> =
            locations.iter().map(|it| self.steps_to(it, meter)).collect::<Result<_, _>>()?;
        for steps in &routes {
            let found = steps.iter().try_fold(&mut *self, |value, step| match (value, step) {
                (Self::Object(members), Step::Member(name)) => members.get_mut(name.as_str()),
                (Self::Array(elements), Step::Element(index)) => elements.get_mut(*index),
                _ => None,
            });
            if let Some(value) = found {
                value.merge(patch, meter)?;
            }
        }
        Ok(())
    }

    /// Applies a merge patch (RFC 7396).
    ///
    /// # Errors
    /// The meter has stopped the work.
    pub fn merge(&mut self, patch: &Value<'_>, meter: &mut dyn Meter) -> Result<(), Error> {
        let Some(changes) = patch.as_object() else {
            *self = patch.copy(meter)?;
            return Ok(());
        };
        self.parse_to(Detail::Children, meter)?;
        if self.as_object().is_none() {
            *self = Self::Object(Box::default());
        }
        let Self::Object(members) = self else { unreachable!("it was made an object") };
        meter.spend(Cost::steps(members.len() + changes.len()))?;
        members.retain(|name, _| !matches!(changes.get(&**name), Some(Value::Null)));
        for (name, change) in changes.iter().filter(|(_, change)| !matches!(change, Value::Null)) {
            meter.spend(Cost::allocation(MEMBER_LEN + name.len()))?;
            members.entry(name.to_string().into()).or_default().merge(change, meter)?;
        }
        Ok(())
    }

    fn steps_to(&self, location: &Location, meter: &mut dyn Meter) -> Result<Vec<Step>, Error> {
        let mut steps = Vec::with_capacity(location.0.len());
        let mut value = self;
        for &index in &location.0 {
            let member = value.as_object().and_then(|members| members.get_index(index));
            let name = member.map(|(name, _)| &**name);
            meter.spend(Cost::allocation(size_of::<Step>() + name.map_or(0, str::len)))?;
            steps.push(name.map_or(Step::Element(index), |name| Step::Member(name.to_owned())));
            value = value.child(index).unwrap_or_else(|| unreachable!("the location is here"));
        }
        Ok(steps)
    }

    fn at(&mut self, indexes: &[usize]) -> &mut Self {
        let found = indexes.iter().try_fold(self, |value, index| value.child_mut(*index));
        found.unwrap_or_else(|| unreachable!("the location is one of this document"))
    }
}
