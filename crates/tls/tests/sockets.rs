//! Tests of encrypted sockets on loopback: full sockets, slow peers, and invalid files.

#![cfg(test)]

use std::io::{ErrorKind, IoSlice, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::time::Duration;
use std::{fs, thread};

use rustix::net::{RecvFlags, SendFlags};
use tempfile::{TempDir, tempdir};
use tls::{Acceptor, Connector, Identity, Socket};

const PATIENCE: Duration = Duration::from_secs(30);

fn identity() -> (TempDir, Identity) {
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let dir = tempdir().unwrap();
    let (certificate, key) = (dir.path().join("cert"), dir.path().join("key"));
    // Add a byte-order mark and CR LF line ends, as an editor on Windows does.
    fs::write(&certificate, format!("\u{feff}{}", made.cert.pem().replace('\n', "\r\n"))).unwrap();
    fs::write(&key, made.signing_key.serialize_pem()).unwrap();
    (dir, Identity { certificate, key })
}

fn plain_pair() -> (Socket, Socket) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    (client.into(), listener.accept().unwrap().0.into())
}

fn pair() -> (Socket, Socket) {
    let ((_dir, identity), (client, server)) = (identity(), plain_pair());
    let connector = Connector::new(&identity.certificate, None).unwrap();
    thread::scope(|scope| {
        scope.spawn(|| Acceptor::new(identity, None).unwrap().accept(&server, PATIENCE).unwrap());
        connector.connect(&client, "localhost:0", PATIENCE).unwrap();
    });
    (client, server)
}

/// Sends until the socket is full, and returns how many bytes count as sent.
fn fill(socket: &Socket, bytes: &[u8], random: &mut fastrand::Rng) -> usize {
    let mut sent = 0;
    while sent < bytes.len() {
        let part = &bytes[sent..bytes.len().min(sent + random.usize(1..200_000))];
        let (first, second) = part.split_at(random.usize(..part.len()));
        match socket.send(&[first, second].map(IoSlice::new), SendFlags::DONTWAIT) {
            Ok(len) => sent += len,
            Err(error) if error.kind() == ErrorKind::WouldBlock => break,
            Err(error) => panic!("{error}"),
        }
    }
    sent
}

#[test]
fn every_byte_arrives_once_through_a_socket_that_is_full_again_and_again() {
    let ((client, mut server), mut random) = (pair(), fastrand::Rng::with_seed(1));
    let bytes = (0..=250).collect::<Vec<u8>>().repeat(100_000);
    let (mut sent, mut got) = (fill(&client, &bytes, &mut random), Vec::new());
    assert!(sent < bytes.len(), "the socket is never full");
    while sent < bytes.len() {
        let mut room = vec![0; random.usize(1..70_000)];
        let len = server.recv(&mut room, RecvFlags::DONTWAIT).unwrap_or(0);
        got.extend_from_slice(&room[..len]);
        sent += fill(&client, &bytes[sent..], &mut random);
    }
    drop(client);
    server.read_to_end(&mut got).unwrap();
    assert!(got == bytes);
}

#[test]
fn the_peer_never_reads_a_byte_that_does_not_count_as_sent() {
    for seed in 0..4 {
        let (client, mut server) = pair();
        let sent = fill(&client, &vec![0; 64 << 20], &mut fastrand::Rng::with_seed(seed));
        client.shutdown(Shutdown::Write).unwrap();
        assert!((1..=sent).contains(&server.read_to_end(&mut Vec::new()).unwrap()));
    }
}

#[test]
fn text_does_not_show_on_the_wire_and_forged_bytes_are_an_error() {
    let (mut client, mut server) = pair();
    client.write_all(b"put a secret").unwrap();
    let mut wire = [0; 100];
    let len = server.tcp().read(&mut wire).unwrap();
    assert!(!wire.windows(6).any(|part| part == b"secret"));
    wire[len - 20] ^= 1;
    client.tcp().write_all(&wire[..len]).unwrap();
    assert_eq!(server.read(&mut wire).unwrap_err().kind(), ErrorKind::InvalidData);
}

#[test]
fn a_handshake_that_is_not_finished_ends_at_its_deadline() {
    let ((_dir, identity), (mut client, server)) = (identity(), plain_pair());
    client.write_all(&[22, 3]).unwrap();
    let accepted = Acceptor::new(identity, None).unwrap().accept(&server, PATIENCE / 100);
    assert_eq!(accepted.unwrap_err().kind(), ErrorKind::TimedOut);
}

#[test]
fn a_wrong_file_is_refused_with_the_cause() {
    let ((dir, one), (_dir, other)) = (identity(), identity());
    let half = dir.path().join("half");
    fs::write(&half, &fs::read(&one.certificate).unwrap()[..200]).unwrap();
    for (certificate, key, cause) in [
        (&one.certificate, &other.key, "key: it is not the key of"),
        (&one.key, &one.key, "key: it has no certificate"),
        (&one.certificate, &one.certificate, "cert: it has no private key"),
        (&half, &one.key, "half: a certificate in it is incomplete"),
        (&"/dev/zero".into(), &one.key, "zero: it has more than"),
    ] {
        let identity = Identity { certificate: certificate.clone(), key: key.clone() };
        let error = Acceptor::new(identity, None).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}
