//! Gives each property a column, and turns the clauses into steps.
//!
//! Up to the first `GROUPBY` a row is a document, and a clause that names a field of the index
//! loads that field. Each `GROUPBY` produces new rows, which have only its keys and its reducers'
//! results.

use super::clauses::{Arrangement, Clause, ReduceClause};
use super::expression::Expression;
use super::groups::Grouping;
use super::limits::PROPERTY_COUNT_MAX;
use super::loading::{Loader, Page};
use super::reducers::Reducer;
use super::steps::{SortKey, Step};
use super::table::Column;
use crate::error::{Error, Result, shown};
use crate::schema::Schema;

/// The name of a row's score.
pub(super) const SCORE: &[u8] = b"__score";

/// What an aggregation loads, and what it does with the rows.
#[derive(Debug)]
pub(super) struct Plan<'a> {
    pub(super) loader: Loader<'a>,
    pub(super) steps: Vec<Step>,
    /// The properties that the rows have after the last step.
    pub(super) shown: Vec<(Vec<u8>, Column)>,
}

/// Builds a plan, one clause at a time.
pub(super) struct Planner<'a, 's> {
    plan: Plan<'a>,
    schema: &'s Schema,
    /// The number of columns in the current rows.
    column_count: usize,
    is_grouped: bool,
    /// The columns that hold lists made by a reducer.
    lists: Vec<Column>,
}

impl Plan<'_> {
    /// Returns the page of hits that the first step keeps, if a search can return exactly that
    /// page.
    pub(super) fn page(&self, schema: &Schema) -> Option<Page<'_>> {
        let Step::Arrange { keys, offset, count } = self.steps.first()? else { return None };
        self.loader.page(keys, offset + count, schema)
    }
}

impl<'a, 's> Planner<'a, 's> {
    pub(super) fn new(schema: &'s Schema) -> Self {
        let plan = Plan { loader: Loader::new(schema), steps: Vec::new(), shown: Vec::new() };
        Self { plan, schema, column_count: 0, is_grouped: false, lists: Vec::new() }
    }

    pub(super) fn add_distance(&mut self, name: &[u8]) {
        let column = self.define(name);
        self.plan.loader.add_distance(Some(column), name);
    }

    /// Notes that the hits have a distance of this name, which the rows do not get.
    pub(super) fn hide_distance(&mut self, name: &[u8]) {
        self.plan.loader.add_distance(None, name);
    }

    pub(super) fn add_score(&mut self, name: &[u8]) -> Column {
        let column = self.define(name);
        self.plan.loader.add_score(column, name);
        column
    }

    /// Adds the pipeline's clauses, and returns the plan. Steps can read the `hidden` column, but
    /// the reply omits it.
    pub(super) fn finish(
        mut self,
        clauses: Vec<Clause<'a>>,
        hidden: Option<Column>,
    ) -> Result<Plan<'a>> {
        for clause in clauses {
            self.add(clause)?;
        }
        if !self.is_grouped {
            self.plan.shown.retain(|(_, column)| Some(*column) != hidden);
        }
        self.plan.loader.parse_paths()?;
        Ok(self.plan)
    }

    fn add(&mut self, clause: Clause<'a>) -> Result<()> {
        let step = match clause {
            Clause::Load { identifier, name } => {
                self.load(identifier, name);
                return Ok(());
            }
            Clause::LoadAll => {
                self.plan.loader.add_whole_document();
                return Ok(());
            }
            Clause::Apply { expression, name } => {
                let expression = self.expression(expression)?;
                Step::Apply { expression, column: self.define(name) }
            }
            Clause::Filter(expression) => Step::Filter(self.expression(expression)?),
            Clause::Group { names, reducers } => Step::Group(self.group(&names, &reducers)?),
            Clause::Arrange(arrangement) => self.arrange(&arrangement)?,
        };
        self.plan.steps.push(step);
        Ok(())
    }

    fn find(&self, name: &[u8]) -> Option<Column> {
        self.plan.shown.iter().find(|(known, _)| known == name).map(|(_, column)| *column)
    }

    /// Returns a new column for a name. A known name keeps its place in the reply.
    pub(super) fn define(&mut self, name: &[u8]) -> Column {
        let column = Column(self.column_count);
        self.column_count += 1;
        match self.plan.shown.iter_mut().find(|(known, _)| known == name) {
            Some((_, old)) => *old = column,
            None => self.plan.shown.push((name.to_vec(), column)),
        }
        column
    }

    fn load(&mut self, identifier: &'a [u8], name: &[u8]) {
        // As in Redis, `LOAD` does not replace an existing property. The exception is a `SORTABLE`
        // field in its normalized form, which the stored value replaces.
        if self.find(name).is_none_or(|column| self.plan.loader.is_normalized(column)) {
            let column = self.define(name);
            self.plan.loader.add(column, identifier, self.schema);
        }
    }

    /// Returns the column of a property that a step reads.
    fn read(&mut self, name: &[u8]) -> Result<Column> {
        if let Some(column) = self.find(name) {
            if !self.is_grouped {
                self.plan.loader.note_read(column);
            }
            return Ok(column);
        }
        let problem = match self.schema.find(name) {
            _ if self.is_grouped => "is no result of the GROUPBY before it".to_owned(),
            None => "is not loaded, and no field of the index".to_owned(),
            Some(_) if self.column_count >= PROPERTY_COUNT_MAX => {
                format!("is one too many: an aggregation has at most {PROPERTY_COUNT_MAX}")
            }
            Some((_, field)) => {
                let column = self.define(name);
                self.plan.loader.add_implied(column, field, self.schema);
                return Ok(column);
            }
        };
        Err(Error::Argument(format!("the property `{}` {problem}", shown(name))))
    }

    fn expression(&mut self, text: &[u8]) -> Result<Expression> {
        Expression::parse(text, &mut |name| self.read(name))
    }

    fn arrange(&mut self, arrangement: &Arrangement<'_>) -> Result<Step> {
        let mut keys = Vec::<SortKey>::new();
        for (name, is_descending) in &arrangement.keys {
            let column = self.read(name)?;
            // Skip a repeated key: it cannot change the order, and would multiply the work of the
            // sort.
            if keys.iter().all(|key| key.column != column) {
                keys.push(SortKey { column, is_descending: *is_descending });
            }
        }
        Ok(Step::Arrange { keys, offset: arrangement.offset, count: arrangement.count() })
    }

    fn group(&mut self, names: &[&[u8]], clauses: &[ReduceClause<'_>]) -> Result<Grouping> {
        let keys = names.iter().map(|name| self.read(name)).collect::<Result<_>>()?;
        let reducers = clauses.iter().map(|it| Reducer::parse(it, &mut |name| self.read(name)));
        let reducers: Vec<_> = reducers.collect::<Result<_>>()?;
        let reducers = Vec::from_iter(reducers.into_iter().map(|it| it.with_items_of(&self.lists)));
        let results = (names.len()..).map(Column).zip(&reducers);
        self.lists = results.filter(|(_, it)| it.makes_list(&self.lists)).map(|it| it.0).collect();

        self.plan.shown.clear();
        self.column_count = 0;
        self.is_grouped = true;
        let names = names.iter().map(|name| name.to_vec());
        for name in names.chain(clauses.iter().map(Reducer::name)) {
            if self.find(&name).is_some() {
                let name = shown(&name);
                return Err(Error::Argument(format!("GROUPBY has the property `{name}` twice")));
            }
            self.define(&name);
        }
        Ok(Grouping { keys, reducers })
    }
}
