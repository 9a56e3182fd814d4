//! Reads and stores the documents of one command, and counts its work.
//!
//! [`Documents`] meters everything that the command parses, selects and writes, in units of work
//! called *steps*. The steps count against the work that the request may do under the server's
//! lock, so long work moves off that lock (R87). Memory is reserved as its use grows (R78).

use collections::{Keys as _, PresentValue};
use json::{Cost, Detail, Layout, Meter, Path, TextWriter, Value};
use record_names::document;

use crate::base::failure::{Failure, Outcome};
use crate::base::flag::Flag;
use crate::base::memory_limits::REPLY_LEN_MAX;
use crate::call::Call;
use crate::counts::hits;
use crate::run_state::keyspace::{Keyspace, MemoryUse};
use crate::script::check_time;

/// The error of most commands for a key without a value.
pub(super) const NO_KEY: &str = "ERR could not perform this operation on a key that doesn't exist";

/// Converts steps to bytes of pages, the unit in which a request's work is limited: a step takes
/// about as long as processing this many bytes.
const STEP_WORK_LEN: usize = 8;

/// Steps are reported in advance, this many at a time.
const REPORTED_STEP_COUNT: usize = 128;

/// A script's clock is read after this many steps: about a tenth of a millisecond.
const UNTIMED_STEP_COUNT: usize = 4096;

/// Memory is reserved each time its use has grown by this many bytes.
const UNRESERVED_LEN_MAX: usize = 64 << 10;

/// A copy of a stored document.
pub(super) struct Document {
    /// The document's head, followed by its text.
    stored: Vec<u8>,
    pub(super) expires_at_ms: Option<u64>,
}

impl Document {
    pub(super) fn text(&self) -> &[u8] {
        document::text_in(&self.stored).unwrap_or_default()
    }

    /// Parses the document only as far as `path` and its matches require, and returns the root.
    pub(super) fn parse_for(
        &self,
        path: &Path,
        detail: Detail,
        meter: &mut dyn Meter,
    ) -> Outcome<Value<'_>> {
        Ok(Value::parse_for(self.text(), &[path], detail, meter)?)
    }
}

/// A command's metered access to documents.
pub(in crate::commands) struct Documents<'d, 'k> {
    call: &'d Call<'d>,
    keyspace: &'d mut Keyspace<'k>,
    spent: Cost,
    /// The cost that has been reported to the keyspace so far.
    reported: Cost,
}

impl<'d, 'k> Documents<'d, 'k> {
    pub(in crate::commands) fn new(call: &'d Call<'d>, keyspace: &'d mut Keyspace<'k>) -> Self {
        Self { call, keyspace, spent: Cost::default(), reported: Cost::default() }
    }

    /// Parses the path in argument `index`. A missing argument means the root, in the legacy path
    /// syntax.
    pub(super) fn path(&mut self, index: usize) -> Outcome<Path> {
        Ok(Path::parse(path_text(self.call, index), self)?)
    }

