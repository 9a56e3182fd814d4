//! Tests the locks that a transaction takes at a primary when it lists keys by pattern, and the
//! order in which its coordinator sends the steps (R193).

use std::sync::Arc;

use cluster::txn::{Answer, Commit, ListingLock, Lock, Pattern, Plan, Read, Step};
use cluster::{Compute, Epoch, ListState, Records, Slot, SlotId, SlotSet};

use crate::heard::assert_caught;
use crate::host::{B, Host, ME, held, put, slot};
use crate::reads::ms;
use crate::rounds::{Rounds, Script, key_of, refusal_in};
use crate::votes::{alone, ask, begin_term, lock, name, replicated, take};

/// Returns the step that locks all keys that contain `needle`. `number` is both the attempt's name
/// and its age.
fn lock_listing(number: u64, needle: &str, slot_count: usize) -> Step {
    let read = Read::default();
    let lock = Lock { name: name(number), age: number, lifetime_ms: 800, is_first: true, read };
    let pattern = Pattern { database: 0, needle: needle.as_bytes().into() };
    let slots = SlotSet::of_range(0..slot_count);
    Step::LockListing(lock, Box::new(ListingLock { pattern, slots }))
}

fn is_locked(host: &mut Host, number: u64) -> bool {
    ask(host, Step::CheckListings(name(number))) == Some(Answer::Yes)
}

#[test]
fn a_write_of_a_matching_key_waits_until_the_listing_ends_or_expires_r193() {
    assert_caught(&["a write passes a listing"], || {
        [Some(Step::Resolve(name(1), false)), None].into_iter().all(|end| {
            let mut host = alone();
            ask(&mut host, lock_listing(1, "lock:", 1));
            let has_waited = host.ask("lock:1", put(b"v")).is_none();
            let waiting = host.last_op();
            assert!(host.ask("other", put(b"v")).is_some());
            match end {
                Some(step) => take(&mut host, [step]),
                None => host.wait(ms(900)),
            }
            has_waited && host.reply(waiting).is_some() && !is_locked(&mut host, 1)
        })
    });
}

#[test]
fn the_older_of_a_listing_and_a_conflicting_lock_wins_in_either_order_r193() {
    let defects = ["a key locked under a listing", "a listing that passes the locks of keys"];
    let rivals = [|number| lock(number, "lock:1"), |number| lock_listing(number, "lock:", 1)];
    assert_caught(&defects, || {
        rivals.into_iter().all(|rival: fn(u64) -> Step| {
            let mut first = alone();
            ask(&mut first, lock_listing(2, "lock:", 1));
            let has_younger_waited = ask(&mut first, rival(3)).is_none();
            let has_older_won = ask(&mut first, rival(1)).is_some() && !is_locked(&mut first, 2);

            let mut second = alone();
            ask(&mut second, rival(1));
            let has_listing_waited = ask(&mut second, lock_listing(2, "lock:", 1)).is_none();
            let waiting = second.last_op();
            ask(&mut second, Step::Resolve(name(1), false));
            has_younger_waited
                && has_older_won
                && has_listing_waited
                && second.reply(waiting).is_some()
                && is_locked(&mut second, 2)
        })
    });
}

#[test]
fn a_listing_that_waits_for_an_older_lock_lets_no_younger_writer_pass_r193() {
    let mut host = alone();
    take(&mut host, [lock(1, "lock:1"), lock_listing(2, "lock:", 1)]);
    assert_eq!(ask(&mut host, lock(3, "lock:2")), None);
    assert_eq!(host.ask("lock:3", put(b"v")), None);
}

#[test]
fn a_write_that_waits_runs_between_two_listings_with_different_patterns_r193() {
    let mut host = alone();
    take(&mut host, [lock_listing(1, "", 1), lock_listing(2, "job:", 1)]);
    assert_eq!(host.ask("job:1", put(b"v")), None);
    let waiting = host.last_op();
    ask(&mut host, Step::Resolve(name(1), false));
    assert!(host.reply(waiting).is_some() && is_locked(&mut host, 2));
}

#[test]
fn a_locked_listing_waits_only_for_pending_writes_of_matching_keys_r193() {
    assert_caught(&["a locked listing passes pending records"], || {
        let states = ["lock:1", "other"].map(|key| {
            let mut host = replicated();
            host.ask(key, put(b"v"));
            ask(&mut host, lock_listing(1, "lock:", 1));
            let mark = host.machine.mark_list(host.now, slot(0), &host.storage).unwrap();
            host.machine.list_state(host.now, &mark)
        });
        states == [ListState::Waits, ListState::Ready]
    });
}

