//! Tests a server with more connections than it has file descriptors for.

use harness::{Launch, Line, eventually};

#[test]
fn a_server_out_of_descriptors_serves_open_connections_and_accepts_more_when_they_close() {
    let narrow = ["sh", "-c", "ulimit -n 64; exec \"$@\"", "sh"];
    let server = Launch::new(&["--sync", "never"]).wrapped_by(&narrow).start();
    let mut first = server.connect();
    assert_eq!(first.ask("put k v"), "put_success k");

    // The kernel accepts these connections on the server's behalf. Those beyond its file
    // descriptors get no reply, or a refusal.
    let crowd: Vec<Line> = (0..100).map(|_| server.connect()).collect();
    assert_eq!(first.ask("get k"), "get_success k v");
    assert_eq!(first.ask("put k w"), "put_update k");
    drop(crowd);

    eventually("new connections are served", || {
        let mut line = server.connect();
        line.try_send("get k\n").is_ok() && line.next() == Some(b"get_success k w\r\n".to_vec())
    });
}
