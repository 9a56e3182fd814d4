//! Tests the quotas that keep one application from starving another (R123).

mod connections;
mod keys;
mod memory;
mod replies;
mod scripts;

use harness::resp::Resp;
use harness::{Server, applications};

/// Adds an application of this kind, and returns its password.
pub(super) fn add(server: &Server, name: &str, kind: &str) -> String {
    let options = format!(r#"{{"kind":"{kind}"}}"#);
    applications::add(&mut Resp::connect(server.address()), name, &options)
}

/// Returns a connection of an application.
pub(super) fn log_in(server: &Server, password: &str) -> Resp {
    applications::log_in(server.address(), password)
}

/// Returns a connection of an application, or `None` if the server refuses and closes it.
pub(super) fn try_log_in(server: &Server, password: &str) -> Option<Resp> {
    let mut client = crate::server::memory_limit::try_connect(server)?;
    let reply = client.last_of(&format!("AUTH {password}"));
    if reply == "+OK" {
        return Some(client);
    }
    assert_eq!(reply, "-ERR max number of clients reached");
    assert!(client.try_reply().is_err(), "a refused connection is closed");
    None
}
