//! Accepts connections and gives each one a thread.
//!
//! If `accept` fails because descriptors or memory have run out, the connection stays in the kernel's queue. The loop
//! waits 10 ms before it tries again, then twice as long each time, up to 100 ms. It logs the first failure and the recovery.
//!
//! *Reserved places.* Beyond the connection limit there are places for privileged connections. A
//! connection that takes such a place is on probation: within [`PROBATION`], it must send a first
//! line that the service considers privileged. If these places are full too, the connection that
//! has been on probation longest is refused. So clients that send nothing cannot hold the places. A
//! connection on probation gets a thread and a TLS handshake. Its refusal can therefore be
//! encrypted, and can use the protocol that its first byte indicates.
//!
//! *Health.* To show that it works, the loop counts its iterations (`Counters::accept_turns`), at
//! least one every `TURN_MAX`. A loop that hangs, has panicked or has lost its socket stops
//! counting. A loop that is at its limit or out of descriptors keeps counting, because replacing
//! the server would not help: it still answers its clients, and they would use up a new server's
//! descriptors too.
//!
//! *No threads.* If the system cannot start a thread and there are reserved places, a reserved thread (module
//! `threads`) serves the connection, on probation.
//!
//! A connection that finds no place or no thread is refused by the accept loop itself, which never
//! waits for a peer. The peer's input is read once and discarded, because otherwise the kernel
//! would reset the connection.
//!
//! Connections beyond the limit wait for their refusal on the reserved threads, two of which stay
//! free. If each connection got its own thread, their stacks could reach an rlimit, and the next
//! allocation would end the server (R78).

use std::io::IoSlice;
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::thread;
use std::time::{Duration, Instant};

use rustix::buffer::spare_capacity;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::net::{RecvFlags, recv};
use tls::{Accepted, Socket};

use crate::connection::{Connection, Loop};
use crate::counters::{Counters, count};
use crate::ending::linger;
use crate::input::START_LEN;
use crate::refusal::Refusal;
use crate::registry::{RegisteredConnection, Shared};
use crate::send::send_ready;
use crate::service::{Peer, Service};
use crate::socket_options::set_socket_options;
use crate::threads::{self, ThreadKind, Work};

/// First pause after `accept` failed.
const PAUSE_MIN: Duration = Duration::from_millis(10);

/// Longest pause after `accept` failed. A new client waits this long at most for a freed descriptor.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// The longest iteration of the loop when no client connects: 100 ms, the interval of heartbeats
/// between servers.
const TURN_MAX: Timespec = Timespec { tv_sec: 0, tv_nsec: 100_000_000 };

/// The time within which a connection on a reserved place must send its first line.
pub(crate) const PROBATION: Duration = Duration::from_secs(1);

/// Accepts until the server stops.
pub(crate) fn accept_loop<S: Service>(
    listener: &TcpListener,
    shared: &Arc<Shared>,
    service: &Arc<S>,
) {
    let mut pause = None;
    while !shared.is_stopping() {
        let accepted = listener.accept();
        let failure = accepted.as_ref().err().map(Failure::of);
        if failure != Some(Failure::OfListener) {
            count(&shared.counters.accept_turns);
        }
        match accepted.map_err(|error| (Failure::of(&error), error)) {
            Ok((socket, remote)) => {
                log_recovery(pause.take());
                admit(socket, remote, shared, service);
            }
            Err((Failure::NoConnection, _)) => {
                log_recovery(pause.take());
                wait_for_connection(listener);
            }
            Err((Failure::OfOneConnection, _)) => {}
            Err(_) if shared.is_stopping() => {}
            Err((Failure::OfMachine | Failure::OfListener, error)) => {
                if pause.is_none() {
                    log::warn!("cannot accept connections, retrying: {error}");
                }
                let next = pause.map_or(PAUSE_MIN, |pause: Duration| PAUSE_MAX.min(pause * 2));
                thread::park_timeout(next);
                pause = Some(next);
            }
        }
    }
    shared.counters.accept_turns.store(Counters::NO_MORE_TURNS, Relaxed);
}

/// Logs that `accept` succeeds again, if it failed before.
fn log_recovery(pause: Option<Duration>) {
    if pause.is_some() {
        log::info!("accepting connections again");
    }
}

