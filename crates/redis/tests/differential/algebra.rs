//! Compares unions, intersections, differences and `DUMP` payloads of collections with many pages
//! against Redis. The collections that the templates create are too small to test a result that is
//! built one leaf at a time.

use fastrand::Rng;

use super::compare::{Mode, Side as _, Step, compare_sequence};
use super::local::Local;
use super::remote::Reference;

/// Member counts around the limit of a compact set, and far beyond it.
const COUNTS: [usize; 6] = [3, 128, 512, 513, 900, 2000];

fn step(mode: Mode, line: &str) -> Step {
    Step { mode, args: line.split(' ').map(Vec::from).collect() }
}

/// Returns the commands that fill the set `sNAME` and the sorted set `zNAME`.
fn fill(name: char, random: &mut Rng) -> [Step; 2] {
    let count = random.choice(COUNTS).unwrap();
    let prefix = random.choice(["", "", "member:"]).unwrap();
    let start = random.usize(..=count / 2);
    let mut members: Vec<_> = (start..start + count).map(|it| format!("{prefix}{it}")).collect();
    random.shuffle(&mut members);
    let scored: Vec<_> = members.iter().map(|it| format!("{} {it}", random.i8(-9..9))).collect();
    [
        step(Mode::Exact, &format!("SADD s{name} {}", members.join(" "))),
        step(Mode::Exact, &format!("ZADD z{name} {}", scored.join(" "))),
    ]
}

#[test]
fn large_results_match_redis_and_can_be_edited() {
    let Some(mut reference) = Reference::start() else { return };
    for seed in 0..12 {
        let mut random = Rng::with_seed(seed);
        let mut steps: Vec<_> = "abc".chars().flat_map(|name| fill(name, &mut random)).collect();
        for operation in ["UNION", "INTER", "DIFF"] {
            let mut names = ['a', 'b', 'c'];
            random.shuffle(&mut names);
            let names = &names[..random.usize(1..=3)];
            let count = names.len();
            let sets: Vec<_> = names.iter().map(|name| format!("s{name}")).collect();
            let sets = sets.join(" ");
            let any =
                names.iter().map(|name| format!("{}{name}", random.choice(['s', 'z']).unwrap()));
            let any = any.collect::<Vec<_>>().join(" ");
            let member = random.usize(..600);
            for line in [
                format!("SINTERCARD {count} {sets}"),
                format!("ZINTERCARD {count} {any} LIMIT {member}"),
                format!("S{operation}STORE s{operation} {sets}"),
                format!("Z{operation}STORE z{operation} {count} {any}"),
                format!("SMISMEMBER s{operation} {member} member:{member}"),
                format!("ZMSCORE z{operation} {member} member:{member}"),
                format!("ZRANK z{operation} {member}"),
                format!("SADD s{operation} {member} new"),
                format!("ZINCRBY z{operation} 3 {member}"),
                format!("ZREMRANGEBYRANK z{operation} 5 {}", member / 9),
                format!("ZRANGESTORE r{operation} z{operation} 2 -3"),
            ] {
                steps.push(step(Mode::Exact, &line));
            }
        }
        let mut local = Local::new(if seed % 2 == 0 { 64 } else { 1024 });
        let compared = compare_sequence(&steps, &mut local, &mut reference.remote);
        assert_eq!(compared.and_then(|()| local.check_pages()), Ok(()), "seed {seed}");
    }
}

#[test]
fn a_long_list_of_redis_is_restored_in_its_order() {
    let Some(mut reference) = Reference::start() else { return };
    let mut random = Rng::with_seed(1);
    let elements = (0..3000).map(|it| format!("{it}{}", ".".repeat(random.usize(..200))));
    let elements: Vec<_> = elements.collect();
    let mut push = vec![&b"RPUSH"[..], b"k"];
    push.extend(elements.iter().map(String::as_bytes));
    reference.remote.say(&push);
    let payload = reference.remote.say(&[b"DUMP", b"k"]).text;
    let mut local = Local::new(1024);
    assert_eq!(local.say(&[b"RESTORE", b"k", b"0", &payload]).text, b"OK");
    assert_eq!(local.say(&[b"LRANGE", b"k", b"0", b"-1"]).texts(), push[2..]);
    assert_eq!(local.check_pages(), Ok(()));
}

#[test]
fn a_large_set_of_redis_is_restored_in_full_leaves() {
    let Some(mut reference) = Reference::start() else { return };
    let mut random = Rng::with_seed(1);
    for _ in 0..12 {
        let mut local = Local::new(1024);
        for step in fill('a', &mut random) {
            reference.remote.say(&Vec::from_iter(step.args.iter().map(Vec::as_slice)));
        }
        for (key, copy) in [("sa", "SUNIONSTORE copy sa"), ("za", "ZUNIONSTORE copy 1 za")] {
            let payload = reference.remote.say(&[b"DUMP", key.as_bytes()]).text;
            local.costs.write_count = 0;
            assert_eq!(local.say(&[b"RESTORE", key.as_bytes(), b"0", &payload]).text, b"OK");
            let write_count = local.costs.write_count;
            let count: usize = local.ask(copy)[1..].parse().unwrap();
            assert!(count <= 512 || write_count == local.costs.write_count, "{key} of {count}");
            local.ask("DEL copy");
        }
        for line in
            ["SADD sa 7 new", "ZINCRBY za 3 7", "SORT sa ALPHA", "ZRANGE za 0 -1 WITHSCORES"]
        {
            let args = Vec::from_iter(line.split(' ').map(str::as_bytes));
            assert_eq!(local.say(&args), reference.remote.say(&args), "{line}");
        }
        assert_eq!(local.check_pages(), Ok(()));
        reference.remote.say(&[b"FLUSHALL"]);
    }
}