    /// Calls `look` with a key's unexpired value, of any type, and returns the result.
    pub(super) fn look<T>(
        &mut self,
        key: &[u8],
        mut look: impl FnMut(PresentValue<'_>) -> T,
    ) -> Outcome<Option<T>> {
        let cx = &self.call.cx;
        let mut seen = None;
        self.keyspace
            .read(&cx.name(key), &mut |current| seen = cx.alive(current).map(&mut look))?;
        if self.call.command.is(Flag::ReadOnly) {
            hits::note(seen.is_some());
        }
        Ok(seen)
    }

    /// Returns a key's document. The inner error says that the key has another type.
    pub(super) fn find(&mut self, key: &[u8]) -> Outcome<Option<Outcome<Document>>> {
        let found = self.look(key, |PresentValue { value, expires_at_ms }| {
            document::text_in(value).ok_or(Failure::WRONG_TYPE)?;
            Ok(Document { stored: value.to_vec(), expires_at_ms })
        })?;
        if let Some(Ok(document)) = &found {
            self.spend(Cost::allocation(document.stored.len()))?;
        }
        Ok(found)
    }

    /// Returns a key's document, or an error if the key has another type.
    pub(super) fn load(&mut self, key: &[u8]) -> Outcome<Option<Document>> {
        self.find(key)?.transpose()
    }

    /// Serializes `root` to its stored form, and fails if that exceeds the limits. `text_len` is an
    /// estimate.
    pub(super) fn encode(
        &mut self,
        root: &Value<'_>,
        text_len: usize,
        expires_at_ms: Option<u64>,
    ) -> Outcome<Document> {
        let ceiling = bitcask::Config::VALUE_LEN_CEILING - document::HEAD_LEN;
        let len_max = self.call.cx.value_len_max.min(ceiling);
        let mut stored = document::head(text_len);
        TextWriter::new(&mut stored, Layout::default(), len_max, self).value(root)?;
        Ok(Document { stored, expires_at_ms })
    }

    /// Converts a JSON text to its stored form. Fails if the text is invalid or exceeds the limits.
    pub(in crate::commands) fn stored_form(&mut self, text: &[u8]) -> Outcome<Vec<u8>> {
        let root = Value::parse(text, self)?;
        Ok(self.encode(&root, text.len(), None)?.stored)
    }

    /// Stores a document under a key, or deletes the key if `document` is `None`.
    pub(super) fn store(&mut self, key: &[u8], document: Option<Document>) -> Outcome<()> {
        let written = document.map(|document| (document.stored, document.expires_at_ms));
        self.keyspace.put(&self.call.cx.name(key), written)
    }

    /// Stores the edited root of the call's document, unless it is unchanged.
    pub(super) fn update(&mut self, old: &Document, root: &Value<'_>) -> Outcome<()> {
        let text_len = old.text().len() + self.call.unshared_len();
        let new = self.encode(root, text_len, old.expires_at_ms)?;
        if new.stored == old.stored { Ok(()) } else { self.store(self.call.key(), Some(new)) }
    }

    /// Returns the text of a reply that `write` writes.
    pub(super) fn reply_text(
        &mut self,
        layout: Layout<'_>,
        write: impl FnOnce(&mut TextWriter<'_>) -> Result<(), json::Error>,
    ) -> Outcome<Vec<u8>> {
        let mut text = Vec::new();
        write(&mut TextWriter::new(&mut text, layout, REPLY_LEN_MAX, self))?;
        Ok(text)
    }

    /// Returns the bytes of memory that the command has accounted for.
    pub(super) fn memory_len(&self) -> usize {
        self.spent.memory_len
    }

    /// Records that the command is done with a key, and holds only `kept_len` bytes from now on.
    pub(super) fn release(&mut self, kept_len: usize) -> Outcome<()> {
        self.spent.memory_len = kept_len;
        self.reported.memory_len = kept_len;
        self.keyspace.reserve(MemoryUse::Command, kept_len)
    }

    fn report(&mut self) -> Outcome<()> {
        let Cost { step_count, memory_len } = self.spent;
        if step_count > self.reported.step_count {
            let old_count = self.reported.step_count;
            let new_count = step_count + REPORTED_STEP_COUNT;
            self.reported.step_count = new_count;
            self.keyspace.expect_work((new_count - old_count) * STEP_WORK_LEN)?;
            let is_due = new_count / UNTIMED_STEP_COUNT > old_count / UNTIMED_STEP_COUNT;
            if is_due && self.call.cx.is_in_script {
                check_time()?;
            }
        }
        if memory_len > self.reported.memory_len + UNRESERVED_LEN_MAX {
            self.reported.memory_len = memory_len;
            self.keyspace.reserve(MemoryUse::Command, memory_len)?;
        }
        Ok(())
    }
}

impl Meter for Documents<'_, '_> {
    fn spend(&mut self, cost: Cost) -> Result<(), json::Error> {
        self.spent.spend(cost)?;
        // If the report fails, the whole request or script ends with an error of its own, so the
        // JSON code only needs to stop.
        self.report().or(Err(json::Error::Stopped))
    }
}

/// Returns the path in argument `index`, or the root path if the argument is missing.
fn path_text<'c>(call: &'c Call<'_>, index: usize) -> &'c [u8] {
    call.args.get(index).map_or(b".", |arg| arg)
}

/// Returns the error for a legacy path that matches nothing, or no value of the wanted type.
pub(super) fn no_match(call: &Call<'_>, index: usize, wanted: Option<&str>) -> Failure {
    let path = String::from_utf8_lossy(path_text(call, index));
    let other_cause = wanted.map(|wanted| format!(" or not {wanted}")).unwrap_or_default();
    format!("ERR Path '{path:.200}' does not exist{other_cause}").into()
}

/// Refuses a call with more than `count_max` arguments, including the name.
pub(super) fn check_arg_count(call: &Call<'_>, count_max: usize) -> Outcome<()> {
    if call.args.len() > count_max { Err(wrong_arg_count(call)) } else { Ok(()) }
}

pub(super) fn wrong_arg_count(call: &Call<'_>) -> Failure {
    format!("ERR wrong number of arguments for '{}' command", call.command.name).into()
}

/// Returns the error for an unknown or unsupported option.
pub(super) fn unknown_option(option: &[u8]) -> Failure {
    let option = String::from_utf8_lossy(option);
    format!("ERR syntax error: the option '{option:.40}' is not supported here").into()
}

/// Converts a negative index to one counted from the start of an array. The result may be out of
/// bounds.
pub(super) fn from_start(index: i64, len: usize) -> i64 {
    if index < 0 { index + crate::base::digits::count(len) } else { index }
}

/// Resolves an index into `len` elements, and clamps it to `0..=position_max`.
pub(super) fn nearest(index: i64, len: usize, position_max: usize) -> usize {
    usize::try_from(from_start(index, len)).unwrap_or(0).min(position_max)
}
