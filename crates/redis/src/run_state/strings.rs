//! Runs a command for a string, whether that is one record or lies in pages (R91).
//!
//! | the command | on one record | on pages |
//! |---|---|---|
//! | has a function for [parts](OnParts) | its patches become one edit | it reads and writes the chunks that it needs |
//! | needs the whole value | gets it | gets a copy that is put together |
//! | takes any type, like `EXPIRE` | gets the value | gets the head |
//!
//! Each command first runs on its key's record. If that returns [`Change::NeedsPages`], it has done
//! nothing, and [`execute_on_pages`] runs it again.

use std::borrow::Cow;
use std::cell::Cell;
use std::ops::Range;

use bitcask::reserved::PREFIX;
use collections::PresentValue;
use collections::collection::Database;
use collections::string::{Parts, Patch, within};
use names::{is_head, is_paged_string};
use resp::Writer;

use crate::base::change::Change;
use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag;
use crate::call::{Call, CallContext};
use crate::command::OnParts;
use crate::run_state::keyspace::Keyspace;

/// A string of which only the length is known. It counts the bytes that it is asked for.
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

    /// Returns about how many bytes a command for one key reads of a string of `len` bytes in pages.
    pub(crate) fn read_len_of(&self, len: usize) -> usize {
        let Some(run) = self.command.on_parts else {
            return if self.command.is(Flag::AnyType) { 0 } else { len };
        };
        let string = Unread { len, asked_len: 0.into() };
        _ = run(self, &string, &mut Writer::new(&mut Vec::new(), self.cx.protocol));
        string.asked_len.get()
    }
}

/// Runs a command's function for parts on a string in one record.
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

/// Returns the bytes that a string has in `range` after these patches.
fn patched(string: &dyn Parts, patches: &[Patch<'_>], range: Range<usize>) -> Vec<u8> {
    let mut bytes = string.read(range.clone()).into_owned();
    bytes.resize(range.len(), 0);
    for patch in patches {
        patch.copy_into(range.start, &mut bytes);
    }
    bytes
}

/// Executes a command whose string lies in pages, or moves there.
#[cold]
pub(super) fn execute_on_pages(
    call: &Call<'_>,
    keyspace: &mut Keyspace<'_>,
    out: &mut Vec<u8>,
) -> Outcome<()> {
    if let Some(run) = call.command.on_parts {
        let out = &mut Writer::new(out, call.cx.protocol);
        return Database::with(call.for_collections(), keyspace, |db| {
            edit_pages(call, run, db, out)
        });
    }
    let mut change = Change::Same;
    look_at_pages(&call.cx, keyspace, call.key(), &mut |whole| change = call.change(whole, out))?;
    if change == Change::Same {
        return Ok(());
    }
    keyspace.look_at(&call.cx.name(call.key()), &mut |head| {
        std::mem::replace(&mut change, Change::Same).for_head(head)
    })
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
    // An export or a restore stores the string as one record, which must not pass for a head (R51).
    if first.offset < PREFIX.len() && is_head(&patched(&string, &patches, 0..PREFIX.len())) {
        return Err(Failure::RESERVED_VALUE);
    }
    for patch in &patches {
        string.write(patch)?;
    }
    string.save()
}

/// Gives a key's live value to `look`. A string in pages is put together first.
#[inline]
pub(crate) fn look_at_whole(
    cx: &CallContext,
    keyspace: &mut Keyspace<'_>,
    key: &[u8],
    mut look: impl FnMut(Option<PresentValue<'_>>),
) -> Outcome<()> {
    let mut has_pages = false;
    keyspace.look_at(&cx.name(key), &mut |current| {
        match cx.alive(current) {
            Some(head) if is_paged_string(head.value) => has_pages = true,
            current => look(current),
        }
        Change::Same
    })?;
    if has_pages { look_at_pages(cx, keyspace, key, &mut look) } else { Ok(()) }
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
