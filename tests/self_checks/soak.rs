//! Quick tests of the soak test: it sends every verb, its dialogues are correct, and its checks can
//! fail.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use protocol::Verb;

use harness::binaries::top;
use harness::soak::dialogue::{self, Dialogue, Protocol};
use harness::soak::growth::{COUNT, DISK, Levels, MEMORY, Sample, TIME, Tolerance};
use harness::soak::target::Target;
use harness::soak::template::{Template, Variables};
use harness::soak::worker::Worker;
use harness::{Setup, eventually};

const MB: f64 = 1e6;

/// Returns those of `names` that no dialogue of the protocol sends. A subcommand is written as
/// `command|subcommand`.
pub(super) fn unsent(protocol: Protocol, names: Vec<String>) -> Vec<String> {
    let mut sent = BTreeSet::new();
    for dialogue in dialogue::all().iter().filter(|dialogue| dialogue.protocol == protocol) {
        for request in dialogue.requests() {
            let words: Vec<_> = request.words.iter().map(|word| word.text.to_lowercase()).collect();
            sent.extend([words[0].clone(), words[..words.len().min(2)].join("|")]);
        }
    }
    names.into_iter().filter(|name| !sent.contains(name)).collect()
}

/// Returns the verbs that a session answers without the crate `protocol`. Each is a constant whose name ends in `REQUEST`.
fn session_verbs() -> Vec<String> {
    let text = fs::read_to_string(top().join("crates/execution/src/lines/session.rs")).unwrap();
    let verbs =
        text.split("REQUEST: &[u8] = b\"").skip(1).filter_map(|rest| rest.split('"').next());
    verbs.map(|verb| verb.trim_end().to_owned()).collect()
}

#[test]
fn the_soak_test_sends_every_verb_of_the_line_protocol() {
    let mut names = session_verbs();
    assert!(names.contains(&"members".to_owned()), "{names:?}");
    names.extend(
        Verb::ALL
            .map(Verb::name)
            .into_iter()
            .chain(["auth", "txn", "snapshot", "planted"])
            .map(String::from),
    );
    assert_eq!(
        unsent(Protocol::Lines, names),
        ["planted"],
        "add them to tests/harness/src/soak/lines.txt"
    );
}

#[test]
fn every_dialogue_gets_its_replies_and_a_wrong_reply_or_a_removal_is_noticed() {
    let target = Target::start(Setup::of(3));
    let failure = |dialogue: &Dialogue| {
        let mut worker = Worker::new(dialogue, &target);
        (0..target.server_count()).find_map(|_| worker.take_turn().err())
    };
    let failures: Vec<_> = dialogue::all().iter().filter_map(failure).collect();
    assert!(failures.is_empty(), "\n{}", failures.join("\n"));
    assert_eq!((target.logged_troubles(), target.map_change()), (vec![], None));

    let planted = Dialogue::parse("planted; every 1 ms\nINCR <new> → :2", Protocol::Redis);
    let why = Worker::new(&planted, &target).take_turn().unwrap_err();
    assert!(why.ends_with("`INCR <new> → :2` got `:1`"), "{why}");

    target.processes().next().unwrap().1.pause();
    eventually("the removal is noticed", || {
        !target.logged_troubles().is_empty() && target.map_change().is_some()
    });
}

#[test]
fn a_template_matches_whole_replies_only() {
    for (template, reply, is_match) in [
        ("$3 <a>", "$3\r\none", true),
        ("$3 <a>", "$3\r\ntwo", false),
        (":1", ":10", false),
        (":10", ":1", false),
        ("a … z", "a b c z", true),
        ("a … z", "a b c y", false),
        (":…", "-ERR", false),
        ("<?b> <b>", "x x", true),
        ("<?b> <b>", "x y", false),
        ("a <?b>", "a ", false),
    ] {
        let mut variables = Variables::from([("a".to_owned(), b"one".to_vec())]);
        let found = Template::new(template).matches(reply.as_bytes(), &mut variables);
        assert_eq!(found, is_match, "{template} with {reply:?}");
    }
}

