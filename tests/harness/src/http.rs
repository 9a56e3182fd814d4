//! Fetches the HTTP pages that a program serves to monitoring systems and browsers.

use super::server::Server;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};

/// Returns the address at which `server` listens for `readers`, which is `monitors` or `browsers`.
pub fn site_of(server: &Server, readers: &str) -> SocketAddr {
    let log = server.log();
    site_in(&log, readers).unwrap_or_else(|| panic!("none in {log}"))
}

/// Returns the last address for `readers` that `log` names, if there is one.
pub fn site_in(log: &str, readers: &str) -> Option<SocketAddr> {
    let lines = log.lines().rev().filter_map(|line| line.split_once("listening on "));
    let mut sites = lines.filter_map(|(_, rest)| rest.split_once(" for "));
    sites.find(|(_, who)| who.starts_with(readers))?.0.parse().ok()
}

/// Sends a GET for `path`, and returns the status code and the body.
pub fn get(address: SocketAddr, path: &str) -> (u16, String) {
    let mut stream = TcpStream::connect(address).expect("the port is open");
    let request = format!("GET {path} HTTP/1.1\r\nHost: {address}\r\n\r\n");
    stream.write_all(request.as_bytes()).expect("the request is taken");
    let mut reply = String::new();
    stream.read_to_string(&mut reply).expect("the reply is text");
    let (head, body) = reply.split_once("\r\n\r\n").unwrap_or_else(|| panic!("{reply}"));
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok());
    (status.unwrap_or_else(|| panic!("{head}")), body.to_owned())
}
