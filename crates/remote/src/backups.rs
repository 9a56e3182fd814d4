//! The naming of backups, and their retention: the single function that decides which backups are
//! kept (R168), in a folder or at a remote.
//!
//! Retention is by count and not by age, so weeks of failed backups delete nothing.
//!
//! The new backup is kept, and so are the other backups whose names sort last, up to the count. A
//! much larger old backup is kept too: if the new backup is under half the size of a surplus
//! backup, the newest such backup stays, and the same rule is then applied to that backup's size.
//! The backups of other stores are neither counted nor deleted (R194).

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;

use crate::encryption::ENDING;
use crate::owners::{Shelf, Writer};
use crate::transport::Listed;

/// The extension of a backup that is not encrypted.
pub const PLAIN_ENDING: &str = ".backup";

/// The pattern of a name that is a time in UTC. `0` stands for any digit.
const TIME_PATTERN: &str = "00000000T000000Z";

/// Returns the name of a backup without its extensions, or `None` if the file is not named like a
/// backup.
#[must_use]
pub fn stem_of(name: &str) -> Option<&str> {
    name.strip_suffix(ENDING).unwrap_or(name).strip_suffix(PLAIN_ENDING)
}

/// The backups of one job. Their names sort by age. Files outside the series are never deleted.
#[derive(Clone, Copy, Debug)]
pub enum Series<'a> {
    /// The backups whose names are this prefix and their time, such as `shop-20270104T030000Z`.
    Timed(&'a str),
    /// The backups whose names begin with this prefix and a digit.
    Prefixed(&'a str),
}

impl Series<'_> {
    /// Returns whether the backup with this name belongs to the series.
    #[must_use]
    pub fn has(self, name: &str) -> bool {
        let stem = stem_of(name).unwrap_or(name);
        match self {
            Self::Timed(prefix) => stem.strip_prefix(prefix).is_some_and(|time| {
                time.replace(|it: char| it.is_ascii_digit(), "0") == TIME_PATTERN
            }),
            Self::Prefixed(prefix) => stem
                .strip_prefix(prefix)
                .is_some_and(|rest| rest.starts_with(|it: char| it.is_ascii_digit())),
        }
    }
}

/// Returns a sort key that orders names by age. Numbers are compared by value, so `day10` follows
/// `day9`.
fn rank_of(name: &str) -> Vec<(usize, &[u8])> {
    let runs = name.as_bytes().chunk_by(|one, next| one.is_ascii_digit() && next.is_ascii_digit());
    let ranks = runs.map(|run| {
        let zero_count = run.iter().take_while(|it| **it == b'0').count().min(run.len() - 1);
        let rest = run.split_at(zero_count).1;
        (rest.len(), rest)
    });
    ranks.collect()
}

/// If `file` is left over from a failed backup, returns the name that the backup would have had.
fn unfinished_backup(file: &Listed) -> Option<&str> {
    let name = match file.name.strip_suffix(".inconsistent") {
        Some(name) => name,
        None if file.is_part() => &file.name,
        None => return None,
    };
    let (stem, rest) = name.rsplit_once(PLAIN_ENDING)?;
    let ending_len = if rest.starts_with(ENDING) { ENDING.len() } else { 0 };
    name.get(..stem.len() + PLAIN_ENDING.len() + ending_len)
}

/// Something that retention has found, and that a person should look at.
#[derive(Debug, PartialEq, Eq)]
pub enum Warning {
    /// This backup sorts after the new one.
    Later(String),
    /// No backup belongs to the series, so its prefix may be mistyped.
    EmptySeries,
    /// Another store has written some backups of the series. This store leaves them alone.
    OtherStore {
        /// The number of those backups.
        count: usize,
        /// The command-line option with which this store would own them.
        option: String,
    },
    /// An old backup is kept because it is much larger: the store may have been emptied by mistake.
    Larger {
        /// The old backup.
        old: Listed,
        /// The size of the new backup.
        new_len: u64,
    },
}

