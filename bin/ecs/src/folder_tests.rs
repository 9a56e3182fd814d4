//! Tests of the ECS's folder: what is read back, what is truncated, and what is refused.

use std::sync::Arc;

use journal::write_line;
use tempfile::TempDir;

use super::*;
use crate::journal::Log;
use crate::migration::migrate;
use crate::testing::{decided, node, writes_of};

const CLUSTER: u128 = 0xabc;

/// Returns a folder with a short history of decisions, the bytes of its log, and the map.
fn written() -> (TempDir, Vec<u8>, Map) {
    let dir = tempfile::tempdir().unwrap();
    let folder = Folder::take(dir.path()).unwrap();
    folder.found(Some((CLUSTER, 0, Map::new(4, 2)))).unwrap();
    let (empty, len) = folder.read().unwrap();
    let mut log = Log::open(folder, (&empty, len), Arc::default()).unwrap();
    let (writes, node) = writes_of(empty);
    writes.iter().for_each(|write| assert!(!log.write(write).unwrap()));
    let bytes = fs::read(dir.path().join("log")).unwrap();
    (dir, bytes, node.state().unwrap().map.clone())
}

fn read(dir: &TempDir) -> Result<(Stored, u64), Error> {
    let folder = Folder::take(dir.path()).unwrap();
    let kept = folder.read()?;
    folder.open_log(kept.1).unwrap();
    Ok(kept)
}

/// Starts a node from the folder. Returns the map that it has once it is the leader, and the length
/// of the log.
fn resumed(dir: &TempDir) -> (Map, usize) {
    let (stored, len) = read(dir).unwrap();
    let mut node = node(cluster::Time(0), stored);
    while node.coordinator().is_none() {
        node.step(cluster::Time(0), consensus::Event::Stored { is_long: false }, &mut Vec::new());
    }
    assert_eq!(node.state().unwrap().cluster, CLUSTER);
    (node.state().unwrap().map.clone(), len.try_into().unwrap())
}

/// Returns the file and line that are reported as damaged.
fn damage(outcome: Result<impl std::fmt::Debug, Error>) -> (String, usize) {
    match outcome {
        Err(Error::Damaged { path, line, .. }) => {
            (path.file_name().unwrap().to_str().unwrap().to_owned(), line)
        }
        other => unreachable!("{other:?}"),
    }
}

fn line_lens(bytes: &[u8]) -> Vec<usize> {
    bytes.split_inclusive(|byte| *byte == b'\n').map(<[u8]>::len).collect()
}

#[test]
fn what_was_written_is_read_back() {
    let (dir, bytes, machine) = written();
    for _ in 0..2 {
        assert_eq!(resumed(&dir), (machine.clone(), bytes.len()));
    }
}

#[test]
fn a_tail_torn_at_any_byte_of_the_last_line_is_cut_off() {
    let (dir, bytes, machine) = written();
    let last_len = *line_lens(&bytes).last().unwrap();
    let whole = bytes.len() - last_len;
    for len in whole..bytes.len() {
        fs::write(dir.path().join("log"), &bytes[..len]).unwrap();
        let (map, log_len) = resumed(&dir);
        assert_eq!(log_len, whole, "cut to {len}");
        assert!(
            (1..=2).contains(&(machine.version().0 - map.version().0)),
            "the last write's decisions"
        );
        assert_eq!(fs::read(dir.path().join("log")).unwrap(), bytes[..whole], "cut to {len}");
    }
    // Zeros at the end simulate a crash after the file grew, but before its bytes were written.
    for zeros in [1, 10, last_len] {
        let mut holed = bytes.clone();
        let end = holed.len();
        holed[end - zeros..].fill(0);
        fs::write(dir.path().join("log"), &holed).unwrap();
        assert_eq!(read(&dir).unwrap().1, whole as u64, "{zeros} zeros");
    }
}