/// Waits until a peer connects, the listener is shut down, or `TURN_MAX` has passed.
fn wait_for_connection(listener: &TcpListener) {
    let mut descriptors = [PollFd::new(listener, PollFlags::IN)];
    // If `poll` fails, a short pause keeps the loop from using a whole processor.
    if let Err(errno) = poll(&mut descriptors, Some(&TURN_MAX))
        && errno != Errno::INTR
    {
        thread::park_timeout(PAUSE_MIN);
    }
}

/// Why `accept` failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Failure {
    /// There is no connection to accept.
    NoConnection,
    /// One connection failed before it was accepted.
    OfOneConnection,
    /// The machine has no descriptors or memory left for now.
    OfMachine,
    /// The listening socket no longer works.
    OfListener,
}

impl Failure {
    fn of(error: &std::io::Error) -> Self {
        use Errno as E;
        let of_one = [E::INTR, E::CONNABORTED, E::PROTO, E::NETDOWN, E::HOSTUNREACH, E::NETUNREACH];
        let of_machine = [E::MFILE, E::NFILE, E::NOBUFS, E::NOMEM];
        match Errno::from_io_error(error) {
            Some(E::AGAIN) => Self::NoConnection,
            Some(errno) if of_one.contains(&errno) => Self::OfOneConnection,
            Some(errno) if of_machine.contains(&errno) => Self::OfMachine,
            _ => Self::OfListener,
        }
    }
}

/// Gives a new connection its thread, or refuses it.
fn admit<S: Service>(
    socket: TcpStream,
    remote: SocketAddr,
    shared: &Arc<Shared>,
    service: &Arc<S>,
) {
    count(&shared.counters.accepted);
    let Ok(local) = set_socket_options(&socket, &shared.config) else { return };
    let socket = Arc::new(Socket::from(socket));
    let Some(registered) = shared.register(&socket) else {
        let refusal = shared.refuse_at_limit(local);
        return refuse_at_once(&socket, shared, &**service, refusal);
    };
    let connection = Connection {
        socket: Arc::clone(&socket),
        peer: Peer { remote, local, is_encrypted: false },
        config: shared.config,
        counters: Arc::clone(&shared.counters),
        ending: Arc::clone(&registered.ending),
        input_budget: Some(Arc::clone(&shared.input_budget)),
        reply_budget: Arc::clone(&shared.reply_budget),
    };
    let has_memory = !registered.is_reserved || shared.has_memory_for_probation();
    let service_of_thread = Arc::clone(service);
    let work =
        move |thread_kind| run(&connection, service_of_thread, Some(registered), thread_kind);
    let mut work: Work = Box::new(work);
    if has_memory {
        let Err((error, returned)) = threads::start("connection", shared.config.stack_len, work)
        else {
            return shared.note_thread_started();
        };
        shared.note_thread_refused(remote, &error);
        work = returned;
    }
    if !serve_on_reserved_thread(shared, work) {
        refuse_at_once(&socket, shared, &**service, Refusal::NoThread);
    }
}

/// Serves a connection on a reserved thread, and returns whether it got one. If all are busy,
/// refuses the connection that has been on probation longest, so that the next connection finds a
/// thread.
fn serve_on_reserved_thread(shared: &Shared, work: Work) -> bool {
    if shared.config.reserved_count == 0 {
        return false;
    }
    let is_served = threads::run_on_reserved(work).is_ok();
    if !is_served {
        shared.cut_off_probationer();
    }
    is_served
}

/// Runs a connection from start to end on its thread. A panic ends this connection only.
pub(crate) fn run<S: Service>(
    connection: &Connection,
    service: Arc<S>,
    registered: Option<RegisteredConnection>,
    thread_kind: ThreadKind,
) {
    let remote = connection.peer.remote;
    log::debug!("{remote}: connected");
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        serve_connection(connection, &*service, registered.as_ref(), thread_kind)
    }));
    if outcome.is_err() {
        count(&connection.counters.panicked);
        log::error!("{remote}: closing the connection after a panic in its thread");
        // Ignore errors: the socket may be closed already.
        connection.socket.shutdown(Shutdown::Both).unwrap_or_default();
    }
    log::debug!("{remote}: closed");
    // Drop the service before the registration. Once no connection is registered, nothing may use
    // the service any more.
    drop(service);
    drop(registered);
}

/// Serves the connection. On a reserved place or thread, the connection must first show that it is
/// privileged.
fn serve_connection<S: Service>(
    connection: &Connection,
    service: &S,
    registered: Option<&RegisteredConnection>,
    thread_kind: ThreadKind,
) {
    let mut cycle = Loop::new(connection);
    let is_admitted = match registered {
        None => true,
        Some(place) if place.is_reserved || thread_kind == ThreadKind::Reserved => {
            pass_probation(connection, &mut cycle, service, place, thread_kind)
        }
        Some(place) => {
            let timeout = connection.config.request_timeout;
            shake_hands(connection, service, &place.shared, timeout) == Handshake::Done
        }
    };
    if is_admitted {
        cycle.serve(service);
    }
}

