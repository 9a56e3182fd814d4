//! Encrypts and decrypts the bytes of a connection after its handshake.
//!
//! ```text
//!   socket ──▶ incoming ──▶ ┌────────┐ ──▶ the receiving thread
//!                           │ cipher │
//!   socket ◀── outgoing ◀── └────────┘ ◀── the sending thread
//! ```
//!
//! Each of the three has a lock. The cipher's lock is never held during a system call, so a thread
//! that waits in one direction does not block the other.
//!
//! *A full socket.* Encryption cannot be undone, so encrypted bytes that the socket did not accept
//! stay in `outgoing` and must be sent later. To make the caller come back for them, `send` reports
//! the last plaintext byte that it encrypted as not sent. The caller retries with that byte, as
//! after any partial write. Clients also rely on the peer never having read a byte that is reported
//! as not sent. That holds, because the byte's TLS record is still incomplete.

use std::io::{self, BufRead as _, ErrorKind, IoSlice, Write as _};
use std::net::TcpStream;
use std::sync::{Mutex, MutexGuard, PoisonError};

use rustix::buffer::spare_capacity;
use rustix::io::{Errno, retry_on_intr};
use rustix::net::{RecvFlags, SendFlags, recv, send};
use rustls::{AlertDescription as Alert, CertificateError, Connection};

use crate::terms::{self, Terms};

/// The most plaintext bytes in a TLS record.
const RECORD_LEN_MAX: usize = 16 * 1024;

/// The number of encrypted bytes that one system call reads.
const READ_LEN: usize = 2 * RECORD_LEN_MAX;

/// The most bytes that one read decrypts. With a buffer of this size, no decrypted bytes stay
/// behind where `poll` would not see them.
pub const RECEIVED_LEN_MAX: usize = READ_LEN + RECORD_LEN_MAX;

/// The most bytes that are encrypted for one system call.
const WRITE_LEN: usize = 4 * RECORD_LEN_MAX;

/// An encrypted connection.
#[derive(Debug)]
pub(crate) struct Session {
    cipher: Mutex<Connection>,
    incoming: Mutex<Encrypted>,
    outgoing: Mutex<Encrypted>,
}

/// Encrypted bytes between the socket and the cipher.
#[derive(Debug, Default)]
struct Encrypted {
    bytes: Vec<u8>,
    /// How many of `bytes` were already consumed.
    done_len: usize,
}

impl Encrypted {
    fn rest(&self) -> &[u8] {
        self.bytes.get(self.done_len..).unwrap_or_default()
    }

    /// Empties the buffer and returns it.
    fn restart(&mut self) -> &mut Vec<u8> {
        self.bytes.clear();
        self.done_len = 0;
        &mut self.bytes
    }

    /// Sends the rest in one system call. Returns whether the socket took all of it.
    fn send(&mut self, tcp: &TcpStream, flags: SendFlags) -> io::Result<bool> {
        match retry_on_intr(|| send(tcp, self.rest(), flags)) {
            Ok(len) => self.done_len += len,
            Err(Errno::AGAIN) => {}
            Err(errno) => return Err(errno.into()),
        }
        Ok(self.rest().is_empty())
    }
}

impl Session {
    pub(crate) fn new(mut cipher: Connection) -> Self {
        cipher.set_buffer_limit(Some(WRITE_LEN));
        Self { cipher: cipher.into(), incoming: Mutex::default(), outgoing: Mutex::default() }
    }

    /// Writes up to `room_len` received bytes to `out`, after at most one system call. Returns their number.
    pub(crate) fn recv(
        &self,
        tcp: &TcpStream,
        (out, room_len): (&mut dyn io::Write, usize),
        flags: RecvFlags,
    ) -> io::Result<usize> {
        let mut incoming = lock(&self.incoming);
        if let Some(len) = self.decrypt(&mut incoming, out, room_len)? {
            return Ok(len);
        }
        let bytes = incoming.restart();
        bytes.reserve_exact(READ_LEN);
        // Treat a close without `close_notify` as a normal end, because many clients close that
        // way. It cannot truncate anything unnoticed, because every request and reply is
        // self-delimiting.
        if recv(tcp, spare_capacity(bytes), flags)?.1 == 0 {
            return Ok(0);
        }
        self.decrypt(&mut incoming, out, room_len)?.ok_or(ErrorKind::Interrupted.into())
    }

    /// Decrypts what has arrived, and returns its length: 0 at the end of the stream, `None` if no record is complete.
    fn decrypt(
        &self,
        incoming: &mut Encrypted,
        out: &mut dyn io::Write,
        room_len: usize,
    ) -> io::Result<Option<usize>> {
        let (mut cipher, mut len) = (lock(&self.cipher), 0);
        while len < room_len {
            let mut reader = cipher.reader();
            match reader.fill_buf() {
                Ok([]) => break,
                Ok(text) => {
                    let taken_len = out.write(text.get(..room_len - len).unwrap_or(text))?;
                    reader.consume(taken_len);
                    len += taken_len;
                }
                Err(error) if error.kind() != ErrorKind::WouldBlock => return Err(error),
                Err(_) if incoming.rest().is_empty() => return Ok((len > 0).then_some(len)),
                Err(_) => {
                    incoming.done_len += cipher.read_tls(&mut incoming.rest())?;
                    cipher.process_new_packets().map_err(failure)?;
                }
            }
        }
        Ok(Some(len))
    }

