//! Tests which requests join a commit group, which leave it, and which a router offers for grouping
//! (R66 to R68).

use cluster::Durability;
use cluster::execution_paths::batch::{
    BatchMember, BatchTime, ConnectionMembers, Footprint, Group, MEMBER_COUNT_MAX, Progress,
    Registry,
};
use cluster::execution_paths::{Allowance, Budget, CallHistory, CallKind, ExecutionPath, Exit};
use cluster::router::{
    Access, Candidates, Grouped, Grouping, Rest, Route, Router, RouterAction, RouterEvent,
    RouterView, Settings, TryOutcome,
};
use cluster::txn::Plan;
use cluster::{Current, Entry, NewState, Records, Refusal, Reply, SlotId, Time};
use hashring::Ring;

use crate::heard::assert_caught;
use crate::host::{B, Host, ME, held, slot};

/// A group member of `len` bytes that writes `count` values of that length.
#[derive(Clone, Copy, Debug, Default)]
struct Writer {
    count: usize,
    len: usize,
    reply_len: usize,
    /// The reason why the member sends a request to the servers, if it sends one.
    asks: Option<Exit>,
}

const SMALL: Writer = Writer { count: 1, len: 1, reply_len: 1, asks: None };

const IN_CLUSTER: Settings = Settings { own: ME, is_standalone: false };
const STANDALONE: Settings = Settings { is_standalone: true, ..IN_CLUSTER };

const TRANSACTION: Candidates = Candidates {
    indexes: 0..1,
    is_group: false,
    is_snapshot: false,
    is_blocked: false,
    request: None,
};

impl BatchMember for Writer {
    fn byte_len(&self) -> usize {
        self.len
    }

    fn is_abandoned(&self) -> bool {
        false
    }

    fn fix_time(&mut self, _: BatchTime) {}

    fn run(&self, records: &mut dyn Records) -> Vec<u8> {
        if let Some(why) = self.asks {
            _ = records.ask_servers(why, &mut || ());
        }
        for _ in 0..self.count {
            let state = NewState::Value { value: vec![0; self.len], expires_at_ms: None };
            records.write(slot(0), b"q", state);
        }
        vec![0; self.reply_len]
    }
}

/// A `Records` without any keys, which counts the writes to it.
struct Counted(usize);

impl Records for Counted {
    fn slot_of(&self, _: &[u8]) -> SlotId {
        slot(0)
    }

