//! Commands that list, acknowledge and claim pending entries. Argument 1 is the key, and 2 the group.

use collections::collection::Database;
use collections::stream::entries::{Stream, first, write_entry};
use collections::stream::group::{Consumer, Group, Pending};
use collections::stream::id::Id;
use resp::Writer;

use super::entries::parse_ids;
use super::read::note_poll;
use crate::base::digits::count;
use crate::base::failure::{Failure, Outcome};
use crate::base::memory_limits::REPLY_LEN_MAX;
use crate::call::Call;
use crate::run_state::keyspace::too_long;

/// `XAUTOCLAIM` examines up to this many entries for each entry that it may claim.
const ATTEMPT_COUNT: usize = 10;

/// The highest `COUNT` that Redis accepts for `XAUTOCLAIM`.
const CLAIM_COUNT_MAX: usize = usize::MAX / 32;

fn open<'d>(call: &Call<'_>, db: &'d Database<'_>) -> Outcome<(Stream<'d>, Group)> {
    let stream = Stream::open(db, call.key())?;
    let group = stream.group(call.arg(2)).ok_or_else(|| {
        format!("NOGROUP No such key '{}' or consumer group '{}'", call.shown(1), call.shown(2))
    })?;
    Ok((stream, group))
}

pub(super) fn xack(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let (mut stream, mut ids) = (Stream::open(db, call.key())?, Vec::new());
    if let Some(group) = stream.group(call.arg(2)) {
        ids = parse_ids(call.args_from(3))?;
        ids.retain(|id| stream.remove_pending(&group, *id));
    }
    out.integer(count(ids.len()));
    stream.save(db)
}

pub(super) fn xpending(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let (idle_ms_min, at) = match call.args.len() {
        3 => return open(call, db).map(|(stream, group)| write_summary(&stream, &group, out)),
        6..=9 if call.is(3, "idle") => (call.clamped(4)? as u64, 5),
        6..=9 => (0, 3),
        _ => return Err(Failure::SYNTAX),
    };
    call.args.get(at + 2).ok_or(Failure::SYNTAX)?;
    let (count, ids) = (call.clamped(at + 2)?, Id::parse_range(call.arg(at), call.arg(at + 1))?);
    let ((stream, group), now_ms) = (open(call, db)?, call.cx.now_ms);
    let range = stream.pending_between((&group, call.args.get(at + 3).map(|it| &**it)), ids);
    let range = if idle_ms_min == 0 { first(range, count) } else { range };
    let idle = stream.find_pending(&group, range, count, |it| it.idle_ms(now_ms) >= idle_ms_min);
    out.array(idle.len());
    idle.iter().for_each(|pending| write_pending(pending, true, pending.idle_ms(now_ms), out));
    Ok(())
}

/// Writes a pending entry, with `ms` as its time field.
pub(super) fn write_pending(pending: &Pending, has_consumer: bool, ms: u64, out: &mut Writer<'_>) {
    out.array(3 + usize::from(has_consumer));
    pending.id.write(out);
    if has_consumer {
        out.bulk(&pending.consumer);
    }
    [ms, pending.delivery_count].into_iter().for_each(|number| out.integer(number.cast_signed()));
}

fn write_summary(stream: &Stream<'_>, group: &Group, out: &mut Writer<'_>) {
    let all = stream.all_pending(group, None);
    out.array(4);
    out.integer(count(all.len()));
    for end in [all.clone().next(), all.clone().next_back()] {
        match end.and_then(|index| stream.trees.second.at(index)) {
            Some((key, _)) => Id::ending(&key).write(out),
            None => out.null(),
        }
    }
    if all.is_empty() {
        return out.null_array();
    }
    let count = |Consumer { name, .. }| (stream.all_pending(group, Some(&name)).len(), name);
    let owners: Vec<_> =
        stream.consumers(group).into_iter().map(count).filter(|it| it.0 > 0).collect();
    out.array(owners.len());
    for (count, name) in owners {
        out.array(2);
        out.bulk(name);
        out.bulk(count.to_string());
    }
}

/// Transfers pending entries to the consumer in argument 3, and collects the items of the reply.
#[derive(Default)]
struct Claim {
    idle_ms_min: u64,
    delivered_at_ms: u64,
    delivery_count: Option<u64>,
    is_forced: bool,
    has_only_ids: bool,
    last_id: Id,
    reply: Vec<u8>,
    claimed_count: usize,
}

impl Claim {
    fn new(call: &Call<'_>) -> Outcome<Self> {
        let name = call.command.name.to_uppercase();
        let idle_ms_min =
            call.clamped(4).or(Err(format!("ERR Invalid min-idle-time argument for {name}")))?;
        Ok(Self {
            idle_ms_min: idle_ms_min as u64,
            delivered_at_ms: call.cx.now_ms,
            ..Self::default()
        })
    }

