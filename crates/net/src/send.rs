//! Sending bytes on a socket, with and without waiting for its reader.
//!
//! Several pieces are sent in one `sendmsg`, so a large value need not be copied next to its key.
//! The kernel enforces the write time-out (`SO_SNDTIMEO`, set once), so waiting needs no further
//! system call. A reader that takes less than [`TAKEN_LEN_MIN`] bytes within one time-out is too
//! slow. Sending a large reply may take several times the time-out.

use std::io::{self, IoSlice};

use rustix::net::SendFlags;
use tls::Socket;

/// The bytes that a reader must take within one write time-out, unless fewer are left to send.
pub(crate) const TAKEN_LEN_MIN: usize = 64 * 1024;

/// The most pieces in one system call. The kernel's limit is 1,024.
const PIECE_COUNT_MAX: usize = 64;

/// Sends all `pieces`, and waits for the reader if necessary.
///
/// # Errors
/// `TimedOut` if the reader is too slow, otherwise the operating system's error.
pub(crate) fn send_all(socket: &Socket, mut pieces: &mut [IoSlice<'_>]) -> io::Result<()> {
    let mut left = len_of(pieces);
    while left > 0 {
        match socket.send(first_pieces(pieces), SendFlags::empty()) {
            Ok(sent) => {
                let is_whole = sent == len_of(first_pieces(pieces));
                if !is_whole && sent < TAKEN_LEN_MIN.min(left) {
                    return Err(io::ErrorKind::TimedOut.into());
                }
                left -= sent;
                IoSlice::advance_slices(&mut pieces, sent);
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                return Err(io::ErrorKind::TimedOut.into());
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Sends as much of `pieces` as the socket takes without waiting, and returns the number of bytes.
///
/// # Errors
/// The operating system's error. A full socket is not an error.
pub(crate) fn send_ready(socket: &Socket, mut pieces: &mut [IoSlice<'_>]) -> io::Result<usize> {
    let (mut total, len) = (0, len_of(pieces));
    while total < len {
        let asked = len_of(first_pieces(pieces));
        match socket.send(first_pieces(pieces), SendFlags::DONTWAIT) {
            Ok(sent) => {
                total += sent;
                if sent < asked {
                    break;
                }
                IoSlice::advance_slices(&mut pieces, sent);
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
            Err(error) => return Err(error),
        }
    }
    Ok(total)
}

/// Returns the pieces for one system call.
fn first_pieces<'a, 'b>(pieces: &'a [IoSlice<'b>]) -> &'a [IoSlice<'b>] {
    pieces.get(..PIECE_COUNT_MAX).unwrap_or(pieces)
}

pub(crate) fn len_of(pieces: &[IoSlice<'_>]) -> usize {
    pieces.iter().map(|piece| piece.len()).sum()
}
