//! The HTTP server over real sockets: replies, refusals, limits.
#![allow(clippy::unwrap_used, reason = "a failed step of a test is its failure")]

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use net::{HttpReply, HttpServer, Site};

/// Far above what any step takes.
const PATIENCE: Duration = Duration::from_secs(20);

struct Greeting;

impl Site for Greeting {
    fn get(&self, path: &str) -> Option<HttpReply> {
        match path {
            "/" => Some(HttpReply::new("text/html", "<p>hello")),
            "/busy" => Some(HttpReply::unavailable("not now")),
            _ => None,
        }
    }
}

fn start() -> HttpServer {
    HttpServer::start("127.0.0.1", 0, None, Arc::new(Greeting)).unwrap()
}

fn connect(server: &HttpServer) -> TcpStream {
    let stream = TcpStream::connect(server.address()).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream
}

/// Returns everything that the server sends until it closes the connection.
fn rest(mut stream: TcpStream) -> String {
    let mut reply = String::new();
    stream.read_to_string(&mut reply).unwrap();
    reply
}

fn ask(server: &HttpServer, request: &str) -> String {
    let mut stream = connect(server);
    stream.write_all(request.as_bytes()).unwrap();
    rest(stream)
}

#[test]
fn each_request_gets_the_expected_status_and_body() {
    let server = start();
    let long = format!("GET /{} HTTP/1.1\r\n\r\n", "x".repeat(9_000));
    let many = format!("GET / HTTP/1.1\r\n{}\r\n", "A: b\r\n".repeat(65));
    for (request, status, body) in [
        ("GET / HTTP/1.1\r\nHost: localhost\r\n\r\n", "200 OK", "<p>hello"),
        ("GET /?a=b HTTP/1.0\r\n\r\n", "200 OK", "<p>hello"),
        ("HEAD / HTTP/1.1\r\nHost: 127.0.0.1:80\r\n\r\n", "200 OK", ""),
        ("GET /busy HTTP/1.1\r\n\r\n", "503 Service Unavailable", "not now\n"),
        ("GET /nothing HTTP/1.1\r\n\r\n", "404 Not Found", "no such page\n"),
        ("GET /../ HTTP/1.1\r\n\r\n", "404 Not Found", "no such page\n"),
        (
            "POST / HTTP/1.1\r\nContent-Length: 3\r\n\r\nabc",
            "405 Method Not Allowed",
            "only GET and HEAD are answered\n",
        ),
        ("status\r\n\r\n", "400 Bad Request", "not an HTTP request: invalid token\n"),
        (&long, "431 Request Header Fields Too Large", "line too long (limit 8192 bytes)\n"),
        (&many, "431 Request Header Fields Too Large", "too many headers\n"),
    ] {
        let reply = ask(&server, request);
        let (head, found) = reply.split_once("\r\n\r\n").unwrap();
        assert_eq!(head.lines().next(), Some(&*format!("HTTP/1.1 {status}")), "{request}: {reply}");
        assert_eq!(found, body, "{request}");
        let len = if request.starts_with("HEAD") { 8 } else { body.len() };
        assert!(head.contains(&format!("\r\nContent-Length: {len}")), "{request}: {reply}");
        assert_eq!(head.contains("Allow: GET, HEAD"), status.starts_with("405"), "{reply}");
    }
}

#[test]
fn a_request_with_a_foreign_host_name_is_forbidden() {
    let server = start();
    for host in ["example.com", "example.com:80", "127.0.0.1.example.com", "localhost\r\nHost: a"] {
        let reply = ask(&server, &format!("GET / HTTP/1.1\r\nHost: {host}\r\n\r\n"));
        assert!(reply.starts_with("HTTP/1.1 403 ") && !reply.contains("hello"), "{reply}");
    }
}

#[test]
fn a_request_may_come_in_pieces_but_has_to_come_in_time() {
    let server = start();
    let mut stream = connect(&server);
    for piece in ["GET ", "/ HTTP/1.1\r\nHo", "st: localhost\r\n", "\r\n"] {
        stream.write_all(piece.as_bytes()).unwrap();
    }
    assert!(rest(stream).ends_with("<p>hello"));

    let mut slow = connect(&server);
    slow.write_all(b"GET / HTTP/1.1\r\n").unwrap();
    assert!(rest(slow).starts_with("HTTP/1.1 408 Request Timeout\r\n"));
}

#[test]
fn a_connection_beyond_the_limit_gets_a_503() {
    let server = start();
    let taken: Vec<_> = (0..64).map(|_| connect(&server)).collect();
    let reply = rest(connect(&server));
    assert!(reply.starts_with("HTTP/1.1 503 Service Unavailable\r\n"), "{reply}");
    drop(taken);
}
