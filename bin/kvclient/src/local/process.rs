//! Finds the running processes of a folder, and sends them signals.
//!
//! A saved process id is used only if that process runs the right program with this folder. So ids
//! from before a reboot do no harm, and no unrelated process ever gets a signal.

use std::fs::{self, File, TryLockError};
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use super::caller::shown;
use super::folder::{Folder, Name, cannot, first_line, remove};
use super::wait::CHECK_INTERVAL;
use super::{Local, Result, refused, say};

/// How long a process may take to stop.
const END_MAX: Duration = Duration::from_secs(120);

/// Linux's flag for a thread that has begun to exit.
const PF_EXITING: u64 = 4;

/// Returns the process id of `name`, if it runs.
pub(super) fn find(folder: &Folder, name: &Name) -> Option<Pid> {
    let pid = saved_pid(folder, name)?;
    serves(&command_line(pid)?, name.program(), &folder.data(name)).then_some(pid)
}

fn saved_pid(folder: &Folder, name: &Name) -> Option<Pid> {
    // Reject numbers below one, because a signal to such an id would go to a process group.
    let written = first_line(&folder.home(name).join("pid"))?.parse().ok();
    written.filter(|pid: &i32| *pid > 0).and_then(Pid::from_raw)
}

/// Returns whether `stat`, the text of `/proc/PID/stat`, shows a process whose threads are still
/// exiting. Such a process has lost its command line, but still holds its ports and locks.
fn is_exiting(stat: &str) -> bool {
    let Some((_, fields)) = stat.rsplit_once(") ") else { return false };
    let number = |index| fields.split(' ').nth(index)?.parse::<u64>().ok();
    let flags = number(6).unwrap_or(0);
    let thread_count = number(17).unwrap_or(0);
    flags & PF_EXITING != 0 && (thread_count > 1 || !fields.starts_with('Z'))
}

/// Returns the command line of a process, with its words separated by spaces.
fn command_line(pid: Pid) -> Option<Vec<u8>> {
    if !Path::new("/proc/self").exists() {
        return ps("args=", pid);
    }
    let mut line = fs::read(format!("/proc/{pid}/cmdline")).ok()?;
    line.iter_mut().filter(|byte| **byte == 0).for_each(|byte| *byte = b' ');
    Some(line)
}

/// Returns whether a command line runs `program` with the data in `dir`.
fn serves(line: &[u8], program: &str, dir: &Path) -> bool {
    let line = line.trim_ascii_end();
    let flag = [b" --dir ", dir.as_os_str().as_bytes()].concat();
    let places = line.windows(flag.len()).enumerate().filter(|(_, words)| *words == flag);
    places.map(|(at, _)| line.split_at(at)).any(|(before, behind)| {
        let is_program = before.windows(program.len()).any(|word| word == program.as_bytes());
        is_program && matches!(behind.get(flag.len()), None | Some(b' '))
    })
}

/// Returns whether a process was paused by a signal, and can continue.
pub(super) fn is_paused(pid: Pid) -> bool {
    let state = match fs::read_to_string(format!("/proc/{pid}/stat")) {
        Ok(stat) => stat.rsplit_once(") ").and_then(|(_, rest)| rest.bytes().next()),
        Err(_) => ps("state=", pid).and_then(|state| state.first().copied()),
    };
    state.is_some_and(|state| state.eq_ignore_ascii_case(&b'T'))
}

/// Reads a column of `ps`, on systems without `/proc`.
fn ps(column: &str, pid: Pid) -> Option<Vec<u8>> {
    let output = Command::new("ps").args(["-o", column, "-p", &pid.to_string()]).output().ok()?;
    Some(output.stdout).filter(|line| !line.is_empty())
}

/// Sends a signal to `name`. Returns its process id, if it runs.
pub(super) fn signal(folder: &Folder, name: &Name, signal: Signal) -> Result<Option<Pid>> {
    let Some(pid) = find(folder, name) else { return Ok(None) };
    match kill_process(pid, signal) {
        // The process may have just exited.
        Ok(()) | Err(rustix::io::Errno::SRCH) => Ok(Some(pid)),
        Err(errno) => refused(format!("cannot signal {name} (process {pid}): {errno}")),
    }
}

/// Waits until `name`, which was told to stop, has ended.
pub(super) fn wait_ended(local: &Local, name: &Name) -> Result<()> {
    let folder = &local.folder;
    let stat = || fs::read_to_string(format!("/proc/{}/stat", saved_pid(folder, name)?)).ok();
    let is_there = || find(folder, name).is_some() || stat().is_some_and(|stat| is_exiting(&stat));
    let is_gone = || (!is_there()).then_some(());
    if local.wait.until(END_MAX, is_gone)?.is_none() {
        let (seconds, log) = (END_MAX.as_secs(), folder.log(name));
        return refused(format!(
            "{name} still runs after {seconds} s; its log is {}",
            log.display()
        ));
    }
    remove(&folder.home(name).join("pid"))
}

/// Stops processes cleanly and in parallel, even paused ones. Returns those that were running.
pub(super) fn end(local: &Local, names: &[Name]) -> Result<Vec<Name>> {
    let mut ended = Vec::new();
    for name in names {
        if signal(&local.folder, name, Signal::TERM)?.is_some() {
            signal(&local.folder, name, Signal::CONT)?;
            ended.push(name.clone());
        }
    }
    ended.iter().try_for_each(|name| wait_ended(local, name))?;
    Ok(ended)
}

/// Locks the folder, after waiting for any other command that starts or stops its processes. The
/// lock is released when the file is dropped or this process exits.
pub(super) fn lock(local: &Local) -> Result<File> {
    let path = local.folder.root.join("turn");
    let file = File::options().create(true).append(true).open(&path);
    let file = file.map_err(|error| cannot("open", &path, &error))?;
    let mut has_reported = false;
    while let Err(error) = file.try_lock() {
        if let TryLockError::Error(error) = error {
            return Err(cannot("lock", &path, &error));
        }
        if !std::mem::replace(&mut has_reported, true) {
            let dir = shown(&local.folder.root);
            say(&format!(
                "another command is starting or stopping processes in {dir}; waiting for it ..."
            ));
        }
        local.wait.nap(CHECK_INTERVAL)?;
    }
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_is_exiting_until_its_last_thread_has_ended() {
        for (state, flags, thread_count, expected) in
            [('S', 0, 9, false), ('R', 4, 1, true), ('Z', 4, 2, true), ('Z', 4, 1, false)]
        {
            let stat = format!(
                "7 (a) b) {state} 1 7 7 0 -1 {flags} 0 0 0 0 0 0 0 0 20 0 {thread_count} 0"
            );
            assert_eq!(is_exiting(&stat), expected, "{stat}");
        }
    }

    #[test]
    fn only_the_right_program_with_exactly_this_folder_matches() {
        let dir = Path::new("/my data/1/data");
        let is_it = |line: &str| serves(line.as_bytes(), "kvserver", dir);
        assert!(is_it("/bin/kvserver --port 0 --dir /my data/1/data --stay "));
        assert!(is_it("sh /x/kvserver --dir /my data/1/data"));
        assert!(!is_it("/bin/kvserver --dir /my data/1/data2"));
        assert!(!is_it("/bin/kvserver --dir /other/1/data"));
        assert!(!is_it("/bin/ecs --dir /my data/1/data"));
        assert!(!is_it("tail kvserver /my data/1/data"));
        assert!(!is_it(""), "a process that has ended has no command line");
    }
}
