//! Stores commit points in the manifest, so that they survive a restart. A commit point is the lsn
//! up to which a slot's records are known to be committed.
//!
//! ```text
//!            stored in the manifest    known in memory
//!  records ──────────┬───────────────────────┬──────────▶ lsn
//!   published at     │  pending again after a restart: they may be
//!   the next start   │  committed, but this server no longer knows it
//! ```
//!
//! Commit points rise often, in memory. About once a second, those that have risen are written to
//! the manifest in one edit. A stored point that lags is harmless: more records are pending after a
//! restart. **A point that is stored too early is not**, because it promises that this server *has*
//! all records below it. So the log is synced after the points are gathered and before they are
//! written.
//!
//! A slot without a commit point exists on this server only. Recovery publishes all its records.

use crate::append::durability::Position;
use crate::append::sync_note_writer::Flush;
use crate::engine::Engine;
use crate::error::Result;
use crate::format::manifest::Edit;
use crate::keydir::Holding;
use crate::lsn::Lsn;
use crate::slot_id::Generation;

impl Engine {
    /// Waits until the log is durable up to `at`, and the manifest contains the commit points that
    /// were promised up to that position.
    pub(crate) fn wait_durable(&self, at: Position) -> Result<()> {
        self.durability.wait(at, &self.health, &|points| write_promised(self, points))
    }

    /// Syncs everything appended so far, and returns how far the log is durable.
    pub(crate) fn sync(&self) -> Result<Position> {
        self.wait_durable(self.durability.appended())?;
        Ok(self.durability.durable())
    }
}

/// Returns the commit points that are higher in memory than in the manifest.
pub(crate) fn risen(engine: &Engine) -> Vec<(Generation, Lsn)> {
    let risen = |slot| {
        let slot = engine.keydir.lock(slot);
        slot.generation.zip(slot.risen_commit_point())
    };
    let slots = engine.keydir.slots_with(Holding::RisenCommitPoint);
    slots.into_iter().filter_map(risen).collect()
}

/// Writes to the manifest the `points` that it does not contain yet. The log must have been synced
/// since the points were promised.
fn write_promised(engine: &Engine, points: &[(Generation, Lsn)]) -> Result<()> {
    let is_kept = |(generation, lsn): &(Generation, Lsn)| {
        let slot = engine.keydir.lock_current(*generation);
        slot.is_none_or(|slot| slot.commit_point.is_some_and(|point| point.kept >= Some(*lsn)))
    };
    let unkept: Vec<_> = points.iter().filter(|point| !is_kept(point)).copied().collect();
    // Write even if `unkept` is empty: edits that took effect before a point was requested must
    // become durable together with that point.
    write(engine, &unkept)
}

/// Writes `points`, if any, to the manifest, along with the edits that wait for the next manifest
/// write. Everything that was appended when the points were gathered must be synced.
pub(crate) fn write(engine: &Engine, points: &[(Generation, Lsn)]) -> Result<()> {
    let edit = (!points.is_empty()).then(|| Edit::CommitPoints(points.to_vec()));
    if edit.is_some() && !mutant!("commit points stored before the note") {
        // Record in the sync note how far the log is synced, so that recovery can detect lost
        // records. No server resends records below a commit point (R99).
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
