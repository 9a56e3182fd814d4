//! The commands that replace, add and remove values of any type. A document keeps its expiry.

use std::collections::BTreeMap;

use json::{DEPTH_MAX, Detail, Location, Meter, Path, Target, Value};
use resp::Writer;

use super::access::{Document, Documents, NO_KEY, check_arg_count};
use super::access::{unknown_option, wrong_arg_count};
use crate::base::digits::count;
use crate::base::failure::{Failure, Outcome};
use crate::call::Call;
use crate::run_state::keyspace::Keyspace;

/// `JSON.MSET` keeps editing one parsed document until the metered memory reaches this multiple of
/// the document's own size. It then serializes the document and frees the parsed form, which keeps
/// the work linear.
const EDITS_MEMORY_FACTOR: usize = 2;

/// If `JSON.MSET` has up to this many singular paths (paths with at most one match) for one
/// document, it applies them one by one. Each write then scans and copies the text, which in total
/// is faster than parsing the text once.
const SEPARATE_COUNT_MAX: usize = 8;

/// How a write treats existing and missing values.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    /// Replaces the path's matches, or adds a value if there is none.
    Set,
    /// `NX`.
    OnlyAdd,
    /// `XX`.
    OnlyReplace,
    /// Applies the value to the matches as a merge patch, or adds it.
    Merge,
}

/// A value to write at a path.
struct Write<'a> {
    path: Path,
    value: Value<'a>,
    /// The length of the value's argument.
    text_len: usize,
    mode: Mode,
}

impl<'a> Write<'a> {
    /// Parses the path and the value that follow the key at `key_index`.
    fn parse(
        call: &'a Call<'_>,
        key_index: usize,
        mode: Mode,
        documents: &mut Documents<'_, '_>,
    ) -> Outcome<Self> {
        let path = documents.path(key_index + 1)?;
        let text = call.arg(key_index + 2);
        Ok(Self { path, value: Value::parse(text, documents)?, text_len: text.len(), mode })
    }

    /// Returns the document after the write, or `None` if the write does not apply.
    fn apply(
        &self,
        old: Option<&Document>,
        documents: &mut Documents<'_, '_>,
    ) -> Outcome<Option<Document>> {
        let expires_at_ms = old.and_then(|old| old.expires_at_ms);
        let new = match (old, self.path.is_root(), self.mode) {
            (None, _, Mode::OnlyReplace) | (Some(_), true, Mode::OnlyAdd) => return Ok(None),
            (None, false, _) => return Err("ERR new objects must be created at the root".into()),
            (None, true, _) | (Some(_), true, Mode::Set | Mode::OnlyReplace) => {
                documents.encode(&self.value, self.text_len, expires_at_ms)?
            }
            (Some(old), ..) => {
                let mut root = old.parse_for(&self.path, Detail::Text, documents)?;
                if !self.edit(&mut root, documents)? {
                    return Ok(None);
                }
                documents.encode(&root, old.text().len() + self.text_len, expires_at_ms)?
            }
        };
        Ok(Some(new))
    }

    /// Changes a parsed document. Returns whether the write applies.
    fn edit(&self, root: &mut Value<'_>, meter: &mut dyn Meter) -> Outcome<bool> {
        let mut locations = self.path.locate(root, meter)?;
        match (locations.is_empty(), self.mode) {
            (true, Mode::OnlyReplace) | (false, Mode::OnlyAdd) => return Ok(false),
            (true, _) => return self.add_member(root, meter),
            (false, Mode::Merge) => root.merge_each(&locations, &self.value, meter)?,
            (false, _) => {
                Location::keep_outermost(&mut locations);
                self.check_depth(locations.iter().map(Location::depth))?;
                root.edit_each(&locations, |old| self.value.copy(meter).map(|new| *old = new))?;
            }
        }
        Ok(true)
    }

