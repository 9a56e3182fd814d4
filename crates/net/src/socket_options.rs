//! Sets the socket options that decide how long a connection with a silent peer is kept.
//!
//! The kernel closes a connection when its peer has acknowledged nothing for the *user time-out*, which is the write time-out. Without
//! it, the kernel would resend data to a dead peer for a quarter of an hour. On Linux the same time-out applies to keepalive probes of
//! idle connections. So the first probe must be early enough for several to fit into the time-out; otherwise one lost packet would
//! close an idle connection.
//!
//! ```text
//! last packet from the peer ──▶ probe ───▶ probe ───▶ probe ───▶ closed        (write time-out of 10 s)
//!                               4 s        6 s        8 s        10 s
//! ```
//!
//! The user time-out also ends the connection of a live peer that reads nothing. So it is disabled
//! for a client that is allowed to stop reading. Three unanswered probes then end that client's
//! connection, also after 10 s. If the client disappears while data is in flight, the kernel's
//! quarter of an hour applies.

use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};

use crate::config::Config;

/// The longest time between two keepalive probes. The first probe comes after twice this time,
/// which also keeps the connection alive in routers.
const PROBE_INTERVAL_MAX: Duration = Duration::from_secs(5);

/// The shortest time between two probes. The kernel counts in whole seconds, from 1 on.
const PROBE_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Probes without an answer after which the peer counts as dead.
const PROBE_COUNT: u32 = 3;

/// The time-out, in probe intervals: two before the first probe, and one for each probe.
const GIVE_UP_AFTER: u32 = 2 + PROBE_COUNT;

/// The longest user time-out that the kernel accepts.
const GIVE_UP_MAX: Duration = Duration::from_millis(i32::MAX as u64);

/// Sets the options of a connection, and returns its local address. Fails if the peer is gone already.
pub(crate) fn set_socket_options(
    socket: &TcpStream,
    config: &Config,
) -> std::io::Result<SocketAddr> {
    // Make the socket blocking: on some systems a connection inherits the listener's non-blocking
    // mode.
    #[cfg(not(target_os = "linux"))]
    socket.set_nonblocking(false)?;
    socket.set_nodelay(true)?;
    socket.set_write_timeout(Some(config.write_timeout))?;
    let every =
        (config.write_timeout / GIVE_UP_AFTER).clamp(PROBE_INTERVAL_MIN, PROBE_INTERVAL_MAX);
    #[cfg(target_os = "linux")]
    {
        let give_up = config.write_timeout.clamp(every * GIVE_UP_AFTER, GIVE_UP_MAX);
        SockRef::from(socket).set_tcp_user_timeout(Some(give_up))?;
    }
    let keepalive = TcpKeepalive::new().with_time(every * 2).with_interval(every);
    SockRef::from(socket).set_tcp_keepalive(&keepalive)?;
    socket.local_addr()
}

/// Keeps the kernel from closing the connection of a live peer that reads nothing.
#[cfg(target_os = "linux")]
pub(crate) fn allow_pauses(socket: &TcpStream) -> std::io::Result<()> {
    let socket = SockRef::from(socket);
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_retries(PROBE_COUNT))?;
    socket.set_tcp_user_timeout(None)
}

/// Other systems have no user time-out.
#[cfg(not(target_os = "linux"))]
pub(crate) fn allow_pauses(_: &TcpStream) -> std::io::Result<()> {
    Ok(())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn the_user_time_out_covers_three_keepalive_probes_and_the_write_time_out() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let year = 366 * 24 * 3600;
        for (write_timeout_s, give_up) in [
            (10, Duration::from_secs(10)),
            (5, Duration::from_secs(5)),
            (60, Duration::from_secs(60)),
            (1, Duration::from_secs(5)),
            (year, GIVE_UP_MAX),
        ] {
            let socket = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
            let write_timeout = Duration::from_secs(write_timeout_s);
            set_socket_options(&socket, &Config { write_timeout, ..Config::default() }).unwrap();
            let set = SockRef::from(&socket);
            assert_eq!(set.tcp_user_timeout().unwrap(), Some(give_up), "{write_timeout_s}");
            let (after, every) =
                (set.tcp_keepalive_time().unwrap(), set.tcp_keepalive_interval().unwrap());
            // The kernel checks the time-out only when a probe is due. So the third probe must be
            // due before the time-out.
            assert!(after + every * 2 < give_up, "{write_timeout_s}");
        }
    }

    #[test]
    fn a_client_that_may_pause_has_keepalive_probes_in_place_of_the_user_time_out() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let socket = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        set_socket_options(&socket, &Config::default()).unwrap();
        allow_pauses(&socket).unwrap();
        let set = SockRef::from(&socket);
        assert_eq!((set.tcp_user_timeout().unwrap(), set.keepalive().unwrap()), (None, true));
        let probing = set.tcp_keepalive_interval().unwrap() * set.tcp_keepalive_retries().unwrap();
        assert_eq!(set.tcp_keepalive_time().unwrap() + probing, Config::default().write_timeout);
    }
}
