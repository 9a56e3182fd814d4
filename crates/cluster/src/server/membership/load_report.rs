//! Reports how large and how busy each slot is, with little traffic. The ECS's coordinator needs
//! these loads to plan moves. A primary reports the stored bytes and the operations of its slots,
//! in requests that are sent anyway.
//!
//! At most once a second, a request carries a report. The report contains all slots that were never
//! reported, because the coordinator moves only a few slots of unknown size at a time. It also
//! contains up to [`CHANGED_COUNT_MAX`] slots whose load changed; the rest follow in later reports.
//! A few unchanged slots are repeated in turn, so that a lost or late request does no lasting harm.
//! On a new connection everything is reported again, because the coordinator may have restarted.
//!
//! A slot's operations are those that this server handled as its primary in about the last minute.
//! The count decays by a sixtieth each second. Reads on replicas are not counted. Every member gets
//! a similar part of a slot's reads, so slots can still be compared.
//!
//! A report measures only the slots that are new, in use, or about to be repeated. Merges shrink
//! other slots too, so all are measured every [`MEASURE_ALL_EVERY`].
//!
//! | property | value |
//! |---|---|
//! | time to report all 1,365 slots of one of three servers | 1 s |
//! | time to report all of them again when all have changed | 6 s |
//! | greatest error of reported bytes | 1/32, and what arrived since |
//! | greatest error of reported operations | 1/4, or one a second |
//! | traffic when nothing changes, in bytes a second | about 170 |

use std::time::Duration;

use crate::map::slot_set::SlotSet;
use crate::types::{SlotId, SlotLoad, Time, millis};

/// The shortest time between two reports.
const TELL_EVERY: Duration = Duration::from_secs(1);
/// How often idle slots are measured.
const MEASURE_ALL_EVERY: Duration = Duration::from_secs(30);
/// The most changed slots in one request: about 4 KB of text, so that a busy server's requests stay
/// short.
const CHANGED_COUNT_MAX: usize = 256;
/// How many unchanged slots one request repeats.
const REPEATED_COUNT: usize = 8;
/// Stored bytes are reported again when they have changed by more than `1 / LEN_CHANGE_PART`.
const LEN_CHANGE_PART: u64 = 32;
/// Operations are reported again when they have changed by more than `1 / RATE_CHANGE_PART`. They
/// change all the time, and only slots that stand out matter.
const RATE_CHANGE_PART: u64 = 4;
/// A smaller change in the operations per minute is not reported. This is one per second.
const RATE_CHANGE_MIN: u64 = 60;
/// The time constant with which the count of operations decays.
const RATE_SPAN: Duration = Duration::from_secs(60);
/// The fixed-point scale: each operation counts as this many parts, so that the decay is not lost
/// to rounding.
pub(super) const RATE_PARTS: u64 = 1000;

#[derive(Debug, Default)]
pub(super) struct Loads {
    /// The last reported load of each slot of which this server is primary, indexed by slot number.
    reported: Vec<Option<SlotLoad>>,
    pub(super) reported_at: Option<Time>,
    /// Where the next search through the slots begins, so that each slot gets its turn.
    pub(super) next_slot: Option<SlotId>,
    /// The operation rate of each slot, indexed by slot number.
    pub(super) rates: Vec<Option<Rate>>,
    /// The slots that had this server as primary at the last report.
    led: SlotSet,
    /// The slots whose loads may differ from what was reported.
    pub(super) used: SlotSet,
    /// When all slots are measured next.
    all_due_at: Time,
}

/// A slot's operation rate, as an exponentially decaying count.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rate {
    /// The operations counted so far.
    pub(super) count: u64,
    /// The decayed count, in parts of an operation.
    pub(super) parts: u64,
}

impl Loads {
    /// Makes the next reports cover all slots.
    pub(super) fn forget(&mut self) {
        self.reported.clear();
        self.reported_at = None;
        self.next_slot = None;
        self.all_due_at = Time(0);
    }

    /// Returns the slots that the next report must measure. `led` is the set of slots of which this
    /// server is primary.
    pub(super) fn slots_to_measure(&mut self, led: SlotSet, now: Time) -> SlotSet {
        let mut slots = led.clone();
        if now >= self.all_due_at {
            self.all_due_at = now + MEASURE_ALL_EVERY;
        } else {
            slots.remove_all(&self.led);
        }
        slots.add_all(&std::mem::take(&mut self.used));
        slots.intersect(&led);
        // Add the idle slots whose turn it is to be repeated, and one more, at which the following
        // report begins.
        let in_turn =
            self.next_slot.into_iter().flat_map(|from| led.iter_from(from)).chain(led.iter());
        let idle = in_turn.filter(|slot| !slots.contains(*slot)).take(REPEATED_COUNT + 1).collect();
        slots.add_all(&idle);
        self.forget_others(led);
        slots
    }

