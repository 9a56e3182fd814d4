//! `XREAD` and `XREADGROUP`. Their handler makes one try, and never waits.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Range;
use std::time::Duration;

use collections::collection::Database;
use collections::stream::entries::{Stream, first, write_entry};
use collections::stream::group::{Consumer, Group, Pending};
use collections::stream::id::Id;
use collections::tree::Order;
use resp::{Protocol, Reply, Writer, read_reply};

use super::limit;
use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag;
use crate::base::memory_limits::REPLY_LEN_MAX;
use crate::call::{Call, CallContext};
use crate::command::Wait;
use crate::host::{Connection, Retries};
use crate::run_state::keyspace::too_long;
use crate::run_state::request::Request;

const ONLY_WITHOUT_GROUP: &str = "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by specifying a proper ID, or use the > ID to get new messages. The $ ID would just return an empty result set.";
const ONLY_WITH_GROUP: &str = "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.";

/// The id that represents `>`: the entries that have not been delivered to any consumer.
const NEW: Id = Id::MAX;

/// Maximum clock skew between two servers: each is within a second of the median (R29).
const SKEW_MS_MAX: u64 = 2000;

/// The minimum and the maximum interval between two writes that only record that a consumer is
/// alive.
const POLL_PERIOD_MS_MIN: u64 = 1000;
const POLL_PERIOD_MS_MAX: u64 = 60_000;

#[derive(Default)]
struct Options {
    wait: Option<Wait>,
    count: usize,
    /// The position of the group's name. The consumer's name follows it.
    group: Option<usize>,
    is_unacknowledged: bool,
    /// The positions of the keys. Their ids follow.
    keys: Range<usize>,
}

impl Options {
    fn parse(call: &Call<'_>) -> Outcome<Self> {
        let (mut options, mut index) = (Self::default(), 1);
        let needs_group = call.command.is(Flag::Write);
        let check = |option| match needs_group {
            true => Ok(()),
            false => Err(format!(
                "ERR The {option} option is only supported by XREADGROUP. You called XREAD instead."
            )),
        };
        while !call.is_option(index, "streams") {
            index += if call.is_option(index, "block") {
                options.wait = Some(wait_in_ms(call, index + 1)?);
                2
            } else if call.is_option(index, "count") {
                options.count = call.clamped(index + 1)?;
                2
            } else if call.is(index, "group") && index + 2 < call.args.len() {
                options.group = check("GROUP").map(|()| Some(index + 1))?;
                3
            } else if call.is(index, "noack") {
                options.is_unacknowledged = check("NOACK").map(|()| true)?;
                1
            } else {
                return Err(Failure::SYNTAX);
            };
        }
        match call.args_from(index + 1).len() {
            count if count % 2 == 1 => {
                let (name, symbol) = if needs_group { ("xreadgroup", '>') } else { ("xread", '$') };
                Err(format!("ERR Unbalanced '{name}' list of streams: for each stream key an ID or '{symbol}' must be specified.").into())
            }
            _ if needs_group && options.group.is_none() => {
                Err("ERR Missing GROUP option for XREADGROUP".into())
            }
            count => Ok(Self { keys: index + 1..index + 1 + count / 2, ..options }),
        }
    }

    /// Returns the id after which the stream with the key at `index` is read.
    fn id_for(&self, call: &Call<'_>, index: usize, stream: &Stream<'_>) -> Outcome<Id> {
        match (call.arg(index + self.keys.len()), self.group) {
            (_, Some(group)) if stream.group(call.arg(group)).is_none() => {
                let (key, group) = (call.shown(index), call.shown(group));
                Err(format!("NOGROUP No such key '{key}' or consumer group '{group}' in XREADGROUP with GROUP option").into())
            }
            (b"$", None) => Ok(stream.last_id),
            (b"$", Some(_)) => Err(ONLY_WITHOUT_GROUP.into()),
            (b"+", Some(_)) => Err(ONLY_WITHOUT_GROUP.replace('$', "+").into()),
            (b"+", None) => {
                let before_last = stream.len().checked_sub(2).and_then(|index| stream.id_at(index));
                Ok(before_last.unwrap_or(Id::MIN))
            }
            (b">", None) => Err(ONLY_WITH_GROUP.into()),
            (b">", Some(_)) => Ok(NEW),
            (text, _) => Id::parse(text),
        }
    }
}

