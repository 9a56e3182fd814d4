//! Tests the router of a connection, with scripted answers to its tries.

use std::sync::Arc;
use std::time::Duration;

use cluster::execution_paths::ExecutionPath;
use cluster::router::{
    Access, Grouping, Order, Place, Route, Router, RouterAction, RouterEvent, RouterView, Settings,
    Try, TryOutcome,
};
use cluster::txn::Step;
use cluster::{Ask, Compute, Durability, Records, Refusal, Reply, SlotId, Time, Update};

use crate::heard::assert_caught;
use crate::host::{B, C, Host, ME, held, slot};
use crate::votes::{alone, lock, name, take, vote};

/// A router at a server without slots. Keys with an even first letter are at B, the others at C.
struct RouterFixture {
    host: Host,
    router: Router,
    now: Time,
    /// The unanswered tries. The next field holds the replies, each with its `may_repeat`.
    tries: Vec<Try>,
    replies: Vec<(Reply, bool)>,
}

impl RouterFixture {
    /// Submits commands such as `"SET a, GET b"`.
    fn new(pipeline: &str) -> Self {
        Self::in_order(pipeline, Order::Total)
    }

    fn in_order(pipeline: &str, order: Order) -> Self {
        let host =
            Host::new(vec![(slot(0), held(1, B, &[], None)), (slot(1), held(1, C, &[], None))]);
        Self::at(host, pipeline, order)
    }

    fn at(host: Host, pipeline: &str, order: Order) -> Self {
        let mut router = Router::new(Settings { own: ME, is_standalone: false }, (7, 0));
        if order == Order::BySlot {
            router.order_by_slot();
        }
        let (now, tries, replies) = (Time(0), Vec::new(), Vec::new());
        let mut played = Self { host, router, now, tries, replies };
        played.submit(pipeline);
        played
    }

    fn submit(&mut self, pipeline: &str) {
        for (name, key) in pipeline.split(", ").filter_map(|command| command.split_once(' ')) {
            let route = Route {
                slot: slot(u16::from(key.as_bytes()[0] % 2)),
                key: Some(key.as_bytes()[0].into()),
                shape: name.as_bytes()[0].into(),
                access: if name == "GET" { Access::Read } else { Access::Write },
                may_run_long: name == "RUN",
                may_grow: !matches!(name, "GET" | "DEL" | "EXPIRE"),
                path: if name == "MSET" { ExecutionPath::Batch } else { ExecutionPath::ShortWrite },
                exit: None,
            };
            self.step(RouterEvent::Enqueue(route, Grouping::Never, Durability::Synced));
        }
        self.step(RouterEvent::Tick);
    }

    fn step(&mut self, event: RouterEvent) {
        let (view, mut actions) =
            (RouterView { map: self.host.machine.map(), well_at: Time(0) }, vec![]);
        self.router.step(self.now, event, view, &mut actions);
        for action in actions {
            match action {
                RouterAction::Try(new) => self.tries.push(new),
                RouterAction::Reply { reply, may_repeat } => self.replies.push((reply, may_repeat)),
                RouterAction::Claim(_) | RouterAction::WakeAt(_) => {}
                RouterAction::Group(_) => unreachable!("no command may join a group"),
            }
        }
    }

    /// Answers the tries of a round, lets a pause pass, and returns the tries.
    fn round(&mut self, answer: impl Fn(&Try) -> Reply) -> Vec<Try> {
        let tries = std::mem::take(&mut self.tries);
        for one in &tries {
            self.step(RouterEvent::Tried(one.id, TryOutcome::Replied(answer(one))));
        }
        self.now = self.now + Router::RETRY_PAUSE;
        self.step(RouterEvent::Tick);
        tries
    }

    /// Plays rounds until all commands are answered, and returns the number of tries in each.
    fn finish(&mut self, answer: impl Fn(&Try) -> Reply) -> Vec<usize> {
        let next = || (!self.router.is_idle()).then(|| self.round(&answer).len());
        std::iter::from_fn(next).take(20_000).collect()
    }
}

