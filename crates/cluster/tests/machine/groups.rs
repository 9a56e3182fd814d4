//! Tests atomic batches: an update of several keys takes effect completely or not at all (R25).

use std::sync::Arc;

use cluster::{
    Ask, Compute, Event, Link, Lsn, NewState, Planted, Record, Records, Reply, SlotId, SlotMessage,
    State, Storage as _, Update,
};

use crate::host::{B, C, Host, held, record, slot};
use crate::votes::replicated;

/// Appends a letter to the values of all keys.
#[derive(Debug)]
struct AppendToAll {
    keys: Vec<Vec<u8>>,
    letter: &'static str,
}

impl Compute for AppendToAll {
    fn byte_len(&self) -> usize {
        8
    }

    fn run(&self, slot: SlotId, _: &[u8], records: &mut dyn Records) -> Vec<u8> {
        for key in &self.keys {
            let mut value = Vec::new();
            let read = records.read(slot, key, &mut |found| {
                value = found.map_or_else(Vec::new, |found| found.value.to_vec());
            });
            if read.is_ok() && !self.letter.is_empty() {
                value.extend_from_slice(self.letter.as_bytes());
                records.write(slot, key, NewState::Value { value, expires_at_ms: None });
            }
        }
        b"done".to_vec()
    }
}

fn append(letter: &'static str) -> Ask {
    let keys = ["a", "b"].map(|key| key.as_bytes().to_vec()).to_vec();
    Ask::Update { update: Update(Arc::new(AppendToAll { keys, letter })), request: None }
}

fn updated(has_written: bool) -> Option<Reply> {
    Some(Reply::Updated { reply: b"done"[..].into(), has_written })
}

fn values(host: &Host) -> [Option<String>; 2] {
    ["a", "b"].map(|key| {
        let value = host.storage.read(slot(0), key.as_bytes())?.value?;
        Some(String::from_utf8(value.to_vec()).unwrap())
    })
}

fn both(value: &str) -> [Option<String>; 2] {
    [(); 2].map(|()| Some(value.to_owned()))
}

/// Returns the keys of each atomic batch that was sent.
fn sent_groups(host: &mut Host) -> Vec<Vec<String>> {
    let key = |record: &Record| String::from_utf8(record.key.to_vec()).unwrap();
    let group = |message| match message {
        SlotMessage::Group { records, .. } => Some(records.iter().map(key).collect()),
        _ => None,
    };
    host.sent().into_iter().filter_map(group).collect()
}

#[test]
fn several_keys_change_together_when_every_member_has_them_r25() {
    let mut host = replicated();
    assert_eq!(host.ask("a", append("x")), None);
    assert_eq!(host.ask("a", append("y")), None, "it builds on what is pending");
    assert_eq!(values(&host), [None, None], "nobody sees them before they are committed");
    let backup = host.out(B);
    assert_eq!(sent_groups(&mut host), [["a", "b"], ["a", "b"]]);
    host.ack(backup);
    assert_eq!(host.last_reply(), updated(true));
    assert_eq!(values(&host), both("xy"));
    let lsns = ["a", "b"].map(|key| host.storage.newest(slot(0), key.as_bytes()).unwrap().lsn);
    assert_eq!(lsns[0], lsns[1]);
    // If the batch were sent record by record, a replica that is cut off between two messages would
    // keep half of it.
    let _planted = Planted::new("a group sent record by record");
    host.ask("a", append("z"));
    assert!(sent_groups(&mut host).is_empty());
}

#[test]
fn a_read_of_several_keys_waits_for_the_last_pending_one_r11() {
    let mut host = replicated();
    host.ask("b", crate::host::put(b"7"));
    assert_eq!(host.ask("a", append("")), None, "a failover may undo the 7");
    host.ack(host.out(B));
    assert_eq!(host.last_reply(), updated(false));
}

/// Returns a replica, and the connection from its primary.
fn backup() -> (Host, Link) {
    let mut host = Host::new(vec![(slot(0), held(3, B, &[crate::host::ME, C], None))]);
    let link = host.greet(B);
    (host, link)
}

fn group() -> Vec<Record> {
    vec![record(3, 1, "a", 1), record(3, 1, "b", 1)]
}

#[test]
fn a_replica_stores_all_of_an_atomic_batch_or_none_of_it_r25() {
    let (mut host, link) = backup();
    host.storage.room = 1;
    host.tell(link, 3, SlotMessage::Group { commit: None, records: group() });
    let pending = |host: &Host| host.machine.slot_status(host.now, slot(0)).pending.len();
    assert_eq!(pending(&host), 2);
    host.tell(link, 3, SlotMessage::Group { commit: None, records: group() });
    assert_eq!(pending(&host), 2, "it has them already");
    // If the records were appended one by one, the second would find no room.
    let _planted = Planted::new("a group appended record by record");
    let (mut host, link) = backup();
    host.storage.room = 1;
    host.tell(link, 3, SlotMessage::Group { commit: None, records: group() });
    assert_eq!(host.storage.pending(slot(0)).len(), 1, "half of it");
}

#[test]
fn a_new_primary_adopts_an_atomic_batch_and_forwards_it_whole_r25() {
    let members = [B, C];
    let mut host = Host::new(vec![(slot(0), held(4, crate::host::ME, &members, None))]);
    host.connect_all();
    let links = members.map(|id| host.out(id));
    host.storage.room = 1;
    for (link, records) in links.into_iter().zip([group(), Vec::new()]) {
        let state = State { commit: Lsn(0), held: Lsn(0), is_empty: false, records, is_last: true };
        host.tell(link, 4, SlotMessage::State(state));
    }
    assert_eq!(sent_groups(&mut host), [["a", "b"]], "to the member that lacks it");
    assert_eq!(host.machine.slot_status(host.now, slot(0)).pending.len(), 2);
}

#[test]
fn a_permit_allows_no_read_while_an_atomic_batch_is_being_published_r25() {
    let may_read_on = |host: &mut Host| {
        host.ask("a", append("x"));
        let permits = host.machine.permits();
        // Simulate a thread that has read a value and is about to return it.
        let read = permits.snapshot(slot(0), host.now).expect("it may read");
        host.ack(host.out(B));
        permits.confirm(read, host.now)
    };
    let permitted = || {
        let mut host = replicated();
        host.ask("c", Ask::Get);
        let ticket = host.actions.iter().rev().find_map(|action| match action {
            cluster::Action::Read { ticket, .. } => Some(ticket.clone()),
            _ => None,
        });
        host.step(Event::ReadDone { ticket: ticket.unwrap(), value: None });
        host
    };
    assert!(!may_read_on(&mut permitted()));
    let _planted = Planted::new("a permit kept while a group is published");
    assert!(may_read_on(&mut permitted()));
}

#[test]
fn a_storage_that_cannot_commit_a_group_atomically_refuses_it() {
    let mut storage = replicated().storage;
    let write = cluster::Write {
        key: b"a",
        value: Some(b"1"),
        expires_at_ms: None,
        condition: None,
        request: None,
    };
    let group = [(slot(0), record(1, 1, "a", 1).lsn, write)];
    assert!(storage.commit_group(&group).is_err());
    assert_eq!(storage.read(slot(0), b"a"), None);
}
