//! The table of Redis commands, as a server lists it.

use resp::{Reply, read_reply};

use crate::Server;
use crate::resp::Resp;

/// A command that needs no subcommand, or a subcommand.
#[derive(Debug)]
pub struct Listed {
    /// The name in lower case. A subcommand is written as `command|subcommand`.
    pub name: String,
    /// Whether a client must log in first.
    pub needs_login: bool,
}

/// Starts a server, and returns its commands in the order of their names.
#[must_use]
pub fn all() -> Vec<Listed> {
    let server = Server::start(&[]);
    let reply = Resp::connect(server.address()).ask(&["COMMAND"]);
    let mut all = listed_in(&read_reply(&reply).unwrap().unwrap().0);
    all.sort_by(|one, other| one.name.cmp(&other.name));
    assert!(all.len() > 100 && all.iter().any(|it| it.name == "script|load"), "{all:?}");
    all
}

fn listed_in(commands: &Reply<'_>) -> Vec<Listed> {
    let Reply::Array(commands) = commands else { panic!("{commands:?}") };
    let mut all = Vec::new();
    for command in commands {
        let Reply::Array(fields) = command else { panic!("{command:?}") };
        let [Reply::Bulk(name), arity, Reply::Array(flags), .., subcommands] = &fields[..] else {
            panic!("{fields:?}")
        };
        let subcommands = listed_in(subcommands);
        // `COMMAND` has subcommands, and also runs without one.
        if subcommands.is_empty() || *arity == Reply::Integer(-1) {
            let name = String::from_utf8_lossy(name).into_owned();
            all.push(Listed { name, needs_login: !flags.contains(&Reply::Simple(b"no_auth")) });
        }
        all.extend(subcommands);
    }
    all
}
