//! Reports the *kept* keys: those that a restore skips because the store already has them.
//!
//! There may be millions, so only the largest keys of each type are listed. That way a queue stands
//! out among counters and sessions.

use std::collections::{BTreeMap, HashMap};

use crate::connections::routes::{Route, Routes};
use crate::keys::piece::{Part, Piece, shown_key};
use terminal::show;

/// How many keys of each type are listed.
const NAMED_COUNT_MAX: usize = 10;

const ADVICE: &str = "to have both versions of a key, RENAME it in Ringcask and restore again with --prefix KEY; adding --replace overwrites it instead";

/// A key whose pieces have been sent, or are being sent.
#[derive(Debug)]
struct Sent {
    type_name: &'static str,
    element_count: usize,
    is_complete: bool,
    is_kept: bool,
}

/// The kept keys of one type.
#[derive(Debug, Default)]
struct OfType {
    count: usize,
    /// The element count in the backup and the name of each listed key, largest first.
    largest: Vec<(usize, String)>,
}

impl OfType {
    fn add(&mut self, route: Option<&Route>, key: &[u8], element_count: usize) {
        self.count += 1;
        let index = self.largest.partition_point(|(count, _)| *count >= element_count);
        if index < NAMED_COUNT_MAX {
            let mut shown = shown_key(route.map_or(0, |route| route.database), key);
            if let Some(name) = route.and_then(|route| route.scope.name()) {
                shown += &format!(" of {name}");
            }
            self.largest.insert(index, (element_count, shown));
            self.largest.truncate(NAMED_COUNT_MAX);
        }
    }

    fn line(&self, type_name: &str) -> String {
        let named = |(count, name): &(usize, String)| match type_name {
            "string" => name.clone(),
            _ => format!("{name} ({})", show::count(*count, "element")),
        };
        let mut names: Vec<_> = self.largest.iter().map(named).collect();
        if self.count > names.len() {
            names.push(format!("and {} more", show::number(self.count - names.len())));
        }
        let keys = show::count(self.count, "key");
        let verb = if self.count == 1 { "exists" } else { "exist" };
        format!("not restored: {keys} of type {type_name} that {verb}: {}", names.join(", "))
    }
}

/// The existing keys that a restore has left unchanged.
#[derive(Debug, Default)]
pub(crate) struct KeptKeys {
    /// The keys of the current batch, by database and key.
    sent: HashMap<(u8, Vec<u8>), Sent>,
    types: BTreeMap<&'static str, OfType>,
    /// Used to name keys as the target's clients know them.
    routes: Routes,
}

impl KeptKeys {
    pub(crate) fn new(routes: Routes) -> Self {
        Self { routes, ..Self::default() }
    }

    /// Counts a kept string of database 0.
    pub(crate) fn keep_entry(&mut self, key: &[u8]) {
        self.types.entry(Part::String.type_name()).or_default().add(None, key, 1);
    }

    /// Counts the elements of a piece that is added to the batch.
    pub(crate) fn send(&mut self, piece: &Piece) {
        let type_name = piece.part.type_name();
        let new = Sent { type_name, element_count: 0, is_complete: false, is_kept: false };
        let sent = self.sent.entry((piece.database, piece.key.clone())).or_insert(new);
        sent.is_complete = piece.is_last;
        // For a stream, count only its entries, and not its groups.
        if piece.part.name() == type_name {
            sent.element_count += piece.rows.len();
        }
    }

    /// Marks a key of the batch as kept.
    pub(crate) fn keep(&mut self, database: u8, key: Vec<u8>) {
        if let Some(sent) = self.sent.get_mut(&(database, key)) {
            sent.is_kept = true;
        }
    }

    /// Ends a batch. A key whose last piece is still to come is counted later.
    pub(crate) fn end_batch(&mut self) {
        let complete = self.sent.extract_if(|_, sent| sent.is_complete);
        for ((database, key), sent) in complete.filter(|(_, sent)| sent.is_kept) {
            let route = self.routes.get(database);
            self.types.entry(sent.type_name).or_default().add(route, &key, sent.element_count);
        }
    }

    /// Returns a line for each type, followed by advice.
    pub(crate) fn notes(&self) -> Vec<String> {
        let mut notes: Vec<_> = self.types.iter().map(|(name, keys)| keys.line(name)).collect();
        if !notes.is_empty() {
            notes.push(ADVICE.to_owned());
        }
        notes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_kept_key_that_spans_batches_is_reported_with_all_its_elements() {
        let piece = Piece { rows: vec![vec![]; 2], ..Piece::new(0, b"k".into(), None, Part::List) };
        let mut kept = KeptKeys::default();
        kept.send(&Piece { is_last: false, ..piece.clone() });
        kept.keep(0, b"k".into());
        kept.end_batch();
        kept.send(&piece);
        kept.end_batch();
        assert_eq!(kept.notes()[0], "not restored: 1 key of type list that exists: k (4 elements)");
        assert!(kept.sent.is_empty());
    }
}
