//! Commands about all keys: `SCAN`, `KEYS`, `DBSIZE`, `RANDOMKEY`, `FLUSHALL`. They cover the whole
//! cluster.
//!
//! A scan returns every key that exists throughout the scan, regardless of concurrent writes, and
//! even while servers join and leave. Keys that the user may not read are left out.

use std::ops::ControlFlow;
use std::sync::Arc;

use bitcask::reserved::clearing_of;
use bitcask::{SLOT_COUNT, ScanHash};
use eviction::Databases;
use record_names::cursors::{at_scan_hash, scan_hash_in};
use resp::Writer;

use crate::base::digits::count;
use crate::base::failure::{Failure, Outcome, RESULT_GONE};
use crate::base::flag::Flag::{Fast, ReadOnly, Write};
use crate::base::flag::{Flag, Group};
use crate::base::glob;
use crate::base::memory_limits::request_len_max;
use crate::call::{Call, CallContext};
use crate::command::Run::Session;
use crate::command::{Command, command};
use crate::connection::session::Context;
use crate::host::{CURSOR_END, KeyPage, KeySearch, Retries, Servers};
use crate::indexes;
use crate::queries::Inquiry;
use crate::queries::keys::{PAGE_COUNT, ScanOptions, keep_type, walk, write_cursor, write_keys};
use crate::requests::run::CLEAR;
use crate::run_state::request::{KEY_COUNT_MAX, Request};

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("dbsize", 1, &[ReadOnly, Fast], (0, 0, 0), Session(dbsize), Group::Server.since("1.0.0"), "Counts the keys").with(Flag::AllKeys).query(|view, call, keyspace, out| view.dbsize(call, keyspace, out)),
    command("flushall", -1, &[Write], (0, 0, 0), Session(flushall), Group::Server.since("1.0.0"), "Deletes all keys of all databases").with_all(&[Flag::AllKeys, Flag::AllDatabases]),
    command("flushdb", -1, &[Write], (0, 0, 0), Session(flushdb), Group::Server.since("1.0.0"), "Deletes all keys of the database").with(Flag::AllKeys),
    command("keys", 2, &[ReadOnly], (0, 0, 0), Session(keys), Group::Generic.since("1.0.0"), "Returns all keys that match a pattern").with_all(&[Flag::AllKeys, Flag::NeedsRead]).query(|view, call, keyspace, out| view.keys(call, keyspace, out)),
    command("randomkey", 1, &[ReadOnly], (0, 0, 0), Session(randomkey), Group::Generic.since("1.0.0"), "Returns any key").with_all(&[Flag::AllKeys, Flag::NeedsRead]).query(|view, call, keyspace, out| view.randomkey(call, keyspace, out)),
    command("scan", -2, &[ReadOnly], (0, 0, 0), Session(scan), Group::Generic.since("2.8.0"), "Returns the keys in parts").with_all(&[Flag::AllKeys, Flag::NeedsRead]).query(|view, call, keyspace, out| view.scan(call, keyspace, out)),
];

/// A flush of database 0 deletes up to this many keys one by one. With more keys, it clears the
/// slots instead.
const DELETED_COUNT_MAX: usize = 50_000;

/// The corresponding limit for other databases, whose keys cost more to delete. Clearing every slot
/// takes about as long.
const DELETED_ELSEWHERE_COUNT_MAX: usize = 10_000;

/// On a server with little spare memory, a page of keys may take `1 / PAGE_PART` of a request's
/// limit.
const PAGE_PART: usize = 4;
const PAGE_COUNT_MIN: usize = 16;

/// The memory overhead of a listed key.
const KEY_HEAD_LEN: usize = 32;

/// The memory that a key of ordinary length takes while its page is fetched.
const USUAL_KEY_LEN: usize = 128;

/// The memory to reserve for a key, as a multiple of its size. A key that is kept is in memory
/// twice: in the list, and in the reply.
const KEPT_FACTOR: usize = 2;

