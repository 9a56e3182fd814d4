//! Tests the limits and the fairness of transactions, by counting rounds between coordinators and
//! one server with four slots.

use std::sync::Arc;

use cluster::execution_paths::Exit;
use cluster::txn::{CHANGES_LEN_MAX, Edit, Plan, Step, TxnEvent};
use cluster::{Ask, Refusal, Reply, Update};

use crate::heard::assert_caught;
use crate::host::{put, slot};
use crate::reads::ms;
use crate::rounds::{Rounds, Script, key_of, keys_of, refusal_in};

#[test]
fn a_short_write_of_several_keys_changes_15_mib_and_leaves_with_one_byte_more_r87() {
    let empty = Edit { key: key_of(0), value: None, expires_at_ms: None };
    let len = CHANGES_LEN_MAX / 2 - empty.byte_len();
    for (more, refusal) in [(0, None), (1, Some(Refusal::Left(Exit::Size)))] {
        let mut host = Rounds::new().host;
        host.syncs = true;
        let script = Script(keys_of(0).take(2).collect(), vec![len, len + more]);
        let ask = Ask::Update { update: Update(Arc::new(script)), request: None };
        let op = host.send(slot(0), &key_of(0), ask);
        assert_eq!(refusal_in(&host.reply(op).unwrap()), refusal);
    }
}

#[test]
fn one_of_several_changes_may_be_at_most_half_as_long_as_the_longest_value_r110() {
    let empty = Edit { key: key_of(0), value: None, expires_at_ms: None };
    let len = bitcask::Config::VALUE_LEN_CEILING / 2 - empty.byte_len();
    for (more, refusal) in [(0, None), (1, Some(Refusal::SlotOverflow))] {
        let mut rounds = Rounds::new();
        rounds.begin(0, Script(vec![key_of(0), key_of(1)], vec![1, len + more]));
        let (_, reply) = (0..20).find_map(|_| rounds.play().pop()).unwrap();
        assert_eq!(refusal_in(&reply), refusal);
    }
}

