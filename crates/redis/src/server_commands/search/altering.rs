//! The commands that change the definition of an index: `FT.ALTER`, `FT.ALIASADD`, `FT.ALIASUPDATE`
//! and `FT.ALIASDEL` (R174).
//!
//! A change is retried if its reply is lost. So each command first checks for conflicts, and the
//! change itself then tolerates finding its own effect.
//!
//! The errors have no `ERR` prefix, because client libraries compare them with Redis's.

use std::sync::Arc;
use std::time::{Duration, Instant};

use access::Act;
use resp::Writer;
use search::Schema;

use super::{args_of, check_level, find};
use crate::base::failure::Outcome;
use crate::call::Call;
use crate::connection::session::Context;
use crate::host::IndexQuestion;
use crate::indexes::{Definition, changes, failure_of};
use crate::waiters::clients::Alarm;

/// How long `FT.ALTER` waits for its fields to be indexed. This is less than the usual timeouts of
/// clients.
const BUILD_WAIT_MAX: Duration = Duration::from_secs(2);

/// The pause between two checks of the index during that wait. A server checks its memory every 10
/// ms.
const BUILD_PAUSE: Duration = Duration::from_millis(25);

const UNKNOWN_INDEX: &str = "Unknown index name";
const ALIAS_EXISTS: &str = "Alias already exists";

/// Logs a change, and replies.
fn log_and_reply(act: Act, call: &Call<'_>, cx: &Context<'_>, out: &mut Writer<'_>) {
    cx.session.login.log(act.then(format_args!("in database {}", call.cx.database)));
    out.simple("OK");
}

/// Returns a definition extended by the arguments of `FT.ALTER`.
fn extended(definition: &Definition, added: &[Vec<u8>]) -> Outcome<Definition> {
    definition.check()?;
    let args = [&definition.args, added].concat();
    let schema = Schema::parse(&Vec::from_iter(args.iter().map(Vec::as_slice)));
    let schema = Arc::new(schema.map_err(|error| failure_of(&error))?);
    Ok(Definition { args, schema, ..definition.clone() })
}

/// `FT.ALTER index SCHEMA ADD field …`.
pub(super) fn alter(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    check_level(Some("FT.ALTER"), &cx.inquiry())?;
    let old = find(call, &cx.inquiry())?.ok_or(UNKNOWN_INDEX)?;
    if call.is(2, "skipinitialscan") {
        return Err("ERR the option SKIPINITIALSCAN is not supported".into());
    } else if !call.is(2, "schema") {
        return Err("ALTER must be followed by SCHEMA".into());
    } else if !call.is(3, "add") {
        return Err("Unknown action passed to ALTER SCHEMA".into());
    }
    let added: Vec<_> = args_of(call).into_iter().map(<[u8]>::to_vec).collect();
    let new = extended(&old, &added)?;
    changes::change(call.cx.database, call.cx, cx, |definitions| {
        let present = definitions.iter_mut().find(|it| it.id == old.id).ok_or(UNKNOWN_INDEX)?;
        let later_args = present.args.get(old.args.len()..).unwrap_or_default();
        if !later_args.windows(added.len()).any(|args| args == added) {
            *present = Arc::new(extended(present, &added)?);
        }
        Ok(())
    })?;
    if is_unloaded_soon(&new, cx) {
        revert_fields(&old, &new, call, cx)?;
        let name = new.name.escape_ascii();
        let problem = "needs more memory than --max-memory leaves, so no field was added";
        return Err(format!("OOM the index {name} {problem}; it is built again").into());
    }
    log_and_reply(Act::new("FT.ALTER").quoting(&new.name), call, cx, out);
    Ok(())
}

/// Waits briefly until the primaries have indexed the new fields. Returns `true` if one of them has
/// unloaded the index instead.
fn is_unloaded_soon(definition: &Definition, cx: &mut Context<'_>) -> bool {
    let begun_at = Instant::now();
    let question = IndexQuestion { definition, permissions: None, hidden_keys: &[] };
    let mut was_built = false;
    while begun_at.elapsed() < BUILD_WAIT_MAX
        && let Ok(summary) = cx.servers().caches().indexes().summary(question)
    {
        // A server checks its memory shortly after the build, and may unload the index then. So
        // wait for one more check after the build has finished.
        if summary.is_unloaded || (was_built && summary.unfinished_count == 0) {
            return summary.is_unloaded;
        }
        was_built = summary.unfinished_count == 0;
        cx.connection.await_alarm(&Alarm::default(), BUILD_PAUSE);
    }
    false
}

