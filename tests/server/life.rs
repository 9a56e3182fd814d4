//! Tests how a server shuts down, and how it resumes after a pause.

use harness::Server;
use rustix::process::Signal;
use std::time::Duration;

#[test]
fn sigterm_answers_what_was_sent_before_it() {
    let mut server = Server::start(&["--sync", "always"]);
    let mut lines: Vec<_> = (0..20).map(|_| server.connect()).collect();
    for (n, line) in lines.iter_mut().enumerate() {
        assert_eq!(line.ask(&format!("put own{n} 0")), format!("put_success own{n}"));
    }
    // The pause ensures that all requests are already waiting when the server resumes and gets the
    // signal.
    server.pause();
    for (n, line) in lines.iter_mut().enumerate() {
        line.send(format!("put own{n} 1\nget own{n}\n"));
    }
    server.signal(Signal::TERM);
    server.signal(Signal::CONT);
    assert_eq!(server.ended().code(), Some(0));
    for (n, line) in lines.iter_mut().enumerate() {
        assert_eq!(line.line(), format!("put_update own{n}"));
        assert_eq!(line.line(), format!("get_success own{n} 1"));
        line.expect_end();
    }
    server.start_again();
    assert_eq!(server.ask("get own19"), "get_success own19 1");
}

#[test]
fn sigterm_does_not_wait_for_silent_clients() {
    let mut server = Server::start(&["--idle-timeout-s", "0"]);
    let mut idle = server.connect();
    let mut half = server.connect();
    assert_eq!(idle.ask("get k"), "get_error k not found");
    half.send("put k half");
    assert_eq!(server.terminate().code(), Some(0));
    idle.expect_end();
    server.start_again();
    assert_eq!(server.ask("get k"), "get_error k not found");
}

#[test]
fn a_paused_server_resumes_where_it_stopped() {
    let server = Server::start(&["--request-timeout-s", "0.5"]);
    let mut line = server.connect();
    server.pause();
    line.send("put k v\n");
    line.expect_silence(Duration::from_millis(600));
    server.signal(Signal::CONT);
    assert_eq!(line.line(), "put_success k");
}
