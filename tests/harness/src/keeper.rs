//! The keeper: a small shell that outlives the test run just long enough to clean up after it.
//!
//! Every process that a test starts leads its own process group. It is killed and reaped when its
//! handle is dropped, even in a panic, and mounts are undone in the same way. But no destructor
//! runs if the test run itself is ended by Ctrl-C or `kill -9`.
//!
//! So the run reports its process groups and mounts to a shell, over a pipe. When the pipe closes
//! for any reason, the shell kills the remaining groups and undoes the remaining mounts. The shell
//! has its own process group, so that Ctrl-C does not end it first.

use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, OnceLock, PoisonError};

const SCRIPT: &str = r#"
while read -r verb item; do
    for one in "$@"; do
        shift
        [ "$one" = "$item" ] || set -- "$@" "$one"
    done
    [ "$verb" = keep ] && set -- "$@" "$item"
done
for one in "$@"; do
    case $one in group\ *) kill -s KILL -- "-${one#group }" ;; esac
done
for one in "$@"; do
    case $one in mount\ *) umount -l "${one#mount }" ;; esac
done
"#;

static KEEPER: OnceLock<Mutex<Child>> = OnceLock::new();

/// A resource that a run must not leave behind.
#[derive(Clone, Copy, Debug)]
pub enum Item<'a> {
    /// A process group.
    Group(u32),
    /// A mounted file system.
    Mount(&'a Path),
}

/// Registers `item` for clean-up.
pub fn keep(item: Item) {
    tell("keep", item);
}

/// Unregisters `item`, which no longer exists.
pub fn forget(item: Item) {
    tell("forget", item);
}

fn tell(verb: &str, item: Item) {
    let item = match item {
        Item::Group(group) => format!("group {group}"),
        Item::Mount(path) => format!("mount {}", path.display()),
    };
    let keeper = KEEPER.get_or_init(start);
    let mut keeper = keeper.lock().unwrap_or_else(PoisonError::into_inner);
    let pipe = keeper.stdin.as_mut().expect("its input is a pipe");
    writeln!(pipe, "{verb} {item}").expect("the keeper listens as long as the tests run");
}

fn start() -> Mutex<Child> {
    let mut shell = Command::new("sh");
    shell.args(["-c", SCRIPT, "keeper"]).process_group(0).stdin(Stdio::piped());
    shell.stdout(Stdio::null()).stderr(Stdio::null());
    Mutex::new(shell.spawn().expect("a shell can be run"))
}
