//! A library that is preloaded into a server, to make its disk slow or its clock wrong while it runs.

use super::binaries::{scratch, top};
use super::server::Launch;
use super::tool::run;
use std::fs::File;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::process::Command;
use tempfile::TempDir;

/// The library for one server, with its settings.
#[derive(Debug)]
pub struct Shim {
    folder: TempDir,
    settings: File,
}

impl Shim {
    /// Compiles the library. It has no effect until one of the methods below changes a setting.
    pub fn new() -> Self {
        let folder = TempDir::new_in(scratch()).expect("a folder can be made");
        let mut cc = Command::new("cc");
        cc.args(["-shared", "-fPIC", "-Wall", "-Werror", "-o"]).arg(folder.path().join("shim.so"));
        run(cc.arg(top().join("tests/harness/src/shim.c")).arg("-ldl")).succeeded();
        let settings = File::create(folder.path().join("settings")).expect("a file can be made");
        settings.set_len(24).expect("there is room");
        Self { folder, settings }
    }

    /// Returns launch options that preload the library into a server.
    pub fn launch(&self) -> Launch {
        let folder = self.folder.path().display();
        let variables =
            [format!("LD_PRELOAD={folder}/shim.so"), format!("RINGCASK_SHIM={folder}/settings")];
        Launch::new(&[]).wrapped_by(&["env", &variables[0], &variables[1]])
    }

    /// Returns the environment variables that preload the library into any program.
    pub fn variables(&self) -> [(&'static str, PathBuf); 2] {
        let folder = self.folder.path();
        [("LD_PRELOAD", folder.join("shim.so")), ("RINGCASK_SHIM", folder.join("settings"))]
    }

    /// Makes each sync take `ms` milliseconds longer.
    pub fn delay_syncs(&self, ms: i64) {
        self.set(0, ms);
    }

    /// Blocks or unblocks all syncs.
    pub fn hold_syncs(&self, are_held: bool) {
        self.delay_syncs(if are_held { i64::MAX } else { 0 });
    }

    /// Blocks or unblocks all writes to files.
    pub fn hang_writes(&self, are_hung: bool) {
        self.set(1, are_hung.into());
    }

    /// Sets the wall clock ahead by `seconds`.
    pub fn set_clock_ahead(&self, seconds: i64) {
        self.set_clock_ahead_ms(seconds * 1000);
    }

    /// Sets the wall clock ahead by `ms` milliseconds.
    pub fn set_clock_ahead_ms(&self, ms: i64) {
        self.set(2, ms);
    }

    fn set(&self, index: u64, value: i64) {
        self.settings.write_all_at(&value.to_ne_bytes(), index * 8).expect("the file is there");
    }
}
