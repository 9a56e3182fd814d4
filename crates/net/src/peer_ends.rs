//! Detects promptly that a peer has stopped sending, while its connection's thread waits for
//! something else.
//!
//! One thread serves the whole process, and starts with the first watch. If that thread cannot
//! start, or on systems other than Linux, no callback is called. So a caller must also check
//! periodically itself.

use std::collections::BTreeMap;
use std::net::TcpStream;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};

type Callback = Box<dyn FnOnce() + Send>;

static CALLBACKS: Mutex<BTreeMap<u64, Callback>> = Mutex::new(BTreeMap::new());
static WATCH_COUNT: AtomicU64 = AtomicU64::new(0);

fn callbacks() -> MutexGuard<'static, BTreeMap<u64, Callback>> {
    CALLBACKS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A watch on one socket. Dropping it ends the watch.
#[derive(Debug)]
pub(crate) struct PeerEndWatch(u64);

impl PeerEndWatch {
    /// Arranges for `callback` to be called when the peer stops sending. A socket can be watched
    /// only once.
    pub(crate) fn begin(socket: &TcpStream, callback: Callback) -> Self {
        let number = WATCH_COUNT.fetch_add(1, Relaxed);
        callbacks().insert(number, callback);
        #[cfg(target_os = "linux")]
        linux::add(socket, number);
        #[cfg(not(target_os = "linux"))]
        let _ = socket;
        Self(number)
    }
}

impl Drop for PeerEndWatch {
    fn drop(&mut self) {
        callbacks().remove(&self.0);
    }
}

#[cfg(target_os = "linux")]
mod linux {
    use std::net::TcpStream;
    use std::os::fd::OwnedFd;
    use std::sync::{Arc, LazyLock};
    use std::thread;

    use rustix::buffer::spare_capacity;
    use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
    use rustix::io::Errno;

    use crate::config::STACK_LEN;

    /// The most events that one system call reports.
    const EVENT_COUNT_MAX: usize = 64;

    static EPOLL: LazyLock<Option<Arc<OwnedFd>>> = LazyLock::new(|| {
        let epoll = Arc::new(epoll::create(CreateFlags::CLOEXEC).ok()?);
        let watched = Arc::clone(&epoll);
        let builder = thread::Builder::new().name("peer-ends".into()).stack_size(STACK_LEN);
        builder.spawn(move || run(&watched)).ok().map(|_| epoll)
    });

    /// Adds a socket to the epoll set. The kernel removes it when it is closed.
    pub(super) fn add(socket: &TcpStream, number: u64) {
        let Some(epoll) = &*EPOLL else { return };
        let flags = EventFlags::RDHUP | EventFlags::ONESHOT;
        if let Err(error) = epoll::add(epoll, socket, EventData::new_u64(number), flags) {
            log::debug!("the end of a connection may be noticed late: {error}");
        }
    }

    fn run(epoll: &OwnedFd) {
        let mut events = Vec::with_capacity(EVENT_COUNT_MAX);
        while let Ok(_) | Err(Errno::INTR) = epoll::wait(epoll, spare_capacity(&mut events), None) {
            for event in events.drain(..) {
                let callback = super::callbacks().remove(&{ event.data }.u64());
                if let Some(callback) = callback {
                    callback();
                }
            }
        }
    }
}
