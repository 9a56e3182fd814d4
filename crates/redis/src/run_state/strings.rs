//! Runs a command on a string, whether the string is stored in one record or in pages (R91).
//!
//! | the command | on one record | on a single page | on chunks |
//! |---|---|---|---|
//! | has a function for [parts](OnParts) | its patches become one edit | as on one record | it reads and writes the chunks that it needs |
//! | needs the whole value | gets the value | gets the value | gets a copy assembled from the chunks |
//! | takes any type, like `EXPIRE` | gets the value, and may move it into a single page | gets the head | gets the head |
//!
//! Each command first runs on its key's record. If it returns [`Change::NeedsPages`], it has had no
//! effect, and [`execute_on_pages`] runs it again.

use std::borrow::Cow;
use std::cell::Cell;
use std::ops::Range;

use bitcask::reserved::PREFIX;
use collections::collection::Database;
use collections::string::{Parts, Patch, within};
use collections::{PresentValue, single_page};
use record_names::{SinglePage, is_head, is_paged_string};
use resp::Writer;

use crate::base::change::Change;
use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag;
use crate::call::{Call, CallContext};
use crate::command::{KeyUse, OnParts};
use crate::run_state::keyspace::Keyspace;

/// A stand-in for a string of which only the length is known. It counts the bytes that are
/// requested from it.
struct Unread {
    len: usize,
    asked_len: Cell<usize>,
}

impl Parts for Unread {
    fn exists(&self) -> bool {
        true
    }

    fn len(&self) -> usize {
        self.len
    }

    fn read(&self, range: Range<usize>) -> Cow<'_, [u8]> {
        self.asked_len.set(self.asked_len.get() + within(range, self.len).len());
        Cow::default()
    }
}

impl Call<'_> {
    /// Runs a command that needs no value, on a string of `len` bytes.
    pub(crate) fn run_on_len(&self, len: usize, out: &mut Writer<'_>) -> Outcome<Change> {
        let Some(run) = self.command.on_parts else { unreachable!("it takes any type") };
        run(self, &Unread { len, asked_len: 0.into() }, out).map(|_| Change::Same)
    }

    /// Estimates how many bytes a single-key command reads from a paged string of `len` bytes.
    pub(crate) fn read_len_of(&self, len: usize) -> usize {
        let Some(run) = self.command.on_parts else {
            return if self.command.is(Flag::AnyType) { 0 } else { len };
        };
        let string = Unread { len, asked_len: 0.into() };
        _ = run(self, &string, &mut Writer::new(&mut Vec::new(), self.cx.protocol));
        string.asked_len.get()
    }

    /// Returns whether a single-key command reads the page of a single-page string.
    pub(crate) fn reads_single_page(&self) -> bool {
        if self.command.is(Flag::AnyType) {
            // Among these commands, only a `SET` that returns or compares the old value reads it.
            return self.command.key_use.is_some_and(|of| matches!(of(self, 0), KeyUse::Both));
        }
        !self.command.is(Flag::NoValue)
    }
}

/// Runs a command's `on_parts` handler on a string that is stored in one record.
pub(crate) fn on_record(
    call: &Call<'_>,
    current: Option<PresentValue<'_>>,
    out: &mut Writer<'_>,
) -> Outcome<Change> {
    let Some(run) = call.command.on_parts else { unreachable!("its row names the function") };
    let patches = run(call, &current, out)?;
    let (Some(first), Some(last)) = (patches.first(), patches.last()) else {
        return Ok(Change::Same);
    };
    if call.cx.converts_string_of(current.len().max(last.end())) {
        return Ok(Change::NeedsPages);
    }
    if patches.len() == 1 {
        return Ok(Change::patch(current, first.offset, &first.bytes));
    }
    Ok(Change::patch(current, first.offset, &patched(&current, &patches, first.offset..last.end())))
}