#[test]
fn a_vote_of_one_byte_over_15_mib_has_parts_and_its_home_is_locked_before_them_r110() {
    let empty = Edit { key: key_of(0), value: None, expires_at_ms: None };
    let len = CHANGES_LEN_MAX / 2 - empty.byte_len();
    let steps_with = |more| {
        let keys: Vec<_> = keys_of(0).take(3).collect();
        let mut rounds = Rounds::new();
        rounds.begin(0, Script(keys.clone(), vec![len, len + more]));
        let (_, reply) = (0..20).find_map(|_| rounds.play().pop()).unwrap();
        assert_eq!(refusal_in(&reply), None);
        let kind_of = |step: &Step| match step {
            Step::Lock(_) => Some("lock"),
            Step::VotePart(_, _, part) if part.read == keys[2..] => Some("read"),
            Step::VotePart(..) => Some("part"),
            Step::Commit(_) => Some("commit"),
            _ => None,
        };
        let waves = rounds.waves.iter().map(|wave| wave.iter().filter_map(kind_of).collect());
        waves.filter(|wave: &String| !wave.is_empty()).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(steps_with(0), "lock commit");
    let defects = ["parts cast before the home is locked", "parts without the keys that were read"];
    assert_caught(&defects, || steps_with(1) == "lock lock read part part commit");
}

#[test]
fn a_slot_that_was_only_read_votes_too_r40() {
    assert_caught(&["no vote for what was read"], || {
        let mut rounds = Rounds::new();
        rounds.begin(0, Script(vec![key_of(0), key_of(1)], vec![1]));
        let (_, reply) = (0..9).find_map(|_| rounds.play().pop()).unwrap();
        let counts = rounds.host.machine.transaction_counts(rounds.host.now);
        refusal_in(&reply).is_none() && counts.vote_count == 1
    });
}

#[test]
fn an_attempt_without_changes_keeps_all_locks_until_what_it_has_read_is_committed_r40() {
    assert_caught(&["locks ended while a read is pending"], || {
        let (mut rounds, keys) = (Rounds::new(), vec![key_of(0), key_of(1)]);
        rounds.host.send(slot(0), &key_of(0), put(b"pending"));
        let plan = Plan { keys: keys.clone(), is_write: true, ..Plan::default() };
        rounds.begin_with(0, plan, Arc::new(Script(keys, Vec::new())));
        assert!((0..9).all(|_| rounds.deliver().is_empty()));
        let holder_count = rounds.host.machine.transaction_counts(rounds.host.now).holder_count;
        let (_, reply) = (0..9).find_map(|_| rounds.play().pop()).unwrap();
        refusal_in(&reply).is_none() && holder_count == 2
    });
}

#[test]
fn a_commit_whose_reply_is_lost_is_sent_until_it_is_answered_and_counts_once_r41() {
    assert_caught(&["a lost commit given up"], || {
        let mut rounds = Rounds::new();
        rounds.faults = vec![Reply::Refused(Refusal::Stopped), Reply::Unknown];
        rounds.begin(0, Script(vec![key_of(0), key_of(1)], vec![1, 1]));
        let play =
            |_| rounds.play().pop().map(|it| it.1).or_else(|| rounds.step(0, TxnEvent::Tick));
        let reply = (0..9).find_map(play).unwrap();
        let counts = rounds.host.machine.transaction_counts(rounds.host.now);
        refusal_in(&reply).is_none() && counts.commit_count == 1
    });
}

#[test]
fn the_commit_of_a_blocked_client_is_sent_for_110_seconds_r57() {
    for (is_blocked, lost_count, is_known) in
        [(false, 4, true), (false, 5, false), (true, 108, true), (true, 109, false)]
    {
        let mut rounds = Rounds::new();
        rounds.faults = vec![Reply::Unknown; lost_count];
        rounds.begin(0, Script(vec![key_of(0)], vec![1]));
        if is_blocked {
            rounds.mark_blocked(0);
        }
        // The second try is sent after two seconds, and then one each second.
        let play = |_| {
            let reply = rounds.play().pop().map(|it| it.1);
            rounds.host.now = rounds.host.now + ms(1000);
            reply.or_else(|| rounds.step(0, TxnEvent::Tick))
        };
        let reply = (0..600).find_map(play).unwrap();
        assert_eq!(reply != Reply::Unknown, is_known, "{is_blocked}, {lost_count}: {reply:?}");
    }
}

#[test]
fn a_lost_commit_is_not_repeated_after_its_server_was_paused_for_110_seconds_r24() {
    for is_blocked in [false, true] {
        for (seconds, is_repeated) in [(109, true), (110, false)] {
            let mut rounds = Rounds::new();
            rounds.faults = vec![Reply::Unknown];
            rounds.begin(0, Script(vec![key_of(0)], vec![1]));
            if is_blocked {
                rounds.mark_blocked(0);
            }
            while !rounds.faults.is_empty() {
                assert!(rounds.play().is_empty());
            }
            rounds.host.now = rounds.host.now + ms(seconds * 1000);
            let expected = if is_repeated { None } else { Some(Reply::Unknown) };
            assert_eq!(rounds.step(0, TxnEvent::Tick), expected, "{is_blocked}, {seconds}");
        }
    }
}

/// Lets clients repeatedly change two of four keys. Returns the number of commits of each client,
/// and the total number of attempts.
fn contend(client_count: usize) -> (Vec<usize>, usize) {
    let (mut rounds, mut rng) = (Rounds::new(), fastrand::Rng::with_seed(1));
    let mut begin = |rounds: &mut Rounds, client| {
        let keys = rng.choose_multiple(0..4, 2).into_iter().map(key_of).collect();
        rounds.begin(client, Script(keys, vec![1, 1]));
    };
    (0..client_count).for_each(|client| begin(&mut rounds, client));
    let mut commit_counts = vec![0; client_count];
    for _ in 0..1_500 {
        for (client, reply) in rounds.play() {
            assert_eq!(refusal_in(&reply), None);
            commit_counts[client] += 1;
            begin(&mut rounds, client);
        }
    }
    (commit_counts, rounds.attempts.len())
}

#[test]
fn sixteen_contending_clients_reach_half_the_throughput_of_one_and_share_it_fairly_r44() {
    let (alone_count, (counts, attempt_count)) = (contend(1).0[0], contend(16));
    let sum: usize = counts.iter().sum();
    let told = format!("{counts:?} in {attempt_count} attempts, and {alone_count} alone");
    assert!(alone_count > 0 && 2 * sum >= alone_count && attempt_count <= 2 * sum, "{told}");
    assert!(counts.iter().all(|count| 2 * 16 * count >= sum), "{told}");
}

/// Returns whether a script ends soon although one of its keys is written in every round.
fn ends_beside_writes(lens: Vec<usize>) -> bool {
    let mut rounds = Rounds::new();
    rounds.begin(0, Script(vec![key_of(0), key_of(1)], lens));
    (0..12).any(|_| {
        rounds.host.send(slot(1), &key_of(1), put(b"hot"));
        rounds.play().iter().any(|(_, reply)| refusal_in(reply).is_none())
    })
}

#[test]
fn a_key_that_is_written_all_the_time_starves_no_script_and_no_snapshot_r45() {
    assert!(ends_beside_writes(vec![1]) && ends_beside_writes(vec![1, 1]));
    assert_caught(&["a snapshot that never takes locks"], || ends_beside_writes(vec![]));
}
