//! Reads a backup's applications from its system keys, as of the backup's snapshot (R127).

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use applications::Settings;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bitcask::SlotId;
use record_names::SYSTEM_DATABASE;
use redis::functions::sources_of;
use redis::indexes::{SavedIndex, definitions_key};
use redis::{EVICTION_KEY, LibraryKeys};

use super::steps::Part;
use super::stored;
use crate::formats::backup_contents::Contents;
use crate::formats::backup_manifest::{Slots, slot_of};

/// The maximum number of keys in one request, chosen so that the request fits into the lowest line
/// limit that a server allows.
const KEY_COUNT_MAX: usize = 16;

/// The values of those system keys that exist.
type Values = BTreeMap<Vec<u8>, Vec<u8>>;

/// Reads the applications from the snapshot that the servers hold: all applications, or only the
/// one named `only`. `parts` pairs each server with the slots to read from that server.
pub(super) fn of_cut(
    parts: &mut [(&mut Part, &Slots)],
    only: Option<&str>,
) -> Result<Contents, String> {
    read(only, |keys| ask_all(parts, keys))
}

/// Reads the source code of the shared databases' libraries from the snapshot that the servers
/// hold.
pub(super) fn shared_libraries(parts: &mut [(&mut Part, &Slots)]) -> Result<Vec<Vec<u8>>, String> {
    match ask_all(parts, &[LibraryKeys::of(None).libraries])?.values().next() {
        Some(value) => sources_of(value).ok_or_else(|| "they are damaged".to_owned()),
        None => Ok(Vec::new()),
    }
}

/// Reads the indexes of some shared databases from the snapshot that the servers hold.
pub(super) fn shared_indexes(
    parts: &mut [(&mut Part, &Slots)],
    databases: &[u8],
) -> Result<Vec<Vec<u8>>, String> {
    indexes(databases.iter().map(|database| (*database, *database)), |keys| ask_all(parts, keys))
}

/// Reads the index definitions of `databases`, and encodes each as a library source, which is how a
/// backup stores them (R174). Each database is a pair: the number that its clients use, and the
/// number under which it is stored.
pub(crate) fn indexes(
    databases: impl Iterator<Item = (u8, u8)>,
    values_of: impl FnOnce(&[Vec<u8>]) -> Result<Values, String>,
) -> Result<Vec<Vec<u8>>, String> {
    let (numbers, keys): (Vec<_>, Vec<_>) =
        databases.map(|(number, stored)| (number, definitions_key(stored))).unzip();
    let values = values_of(&keys)?;
    let mut sources = Vec::new();
    for (number, key) in numbers.into_iter().zip(&keys) {
        let Some(value) = values.get(key) else { continue };
        let indexes =
            SavedIndex::all_in(value, number).ok_or("the definitions of indexes are damaged")?;
        sources.extend(indexes.iter().map(SavedIndex::to_source));
    }
    Ok(sources)
}

/// Asks each server for those of the system keys that lie in its slots.
fn ask_all(parts: &mut [(&mut Part, &Slots)], keys: &[Vec<u8>]) -> Result<Values, String> {
    let mut values = Values::new();
    for (part, slots) in parts.iter_mut() {
        let own: Vec<_> = keys.iter().filter(|key| is_in(slots, key)).collect();
        for keys in own.chunks(KEY_COUNT_MAX) {
            ask(part, keys, &mut values)?;
        }
    }
    Ok(values)
}

/// Asks a server for the values of system keys, and adds them to `values`. An answer may cover only
/// the first keys, so the request is repeated for the rest.
fn ask(part: &mut Part, mut keys: &[&Vec<u8>], values: &mut Values) -> Result<(), String> {
    while !keys.is_empty() {
        let words: Vec<_> = keys.iter().map(|key| String::from_utf8_lossy(key)).collect();
        let answer: Vec<Option<String>> = part.demand(&format!("system {}", words.join(" ")))?;
        let answered = keys.split_off(..answer.len()).filter(|answered| !answered.is_empty());
        let answered = answered.ok_or("the server's answer is malformed")?;
        for (key, text) in answered.iter().zip(answer) {
            let value = text.map(|text| BASE64.decode(text)).transpose();
            values.extend(value.map_err(|why| why.to_string())?.map(|it| ((*key).clone(), it)));
        }
    }
    Ok(())
}

