//! Sends each command that can use much memory from 40 clients at once. The table `commands.txt`
//! lists the commands.

use std::collections::{BTreeMap, BTreeSet};

use harness::Server;
use harness::resp::Resp;
use resp::{Reply, read_reply};

use super::{MIB, assert_unharmed, at_once, clients_of, library};
use crate::server::memory_limit::peak_len;

const TABLE: &str = include_str!("commands.txt");

const CLIENT_COUNT: usize = 40;

/// The number of elements in a large collection, and of arguments in a long request.
const ELEMENT_COUNT: usize = 1000;

const SCRIPT: &str = "return(redis.call('lrange','l',0,-1))";

/// Returns the lines of the table that begin with the word `kind`, without that word.
fn lines_of(kind: &str) -> impl Iterator<Item = &'static str> {
    TABLE.lines().filter_map(move |line| line.strip_prefix(kind)?.strip_prefix(' '))
}

/// The table's placeholders that stand for one argument, with their values.
#[derive(Default)]
struct Words(BTreeMap<&'static str, Vec<u8>>);

impl Words {
    /// Expands a word of the table into arguments. `<own>` is a key that only this client uses.
    /// `<a,b>` repeats its words, in which `#` becomes a short number and `@` a long one.
    fn expand(&self, word: &str, client: usize) -> Vec<Vec<u8>> {
        if let Some(argument) = self.0.get(word) {
            return vec![argument.clone()];
        }
        if !word.starts_with('<') || word == "<own>" {
            return vec![word.replace("<own>", &format!("own{client}")).into()];
        }
        let words: Vec<_> = word.trim_matches(['<', '>']).split(',').collect();
        let fill = |number: usize| {
            let long = "0".repeat(896) + &format!("{number:04}");
            words.iter().map(move |it| it.replace('#', &number.to_string()).replace('@', &long))
        };
        (1..=ELEMENT_COUNT).flat_map(fill).map(String::into_bytes).collect()
    }

    /// Sends the requests of a line. Only a lack of memory may make one fail.
    fn send(&self, line: &str, index: usize, client: &mut Resp) {
        for request in line.split(" ; ") {
            let args: Vec<_> = request.split(' ').flat_map(|it| self.expand(it, index)).collect();
            let reply = client.ask(&args);
            let is_refused = reply.starts_with(b"-OOM") || reply.starts_with(b"-EXECABORT");
            assert!(is_refused || !reply.starts_with(b"-"), "{request}: {}", reply.escape_ascii());
        }
    }
}

/// Stores the table's data, and returns the values of its placeholders.
fn store_data(client: &mut Resp) -> Words {
    let mut words = Words::default();
    words.0.insert("<value>", vec![b'v'; MIB]);
    // Parsed, this document takes several MiB.
    let objects = vec![r#"{"n":1,"s":"text","t":true}"#; 10 * ELEMENT_COUNT].join(",");
    words.0.insert("<document>", format!(r#"{{"a":[{objects}]}}"#).into());
    words.0.insert("<script>", SCRIPT.into());
    words.0.insert("<library>", library("large", MIB / 2).into());
    words.0.insert("<count>", ELEMENT_COUNT.to_string().into());
    lines_of("data").for_each(|line| words.send(line, 0, client));
    let entries: Vec<_> =
        (1..=ELEMENT_COUNT).map(|id| format!("XADD x {id} f {}", "v".repeat(900))).collect();
    client.send_together(&entries);
    entries.iter().for_each(|_| assert!(client.reply().starts_with(b"$")));
    lines_of("later").for_each(|line| words.send(line, 0, client));
    for (word, request) in [
        ("<sha>", &["SCRIPT", "LOAD", SCRIPT][..]),
        ("<dump>", &["DUMP", "h"]),
        ("<functions>", &["FUNCTION", "DUMP"]),
    ] {
        let reply = client.ask(request);
        let Ok(Some((Reply::Bulk(text), _))) = read_reply(&reply) else { panic!("{request:?}") };
        words.0.insert(word, text.to_vec());
    }
    words
}

/// Returns the commands in `names` that the table lacks. A subcommand is written as
/// `command|subcommand`.
pub(crate) fn unlisted(mut names: Vec<String>) -> Vec<String> {
    let requests = lines_of("heavy").chain(lines_of("lasting")).flat_map(|it| it.split(" ; "));
    let mut known: BTreeSet<_> =
        lines_of("light").flat_map(|it| it.split(' ')).map(str::to_owned).collect();
    for request in requests {
        let words: Vec<_> = request.split(' ').take(2).map(str::to_lowercase).collect();
        known.extend([words[0].clone(), words.join("|")]);
    }
    names.retain(|name| !known.contains(name));
    names
}

/// Makes 40 clients send each of these lines to a new server, and checks after each that the server
/// is unharmed.
fn send_from_all_clients(lines: &[&str], is_lasting: bool) {
    let server = Server::start(&["--max-memory=128MiB", "--sync=never", "--request-timeout-s=60"]);
    let mut owner = Resp::connect(server.address());
    let words = store_data(&mut owner);
    let own_keys: Vec<_> = (0..CLIENT_COUNT).map(|index| format!("own{index}")).collect();
    let mut clients = Vec::new();
    for line in lines {
        if is_lasting || clients.is_empty() {
            clients.clear();
            clients = clients_of(&server, CLIENT_COUNT);
        }
        at_once(&mut clients, |index, client| words.send(line, index, client));
        owner.number(&format!("DEL {}", own_keys.join(" "))).unwrap();
        println!("{} MiB after {line}", peak_len(&server) / MIB);
        assert_unharmed(&server);
    }
}

#[test]
fn no_command_of_forty_clients_at_once_takes_a_server_past_its_limit_r78() {
    // Use a new server for every six lines. The tombstones of more lines would fill it, and it
    // would refuse later writes.
    for lines in Vec::from_iter(lines_of("heavy")).chunks(6) {
        send_from_all_clients(lines, false);
    }
    send_from_all_clients(&Vec::from_iter(lines_of("lasting")), true);
}
