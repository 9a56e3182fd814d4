//! Tests transfers to learners that are interrupted or cannot continue, and that a server whose
//! disk or port is stuck stops sending lease renewals.

use std::time::Duration;

use cluster::{
    Action, Config, Epoch, Event, Link, Lsn, Message, Page, PageTicket, Slot, SlotId, SlotMessage,
    Standing, State, ToEcs,
};

use crate::host::{B, C, Host, ME, held, record, slot};

const OPEN: SlotMessage = SlotMessage::Open { commit: Lsn(0), is_learner: true, above: Lsn(0) };

/// Returns the LSN up to which the learner reports that it has received everything.
fn reported_lsn(host: &mut Host, link: Link, epoch: u32) -> Lsn {
    host.sent();
    host.tell(link, epoch, OPEN);
    let sent = host.sent();
    let [SlotMessage::State(state)] = &sent[..] else { panic!("{sent:?}") };
    state.held
}

#[test]
fn a_learner_resumes_a_transfer_only_from_the_same_primary_r5() {
    let mut host = Host::new(vec![(slot(0), held(1, B, &[], Some(ME)))]);
    let link = host.greet(B);
    assert_eq!(reported_lsn(&mut host, link, 1), Lsn(0));
    let upto = Epoch(1).lsn(5);
    host.tell(link, 1, SlotMessage::Chunk { records: vec![record(1, 5, "k", 9)], upto });
    let again = host.greet(B);
    assert_eq!(reported_lsn(&mut host, again, 1), upto, "it is resumed");
    host.change(vec![], vec![(slot(0), held(2, C, &[], Some(ME)))]);
    let link = host.greet(C);
    assert_eq!(
        reported_lsn(&mut host, link, 2),
        Lsn(0),
        "B may have left out tombstones that C has"
    );
}

fn pages(host: &Host) -> Vec<PageTicket> {
    let pages = host.actions.iter().filter_map(|action| match action {
        Action::ReadPage(ticket) => Some(*ticket),
        _ => None,
    });
    pages.collect()
}

#[test]
fn a_transfer_that_cannot_continue_yields_to_other_slots_r4() {
    let of = |index: u16| -> (SlotId, Slot) { (slot(index), held(1, ME, &[], Some(B))) };
    let config = Config { transfer_count_max: 1, ..Config::default() };
    let mut host = Host::with(config, Standing::Serving, vec![of(0), of(1)]);
    host.wait(Duration::from_millis(20));
    host.connect_all();
    let link = host.out(B);
    for slot in [slot(0), slot(1)] {
        let (commit, held, is_empty, is_last) = (Lsn(0), Lsn(0), true, true);
        let state = State { commit, held, is_empty, records: vec![], is_last };
        let body = SlotMessage::State(state);
        host.step(Event::Received(link, Message::Slot { slot, epoch: Epoch(1), body }));
    }
    host.wait(Duration::from_millis(20));
    let [first] = pages(&host)[..] else { panic!("one at a time: {:?}", pages(&host)) };
    host.actions.clear();
    host.step(Event::PageDone(first, Page { has_unreadable: true, ..Page::default() }));
    host.wait(Duration::from_millis(20));
    let next: Vec<SlotId> = pages(&host).iter().map(|ticket| ticket.slot).collect();
    assert_eq!(next, [slot(1 - first.slot.index())]);
}

#[test]
fn long_transfers_keep_little_in_flight_so_that_writes_to_the_learner_are_not_delayed() {
    for (len, count) in [(100, 4), (1 << 20, 2)] {
        let config = Config { move_rate: 50 << 10, ..Config::default() };
        let of = |index: u16| -> (SlotId, Slot) { (slot(index), held(1, ME, &[], Some(B))) };
        let mut host = Host::with(config, Standing::Serving, (0..4).map(of).collect());
        host.storage.lens = (0..4).map(|index| (slot(index), len)).collect();
        host.wait(Duration::from_millis(20));
        host.connect_all();
        let link = host.out(B);
        for slot in (0..4).map(slot) {
            let (commit, held, is_empty, is_last) = (Lsn(0), Lsn(0), true, true);
            let body =
                SlotMessage::State(State { commit, held, is_empty, records: vec![], is_last });
            host.step(Event::Received(link, Message::Slot { slot, epoch: Epoch(1), body }));
        }
        host.wait(Duration::from_millis(200));
        assert_eq!(pages(&host).len(), count, "slots of {len} bytes");
    }
}

