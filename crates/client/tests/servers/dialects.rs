//! Tests the client against servers that speak another dialect, which it must speak too, and
//! against servers that refuse every client, whose message it must report.

use std::collections::BTreeMap;
use std::io::{BufRead as _, Write as _};
use std::net::TcpListener;
use std::sync::mpsc::channel;
use std::time::Instant;

use client::{Answer, Client, Config, Error, Outcome, PutOptions, Stored};
use protocol::{Dialect, Limits, Reply, Request};

use crate::support::{PATIENCE, Peer, RING, SHORT, Script, client_with, server};

/// Greets a client, and serves its connection in a dialect, from memory.
fn speak(mut peer: Peer, dialect: Dialect) {
    greet(&mut peer, dialect);
    serve(peer, dialect);
}

fn greet(peer: &mut Peer, dialect: Dialect) {
    let mut greeting = Vec::new();
    dialect.encode_greeting("127.0.0.1:5153".parse().unwrap(), &mut greeting);
    peer.reader.get_mut().write_all(&greeting).unwrap();
}

fn serve(mut peer: Peer, dialect: Dialect) {
    let mut records: BTreeMap<Vec<u8>, Vec<u8>> = BTreeMap::new();
    let (mut line, mut out) = (Vec::new(), Vec::new());
    loop {
        peer.reader.get_mut().write_all(&std::mem::take(&mut out)).unwrap();
        line.clear();
        if peer.reader.read_until(b'\n', &mut line).unwrap() == 0 {
            return;
        }
        let text = line.strip_suffix(b"\n").unwrap();
        let reply = match Request::parse(text, dialect, &Limits::default()) {
            Err(error) => {
                error.encode_into(dialect, &mut out);
                continue;
            }
            Ok(Request::Put { key, value }) => match records.insert(key.to_vec(), value.to_vec()) {
                None => Reply::PutSuccess { key, value },
                Some(_) => Reply::PutUpdate { key, value },
            },
            Ok(Request::Get { key }) => match records.get(&*key) {
                None => Reply::GetNotFound { key },
                Some(value) => Reply::GetSuccess { key, value: value.into() },
            },
            Ok(Request::Delete { key }) => match records.remove(&*key) {
                None => Reply::DeleteNotFound { key },
                Some(value) => Reply::DeleteSuccess { key, value: value.into() },
            },
            Ok(Request::KeyrangeRead) => Reply::KeyrangeRead { ranges: RING.into() },
            Ok(Request::Info) => Reply::Info { pairs: vec![("keys".into(), "1".into())] },
            Ok(Request::Backup { path }) => Reply::BackupSuccess { path, file_count: 1, len: 2 },
            Ok(Request::Ecs) => Reply::EcsError { reason: "no cluster".into() },
            Ok(request) => panic!("{request:?}"),
        };
        reply.encode_into(dialect, &mut out);
    }
}

/// Returns a client of a server that speaks `dialect` on as many connections as the client makes in a test.
fn client_of(dialect: Dialect) -> Client {
    let script = || -> Script { Box::new(move |peer| speak(peer, dialect)) };
    client_with(PATIENCE, std::iter::repeat_with(script).take(4).collect())
}

#[test]
fn a_client_speaks_the_dialect_that_the_server_answers_in() {
    for dialect in Dialect::ALL {
        let mut client = client_of(dialect);
        assert_eq!(client.put(b"path", br"D:\new\readme.txt").done(), Some(Stored::New));
        assert_eq!(client.put(b"path", br"D:\new").done(), Some(Stored::Replaced));
        assert_eq!(client.get(b"path").unwrap(), Some(br"D:\new".to_vec()), "{dialect}");
        assert_eq!(client.get(b"not there").unwrap(), None, "{dialect}");
        assert_eq!(client.info().unwrap(), [("keys".to_owned(), "1".to_owned())]);
        assert!(client.backup(br"/a b\c", PATIENCE).is_done(), "{dialect}");
        assert_eq!(client.delete(b"path").done(), Some(true));
        assert_eq!(client.delete(b"path").done(), Some(false));
    }
}

#[test]
fn a_greeting_that_arrives_while_nothing_is_asked_costs_no_connection() {
    let (greeted, is_greeted) = channel();
    let script: Script = Box::new(move |mut peer| {
        greet(&mut peer, Dialect::Tum);
        greeted.send(()).unwrap();
        serve(peer, Dialect::Tum);
    });
    let mut client = client_with(SHORT, vec![script]);
    client.connect().unwrap();
    is_greeted.recv().unwrap();
    assert_eq!(client.put(b"a", b"1").done(), Some(Stored::New));
}

