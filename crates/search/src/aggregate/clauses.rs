//! Parses the arguments of `FT.AGGREGATE`. Names and expressions are left as text here.

use super::limits::{
    CURSOR_IDLE_MS_MAX, EXPRESSIONS_LEN_MAX, OPTION_COUNT_MAX, PROPERTY_COUNT_MAX,
};
use crate::arguments::Arguments;
use crate::error::{Error, Result, shown};

/// The default number of rows in a cursor's page, as in Redis.
const DEFAULT_PAGE_COUNT: usize = 1000;

/// The number of rows that `SORTBY` keeps without `MAX` or `LIMIT`, as in Redis.
const DEFAULT_SORTED_COUNT: usize = 10;

/// The most arguments that a reducer takes, as in `FIRST_VALUE 4 @a BY @b DESC`.
const REDUCER_ARG_COUNT_MAX: usize = 4;

/// The largest value of `LIMIT`, `MAX` and `COUNT`. Two such values can be added without overflow.
const ROW_COUNT_MAX: usize = usize::MAX / 2;

/// The options of `WITHCURSOR`.
#[derive(Clone, Copy, Debug)]
pub struct CursorOptions {
    /// The most rows in a page.
    pub count: usize,
    /// The cursor expires if it is not read for this many milliseconds.
    pub idle_ms: u64,
}

/// One clause of the pipeline, such as `APPLY` or `GROUPBY`.
#[derive(Debug)]
pub(super) enum Clause<'a> {
    Load { identifier: &'a [u8], name: &'a [u8] },
    LoadAll,
    Apply { expression: &'a [u8], name: &'a [u8] },
    Filter(&'a [u8]),
    Group { names: Vec<&'a [u8]>, reducers: Vec<ReduceClause<'a>> },
    Arrange(Arrangement<'a>),
}

/// `REDUCE function count argument … [AS name]`.
#[derive(Debug)]
pub(super) struct ReduceClause<'a> {
    /// The function's name, in upper case.
    pub(super) function: String,
    pub(super) args: &'a [&'a [u8]],
    pub(super) name: Option<&'a [u8]>,
}

/// An *arrangement*: the `SORTBY` and `LIMIT` of a pipeline. As in Redis, all such clauses between
/// two `GROUPBY`s form one step, at the position of the first.
#[derive(Debug, Default)]
pub(super) struct Arrangement<'a> {
    /// The sort keys: each property's name, and whether it is descending.
    pub(super) keys: Vec<(&'a [u8], bool)>,
    pub(super) offset: usize,
    count: Option<usize>,
}

/// The arguments that follow the query.
#[derive(Debug, Default)]
pub(super) struct Clauses<'a> {
    /// The options that `FT.SEARCH` has too.
    pub(super) search_options: Vec<&'a [u8]>,
    pub(super) pipeline: Vec<Clause<'a>>,
    pub(super) has_scores: bool,
    pub(super) scorer: Option<&'a [u8]>,
    pub(super) cursor: Option<CursorOptions>,
}

/// Strips the `@` from a property's name, if there is one.
pub(super) fn bare(name: &[u8]) -> &[u8] {
    name.strip_prefix(b"@").unwrap_or(name)
}

/// Strips the `@` from a property's name. Fails if there is none.
fn property<'a>(name: &'a [u8], option: &str) -> Result<&'a [u8]> {
    let wrong = || Error::Argument(format!("{option}: `{}` does not begin with @", shown(name)));
    name.strip_prefix(b"@").ok_or_else(wrong)
}

fn alias<'a>(args: &mut Arguments<'a>) -> Result<Option<&'a [u8]>> {
    if args.take("AS") { args.value("AS").map(Some) } else { Ok(None) }
}

fn check_count(count: usize, count_max: usize, what: &str) -> Result<()> {
    if count > count_max {
        return Err(Error::Argument(format!("an aggregation has at most {count_max} {what}")));
    }
    Ok(())
}

impl Arrangement<'_> {
    pub(super) fn count(&self) -> usize {
        self.count.unwrap_or(DEFAULT_SORTED_COUNT)
    }
}

impl Clause<'_> {
    fn property_count(&self) -> usize {
        match self {
            Self::Load { .. } | Self::LoadAll => 1,
            Self::Apply { .. } | Self::Filter(_) => 0,
            Self::Group { names, reducers } => names.len() + reducers.len(),
            Self::Arrange(arrangement) => arrangement.keys.len(),
        }
    }

    fn expression_len(&self) -> usize {
        match self {
            Self::Apply { expression, .. } | Self::Filter(expression) => expression.len(),
            _ => 0,
        }
    }
}

impl<'a> Clauses<'a> {
    pub(super) fn parse(args: &mut Arguments<'a>) -> Result<Self> {
        let mut clauses = Self::default();
        let mut option_count = 0;
        loop {
            let rest = args.0;
            let Some(option) = args.keyword() else { return Ok(clauses) };
            option_count += 1;
            check_count(option_count, OPTION_COUNT_MAX, "options")?;
            if skip_search_option(&option, args)? {
                clauses.search_options.extend(rest.iter().take(rest.len() - args.0.len()));
            } else {
                clauses.add(&option, args)?;
                clauses.check_limits()?;
            }
        }
    }

    pub(super) fn has_load(&self) -> bool {
        self.pipeline.iter().any(|clause| matches!(clause, Clause::Load { .. } | Clause::LoadAll))
    }

    /// Returns whether a `LOAD` gives the rows a property of this name.
    pub(super) fn loads(&self, property: &[u8]) -> bool {
        self.pipeline.iter().any(|it| matches!(it, Clause::Load { name, .. } if *name == property))
    }

