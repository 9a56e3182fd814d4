//! Decides which backups a store may replace or delete (R194).
//!
//! | a backup | belongs to | may be replaced by |
//! |---|---|---|
//! | with a store's id | that store | that store |
//! | without an id, as 0.1.16 wrote it | the only store that has since written to the same folder; an unknown store if several have | a backup of that store with at least half its size |
//!
//! To let a new store replace the backups of a lost one, an operator names both ids in `--store`.
//! That option may then stay in the backup job, because it never affects the backups of a third
//! store. The id of all zeros stands for the backups whose store is not known.
//!
//! A local file has the store's id in its head. At a remote the head is encrypted, so an empty file
//! `.NAME.store-ID` *labels* each backup, and a listing shows all owners. The label of a single
//! application's backup ends with `-APPLICATION`. Such a backup replaces and deletes only backups
//! of the same application.

use std::collections::{BTreeMap, BTreeSet};
use std::{io, iter};

use crate::backups::stem_of;
use crate::transport::Listed;

/// The error kind for a refused name. A retry cannot succeed.
pub const REFUSED: io::ErrorKind = io::ErrorKind::AlreadyExists;

const LABEL_INFIX: &str = ".store-";

/// The placeholder id for the store of a backup that has no id, or whose head cannot be read.
pub const UNKNOWN_STORE: u128 = 0;

/// The number of hexadecimal digits in a store's id.
const ID_LEN: usize = 32;

/// The parsed name of a label file.
struct Label<'a> {
    backup: &'a str,
    store: u128,
    application: Option<&'a str>,
}

impl<'a> Label<'a> {
    fn parse(name: &'a str) -> Option<Self> {
        let (backup, rest) = name.strip_prefix('.')?.rsplit_once(LABEL_INFIX)?;
        let (store, rest) = rest.split_at_checked(ID_LEN)?;
        let store = u128::from_str_radix(store, 16).ok()?;
        Some(Self { backup, store, application: rest.strip_prefix('-') })
    }
}

/// The backups in a folder, and the stores that have written them.
#[derive(Debug, Default)]
pub struct Shelf {
    /// The complete backups.
    pub backups: Vec<Listed>,
    /// All files of the folder.
    pub files: Vec<Listed>,
    /// The owning stores, by backup name. A name has two stores if a remote has refused to delete a
    /// label. A label also remains after a failed upload.
    pub stores: BTreeMap<String, BTreeSet<u128>>,
    /// The application, by backup name, for each backup of a single application.
    pub applications: BTreeMap<String, String>,
}

impl Shelf {
    /// Builds the shelf of a remote from its listing.
    #[must_use]
    pub fn at_remote(files: Vec<Listed>) -> Self {
        let mut shelf = Self::default();
        for label in files.iter().filter_map(|file| Label::parse(&file.name)) {
            shelf.add_owner(label.backup, label.store, label.application);
        }
        let backups = files.iter().filter(|it| stem_of(&it.name).is_some()).cloned().collect();
        Self { backups, files, ..shelf }
    }

    /// Records that `store` has written the backup `name`, of one `application` or of everything.
    pub fn add_owner(&mut self, name: &str, store: u128, application: Option<&str>) {
        self.stores.entry(name.to_owned()).or_default().insert(store);
        self.applications.extend(application.map(|it| (name.to_owned(), it.to_owned())));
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
            _ => Some([UNKNOWN_STORE].into()),
        }
    }

    /// Returns one of the stores to which a backup belongs.
    #[must_use]
    pub fn owner_of(&self, name: &str) -> u128 {
        self.owners_of(name).and_then(|mut all| all.pop_first()).unwrap_or(UNKNOWN_STORE)
    }

    /// Returns the backup with this name.
    #[must_use]
    pub fn find(&self, name: &str) -> Option<&Listed> {
        self.backups.iter().find(|backup| backup.name == name)
    }

    /// Returns the labels of the backup `name`.
    #[must_use]
    pub fn labels_of(&self, name: &str) -> Vec<String> {
        let is_label =
            |file: &&Listed| Label::parse(&file.name).is_some_and(|it| it.backup == name);
        self.files.iter().filter(is_label).map(|file| file.name.clone()).collect()
    }
}

/// The store that writes a backup.
#[derive(Clone, Copy, Debug)]
pub struct Writer<'a> {
    /// The store's id.
    pub store: u128,
    /// The application, if the backup holds only that application.
    application: Option<&'a str>,
    /// The ids that the operator has declared to be the same store (`--store`), if they include
    /// this store's id. Otherwise empty.
    lineage: &'a [u128],
}

impl<'a> Writer<'a> {
    /// Returns the writer for `store` or one of its applications, given the ids that the operator has
    /// `named`.
    #[must_use]
    pub fn new(store: u128, application: Option<&'a str>, named: &'a [u128]) -> Self {
        Self { store, application, lineage: if named.contains(&store) { named } else { &[] } }
    }

    /// Returns the name of the label file that marks the backup `name` as this writer's.
    #[must_use]
    pub fn label_of(self, name: &str) -> String {
        let suffix = self.application.map(|it| format!("-{it}")).unwrap_or_default();
        format!(".{name}{LABEL_INFIX}{:032x}{suffix}", self.store)
    }

    /// Returns whether the backup with this name is known to cover a different part of its store
    /// than this writer's backups do.
    #[must_use]
    pub fn has_other_extent(self, shelf: &Shelf, name: &str) -> bool {
        let application = shelf.applications.get(name).map(String::as_str);
        shelf.stores.contains_key(name) && application != self.application
    }

