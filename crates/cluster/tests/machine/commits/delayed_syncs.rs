//! Tests when a server delays the sync of relaxed records, and what ends the delay (R170).

use cluster::history::{Request, RestorePointId};
use cluster::{Action, Ask, Durability, Event, Link, Message, OpId, SlotMessage, Storage as _};

use super::early_replies::{ask, is_answered_early, sync, unsynced, write};
use crate::heard::assert_caught;
use crate::host::{Host, put, record, slot};
use crate::reads::{backup_in_new_epoch, ms};

fn is_delaying(host: &Host) -> bool {
    let written = host.storage.appended();
    host.machine.sync_target(written) < written
}

/// Returns whether the primary's last message lets its replica delay a sync.
fn allows_delay(host: &Host, link: Link) -> bool {
    let last = host.actions.iter().rev().find_map(|action| match action {
        Action::Send(to, message @ (Message::Slot { .. } | Message::AskWritten { .. }))
            if *to == link =>
        {
            Some(message)
        }
        _ => None,
    });
    last == Some(&Message::AskWritten { may_delay_sync: true })
}

#[test]
fn a_sync_begins_25_ms_after_the_oldest_relaxed_record_and_later_ones_wait_for_the_next_r170() {
    assert_caught(&["a delayed sync that never begins"], || {
        let (mut host, link) = unsynced();
        assert!(is_answered_early(&mut host, link));
        host.now = host.now + ms(24);
        assert!(is_answered_early(&mut host, link));
        assert!(is_delaying(&host) && allows_delay(&host, link));
        host.now = host.now + ms(1);
        host.step(Event::Tick);
        let due = host.storage.appended();
        write(&mut host);
        host.machine.sync_target(host.storage.appended()) == due
    });
}

#[test]
fn a_synced_write_suspends_the_sync_delay_until_it_is_acknowledged_r170() {
    assert_caught(&["a synced write behind a delayed sync"], || {
        let (mut host, link) = unsynced();
        write(&mut host);
        host.ask("other", put(b"v"));
        let is_synced_now = !is_delaying(&host);
        // The replica may receive this relaxed write together with the synced one, so it must not
        // delay its sync either.
        write(&mut host);
        let is_replica_hurried = !allows_delay(&host, link);
        sync(&mut host);
        host.ack(link);
        write(&mut host);
        is_synced_now && is_replica_hurried && is_delaying(&host) && allows_delay(&host, link)
    });
}

#[test]
fn any_wait_for_a_commit_or_for_credit_ends_the_sync_delay_at_all_members_r170() {
    let causes: [fn(&mut Host); 3] = [
        |host| {
            host.machine.hurry_syncs();
            host.step(Event::Turn);
        },
        |host| drop(ask(host, Request::HoldReplies(RestorePointId(1)))),
        |host| {
            // Together these values fill the largest send window, so the primary must wait for
            // acknowledgements.
            let large = put(&vec![0; 16 << 20]);
            for op in (1..=4).map(OpId) {
                let key = (*b"large").into();
                host.step(Event::of_client(
                    op,
                    slot(0),
                    key,
                    large.clone(),
                    Durability::Relaxed(0),
                ));
            }
        },
    ];
    for (index, cause) in causes.into_iter().enumerate() {
        let (mut host, link) = unsynced();
        assert!(is_answered_early(&mut host, link));
        host.ask("k", Ask::Get);
        assert!(is_delaying(&host) && allows_delay(&host, link));
        cause(&mut host);
        assert!(!is_delaying(&host) && !allows_delay(&host, link), "cause {index}");
    }
}

#[test]
fn a_replica_delays_a_sync_only_while_its_primary_allows_that_for_all_messages_r170() {
    let (mut host, link) = backup_in_new_epoch();
    host.syncs = false;
    let prepare = |counter| {
        let body = SlotMessage::Prepare { commit: None, record: record(2, counter, "k", 1) };
        Message::Slot { slot: slot(0), epoch: cluster::Epoch(2), body }
    };
    let ask = |may_delay_sync| Message::AskWritten { may_delay_sync };
    for (messages, expected) in [
        (vec![prepare(1), ask(true)], true),
        (vec![prepare(2), ask(true)], true),
        (vec![ask(false)], false),
        (vec![prepare(3), ask(true)], true),
        (vec![prepare(4), ask(true), prepare(5)], false),
    ] {
        let events = messages.iter().map(|message| Event::Received(link, message.clone()));
        host.machine.step_all(host.now, events, &mut host.storage, &mut host.actions);
        assert_eq!(is_delaying(&host), expected, "{messages:?}");
    }
}
