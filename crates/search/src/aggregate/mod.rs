//! `FT.AGGREGATE`: a search, and a pipeline that turns its hits into rows.
//!
//! ```text
//! arguments ─▶ Clauses ─▶ Plan ─┬─▶ the arguments of FT.SEARCH ─▶ (the primaries) ─▶ a whole Part
//!                               └─▶ steps ◀─ rows ◀───────────────────────────────────────┘
//!                                     └─▶ Table
//! ```
//!
//! Each primary sees an ordinary search, and answers with its *part* of the hits. So permissions
//! and consistency are those of `FT.SEARCH`. The pipeline runs on the server that merges the parts,
//! so its result does not depend on the placement.
//!
//! | file | what it does |
//! |---|---|
//! | `clauses` | parses the arguments |
//! | `hybrid` | `FT.HYBRID`, whose rows come from two searches |
//! | `plan` | gives each property a column, and each clause a step |
//! | `loading` | asks a search for the columns, and turns its hits into rows |
//! | `steps` | applies, filters and sorts |
//! | `groups`, `reducers` | `GROUPBY` and `REDUCE` |
//! | `tallied` | a first `GROUPBY` that the primaries partly compute |
//! | `expression/` | parses and evaluates the expressions of `APPLY` and `FILTER` |
//! | `table`, `value` | rows, and what they hold |
//! | `meter`, `limits` | time and memory; the limits of the arguments |
//!
//! **Owns** no state.
//!
//! **May call** `request`, `schema`, `document`, `content`, `tally` and `sum`.

mod clauses;
mod expression;
mod groups;
mod hybrid;
pub mod limits;
mod loading;
mod meter;
mod plan;
mod reducers;
mod steps;
mod table;
mod tallied;
#[cfg(test)]
mod tests;
mod value;

use std::borrow::Cow;

pub use clauses::CursorOptions;
pub use meter::Resources;
pub use table::{Row, Table};
pub use value::Value;

use crate::arguments::Arguments;
use crate::error::{Error, Result};
use crate::limits::HIT_COUNT_MAX;
use crate::part::{Hit, Part};
use crate::request::Request;
use crate::schema::Schema;
use clauses::Clauses;
use hybrid::Fusion;
use meter::Meter;
use plan::{Plan, Planner, SCORE};
use steps::Step;
use tallied::TalliedGrouping;

/// A parsed `FT.AGGREGATE` or `FT.HYBRID`.
#[derive(Debug)]
pub struct Aggregation<'a> {
    /// The options of `WITHCURSOR`, if that was given.
    pub cursor: Option<CursorOptions>,
    /// The arguments of each search.
    searches: Vec<Vec<Cow<'a, [u8]>>>,
    /// How the hits of two searches are fused, or `None` if there is only one search.
    fusion: Option<Fusion>,
    plan: Plan<'a>,
    /// The plan's first step, if the primaries partly compute it.
    tallied: Option<TalliedGrouping>,
}

