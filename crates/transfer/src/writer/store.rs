//! Stores all keys of a source in a cluster, and reports the outcome. Imports and restores both use
//! this.
//!
//! *Entries* (strings of database 0) are pipelined: they are sent without waiting for each answer.
//! When the input pauses, all answers are read, so that the output of a slow program is stored as
//! it arrives. Blank lines and comments are skipped. A line that cannot be read, or that the server
//! refuses, is reported with its number and ends the import. With `--keep-going` it is skipped. If
//! the connection is lost, strings and bulk transactions are resent until they reach their time
//! limit. Any other piece with an unknown outcome ends the import.
//!
//! An import that ended early names the first line that may not be stored, and `--from-line`
//! resumes there. Importing a file again does no harm if no other client has written since, because
//! each record is stored under its key.
//!
//! Strings of database 0 go through the client's pipeline. All other keys are sent as pieces
//! through a [`PieceWriter`]. If several lines have the same key, the last one must win. So the
//! pipeline is drained before a batch of pieces is sent, and a string waits for any batch that has
//! its key.
//!
//! Some strings of database 0 are sent as pieces too. A backup's strings join the pieces around
//! them, and share their transaction. An expiring string is sent as a piece, which can carry an
//! absolute expiry time, unless it comes from a text file. All keys of an application are sent as
//! pieces, because the pipeline reaches only the shared database 0. So is the rest of a long run of
//! strings in one slot (see [`SlotStreak`]).

use std::collections::VecDeque;
use std::fmt::Display;
use std::io::{self, Write};
use std::path::Path;

use client::{
    Answer, Client, Condition, Error, Interrupt, Limits, Outcome, Pipeline, PutOptions, Stored,
};
use hashring::SlotId;
use indicatif::ProgressBar;
use protocol::TOO_MANY_CONNECTIONS;
use terminal::advice::explain;
use terminal::exit_status::{Status, complain};
use terminal::{progress, show};

use super::eviction_pause::EvictionPause;
use super::expired::Expired;
use super::kept_keys::KeptKeys;
use super::libraries::{Libraries, LibraryRule, counts, load_all, remove_unloaded};
use super::link::Link;
use super::pieces::{self, Existing, PieceWriter, Written};
use super::slot_streak::SlotStreak;
use crate::connections::clock::Clock;
use crate::connections::redis_address::shown;
use crate::connections::redis_connection::knows;
use crate::connections::routes::Routes;
use crate::connections::scope::Scope;
use crate::connections::server_info::figure;
use crate::keys::entry::{End, Entry, Found, Place};
use crate::keys::piece::Piece;

use crate::migrations::unfinished::Unfinished;
use crate::preflight::forecast::Forecast;
use crate::sources::source::Amount;
use crate::sources::source::Source;

/// The settings of one import or restore: which keys are stored, where, and how.
#[derive(Debug)]
pub struct Rules {
    /// The scope that receives the source's own libraries.
    pub scope: Scope,
    /// Where the keys of each of the source's databases go.
    pub routes: Routes,
    /// The libraries of the source's applications, which `Source::libraries` does not return.
    pub libraries: Vec<Libraries>,
    /// Which of the source's own libraries and indexes are stored.
    pub library_rule: LibraryRule,
    /// The unfinished migrations, whose databases must not be written.
    pub moves: Unfinished,
    /// The number of the first line or part that is not skipped.
    pub from: u64,
    /// Whether a later command can resume if this one ends early.
    pub is_resumable: bool,
    /// Whether the import continues after an entry that is invalid or refused.
    pub keep_going: bool,
    /// What to do with keys that the cluster already has.
    pub existing: Existing,
    /// The server's clock, which decides whether a key has expired.
    pub clock: Clock,
    /// The forecast that warns when the keys will exceed a limit of the target.
    pub forecast: Forecast,
}

impl Rules {
    /// Returns the rules for storing all keys and `libraries` in an application that is empty and
    /// closed, and therefore has no limit.
    pub fn for_sibling(
        client: &mut Client,
        scope: &Scope,
        routes: Routes,
        libraries: Vec<Vec<u8>>,
    ) -> Self {
        Self {
            scope: scope.clone(),
            routes,
            libraries: vec![Libraries { scope: scope.clone(), sources: libraries }],
            library_rule: LibraryRule::default(),
            moves: Unfinished::default(),
            from: 1,
            is_resumable: false,
            keep_going: false,
            existing: Existing::Replace,
            clock: Clock::beside(client),
            forecast: Forecast::default(),
        }
    }
}

