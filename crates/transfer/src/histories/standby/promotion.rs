//! Promotes a standby folder: turns its Bitcask into the store of the data folder, on which a
//! server can start (R209).
//!
//! | step | after a crash |
//! |---|---|
//! | the state records the promotion | no follower starts, and a promotion resumes at the same restore point |
//! | the settled votes and the reopened settings are written | they are written again |
//! | the file `promoted` is written | only the following steps are repeated |
//! | the files move into the data folder, the manifest last | a server starts once the manifest is there |
//! | the subfolder `standby` is deleted | it is deleted by the next promotion |

use std::{fs, io};

use applications::{Settings, Site};
use bitcask::{Lsn, SlotId, Store, Write};
use history::follower::Ending;
use node::promotion::{MANIFEST_NAME, PROMOTED_NAME, Promotion};
use record_names::{SETTINGS_KEY, SYSTEM_DATABASE};

use super::folder::{StandbyFolder, State, remove_if_exists, replace_json};
use super::store::StandbyStore;
use crate::histories::disk_folder::DiskFolder;
use crate::histories::restore_point_store::write_of;

/// Promotes the applied restore point. Its increment must be among the fetched files.
///
/// # Errors
/// The increment cannot be read, or the folder cannot be written. The promotion may be repeated.
pub fn promote(mut standby: StandbyStore) -> io::Result<Promotion> {
    let store = standby.store()?;
    let progress = standby.state.applied.ok_or(io::ErrorKind::NotFound)?.progress;
    let fetched = DiskFolder::at(&standby.folder.files());
    let ending = Ending::read(&fetched, progress.last, progress.left_out);
    let ending = ending.map_err(io::Error::other)?;
    let settings = StoredSettings::read(&store, &ending)?;
    let promotion = standby.state.promotion.unwrap_or(Promotion {
        time_ms: progress.last.time_ms(),
        placements: ending.placements,
        was_closed: settings.site() == Site::Closed,
    });
    standby.save(|state| state.promotion = Some(promotion))?;

    write_last_records(&store, &ending, settings).map_err(io::Error::other)?;
    drop(store);
    standby.close()?;
    replace_json(standby.folder.dir(), PROMOTED_NAME, &promotion)?;
    move_store(&standby.folder)?;
    Ok(promotion)
}

/// Finishes an interrupted promotion whose Bitcask is already complete. Returns `None` if the
/// folder has no such promotion.
///
/// # Errors
/// The folder cannot be read or written.
pub fn resume_promotion(folder: &StandbyFolder) -> io::Result<Option<Promotion>> {
    let promotion = Promotion::read(folder.dir())?;
    if promotion.is_some() {
        move_store(folder)?;
    }
    Ok(promotion)
}

/// The settings stored in a Bitcask, with the slot and name of their record.
pub(super) struct StoredSettings {
    slot: SlotId,
    name: Vec<u8>,
    pub(super) value: Option<Settings>,
}

impl StoredSettings {
    /// Reads the settings as of the restore point that `ending` describes.
    pub(super) fn read(store: &Store, ending: &Ending) -> io::Result<Self> {
        let name = record_names::of_key(SYSTEM_DATABASE, SETTINGS_KEY).into_owned();
        let slot_count = u16::try_from(ending.positions.len()).map_err(io::Error::other)?;
        let ring_slot = hashring::Ring::new(slot_count).slot_of(record_names::token_of(&name));
        let slot = node::engine_slot(ring_slot);
        let stored = match ending.settled.get(&(ring_slot, name.as_slice().into())) {
            Some(settled) => settled.value.as_deref().map(<[u8]>::to_vec),
            None => store.record(slot, &name).map_err(io::Error::other)?.and_then(|it| it.value),
        };
        let value = stored.map(|value| Settings::from_stored(Some(&value))).transpose();
        // Discard the parser's error, which may quote a password's digest.
        let value = value.or(Err("the settings are damaged, or of a later version"));
        Ok(Self { slot, name, value: value.map_err(io::Error::other)? })
    }

    fn site(&self) -> Site {
        self.value.as_ref().map_or(Site::Open, |settings| settings.site)
    }
}

/// Writes the changes of the restore point's committed votes (R129), and then the settings with the
/// site marked as open. Both get lsns of a new epoch.
///
/// The settings' record is written even if there are no settings, because a server founds a cluster
/// from its folder only if the folder holds at least one record.
fn write_last_records(
    store: &Store,
    ending: &Ending,
    settings: StoredSettings,
) -> bitcask::Result<()> {
    let epoch = node::highest_epoch(store).0 + 1;
    for ((slot, _), record) in &ending.settled {
        let write = Write { lsn: Lsn::new(epoch, 1), ..write_of(node::engine_slot(*slot), record) };
        store.publish(store.append(&[write])?);
    }
    let StoredSettings { slot, name, mut value } = settings;
    if let Some(settings) = value.as_mut().filter(|it| !it.site.is_open()) {
        settings.site = Site::Open;
        settings.revision += 1;
    }
    let lsn = Lsn::new(epoch, 2);
    let stored = value.map(|settings| settings.to_stored());
    let write = match &stored {
        Some(stored) => Write::put(slot, lsn, &name, stored),
        None => Write::delete(slot, lsn, &name),
    };
    store.publish(store.append(&[write])?);
    store.sync().map(drop)
}

/// Moves the files of the closed Bitcask into the data folder, and deletes the subfolder `standby`.
fn move_store(folder: &StandbyFolder) -> io::Result<()> {
    let manifest = folder.dir().join(MANIFEST_NAME);
    if !manifest.exists() {
        let applied = State::read(folder.dir())?.and_then(|state| state.applied);
        let applied = applied.ok_or_else(|| io::Error::other("the promoted store is gone"))?;
        let from = folder.store(applied.progress.base);
        for entry in fs::read_dir(&from)?.collect::<io::Result<Vec<_>>>()? {
            if entry.file_name() != MANIFEST_NAME {
                fs::rename(entry.path(), folder.dir().join(entry.file_name()))?;
            }
        }
        folder.sync()?;
        fs::rename(from.join(MANIFEST_NAME), manifest)?;
        folder.sync()?;
    }
    remove_if_exists(&folder.standby())
}
