//! Identifies who called `kvclient local`: the user, or `scripts/cluster.sh` in a checkout.
//! Messages and defaults depend on the caller.
//!
//! | | the user | the script |
//! |---|---|---|
//! | commands in messages | `kvclient local …` | `scripts/cluster.sh …` |
//! | default folder | `ringcask-local` in the current folder | `target/cluster` in the checkout |
//! | programs | in the same folder as this one, or on PATH | built when needed |
//!
//! The script identifies itself by putting its checkout into `RINGCASK_CHECKOUT`. Messages show
//! commands, paths and programs in a form that the caller can type.

use std::env;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};

/// The environment variable that names the checkout whose script is the caller.
const CHECKOUT: &str = "RINGCASK_CHECKOUT";

/// The script, as typed in the checkout.
const SCRIPT: &str = "scripts/cluster.sh";

/// The caller of this process, and how to write commands that the caller can type.
#[derive(Clone, Debug)]
pub(super) struct Caller {
    /// The checkout, if its script is the caller.
    pub(super) checkout: Option<PathBuf>,
    /// The command that the caller types to run this program.
    program: String,
    /// The `--dir` option to append to suggested commands. Empty for the default folder.
    at: String,
}

impl Caller {
    /// Returns the caller of this process.
    pub(super) fn of_process() -> Self {
        let checkout = env::var_os(CHECKOUT).filter(|path| !path.is_empty()).map(PathBuf::from);
        let program = match &checkout {
            Some(_) => SCRIPT.to_owned(),
            None => {
                let client = typed(&[own_folder()], "kvclient");
                format!("{} local", client.as_deref().unwrap_or("kvclient"))
            }
        };
        Self { checkout, program, at: String::new() }
    }

    /// Returns the program's name for help.
    pub(super) fn name(&self) -> &'static str {
        if self.checkout.is_some() { SCRIPT } else { "kvclient local" }
    }

    /// Returns the program's name for error messages.
    pub(super) fn short(&self) -> &'static str {
        if self.checkout.is_some() { "cluster.sh" } else { "kvclient" }
    }

    /// Returns the default folder.
    pub(super) fn usual_dir(&self, is_demo: bool) -> PathBuf {
        match (&self.checkout, is_demo) {
            (Some(top), false) => top.join("target/cluster"),
            (Some(top), true) => top.join("target/demo"),
            (None, false) => "ringcask-local".into(),
            (None, true) => "ringcask-demo".into(),
        }
    }

    /// Makes suggested commands name the folder `dir`.
    pub(super) fn set_dir(&mut self, dir: &Path) {
        self.at = format!(" --dir {}", quoted(&shown(dir)));
    }

    /// Returns a command as the caller can type it.
    pub(super) fn command(&self, words: &str) -> String {
        format!("{} {words}{}", self.program, self.at)
    }

    /// Returns a command for the default folder as the caller can type it.
    pub(super) fn usual_command(&self, words: &str) -> String {
        format!("{} {words}", self.program)
    }
}

/// Returns the shortest form of `path` that the user can type.
pub(super) fn shown(path: &Path) -> String {
    let here = env::current_dir().ok().filter(|here| here.parent().is_some());
    let inside = here.and_then(|here| path.strip_prefix(here).ok());
    let inside = inside.filter(|inside| !inside.as_os_str().is_empty());
    inside.unwrap_or(path).display().to_string()
}

/// Returns a word, quoted for the shell if needed.
pub(crate) fn quoted(word: &str) -> String {
    let is_plain = |letter: char| letter.is_alphanumeric() || "/._-+:,=@%".contains(letter);
    if !word.is_empty() && word.chars().all(is_plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', r"'\''"))
}

/// Returns the folder of this program.
pub(super) fn own_folder() -> Option<PathBuf> {
    env::current_exe().ok()?.parent().map(Path::to_owned)
}

/// Returns whether `folder` contains an executable `program`.
pub(super) fn has(folder: &Path, program: &str) -> bool {
    let path = folder.join(program);
    path.is_file() && access(&path, Access::EXEC_OK).is_ok()
}

/// Returns the command that runs `program` from the first folder that contains it. That is the bare
/// name if the shell would find the same file.
pub(super) fn typed(folders: &[Option<PathBuf>], program: &str) -> Option<String> {
    let folder = folders.iter().flatten().find(|folder| has(folder, program))?;
    let path = env::var_os("PATH").unwrap_or_default();
    let is_found =
        env::split_paths(&path).find(|entry| has(entry, program)).as_ref() == Some(folder);
    Some(if is_found { program.to_owned() } else { quoted(&shown(&folder.join(program))) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_is_quoted_so_that_a_shell_reads_it_unchanged() {
        for (word, expected) in [
            ("a/b-1", "a/b-1"),
            ("", "''"),
            ("a b", "'a b'"),
            ("it's", r"'it'\''s'"),
            ("$x", "'$x'"),
        ] {
            assert_eq!(quoted(word), expected);
        }
    }

    #[test]
    fn a_path_below_the_current_folder_is_shown_as_relative() {
        let here = env::current_dir().unwrap();
        assert_eq!(shown(&here.join("x/y")), "x/y");
        assert_eq!(shown(&here), here.display().to_string());
        assert_eq!(shown(Path::new("/elsewhere")), "/elsewhere");
    }
}