    /// Adds the value as the member that the path names. Returns whether the parent object exists.
    fn add_member(&self, root: &mut Value<'_>, meter: &mut dyn Meter) -> Outcome<bool> {
        let (parent, name) = match self.path.target() {
            Some(Target::Member { parent, name }) => (parent, name),
            Some(_) => return Err("ERR array index out of range".into()),
            None => return Err("ERR wrong static path: it matches nothing to replace".into()),
        };
        let locations = parent.locate(root, meter)?;
        let added = root.edit_each(&locations, |parent| -> Outcome<bool> {
            let Value::Object(members) = parent else { return Ok(false) };
            members.insert(name.to_owned().into(), self.value.copy(meter)?);
            Ok(true)
        })?;
        let parents = locations.iter().zip(&added).filter(|(_, was_added)| **was_added);
        self.check_depth(parents.map(|(parent, _)| parent.depth() + 1))?;
        Ok(added.contains(&true))
    }

    /// Checks that the value stays within the nesting limit if it is inserted at these depths.
    /// Serializing the document checks that too, but possibly only after many edits.
    fn check_depth(&self, depths: impl Iterator<Item = usize>) -> Result<(), json::Error> {
        let is_too_deep = depths.max().is_some_and(|it| it + self.value.depth() > DEPTH_MAX);
        if is_too_deep { Err(json::Error::TooDeep) } else { Ok(()) }
    }
}

/// `JSON.SET key path value [NX | XX]`.
pub(super) fn set(
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    let mut mode = Mode::Set;
    for index in 4..call.args.len() {
        let given = if call.is(index, "nx") {
            Mode::OnlyAdd
        } else if call.is(index, "xx") {
            Mode::OnlyReplace
        } else {
            return Err(unknown_option(call.arg(index)));
        };
        if mode != Mode::Set {
            return Err(Failure::SYNTAX);
        }
        mode = given;
    }
    write_one(mode, call, keyspace, out)
}

/// `JSON.MERGE key path value`.
pub(super) fn merge(
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    if let Some(option) = call.args.get(4) {
        return Err(unknown_option(option));
    }
    write_one(Mode::Merge, call, keyspace, out)
}

fn write_one(
    mode: Mode,
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    let documents = &mut Documents::new(call, keyspace);
    let write = Write::parse(call, 1, mode, documents)?;
    let old = documents.load(call.key())?;
    match write.apply(old.as_ref(), documents)? {
        Some(new) => {
            documents.store(call.key(), Some(new))?;
            out.simple("OK");
        }
        None => out.null(),
    }
    Ok(())
}

/// `JSON.MSET key path value …`. It stores all values or none.
pub(super) fn mset(
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    if call.args.len() % 3 != 1 {
        return Err(wrong_arg_count(call));
    }
    // A script may catch an error and go on, so nothing is stored before all writes have succeeded.
    let documents = &mut Documents::new(call, keyspace);
    let mut key_indexes = BTreeMap::<_, Vec<_>>::new();
    for key_index in (1..call.args.len()).step_by(3) {
        key_indexes.entry(call.arg(key_index)).or_default().push(key_index);
    }
    let mut changed = BTreeMap::new();
    let mut changed_len = 0;
    for key in call.named_keys() {
        let mut rest = key_indexes.remove(key).unwrap_or_default().into_iter();
        while let Some(first) = rest.next() {
            let write = Write::parse(call, first, Mode::Set, documents)?;
            let old = match changed.remove(key) {
                Some(old) => {
                    changed_len -= Document::text(&old).len();
                    Some(old)
                }
                None => documents.load(key)?,
            };
            let is_separate = write.path.is_singular() && rest.len() < SEPARATE_COUNT_MAX;
            let new = match old {
                Some(old) if !write.path.is_root() && !is_separate => {
                    set_many(&old, (first, write), &mut rest, call, documents)?
                }
                old => write
                    .apply(old.as_ref(), documents)?
                    .ok_or_else(|| no_target_error(call, first))?,
            };
            changed_len += new.text().len();
            changed.insert(key, new);
            documents.release(changed_len)?;
        }
    }
    // From here on the documents' memory is counted as part of the request's changes.
    documents.release(0)?;
    // Store in argument order, which determines the order of the keyspace events.
    for key in call.named_keys() {
        if let Some(new) = changed.remove(key) {
            documents.store(key, Some(new))?;
        }
    }
    out.simple("OK");
    Ok(())
}

