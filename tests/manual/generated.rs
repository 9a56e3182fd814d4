//! Generates the reference's lists from the programs' output, and fails if a page differs.
//!
//! | page | comes from |
//! |---|---|
//! | flags | `-h` of each program and its commands |
//! | Redis's commands | `COMMAND DOCS` |
//! | metrics | `/metrics` of a standalone server, a server of a cluster, and an ECS |
//!
//! `scripts/generate-docs.sh` runs these tests so that they write the pages. They also write the
//! list of commands in the crate `access`.

use super::read;
use harness::binaries::{binary, folder, top};
use harness::http::{get, site_of};
use harness::resp::Resp;
use harness::secrets::Secrets;
use harness::tool::kvclient;
use harness::{Server, Setup, run};
use resp::{Reply, read_reply};
use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::{env, fs};

const NOTICE: &str = "<!-- Written by scripts/generate-docs.sh. Do not edit. -->";

fn assert_current(name: &str, text: &str) {
    let page = format!("{NOTICE}\n{}\n", text.trim_end());
    assert_file_current(&format!("docs/reference/{name}.md"), &page);
}

fn assert_file_current(path: &str, text: &str) {
    if env::var_os("RINGCASK_WRITE_DOCS").is_some() {
        fs::write(top().join(path), text).unwrap();
    }
    assert!(read(path) == text, "{path} is stale: run scripts/generate-docs.sh");
}

/// Escapes text so that Markdown shows it literally, even in a table.
fn escaped(text: &str) -> String {
    let escape = |(index, part): (usize, &str)| {
        let is_code = index % 2 == 1;
        if is_code { part.to_owned() } else { part.replace('<', "&lt;").replace('*', r"\*") }
    };
    let parts: Vec<_> = text.split('`').enumerate().map(escape).collect();
    parts.join("`").replace('|', r"\|")
}

/// Returns the names and descriptions in a paragraph of help, such as the one headed `Options:`.
fn entries(paragraph: &str) -> Vec<(&str, String)> {
    /// The indentation of a description that has a line of its own.
    const INDENT: &str = "          ";
    let mut entries: Vec<(&str, String)> = Vec::new();
    for line in paragraph.lines().skip(1) {
        if let (true, Some((_, meaning))) = (line.starts_with(INDENT), entries.last_mut()) {
            *meaning = format!("{meaning} {}", line.trim()).trim().to_owned();
        } else {
            let (name, meaning) = line.trim().split_once("  ").unwrap_or((line.trim(), ""));
            entries.push((name, meaning.trim().to_owned()));
        }
    }
    entries
}

/// Returns the sections for a command and its subcommands.
///
/// The `inherited` items, which the parent commands already list, are left out. A long item that
/// the page has already `explained` gets only its name, and a reference to the command that
/// explains it.
fn flag_sections(
    words: &[&str],
    inherited: &BTreeSet<String>,
    explained: &mut BTreeMap<String, String>,
) -> String {
    /// A description shorter than this is repeated, because it is quicker to read than to look up.
    const LONG_LEN_MIN: usize = 40;
    let title = words.join(" ");
    let mut command = Command::new(binary(words[0]));
    let help = run(command.args(&words[1..]).arg("-h").env_clear()).succeeded().stdout;
    let (about, rest) = help.split_once("Usage: ").unwrap();
    let mut subcommands = Vec::new();
    let mut arguments = Vec::new();
    for paragraph in rest.split("\n\n") {
        match paragraph.lines().next().unwrap_or_default() {
            heading if heading.starts_with("Commands") => {
                subcommands.extend(entries(paragraph).into_iter().map(|it| it.0));
            }
            "Examples:" | "Environment:" => {}
            heading if heading.ends_with(':') => arguments.extend(entries(paragraph)),
            _ => {}
        }
    }
    arguments.retain(|(name, meaning)| {
        !meaning.is_empty() && !["-h, --help", "-V, --version"].contains(name)
    });

    let mut inherited = inherited.clone();
    let mut list = String::new();
    let mut repeated: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (name, meaning) in arguments {
        let item = format!("* `{name}`: {}\n", escaped(&meaning));
        if !inherited.insert(item.clone()) {
            continue;
        }
        let first = explained.entry(item.clone()).or_insert_with(|| title.clone());
        // Positional arguments are always listed in full, so that they keep their order.
        if *first == title || meaning.len() < LONG_LEN_MIN || !name.starts_with('-') {
            list += &item;
        } else {
            let flag = name.split(" <").next().unwrap();
            repeated.entry(first.clone()).or_default().push(format!("`{flag}`"));
        }
    }
    for (first, flags) in repeated {
        list += &format!("* {}: as for `{first}`\n", flags.join(", "));
    }

    let about = escaped(about.trim().trim_end_matches('.'));
    let mut text = format!("## {title}\n\n{about}.\n\n");
    if !list.is_empty() {
        text += &format!("{list}\n");
    }
    // `kvclient bench` has the flags of `kvbench`, and `local` has a page of its own.
    for name in subcommands.into_iter().filter(|name| !["help", "bench", "local"].contains(name)) {
        text += &flag_sections(&[words, &[name]].concat(), &inherited, explained);
    }
    text
}