    /// Returns the loads to report now. `all` has the measured loads, sorted by slot.
    pub(super) fn next_report(&mut self, all: &[(SlotId, SlotLoad)]) -> Vec<(SlotId, SlotLoad)> {
        let end = all.last().map_or(0, |(id, _)| usize::from(id.index()) + 1);
        self.reported.resize(end.max(self.reported.len()), None);

        // Sort the slots into new, changed and unchanged ones, beginning where the last report
        // ended.
        let first = all.partition_point(|(id, _)| Some(*id) < self.next_slot);
        let mut news = Vec::new();
        let mut changed = Vec::new();
        let mut again = Vec::new();
        // The next report begins at the first slot that does not fit into this one.
        let mut left_over = None;
        let mut next = None;
        for (id, load) in all.iter().copied().cycle().skip(first).take(all.len()) {
            let Some(reported) =
                self.reported.get(usize::from(id.index())).and_then(Option::as_ref)
            else {
                news.push((id, load));
                continue;
            };
            let is_changed = has_changed(*reported, load);
            if is_changed && changed.len() < CHANGED_COUNT_MAX {
                changed.push((id, load));
            } else if is_changed {
                left_over.get_or_insert(id);
                self.used.insert(id);
            } else if again.len() < REPEATED_COUNT {
                again.push((id, load));
            } else {
                next.get_or_insert(id);
            }
        }
        self.next_slot = left_over.or(next);

        // Remember what is reported, to find the next changes.
        news.extend(changed.into_iter().chain(again));
        for (id, load) in &news {
            if let Some(reported) = self.reported.get_mut(usize::from(id.index())) {
                *reported = Some(*load);
            }
        }
        news
    }

    /// Forgets the slots that are not in `led`. If this server leads them again, their counts start
    /// over.
    fn forget_others(&mut self, led: SlotSet) {
        let mut lost = std::mem::replace(&mut self.led, led);
        lost.remove_all(&self.led);
        for index in lost.iter().map(|slot| usize::from(slot.index())) {
            if let Some(reported) = self.reported.get_mut(index) {
                *reported = None;
            }
            if let Some(rate) = self.rates.get_mut(index) {
                *rate = None;
            }
        }
    }

    pub(super) fn is_due(&self, now: Time) -> bool {
        self.reported_at.is_none_or(|at| now.since(at) >= TELL_EVERY)
    }
}

impl Rate {
    /// Applies the decay for the elapsed time `span`, and adds the operations since the last call.
    /// `count` is the slot's running total.
    pub(super) fn note(&mut self, count: u64, span: Duration) {
        if self.parts == 0 && count == self.count {
            return;
        }
        let left = millis(RATE_SPAN.saturating_sub(span));
        let all = millis(RATE_SPAN);
        let more = count.saturating_sub(self.count).saturating_mul(RATE_PARTS);
        // This is `parts * left / all`, in two halves that cannot overflow.
        self.parts = (self.parts / all * left + self.parts % all * left / all).saturating_add(more);
        self.count = count;
    }
}

fn has_changed(reported: SlotLoad, now: SlotLoad) -> bool {
    let lens = reported.stored_len.abs_diff(now.stored_len);
    let rates = reported.op_rate.abs_diff(now.op_rate);
    lens.saturating_mul(LEN_CHANGE_PART) > reported.stored_len
        || rates >= RATE_CHANGE_MIN && rates.saturating_mul(RATE_CHANGE_PART) > reported.op_rate
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(stored_len: u64) -> Vec<(SlotId, SlotLoad)> {
        SlotId::all().map(|id| (id, SlotLoad::of_len(stored_len))).collect()
    }

    #[test]
    fn idle_slots_are_measured_in_turn_and_new_or_used_ones_at_once_r98() {
        let report = |loads: &mut Loads, led_count, now| {
            let slots = loads.slots_to_measure(SlotId::all().take(led_count).collect(), now);
            loads.next_report(&Vec::from_iter(slots.iter().map(|id| (id, SlotLoad::of_len(1)))));
            Vec::from_iter(slots.iter().map(SlotId::index))
        };
        let loads = &mut Loads::default();
        assert_eq!(report(loads, 1000, Time(0)).len(), 1000);
        assert_eq!(report(loads, 1000, Time(1)), Vec::from_iter(0..=8));
        loads.used.extend([500, 2000].into_iter().filter_map(SlotId::new));
        assert_eq!(report(loads, 1001, Time(2)), Vec::from_iter((8..=16).chain([500, 1000])));
        assert_eq!(report(loads, 1001, Time(0) + MEASURE_ALL_EVERY).len(), 1001);
    }

    #[test]
    fn new_slots_are_reported_at_once_and_changed_slots_in_turn() {
        let mut loads = Loads::default();
        assert_eq!(
            loads.next_report(&all(0)),
            all(0),
            "a move of slots of unknown size takes long"
        );
        assert_eq!(loads.next_report(&all(0)).len(), REPEATED_COUNT);
        let rounds = all(7).len().div_ceil(CHANGED_COUNT_MAX);
        for _ in 0..rounds {
            let reported = loads.next_report(&all(7));
            assert!(reported.len() <= CHANGED_COUNT_MAX + REPEATED_COUNT);
        }
        assert_eq!(loads.reported, vec![Some(SlotLoad::of_len(7)); all(7).len()]);
        loads.slots_to_measure(SlotId::all().collect(), Time(0));
        loads.slots_to_measure(SlotId::all().skip(5).take(4).collect(), Time(0));
        assert_eq!(loads.reported.iter().flatten().count(), 4, "others are primary of the rest");
    }
}
