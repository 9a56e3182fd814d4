//! `DUMP` and `RESTORE`, which convert a value of any type to and from a payload in Redis's format.

use collections::Keys as _;
use collections::collection::{Database, Kind};
use collections::payload::{self, BAD_FORMAT, Restored};
use rdb::{Element, PayloadReader};
use resp::Writer;

use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag::{DenyOom, ReadOnly, Write};
use crate::base::flag::{Flag, Group};
use crate::call::Call;
use crate::command::Run::{Collections, Keys};
use crate::command::{Command, command};
use crate::commands::documents::Documents;
use crate::run_state::keyspace::Keyspace;
use crate::script::check_time;

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("dump", 2, &[ReadOnly], (1, 1, 1), Collections(dump), Group::Generic.since("2.6.0"), "Returns a value in Redis's format"),
    command("restore", -4, &[Write, DenyOom], (1, 1, 1), Keys(restore), Group::Generic.since("2.6.0"), "Stores a value that DUMP has returned").with(Flag::Unpacks).only_writes().confirms_its_change().events(|it| it.arrived("restore")),
];

/// How far a packed node of a payload (several elements in one byte string) may exceed the maximum
/// value length. The node holds other elements besides the longest value.
const NODE_EXTRA_LEN: u64 = 1 << 20;

/// A script's time limit is checked after this many elements.
const ELEMENTS_PER_CHECK: u64 = 1024;

/// The options of `RESTORE`.
#[derive(Default)]
struct Options {
    may_replace: bool,
    is_absolute: bool,
}

impl Options {
    /// Parses the options. `IDLETIME` and `FREQ` are mutually exclusive hints for eviction, and
    /// have no effect here.
    fn parse(call: &Call<'_>) -> Outcome<Self> {
        let mut options = Self::default();
        let mut has_idle_time = false;
        let mut has_frequency = false;
        let mut index = 4;
        while index < call.args.len() {
            if call.is(index, "replace") {
                options.may_replace = true;
            } else if call.is(index, "absttl") {
                options.is_absolute = true;
            } else if call.is_option(index, "idletime") && !has_frequency {
                has_idle_time = true;
                index += 1;
                if call.integer(index)? < 0 {
                    return Err("ERR Invalid IDLETIME value, must be >= 0".into());
                }
            } else if call.is_option(index, "freq") && !has_idle_time {
                has_frequency = true;
                index += 1;
                if u8::try_from(call.integer(index)?).is_err() {
                    return Err("ERR Invalid FREQ value, must be >= 0 and <= 255".into());
                }
            } else {
                return Err(Failure::SYNTAX);
            }
            index += 1;
        }
        Ok(options)
    }

    fn deadline_ms(&self, call: &Call<'_>) -> Outcome<Option<u64>> {
        match u64::try_from(call.integer(2)?) {
            Err(_) => Err("ERR Invalid TTL value, must be >= 0".into()),
            Ok(0) => Ok(None),
            Ok(ms) if self.is_absolute => Ok(Some(ms)),
            Ok(ms) => Ok(Some(ms.saturating_add(call.cx.now_ms))),
        }
    }
}

fn dump(call: &Call<'_>, db: &Database<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    match payload::dump(db, call.key())? {
        Some(payload) => out.bulk(payload),
        None => out.null(),
    }
    Ok(())
}

fn restore(call: &Call<'_>, keyspace: &mut Keyspace<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let options = Options::parse(call)?;
    let name = call.cx.name(call.key());
    let has_value = keyspace.has_value(&name, call.cx.now_ms)?;
    if has_value && !options.may_replace {
        return Err("BUSYKEY Target key name already exists.".into());
    }
    let expires_at_ms = options.deadline_ms(call)?;
    let node_len_max = call.cx.value_len_max as u64 + NODE_EXTRA_LEN;
    let mut reader = PayloadReader::open(call.arg(3), node_len_max)?;
    if expires_at_ms.is_some_and(|ms| i64::try_from(ms).is_err()) {
        return Err(call.invalid_expiry());
    }
    // Parse the payload even if the value has already expired: an invalid payload must not delete
    // the old value.
    let is_live = expires_at_ms.is_none_or(|ms| ms > call.cx.now_ms);
    if let Some(kind) = payload::kind_of(reader.kind()) {
        Database::with(call.cx.for_collections(), keyspace, |db| {
            let restored = read_collection(call, db, kind, &mut reader)?;
            if is_live { restored.save(db, expires_at_ms) } else { Ok(()) }
        })?;
    } else {
        let value = read_value(call, keyspace, &mut reader)?;
        if is_live {
            keyspace.put(&name, Some((value, expires_at_ms)))?;
        }
    }
    if !is_live && has_value {
        keyspace.put(&name, None)?;
    }
    out.simple("OK");
    Ok(())
}

/// Returns the stored form of a string or a document.
fn read_value(
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    reader: &mut PayloadReader<'_>,
) -> Outcome<Vec<u8>> {
    let (Some(Element::Bytes(value)), None) = (reader.next_element()?, reader.next_element()?)
    else {
        return Err(BAD_FORMAT.into());
    };
    if reader.kind() == rdb::Kind::Document {
        return Documents::new(call, keyspace).stored_form(&value);
    }
    payload::check_len(&value, call.cx.value_len_max)?;
    if record_names::is_head(&value) { Err(Failure::RESERVED_VALUE) } else { Ok(value) }
}

fn read_collection<'d>(
    call: &Call<'_>,
    db: &'d Database<'_>,
    kind: Kind,
    reader: &mut PayloadReader<'_>,
) -> Outcome<Restored<'d>> {
    let mut restored = Restored::new(db.create(call.key(), kind));
    let mut count = 0_u64;
    while let Some(element) = reader.next_element()? {
        restored.add(element, call.cx.value_len_max)?;
        db.check()?;
        count += 1;
        if call.cx.is_in_script && count.is_multiple_of(ELEMENTS_PER_CHECK) {
            check_time()?;
        }
    }
    restored.finish()?;
    if count == 0 { Err(BAD_FORMAT.into()) } else { Ok(restored) }
}
