//! Decides which backups a store may replace or delete (R194).
//!
//! | a backup | belongs to | may be replaced by |
//! |---|---|---|
//! | with a store's id | that store | that store |
//! | without an id, as 0.1.16 wrote it | the only store that has written beside it since; to none if several have | a backup of that store with at least half its size |
//!
//! A store whose id the operator names may replace and delete all backups. That is how a new store
//! takes the place of a lost one.
//!
//! A local file has the id in its head. At a remote the head is encrypted, so an empty file
//! `.NAME.store-ID` *labels* each backup, and a listing shows all owners.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use crate::backups::stem_of;
use crate::transport::Listed;

/// The kind of the error that refuses a name. No further try can succeed.
pub const REFUSED: io::ErrorKind = io::ErrorKind::AlreadyExists;

const LABEL_INFIX: &str = ".store-";

/// Returns the name of the file that says that `store` has written the backup `name`.
#[must_use]
pub fn label_of(name: &str, store: u128) -> String {
    format!(".{name}{LABEL_INFIX}{store:032x}")
}

fn parse_label(label: &str) -> Option<(&str, u128)> {
    let (name, store) = label.strip_prefix('.')?.rsplit_once(LABEL_INFIX)?;
    Some((name, u128::from_str_radix(store, 16).ok()?))
}

/// The backups in a folder, and the stores that have written them.
#[derive(Debug, Default)]
pub struct Shelf {
    /// The whole backups.
    pub backups: Vec<Listed>,
    /// All files of the folder.
    pub files: Vec<Listed>,
    /// The stores by a backup's name. A name has two if a remote has refused to delete a label,
    /// and a label outlasts an upload that has failed.
    pub stores: BTreeMap<String, BTreeSet<u128>>,
}

impl Shelf {
    /// Returns the shelf that a remote with these files has.
    #[must_use]
    pub fn at_remote(files: Vec<Listed>) -> Self {
        let mut stores = BTreeMap::<_, BTreeSet<_>>::new();
        for (name, store) in files.iter().filter_map(|file| parse_label(&file.name)) {
            stores.entry(name.to_owned()).or_default().insert(store);
        }
        let backups = files.iter().filter(|it| stem_of(&it.name).is_some()).cloned().collect();
        Self { backups, files, stores }
    }

    /// Returns the stores to which a backup belongs; `None` if no store has left its id here yet.
    #[must_use]
    pub fn owners_of(&self, name: &str) -> Option<BTreeSet<u128>> {
        if let Some(stores) = self.stores.get(name) {
            return Some(stores.clone());
        }
        let all: BTreeSet<u128> = self.stores.values().flatten().copied().collect();
        match all.len() {
            0 => None,
            1 => Some(all),
            _ => Some(BTreeSet::new()),
        }
    }

    /// Returns the backup of this name.
    #[must_use]
    pub fn find(&self, name: &str) -> Option<&Listed> {
        self.backups.iter().find(|backup| backup.name == name)
    }

    /// Returns whether `name` has the label of `store`.
    #[must_use]
    pub fn has_label(&self, name: &str, store: u128) -> bool {
        self.stores.get(name).is_some_and(|stores| stores.contains(&store))
    }

    /// Returns the labels of `name` that are not those of `store`.
    #[must_use]
    pub fn other_labels(&self, name: &str, store: u128) -> Vec<String> {
        let stores = self.stores.get(name).into_iter().flatten();
        stores.filter(|other| **other != store).map(|other| label_of(name, *other)).collect()
    }
}

/// The store that writes a backup.
#[derive(Clone, Copy, Debug)]
pub struct Writer {
    /// The store's id.
    pub store: u128,
    /// Whether the operator has named that id, so that all backups count as this store's.
    pub is_heir: bool,
}

impl Writer {
    /// Returns the writer for `store`, given the id that the operator has `named`.
    #[must_use]
    pub fn new(store: u128, named: Option<u128>) -> Self {
        Self { store, is_heir: named == Some(store) }
    }

    /// Returns whether the backup of this name is this store's.
    #[must_use]
    pub fn owns(self, shelf: &Shelf, name: &str) -> bool {
        self.is_heir || shelf.owners_of(name).is_none_or(|stores| stores.contains(&self.store))
    }

    /// Checks that a new backup may get this name, as far as that is known before it is written.
    ///
    /// # Errors
    /// Another store's backup has the name.
    pub fn check_name(self, shelf: &Shelf, name: &str) -> io::Result<()> {
        if shelf.find(name).is_some() && !self.owns(shelf, name) {
            return Err(self.refusal("it would replace the backup of another store"));
        }
        Ok(())
    }

    /// Checks that a new backup of `len` bytes may get this name.
    ///
    /// # Errors
    /// A much larger backup without an id has the name, so this store may be a new and empty one.
    pub fn check_len(self, shelf: &Shelf, name: &str, len: u64) -> io::Result<()> {
        let is_much_larger = shelf.find(name).is_some_and(|old| old.len > len.saturating_mul(2));
        if is_much_larger && !shelf.stores.contains_key(name) && !self.is_heir {
            return Err(self.refusal(
                "it would replace a backup that is over twice as large, and may be another store's",
            ));
        }
        Ok(())
    }

    fn refusal(self, why: &str) -> io::Error {
        let step = format!("add `--store {:032x}` if this store is to take its place", self.store);
        io::Error::new(REFUSED, format!("{why}; choose another name, or {step}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_replaces_only_its_own_backup_unless_it_is_named_r194() {
        let old = Listed { name: "b.backup".to_owned(), len: 100 };
        for (labels, named, len, is_allowed) in [
            (&[("b.backup", 1)][..], None, 1, true),
            (&[("b.backup", 2)], None, 100, false),
            (&[("b.backup", 2)], Some(2), 100, false),
            (&[("b.backup", 2)], Some(1), 1, true),
            (&[], None, 50, true),
            (&[], None, 49, false),
            (&[], Some(1), 49, true),
            (&[("a.backup", 1)], None, 50, true),
            (&[("a.backup", 2)], None, 50, false),
            (&[("a.backup", 1), ("c.backup", 2)], None, 50, false),
        ] {
            let label = |&(name, store): &_| Listed { name: label_of(name, store), len: 0 };
            let shelf = Shelf::at_remote(labels.iter().map(label).chain([old.clone()]).collect());
            let writer = Writer::new(1, named);
            let check = |name| {
                writer.check_name(&shelf, name).and_then(|()| writer.check_len(&shelf, name, len))
            };
            assert_eq!(check("b.backup").is_ok(), is_allowed, "{labels:?}, {named:?}, {len}");
            assert!(check("new.backup").is_ok());
        }
    }
}
