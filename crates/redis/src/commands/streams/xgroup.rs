//! `XGROUP`: creates and deletes groups and consumers. Argument 1 is the key, and 2 the group.

use collections::collection::Database;
use collections::stream::entries::Stream;
use collections::stream::group::Group;
use collections::stream::id::Id;
use resp::Writer;

use crate::base::digits::count;
use crate::base::failure::Outcome;
use crate::call::Call;

const NO_KEY: &str = "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM option to create an empty stream automatically.";

/// Returns whether `MKSTREAM` is given, and the value of `ENTRIESREAD`.
fn parse_options(call: &Call<'_>, is_creating: bool) -> Outcome<(bool, Option<u64>)> {
    let (mut may_create, mut read_count, mut index) = (false, None, 4);
    while index < call.args.len() {
        if is_creating && call.is(index, "mkstream") {
            may_create = true;
        } else if call.is_option(index, "entriesread") {
            index += 1;
            read_count = match call.integer(index)? {
                ..-1 => return Err("ERR value for ENTRIESREAD must be positive or -1".into()),
                count => count.try_into().ok(),
            };
        } else {
            return Err(call.wrong_subcommand());
        }
        index += 1;
    }
    Ok((may_create, read_count))
}

fn open<'d>(call: &Call<'_>, db: &'d Database<'_>, may_create: bool) -> Outcome<Stream<'d>> {
    let mut stream = Stream::open(db, call.key())?;
    stream.exists |= may_create;
    if stream.exists { Ok(stream) } else { Err(NO_KEY.into()) }
}

/// Returns the group that argument 2 names.
pub(super) fn group_in(stream: &Stream<'_>, call: &Call<'_>) -> Outcome<Group> {
    stream.group(call.arg(2)).ok_or_else(|| {
        let (key, group) = (call.shown(1), call.shown(2));
        format!("NOGROUP No such consumer group '{group}' for key name '{key}'").into()
    })
}

pub(super) fn create(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let (may_create, read_count) = parse_options(call, true)?;
    let mut stream = open(call, db, may_create)?;
    if call.args.len() > 7 {
        return Err(call.wrong_subcommand());
    }
    let last_id = if call.is(3, "$") { stream.last_id } else { Id::parse(call.arg(3))? };
    if stream.group(call.arg(2)).is_some() {
        return Err("BUSYGROUP Consumer Group name already exists".into());
    }
    stream.put_group(&Group { name: call.arg(2).to_vec(), last_id, read_count })?;
    out.simple("OK");
    stream.save(db)
}

pub(super) fn set_id(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let (_, read_count) = parse_options(call, false)?;
    let mut stream = open(call, db, false)?;
    let group = group_in(&stream, call)?;
    if call.args.len() > 6 {
        return Err(call.wrong_subcommand());
    }
    let last_id = if call.is(3, "$") { stream.last_id } else { Id::parse_bound(call.arg(3), 0)? };
    stream.put_group(&Group { last_id, read_count, ..group })?;
    stream.wake_count += 1;
    out.simple("OK");
    stream.save(db)
}

pub(super) fn destroy(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let mut stream = open(call, db, false)?;
    let group = stream.group(call.arg(2));
    if let Some(group) = &group {
        stream.remove_group(group);
        stream.wake_count += 1;
    }
    out.integer(group.is_some().into());
    stream.save(db)
}

pub(super) fn create_consumer(
    call: &Call<'_>,
    db: &Database<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    let mut stream = open(call, db, false)?;
    let group = group_in(&stream, call)?;
    let is_new = stream.consumer(&group, call.arg(3)).is_none();
    if is_new {
        stream.see_consumer(&group, call.arg(3), call.cx.now_ms)?;
    }
    out.integer(is_new.into());
    stream.save(db)
}

pub(super) fn delete_consumer(
    call: &Call<'_>,
    db: &Database<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    let mut stream = open(call, db, false)?;
    let group = group_in(&stream, call)?;
    out.integer(count(stream.remove_consumer(&group, call.arg(3))));
    stream.save(db)
}
