//! The manifest of a cluster's backup, `cluster.json`. It lists each server's copy and the slots
//! that the copy holds. If the file is missing, the same information is read from the *labels*:
//! small JSON files in which each server describes its copy.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::Path;

use client::Range;
use cluster::BackupLabel;
use hashring::SLOT_COUNT;
use serde::{Deserialize, Serialize};

use super::part::Part;
use crate::keys::entry::End;

/// The name of the file.
pub const NAME: &str = "cluster.json";

/// The version of the file's format.
const FORM: u32 = 1;

/// The maximum time between the starts of one backup's copies, in milliseconds. It allows for
/// clocks that differ a little.
const SPREAD_MAX_MS: u64 = 10 * 60 * 1000;

/// A set of slot numbers.
pub type Slots = BTreeSet<u16>;

/// The manifest of a cluster's backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The version of the file's format.
    pub form: u32,
    /// When the first server was asked.
    pub began_at: String,
    /// When the last server had answered.
    pub ended_at: String,
    /// The copies that the servers have made.
    pub copies: Vec<ServerCopy>,
}

/// The copy of a server's data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerCopy {
    /// The address of the server that made the copy.
    pub server: String,
    /// The folder on the server's machine.
    pub path: String,
    /// The name of the copy's folder, beside the manifest.
    pub name: String,
    /// The size of the copy, or 0 if that is unknown.
    pub bytes: u64,
    /// The number of keys that the server held, over all its slots.
    pub keys: u64,
    /// The slots that are complete in this copy, as ranges such as `0-1365`.
    pub slots: Vec<String>,
}

impl ServerCopy {
    /// Returns the slots that are complete in this copy. A range that cannot be parsed counts as
    /// missing.
    pub fn slots(&self) -> Slots {
        let run = |text: &String| {
            let (first, last) = text.split_once('-')?;
            Some(first.parse::<u16>().ok()?..=last.parse().ok()?)
        };
        self.slots.iter().filter_map(run).flatten().collect()
    }
}

impl Manifest {
    /// Returns a manifest in the current format.
    pub fn new(began_at: String, ended_at: String, copies: Vec<ServerCopy>) -> Self {
        Self { form: FORM, began_at, ended_at, copies }
    }

    /// Writes the manifest to `folder`, which is created if necessary.
    pub fn write(&self, folder: &Path) -> io::Result<()> {
        fs::create_dir_all(folder)?;
        let text = serde_json::to_vec_pretty(self)?;
        let (part, file) = Part::create(&folder.join(NAME), |part| fs::File::create_new(part))?;
        io::Write::write_all(&mut &file, &text)?;
        file.sync_all()?;
        part.finish()
    }

    /// Returns the manifest of `folder`. Reads `cluster.json`, or, if that is missing, the labels
    /// of the copies in the folder.
    pub fn find(folder: &Path) -> Result<Self, String> {
        let file = folder.join(NAME);
        match Self::read(folder) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Self::of_labels(folder),
            Err(error) => Err(format!("cannot read {}: {error}", file.display())),
            Ok(manifest) => manifest.check_snapshot(folder).map(|()| manifest),
        }
    }

    /// If any copy in `folder` belongs to a snapshot, checks that all belong to the same snapshot
    /// (R154). Operators gather the copies by hand, and a server's copy from another day has the
    /// same name.
    fn check_snapshot(&self, folder: &Path) -> Result<(), String> {
        let paths = self.copies.iter().map(|copy| folder.join(&copy.name));
        let restore_point_of = |path: &Path| {
            let label = label_of(path).filter(|label| label.committed_at_moment.is_some());
            label.map(|label| label.began_at_ms)
        };
        let snapshots: BTreeSet<_> =
            paths.filter(|path| is_store(path)).map(|path| restore_point_of(&path)).collect();
        if snapshots.len() > 1 {
            return Err(format!(
                "the copies in {} are of different snapshots, or one has lost its {}; put only those of one backup there",
                folder.display(),
                BackupLabel::NAME
            ));
        }
        Ok(())
    }

    fn of_labels(folder: &Path) -> Result<Self, String> {
        let shown = folder.display();
        if is_store(folder) {
            return Err(format!(
                "{shown} is the copy of one server; make a data folder of it with `kvclient restore {shown} FOLDER`, or name the folder that has all copies"
            ));
        }
        let names = copy_names(folder).map_err(|error| format!("cannot read {shown}: {error}"))?;
        let labelled = names.into_iter().filter_map(|name| {
            let label = label_of(&folder.join(&name))?;
            Some((name, label))
        });
        let labelled: Vec<_> = labelled.collect();
        let times = labelled.iter().map(|(_, label)| label.began_at_ms);
        let Some((first, last)) = times.clone().min().zip(times.max()) else {
            return Err(format!(
                "{shown} has neither {NAME} nor servers' copies with a {}. Backups of version 0.1.1 need the {NAME} from the machine that ran `backup --cluster`",
                BackupLabel::NAME
            ));
        };
        let clusters: BTreeSet<_> = labelled.iter().map(|(_, label)| &label.cluster).collect();
        let has_other_clusters =
            clusters.len() > 1 || labelled.len() > 1 && clusters.iter().any(|id| id.is_empty());
        // All copies of one snapshot carry exactly the snapshot's time.
        let is_snapshot = labelled.iter().any(|(_, label)| label.committed_at_moment.is_some());
        let spread_max_ms = if is_snapshot { 0 } else { SPREAD_MAX_MS };
        if has_other_clusters || last - first > spread_max_ms {
            return Err(format!(
                "the copies in {shown} are of different clusters or times; put only those of one backup there"
            ));
        }
        let copies = labelled.into_iter().map(|(name, BackupLabel { server, keys, slots, .. })| {
            let (path, slots) =
                (folder.join(&name).display().to_string(), runs(&slots.into_iter().collect()));
            ServerCopy { server, path, name, bytes: 0, keys, slots }
        });
        Ok(Self::new(End(first).to_string(), End(last).to_string(), copies.collect()))
    }

    fn read(folder: &Path) -> io::Result<Self> {
        let manifest: Self = serde_json::from_slice(&fs::read(folder.join(NAME))?)?;
        match manifest.form {
            FORM => Ok(manifest),
            _ => Err(io::Error::other("it was written by a later version")),
        }
    }
}

