//! Lets an operator accept the loss from *unnamed* damage (lost records whose keys are unknown), in
//! a store that has no other copy to compare with (R99).
//!
//! The operator identifies the loss by an id. The id stays the same across restarts, and changes
//! with any further damage. So an id that is left in a configuration never accepts a later loss. In
//! the table, the *marker* is the file `UNVERIFIED` in the store's folder.
//!
//! | the damage | is remembered by | the id derives from | accepting it |
//! |---|---|---|---|
//! | is in a file that recovery set aside | the marker | a random number in the marker | removes the marker |
//! | is in a sealed file without hints | that file | the damaged ranges | writes hints for the records that are left |

use std::fmt;
use std::sync::atomic::Ordering;

use crate::damage::removal::MARKER_NAME;
use crate::engine::Engine;
use crate::error::{Context, Result};
use crate::format::hint_file::{self, OnDamage};

/// Identifies a store's current unnamed damage. It is shown as eight hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LossId(u32);

impl fmt::Display for LossId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0)
    }
}

/// Returns the id of the store's unnamed damage, if it has any.
pub(crate) fn loss_id(engine: &Engine) -> Result<Option<LossId>> {
    if !engine.damage.has_unnamed.load(Ordering::Acquire) {
        return Ok(None);
    }
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&engine.server_id.to_le_bytes());
    if engine.damage.has_marker.load(Ordering::Acquire) {
        hasher.update(&marker_number(engine)?);
    }
    for (file, offset, len) in &engine.damage.lock().unnamed {
        hasher.update(&file.0.to_le_bytes());
        hasher.update(&offset.to_le_bytes());
        hasher.update(&len.to_le_bytes());
    }
    Ok(Some(LossId(hasher.finalize())))
}

/// Returns the random number in the marker file. New damage leaves the marker empty; a new number
/// is then written to it.
fn marker_number(engine: &Engine) -> Result<[u8; 8]> {
    let path = || engine.disk.path().join(MARKER_NAME);
    let marker = engine.disk.open(MARKER_NAME).context("open", path)?;
    let mut number = [0; 8];
    let len = marker.read_at(&mut number, 0).context("read", path)?;
    // A power cut may leave zeros in the place of the number.
    if len < number.len() || number == [0; 8] {
        number = fastrand::u64(1..).to_le_bytes();
        marker.write_at(&number, 0).context("write", path)?;
        marker.sync().context("sync", path)?;
    }
    Ok(number)
}

/// Accepts the loss: the remaining records count as complete, also after a restart. The files that
/// were set aside stay for the operator.
pub(crate) fn accept_loss(engine: &Engine) -> Result<()> {
    let _no_merges = engine.lock_merging();
    for file in engine.files.all() {
        if file.has_unnamed_damage()
            && let Some(footer) = file.read_footer()?
        {
            let pace = &mut |_| Ok(());
            hint_file::write(&engine.disk, engine.id, &file, &footer, OnDamage::Skip, pace)?;
        }
        // Have the file inspected: that lists the keys whose values are lost, and looks for further
        // damage.
        file.note_suspect();
    }
    if engine.damage.has_marker.swap(false, Ordering::AcqRel) {
        let path = || engine.disk.path().join(MARKER_NAME);
        engine.disk.remove(MARKER_NAME).context("remove", path)?;
        engine.disk.sync_folder().context("sync", || engine.disk.path().to_owned())?;
    }
    engine.damage.has_unnamed.store(false, Ordering::Release);
    Ok(())
}
