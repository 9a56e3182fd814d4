//! Tests when the ECS names a preferred primary for a pinned slot, and when the preference ends
//! (R196).

use cluster::coordinator::{Answer, Command, Event, Settings, WriteRounds};
use cluster::{Level, ServerId, SlotId, ToEcs};

use crate::play::{Play, ms, small};

const ROUND_MS: u64 = 1000;

/// Four servers with database 0 pinned.
struct Site {
    play: Play,
    slot: SlotId,
    /// The slot's first members, the primary first.
    members: [ServerId; 3],
}

impl Site {
    fn new(level_max: Option<Level>) -> Self {
        let write_rounds = WriteRounds { length: ms(ROUND_MS), ..WriteRounds::default() };
        let pinned = [0].into_iter().collect();
        let settings = Settings { pinned, write_rounds, level_max, ..small() };
        let play = Play::with_settings(settings, &[1, 2, 3, 4]);
        let slot = play.map().pinned_slot(0);
        let members = play.map().ideal(slot).try_into().unwrap();
        Self { play, slot, members }
    }

    fn preferred(&self) -> Option<ServerId> {
        self.play.map().slot(self.slot).preferred
    }

    /// Lets `round_count` rounds pass. In each, the slot's original members report the numbers of
    /// writes in `counts`.
    fn write(&mut self, counts: &[u32], round_count: usize) {
        for _ in 0..round_count {
            for (server, count) in self.members.into_iter().zip(counts) {
                let Some(connection) = self.play.actor(server).connection else { continue };
                let report = ToEcs::Writes { server, counts: vec![(self.slot, *count)] };
                self.play.step(Event::Received(connection, report));
            }
            self.play.wait(ms(ROUND_MS));
        }
    }
}

#[test]
fn a_preferred_primary_needs_100_writes_and_nine_tenths_of_the_total_in_two_successive_rounds_r196()
{
    for (rounds, is_preferred) in [
        (&[[0, 100], [0, 100]][..], true),
        (&[[0, 99], [0, 99]], false),
        (&[[100, 900], [100, 900]], true),
        (&[[101, 899], [101, 899]], false),
        (&[[0, 100], [0, 0], [0, 100]], false),
        (&[[100, 0], [100, 0]], false),
    ] {
        let mut site = Site::new(None);
        rounds.iter().for_each(|counts| site.write(counts, 1));
        assert_eq!(site.preferred(), is_preferred.then_some(site.members[1]), "{rounds:?}");
    }
}

#[test]
fn nobody_is_preferred_at_the_old_level_or_while_the_primarys_reports_are_missing_r196() {
    let mut held = Site::new(Some(Level::OLDEST));
    held.write(&[0, 100], 4);
    assert_eq!(held.preferred(), None);

    let mut site = Site::new(None);
    site.play.cut(site.members[0]);
    site.write(&[1000, 100], 4);
    assert_eq!(site.preferred(), None);
}

#[test]
fn each_change_of_preference_doubles_the_required_rounds_until_an_hour_passes_unchallenged_r196() {
    let mut site = Site::new(None);
    for (pause_s, index, round_count) in [(0, 1, 2), (0, 2, 4), (3590, 0, 8), (3600, 1, 2)] {
        // Jump ahead, because ticking through an idle hour would only slow the test.
        site.play.now = site.play.now + ms(pause_s * 1000);
        site.write(&[], 1);
        let mut counts = [0; 3];
        counts[index] = 100;
        site.write(&counts, round_count - 1);
        assert_ne!(site.preferred(), Some(site.members[index]));
        site.write(&counts, 1);
        assert_eq!(site.preferred(), Some(site.members[index]));
    }
}

#[test]
fn a_preferred_primary_keeps_its_slot_until_it_leaves_the_ring_r196() {
    let mut site = Site::new(None);
    let busy = site.members[2];
    site.write(&[0, 0, 100], 2);
    site.play.settle();
    let ring = site.play.map().ring().clone();
    assert_eq!(site.play.map().slot(site.slot).primary_id(), Some(busy));

    // The preference must survive a failover.
    site.play.cut(busy);
    site.play.remove_absent(busy);
    site.write(&[], 2);
    site.play.start(busy);
    site.play.settle();
    assert_eq!(site.play.map().slot(site.slot).primary_id(), Some(busy));
    assert_eq!(*site.play.map().ring(), ring);

    assert_eq!(site.play.command(Command::Leave(busy)), Answer::Done);
    site.play.settle();
    site.write(&[], 1);
    assert!(site.play.map().has_left(busy) && site.play.map().is_ideal(site.slot));
    assert_eq!(site.preferred(), None);
}