#[test]
fn a_request_that_a_dialect_cannot_express_is_refused_and_the_pipeline_continues() {
    for dialect in [Dialect::Toronto, Dialect::Tum] {
        let mut client = client_of(dialect);
        let mut pipeline = client.pipeline().unwrap();
        for (key, value) in [("a", "1"), ("two words", "2"), ("b", "two\nlines"), ("c", r"3\n")] {
            pipeline.put(key.as_bytes(), value.as_bytes()).unwrap();
        }
        for is_done in [true, false, false, true] {
            match pipeline.next().unwrap() {
                Answer::Put(Outcome::Done(_)) => assert!(is_done, "{dialect}"),
                Answer::Put(Outcome::Refused(error)) => {
                    assert!(!is_done && error.to_string().contains(dialect.name()), "{error}");
                }
                other => panic!("{other:?}"),
            }
        }
        drop(pipeline);
        assert_eq!(client.get(b"c").unwrap(), Some(br"3\n".to_vec()), "{dialect}");
        let options = PutOptions { ttl: Some(PATIENCE), ..PutOptions::default() };
        assert!(matches!(
            client.put_with(b"k", b"v", options),
            Outcome::Refused(Error::Rejected { .. })
        ));
        assert!(matches!(client.read(b"a"), Err(Error::Rejected { .. })));
    }
}

#[test]
fn the_dialect_is_checked_again_before_an_escaped_request_on_a_new_connection() {
    let (sender, receiver) = channel();
    let native: Script = Box::new(move |mut peer: Peer| {
        peer.answer(r"put path D:\\new", "put_success path");
        drop(peer);
        sender.send(()).unwrap();
    });
    let toronto: Script = Box::new(|mut peer: Peer| {
        assert_eq!(peer.raw_line(), "ecs");
        peer.write("FAILED request not spoken in this dialect at column 1\r\n");
        assert_eq!(peer.raw_line(), r"put path D:\new");
        peer.write("PUT_UPDATE path D:\\new\r\n");
    });
    let mut client = client_with(PATIENCE, vec![native, toronto]);
    assert!(client.put(b"path", br"D:\new").is_done());
    receiver.recv().unwrap();
    assert_eq!(client.put(b"path", br"D:\new").done(), Some(Stored::Replaced));
}

/// Returns the address of a server that sends `line` on each connection and closes it.
fn refusing_server(line: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            stream.unwrap().write_all(line.as_bytes()).unwrap();
        }
    });
    address
}

#[test]
fn a_server_that_refuses_every_client_is_reported_long_before_the_time_out() {
    let cases = [
        ("error too many connections (limit 2)\r\n", "answered: too many connections (limit 2)"),
        ("FAILED too many connections (limit 2)\r\n", "answered: too many connections (limit 2)"),
        ("error closed for today\r\n", "answered: closed for today"),
        (
            "HTTP/1.1 400 Bad Request\r\n",
            "an answer that does not fit the request: \"HTTP/1.1 400 Bad Request\"",
        ),
    ];
    let threads = cases.map(|(line, said)| {
        std::thread::spawn(move || {
            let config = Config { timeout: PATIENCE, ..Config::default() };
            let mut client = Client::new(vec![refusing_server(line)], config);
            let started_at = Instant::now();
            let outcome = client.put(b"k", b"v");
            let Outcome::Refused(error) = outcome else { panic!("{line}: {outcome:?}") };
            assert!(error.to_string().contains(said), "{line}: {error}");
            let error = client.get(b"k").unwrap_err().to_string();
            assert!(error.contains(said), "{line}: {error}");
            assert!(started_at.elapsed() < PATIENCE / 2, "{line}: it waited");
        })
    });
    threads.into_iter().for_each(|thread| thread.join().unwrap());
}

#[test]
fn writes_sent_on_a_refused_connection_are_reported_as_refused() {
    let (sender, receiver) = channel();
    let served: Script = Box::new(move |mut peer: Peer| {
        peer.answer("put k v", "put_success k");
        drop(peer);
        sender.send(()).unwrap();
    });
    let full: Script = Box::new(|mut peer: Peer| {
        for _ in 0..3 {
            peer.raw_line();
        }
        peer.write("error too many connections (limit 2)\r\n");
    });
    let mut client = Client::new(vec![server(vec![served, full])], Config::default());
    assert!(client.put(b"k", b"v").is_done());
    receiver.recv().unwrap();
    let outcomes = client.mput(&[("a", "1"), ("b", "2"), ("c", "3")]);
    for outcome in outcomes {
        assert!(matches!(outcome, Outcome::Refused(Error::Complaint { .. })), "{outcome:?}");
    }
}