impl<'a> Aggregation<'a> {
    /// Parses the arguments of `FT.AGGREGATE` that follow the index's name.
    ///
    /// # Errors
    /// The query, an option or an expression is wrong, or not supported.
    pub fn parse(args: &'a [&'a [u8]], schema: &Schema) -> Result<Self> {
        let args = &mut Arguments(args);
        let mut search_args = vec![args.value("the query")?];
        let Clauses { search_options, pipeline, has_scores, scorer, cursor } =
            Clauses::parse(args)?;
        search_args.extend(search_options);
        // Pass the scorer on only if scores are wanted: redis-py names a scorer in every
        // aggregation, even in one without scores.
        if has_scores && let Some(scorer) = scorer {
            search_args.push(b"SCORER");
            search_args.push(scorer);
        }

        let mut planner = Planner::new(schema);
        if let Some(distance) = Request::parse(&search_args, schema)?.query.distance {
            planner.add_distance(&distance.name);
        }
        if has_scores {
            planner.add_score(SCORE);
        }
        let plan = planner.finish(pipeline, None)?;
        let mut search_args: Vec<_> = search_args.into_iter().map(Cow::Borrowed).collect();
        let options = plan.loader.search_options(plan.page(schema));
        search_args.extend(options.into_iter().map(Cow::Owned));
        Ok(Self { cursor, searches: vec![search_args], fusion: None, plan, tallied: None })
    }

    /// Pushes a first `GROUPBY` down to the primaries, if they can compute it. This needs format
    /// level 10 (R48).
    pub fn group_at_primaries(&mut self, schema: &Schema) {
        // Do not push down a `KNN` query: the nearest vectors are known only when the answers of
        // all primaries are merged.
        if let ([search], None) = (&mut self.searches[..], &self.tallied)
            && Request::parse(&Vec::from_iter(search.iter().map(|arg| &**arg)), schema)
                .is_ok_and(|request| request.query.neighbour_count.is_none())
            && let Some(Step::Group(grouping)) = self.plan.steps.first()
            && let Some((tallied, options)) =
                TalliedGrouping::new(grouping, &self.plan.loader, schema)
        {
            search.extend(options.into_iter().map(Cow::Owned));
            self.tallied = Some(tallied);
        }
    }

    /// Returns the arguments of each `FT.SEARCH` whose answer [`run`](Self::run) needs.
    pub fn searches(&self) -> impl Iterator<Item = Vec<&[u8]>> {
        self.searches.iter().map(|args| args.iter().map(|arg| &**arg).collect())
    }

    /// Executes the pipeline on the merged answers of its searches. `seed` is for `RANDOM_SAMPLE`.
    ///
    /// # Errors
    /// An expression cannot be evaluated for a row, or the pipeline has exceeded a limit.
    pub fn run(
        &self,
        answers: Vec<Part>,
        schema: &Schema,
        seed: u64,
        resources: Resources<'_>,
    ) -> Result<Table> {
        let meter = &mut Meter::new(resources);
        meter.hold(answers.iter().flat_map(|answer| &answer.hits).map(Hit::memory_len).sum())?;
        let mut table = self.load(answers, schema, meter)?;
        let random = &mut fastrand::Rng::with_seed(seed);
        for step in self.plan.steps.iter().skip(self.tallied.is_some().into()) {
            step.run(&mut table, random, meter)?;
        }
        // Charge for the property names, which each row of the reply repeats and no step has
        // counted.
        meter.hold(table.names_len().saturating_mul(table.rows.len()))?;
        Ok(table)
    }

    /// Returns the rows before the first step, or after it if that step was pushed down to the
    /// primaries.
    fn load(
        &self,
        mut answers: Vec<Part>,
        schema: &Schema,
        meter: &mut Meter<'_>,
    ) -> Result<Table> {
        let columns = self.plan.shown.clone();
        if let Some(fusion) = &self.fusion {
            let rows = fusion.rows(answers, &self.plan.loader, meter)?;
            return Ok(Table { columns, total: rows.len() as u64, rows });
        }
        let Part { hits, total, .. } = answers.pop().unwrap_or_default();
        let check_count = |count: u64| {
            if self.plan.page(schema).is_none() && count < total {
                return Err(Error::Argument(format!(
                    "an aggregation reads at most {HIT_COUNT_MAX} documents; narrow its query"
                )));
            }
            Ok(())
        };
        if let Some(tallied) = &self.tallied {
            let (rows, document_count) = tallied.run(hits, &self.plan.loader, meter)?;
            check_count(document_count)?;
            return Ok(Table { columns, total: rows.len() as u64, rows });
        }
        check_count(hits.len() as u64)?;
        let rows = hits.into_iter().map(|hit| self.plan.loader.row(hit, meter));
        Ok(Table { columns, rows: rows.collect::<Result<_>>()?, total })
    }
}