    /// Sends `pieces` until the socket is full, and returns how many bytes count as sent.
    pub(crate) fn send(
        &self,
        tcp: &TcpStream,
        pieces: &[IoSlice<'_>],
        flags: SendFlags,
    ) -> io::Result<usize> {
        let mut outgoing = lock(&self.outgoing);
        let all_len: usize = pieces.iter().map(|piece| piece.len()).sum();
        let mut len = 0;
        while len < all_len {
            let is_held_back = !outgoing.rest().is_empty();
            len += if is_held_back { 1 } else { self.encrypt(pieces, len, &mut outgoing)? };
            match outgoing.send(tcp, flags) {
                Ok(true) => {}
                // The peer may have read some of the bytes, so report all but the last as sent. Any
                // error is reported by the next call.
                Ok(false) | Err(_) if len > 1 => return Ok(len - 1),
                Ok(false) => return Err(ErrorKind::WouldBlock.into()),
                Err(error) => return Err(error),
            }
        }
        Ok(len)
    }

    /// Encrypts up to [`WRITE_LEN`] bytes of `pieces`, from byte `offset` on. Returns their number.
    fn encrypt(
        &self,
        pieces: &[IoSlice<'_>],
        offset: usize,
        outgoing: &mut Encrypted,
    ) -> io::Result<usize> {
        let mut copy = pieces.to_vec();
        let mut rest = copy.as_mut_slice();
        IoSlice::advance_slices(&mut rest, offset);
        let mut cipher = lock(&self.cipher);
        let len = cipher.writer().write_vectored(rest)?;
        let bytes = outgoing.restart();
        while cipher.wants_write() {
            cipher.write_tls(bytes)?;
        }
        if len == 0 { Err(ErrorKind::WriteZero.into()) } else { Ok(len) }
    }

    /// Sends `close_notify`, unless that would block.
    pub(crate) fn close(&self, tcp: &TcpStream) -> io::Result<()> {
        let idle = self.outgoing.try_lock().ok().filter(|outgoing| outgoing.rest().is_empty());
        let Some(mut outgoing) = idle else { return Ok(()) };
        let mut cipher = lock(&self.cipher);
        cipher.send_close_notify();
        cipher.write_tls(outgoing.restart())?;
        drop(cipher);
        outgoing.send(tcp, SendFlags::NOSIGNAL | SendFlags::DONTWAIT).map(drop)
    }
}

/// Converts a TLS failure into an I/O error, with a plain message for the common ones.
pub(crate) fn failure(error: rustls::Error) -> io::Error {
    use rustls::Error::{AlertReceived, InvalidCertificate};
    let why = match error {
        InvalidCertificate(why) => format!("its certificate {}", in_words(&why)),
        AlertReceived(Alert::CertificateExpired) => {
            "our certificate has expired or is not valid yet, by its clock".to_owned()
        }
        AlertReceived(Alert::CertificateRequired) => "it requires a client certificate".to_owned(),
        AlertReceived(
            Alert::UnknownCA
            | Alert::BadCertificate
            | Alert::DecryptError
            | Alert::CertificateUnknown
            | Alert::UnsupportedCertificate,
        ) => "it does not accept our certificate".to_owned(),
        other => other.to_string(),
    };
    io::Error::new(ErrorKind::InvalidData, why)
}

/// Returns why a certificate was refused, worded to follow "the certificate".
pub(crate) fn in_words(why: &CertificateError) -> String {
    match why {
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "is not from a trusted certificate authority".to_owned()
        }
        CertificateError::ExpiredContext { not_after, .. } => {
            Terms::expiry_warning(not_after.as_secs()).unwrap_or_default()
        }
        CertificateError::NotValidYetContext { time, not_before } => {
            terms::not_valid_yet(not_before.as_secs().saturating_sub(time.as_secs()))
        }
        CertificateError::NotValidForNameContext { expected, presented } if presented.is_empty() => {
            format!("names no host in subjectAltName, which must have {}", expected.to_str())
        }
        CertificateError::InvalidPurposeContext { required, .. } => {
            format!("does not allow {required} in its extendedKeyUsage")
        }
        _ if terms::is_about_authority(why) => terms::IS_AUTHORITY.to_owned(),
        CertificateError::Other(other) if other.to_string().contains("UnsupportedCertVersion") => {
            "has X.509 version 1, as `openssl x509 -req` makes it without extensions; add a subjectAltName with -extfile".to_owned()
        }
        other => format!("is refused: {other}"),
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
