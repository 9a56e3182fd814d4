//! Paths into documents: JSONPath (RFC 9535) in Redis's dialect, and Redis's legacy paths.
//!
//! | file | what it does |
//! |---|---|
//! | `syntax` | the syntax tree of a path |
//! | `parse` | builds the tree from text |
//! | `select` | finds the values that a path matches |
//! | `filter`, `pattern` | decide whether a value passes a filter; the operator `=~` |
//!
//! The dialect departs from the RFC as Redis does: a name after a dot may contain characters such
//! as `-` and `:`, a dot may precede a bracket, `=~` searches for a regular expression, and two
//! missing values are not equal. A comparison holds if it holds for any match of its query, and a
//! `~` at the end asks for the [names](Tilde) of members. The dialect has no functions.
//!
//! A legacy path is one that does not begin with `$`, such as `.`, `.a.b` or `a[0]`. It selects the
//! same values as it would with a leading `$`. Only the commands' replies differ.
//!
//! **Owns** no state.
//!
//! **May call** no other folder.

mod filter;
mod parse;
mod pattern;
mod select;
mod syntax;

use std::borrow::Cow;

use self::syntax::{Segment, Selector};
use crate::cost::{Cost, Meter};
use crate::edit::Location;
use crate::error::Error;
use crate::unparsed::Detail;
use crate::value::{ELEMENT_LEN, Members, Value};

/// The maximum length of a path. A union of a thousand names fits.
pub const PATH_LEN_MAX: usize = 64 << 10;

/// The deepest nesting of filters, parentheses and negations. It bounds the recursion.
pub const FILTER_DEPTH_MAX: usize = 32;

/// The depth down to which a document is parsed one level at a time. Each such level scans its text
/// again, so everything deeper is parsed in one pass.
const SCANNED_DEPTH_MAX: usize = 8;

/// A parsed path.
#[derive(Clone, Debug)]
pub struct Path {
    segments: Vec<Segment>,
    is_legacy: bool,
    /// Whether the path ends in the operator `~`.
    has_names: bool,
}

/// What a `~` at the end of a name means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tilde {
    /// The operator that [reads](Path::read) the names of members. It is allowed only at the end of
    /// a path that begins with `$`.
    Operator,
    /// An error, because the caller needs values that are in the document.
    Refused,
    /// A part of the name, as in the stored definitions of indexes.
    Letter,
}

/// The single place that a path names, whether or not a value exists there.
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
    /// Parses a JSONPath or a legacy path, without the operator `~`.
    ///
    /// # Errors
    /// The text is not a valid path or exceeds a limit, or the meter has stopped the work.
    pub fn parse(text: &[u8], meter: &mut dyn Meter) -> Result<Self, Error> {
        Self::parse_with(text, Tilde::Refused, meter)
    }

    /// Parses a JSONPath or a legacy path, in which `~` has the given meaning.
    ///
    /// # Errors
    /// The text is not a valid path or exceeds a limit, or the meter has stopped the work.
    pub fn parse_with(text: &[u8], tilde: Tilde, meter: &mut dyn Meter) -> Result<Self, Error> {
        if text.len() > PATH_LEN_MAX {
            return Err(Error::PathTooLong);
        }
        let text = str::from_utf8(text)
            .map_err(|error| Error::Path { offset: error.valid_up_to(), expected: "UTF-8" })?;
        // A legacy path may begin with a name such as `$ref`.
        let is_json_path = |text: &str| matches!(text.as_bytes(), [b'$'] | [b'$', b'.' | b'[', ..]);
        let before_operator =
            text.strip_suffix('~').filter(|rest| tilde == Tilde::Operator && is_json_path(rest));
        let text = before_operator.unwrap_or(text);
        let is_legacy = !is_json_path(text);
        let segments = if is_legacy {
            parse::legacy_path(text, tilde, meter)?
        } else {
            parse::json_path(text, tilde, meter)?
        };
        Ok(Self { segments, is_legacy, has_names: before_operator.is_some() })
    }

    /// Returns whether this is a legacy path, for which commands reply with one value.
    #[must_use]
    pub fn is_legacy(&self) -> bool {
        self.is_legacy
    }

    /// Returns whether the path names the whole document.
    #[must_use]
    pub fn is_root(&self) -> bool {
        self.segments.is_empty() && !self.has_names
    }

    /// Returns whether the path matches at most one value.
    #[must_use]
    pub fn is_singular(&self) -> bool {
        self.segments.iter().all(Segment::is_singular)
    }

    /// Parses those unparsed values of `root` that the path passes through. The path's matches are
    /// parsed to the given detail.
    pub(crate) fn parse_along(
        &self,
        root: &mut Value<'_>,
        detail: Detail,
        meter: &mut dyn Meter,
    ) -> Result<(), Error> {
        if self.segments.iter().any(Segment::uses_root) {
            return root.parse_to(Detail::Whole, meter);
        }
        let mut value = root;
        for (depth, segment) in self.segments.iter().enumerate() {
            if !segment.is_singular() || depth == SCANNED_DEPTH_MAX {
                return value.parse_to(Detail::Whole, meter);
            }
            value.parse_to(Detail::Children, meter)?;
            let Some(index) = segment.child_index(value, meter)? else { return Ok(()) };
            let Some(child) = value.child_mut(index) else { return Ok(()) };
            value = child;
        }
        value.parse_to(if self.has_names { detail.max(Detail::Children) } else { detail }, meter)
    }

    /// Returns the place that the path names, or `None` if it can match several values.
    #[must_use]
    pub fn target(&self) -> Option<Target<'_>> {
        if !self.is_singular() {
            return None;
        }
        let Some((last, parent)) = self.segments.split_last() else { return Some(Target::Root) };
        let [Selector::Name(name)] = &*last.selectors else { return Some(Target::Element) };
        Some(Target::Member { parent: Self { segments: parent.to_vec(), ..*self }, name })
    }

    /// Returns the values that the path matches, in the order of RFC 9535.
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

    /// Returns what a client reads at the path: its matches, or with `~` the names of their
    /// members.
    ///
    /// # Errors
    /// The meter has stopped the work.
    pub fn read<'v>(
        &self,
        root: &'v Value<'v>,
        meter: &mut dyn Meter,
    ) -> Result<Vec<Cow<'v, Value<'v>>>, Error> {
        let mut read = Vec::new();
        for value in self.select(root, meter)? {
            if !self.has_names {
                meter.spend(Cost::allocation(ELEMENT_LEN))?;
                read.push(Cow::Borrowed(value));
                continue;
            }
            for name in value.as_object().into_iter().flat_map(Members::keys) {
                meter.spend(Cost::allocation(ELEMENT_LEN))?;
                read.push(Cow::Owned(Value::String(Cow::Borrowed(name))));
            }
        }
        Ok(read)
    }

    /// Returns the locations of the values that the path matches.
    ///
    /// # Errors
    /// The meter has stopped the work.
    pub fn locate(&self, root: &Value<'_>, meter: &mut dyn Meter) -> Result<Vec<Location>, Error> {
        select::matches(&self.segments, root, root, meter)?.locations(meter)
    }
}
