//! A small HTTP server for monitoring systems and for a status page. It supports GET and HEAD, with
//! one request per connection.
//!
//! It is a [`Service`] like any other, so the usual limits on connections, time and memory apply. A
//! client that exceeds a limit gets an error reply:
//!
//! | limit | | reply |
//! |---|---|---|
//! | connections | [`CONNECTION_COUNT_MAX`] | 503 |
//! | a request without its body | [`REQUEST_LEN_MAX`] bytes, [`HEADER_COUNT_MAX`] headers | 431 |
//! | time for a request | [`REQUEST_TIMEOUT`] | 408 |
//!
//! *DNS rebinding.* A browser does not show a reply to other sites' pages. But a site can point its
//! own name at this machine's address, and then counts as the same origin. So a request over the
//! loopback interface must name the server by its IP address or as `localhost`. Replies forbid
//! frames, forms, and loading anything from other origins.

use std::fmt::Write as _;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use httparse::{EMPTY_HEADER, Request, Status as Progress};
use tls::Acceptor;

use crate::config::Config;
use crate::error::Result;
use crate::listener::Listener;
use crate::refusal::Refusal;
use crate::replies::Replies;
use crate::server::Server;
use crate::service::{Next, Peer, Service, Session};

/// The most simultaneous connections. A browser uses six, and a monitor one.
const CONNECTION_COUNT_MAX: usize = 64;

/// The most bytes in a request without its body. A browser's requests have less than 2,000.
const REQUEST_LEN_MAX: usize = 8 * 1024;

/// The most headers in a request. A browser sends about twenty.
const HEADER_COUNT_MAX: usize = 64;

/// The time limit for sending a request, and for a client that sends nothing.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// How long connections get to finish when the server stops.
const DRAIN: Duration = Duration::from_secs(1);

/// The headers of every reply.
const HEADERS: &str = "Cache-Control: no-store\r\nConnection: close\r\n\
    Content-Security-Policy: default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'\r\n\
    Referrer-Policy: no-referrer\r\nX-Content-Type-Options: nosniff\r\n";

/// The status for a request that exceeds a size limit.
const TOO_LARGE: &str = "431 Request Header Fields Too Large";

/// The content type of plain text.
const PLAIN: &str = "text/plain; charset=utf-8";

/// The pages that a program serves, by path.
pub trait Site: Send + Sync + 'static {
    /// Returns the reply to a GET of `path`, which does not include the query. Returns `None` if
    /// there is no such page.
    fn get(&self, path: &str) -> Option<HttpReply>;

    /// Like `get`, but also receives the query, which most sites ignore.
    fn get_with_query(&self, path: &str, _query: &str) -> Option<HttpReply> {
        self.get(path)
    }

    /// Returns whether the site is meant for browsers, and therefore needs protection from DNS
    /// rebinding.
    fn is_for_browsers(&self) -> bool {
        false
    }
}

/// A reply to a GET.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpReply {
    status: &'static str,
    content_type: &'static str,
    body: Vec<u8>,
}

impl HttpReply {
    /// Returns a reply with this content.
    #[must_use]
    pub fn new(content_type: &'static str, body: impl Into<Vec<u8>>) -> Self {
        Self { status: "200 OK", content_type, body: body.into() }
    }

    /// Returns a line of plain text.
    #[must_use]
    pub fn text(line: &str) -> Self {
        Self::new(PLAIN, format!("{line}\n"))
    }

    /// Returns a 503 reply, which says why the program cannot serve now.
    #[must_use]
    pub fn unavailable(why: &str) -> Self {
        Self::refusal("503 Service Unavailable", why)
    }

    fn refusal(status: &'static str, why: &str) -> Self {
        Self { status, ..Self::text(why) }
    }

    fn write(&self, out: &mut Vec<u8>, has_body: bool) {
        let Self { status, content_type, body } = self;
        let mut head = format!("HTTP/1.1 {status}\r\nContent-Type: {content_type}\r\n{HEADERS}");
        if status.starts_with("405") {
            head.push_str("Allow: GET, HEAD\r\n");
        }
        // Writing to a string cannot fail.
        write!(head, "Content-Length: {}\r\n\r\n", body.len()).unwrap_or_default();
        out.extend_from_slice(head.as_bytes());
        if has_body {
            out.extend_from_slice(body);
        }
    }
}