/// The result of an import that has left something out. The reasons have been printed to standard
/// error.
#[derive(Clone, Copy, Debug)]
pub struct Incomplete {
    /// The exit status.
    pub status: Status,
    /// Whether everything is stored, and the only problem is an index that does not fit into
    /// memory.
    pub is_all_stored: bool,
}

/// Stores the keys of `source`, and prints a summary. `path` names the source in messages.
pub fn store(
    client: &mut Client,
    source: Box<dyn Source>,
    amount: Amount,
    path: &Path,
    rules: Rules,
) -> io::Result<Status> {
    match store_all(client, source, amount, path, rules) {
        Ok(summary) => writeln!(io::stdout(), "{summary}").map(|()| Status::Done),
        Err(incomplete) => Ok(incomplete.status),
    }
}

/// Returns the free memory for keys or the free disk space of the client's server, whichever is
/// less.
fn free_len(client: &mut Client) -> Option<usize> {
    let info = client.info().ok()?;
    let number = |name| figure::<usize>(&info, name);
    let memory_len = number("key_memory_max_bytes")?.saturating_sub(number("key_memory_bytes")?);
    Some(memory_len.min(number("disk_free_bytes").unwrap_or(usize::MAX)))
}

/// Stores keys like [`store`], but returns the summary line instead of printing it.
///
/// # Errors
/// Something is left out, or an index cannot be searched.
pub fn store_all(
    client: &mut Client,
    mut source: Box<dyn Source>,
    amount: Amount,
    path: &Path,
    rules: Rules,
) -> Result<String, Incomplete> {
    let Rules { scope, routes, libraries, existing, .. } = rules;
    let mut link = Link::beside(client, scope.clone());
    // Pieces are retried for as long as the client retries a string.
    link.time_limit = link.config.timeout;
    link.add_other_servers(client);
    let _pause = EvictionPause::begin(&link, &routes);
    source.set_target_time(End::now_on(rules.clock));
    let takes_strings_as_pieces = allows_string_pieces(&link);
    let mut writer = PieceWriter::new(link.unconnected_copy(), routes.clone(), existing);
    writer.may_ask_for_keys = takes_strings_as_pieces;
    if scope.application().is_some_and(|it| it.sibling_of.is_some())
        && let Some(free_len) = free_len(client)
    {
        writer.fit_batches_into(free_len);
    }
    let limits = link.config.limits;
    let interrupt = client.config().interrupt.clone().unwrap_or_default();
    let pipeline = match routes.allow_lines().then(|| client.pipeline()).transpose() {
        Ok(pipeline) => pipeline,
        Err(error) => {
            complain(&explain(&error));
            return Err(Incomplete { status: Status::Refused, is_all_stored: false });
        }
    };
    let mut import = Import {
        source,
        pipeline,
        writer,
        takes_strings_as_pieces,
        streak: SlotStreak::default(),
        limits,
        is_key_dropped: false,
        progress: progress_of(amount),
        keep_going: rules.keep_going,
        existing,
        kept: KeptKeys::new(routes.clone()),
        scope: scope.clone(),
        routes,
        moves: rules.moves,
        forecast: rules.forecast,
        clock: rules.clock,
        expired: Expired::default(),
        from: rules.from,
        is_resumable: rules.is_resumable,
        interrupt,
        places: VecDeque::new(),
        counts: Counts::default(),
        status: Status::Done,
        has_ended: false,
        continue_at: None,
        last_refusal: String::new(),
    };
    let read = import.feed();
    // Store the libraries found so far even after an early end, because a resumed run may skip
    // them. But store none if reading failed, because the source may be damaged.
    let (mut libraries, failures) = if read.is_ok() {
        let own = Libraries { scope, sources: import.source.libraries() };
        load_all(libraries, own, &rules.library_rule, &mut link, existing)
    } else {
        (Vec::new(), Vec::new())
    };
    let unloaded = remove_unloaded(&mut libraries, &mut link);
    let (library_count, index_count) = counts(libraries.iter().flat_map(|it| &it.sources));
    if library_count > 0 {
        complain(&format!("note: function libraries stored: {library_count}"));
    }
    if index_count > 0 {
        complain(&format!("note: indexes ready: {index_count}"));
    }
    import.finish(path, read, failures, &unloaded)
}

