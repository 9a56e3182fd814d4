//! The commands that read documents.

use std::borrow::Cow;

use json::{Cost, Detail, Layout, Meter, Path, TextWriter, Tilde, Value};
use record_names::document;
use resp::{Protocol, Writer};

use super::access::{Documents, NO_KEY, check_arg_count, nearest, no_match};
use super::access::{unknown_option, wrong_arg_count};
use super::replies::{check_reply_len, write_bytes, write_value};
use crate::base::digits::count;
use crate::base::failure::{Failure, Outcome};
use crate::call::Call;
use crate::run_state::keyspace::Keyspace;

/// A path of `JSON.GET`, and the index of its argument.
type GivenPath = (usize, Path);

/// `JSON.GET key [INDENT text] [NEWLINE text] [SPACE text] [path …]`.
pub(super) fn get(
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    let documents = &mut Documents::new(call, keyspace);
    let (layout, paths) = get_arguments(call, documents)?;
    if let [(_, path)] = &*paths
        && path.is_root()
        && layout == Layout::default()
    {
        return get_root(call, path, documents, out);
    }
    let Some(document) = documents.load(call.key())? else {
        out.null();
        return Ok(());
    };
    let all_paths: Vec<_> = paths.iter().map(|(_, path)| path).collect();
    let root = Value::parse_for(document.text(), &all_paths, Detail::Text, documents)?;

    // A *legacy* path has no `$`, and replies with one value. If any path uses `$`, all paths reply
    // with arrays.
    let is_legacy = paths.iter().all(|(_, path)| path.is_legacy());
    let mut found = Vec::with_capacity(paths.len());
    for (index, path) in &paths {
        let values = path.read(&root, documents)?;
        if is_legacy && values.is_empty() {
            return Err(no_match(call, *index, None));
        }
        found.push((str::from_utf8(call.arg(*index)).unwrap_or_default(), values));
    }
    out.bulk(documents.reply_text(layout, |text| match &*found {
        [(_, values)] => write_matches(values, is_legacy, text),
        found => {
            text.object(&without_repeats(found), |text, values| {
                write_matches(values, is_legacy, text)
            })
        }
    })?);
    Ok(())
}

/// Parses the options and the paths, which may come in any order. There is at least one path.
fn get_arguments<'c>(
    call: &'c Call<'_>,
    documents: &mut Documents<'_, '_>,
) -> Outcome<(Layout<'c>, Vec<GivenPath>)> {
    let mut layout = Layout::default();
    let mut paths = Vec::new();
    let mut indexes = 2..call.args.len();
    while let Some(index) = indexes.next() {
        let mut operand =
            || indexes.next().map(|it| call.arg(it)).ok_or_else(|| wrong_arg_count(call));
        if call.is(index, "indent") {
            layout.indent = operand()?;
        } else if call.is(index, "newline") {
            layout.newline = operand()?;
        } else if call.is(index, "space") {
            layout.space = operand()?;
        } else if call.is_option(index, "format") {
            return Err(unknown_option(call.arg(index)));
        } else if !call.is(index, "noescape") {
            paths.push((index, path_to_read(call.arg(index), documents)?));
        }
    }
    if paths.is_empty() {
        paths.push((call.args.len(), documents.path(call.args.len())?));
    }
    Ok((layout, paths))
}

/// Parses a path of `JSON.GET` or `JSON.MGET`, which may end in the operator `~`.
fn path_to_read(text: &[u8], documents: &mut Documents<'_, '_>) -> Outcome<Path> {
    Ok(Path::parse_with(text, Tilde::Operator, documents)?)
}

/// Replies with the stored text, without parsing it.
fn get_root(
    call: &Call<'_>,
    path: &Path,
    documents: &mut Documents<'_, '_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    let written = documents.look(call.key(), |current| {
        let text = document::text_in(current.value).ok_or(Failure::WRONG_TYPE)?;
        write_root(text, path, out);
        Ok(())
    })?;
    if written.is_none() {
        out.null();
    }
    written.unwrap_or(Ok(()))
}

fn write_root(text: &[u8], path: &Path, out: &mut Writer<'_>) {
    let parts: &[&[u8]] = if path.is_legacy() { &[text] } else { &[b"[", text, b"]"] };
    let len = parts.iter().map(|part| part.len()).sum();
    out.bulk_of(len, |out| parts.iter().for_each(|part| out.extend_from_slice(part)));
}