fn wait_in_ms(call: &Call<'_>, index: usize) -> Outcome<Wait> {
    match call.integer(index).map(u64::try_from) {
        Err(_) => Err("ERR timeout is not an integer or out of range".into()),
        Ok(Err(_)) => Err("ERR timeout is negative".into()),
        Ok(Ok(0)) => Ok(Wait::Forever),
        Ok(Ok(ms)) if i64::try_from(ms + call.cx.now_ms).is_err() => {
            Err("ERR timeout is out of range".into())
        }
        Ok(Ok(ms)) => Ok(Wait::For(Duration::from_millis(ms))),
    }
}

pub(super) fn keys(call: &Call<'_>) -> Range<usize> {
    Options::parse(call).map_or(0..0, |options| options.keys)
}

pub(super) fn wait(call: &Call<'_>) -> Outcome<Option<Wait>> {
    Options::parse(call).map(|options| options.wait)
}

impl Call<'_> {
    /// Returns the group of an `XREADGROUP`; `None` for an `XREAD`.
    pub(crate) fn consumer_group(&self) -> Option<&[u8]> {
        Some(self.arg(Options::parse(self).ok()?.group?))
    }
}

/// Replaces each `$` with the id of its stream's last entry.
pub(super) fn pin(
    call: &mut Call<'_>,
    arrived_at_ms: u64,
    connection: &mut dyn Connection,
) -> Outcome<()> {
    let keys = Options::parse(call)?.keys;
    for (key, id) in keys.clone().zip(keys.end..) {
        if call.arg(id) == b"$" {
            let args = [b"xrevrange", call.arg(key), b"+", b"-", b"count", b"1"].map(Into::into);
            let last = Request::of(Call::parse(args.into(), call.cx)?);
            let mut last_id =
                first_id_in(&connection.execute(vec![last], Retries::Brief).concat())?;
            // After an outage, the query above may be answered long after the command arrived, and
            // a writer may have added an entry meanwhile. If the last id dates from that wait, its
            // entry is new to the client, so read from the start of the wait instead.
            let new_from_ms = arrived_at_ms + SKEW_MS_MAX;
            if call.cx.now_ms > new_from_ms {
                let new_until_ms = connection.wait(&mut || {}) + SKEW_MS_MAX;
                if (new_from_ms..new_until_ms).contains(&Id::parse(&last_id)?.ms()) {
                    last_id = new_from_ms.to_string().into_bytes();
                }
            }
            call.args.get_mut(id).into_iter().for_each(|arg| *arg = last_id.clone().into());
        }
    }
    Ok(())
}

fn first_id_in(reply: &[u8]) -> Outcome<Vec<u8>> {
    let mut reply = read_reply(reply).ok().flatten().map(|(reply, _)| reply);
    while let Some(Reply::Array(items)) = reply {
        reply = items.into_iter().next();
    }
    match reply {
        Some(Reply::Error(text)) => Err(String::from_utf8_lossy(text).into_owned().into()),
        Some(Reply::Bulk(id)) => Ok(id.to_vec()),
        _ => Ok(b"0".to_vec()),
    }
}

pub(super) fn read(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let (options, mut streams, mut wanted) = (Options::parse(call)?, BTreeMap::new(), Vec::new());
    for index in options.keys.clone() {
        let stream = match streams.entry(call.arg(index)) {
            Entry::Occupied(opened) => opened.into_mut(),
            Entry::Vacant(place) => place.insert(Stream::open(db, call.arg(index))?),
        };
        wanted.push((call.arg(index), options.id_for(call, index, stream)?));
    }
    let (mut bytes, mut count) = (Vec::new(), 0);
    for (key, id) in wanted {
        let Some(stream) = streams.get_mut(key) else { continue };
        let (begin, mut part) = (bytes.len(), Writer::new(&mut bytes, call.protocol()));
        if call.protocol() == Protocol::Resp2 {
            part.array(2);
        }
        part.bulk(key);
        match read_one(call, &options, (stream, id), &mut part)? {
            true if bytes.len() > REPLY_LEN_MAX => return Err(too_long()),
            true => count += 1,
            false => bytes.truncate(begin),
        }
    }
    match call.protocol() {
        _ if count == 0 => out.null_array(),
        Protocol::Resp2 => out.array(count),
        Protocol::Resp3 => out.map(count),
    }
    out.raw(&bytes);
    streams.into_values().try_for_each(|stream| stream.save(db))
}

