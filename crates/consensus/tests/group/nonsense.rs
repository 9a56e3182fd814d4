//! Fuzzes the nodes' messages: real messages with changed fields are sent to any node in any state.
//! An invalid message gets an error or stops the node, and never causes a panic (P7).
//!
//! `RINGCASK_SEEDS=20000 cargo test --workspace --test group -- --ignored` tries more messages.

use consensus::{Event, Message, Stored};
use fastrand::Rng;
use serde_json::{Value, json};

use crate::bench::Bench;

const KINDS: [&str; 10] = [
    "append",
    "append_reply",
    "heartbeat",
    "heartbeat_reply",
    "vote",
    "vote_reply",
    "pre_vote",
    "pre_vote_reply",
    "snapshot",
    "timeout_now",
];

/// Changes one value somewhere in a message.
fn mutate(value: &mut Value, rng: &mut Rng) {
    match value {
        Value::Object(fields) if !fields.is_empty() && rng.u8(..30) > 0 => {
            let nested =
                fields.values().position(|it| it.is_object() || it.is_array() && it[0].is_object());
            let index = nested.filter(|_| rng.bool()).unwrap_or(rng.usize(..fields.len()));
            mutate(fields.values_mut().nth(index).unwrap(), rng);
        }
        Value::Array(items) if !items.is_empty() => {
            let index = rng.usize(..items.len());
            match rng.u8(..5) {
                0 => drop(items.remove(index)),
                1 => items.push(items[index].clone()),
                _ => mutate(&mut items[index], rng),
            }
        }
        Value::Number(number) => {
            let old = number.as_u64().unwrap_or(0);
            let near = old.wrapping_add_signed(rng.i64(-3..=3));
            *value = json!(rng.choice([near, near, near, 0, 1, 4096, 1 << 53, u64::MAX]));
        }
        Value::Bool(is_so) => *is_so ^= true,
        Value::String(text) if KINDS.contains(&text.as_str()) => *value = json!(rng.choice(KINDS)),
        _ => {
            *value =
                rng.choice([json!(null), json!("n1"), json!(""), json!([]), json!({})]).unwrap()
        }
    }
}

/// Triggers random elections, decisions, joins and removals. A node that has stopped is restarted.
fn trigger_random_event(bench: &mut Bench, rng: &mut Rng) {
    let at = rng.usize(..5);
    let other = bench.machine(rng.usize(..5)).node.as_ref().map(consensus::Node::id);
    match (rng.u8(..40), other) {
        (0..4, _) => bench.register(bench.leader().unwrap_or(at), rng.u128(1..4)),
        (4, Some(id)) => drop(bench.ask(at, |ticket| Event::Remove(ticket, id))),
        (5, _) => drop(bench.ask(at, Event::Confirm)),
        (6, _) => bench.cut = [at].into(),
        (7, _) => bench.machine(at).node = None,
        (8..16, _) if bench.machine(at).node.is_none() => {
            let folder = &mut bench.machine(at).folder;
            if rng.bool() || Stored::read(&folder.0, &folder.1).is_err() {
                *folder = Default::default();
            }
            bench.start(at);
        }
        _ => {}
    }
    bench.tick();
}

/// Runs one fuzzing round. Returns how many changed messages were accepted, and how many were
/// refused.
fn fuzz(seed: u64) -> (u64, u64) {
    let (mut bench, mut rng, mut counts) = (Bench::of(3), Rng::with_seed(seed), (0, 0));
    let mut seen: Vec<(usize, String)> = Vec::new();
    for _ in 0..2000 {
        if let Some((to, message)) = bench.messages.front() {
            seen.push((*to, message.to_line()));
        }
        if !seen.is_empty() && rng.u8(..4) == 0 {
            let (to, line) =
                &seen[if rng.bool() { seen.len() - 1 } else { rng.usize(..seen.len()) }];
            let mut value: Value = serde_json::from_str(line).unwrap();
            (0..rng.u8(1..4)).for_each(|_| mutate(&mut value, &mut rng));
            let to = if rng.u8(..8) == 0 { rng.usize(..5) } else { *to };
            if let (Some(node), Some(fields)) = (&bench.machine(to).node, value.as_object_mut()) {
                fields.insert("to".into(), json!(node.id()));
            }
            match Message::from_line(value.to_string().as_bytes()) {
                Ok(message) => {
                    counts.0 += 1;
                    bench.step(to, Event::FromNode(message.into()));
                }
                Err(_) => counts.1 += 1,
            }
        }
        if !bench.advance() {
            trigger_random_event(&mut bench, &mut rng);
        }
    }
    counts
}

fn assert_no_panic(seeds: std::ops::Range<u64>) {
    for seed in seeds {
        let counts = std::panic::catch_unwind(|| fuzz(seed));
        let (taken, refused) = counts.unwrap_or_else(|_| panic!("seed {seed}"));
        assert!(taken > 100 && refused > 10, "seed {seed}: {taken} taken, {refused} refused");
    }
}

#[test]
fn nonsense_from_another_node_causes_no_panic() {
    assert_no_panic(0..50);
}

#[test]
#[ignore = "heavy: seeds that nobody has tried"]
fn new_nonsense_from_another_node_causes_no_panic() {
    let count = std::env::var("RINGCASK_SEEDS").map_or(300, |count| count.parse().unwrap());
    let draw = std::env::var("RINGCASK_SEED_BASE").ok().and_then(|text| text.parse().ok());
    let first =
        draw.map_or_else(fastrand::Rng::new, fastrand::Rng::with_seed).u64(1 << 32..1 << 62);
    assert_no_panic(first..first + count);
}

#[test]
fn a_line_that_is_cut_anywhere_or_has_long_texts_is_refused() {
    let mut bench = Bench::of(3);
    bench.register(0, 1);
    bench.advance();
    let line = bench.messages[0].1.to_line();
    assert!(line.contains("decision") && Message::from_line(line.as_bytes()).is_ok());
    assert!((0..line.len()).all(|len| Message::from_line(&line.as_bytes()[..len]).is_err()));
    for (why, is_valid) in
        [("x".repeat(2047), true), ("x".repeat(2048), false), ("a\nb".into(), false)]
    {
        let line = json!({"from": 1, "address": "n1", "body": {"refused": why}}).to_string();
        assert_eq!(Message::from_line(line.as_bytes()).is_ok(), is_valid);
    }
}
