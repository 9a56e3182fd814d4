//! Parses a search request: the arguments of `FT.SEARCH` that follow the index's name.

use crate::arguments::Arguments;
use crate::budget::Budget;
use crate::document::Path;
use crate::error::{Error, Result, shown};
use crate::limits::{HIT_COUNT_MAX, RETURNED_COUNT_MAX, TERM_COUNT_MAX};
use crate::query::{self, Circle, Closeness, Dialect, Node, Parameters, Query, Scorer, Settings};
use crate::schema::{Field, KeyType, Kind, Schema};
use crate::tally::{TALLY, TalliedFields};

/// The number of hits in a page without `LIMIT`, as in Redis.
const DEFAULT_HIT_COUNT: usize = 10;

/// What hits are ordered by. Ties are ordered by key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// The hits' scores.
    Score,
    /// The hits' vector distances.
    Distance,
    /// The values of the field at this position.
    Field(usize),
}

/// Where a returned value comes from.
#[derive(Debug)]
pub(crate) enum Returned {
    Distance,
    /// `__key`.
    Key,
    /// A field of the index, by its position.
    Field(usize),
    /// Any other part of the document.
    Path(Path),
}

/// A parsed search.
#[derive(Debug)]
pub struct Request {
    /// Which documents are hits.
    pub query: Query,
    /// What the hits are ordered by.
    pub order: Order,
    /// Whether the highest value comes first.
    pub is_descending: bool,
    /// The number of hits to skip before the page.
    pub offset: usize,
    /// The most hits in the page.
    pub count: usize,
    /// Whether the reply has the hits' scores.
    pub has_scores: bool,
    /// Whether the reply has the hits' content, and not only their keys.
    pub has_content: bool,
    /// Whether the order is by a text of which the index stores only a prefix.
    pub(crate) is_sorted_by_start: bool,
    /// The values of `RETURN` with their names. `None` asks for the whole document.
    pub(crate) returned: Option<Vec<(Vec<u8>, Returned)>>,
    /// The fields by which the matches are grouped, if an aggregation has pushed a `GROUPBY` down.
    pub(crate) tallied: Option<TalliedFields>,
}

/// The options of a search, which are collected before the query is parsed.
#[derive(Default)]
struct Options<'a> {
    parameters: Parameters<'a>,
    dialect: Option<Dialect>,
    sorted_by: Option<&'a [u8]>,
    is_descending: bool,
    page: Option<(usize, usize)>,
    returned: Option<&'a [&'a [u8]]>,
    has_scores: bool,
    has_no_content: bool,
    is_verbatim: bool,
    closeness: Closeness,
    scorer: Scorer,
    /// An option that servers of 0.1.16 do not know.
    novelty: Option<&'static str>,
    /// The fields and circles of `GEOFILTER`.
    circles: Vec<(&'a [u8], Circle)>,
}

impl<'a> Options<'a> {
    fn set(&mut self, option: &str, args: &mut Arguments<'a>) -> Result<()> {
        match option {
            "NOCONTENT" => self.has_no_content = true,
            "WITHSCORES" => self.has_scores = true,
            "VERBATIM" => self.is_verbatim = true,
            "SLOP" => {
                self.closeness.slop = Closeness::parse_slop(args.value(option)?)?;
                self.novelty = Some("SLOP");
            }
            "INORDER" => {
                self.closeness.is_in_order = true;
                self.novelty = Some("INORDER");
            }
            "RETURN" => self.returned = Some(args.list(option, 3 * RETURNED_COUNT_MAX)?),
            "SORTBY" => {
                self.sorted_by = Some(args.value(option)?);
                self.is_descending = !args.take("ASC") && args.take("DESC");
            }
            "LIMIT" => {
                let offset = args.count(option, 0..=HIT_COUNT_MAX)?;
                self.page = Some((offset, args.count(option, 0..=HIT_COUNT_MAX - offset)?));
            }
            "PARAMS" => {
                let (pairs, []) = args.list(option, 2 * TERM_COUNT_MAX)?.as_chunks() else {
                    return Err(Error::Argument("PARAMS needs a value for each name".into()));
                };
                self.parameters.extend(pairs.iter().map(|[name, value]| (*name, *value)));
            }
            "DIALECT" => {
                self.dialect = Some(match &*args.choice(option)? {
                    "1" => Dialect::One,
                    "2" => Dialect::Two,
                    other => return Err(Error::Unsupported(format!("DIALECT {other}"))),
                });
            }
            "SCORER" => self.scorer = Scorer::parse(&args.choice(option)?)?,
            "GEOFILTER" => {
                let name = args.value(option)?;
                let mut number = || args.number(option, f64::NEG_INFINITY..=f64::INFINITY);
                let numbers = [number()?, number()?, number()?];
                self.circles.push((name, Circle::new(numbers, args.value(option)?)?));
            }
            // Ignore this option, because the total is always exact.
            "WITHCOUNT" => {}
            // Redis would cut the answer short at the timeout. A complete answer is never worse, so
            // ignore it.
            "TIMEOUT" => _ = args.count(option, 0..=usize::MAX)?,
            _ => return Err(Error::Unsupported(format!("the option {option}"))),
        }
        Ok(())
    }

