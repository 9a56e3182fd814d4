//! Tells systemd that a program is ready, so that `systemctl start` returns when it serves, or fails if it does not start.

use std::ffi::OsString;
use std::io;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// The environment variable that names systemd's socket, if the unit has `Type=notify`. Its value
/// is a path, or `@` and an abstract name.
const SOCKET: &str = "NOTIFY_SOCKET";

/// Tells systemd that the program is ready. Does nothing if systemd did not ask for that.
///
/// # Errors
/// The operating system's error.
pub fn report_ready() -> io::Result<()> {
    let socket = std::env::var_os(SOCKET);
    socket.map_or(Ok(()), send_ready)
}

fn send_ready(socket: OsString) -> io::Result<()> {
    let address = match socket.as_encoded_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name),
        None => SocketAddr::from_pathname(&socket),
    };
    UnixDatagram::unbound()?.send_to_addr(b"READY=1", &address?).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn systemd_receives_the_ready_message() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("notify");
        let name = path.to_str().unwrap();
        for (variable, address) in [
            (name.to_owned(), SocketAddr::from_pathname(&path)),
            (format!("@{name}"), SocketAddr::from_abstract_name(name)),
        ] {
            let systemd = UnixDatagram::bind_addr(&address.unwrap()).unwrap();
            send_ready(variable.into()).unwrap();
            let mut heard = [0; 16];
            let len = systemd.recv(&mut heard).unwrap();
            assert_eq!(&heard[..len], b"READY=1");
        }
    }
}
