//! Transactions against servers that fail or refuse.

use client::{Client, Error, Outcome};

use crate::support::{PATIENCE, Peer, client_of, client_with};

/// Answers a client's first requests as a server of a cluster does.
fn greet(peer: &mut Peer) {
    for (request, reply) in [("ecs", "ecs_success 127.0.0.1:1"), ("keyrange", "keyrange_success ")]
    {
        assert_eq!(peer.raw_line(), request);
        peer.write(&format!("{reply}\r\n"));
    }
}

fn commit(client: &mut Client) -> Outcome<()> {
    client.transaction().expect(b"a", 7).put(b"b", b"1 2").commit()
}

#[test]
fn a_lost_transaction_is_repeated_with_its_id_and_only_a_recorded_reply_is_definite() {
    for (reply, expected) in [
        ("txn_success", "Done"),
        ("txn_error condition failed a 8", "Refused(Conflict { found: Some(8)"),
        ("txn_error disk full", "Unknown(Rejected"),
    ] {
        let (sender, first) = std::sync::mpsc::channel();
        let lose = move |mut peer: Peer| {
            greet(&mut peer);
            sender.send(peer.raw_line()).unwrap();
        };
        let answer = move |mut peer: Peer| {
            let line = first.recv().unwrap();
            assert!(
                line.starts_with("txn id=") && line.ends_with(":1 if a 7 put b 1\\s2"),
                "{line}"
            );
            ["txn_unknown servers failed", "server_stopped", reply]
                .into_iter()
                .for_each(|reply| peer.answer(&line, reply));
        };
        let outcome = commit(&mut client_with(PATIENCE, vec![Box::new(lose), Box::new(answer)]));
        assert!(format!("{outcome:?}").starts_with(expected), "{outcome:?}");
    }
}

#[test]
fn a_standalone_server_gets_no_id_and_no_repetition() {
    let mut client = client_of(|mut peer| {
        peer.answer("txn if a 7 put b 1\\s2", "txn_unknown the disk failed");
    });
    assert!(matches!(commit(&mut client), Outcome::Unknown(Error::Doubt { .. })));
}

#[test]
fn a_snapshot_reply_that_lacks_a_key_is_an_error() {
    let mut client = client_of(|mut peer| {
        peer.answer("snapshot a b", "snapshot_item a absent\r\nsnapshot_success 1");
    });
    assert!(matches!(client.snapshot(["a", "b"]), Err(Error::Nonsense { .. })));
}
