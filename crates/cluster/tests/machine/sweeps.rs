//! Tests that a sweep (the background deletion of unused pages) deletes the pages of a collection
//! that is gone, and no other pages (R54).

use std::sync::Arc;

use bitcask::reserved::PREFIX;
use cluster::txn::{Edit, Lock, Name, Read, Step};
use cluster::{Ask, Storage as _, Sweep, Update};
use record_names::PagesId;

use crate::heard::assert_caught;
use crate::host::{B, Host, put, slot};
use crate::votes::{lock, name, take};

const ID: PagesId = PagesId(7);
const NOW_MS: u64 = 1 << 50;

fn head(id: PagesId, expires_at_ms: Option<u64>) -> Ask {
    let value = [&PREFIX[..], b"l", &id.0.to_be_bytes()].concat().into();
    Ask::Put { value, expires_at_ms, condition: None, request: None }
}

/// Returns a primary with the collection `k`. Its replica acknowledges only when the test says so.
fn primary() -> Host {
    let (mut host, link) = crate::reads::unleased();
    host.echo(link);
    host.send(slot(0), &ID.anchor(), put(b"k"));
    host.send(slot(0), &ID.page(1), put(b"page"));
    host.ask("k", head(ID, None));
    host.ack(host.out(B));
    host
}

fn begin(host: &mut Host, pages: Vec<Vec<u8>>, is_last: bool) {
    let update = Update(Arc::new(Sweep { id: ID, pages, is_last, now_ms: NOW_MS }));
    host.send(slot(0), &ID.anchor(), Ask::Update { update, request: None });
}

/// Sweeps the collection's page. Returns whether the sweep was done, and whether each of these
/// still has a value: `k`, the page, and the anchor that names the pages' owner.
fn sweep(host: &mut Host, is_last: bool) -> (bool, [bool; 3]) {
    begin(host, vec![ID.page(1)], is_last);
    host.ack(host.out(B));
    let has = |key: Vec<u8>| host.storage.read(slot(0), &key).is_some_and(|it| it.value.is_some());
    (Sweep::is_done(&host.last_reply().unwrap()), [b"k".into(), ID.page(1), ID.anchor()].map(has))
}

#[test]
fn pages_are_swept_only_if_their_key_no_longer_holds_their_live_head_r54() {
    let (kept, replaced, gone) =
        ((false, [true; 3]), (true, [true, false, false]), (true, [false; 3]));
    for is_committed in [false, true] {
        for (change, expected) in [
            (head(ID, None), kept),
            (head(ID, Some(NOW_MS + 1)), kept),
            (head(ID, Some(NOW_MS)), gone),
            (Ask::Delete { request: None }, gone),
            (head(PagesId(8), None), replaced),
            (put(b"string"), replaced),
        ] {
            let mut host = primary();
            host.ask("k", change.clone());
            if is_committed {
                host.ack(host.out(B));
            }
            assert_eq!(sweep(&mut host, true), expected, "{change:?}");
        }
    }
}

#[test]
fn a_sweep_lists_pages_only_after_the_deletion_is_committed_and_removes_the_anchor_last_r54() {
    let mut host = primary();
    host.ask("k", Ask::Delete { request: None });
    begin(&mut host, Vec::new(), false);
    assert_eq!(host.last_reply(), None, "pages may be pending, and a failover may undo the delete");
    host.ack(host.out(B));
    assert!(Sweep::is_done(&host.last_reply().unwrap()));
    assert_eq!(sweep(&mut host, false), (true, [false, false, true]));
}

#[test]
fn a_sweep_follows_a_rename_r54() {
    let mut host = primary();
    host.ask("new", head(ID, None));
    host.send(slot(0), &ID.anchor(), put(b"new"));
    host.ask("k", Ask::Delete { request: None });
    assert_eq!(sweep(&mut host, true), (false, [false, true, true]));
}

/// Returns a primary whose collection has expired.
fn expired() -> Host {
    let mut host = primary();
    host.ask("k", head(ID, Some(NOW_MS)));
    host.ack(host.out(B));
    host
}

#[test]
fn a_sweep_skips_an_expired_head_that_is_locked_because_the_expiry_may_be_removed_r54() {
    assert_caught(&["a sweep passes locks"], || {
        let (mut host, name) = (expired(), Name { run: 1, number: 1 });
        let read = Read { keys: vec![b"k"[..].into()], len_max: Some(100), now_ms: 0 };
        let lock = Lock { name, age: 1, lifetime_ms: 800, is_first: true, read };
        host.ask("", Ask::Step(Box::new(Step::Lock(lock))));
        sweep(&mut host, true) == (false, [true; 3])
    });
}

#[test]
fn an_expired_head_is_deleted_with_the_first_page_so_that_no_slower_clock_sees_it_r54() {
    assert_caught(&["a sweep leaves an expired head"], || {
        sweep(&mut expired(), false) == (true, [false, false, true])
    });
}

#[test]
fn a_full_disk_lets_a_collection_be_deleted_and_swept_r52() {
    let mut host = primary();
    host.storage.is_low = true;
    host.ask("k", Ask::Delete { request: None });
    assert_eq!(sweep(&mut host, true), (true, [false; 3]));
}

#[test]
fn a_listing_waits_for_the_staged_pages_of_an_aborted_attempt_r54() {
    assert_caught(&["a sweep that lists before staged pages are committed"], || {
        let mut host = primary();
        host.ask("k", Ask::Delete { request: None });
        host.ack(host.out(B));
        let page = Edit { key: ID.page(2).into(), value: Some([1].into()), expires_at_ms: None };
        let stage = Step::Stage(name(1), b"k"[..].into(), vec![page]);
        take(&mut host, [lock(1, "k"), stage, Step::Resolve(name(1), false)]);
        begin(&mut host, Vec::new(), false);
        let op = host.last_op();
        let has_waited = host.reply(op).is_none();
        host.ack(host.out(B));
        has_waited && Sweep::is_done(&host.reply(op).unwrap())
    });
}