/// If `line` is HTTP on the port of another protocol, writes a refusal to `out` and returns `true`.
/// The caller must then close the connection.
///
/// A web page can make a browser send a form with any text to any port. So where lines are
/// commands, a connection that speaks HTTP must be closed before its following lines are read.
#[must_use]
pub fn refuse_http(line: &[u8], why: &str, out: &mut Vec<u8>) -> bool {
    let is_refused = is_http(line);
    if is_refused {
        log::warn!("closed a connection that sent a request of HTTP");
        HttpReply::refusal("400 Bad Request", why).write(out, true);
    }
    is_refused
}

/// Returns whether a line is an HTTP request line, or the `Host` header that browsers send next.
fn is_http(line: &[u8]) -> bool {
    let line = line.trim_ascii_end();
    let version = line.len().checked_sub(b" HTTP/1.1".len()).and_then(|at| line.get(at..));
    let header = line.get(..b"host:".len());
    version.is_some_and(|version| version.starts_with(b" HTTP/"))
        || header.is_some_and(|header| header.eq_ignore_ascii_case(b"host:"))
}

/// A running HTTP server. It stops when it is dropped.
#[derive(Debug)]
pub struct HttpServer {
    scheme: &'static str,
    address: SocketAddr,
    server: Option<Server>,
}

impl HttpServer {
    /// Serves `site` on `host`, a name or an IP address, and `port`. With port 0 the kernel chooses
    /// one.
    ///
    /// # Errors
    /// As [`Listener::bind`] and [`Listener::start`].
    pub fn start(
        host: &str,
        port: u16,
        tls: Option<Acceptor>,
        site: Arc<dyn Site>,
    ) -> Result<Self> {
        let config = Config {
            connection_count_max: CONNECTION_COUNT_MAX,
            line_len_max: REQUEST_LEN_MAX,
            idle_timeout: Some(REQUEST_TIMEOUT),
            request_timeout: REQUEST_TIMEOUT,
            ..Config::default()
        };
        let scheme = if tls.is_some() { "https" } else { "http" };
        let checks_clients = tls.as_ref().is_some_and(Acceptor::checks_clients);
        let listener = Listener::bind(host, port, config)?.with_tls(tls);
        let address = listener.address();
        if !address.ip().is_loopback() && !checks_clients {
            log::warn!("everyone who can reach {address} can read the metrics there");
        }
        Ok(Self { scheme, address, server: Some(listener.start(Arc::new(HttpService(site)))?) })
    }

    /// Returns the server's root URL, without a trailing slash.
    #[must_use]
    pub fn url(&self) -> String {
        format!("{}://{}", self.scheme, self.address)
    }

    /// Returns the listening address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

impl Drop for HttpServer {
    fn drop(&mut self) {
        if let Some(server) = self.server.take() {
            let left = server.stop(DRAIN);
            log::debug!("closed {left} connections of HTTP that did not end");
        }
    }
}

/// The service of an [`HttpServer`].
struct HttpService(Arc<dyn Site>);

impl Service for HttpService {
    type Session = HttpSession;

    fn open(&self, peer: &Peer, replies: &mut Replies) -> HttpSession {
        replies.frame_by_session();
        let is_at_risk = peer.local.ip().is_loopback() || self.0.is_for_browsers();
        // A TLS connection needs no check, because the browser has checked the name against our
        // certificate.
        HttpSession { site: Arc::clone(&self.0), must_check_name: is_at_risk && !peer.is_encrypted }
    }

