//! Announces an export or a restore, so that the server logs it (R190).

use client::{Client, Coordinator};

/// Sends the request `announce` to the client's server.
///
/// Failures are ignored. A server of version 0.1.16 does not know the request. Any other cause of
/// failure also makes the export or restore itself fail, with a better message.
pub(crate) fn announce(client: &mut Client, verb: &str, application: Option<&str>) {
    let Ok(server) = client.connect().map(str::to_owned) else { return };
    let words: Vec<&str> = ["announce", verb].into_iter().chain(application).collect();
    drop(Coordinator::new(server, client.config().clone()).ask(&words.join(" ")));
}