    fn read(
        &mut self,
        _: SlotId,
        _: &[u8],
        look: &mut dyn FnMut(Option<Current<'_>>),
    ) -> Result<(), Refusal> {
        look(None);
        Ok(())
    }

    fn newest(&mut self, _: SlotId, _: &[u8], _: u64) -> Result<Option<Entry>, Refusal> {
        Ok(None)
    }

    fn write(&mut self, _: SlotId, _: &[u8], _: NewState) {
        self.0 += 1;
    }

    fn ask_servers(&mut self, _: Exit, _: &mut dyn FnMut()) -> Result<(), Refusal> {
        Ok(())
    }
}

/// Returns a footprint with one key for each letter of `keys`.
fn footprint(keys: &str) -> Footprint {
    let plan = Plan { keys: keys.bytes().map(|key| [key].into()).collect(), ..Plan::default() };
    Footprint::new(CallKind::of(0, &plan.keys), plan, &CallHistory::default())
}

fn party(keys: &'static str, member: Writer) -> ConnectionMembers<&'static str> {
    let mut party = ConnectionMembers::new(keys);
    party.push(Box::new(member), footprint(keys));
    party
}

fn wakes_nobody(leader: &&str) {
    panic!("{leader} is woken");
}

#[test]
fn requests_wait_only_for_those_that_share_a_key_and_then_form_one_group_r66() {
    let mut registry = Registry::new(IN_CLUSTER);
    let first = registry.try_ungrouped(&TRANSACTION, &[b"a", b"q"]).unwrap();
    assert!(registry.try_ungrouped(&TRANSACTION, &[b"x", b"y"]).is_some());
    assert_eq!(registry.try_ungrouped(&TRANSACTION, &[b"q"]), None);
    let lead = registry.join(party("aq", SMALL), wakes_nobody).unwrap();
    assert!(lead.must_wait);
    assert_eq!(registry.join(party("qr", SMALL), wakes_nobody), None);
    let mut woken = Vec::new();
    registry.end(first, |leader| woken.push(*leader));
    assert_eq!(woken, ["aq"]);
    assert_eq!(
        registry.join(party("q", SMALL), wakes_nobody),
        None,
        "it takes members until it has its lock"
    );
    assert_eq!(registry.close(lead.id).len(), 3);
    registry.end(lead.id, |_| unreachable!());

    // The key that all members have shared stays hot, so its requests keep being grouped until only
    // one group uses it.
    assert_eq!(registry.try_ungrouped(&TRANSACTION, &[b"a", b"q"]), None);
    let lead = registry.join(party("aq", SMALL), wakes_nobody).unwrap();
    assert_eq!((lead.hot_key.as_deref(), lead.must_wait), (Some(&b"q"[..]), false));
    registry.close(lead.id);
    registry.end(lead.id, |_| unreachable!());
    assert!(registry.try_ungrouped(&TRANSACTION, &[b"a", b"q"]).is_some());
}

#[test]
fn a_leader_with_eight_requests_of_one_slot_does_not_wait_for_its_predecessor_r148() {
    for (keys, count, must_wait) in [("q", 7, true), ("q", 8, false), ("aq", 8, true)] {
        let mut registry = Registry::new(IN_CLUSTER);
        registry.try_ungrouped(&TRANSACTION, &[b"q"]).unwrap();
        let mut joined = ConnectionMembers::new(keys);
        for _ in 0..count {
            joined.push(Box::new(SMALL), footprint(keys));
        }
        let lead = registry.join(joined, wakes_nobody).unwrap();
        assert_eq!(lead.must_wait, must_wait, "{count} of {keys}");
    }
}

#[test]
fn the_eighth_member_wakes_the_leader_once_unless_the_commit_needs_votes_r148() {
    for (settings, keys, waking) in [
        (IN_CLUSTER, "q", vec![(8, "qq")]),
        (IN_CLUSTER, "aq", vec![]),
        (STANDALONE, "aq", vec![(8, "qq")]),
    ] {
        let mut registry = Registry::new(settings);
        registry.try_ungrouped(&TRANSACTION, &[b"q"]).unwrap();
        assert!(registry.join(party("qq", SMALL), wakes_nobody).unwrap().must_wait);
        let mut woken = Vec::new();
        for count in 2..=10 {
            let lead = registry.join(party(keys, SMALL), |leader| woken.push((count, *leader)));
            assert_eq!(lead, None);
        }
        assert_eq!(woken, waking, "{keys} with {settings:?}");
    }
}

#[test]
fn a_group_takes_512_members_or_a_mebibyte_and_not_one_more_r66() {
    for (count, len) in [(MEMBER_COUNT_MAX, 0), (4, 256 << 10)] {
        let mut registry = Registry::new(IN_CLUSTER);
        let leads =
            (0..count).filter_map(|_| registry.join(party("q", Writer { len, ..SMALL }), |_| ()));
        assert_eq!(leads.count(), 1);
        assert!(registry.join(party("q", SMALL), wakes_nobody).unwrap().must_wait);
    }
}

/// Runs these connections' requests as a group, and returns the group. Asserts that the group
/// writes its key once, however many members have written it.
fn ran(parties: Vec<ConnectionMembers<&'static str>>) -> Group<&'static str> {
    let mut group = Group::new(None, Budget::USUAL, Time(0));
    group.admit(parties);
    let mut records = Counted(0);
    group.run(&mut records, &|| Time(0));
    assert_eq!(records.0, 1);
    group
}

/// Returns, for each connection, why its only member has left the group, or `None` if the member
/// has a reply.
fn exits(group: Group<&str>) -> Vec<Option<Rest>> {
    group.finish().map(|(_, it)| it.replies.is_empty().then_some(it.rest)).collect()
}

#[test]
fn a_member_stays_in_its_group_at_each_limit_and_leaves_one_past_it_r67() {
    let Budget { shared, shared_reply_len: reply_len, batch_len: group_len, .. } = Budget::USUAL;
    let Allowance { record_count: access_count, records_len: member_len, .. } = shared;
    for (member, expected) in [
        (Writer { count: access_count, ..SMALL }, [None, None]),
        (Writer { count: access_count + 1, ..SMALL }, [Some(Rest::NeverGrouped), None]),
        (Writer { reply_len, ..SMALL }, [None, None]),
        (Writer { reply_len: reply_len + 1, ..SMALL }, [Some(Rest::NeverGrouped), None]),
        // The member's key and reply take one byte each.
        (Writer { len: group_len - 2, ..SMALL }, [None, None]),
        (Writer { len: member_len - 1, ..SMALL }, [None, Some(Rest::NextGroup)]),
        (Writer { len: member_len, ..SMALL }, [Some(Rest::NeverGrouped), None]),
    ] {
        assert_eq!(exits(ran(vec![party("q", member), party("q", SMALL)])), expected, "{member:?}");
    }
}

#[test]
fn the_replies_of_a_connection_s_members_keep_to_its_quota_r78() {
    let finish = |reply_len| {
        let mut joined = party("q", Writer { reply_len, ..SMALL });
        for _ in 0..9 {
            joined.push(Box::new(Writer { reply_len, ..SMALL }), footprint("q"));
        }
        joined.limit_replies(1000);
        let (_, grouped) = ran(vec![joined, party("q", SMALL)]).finish().next().unwrap();
        (grouped.replies.len(), grouped.rest)
    };
    assert_eq!(finish(100).0, 10);
    assert_eq!(finish(400), (3, Rest::NextGroup));
    assert_eq!(finish(1000), (1, Rest::NextGroup));
    assert_eq!(finish(1001), (0, Rest::NeverGrouped));
}

#[test]
fn a_member_that_lists_keys_leaves_and_one_that_counts_subscribers_stays_r88() {
    assert_caught(&["a listing in a shared batch"], || {
        let parties = [Exit::Subscribers, Exit::Listing]
            .map(|why| party("q", Writer { asks: Some(why), ..SMALL }));
        exits(ran(parties.into())) == [None, Some(Rest::Left(Exit::Listing))]
    });
}

#[test]
fn a_batch_remembers_whether_the_last_call_would_have_fitted_into_a_short_write_r87() {
    assert_caught(&["an exit that is not remembered"], || {
        let host = Host::new(Vec::new());
        let mut history = CallHistory::default();
        let done =
            TryOutcome::Replied(Reply::Updated { reply: Vec::new().into(), has_written: true });
        [Some(Exit::Subscribers), None].into_iter().all(|asks| {
            let mut group = ran(vec![party("q", Writer { asks, ..SMALL })]);
            group.take_outcome(Time(0), &done, &[], host.machine.map().ring(), &mut history);
            history.exit_of(0) == asks
        })
    });
}

/// Ends the transaction of a group with `reply`, which comes from the slot of the key `a`. The
/// group consists of a writer of that key and a reader.
fn ended_by(reply: Reply) -> (Progress, Group<&'static str>) {
    let mut group = ran(vec![party("aq", SMALL), party("q", Writer { count: 0, ..SMALL })]);
    let host = Host::new(Vec::new());
    let ring: &Ring = host.machine.map().ring();
    let failed = [ring.slot_of(record_names::token_of(b"a"))];
    let outcome = TryOutcome::Replied(reply);
    (group.take_outcome(Time(0), &outcome, &failed, ring, &mut CallHistory::default()), group)
}

#[test]
fn only_the_members_that_need_an_unavailable_or_full_slot_leave_r67() {
    let defects = [
        "a slot that refuses the members of others",
        "a reading member answered without the commit",
    ];
    for (refusal, rest) in
        [(Refusal::Stopped, Rest::Refused(Refusal::Stopped)), (Refusal::Full, Rest::NeverGrouped)]
    {
        assert_caught(&defects, || {
            let (progress, group) = ended_by(Reply::Refused(refusal));
            progress == Progress::TryAgain && exits(group) == [Some(rest), None]
        });
    }
}

#[test]
fn an_unknown_commit_outcome_is_reported_to_all_group_members_r67() {
    let defects =
        ["members that leave after the commit is sent", "an outcome unknown only to writers"];
    assert_caught(&defects, || {
        let (progress, group) = ended_by(Reply::Unknown);
        progress == Progress::Ended && group.finish().all(|(_, it)| it.replies == [Reply::Unknown])
    });
}

/// A router at a server that has a copy of slot 0, and none of slot 1.
struct Offering {
    host: Host,
    router: Router,
    now: Time,
}

impl Offering {
    /// Submits commands such as `"SET a, PUSH b"`. Keys with an even letter are in slot 0.
    fn new(pipeline: &str) -> Self {
        Self::with_durability(pipeline, Durability::Synced)
    }

    fn with_durability(pipeline: &str, durability: Durability) -> Self {
        let slots = vec![(slot(0), held(1, B, &[ME], None)), (slot(1), held(1, B, &[], None))];
        let host = Host::new(slots);
        let settings = Settings { own: ME, is_standalone: false };
        let mut it = Self { host, router: Router::new(settings, (7, 0)), now: Time(0) };
        for (name, key) in pipeline.split(", ").filter_map(|command| command.split_once(' ')) {
            it.step(RouterEvent::Enqueue(
                Route {
                    slot: slot(u16::from(key.as_bytes()[0] % 2)),
                    key: Some(key.as_bytes()[0].into()),
                    shape: name.as_bytes()[0].into(),
                    access: if matches!(name, "GET" | "TTL") {
                        Access::Read
                    } else {
                        Access::Write
                    },
                    may_run_long: matches!(name, "PUSH" | "MULTI"),
                    may_grow: !matches!(name, "GET" | "TTL"),
                    path: if name == "MULTI" {
                        ExecutionPath::Batch
                    } else {
                        ExecutionPath::ShortWrite
                    },
                    exit: None,
                },
                match name {
                    "TTL" => Grouping::Peek,
                    "APPEND" => Grouping::Edit,
                    _ => Grouping::Allowed,
                },
                durability,
            ));
        }
        it
    }

    /// Steps the router, and returns its first action.
    fn step(&mut self, event: RouterEvent) -> Option<RouterAction> {
        let mut actions = Vec::new();
        let view = RouterView { map: self.host.machine.map(), well_at: Time(0) };
        self.router.step(self.now, event, view, &mut actions);
        self.now = self.now + Router::RETRY_PAUSE;
        actions.into_iter().next()
    }
}

#[test]
fn commands_are_offered_for_grouping_if_that_saves_syncs_or_pages_r68() {
    let runs_of = |count| "SET a, ".repeat(count) + &"DEL b, ".repeat(64) + &"INCR c, ".repeat(63);
    for (pipeline, expected) in [
        ("SET b", None),
        ("SET a, DEL b, GET c", None),
        ("SET a, DEL b, INCR c, GET a", Some((4, true))),
        (&runs_of(64), Some((191, true))),
        (&(runs_of(64) + "INCR c"), None),
        ("MULTI a", Some((1, false))),
        ("MULTI a, MULTI a", Some((2, true))),
        ("PUSH b, PUSH b", None),
        ("PUSH a", None),
        ("PUSH b, PUSH a", None),
        ("SET a, SET b", None),
        ("SET a, SET b, SET c", Some((3, true))),
        ("SET a, SET c, SET e", None),
        ("SET a, DEL c", Some((2, true))),
        (
            &("SET a, SET b, SET c, ".to_owned() + &"GET b, GET a, ".repeat(10) + "GET b"),
            Some((24, true)),
        ),
        (&("SET a, SET b, SET c, ".to_owned() + &"GET b, GET a, ".repeat(11)), None),
    ] {
        let offer = match Offering::new(pipeline).step(RouterEvent::Tick) {
            Some(RouterAction::Group(offer)) => Some((offer.indexes.len(), offer.is_group)),
            _ => None,
        };
        assert_eq!(offer, expected, "{pipeline}");
    }
}

#[test]
fn relaxed_writes_share_no_commit_that_needs_votes_r68() {
    for (pipeline, expected) in [
        ("SET a, SET b, SET c, SET d", None),
        ("APPEND a, APPEND b, APPEND a, APPEND b, APPEND a", None),
        ("APPEND a, APPEND a, APPEND a, APPEND a, SET b", Some(4)),
        ("SET a, DEL c, SET b", Some(2)),
        // These commands need votes anyway, so they are grouped.
        ("SET a, MULTI b, MULTI c", Some(3)),
    ] {
        let mut it = Offering::with_durability(pipeline, Durability::Relaxed(0));
        let count = match it.step(RouterEvent::Tick) {
            Some(RouterAction::Group(offer)) => Some(offer.indexes.len()),
            _ => None,
        };
        assert_eq!(count, expected, "{pipeline}");
    }
}

#[test]
fn reads_are_a_snapshot_if_that_saves_round_trips_r151() {
    for (pipeline, expected) in [
        ("GET a, GET b, GET c, GET d", None),
        ("GET a, GET b, GET c, GET d, GET e", Some(5)),
        ("GET a, GET c, GET e, GET g", None),
        ("GET a, GET b, GET c, GET d, GET e, SET f, GET g", Some(5)),
        ("GET a, TTL a, GET b, GET c, GET d, GET e, TTL e, TTL f, GET g", Some(7)),
        ("TTL a, GET a, GET b, GET c, GET d, TTL e, GET e", Some(7)),
        ("TTL a, TTL b, TTL c, TTL d, TTL e", None),
    ] {
        let count = match Offering::new(pipeline).step(RouterEvent::Tick) {
            Some(RouterAction::Group(offer)) if offer.is_snapshot => Some(offer.indexes.len()),
            _ => None,
        };
        assert_eq!(count, expected, "{pipeline}");
    }
}

#[test]
fn a_write_whose_reply_was_lost_is_retried_at_its_primary_r68() {
    assert_caught(&["a lost write in a group"], || {
        // These two writes are worth grouping, even after the first is lost.
        let mut it = Offering::new("SET a, DEL c");
        it.step(RouterEvent::Tick);
        let alone = RouterEvent::Grouped(Grouped { replies: Vec::new(), rest: Rest::Ungrouped });
        let Some(RouterAction::Try(first)) = it.step(alone) else { panic!("it is not tried") };
        it.step(RouterEvent::Tried(first.id, TryOutcome::Replied(Reply::Unknown)));
        matches!(it.step(RouterEvent::Tick), Some(RouterAction::Try(again)) if again.request == first.request)
    });
}

#[test]
fn a_pipeline_may_be_repeated_only_if_no_member_has_written_r67() {
    let may_repeat = |has_written| {
        let mut it = Offering::new("MULTI a, MULTI b");
        it.step(RouterEvent::Tick);
        let rest = Rest::Refused(Refusal::Stopped);
        let replies = vec![Reply::Updated { reply: Vec::new().into(), has_written }];
        it.step(RouterEvent::Grouped(Grouped { replies, rest }));
        it.now = it.now + Router::RETRY_MAX;
        match it.step(RouterEvent::Grouped(Grouped { replies: Vec::new(), rest })) {
            Some(RouterAction::Reply { reply: Reply::Refused(_), may_repeat }) => may_repeat,
            other => panic!("{other:?}"),
        }
    };
    assert_caught(&["TRYAGAIN after a group has written"], || {
        may_repeat(false) && !may_repeat(true)
    });
}

#[test]
fn a_pipeline_must_not_be_repeated_once_a_group_has_executed_a_write_of_it_r31() {
    assert_caught(&["TRYAGAIN after a group has written"], || {
        let mut it = Offering::new("MULTI a, MULTI b");
        it.step(RouterEvent::Tick);
        let replies = vec![Reply::Updated { reply: Vec::new().into(), has_written: true }];
        it.step(RouterEvent::Grouped(Grouped { replies, rest: Rest::NextGroup }));
        loop {
            let refused = Grouped { replies: Vec::new(), rest: Rest::Refused(Refusal::Stopped) };
            if let Some(RouterAction::Reply { may_repeat, .. }) =
                it.step(RouterEvent::Grouped(refused))
            {
                return !may_repeat;
            }
            it.step(RouterEvent::Tick);
        }
    });
}
