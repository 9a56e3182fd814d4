//! Reads the keys of a history's restore point, as the source of a restore (R136).

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use client::Interrupt;
use cluster::SlotId;
use history::{Folder, Plan};
use tempfile::TempDir;

use super::restore_point_store::{Survey, build_live_at};
use crate::formats::backup_manifest::all_slots;
use crate::keys::entry::{End, Found, Place};
use crate::sources::cluster::backup_source::{BackupSource, Chosen};
use crate::sources::source::Source;

/// A restore proceeds in numbered *parts*. A part's number is the restore point's time, followed by
/// four digits for the slot. So a resumed restore finds the same restore point again, even if the
/// user gave a relative time such as `10m`.
const PARTS_OF_RESTORE_POINT: u64 = 10_000;

/// Returns the time of the restore point that a part number belongs to.
pub fn time_of_part(part: u64) -> u64 {
    part / PARTS_OF_RESTORE_POINT
}

/// Builds and reads the temporary stores of a restore point, one after the other.
pub struct RestorePointSource {
    folder: Arc<dyn Folder + Send + Sync>,
    plan: Plan,
    interrupt: Interrupt,
    /// The time on the target's clock, or 0 until `set_target_time` is called.
    target_time: End,
    /// The passes that have not begun. A *pass* is a set of slots that is built into one temporary
    /// store.
    passes: VecDeque<Vec<SlotId>>,
    /// The pass that is being read, and its store.
    current: Option<(BackupSource, TempDir)>,
    libraries: Vec<Vec<u8>>,
    first_part: u64,
    part: u64,
    /// The number of keys in the earlier passes. `left_out` lists what could not be read in them.
    position: u64,
    left_out: Vec<String>,
}

impl RestorePointSource {
    /// Returns a source for all parts. A resumed restore reads the earlier parts too, because they
    /// may hold the checkpoint of a migration.
    pub fn new(
        folder: Arc<dyn Folder + Send + Sync>,
        plan: Plan,
        survey: Survey,
        interrupt: Interrupt,
    ) -> Self {
        let first_part = plan.restore_point.time_ms() * PARTS_OF_RESTORE_POINT;
        Self {
            folder,
            plan,
            interrupt,
            target_time: End(0),
            passes: survey.passes.into(),
            current: None,
            libraries: survey.libraries,
            first_part,
            part: first_part + 1,
            position: 0,
            left_out: Vec::new(),
        }
    }
}

impl Source for RestorePointSource {
    fn next(&mut self) -> io::Result<Found> {
        loop {
            if let Some((source, _)) = &mut self.current {
                let found = source.next()?;
                self.part = source.place().number().map_or(self.part, |(part, _)| part);
                if found != Found::End {
                    return Ok(found);
                }
                self.position += source.position();
                self.left_out.extend(source.left_out());
                self.current = None;
            }
            let Some(slots) = self.passes.pop_front() else { return Ok(Found::End) };
            // Expire keys by the earlier of the two times: the restore point's own time may be
            // wrong, and must not expire a key that the target would keep.
            let time_ms = self.plan.restore_point.time_ms().min(self.target_time.0);
            let built = build_live_at(time_ms, &*self.folder, &self.plan, &slots, &self.interrupt)?;
            let copy = Chosen { index: 0, folder: built.path().to_owned(), slots: all_slots() };
            self.current = Some((BackupSource::new(vec![copy], self.first_part), built));
        }
    }

    fn set_target_time(&mut self, now: End) {
        self.target_time = now;
    }

    fn place(&self) -> Place {
        Place::Part(self.part)
    }

    fn libraries(&self) -> Vec<Vec<u8>> {
        self.libraries.clone()
    }

    fn position(&self) -> u64 {
        self.position + self.current.as_ref().map_or(0, |(source, _)| source.position())
    }

    fn left_out(&self) -> Vec<String> {
        let current = self.current.iter().flat_map(|(source, _)| source.left_out());
        self.left_out.iter().cloned().chain(current).collect()
    }
}
