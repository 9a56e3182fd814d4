//! The defects that tests can plant in the engine, to prove that the tests detect them. Each defect
//! was seen in another engine, or in this one.
//!
//! A planted defect is active in one thread only, so an engine under such a test runs without
//! background threads.

/// Every defect that can be planted.
pub const MUTANTS: [&str; 60] = [
    "a damaged twin wins at opening",
    "a file removed before its repair",
    "a file with unnamed damage removed",
    "append behind a partial record",
    "backup claims records that it lacks",
    "checksum without place",
    "cleared record taken when it comes late",
    "cleared value lowers the count of a later key",
    "clearing ends reserved keys",
    "clearing swept",
    "commit point before its records",
    "commit point falls",
    "commit point owed for ever",
    "commit points stored before the note",
    "copy of a pending record uncounted",
    "corruption taken for a tear",
    "cut file taken for a torn one",
    "ended value dropped before older records",
    "fresh checksum for damage",
    "half a batch kept before a cut",
    "hint taken unchecked",
    "inputs removed before the log is durable",
    "last record wins",
    "lock file blocks",
    "lost edits of the manifest ignored",
    "lower request lsn wins",
    "merge drops what a pending record will replace",
    "merge drops what is pending",
    "merge drops what it cannot read",
    "merge stops writes",
    "merge without gain",
    "name never synced",
    "name of a merged file never synced",
    "no note at a clean stop",
    "no sync at rotation",
    "note of another server used",
    "overwrite in two records",
    "pending record not relocated",
    "pending record published at opening",
    "record of a dropped key kept in memory",
    "recovered in place",
    "request below the floor",
    "request dropped with its record",
    "request noted before it is published",
    "request of an overwritten record lost",
    "scan ends at damage",
    "scrub ignores damaged data",
    "scrub skips hint files",
    "scrub skips the manifest",
    "sync tried again",
    "tombstone dropped above the commit point",
    "tombstone dropped above the floor",
    "tombstone dropped before older records",
    "tombstone dropped over a pending record",
    "tombstone told by its value",
    "twenty errors a file",
    "unreadable is not found",
    "unsynced bytes noted",
    "value counted as ended before its end",
    "zeros taken for corruption",
];

/// A defect that is active in this thread until this value is dropped.
#[derive(Debug)]
pub struct Planted {
    _switch: mutant::Planted,
}

impl Planted {
    /// Plants one of [`MUTANTS`].
    ///
    /// # Panics
    /// If there is no such defect.
    #[must_use]
    pub fn new(name: &'static str) -> Self {
        Self { _switch: mutant::Planted::new(name, MUTANTS) }
    }
}
