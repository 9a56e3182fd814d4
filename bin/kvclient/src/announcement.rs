//! Tells a server's log that an export or a restore begins (R190).

use client::{Client, Coordinator};

/// Sends the request `announce` to the client's server.
///
/// A failure stops nothing: a server of 0.1.16 lacks the request, and any other cause also fails the
/// work itself, which explains it better.
pub(crate) fn announce(client: &mut Client, verb: &str, application: Option<&str>) {
    let Ok(server) = client.connect().map(str::to_owned) else { return };
    let words: Vec<&str> = ["announce", verb].into_iter().chain(application).collect();
    drop(Coordinator::new(server, client.config().clone()).ask(&words.join(" ")));
}