/// Passes the pages of a database's keys to `take`, like [`walk`], and reserves their memory first.
/// `take` returns the total size of the keys that it has kept so far.
fn walk_within_memory(
    cx: &mut Context<'_>,
    mut search: KeySearch<'_>,
    mut take: impl FnMut(KeyPage) -> ControlFlow<usize, usize>,
) -> Outcome<()> {
    let mut kept_len = 0;
    while search.cursor < CURSOR_END {
        cx.reserve(KEPT_FACTOR * kept_len + search.count * USUAL_KEY_LEN)?;
        let mut taken = ControlFlow::Break(kept_len);
        walk(&mut cx.inquiry(), search, |page| {
            search.cursor = if page.next == 0 { CURSOR_END } else { page.next };
            taken = take(page);
            ControlFlow::Break(())
        })?;
        let (ControlFlow::Break(len) | ControlFlow::Continue(len)) = taken;
        kept_len = len;
        if taken.is_break() {
            break;
        }
    }
    cx.reserve(KEPT_FACTOR * kept_len)
}

/// Moves the keys that match a pattern to `found`, and returns their size in memory.
fn keep_matching(keys: Vec<Vec<u8>>, pattern: Option<&[u8]>, found: &mut Vec<Vec<u8>>) -> usize {
    let old_count = found.len();
    found.extend(keys.into_iter().filter(|key| pattern.is_none_or(|it| glob::matches(it, key))));
    found.iter().skip(old_count).map(|key| KEY_HEAD_LEN + key.len()).sum()
}

/// Returns `count`, or less if the server lacks the memory to fetch that many keys of maximum
/// length.
fn affordable_count(count: usize, cx: CallContext) -> usize {
    let key_len_max = cx.key_len_max.saturating_add(KEY_HEAD_LEN);
    count.min((request_len_max() / PAGE_PART / key_len_max).max(PAGE_COUNT_MIN))
}

fn dbsize(_: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    out.integer(count(cx.servers().key_count(cx.session.cx.database)?));
    Ok(())
}

fn scan(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let ScanOptions { cursor, count, pattern, kind } = ScanOptions::parse(call)?;
    let count = affordable_count(count, call.cx);
    let (mut found, mut found_len, mut seen_count, mut next) = (Vec::new(), 0, 0, 0);
    let needle = glob::needle_of(pattern.unwrap_or_default());
    let search = KeySearch { database: call.cx.database, cursor, count, needle };
    walk_within_memory(cx, search, |page| {
        seen_count += page.keys.len() + page.skipped_count;
        next = page.next;
        found_len += keep_matching(page.keys, pattern, &mut found);
        if seen_count >= count {
            ControlFlow::Break(found_len)
        } else {
            ControlFlow::Continue(found_len)
        }
    })?;
    if let Some(kind) = kind {
        keep_type(&mut found, kind, call, |reads| cx.connection.execute(reads, Retries::Usual))?;
    }
    out.array(2);
    write_cursor(next, out);
    write_keys(&found, out);
    Ok(())
}

fn keys(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let mut found = Vec::new();
    let mut found_len = 0;
    let len_max = request_len_max();
    let count = affordable_count(PAGE_COUNT, call.cx);
    let needle = glob::needle_of(call.arg(1));
    let search = KeySearch { database: call.cx.database, cursor: 0, count, needle };
    walk_within_memory(cx, search, |page| {
        found_len += keep_matching(page.keys, Some(call.arg(1)), &mut found);
        // The command is going to be refused, so its keys need no reservation.
        if found_len > len_max { ControlFlow::Break(0) } else { ControlFlow::Continue(found_len) }
    })?;
    if found_len > len_max {
        return Err("OOM these keys need more memory than --max-memory leaves; use SCAN".into());
    }
    write_keys(&found, out);
    Ok(())
}

fn randomkey(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    match random_key(&mut cx.inquiry(), call.cx)? {
        Some(key) => out.bulk(key),
        None => out.null(),
    }
    Ok(())
}