/// Reads the applications from copies of data folders. `copies` pairs each folder with the slots
/// that are complete in that folder.
///
/// # Errors
/// Returns the reason if a folder or its system keys cannot be read.
pub fn of_folders(copies: &[(&Path, &Slots)]) -> Result<Contents, String> {
    read(None, |keys| {
        let mut values = Values::new();
        let mut unread: Vec<_> = keys.iter().collect();
        for (folder, slots) in copies {
            let own: Vec<_> = unread.extract_if(.., |key| is_in(slots, key)).collect();
            if !own.is_empty() {
                let read = read_folder(folder, &own, &mut values);
                read.map_err(|error| format!("cannot read {}: {error}", folder.display()))?;
            }
        }
        Ok(values)
    })
}

fn read_folder(folder: &Path, keys: &[&Vec<u8>], values: &mut Values) -> io::Result<()> {
    let store = stored::open(folder)?;
    let committed = stored::committed_in(folder);
    for key in keys {
        let name = record_names::of_key(SYSTEM_DATABASE, key);
        // The ring's number of slots is unknown, so look for the key in its slot for every possible
        // ring size.
        let places = (0..=hashring::SLOT_COUNT.ilog2()).map(|shift| slot_of(&name) >> shift);
        for slot in places.filter_map(SlotId::new).filter(|slot| store.has_slot(*slot)) {
            stored::settle(&store, slot, committed.as_deref())?;
            let record = store.record(slot, &name).map_err(io::Error::other)?;
            values.extend(record.and_then(|it| it.value).map(|value| ((*key).clone(), value)));
        }
    }
    Ok(())
}

fn is_in(slots: &Slots, key: &[u8]) -> bool {
    slots.contains(&slot_of(&record_names::of_key(SYSTEM_DATABASE, key)))
}

/// Reads the settings, and then the libraries and indexes of the applications that are wanted.
pub(crate) fn read(
    only: Option<&str>,
    mut values_of: impl FnMut(&[Vec<u8>]) -> Result<Values, String>,
) -> Result<Contents, String> {
    let stored = values_of(&[EVICTION_KEY.to_vec()])?.remove(EVICTION_KEY);
    // Replace the parser's error with a fixed message, because the error may quote a digest.
    let settings = Settings::from_stored(stored.as_deref())
        .or(Err("the list of applications is damaged, or of a later version"))?;
    let mut contents = Contents::of(&settings);
    if let Some(name) = only {
        let missing = || format!("there is no application {}", name.escape_debug());
        contents = contents.only(name).ok_or_else(missing)?;
    }
    let key_of = |name: &String| {
        let entry = settings.applications.get(name);
        LibraryKeys::of(Some(entry.map_or(name, |entry| entry.libraries_name(name)))).libraries
    };
    let keys: Vec<_> = contents.applications.iter().map(|it| key_of(&it.name)).collect();
    let values = values_of(&keys)?;
    for (application, key) in contents.applications.iter_mut().zip(&keys) {
        let Some(value) = values.get(key) else { continue };
        let damaged = || format!("the libraries of {} cannot be read", application.name);
        application.libraries = sources_of(value).ok_or_else(damaged)?;
    }

    // Read the index definitions of all applications at once, because each read from a folder opens
    // the folder's store.
    let databases = contents.applications.iter().flat_map(|application| &application.databases);
    let values = values_of(&databases.copied().map(definitions_key).collect::<Vec<_>>())?;
    for application in &mut contents.applications {
        let databases = (0..).zip(application.databases.iter().copied());
        application.libraries.extend(indexes(databases, |_| Ok(values.clone()))?);
    }
    Ok(contents)
}
