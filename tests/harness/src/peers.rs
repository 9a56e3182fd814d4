//! Installs reference servers in versions that Debian does not ship.

use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use tempfile::TempDir;

use super::binaries::{folder, top};
use super::cluster::free_address;
use super::tool::Group;
use super::wait::{eventually, skip};

/// Installs `redis6`, `redis74`, `redis8`, `valkey9` or `kvrocks`, and returns the program's path.
/// If that is not possible, reports the test as skipped.
pub fn peer(name: &str) -> Option<PathBuf> {
    let mut script = Command::new(top().join("tests/clients/peers.sh"));
    let output = script.arg(name).output().expect("the script runs");
    if !output.status.success() {
        skip(String::from_utf8_lossy(&output.stderr).trim());
        return None;
    }
    Some(String::from_utf8_lossy(&output.stdout).trim().into())
}

/// A running Kvrocks, which ends when it is dropped.
pub struct Kvrocks {
    /// The address at which Kvrocks listens.
    pub address: SocketAddr,
    _process: Group,
    _home: TempDir,
}

impl Kvrocks {
    /// Starts Kvrocks, or reports the test as skipped.
    pub fn start() -> Option<Self> {
        let mut start = Command::new(peer("kvrocks")?);
        let address = free_address();
        let home = folder();
        start.args(["--bind", &address.ip().to_string(), "--port", &address.port().to_string()]);
        start.args(["--workers", "1", "--dir"]).arg(home.path()).stdout(Stdio::null());
        let process = Group::spawn(&mut start);
        eventually("Kvrocks listens", || TcpStream::connect(address).is_ok());
        Some(Self { address, _process: process, _home: home })
    }
}
