//! `FT.HYBRID`: runs a text search and a vector search, and fuses their best hits into one ranking.
//!
//! ```text
//! SEARCH query [SCORER scorer] [YIELD_SCORE_AS name]
//! VSIM @field $vector [KNN count K k … | RANGE count RADIUS r …] [FILTER query] [YIELD_SCORE_AS name]
//! [COMBINE RRF | LINEAR count …] [the clauses of FT.AGGREGATE]
//! ```

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::Aggregation;
use super::clauses::{Clause, Clauses, bare};
use super::loading::{Loader, Page};
use super::meter::Meter;
use super::plan::{Planner, SCORE};
use super::table::{Column, Row};
use super::value::Value;
use crate::arguments::Arguments;
use crate::error::{Error, Result, shown};
use crate::limits::{HIT_COUNT_MAX, WEIGHT_MAX};
use crate::part::{Hit, Part};
use crate::request::Request;
use crate::schema::{Kind, Metric, Schema};
use crate::words::is_in_word;

/// Redis's defaults: the number of neighbours, the number of hits that each search contributes, and
/// the parameters of the fusion methods.
const DEFAULT_NEIGHBOUR_COUNT: usize = 10;
const DEFAULT_WINDOW: usize = 20;
const DEFAULT_RRF_CONSTANT: f64 = 60.0;
const DEFAULT_WEIGHTS: [f64; 2] = [0.3, 0.7];

/// The most arguments of `KNN`, `RANGE` and `COMBINE`: enough for each parameter with its value,
/// and some to spare.
const PARAMETER_ARG_COUNT_MAX: usize = 16;

/// The internal name of the vector search's distance. It appears in no reply.
const DISTANCE: &str = "__hybrid_distance";

const YIELD: &str = "YIELD_SCORE_AS";

/// How a hit of one search contributes to the combined score.
#[derive(Clone, Copy, Debug)]
enum Method {
    /// Reciprocal rank fusion (Cormack, Clarke and Büttcher): `1 / (constant + rank)`.
    Rank { constant: f64 },
    /// A weighted sum of the scores, with one weight for each search.
    Linear { weights: [f64; 2] },
}

/// The settings for fusing the hits of the text search and the vector search into rows.
#[derive(Debug)]
pub(super) struct Fusion {
    method: Method,
    metric: Metric,
    /// The columns that get the scores of the two searches.
    score_columns: [Option<Column>; 2],
}

/// A document with its combined score, and its score in each search with the column for that score.
type Fused = (Hit<'static>, Vec<(Column, f64)>);

/// The arguments before the pipeline.
#[derive(Default)]
struct Head<'a> {
    text: &'a [u8],
    scorer: Option<&'a [u8]>,
    field: &'a [u8],
    vector: &'a [u8],
    neighbour_count: Option<usize>,
    radius: Option<f64>,
    filter: Option<&'a [u8]>,
    method: Option<Method>,
    window: Option<usize>,
    /// The property names for the scores of the two searches, and for the combined score.
    score_names: [Option<&'a [u8]>; 2],
    combined_name: Option<&'a [u8]>,
}

fn required<'a>(args: &mut Arguments<'a>, keyword: &str) -> Result<&'a [u8]> {
    if args.take(keyword) {
        return args.value(keyword);
    }
    let found = args.keyword().unwrap_or_else(|| "the end".into());
    Err(Error::Argument(format!("FT.HYBRID needs {keyword} in place of {found}")))
}

impl<'a> Head<'a> {
    fn parse(args: &mut Arguments<'a>) -> Result<Self> {
        let mut head = Self { text: required(args, "SEARCH")?, ..Self::default() };
        loop {
            if args.take("SCORER") {
                head.scorer = Some(args.value("SCORER")?);
            } else if args.take(YIELD) {
                head.score_names[0] = Some(args.value(YIELD)?);
            } else {
                break;
            }
        }
        head.parse_vector(args)?;
        if args.take("COMBINE") {
            head.parse_combination(args)?;
        }
        Ok(head)
    }

