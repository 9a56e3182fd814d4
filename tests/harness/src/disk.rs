//! Small private file systems, which a test can fill or cut the power of.
//!
//! Mounting needs root. A mount is undone when it is dropped. The unmount is lazy, so that a
//! process with an open file cannot prevent it. Drop the server that used the mount first.

use super::binaries::scratch;
use super::keeper::{self, Item};
use super::tool::{Ended, run};
use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// The size of a disk image. The smallest that `mkfs.xfs` accepts is 300 MiB.
const IMAGE_LEN: u64 = 320 << 20;

/// The size of a file system that a test fills.
pub const SMALL_DISK_LEN: usize = 48 << 20;
/// Server flags that leave most of such a small disk to the data.
pub const SMALL_DISK_FLAGS: [&str; 6] =
    ["--file-bytes", "2MiB", "--reserve-bytes", "8MiB", "--merge-rate", "256MiB"];

/// A mounted file system.
#[derive(Debug)]
pub struct Mount {
    home: TempDir,
    image: Option<PathBuf>,
}

impl Mount {
    /// Mounts an empty in-memory file system of `len` bytes.
    pub fn memory(len: usize) -> Self {
        let mount = Self::of(home(), None);
        let size = format!("size={len}");
        command("mount", &["-t", "tmpfs", "-o", &size, "tmpfs"], &mount.path()).succeeded();
        mount
    }

    /// Mounts an empty XFS file system from an image file.
    pub fn xfs() -> Self {
        let home = home();
        let image = home.path().join("image");
        let file = File::create(&image).expect("a file can be made");
        file.set_len(IMAGE_LEN).expect("a file can be long");
        command("mkfs.xfs", &["-q"], &image).succeeded();
        let mount = Self::of(home, Some(image));
        mount.attach();
        mount
    }

    /// Returns a mount that has not been made yet, and registers it so that it is undone whatever
    /// happens.
    fn of(home: TempDir, image: Option<PathBuf>) -> Self {
        let mount = Self { home, image };
        keeper::keep(Item::Mount(&mount.path()));
        mount
    }

    /// Returns the mount point.
    pub fn path(&self) -> PathBuf {
        self.home.path().join("mounted")
    }

    /// Fills all free space with one file, as another program might. Returns that file's path.
    pub fn fill(&self) -> PathBuf {
        let path = self.path().join("filler");
        let mut file = File::create(&path).expect("a file can be made");
        for len in [1 << 20, 4096, 1] {
            while file.write_all(&vec![1; len]).is_ok() {}
        }
        path
    }

    /// Simulates a power cut: drops all data that has not reached the disk, and refuses further
    /// I/O. Then runs `meanwhile`, and mounts what is left. All files must be closed by the time
    /// `meanwhile` returns.
    ///
    /// Pause all processes that write to this disk first. A sync that is in progress when XFS shuts
    /// down sometimes reports success for data that was just discarded (5 of 100 cuts under a bare
    /// loop of `pwrite` and `fdatasync`, on Linux 6.18). A real power cut cannot do that, because
    /// no process is left to get the result.
    pub fn cut_power(&self, meanwhile: impl FnOnce()) {
        // Without `-f`, the file system's log in memory is not flushed, so it is lost too.
        command("xfs_io", &["-x", "-c", "shutdown"], &self.path()).succeeded();
        meanwhile();
        command("umount", &[], &self.path()).succeeded();
        self.attach();
    }

    fn attach(&self) {
        let image = self.image.as_ref().expect("a disk in a file");
        let image = image.to_string_lossy();
        command("mount", &["-t", "xfs", "-o", "loop", &image], &self.path()).succeeded();
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        // Ignore errors, because nothing is mounted if a test failed between an unmount and a
        // mount.
        let _ended = command("umount", &["-l"], &self.path());
        keeper::forget(Item::Mount(&self.path()));
    }
}

fn home() -> TempDir {
    let home = TempDir::new_in(scratch()).expect("a folder can be made below the target folder");
    std::fs::create_dir(home.path().join("mounted")).expect("a folder can be made in it");
    home
}

fn command(name: &str, arguments: &[&str], last: &Path) -> Ended {
    run(Command::new(name).args(arguments).arg(last).env("PATH", search_path()))
}

/// Returns `PATH` with the folders of administrative commands added.
fn search_path() -> String {
    format!("{}:/usr/sbin:/sbin", std::env::var("PATH").unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::super::wait::{has_command, is_root, skip};
    use super::*;
    use std::fs;

    #[test]
    fn a_power_cut_keeps_synced_data_and_loses_the_rest() {
        if !is_root() || !has_command("mkfs.xfs") || !has_command("xfs_io") {
            return skip("cutting a file system off needs root, mkfs.xfs and xfs_io");
        }
        let disk = Mount::xfs();
        let write = |name: &str| {
            let mut file = File::create(disk.path().join(name)).expect("a file can be made");
            file.write_all(b"text").expect("a file can be written");
            file
        };
        write("synced").sync_all().expect("a file can be synced");
        File::open(disk.path()).and_then(|folder| folder.sync_all()).expect("so can its folder");
        drop(write("unsynced"));
        disk.cut_power(|| ());
        let text = |name: &str| fs::read(disk.path().join(name)).unwrap_or_default();
        assert_eq!(text("synced"), b"text");
        assert_ne!(text("unsynced"), b"text", "a cut that loses nothing proves nothing");
    }
}
