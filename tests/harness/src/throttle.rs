//! A slow network in front of a server: a relay whose connections either share a bandwidth limit or
//! are delayed.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

/// The relay. Its threads end with the program.
#[derive(Debug)]
pub struct Throttle {
    address: SocketAddr,
    target: Arc<OnceLock<SocketAddr>>,
}

impl Throttle {
    /// Starts a relay that forwards `rate` bytes a second.
    pub fn new(rate: u32) -> Self {
        Self::start(rate, Duration::ZERO)
    }

    /// Starts a relay that makes each round trip take at least `round_trip`.
    pub fn with_round_trip(round_trip: Duration) -> Self {
        Self::start(u32::MAX, round_trip / 2)
    }

    fn start(rate: u32, delay: Duration) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        let address = listener.local_addr().expect("it listens");
        let (target, free_at) = (Arc::new(OnceLock::new()), Arc::new(Mutex::new(Instant::now())));
        let of_thread = Arc::clone(&target);
        thread::spawn(move || {
            for near in listener.incoming().flatten() {
                let Ok(far) = TcpStream::connect(of_thread.wait()) else { continue };
                let ends = [Arc::new(near), Arc::new(far)];
                for (from, to) in [(0, 1), (1, 0)] {
                    let (ends, free_at) = (ends.clone(), Arc::clone(&free_at));
                    thread::spawn(move || pass(&ends[from], &ends[to], rate, delay, &free_at));
                }
            }
        });
        Self { address, target }
    }

    /// Returns the flags that make a server advertise the relay's address.
    pub fn flags(&self) -> [String; 2] {
        ["--advertise".to_owned(), self.address.to_string()]
    }

    /// Sets the server to which the relay forwards.
    pub fn forward_to(&self, server: SocketAddr) {
        self.target.set(server).expect("it leads to one server");
    }
}

fn pass(
    mut from: &TcpStream,
    mut to: &TcpStream,
    rate: u32,
    delay: Duration,
    free_at: &Mutex<Instant>,
) {
    to.set_nodelay(true).unwrap_or_default();
    let mut bytes = vec![0; 64 << 10];
    while let Ok(len @ 1..) = from.read(&mut bytes) {
        let mut free = free_at.lock().expect("nobody panics with it");
        *free = Instant::now().max(*free) + Duration::from_secs(len as u64) / rate;
        let sent_at = *free;
        drop(free);
        wait_out(sent_at + delay);
        if to.write_all(&bytes[..len]).is_err() {
            break;
        }
    }
    to.shutdown(Shutdown::Both).unwrap_or_default();
}

fn wait_out(until: Instant) {
    thread::sleep(until.saturating_duration_since(Instant::now()));
}
