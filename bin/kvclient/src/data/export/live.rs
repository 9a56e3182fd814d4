//! Exports keys one by one from the live store, when no snapshot is available. Each key is
//! consistent in itself, but different keys may be read at different times. An unchanged key always
//! appears, and appears twice only if its slot moved.
//!
//! The strings of the shared database 0 come from the line protocol's scan, which can skip a lost
//! slot. Each page's record count is derived from the previous page, so that a page holds about
//! [`PAGE_LEN_GOAL`] bytes whatever the length of the values. All other keys are then read over
//! Redis's protocol.

use std::io;

use client::{Client, Error};
use indicatif::ProgressBar;

use terminal::progress;
use transfer::connections::readable::Readable;
use transfer::connections::server_info;
use transfer::inventory::gaps::Kind;
use transfer::keys::entry::{Entry, Found};
use transfer::migrations::unfinished::Unfinished;
use transfer::sinks::sink::Sink;
use transfer::sources::source::Source as _;
use transfer::sources::whole_keys::WholeKeys;

use super::expiries::Expiries;
use super::form::Form;
use super::report::Written;

/// The target size of a page. It is large enough that round trips hardly matter.
const PAGE_LEN_GOAL: usize = 4 * 1024 * 1024;

/// The record count of the first page. That many fit into memory even with the longest values.
const PAGE_COUNT_FIRST: u32 = 16;

/// Maximum number of records in a page. A server returns no more than this.
const PAGE_COUNT_MAX: u32 = protocol::SCAN_COUNT_MAX;

/// An export that reads key by key.
struct LiveExport<'a> {
    client: &'a mut Client,
    sink: &'a mut dyn Sink,
    form: Form<'a>,
    moves: Unfinished,
    progress: ProgressBar,
    /// Descriptions of the data that could not be read.
    unread: Vec<String>,
}

/// Writes every key that can be read. An error either comes from the output, or wraps the client's
/// [`Error`].
pub(super) fn write(
    client: &mut Client,
    sink: &mut dyn Sink,
    form: Form<'_>,
) -> io::Result<Written> {
    // Use the highest possible limits, because the server's limits may have been lowered since a
    // key was stored.
    client.set_limits(server_info::CEILINGS);
    let mut databases = Readable::of(client, form.scope, form.prefix)?.databases;
    databases.retain(|database| *database == 0 || form.wants(Kind::OtherKeys));
    let mut export = LiveExport {
        moves: Unfinished::find(client, form.scope),
        progress: progress::bar(progress::KEYS_SO_FAR, "exporting", None),
        unread: Vec::new(),
        client,
        sink,
        form,
    };
    let is_shared = form.scope.name().is_none();
    if is_shared && databases.contains(&0) {
        export.write_strings()?;
    }
    if !is_shared || form.wants(Kind::OtherKeys) {
        export.write_other_keys(&databases)?;
    }
    export.unread.extend(export.moves.unread_deadlines());
    Ok(Written {
        notes: export.moves.notes_of_export(),
        unread: export.unread,
        ..Written::default()
    })
}

impl LiveExport<'_> {
    /// Writes the strings of the shared database 0.
    fn write_strings(&mut self) -> io::Result<()> {
        let mut expiries = None;
        if self.form.wants(Kind::Expiry) {
            expiries = Some(Expiries::open(self.client)?);
        }
        let mut page_count = PAGE_COUNT_FIRST;
        let mut cursor = None;
        let mut left_out = Vec::new();
        loop {
            let page = self.client.salvage(cursor.as_ref(), page_count, &mut left_out);
            let page = page.map_err(io::Error::other)?;
            let page_len = page.entries.iter().map(|(key, value)| key.len() + value.len()).sum();
            page_count = next_count(page_count, page.entries.len(), page_len);
            let wanted =
                page.entries.into_iter().filter(|(key, _)| key.starts_with(self.form.prefix));
            let entries = match &mut expiries {
                Some(expiries) => {
                    expiries.read(self.client, wanted.map(|(key, _)| key).collect())?
                }
                None => {
                    wanted.map(|(key, value)| Entry { key, value, ..Entry::default() }).collect()
                }
            };
            entries.into_iter().try_for_each(|entry| self.write(Found::Entry(entry)))?;
            match page.next {
                Some(next) => cursor = Some(next),
                None => break,
            }
        }
        self.unread.extend(left_out.iter().map(ToString::to_string));
        Ok(())
    }

    /// Writes the keys that the line protocol cannot reach. In an application, that is every key.
    fn write_other_keys(&mut self, databases: &[u8]) -> io::Result<()> {
        let connection = self.form.scope.beside(self.client)?;
        let mut keys = WholeKeys::new(connection, databases, self.form.prefix);
        let mut rest = "keys";
        if self.form.scope.name().is_none() {
            keys = keys.without_entries();
            rest = "collections and databases 1 to 15";
        }
        let interrupt = self.client.config().interrupt.clone().unwrap_or_default();
        let failure = loop {
            if interrupt.is_raised() {
                let server = self.client.server().unwrap_or_default().to_owned();
                return Err(io::Error::other(Error::Interrupted { server }));
            }
            match keys.next() {
                Ok(Found::End) => break None,
                Ok(found) => self.write(found)?,
                Err(why) => break Some(format!("the rest of the {rest}: {why}")),
            }
        };
        self.unread.extend(keys.left_out().into_iter().chain(failure));
        Ok(())
    }

    fn write(&mut self, found: Found) -> io::Result<()> {
        let piece = match self.form.wanted_part(self.moves.as_finished(found)) {
            Found::Entry(entry) => entry.into(),
            Found::Piece(piece) => piece,
            _ => return Ok(()),
        };
        self.progress.inc(piece.is_last.into());
        self.sink.write(piece)
    }
}

/// Returns the next page's record count, so that it reaches the target size at this page's mean
/// record length.
fn next_count(count: u32, entry_count: usize, page_len: usize) -> u32 {
    if entry_count == 0 {
        return count;
    }
    let mean_len = page_len.div_ceil(entry_count).max(1);
    let goal = u32::try_from(PAGE_LEN_GOAL.div_ceil(mean_len)).unwrap_or(u32::MAX);
    // Grow the count gradually, because short records may be followed by long ones.
    goal.min(count.saturating_mul(4)).clamp(1, PAGE_COUNT_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_grow_gradually_to_the_target_size_and_shrink_at_once() {
        assert_eq!(next_count(16, 16, 16 * 100), 64);
        assert_eq!(next_count(10_000, 10_000, 10_000 * 10), PAGE_COUNT_MAX);
        assert_eq!(next_count(10_000, 100, 100 * PAGE_LEN_GOAL), 1);
        assert_eq!(next_count(64, 0, 0), 64);
    }
}
