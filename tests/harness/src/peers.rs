//! Reference servers of other versions than Debian's.

use std::path::PathBuf;
use std::process::Command;

use super::binaries::top;
use super::wait::skip;

/// Returns the program of `redis6`, `redis74`, `redis8`, `valkey9` or `kvrocks`, and installs it.
/// Where that is not possible, it reports the test as skipped.
pub fn peer(name: &str) -> Option<PathBuf> {
    let mut script = Command::new(top().join("tests/clients/peers.sh"));
    let output = script.arg(name).output().expect("the script runs");
    if !output.status.success() {
        skip(String::from_utf8_lossy(&output.stderr).trim());
        return None;
    }
    Some(String::from_utf8_lossy(&output.stdout).trim().into())
}
