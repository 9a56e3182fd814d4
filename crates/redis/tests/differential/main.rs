//! Sends random sequences of commands to `redis-server` and to this crate, and checks that the
//! replies are the same.
//!
//! | file | what it does |
//! |---|---|
//! | `templates`, `templates/*.txt` | generates random commands; describes the format of templates |
//! | `templates/7.4/*.txt` | the commands that Redis added in 7.2 or 7.4 |
//! | `templates/valkey9/*.txt`, `templates/redis8/*.txt` | the commands that are compared with Valkey 9, and with Redis 8 |
//! | `compare` | runs a sequence on two sides; lists the intended differences |
//! | `remote` | a side behind a socket; starts `redis-server` |
//! | `local` | the in-process side, which runs on a map; checks its pages |
//! | `events` | compares keyspace notifications with those of Redis 7.4 |
//! | `algebra` | compares results and payloads that have many pages |
//! | `payloads` | gives invalid payloads to `RESTORE` on the in-process side |
//! | `sizes` | counts what large requests read, write and reserve on the in-process side |
//! | `strings` | compares strings in tiny pages with Redis; counts the bytes of edits |
//! | `field_expiry`, `hyperloglog` | what templates cannot show: passing time, imported values |
//!
//! | variable | meaning |
//! |---|---|
//! | `DIFFERENTIAL_SEEDS` | a number of seeds such as `500`, or a range such as `37..38` |
//! | `DIFFERENTIAL_FAMILY` | the file of templates that gives most commands, such as `lists` |
//! | `DIFFERENTIAL_ADDRESS` | compares the Ringcask at this address, and **deletes all its keys** |
//!
//! A sequence has 500 commands. Each reply is compared, and at the end all keys are compared. The
//! main templates run against Redis 7.4 with 48 seeds. The templates of the three subfolders run
//! against their servers with 12 seeds each. With other seeds, a score may be printed with
//! different digits than in Redis.
#![cfg(test)]

mod algebra;
mod compare;
mod events;
mod field_expiry;
mod hyperloglog;
mod lists;
mod local;
mod payloads;
mod remote;
mod sizes;
mod strings;
mod templates;

use std::env;
use std::ops::Range;

use compare::{Side as _, compare_sequence};
use harness::Setup;
use harness::addresses::{Address, KINDS};
use harness::resp::Resp;
use local::Local;
use remote::Reference;
use templates::Templates;

const SEED_COUNT: u64 = 48;
const NEWER_SEED_COUNT: u64 = 12;

fn seeds(default_count: u64) -> Range<u64> {
    let Ok(text) = env::var("DIFFERENTIAL_SEEDS") else { return 0..default_count };
    let (start, end) = text.split_once("..").unwrap_or(("0", &text));
    start.parse().expect("a seed is a number")..end.parse().expect("a seed is a number")
}

#[test]
fn random_commands_get_the_replies_of_redis() {
    let address = env::var("DIFFERENTIAL_ADDRESS").ok();
    let mut remote = address.map(|it| Resp::connect(it.parse().expect("an address and a port")));
    compare_references(&mut remote, SEED_COUNT);
}

#[test]
#[ignore = "heavy: builds the programs, and starts two clusters"]
fn random_commands_get_the_replies_of_redis_in_a_pinned_and_in_a_spread_application() {
    for kind in KINDS {
        let cluster = Setup::steady(3).with_servers(&["--sync", "never"]).start();
        let fresh = Address::add_fresh(&cluster.servers[0], &[kind, "--databases", "16"]);
        compare_references(&mut Some(fresh.connect_at(fresh.server)), NEWER_SEED_COUNT);
    }
}

/// Compares the server behind `remote`, or this crate if there is none, with Redis 7.4 and the
/// newer reference servers. The commands of `templates/*.txt` get `main_seed_count` seeds.
fn compare_references(remote: &mut Option<Resp>, main_seed_count: u64) {
    let mut compare = |reference: Option<Reference>, templates: Templates, seed_count: u64| {
        if let Some(reference) = reference {
            compare_seeds(seeds(seed_count), &templates, reference, remote);
        }
    };
    compare(Reference::start(), Templates::load(), main_seed_count);
    compare(Reference::start(), Templates::load_newer(), NEWER_SEED_COUNT);
    compare(Reference::start_valkey(), Templates::load_valkey(), NEWER_SEED_COUNT);
    compare(Reference::start_redis_8(), Templates::load_redis_8(), NEWER_SEED_COUNT);
}

fn compare_seeds(
    seeds: Range<u64>,
    templates: &Templates,
    mut reference: Reference,
    remote: &mut Option<Resp>,
) {
    let family = env::var("DIFFERENTIAL_FAMILY").ok();
    if let Some(name) = &family
        && !templates.has_family(name)
    {
        let all = [
            Templates::load(),
            Templates::load_newer(),
            Templates::load_valkey(),
            Templates::load_redis_8(),
        ];
        return assert!(all.iter().any(|it| it.has_family(name)), "{name} is no family");
    }
    let mut differences = Vec::new();
    for seed in seeds {
        let steps = templates.sequence(seed, family.as_deref());
        let mut random = fastrand::Rng::with_seed(!seed);
        let mut local = Local::new(*random.choice(&[64, 1024]).unwrap());
        local.cx.cut_count_min = random.choice([2, 8, local.cx.cut_count_min]).unwrap();
        local.cx.chunk_len = random.choice([1, 5, local.cx.chunk_len]).unwrap();
        local.cx.plain_len_max = 4 * local.cx.chunk_len;
        let compared = match remote.as_mut() {
            Some(remote) => compare_sequence(&steps, remote, &mut reference.remote),
            None => compare_sequence(&steps, &mut local, &mut reference.remote),
        };
        let checked = compared.and_then(|()| local.check_pages());
        differences.extend(checked.err().map(|text| format!("seed {seed}: {text}")));
        if differences.len() == 12 {
            break;
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn each_command_that_needs_keys_has_a_template() {
    let Some(mut reference) = Reference::start_valkey() else { return };
    let templates = [
        Templates::load(),
        Templates::load_newer(),
        Templates::load_valkey(),
        Templates::load_redis_8(),
    ];
    let has_template = |name: &str| templates.iter().any(|it| it.has(name));
    let all = reference.remote.say(&[b"COMMAND", b"LIST"]).items;
    let names = all.iter().map(|name| String::from_utf8_lossy(&name.text).replace('|', " "));
    // Skip `EVALSHA` and `FCALL`: a connection resolves a script's hash or a function's name to the
    // script before it creates a request.
    let names = names.filter(|name| !name.starts_with("evalsha") && !name.starts_with("fcall"));
    let missing: Vec<_> = names.filter(|it| local::needs_keys(it) && !has_template(it)).collect();
    assert!(missing.is_empty(), "{missing:?} have no line in templates/*.txt");
}
