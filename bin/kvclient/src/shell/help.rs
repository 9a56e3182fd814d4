//! The text of `help`: all commands on one screen of 80 × 24, and details for each.

/// A command, for `help` and completion.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Topic {
    /// The command's name.
    pub(crate) name: &'static str,
    /// The command's name with its arguments.
    pub(crate) usage: &'static str,
    /// What the command does, in a few words.
    summary: &'static str,
    /// The details.
    detail: &'static str,
}

/// Every command, in the order in which `help` lists them.
pub(crate) static TOPICS: &[Topic] = &[
    Topic {
        name: "put",
        usage: "put <key> <value>",
        summary: "store a value under a key",
        detail: "\
The key ends at the first space. The value is the rest of the line, unchanged.
Quotation marks around a key, or around the whole value, are not stored:
    put 'two words' \"line one\\nline two\"
Text in '' is not changed. In \"\" there are escapes for bytes you cannot type:
\\n LF, \\r CR, \\0 NUL, \\xHH any byte, \\\\ a backslash, \\\" a quotation mark.
An apostrophe is text: put note it's fine. To keep the marks: \"'so'\".
An empty value is \"\". Without a value, `put <key>` deletes the key.
With --ttl <time> at the end the value expires: 60, 500ms, 10m, 2h, 7d.
By default keys have 1 to 1,024 bytes, and values up to 16 MiB.",
    },
    Topic {
        name: "get",
        usage: "get <key>",
        summary: "show a key's value",
        detail: "\
Bytes that cannot be shown appear as the escapes that `help put` lists.
From a shell, `kvclient get <key> > FILE` writes the value byte for byte.",
    },
    Topic {
        name: "show",
        usage: "show <key>",
        summary: "show a key of any type, in any database",
        detail: "\
The first line has the type and the time to live, and each other an element.
With --database <number> it looks in that database instead of database 0.
Up to 1,000 elements. From a shell, `kvclient show <key>` shows any number.",
    },
    Topic {
        name: "delete",
        usage: "delete <key>",
        summary: "delete a key and its value",
        detail: "If the key has no value, the answer is \"not found\".",
    },
    Topic {
        name: "keys",
        usage: "keys [prefix]",
        summary: "list all keys, or those that begin with the prefix",
        detail: "\
With --database <number> it looks in that database instead of database 0.
Up to 10,000 keys. From a shell, `kvclient keys` lists any number.",
    },
    Topic {
        name: "ttl",
        usage: "ttl <key>",
        summary: "show how many seconds a key's value has left",
        detail: "`put <key> <value> --ttl <time>` stores a value that expires.",
    },
    Topic {
        name: "begin",
        usage: "begin",
        summary: "open a transaction; see commit, rollback, expect",
        detail: "\
`put` and `delete` are then queued, and `commit` makes all of them or none:
    begin
    get alice
    get bob
    put alice 90
    put bob 10
    commit
The commit is refused if a key that `get` has shown has changed since. Nothing
is locked meanwhile. Other commands do not see what is queued.
After any error the transaction has failed, and `commit` changes nothing.
In a cluster it may change 15 MiB in each slot.",
    },
    Topic {
        name: "expect",
        usage: "expect <key> <state>",
        summary: "add a condition to the transaction",
        detail: "\
The state is absent, present, or a version from `export --with-version`.
`commit` checks it before it makes any change.",
    },
    Topic {
        name: "commit",
        usage: "commit",
        summary: "make all changes since `begin` atomically, or none",
        detail: "The transaction ends, also if the commit is refused.",
    },
    Topic {
        name: "rollback",
        usage: "rollback",
        summary: "drop all changes since `begin`",
        detail: "Leaving without `commit` drops them too.",
    },
    Topic {
        name: "export",
        usage: "export <file> [options]",
        summary: "write entries to a file",
        detail: "\
    --prefix <prefix>   only keys that begin with it
    --format <format>   put, csv, tsv, jsonl or rdb, if not by the file's name
    --without <parts>   leave out applications, functions, indexes, other-keys,
                        expiry, hidden or snapshot
    --with-version      add versions; not in the format put",
    },
    Topic {
        name: "ping",
        usage: "ping",
        summary: "check that the server answers",
        detail: "The answer names the server and the time of the round trip.",
    },
    Topic {
        name: "keyrange",
        usage: "keyrange",
        summary: "show which server is responsible for which keys",
        detail: "\
A key belongs to the arc of the ring in which the MD5 of its bytes lies. Each
line is an arc (first and last position, inclusive) and its server.",
    },
    Topic {
        name: "keyrange_read",
        usage: "keyrange_read",
        summary: "show which servers answer reads of which keys",
        detail: "Like `keyrange`, with a line for each server that answers reads of an arc.",
    },
    Topic {
        name: "info",
        usage: "info",
        summary: "show the server's statistics",
        detail: "Version, uptime, keys, bytes on disk, connections, operations and more.",
    },
    Topic {
        name: "backup",
        usage: "backup <folder>",
        summary: "copy the server's data to a folder on its machine",
        detail: "\
The copy is made on the server's machine. Reads and writes continue meanwhile.
There, `kvclient verify <folder>` checks it, and
`kvclient restore <folder> <new folder>` creates a server's folder from it.
From a shell, `kvclient backup --to <file>` pulls all data into one file.",
    },
    Topic {
        name: "cluster",
        usage: "cluster <command>",
        summary: "show the state of the cluster; grow or shrink it",
        detail: "\
    status            servers, shares, moves, and whether all copies exist
    health            in one line, whether all is well
    members           how one server sees the others; needs no ECS
    ring              the arcs of the ring and their owners
    plan [COMMAND]    what moves, now or after join, leave, rebalance, spread
    join <server>     give a server its share of the ring
    leave <server>    take a server off the ring, after moving its data
    rebalance         level the shares; with --by ops, of operations
    spread            spread each slot's copies over the servers' zones
    discard <server>  where copies differ, replace those of this server
    nodes             the nodes of the ECS: who leads, lags or is away
    remove-node NODE  take a node out of the ECS for good
    watch             the status, until Ctrl-C or q
A server or node is its id, the beginning of it, or its ip:port. status,
members, nodes, ring and plan are one line of JSON with --json.
--ecs <ip:port>,... names nodes of the ECS.",
    },
    Topic {
        name: "bench",
        usage: "bench [flags]",
        summary: "measure the servers under load",
        detail: "\
For example: bench --load --keys 100k --mix a. It writes its own keys, which
stay. The flags are those of the program kvbench; `bench --help` lists them.",
    },
    Topic {
        name: "connect",
        usage: "connect <address> <port>",
        summary: "connect to a server; see disconnect",
        detail: "For example: connect 127.0.0.1 5153. Closes the connection to the last server.",
    },
    Topic {
        name: "disconnect",
        usage: "disconnect",
        summary: "close the connection",
        detail: "Commands that need a server are refused until `connect`.",
    },
    Topic {
        name: "logLevel",
        usage: "logLevel <level>",
        summary: "set the log level: off error warn info debug trace",
        detail: "\
At `debug`, every connection, retry and request is logged with its duration.
The names ALL and FATAL are accepted too. The default is warn.",
    },
    Topic {
        name: "help",
        usage: "help [command]",
        summary: "show this list, or explain one command",
        detail: "For example: help put.",
    },
    Topic {
        name: "quit",
        usage: "quit",
        summary: "leave; so do exit and Ctrl-D",
        detail: "Ctrl-C only drops the line being typed, or gives up the waiting request.",
    },
];