#[test]
fn the_pages_of_flags_are_current() {
    for command in ["ecs", "kvbench", "kvclient", "kvclient local", "kvserver"] {
        let words: Vec<_> = command.split(' ').collect();
        let sections = flag_sections(&words, &BTreeSet::new(), &mut BTreeMap::new());
        let text = format!(
            "# Flags of {command}\n\n`{command} --help` says more. [Settings](settings.md) has \
             advice, and explains variables.\n\n{sections}"
        );
        assert_current(&format!("flags-{}", words.join("-")), &text);
    }
}

/// Returns the names and values of a map in RESP2.
fn pairs<'r, 'a>(reply: &'r Reply<'a>) -> BTreeMap<&'a str, &'r Reply<'a>> {
    let Reply::Array(items) = reply else { panic!("{reply:?} is no map") };
    items.chunks(2).map(|pair| (text_of(&pair[0]), &pair[1])).collect()
}

fn text_of<'a>(reply: &Reply<'a>) -> &'a str {
    let Reply::Bulk(bytes) = reply else { panic!("{reply:?} is no string") };
    str::from_utf8(bytes).unwrap()
}

#[test]
fn the_page_of_redis_commands_is_current() {
    let server = Server::start(&[]);
    let bytes = Resp::connect(server.address()).ask(&["COMMAND", "DOCS"]);
    let (reply, _) = read_reply(&bytes).unwrap().unwrap();
    let mut families: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (name, docs) in pairs(&reply) {
        let docs = pairs(docs);
        let names = match docs.get("subcommands") {
            Some(subcommands) => pairs(subcommands).into_keys().collect(),
            None => vec![name],
        };
        let shown = names.iter().map(|name| format!("`{}`", name.to_uppercase().replace('|', " ")));
        families.entry(text_of(docs["group"])).or_default().extend(shown);
    }
    let mut text =
        "# Redis's commands\n\nRingcask has these commands. Others get Redis's error for \
        an unknown command. See also [what is missing or differs](redis-differences.md), and the \
        [limits](limits.md).\n\n| family | commands |\n|---|---|\n"
            .to_owned();
    for (family, names) in families {
        text += &format!("| {family} | {} |\n", names.join(" "));
    }
    assert_current("redis-commands", &text);
}

#[test]
fn the_list_of_commands_that_can_be_denied_is_current() {
    let deniable = harness::commands::all().into_iter().filter(|it| it.needs_login);
    let text: String = deniable.map(|it| it.name + "\n").collect();
    assert_file_current("crates/access/src/commands.txt", &text);
}

/// Returns a table of the metrics that any of these processes has.
fn metric_table(processes: &[&Server]) -> String {
    let texts = processes.iter().map(|process| get(site_of(process, "monitors"), "/metrics").1);
    let text: String = texts.collect();
    let comments = |prefix| text.lines().filter_map(move |it| it.strip_prefix(prefix));
    let types: BTreeMap<_, _> = comments("# TYPE ").filter_map(|it| it.split_once(' ')).collect();
    let helps: BTreeMap<_, _> = comments("# HELP ").filter_map(|it| it.split_once(' ')).collect();
    let mut table = "| metric | type | meaning |\n|---|---|---|\n".to_owned();
    for (name, help) in helps {
        let samples = text.lines().filter_map(|line| line.split_once('{'));
        let own = samples.filter(|(sample, _)| sample.trim_end_matches("_count") == name);
        let pairs = own.flat_map(|(_, labels)| labels.split("\","));
        let labels: BTreeSet<_> = pairs.filter_map(|pair| pair.split('=').next()).collect();
        let labels = labels.into_iter().collect::<Vec<_>>().join(",");
        let shown = if labels.is_empty() { name.to_owned() } else { format!("{name}{{{labels}}}") };
        table += &format!("| `{shown}` | {} | {} |\n", types[name], escaped(help));
    }
    table
}

#[test]
fn the_pages_of_metrics_are_current() {
    // Some metrics exist only with a certificate, after a backup, or with a history, so set all of
    // these up.
    let secrets = Secrets::new(&[]);
    let flags = secrets.flags("TLS SECRET --tls-mode allow --metrics-port 0");
    let cluster = Setup::steady(1).with_all(flags).start();
    let standalone = Server::start(&["--metrics-port", "0"]);
    let backups = folder();
    let backup = backups.path().join("backup").display().to_string();
    kvclient(&standalone, &["backup", "--to", &backup]).succeeded();
    crate::operations::history::watching::report_history(&standalone, 1, Some(1));
    // Add an application, because only a sample shows a metric's labels.
    crate::operations::monitoring::add_application(&cluster.servers[0]);
    harness::eventually("the ECS knows it", || !cluster.status().applications.is_empty());

    let servers = metric_table(&[&standalone, &cluster.servers[0]]);
    let text = format!(
        "# Metrics of a server\n\nWhat `--metrics-port` shows: the values of [`info`](info.md) in \
         base units, and counts by application. Each `ringcask_database_` metric is of the databases \
         that belong to no application. The duration of a pipelined request is that of its whole batch. \
         [The alerts](../alerts.yml) read the metrics that matter most, and the ECS has \
         [its own](metrics-ecs.md).\n\n{servers}"
    );
    assert_current("metrics", &text);
    let text = format!(
        "# Metrics of the ECS\n\nEvery node has the metrics that begin with `ringcask_ecs_`. Only \
         the leader has those that begin with `ringcask_cluster_`, so query them with \
         `max without (instance)`.\n\n{}",
        metric_table(&[&cluster.ecs])
    );
    assert_current("metrics-ecs", &text);
}
