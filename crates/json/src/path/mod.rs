//! Paths into documents: JSONPath (RFC 9535) in Redis's dialect, and Redis's older paths.
//!
//! | file | what it does |
//! |---|---|
//! | `syntax` | the parts of a path |
//! | `parse` | makes them from text |
//! | `select` | finds the values that a path matches |
//! | `filter`, `pattern` | decide whether a value passes a filter; the operator `=~` |
//!
//! The dialect departs from the RFC as Redis does: a name behind a dot may have signs such as `-`
//! and `:`, a dot may stand before a bracket, `=~` searches for a regular expression, and two
//! missing values are not equal. It has no functions.
//!
//! An older path is one that does not begin with `$`, such as `.`, `.a.b` or `a[0]`. It selects the
//! same values as with `$` before it. Only the commands' replies differ.
//!
//! **Owns** no state.
//!
//! **May call** no other folder.

mod filter;
mod parse;
mod pattern;
mod select;
mod syntax;

use self::syntax::{Segment, Selector};
use crate::cost::Meter;
use crate::edit::Location;
use crate::error::Error;
use crate::value::Value;

/// Most bytes of a path. A union of a thousand names fits.
pub const PATH_LEN_MAX: usize = 64 << 10;

/// Most filters, parentheses and negations around each other. It bounds the recursion.
pub const FILTER_DEPTH_MAX: usize = 32;

/// A parsed path.
#[derive(Clone, Debug)]
pub struct Path {
    segments: Vec<Segment>,
    is_legacy: bool,
}

/// The one place that a path names, whether a value is there or not.
#[derive(Clone, Debug)]
pub enum Target<'p> {
    /// The whole document.
    Root,
    /// A member of an object.
    Member {
        /// The path of the object.
        parent: Path,
        /// The member's name.
        name: &'p str,
    },
    /// An element of an array.
    Element,
}

impl Path {
    /// Parses a path of either kind.
    ///
    /// # Errors
    /// The text is no path or passes a limit, or the meter has stopped the work.
    pub fn parse(text: &[u8], meter: &mut dyn Meter) -> Result<Self, Error> {
        if text.len() > PATH_LEN_MAX {
            return Err(Error::PathTooLong);
        }
        let text = str::from_utf8(text)
            .map_err(|error| Error::Path { offset: error.valid_up_to(), expected: "UTF-8" })?;
        // An older path may begin with a name such as `$ref`.
        let is_legacy = !matches!(text.as_bytes(), [b'$'] | [b'$', b'.' | b'[', ..]);
        let segments = if is_legacy {
            parse::legacy_path(text, meter)?
        } else {
            parse::json_path(text, meter)?
        };
        Ok(Self { segments, is_legacy })
    }

    /// Returns whether it is an older path, for which commands reply with one value.
    #[must_use]
    pub fn is_legacy(&self) -> bool {
        self.is_legacy
    }

    /// Returns whether it names the whole document.
    #[must_use]
    pub fn is_root(&self) -> bool {
        self.segments.is_empty()
    }

    /// Returns the place that it names, unless it can match several values.
    #[must_use]
    pub fn target(&self) -> Option<Target<'_>> {
        if !self.segments.iter().all(Segment::is_singular) {
            return None;
        }
        let Some((last, parent)) = self.segments.split_last() else { return Some(Target::Root) };
        let [Selector::Name(name)] = &*last.selectors else { return Some(Target::Element) };
        Some(Target::Member { parent: Self { segments: parent.to_vec(), ..*self }, name })
    }

    /// Returns the values that it matches, in the order of RFC 9535.
    ///
    /// # Errors
    /// The meter has stopped the work.
    pub fn select<'v, 't>(
        &self,
        root: &'v Value<'t>,
        meter: &mut dyn Meter,
    ) -> Result<Vec<&'v Value<'t>>, Error> {
        Ok(select::matches(&self.segments, root, root, meter)?.values().collect())
    }

    /// Returns the locations of those values.
    ///
    /// # Errors
    /// The meter has stopped the work.
    pub fn locate(&self, root: &Value<'_>, meter: &mut dyn Meter) -> Result<Vec<Location>, Error> {
        select::matches(&self.segments, root, root, meter)?.locations(meter)
    }
}