#[test]
fn any_other_damage_of_the_log_is_refused_with_file_and_line() {
    let (dir, bytes, _) = written();
    let lens = line_lens(&bytes);
    assert!(lens.len() >= 3);
    let mut begin = 0;
    for (index, len) in lens.iter().enumerate() {
        for at in [0, 8, 9, len / 2, len - 2] {
            let mut spoilt = bytes.clone();
            spoilt[begin + at] ^= 1;
            fs::write(dir.path().join("log"), &spoilt).unwrap();
            assert_eq!(damage(read(&dir)), ("log".to_owned(), index + 1), "byte {at}");
            assert_eq!(fs::read(dir.path().join("log")).unwrap(), spoilt, "it is left as it is");
        }
        begin += len;
    }
    // Zeros in the middle of the log are not a torn tail, because complete lines follow them.
    let mut holed = bytes.clone();
    holed[lens[0]..lens[0] + lens[1]].fill(0);
    fs::write(dir.path().join("log"), &holed).unwrap();
    assert_eq!(damage(read(&dir)), ("log".to_owned(), 2));
    // A line is missing, or occurs twice.
    let gap = [&bytes[..lens[0]], &bytes[lens[0] + lens[1]..]].concat();
    fs::write(dir.path().join("log"), gap).unwrap();
    assert_eq!(damage(read(&dir)), ("log".to_owned(), 2));
    let twice = [&bytes[..lens[0]], &bytes[..]].concat();
    fs::write(dir.path().join("log"), twice).unwrap();
    assert_eq!(damage(read(&dir)), ("log".to_owned(), 2));
    // A complete line that is not a decision.
    let mut strange = bytes.clone();
    write_line(&mut strange, "{}");
    fs::write(dir.path().join("log"), strange).unwrap();
    assert_eq!(damage(read(&dir)), ("log".to_owned(), lens.len() + 1));
}

#[test]
fn every_flipped_bit_and_every_cut_of_the_snapshot_is_refused() {
    let (dir, _, _) = written();
    let path = dir.path().join("snapshot");
    let bytes = fs::read(&path).unwrap();
    for index in 0..bytes.len() {
        let mut spoilt = bytes.clone();
        spoilt[index] ^= 1;
        fs::write(&path, &spoilt).unwrap();
        assert_eq!(damage(read(&dir)).0, "snapshot", "byte {index}");
        fs::write(&path, &bytes[..index]).unwrap();
        assert_eq!(damage(read(&dir)).0, "snapshot", "cut to {index}");
    }
}

#[test]
fn a_crash_at_any_step_of_writing_a_snapshot_loses_no_decision() {
    let (dir, bytes, map) = written();
    // A crash before the rename: the next snapshot overwrites the unfinished file.
    fs::write(dir.path().join("snapshot.new"), b"begun").unwrap();
    let (stored, len) = read(&dir).unwrap();
    // A crash between the rename and the emptying of the log.
    Folder::take(dir.path()).unwrap().write_snapshot(&stored.snapshot()).unwrap();
    assert_eq!(resumed(&dir), (map.clone(), bytes.len()));
    // A crash after both the rename and the emptying of the log.
    drop(Log::open(Folder::take(dir.path()).unwrap(), (&stored, len), Arc::default()).unwrap());
    assert_eq!(resumed(&dir), (map, 0));
}