/// Returns a random key. A pinned database is sampled. Otherwise the key comes from the first
/// non-empty slot, starting at a random slot.
fn random_key(cx: &mut Inquiry<'_>, of: CallContext) -> Outcome<Option<Vec<u8>>> {
    cx.check_database(of.database)?;
    if let Some(key) = cx.servers.sample_key(of.database)?.filter(|key| cx.may_read(key)) {
        return Ok(Some(key));
    }
    let mut first_from = |cursor| {
        let mut found = None;
        walk(cx, KeySearch { database: of.database, cursor, count: 1, needle: b"" }, |page| {
            found = fastrand::choice(page.keys).map(|key| (key, page.next));
            if found.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        Outcome::Ok(found)
    };
    for from in [of.scan_order.slot_start(fastrand::u64(..CURSOR_END)), 0] {
        let Some((key, next)) = first_from(from)? else { continue };
        if scan_hash_in(next).is_none() {
            return Ok(Some(key));
        }
        // The page covers only the beginning of a large slot, so prefer a key from a random
        // position inside the slot.
        let inside = first_from(at_scan_hash(next, ScanHash(fastrand::u32(..))))?;
        return Ok(Some(inside.map_or(key, |(key, _)| key)));
    }
    Ok(None)
}

fn flushall(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    flush(call, Databases(call.cx.numbering.mask()), cx).map(|()| out.simple("OK"))
}

fn flushdb(call: &Call<'_>, cx: &mut Context<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    flush(call, Databases(1 << call.cx.database), cx).map(|()| out.simple("OK"))
}

fn flush(call: &Call<'_>, databases: Databases, cx: &mut Context<'_>) -> Outcome<()> {
    match call.args_from(1) {
        [] => {}
        [mode] if is_flush_mode(mode) => {}
        _ => return Err(Failure::SYNTAX),
    }
    log_flush(call, cx);
    delete_all_keys(databases, call.cx, cx)
}

/// Deletes all keys of `databases`, slot by slot. Keys that other clients write meanwhile may
/// survive.
pub(crate) fn delete_all_keys(
    databases: Databases,
    call_cx: CallContext,
    cx: &mut Context<'_>,
) -> Outcome<()> {
    delete_or_clear(databases, usize::MAX, call_cx, cx)
}

/// Deletes all keys of `databases`, by clearing the slots of any database with over
/// `deleted_count_max` keys. Clearing frees the keys' memory at once, while a deleted key keeps its
/// memory until a merge.
pub(crate) fn delete_or_clear(
    databases: Databases,
    deleted_count_max: usize,
    call_cx: CallContext,
    cx: &mut Context<'_>,
) -> Outcome<()> {
    // As in Redis, the indexes are dropped too. Drop them first, so that they need not process the
    // deletes.
    indexes::changes::drop_all(databases.0, call_cx, cx)?;
    cx.invalidate_all(databases);
    let shared = Arc::clone(&cx.session.shared);
    let _turn = shared.flush_turn.take();
    let mut has_deleted = false;
    let flushed = databases.iter().try_for_each(|database| {
        let cleared = CallContext { database, ..call_cx };
        let count_max = if database == 0 { DELETED_COUNT_MAX } else { DELETED_ELSEWHERE_COUNT_MAX };
        match (database, cx.servers().key_count(database)?) {
            (1.., 0) => Ok(()),
            (_, key_count) if key_count > count_max.min(deleted_count_max) => {
                check_replies(&clear_slots(cleared, cx), &mut has_deleted)
            }
            _ => delete_keys(cleared, cx, &mut has_deleted),
        }
    });
    flushed.map_err(|failure| after_deletes(failure, has_deleted))
}

/// Logs who deletes all keys. Call this before the flush, because a flush that fails may have
/// deleted some keys.
fn log_flush(call: &Call<'_>, cx: &Context<'_>) {
    let what = if call.command.is(Flag::AllDatabases) {
        "FLUSHALL".to_owned()
    } else {
        format!("FLUSHDB of database {}", call.cx.database)
    };
    cx.session.login.log(access::Act::new(what).deleting());
}

/// Writes one record to each slot, which deletes all of the slot's keys in one database.
fn clear_slots(cleared: CallContext, cx: &mut Context<'_>) -> Vec<Vec<u8>> {
    let slot_count = cx.servers().status().slot_count();
    let positions = (0..SLOT_COUNT).step_by(usize::from(SLOT_COUNT / slot_count));
    let positions: Vec<_> = positions.map(|position| position.to_string()).collect();
    // The key of a `CLEAR` already names its database, so run the calls in database 0, which adds
    // no prefix.
    let key = clearing_of(cleared.database);
    let unnamed = CallContext { database: 0, ..cleared };
    let calls = positions.iter().map(|it| Call::of(&CLEAR, [key, it.as_bytes()], unnamed));
    cx.connection.execute(calls.map(Request::of).collect(), Retries::Usual)
}

/// Lists the keys, and deletes them.
fn delete_keys(cleared: CallContext, cx: &mut Context<'_>, has_deleted: &mut bool) -> Outcome<()> {
    let del = cleared.table.find(b"del").ok_or(Failure::SYNTAX)?;
    let count = affordable_count(PAGE_COUNT, cleared);
    let mut search = KeySearch { database: cleared.database, cursor: 0, count, needle: b"" };
    while search.cursor < CURSOR_END {
        let page = cx.servers().keys_from(search)?;
        // Clear the slots instead if the listing has skipped keys. Such keys date from the
        // database's former placement, and no `DEL` can name them (R106).
        if page.skipped_count > 0 {
            return check_replies(&clear_slots(cleared, cx), has_deleted);
        }
        search.cursor = if page.next == 0 { CURSOR_END } else { page.next };
        let parts =
            by_slot(&page.keys, cleared, cx.servers()).flat_map(|keys| keys.chunks(KEY_COUNT_MAX));
        // Lift the limit on key length: a stored key may be longer than this server lets clients
        // write.
        let unlimited = CallContext { key_len_max: usize::MAX, ..cleared };
        let deletes = parts
            .map(|keys| {
                let call = Call::of(del, keys.iter().map(Vec::as_slice), unlimited);
                let mut request = Request::of(call);
                request.must_be_synced = true;
                request
            })
            .collect();
        check_replies(&cx.connection.execute(deletes, Retries::Usual), has_deleted)?;
    }
    Ok(())
}

/// Returns the first error among the replies to deletes, and records whether any delete succeeded.
pub(super) fn check_replies(replies: &[Vec<u8>], has_deleted: &mut bool) -> Outcome<()> {
    *has_deleted |= replies.iter().any(|reply| !reply.starts_with(b"-"));
    let errors = replies.iter().filter_map(|reply| reply.strip_prefix(b"-"));
    // Ignore `RESULT_GONE`: a delete whose count was lost in a failover has still been executed.
    match errors.map(<[u8]>::trim_ascii).find(|error| *error != RESULT_GONE.as_bytes()) {
        Some(error) => Err(String::from_utf8_lossy(error).into_owned().into()),
        None => Ok(()),
    }
}

/// Groups the keys of a page by slot. The keys already arrive in slot order.
fn by_slot<'k>(
    mut keys: &'k [Vec<u8>],
    cx: CallContext,
    servers: &dyn Servers,
) -> impl Iterator<Item = &'k [Vec<u8>]> {
    std::iter::from_fn(move || {
        let slot = servers.slot_of(&cx.name(keys.first()?));
        keys.split_off(..keys.partition_point(|key| servers.slot_of(&cx.name(key)) == slot))
    })
}

/// Returns whether an argument is `SYNC` or `ASYNC`, which mean the same here.
pub(crate) fn is_flush_mode(mode: &[u8]) -> bool {
    mode.eq_ignore_ascii_case(b"sync") || mode.eq_ignore_ascii_case(b"async")
}

/// Returns the error of a command that deletes keys in parts. After a partial delete, the error
/// must not suggest that nothing was done.
pub fn after_deletes(failure: Failure, has_deleted: bool) -> Failure {
    if has_deleted {
        format!("ERR only some of the keys were deleted: {}", failure.0).into()
    } else {
        failure
    }
}
