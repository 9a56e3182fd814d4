//! Waits for conditions, and skips tests that cannot run on this machine.

use std::env;
use std::io::{Write as _, stderr};
use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

/// The timeout of every wait. It allows even for a script that takes a minute on an idle machine.
/// Only a failing test waits this long.
pub const DEADLINE: Duration = Duration::from_secs(180);
/// The shortest and the longest pause between two checks of a condition. Within these bounds, the
/// pause is a tenth of the time already waited. A check often queries several processes, so polling
/// must leave them CPU time.
const PAUSE_MIN: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// Waits until `condition` holds.
///
/// # Panics
/// If it does not hold within [`DEADLINE`]. `what` describes the condition in the message.
pub fn eventually(what: &str, mut condition: impl FnMut() -> bool) {
    eventually_some(what, || condition().then_some(()));
}

/// Waits until `look` returns something, and returns it.
///
/// # Panics
/// If it returns nothing within [`DEADLINE`]. `what` describes the condition in the message.
pub fn eventually_some<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let begun_at = Instant::now();
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(begun_at.elapsed() < DEADLINE, "waited {DEADLINE:?} in vain: {what}");
        thread::sleep((begun_at.elapsed() / 10).clamp(PAUSE_MIN, PAUSE_MAX));
    }
}

/// Prints that the test cannot run on this machine, bypassing the capture of test output. The
/// caller must then return.
///
/// # Panics
/// In continuous integration (`CI=true`), where everything that a test needs must be installed.
pub fn skip(reason: &str) {
    assert!(env::var_os("CI").is_none_or(|ci| ci != "true"), "may not be skipped in CI: {reason}");
    let name = thread::current().name().unwrap_or("a test").to_owned();
    stderr().write_all(format!("SKIPPED: {name}: {reason}\n").as_bytes()).expect("stderr is open");
}

/// Asserts that with these `variables` the heavy test `name` is skipped for `reason`, and that it
/// fails for that reason in continuous integration.
pub fn assert_skips_only_outside_ci(name: &str, variables: &[(&str, &Path)], reason: &str) {
    for is_ci in [false, true] {
        let mut test = Command::new(env::current_exe().expect("a program knows itself"));
        test.args(["--ignored", "--nocapture", name]).envs(variables.iter().copied());
        let output = test.env("CI", is_ci.to_string()).output().expect("the tests can be run");
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(said.contains(reason), "{name}: {said}");
        assert_eq!(output.status.success(), !is_ci, "{name} with CI={is_ci}: {said}");
    }
}

/// Returns whether `name` is a command that can be run here.
pub fn has_command(name: &str) -> bool {
    let path = env::var_os("PATH").unwrap_or_default();
    let sbin = ["/usr/sbin", "/sbin"].map(Into::into);
    env::split_paths(&path).chain(sbin).any(|folder| folder.join(name).is_file())
}

/// Returns whether the tests run as root, who may mount file systems.
pub fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}
