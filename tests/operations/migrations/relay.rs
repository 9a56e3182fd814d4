//! A relay that can hold back one request, so that a test decides what happens before it arrives.
//! It can also replace a word in the replies, to imitate a hosting provider.

use harness::eventually_some;
use harness::resp::reply_len;
use std::io::{self, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};

/// A request that the relay holds back, so the server has not received all of it.
pub(super) struct Held {
    client: TcpStream,
    server: TcpStream,
    rest: Vec<u8>,
    replies: JoinHandle<()>,
}

impl Held {
    /// Closes the client's connection.
    pub(super) fn cut(&self) {
        self.client.shutdown(Shutdown::Both).unwrap_or_default();
    }

    /// Lets the server execute the request. The client loses its connection, and gets no reply.
    pub(super) fn deliver(mut self) {
        self.cut();
        self.server.write_all(&self.rest).unwrap();
        self.server.shutdown(Shutdown::Write).unwrap();
        self.replies.join().unwrap();
    }

    /// Forwards the request, and lets the connection continue normally.
    pub(super) fn release(mut self) {
        self.server.write_all(&self.rest).unwrap();
        thread::spawn(move || io::copy(&mut self.client, &mut self.server));
    }
}

#[derive(Default)]
struct State {
    /// A word in the request to hold back, and that request's last word.
    wanted: Option<[String; 2]>,
    held: Option<Held>,
    /// A word in the replies, and its replacement.
    renamed: Option<[&'static str; 2]>,
}

pub(super) struct Relay {
    pub(super) address: SocketAddr,
    state: Arc<Mutex<State>>,
}

impl Relay {
    pub(super) fn to(server: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let relay = Self { address: listener.local_addr().unwrap(), state: Arc::default() };
        let state = Arc::clone(&relay.state);
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let state = Arc::clone(&state);
                thread::spawn(move || forward(client, TcpStream::connect(server)?, &state));
            }
        });
        relay
    }

    pub(super) fn renaming(server: SocketAddr, word: &'static str, other: &'static str) -> Self {
        let relay = Self::to(server);
        relay.state.lock().unwrap().renamed = Some([word, other]);
        relay
    }

    /// Runs `cause`. Once `word` has been sent, holds back the first request that ends with `last`.
    pub(super) fn hold<T>(&self, word: &str, last: &str, cause: impl FnOnce() -> T) -> (Held, T) {
        self.state.lock().unwrap().wanted = Some([word, last].map(|it| format!("\n{it}\r\n")));
        let result = cause();
        (eventually_some(word, || self.state.lock().unwrap().held.take()), result)
    }
}

/// Forwards only whole replies, so that the word to replace is never split. Closes the client's
/// connection when the server's closes.
fn copy_renaming(from: &mut TcpStream, to: &mut TcpStream, words: [&str; 2]) -> io::Result<()> {
    let [word, other] = words;
    let mut unsent = Vec::new();
    let mut buffer = vec![0; 1 << 16];
    while let Ok(len @ 1..) = from.read(&mut buffer) {
        unsent.extend_from_slice(&buffer[..len]);
        while let Some(len) = reply_len(&unsent) {
            let reply: Vec<u8> = unsent.drain(..len).collect();
            to.write_all(&renamed(reply, word, other))?;
        }
    }
    to.shutdown(Shutdown::Both)
}

/// Replaces a word in a reply, if the reply is a single string.
fn renamed(reply: Vec<u8>, word: &str, other: &str) -> Vec<u8> {
    let string = str::from_utf8(&reply).ok().and_then(|it| it.strip_prefix('$'));
    match string.and_then(|it| it.strip_suffix("\r\n")?.split_once("\r\n")) {
        Some((_, text)) => {
            let text = text.replacen(word, other, 1);
            format!("${}\r\n{text}\r\n", text.len()).into_bytes()
        }
        None => reply,
    }
}

fn forward(mut client: TcpStream, mut server: TcpStream, state: &Mutex<State>) -> io::Result<()> {
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let mut from = server.try_clone()?;
    let mut to = client.try_clone()?;
    let renamed = state.lock().unwrap().renamed;
    let replies = thread::spawn(move || {
        match renamed {
            Some(words) => copy_renaming(&mut from, &mut to, words).unwrap_or_default(),
            None => drop(io::copy(&mut from, &mut to)),
        }
        io::copy(&mut from, &mut io::sink()).unwrap_or_default();
    });
    let mut sent = String::new();
    let mut buffer = vec![0; 1 << 16];
    while let Ok(len @ 1..) = client.read(&mut buffer) {
        let mut state = state.lock().unwrap();
        if let Some([word, last]) = &state.wanted {
            sent += &String::from_utf8_lossy(&buffer[..len]);
            if sent.ends_with(last) && sent.contains(word) {
                let held = Held { client, server, rest: buffer[..len].to_vec(), replies };
                state.wanted = None;
                state.held = Some(held);
                return Ok(());
            }
        }
        drop(state);
        server.write_all(&buffer[..len])?;
    }
    server.shutdown(Shutdown::Both)
}
