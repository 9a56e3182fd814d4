//! The side of the comparison that is behind a socket: parses its replies, and starts a
//! `redis-server` for a test.

use std::fmt;
use std::io::{BufRead, BufReader};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use harness::resp::Resp;

use super::compare::Side;

/// A reply. Unlike [`resp::Reply`], this type keeps every detail that distinguishes two replies.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Value {
    /// The reply's first byte, which gives its type.
    pub(crate) kind: u8,
    pub(crate) is_null: bool,
    pub(crate) text: Vec<u8>,
    /// The nested replies. In a map, keys and values alternate.
    pub(crate) items: Vec<Value>,
}

impl Value {
    pub(crate) fn read(input: &mut impl BufRead) -> Self {
        let mut line = Vec::new();
        input.read_until(b'\n', &mut line).expect("a reply comes");
        let [kind, text @ .., b'\r', b'\n'] = &line[..] else { panic!("a reply is cut short") };
        let mut value = Self { kind: *kind, ..Self::default() };
        match (kind, String::from_utf8_lossy(text).parse::<usize>()) {
            (b'$' | b'=', Ok(len)) => {
                value.text.resize(len + 2, 0);
                input.read_exact(&mut value.text).expect("a reply is whole");
                value.text.truncate(len);
            }
            (b'*' | b'~' | b'%', Ok(count)) => {
                let count = if *kind == b'%' { 2 * count } else { count };
                value.items = (0..count).map(|_| Self::read(input)).collect();
            }
            (b'$' | b'*' | b'_', _) => value.is_null = true,
            _ => value.text = text.to_vec(),
        }
        value
    }

    /// Returns the texts of all parts of the reply, in order.
    pub(crate) fn texts(&self) -> Vec<&[u8]> {
        match self.kind {
            b'*' | b'~' | b'%' => self.items.iter().flat_map(Self::texts).collect(),
            _ if self.is_null || self.kind == b'-' => Vec::new(),
            _ => vec![&self.text],
        }
    }
}

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let null = if self.is_null { "null" } else { "" };
        write!(f, "{}{null}{}", char::from(self.kind), self.text.escape_ascii())?;
        if self.items.is_empty() { Ok(()) } else { self.items.fmt(f) }
    }
}

impl Side for Resp {
    fn say(&mut self, args: &[&[u8]]) -> Value {
        Value::read(&mut &self.ask(args)[..])
    }

    fn say_without_waiting(&mut self, args: &[&[u8]]) -> Value {
        self.say(&[b"MULTI"]);
        let queued = self.say(args);
        self.say(&[b"EXEC"]).items.pop().unwrap_or(queued)
    }
}

/// A `redis-server` process, which is killed when this value is dropped.
pub(crate) struct Reference {
    pub(crate) remote: Resp,
    pub(crate) address: SocketAddr,
    process: Child,
}

impl Reference {
    /// Starts Redis 7.4.
    pub(crate) fn start() -> Option<Self> {
        Some(Self::of(&harness::peer("redis74")?))
    }

    /// Starts Valkey 9.
    pub(crate) fn start_valkey() -> Option<Self> {
        Some(Self::of(&harness::peer("valkey9")?))
    }

    /// Starts Redis 8.
    pub(crate) fn start_redis_8() -> Option<Self> {
        Some(Self::of(&harness::peer("redis8")?))
    }

    fn of(program: &Path) -> Self {
        for _ in 0..5 {
            let free = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).and_then(|it| it.local_addr());
            let (address, mut command) = (free.unwrap(), Command::new(program));
            command.args(["--port", &address.port().to_string(), "--bind", "127.0.0.1"]);
            command.env("LC_ALL", "C").args(["--save", "", "--dir", env!("CARGO_TARGET_TMPDIR")]);
            let mut process = command.stdout(Stdio::piped()).spawn().expect("redis-server starts");
            // If another process has taken the port meanwhile, the log ends without this line.
            let mut log = BufReader::new(process.stdout.as_mut().unwrap()).lines();
            if log.any(|line| line.unwrap().contains("Ready to accept connections")) {
                return Self { remote: Resp::connect(address), address, process };
            }
            process.wait().unwrap();
        }
        panic!("redis-server does not start");
    }
}

impl Drop for Reference {
    fn drop(&mut self) {
        drop(self.process.kill().and_then(|()| self.process.wait()));
    }
}