    /// Parses the query, and adds the options that restrict it.
    fn query(&self, text: &[u8], schema: &Schema) -> Result<Query> {
        let parameters = &self.parameters;
        let settings = Settings {
            dialect: self.dialect.unwrap_or_else(|| Dialect::default_for(text, parameters)),
            is_verbatim: self.is_verbatim,
            closeness: self.closeness,
            scorer: self.scorer,
        };
        let mut query = query::parse(text, schema, parameters, settings)?;
        for &(name, circle) in &self.circles {
            let Some((field, Field { kind: Kind::Geo, is_searchable, .. })) = schema.find(name)
            else {
                return Err(Error::Argument(format!(
                    "GEOFILTER: `{}` is no GEO field",
                    shown(name)
                )));
            };
            query.named_field_count = query.named_field_count.max(field + 1);
            query.restrict(if *is_searchable {
                Node::Inside { field, circle }
            } else {
                Node::NONE
            });
        }
        query.novelty = query.novelty.or(self.novelty);
        if self.scorer != Scorer::default() {
            query.novelty = Some("a SCORER other than BM25STD");
        }
        Ok(query)
    }
}

impl Request {
    /// Parses the arguments of `FT.SEARCH` that follow the index's name.
    ///
    /// # Errors
    /// The query or an option is wrong, or not supported.
    pub fn parse(args: &[&[u8]], schema: &Schema) -> Result<Self> {
        let mut args = Arguments(args);
        let text = args.value("the query")?;
        let mut options = Options::default();
        let mut tallied = None;
        while let Some(option) = args.keyword() {
            if option == TALLY {
                tallied = Some(TalliedFields::parse(&mut args, schema)?);
            } else {
                options.set(&option, &mut args)?;
            }
        }
        let query = options.query(text, schema)?;
        let (order, is_descending) = match options.sorted_by {
            Some(name) => (order_by(name, &query, schema)?, options.is_descending),
            None if query.neighbour_count.is_some() => (Order::Distance, false),
            None => (Order::Score, true),
        };
        let returned = options.returned.map(|names| parse_returned(names, &query, order, schema));
        let (offset, count) = options.page.unwrap_or((0, DEFAULT_HIT_COUNT));
        let has_only_start = |it: &Field| matches!(it.kind, Kind::Text { .. }) && !it.is_sortable;
        let is_sorted_by_start =
            matches!(order, Order::Field(at) if schema.fields.get(at).is_some_and(has_only_start));
        Ok(Self {
            is_sorted_by_start,
            order,
            is_descending,
            offset,
            count,
            has_scores: options.has_scores,
            has_content: !options.has_no_content && options.returned != Some(&[]),
            returned: returned.transpose()?,
            tallied,
            query,
        })
    }

    /// Returns whether the answer depends on the [counts](crate::Counts) of all slots.
    #[must_use]
    pub fn needs_counts(&self) -> bool {
        let needs_scores = self.has_scores || self.order == Order::Score;
        let has_scored = self.query.scorer.follows_tree() || !self.query.scored.is_empty();
        needs_scores && self.count > 0 && has_scored
    }

    /// Returns the number of the schema's fields up to the last one that the request searches by
    /// name, sorts by or tallies.
    pub(crate) fn named_field_count(&self) -> usize {
        let sorted_count = if let Order::Field(position) = self.order { position + 1 } else { 0 };
        let tallied = self.tallied.iter().flat_map(TalliedFields::all).map(|position| position + 1);
        tallied.fold(self.query.named_field_count.max(sorted_count), usize::max)
    }

