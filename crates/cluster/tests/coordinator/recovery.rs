//! Tests the recovery of slots whose members are all lost: what an operator is shown, what is
//! refused, and how the slots end up.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster::coordinator::{Answer, Recovery, SurvivingCopies};
use cluster::{Change, Epoch, ServerId, SlotCopy, SlotId, Standing, Version};

use crate::play::{Play, id, ms, slot};

/// Returns a cluster of five servers in which the three members of slot 0 are gone. Also returns
/// the ids of the lost servers and of the remaining ones.
fn with_disk_loss() -> (Play, Vec<ServerId>, Vec<ServerId>) {
    let mut play = Play::with_servers(&[1, 2, 3, 4, 5]);
    let gone: Vec<ServerId> = play.map().slot(slot(0)).members().collect();
    let left: Vec<ServerId> = (1..=5).map(id).filter(|id| !gone.contains(id)).collect();
    gone.iter().for_each(|id| play.cut(*id));
    play.wait(Duration::from_secs(4));
    accuse(&mut play, &left);
    (play, gone, left)
}

/// Makes the remaining servers take over the slots of which they are members, and remove the absent
/// members.
fn accuse(play: &mut Play, left: &[ServerId]) {
    for _ in 0..4 {
        for server in left {
            let is_gone = |id: &ServerId| !left.contains(id);
            let wish = |(id, at): (SlotId, &cluster::Slot)| {
                let primary = at.primary_id().filter(|_| at.is_member(*server))?;
                if is_gone(&primary) {
                    return Some(Change::Depose { slot: id, epoch: at.epoch });
                }
                let member = at.backups.iter().copied().find(is_gone)?;
                let is_mine = primary == *server;
                is_mine.then_some(Change::Remove { slot: id, epoch: at.epoch, member })
            };
            let wishes: Vec<Change> = play.map().slots().filter_map(wish).collect();
            play.ask(*server, wishes);
        }
    }
}

fn copy(slot: u16, commit: u64, bytes: u64) -> SlotCopy {
    SlotCopy { slot, commit, last: commit, bytes, is_damaged: false }
}

fn remains(lost: &[ServerId], copies: &[(ServerId, Vec<SlotCopy>)]) -> SurvivingCopies {
    SurvivingCopies {
        lost: lost.iter().copied().collect(),
        copies: copies.iter().cloned().collect(),
    }
}

fn preview(play: &Play, remains: &SurvivingCopies) -> Recovery {
    let recovery = play.machine.recovery(play.now, remains);
    let text = serde_json::to_string(&recovery).unwrap();
    assert_eq!(serde_json::from_str::<Recovery>(&text).unwrap(), recovery);
    recovery
}

fn dead(play: &Play, left: &[ServerId]) -> Vec<SlotId> {
    let is_dead = |slot: &cluster::Slot| !slot.members().any(|member| left.contains(&member));
    play.map().slots().filter(|(_, slot)| is_dead(slot)).map(|(id, _)| id).collect()
}

#[test]
fn slots_that_lost_all_members_restart_empty_and_regain_all_copies() {
    let (mut play, gone, left) = with_disk_loss();
    let dead_slots = dead(&play, &left);
    assert!(dead_slots.contains(&slot(0)));
    let remains = remains(&gone, &[(left[0], vec![]), (left[1], vec![])]);
    let shown = preview(&play, &remains);
    let count: usize = shown.empty.iter().map(|(from, to)| usize::from(to - from) + 1).sum();
    assert_eq!((shown.refusal.clone(), shown.slots, count), (None, dead_slots.len(), count));
    assert_eq!(count, dead_slots.len());
    assert!(shown.partial.is_empty() && shown.lost.len() == 3, "{shown:?}");
    let before = play.map().clone();

    assert_eq!(play.recover(remains.clone(), shown.number.clone()), Answer::Done);
    assert_eq!(
        play.recover(remains.clone(), shown.number.clone()),
        Answer::Already,
        "every slot has somebody now"
    );
    for id in &dead_slots {
        let (old, new) = (before.slot(*id), play.map().slot(*id));
        assert!(new.epoch > old.epoch && new.term == new.epoch);
        assert!(new.members().all(|member| left.contains(&member)));
        assert_eq!(new.members().count(), 2, "all who are there, at once");
    }
    accuse(&mut play, &left);
    play.settle();
    assert_eq!(play.machine.moves().count(), 0, "{:?}", play.machine.moves());
    play.start(id(6));
    play.settle();
    assert!(play.map().slots().all(|(_, slot)| slot.members().count() == 3));
    assert_eq!(play.restored(Version(0)).map(), play.map(), "the log says the same");
}