#[test]
fn a_copy_of_a_folder_gets_a_new_id_or_is_refused_r37() {
    for is_single in [true, false] {
        let (original, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let first = is_single.then(|| (CLUSTER, 0, Map::new(4, 2)));
        Folder::take(original.path()).unwrap().found(first).unwrap();
        for name in ["snapshot", "identity"] {
            fs::copy(original.path().join(name), copy.path().join(name)).unwrap();
        }
        let id = |dir: &TempDir, is_moved| {
            let folder = Folder::take(dir.path()).unwrap();
            let mut stored = folder.read().unwrap().0;
            folder.claim(&mut stored, is_moved).map(|()| stored.id())
        };
        let own = id(&original, false).unwrap();
        if is_single {
            assert_ne!(id(&copy, false).unwrap(), own);
        } else {
            assert!(matches!(id(&copy, false), Err(Error::Copied { .. })));
            assert_eq!(id(&copy, true).unwrap(), own);
        }
        assert_eq!(
            id(&copy, false).unwrap(),
            read(&copy).unwrap().0.id(),
            "from now on it is the original"
        );
    }
}

/// Returns a file's inode number and its birth time in nanoseconds, as released programs read them.
#[cfg(target_env = "gnu")]
#[allow(clippy::disallowed_methods, reason = "it works with glibc")]
fn inode_and_birth_time(path: &Path) -> (u64, u128) {
    use std::os::unix::fs::MetadataExt as _;

    let facts = fs::metadata(path).unwrap();
    let birth_time = facts.created().map(|at| at.duration_since(std::time::UNIX_EPOCH).unwrap());
    (facts.ino(), birth_time.unwrap_or_default().as_nanos())
}

#[cfg(target_env = "gnu")]
#[test]
fn a_missing_birth_time_is_filled_in_but_a_wrong_identity_is_refused_r37() {
    let dir = tempfile::tempdir().unwrap();
    let folder = Folder::take(dir.path()).unwrap();
    folder.found(None).unwrap();
    let path = folder.path("identity");
    let claim_with = |inode: u64, birth_time: u128| {
        fs::write(&path, format!("{inode} {birth_time}\n")).unwrap();
        folder.claim(&mut folder.read().unwrap().0, false)
    };
    let (inode, birth_time) = inode_and_birth_time(&path);
    claim_with(inode, birth_time).unwrap();
    assert!(matches!(claim_with(inode, birth_time + 1), Err(Error::Copied { .. })));
    assert!(matches!(claim_with(inode + 1, 0), Err(Error::Copied { .. })));

    claim_with(inode, 0).unwrap();
    let (inode, birth_time) = inode_and_birth_time(&path);
    assert_eq!(fs::read_to_string(&path).unwrap(), format!("{inode} {birth_time}\n"));
}

#[test]
fn a_damaged_node_is_advised_to_join_again_before_the_whole_ecs_is_rebuilt() {
    let (dir, _, _) = written();
    fs::write(dir.path().join("snapshot"), "nonsense\n").unwrap();
    let advice = read(&dir).unwrap_err().to_string();
    assert!(advice.find("--join").unwrap() < advice.find("ecs rebuild").unwrap(), "{advice}");
}

/// Returns a folder in the format before RCECS2, and the map that the folder should load as. The
/// snapshot includes the first `included_count` decisions of the log.
fn old_folder(included_count: usize) -> (TempDir, Map) {
    let (dir, (machine, entries)) = (tempfile::tempdir().unwrap(), decided(3));
    let (mut included, mut log) = (Map::new(4, 2), Vec::new());
    entries[..included_count].iter().for_each(|entry| entry.apply(&mut included).unwrap());
    entries.iter().for_each(|entry| write_line(&mut log, &entry.to_line()));
    let snapshot = format!(
        "{{\"cluster\":\"{CLUSTER:032x}\"}}\n{}",
        cluster::coordinator::snapshot_of(&included)
    );
    Folder::take(dir.path()).unwrap().write_snapshot(&snapshot).unwrap();
    fs::write(dir.path().join("log"), log).unwrap();
    (dir, machine.map().clone())
}

#[test]
fn an_old_folder_is_migrated_whole_and_once() {
    for included_count in 0..=3 {
        let (dir, map) = old_folder(included_count);
        migrate(&Folder::take(dir.path()).unwrap(), |_| Ok(())).unwrap();
        migrate(&Folder::take(dir.path()).unwrap(), |_| unreachable!()).unwrap();
        assert_eq!(resumed(&dir), (map, 0));
    }
}

#[test]
fn an_old_folder_with_a_gap_or_wrong_flags_stays_as_it_is() {
    let (dir, _) = old_folder(0);
    let (folder, path) = (Folder::take(dir.path()).unwrap(), dir.path().join("log"));
    let (snapshot, log) = (fs::read(folder.path("snapshot")).unwrap(), fs::read(&path).unwrap());
    assert!(migrate(&folder, |_| Err(Error::after_panic())).is_err());
    assert_eq!(fs::read(&path).unwrap(), log);
    fs::write(&path, &log[line_lens(&log)[0]..]).unwrap();
    assert_eq!(damage(migrate(&folder, |_| Ok(()))), ("log".to_owned(), 1));
    assert_eq!(fs::read(folder.path("snapshot")).unwrap(), snapshot);
}

#[test]
fn a_second_holder_of_the_folder_is_refused_until_the_first_is_gone() {
    let dir = tempfile::tempdir().unwrap();
    let first = Folder::take(dir.path()).unwrap();
    assert!(matches!(Folder::take(dir.path()), Err(Error::Busy { .. })));
    drop(first);
    assert!(Folder::take(dir.path()).is_ok());
}
