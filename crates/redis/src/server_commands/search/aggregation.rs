//! `FT.AGGREGATE`, `FT.HYBRID` and `FT.CURSOR`. An aggregation is a search whose hits then pass
//! through a pipeline at this server (R195).

use std::sync::Arc;
use std::time::{Duration, Instant};

use collections::Keys as _;
use resp::Writer;
use search::aggregate::{Aggregation, Resources, Table};
use search::{Part, Schema};

use super::{args_of, check_level, existing, writer_for};
use crate::base::failure::{Failure, Outcome};
use crate::base::memory_limits::check_request;
use crate::call::Call;
use crate::connection::session::Context;
use crate::cursors::routing::{self, NOT_FOUND};
use crate::cursors::rows::{write_hybrid, write_rows};
use crate::cursors::{CursorId, Owner};
use crate::indexes::searching::ParsedSearch;
use crate::indexes::{Definition, failure_of};
use crate::queries::{Inquiry, RunView};
use crate::run_state::keyspace::Keyspace;
use crate::script::check_time;

/// The memory to reserve for a row, as a multiple of its size. A row is in memory twice: in the
/// table, and in the reply.
const ROW_FACTOR: usize = 2;

/// The time limit of a pipeline, which equals that of a search at one primary.
const PIPELINE_MAX: Duration = Duration::from_secs(2);

/// Parses the arguments of one of the commands.
type Parse<'a> = fn(&'a [&'a [u8]], &Schema) -> search::Result<Aggregation<'a>>;

/// A client's parsed aggregation on an existing index.
struct ParsedAggregation<'a> {
    definition: Arc<Definition>,
    aggregation: Aggregation<'a>,
}

impl<'a> ParsedAggregation<'a> {
    /// Parses the `args` after the index's name.
    fn new(
        call: &Call<'_>,
        args: &'a [&'a [u8]],
        parse: Parse<'a>,
        cx: &Inquiry<'_>,
    ) -> Outcome<Self> {
        let definition = existing(call, cx)?;
        let mut aggregation =
            parse(args, &definition.schema).map_err(|error| failure_of(&error))?;
        if cx.caches().allows_new_searches() {
            aggregation.group_at_primaries(&definition.schema);
        }
        Ok(Self { definition, aggregation })
    }

    /// Returns the aggregation's searches. Fails if the format level forbids an option.
    fn searches(&self, call: &Call<'_>, cx: &Inquiry<'_>) -> Outcome<Vec<ParsedSearch<'_>>> {
        check_level(self.aggregation.cursor.map(|_| "WITHCURSOR"), cx)?;
        let parse = |args| {
            let search = ParsedSearch::new(Arc::clone(&self.definition), args, call.cx.now_ms)?;
            check_level(search.request.novelty(), cx).map(|()| search)
        };
        self.aggregation.searches().map(parse).collect()
    }

    fn run_on_connection(&self, call: &Call<'_>, cx: &mut Context<'_>) -> Outcome<Table> {
        let searches = self.searches(call, &cx.inquiry())?;
        let answers = searches.iter().map(|search| search.run_on_connection(cx));
        self.run(answers.collect::<Outcome<_>>()?, |len| cx.reserve(len))
    }

    /// Runs the aggregation in a transaction or a script, whose uncommitted writes override the
    /// servers' data (R88).
    fn run_in_request(
        &self,
        view: &mut RunView<'_>,
        call: &Call<'_>,
        keyspace: &mut Keyspace<'_>,
    ) -> Outcome<Table> {
        // Refuse a cursor: a request may run several times, and each run would leave a cursor
        // behind.
        if self.aggregation.cursor.is_some() {
            return Err("ERR WITHCURSOR is not supported in a transaction or a script".into());
        }
        let searches = view.ask(call, keyspace, |cx| self.searches(call, cx))?;
        let answers = searches.iter().map(|search| search.run_in_request(view, call, keyspace));
        self.run(answers.collect::<Outcome<_>>()?, |len| keyspace.reserve_for_command(len))
    }

    /// Runs the pipeline on the searches' answers. `reserve` claims memory for the request.
    fn run(
        &self,
        answers: Vec<Part>,
        mut reserve: impl FnMut(usize) -> Outcome<()>,
    ) -> Outcome<Table> {
        let begun_at = Instant::now();
        let mut refusal = None;
        let resources = Resources {
            is_late: &|| begun_at.elapsed() >= PIPELINE_MAX || check_time().is_err(),
            claim: &mut |len| {
                let len = len.saturating_mul(ROW_FACTOR);
                refusal = check_request(len).and_then(|()| reserve(len)).err();
                refusal.is_none()
            },
        };
        let table =
            self.aggregation.run(answers, &self.definition.schema, fastrand::u64(..), resources);
        table.map_err(|error| refusal.unwrap_or_else(|| failure_of(&error)))
    }
}

