//! The syntax tree of a path, with the names that RFC 9535 uses.

use super::pattern::Pattern;
use crate::value::Value;

/// One step of a path, such as `.a`, `[1,2]` or `..*`.
#[derive(Clone, Debug)]
pub(super) struct Segment {
    /// Whether the selectors also apply to everything inside a value.
    pub(super) is_descendant: bool,
    pub(super) selectors: Vec<Selector>,
}

impl Segment {
    /// Returns whether the segment selects at most one child of a value.
    pub(super) fn is_singular(&self) -> bool {
        !self.is_descendant && matches!(*self.selectors, [Selector::Name(_) | Selector::Index(_)])
    }

    /// Returns whether a filter in the segment has a query that begins with `$`.
    pub(super) fn uses_root(&self) -> bool {
        self.selectors.iter().any(|it| matches!(it, Selector::Filter(filter) if filter.uses_root()))
    }
}

/// Chooses some children of a value.
#[derive(Clone, Debug)]
pub(super) enum Selector {
    Name(String),
    Wildcard,
    /// A negative index counts from the end.
    Index(i64),
    Slice(Slice),
    Filter(Box<Filter>),
}

/// `start:end:step`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Slice {
    pub(super) start: Option<i64>,
    pub(super) end: Option<i64>,
    pub(super) step: i64,
}

/// A condition on a child.
#[derive(Clone, Debug)]
pub(super) enum Filter {
    Any(Vec<Filter>),
    All(Vec<Filter>),
    Not(Box<Filter>),
    /// The query matches something.
    Exists(Query),
    Compare(Operand, Comparison, Operand),
    /// `=~` with a pattern that is written in the path.
    Matches(Operand, Pattern),
    /// `=~` with a pattern that is read from the document.
    MatchesQuery(Operand, Query),
}

impl Filter {
    fn uses_root(&self) -> bool {
        match self {
            Self::Any(filters) | Self::All(filters) => filters.iter().any(Self::uses_root),
            Self::Not(filter) => filter.uses_root(),
            Self::Exists(query) => query.uses_root(),
            Self::Compare(left, _, right) => left.uses_root() || right.uses_root(),
            Self::Matches(text, _) => text.uses_root(),
            Self::MatchesQuery(text, query) => text.uses_root() || query.uses_root(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

/// One side of a comparison.
#[derive(Clone, Debug)]
pub(super) enum Operand {
    Literal(Value<'static>),
    Query(Query),
}

impl Operand {
    /// Returns whether the operand stands for at most one value.
    pub(super) fn is_singular(&self) -> bool {
        match self {
            Self::Literal(_) => true,
            Self::Query(query) => query.segments.iter().all(Segment::is_singular),
        }
    }

    fn uses_root(&self) -> bool {
        matches!(self, Self::Query(query) if query.uses_root())
    }
}

/// A path inside a filter.
#[derive(Clone, Debug)]
pub(super) struct Query {
    /// Whether the query begins with `$`. Otherwise it begins with `@`, the child that is tested.
    pub(super) is_from_root: bool,
    pub(super) segments: Vec<Segment>,
}

impl Query {
    fn uses_root(&self) -> bool {
        self.is_from_root || self.segments.iter().any(Segment::uses_root)
    }
}