    fn parse_vector(&mut self, args: &mut Arguments<'a>) -> Result<()> {
        self.field = bare(required(args, "VSIM")?);
        self.vector = args.value("VSIM")?;
        if !matches!(self.vector, [b'$', name @ ..] if name.iter().all(|byte| is_in_word(*byte))) {
            return Err(Error::Unsupported("a vector that is no $parameter".into()));
        }
        let is_range = args.take("RANGE");
        if is_range || args.take("KNN") {
            let list = &mut Arguments(args.list("VSIM", PARAMETER_ARG_COUNT_MAX)?);
            while let Some(option) = list.keyword() {
                match &*option {
                    "K" if !is_range => {
                        self.neighbour_count = Some(list.count("K", 1..=HIT_COUNT_MAX)?)
                    }
                    "RADIUS" if is_range => {
                        self.radius = Some(list.number("RADIUS", 0.0..=f64::INFINITY)?)
                    }
                    YIELD => self.score_names[1] = Some(list.value(YIELD)?),
                    // Ignore these options: they tune approximate searches, and Ringcask's search
                    // is exact.
                    "EF_RUNTIME" | "EPSILON" | "SHARD_K_RATIO" => _ = list.value(&option)?,
                    _ => return Err(Error::Unsupported(format!("the option {option} of VSIM"))),
                }
            }
        }
        if is_range && self.radius.is_none() {
            return Err(Error::Argument("RANGE needs a RADIUS".into()));
        }
        loop {
            // A second FILTER belongs to the pipeline.
            if self.filter.is_none() && args.take("FILTER") {
                self.filter = Some(args.value("FILTER")?);
            } else if args.take(YIELD) {
                self.score_names[1] = Some(args.value(YIELD)?);
            } else {
                return Ok(());
            }
        }
    }

    fn parse_combination(&mut self, args: &mut Arguments<'a>) -> Result<()> {
        let mut method = match &*args.choice("COMBINE")? {
            "RRF" => Method::Rank { constant: DEFAULT_RRF_CONSTANT },
            "LINEAR" => Method::Linear { weights: DEFAULT_WEIGHTS },
            other => return Err(Error::Unsupported(format!("COMBINE {other}"))),
        };
        let list = &mut Arguments(args.list("COMBINE", PARAMETER_ARG_COUNT_MAX)?);
        while let Some(option) = list.keyword() {
            match (&*option, &mut method) {
                ("CONSTANT", Method::Rank { constant }) => {
                    *constant = list.number(&option, 0.0..=WEIGHT_MAX)?;
                }
                ("ALPHA", Method::Linear { weights: [weight, _] })
                | ("BETA", Method::Linear { weights: [_, weight] }) => {
                    *weight = list.number(&option, -WEIGHT_MAX..=WEIGHT_MAX)?;
                }
                ("WINDOW", _) => self.window = Some(list.count(&option, 1..=HIT_COUNT_MAX)?),
                (YIELD, _) => self.combined_name = Some(list.value(YIELD)?),
                _ => return Err(Error::Unsupported(format!("the option {option} of COMBINE"))),
            }
        }
        if args.take(YIELD) {
            self.combined_name = Some(args.value(YIELD)?);
        }
        self.method = Some(method);
        Ok(())
    }

    /// Returns the query of the vector search.
    fn vector_query(&self) -> Vec<u8> {
        let mut field = vec![b'@'];
        for byte in self.field {
            if !is_in_word(*byte) {
                field.push(b'\\');
            }
            field.push(*byte);
        }
        let filter = self.filter.filter(|text| text.trim_ascii() != b"*");
        let filter = filter.map(|text| [b"(", text, b")"].concat());
        if let Some(radius) = self.radius {
            let range = format!(":[VECTOR_RANGE {radius:e} ");
            let name = format!("]=>{{$YIELD_DISTANCE_AS: {DISTANCE}}} ");
            let filter = filter.unwrap_or_default();
            return [&*field, range.as_bytes(), self.vector, name.as_bytes(), &filter].concat();
        }
        let nearest =
            format!("=>[KNN {} ", self.neighbour_count.unwrap_or(DEFAULT_NEIGHBOUR_COUNT));
        let name = format!(" AS {DISTANCE}]");
        let filter = filter.as_deref().unwrap_or(b"*");
        [filter, nearest.as_bytes(), &field, b" ", self.vector, name.as_bytes()].concat()
    }

