//! Finds the programs `ecs` and `kvserver`.
//!
//! | command | location; the first row that applies wins |
//! |---|---|
//! | any | the folder that `RINGCASK_BINARIES` names |
//! | `up` and `demo`, called by a checkout's script | the programs that the script builds now |
//! | others | the folder that the last `up` used |
//! | any | the folder of this program, or a folder on PATH |
//!
//! After a build, the new `kvclient` takes over the command, so that an old `kvclient` never starts
//! new servers.

use std::env;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use super::caller::{has, own_folder};
use super::folder::{first_line, write};
use super::{Failure, Local, Result, refused};

/// The environment variable that names a folder with the programs to start.
const GIVEN: &str = "RINGCASK_BINARIES";

/// The programs that a cluster needs.
const PROGRAMS: [&str; 2] = ["ecs", "kvserver"];

/// Returns the folder of the programs to start, and checks the servers' flags with the `kvserver`
/// in that folder. For a new cluster, also saves the folder's path. If the programs must be built
/// first, the newly built `kvclient` executes the command, and this function does not return.
pub(super) fn find(local: &Local, is_new: bool) -> Result<PathBuf> {
    let saved = local.folder.root.join("bin");
    let used_before =
        || first_line(&saved).map(PathBuf::from).filter(|path| missing(path).is_empty());
    let path = match (given()?, &local.caller.checkout) {
        (Some(given), _) => given,
        (None, Some(top)) if is_new => return Err(exec_new_client(&build(top)?)),
        (None, _) => match used_before().filter(|_| !is_new) {
            Some(path) => path,
            None => installed()?,
        },
    };
    if is_new {
        write(&saved, [path.as_os_str().as_bytes(), b"\n"].concat())?;
    }
    // Check the flags: with `--version`, a server only parses its flags and reports errors.
    let mut server = Command::new(path.join("kvserver"));
    server.args(local.flags.iter().flatten()).arg("--version").stdout(Stdio::null());
    if server.status().is_ok_and(|status| status.success()) {
        Ok(path)
    } else {
        refused("nothing was done")
    }
}

/// Finds the folder of the programs, for commands that have no local cluster. The error says why
/// none was found.
pub(crate) fn find_installed() -> std::result::Result<PathBuf, String> {
    let found = given().and_then(|given| given.map_or_else(installed, Ok));
    found.map_err(|failure| match failure {
        Failure::Refused(why) => why,
        other => unreachable!("a search is only refused: {other:?}"),
    })
}

/// Returns the folder that `RINGCASK_BINARIES` names, if it is set.
fn given() -> Result<Option<PathBuf>> {
    let Some(given) = env::var_os(GIVEN).filter(|given| !given.is_empty()) else { return Ok(None) };
    let path = PathBuf::from(given);
    match missing(&path).first() {
        Some(program) => refused(format!("{GIVEN} is {}, which has no {program}", path.display())),
        None => Ok(Some(std::path::absolute(&path).unwrap_or(path))),
    }
}

/// Returns the first folder that holds all programs: this program's own, or one on PATH.
fn installed() -> Result<PathBuf> {
    let beside = own_folder();
    let path = env::var_os("PATH").unwrap_or_default();
    let folders: Vec<_> = beside.iter().cloned().chain(env::split_paths(&path)).collect();
    if let Some(folder) = folders.iter().find(|folder| missing(folder).is_empty()) {
        return Ok(std::path::absolute(folder).unwrap_or_else(|_| folder.clone()));
    }
    let is_nowhere = |program: &&str| !folders.iter().any(|folder| has(folder, program));
    let missing: Vec<_> = PROGRAMS.into_iter().filter(is_nowhere).collect();
    let beside = beside.map(|beside| format!(" ({})", beside.display())).unwrap_or_default();
    refused(if missing.is_empty() {
        format!(
            "{} are not in one folder; {GIVEN} can name a folder that has both",
            PROGRAMS.join(" and ")
        )
    } else {
        let missing = missing.join(" and ");
        format!(
            "cannot find {missing}: neither beside kvclient{beside} nor on PATH; {GIVEN} can name another folder"
        )
    })
}

/// Returns the programs that `folder` lacks.
fn missing(folder: &Path) -> Vec<&'static str> {
    PROGRAMS.into_iter().filter(|program| !has(folder, program)).collect()
}

/// Runs the checkout's script to build all programs. Returns their folder.
fn build(top: &Path) -> Result<PathBuf> {
    let script = top.join("scripts/cluster.sh");
    let mut build = Command::new(&script);
    let output = build.arg("build").stderr(Stdio::inherit()).output();
    let output = output
        .map_err(|error| Failure::Refused(format!("cannot start {}: {error}", script.display())))?;
    let folder = OsStr::from_bytes(output.stdout.trim_ascii_end());
    if !output.status.success() || folder.is_empty() {
        return refused("the build failed");
    }
    Ok(folder.into())
}

/// Replaces this process with the `kvclient` in `folder`, for the same command. Returns only if that fails.
fn exec_new_client(folder: &Path) -> Failure {
    let client = folder.join("kvclient");
    let error = Command::new(&client).args(env::args_os().skip(1)).env(GIVEN, folder).exec();
    Failure::Refused(format!("cannot start {}: {error}", client.display()))
}
