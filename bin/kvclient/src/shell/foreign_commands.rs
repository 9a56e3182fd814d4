//! Commands that people type out of habit from other programs.
//!
//! Other programs' words for quitting and for help are accepted. Their other commands are not
//! executed, because the arguments may mean something else (`set k v ex 10`). Instead, the answer
//! names the right command.

use crate::shell::help::{self, Topic};

/// Words for quitting.
const QUIT: &[&str] =
    &["exit", "q", r"\q", r"\quit", ".quit", ".exit", ":q", ":q!", ":wq", ":x", "bye", "logout"];

/// Words for help.
const HELP: &[&str] =
    &["?", r"\?", r"\h", "h", r"\help", ".help", ":help", "-h", "--help", "/?", "man", "commands"];

/// Groups of commands from other programs, each with a hint that names our equivalent.
const ELSEWHERE: &[(&[&str], &str)] = &[
    (
        &["set", "insert", "store", "add", "update", "upsert", "write", "save"],
        "`put <key> <value>` stores a value",
    ),
    (&["read", "fetch", "cat", "find"], "`get <key>` shows a key's value"),
    (
        &["select", "type", "hgetall", "lrange", "smembers", "zrange", "xrange"],
        "`show <key> [--database <number>]` shows a key of any type",
    ),
    (&["del", "rm", "remove", "unset", "erase", "drop"], "`delete <key>` deletes a key"),
    (
        &["ls", "dir", "list", "scan", "dump", "all"],
        "`keys [prefix]` lists keys, `export <file>` writes every entry",
    ),
    (
        &["import", "compare", "restore", "verify", "passwd", "app"],
        "it is a command for the shell: `kvclient --help` lists these",
    ),
    (
        &["status", "stats", "state", "health"],
        "`info` shows the server's statistics, `cluster status` the state of the cluster",
    ),
    (
        &["members", "nodes", "servers", "ring", "plan", "join", "leave", "rebalance", "watch"],
        "commands about the cluster begin with `cluster`, see `help cluster`",
    ),
    (
        &["multi", "exec", "discard", "abort", "txn", "transaction", "start"],
        "`begin` opens a transaction, `commit` or `rollback` ends it",
    ),
    (&["open", "use", "server", "host"], "`connect <address> <port>` connects"),
    (&["auth", "login"], "start `kvclient --user NAME` to log in"),
    (&["close"], "`disconnect` closes the connection, `quit` leaves"),
    (&["log", "debug", "verbose"], "`logLevel <level>` changes how much is logged"),
    (&["clear", "cls"], "Ctrl-L clears the screen"),
    (&["history"], "arrow up and Ctrl-R bring back earlier lines"),
];

/// Returns our command for another program's word, if the meaning is certain.
pub(crate) fn understood(verb: &[u8]) -> Option<&'static Topic> {
    let text = std::str::from_utf8(verb).ok()?;
    let text = text.trim_end_matches(';').trim_end_matches("()");
    let is_one = |names: &[&str]| names.iter().any(|name| name.eq_ignore_ascii_case(text));
    if is_one(QUIT) || is_one(&["quit"]) {
        help::topic(b"quit")
    } else if is_one(HELP) || is_one(&["help"]) {
        help::topic(b"help")
    } else {
        None
    }
}

/// Returns the command to use instead of another program's, if one is known.
pub(crate) fn instead(verb: &str) -> Option<&'static str> {
    let verb = verb.trim_end_matches(';');
    let is_one = |names: &[&str]| names.iter().any(|name| name.eq_ignore_ascii_case(verb));
    ELSEWHERE.iter().find(|(names, _)| is_one(names)).map(|(_, instead)| *instead)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_foreign_command_hides_one_of_ours_and_each_has_one_meaning() {
        let elsewhere = ELSEWHERE.iter().flat_map(|(names, _)| *names);
        let names: Vec<&str> = QUIT.iter().chain(HELP).chain(elsewhere).copied().collect();
        for (index, name) in names.iter().enumerate() {
            assert_eq!(help::topic(name.as_bytes()), None, "{name}");
            assert!(!names[..index].contains(name), "{name} is there twice");
            assert!(understood(name.as_bytes()).is_some() != instead(name).is_some(), "{name}");
        }
    }

    #[test]
    fn a_semicolon_or_parentheses_after_quit_or_help_are_ignored() {
        for verb in ["exit;", "quit;", "quit()", "exit();", "QUIT", "\\Q"] {
            assert_eq!(understood(verb.as_bytes()).unwrap().name, "quit", "{verb}");
        }
        assert_eq!(understood(b"help;").unwrap().name, "help");
        for verb in ["get;", "put()", "", ";", "exits"] {
            assert_eq!(understood(verb.as_bytes()), None, "{verb}");
        }
    }
}
