//! Tests JSON documents and search in real servers.

mod aggregation;
mod answers;
mod kvrocks;
mod limits;
mod replies;
mod search;
mod storage;
mod travel;

use harness::Server;
use harness::resp::Resp;

const NO_SYNC: [&str; 2] = ["--sync", "never"];

/// Sends requests that are separated by ` ; `. Returns the last reply, with spaces for line ends.
fn ask(client: &mut Resp, requests: &str) -> String {
    let reply = requests.split(" ; ").fold(String::new(), |_, request| client.words(request));
    reply.trim_end().replace("\r\n", " ")
}

/// Like `ask`, on a new connection to `server`.
fn ask_at(server: &Server, requests: &str) -> String {
    ask(&mut Resp::connect(server.address()), requests)
}

/// Returns a bulk string in the form in which [`ask`] returns it.
fn bulk(text: &str) -> String {
    format!("${} {text}", text.len())
}