/// Reverts an index to its `old` fields, since it would otherwise stay unloaded forever. The
/// reverted index gets a new id, because the revision of an id never decreases.
fn revert_fields(
    old: &Definition,
    new: &Definition,
    call: &Call<'_>,
    cx: &mut Context<'_>,
) -> Outcome<()> {
    let id = fastrand::u64(..);
    changes::change(call.cx.database, call.cx, cx, |definitions| {
        match definitions.iter_mut().find(|it| it.id == new.id) {
            Some(present) if present.args == new.args => {
                *present =
                    Arc::new(Definition { id, aliases: present.aliases.clone(), ..old.clone() });
                Ok(())
            }
            Some(_) => {
                Err("OOM the fields are added, but the index no longer fits into memory".into())
            }
            None => Ok(()),
        }
    })
}

/// What a command does with an alias that belongs to another index.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Taken {
    Refuse,
    Move,
}

/// Gives the alias in argument 1 to the index in argument 2. The same write removes the alias from
/// any other index, so every search finds one of the two indexes.
fn set_alias(call: &Call<'_>, cx: &mut Context<'_>, taken: Taken) -> Outcome<()> {
    let alias = call.arg(1);
    changes::change(call.cx.database, call.cx, cx, |definitions| {
        if !definitions.iter().any(|it| it.name == call.arg(2)) {
            return Err("Unknown index name (or name is an alias itself)".into());
        }
        for definition in definitions {
            if definition.name == alias {
                return Err("Alias conflicts with an existing index name".into());
            } else if definition.name == call.arg(2) {
                Arc::make_mut(definition).aliases.insert(alias.to_vec());
            } else if definition.aliases.contains(alias) {
                if taken == Taken::Refuse {
                    return Err(ALIAS_EXISTS.into());
                }
                Arc::make_mut(definition).aliases.remove(alias);
            }
        }
        Ok(())
    })
}

/// Returns whether argument 1 is an alias.
fn is_alias(call: &Call<'_>, cx: &Context<'_>) -> Outcome<bool> {
    Ok(find(call, &cx.inquiry())?.is_some_and(|definition| definition.name != call.arg(1)))
}

/// `FT.ALIASADD alias index`.
pub(super) fn add_alias(
    call: &Call<'_>,
    cx: &mut Context<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    check_level(Some("FT.ALIASADD"), &cx.inquiry())?;
    if is_alias(call, cx)? {
        return Err(ALIAS_EXISTS.into());
    }
    set_alias(call, cx, Taken::Refuse)?;
    log_and_reply(Act::new("FT.ALIASADD").quoting(call.arg(1)).quoting(call.arg(2)), call, cx, out);
    Ok(())
}

/// `FT.ALIASUPDATE alias index`.
pub(super) fn update_alias(
    call: &Call<'_>,
    cx: &mut Context<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    check_level(Some("FT.ALIASUPDATE"), &cx.inquiry())?;
    set_alias(call, cx, Taken::Move)?;
    log_and_reply(
        Act::new("FT.ALIASUPDATE").quoting(call.arg(1)).quoting(call.arg(2)),
        call,
        cx,
        out,
    );
    Ok(())
}

/// `FT.ALIASDEL alias`.
pub(super) fn delete_alias(
    call: &Call<'_>,
    cx: &mut Context<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    if !is_alias(call, cx)? {
        return Err("Alias does not exist".into());
    }
    changes::change(call.cx.database, call.cx, cx, |definitions| {
        for definition in definitions.iter_mut().filter(|it| it.aliases.contains(call.arg(1))) {
            Arc::make_mut(definition).aliases.remove(call.arg(1));
        }
        Ok(())
    })?;
    log_and_reply(Act::new("FT.ALIASDEL").quoting(call.arg(1)), call, cx, out);
    Ok(())
}
