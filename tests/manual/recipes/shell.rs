//! A terminal that runs a page's commands as a reader would type them.
//!
//! Each command runs in its own Bash, with the variables that the earlier commands have set.

use std::collections::VecDeque;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::PathBuf;
use std::process::Command;
use std::{env, fs};

use harness::binaries::{binary, top};
use harness::wait::DEADLINE;
use harness::{Ended, eventually_some, folder, run_fed};
use tempfile::TempDir;

use super::production::Place;
use crate::operations::migrations::Running;

/// Shell code that loads the pages' variables from a file, and saves them there on exit.
const PRELUDE: &str = r"
set -u -o pipefail
source ~/.variables
trap 'declare -p $(compgen -v | grep -E ^\([a-z]\|RINGCASK_\|REDISCLI_\|HOME\)) >~/.variables' EXIT
";

pub(super) fn password_of(user: &str) -> String {
    format!("{user}-word")
}

pub(super) struct Shell<'p> {
    place: &'p Place,
    /// Each `import --follow` that was started.
    followers: Vec<Running>,
    redises: Vec<Running>,
    home: TempDir,
}

impl<'p> Shell<'p> {
    pub(super) fn new(place: &'p Place) -> Self {
        let home = folder();
        fs::write(home.path().join(".variables"), "").unwrap();
        symlink(top().join("scripts"), home.path().join("scripts")).unwrap();
        // Wrap `kvclient` to give it a long timeout, because on a busy machine an operation may
        // take as long as any wait of a test.
        let (program, seconds) = (binary("kvclient").display(), DEADLINE.as_secs());
        let script = format!("#!/bin/sh\nexec {program} --timeout {seconds} \"$@\"\n");
        let kvclient = home.path().join("kvclient");
        fs::write(&kvclient, script).unwrap();
        fs::set_permissions(kvclient, fs::Permissions::from_mode(0o755)).unwrap();
        Self { place, followers: Vec::new(), redises: Vec::new(), home }
    }

    /// Returns the path of a file in this terminal's folder.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    fn bash(&self, script: &str) -> Command {
        for line in script.lines().filter(|line| line.contains("redis-cli ")) {
            let has_address = ["$login", " -u ", " -h "].iter().any(|word| line.contains(word));
            assert!(has_address, "`{line}` would go to a server that is not the test's");
        }
        let home = self.home.path();
        let programs = binary("kvbench").parent().unwrap().display();
        let path = format!("{}:{programs}:{}", home.display(), env::var("PATH").unwrap());
        let mut bash = Command::new("bash");
        bash.args(["-c", &self.place.localize(script)]).current_dir(home);
        bash.env_clear().env("PATH", path).env("HOME", home).env("TMPDIR", home);
        // Make rclone's remote `s3:` point to this terminal's folder.
        bash.env("RCLONE_CONFIG", "/dev/null").env("RCLONE_CONFIG_S3_TYPE", "local");
        bash
    }

    /// Runs a command to completion. `kvclient passwd FILE USER` gets that user's password as its
    /// input.
    pub(super) fn try_run(&mut self, command: &str) -> Ended {
        eprintln!("$ {command}");
        let user = command.strip_prefix("kvclient passwd ").and_then(|it| it.split(' ').nth(1));
        let input = user.map(|user| password_of(user) + "\n").unwrap_or_default();
        let ended = run_fed(&mut self.bash(&format!("{PRELUDE}{command}")), input.as_bytes());
        eprint!("{}", ended.stderr);
        ended
    }

    /// Runs a command that must succeed, and returns its output. A long-running command is left
    /// running once it is ready.
    pub(super) fn run(&mut self, command: &str) -> String {
        let lasting = command.trim_end_matches(" &");
        if lasting.ends_with(" --follow") {
            let follower = self.start(lasting).says("caught up");
            self.followers.push(follower);
            return String::new();
        }
        if lasting.starts_with("redis-server ") {
            let redis = self.start(lasting).says("Ready to accept");
            self.redises.push(redis);
            return String::new();
        }
        // Retry on request, because a change of placement gives the servers only seconds to answer,
        // which a busy machine may exceed.
        let ended = eventually_some("the command asks for no further try", || {
            Some(self.try_run(command)).filter(|ended| !ended.stderr.contains("try again when"))
        });
        let output = ended.succeeded().stdout;
        // Without `-e`, redis-cli exits with 0 after an error.
        assert!(!output.starts_with("ERR"), "{command}: {output}");
        output
    }

    /// Starts a command, which runs until the result is dropped.
    pub(super) fn start(&self, command: &str) -> Running {
        eprintln!("$ {command} &");
        Running::start(&mut self.bash(&format!("source ~/.variables\nexec {command}")))
    }

    /// Removes commands from the front and runs them. Stops before the first one that contains
    /// `words`.
    pub(super) fn run_until(&mut self, commands: &mut VecDeque<String>, words: &str) {
        let count = commands.iter().position(|command| command.contains(words));
        let count = count.unwrap_or_else(|| panic!("none has `{words}`: {commands:#?}"));
        self.run_all(commands.drain(..count));
    }

    /// Like `run_until`, but also runs the command that contains `words`, and returns its output.
    pub(super) fn run_through(&mut self, commands: &mut VecDeque<String>, words: &str) -> String {
        self.run_until(commands, words);
        self.run(&commands.pop_front().unwrap())
    }

    pub(super) fn run_all(&mut self, commands: impl IntoIterator<Item = String>) {
        for command in commands {
            self.run(&command);
        }
    }

    /// Waits until each `import --follow` has exited successfully.
    pub(super) fn wait_for_followers(&mut self) {
        self.followers.drain(..).for_each(|follower| follower.ends(0, ""));
    }
}