/// Returns the bytes of a string in `range`, with these patches applied.
fn patched(string: &dyn Parts, patches: &[Patch<'_>], range: Range<usize>) -> Vec<u8> {
    let mut bytes = string.read(range.clone()).into_owned();
    bytes.resize(range.len(), 0);
    for patch in patches {
        patch.copy_into(range.start, &mut bytes);
    }
    bytes
}

/// Executes a command that needs the value of its key, whose name is `name`.
#[inline]
pub(super) fn execute_on_value(
    call: &Call<'_>,
    name: &[u8],
    keyspace: &mut Keyspace<'_>,
    out: &mut Vec<u8>,
) -> Outcome<()> {
    let mut needs_pages = false;
    let mut moved = None;
    // Do not move a value into a page if this request has already written it, as in `MULTI`,
    // `APPEND`, `EXPIRE`. Such a value stays one record.
    let may_move = keyspace.changes.is_empty() || !keyspace.changes.contains_key(name);
    keyspace.look_at(name, &mut |current| {
        let change = call.change(current, out);
        if may_move && let Some(string) = call.cx.moved_by(&change, current) {
            moved = Some((string.value.to_vec(), string.expires_at_ms));
            return Change::Same;
        }
        needs_pages = matches!(change, Change::NeedsPages);
        if needs_pages { Change::Same } else { change }
    })?;
    match moved {
        Some((string, expires_at_ms)) => single_page::store(keyspace, name, &string, expires_at_ms),
        None if needs_pages => execute_on_pages(call, name, keyspace, out),
        None => Ok(()),
    }
}

/// Executes a command whose string is stored in pages, or moves into pages.
#[cold]
fn execute_on_pages(
    call: &Call<'_>,
    name: &[u8],
    keyspace: &mut Keyspace<'_>,
    out: &mut Vec<u8>,
) -> Outcome<()> {
    let on_single_page = look_at_single_page(&call.cx, keyspace, name, |whole| {
        let change = call.change(Some(whole), out);
        if change.as_expiry_of(whole.value).is_some() {
            change
        } else {
            change.into_whole(Some(whole))
        }
    })?;
    if let Some(change) = on_single_page.filter(|change| *change != Change::NeedsPages) {
        return change_head(keyspace, name, change);
    }
    if let Some(run) = call.command.on_parts {
        let out = &mut Writer::new(out, call.cx.protocol);
        return Database::with(call.for_collections(), keyspace, |db| {
            edit_pages(call, run, db, out)
        });
    }
    let mut change = Change::Same;
    look_at_pages(&call.cx, keyspace, call.key(), &mut |whole| change = call.change(whole, out))?;
    change_head(keyspace, name, change)
}

/// Applies the change of a whole string to its head.
fn change_head(keyspace: &mut Keyspace<'_>, name: &[u8], mut change: Change) -> Outcome<()> {
    if change == Change::Same {
        return Ok(());
    }
    keyspace.look_at(name, &mut |head| std::mem::replace(&mut change, Change::Same).for_head(head))
}

/// Calls `look` with a key's live string and returns the result, if the string is stored in a
/// single page.
fn look_at_single_page<T>(
    cx: &CallContext,
    keyspace: &mut Keyspace<'_>,
    name: &[u8],
    mut look: impl FnMut(PresentValue<'_>) -> T,
) -> Outcome<Option<T>> {
    let mut found = None;
    keyspace.read_outline(name, &mut |current| {
        let page_of =
            |head: PresentValue<'_>| Some((SinglePage::in_head(head.value)?, head.expires_at_ms));
        found = cx.alive(current).and_then(page_of);
    })?;
    let Some((page, expires_at_ms)) = found else { return Ok(None) };
    single_page::look_at(keyspace, page, |value| look(PresentValue { value, expires_at_ms }))
}

fn edit_pages(
    call: &Call<'_>,
    run: OnParts,
    db: &Database<'_>,
    out: &mut Writer<'_>,
) -> Outcome<()> {
    let mut string = db.open_string(call.key())?;
    let patches = run(call, &string, out)?;
    let Some(first) = patches.first() else { return Ok(()) };
    // Refuse a string that would begin like a collection's head: an export or a restore stores it
    // as one record, where it would be mistaken for a head (R51).
    if first.offset < PREFIX.len() && is_head(&patched(&string, &patches, 0..PREFIX.len())) {
        return Err(Failure::RESERVED_VALUE);
    }
    for patch in &patches {
        string.write(patch)?;
    }
    string.save()
}

/// Passes a key's live value to `look`. A paged string is assembled first.
#[inline]
pub(crate) fn look_at_whole(
    cx: &CallContext,
    keyspace: &mut Keyspace<'_>,
    key: &[u8],
    mut look: impl FnMut(Option<PresentValue<'_>>),
) -> Outcome<()> {
    let name = cx.name(key);
    let mut has_pages = false;
    keyspace.look_at(&name, &mut |current| {
        match cx.alive(current) {
            Some(head) if is_paged_string(head.value) => has_pages = true,
            current => look(current),
        }
        Change::Same
    })?;
    if !has_pages || look_at_single_page(cx, keyspace, &name, |whole| look(Some(whole)))?.is_some()
    {
        return Ok(());
    }
    look_at_pages(cx, keyspace, key, &mut look)
}

fn look_at_pages(
    cx: &CallContext,
    keyspace: &mut Keyspace<'_>,
    key: &[u8],
    look: &mut dyn FnMut(Option<PresentValue<'_>>),
) -> Outcome<()> {
    Database::with(cx.for_collections(), keyspace, |db| {
        let string = db.open_string(key)?;
        look(Some(PresentValue {
            value: &string.read_all()?,
            expires_at_ms: string.expires_at_ms(),
        }));
        Ok(())
    })
}
