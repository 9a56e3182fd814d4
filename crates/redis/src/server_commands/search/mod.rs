//! The search commands, `FT.*`.
//!
//! | file | what it does |
//! |---|---|
//! | `mod` | the rows; creates, lists and drops indexes |
//! | `altering` | `FT.ALTER` and the commands for aliases |
//! | `hits` | `FT.SEARCH`, also inside a request |
//! | `aggregation` | `FT.AGGREGATE`, `FT.HYBRID` and `FT.CURSOR` |
//! | `info` | `FT.INFO` |
//!
//! **Owns** no state.
//!
//! **May call** `indexes/`, `cursors/`, and what `server_commands/` may call.

mod aggregation;
mod altering;
mod hits;
mod info;

use std::sync::Arc;

use access::Act;
use resp::{Protocol, Writer};
use search::Schema;
use search::schema::KeyType;

use super::all_keys::{after_deletes, check_replies};
use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag::{AllKeys, DenyOom, NeedsRead, NoScript, ReadOnly, Write};
use crate::base::flag::{Flag, Group, Origin};
use crate::call::Call;
use crate::command::Run::Session;
use crate::command::{Command, command};
use crate::commands::keys::DELETE_TYPED;
use crate::connection::session::Context;
use crate::host::Retries;
use crate::indexes::searching::ParsedSearch;
use crate::indexes::{Aliases, Definition, SavedIndex, changes, failure_of};
use crate::queries::Inquiry;
use crate::run_state::request::Request;

const ORIGIN: Origin = Group::Search.since("8.0.0");

/// The flags of the commands that read an index. An index covers all keys of its database, as
/// `SCAN` does.
const READS: &[Flag] = &[AllKeys, NeedsRead];

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("ft._list", -1, &[ReadOnly], (0, 0, 0), Session(|call, cx, out| list(call, &cx.inquiry(), out)), ORIGIN, "Names the indexes of the database").with_all(READS).query(|view, call, keyspace, out| view.reply(list, call, keyspace, out)),
    command("ft.aggregate", -3, &[ReadOnly], (0, 0, 0), Session(aggregation::aggregate), ORIGIN, "Groups, transforms and sorts what a search finds").with_all(READS).query(aggregation::aggregate_in_run),
    command("ft.aliasadd", 3, &[Write, DenyOom, NoScript], (0, 0, 0), Session(altering::add_alias), ORIGIN, "Gives an index a further name").with(AllKeys),
    command("ft.aliasdel", 2, &[Write, NoScript], (0, 0, 0), Session(altering::delete_alias), ORIGIN, "Deletes an alias of an index").with(AllKeys),
    command("ft.aliasupdate", 3, &[Write, DenyOom, NoScript], (0, 0, 0), Session(altering::update_alias), ORIGIN, "Gives an index an alias, and takes that from any other").with(AllKeys),
    command("ft.alter", -5, &[Write, DenyOom, NoScript], (0, 0, 0), Session(altering::alter), ORIGIN, "Adds fields to an index").with(AllKeys),
    command("ft.create", -5, &[Write, DenyOom, NoScript], (0, 0, 0), Session(create), ORIGIN, "Creates an index of hashes or JSON documents").with(AllKeys),
    command("ft.cursor|del", 4, &[ReadOnly, NoScript], (0, 0, 0), Session(aggregation::delete_cursor), ORIGIN, "Deletes the cursor of an aggregation").with_all(READS),
    command("ft.cursor|read", -4, &[ReadOnly, NoScript], (0, 0, 0), Session(aggregation::read_cursor), ORIGIN, "Returns the next rows of an aggregation").with_all(READS),
    command("ft.dropindex", -2, &[Write, NoScript], (0, 0, 0), Session(drop_index), ORIGIN, "Drops an index, and with DD its documents").with(AllKeys),
    command("ft.hybrid", -7, &[ReadOnly], (0, 0, 0), Session(aggregation::hybrid), Group::Search.since("8.4.0"), "Combines a search by text with one by vector").with_all(READS).query(aggregation::hybrid_in_run),
    command("ft.info", 2, &[ReadOnly], (0, 0, 0), Session(|call, cx, out| info::info(call, &cx.inquiry(), &mut writer_for(cx, out))), ORIGIN, "Describes an index").with_all(READS).query(|view, call, keyspace, out| view.reply(info::info, call, keyspace, out)),
    command("ft.search", -3, &[ReadOnly], (0, 0, 0), Session(hits::search), ORIGIN, "Searches an index").with_all(READS).query(hits::search_in_run),
];

/// The number of documents that `DD` finds and deletes at once.
const DELETED_COUNT: &str = "2000";

/// Returns the index that argument 1 names, if the database has it.
fn find(call: &Call<'_>, cx: &Inquiry<'_>) -> Outcome<Option<Arc<Definition>>> {
    let catalog = cx.shared().indexes.read(cx.servers, call.cx)?;
    Ok(catalog.find(call.cx.database, call.arg(1)))
}

/// Returns the index that argument 1 names. Fails with a search's error if there is no such index.
fn existing(call: &Call<'_>, cx: &Inquiry<'_>) -> Outcome<Arc<Definition>> {
    let unknown = || format!("ERR No such index {:.128}", String::from_utf8_lossy(call.arg(1)));
    Ok(find(call, cx)?.ok_or_else(unknown)?)
}

/// Refuses an option that servers of version 0.1.16 do not know, while such servers may be running
/// (R48).
fn check_level(novelty: Option<&str>, cx: &Inquiry<'_>) -> Outcome<()> {
    if let Some(option) = novelty
        && !cx.caches().allows_new_searches()
    {
        let hint = "`kvclient cluster status` shows the level";
        return Err(format!("ERR {option} needs format level 10; {hint}").into());
    }
    Ok(())
}

