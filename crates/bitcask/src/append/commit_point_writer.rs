//! Commit points: how far a slot's records are known to be committed, stored across restarts.
//!
//! ```text
//!            stored in the manifest    known in memory
//!  records ──────────┬───────────────────────┬──────────▶ lsn
//!   published at     │  pending again after a restart: they may be
//!   the next opening  │  committed, but this server no longer knows it
//! ```
//!
//! Commit points rise often, in memory. About once a second, those that have risen are written to the manifest with one edit.
//! A late commit point is harmless: more records are pending after a restart. **An early one is not**, because it promises
//! that this server *has* all records below it. So the log is synced after the points are gathered and before they are written.
//!
//! A slot without a commit point is on this server only. An opening publishes all its records.

use crate::append::durability::Position;
use crate::append::sync_note_writer::Flush;
use crate::engine::Engine;
use crate::error::Result;
use crate::format::manifest::Edit;
use crate::keydir::Holding;
use crate::lsn::Lsn;
use crate::slot_id::Generation;

impl Engine {
    /// Waits until the log is durable up to `at`, and the commit points owed up to there are in the manifest.
    pub(crate) fn wait_durable(&self, at: Position) -> Result<()> {
        self.durability.wait(at, &self.health, &|points| write_promised(self, points))
    }

    /// Syncs everything appended so far, and returns how far the log is durable.
    pub(crate) fn sync(&self) -> Result<Position> {
        self.wait_durable(self.durability.appended())?;
        Ok(self.durability.durable())
    }
}

/// Returns the commit points that are higher than the manifest has them.
pub(crate) fn risen(engine: &Engine) -> Vec<(Generation, Lsn)> {
    let risen = |slot| {
        let slot = engine.keydir.lock(slot);
        slot.generation.zip(slot.risen_commit_point())
    };
    let slots = engine.keydir.slots_with(Holding::RisenCommitPoint);
    slots.into_iter().filter_map(risen).collect()
}

/// Writes those commit points to the manifest that it does not have yet; the log has been synced since they were noted.
fn write_promised(engine: &Engine, points: &[(Generation, Lsn)]) -> Result<()> {
    let is_kept = |(generation, lsn): &(Generation, Lsn)| {
        let slot = engine.keydir.lock_current(*generation);
        slot.is_none_or(|slot| slot.commit_point.is_some_and(|point| point.kept >= Some(*lsn)))
    };
    let unkept: Vec<_> = points.iter().filter(|point| !is_kept(point)).copied().collect();
    // What came into force before a point was asked for is durable when that is.
    write(engine, &unkept)
}

/// Writes commit points to the manifest, if there are any, and what waits for it. Everything appended when they were gathered must have been
/// synced since.
pub(crate) fn write(engine: &Engine, points: &[(Generation, Lsn)]) -> Result<()> {
    let edit = (!points.is_empty()).then(|| Edit::CommitPoints(points.to_vec()));
    if edit.is_some() && !mutant!("commit points stored before the note") {
        // Nobody sends records below a commit point again, so their loss must be noticed (R99).
        engine.write_sync_note(Flush::Later);
    }
    let committed = engine.lock_manifest().commit(edit.as_slice());
    engine.health.poison_on_failure(committed)?;
    for (generation, lsn) in points {
        // The slot may have been dropped meanwhile; then the edit changed nothing either.
        let Some(mut slot) = engine.keydir.lock_current(*generation) else { continue };
        if let Some(point) = &mut slot.commit_point {
            point.kept = point.kept.max(Some(*lsn));
        }
    }
    Ok(())
}
