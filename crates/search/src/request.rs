//! A search as a client asks for it: the arguments of `FT.SEARCH` behind the index's name.

use crate::arguments::Arguments;
use crate::budget::Budget;
use crate::document::Path;
use crate::error::{Error, Result, shown};
use crate::limits::{HIT_COUNT_MAX, RETURNED_COUNT_MAX, TERM_COUNT_MAX};
use crate::query::{self, Closeness, Dialect, Parameters, Query, Settings};
use crate::schema::{Field, KeyType, Kind, Schema};

/// The hits of a page without `LIMIT`, as in Redis.
const USUAL_HIT_COUNT: usize = 10;

/// What hits are ordered by. Ties go by key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// Their scores.
    Score,
    /// Their distances.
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
    /// What they are ordered by.
    pub order: Order,
    /// Whether the highest value comes first.
    pub is_descending: bool,
    /// The hits before the page.
    pub offset: usize,
    /// The most hits of the page.
    pub count: usize,
    /// Whether the reply has the hits' scores.
    pub has_scores: bool,
    /// Whether the reply has more of the hits than their keys.
    pub has_content: bool,
    /// The values of `RETURN` with their names. `None` asks for the whole document.
    pub(crate) returned: Option<Vec<(Vec<u8>, Returned)>>,
}

/// The options, before the query is known.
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
}

impl<'a> Options<'a> {
    fn set(&mut self, option: &str, args: &mut Arguments<'a>) -> Result<()> {
        match option {
            "NOCONTENT" => self.has_no_content = true,
            "WITHSCORES" => self.has_scores = true,
            "VERBATIM" => self.is_verbatim = true,
            "SLOP" => self.closeness.slop = Closeness::parse_slop(args.value(option)?)?,
            "INORDER" => self.closeness.is_in_order = true,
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
            "SCORER" => match &*args.choice(option)? {
                "BM25STD" => {}
                other => return Err(Error::Unsupported(format!("SCORER {other}"))),
            },
            // The total is always exact.
            "WITHCOUNT" => {}
            // Redis would cut the answer short. A whole answer is never worse.
            "TIMEOUT" => _ = args.count(option, 0..=usize::MAX)?,
            _ => return Err(Error::Unsupported(format!("the option {option}"))),
        }
        Ok(())
    }
}

impl Request {
    /// Parses the arguments of `FT.SEARCH` behind the index's name.
    ///
    /// # Errors
    /// The query or an option is wrong, or not supported.
    pub fn parse(args: &[&[u8]], schema: &Schema) -> Result<Self> {
        let mut args = Arguments(args);
        let text = args.value("the query")?;
        let mut options = Options::default();
        while let Some(option) = args.keyword() {
            options.set(&option, &mut args)?;
        }
        let parameters = &options.parameters;
        let settings = Settings {
            dialect: options.dialect.unwrap_or_else(|| Dialect::default_for(text, parameters)),
            is_verbatim: options.is_verbatim,
            closeness: options.closeness,
        };
        let query = query::parse(text, schema, parameters, settings)?;
        let (order, is_descending) = match options.sorted_by {
            Some(name) => (order_by(name, &query, schema)?, options.is_descending),
            None if query.neighbour_count.is_some() => (Order::Distance, false),
            None => (Order::Score, true),
        };
        let returned = options.returned.map(|names| parse_returned(names, &query, order, schema));
        let (offset, count) = options.page.unwrap_or((0, USUAL_HIT_COUNT));
        Ok(Self {
            order,
            is_descending,
            offset,
            count,
            has_scores: options.has_scores,
            has_content: !options.has_no_content && options.returned != Some(&[]),
            returned: returned.transpose()?,
            query,
        })
    }

    /// Returns whether the answer depends on the [counts](crate::Counts) of all slots.
    #[must_use]
    pub fn needs_counts(&self) -> bool {
        let needs_scores = self.has_scores || self.order == Order::Score;
        needs_scores && self.count > 0 && !self.query.scored.is_empty()
    }

    /// Returns the fields of a hash that a hit needs, also to be matched again. `None` means all.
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
        Some((_, Field { kind: Kind::Text { .. }, is_sortable: false, .. })) => {
            "is a TEXT field without SORTABLE"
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
            // Libraries ask for names that nothing has, such as `id`.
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
