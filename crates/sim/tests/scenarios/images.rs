//! Tests that an old disk image, a truncated file or a forged copy never replaces good data
//! unnoticed, unless a defect is planted (R99 to R103).
//!
//! A copy is *unfinished* if its image was taken while the slot was being copied. It is
//! *unverified* if damage may have removed unknown records. It is *ahead* if it has committed
//! records that the primary lacks. *Leftovers* are records that were never committed.

mod tails;

use cluster::{LINEAGE_MUTANTS, Planted};
use sim::plan::Plan;
use sim::report::Report;
use sim::run;

/// Defects that whole clusters find, each with its seed from `simulate --images mutants`.
const FOUND_BY: &[(&str, u64)] = &[
    ("an outdated member stays", 2),
    ("a restarted only member serves at once", 45),
    ("absent copies not checked", 12),
    ("a copy with new writes gives way", 2),
    ("a difference not reported", 3),
    ("a wrong copy dropped before it is set aside", 2),
    ("a folder aside without the files", 10),
];

/// How many seeds are tried, starting with the listed one. Any change to the protocol changes what
/// a seed does.
const SEED_COUNT: u64 = 100;

#[test]
fn old_images_and_cut_files_lose_nothing_or_raise_an_alarm_r101() {
    let mut sum = Report::default();
    let rare = [
        // An image from the middle of a catch-up restarts before it has met any peer.
        57,
        // An unfinished primary hands the slot to a better copy, and has the last write as a
        // pending record.
        161,
        // An unfinished and unverified primary has an old replica, and a whole copy is ahead.
        4567,
        // An unfinished primary serves after a leave, takes no write, and the good copy returns.
        1_259_680_311_200_210_728,
        // A server restarts during a dispute, with leftovers in another slot.
        1_259_680_311_200_211_279,
        // Of two copies that are ahead, the one that is ahead of the earlier point is offline.
        1_259_680_311_200_214_318,
        // An old image hands the slot over while the only copy of its history's last write is
        // offline.
        3_810_880_815_028_118_837,
        // An unfinished primary serves after a leave, takes a write, and restarts.
        4_394_884_496_179_554_218,
        // A server is the unverified only member of one slot, and has a copy that differs in another.
        4_394_884_496_179_556_408,
        // A discarded primary has two successors with holes, and the worse one takes over.
        2_384_448_980_335_198_178,
        // Two copies are ahead, each of a different point in the primary's history.
        307,
        // An old primary has a replica that is an image from the middle of a copy.
        4_433_703_395_810_435_133,
        // A former learner has a record that the cut files of all members lack.
        4_108_939_818_949_268_638,
        // A copy is restored after it has reported that it is ahead.
        4_108_939_818_949_275_230,
        // An unverified old image meets the good copy, restarts, and then meets another old image.
        3_423_364_450_527_071_365,
        // A member loses its first commit point, and the other member is unverified.
        3_423_364_450_527_073_427,
        // The best copy has its last writes only as pending records, and is named as a learner.
        32_697_220_333_021_645,
        // An unverified old image has a leftover below the commit point that it receives.
        3_912_066_340_028_425_829,
    ];
    for seed in (1..=40).chain(rare) {
        let report = run::run(&Plan::with_images(seed));
        assert!(report.violation.is_none(), "seed {seed}: {:?}", report.violation);
        sum.add(&report);
    }
    assert!(sum.restores >= 40 && sum.forks > 0, "{} restores, {} forks", sum.restores, sum.forks);
    assert!(sum.unfinished_restores > 0 && sum.folders_aside > 0, "{sum:?}");
}

#[test]
fn every_planted_defect_of_old_images_and_differing_copies_is_found() {
    let by_hand = concat!(
        include_str!("../../../cluster/tests/coordinator/marks.rs"),
        include_str!("../../../cluster/tests/machine/lineage/aside.rs"),
        include_str!("../../../cluster/tests/machine/lineage/mod.rs"),
        include_str!("../../../cluster/tests/machine/lineage/standings.rs"),
        include_str!("../../../cluster/tests/machine/lineage/tails.rs"),
        include_str!("images/tails.rs"),
    );
    for (name, _) in LINEAGE_MUTANTS {
        let Some(&(_, first)) = FOUND_BY.iter().find(|(found, _)| found == name) else {
            assert!(by_hand.contains(name), "no test plants {name:?}");
            continue;
        };
        let fails = |seed: &u64| run::run(&Plan::with_images(*seed)).violation.is_some();
        let planted = Planted::new(name);
        let seed = (first..first + SEED_COUNT).find(fails);
        drop(planted);
        assert!(seed.is_some_and(|seed| !fails(&seed)), "{name:?}: seed {seed:?}");
    }
}
