//! Tests moves of many slots. Work that costs a sync, or a map change at every server, is batched
//! over many slots.

use std::time::Duration;

use cluster::{
    Action, Change, CopyState, Epoch, Event, FromEcs, Lsn, Mark, Marks, Message, ServerId, Slot,
    SlotId, SlotMessage, State, Storage as _,
};
use hashring::Ring;

use crate::host::{B, C, Host, ME, held, record, slot};
use crate::lineage::catching_up;

/// Longer than the time between two steps of moves.
const STEP: Duration = Duration::from_millis(200);

fn all(epoch: u32, primary: ServerId, backups: &[ServerId]) -> Vec<(SlotId, Slot)> {
    (0..4).map(|index| (slot(index), held(epoch, primary, backups, None))).collect()
}

fn ring(owners: &[(u16, ServerId)]) -> Ring {
    Ring::from_tokens(4, owners.iter().map(|(index, id)| (slot(*index), *id))).unwrap()
}

#[test]
fn a_joining_server_creates_all_its_slots_at_once_when_it_learns_the_ring() {
    let mut host = Host::new(all(1, B, &[C]));
    assert_eq!(host.storage.calls, []);
    host.change_ring(ring(&[(1, B), (2, C), (3, ME)]), vec![]);
    assert_eq!(host.storage.calls, [("create", 4)]);
    for index in 0..4 {
        host.change(vec![], vec![(slot(index), held(2, B, &[C], Some(ME)))]);
    }
    host.wait(Duration::from_secs(2));
    assert_eq!(host.storage.calls.len(), 1, "what it shall hold is not dropped either");
}

#[test]
fn slots_that_leave_one_by_one_are_dropped_together_unless_they_came_back_r6() {
    let mut host = Host::new(all(1, B, &[C, ME]));
    host.change_ring(ring(&[(1, B), (3, C)]), vec![]);
    // Wait until the server's first check for surplus copies is over. The next is due in half a
    // second.
    host.wait(Duration::from_millis(500));
    host.storage.calls.clear();
    for index in 0..4 {
        host.change(vec![], vec![(slot(index), held(2, B, &[C], None))]);
        host.wait(Duration::from_millis(10));
    }
    host.change(vec![], vec![(slot(3), held(3, B, &[C], Some(ME)))]);
    assert_eq!(host.storage.calls, []);
    host.wait(Duration::from_secs(1));
    assert_eq!(host.storage.calls, [("drop", 3)]);
}

/// Makes the peer report an empty copy of each slot that it is asked about, and acknowledge
/// everything that was sent to it.
pub fn follow(host: &mut Host, peer: ServerId) {
    state(host, peer);
    host.ack(host.out(peer));
}

/// Makes the peer report an empty copy of each slot that it is asked about.
pub fn state(host: &mut Host, peer: ServerId) {
    let link = host.out(peer);
    let sent = std::mem::take(&mut host.actions);
    let opened = sent.iter().filter_map(|action| match action {
        Action::Send(to, Message::Slot { slot, epoch, body: SlotMessage::Open { .. } })
            if *to == link =>
        {
            Some((*slot, *epoch))
        }
        _ => None,
    });
    for (slot, epoch) in opened.collect::<Vec<(SlotId, Epoch)>>() {
        let body = SlotMessage::State(State { is_last: true, ..State::default() });
        host.step(Event::Received(link, Message::Slot { slot, epoch, body }));
    }
    host.actions.extend(sent);
}

#[test]
fn slots_that_go_to_another_primary_are_asked_for_in_one_request_r23() {
    let mut host = Host::new(all(1, ME, &[B]));
    host.change_ring(ring(&[(3, B)]), vec![]);
    host.wait(Duration::from_millis(20));
    host.connect_all();
    follow(&mut host, B);
    host.settle();
    host.actions.clear();
    host.wait(STEP);
    let is_handed = |change: &Change| matches!(change, Change::HandOver { to: B, .. });
    let asked = host.asked();
    assert_eq!((asked.len(), asked.iter().filter(|c| is_handed(c)).count()), (4, 4), "{asked:?}");
    assert_eq!(host.signs(), 1);
}

/// Returns a learner in the middle of its first copy.
fn copying() -> Host {
    let mut host = Host::new(vec![(slot(0), held(2, B, &[], Some(ME)))]);
    let link = host.greet(B);
    let open = SlotMessage::Open { commit: Epoch(2).lsn(0), is_learner: true, above: Lsn(0) };
    host.tell(link, 2, open);
    let records = vec![record(1, 4, "c", 9)];
    host.tell(link, 2, SlotMessage::Chunk { records, upto: Epoch(1).lsn(4) });
    host
}

#[test]
fn an_unfinished_copy_is_dropped_only_in_the_named_epoch_and_without_a_role_or_pending_check_r115()
{
    let plain = held(3, B, &[], None);
    let marked = |server, state| Slot {
        marks: Marks { copies: vec![Mark::new(server, state)], ..Marks::NONE },
        ..plain.clone()
    };
    for (mut host, listed, epoch, is_dropped) in [
        (copying(), plain.clone(), 3, true),
        (copying(), marked(ME, CopyState::Absent), 3, true),
        (copying(), plain.clone(), 2, false),
        (copying(), held(3, B, &[], Some(ME)), 3, false),
        (copying(), marked(ME, CopyState::Unchecked), 3, false),
        (copying(), marked(C, CopyState::Ahead), 3, false),
        (copying(), Slot { former: vec![ME], ..plain.clone() }, 3, false),
        (catching_up(), plain.clone(), 3, false),
    ] {
        host.change(vec![], vec![(slot(0), listed.clone())]);
        host.step(Event::FromEcs(FromEcs::DropUnfinished(vec![(slot(0), Epoch(epoch))])));
        assert_eq!(host.storage.is_empty(slot(0)), is_dropped, "{epoch} {listed:?}");
    }
}