/// Returns whether the connection shows in time that it is privileged. Otherwise it is refused.
fn pass_probation<S: Service>(
    connection: &Connection,
    cycle: &mut Loop<'_>,
    service: &S,
    place: &RegisteredConnection,
    thread_kind: ThreadKind,
) -> bool {
    let Connection { socket, counters, .. } = connection;
    place.begin_probation();
    let begun_at = Instant::now();
    let wait = match shake_hands(connection, service, &place.shared, PROBATION) {
        Handshake::Failed => return false,
        Handshake::Silent => Duration::ZERO,
        Handshake::Done if socket.is_encrypted() => PROBATION,
        Handshake::Done => PROBATION.saturating_sub(begun_at.elapsed()),
    };
    if cycle.await_valid_first_line(wait, |line| service.is_privileged(line))
        && place.end_probation()
    {
        return true;
    }
    if place.shared.is_draining() {
        // Close without a refusal: client libraries reconnect after a closed connection, but pass
        // an error reply on to their callers.
        return false;
    }
    let refusal = match thread_kind {
        ThreadKind::Own => place.shared.refuse_at_limit(connection.peer.local),
        ThreadKind::Reserved => Refusal::NoThread,
    };
    refuse(socket, counters, service, refusal, cycle.first_byte());
    match thread_kind {
        ThreadKind::Own => linger(socket.tcp()),
        // Do not wait for the peer to close: a connection from another server may need this thread.
        ThreadKind::Reserved => drop(receive_once(socket)),
    }
    false
}

/// The outcome of a connection's TLS handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Handshake {
    /// The connection is ready: with TLS, or without it where that is allowed.
    Done,
    /// TLS is required, and the peer sent nothing.
    Silent,
    /// The handshake failed, and the peer was told why.
    Failed,
}

/// Performs the TLS handshake, if the listener uses TLS.
fn shake_hands<S: Service>(
    connection: &Connection,
    service: &S,
    shared: &Shared,
    timeout: Duration,
) -> Handshake {
    let Connection { socket, counters, peer, .. } = connection;
    let Some(tls) = &shared.tls else { return Handshake::Done };
    match tls.accept(socket, timeout) {
        Ok(Accepted::Ready) => return Handshake::Done,
        Ok(Accepted::Silent) => return Handshake::Silent,
        Ok(Accepted::NeedsTls { first_byte }) => {
            shared.note_tls_failure(peer.remote, &"it does not use TLS");
            refuse(socket, counters, service, Refusal::NeedsTls, Some(first_byte));
        }
        Err(error) => shared.note_tls_failure(peer.remote, &error),
    }
    linger(socket.tcp());
    Handshake::Failed
}

/// Refuses a connection on the accept loop's thread, in the protocol that its input so far
/// indicates.
fn refuse_at_once<S: Service>(socket: &Socket, shared: &Shared, service: &S, refusal: Refusal) {
    let first_byte = receive_once(socket).first().copied();
    refuse(socket, &shared.counters, service, refusal, first_byte);
    drop(receive_once(socket));
}

/// Sends a peer the reason why it is refused, without waiting.
fn refuse<S: Service>(
    socket: &Socket,
    counters: &Counters,
    service: &S,
    refusal: Refusal,
    first_byte: Option<u8>,
) {
    // Do not count a peer that lacks TLS. That is the peer's own mistake, and the count tells
    // operators that the server is at capacity.
    if refusal != Refusal::NeedsTls {
        count(&counters.refused);
    }
    let line = match first_byte {
        Some(first_byte) => service.refusal_after(first_byte, refusal),
        None => service.refusal(refusal),
    };
    // Ignore errors: the peer may be gone.
    send_ready(socket, &mut [IoSlice::new(&line)]).unwrap_or_default();
    socket.shutdown(Shutdown::Write).unwrap_or_default();
}

/// Returns the bytes that have arrived, without waiting.
fn receive_once(socket: &Socket) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(START_LEN);
    // After an error, the result is empty.
    recv(socket.tcp(), spare_capacity(&mut bytes), RecvFlags::DONTWAIT)
        .map(drop)
        .unwrap_or_default();
    bytes
}