    /// Checks that the request has no private option, which only an aggregation may add.
    ///
    /// # Errors
    /// The request has such an option.
    pub fn check_public(&self) -> Result<()> {
        match self.tallied {
            Some(_) => Err(Error::Unsupported(format!("the option {TALLY}"))),
            None => Ok(()),
        }
    }

    /// Returns whether the documents of the hits are read, for their content or their order.
    pub(crate) fn needs_documents(&self) -> bool {
        self.has_content || self.is_sorted_by_start
    }

    /// Names a feature of the request that needs format level 10, because servers of 0.1.16 cannot
    /// parse it or interpret it differently (R48). Features that need a [new kind of
    /// field](Schema::novelty) are not reported here.
    #[must_use]
    pub fn novelty(&self) -> Option<&'static str> {
        if self.is_sorted_by_start {
            return Some("SORTBY of a TEXT field without SORTABLE");
        }
        self.query.novelty
    }

    /// Returns the fields of a hash that a hit needs, for its content and for matching it again.
    /// `None` means all.
    #[must_use]
    pub fn hash_fields<'a>(&'a self, schema: &'a Schema) -> Option<Vec<&'a [u8]>> {
        let mut fields = schema.identifiers();
        for (_, returned) in self.returned.as_ref()? {
            if let Returned::Path(Path::Member(field)) = returned
                && !fields.contains(&&**field)
            {
                fields.push(field);
            }
        }
        Some(fields)
    }

    /// Returns how many of its best hits each part must have, so that the page is among them.
    pub(crate) fn kept_count(&self) -> usize {
        let page_end = self.offset + self.count;
        match self.query.neighbour_count {
            _ if self.count == 0 => 0,
            None => page_end,
            Some(count) if self.order == Order::Distance && !self.is_descending => {
                count.min(page_end)
            }
            Some(count) => count,
        }
    }
}

fn is_distance(name: &[u8], query: &Query) -> bool {
    query.distance.as_ref().is_some_and(|distance| distance.name == name)
}

fn order_by(name: &[u8], query: &Query, schema: &Schema) -> Result<Order> {
    let name = name.strip_prefix(b"@").unwrap_or(name);
    if is_distance(name, query) {
        return Ok(Order::Distance);
    }
    let problem = match schema.find(name) {
        None => "is no field of the index",
        Some((_, Field { kind: Kind::Vector(_), .. })) => "is a VECTOR field",
        Some((_, Field { kind: Kind::Geo, .. })) => {
            return Err(Error::Unsupported("SORTBY of a GEO field".into()));
        }
        Some((position, _)) => return Ok(Order::Field(position)),
    };
    Err(Error::Argument(format!("SORTBY: `{}` {problem}", shown(name))))
}

fn parse_returned(
    names: &[&[u8]],
    query: &Query,
    order: Order,
    schema: &Schema,
) -> Result<Vec<(Vec<u8>, Returned)>> {
    let mut args = Arguments(names);
    let mut all: Vec<(Vec<u8>, Returned)> = Vec::new();
    let cost = &mut json::Cost::default();
    let budget = &mut Budget::for_parsing(cost);
    while !args.is_empty() {
        let identifier = args.value("RETURN")?;
        let name = if args.take("AS") { args.value("AS")? } else { identifier };
        let returned = match schema.find(identifier) {
            _ if is_distance(identifier, query) => Returned::Distance,
            Some((position, _)) => Returned::Field(position),
            None if identifier == b"__key" => Returned::Key,
            // Skip a name that is no JSON path, because client libraries ask for names that do not
            // exist, such as `id`.
            None if schema.key_type == KeyType::Json && !identifier.starts_with(b"$") => continue,
            None => Returned::Path(Path::parse(identifier, schema.key_type, budget)?),
        };
        if !all.iter().any(|(known, _)| known == name) {
            all.push((name.to_vec(), returned));
        }
    }
    if all.len() > RETURNED_COUNT_MAX {
        return Err(Error::Argument(format!("RETURN has at most {RETURNED_COUNT_MAX} fields")));
    }
    // Redis returns the distance first, and then the field of `SORTBY`.
    all.sort_by_key(|(name, returned)| match returned {
        Returned::Distance if is_distance(name, query) => 0,
        _ if schema.find(name).is_some_and(|(position, _)| order == Order::Field(position)) => 1,
        _ => 2,
    });
    Ok(all)
}
