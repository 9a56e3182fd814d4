//! Opens a connection to a server: TCP first, then TLS and a login if the target uses them.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use protocol::{AUTH_SUCCESS, Credentials};
use tls::Socket;

use crate::target::{Protocol, Target};

/// Timeout for connecting, and for the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum number of bytes read of the reply to a login.
const ANSWER_LEN_MAX: u64 = 1024;

/// Connects to the server of `target` at `address`. `timeout` limits each later read and write.
pub(crate) fn dial(target: &Target, address: SocketAddr, timeout: Duration) -> io::Result<Socket> {
    let mut socket = Socket::from(TcpStream::connect_timeout(&address, CONNECT_TIMEOUT)?);
    socket.tcp().set_nodelay(true)?;
    if let Some(tls) = &target.access.tls {
        tls.connect(&socket, &address.to_string(), CONNECT_TIMEOUT)?;
    }
    socket.tcp().set_read_timeout(Some(timeout))?;
    socket.tcp().set_write_timeout(Some(timeout))?;
    if let Some(credentials) = &target.access.credentials {
        log_in(&mut socket, target.protocol, credentials)?;
    }
    Ok(socket)
}

fn log_in(socket: &mut Socket, protocol: Protocol, credentials: &Credentials) -> io::Result<()> {
    let (mut request, mut answer) = (Vec::new(), String::new());
    match protocol {
        Protocol::Ringcask => credentials.encode_into(&mut request),
        Protocol::Redis => {
            let mut writer = resp::Writer::new(&mut request, resp::Protocol::Resp2);
            writer.array(3);
            [b"AUTH", credentials.user.as_bytes(), &credentials.password]
                .iter()
                .for_each(|word| writer.bulk(word));
        }
        Protocol::Memcached => return Err(io::Error::other("--user is not for memcached")),
    }
    socket.write_all(&request)?;
    BufReader::new(socket.take(ANSWER_LEN_MAX)).read_line(&mut answer)?;
    match answer.trim_end() {
        AUTH_SUCCESS | "+OK" => Ok(()),
        refusal => Err(io::Error::other(format!("it refused the login: {refusal:?}"))),
    }
}