    /// Returns whether this store owns the backup with this name.
    #[must_use]
    pub fn owns(self, shelf: &Shelf, name: &str) -> bool {
        shelf.owners_of(name).is_none_or(|all| all.into_iter().any(|it| self.is_same_store_as(it)))
    }

    fn is_same_store_as(self, store: u128) -> bool {
        store == self.store || self.lineage.contains(&store)
    }

    /// Returns the `--store` option with which this store would also own the backups of `other`.
    #[must_use]
    pub fn option_to_own(self, other: u128) -> String {
        let others = self.lineage.iter().copied().filter(|it| *it != self.store).chain([other]);
        let ids = iter::once(self.store).chain(others).map(|id| format!("{id:032x}"));
        format!("--store {}", ids.collect::<Vec<_>>().join(","))
    }

    /// Checks that a new backup may use this name, as far as that can be known before it is
    /// written.
    ///
    /// # Errors
    /// The name is taken by another store's backup, or by a backup of a different part of this
    /// store.
    pub fn check_name(self, shelf: &Shelf, name: &str) -> io::Result<()> {
        if shelf.find(name).is_none() {
            return Ok(());
        }
        if !self.owns(shelf, name) {
            let why = "it would replace the backup of another store";
            return Err(self.refusal(why, shelf.owner_of(name)));
        }
        if self.has_other_extent(shelf, name) {
            let what = match shelf.applications.get(name) {
                Some(application) => format!("the application {application}"),
                None => "the whole store".to_owned(),
            };
            let why = format!("it would replace a backup of {what}; choose another name");
            return Err(io::Error::new(REFUSED, why));
        }
        Ok(())
    }

    /// Checks that no other store has claimed `name`. `shelf` must come from a listing that was
    /// made after this writer stored its label. Then, if two stores claim one name at once, at
    /// least one of them finds the other's label.
    ///
    /// # Errors
    /// Another store has labelled the name too.
    pub fn check_claim(self, shelf: &Shelf, name: &str) -> io::Result<()> {
        let mut stores = shelf.stores.get(name).into_iter().flatten().copied();
        let Some(rival) = stores.find(|store| !self.is_same_store_as(*store)) else {
            return Ok(());
        };
        let why = format!(
            "another store writes a backup of this name, or has left the file .{name}{LABEL_INFIX}{rival:032x}"
        );
        Err(self.refusal(&why, rival))
    }

    /// Checks that a new backup of `len` bytes may use this name.
    ///
    /// # Errors
    /// The name is taken by a much larger backup without an id, so this store may be a new and
    /// empty one.
    pub fn check_len(self, shelf: &Shelf, name: &str, len: u64) -> io::Result<()> {
        let is_much_larger = shelf.find(name).is_some_and(|old| old.len > len.saturating_mul(2));
        if is_much_larger
            && !shelf.stores.contains_key(name)
            && !self.is_same_store_as(UNKNOWN_STORE)
        {
            return Err(self.refusal(
                "it would replace a backup that is over twice as large, and may be another store's",
                UNKNOWN_STORE,
            ));
        }
        Ok(())
    }

    fn refusal(self, why: &str, owner: u128) -> io::Error {
        let step =
            format!("add `{}` if this store is to take its place", self.option_to_own(owner));
        io::Error::new(REFUSED, format!("{why}; choose another name, or {step}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_store_replaces_another_stores_backup_only_if_both_are_named_r194() {
        let old = Listed { name: "b.backup".to_owned(), len: 100 };
        for (labels, named, len, is_allowed) in [
            (&[("b.backup", 1)][..], &[][..], 1, true),
            (&[("b.backup", 2)], &[], 100, false),
            (&[("b.backup", 2)], &[2], 100, false),
            (&[("b.backup", 2)], &[1], 100, false),
            (&[("b.backup", 2)], &[1, 3], 100, false),
            (&[("b.backup", 2)], &[3, 2], 100, false),
            (&[("b.backup", 2)], &[1, 2], 1, true),
            (&[], &[], 50, true),
            (&[], &[], 49, false),
            (&[], &[1, 2], 49, false),
            (&[], &[1, 0], 49, true),
            (&[("a.backup", 1)], &[], 50, true),
            (&[("a.backup", 2)], &[], 50, false),
            (&[("a.backup", 1), ("c.backup", 2)], &[], 50, false),
            (&[("a.backup", 1), ("c.backup", 2)], &[1, 2], 50, false),
            (&[("a.backup", 1), ("c.backup", 2)], &[1, 0], 50, true),
        ] {
            let label = |&(name, store): &_| Listed {
                name: Writer::new(store, None, &[]).label_of(name),
                len: 0,
            };
            let shelf = Shelf::at_remote(labels.iter().map(label).chain([old.clone()]).collect());
            let writer = Writer::new(1, None, named);
            let check = |name| {
                writer.check_name(&shelf, name).and_then(|()| writer.check_len(&shelf, name, len))
            };
            assert_eq!(check("b.backup").is_ok(), is_allowed, "{labels:?}, {named:?}, {len}");
            assert!(check("new.backup").is_ok());
        }
    }

    #[test]
    fn a_backup_replaces_only_a_backup_that_covers_the_same_part_of_the_store_r194() {
        let writers = [None, Some("shop"), Some("shop-2")].map(|it| Writer::new(1, it, &[]));
        for (old_index, old) in writers.iter().enumerate() {
            let names = ["b.backup".to_owned(), old.label_of("b.backup")];
            let shelf = Shelf::at_remote(names.map(|name| Listed { name, len: 1 }).into());
            for (index, writer) in writers.iter().enumerate() {
                assert_eq!(writer.check_name(&shelf, "b.backup").is_ok(), index == old_index);
            }
        }
    }
}