/// Returns the label of a server's copy, if it has one.
pub fn label_of(copy: &Path) -> Option<BackupLabel> {
    let text = fs::read(copy.join(BackupLabel::NAME)).ok()?;
    let mut label: BackupLabel = serde_json::from_slice(&text).ok()?;
    // A snapshot's label says that its copy may split transactions, but that holds only for a
    // program that does not know about snapshots. So clear the flag here.
    label.may_split_transactions &= label.committed_at_moment.is_none();
    Some(label)
}

/// Returns the sorted names of the subfolders of `folder` that hold a store. Hidden folders are
/// skipped: they are left over from interrupted commands.
pub fn copy_names(folder: &Path) -> io::Result<BTreeSet<String>> {
    let names =
        fs::read_dir(folder)?.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    Ok(names.filter(|name| !name.starts_with('.') && is_store(&folder.join(name))).collect())
}

/// Returns whether `folder` holds a store, or may hold one that this user cannot read.
pub fn is_store(folder: &Path) -> bool {
    folder.is_dir() && folder.join("MANIFEST").try_exists().unwrap_or(true)
}

/// Returns the slots that none of the copies holds.
pub fn missing<'s>(copies: impl Iterator<Item = &'s Slots>) -> Slots {
    let mut left = all_slots();
    copies.for_each(|slots| left.retain(|slot| !slots.contains(slot)));
    left
}

/// Returns all slots.
pub fn all_slots() -> Slots {
    (0..SLOT_COUNT).collect()
}

/// Returns whether `slots` contains every slot.
pub fn are_all(slots: &Slots) -> bool {
    slots.range(..SLOT_COUNT).count() == usize::from(SLOT_COUNT)
}

/// Formats each range of consecutive slots as `first-last`.
pub fn runs(slots: &Slots) -> Vec<String> {
    let slots: Vec<u16> = slots.iter().copied().collect();
    let runs = slots.chunk_by(|a, b| a.checked_add(1) == Some(*b));
    runs.filter_map(|run| Some(format!("{}-{}", run.first()?, run.last()?))).collect()
}

/// Returns the slots that `server` holds, as primary or replica.
pub fn held(ranges: &[Range], server: &str) -> Slots {
    let mut slots = Slots::new();
    for range in ranges.iter().filter(|range| range.server.to_string() == server) {
        let (first, last) = (range.arc.first.slot(), range.arc.last.slot());
        if range.arc.first <= range.arc.last {
            slots.extend(first.index()..=last.index());
        } else {
            slots.extend(first.index()..SLOT_COUNT);
            slots.extend(0..=last.index());
        }
    }
    slots
}

/// Returns the slot of the record with this name.
pub fn slot_of(key: &[u8]) -> u16 {
    record_names::token_of(key).slot().index()
}

#[cfg(test)]
mod tests {
    use super::*;
    use hashring::{Arc, SlotId, Token};

    #[test]
    fn a_server_holds_the_slots_of_all_its_arcs() {
        let token = |slot: u16| SlotId::new(slot).unwrap();
        let range = |first: Token, last: Token, server: &str| Range {
            arc: Arc { first, last },
            server: server.parse().unwrap(),
        };
        let ranges = [
            range(token(10).first_token(), token(19).last_token(), "10.0.0.1:1"),
            range(token(10).first_token(), token(19).last_token(), "10.0.0.2:1"),
            range(token(20).first_token(), token(4093).last_token(), "10.0.0.2:1"),
            range(token(4094).first_token(), token(9).last_token(), "10.0.0.1:1"),
        ];
        let (one, two) = (held(&ranges, "10.0.0.1:1"), held(&ranges, "10.0.0.2:1"));
        assert_eq!(runs(&one), ["0-19", "4094-4095"]);
        assert_eq!(runs(&two), ["10-4093"]);
        assert_eq!(missing([&one, &two].into_iter()), Slots::new());
        assert_eq!(runs(&missing([&one].into_iter())), ["20-4093"]);
        assert_eq!(
            held(&[range(Token(0), Token(u128::MAX), "1.1.1.1:1")], "1.1.1.1:1"),
            all_slots()
        );
    }
}
