//! The folder of a local cluster. It holds one subfolder for each process, and the settings that
//! later commands reuse.
//!
//! The top of the folder contains:
//!
//! | name | content |
//! |---|---|
//! | `1/`, `2/`, … | the servers, by number |
//! | `ecs/` | the configuration service (ECS), or its node 1 if it has several nodes |
//! | `ecs2/`, `ecs3/`, … | the further nodes of the ECS |
//! | `bin` | the path of the folder whose programs were last started |
//! | `port`, `redis-port`, `flags` | the options of the last `up`, for servers added later |
//! | `certs/` | certificates; if this folder exists, all connections use TLS |
//! | `turn` | a lock file, held by a command while it starts or stops processes |
//! | `demo` | exists if a demonstration created the folder |
//!
//! The subfolder of every process, whether a server or an ECS node, contains:
//!
//! | name | content |
//! |---|---|
//! | `data/` | the process's data folder |
//! | `pid` | the process id |
//! | `out` | standard output, with the line `listening …` |
//! | `log` | standard error since the first start |
//!
//! A server's subfolder may also contain:
//!
//! | name | content |
//! |---|---|
//! | `flags` | the flags that were given after `--` |
//! | `left` | exists if the server has left the ring |
//! | `standby` | exists if the server was started on standby |
//!
//! `ecs/` also holds the settings of all ECS nodes:
//!
//! | name | content |
//! |---|---|
//! | `flags` | the flags for `--elastic` |
//! | `more` | the flags from `RINGCASK_ECS_FLAGS` |
//! | `spawn` | the command with which the ECS starts servers |
//!
//! Each server that an ECS node starts gets a subfolder in that node's `data/spawned/`, laid out
//! like the subfolder of any other process.
//!
//! In these files, the servers' flags are separated by NUL, and the ECS's flags by spaces.

use std::ffi::{OsStr, OsString};
use std::fmt;
use std::fs;
use std::io;
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::path::{Path, PathBuf};
use std::str::FromStr;

use super::{Failure, Result};

/// Maximum number of servers in a folder. More make no sense on one machine.
pub(super) const SERVER_COUNT_MAX: u8 = 32;

/// The prefix of the address in the file `out`.
const LISTENING: &str = "listening ";

/// Maximum number of ECS nodes in a folder, which is the maximum number of voters.
const NODE_COUNT_MAX: u8 = 5;

/// The subfolder of an ECS node that holds the servers which that node has started.
const SPAWNED: &str = "data/spawned";

/// The name of one process of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) enum Name {
    /// A server, by its number.
    Server(u8),
    /// A server that the ECS started, identified by the ECS node's number and the name of the
    /// server's folder.
    Spawned(u8, String),
    /// The configuration service, if it runs as a single process.
    Ecs,
    /// One of several ECS nodes, by its number. Node 1 uses the same folder as a single ECS.
    Node(u8),
}

impl Name {
    /// Returns whether the process is the ECS or one of its nodes.
    pub(super) fn is_ecs(&self) -> bool {
        matches!(self, Self::Ecs | Self::Node(_))
    }

    /// Returns the name of the process's program.
    pub(super) fn program(&self) -> &'static str {
        if self.is_ecs() { "ecs" } else { "kvserver" }
    }

    /// Returns the name by which commands refer to the process.
    pub(super) fn word(&self) -> String {
        match self {
            Self::Ecs => "ecs".to_owned(),
            Self::Node(number) => format!("ecs {number}"),
            Self::Server(number) => number.to_string(),
            Self::Spawned(1, name) => format!("+{name}"),
            Self::Spawned(node, name) => format!("+{name}@ecs{node}"),
        }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ecs => f.write_str("the ECS"),
            Self::Node(_) => f.write_str(&self.word()),
            Self::Server(_) | Self::Spawned(..) => write!(f, "server {}", self.word()),
        }
    }
}

impl FromStr for Name {
    type Err = String;

    fn from_str(text: &str) -> std::result::Result<Self, String> {
        let number = |text: &str| text.parse().ok().filter(|_| !text.starts_with(['0', '+']));
        match text.strip_prefix("ecs").map(str::trim_start) {
            Some("") => Ok(Self::Ecs),
            Some(node) => match number(node) {
                Some(number @ 1..=NODE_COUNT_MAX) => Ok(Self::Node(number)),
                _ => Err("no node of the ECS has this number".to_owned()),
            },
            None => match number(text) {
                Some(number @ 1..100) => Ok(Self::Server(number)),
                _ => Err("no server has this number".to_owned()),
            },
        }
    }
}

/// The folder of a local cluster.
#[derive(Clone, Debug)]
pub(super) struct Folder {
    /// An absolute path without symbolic links, so that processes are recognised however the user
    /// spells the path.
    pub(super) root: PathBuf,
}

impl Folder {
    /// Returns the folder at `path`, which need not exist.
    pub(super) fn new(path: &Path) -> Self {
        let full = fs::canonicalize(path).or_else(|_| std::path::absolute(path));
        Self { root: full.unwrap_or_else(|_| path.to_owned()) }
    }

    /// Returns the folder of a process.
    pub(super) fn home(&self, name: &Name) -> PathBuf {
        match name {
            Name::Spawned(node, name) => self.home(&Name::Node(*node)).join(SPAWNED).join(name),
            Name::Ecs | Name::Node(1) => self.root.join("ecs"),
            Name::Node(number) => self.root.join(format!("ecs{number}")),
            Name::Server(number) => self.root.join(number.to_string()),
        }
    }

    /// Returns the data folder of a process.
    pub(super) fn data(&self, name: &Name) -> PathBuf {
        self.home(name).join("data")
    }

