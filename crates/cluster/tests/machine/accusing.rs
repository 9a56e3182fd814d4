//! Tests when a server asks for the removal of a peer, and that it then refuses that peer's
//! messages and grants it no leases (R12, R15, R21).

use std::time::Duration;

use cluster::{Action, Change, Config, Epoch, Message, SlotMessage, State};

use crate::heard::{Heard, accused_after, assert_caught};
use crate::host::{B, C, Host, ME, held, record, slot};
use crate::repairs::commit;

/// How a replica behaves throughout a test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Backup {
    /// The replica receives and sends messages.
    Well,
    /// The replica sends one message, and then stays silent.
    Silent,
    /// The replica sends lease renewals, which show that it receives nothing.
    Deaf,
}

/// Returns how long the primary takes to ask for a replica's removal, and which replica that is.
fn removal(b: Backup, c: Backup) -> Option<(Duration, cluster::ServerId)> {
    let mut host = Host::new(vec![(slot(0), held(1, ME, &[B, C], None))]);
    let begin = host.now;
    host.wait(Duration::from_millis(10));
    host.connect_all();
    let outs = [B, C].map(|peer| host.out(peer));
    let links = [(host.greet(B), b), (host.greet(C), c)];
    for ((link, _), out) in links.into_iter().zip(outs) {
        host.echo(link);
        host.tell(out, 1, SlotMessage::State(State { is_last: true, ..State::default() }));
    }
    // Let the primary serve first. Otherwise it would wait for the longer rejoin timeout (R100).
    outs.into_iter().for_each(|out| host.ack(out));
    assert!(host.machine.slot_status(host.now, slot(0)).can_write);
    for _ in 0..30 {
        for ((link, how), out) in links.into_iter().zip(outs) {
            match how {
                Backup::Well => {
                    host.echo(link);
                    host.ack(out);
                }
                Backup::Silent => {}
                Backup::Deaf => host.beacon(link),
            }
        }
        host.wait(Config::default().beacon_every);
        host.hear_ecs();
        let removed = host.asked().into_iter().find_map(|change| match change {
            Change::Remove { member, .. } => Some(member),
            _ => None,
        });
        if let Some(member) = removed {
            return Some((host.now.since(begin), member));
        }
    }
    None
}

#[test]
fn a_primary_asks_to_remove_a_replica_that_is_silent_or_does_not_hear_it_r15() {
    let (grace, silence_max) = (Config::default().grace, Config::default().silence_max);
    assert_eq!(removal(Backup::Well, Backup::Well), None);
    for ill in [Backup::Silent, Backup::Deaf] {
        let (after, who) = removal(Backup::Well, ill).unwrap();
        assert_eq!(who, C);
        assert!(after < grace + silence_max, "{ill:?}: {after:?}");
        // If all peers seem faulty, the fault is probably at this server, so it waits longer.
        let (after, _) = removal(ill, ill).unwrap();
        assert!(after >= grace + silence_max, "{ill:?}, all: {after:?}");
    }
}

#[test]
fn a_server_that_has_just_started_waits_a_full_failure_timeout_for_its_primary_r15() {
    assert_caught(&["no grace after a restart", "grace shorter than the leases"], || {
        // The slot has a third member, because otherwise the server would wait for the rejoin
        // timeout (R100).
        let mut host = Host::new(vec![(slot(0), held(1, B, &[ME, C], None))]);
        let after =
            accused_after(&mut host, Duration::from_secs(5), |host| Heard::of(C).both(host));
        after.unwrap() >= Config::default().grace
    });
}

#[test]
fn a_replica_is_not_removed_before_the_previous_primarys_leases_have_expired_r21() {
    let grace = Config::default().grace;
    assert_caught(&["grants of the primary before forgotten"], || {
        removal(Backup::Silent, Backup::Well).unwrap().0 >= grace
    });
}

#[test]
fn a_replica_whose_disk_hangs_is_not_removed_before_its_read_lease_expires_r21() {
    assert_caught(&["removal without waiting for readers"], || {
        let mut host = Host::new(vec![(slot(0), held(1, ME, &[B], None))]);
        host.wait(Duration::from_millis(10));
        host.connect_all();
        let out = host.out(B);
        host.greet(B);
        host.tell(out, 1, SlotMessage::State(State { is_last: true, ..State::default() }));
        let mut backup = Heard::of(B);
        let mut accused_within = |backup: Heard| {
            accused_after(&mut host, Duration::from_secs(3), |host| {
                backup.both(host);
                host.ack(out);
            })
        };
        assert_eq!(accused_within(backup), None);
        backup.syncs.running = Duration::from_secs(60);
        accused_within(backup).unwrap() >= Config::default().read_lease / 2
    });
}

/// Returns a replica that is connected to its primary `B`, and whose copy `B` has accepted.
fn backup_of_b() -> (Host, cluster::Link) {
    let mut host = Host::new(vec![(slot(0), held(1, B, &[ME], None))]);
    host.wait(Duration::from_millis(20));
    host.connect_all();
    let link = host.greet(B);
    host.echo(link);
    host.tell(link, 1, commit(Epoch(1).lsn(0)));
    (host, link)
}

#[test]
fn an_accused_primary_gets_no_lease_when_it_is_heard_again_r15() {
    assert_caught(&["grants while its removal is asked"], || {
        let (mut host, link) = backup_of_b();
        accused_after(&mut host, Duration::from_secs(5), |_| {}).unwrap();
        host.actions.clear();
        host.connect_all();
        for _ in 0..3 {
            host.echo(link);
            host.wait(Config::default().beacon_every);
        }
        !host.actions.iter().any(|action| match action {
            Action::Send(_, Message::Beacon(beacon)) | Action::SendBeacon(_, beacon) => {
                beacon.is_grant
            }
            _ => false,
        })
    });
}

#[test]
fn a_record_from_a_superseded_session_is_ignored_r12() {
    assert_caught(&["two sessions alive"], || {
        let (mut host, old) = backup_of_b();
        host.greet(B);
        host.tell(old, 1, SlotMessage::Prepare { commit: None, record: record(1, 1, "k", 9) });
        host.machine.slot_status(host.now, slot(0)).pending.is_empty()
    });
}