/// The commands that the overview mentions only in another command's line, so that the overview
/// fits on a screen.
const WITHOUT_LINE: [&str; 4] = ["expect", "commit", "rollback", "disconnect"];

/// Returns the topic of a command name, ignoring case.
pub(crate) fn topic(verb: &[u8]) -> Option<&'static Topic> {
    TOPICS.iter().find(|topic| topic.name.as_bytes().eq_ignore_ascii_case(verb))
}

/// Returns the text of `help`, or of `help <command>`, with a line end after each line.
pub(crate) fn text(topic: Option<&Topic>) -> String {
    let Some(topic) = topic else { return overview() };
    format!("{}: {}\n\n{}\n", topic.usage, topic.summary, topic.detail)
}

fn overview() -> String {
    let mut text = String::from("Commands:\n");
    for topic in TOPICS.iter().filter(|topic| !WITHOUT_LINE.contains(&topic.name)) {
        text.push_str(&format!("  {:<26}{}\n", topic.usage, topic.summary));
    }
    text.push_str(
        "\nA value is the rest of the line, or a text in quotation marks: see `help put`.
Tab completes, arrows bring back lines, Ctrl-C drops a line or ends a wait.
",
    );
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn help_fits_a_screen_of_80_by_24() {
        let topics = TOPICS.iter().map(|topic| text(Some(topic)));
        for text in topics.chain([text(None)]) {
            // Fewer than 24 lines, because the prompt needs one more line.
            assert!(text.lines().count() < 24, "{text}");
            for line in text.lines() {
                assert!(line.chars().count() <= 80, "{line}");
            }
        }
    }

    #[test]
    fn every_usage_begins_with_its_name() {
        for topic in TOPICS {
            assert_eq!(topic.usage.split(' ').next(), Some(topic.name));
            assert_eq!(super::topic(topic.name.to_uppercase().as_bytes()), Some(topic));
        }
    }
}
