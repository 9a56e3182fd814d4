//! `PFADD`, `PFCOUNT` and `PFMERGE`, the commands for HyperLogLogs. Unlike in Redis, `PFCOUNT` does
//! not store its result.

use collections::hyperloglog::{HyperLogLog, REGISTER_COUNT, estimate};
use collections::{Keys as _, PresentValue};
use resp::Writer;

use crate::base::change::Change;
use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag::{DenyOom, Edits, Fast, ReadOnly, Write};
use crate::base::flag::Group;
use crate::call::Call;
use crate::command::Run::{Keys, One};
use crate::command::{Command, KeyUse, command};
use crate::counts::hits;
use crate::run_state::keyspace::Keyspace;
use crate::run_state::strings::look_at_whole;

#[rustfmt::skip]
pub(super) static COMMANDS: &[Command] = &[
    command("pfadd", -2, &[Write, DenyOom, Fast], (1, 1, 1), One(pfadd), Group::HyperLogLog.since("2.8.9"), "Adds elements to a HyperLogLog").only_writes().counts_its_change().with(Edits),
    command("pfcount", -2, &[ReadOnly], (1, -1, 1), Keys(pfcount), Group::HyperLogLog.since("2.8.9"), "Estimates how many distinct elements some HyperLogLogs have"),
    command("pfmerge", -2, &[Write, DenyOom], (1, -1, 1), Keys(pfmerge), Group::HyperLogLog.since("2.8.9"), "Adds other HyperLogLogs to the first").key_use(|_, index| if index == 0 { KeyUse::Both } else { KeyUse::Read }).confirms_its_change().events(|it| it.replaced("pfadd")),
];

/// A key's HyperLogLog, which is empty if the key has no value.
struct Stored {
    sketch: HyperLogLog,
    expires_at_ms: Option<u64>,
}

impl Stored {
    fn of(current: Option<PresentValue<'_>>) -> Outcome<Self> {
        match current {
            None => Ok(Self { sketch: HyperLogLog::new(), expires_at_ms: None }),
            Some(head) if record_names::is_head(head.value) => Err(Failure::WRONG_TYPE),
            Some(PresentValue { value, expires_at_ms }) => {
                Ok(Self { sketch: HyperLogLog::parse(value)?, expires_at_ms })
            }
        }
    }

    fn read(call: &Call<'_>, keyspace: &mut Keyspace<'_>, key: &[u8]) -> Outcome<Self> {
        let mut stored = Self::of(None);
        look_at_whole(&call.cx, keyspace, key, |current| {
            if call.command.is(ReadOnly) {
                hits::note(current.is_some());
            }
            stored = Self::of(current);
        })?;
        stored
    }
}

/// Serializes a HyperLogLog. Fails if the result exceeds `--max-value-bytes`.
fn encode(call: &Call<'_>, sketch: &HyperLogLog) -> Outcome<Vec<u8>> {
    let value = sketch.to_bytes();
    if value.len() > call.cx.value_len_max {
        return Err(format!("ERR a value has at most {} bytes", call.cx.value_len_max).into());
    }
    Ok(value)
}

fn pfadd(
    call: &Call<'_>,
    current: Option<PresentValue<'_>>,
    out: &mut Writer<'_>,
) -> Outcome<Change> {
    let Stored { mut sketch, expires_at_ms } = Stored::of(current)?;
    let mut has_changed = current.is_none();
    for element in call.args_from(2) {
        has_changed |= sketch.add(element);
    }
    out.integer(has_changed.into());
    if !has_changed {
        return Ok(Change::Same);
    }
    Ok(Change::Value { value: encode(call, &sketch)?, expires_at_ms })
}

fn pfcount(call: &Call<'_>, keyspace: &mut Keyspace<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let keys = call.args_from(1);
    let mut union = [0; REGISTER_COUNT];
    for key in keys {
        let sketch = Stored::read(call, keyspace, key)?.sketch;
        if keys.len() == 1
            && let Some(count) = sketch.cached_count()
        {
            out.integer(count);
            return Ok(());
        }
        sketch.merge_into(&mut union);
    }
    out.integer(estimate(&union));
    Ok(())
}

fn pfmerge(call: &Call<'_>, keyspace: &mut Keyspace<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    let Stored { mut sketch, expires_at_ms } = Stored::read(call, keyspace, call.key())?;
    let mut union = [0; REGISTER_COUNT];
    for key in call.args_from(2) {
        let source = Stored::read(call, keyspace, key)?.sketch;
        source.merge_into(&mut union);
        if source.is_dense() {
            sketch.make_dense();
        }
    }
    for (index, value) in union.iter().enumerate().filter(|(_, value)| **value > 0) {
        sketch.raise(index, *value);
    }
    out.simple("OK");
    keyspace.put(&call.cx.name(call.key()), Some((encode(call, &sketch)?, expires_at_ms)))
}