const REFUSED: Reply = Reply::Refused(Refusal::Stopped);

fn done(_: &Try) -> Reply {
    Reply::Updated { reply: Vec::new().into(), has_written: true }
}

#[test]
fn only_commands_of_one_slot_are_sent_together_r30() {
    let table: [(&str, &[usize]); 10] = [
        ("SET a, SET b, SET c", &[1, 1, 1]),
        ("GET a, GET b, GET c", &[1, 1, 1]),
        ("SET a, EXPIRE a, SET b, EXPIRE b", &[2, 2]),
        ("SET a, SET c, SET e, SET b, SET d", &[3, 2]),
        ("SET a, EXPIRE a, SET c, EXPIRE c", &[4]),
        ("GET a, GET c, SET c", &[3]),
        ("SET n, DEL l", &[1, 1]),
        ("GET a, GET c, SET e, GET g", &[2, 1, 1]),
        ("SET a, GET a, SET c", &[2, 1]),
        ("GET a, SET a, GET c, SET c", &[2, 2]),
    ];
    assert_caught(&["a run that overlaps the one before it", "a series across slots"], || {
        table.iter().all(|(pipeline, rounds)| RouterFixture::new(pipeline).finish(done) == *rounds)
    });
}

#[test]
fn the_parts_of_one_command_overlap_across_slots_and_the_next_commands_do_not_r30() {
    let mut played = RouterFixture::in_order("DEL a, DEL b, DEL c", Order::BySlot);
    assert_eq!(played.finish(done), [3]);
    played.submit("DEL a, DEL b, DEL c");
    assert_eq!(played.finish(done), [1, 1, 1]);
}

#[test]
fn a_refused_write_is_not_retried_after_a_later_write_of_its_slot_r30() {
    assert_caught(&["an overtaken command tried again"], || {
        ["SET a, SET a", "SET a, SET c"].into_iter().all(|pipeline| {
            let mut played = RouterFixture::new(pipeline);
            played.round(|one| if one.id.index == 0 { REFUSED } else { done(one) });
            played.tries.is_empty() && played.replies[0] == (REFUSED, false)
        })
    });
}

