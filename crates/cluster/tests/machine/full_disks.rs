//! Tests that a full disk accepts drains (requests that may use its reserve, such as pops) up to a
//! quota, and refuses writes that add data (R65).

use std::sync::Arc;
use std::time::Duration;

use cluster::txn::{Commit, Name, Step, Wire as _};
use cluster::{Ask, Compute, Link, NewState, Purpose, Records, Refusal, Reply, SlotId, Update};

use crate::heard::assert_caught;
use crate::host::{B, Host, put};
use crate::reads::unleased;

const VALUE_LEN: usize = 1000;
/// A quota that is enough for one change.
const SHARE: Option<u64> = Some(1500);
const DRAIN: Change = Change { len: VALUE_LEN + 1, purpose: Purpose::Drain };

/// An update that sets its key to a value of `len` bytes.
#[derive(Clone, Copy, Debug)]
struct Change {
    len: usize,
    purpose: Purpose,
}

impl Compute for Change {
    fn byte_len(&self) -> usize {
        self.len
    }

    fn run(&self, slot: SlotId, key: &[u8], records: &mut dyn Records) -> Vec<u8> {
        if self.purpose == Purpose::Drain {
            records.mark_as_drain();
        }
        records.write(slot, key, NewState::Value { value: vec![0; self.len], expires_at_ms: None });
        b"element".into()
    }

    fn reply_until_ms(&self) -> Option<u64> {
        Some(u64::MAX)
    }
}

/// Returns a primary with the key `k`, and the link of its replica.
fn primary() -> (Host, Link) {
    let (mut host, link) = unleased();
    host.echo(link);
    host.ask("k", put(&[0; VALUE_LEN]));
    host.ack(host.out(B));
    (host, link)
}

fn fill(host: &mut Host) {
    host.storage.is_low = true;
    host.storage.drain_len = SHARE;
}

fn reply_to(host: &mut Host, key: &str, change: Change, request: Option<(u64, u64)>) -> Reply {
    host.ask(key, Ask::Update { update: Update(Arc::new(change)), request });
    host.ack(host.out(B));
    host.last_reply().unwrap()
}

