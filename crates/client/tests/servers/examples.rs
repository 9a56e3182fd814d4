//! Runs the programs in `examples/` against mock servers. The code in the documentation comes from
//! these programs.

#[path = "../../examples/counter.rs"]
#[allow(dead_code, reason = "`main` is for people")]
mod counter;
#[path = "../../examples/first_steps.rs"]
#[allow(dead_code, reason = "`main` is for people")]
mod first_steps;
#[path = "../../examples/many_entries.rs"]
#[allow(dead_code, reason = "`main` is for people")]
mod many_entries;

use client::{Client, Error, WriteError};

use crate::support::nobody;
use crate::support::ring::Ring;

#[test]
fn the_first_steps_succeed_and_leave_nothing_behind() {
    let ring = Ring::start(2);
    first_steps::run(&mut Client::at(ring.address(0))).unwrap();
    assert!(ring.set(|state| state.records.is_empty()));
}

#[test]
fn many_entries_are_stored_and_each_is_read_again() {
    let ring = Ring::start(2);
    let mut client = Client::at(ring.address(0));
    many_entries::run(&mut client).unwrap();
    let mut entries: Vec<_> = client.entries().collect::<Result<_, _>>().unwrap();
    entries.sort();
    entries.dedup();
    assert_eq!(entries.len(), 10_000);
}

#[test]
fn the_counter_counts_from_one() {
    let ring = Ring::start(2);
    let mut client = Client::at(ring.address(0));
    for count in ["1", "2"] {
        counter::run(&mut client).unwrap();
        assert_eq!(client.get(b"counter").unwrap(), Some(count.into()));
    }
}

#[test]
fn entries_end_after_the_first_error() {
    let nobody = nobody();
    let config = client::Config { timeout: crate::support::SHORT, ..client::Config::default() };
    let mut client = Client::new(vec![nobody.address.clone()], config);
    let mut entries = client.entries();
    assert!(matches!(entries.next(), Some(Err(Error::Unreachable { .. }))));
    assert!(entries.next().is_none());
}

#[test]
fn into_result_distinguishes_a_refusal_from_an_unknown_outcome() {
    let mut client = crate::support::client_of(|mut peer| {
        peer.answer("put k v", "put_error k disk full");
        peer.answer("put k v", "put_unknown k a backup is silent");
    });
    let refused = client.put(b"k", b"v").into_result().unwrap_err();
    assert!(matches!(refused, WriteError::Refused(Error::Rejected { .. })), "{refused:?}");
    let unknown = client.put(b"k", b"v").into_result().unwrap_err();
    assert!(unknown.is_unknown() && !unknown.is_retryable(), "{unknown:?}");
}

#[test]
fn the_code_on_the_front_page_is_that_of_the_first_steps() {
    let page = include_str!("../../src/lib.rs");
    let (page, _) = page.split_once("# Transactions").unwrap();
    let example = include_str!("../../examples/first_steps.rs");
    let steps = page.lines().filter_map(|line| line.strip_prefix("//!     "));
    let steps: Vec<_> = steps.filter(|line| line.contains("client.")).collect();
    assert_eq!(steps.len(), 3);
    for step in steps {
        assert!(example.contains(step), "{step}");
    }
}