#[test]
fn surviving_copies_become_members_and_the_newest_becomes_the_primary() {
    let at = |epoch: u32, counter| Epoch(epoch).lsn(counter).0;
    for (broken_at, leader, backup_count) in [(at(2, 9), 1, 1), (at(9, 9), 2, 0)] {
        let (mut play, gone, left) = with_disk_loss();
        play.start(id(7));
        let late = SlotCopy { last: at(90, 4), ..copy(0, at(2, 5), 10) };
        let broken = SlotCopy { is_damaged: true, ..copy(0, broken_at, 99) };
        let servers = [left[0], left[1], id(7)];
        let copies = [late, copy(0, at(3, 1), 5), broken];
        let told: Vec<_> = servers.into_iter().zip(copies.map(|copy| vec![copy])).collect();
        let remains = remains(&gone, &told);
        let shown = preview(&play, &remains);
        assert_eq!(shown.partial, [(0, 0)]);
        assert_eq!(shown.found.iter().map(|holder| holder.slots).collect::<Vec<_>>(), [1, 1, 1]);
        assert_eq!(play.recover(remains, shown.number), Answer::Done);
        let found = play.map().slot(slot(0));
        assert_eq!(found.primary_id(), Some(servers[leader]));
        assert_eq!(
            found.backups.len(),
            backup_count,
            "what is damaged leads alone, or is left out"
        );
        assert_eq!(found.term, Epoch(91), "above every epoch that a copy has seen");
    }
}

#[test]
fn nobody_is_removed_while_copies_are_merged() {
    let (mut play, gone, left) = with_disk_loss();
    let both = [(left[0], vec![copy(0, 9, 1)]), (left[1], vec![copy(0, 5, 1)])];
    let remains = remains(&gone, &both);
    let number = preview(&play, &remains).number;
    play.recover(remains, number);
    let remove = |play: &Play| {
        let epoch = play.map().slot(slot(0)).epoch;
        vec![Change::Remove { slot: slot(0), epoch, member: left[1] }]
    };
    let wish = remove(&play);
    play.ask(left[0], wish);
    assert!(play.map().slot(slot(0)).is_member(left[1]), "it may have what the other lacks");
    play.wait(play.settings.rejoin_grace);
    let wish = remove(&play);
    play.ask(left[0], wish);
    assert!(!play.map().slot(slot(0)).is_member(left[1]));
}

#[test]
fn nothing_is_recovered_while_a_complete_copy_may_come_back_r17() {
    let (mut play, gone, left) = with_disk_loss();
    let told = [(left[0], vec![]), (left[1], vec![])];
    let refusal =
        |play: &Play, remains: &SurvivingCopies| preview(play, remains).refusal.unwrap_or_default();
    let two_named = remains(&gone[..2], &told);
    let why = refusal(&play, &two_named);
    assert!(
        why.contains("may have complete copies") && why.contains(&gone[2].to_string()),
        "{why}"
    );
    assert_eq!(preview(&play, &two_named).away.len(), 1);
    let why = refusal(&play, &remains(&[left[0]], &told));
    assert!(why.contains("is connected, so it is not lost"), "{why}");
    let why = refusal(&play, &remains(&gone, &told[..1]));
    assert!(why.contains("did not report"), "{why}");
    let all = remains(&gone, &told);
    let number = preview(&play, &all).number;
    let version = play.map().version();
    for (remains, number) in [(two_named, number.clone()), (all, "0".to_owned())] {
        assert_eq!(play.recover(remains, number), Answer::NotNow);
    }
    assert_eq!(play.map().version(), version);
    // All servers are back, so there is nothing to recover.
    gone.iter().for_each(|id| play.start(*id));
    let why = refusal(&play, &remains(&[], &told));
    assert!(why.contains("nothing to recover"), "{why}");
}

#[test]
fn a_server_declared_lost_is_refused_when_it_returns() {
    let (mut play, gone, left) = with_disk_loss();
    let remains = remains(&gone, &[(left[0], vec![]), (left[1], vec![])]);
    let number = preview(&play, &remains).number;
    play.recover(remains, number);
    play.notes.clear();
    // A server that was only cut off continues in the same incarnation. The others are restarted.
    let request = play.request(gone[0], vec![]);
    let connection = play.connect(gone[0]);
    play.step(cluster::coordinator::Event::Received(connection, request));
    play.start(gone[1]);
    play.start(gone[2]);
    for server in &gone {
        assert!(play.actor(*server).is_superseded, "{server}");
        assert_eq!(play.map().known_servers()[server].standing, Standing::Leaving);
    }
    assert_eq!(play.notes.len(), 3, "{:?}", play.notes);
    accuse(&mut play, &left);
    play.settle();
    let holders: BTreeSet<_> = play.map().slots().flat_map(|(_, slot)| slot.holders()).collect();
    assert_eq!(holders, left.iter().copied().collect());
    play.wait(ms(100));
}