/// A series of measurements: returns its value after the given minutes, using a random number from
/// 0 to 1 as noise.
type Series = fn(f64, f64) -> f64;

/// Returns in how many of twenty runs of `minutes` the series is found to keep growing.
fn growing_count(series: Series, tolerance: Tolerance, minutes: u64) -> usize {
    let (duration, mut rng) = (Duration::from_secs(60 * minutes), fastrand::Rng::with_seed(1));
    let is_growing = |_: &u8| {
        let sample =
            |at: Duration| Sample { at, value: series(at.as_secs_f64() / 60.0, rng.f64()) };
        let samples: Vec<_> = (0..60 * minutes).map(Duration::from_secs).map(sample).collect();
        Levels::of(&samples, duration).unwrap().keep_growing(tolerance, duration)
    };
    (0..20).filter(is_growing).count()
}

#[test]
fn series_that_level_off_do_not_count_as_growth_in_a_run_of_any_length() {
    let table: [(&str, Series, Tolerance); 7] = [
        ("tombstones pile up", |at, noise| (30.0 + 10.0 * at.min(5.0) + 20.0 * noise) * MB, MEMORY),
        ("ever slower", |at, _| (80.0 - 40.0 * (-at / 2.0).exp()) * MB, MEMORY),
        ("one step", |at, _| if at < 40.0 { 50.0 * MB } else { 90.0 * MB }, MEMORY),
        ("merges", |at, _| (70.0 + 40.0 * (at * 1.3).fract()) * MB, DISK),
        ("short connections", |_, noise| 100.0 + (30.0 * noise).floor(), COUNT),
        ("shrinks", |at, _| 200.0 - at, COUNT),
        ("a machine that gets busy", |at, noise| 0.001 + 0.05 * at * (noise - 0.2).max(0.0), TIME),
    ];
    for (what, series, tolerance) in table {
        for minutes in [1, 2, 10, 24, 60] {
            assert_eq!(growing_count(series, tolerance, minutes), 0, "{what}, {minutes} minutes");
        }
    }
}

#[test]
fn two_minutes_find_a_gross_leak_and_an_hour_finds_a_small_one() {
    let table: [(&str, Series, Tolerance, u64); 9] = [
        ("1 MB a second", |at, noise| (30.0 + 60.0 * at + 5.0 * noise) * MB, MEMORY, 2),
        ("200 KB a minute", |at, noise| (50.0 + 0.2 * at + 20.0 * noise) * MB, MEMORY, 60),
        ("3 MB in ten minutes", |at, _| (50.0 + 3.0 * (at / 10.0).floor()) * MB, MEMORY, 60),
        ("one a second", |at, noise| 100.0 + 60.0 * at + 10.0 * noise, COUNT, 2),
        ("one in five minutes", |at, noise| (100.0 + at / 5.0 + 10.0 * noise).floor(), COUNT, 60),
        ("no merges", |at, _| (70.0 + 60.0 * at) * MB, DISK, 2),
        ("merges leave some", |at, _| (70.0 + at / 2.0 + 40.0 * at.fract()) * MB, DISK, 60),
        ("quadratic time", |at, noise| 0.001 + 0.1 * at * at + 0.01 * noise, TIME, 2),
        ("linear time", |at, noise| 0.000_2 + 0.000_1 * at + 0.002 * noise, TIME, 60),
    ];
    for (what, series, tolerance, minutes) in table {
        assert_eq!(growing_count(series, tolerance, minutes), 20, "{what}");
    }
}

#[test]
fn a_part_with_too_few_samples_has_no_level() {
    let sample = |seconds| Sample { at: Duration::from_secs(seconds), value: 1.0 };
    let (samples, duration) = ([11, 12, 13, 21, 22, 23, 31, 32, 33].map(sample), 40);
    assert_eq!(Levels::of(&samples, Duration::from_secs(duration)), Some(Levels([1.0; 3])));
    assert_eq!(Levels::of(&samples[1..], Duration::from_secs(duration)), None);
}
