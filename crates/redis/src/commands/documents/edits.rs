//! The commands that change numbers, booleans, strings and arrays in place.
//!
//! Each command changes all matches that have the JSON type it works on. With a legacy path (one
//! without `$`) it does so too, but replies with only the last result.

use json::{Cost, Detail, Layout, Meter, Operator, Value};
use resp::{Protocol, Writer};

use super::access::{Documents, NO_KEY, check_arg_count, from_start, nearest, no_match};
use super::reads::wrong_type;
use super::replies::write_number;
use crate::base::digits::count;
use crate::base::failure::Outcome;
use crate::call::Call;
use crate::run_state::keyspace::Keyspace;

/// The result of an edit for each match. `None` stands for a value of another type.
struct Edited<T> {
    results: Vec<Option<T>>,
    /// The index of the path argument, if it is a legacy path.
    legacy_index: Option<usize>,
}

/// Edits the matches of the path in an argument, and stores the document.
fn edit<T>(
    call: &Call<'_>,
    path_index: usize,
    documents: &mut Documents<'_, '_>,
    mut edit: impl FnMut(&mut Value<'_>, &mut dyn Meter) -> Outcome<Option<T>>,
) -> Outcome<Edited<T>> {
    let path = documents.path(path_index)?;
    let old = documents.load(call.key())?.ok_or(NO_KEY)?;
    let mut root = old.parse_for(&path, Detail::Children, documents)?;
    let locations = path.locate(&root, documents)?;
    let results = root.edit_each(&locations, |value| edit(value, documents))?;
    documents.update(&old, &root)?;
    Ok(Edited { results, legacy_index: path.is_legacy().then_some(path_index) })
}

/// Edits the arrays that match the path in argument 2, and stores the document.
fn edit_arrays<T>(
    call: &Call<'_>,
    documents: &mut Documents<'_, '_>,
    mut change: impl FnMut(&mut Vec<Value<'_>>, &mut dyn Meter) -> Outcome<T>,
) -> Outcome<Edited<T>> {
    edit(call, 2, documents, |value, meter| {
        let Value::Array(elements) = value else { return Ok(None) };
        // Charge a step per element, since the elements may have to be shifted.
        meter.spend(Cost::steps(elements.len()))?;
        change(elements, meter).map(Some)
    })
}

impl<T> Edited<T> {
    /// Writes all results, or only the last for a legacy path. `wanted` names the type in an error.
    fn reply(
        &self,
        call: &Call<'_>,
        wanted: &str,
        out: &mut Writer<'_>,
        write: impl Fn(&T, &mut Writer<'_>),
    ) -> Outcome<()> {
        let Some(path_index) = self.legacy_index else {
            self.reply_all(out, write);
            return Ok(());
        };
        let last = self.results.iter().flatten().next_back();
        write(last.ok_or_else(|| no_match(call, path_index, Some(wanted)))?, out);
        Ok(())
    }

    fn reply_all(&self, out: &mut Writer<'_>, write: impl Fn(&T, &mut Writer<'_>)) {
        out.array(self.results.len());
        for result in &self.results {
            match result {
                Some(result) => write(result, out),
                None => out.null(),
            }
        }
    }
}

fn write_len(len: &usize, out: &mut Writer<'_>) {
    out.integer(count(*len));
}

/// `JSON.NUMINCRBY key path number`, and the other arithmetic commands.
pub(super) fn combine(
    operator: Operator,
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    let documents = &mut Documents::new(call, keyspace);
    let Value::Number(operand) = Value::parse(call.arg(3), documents)? else {
        return Err("ERR bad input number".into());
    };
    let edited = edit(call, 2, documents, |value, _| {
        let Value::Number(number) = value else { return Ok(None) };
        *number = operator.apply(number, &operand)?;
        Ok(Some(number.clone()))
    })?;
    // A RESP3 client always gets an array, and a RESP2 client always gets JSON text.
    if out.protocol() == Protocol::Resp3 {
        edited.reply_all(out, write_number);
    } else if edited.legacy_index.is_some() {
        edited.reply(call, "a number", out, |number, out| out.bulk(number.to_string()))?;
    } else {
        let results = edited.results.into_iter().map(|it| it.map_or(Value::Null, Value::Number));
        let array = Value::Array(results.collect());
        out.bulk(documents.reply_text(Layout::default(), |text| text.value(&array))?);
    }
    Ok(())
}

/// `JSON.TOGGLE key path`.
pub(super) fn toggle(
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    let edited = edit(call, 2, &mut Documents::new(call, keyspace), |value, _| {
        let Value::Bool(is_true) = value else { return Ok(None) };
        *is_true = !*is_true;
        Ok(Some(*is_true))
    })?;
    edited.reply(call, "a bool", out, |is_true, out| match edited.legacy_index {
        Some(_) => out.bulk(is_true.to_string()),
        None => out.integer((*is_true).into()),
    })
}

/// `JSON.STRAPPEND key [path] string`.
pub(super) fn strappend(
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    check_arg_count(call, 4)?;
    let documents = &mut Documents::new(call, keyspace);
    // If the call gives no path, `path_index` names the missing argument 3, because a missing path
    // stands for the root.
    let (path_index, value_index) = if call.args.len() == 4 { (2, 3) } else { (3, 2) };
    let given = Value::parse(call.arg(value_index), documents)?;
    let suffix = given.as_str().ok_or_else(|| wrong_type("string", &given))?;
    let edited = edit(call, path_index, documents, |value, meter| {
        let Value::String(text) = value else { return Ok(None) };
        meter.spend(Cost::allocation(text.len() + suffix.len()))?;
        text.to_mut().push_str(suffix);
        Ok(Some(text.len()))
    })?;
    edited.reply(call, "a string", out, write_len)
}

/// `JSON.ARRAPPEND key path value …`.
pub(super) fn arrappend(
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    insert(None, call, keyspace, out)
}

/// `JSON.ARRINSERT key path index value …`.
pub(super) fn arrinsert(
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    insert(Some(call.integer(3)?), call, keyspace, out)
}

/// Inserts the remaining arguments before an index, or else at the end.
fn insert(
    index: Option<i64>,
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    let documents = &mut Documents::new(call, keyspace);
    let texts = call.args_from(if index.is_some() { 4 } else { 3 }).iter();
    let values: Vec<_> =
        texts.map(|text| Value::parse(text, documents)).collect::<Result<_, _>>()?;
    let edited = edit_arrays(call, documents, |elements, meter| {
        let len = elements.len();
        let position = index.map_or(Some(len), |it| usize::try_from(from_start(it, len)).ok());
        let position = position.filter(|it| *it <= len).ok_or("ERR index out of bounds")?;
        let copies: Vec<_> = values.iter().map(|it| it.copy(meter)).collect::<Result<_, _>>()?;
        elements.splice(position..position, copies);
        Ok(elements.len())
    })?;
    edited.reply(call, "an array", out, write_len)
}

/// `JSON.ARRPOP key [path [index]]`. An index outside the array stands for its nearest end.
pub(super) fn arrpop(
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    check_arg_count(call, 4)?;
    let index = if call.args.len() == 4 { call.integer(3)? } else { -1 };
    let edited = edit_arrays(call, &mut Documents::new(call, keyspace), |elements, meter| {
        let Some(last) = elements.len().checked_sub(1) else { return Ok(None) };
        let popped = elements.remove(nearest(index, elements.len(), last));
        Ok(Some(popped.to_text(meter)?))
    })?;
    edited.reply(call, "an array", out, |popped, out| match popped {
        Some(text) => out.bulk(text),
        None => out.null(),
    })
}

/// `JSON.ARRTRIM key path start stop`. The range includes its stop.
pub(super) fn arrtrim(
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    let start = call.integer(3)?;
    let stop = call.integer(4)?;
    let edited = edit_arrays(call, &mut Documents::new(call, keyspace), |elements, _| {
        let len = elements.len();
        elements.truncate(nearest(stop, len, len) + 1);
        elements.drain(..nearest(start, len, elements.len()));
        Ok(elements.len())
    })?;
    edited.reply(call, "an array", out, write_len)
}
