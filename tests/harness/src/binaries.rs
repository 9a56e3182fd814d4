//! The project's binaries, built once for each run of the tests.
//!
//! The package `integration` contains no binaries, so cargo sets no `CARGO_BIN_EXE_…` for it.
//! Instead, the first test that needs a binary asks cargo to build them all, in the profile and
//! target folder of the tests. It takes the paths from cargo's messages. When nothing has changed,
//! this costs a tenth of a second.
//!
//! `cargo build` would compile the engine and every crate that depends on it a second time, without
//! the features that only tests use. So the tests use the binaries that cargo builds for the tests
//! of their own packages. With `--release`, the binaries are built as they are shipped.

use serde_json::Value;
use std::collections::BTreeMap;
use std::env;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{LazyLock, OnceLock};
use tempfile::TempDir;

/// The commit of the last release, which is the only release whose clusters can be upgraded while
/// they run.
pub const LAST_RELEASE: &str = "7c9437f9";

/// The programs that run and operate a cluster.
const PROGRAMS: [&str; 3] = ["ecs", "kvclient", "kvserver"];

static BUILT: OnceLock<BTreeMap<String, PathBuf>> = OnceLock::new();

/// Returns the path of the binary `name`.
pub fn binary(name: &str) -> &'static Path {
    let built = BUILT.get_or_init(build);
    built.get(name).unwrap_or_else(|| panic!("cargo built no `{name}`, only {:?}", built.keys()))
}

/// Takes all binaries from `folder`, and builds none.
pub fn take_from(folder: &Path) {
    let binaries = PROGRAMS.map(|name| (name.to_owned(), folder.join(name)));
    BUILT.set(binaries.into()).expect("no binary was used yet");
}

/// Returns the folder with the programs of the released `commit`, or `None` if the repository lacks
/// that commit. They are built once and kept in the user's cache, for all checkouts.
pub fn released(commit: &str) -> Option<PathBuf> {
    let cache = user_cache().join("ringcask-released");
    let folder = cache.join(commit);
    let is_cached = || PROGRAMS.iter().all(|name| folder.join(name).is_file());
    if is_cached() {
        return Some(folder);
    }
    fs::create_dir_all(&folder).expect("the cache can be written: XDG_CACHE_HOME chooses it");
    let lock = File::create(cache.join("lock")).expect("the cache can be written");
    lock.lock().expect("the cache can be locked");
    // Another test may have built them while this one waited.
    if is_cached() {
        return Some(folder);
    }
    if !obtain_commit(top(), commit) {
        return None;
    }
    let built = build_released(commit);
    for name in PROGRAMS {
        // Copy to a temporary name, so that a program appears only when it is complete. Let another
        // process do the copying: a child that a test forks meanwhile would inherit the open file,
        // and then the program could not be run.
        let partial = folder.join("partial");
        assert!(succeeds(Command::new("cp").arg(built.join(name)).arg(&partial)), "copying {name}");
        fs::rename(partial, folder.join(name)).expect("the cache can be written");
    }
    Some(folder)
}

/// Returns whether `repository` has `commit`. A shallow clone without it first fetches its history.
pub fn obtain_commit(repository: &Path, commit: &str) -> bool {
    let git = |words: &[&str]| {
        let mut git = Command::new("git");
        git.args(words).current_dir(repository).env("GIT_TERMINAL_PROMPT", "0");
        // By default git waits forever for a stalled download.
        git.env("GIT_HTTP_LOW_SPEED_LIMIT", "1").env("GIT_HTTP_LOW_SPEED_TIME", "300");
        succeeds(git.stdout(Stdio::null()))
    };
    let has_commit = || git(&["rev-parse", "--quiet", "--verify", &format!("{commit}^{{commit}}")]);
    has_commit() || (git(&["fetch", "--quiet", "--unshallow"]) && has_commit())
}

/// Builds the programs of `commit`, and returns their folder. All releases share that folder, so
/// that their common libraries are built once. The caller holds the cache's lock.
fn build_released(commit: &str) -> PathBuf {
    let sources = tempfile::tempdir_in(scratch()).expect("the target folder can be written");
    let archive = sources.path().join("sources.tar");
    let mut git = Command::new("git");
    git.args(["archive", "--format=tar", "-o"]).arg(&archive).arg(commit).current_dir(top());
    assert!(succeeds(&mut git), "git writes the sources of {commit}");
    // Give the files new times. With their old ones, cargo would consider the crates that it built
    // for another release up to date.
    let mut tar = Command::new("tar");
    tar.args(["--touch", "-xf"]).arg(&archive).current_dir(&sources);
    assert!(succeeds(&mut tar), "tar reads the sources of {commit}");

    let target = scratch().join("released");
    let mut cargo = cargo();
    cargo.args(["build", "--quiet", "--locked", "--target-dir"]).arg(&target);
    cargo.args(PROGRAMS.map(|name| format!("--package={name}"))).current_dir(&sources);
    cargo.env("CARGO_INCREMENTAL", "0").env("CARGO_PROFILE_DEV_DEBUG", "false");
    assert!(succeeds(&mut cargo), "{commit} builds");
    target.join("debug")
}

/// Returns `$XDG_CACHE_HOME`, or else `~/.cache`.
fn user_cache() -> PathBuf {
    match env::var_os("XDG_CACHE_HOME").map(PathBuf::from) {
        Some(cache) if cache.is_absolute() => cache,
        _ => env::home_dir().expect("the user has a home folder").join(".cache"),
    }
}

fn succeeds(command: &mut Command) -> bool {
    command.status().is_ok_and(|status| status.success())
}

fn cargo() -> Command {
    Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
}

/// Returns the top folder of the workspace.
pub fn top() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("it is `tests/harness`")
}

/// Returns a folder on a real disk, below the target folder, that tests may fill.
pub fn scratch() -> &'static Path {
    // Cargo sets no `CARGO_TARGET_TMPDIR` for a library. So derive the folder from the test
    // program's path, which is `TARGET/PROFILE/build/PACKAGE/HASH/out/NAME`.
    static SCRATCH: LazyLock<PathBuf> = LazyLock::new(|| {
        let program = env::current_exe().expect("a program knows itself");
        let scratch = program.ancestors().nth(6).expect("it lies in the target folder").join("tmp");
        fs::create_dir_all(&scratch).expect("the target folder can be written");
        scratch
    });
    &SCRATCH
}

/// Returns a new folder in [`scratch`], which is removed when it is dropped.
pub fn folder() -> TempDir {
    TempDir::new_in(scratch()).expect("a folder can be made below the target folder")
}

fn build() -> BTreeMap<String, PathBuf> {
    let target = scratch().parent().expect("cargo's scratch folder lies in the target folder");
    let mut cargo = cargo();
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

/// Returns the name and path of the executable that one of cargo's messages announces.
fn executable(message: &str) -> Option<(String, PathBuf)> {
    let message: Value = serde_json::from_str(message).ok()?;
    let path = message["executable"].as_str()?;
    Some((message["target"]["name"].as_str()?.to_owned(), PathBuf::from(path)))
}
