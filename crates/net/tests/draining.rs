//! A listener that drains its clients before it stops.

use super::*;

#[test]
fn servers_are_served_and_admitted_while_clients_are_drained() {
    let fixture = start(Config::default());
    let mut client = fixture.connect();
    let mut old_server = fixture.connect();
    client.send("later\n");
    let mut tickets = fixture.verbs.tickets(1);
    old_server.send("server\nlater\n");
    fixture.verbs.tickets(1).remove(0).complete(Vec::new());

    fixture.server.begin_drain();
    let mut late_client = fixture.connect();
    late_client.send("echo not executed\n");
    assert_eq!(late_client.rest(), "");
    tickets.remove(0).complete(b"done\n".to_vec());
    assert_eq!(fixture.server.finish_drain(Instant::now() + PATIENCE), 0);
    assert_eq!(client.rest(), "done\n");
    for mut server in [old_server, fixture.connect()] {
        server.send("server\necho served\nclose\n");
        assert_eq!(server.rest(), "served\n");
    }
}

#[test]
fn the_last_reply_arrives_although_the_client_reads_only_when_it_has_sent_much_more() {
    const REPLY_LEN: usize = 1 << 20;
    let fixture = start(Config::default());
    let mut client = fixture.connect();
    client.send("client\nlater\nwait\n");
    let mut tickets = fixture.verbs.tickets(1);
    fixture.server.begin_drain();
    let stopper = std::thread::spawn(move || {
        fixture.server.finish_drain(Instant::now() + PATIENCE) + fixture.server.stop(PATIENCE)
    });
    tickets.remove(0).complete(vec![b'v'; REPLY_LEN]);
    client.send(&format!("ignored {:1000}\n", "").repeat(20_000));
    assert_eq!(client.rest().len(), REPLY_LEN);
    drop(client);
    assert_eq!(stopper.join().unwrap(), 0);
}

#[test]
fn a_drain_ends_at_its_deadline() {
    let fixture = start(Config::default());
    let mut client = fixture.connect();
    client.send("later\n");
    let _tickets = fixture.verbs.tickets(1);
    fixture.server.begin_drain();
    assert_eq!(fixture.server.finish_drain(Instant::now()), 1);
    assert_eq!(client.rest(), "");
}