fn beacons(host: &mut Host) -> usize {
    let actions = std::mem::take(&mut host.actions);
    let is_beacon = |a: &&Action| matches!(a, Action::Send(_, Message::Beacon(_)));
    actions.iter().filter(is_beacon).count()
}

#[test]
fn no_lease_renewal_is_sent_while_the_disk_cannot_store_a_record_or_the_map_r16() {
    for is_map in [false, true] {
        let mut host = Host::new(vec![(slot(0), held(1, B, &[ME], None))]);
        host.wait(Duration::from_millis(20));
        host.connect_all();
        let link = host.greet(B);
        host.wait(Duration::from_millis(500));
        assert!(beacons(&mut host) >= 4);
        (host.syncs, host.keeps) = (is_map, !is_map);
        match is_map {
            true => host.change(vec![], vec![(slot(1), held(1, B, &[ME], None))]),
            false => {
                let record = record(1, 1, "k", 9);
                host.tell(link, 1, SlotMessage::Prepare { commit: None, record });
            }
        }
        host.wait(Config::default().stall - Duration::from_millis(300));
        host.actions.clear();
        host.wait(Duration::from_millis(280));
        assert!(beacons(&mut host) >= 2, "a slow disk is no dead one");
        host.wait(Duration::from_millis(500));
        assert!(beacons(&mut host) <= 1, "map: {is_map}");
        host.wait(Duration::from_millis(500));
        assert_eq!(beacons(&mut host), 0, "map: {is_map}");
        let _planted = cluster::Planted::new("beacon sent although the data path stands still");
        host.wait(Duration::from_millis(500));
        assert!(beacons(&mut host) > 0, "the planted defect is not found");
    }
}

#[test]
fn a_server_that_cannot_accept_connections_renews_no_leases_and_accuses_nobody_r16() {
    let mut host = Host::new(vec![(slot(0), held(1, B, &[ME], None))]);
    host.wait(Duration::from_millis(20));
    host.connect_all();
    host.greet(B);
    host.wait(Duration::from_millis(500));
    assert!(beacons(&mut host) >= 4);
    host.step(Event::Accepting(false));
    host.wait(Config::default().grace * 3);
    let asks = |host: &Host| {
        let is_ask = |a: &&Action| matches!(a, Action::ToEcs(ToEcs::Request { changes, .. }) if !changes.is_empty());
        host.actions.iter().filter(is_ask).count()
    };
    assert_eq!(asks(&host), 0, "B was silent for long, but who is deaf judges nobody");
    assert_eq!(beacons(&mut host), 0);
    host.step(Event::Accepting(true));
    host.wait(Duration::from_millis(500));
    assert!(beacons(&mut host) >= 4);
}

#[test]
fn copying_a_large_slot_fills_the_window_and_reports_progress_to_the_ecs_r109() {
    const CHUNK_LEN: usize = 64 << 10;
    // The window holds as many bytes as the move rate allows in a fiftieth of a second.
    for (slot_len, on_way_count) in [(1 << 20, 1), ((1 << 20) + 1, 4)] {
        let config = Config { move_rate: 50 * 4 * CHUNK_LEN as u64, ..Config::default() };
        let mut host =
            Host::with(config, Standing::Serving, vec![(slot(0), held(1, ME, &[], Some(B)))]);
        host.storage.lens = [(slot(0), slot_len)].into();
        host.wait(Duration::from_millis(20));
        host.connect_all();
        for number in 0..20 {
            host.ask(&format!("k{number}"), crate::host::put(b"v"));
        }
        let link = host.out(B);
        let (commit, held, is_empty, is_last) = (Lsn(0), Lsn(0), true, true);
        let body = SlotMessage::State(State { commit, held, is_empty, records: vec![], is_last });
        host.step(Event::Received(link, Message::Slot { slot: slot(0), epoch: Epoch(1), body }));
        host.wait(Duration::from_millis(200));

        let mut counter = 0;
        let mut read_all = |host: &mut Host| {
            let old_counter = counter;
            while let [ticket] = pages(host)[..] {
                host.actions.clear();
                counter += 1;
                let records = vec![record(1, counter, "k", 100)];
                let page = Page { records, next: Some(Epoch(1).lsn(counter)), ..Page::default() };
                host.step(Event::PageDone(ticket, page));
            }
            counter - old_counter
        };
        assert_eq!(read_all(&mut host), on_way_count);
        host.ack(link);
        let is_progress = |action: &&Action| matches!(action, Action::ToEcs(ToEcs::Copying { .. }));
        assert_eq!(host.actions.iter().filter(is_progress).count(), usize::from(on_way_count > 1));
        assert_eq!(read_all(&mut host), on_way_count);
    }
}