    fn refusal(&self, refusal: Refusal) -> Vec<u8> {
        let status = match refusal {
            Refusal::TooManyConnections { .. }
            | Refusal::NoThread
            | Refusal::TooMuchInput { .. }
            | Refusal::NoMemory => "503 Service Unavailable",
            Refusal::NeedsTls | Refusal::NeedsLogin => "400 Bad Request",
            Refusal::LineTooLong { .. } => TOO_LARGE,
            Refusal::RequestTimedOut { .. } => "408 Request Timeout",
        };
        let mut out = Vec::new();
        HttpReply::refusal(status, &refusal.to_string()).write(&mut out, true);
        out
    }
}

/// An HTTP connection, which serves one request.
struct HttpSession {
    site: Arc<dyn Site>,
    /// Whether the `Host` header must be checked, to prevent DNS rebinding.
    must_check_name: bool,
}

impl Session for HttpSession {
    fn handle(&mut self, input: &[u8], replies: &mut Replies) -> Next {
        let mut headers = [EMPTY_HEADER; HEADER_COUNT_MAX];
        let mut request = Request::new(&mut headers);
        let reply = match request.parse(input) {
            Ok(Progress::Partial) => {
                replies.keep_rest(input.len());
                return Next::Continue;
            }
            // Check the limit here too, because the input buffer can hold a request that is longer.
            Ok(Progress::Complete(len)) if len > REQUEST_LEN_MAX => {
                let refusal = Refusal::LineTooLong { limit: REQUEST_LEN_MAX };
                HttpReply::refusal(TOO_LARGE, &refusal.to_string())
            }
            Ok(Progress::Complete(_)) => self.answer(&request),
            Err(httparse::Error::TooManyHeaders) => {
                HttpReply::refusal(TOO_LARGE, "too many headers")
            }
            Err(error) => {
                HttpReply::refusal("400 Bad Request", &format!("not an HTTP request: {error}"))
            }
        };
        reply.write(replies.buffer(), request.method != Some("HEAD"));
        Next::Close
    }
}

impl HttpSession {
    fn answer(&self, request: &Request<'_, '_>) -> HttpReply {
        if !matches!(request.method, Some("GET" | "HEAD")) {
            return HttpReply::refusal("405 Method Not Allowed", "only GET and HEAD are answered");
        }
        let mut hosts = request.headers.iter().filter(|one| one.name.eq_ignore_ascii_case("host"));
        if self.must_check_name && !hosts.all(|host| is_own_name(host.value)) {
            let why = "open this page by its IP address or as localhost: under another name, a web page from elsewhere could read it";
            return HttpReply::refusal("403 Forbidden", why);
        }
        let target = request.path.unwrap_or_default();
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        self.site
            .get_with_query(path, query)
            .unwrap_or_else(|| HttpReply::refusal("404 Not Found", "no such page"))
    }
}

/// Returns whether a `Host` is an IP address or `localhost`, with or without a port. No other site can have such a name.
fn is_own_name(host: &[u8]) -> bool {
    let Ok(host) = std::str::from_utf8(host) else { return false };
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    };
    let ip = name.strip_prefix('[').and_then(|ip| ip.strip_suffix(']')).unwrap_or(name);
    name.eq_ignore_ascii_case("localhost") || ip.parse::<IpAddr>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_and_localhost_are_names_that_no_other_site_can_have() {
        for (host, is_own) in [
            ("127.0.0.1:8152", true),
            ("127.0.0.1", true),
            ("[::1]:8152", true),
            ("localhost:8152", true),
            ("LocalHost", true),
            ("localhost.example.com:8152", false),
            ("127.0.0.1.example.com", false),
            ("example.com:8152", false),
            ("", false),
        ] {
            assert_eq!(is_own_name(host.as_bytes()), is_own, "{host}");
        }
    }

    #[test]
    fn http_lines_are_distinguished_from_other_lines() {
        for (line, is_of_http) in [
            ("GET / HTTP/1.1\r", true),
            ("POST /leave HTTP/1.0", true),
            ("Host: 127.0.0.1:5152\r", true),
            ("host:x", true),
            ("status", false),
            ("leave 127.0.0.1:5153", false),
            ("HTTP/1.1", false),
            ("", false),
        ] {
            assert_eq!(is_http(line.as_bytes()), is_of_http, "{line}");
        }
    }
}