/// Removes duplicate paths, keeping the first, since the paths become the member names of an
/// object.
fn without_repeats<'f, T>(found: &'f [(&'f str, T)]) -> Vec<(&'f str, &'f T)> {
    let mut seen = foldhash::HashSet::default();
    found.iter().filter(|(path, _)| seen.insert(*path)).map(|(path, it)| (*path, it)).collect()
}

fn write_matches(
    values: &[Cow<'_, Value<'_>>],
    is_legacy: bool,
    text: &mut TextWriter<'_>,
) -> Result<(), json::Error> {
    match values.first() {
        Some(first) if is_legacy => text.value(first),
        _ => text.array(&values.iter().map(|value| &**value).collect::<Vec<_>>()),
    }
}

/// `JSON.MGET key … path`. A key of another type counts as missing.
pub(super) fn mget(
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    let documents = &mut Documents::new(call, keyspace);
    let path_index = call.args.len() - 1;
    let path = path_to_read(call.arg(path_index), documents)?;
    let start = out.written_len();
    out.array(path_index - 1);
    for key_index in 1..path_index {
        match documents.find(call.arg(key_index))? {
            Some(Ok(document)) if path.is_root() => write_root(document.text(), &path, out),
            Some(Ok(document)) => write_part(document.text(), &path, documents, out)?,
            _ => out.null(),
        }
        check_reply_len(out)?;
        documents.release(out.written_len() - start)?;
    }
    Ok(())
}

/// Writes the matches in one document of `JSON.MGET`.
fn write_part(
    text: &[u8],
    path: &Path,
    documents: &mut Documents<'_, '_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    let root = Value::parse_for(text, &[path], Detail::Text, documents)?;
    let values = path.read(&root, documents)?;
    if path.is_legacy() && values.is_empty() {
        out.null();
    } else {
        let write = |text: &mut TextWriter<'_>| write_matches(&values, path.is_legacy(), text);
        out.bulk(documents.reply_text(Layout::default(), write)?);
    }
    Ok(())
}

/// A command's reply when it finds nothing. In Redis this differs from command to command.
#[derive(Clone, Copy)]
enum Missing {
    Null,
    Error,
    /// 0 for a legacy path, and otherwise an empty list.
    Empty,
}

/// How a command describes the values at the path in argument 2.
#[derive(Clone, Copy)]
struct Description {
    /// The JSON type that the command applies to. `None` stands for all types.
    wanted: Option<&'static str>,
    /// The reply for a missing key: with a legacy path, and with a `$` path.
    without_key: (Missing, Missing),
    /// The reply for a legacy path without a match.
    without_match: Missing,
    /// How much of a match the reply needs.
    detail: Detail,
}

impl Description {
    const ANY: Self = Self {
        wanted: None,
        without_key: (Missing::Null, Missing::Null),
        without_match: Missing::Error,
        detail: Detail::Children,
    };

    const fn of(wanted: &'static str) -> Self {
        Self { wanted: Some(wanted), without_key: (Missing::Null, Missing::Error), ..Self::ANY }
    }

    const OBJECT: Self = Self { without_match: Missing::Null, ..Self::of("object") };

    /// Writes the reply, calling `write` for each match of the wanted type.
    fn reply(
        self,
        call: &Call<'_>,
        documents: &mut Documents<'_, '_>,
        out: &mut Writer<'_>,
        write: impl Fn(&Value<'_>, &mut dyn Meter, &mut Writer<'_>) -> Outcome<()>,
    ) -> Outcome<()> {
        let path = documents.path(2)?;
        let Some(document) = documents.load(call.key())? else {
            let missing = if path.is_legacy() { self.without_key.0 } else { self.without_key.1 };
            return missing.reply(&path, NO_KEY.into(), out);
        };
        let root = document.parse_for(&path, self.detail, documents)?;
        let values = path.select(&root, documents)?;
        let other_type = |value: &Value<'_>| self.wanted.filter(|it| *it != value.type_name());
        if path.is_legacy() {
            let Some(first) = values.first() else {
                return self.without_match.reply(&path, no_match(call, 2, None), out);
            };
            if let Some(wanted) = other_type(first) {
                return Err(wrong_type(wanted, first));
            }
            return write(first, documents, out);
        }
        out.array(values.len());
        for value in values {
            match other_type(value) {
                Some(_) => out.null(),
                None => write(value, documents, out)?,
            }
        }
        Ok(())
    }
}

impl Missing {
    fn reply(self, path: &Path, error: Failure, out: &mut Writer<'_>) -> Outcome<()> {
        match self {
            Self::Null => out.null(),
            Self::Error => return Err(error),
            Self::Empty if path.is_legacy() => out.integer(0),
            Self::Empty => out.array(0),
        }
        Ok(())
    }
}

pub(super) fn wrong_type(wanted: &str, found: &Value<'_>) -> Failure {
    let found = found.type_name();
    format!("WRONGTYPE wrong type of path value - expected {wanted} but found {found}").into()
}

/// Replies with the length of each match: the bytes of a string, or else the number of children.
fn lengths(
    description: Description,
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    check_arg_count(call, 3)?;
    description.reply(call, &mut Documents::new(call, keyspace), out, |value, _, out| {
        out.integer(count(value.as_str().map_or(value.child_count(), str::len)));
        Ok(())
    })
}

pub(super) fn strlen(
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    lengths(Description::of("string"), call, keyspace, out)
}

pub(super) fn arrlen(
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    lengths(Description::of("array"), call, keyspace, out)
}

pub(super) fn objlen(
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    lengths(Description::OBJECT, call, keyspace, out)
}

pub(super) fn objkeys(
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    check_arg_count(call, 3)?;
    Description::OBJECT.reply(
        call,
        &mut Documents::new(call, keyspace),
        out,
        |value, meter, out| {
            out.array(value.child_count());
            let mut names = value.as_object().into_iter().flat_map(|members| members.keys());
            names.try_for_each(|name| write_bytes(name.as_bytes(), meter, out))
        },
    )
}

pub(super) fn type_name(
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    check_arg_count(call, 3)?;
    // In RESP3, Redis wraps this command's reply in an extra array.
    if out.protocol() == Protocol::Resp3 {
        out.array(1);
    }
    let description = Description { without_match: Missing::Null, ..Description::ANY };
    description.reply(call, &mut Documents::new(call, keyspace), out, |value, meter, out| {
        write_bytes(value.type_name().as_bytes(), meter, out)
    })
}

pub(super) fn resp(
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    check_arg_count(call, 3)?;
    let description = Description { detail: Detail::Whole, ..Description::ANY };
    description.reply(call, &mut Documents::new(call, keyspace), out, write_value)
}

/// `JSON.ARRINDEX key path value [start [stop]]`. A stop of 0 is the end.
pub(super) fn arrindex(
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    check_arg_count(call, 6)?;
    let documents = &mut Documents::new(call, keyspace);
    let wanted = Value::parse(call.arg(3), documents)?;
    let bound = |index| if index < call.args.len() { call.integer(index) } else { Ok(0) };
    let start = bound(4)?;
    let stop = bound(5)?;
    let without_key = (Missing::Error, Missing::Error);
    let description =
        Description { without_key, detail: Detail::Whole, ..Description::of("array") };
    description.reply(call, documents, out, |array, meter, out| {
        meter.spend(Cost::steps(array.step_count()))?;
        let len = array.child_count();
        let start = nearest(start, len, len.saturating_sub(1));
        let stop = if stop == 0 { len } else { nearest(stop, len, len) };
        let searched = array.as_array().and_then(|all| all.get(start..stop)).unwrap_or_default();
        let found = searched.iter().position(|element| *element == wanted);
        out.integer(found.map_or(-1, |index| count(start + index)));
        Ok(())
    })
}

/// `JSON.DEBUG MEMORY key [path]`: the stored size of each match in bytes.
pub(super) fn debug_memory(
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    check_arg_count(call, 3)?;
    let without_key = (Missing::Empty, Missing::Empty);
    let description = Description { without_key, detail: Detail::Text, ..Description::ANY };
    description.reply(call, &mut Documents::new(call, keyspace), out, |value, meter, out| {
        out.integer(count(value.to_text(meter)?.len()));
        Ok(())
    })
}

pub(super) fn debug_help(_: &Call<'_>, out: &mut Writer<'_>) -> Outcome<()> {
    out.array(2);
    out.bulk("MEMORY <key> [path] - returns how many bytes the values have");
    out.bulk("HELP                - lists the subcommands");
    Ok(())
}
