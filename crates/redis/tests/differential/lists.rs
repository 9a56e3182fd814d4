//! Tests the buffers at the ends of a list (R97).

use bitcask::reserved::{BUFFERED_LIST, PREFIX};
use fastrand::Rng;
use redis::Request;

use super::local::Local;

fn say(local: &mut Local, line: &str) -> String {
    let args = line.split(' ').map(|word| word.as_bytes().into()).collect();
    local.reply_to(Request::read_forwarded(args, local.cx, &redis::Shared::default()).unwrap().0)
}

fn has_buffers(local: &Local, key: &str) -> bool {
    local.records.get(key.as_bytes()).is_some_and(|(head, _)| head[PREFIX.len()] == BUFFERED_LIST)
}

fn element(rng: &mut Rng) -> String {
    let len = if rng.u8(..30) == 0 { rng.usize(..90) } else { rng.usize(..6) };
    format!("{}{}", rng.u8(..20), "x".repeat(len))
}

/// Returns a random command for the lists `a` and `b`. About `push_count` of 100 commands are
/// pushes.
fn command(rng: &mut Rng, push_count: u8) -> String {
    let key = ["a", "a", "a", "b"][rng.usize(..4)];
    let other = ["a", "b"][rng.usize(..2)];
    let end = ["L", "R"][rng.usize(..2)];
    let [from, to] = [(); 2].map(|()| ["LEFT", "RIGHT"][rng.usize(..2)]);
    let [first, last] = [(); 2].map(|()| rng.i32(-25..25));
    let value = element(rng);
    if rng.u8(..100) < push_count {
        let more: String =
            (0..rng.usize(..60) / 40).map(|_| format!(" {}", element(rng))).collect();
        return format!("{end}PUSH {key} {value}{more}");
    }
    match rng.u8(..40) {
        0 => format!("{end}POP {key} {}", first.abs()),
        1 => format!("LTRIM {key} {} {}", rng.u8(..2), -rng.i32(1..3)),
        2 => format!("LSET {key} {first} {value}"),
        3 => format!("LINSERT {key} BEFORE {} {value}", rng.u8(..20)),
        4 => format!("LREM {key} {} {value}", first / 10),
        5 => format!("LPOS {key} {value} COUNT 0"),
        6 => format!("SORT {key} BY nosort LIMIT 0 30"),
        7 => format!("COPY {key} {other} REPLACE"),
        8 => format!("EVAL return(redis.sha1hex(redis.call('dump',KEYS[1]))) 1 {key}"),
        9 => format!("LMPOP 2 {key} {other} {from} COUNT {}", 1 + last.abs()),
        10..14 => format!("LMOVE {key} {other} {from} {to}"),
        14..17 => format!("LINDEX {key} {first}"),
        17..20 => format!("LRANGE {key} {first} {last}"),
        _ => format!("{end}POP {key}"),
    }
}

#[test]
fn a_list_gives_the_same_replies_with_and_without_buffers_r97() {
    for seed in super::seeds(8) {
        let rng = &mut Rng::with_seed(seed);
        let mut buffered = Local::new(rng.choice([32, 64, 256]).unwrap());
        // A list that fits into one leaf has no pages, and so no buffers.
        let mut plain = Local::new(1 << 20);
        let mut buffered_count = 0;
        for step in 0..2000 {
            // The lists grow until their trees have several levels, and then run empty again.
            let line = command(rng, if step % 1000 < 400 { 80 } else { 25 });
            for line in [&line, "LLEN a", "LRANGE a 0 -1", "LRANGE b 0 -1"] {
                assert_eq!(say(&mut buffered, line), say(&mut plain, line), "seed {seed}: {line}");
            }
            buffered_count += usize::from(has_buffers(&buffered, "a"));
            assert!(!has_buffers(&plain, "a"), "seed {seed}");
            if step % 50 == 0 {
                assert_eq!(buffered.check_pages(), Ok(()), "seed {seed}");
            }
        }
        assert!(buffered_count > 200, "seed {seed}: {buffered_count}");
    }
}

#[test]
fn most_pushes_and_pops_of_a_long_list_write_only_its_head_r97() {
    let job = "j".repeat(100);
    let mut local = Local::new(1024);
    for _ in 0..200 {
        say(&mut local, &format!("RPUSH queue {}", [&*job; 100].join(" ")));
    }
    for line in
        [&format!("LPUSH queue {job}"), &format!("RPUSH queue {job}"), "LPOP queue", "RPOP queue"]
    {
        let counts: Vec<_> = (0..200)
            .map(|_| {
                say(&mut local, line);
                (local.costs.read_count, local.costs.write_count)
            })
            .collect();
        let quick_count = counts.iter().filter(|counts| **counts == (1, 1)).count();
        let write_count: usize = counts.iter().map(|(_, count)| count).sum();
        assert!(quick_count >= 170 && write_count < 300, "{line}: {quick_count}, {write_count}");
    }
}

#[test]
fn a_command_that_changes_nothing_leaves_the_buffers_and_writes_nothing_r97() {
    let mut local = Local::new(64);
    for number in 0..99 {
        say(&mut local, &format!("LPUSH k {number}"));
    }
    assert!(has_buffers(&local, "k"));
    for line in ["LREM k 0 none", "LTRIM k 0 -1", "LINSERT k AFTER none x", "LPOP k 0", "LPOS k 5"]
    {
        say(&mut local, line);
        assert_eq!(local.costs.write_count, 0, "{line}");
    }
}

#[test]
fn a_head_whose_buffer_is_cut_off_is_reported_as_damaged_r97() {
    let mut local = Local::new(64);
    for number in 0..99 {
        say(&mut local, &format!("RPUSH k {number}"));
    }
    local.records.get_mut(&b"k"[..]).unwrap().0.pop();
    assert!(say(&mut local, "RPOP k").contains("missing or damaged"));
}
