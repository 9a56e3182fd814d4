//! Runs the whole suite inside its own network, mount and process namespaces, so that nothing
//! outlives it.
//!
//! ```text
//! this program ──pipe──▶ unshare ──▶ this program again, as process 1 of its namespaces ──▶ ecs, kvservers, strace …
//! ```
//!
//! When process 1 ends for any reason, the kernel kills all other processes of its namespace. The
//! network and mount namespaces then have no users left, so every bridge, cut, mount and file of
//! the run disappears. The files are on a file system in memory that only the run sees.
//!
//! The inner program ends when the pipe from the outer one closes. So nothing is left after Ctrl-C
//! or `kill -9` of the outer program either. Files that must be kept are written below
//! `target/tmp`.

use std::env;
use std::io::Read as _;
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};
use std::thread;

use crate::args::Args;
use harness::binaries::{LAST_RELEASE, binary, released};
use harness::wait::{has_command, is_root, skip};

/// The commands that a run needs.
const NEEDED: [&str; 5] = ["unshare", "nsenter", "ip", "mount", "strace"];

/// The device file that creates network devices whose other end is a program.
const TUN: &str = "/dev/net/tun";

/// Builds the binaries, and runs this program again inside new namespaces.
pub(crate) fn enter(args: &Args) -> ExitCode {
    if !is_root() {
        skip("faults: namespaces need root");
        return ExitCode::SUCCESS;
    }
    if let Some(missing) = NEEDED.iter().find(|name| !has_command(name)) {
        skip(&format!("faults: `{missing}` is not installed"));
        return ExitCode::SUCCESS;
    }
    if !Path::new(TUN).exists() {
        skip(&format!("faults: there is no {TUN}"));
        return ExitCode::SUCCESS;
    }
    if !unshared().arg("true").status().is_ok_and(|status| status.success()) {
        skip("faults: this machine lets nobody make namespaces");
        return ExitCode::SUCCESS;
    }
    let folder = binary("kvserver").parent().expect("a binary lies in a folder");
    let mut inside = unshared();
    inside.arg(env::current_exe().expect("a program knows itself"));
    inside.args(env::args().skip(1)).arg("--inside").arg(folder);
    if args.has_everyday_events() {
        match released(LAST_RELEASE) {
            Some(folder) => _ = inside.arg("--released").arg(folder),
            None => skip("faults: this clone has no history to build the released version from"),
        }
    }
    if args.seed.is_none() {
        inside.args(["--seed", &harness::draws::seeds().u32(..).to_string()]);
    }
    let mut child = inside.stdin(Stdio::piped()).spawn().expect("unshare can be run");
    // Keep the pipe open. It closes when this program ends, which ends the inner one.
    let _pipe = child.stdin.take();
    let status = child.wait().expect("a child can be waited for");
    if status.success() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn unshared() -> Command {
    let mut command = Command::new("unshare");
    command.args(["--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc", "--"]);
    command
}

/// Makes the inner program exit when the outer one has ended.
pub(crate) fn exit_with_parent() {
    thread::spawn(|| {
        let mut byte = [0];
        while std::io::stdin().read(&mut byte).is_ok_and(|len| len > 0) {}
        std::process::exit(130);
    });
}
