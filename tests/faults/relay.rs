//! A machine on the bridge that forwards the frames it receives late and out of order.
//!
//! ```text
//! s1 ──frame to 02:00:00:00:02:05──▶ relay: holds it for a drawn time ──frame to 02:00:00:00:00:05──▶ s5
//! ```
//!
//! To delay traffic to a machine, the sender is given one of the relay's addresses in place of that
//! machine's ([`Network::delay`](crate::network::Network::delay)). The last byte of that address
//! identifies the receiver, and the last byte of the source address identifies the sender.
//!
//! Each frame is held for a random time between the two bounds of its direction, so later frames
//! can overtake it. TCP then sees reordering, duplicate acknowledgements and retransmission
//! timeouts. The relay itself drops nothing as long as fewer than [`HELD_COUNT_MAX`] frames are
//! waiting.
//!
//! The bridge must not learn addresses from the frames that leave the relay, because they carry the
//! original sender's address.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread;
use std::time::{Duration, Instant};

use tun_tap::{Iface, Mode};

/// The name of the relay's network device.
pub(crate) const DEVICE: &str = "relay";
/// Longer than any frame.
const FRAME_LEN_MAX: usize = 2048;
/// The most frames that may wait. That is about 60 MB, or several seconds of a run's traffic.
/// Further frames are dropped, as in a full switch.
const HELD_COUNT_MAX: usize = 1 << 15;
/// The prefix of the relay's hardware addresses. The receiving machine's number follows it.
pub(crate) const ADDRESSES: [u8; 5] = [2, 0, 0, 0, 2];
/// The prefix of the machines' own hardware addresses.
pub(crate) const MACHINES: [u8; 5] = [2, 0, 0, 0, 0];

/// The range from which the delay of each frame in one direction is drawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Delay {
    /// The shortest delay.
    pub(crate) least: Duration,
    /// The longest delay.
    pub(crate) most: Duration,
}

/// The numbers of the sending and the receiving machine.
type Direction = (u8, u8);

/// A waiting frame. Frames are ordered by due time, and then by arrival.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Held {
    due_at: Instant,
    number: u64,
    frame: Vec<u8>,
}

#[derive(Debug, Default)]
struct Inside {
    delays: BTreeMap<Direction, Delay>,
    /// How many frames of each direction have been delayed so far.
    held_counts: BTreeMap<Direction, u64>,
    held: BinaryHeap<Reverse<Held>>,
    /// The number of the newest frame that was forwarded. The next field counts the frames that
    /// were forwarded after a newer one.
    newest: u64,
    overtaken_count: u64,
    number: u64,
}

#[derive(Debug, Default)]
struct Shared {
    inside: Mutex<Inside>,
    has_come: Condvar,
}

/// The relay. Its threads end with the program.
#[derive(Clone, Debug, Default)]
pub(crate) struct Relay(Arc<Shared>);

/// Creates the relay's device. The caller must attach it to the bridge and bring it up.
pub(crate) fn device() -> Iface {
    Iface::without_packet_info(DEVICE, Mode::Tap).expect("a network device can be made")
}

impl Relay {
    /// Starts the relay on a device that is up.
    pub(crate) fn start(tap: Iface) -> Self {
        let tap = Arc::new(tap);
        let relay = Self::default();
        let (taking, giving) = (relay.clone(), relay.clone());
        let device = Arc::clone(&tap);
        thread::spawn(move || taking.take(&device));
        thread::spawn(move || giving.give(&tap));
        relay
    }

    /// Sets the delay of a direction's future frames. With `None`, they are forwarded at once.
    pub(crate) fn set(&self, direction: Direction, delay: Option<Delay>) {
        let delays = &mut self.inside().delays;
        match delay {
            Some(delay) => _ = delays.insert(direction, delay),
            None => _ = delays.remove(&direction),
        }
    }

    /// Returns how many frames of a direction have been delayed so far.
    pub(crate) fn held_count(&self, direction: Direction) -> u64 {
        self.inside().held_counts.get(&direction).copied().unwrap_or_default()
    }

    /// Returns how many frames have been delayed so far, and how many were overtaken by a later
    /// one.
    pub(crate) fn counts(&self) -> (u64, u64) {
        let inside = self.inside();
        (inside.held_counts.values().sum(), inside.overtaken_count)
    }

    fn inside(&self) -> MutexGuard<'_, Inside> {
        self.0.inside.lock().expect("nobody panics while it is locked")
    }

    /// Receives frames until the program ends.
    fn take(&self, tap: &Iface) {
        let (mut buffer, mut rng) = ([0; FRAME_LEN_MAX], fastrand::Rng::new());
        loop {
            let len = tap.recv(&mut buffer).expect("a device that is on can be read");
            self.hold(&buffer[..len], &mut rng);
        }
    }

    /// Queues a frame until it is due, if it is addressed to the relay.
    fn hold(&self, frame: &[u8], rng: &mut fastrand::Rng) {
        let Some((direction, frame)) = readdressed(frame) else { return };
        let mut inside = self.inside();
        if inside.held.len() >= HELD_COUNT_MAX {
            return;
        }
        let delay = inside.delays.get(&direction).copied();
        let time = delay.map_or(Duration::ZERO, |delay| {
            delay.least + (delay.most - delay.least).mul_f64(rng.f64())
        });
        inside.number += 1;
        *inside.held_counts.entry(direction).or_default() += u64::from(delay.is_some());
        let held = Held { due_at: Instant::now() + time, number: inside.number, frame };
        inside.held.push(Reverse(held));
        self.0.has_come.notify_one();
    }

    /// Forwards each frame when it is due, until the program ends.
    fn give(&self, tap: &Iface) {
        let mut inside = self.inside();
        loop {
            let due_at = inside.held.peek().map(|held| held.0.due_at);
            let left = due_at.map(|due_at| due_at.saturating_duration_since(Instant::now()));
            match left {
                Some(Duration::ZERO) => {
                    let Reverse(held) = inside.held.pop().expect("it was seen");
                    inside.overtaken_count += u64::from(held.number < inside.newest);
                    inside.newest = inside.newest.max(held.number);
                    drop(inside);
                    // A frame that cannot be sent is simply lost.
                    tap.send(&held.frame).unwrap_or_default();
                    inside = self.inside();
                }
                left => {
                    let left = left.unwrap_or(Duration::from_secs(3600));
                    let waited = self.0.has_come.wait_timeout(inside, left);
                    inside = waited.expect("nobody panics while it is locked").0;
                }
            }
        }
    }
}

/// Returns a frame's direction, and the frame with its real receiver's address. Returns `None` if
/// the frame is not for the relay, since a bridge floods frames for unknown addresses to all ports.
fn readdressed(frame: &[u8]) -> Option<(Direction, Vec<u8>)> {
    let to = *frame.get(..6)?.strip_prefix(&ADDRESSES)?.first()?;
    let from = *frame.get(6..12)?.strip_prefix(&MACHINES)?.first()?;
    Some(((from, to), [&MACHINES, &frame[5..]].concat()))
}