/// Records that a consumer has asked for entries, even if it finds none. To save writes, a blocked
/// consumer is recorded only about once per wait, although each wait makes many tries.
pub(super) fn note_poll(
    call: &Call<'_>,
    stream: &mut Stream<'_>,
    group: &Group,
    consumer: &[u8],
    wait: Option<Wait>,
) -> Outcome<()> {
    let wait_ms = match wait {
        None => 0,
        Some(Wait::For(limit)) => u64::try_from(limit.as_millis()).unwrap_or(u64::MAX),
        Some(Wait::Forever) => u64::MAX,
    };
    let period_ms = wait_ms.clamp(POLL_PERIOD_MS_MIN, POLL_PERIOD_MS_MAX);
    stream.see_idle_consumer(group, consumer, call.cx.now_ms, period_ms)
}

/// Writes the entries of one stream, and returns whether the stream belongs in the reply.
fn read_one(
    call: &Call<'_>,
    options: &Options,
    (stream, id): (&mut Stream<'_>, Id),
    out: &mut Writer<'_>,
) -> Outcome<bool> {
    let (count, now_ms) = (limit(options.count), call.cx.now_ms);
    let found = options.group.and_then(|at| Some((stream.group(call.arg(at))?, call.arg(at + 1))));
    if let Some((group, consumer)) = &found
        && let Some(start) = id.next()
    {
        let owned = first(stream.pending_between((group, Some(consumer)), start..=Id::MAX), count);
        if !owned.is_empty() || stream.consumer(group, consumer).is_none() {
            let all = stream.pending_at(group, owned);
            deliver_again(stream, (group, all), now_ms, out);
            stream.see_consumer(group, consumer, now_ms)?;
        } else {
            note_poll(call, stream, group, consumer, None)?;
            out.array(0);
        }
        return Ok(true);
    }
    let range = stream.after(found.as_ref().map_or(id, |(group, _)| group.last_id), count);
    stream.write_entries(range.clone(), Order::Ascending, out);
    match found {
        None => {}
        Some((group, consumer)) if range.is_empty() => {
            note_poll(call, stream, &group, consumer, options.wait)?;
        }
        Some((group, consumer)) if options.is_unacknowledged => {
            stream.see_consumer(&group, consumer, now_ms)?;
            deliver(stream, (group, None), range.clone(), &call.cx)?;
        }
        Some((group, consumer)) => {
            stream.put_consumer(&group, &Consumer::active(consumer, now_ms))?;
            deliver(stream, (group, Some(consumer)), range.clone(), &call.cx)?;
        }
    }
    Ok(!range.is_empty())
}

/// Advances a group past new entries, which become pending if `owner` is given.
fn deliver(
    stream: &mut Stream<'_>,
    (mut group, owner): (Group, Option<&[u8]>),
    range: Range<usize>,
    cx: &CallContext,
) -> Outcome<()> {
    let now_ms = cx.now_ms;
    let extent = stream.extent();
    let mut ids = Vec::new();
    stream.trees.main.pass(range, |key, _| ids.push(Id::ending(key)));
    for id in ids {
        group.read_count = extent.read_count_with(&group, id);
        group.last_id = id;
        if let Some(consumer) = owner.map(<[u8]>::to_vec) {
            let pending = Pending { id, delivered_at_ms: now_ms, delivery_count: 1, consumer };
            stream.put_pending(&group, &pending);
        }
    }
    stream.put_group(&group)
}

/// Writes pending entries again, and increments the delivery count of those that still exist.
fn deliver_again(
    stream: &mut Stream<'_>,
    (group, all): (&Group, Vec<Pending>),
    now_ms: u64,
    out: &mut Writer<'_>,
) {
    out.array(all.len());
    for pending in all {
        let (fields, delivery_count) = (stream.fields_of(pending.id), pending.delivery_count + 1);
        write_entry(pending.id, fields.as_deref(), out);
        if let Some(fields) = fields {
            stream.trees.collect(fields.len());
            stream.put_pending(
                group,
                &Pending { delivered_at_ms: now_ms, delivery_count, ..pending },
            );
        }
    }
}