    fn add(&mut self, option: &str, args: &mut Arguments<'a>) -> Result<()> {
        match option {
            "ADDSCORES" => self.has_scores = true,
            "SCORER" => self.scorer = Some(args.value(option)?),
            "WITHCURSOR" => self.cursor = Some(cursor_options(args)?),
            "LOAD" => self.load(args)?,
            "APPLY" => {
                let expression = args.value(option)?;
                let name = alias(args)?.unwrap_or(expression);
                self.pipeline.push(Clause::Apply { expression, name });
            }
            "FILTER" => self.pipeline.push(Clause::Filter(args.value(option)?)),
            "GROUPBY" => self.pipeline.push(group(args)?),
            "SORTBY" => self.sort(args)?,
            "LIMIT" => {
                let arrangement = self.arrangement();
                arrangement.offset = args.count(option, 0..=ROW_COUNT_MAX)?;
                arrangement.count = Some(args.count(option, 0..=ROW_COUNT_MAX)?);
            }
            _ => return Err(Error::Unsupported(format!("the option {option}"))),
        }
        Ok(())
    }

    fn check_limits(&self) -> Result<()> {
        let sum = |count: fn(&Clause<'a>) -> usize| self.pipeline.iter().map(count).sum();
        check_count(sum(Clause::property_count), PROPERTY_COUNT_MAX, "properties")?;
        check_count(sum(Clause::expression_len), EXPRESSIONS_LEN_MAX, "bytes of expressions")
    }

    fn load(&mut self, args: &mut Arguments<'a>) -> Result<()> {
        if self.pipeline.iter().any(|clause| matches!(clause, Clause::Group { .. })) {
            return Err(Error::Argument("LOAD cannot follow GROUPBY".into()));
        }
        if args.take("*") {
            self.pipeline.push(Clause::LoadAll);
            return Ok(());
        }
        let list = &mut Arguments(args.list("LOAD", 3 * PROPERTY_COUNT_MAX)?);
        while !list.is_empty() {
            let identifier = bare(list.value("LOAD")?);
            let name = alias(list)?.unwrap_or(identifier);
            self.pipeline.push(Clause::Load { identifier, name });
        }
        Ok(())
    }

    fn sort(&mut self, args: &mut Arguments<'a>) -> Result<()> {
        let arrangement = self.arrangement();
        if !arrangement.keys.is_empty() {
            return Err(Error::Argument("a second SORTBY needs a GROUPBY before it".into()));
        }
        let list = &mut Arguments(args.list("SORTBY", 2 * PROPERTY_COUNT_MAX)?);
        while !list.is_empty() {
            let name = property(list.value("SORTBY")?, "SORTBY")?;
            arrangement.keys.push((name, !list.take("ASC") && list.take("DESC")));
        }
        if args.take("MAX") {
            // `MAX 0` counts as no `MAX`.
            arrangement.count = Some(args.count("MAX", 0..=ROW_COUNT_MAX)?).filter(|it| *it > 0);
        }
        Ok(())
    }

    /// Returns the arrangement after the last `GROUPBY`, and adds one if there is none.
    pub(super) fn arrangement(&mut self) -> &mut Arrangement<'a> {
        let is_bound =
            |clause: &Clause<'_>| matches!(clause, Clause::Arrange(_) | Clause::Group { .. });
        if !matches!(self.pipeline.iter().rfind(|it| is_bound(it)), Some(Clause::Arrange(_))) {
            self.pipeline.push(Clause::Arrange(Arrangement::default()));
        }
        match self.pipeline.iter_mut().rfind(|it| is_bound(it)) {
            Some(Clause::Arrange(arrangement)) => arrangement,
            _ => unreachable!("it was added"),
        }
    }
}

/// Skips the values of an option that the search parses. Returns `false` for any other option.
fn skip_search_option(option: &str, args: &mut Arguments<'_>) -> Result<bool> {
    match option {
        "VERBATIM" | "INORDER" | "WITHCOUNT" => {}
        "DIALECT" | "SLOP" | "TIMEOUT" => _ = args.value(option)?,
        "PARAMS" => _ = args.list(option, usize::MAX)?,
        _ => return Ok(false),
    }
    Ok(true)
}

fn cursor_options(args: &mut Arguments<'_>) -> Result<CursorOptions> {
    let mut options = CursorOptions { count: DEFAULT_PAGE_COUNT, idle_ms: CURSOR_IDLE_MS_MAX };
    loop {
        if args.take("COUNT") {
            options.count = args.count("COUNT", 1..=ROW_COUNT_MAX)?;
        } else if args.take("MAXIDLE") {
            let idle_ms = args.count("MAXIDLE", 1..=ROW_COUNT_MAX)? as u64;
            options.idle_ms = idle_ms.min(CURSOR_IDLE_MS_MAX);
        } else {
            return Ok(options);
        }
    }
}

fn group<'a>(args: &mut Arguments<'a>) -> Result<Clause<'a>> {
    let names = args.list("GROUPBY", PROPERTY_COUNT_MAX)?.iter();
    let names = names.map(|name| property(name, "GROUPBY")).collect::<Result<_>>()?;
    let mut reducers = Vec::new();
    while args.take("REDUCE") {
        let function = args.choice("REDUCE")?;
        let own_args = args.list(&format!("REDUCE {function}"), REDUCER_ARG_COUNT_MAX)?;
        reducers.push(ReduceClause { function, args: own_args, name: alias(args)? });
        check_count(reducers.len(), PROPERTY_COUNT_MAX, "properties")?;
    }
    Ok(Clause::Group { names, reducers })
}
