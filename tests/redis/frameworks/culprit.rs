//! A misbehaving application with every fault at once: it leaks connections, runs endless scripts,
//! fills its memory limit, flushes all its data, and subscribes and publishes on the channels of
//! Socket.IO.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::Duration;

use harness::addresses::Address;
use harness::resp::Resp;

const VALUE_LEN: usize = 100_000;

/// The channel on which Socket.IO's adapter broadcasts.
const CHANNEL: &str = "socket.io#/#";
/// A pattern for all channels except those of Sentinel.
const PATTERN: &str = "[^+]*";
const OWN_MESSAGE: &str = "from-the-culprit";

pub(super) struct Culprit {
    address: Address,
    is_over: AtomicBool,
    /// Whether the culprit now keeps its data when it reaches its limit, instead of flushing it.
    stays_full: AtomicBool,
    refused_login_count: AtomicUsize,
    stopped_script_count: AtomicUsize,
    flush_count: AtomicUsize,
}

/// Ends the culprit's threads, also when the test fails.
struct Stop<'c>(&'c Culprit);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, Relaxed);
    }
}

/// Sleeps briefly in a loop, to leave CPU time for the other applications.
fn wait_out() {
    thread::sleep(Duration::from_millis(50));
}

impl Culprit {
    pub(super) fn new(address: Address) -> Self {
        Self {
            address,
            is_over: AtomicBool::new(false),
            stays_full: AtomicBool::new(false),
            refused_login_count: AtomicUsize::new(0),
            stopped_script_count: AtomicUsize::new(0),
            flush_count: AtomicUsize::new(0),
        }
    }

    /// Misbehaves while `work` runs, and then asserts that the culprit has received only its own
    /// messages.
    pub(super) fn misbehave_during(&self, work: impl FnOnce()) {
        let [mut listener, mut talker, filler, one, other] =
            [(); 5].map(|()| self.address.connect_at(self.address.server));
        assert!(listener.last_of(&format!("PSUBSCRIBE {PATTERN}")).ends_with(" :1"));
        thread::scope(|scope| {
            let _stop = Stop(self);
            scope.spawn(|| self.leak_connections());
            scope.spawn(|| self.fill_and_flush(filler));
            scope.spawn(|| self.run_endless_scripts(one));
            scope.spawn(|| self.run_endless_scripts(other));
            work();
        });
        assert_eq!(talker.last_of(&format!("PUBLISH {CHANNEL} last")), ":1");
        let heard = std::iter::repeat_with(|| listener.gist());
        for message in heard.take_while(|message| !message.ends_with(" last")) {
            assert_eq!(message, format!("pmessage {PATTERN} {CHANNEL} {OWN_MESSAGE}"));
        }
    }

    /// Returns whether each of the culprit's faults has run into its limit.
    pub(super) fn has_done_everything(&self) -> bool {
        let counts = [&self.refused_login_count, &self.stopped_script_count, &self.flush_count];
        counts.iter().all(|count| count.load(Relaxed) > 0)
    }

    pub(super) fn stay_full(&self) {
        self.stays_full.store(true, Relaxed);
    }

    fn leak_connections(&self) {
        let mut leaked = Vec::new();
        while !self.is_over.load(Relaxed) {
            if let Ok(client) = self.address.log_in(Resp::connect(self.address.server)) {
                leaked.push(client);
            } else {
                self.refused_login_count.fetch_add(1, Relaxed);
                wait_out();
            }
        }
    }

    fn run_endless_scripts(&self, mut client: Resp) {
        while !self.is_over.load(Relaxed) {
            let reply = client.ask(&["EVAL", "while true do end", "0"]);
            assert!(reply.starts_with(b"-"), "{}", reply.escape_ascii());
            self.stopped_script_count.fetch_add(1, Relaxed);
            wait_out();
        }
    }

    fn fill_and_flush(&self, mut client: Resp) {
        let value = "v".repeat(VALUE_LEN);
        for number in (0..).take_while(|_| !self.is_over.load(Relaxed)) {
            let is_full =
                client.ask(&["SET", &format!("key{number}"), &value]).starts_with(b"-OOM");
            if is_full && !self.stays_full.load(Relaxed) && client.last_of("FLUSHALL") == "+OK" {
                self.flush_count.fetch_add(1, Relaxed);
            }
            // A Socket.IO server that received this message would fail to decode it, and exit.
            client.last_of(&format!("PUBLISH {CHANNEL} {OWN_MESSAGE}"));
            wait_out();
        }
    }
}