fn execute(host: &mut Host, key: &str, change: Change) -> Result<(), Refusal> {
    match reply_to(host, key, change, None) {
        Reply::Updated { has_written: true, .. } => Ok(()),
        Reply::Refused(refusal) => Err(refusal),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_full_disk_takes_drains_and_overwrites_that_do_not_grow_r65() {
    let plain = |len| Change { len, purpose: Purpose::Any };
    let table = [
        ("new", DRAIN, Ok(())),
        ("k", plain(VALUE_LEN), Ok(())),
        ("k", plain(VALUE_LEN + 1), Err(Refusal::Full)),
        ("new", plain(0), Err(Refusal::Full)),
    ];
    assert_caught(&["a push taken for a drain"], || {
        table.into_iter().all(|(key, change, expected)| {
            let (mut host, _) = primary();
            fill(&mut host);
            execute(&mut host, key, change) == expected
        })
    });
}

#[test]
fn a_repeated_drain_gets_its_first_reply_r65() {
    let (mut host, _) = primary();
    fill(&mut host);
    let first = reply_to(&mut host, "k", DRAIN, Some((7, 127)));
    assert_eq!(first, Reply::Updated { reply: b"element"[..].into(), has_written: true });
    host.storage.drain_len = Some(0);
    assert_eq!(reply_to(&mut host, "k", DRAIN, Some((7, 127))), first);
}

#[test]
fn a_full_replica_is_sent_no_more_than_its_last_lease_renewal_allows_r65() {
    assert_caught(&["a drain ignores the disks of replicas"], || {
        let (mut host, link) = primary();
        host.peers_drain_len = SHARE;
        (0..2).all(|_| {
            host.echo(link);
            execute(&mut host, "k", DRAIN).is_ok()
                && execute(&mut host, "k", DRAIN) == Err(Refusal::Occupied)
        })
    });
}

#[test]
fn drains_wait_ten_seconds_for_merges_and_are_then_refused_until_one_fits_r65() {
    assert_caught(&["a drain refused at once"], || {
        let (mut host, link) = primary();
        fill(&mut host);
        let steps = [
            (0, Some(0), Err(Refusal::Occupied)),
            (99, Some(0), Err(Refusal::Occupied)),
            (1, Some(0), Err(Refusal::Full)),
            (0, SHARE, Ok(())),
            (0, Some(0), Err(Refusal::Occupied)),
        ];
        steps.into_iter().all(|(beacon_count, drain_len, expected)| {
            for _ in 0..beacon_count {
                host.wait(Duration::from_millis(100));
                host.echo(link);
                host.ack(host.out(B));
            }
            host.storage.drain_len = drain_len;
            execute(&mut host, "k", DRAIN) == expected
        })
    });
}

/// Returns the refusals of a put and of an update, which both add a key to database 0.
fn refusals_of_growth(host: &mut Host) -> [Option<Refusal>; 2] {
    host.ask("put", put(&[0; VALUE_LEN]));
    host.ack(host.out(B));
    let of_put = match host.last_reply() {
        Some(Reply::Refused(refusal)) => Some(refusal),
        _ => None,
    };
    [of_put, execute(host, "update", Change { len: VALUE_LEN, purpose: Purpose::Any }).err()]
}

#[test]
fn writes_are_tried_again_at_a_full_replica_only_if_eviction_can_make_space_r93() {
    for (can_evict, expected) in [(true, Refusal::Occupied), (false, Refusal::Full)] {
        let (mut host, link) = primary();
        host.machine.note_evictable(can_evict);
        host.peers_drain_len = SHARE;
        host.echo(link);
        assert_eq!(refusals_of_growth(&mut host), [Some(expected); 2]);
    }
}

#[test]
fn a_delete_does_not_overtake_a_put_that_waits_for_eviction_r30() {
    let (mut host, _) = primary();
    host.machine.note_evictable(true);
    fill(&mut host);
    let value = [0; VALUE_LEN].into();
    let request = Some((7, 1));
    host.ask("k", Ask::Put { value, expires_at_ms: None, condition: None, request });
    assert_eq!(host.last_reply(), Some(Reply::Refused(Refusal::Occupied)));
    host.ask("k", Ask::Delete { request: Some((7, 2)) });
    host.ack(host.out(B));
    assert!(matches!(host.last_reply(), Some(Reply::Refused(it)) if it.is_transient()));
}

/// Lets `count` tenths of a second pass. The replica stays in contact.
fn wait_tenths(host: &mut Host, link: Link, count: usize) {
    for _ in 0..count {
        host.wait(Duration::from_millis(100));
        host.echo(link);
        host.ack(host.out(B));
    }
}

#[test]
fn writes_wait_for_eviction_in_the_first_ten_seconds_of_each_full_disk_r93() {
    let (mut host, link) = primary();
    host.machine.note_evictable(true);
    for _ in 0..2 {
        fill(&mut host);
        // The ten seconds count from when the disk filled, even if no write has been refused yet.
        wait_tenths(&mut host, link, 99);
        assert_eq!(refusals_of_growth(&mut host), [Some(Refusal::Occupied); 2]);
        wait_tenths(&mut host, link, 2);
        assert_eq!(refusals_of_growth(&mut host), [Some(Refusal::Full); 2]);
        host.storage.is_low = false;
        wait_tenths(&mut host, link, 1);
    }
}

#[test]
fn only_a_step_that_writes_can_be_marked_as_a_drain() {
    let name = Name { run: 1, number: 1 };
    let commit = Commit { name, request: None, others: vec![], edits: vec![], reply: None };
    let vote = Step::Vote(name, SlotId::FIRST, vec![]);
    for (step, is_valid) in [
        (vote.clone(), true),
        (Step::Commit(commit), true),
        (Step::Stage(name, b"k"[..].into(), vec![]), true),
        (Step::Renew(name), false),
        (Step::Drain(Box::new(vote)), false),
    ] {
        let marked = Step::Drain(Box::new(step));
        assert_eq!(Step::from_bytes(&marked.to_bytes()), is_valid.then_some(marked));
    }
}