    /// Returns the log of a process.
    pub(super) fn log(&self, name: &Name) -> PathBuf {
        self.home(name).join("log")
    }

    /// Returns whether a process was ever started.
    pub(super) fn has(&self, name: &Name) -> bool {
        self.home(name).is_dir()
    }

    /// Returns whether a process's folder holds the marker file `mark`, such as `left` or
    /// `standby`.
    pub(super) fn is_marked(&self, name: &Name, mark: &str) -> bool {
        self.home(name).join(mark).exists()
    }

    /// Returns the processes of the ECS: [`Name::Ecs`] alone, or several of [`Name::Node`].
    pub(super) fn ecs_nodes(&self) -> Vec<Name> {
        let mut names: Vec<_> = (1..=NODE_COUNT_MAX).map(Name::Node).collect();
        names.retain(|name| self.has(name));
        if matches!(*names, [] | [Name::Node(1)]) { vec![Name::Ecs] } else { names }
    }

    /// Returns all servers that were ever started and have not left.
    pub(super) fn servers(&self) -> Vec<Name> {
        let names = (1..=SERVER_COUNT_MAX).map(Name::Server);
        names.filter(|name| self.has(name) && !self.is_marked(name, "left")).collect()
    }

    /// Returns how many servers were started on standby.
    pub(super) fn standby_count(&self) -> usize {
        self.servers().iter().filter(|name| self.is_marked(name, "standby")).count()
    }

    /// Returns the next server that can be started: one that has left, or a new one.
    pub(super) fn next_server(&self) -> Option<Name> {
        let mut names = (1..=SERVER_COUNT_MAX).map(Name::Server);
        names.find(|name| !self.has(name) || self.is_marked(name, "left"))
    }

    /// Returns all servers that the ECS ever started.
    pub(super) fn spawned(&self) -> Vec<Name> {
        let of_node = |node| {
            let entries = fs::read_dir(self.home(&Name::Node(node)).join(SPAWNED));
            let entries = entries.into_iter().flatten().flatten();
            let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
            names.map(move |name| Name::Spawned(node, name))
        };
        let mut names: Vec<_> = (1..=NODE_COUNT_MAX).flat_map(of_node).collect();
        names.retain(|name| self.has(name));
        names.sort_unstable();
        names
    }

    /// Returns the address of a process, or its last address if it does not run.
    pub(super) fn address(&self, name: &Name) -> Option<String> {
        let line = first_line(&self.home(name).join("out"))?;
        Some(line.strip_prefix(LISTENING)?.trim().to_owned())
    }

    /// Saves the address of a process.
    pub(super) fn set_address(&self, name: &Name, address: &str) -> Result<()> {
        write(&self.home(name).join("out"), format!("{LISTENING}{address}\n"))
    }

    /// Returns the flags with which a server was started.
    pub(super) fn flags(&self, name: &Name) -> Vec<OsString> {
        let mut bytes = fs::read(self.home(name).join("flags")).unwrap_or_default();
        bytes.pop_if(|byte| *byte == 0);
        let flags = bytes.split(|byte| *byte == 0).filter(|_| !bytes.is_empty());
        flags.map(|flag| OsString::from_vec(flag.to_vec())).collect()
    }

    /// Returns the addresses of processes, separated by commas.
    pub(super) fn list(&self, names: &[Name]) -> String {
        names.iter().filter_map(|name| self.address(name)).collect::<Vec<_>>().join(",")
    }

    /// Returns the addresses of all servers.
    pub(super) fn addresses(&self) -> Vec<String> {
        self.servers().iter().filter_map(|name| self.address(name)).collect()
    }
}

/// Returns the first line of a file, if any.
pub(super) fn first_line(path: &Path) -> Option<String> {
    let text = fs::read(path).ok()?;
    let line = text.split(|byte| *byte == b'\n').next().unwrap_or_default();
    Some(String::from_utf8_lossy(line).into_owned()).filter(|line| !line.is_empty())
}

/// Writes flags in the form that [`Folder::flags`] reads.
pub(super) fn write_flags(path: &Path, flags: &[OsString]) -> Result<()> {
    write(path, [flags.join(OsStr::new("\0")).as_bytes(), b"\0"].concat())
}

/// Writes a file.
pub(super) fn write(path: &Path, contents: impl AsRef<[u8]>) -> Result<()> {
    fs::write(path, contents).map_err(|error| cannot("write", path, &error))
}

/// Creates a folder and its parents.
pub(super) fn make(path: &Path) -> Result<()> {
    fs::create_dir_all(path).map_err(|error| cannot("make the folder", path, &error))
}

/// Removes a file, if it exists.
pub(super) fn remove(path: &Path) -> Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(cannot("remove", path, &error))
        }
        _ => Ok(()),
    }
}

/// Returns the failure for a file operation that went wrong.
pub(super) fn cannot(what: &str, path: &Path, error: &io::Error) -> Failure {
    Failure::Refused(format!("cannot {what} {}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saved_flags_are_read_back_unchanged_whatever_they_contain() {
        let home = tempfile::tempdir().unwrap();
        let (folder, name) = (Folder::new(home.path()), Name::Server(1));
        make(&folder.home(&name)).unwrap();
        for flags in [&[][..], &["--sync", "never"], &["--log-file", "a b\n"], &["--x", ""]] {
            let flags: Vec<_> = flags.iter().map(OsString::from).collect();
            write_flags(&folder.home(&name).join("flags"), &flags).unwrap();
            assert_eq!(folder.flags(&name), flags);
        }
    }
}