/// `FT.AGGREGATE index query …`.
pub(super) fn aggregate(
    call: &Call<'_>,
    cx: &mut Context<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    let args = args_of(call);
    let parsed = ParsedAggregation::new(call, &args, Aggregation::parse, &cx.inquiry())?;
    let table = parsed.run_on_connection(call, cx)?;
    let out = &mut writer_for(cx, out);
    let Some(options) = parsed.aggregation.cursor else {
        write_rows(&table, &table.rows, out);
        return Ok(());
    };
    let owner = owner_of(&parsed.definition, cx);
    let budget = &cx.session.client_budget();
    let cursors = &cx.session.shared.cursors;
    out.raw(&cursors.open(owner, table, options, out.protocol(), budget, Instant::now())?);
    Ok(())
}

/// `FT.AGGREGATE` in a transaction or a script.
pub(super) fn aggregate_in_run(
    view: &mut RunView<'_>,
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    let args = args_of(call);
    let parsed =
        view.ask(call, keyspace, |cx| ParsedAggregation::new(call, &args, Aggregation::parse, cx))?;
    let table = parsed.run_in_request(view, call, keyspace)?;
    write_rows(&table, &table.rows, out);
    Ok(())
}

/// `FT.HYBRID index SEARCH query … VSIM field vector …`.
pub(super) fn hybrid(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let begun_at = Instant::now();
    let args = args_of(call);
    let parsed = ParsedAggregation::new(call, &args, Aggregation::parse_hybrid, &cx.inquiry())?;
    write_hybrid(&parsed.run_on_connection(call, cx)?, begun_at.elapsed(), out);
    Ok(())
}

/// `FT.HYBRID` in a transaction or a script.
pub(super) fn hybrid_in_run(
    view: &mut RunView<'_>,
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    let begun_at = Instant::now();
    let args = args_of(call);
    let parsed = view.ask(call, keyspace, |cx| {
        ParsedAggregation::new(call, &args, Aggregation::parse_hybrid, cx)
    })?;
    write_hybrid(&parsed.run_in_request(view, call, keyspace)?, begun_at.elapsed(), out);
    Ok(())
}

fn owner_of(definition: &Definition, cx: &Context<'_>) -> Owner {
    let permissions = cx.inquiry().limited_permissions().map(str::to_owned);
    Owner { database: definition.database, index_ids: vec![definition.id], permissions }
}

/// Returns the owner and the id of the cursor that arguments 1 and 2 name; `None` if the index is
/// gone.
fn cursor_of(call: &Call<'_>, cx: &Context<'_>) -> Outcome<Option<(Owner, CursorId)>> {
    check_level(Some("FT.CURSOR"), &cx.inquiry())?;
    let id = CursorId(call.integer(2)?);
    let catalog = cx.session.shared.indexes.read(cx.servers(), call.cx)?;
    let Some(definition) = catalog.find(call.cx.database, call.arg(1)) else { return Ok(None) };
    let mut owner = owner_of(&definition, cx);
    if definition.name != call.arg(1) {
        owner.index_ids = catalog.of_database(call.cx.database).map(|it| it.id).collect();
    }
    Ok(Some((owner, id)))
}

/// `FT.CURSOR READ index id [COUNT count]`.
pub(super) fn read_cursor(
    call: &Call<'_>,
    cx: &mut Context<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    let count = match call.args_from(3) {
        [] => None,
        [_, _] if call.is(3, "count") => {
            Some(usize::try_from(call.integer(4)?).or(Err("ERR COUNT is negative"))?)
        }
        _ => return Err(Failure::SYNTAX),
    };
    let (owner, id) = cursor_of(call, cx)?.ok_or(NOT_FOUND)?;
    let protocol = writer_for(cx, out).protocol();
    out.raw(&routing::read(owner, id, count.filter(|count| *count > 0), protocol, cx)?);
    Ok(())
}

/// `FT.CURSOR DEL index id`.
pub(super) fn delete_cursor(
    call: &Call<'_>,
    cx: &mut Context<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    if !cursor_of(call, cx)?.is_some_and(|(owner, id)| routing::delete(&owner, id, cx)) {
        // Clients match on Redis's exact message, which has no `ERR` prefix.
        return Err("Cursor does not exist".into());
    }
    out.simple("OK");
    Ok(())
}
