//! Tests of the log on a disk that is full or fails.

use std::sync::Mutex;
use std::{fs, io};

use journal::write_line;
use tempfile::TempDir;

use super::*;
use crate::folder::JOURNAL;

/// A file on a simulated disk.
#[derive(Clone, Debug, Default)]
struct Disk(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    bytes: Vec<u8>,
    synced_len: usize,
    /// Number of writes that will still find the disk full. Each fails after writing some bytes.
    full_count: usize,
    is_failing_sync: bool,
    is_failing_write: bool,
}

impl LogFile for Disk {
    fn append(&self, bytes: &[u8]) -> io::Result<()> {
        let mut state = self.0.lock().unwrap();
        if state.is_failing_write {
            return Err(io::Error::other("the disk is gone"));
        }
        if state.full_count > 0 {
            state.full_count -= 1;
            state.bytes.extend_from_slice(&bytes[..bytes.len() / 2]);
            return Err(io::ErrorKind::StorageFull.into());
        }
        state.bytes.extend_from_slice(bytes);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = self.0.lock().unwrap();
        if state.is_failing_sync {
            return Err(io::Error::other("the disk is gone"));
        }
        state.synced_len = state.bytes.len();
        Ok(())
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        self.0.lock().unwrap().bytes.truncate(len.try_into().unwrap());
        Ok(())
    }
}

fn log() -> (TempDir, Disk, Log<Disk>) {
    let dir = tempfile::tempdir().unwrap();
    let folder = Folder::take(dir.path()).unwrap();
    let disk = Disk::default();
    let options = journal::Options { log_len_max: lines(&["a"]).len() as u64, ..JOURNAL };
    let files = journal::Journal::with_file(dir.path(), disk.clone(), 0, options);
    let log = Log { folder, files, is_ending: Arc::default() };
    (dir, disk, log)
}

/// Returns the log lines of these texts.
fn lines(texts: &[&str]) -> Vec<u8> {
    let mut lines = Vec::new();
    texts.iter().for_each(|text| write_line(&mut lines, text));
    lines
}

fn append(text: &str) -> Write {
    Write::Append(text.to_owned())
}

#[test]
fn a_write_is_durable_when_it_returns() {
    let (_dir, disk, mut log) = log();
    log.write(&append("a")).unwrap();
    let state = disk.0.lock().unwrap();
    assert_eq!(state.bytes, lines(&["a"]));
    assert_eq!(state.synced_len, state.bytes.len());
}

#[test]
fn a_full_disk_is_waited_for_and_leaves_no_half_lines() {
    let (_dir, disk, mut log) = log();
    log.write(&append("a")).unwrap();
    disk.0.lock().unwrap().full_count = 2;
    log.write(&append("b")).unwrap();
    assert_eq!(disk.0.lock().unwrap().bytes, lines(&["a", "b"]));
}

#[test]
fn waiting_for_a_full_disk_ends_with_the_program() {
    let (_dir, disk, mut log) = log();
    disk.0.lock().unwrap().full_count = usize::MAX;
    log.is_ending.store(true, Ordering::Relaxed);
    let error = log.write(&append("a")).unwrap_err();
    assert!(error.to_string().contains("cannot write"), "{error}");
}

#[test]
fn a_failed_write_or_sync_is_an_error_and_never_tried_again() {
    for is_sync in [false, true] {
        let (_dir, disk, mut log) = log();
        disk.0.lock().unwrap().is_failing_sync = is_sync;
        disk.0.lock().unwrap().is_failing_write = !is_sync;
        let error = log.write(&append("a")).unwrap_err();
        assert!(error.to_string().contains("the disk is gone"), "{error}");
        assert_eq!(disk.0.lock().unwrap().synced_len, 0);
    }
}

#[test]
fn the_log_is_long_past_its_limit_and_short_after_a_snapshot() {
    for snapshot in [Write::Compact, Write::Replace] {
        let (dir, disk, mut log) = log();
        assert!(!log.write(&append("a")).unwrap());
        assert!(log.write(&append("b")).unwrap());
        assert!(!log.write(&snapshot("a\nb\n".into())).unwrap());
        assert!(disk.0.lock().unwrap().bytes.is_empty());
        assert_eq!(fs::read(dir.path().join("snapshot")).unwrap(), lines(&["a", "b"]));
    }
}

#[test]
fn a_full_disk_skips_a_compaction_but_retries_the_leaders_snapshot() {
    let (dir, disk, mut log) = log();
    log.write(&append("a")).unwrap();
    let fill = || std::os::unix::fs::symlink("/dev/full", dir.path().join("snapshot.new")).unwrap();
    fill();
    log.write(&Write::Compact("a\n".into())).unwrap();
    assert_eq!(disk.0.lock().unwrap().bytes, lines(&["a"]));
    fill();
    log.write(&Write::Replace("b\n".into())).unwrap();
    assert_eq!(fs::read(dir.path().join("snapshot")).unwrap(), lines(&["b"]));
}