fn progress_of(amount: Amount) -> ProgressBar {
    let (form, len) = match amount {
        Amount::Bytes(len) => (progress::BYTES, Some(len)),
        Amount::Keys(count) => (progress::RECORDS, Some(count)),
        Amount::Unknown => (progress::BYTES_SO_FAR, None),
    };
    progress::bar(form, "storing", len)
}

/// Returns whether the user may check any key's existence in a transaction, which the request for a
/// string piece does.
fn allows_string_pieces(link: &Link) -> bool {
    let requests: [&[&[u8]]; 3] = [&[b"MULTI"], &[b"EXISTS", b"-"], &[b"EXEC"]];
    let Ok(mut connection) = link.connect() else { return false };
    requests.iter().all(|words| knows(&mut connection, words))
}

/// The number of lines or keys with each outcome.
#[derive(Debug, Default)]
struct Counts {
    /// The number of keys that the source has begun to yield.
    read: u64,
    stored: u64,
    replaced: u64,
    kept: u64,
    refused: u64,
    unknown: u64,
    skipped: u64,
}

/// An import that is running.
struct Import<'c> {
    source: Box<dyn Source>,
    /// `None` unless the source's database 0 goes to the shared database 0.
    pipeline: Option<Pipeline<'c>>,
    scope: Scope,
    routes: Routes,
    writer: PieceWriter,
    /// Whether the server speaks Redis's protocol, and lets the user send a string as a piece.
    takes_strings_as_pieces: bool,
    streak: SlotStreak,
    limits: Limits,
    /// Whether the remaining pieces of the current key are dropped.
    is_key_dropped: bool,
    progress: ProgressBar,
    keep_going: bool,
    existing: Existing,
    kept: KeptKeys,
    moves: Unfinished,
    forecast: Forecast,
    /// The server's clock.
    clock: Clock,
    expired: Expired,
    from: u64,
    is_resumable: bool,
    interrupt: Interrupt,
    /// For each request that awaits its answer: its position in the source, and its key if existing
    /// keys are kept.
    places: VecDeque<(Place, Option<Vec<u8>>)>,
    counts: Counts,
    status: Status,
    /// Whether the import has ended early, so that no more entries are sent.
    has_ended: bool,
    /// After an early end: the first line or part that may not be stored, and the option that
    /// resumes there.
    continue_at: Option<(u64, &'static str)>,
    /// The last reported reason for a refusal.
    last_refusal: String,
}