impl fmt::Display for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Later(name) => {
                write!(f, "{name} sorts after the new backup, and counts as the newest backup")
            }
            Self::EmptySeries => f.write_str(
                "nothing is deleted, because no backup's name begins with --series and a digit",
            ),
            Self::OtherStore { count, option } => write!(
                f,
                "the backups of another store stay, {count} in all; with `{option}` they count as this store's"
            ),
            Self::Larger { old: Listed { name, len }, new_len } => write!(
                f,
                "{name} stays too, because it is over twice as large as the new backup: {len} and {new_len} bytes"
            ),
        }
    }
}

/// The decisions of a retention run.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Retention {
    /// The files to delete, oldest first.
    pub obsolete: Vec<String>,
    /// The *labels* (small files that name a backup's owner) to delete at a remote, but only after
    /// the `obsolete` files are gone.
    pub labels: Vec<String>,
    /// What to tell the user.
    pub warnings: Vec<Warning>,
}

/// Decides which files to delete, now that `new` is stored. `kept_count` backups of the series are
/// kept: the new one, and the newest others. An older backup that is over twice as large is kept
/// too, as the top of this file describes. Leftovers of earlier failures are deleted.
#[must_use]
pub fn retention(
    shelf: &Shelf,
    new: &Listed,
    writer: Writer<'_>,
    series: Series<'_>,
    kept_count: u32,
) -> Retention {
    let mut retention = Retention::default();
    let is_alike = |name: &str| series.has(name) && !writer.has_other_extent(shelf, name);
    let is_other =
        |it: &&Listed| it.name != new.name && is_alike(&it.name) && unfinished_backup(it).is_none();
    let (mut others, foreign): (Vec<_>, Vec<_>) =
        shelf.backups.iter().filter(is_other).partition(|it| writer.owns(shelf, &it.name));
    let mut counts = BTreeMap::new();
    for backup in foreign {
        *counts.entry(shelf.owner_of(&backup.name)).or_default() += 1;
    }
    for (owner, count) in counts {
        retention.warnings.push(Warning::OtherStore { count, option: writer.option_to_own(owner) });
    }
    others.sort_by_cached_key(|it| Reverse(rank_of(&it.name)));
    let is_later = |name: &str| rank_of(name) > rank_of(&new.name);
    let is_in_series = series.has(&new.name);
    if let Some(newest) = others.first().filter(|it| is_in_series && is_later(&it.name)) {
        retention.warnings.push(Warning::Later(newest.name.clone()));
    }
    if !shelf.backups.iter().any(|it| series.has(&it.name)) {
        retention.warnings.push(Warning::EmptySeries);
    }
    let other_count = kept_count.saturating_sub(is_in_series.into()) as usize;
    let mut surplus = Vec::new();
    let mut largest_len = new.len;
    for old in others.into_iter().skip(other_count) {
        if old.len > largest_len.saturating_mul(2) {
            largest_len = old.len;
            retention.warnings.push(Warning::Larger { old: old.clone(), new_len: new.len });
        } else {
            surplus.push(old);
        }
    }
    // Keep an unfinished file that sorts after the new backup: it may belong to a backup that is
    // still running.
    let is_over = |name: &str| is_alike(name) && !is_later(name) && writer.owns(shelf, name);
    surplus.extend(shelf.files.iter().filter(|file| unfinished_backup(file).is_some_and(is_over)));
    retention.obsolete = surplus.into_iter().map(|file| file.name.clone()).collect();
    retention.obsolete.sort();

    let is_gone = |name: &String| shelf.find(name).is_none() || retention.obsolete.contains(name);
    let unlabelled = shelf.stores.keys().filter(|name| is_over(name) && is_gone(name));
    retention.labels = unlabelled.flat_map(|name| shelf.labels_of(name)).collect();
    retention
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `j-1:20` means that `j-1.backup` has 20 bytes. A name with a dot keeps its own extension.
    fn file(word: &str) -> Listed {
        let (name, len) = word.split_once(':').unwrap_or((word, "10"));
        let ending = if name.contains('.') { "" } else { PLAIN_ENDING };
        Listed { name: format!("{name}{ending}"), len: len.parse().unwrap() }
    }

    #[test]
    fn retention_keeps_the_new_backup_the_newest_others_and_a_much_larger_one_r168() {
        for (before, new, obsolete, warning_count) in [
            ("j-0:20 j-1:20 j-2", "j-3", "j-0 j-1", 0),
            ("j-0:21 j-1:21 j-2 j-3", "j-4", "j-0 j-2", 1),
            ("j-0:900 j-1:900 j-2:21 j-3", "j-4", "j-0", 2),
            ("j-8 j-9", "j-1", "j-8", 1),
            ("j-9 j-10 j-011", "j-12", "j-10 j-9", 0),
            ("j-1 j-2 j-3", "by-hand", "j-1", 0),
            ("k-1 k-2 k-3", "k-4", "", 1),
            ("j-old k-1 j-1.txt j-2 j-3.backup.zst.age", "j-4", "j-2", 0),
            ("j-1.backup.inconsistent k-1.backup.part", "j-4", "j-1.backup.inconsistent", 0),
            ("j-1.backup.7.part j-5.backup.7.part", "j-4", "j-1.backup.7.part", 0),
        ] {
            let files: Vec<_> = before.split(' ').chain([new]).map(file).collect();
            let shelf = Shelf::at_remote(files);
            let decided =
                retention(&shelf, &file(new), Writer::new(1, None, &[]), Series::Prefixed("j-"), 2);
            let expected: Vec<_> = obsolete.split_whitespace().map(|it| file(it).name).collect();
            assert_eq!(decided.obsolete, expected, "{before}");
            assert_eq!(decided.warnings.len(), warning_count, "{before}");
        }
    }

    #[test]
    fn a_store_counts_and_deletes_only_its_own_backups_parts_and_labels_r194() {
        let label = |(name, store)| Listed {
            name: Writer::new(store, None, &[]).label_of(&file(name).name),
            len: 0,
        };
        let labels = [("j-1", 1), ("j-2", 2), ("j-3", 1), ("j-4", 2), ("j-5", 1)].map(label);
        let files = "j-0 j-1 j-2 j-3.backup.7.part j-4.backup.7.part j-5".split(' ').map(file);
        let shelf = Shelf::at_remote(files.chain(labels.clone()).collect());
        for (named, obsolete, label_indexes, warning_count) in [
            (&[][..], "j-1 j-3.backup.7.part", &[0, 2][..], 2),
            (&[1, 0], "j-0 j-1 j-3.backup.7.part", &[0, 2], 1),
            (&[1, 2], "j-1 j-2 j-3.backup.7.part j-4.backup.7.part", &[0, 1, 2, 3], 1),
        ] {
            let writer = Writer::new(1, None, named);
            let decided = retention(&shelf, &file("j-5"), writer, Series::Prefixed("j-"), 1);
            let expected: Vec<_> = obsolete.split(' ').map(|word| file(word).name).collect();
            assert_eq!(decided.obsolete, expected);
            assert!(decided.labels.iter().eq(label_indexes.iter().map(|it| &labels[*it].name)));
            assert_eq!(decided.warnings.len(), warning_count);
        }
    }

    #[test]
    fn an_applications_series_excludes_backups_of_an_application_with_a_longer_name_r168() {
        assert!(Series::Timed("shop-").has("shop-20270104T030000Z.backup"));
        assert!(!Series::Timed("shop-").has("shop-2-20270104T030000Z.backup"));
    }

    #[test]
    fn the_default_series_includes_only_backups_named_by_a_time() {
        assert!(Series::Timed("").has("20270104T030000Z.backup.zst.age"));
        for other in ["2027.backup", "20270104T030000Z.backup.zst.age.part", "monday.backup"] {
            assert!(!Series::Timed("").has(other), "{other}");
        }
    }
}
