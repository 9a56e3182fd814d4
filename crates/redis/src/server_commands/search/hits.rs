//! `FT.SEARCH`, and its reply in RESP2 and RESP3.

use collections::Keys as _;
use resp::{Protocol, Writer};
use search::{Hit, Part, Request};

use super::{args_of, check_level, existing, writer_for};
use crate::base::digits::count;
use crate::base::failure::Outcome;
use crate::call::Call;
use crate::connection::session::Context;
use crate::indexes::failure_of;
use crate::indexes::searching::ParsedSearch;
use crate::queries::{Inquiry, RunView};
use crate::run_state::keyspace::Keyspace;

/// The memory to reserve for a hit, as a multiple of its size. A hit is in memory twice: in the
/// answer, and in the reply.
const HIT_FACTOR: usize = 2;

fn parse<'c>(call: &'c Call<'_>, cx: &Inquiry<'_>) -> Outcome<ParsedSearch<'c>> {
    let search = ParsedSearch::new(existing(call, cx)?, args_of(call), call.cx.now_ms)?;
    search.request.check_public().map_err(|error| failure_of(&error))?;
    check_level(search.request.novelty(), cx)?;
    Ok(search)
}

fn memory_len(answer: &Part) -> usize {
    HIT_FACTOR * answer.hits.iter().map(Hit::memory_len).sum::<usize>()
}

/// `FT.SEARCH index query …`.
pub(super) fn search(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let search = parse(call, &cx.inquiry())?;
    let answer = search.run_on_connection(cx)?;
    cx.reserve(memory_len(&answer))?;
    write_answer(&answer, &search.request, &mut writer_for(cx, out));
    Ok(())
}

/// `FT.SEARCH` in a transaction or a script, whose uncommitted writes override the servers' data
/// (R88).
pub(super) fn search_in_run(
    view: &mut RunView<'_>,
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    let search = view.ask(call, keyspace, |cx| parse(call, cx))?;
    let answer = search.run_in_request(view, call, keyspace)?;
    keyspace.reserve_for_command(memory_len(&answer))?;
    write_answer(&answer, &search.request, out);
    Ok(())
}

fn write_answer(answer: &Part, request: &Request, out: &mut Writer<'_>) {
    let total = count(answer.total.try_into().unwrap_or(usize::MAX));
    let part_count = 1 + usize::from(request.has_scores) + usize::from(request.has_content);
    if out.protocol() == Protocol::Resp2 {
        out.array(1 + part_count * answer.hits.len());
        out.integer(total);
        answer.hits.iter().for_each(|hit| write_hit(hit, request, out, |_, _| {}));
        return;
    }
    out.map(5);
    out.simple("attributes");
    out.array(0);
    out.simple("format");
    out.simple("STRING");
    out.simple("results");
    out.array(answer.hits.len());
    for hit in &answer.hits {
        out.map(part_count + 1);
        write_hit(hit, request, out, |out, name| out.simple(name));
        out.simple("values");
        out.array(0);
    }
    out.simple("total_results");
    out.integer(total);
    out.simple("warning");
    out.array(0);
}

/// Writes the parts of a hit. `label` writes the name of each, if the protocol has names.
fn write_hit(
    hit: &Hit<'_>,
    request: &Request,
    out: &mut Writer<'_>,
    label: fn(&mut Writer<'_>, &str),
) {
    label(out, "id");
    out.bulk(&hit.key);
    if request.has_scores {
        label(out, "score");
        out.double(&hit.score.to_string());
    }
    if request.has_content {
        label(out, "extra_attributes");
        out.map(hit.content.len());
        for (name, value) in &hit.content {
            out.bulk(name);
            match value {
                Some(value) => out.bulk(value),
                None => out.null(),
            }
        }
    }
}