impl Import<'_> {
    /// Sends the entries of the source until it ends or the import ends, and reads all answers.
    fn feed(&mut self) -> io::Result<()> {
        let mut read = Ok(());
        while !self.has_ended && !self.interrupt.is_raised() {
            let has_batch = !self.writer.is_empty();
            if (has_batch || !self.places.is_empty()) && self.source.is_quiet() {
                self.flush();
                continue;
            }
            let found = match self.source.next() {
                Ok(Found::End) => break,
                Ok(found) => found,
                Err(error) => {
                    read = Err(error);
                    break;
                }
            };
            let place = self.source.place();
            let is_skipped = place.is_before(self.from);
            if !is_skipped {
                self.note_read(&found);
            }
            let refusal = found.key().and_then(|(database, _)| self.moves.refusal(database));
            match refusal.filter(|_| !is_skipped).map_or(found, Found::Hopeless) {
                Found::Hopeless(why) => {
                    self.refused(&place, &why, false);
                    self.end_at(&place);
                }
                _ if is_skipped => {}
                Found::Entry(entry)
                    if self.pipeline.is_none()
                        && entry.key.is_empty()
                        && matches!(place, Place::Line(..)) =>
                {
                    self.refused(&place, &"the key is empty", false);
                }
                Found::Entry(entry)
                    if self.pipeline.is_none()
                        || self.is_for_redis_only(&place, &entry.key)
                        || self.needs_deadline(&place, &entry)
                        || self.joins_batch(&place) =>
                {
                    self.send_piece(&place, entry.into(), None);
                }
                Found::Entry(entry) => self.send_string(place, entry),
                Found::Piece(piece) => self.send_piece(&place, piece, None),
                Found::Bad(why) => self.refused(&place, &why, false),
                // This is a key that a restore has not selected. Do not count it as skipped.
                Found::Nothing if matches!(place, Place::Part(_)) => {}
                Found::Nothing | Found::End => self.counts.skipped += 1,
            }
            self.progress.set_position(self.source.position());
        }
        if self.interrupt.is_raised() {
            self.end_at(&self.source.place());
        }
        self.flush();
        read
    }

    /// Counts a key at its first piece, and warns if the keys will exceed a limit.
    fn note_read(&mut self, found: &Found) {
        let is_first = matches!(found, Found::Entry(_) | Found::Piece(Piece { number: 1, .. }));
        self.counts.read += u64::from(is_first);
        for warning in self.forecast.add(found) {
            self.progress.suspend(|| complain(&warning));
        }
    }

    /// Returns whether an entry must be sent as a piece to keep its absolute expiry time. The line
    /// protocol takes only a time to live, which shifts the expiry by the time that the request
    /// waits, and overflows near the latest expiry time. Entries from a text file stay in the
    /// pipeline, which retries them; their times end with the year 9999.
    fn needs_deadline(&self, place: &Place, entry: &Entry) -> bool {
        let is_wanted = |end| self.takes_strings_as_pieces || end >= End::FAR;
        entry.end.is_some_and(is_wanted) && !matches!(place, Place::Line(..))
    }

    /// Returns whether the line protocol may refuse a key that Redis's protocol accepts. An empty
    /// key in a text file does not count, because it is more likely a mistake.
    fn is_for_redis_only(&self, place: &Place, key: &[u8]) -> bool {
        let is_long = (protocol::KEY_LEN_MAX + 1..=self.limits.key_len_max).contains(&key.len());
        is_long || key.is_empty() && !matches!(place, Place::Line(..))
    }

    /// Returns whether a backup's entry is sent as a piece, which is cheaper if the batch already
    /// holds a collection. Otherwise entries stay in the pipeline, which resends them after a lost
    /// connection.
    fn joins_batch(&self, place: &Place) -> bool {
        self.writer.has_collection()
            && matches!(place, Place::Part(_))
            && self.existing == Existing::Replace
    }

    /// Sends an entry through the pipeline, or as a piece if it would wait there for many other
    /// keys of its slot.
    fn send_string(&mut self, place: Place, entry: Entry) {
        self.streak.add(&entry.key);
        match self.streak.slot_if_long() {
            Some(slot) if self.takes_strings_as_pieces => {
                self.send_piece(&place, entry.into(), Some(slot));
            }
            _ => self.send(place, &entry),
        }
    }

    /// Sends an entry through the pipeline, first waiting for space in it.
    fn send(&mut self, place: Place, entry: &Entry) {
        if self.writer.has_key(&entry.key) {
            self.flush();
        }
        while self.pipeline.as_mut().is_some_and(|pipeline| !pipeline.has_room()) {
            self.take();
        }
        if self.has_ended {
            return;
        }
        let ttl = entry.end.map(|end| end.time_left(End::now_on(self.clock)));
        if ttl == Some(None) {
            self.expired.key_count += 1;
            return;
        }
        let condition = match self.existing {
            Existing::Replace => None,
            Existing::Keep => Some(Condition::Absent),
        };
        let options = PutOptions { ttl: ttl.flatten(), condition };
        let Some(pipeline) = &mut self.pipeline else { unreachable!("it is sent as a piece") };
        match pipeline.put_with(&entry.key, &entry.value, options) {
            Ok(()) => {
                let key = (self.existing == Existing::Keep).then(|| entry.key.clone());
                self.places.push_back((place, key));
            }
            Err(error) => self.refused(&place, &error, false),
        }
    }

    /// Adds a piece to the batch, unless its key has expired or was refused.
    fn send_piece(&mut self, place: &Place, piece: Piece, streak_slot: Option<SlotId>) {
        let Some(piece) = self.expired.sift(piece, End::now_on(self.clock)) else { return };
        if piece.number == 1 {
            self.is_key_dropped = false;
        }
        let checked = match self.routes.get(piece.database) {
            Some(_) => piece.check(self.limits),
            None => Err(self.scope.missing_database_message(piece.database.into())),
        };
        if let Some(why) = checked.err().filter(|_| !self.is_key_dropped) {
            self.is_key_dropped = true;
            self.refused(place, &why, false);
        }
        for piece in piece.split() {
            if !self.writer.has_room() {
                self.send_batch();
            }
            let is_wanted = !self.is_key_dropped && !self.has_ended;
            if !is_wanted {
                return;
            }
            if self.existing == Existing::Keep {
                self.kept.send(&piece);
            }
            if let Err(error) = self.writer.add(place.clone(), piece, streak_slot) {
                self.refused(place, &error, true);
            }
        }
    }

    /// Stores all entries and pieces, and reads their answers.
    fn flush(&mut self) {
        self.send_batch();
        self.take_batch();
    }

    /// Reads all outstanding answers, and then sends the batch of pieces.
    fn send_batch(&mut self) {
        while !self.places.is_empty() {
            self.take();
        }
        let had_ended = self.has_ended;
        self.take_batch();
        if self.has_ended && !had_ended {
            // Drop these pieces: they come after the one that ended the import.
            self.writer.discard();
        } else {
            self.writer.send();
        }
        // `KeptKeys` tracks one batch at a time, so wait for this batch now.
        if self.existing == Existing::Keep {
            self.take_batch();
            self.kept.end_batch();
        }
    }

    /// Reads the answers to the batch that was sent.
    fn take_batch(&mut self) {
        let outcomes = self.writer.wait();
        for pieces::Outcome { place, database, key, written } in outcomes {
            match written {
                Written::Stored { has_replaced } => {
                    self.counts.stored += 1;
                    self.counts.replaced += u64::from(has_replaced);
                }
                Written::Unsent => self.end_at(&place),
                Written::Kept => {
                    self.counts.kept += 1;
                    self.kept.keep(database, key);
                }
                Written::Refused(why) => self.refused(&place, &why, false),
                Written::Unknown(why) => self.unknown(&place, &why, true),
            }
        }
    }

    /// Reads the answer to the oldest waiting entry.
    fn take(&mut self) {
        let Some((place, key)) = self.places.pop_front() else { return };
        match self.pipeline.as_mut().and_then(Pipeline::next) {
            Some(Answer::Put(Outcome::Done(stored))) => {
                self.counts.stored += 1;
                self.counts.replaced += u64::from(stored == Stored::Replaced);
            }
            Some(Answer::Put(Outcome::Refused(Error::Conflict { .. }))) => {
                self.counts.kept += 1;
                self.kept.keep_entry(&key.unwrap_or_default());
            }
            Some(Answer::Put(Outcome::Refused(error))) => {
                let is_lost = match &error {
                    Error::Broken { .. } | Error::Interrupted { .. } => true,
                    Error::Complaint { what, .. } => what.starts_with(TOO_MANY_CONNECTIONS),
                    _ => false,
                };
                self.refused(&place, &explain(&error), is_lost);
            }
            Some(Answer::Put(Outcome::Unknown(error))) => {
                self.unknown(&place, &error, !matches!(error, Error::Doubt { .. }));
            }
            Some(Answer::Get(_) | Answer::Delete(_)) | None => {}
        }
    }

    /// Stops sending entries, and records `place` so that an import that resumes there misses none.
    fn end_at(&mut self, place: &Place) {
        self.has_ended = true;
        self.continue_at = self.continue_at.into_iter().chain(place.number()).min();
    }

    /// Reports an entry that was certainly not stored. After the import has ended, the entry is
    /// counted but not reported if the connection `is_lost`, or if the reason is the same as for
    /// the previous entry.
    fn refused(&mut self, place: &Place, what: &dyn Display, is_lost: bool) {
        self.counts.refused += 1;
        self.status = self.status.max(Status::Refused);
        let what = what.to_string();
        let is_repeated = self.has_ended && (is_lost || what == self.last_refusal);
        if is_lost || !self.keep_going {
            self.end_at(place);
        }
        if !is_repeated {
            self.report(place, &what);
        }
        self.last_refusal = what;
    }

    /// Reports an entry with an unknown outcome. Only the first one is reported.
    fn unknown(&mut self, place: &Place, error: &dyn Display, is_lost: bool) {
        self.counts.unknown += 1;
        let is_first = self.status < Status::Unknown;
        self.status = Status::Unknown;
        if is_lost || !self.keep_going {
            self.end_at(place);
        }
        if is_first {
            self.report(place, error);
        }
    }

    fn report(&self, place: &Place, what: &dyn Display) {
        self.progress.suspend(|| complain(&format!("{place}: {what}")));
    }

    /// Reports the result. `unstored` names the libraries that the server has not accepted, and
    /// `unloaded` the indexes that cannot be searched.
    fn finish(
        self,
        path: &Path,
        read: io::Result<()>,
        unstored: Vec<String>,
        unloaded: &[String],
    ) -> Result<String, Incomplete> {
        let (source, mut status) = (&self.source, self.status);
        self.progress.finish_and_clear();
        for note in source.notes().into_iter().chain(self.kept.notes()) {
            complain(&format!("note: {note}"));
        }
        if self.expired.field_count > 0 {
            let count = show::count(self.expired.field_count, "field");
            complain(&format!(
                "note: hashes were stored without {count} whose time to live was over"
            ));
        }
        if self.counts.replaced > 0 {
            let count = show::count(self.counts.replaced, "record");
            complain(&format!(
                "note: {count} replaced a value that the key had, from an earlier line or from before the import; the last one counts"
            ));
        }
        for left_out in source.left_out().into_iter().chain(unstored) {
            complain(&format!("not imported: {left_out}"));
            status = status.max(Status::Refused);
        }
        if let Err(error) = read {
            complain(&format!("cannot continue reading {}: {error}", shown(path)));
            status = status.max(Status::Refused);
        }
        if let Some(why) = self.unaccounted().filter(|_| status == Status::Done) {
            complain(&why);
            status = Status::Refused;
        }
        let is_all_stored = status == Status::Done;
        for index in unloaded {
            complain(&format!("not ready: {index}"));
            status = status.max(Status::Refused);
        }
        let summary = self.summary();
        if status == Status::Done {
            return Ok(summary);
        }
        complain(&summary);
        Err(Incomplete { status, is_all_stored })
    }

    /// The final check of an import without refusals. Returns a message unless every key that was
    /// read has an outcome (R113).
    fn unaccounted(&self) -> Option<String> {
        let Counts { read, stored, kept, .. } = self.counts;
        let done_count = stored + kept + self.expired.key_count;
        (read > done_count && !self.has_ended).then(|| {
            format!(
                "not imported: {} of the {} that were read",
                show::count(read - done_count, "key"),
                show::number(read)
            )
        })
    }

    fn summary(&self) -> String {
        let counts = &self.counts;
        let thing = match self.source.place() {
            Place::Line(_) => "line",
            Place::Key(..) | Place::Part(_) => "key",
        };
        let mut summary = format!("stored {}", show::count(counts.stored, "record"));
        if counts.kept > 0 {
            summary += &format!(", kept {}", show::count(counts.kept, "existing key"));
        }
        if counts.refused > 0 {
            summary += &format!(", {} bad or refused", show::count(counts.refused, thing));
        }
        if counts.unknown > 0 {
            let count = show::count(counts.unknown, "record");
            summary += &format!(
                ", {count} may or may not be stored; importing the file again is safe unless clients have changed its keys"
            );
        }
        if self.expired.key_count > 0 {
            summary += &format!(
                ", left out {} whose time to live was over",
                show::count(self.expired.key_count, "record")
            );
        }
        // Subtract the lines that define an index: they have no key either, but were not skipped.
        let skipped_count = counts.skipped.saturating_sub(self.source.libraries().len() as u64);
        if skipped_count > 0 {
            let count = show::count(skipped_count, thing);
            summary += &format!(", skipped {count} (blank, a comment or a header)");
        }
        if let Some((number, option)) = self.continue_at.filter(|_| self.is_resumable) {
            summary += &format!("; {option} {number} continues there");
            if self.existing == Existing::Keep {
                summary += " with the same options, and overwrites existing keys without them";
            }
        }
        if self.has_ended {
            summary += "; the rest was not imported";
        }
        summary
    }
}
