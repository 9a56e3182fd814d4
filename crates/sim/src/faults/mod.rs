//! The faults that a run injects, and the load that strains a cluster without being a fault.
//!
//! | file | what it does |
//! |---|---|
//! | `schedule` | draws faults from the plan, begins them and ends them |
//! | `one_way_partition`, `hang` | one-way partitions at a hand-over; servers that stall |
//! | `load`, `strain` | heavy writers, little bandwidth and slow disks |
//! | `restarts`, `zones` | orderly stops; servers that change their zones |
//! | `rot` | bits that flip in several copies |
//! | `images` | old images of disks, cut files and forged copies |
//! | `relaxed` | relaxed databases, and crashes between a reply and its sync |
//! | `operator` | restarts servers and changes the ring |
//!
//! **Owns** the active faults.
//!
//! **May call** `hosts/`, to break and repair them; `check/`, to tell it what a fault has done.

pub mod hang;
pub mod images;
pub mod load;
pub mod one_way_partition;
pub mod operator;
pub mod relaxed;
pub mod restarts;
pub mod rot;
pub mod schedule;
pub mod strain;
pub mod zones;

pub use schedule::*;
