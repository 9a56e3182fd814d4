//! The project's binaries, built once for each run of the tests.
//!
//! The package `integration` contains no binaries, so cargo tells it no `CARGO_BIN_EXE_…`. Instead the first
//! test to need one asks cargo to build them all, in the profile and target folder of the tests themselves, and
//! takes the paths from cargo's own messages. When nothing has changed this costs a tenth of a second.
//!
//! `cargo build` would compile the engine and all above it a second time, without the features that only tests use. So the binaries
//! are those that cargo builds for the tests of their own packages. Optimized ones are built as they are shipped.

use serde_json::Value;
use std::collections::BTreeMap;
use std::env;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;

static BUILT: OnceLock<BTreeMap<String, PathBuf>> = OnceLock::new();

/// Returns the path of the binary `name`.
pub(crate) fn binary(name: &str) -> &'static Path {
    let built = BUILT.get_or_init(build);
    built.get(name).unwrap_or_else(|| panic!("cargo built no `{name}`, only {:?}", built.keys()))
}

/// Takes all binaries from `folder`, and builds none.
#[allow(dead_code, reason = "only the soak test uses it")]
pub(crate) fn take_from(folder: &Path) {
    let binaries = ["ecs", "kvclient", "kvserver"].map(|name| (name.to_owned(), folder.join(name)));
    BUILT.set(binaries.into()).expect("no binary was used yet");
}

/// Returns the folder of the binaries of the released commit `commit`, built once from the repository's history. A clone
/// without that history has none: then `None`.
pub(crate) fn released(commit: &str) -> Option<PathBuf> {
    let folder = scratch().join("released").join(commit);
    let binaries = folder.join("target/debug");
    if binaries.join("kvserver").is_file() && binaries.join("ecs").is_file() {
        return Some(binaries);
    }
    let sources = folder.join("sources");
    std::fs::create_dir_all(&sources).expect("a folder can be made below the target folder");
    let archive = folder.join("sources.tar");
    let mut git = Command::new("git");
    git.args(["archive", "--format=tar", "-o"]).arg(&archive).arg(commit).current_dir(top());
    if !git.status().is_ok_and(|status| status.success()) {
        return None;
    }
    let tar = Command::new("tar").arg("-xf").arg(&archive).arg("-C").arg(&sources).status();
    assert!(tar.is_ok_and(|status| status.success()), "git writes an archive that tar reads");
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(["build", "--quiet", "--locked", "-p", "kvserver", "-p", "ecs", "--target-dir"]);
    let built = cargo.arg(folder.join("target")).current_dir(&sources).status();
    assert!(built.is_ok_and(|status| status.success()), "the released version builds");
    Some(binaries)
}

/// Returns the top folder of the workspace.
pub(crate) fn top() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("`tests` lies in the workspace")
}

/// Returns a folder on a real disk, below the target folder, that tests may fill.
pub(crate) fn scratch() -> &'static Path {
    Path::new(env!("CARGO_TARGET_TMPDIR"))
}

fn build() -> BTreeMap<String, PathBuf> {
    let target = scratch().parent().expect("cargo's scratch folder lies in the target folder");
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    if cfg!(debug_assertions) {
        cargo.args(["test", "--no-run", "--test", "cli", "--test", "process", "--test", "service"]);
    } else {
        cargo.args(["build", "--release", "--bins"]);
    }
    cargo.args(["--workspace", "--quiet", "--message-format=json", "--target-dir"]).arg(target);
    cargo.current_dir(top());
    let output = cargo.stderr(Stdio::inherit()).output().expect("cargo can be run");
    assert!(output.status.success(), "the binaries do not build: {}", output.status);
    let messages = String::from_utf8(output.stdout).expect("cargo speaks UTF-8");
    messages.lines().filter_map(executable).collect()
}

/// Returns name and path of the executable that one of cargo's messages announces.
fn executable(message: &str) -> Option<(String, PathBuf)> {
    let message: Value = serde_json::from_str(message).ok()?;
    let path = message["executable"].as_str()?;
    Some((message["target"]["name"].as_str()?.to_owned(), PathBuf::from(path)))
}