    /// Returns the arguments of the two searches, without the options that limit their hits and
    /// load their values.
    fn searches(&self, options: &[&'a [u8]]) -> [Vec<Cow<'a, [u8]>>; 2] {
        let mut searches = [vec![self.text.into()], vec![self.vector_query().into()]];
        for args in &mut searches {
            args.extend(["DIALECT", "2"].map(|word| Cow::Borrowed(word.as_bytes())));
            args.extend(options.iter().copied().map(Cow::Borrowed));
        }
        if let Some(scorer) = self.scorer {
            searches[0].extend([b"SCORER", scorer].map(Cow::Borrowed));
        }
        searches
    }

    fn metric(&self, schema: &Schema) -> Result<Metric> {
        match schema.find(self.field).map(|(_, field)| &field.kind) {
            Some(Kind::Vector(kind)) => Ok(kind.metric),
            _ => Err(Error::Argument(format!("VSIM: `{}` is no VECTOR field", shown(self.field)))),
        }
    }
}

impl<'a> Aggregation<'a> {
    /// Parses the arguments of `FT.HYBRID` that follow the index's name.
    ///
    /// # Errors
    /// A query, an option or an expression is wrong, or not supported.
    pub fn parse_hybrid(args: &'a [&'a [u8]], schema: &Schema) -> Result<Self> {
        let args = &mut Arguments(args);
        let mut head = Head::parse(args)?;
        let metric = head.metric(schema)?;
        let mut clauses = Clauses::parse(args)?;
        if clauses.cursor.is_some() {
            return Err(Error::Unsupported("WITHCURSOR in FT.HYBRID".into()));
        }
        head.scorer = clauses.scorer.or(head.scorer);
        let mut searches = head.searches(&clauses.search_options);
        let text_args: Vec<_> = searches[0].iter().map(|arg| &**arg).collect();
        if Request::parse(&text_args, schema)?.query.distance.is_some() {
            return Err(Error::Argument("the query of SEARCH cannot ask for distances".into()));
        }

        // Without LOAD a row has its key and its score, and without LIMIT there are 10 rows.
        let shows_score =
            head.combined_name.is_some() || !clauses.has_load() || clauses.loads(SCORE);
        if !clauses.has_load() {
            clauses.pipeline.insert(0, Clause::Load { identifier: b"__key", name: b"__key" });
        }
        clauses.arrangement();
        let mut planner = Planner::new(schema);
        planner.hide_distance(DISTANCE.as_bytes());
        let score_columns = head.score_names.map(|name| name.map(|name| planner.define(name)));
        let combined = planner.add_score(head.combined_name.unwrap_or(SCORE));
        let hidden = if shows_score { None } else { Some(combined) };
        let plan = planner.finish(clauses.pipeline, hidden)?;

        let count = head.window.unwrap_or(DEFAULT_WINDOW);
        for (args, order) in searches.iter_mut().zip([None, Some((DISTANCE.as_bytes(), false))]) {
            let options = plan.loader.search_options(Some(Page { order, count }));
            args.extend(options.into_iter().map(Cow::Owned));
        }
        let method = head.method.unwrap_or(Method::Rank { constant: DEFAULT_RRF_CONSTANT });
        let fusion = Some(Fusion { method, metric, score_columns });
        Ok(Self { cursor: None, searches: searches.into(), fusion, plan, tallied: None })
    }
}

impl Fusion {
    /// Returns a row for each document that either search has found, the best first.
    pub(super) fn rows(
        &self,
        answers: Vec<Part>,
        loader: &Loader<'_>,
        meter: &mut Meter<'_>,
    ) -> Result<Vec<Row>> {
        let mut found: BTreeMap<Vec<u8>, Fused> = BTreeMap::new();
        for (answer, column) in answers.into_iter().zip(self.score_columns) {
            for (hit, rank) in answer.hits.into_iter().zip(1_u32..) {
                meter.hold(hit.memory_len())?;
                let score = hit.distance.map_or(hit.score, |it| self.similarity(it));
                let share = match self.method {
                    Method::Rank { constant } => 1.0 / (constant + f64::from(rank)),
                    Method::Linear { weights: [_, weight] } if hit.distance.is_some() => {
                        weight * score
                    }
                    Method::Linear { weights: [weight, _] } => weight * score,
                };
                let (own, scores) = found
                    .entry(hit.key.to_vec())
                    .or_insert((Hit { score: 0.0, ..hit }, Vec::new()));
                own.score += share;
                scores.extend(column.map(|column| (column, score)));
            }
        }
        // The sort is stable, so ties stay ordered by key.
        let mut ranking: Vec<_> = found.into_values().collect();
        ranking.sort_by(|(one, _), (other, _)| other.score.total_cmp(&one.score));
        let rows = ranking.into_iter().map(|(hit, scores)| {
            let mut row = loader.row(hit, meter)?;
            scores.into_iter().for_each(|(column, score)| row.set(column, Value::Number(score)));
            Ok(row)
        });
        rows.collect()
    }

    /// Converts a distance to a score, which is 1 for identical vectors and falls as the distance
    /// grows.
    fn similarity(&self, distance: f64) -> f64 {
        match self.metric {
            Metric::L2 => 1.0 / (1.0 + distance),
            Metric::InnerProduct | Metric::Cosine => 1.0 - distance / 2.0,
        }
    }
}