#[test]
fn a_listing_ends_with_the_term_of_any_of_its_slots_r193() {
    assert_caught(&["a listing locked across a new term"], || {
        let mut host = Rounds::new().host;
        ask(&mut host, lock_listing(1, "", 4));
        assert!(is_locked(&mut host, 1));
        for (epoch, primary) in [(2, B), (3, ME)] {
            let listed = Slot { term: Epoch(epoch), ..held(epoch, primary, &[], None) };
            host.change(vec![], vec![(slot(3), listed)]);
        }
        !is_locked(&mut host, 1)
    });
}

#[test]
fn a_home_slot_that_has_voted_cannot_commit_after_an_abort_or_a_new_term_r193() {
    let commits_after = |event: fn(&mut Host)| {
        let mut host = alone();
        take(&mut host, [lock(1, "k"), Step::Vote(name(1), slot(0), Vec::new())]);
        event(&mut host);
        let others = vec![slot(0)];
        let commit = Commit { name: name(1), request: None, others, edits: vec![], reply: None };
        ask(&mut host, Step::Commit(commit)) == Some(Answer::Yes)
    };
    assert!(commits_after(|host| {
        host.wait(ms(700));
        ask(host, Step::Renew(name(1)));
        host.wait(ms(700));
        assert_eq!(ask(host, Step::Decide(name(1))), Some(Answer::Undecided));
    }));
    assert_caught(&["a home's vote commits after a no"], || {
        !commits_after(begin_term)
            && !commits_after(|host| {
                host.wait(ms(800));
                assert_eq!(ask(host, Step::Decide(name(1))), Some(Answer::No));
                ask(host, Step::Renew(name(1)));
            })
    });
}

/// A request that locks the listing of each of these needles, and then runs a script.
#[derive(Debug)]
struct Lister(Vec<String>, Script);

impl Compute for Lister {
    fn byte_len(&self) -> usize {
        0
    }

    fn run(&self, slot: SlotId, key: &[u8], records: &mut dyn Records) -> Vec<u8> {
        for needle in &self.0 {
            _ = records.lock_listing(0, needle.as_bytes());
        }
        self.1.run(slot, key, records)
    }
}

/// Returns the steps for which a request with these listings waits.
fn steps_of(needles: Vec<String>, is_write: bool) -> Vec<Step> {
    let mut rounds = Rounds::new();
    let script = Script(vec![key_of(1)], if is_write { vec![1] } else { Vec::new() });
    let plan = Plan { keys: script.0.clone(), is_write, ..Plan::default() };
    rounds.begin_with(0, plan, Arc::new(Lister(needles, script)));
    let (_, reply) = (0..20).find_map(|_| rounds.play().pop()).unwrap();
    assert_eq!(refusal_in(&reply), None);
    rounds.waves.concat()
}

#[test]
fn listings_are_checked_after_the_vote_of_the_home_and_only_if_the_request_may_write_r193() {
    let kinds_of = |is_write| {
        let kind_of = |step: &Step| match step {
            Step::Look(_) => "look",
            Step::Lock(_) => "lock",
            Step::LockListing(..) => "listing",
            Step::Vote(..) => "vote",
            Step::CheckListings(_) => "check",
            Step::Commit(_) => "commit",
            _ => "other",
        };
        steps_of(vec!["a".to_owned()], is_write).iter().map(kind_of).collect::<Vec<_>>().join(" ")
    };
    assert_eq!(kinds_of(false), "look");
    let defects =
        ["a commit without a check of its listings", "listings checked before the home votes"];
    assert_caught(&defects, || kinds_of(true) == "lock listing vote check commit");
}

#[test]
fn an_attempt_locks_16_patterns_and_then_their_whole_database_r193() {
    let needles = (0..40).map(|number| format!("<{}>", number / 2)).collect();
    let needle_len = |step: &Step| match step {
        Step::LockListing(_, listing) => Some(listing.pattern.needle.len()),
        _ => None,
    };
    let lens: Vec<_> = steps_of(needles, true).iter().filter_map(needle_len).collect();
    assert_eq!((lens.len(), lens[15], lens[16]), (17, 4, 0));
}