/// Returns the writer for a reply of `FT.SEARCH` or `FT.INFO`. It writes RESP2 for Valkey's client
/// GLIDE, which speaks RESP3, but reads these replies only as the arrays that Valkey sends in both
/// protocols.
fn writer_for<'o>(cx: &Context<'_>, out: &'o mut Writer<'_>) -> Writer<'o> {
    let [library_name, _] = &cx.session.registration.info.library;
    let is_glide = library_name.starts_with(b"Glide");
    let protocol = if is_glide { Protocol::Resp2 } else { out.protocol() };
    Writer::new(out.buffer(), protocol)
}

/// Returns the arguments after the index's name.
fn args_of<'c>(call: &'c Call<'_>) -> Vec<&'c [u8]> {
    call.args_from(2).iter().map(|arg| &**arg).collect()
}

/// `FT._LIST [DEFINITIONS]`. The option is a Ringcask extension for `kvclient`, and returns the
/// [definitions](SavedIndex) instead of the names.
fn list(call: &Call<'_>, cx: &Inquiry<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let has_definitions = match call.args_from(1) {
        [] => false,
        [_] if call.is(1, "definitions") => true,
        _ => return Err(Failure::SYNTAX),
    };
    let catalog = cx.shared().indexes.read(cx.servers, call.cx)?;
    let database = call.cx.numbering.number_of(call.cx.database).unwrap_or(0);
    out.set(catalog.of_database(call.cx.database).count());
    for definition in catalog.of_database(call.cx.database) {
        if has_definitions {
            out.bulk(SavedIndex::of(Definition::clone(definition), database).to_source());
        } else {
            out.bulk(&definition.name);
        }
    }
    Ok(())
}

/// `FT.CREATE name … SCHEMA field …`.
fn create(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let args = args_of(call);
    let schema = Schema::parse(&args).map_err(|error| failure_of(&error))?;
    check_level(schema.novelty(), &cx.inquiry())?;
    let new = Arc::new(Definition {
        id: fastrand::u64(..),
        database: call.cx.database,
        name: call.arg(1).to_vec(),
        aliases: Aliases::new(),
        args: args.iter().map(|arg| arg.to_vec()).collect(),
        schema: Arc::new(schema),
        flaw: None,
    });
    changes::change(call.cx.database, call.cx, cx, |definitions| {
        match definitions.iter().find(|definition| definition.is_called(&new.name)) {
            None => definitions.push(Arc::clone(&new)),
            // An earlier try has stored the index, and its reply was lost.
            Some(known) if known.id == new.id => {}
            Some(known) if known.name == new.name => return Err("Index already exists".into()),
            Some(_) => return Err("Index already exists: an alias has this name".into()),
        }
        Ok(())
    })?;
    let act = Act::new("FT.CREATE").quoting(&new.name);
    cx.session.login.log(act.then(format_args!("in database {}", call.cx.database)));
    out.simple("OK");
    Ok(())
}

/// `FT.DROPINDEX name [DD]`.
fn drop_index(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let has_documents = match call.args_from(2) {
        [] => false,
        [_] if call.is(2, "dd") => true,
        _ => return Err("ERR FT.DROPINDEX has only the option DD".into()),
    };
    // Client libraries compare the whole text with Redis's, which has no `ERR` prefix.
    let definition = find(call, &cx.inquiry())?.ok_or("Unknown Index name")?;
    // Log first, because a command that fails may have deleted some documents.
    let act = Act::new("FT.DROPINDEX").quoting(&definition.name);
    let act = if has_documents { act.then("DD").deleting() } else { act };
    cx.session.login.log(act.then(format_args!("in database {}", call.cx.database)));
    let mut has_deleted = false;
    // Drop the definition last, so that a command that has failed can be repeated.
    let deleted = if has_documents {
        delete_documents(&definition, call, cx, &mut has_deleted)
    } else {
        Ok(())
    };
    deleted.map_err(|failure| after_deletes(failure, has_deleted))?;
    changes::change(call.cx.database, call.cx, cx, |definitions| {
        definitions.retain(|other| other.id != definition.id);
        Ok(())
    })?;
    out.simple("OK");
    Ok(())
}

/// Deletes the documents of an index. Documents that other clients write meanwhile may survive.
fn delete_documents(
    definition: &Arc<Definition>,
    call: &Call<'_>,
    cx: &mut Context<'_>,
    has_deleted: &mut bool,
) -> Outcome<()> {
    // Delete each key only if it has this type, because a key may get a value of another type
    // between the search and its deletion.
    let type_name = match definition.schema.key_type {
        KeyType::Hash => "hash",
        KeyType::Json => record_names::document::TYPE_NAME,
    };
    let args = ["*", "NOCONTENT", "LIMIT", "0", DELETED_COUNT].map(str::as_bytes);
    let mut search = ParsedSearch::new(Arc::clone(definition), args.into(), call.cx.now_ms)?;
    // Search without the user's read permissions: the user may write all keys, but perhaps not read
    // them.
    search.is_unrestricted = true;
    let mut left_count = u64::MAX;
    while left_count > 0 {
        let found = search.run_unclaimed(&cx.inquiry())?;
        // The count decreases in each round, so writers cannot keep the command running forever.
        left_count = left_count.min(found.total).saturating_sub(found.hits.len() as u64);
        let deletes = found.hits.iter().map(|hit| {
            let mut request =
                Request::of(Call::of(&DELETE_TYPED, [&*hit.key, type_name.as_bytes()], call.cx));
            request.must_be_synced = true;
            request
        });
        check_replies(&cx.connection.execute(deletes.collect(), Retries::Usual), has_deleted)?;
    }
    Ok(())
}