/// Parses a document once, and applies `first` and some of the remaining `JSON.MSET` writes to the
/// same key. A write is identified by the index of its key argument.
fn set_many<'a>(
    old: &Document,
    first: (usize, Write<'a>),
    rest: &mut impl Iterator<Item = usize>,
    call: &'a Call<'_>,
    documents: &mut Documents<'_, '_>,
) -> Outcome<Document> {
    let begin_len = documents.memory_len();
    let mut root = Value::parse(old.text(), documents)?;
    let root_len = documents.memory_len() - begin_len + old.text().len();
    let mut text_len = old.text().len();
    let (mut key_index, mut write) = first;
    loop {
        if !write.edit(&mut root, documents)? {
            return Err(no_target_error(call, key_index));
        }
        text_len += write.text_len;
        if documents.memory_len() - begin_len > EDITS_MEMORY_FACTOR * root_len {
            break;
        }
        let Some(next) = rest.next() else { break };
        key_index = next;
        write = Write::parse(call, key_index, Mode::Set, documents)?;
    }
    documents.encode(&root, text_len, old.expires_at_ms)
}

/// Returns the error for a write of `JSON.MSET` that does not apply.
fn no_target_error(call: &Call<'_>, key_index: usize) -> Failure {
    let path = call.arg(key_index + 1).escape_ascii();
    format!("ERR the path {path} matches no value, and no object that could get it").into()
}

/// `JSON.DEL key [path]`. As in Redis, deleting the root's last child deletes the key.
pub(super) fn del(
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    check_arg_count(call, 3)?;
    let documents = &mut Documents::new(call, keyspace);
    let path = documents.path(2)?;
    let removed_count = match documents.load(call.key())? {
        None => 0,
        Some(_) if path.is_root() => {
            documents.store(call.key(), None)?;
            1
        }
        Some(old) => {
            let mut root = old.parse_for(&path, Detail::Text, documents)?;
            let removed_count = root.remove_each(path.locate(&root, documents)?);
            if removed_count > 0 && root.child_count() == 0 {
                documents.store(call.key(), None)?;
            } else {
                documents.update(&old, &root)?;
            }
            removed_count
        }
    };
    out.integer(count(removed_count));
    Ok(())
}

/// `JSON.CLEAR key [path]`. Values that are already empty or 0 are not counted.
pub(super) fn clear(
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    check_arg_count(call, 3)?;
    let documents = &mut Documents::new(call, keyspace);
    let path = documents.path(2)?;
    let old = documents.load(call.key())?.ok_or(NO_KEY)?;
    let mut root = old.parse_for(&path, Detail::Children, documents)?;
    let mut locations = path.locate(&root, documents)?;
    Location::keep_outermost(&mut locations);
    let cleared = root.edit_each(&locations, |value| Outcome::Ok(clear_value(value)))?;
    documents.update(&old, &root)?;
    out.integer(count(cleared.into_iter().filter(|was_cleared| *was_cleared).count()));
    Ok(())
}

/// Empties an array or an object, or sets a number to 0. Returns whether the value changed.
fn clear_value(value: &mut Value<'_>) -> bool {
    match value {
        Value::Array(elements) if !elements.is_empty() => elements.clear(),
        Value::Object(members) if !members.is_empty() => members.clear(),
        Value::Number(number) if number.as_f64() != Some(0.0) => *number = 0.into(),
        _ => return false,
    }
    true
}