/// Returns `.` for each successful reply, `?` for each unknown outcome, and the reason of each
/// refusal.
fn failures(played: &RouterFixture) -> String {
    let word = |(reply, _): &(Reply, bool)| match reply {
        Reply::Refused(refusal) => format!("{refusal:?}"),
        Reply::Unknown => "?".to_owned(),
        _ => ".".to_owned(),
    };
    played.replies.iter().map(word).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_failed_write_halts_the_later_writes_of_its_pipeline_r183() {
    use Refusal::{FewCopies, Full, OldRequest, TooLarge};
    const WRITES: &str = "SET a, GET b, SET b, DEL d, MSET f";
    let table = [
        (WRITES, Reply::Refused(FewCopies), "FewCopies . FewCopies FewCopies FewCopies"),
        (WRITES, Reply::Refused(Full), "Full . Full . Full"),
        (WRITES, Reply::Refused(OldRequest), "OldRequest . . . ."),
        ("MSET a, DEL b", Reply::Refused(TooLarge), "TooLarge AfterFailure"),
        ("MSET a, GET b, DEL b", Reply::Unknown, "? . AfterFailure"),
        ("GET a, SET b", Reply::Refused(Refusal::Broken), "Broken ."),
    ];
    assert_caught(&["a write executed behind a failed one"], || {
        table.iter().all(|(pipeline, first, expected)| {
            let mut played = RouterFixture::new(pipeline);
            played.finish(|one| if one.id.index == 0 { first.clone() } else { done(one) });
            failures(&played) == *expected
        })
    });
}

#[test]
fn a_write_behind_a_failed_one_is_not_repeated_with_an_earlier_write_r183() {
    let mut played = RouterFixture::new("SET a, SET c, SET e, SET g");
    played.round(|one| match one.id.index {
        1 => Reply::Refused(Refusal::FewCopies),
        _ => REFUSED,
    });
    assert_eq!(played.finish(done), [1]);
    assert_eq!(failures(&played), ". FewCopies FewCopies FewCopies");
}

#[test]
fn a_halt_lasts_until_the_pipeline_ends_and_terminates_a_pipeline_that_keeps_going_r183() {
    let mut played = RouterFixture::new("SET a");
    played.finish(|_| Reply::Refused(Refusal::FewCopies));
    played.router.resume();
    played.submit("SET b, GET b");
    played.finish(done);
    played.now = played.now + Router::RETRY_MAX;
    played.submit("GET b");
    played.step(RouterEvent::PipelineEnded);
    played.submit("SET b");
    played.finish(done);
    assert_eq!(failures(&played), "FewCopies FewCopies . AfterFailure .");
}

#[test]
fn a_failed_part_halts_no_other_part_and_the_pipeline_only_if_its_command_fails_r183() {
    for (has_failed, expected) in [(false, "FewCopies . ."), (true, "FewCopies . FewCopies")] {
        let mut played = RouterFixture::in_order("DEL a, SET b", Order::BySlot);
        played.round(|_| Reply::Refused(Refusal::FewCopies));
        played.finish(done);
        played.router.end_command(has_failed);
        played.submit("SET d");
        played.finish(done);
        assert_eq!(failures(&played), expected);
    }
}

#[test]
fn a_deadline_ends_tries_that_are_refused_and_those_without_an_answer_r145() {
    const LIMIT: Duration = Duration::from_millis(100);
    let mut refused = RouterFixture::new("GET a");
    refused.router.set_deadline(Time(0) + LIMIT);
    assert_eq!(refused.finish(|_| REFUSED).len(), 11, "one try for each pause");

    let mut silent = RouterFixture::new("GET a");
    silent.router.set_deadline(Time(0) + LIMIT);
    for (waited, is_over) in [(LIMIT / 2, false), (LIMIT, true)] {
        silent.now = Time(0) + waited;
        silent.step(RouterEvent::Tick);
        assert_eq!(silent.router.is_idle(), is_over);
    }
}

#[test]
fn a_read_between_two_lost_writes_of_its_key_is_not_repeated_r30() {
    let mut played = RouterFixture::new("SET a, GET a, SET a");
    let read = Reply::Updated { reply: Vec::new().into(), has_written: false };
    played.round(|one| if one.id.index == 1 { read.clone() } else { Reply::Unknown });
    assert_eq!(played.finish(done), [2], "it could see the write behind it");
    assert_eq!(played.replies[1], (REFUSED, false));
}

#[test]
fn all_reads_of_a_slot_go_to_the_primary_if_the_replica_has_refused_one_r30() {
    assert_caught(&["reads of one key tried at two places"], || {
        let host = Host::new(vec![(slot(1), held(1, C, &[ME], None))]);
        let mut played = RouterFixture::at(host, "GET a, GET c, GET a", Order::Total);
        let first =
            played.round(|one| if one.id.index == 0 { REFUSED } else { Reply::Value(None) });
        assert!(first.iter().all(|one| one.place == Place::Replica));
        let again: Vec<_> = played.tries.iter().map(|one| (one.id.index, one.place)).collect();
        again == [0, 1, 2].map(|index| (index, Place::Primary(C)))
    });
}

/// A `GET` that runs as an update, as it does while its slot has no permit.
#[derive(Debug)]
struct Get;

impl Compute for Get {
    fn byte_len(&self) -> usize {
        0
    }

    fn run(&self, slot: SlotId, key: &[u8], records: &mut dyn Records) -> Vec<u8> {
        records.read(slot, key, &mut |_| {}).ok();
        Vec::new()
    }

    fn is_retry(&self) -> bool {
        false
    }
}

#[test]
fn a_read_of_another_key_does_not_pass_one_that_waits_for_a_vote_r30() {
    assert_caught(&["a read that passes a waiting read"], || {
        let mut host = alone();
        take(&mut host, [lock(1, "voted"), vote(1, "voted")]);
        let get = || Ask::Update { update: Update(Arc::new(Get)), request: None };
        let reads = [&b"voted"[..], b"other"].map(|key| host.send(slot(0), key, get()));
        let have_waited = reads.iter().all(|op| host.reply(*op).is_none());
        take(&mut host, [Step::Resolve(name(1), true)]);
        have_waited && reads.iter().all(|op| matches!(host.reply(*op), Some(Reply::Updated { .. })))
    });
}

#[test]
fn a_lost_write_keeps_its_number_and_a_refused_one_gets_a_new_one_r24() {
    assert_caught(&["a lost write sent with a new number"], || {
        let mut played = RouterFixture::in_order("INCR a, INCR b", Order::BySlot);
        played.round(|one| if one.id.index == 0 { Reply::Unknown } else { REFUSED });
        let again: Vec<_> = played.tries.iter().map(|one| (one.request, one.is_retry)).collect();
        again == [(Some((7, 127)), true), (Some((7, 255)), false)]
    });
}

#[test]
fn a_pipeline_may_be_repeated_only_if_none_of_its_writes_was_executed_r31() {
    let at_b_only = |one: &Try| if one.place == Place::Primary(B) { done(one) } else { REFUSED };
    let refusals = |pipeline: &str| {
        let mut played = RouterFixture::new(pipeline);
        played.finish(at_b_only);
        let refused = played.replies.iter().filter(|(reply, _)| *reply == REFUSED);
        refused.map(|(_, may_repeat)| *may_repeat).collect::<Vec<_>>()
    };
    assert_eq!(refusals("SET a, INCR b"), [true, true], "the second is not tried");
    assert_eq!(refusals("INCR a, INCR b"), [true, true], "nor if it is the same command");
    assert_caught(&["a pipeline called repeatable after a write"], || {
        refusals("SET b, INCR a") == [false]
    });
}

#[test]
fn a_pipeline_has_one_time_limit_however_many_runs_it_has_r31() {
    let mut played = RouterFixture::new("SET a, DEL c, INCR e, GET g");
    played.finish(|_| REFUSED);
    assert_eq!(played.replies.len(), 4);
    assert!(played.now.since(Time(0)) <= Router::RETRY_MAX + Router::RETRY_PAUSE);
}

#[test]
fn a_script_that_is_refused_after_a_long_try_ends_its_pipeline_which_may_be_repeated_r31() {
    let mut played = RouterFixture::new("RUN a, SET b");
    played.now = played.now + Router::RETRY_MAX * 3 / 4;
    assert_eq!(played.finish(|_| REFUSED), [1]);
    assert_eq!(played.replies, [(REFUSED, true), (REFUSED, true)]);
}

#[test]
fn a_write_whose_try_was_lost_is_never_reported_as_refused_r11() {
    let mut played = RouterFixture::new("INCR a");
    played.round(|_| Reply::Unknown);
    played.finish(|_| REFUSED);
    assert_eq!(played.replies, [(Reply::Unknown, false)]);
}

#[test]
fn a_client_waits_a_minute_for_a_long_transaction_and_asks_ten_times_a_second_r61() {
    assert_caught(&["a client refused for a long transaction"], || {
        let mut played = RouterFixture::new("SET a");
        let try_count: usize = played.finish(|_| Reply::Refused(Refusal::Occupied)).iter().sum();
        assert_eq!(played.replies, [(Reply::Refused(Refusal::Occupied), true)]);
        (60..65).contains(&played.now.since(Time(0)).as_secs()) && try_count < 700
    });
}

#[test]
fn the_try_of_a_blocked_client_ends_soon_unless_a_pop_may_have_been_executed_r57() {
    for (pipeline, reply, round_counts) in [
        ("GET a, GET b, GET c, GET d", REFUSED, 40..43),
        ("POP a", REFUSED, 40..43),
        ("POP a", Reply::Refused(Refusal::Occupied), 40..43),
        ("POP a", Reply::Unknown, 11_000..11_003),
    ] {
        let mut played = RouterFixture::new(pipeline);
        played.router.shorten_time_limit();
        let round_count = played.finish(|_| reply.clone()).len();
        assert!(round_counts.contains(&round_count), "{pipeline}, {reply:?}: {round_count}");
    }
}

#[test]
fn the_pop_of_a_blocked_client_is_tried_again_after_a_long_try_r57() {
    let mut played = RouterFixture::new("RUN a");
    played.router.shorten_time_limit();
    played.now = played.now + Router::RETRY_MAX * 2;
    played.round(|_| Reply::Unknown);
    assert_eq!(played.finish(done), [1]);
    assert!(matches!(played.replies[..], [(Reply::Updated { .. }, _)]));
}

#[test]
fn a_pop_is_repeated_through_any_refusal_for_as_long_as_it_is_remembered_r57() {
    let defects = ["a pop given up after half a minute", "a pop repeated after it is forgotten"];
    assert_caught(&defects, || {
        [Refusal::Stopped, Refusal::Occupied, Refusal::FewCopies, Refusal::Full].into_iter().all(
            |refusal| {
                let mut played = RouterFixture::new("POP a");
                played.router.shorten_time_limit();
                // The time counts from the first try, however late the loss of that try is noticed.
                played.now = played.now + Duration::from_secs(25);
                played.round(|_| Reply::Unknown);
                played.finish(|_| Reply::Refused(refusal));
                played.replies == [(Reply::Unknown, false)]
                    && played.now.since(Time(0)).as_secs() == 110
            },
        )
    });
}

#[test]
fn a_lost_write_is_not_repeated_after_its_server_was_paused_for_110_seconds_r24() {
    for is_pop in [false, true] {
        for (seconds, is_repeated) in [(109, true), (110, false)] {
            let mut played = RouterFixture::new("POP a");
            if is_pop {
                played.router.shorten_time_limit();
            }
            let tried = played.tries.pop().unwrap();
            played.step(RouterEvent::Tried(tried.id, TryOutcome::Replied(Reply::Unknown)));
            played.now = played.now + Duration::from_secs(seconds);
            played.step(RouterEvent::Tick);
            assert_eq!(played.tries.len(), usize::from(is_repeated), "{is_pop}, {seconds}");
            assert_eq!(played.replies == [(Reply::Unknown, false)], !is_repeated);
        }
    }
}

#[test]
fn a_script_that_asks_for_a_batch_or_for_memory_after_a_long_try_is_not_refused_r31() {
    let mut played = RouterFixture::new("RUN a");
    let needs_batch = TryOutcome::Replied(Reply::Refused(Refusal::NeedsLocks));
    for outcome in [needs_batch, TryOutcome::Large(1 << 20), TryOutcome::Large(8 << 20)] {
        played.now = played.now + Router::RETRY_MAX * 2;
        let tried = played.tries.pop().unwrap();
        played.step(RouterEvent::Tried(tried.id, outcome));
        played.step(RouterEvent::Claimed);
    }
    assert_eq!(played.finish(done), [1]);
    assert!(matches!(played.replies[..], [(Reply::Updated { .. }, _)]));
}

#[test]
fn a_write_lets_blocked_clients_go_first_for_a_second_r90() {
    assert_caught(&["a hold without a limit"], || {
        let mut played = RouterFixture::new("MSET a");
        let rounds = played.finish(|it| {
            if it.ignores_waits { done(it) } else { Reply::Refused(Refusal::Occupied) }
        });
        (100..115).contains(&rounds.len())
    });
}
