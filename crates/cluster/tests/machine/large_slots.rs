//! Tests slots that are large and busy (R55).

use std::sync::Arc;
use std::time::Duration;

use cluster::{
    Action, Ask, Compute, Config, Epoch, Event, Link, Lsn, NewState, Record, Records, Refusal,
    Reply, SlotId, SlotMessage, Standing, State, Storage as _, Update,
};

use crate::host::{B, Host, ME, held, put, record, slot};

/// Deletes this number of keys, in descending order.
#[derive(Debug)]
struct Deletes(u32);

impl Compute for Deletes {
    fn byte_len(&self) -> usize {
        4
    }

    fn run(&self, slot: SlotId, _: &[u8], records: &mut dyn Records) -> Vec<u8> {
        (0..self.0).rev().for_each(|key| records.write(slot, &key.to_be_bytes(), NewState::Absent));
        Vec::new()
    }
}

fn state(records: Vec<Record>) -> SlotMessage {
    let commit = Epoch(1).lsn(0);
    SlotMessage::State(State { commit, held: commit, is_empty: false, records, is_last: true })
}

#[test]
fn an_atomic_batch_counts_as_one_pending_write_r55() {
    let config = Config { pending_count_max: 3, ..Config::default() };
    let mut host = Host::with(config, Standing::Serving, vec![(slot(0), held(1, ME, &[B], None))]);
    host.connect_all();
    let link = host.out(B);
    host.tell(link, 1, state(Vec::new()));
    host.ack(link);
    host.wait(Duration::from_millis(20));
    let deletes = |count| Ask::Update { update: Update(Arc::new(Deletes(count))), request: None };
    assert_eq!([150_000, 9, 9].map(|count| host.ask("k", deletes(count))), [None, None, None]);
    assert_eq!(host.ask("k", put(b"v")), Some(Reply::Refused(Refusal::Busy)));
    host.ack(link);
    assert_eq!(host.ask("k", put(b"v")), None);
}

/// Returns a primary with one record, and the link to its new learner.
fn with_learner() -> (Host, Link) {
    let mut host = Host::new(vec![(slot(0), held(1, ME, &[], None))]);
    host.ask("before", put(b"v"));
    host.change(vec![], vec![(slot(0), held(2, ME, &[], Some(B)))]);
    host.connect_all();
    let link = host.out(B);
    (host, link)
}

#[test]
fn copying_a_slot_finishes_although_writes_to_it_continue_r55() {
    let (mut host, link) = with_learner();
    host.tell(link, 2, state(Vec::new()));
    let mut page_count = 0;
    for _ in 0..20 {
        let ticket = host.actions.iter().find_map(|action| match action {
            Action::ReadPage(ticket) => Some(*ticket),
            _ => None,
        });
        host.actions.retain(|action| !matches!(action, Action::ReadPage(_)));
        host.ask("busy", put(b"v"));
        if let Some(ticket) = ticket {
            let mut page = host.storage.page(ticket.slot, ticket.above, ticket.len_max);
            // The storage engine signals the end only by an empty page, so imitate that.
            page.next = page.records.last().map(|record| record.lsn);
            host.step(Event::PageDone(ticket, page));
            page_count += 1;
        }
        host.ack(link);
        host.wait(Duration::from_millis(10));
    }
    assert_eq!(page_count, 2);
}

#[test]
fn a_learner_with_more_than_10_000_leftover_records_starts_from_scratch_r55() {
    for (count, is_fresh) in [(10_000, false), (10_001, true)] {
        let (mut host, link) = with_learner();
        let leftovers = (0..count).map(|key| record(1, 2, &key.to_string(), 1));
        let report = state(leftovers.collect());
        host.tell(link, 2, report.clone());
        // Before the learner's old copy is dropped, the primary reads all of its own copy, and then
        // asks the learner again (R80).
        let own_page = host.actions.iter().find_map(|action| match action {
            Action::ReadPage(ticket) if ticket.peer == ME => Some(*ticket),
            _ => None,
        });
        if let Some(ticket) = own_page {
            let page = host.storage.page(ticket.slot, ticket.above, ticket.len_max);
            host.step(Event::PageDone(ticket, page));
            host.wait(Duration::from_millis(50));
            host.tell(link, 2, report);
        }
        assert_eq!(host.sent().contains(&SlotMessage::Fresh), is_fresh);
    }
}

#[test]
fn a_learner_with_many_pending_records_keeps_a_copy_that_is_larger_r55() {
    for (slot_len, is_kept) in [(1, false), (1 << 20, true)] {
        let mut host = Host::new(vec![(slot(0), held(1, B, &[], Some(ME)))]);
        let link = host.greet(B);
        host.storage.lens.insert(slot(0), slot_len);
        let (records, upto) = (vec![record(1, 1, "old", 1)], Epoch(1).lsn(1));
        host.tell(link, 1, SlotMessage::Chunk { records, upto });
        let records = (0..10_001).map(|key| record(1, 2, &key.to_string(), 1)).collect();
        host.tell(link, 1, SlotMessage::Group { commit: None, records });
        host.tell(link, 1, SlotMessage::Open { commit: upto, is_learner: true, above: Lsn(0) });
        assert_eq!(host.storage.newest(slot(0), b"old").is_some(), is_kept);
    }
}