    /// Parses the options of `XCLAIM`, starting at `index`.
    fn parse_options(&mut self, call: &Call<'_>, mut index: usize) -> Outcome<()> {
        let now_ms = call.cx.now_ms;
        while index < call.args.len() {
            let valued = ["IDLE", "TIME", "RETRYCOUNT", "LASTID"];
            let option = valued.into_iter().find(|option| call.is_option(index, option));
            let number = |option| match call.integer(index + 1) {
                Ok(number) => Ok(u64::try_from(number).ok()),
                Err(_) => Err(format!("ERR Invalid {option} option argument for XCLAIM")),
            };
            match option {
                Some(it @ "IDLE") => {
                    self.delivered_at_ms =
                        number(it)?.and_then(|ms| now_ms.checked_sub(ms)).unwrap_or(now_ms);
                }
                Some(it @ "TIME") => {
                    self.delivered_at_ms = number(it)?.unwrap_or(now_ms).min(now_ms)
                }
                Some(it @ "RETRYCOUNT") => self.delivery_count = number(it)?,
                Some(_) => self.last_id = Id::parse(call.arg(index + 1))?,
                None if call.is(index, "force") => self.is_forced = true,
                None if call.is(index, "justid") => self.has_only_ids = true,
                None => {
                    return Err(
                        format!("ERR Unrecognized XCLAIM option '{}'", call.shown(index)).into()
                    );
                }
            }
            index += 1 + usize::from(option.is_some());
        }
        Ok(())
    }

    /// Claims an entry if it is eligible. Returns whether the entry exists. A deleted entry is
    /// removed from the pending list.
    fn take(
        &mut self,
        call: &Call<'_>,
        stream: &mut Stream<'_>,
        (group, id): (&Group, Id),
    ) -> Outcome<bool> {
        let Some(fields) = stream.fields_of(id) else {
            stream.remove_pending(group, id);
            return Ok(false);
        };
        let old_count = match stream.pending(group, id) {
            Some(old) if old.idle_ms(call.cx.now_ms) >= self.idle_ms_min => old.delivery_count,
            None if self.is_forced => 1,
            _ => return Ok(true),
        };
        if self.claimed_count == 0 {
            stream.put_consumer(group, &Consumer::active(call.arg(3), call.cx.now_ms))?;
        }
        let delivery_count =
            self.delivery_count.unwrap_or(old_count + u64::from(!self.has_only_ids));
        let (delivered_at_ms, consumer) = (self.delivered_at_ms, call.arg(3).to_vec());
        stream.put_pending(group, &Pending { id, delivered_at_ms, delivery_count, consumer });
        let out = &mut Writer::new(&mut self.reply, call.protocol());
        if self.has_only_ids {
            id.write(out)
        } else {
            stream.trees.collect(fields.len());
            write_entry(id, Some(&fields), out)
        }
        self.claimed_count += 1;
        if self.reply.len() > REPLY_LEN_MAX { Err(too_long()) } else { Ok(true) }
    }

    fn write(&self, out: &mut Writer<'_>) {
        out.array(self.claimed_count);
        out.raw(&self.reply);
    }
}

pub(super) fn xclaim(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let ((mut stream, mut group), mut claim) = (open(call, db)?, Claim::new(call)?);
    let ids: Vec<_> = call.args_from(5).iter().map_while(|arg| Id::parse(arg).ok()).collect();
    claim.parse_options(call, 5 + ids.len())?;
    if claim.last_id > group.last_id {
        group.last_id = claim.last_id;
        stream.put_group(&group)?;
    }
    ids.into_iter().try_for_each(|id| claim.take(call, &mut stream, (&group, id)).map(drop))?;
    note_poll(call, &mut stream, &group, call.arg(3), None)?;
    claim.write(out);
    stream.save(db)
}

pub(super) fn xautoclaim(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let (mut claim, start) = (Claim::new(call)?, Id::parse_start(call.arg(5))?);
    let (mut count, mut index) = (100, 6);
    while index < call.args.len() {
        if call.is_option(index, "count") {
            index += 1;
            let given = call.clamped(index).ok().filter(|it| (1..=CLAIM_COUNT_MAX).contains(it));
            count = given.ok_or(Failure::from("ERR COUNT must be > 0"))?;
        } else if call.is(index, "justid") {
            claim.has_only_ids = true;
        } else {
            return Err(Failure::SYNTAX);
        }
        index += 1;
    }
    let ((mut stream, group), mut deleted) = (open(call, db)?, Vec::new());
    let range = stream.pending_between((&group, None), start..=Id::MAX);
    let seen = stream.pending_at(&group, first(range, count * ATTEMPT_COUNT + 1));
    let mut ids = seen.into_iter().map(|pending| pending.id);
    for id in ids.by_ref().take(count * ATTEMPT_COUNT) {
        if !claim.take(call, &mut stream, (&group, id))? {
            deleted.push(id);
        }
        if claim.claimed_count + deleted.len() == count {
            break;
        }
    }
    note_poll(call, &mut stream, &group, call.arg(3), None)?;
    out.array(3);
    ids.next().unwrap_or_default().write(out);
    claim.write(out);
    out.array(deleted.len());
    deleted.iter().for_each(|id| id.write(out));
    stream.save(db)
}
